//! Tests of the Prometheus text output.

use std::{collections::BTreeMap, sync::Arc};

use baton_api::v1alpha1::MysqlCluster;
use baton_core::{
    failover::recovery::{Outcome, StepRecord, Timings},
    testing::record,
};
use serde_json::json;
use tokio::sync::watch;

use super::*;

fn key(name: &str) -> ClusterKey {
    ClusterKey { namespace: "prod".to_owned(), name: name.to_owned() }
}

fn shown(metrics: &Metrics, prefix: &str) -> Vec<String> {
    let text = metrics.text().unwrap();
    text.lines().filter(|line| line.starts_with(prefix)).map(str::to_owned).collect()
}

#[test]
fn counts_have_names_units_and_bounded_labels() {
    let metrics = Metrics::new("1.2.3").unwrap();
    metrics.probed(&key("shop"), 3);
    metrics.probed(&key("shop"), 500);
    metrics.probe_failed(&key("shop"), FailureKind::Silent);
    metrics.lease_renewal(WriteOutcome::Applied, 12, 1_700_000_000_250);
    metrics.leading(true);
    assert_eq!(
        shown(&metrics, "baton_probe_failures_total"),
        [r#"baton_probe_failures_total{cluster="prod/shop",kind="NoAnswer",mysql_cluster="prod/shop"} 1"#]
    );
    assert_eq!(
        shown(&metrics, "baton_probe_duration_seconds_sum"),
        [r#"baton_probe_duration_seconds_sum{cluster="prod/shop",mysql_cluster="prod/shop"} 0.503"#]
    );
    assert_eq!(shown(&metrics, "baton_lease_renewed_t"), ["baton_lease_renewed_timestamp_seconds 1700000000.25"]);
    assert_eq!(shown(&metrics, "baton_leader "), ["baton_leader 1"]);
    assert_eq!(shown(&metrics, "baton_build_info"), [r#"baton_build_info{version="1.2.3"} 1"#]);
    assert_eq!(shown(&metrics, "process_resident_memory_bytes").len(), 1);
}

#[test]
fn failed_renewal_does_not_update_the_renewal_timestamp() {
    let metrics = Metrics::new("1").unwrap();
    metrics.lease_renewal(WriteOutcome::Failed, 400, 1_700_000_000_000);
    assert_eq!(shown(&metrics, "baton_lease_renewed_t"), ["baton_lease_renewed_timestamp_seconds 0"]);
}

#[test]
fn an_analysis_that_ended_reads_zero_and_two_servers_read_two() {
    let metrics = Metrics::new("1").unwrap();
    metrics.analyses(&key("shop"), ["DeadReplica", "DeadReplica", "DeadPrimary"]);
    metrics.analyses(&key("shop"), ["DeadReplica", "DeadReplica"]);
    assert_eq!(
        shown(&metrics, "baton_analysis"),
        [
            r#"baton_analysis{cluster="prod/shop",code="DeadPrimary",mysql_cluster="prod/shop"} 0"#,
            r#"baton_analysis{cluster="prod/shop",code="DeadReplica",mysql_cluster="prod/shop"} 2"#,
        ]
    );
}

#[test]
fn removing_a_cluster_removes_only_its_own_series() {
    let metrics = Metrics::new("1").unwrap();
    for name in ["shop", "shop2"] {
        let key = key(name);
        metrics.probed(&key, 3);
        metrics.probe_failed(&key, FailureKind::Refused);
        metrics.analyses(&key, ["DeadPrimary"]);
        metrics.condition(&key, "Ready", None);
        metrics.cluster(&key, 4, Epoch(2));
        metrics.replica_lag(&key, Some(7));
        metrics.expected_failover(&key, Some(3));
        metrics.recovered(&key, RecoveryOutcome::Succeeded);
        metrics.hook(&key, false);
        metrics.route(&key, true);
        metrics.leads_cluster(&key, true);
    }
    assert!(metrics.text().unwrap().contains("\"prod/shop\""));
    metrics.forget(&key("shop"));
    let text = metrics.text().unwrap();
    assert!(!text.contains("\"prod/shop\""), "{text}");
    assert_eq!(
        shown(&metrics, "baton_cluster_epoch"),
        [r#"baton_cluster_epoch{cluster="prod/shop2",mysql_cluster="prod/shop2"} 2"#]
    );
}

#[test]
fn first_failover_increases_only_series_that_were_zero() {
    let (metrics, shop, server) = (Metrics::new("1").unwrap(), key("shop"), "db-1:3306".parse().unwrap());
    let series = || {
        let lines = shown(&metrics, "baton_");
        let pairs = lines.iter().map(|line| line.rsplit_once(' ').unwrap());
        BTreeMap::from_iter(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    };
    metrics.serving(&shop);
    let before = series();
    let mut recovery = record::recovery(5, "baton-0", &server);
    let [detected, recorded, fenced, chosen, writable, completed] = [90, 110, 150, 140, 210, 2210].map(Some);
    recovery.timings = Timings { detected, recorded, fenced, chosen, writable, routed: None, completed };
    let step = "StopReceiver".to_owned();
    recovery.steps = vec![StepRecord { step, server, started_ms: 110, took_ms: 30, outcome: Outcome::Done }];
    metrics.recovery_durations(&recovery);
    metrics.probed(&shop, 3);
    metrics.probe_failed(&shop, FailureKind::Refused);
    metrics.recovered(&shop, RecoveryOutcome::Succeeded);
    metrics.hook(&shop, false);
    metrics.route(&shop, true);
    metrics.leading(false);
    metrics.lease_renewal(WriteOutcome::Conflict, 3, 4);
    metrics.api_write("MysqlFailover", WriteOutcome::Applied, 3);
    let after = series();
    assert_eq!(Vec::from_iter(after.keys().filter(|name| !before.contains_key(*name))), [""; 0]);
    let phases = ["Pending", "Fencing", "Choosing", "Promoting", "Writable", "Completing"];
    let sum = |phase: &str| after[&format!("baton_recovery_phase_seconds_sum{{phase=\"{phase}\"}}")].as_str();
    assert_eq!(phases.map(sum), ["0.02", "0.04", "0", "0.06", "2", "0"]);
    assert_eq!(after[r#"baton_recovery_step_seconds_sum{step="StopReceiver"}"#], "0.03");
}

#[test]
fn health_follows_the_stored_status() {
    let cluster = |archiving: &str, analyses: serde_json::Value| {
        let condition = |(kind, status): (&str, &str)| json!({ "type": kind, "status": status, "reason": "R", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" });
        let conditions = [("Ready", "True"), ("FailoverReady", "True"), ("Archiving", archiving)].map(condition);
        let mut cluster = MysqlCluster::new("shop", serde_json::from_value(json!({})).unwrap());
        cluster.status = serde_json::from_value(json!({ "conditions": conditions, "analyses": analyses })).unwrap();
        BTreeMap::from([(key("shop"), Arc::new(cluster))])
    };
    let (metrics, (clusters, known)) = (Metrics::new("1").unwrap(), watch::channel(cluster("True", json!([]))));
    metrics.export_health(known).unwrap();
    let line =
        |labels: &str| format!(r#"baton_cluster_health{{cluster="prod/shop",{labels},mysql_cluster="prod/shop"}} 1"#);
    assert_eq!(shown(&metrics, "baton_cluster_health"), [line(r#"code="",level="healthy",risk="""#)]);
    let dead = json!([{ "code": "DeadPrimary", "message": "", "since": "2026-01-01T00:00:00Z" }]);
    clusters.send_replace(cluster("False", dead));
    let risks =
        [r#"code="",level="major",risk="ArchiveStalled""#, r#"code="DeadPrimary",level="critical",risk="NoWrites""#];
    assert_eq!(shown(&metrics, "baton_cluster_health"), risks.map(line));
    clusters.send_replace(BTreeMap::new());
    assert_eq!(shown(&metrics, "baton_cluster_health"), [""; 0]);
}

#[test]
fn only_terminal_phases_have_an_outcome() {
    let outcomes = [Phase::Pending, Phase::Writable, Phase::Succeeded, Phase::Failed, Phase::Refused];
    let outcomes = outcomes.map(|phase| RecoveryOutcome::of(phase).map(RecoveryOutcome::label));
    assert_eq!(outcomes, [None, None, Some("succeeded"), Some("failed"), Some("refused")]);
}

thread_local! {
    /// The name and labels of each registered metric. The registry shows only the metrics that have a series.
    static LABELS: std::cell::RefCell<Vec<String>> = const { std::cell::RefCell::new(Vec::new()) };
}

pub(super) fn note_labels(metric: &impl Collector) {
    let lines = metric.desc().into_iter().map(|it| format!("{}{{{}}}", it.fq_name, it.variable_labels.join(",")));
    LABELS.with_borrow_mut(|all| all.extend(lines));
}

#[test]
fn released_metrics_keep_their_labels() {
    Metrics::new("1.2.3").unwrap();
    let (now, released) = (LABELS.take(), include_str!("../../../../tests/released/dc66a1c/metric-labels.txt"));
    assert_eq!(released.lines().count(), 50);
    assert_eq!(Vec::from_iter(released.lines().filter(|line| !now.iter().any(|it| it == line))), [""; 0]);
}
