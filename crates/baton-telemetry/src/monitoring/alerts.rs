//! Prometheus alerts: one for each analysis code, and additional ones for the operator and for clusters.
//!
//! An analysis alert does not fire for a normal failover, because Baton resolves the problem before the alert's `for`
//! duration has passed. `baton_cluster_health` is the source of the alerts that the essential set shares. It has the
//! state of backups, volumes and standbys only once their controllers have written it to the status, so those alerts
//! also read the controllers' own gauges.

mod essential;

use std::collections::BTreeMap;

use baton_core::diagnose::analysis::{Code, Severity};
use serde::Serialize;

use super::expand;

/// Alert that is not derived from an analysis code. `docs/alerts.md` has a section for each.
#[derive(Debug, Clone, Copy)]
pub struct Alert {
    /// Alert name.
    pub name: &'static str,
    /// Severity, on the same scale as for analyses.
    pub severity: Severity,
    /// Time for which the expression must hold before the alert fires (the rule's `for` field).
    pub hold: &'static str,
    /// PromQL expression, with the abbreviations `@id`, `@leader` and `@quiet`.
    pub expr: &'static str,
    /// Short description of the problem, used as the `summary` annotation.
    pub about: &'static str,
    /// Short remedy, used as the `description` annotation.
    pub advice: &'static str,
}

/// Alerts about the operator itself, and about hosts. Its own series have the label `cluster` only if Prometheus has added it, and it then
/// separates the installations in several Kubernetes clusters.
pub const OPERATOR: &[Alert] = &[
    Alert {
        name: "BatonAbsent",
        severity: Severity::Critical,
        hold: "2m",
        expr: "absent(baton_build_info)",
        about: "The operator is not running or not being scraped. If it is not running, automatic failover is off.",
        advice: "Check the operator's pods, then the Prometheus scrape targets.",
    },
    Alert {
        name: "BatonNoLeader",
        severity: Severity::Critical,
        hold: "1m",
        expr: "sum by (cluster, job, namespace) (baton_leader) < 1",
        about: "No operator replica is the leader, so a failed primary will not be replaced.",
        advice: "Check the Kubernetes API server and the operator's Lease.",
    },
    Alert {
        name: "BatonShardWithoutLeader",
        severity: Severity::Critical,
        hold: "2m",
        expr: "sum by (cluster, job, namespace) (baton_shards_led) < max by (cluster, job, namespace) (baton_shards)",
        about: "A shard has no leader, so a failed primary in it will not be replaced.",
        advice: "Check the Kubernetes API server and the operator's Leases. All replicas need the same number of shards.",
    },
    Alert {
        name: "BatonTwoLeaders",
        severity: Severity::Critical,
        hold: "1m",
        expr: "sum by (cluster, job, namespace) (baton_leader) > 1",
        about: "More than one operator replica reports that it is the leader.",
        advice: "Delete the pod that does not hold the Lease.",
    },
    Alert {
        name: "BatonRestarts",
        severity: Severity::Major,
        hold: "0s",
        expr: "changes(process_start_time_seconds[1h]) > 3 and on (cluster, job, instance) baton_build_info",
        about: "An operator replica restarted more than three times in the last hour.",
        advice: "Read the end of the previous container's log (kubectl logs --previous).",
    },
    Alert {
        name: "BatonLeaseRenewalsLate",
        severity: Severity::Major,
        hold: "5m",
        expr: concat!(
            "1 - sum by (cluster, job, namespace) ",
            r#"(rate(baton_lease_renewal_seconds_bucket{outcome="applied",le="0.5"}[5m])) "#,
            "/ sum by (cluster, job, namespace) (rate(baton_lease_renewal_seconds_count[5m])) > 0.05"
        ),
        about: "More than 5% of Lease renewals fail or take over 0.5 s, so the leader may lose the Lease.",
        advice: "Check the latency of the API server and etcd, or choose a slower lease.tier.",
    },
    Alert {
        name: "BatonMemory",
        severity: Severity::Major,
        hold: "10m",
        expr: "process_resident_memory_bytes / (baton_memory_limit_bytes > 0) > 0.8",
        about: "An operator replica is using more than 80% of its memory limit.",
        advice: "Raise resources.limits.memory.",
    },
    Alert {
        name: "BatonNoStandby",
        severity: Severity::Warning,
        hold: "15m",
        expr: "count by (cluster, job, namespace) (baton_build_info) < 2",
        about: "Only one operator replica is running, so there is no standby to take over.",
        advice: "Check the Deployment's pods, and run two replicas.",
    },
    Alert {
        name: "BatonWritesWhileIdle",
        severity: Severity::Warning,
        hold: "30m",
        // On the right side, `cluster` may be the name of a MysqlCluster.
        expr: concat!(
            "sum by (cluster, job, namespace) (increase(baton_api_write_seconds_count[30m])) ",
            "> on (job, namespace) group_left () (60 + 20 * sum by (job, namespace) ",
            "(changes(baton_cluster_condition[30m]) or changes(baton_analysis[30m])))"
        ),
        about: "The operator is writing to the API server more often than cluster activity explains.",
        advice: "Find out which kind of object it writes, and which other controller modifies that object.",
    },
    Alert {
        name: "BatonHostDown",
        severity: Severity::Major,
        hold: "1m",
        expr: "count by (job, namespace, host) (max by (job, namespace, host, @id) (baton_cluster_dead_host))",
        about: "No server on {{ $labels.host }} responds. It affects {{ $value }} clusters.",
        advice: "Run kubectl baton status -A, which names the clusters that lack a primary or could not fail over again.",
    },
];

