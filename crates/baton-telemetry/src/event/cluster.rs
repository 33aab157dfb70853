//! Telemetry events for a cluster that is accepted, rejected, changed or removed.

use baton_core::{diagnose::analysis::Code, model::id::ClusterKey, report::status::ClusterView};

use crate::{
    event::{Event, EventType, KubernetesEvent, instances::is_inactive},
    metrics::Metrics,
};

/// The operator accepted a `MysqlCluster` and started its engine.
#[derive(Debug, Clone, Copy)]
pub struct ClusterAccepted<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Number of servers or pods that the spec names.
    pub servers: usize,
}

impl Event for ClusterAccepted<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, servers } = self;
        metrics.serving(cluster);
        tracing::info!(%cluster, servers, "started monitoring the cluster");
    }
}

/// A `MysqlCluster` cannot be managed in its current form. The reasons `Creating` and `Stopped` are not errors.
#[derive(Debug, Clone, Copy)]
pub struct InvalidCluster<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Reason of the `Stalled` condition.
    pub reason: &'a str,
    /// Message of the `Stalled` condition.
    pub message: &'a str,
}

impl Event for InvalidCluster<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, reason, message } = self;
        if is_inactive(reason) {
            // The last values of a stopped engine would fire alerts.
            metrics.forget(cluster);
            metrics.condition(cluster, "Stalled", Some(false));
            tracing::info!(%cluster, reason, detail = message, "the cluster has no servers to monitor");
            return;
        }
        metrics.condition(cluster, "Stalled", Some(true));
        tracing::warn!(%cluster, reason, detail = message, "failed to apply the MysqlCluster spec");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let type_ = if is_inactive(self.reason) { EventType::Normal } else { EventType::Warning };
        vec![KubernetesEvent::new(type_, self.reason, "Validate", self.message)]
    }
}

/// The operator's summary of a cluster's state (`ClusterView`) changed. The `MysqlCluster` status is written from that
/// summary.
#[derive(Debug, Clone, Copy)]
pub struct ClusterViewChanged<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Current summary of the cluster's state.
    pub view: &'a ClusterView,
    /// Previously reported summary of the cluster's state, if any.
    pub before: Option<&'a ClusterView>,
}

impl Event for ClusterViewChanged<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, view, before } = self;
        metrics.cluster(cluster, view.servers.len(), view.epoch);
        let conditions = [
            ("Ready", &view.ready),
            ("Writable", &view.writable),
            ("Replicating", &view.replicating),
            ("Durable", &view.durable),
            ("Paused", &view.paused),
        ];
        for (kind, answer) in conditions {
            metrics.condition(cluster, kind, answer.value);
        }
        metrics.condition(cluster, "FailoverReady", Some(view.readiness.ready));
        metrics.condition(cluster, "Automatic", Some(!view.readiness.unwanted()));
        let epoch = view.epoch.0;
        let primary = view.primary.as_ref().map_or_else(|| "none".to_owned(), ToString::to_string);
        let readiness = &view.readiness;
        let logged = before.is_some_and(|old| has_dead_primary(old) && old.readiness.reason == readiness.reason);
        if has_dead_primary(view) && view.recovering.is_none() && !readiness.begins() && !logged {
            let (reason, detail) = (readiness.reason.name(), &readiness.message);
            tracing::warn!(%cluster, epoch, primary, reason, detail, "the primary is dead and cannot be failed over");
        }
        let (reason, message) = (view.ready.reason, &view.ready.message);
        if before.is_some_and(|old| (&old.primary, &old.ready) == (&view.primary, &view.ready)) {
            return;
        }
        tracing::info!(%cluster, epoch, primary, reason, detail = message, "primary or Ready condition changed");
    }
}

fn has_dead_primary(view: &ClusterView) -> bool {
    let dead = [
        Code::DeadPrimary,
        Code::DeadPrimaryAndSomeReplicas,
        Code::DeadPrimaryAndReplicas,
        Code::DeadPrimaryWithoutReplicas,
    ];
    let mut of_primary =
        view.analyses.iter().filter(|analysis| view.primary.as_ref().is_none_or(|it| *it == analysis.server));
    of_primary.any(|analysis| dead.iter().any(|code| code.name() == analysis.code))
}

/// A `MysqlCluster` was deleted. Emitting this event removes its metric series.
#[derive(Debug, Clone, Copy)]
pub struct ClusterRemoved<'a> {
    /// Namespace and name of the deleted `MysqlCluster`.
    pub cluster: &'a ClusterKey,
}

impl Event for ClusterRemoved<'_> {
    fn emit(&self, metrics: &Metrics) {
        let cluster = self.cluster;
        metrics.forget(cluster);
        tracing::info!(%cluster, "stopped monitoring the cluster");
    }
}

