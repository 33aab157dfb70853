//! Panels of the dashboards for all clusters and for a single cluster.

use super::panel::{Kind, Panel, quantile};

/// Returns the table of active analyses. The query copies the code into the `meaning` and `advice` columns, which
/// [`Kind::Analyses`] maps to text.
fn problems(of: &str) -> Panel {
    let now = format!("max by (@id, code) (baton_analysis{of} @leader) > 0");
    let copied = |series: &str, into| format!(r#"label_replace({series}, "{into}", "$1", "code", "(.*)")"#);
    let named = copied(&copied(&now, "meaning"), "advice");
    Panel {
        title: "Problems",
        description: "Current analyses, with their meaning and the recommended action.",
        kind: Kind::Analyses,
        size: (24, 8),
        queries: vec![(named, "")],
    }
}

/// Returns the panels for the durations of recovery phases and steps. They cover all clusters, because these metrics
/// have no `cluster` label.
fn durations() -> [Panel; 2] {
    let of = |name: &str| {
        let buckets = format!("increase(baton_recovery_{name}_seconds_bucket[$__range])");
        quantile(0.95, &format!("le, {name}"), &buckets)
    };
    [
        Panel {
            title: "Recovery phase duration",
            description: "95th percentile of the time spent in each recovery phase.",
            kind: Kind::Seconds,
            size: (12, 8),
            queries: vec![(of("phase"), "{{phase}}")],
        },
        Panel {
            title: "Recovery step duration",
            description: "95th percentile of the duration of each recovery step on a server.",
            kind: Kind::Seconds,
            size: (12, 8),
            queries: vec![(of("step"), "{{step}}")],
        },
    ]
}

/// Returns a panel that plots the increase of a counter by outcome.
fn outcome_panel(title: &'static str, description: &'static str, metric: &str, of: &str, by: &'static str) -> Panel {
    let query = format!("sum by (outcome) (max by (@id, outcome) (increase({metric}{of}[$__rate_interval])))");
    Panel { title, description, kind: Kind::Lines("short"), size: (8, 7), queries: vec![(query, by)] }
}

fn outcomes(of: &str) -> [Panel; 3] {
    let by = "{{outcome}}";
    [
        outcome_panel(
            "Recoveries",
            "Finished failovers, switchovers and other recoveries, by outcome.",
            "baton_recoveries_total",
            of,
            by,
        ),
        outcome_panel("Hooks", "Finished hook runs, by outcome.", "baton_hooks_total", of, by),
        outcome_panel("Routes", "DNS, proxy and replica Service updates, by outcome.", "baton_routes_total", of, by),
    ]
}

/// Returns the query for one condition of every cluster.
fn condition(kind: &str) -> String {
    format!("max by (@id) (baton_cluster_condition{{type=\"{kind}\"}} @leader)")
}

/// Returns the graph of the risks in the clusters' health.
fn risks(of: &str) -> Panel {
    let query = format!("count by (level, risk) (max by (@id, level, risk) (baton_cluster_health{of} @leader))");
    let hosts = format!("count by (host) (max by (@id, host) (baton_cluster_dead_host{of}))");
    Panel {
        title: "Health",
        description: "Number of clusters with each risk, as the web UI and kubectl baton status report it.",
        kind: Kind::Lines("short"),
        size: (24, 6),
        queries: vec![(query, "{{level}} {{risk}}"), (hosts, "on dead host {{host}}")],
    }
}

/// Returns the panels of the dashboard for all clusters.
pub(super) fn all() -> Vec<Panel> {
    let count = |title, description, kind, query: String| Panel {
        title,
        description,
        kind,
        size: (4, 4),
        queries: vec![(query, "")],
    };
    let without = |kind| format!("count({} < 1) or vector(0)", condition(kind));
    let mut panels = vec![
        count(
            "Clusters",
            "Number of clusters that Baton manages.",
            Kind::Number,
            "count(max by (@id) (baton_cluster_servers))".to_owned(),
        ),
        count(
            "Servers",
            "Number of MySQL servers in all clusters.",
            Kind::Number,
            "sum(max by (@id) (baton_cluster_servers))".to_owned(),
        ),
        count("Not ready", "Clusters whose Ready condition is not True.", Kind::ProblemCount, without("Ready")),
        count(
            "Not ready for failover",
            "Clusters that could not fail over if the primary failed now.",
            Kind::ProblemCount,
            without("FailoverReady"),
        ),
        count(
            "Stalled",
            "MysqlClusters that Baton cannot apply as configured.",
            Kind::ProblemCount,
            format!("count({} > 0) or vector(0)", condition("Stalled")),
        ),
        count(
            "Automation off",
            "Clusters in which automatic failover is disabled or paused.",
            Kind::Number,
            without("Automatic"),
        ),
        risks(""),
        problems(""),
        Panel {
            title: "Clusters",
            description: "Conditions, server count and epoch of each cluster.",
            kind: Kind::Clusters,
            size: (24, 10),
            queries: vec![
                (condition("Ready"), "ready"),
                (condition("FailoverReady"), "ready for a failover"),
                (condition("Durable"), "durable"),
                ("max by (@id) (baton_cluster_servers)".to_owned(), "servers"),
                ("max by (@id) (baton_cluster_epoch)".to_owned(), "epoch"),
            ],
        },
    ];
    panels.extend(outcomes(""));
    panels.extend(durations());
    panels
}

/// Returns the graphs of one cluster's probes and replication.
fn health(of: &str) -> Vec<Panel> {
    let lines = |title, description, unit, query: String, by| Panel {
        title,
        description,
        kind: Kind::Lines(unit),
        size: (12, 8),
        queries: vec![(query, by)],
    };
    vec![
        lines(
            "Analyses",
            "Number of affected servers, by analysis code.",
            "short",
            format!("max by (code) (baton_analysis{of} @leader) > 0"),
            "{{code}}",
        ),
        lines(
            "Failed probes",
            "Failed probes per second, by kind of failure.",
            "ops",
            format!("sum by (kind) (rate(baton_probe_failures_total{of}[$__rate_interval]))"),
            "{{kind}}",
        ),
        lines(
            "Probe latency",
            "99th percentile of the probe duration.",
            "s",
            quantile(0.99, "le", &format!("rate(baton_probe_duration_seconds_bucket{of}[$__rate_interval])")),
            "99 %",
        ),
        lines(
            "Replication lag",
            "Highest replica lag, excluding replicas that are intentionally delayed or under maintenance.",
            "s",
            format!("max(baton_cluster_replica_lag_seconds{of})"),
            "lag",
        ),
        lines(
            "Expected failover time",
            "Time that a failover would need, estimated from the replicas' backlogs and apply rates.",
            "s",
            format!("max(baton_cluster_expected_failover_seconds{of})"),
            "failover",
        ),
    ]
}

/// Returns the panels of the dashboard for a single cluster.
pub(super) fn one() -> Vec<Panel> {
    let of = "{mysql_cluster=\"$cluster\"}";
    let condition_panel = |title, description, kind| {
        let query = format!("min(baton_cluster_condition{{mysql_cluster=\"$cluster\",type=\"{kind}\"}} @leader)");
        Panel { title, description, kind: Kind::Condition, size: (4, 4), queries: vec![(query, "")] }
    };
    let number = |title, description, metric| Panel {
        title,
        description,
        kind: Kind::Number,
        size: (4, 4),
        queries: vec![(format!("max({metric}{of})"), "")],
    };
    let conditions = format!("min by (type) (baton_cluster_condition{of} @leader)");
    let mut panels = vec![
        condition_panel("Ready", "Clients can write to the primary.", "Ready"),
        condition_panel("Ready for failover", "Baton could fail over if the primary failed now.", "FailoverReady"),
        condition_panel("Durable", "Confirmed commits survive the loss of the primary.", "Durable"),
        condition_panel("Automatic", "Automatic failover is enabled.", "Automatic"),
        number("Servers", "Number of MySQL servers in the cluster.", "baton_cluster_servers"),
        number("Epoch", "Counter that increases with each change of primary.", "baton_cluster_epoch"),
        risks(of),
        problems(of),
        Panel {
            title: "Conditions",
            description: "The conditions of the MysqlCluster.",
            kind: Kind::Timeline,
            size: (24, 8),
            queries: vec![(conditions, "{{type}}")],
        },
    ];
    panels.extend(health(of));
    panels.extend(outcomes(of));
    panels.extend(instances(of));
    panels.extend(backups(of));
    panels.extend(standby(of));
    panels.extend(proxy(of));
    panels
}

/// Returns the panels for the servers that Baton runs. They are empty for a cluster without `spec.instances`.
fn instances(of: &str) -> Vec<Panel> {
    let number = |title, description, kind, query: String| Panel {
        title,
        description,
        kind,
        size: (6, 4),
        queries: vec![(query, "")],
    };
    let lines = |title, description, unit, queries| Panel {
        title,
        description,
        kind: Kind::Lines(unit),
        size: (12, 8),
        queries,
    };
    let used = format!("max by (name) (baton_instance_volume_used_bytes{of} / baton_instance_volume_size_bytes{of})");
    vec![
        number(
            "Instances stopped",
            "1 if spec.instances.stopped is true.",
            Kind::Number,
            format!("max(baton_instances_stopped{of})"),
        ),
        number(
            "Retained claims",
            "PersistentVolumeClaims of removed instances that wait for inspection.",
            Kind::ProblemCount,
            format!("max(baton_instances_retained_claims{of})"),
        ),
        number(
            "Shared node or zone",
            "1 if several instances share a node or zone whose loss would stop writes.",
            Kind::ProblemCount,
            format!("max(baton_instances_crowded{of})"),
        ),
        number(
            "Certificate days left",
            "Days until the certificate of the instances expires.",
            Kind::Number,
            format!("floor((max(baton_instances_certificate_expiry_timestamp_seconds{of}) - time()) / 86400)"),
        ),
        lines(
            "Instances",
            "Number of desired, ready and updated instances.",
            "short",
            vec![(format!("max by (state) (baton_instances{of})"), "{{state}}")],
        ),
        lines(
            "Rollout",
            "Actions on instances, and problems that block the rollout, by reason.",
            "short",
            vec![
                (format!("sum by (reason) (increase(baton_instance_steps_total{of}[$__rate_interval]))"), "{{reason}}"),
                (format!("max by (reason) (baton_instances_problem{of})"), "blocked: {{reason}}"),
            ],
        ),
        lines("Volume use", "Used part of each instance's volume.", "percentunit", vec![(used, "{{name}}")]),
        lines(
            "Clone progress",
            "Copied part of the data, for each instance that is cloning.",
            "percent",
            vec![(format!("max by (name) (baton_instance_clone_progress_percent{of})"), "{{name}}")],
        ),
    ]
}

/// Returns the panels for backups. They are empty for a cluster without `spec.backup`.
fn backups(of: &str) -> [Panel; 4] {
    let lines = |title, description, unit, queries| Panel {
        title,
        description,
        kind: Kind::Lines(unit),
        size: (6, 8),
        queries,
    };
    let age = format!("time() - max(baton_backup_newest_timestamp_seconds{of})");
    let lag = format!("max(baton_archive_lag_seconds{of})");
    let problems = vec![
        (format!("max by (reason) (baton_backup_problem{of})"), "backup: {{reason}}"),
        (format!("max by (reason) (baton_archive_problem{of})"), "archive: {{reason}}"),
    ];
    let restore = vec![
        (format!("max(baton_restore_expected_seconds{of})"), "expected"),
        (format!("max(baton_restore_limit_seconds{of})"), "limit"),
    ];
    [
        lines("Backup age", "Age of the newest usable backup.", "s", vec![(age, "age")]),
        lines("Archive lag", "Age of the newest moment that is completely archived.", "s", vec![(lag, "lag")]),
        lines("Restore time", "Expected time for restoring the latest state.", "s", restore),
        lines("Backup problems", "Reasons why BackedUp or Archiving is false.", "short", problems),
    ]
}

/// Returns the panels for a standby or an import. They are empty for a cluster without a source.
fn standby(of: &str) -> [Panel; 3] {
    let lines = |title, description, unit, queries| Panel {
        title,
        description,
        kind: Kind::Lines(unit),
        size: (8, 8),
        queries,
    };
    let lag = vec![(format!("max(baton_standby_lag_seconds{of})"), "lag")];
    let missing = vec![(format!("max(baton_standby_missing_transactions{of})"), "missing")];
    let state = vec![
        (format!("max by (phase) (baton_standby_phase{of})"), "{{phase}}"),
        (format!("max by (reason) (baton_standby_problem{of})"), "problem: {{reason}}"),
    ];
    [
        lines("Standby lag", "A promotion without the source loses at most the commits of this period.", "s", lag),
        lines("Standby backlog", "Transactions of the source that the standby has not applied.", "short", missing),
        lines("Side", "The role of this side, and the reason why StandbyReady is false.", "short", state),
    ]
}

/// Returns the panels for Baton's proxy. They are empty for a cluster without `spec.routing.proxy`.
fn proxy(of: &str) -> [Panel; 3] {
    let lines =
        |title, description, queries| Panel { title, description, kind: Kind::Lines("short"), size: (8, 8), queries };
    let pods = vec![
        (format!("max(baton_proxy_pods{of})"), "pods"),
        (format!("max by (reason) (baton_proxy_problem{of})"), "problem: {{reason}}"),
    ];
    let open = vec![
        (format!("max(baton_proxy_connections{of})"), "open"),
        (format!("max by (reason) (baton_proxy_unmovable_connections{of})"), "cannot move: {{reason}}"),
    ];
    let increase = |what| format!("increase(baton_proxy_{what}_connections_total{of}[$__rate_interval])");
    let outcomes = vec![
        (format!("sum({})", increase("moved")), "moved"),
        (format!("sum({})", increase("refused")), "refused"),
        (format!("sum by (reason) ({})", increase("closed")), "closed: {{reason}}"),
    ];
    [
        lines("Proxies", "Proxies in the primary Service, and the reason why ProxyReady is false.", pods),
        lines("Proxy connections", "Open connections, and those that a switchover would close.", open),
        lines("Moved and closed", "Connections that the proxies moved, refused or closed.", outcomes),
    ]
}