/// Alerts about an individual cluster.
pub const CLUSTERS: &[Alert] = &[
    Alert {
        name: "BatonClusterNotReady",
        severity: Severity::Critical,
        hold: "2m",
        // The condition adds the states that are no outage while they are short: a switchover, and the wait for the
        // first probes. The alert is suppressed while that of a critical analysis is firing for the same cluster.
        expr: concat!(
            r#"(max by (@id) (baton_cluster_health{risk=~"NoWrites|NoConnections"} @leader) "#,
            r#"or max by (@id) (baton_cluster_condition{type="Ready"} @leader) < 1 "#,
            r#"unless on (@id) baton_cluster_health{risk="NotManaged"}) "#,
            r#"unless on (@id) ALERTS{alertstate="firing",severity="critical",code!=""}"#
        ),
        about: "Clients cannot write to the primary, or Baton cannot determine whether they can.",
        advice: "Check the reason and message of the Ready condition.",
    },
    Alert {
        name: "BatonClusterNotServed",
        severity: Severity::Major,
        hold: "5m",
        expr: r#"max by (@id) (baton_cluster_condition{type="Stalled"} @leader) > 0"#,
        about: "Baton cannot apply the MysqlCluster as configured.",
        advice: "Read the Stalled condition, and correct the field or Secret that it names.",
    },
    Alert {
        name: "BatonNotFailoverReady",
        severity: Severity::Major,
        hold: "10m",
        expr: concat!(
            r#"max by (@id) (baton_cluster_health{risk=~"NoFailover|FailoverAtRisk"} @leader) "#,
            r#"unless on (@id) baton_cluster_health{level="critical"} @quiet"#
        ),
        about: "The primary is healthy, but Baton could not fail over if it failed now.",
        advice: "Read the FailoverReady condition to see what blocks a failover.",
    },
    Alert {
        name: "BatonSlowFailover",
        severity: Severity::Major,
        hold: "5m",
        expr: "max by (@id) (baton_cluster_expected_failover_seconds @leader) > 30",
        about: "A failover would take more than 30 seconds, because the replicas have a backlog to apply.",
        advice: "Reduce the write load, or let the replicas apply faster, for example with more replica_parallel_workers.",
    },
    Alert {
        name: "BatonReplicaLag",
        severity: Severity::Major,
        hold: "10m",
        expr: "max by (@id) (baton_cluster_replica_lag_seconds @leader) > 600",
        about: "A replica is more than 10 minutes behind, so reads from it are stale.",
        advice: "Find the replica and check what its applier (SQL) thread is executing.",
    },
    Alert {
        name: "BatonRecoveryFailed",
        severity: Severity::Major,
        hold: "0s",
        expr: r#"max by (@id) (increase(baton_recoveries_total{outcome="failed"}[1h])) > 0"#,
        about: "A failover, switchover or other recovery failed in the last hour.",
        advice: "Read the message in the MysqlFailover record for the remaining manual steps.",
    },
    Alert {
        name: "BatonRecoveryRefused",
        severity: Severity::Major,
        hold: "0s",
        expr: r#"max by (@id) (increase(baton_recoveries_total{outcome="refused"}[1h])) > 0"#,
        about: "A failover, switchover or other recovery was refused in the last hour.",
        advice: "Read the message in the MysqlFailover record for the reason.",
    },
    Alert {
        name: "BatonHooksFail",
        severity: Severity::Major,
        hold: "0s",
        expr: r#"sum by (@id) (increase(baton_hooks_total{outcome="failed"}[1h])) > 0"#,
        about: "A hook failed in the last hour, so its notification or change may be missing.",
        advice: "Read the log of the hook's Job, and complete its work manually.",
    },
    Alert {
        name: "BatonRoutesFail",
        severity: Severity::Major,
        hold: "0s",
        expr: r#"sum by (@id) (increase(baton_routes_total{outcome="failed"}[10m])) > 0"#,
        about: "Baton failed to update a DNS record, proxy or Service, so clients may reach the wrong server.",
        advice: "Read the Stalled condition, which names the route and the error.",
    },
    Alert {
        name: "BatonRecovered",
        severity: Severity::Warning,
        hold: "0s",
        expr: r#"max by (@id) (increase(baton_recoveries_total{outcome="succeeded"}[1h])) > 0 @quiet"#,
        about: "A failover, switchover or other recovery succeeded in the last hour.",
        advice: "Review the MysqlFailover record and acknowledge it, so that its cooldown does not block a failover.",
    },
    Alert {
        name: "BatonRolloutBlocked",
        severity: Severity::Major,
        hold: "10m",
        expr: "max by (@id) (baton_instances_problem) > 0",
        about: "Baton cannot create or update the instances as the spec asks.",
        advice: "Read the UpToDate condition, which names the cause.",
    },
    Alert {
        name: "BatonTooFewInstances",
        severity: Severity::Major,
        hold: "15m",
        expr: concat!(
            r#"max by (@id) (baton_instances{state="ready"}) "#,
            r#"< max by (@id) (baton_instances{state="desired"}) "#,
            // A cluster that is being created has no `Ready` series.
            r#"and on (@id) baton_cluster_condition{type="Ready"} "#,
            "unless on (@id) baton_instances_stopped == 1 ",
            "unless on (@id) changes(baton_instance_clone_progress_percent[15m]) > 0"
        ),
        about: "Fewer instances work than spec.instances.count asks for.",
        advice: "Find the instance that does not work, and read its problem and its log.",
    },
    Alert {
        name: "BatonVolumeNearlyFull",
        severity: Severity::Major,
        hold: "5m",
        expr: concat!(
            "max by (@id, name) (baton_instance_volume_used_bytes / baton_instance_volume_size_bytes) >= 0.85 ",
            r#"or on (@id) max by (@id) (baton_cluster_health{risk="VolumeFull"} @leader)"#
        ),
        about: "The volume of an instance is more than 85% full. MySQL stops committing when it is full.",
        advice: "Raise spec.instances.storage.size, or storage.growTo if it is set.",
    },
    Alert {
        name: "BatonRetainedClaims",
        severity: Severity::Major,
        hold: "30m",
        expr: "max by (@id) (baton_instances_retained_claims) > 0",
        about: "Baton kept the volume of a removed instance, because it may hold data that exists nowhere else.",
        advice: "Save the data that you need, then delete the PersistentVolumeClaim.",
    },
    Alert {
        name: "BatonNodeLossUnsafe",
        severity: Severity::Major,
        hold: "30m",
        expr: r#"max by (@id) (baton_instances_crowded{domain="node"}) == 1"#,
        about: "Several instances share a node, and the loss of that node would stop writes.",
        advice: "Add or uncordon a node that the pods can run on. Baton then moves an instance there.",
    },
    Alert {
        name: "BatonCertificateExpiring",
        severity: Severity::Major,
        hold: "1h",
        expr: concat!(
            "max by (@id) (baton_instances_certificate_expiry_timestamp_seconds) - time() < 7 * 86400 ",
            "unless on (@id) baton_instances_stopped == 1"
        ),
        about: "The certificate of the instances expires in less than 7 days.",
        advice: "Renew the Secret in spec.instances.certificateSecretName, or read the UpToDate condition.",
    },
    Alert {
        name: "BatonBackupLate",
        severity: Severity::Major,
        hold: "1h",
        expr: concat!(
            r#"max by (@id) (baton_cluster_health{risk="BackupLate"} @leader "#,
            r#"or baton_backup_problem{reason!="RestoreTestFailed"} > 0 @leader)"#
        ),
        about: "The cluster has no backup, its last backup has failed, or a scheduled one is overdue.",
        advice: "Read the BackedUp condition and the newest MysqlBackup.",
    },
    Alert {
        name: "BatonArchiveStalled",
        severity: Severity::Major,
        hold: "5m",
        expr: concat!(
            r#"max by (@id) (baton_cluster_health{risk="ArchiveStalled"} @leader "#,
            "or baton_archive_problem > 0 @leader)"
        ),
        about: "The newest transactions cannot be restored from the repository.",
        advice: "Read the Archiving condition, which names the cause.",
    },
    Alert {
        name: "BatonProxyNotReady",
        severity: Severity::Major,
        hold: "5m",
        expr: "max by (@id) (baton_proxy_problem) > 0",
        about: "Not all pods of Baton's proxy work, so the next switchover or pod failure may close connections.",
        advice: "Read the ProxyReady condition, which names the cause.",
    },
    Alert {
        name: "BatonProxyFull",
        severity: Severity::Major,
        hold: "1m",
        expr: "sum by (@id) (increase(baton_proxy_refused_connections_total[5m])) > 0",
        about: "Baton's proxy refuses clients, because it has its largest number of connections.",
        advice: "Raise routing.proxy.maxConnections or routing.proxy.replicas, or find the client that leaks connections.",
    },
    Alert {
        name: "BatonRestoreTestFailed",
        severity: Severity::Major,
        hold: "1m",
        expr: concat!(
            r#"max by (@id) (baton_cluster_health{risk="RestoreTestFailed"} @leader "#,
            r#"or baton_backup_problem{reason="RestoreTestFailed"} > 0 @leader)"#
        ),
        about: "The last restore test has failed, so a real restore may fail too.",
        advice: "Read status.backup.lastTest, fix the cause, and run kubectl baton backup --test.",
    },
    Alert {
        name: "BatonRestoreTooSlow",
        severity: Severity::Major,
        hold: "15m",
        expr: "max by (@id) (baton_restore_expected_seconds) > max by (@id) (baton_restore_limit_seconds)",
        about: "Restoring the latest state would take longer than spec.backup.restoreTimeLimit.",
        advice: "Run kubectl baton backup, and schedule backups more often.",
    },
    Alert {
        name: "BatonStandbyNotReady",
        severity: Severity::Major,
        hold: "5m",
        expr: concat!(
            r#"max by (@id) (baton_cluster_health{risk="StandbyNotReady"} @leader "#,
            r#"or baton_standby_problem{reason!~"Copying|Comparing|DryRun|BothPrimary"} > 0 @leader)"#
        ),
        about: "The standby does not follow the primary side, or is more than maxLag behind. A promotion would lose the \
                commits of the last baton_standby_lag_seconds.",
        advice: "Read the condition StandbyReady and status.standby.wouldLose.",
    },
    Alert {
        name: "BatonBothSidesWritable",
        severity: Severity::Critical,
        hold: "1m",
        expr: concat!(
            r#"max by (@id) (baton_cluster_health{risk="TwoPrimaries",code=""} @leader "#,
            r#"or baton_standby_problem{reason="BothPrimary"} > 0 @leader)"#
        ),
        about: "The other side of spec.standby also reports that it is the primary. Only one side's writes can be kept.",
        advice: "Set spec.standby.role to Standby on the side that was replaced, or keep its clients away.",
    },
];

