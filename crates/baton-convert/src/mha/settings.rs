//! All settings of MHA 0.58 and their Baton equivalents.

use crate::settings::{
    Becomes::{Field, Nothing, Place, Secret},
    Group,
    Kind::Text,
    group,
};

/// All settings, grouped by their Baton equivalent.
pub const GROUPS: &[Group] = &[
    group(
        Field("servers", "`host` is `ip` if set, otherwise `hostname`"),
        &[("hostname", Text), ("ip", Text), ("port", Text)],
    ),
    group(Field("servers", "`promotion: Prefer`"), &[("candidate_master", Text)]),
    group(Field("servers", "`promotion: MustNot`"), &[("no_master", Text)]),
    group(Secret("username"), &[("user", Text)]),
    group(Secret("password"), &[("password", Text)]),
    group(Secret("replication-username"), &[("repl_user", Text)]),
    group(Secret("replication-password"), &[("repl_password", Text)]),
    group(
        Field("hooks", "on `PostPrimaryFailover`; prefer `spec.routing`, which updates a Service, DNS name or proxy"),
        &[("master_ip_failover_script", Text)],
    ),
    group(Field("hooks", "on `PostSwitchover`; prefer `spec.routing`"), &[("master_ip_online_change_script", Text)]),
    group(Field("hooks", "on `PreFailover`, with `failurePolicy: Abort`"), &[("shutdown_script", Text)]),
    group(Field("hooks", "on `PostFailover` and `PostUnsuccessfulFailover`"), &[("report_script", Text)]),
    group(
        Field("detection.writeCanary", "`On` if the value is `INSERT` and you pass `--automatic`"),
        &[("ping_type", Text)],
    ),
    group(Place("set `spec.detection.tier` to `Fast`, `Standard` or `Relaxed`"), &[("ping_interval", Text)]),
    group(
        Place("run the script, add its output to `[server default]` in a copy of the file, and import the copy"),
        &[("init_conf_load_script", Text)],
    ),
    group(
        Place(
            "set `spec.promotion.maxLag` and `lagQuery`; otherwise Baton chooses the most advanced replica and waits for it to apply its relay logs",
        ),
        &[("check_repl_delay", Text), ("latest_priority", Text)],
    ),
    group(
        Nothing("Baton checks on every replica whether it is still connected to the primary"),
        &[("secondary_check_script", Text)],
    ),
    group(Nothing("a broken or unreachable replica does not by itself block a failover"), &[("ignore_fail", Text)]),
    group(Nothing("replicas that filter more than the primary are never promoted"), &[("check_repl_filter", Text)]),
    group(Nothing("Baton always includes replicas of replicas in the cluster"), &[("multi_tier_slave", Text)]),
    group(Nothing("Baton always removes the new primary's replication source"), &[("skip_reset_slave", Text)]),
    group(
        Nothing("failover requires GTIDs; Baton monitors a cluster without them, but does not replace its primary"),
        &[("use_gtid_auto_pos", Text)],
    ),
    group(
        Place("only passed as arguments to the imported scripts; put their SSH key in the image or a PodTemplate"),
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
        Nothing("Baton does not log in to the database hosts"),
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
        Nothing("Baton stores its state in Kubernetes resources and logs to standard error"),
        &[("manager_workdir", Text), ("manager_log", Text), ("log_level", Text), ("node_label", Text)],
    ),
];

/// Differences between MHA's defaults and Baton's behavior. Each is reported if the file has none of the listed
/// settings.
pub(super) const DIFFERENT: &[(&[&str], &str)] = &[
    (
        &["use_gtid_auto_pos"],
        "MHA also works without GTIDs; Baton monitors a cluster without them, but does not replace its primary",
    ),
    (
        &["master_binlog_dir"],
        "MHA fetches unreplicated transactions from a dead primary's host; Baton does not. Set \
         failover.export to export transactions found on the old primary later",
    ),
    (
        &[],
        "MHA promotes a replica even if that loses confirmed writes; with failover.mode Automatic, Baton turns on \
         lossless semi-sync, and fails over only while it protects the primary. For MHA's behavior, set durability.mode \
         to AsFound and failover.dataLoss to Accept",
    ),
    (&["ping_interval"], "MHA pings every 3s; Baton probes every 500ms, and detects a closed connection immediately"),
    (&["ignore_fail"], "MHA does not fail over while a replica is broken; Baton does"),
    (
        &["ping_type"],
        "by default, neither MHA nor Baton tests whether the primary can commit; set detection.writeCanary to On \
         to test that",
    ),
];