/// Other operator replicas monitor a cluster. Emitting this event removes its metric series from this one.
#[derive(Debug, Clone, Copy)]
pub struct ClusterMoved<'a> {
    /// Namespace and name of the `MysqlCluster`.
    pub cluster: &'a ClusterKey,
}

impl Event for ClusterMoved<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.forget(self.cluster);
        tracing::debug!(cluster = %self.cluster, "other operator replicas monitor the cluster");
    }
}

#[cfg(test)]
mod tests {
    use baton_core::{
        model::id::Epoch,
        report::{readiness::Readiness, status::ConditionValue},
    };

    use super::*;
    use crate::logging::testing::Lines;

    fn view() -> ClusterView {
        let yes = || ConditionValue::new(Some(true), "AsIs", "as it should be");
        ClusterView {
            expected_failover_s: None,
            name: None,
            warnings: Vec::new(),
            domain: None,
            primary: Some("db-1:3306".parse().unwrap()),
            epoch: Epoch(3),
            binlog_readers: std::collections::BTreeSet::new(),
            workload: None,
            tls_verified: yes(),
            servers: Vec::new(),
            quarantined: Vec::new(),
            unjudged: std::collections::BTreeSet::new(),
            analyses: Vec::new(),
            held_back: None,
            readiness: Readiness {
                ready: false,
                reason: baton_core::report::reason::Reason::NoCandidate,
                message: String::new(),
                would_promote: None,
                lost: None,
                candidates: Vec::new(),
            },
            writable: yes(),
            replicating: ConditionValue::new(None, "Unknown", "not seen yet"),
            durable: yes(),
            ready: yes(),
            paused: ConditionValue::new(Some(false), "NotPaused", ""),
            recovering: None,
            writer: None,
            readers: None,
        }
    }

    #[test]
    fn cluster_metrics_are_exported_until_the_cluster_is_removed() {
        let metrics = Metrics::new("1").unwrap();
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let lines = Lines::of("info", |_| {
            let view = view();
            ClusterViewChanged { cluster: &cluster, view: &view, before: None }.emit(&metrics);
            ClusterViewChanged { cluster: &cluster, view: &view, before: Some(&view) }.emit(&metrics);
        });
        assert_eq!(lines.len(), 1, "an unchanged view is not logged again");
        assert_eq!(
            Lines::fields(&lines[0], &["message", "cluster", "primary", "detail"]),
            "primary or Ready condition changed|prod/shop|db-1:3306|as it should be"
        );
        assert_eq!(lines[0]["epoch"], 3);
        let text = metrics.text().unwrap();
        let conditions =
            [("Writable", "1"), ("FailoverReady", "0"), ("Automatic", "1"), ("Replicating", "-1"), ("Paused", "0")];
        for (kind, value) in conditions {
            let line = format!(
                r#"baton_cluster_condition{{cluster="prod/shop",type="{kind}",mysql_cluster="prod/shop"}} {value}"#
            );
            assert!(text.contains(&line), "{text}");
        }
        ClusterRemoved { cluster: &cluster }.emit(&metrics);
        assert!(!metrics.text().unwrap().contains("prod/shop"));
    }

    #[test]
    fn cluster_that_is_being_created_or_stopped_has_no_series_that_alerts() {
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        for reason in ["Creating", "Stopped"] {
            let metrics = Metrics::new("1").unwrap();
            metrics.condition(&cluster, "Ready", Some(false));
            let event = InvalidCluster { cluster: &cluster, reason, message: "" };
            event.emit(&metrics);
            let text = metrics.text().unwrap();
            let series: Vec<_> = text.lines().filter(|line| line.contains("prod/shop")).collect();
            assert_eq!(
                series,
                [r#"baton_cluster_condition{cluster="prod/shop",type="Stalled",mysql_cluster="prod/shop"} 0"#]
            );
            assert_eq!(event.kubernetes()[0].type_, EventType::Normal);
        }
    }

    #[test]
    fn invalid_cluster_produces_a_warning_event() {
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let event = InvalidCluster { cluster: &cluster, reason: "SecretMissing", message: "secret \"a\" is not there" };
        let published = event.kubernetes();
        assert_eq!(published.len(), 1);
        assert_eq!((published[0].type_, published[0].reason.as_str()), (EventType::Warning, "SecretMissing"));
        let metrics = Metrics::new("1").unwrap();
        event.emit(&metrics);
        let line = r#"baton_cluster_condition{cluster="prod/shop",type="Stalled",mysql_cluster="prod/shop"} 1"#;
        assert!(metrics.text().unwrap().contains(line));
    }
}