/// Prometheus rule file.
#[derive(Debug, Serialize)]
pub(super) struct Rules {
    pub(super) groups: Vec<Group>,
}

#[derive(Debug, Serialize)]
pub(super) struct Group {
    name: &'static str,
    pub(super) rules: Vec<Rule>,
}

#[derive(Debug, Serialize)]
pub(super) struct Rule {
    pub(super) alert: String,
    pub(super) expr: String,
    #[serde(rename = "for")]
    hold: &'static str,
    labels: BTreeMap<&'static str, &'static str>,
    annotations: BTreeMap<&'static str, String>,
}

impl Rules {
    pub(super) fn new(runbooks: &str) -> Self {
        let runbooks = runbooks.trim_end_matches('/');
        let own = |alerts: &[Alert], subject| alerts.iter().map(|alert| alert.rule(subject, runbooks)).collect();
        let analyses = Code::ALL.iter().map(|code| of_analysis(*code, runbooks)).collect();
        let group = |name, rules| Group { name, rules };
        Self {
            groups: vec![
                group("baton-operator", own(OPERATOR, "Baton")),
                group("baton-analyses", analyses),
                group("baton-clusters", own(CLUSTERS, CLUSTER)),
            ],
        }
    }

    /// Returns the essential set, in which three alerts stand for those of the analyses.
    pub(super) fn essential(runbooks: &str) -> Self {
        let all = Self::new(runbooks).groups.into_iter().flat_map(|group| group.rules);
        let own = essential::SUMMARIES.iter().map(|alert| alert.rule(CLUSTER, runbooks.trim_end_matches('/')));
        let rules = own.chain(all.filter(|rule| essential::KEPT.contains(&rule.alert.as_str()))).collect();
        Self { groups: vec![Group { name: "baton-essential", rules }] }
    }
}

