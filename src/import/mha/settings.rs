//! All settings of MHA 0.58 and their Baton equivalents.

use crate::import::settings::{
    Becomes::{Field, Nothing, Place, Secret},
    Group,
    Kind::Text,
    group,
};

/// All settings, grouped by their Baton equivalent.
pub const GROUPS: &[Group] = &[
    group(Field("servers", "`host` is `ip` where there is one"), &[("hostname", Text), ("ip", Text), ("port", Text)]),
    group(Field("servers", "`promotion: Prefer`"), &[("candidate_master", Text)]),
    group(Field("servers", "`promotion: MustNot`"), &[("no_master", Text)]),
    group(Secret("username"), &[("user", Text)]),
    group(Secret("password"), &[("password", Text)]),
    group(Secret("replication-username"), &[("repl_user", Text)]),
    group(Secret("replication-password"), &[("repl_password", Text)]),
    group(
        Field("hooks", "on `PostPrimaryFailover`; better is `spec.routing`: a Service, a name in DNS, a proxy"),
        &[("master_ip_failover_script", Text)],
    ),
    group(Field("hooks", "on `PostSwitchover`; the same"), &[("master_ip_online_change_script", Text)]),
    group(Field("hooks", "on `PreFailover`, with `failurePolicy: Abort`"), &[("shutdown_script", Text)]),
    group(Field("hooks", "on `PostFailover` and `PostUnsuccessfulFailover`"), &[("report_script", Text)]),
    group(Field("detection.writeCanary", "`On` for `INSERT`, with `--automatic`"), &[("ping_type", Text)]),
    group(Place("`spec.detection.tier`: `Fast`, `Standard` or `Relaxed`"), &[("ping_interval", Text)]),
    group(
        Place("run it, and write what it prints into `[server default]` of a copy before you import that"),
        &[("init_conf_load_script", Text)],
    ),
    group(
        Place(
            "`spec.promotion.maxLag` and `lagQuery`; without them the one that has the most is chosen, and waited for",
        ),
        &[("check_repl_delay", Text), ("latest_priority", Text)],
    ),
    group(Nothing("Baton asks every replica whether it still hears the primary"), &[("secondary_check_script", Text)]),
    group(Nothing("a replica that is broken or gone never holds a failover up"), &[("ignore_fail", Text)]),
    group(Nothing("replicas that filter more than the primary are never promoted"), &[("check_repl_filter", Text)]),
    group(Nothing("replicas of replicas are part of the cluster"), &[("multi_tier_slave", Text)]),
    group(Nothing("a new primary forgets its source, always"), &[("skip_reset_slave", Text)]),
    group(
        Nothing("Baton works by GTIDs alone: a cluster without them is watched, and its primary is not replaced"),
        &[("use_gtid_auto_pos", Text)],
    ),
    group(
        Place("only arguments of the imported scripts; put their SSH key into the image or a PodTemplate"),
        &[
            ("ssh_user", Text),
            ("ssh_host", Text),
            ("ssh_ip", Text),
            ("ssh_port", Text),
            ("ssh_options", Text),
            ("master_pid_file", Text),
        ],
    ),
    group(
        Nothing("Baton does not log in to the machines of the servers"),
        &[
            ("ssh_connection_timeout", Text),
            ("skip_init_ssh_check", Text),
            ("remote_workdir", Text),
            ("master_binlog_dir", Text),
            ("handle_raw_binlog", Text),
            ("disable_log_bin", Text),
            ("client_bindir", Text),
            ("client_libdir", Text),
        ],
    ),
    group(
        Nothing("the state is in the resources, the log on the operator's standard error"),
        &[("manager_workdir", Text), ("manager_log", Text), ("log_level", Text), ("node_label", Text)],
    ),
];

/// Differences between MHA's defaults and Baton's behavior. Each is reported if the file has none of the listed
/// settings.
pub(super) const DIFFERENT: &[(&[&str], &str)] = &[
    (
        &["use_gtid_auto_pos"],
        "MHA also works without GTIDs; Baton only watches a cluster that has none, and does not replace its primary",
    ),
    (
        &["master_binlog_dir"],
        "MHA fetches from the machine of a dead primary what no replica has; Baton does not. durability.mode SemiSync lets \
         no acknowledged transaction be there alone, failover.export saves what is found there later",
    ),
    (&["ping_interval"], "MHA looks every 3 s; Baton every 500 ms, and notices a closed connection at once"),
    (&["ignore_fail"], "MHA does not fail over while a replica is broken; Baton does"),
    (&["ping_type"], "neither tries out whether the primary can still commit; detection.writeCanary On does"),
];
