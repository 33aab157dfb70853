//! Tests of the Prometheus text output.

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
        [r#"baton_probe_failures_total{cluster="prod/shop",kind="NoAnswer"} 1"#]
    );
    assert_eq!(
        shown(&metrics, "baton_probe_duration_seconds_sum"),
        [r#"baton_probe_duration_seconds_sum{cluster="prod/shop"} 0.503"#]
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
            r#"baton_analysis{cluster="prod/shop",code="DeadPrimary"} 0"#,
            r#"baton_analysis{cluster="prod/shop",code="DeadReplica"} 2"#,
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
    }
    assert!(metrics.text().unwrap().contains("\"prod/shop\""));
    metrics.forget(&key("shop"));
    let text = metrics.text().unwrap();
    assert!(!text.contains("\"prod/shop\""), "{text}");
    assert_eq!(shown(&metrics, "baton_cluster_epoch"), [r#"baton_cluster_epoch{cluster="prod/shop2"} 2"#]);
}

#[test]
fn cluster_counters_are_initialized_to_zero() {
    let metrics = Metrics::new("1").unwrap();
    metrics.serving(&key("shop"));
    metrics.hook(&key("shop"), false);
    assert_eq!(shown(&metrics, r#"baton_hooks_total{cluster="prod/shop",outcome="failed"}"#).len(), 1);
    for name in ["baton_recoveries_total", "baton_routes_total", "baton_hooks_total"] {
        let lines = shown(&metrics, name);
        assert_eq!(
            lines.iter().filter(|line| line.ends_with(" 0")).count(),
            if name == "baton_hooks_total" { 1 } else { lines.len() }
        );
        assert!(lines.len() >= 2, "{lines:?}");
    }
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
    let (now, released) = (LABELS.take(), include_str!("../../../tests/released/dc66a1c/metric-labels.txt"));
    assert_eq!(released.lines().count(), 50);
    assert_eq!(Vec::from_iter(released.lines().filter(|line| !now.iter().any(|it| it == line))), [""; 0]);
}