/// Template that expands to the name of the alert's cluster.
const CLUSTER: &str = "{{ $labels.mysql_cluster }}";

impl Alert {
    fn rule(&self, subject: &str, runbooks: &str) -> Rule {
        let page = format!("{runbooks}/alerts.md#{}", self.name.to_lowercase());
        Rule {
            alert: self.name.to_owned(),
            expr: expand(self.expr),
            hold: self.hold,
            labels: [("severity", label(self.severity))].into(),
            annotations: annotations(format!("{subject}: {}", self.about), self.advice, page),
        }
    }
}

fn of_analysis(code: Code, runbooks: &str) -> Rule {
    let row = code.row();
    let series = format!("baton_analysis{{code=\"{}\"}}", row.name);
    let (expr, subject) = if of_the_operator(code) {
        // This analysis affects all clusters of an operator replica at once, so fire one alert per replica instead of
        // one per cluster.
        (format!("count by (job, instance) ({series} > 0) > 0"), "Baton on {{ $labels.instance }}")
    } else {
        let quiet = if follows_from_dead_host(code) { " @quiet" } else { "" };
        (expand(&format!("max by (@id) ({series} @leader) > 0{quiet}")), CLUSTER)
    };
    Rule {
        alert: format!("Baton{}", row.name),
        expr,
        hold: hold(row.severity),
        labels: [("code", row.name), ("severity", label(row.severity))].into(),
        annotations: annotations(
            format!("{subject}: {}", row.about),
            row.advice,
            format!("{runbooks}/analyses.md#{}", row.name.to_lowercase()),
        ),
    }
}

/// Checks whether an analysis describes the operator replica rather than the cluster that it probes.
fn of_the_operator(code: Code) -> bool {
    matches!(code, Code::WatchingAnew | Code::OperatorIsolated)
}

/// Checks whether an analysis only reports that a cluster with a working primary has lost replicas.
fn follows_from_dead_host(code: Code) -> bool {
    matches!(code, Code::PrimarySingleReplicaDead | Code::AllPrimaryReplicasNotReplicatingOrDead)
}

/// Returns the `for` duration of an analysis alert. A normal failover finishes well within it.
pub fn hold(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "1m",
        Severity::Major => "5m",
        Severity::Warning => "30m",
    }
}

/// Maps a severity to the conventional Prometheus label: `critical` to page, `warning` to notify, and `info` for
/// information only.
pub fn label(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "critical",
        Severity::Major => "warning",
        Severity::Warning => "info",
    }
}

fn annotations(summary: String, advice: &str, page: String) -> BTreeMap<&'static str, String> {
    [("summary", summary), ("description", advice.to_owned()), ("runbook_url", page)].into()
}
