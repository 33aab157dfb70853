//! Telemetry events for the servers that Baton runs.

use baton_core::{
    instances::protocol::{Notice, Volume},
    model::id::ClusterKey,
};

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::Metrics,
};

/// Checks whether `reason` says that a cluster with only instances is being created or is stopped. Such a cluster has no
/// engine and is not `Ready`, but nothing is wrong with it.
pub(super) fn is_inactive(reason: &str) -> bool {
    matches!(reason, "Creating" | "Stopped")
}

/// The instance controller observed the instances of a cluster. Emitting this event sets gauges and logs nothing.
#[derive(Debug, Clone, Copy)]
pub struct InstancesObserved<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Value of `spec.instances.count`.
    pub desired: u32,
    /// Number of working instances.
    pub ready: u32,
    /// Number of instances that match the spec.
    pub updated: u32,
    /// Value of `spec.instances.stopped`.
    pub stopped: bool,
    /// Reason of the problem that keeps the instances from matching the spec.
    pub problem: Option<&'a str>,
    /// Number of claims of removed instances that are kept for inspection.
    pub retained_claims: u32,
    /// Expiry of the servers' certificate, in seconds since the Unix epoch.
    pub certificate_expiry_s: Option<i64>,
    /// Measurements of each instance.
    pub instances: &'a [InstanceSample],
}

/// Measurements of one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceSample {
    /// Name of the instance.
    pub name: String,
    /// Size and free space of its volume, if known.
    pub volume: Option<Volume>,
    /// Progress of its running clone, from 0 to 100.
    pub clone_percent: Option<u32>,
}

impl Event for InstancesObserved<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.instances.observe(self);
    }
}

/// The instance controller has predicted the effect of the loss of a node or zone. Emitting this event sets gauges.
#[derive(Debug, Clone, Copy)]
pub struct NodeLossPredicted<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// For `node` and `zone`: 1 if writes depend on one that instances share.
    pub crowded: &'a [(&'a str, u64)],
}

impl Event for NodeLossPredicted<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.instances.set_crowded(self.cluster, self.crowded);
    }
}

/// This operator replica no longer runs the instances of a cluster, because the cluster was deleted or the replica lost
/// leadership. Emitting this event removes their metric series.
#[derive(Debug, Clone, Copy)]
pub struct InstancesForgotten<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
}

impl Event for InstancesForgotten<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.instances.forget(self.cluster);
    }
}

/// The instance controller acted on an instance.
#[derive(Debug, Clone, Copy)]
pub struct InstanceStep<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the instance.
    pub instance: &'a str,
    /// Kind of action in CamelCase, for example `Cloning`.
    pub reason: &'static str,
    /// Description of the action.
    pub note: &'a str,
}

impl Event for InstanceStep<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, instance, reason, note } = *self;
        metrics.instances.step(cluster, reason);
        tracing::info!(%cluster, instance, reason, detail = note, "acting on an instance");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        // The action names the instance, because Events that differ only in their note are aggregated into one.
        let action = format!("Reconcile/{}", self.instance);
        vec![KubernetesEvent::new(
            EventType::Normal,
            self.reason,
            &action,
            &format!("{}: {}", self.instance, self.note),
        )]
    }
}

/// The manager of an instance has noticed or repaired something.
#[derive(Debug, Clone, Copy)]
pub struct InstanceNotice<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the instance.
    pub instance: &'a str,
    /// The manager's notice.
    pub notice: &'a Notice,
}

impl Event for InstanceNotice<'_> {
    fn emit(&self, _metrics: &Metrics) {
        let (Self { cluster, instance, .. }, Notice { reason, message, .. }) = (*self, self.notice);
        tracing::warn!(%cluster, instance, reason, detail = message, "an instance manager has a notice");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        // Events that differ only in their note are aggregated into one.
        let action = format!("Repair/{}/{}", self.instance, self.notice.at_us);
        let note = format!("{}: {}", self.instance, self.notice.message);
        vec![KubernetesEvent::new(EventType::Warning, &self.notice.reason, &action, &note)]
    }
}

/// A problem keeps the instances of a cluster from matching the spec.
#[derive(Debug, Clone, Copy)]
pub struct InstancesBlocked<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Reason of the `UpToDate` condition.
    pub reason: &'a str,
    /// Message of the `UpToDate` condition.
    pub message: &'a str,
}

impl Event for InstancesBlocked<'_> {
    fn emit(&self, _metrics: &Metrics) {
        let Self { cluster, reason, message } = *self;
        tracing::warn!(%cluster, reason, detail = message, "failed to bring the instances in line with the spec");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        vec![KubernetesEvent::new(EventType::Warning, self.reason, "Reconcile", self.message)]
    }
}

/// A value in the spec of a cluster with instances is valid, but is probably a mistake.
#[derive(Debug, Clone, Copy)]
pub struct SpecWarning<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Position among the cluster's warnings. Events that differ only in their note are aggregated into one.
    pub index: usize,
    /// Text of the warning.
    pub message: &'a str,
}

impl Event for SpecWarning<'_> {
    fn emit(&self, _metrics: &Metrics) {
        tracing::warn!(cluster = %self.cluster, detail = self.message, "the spec has a value that is probably a mistake");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        vec![KubernetesEvent::new(EventType::Warning, "SpecWarning", &format!("Validate/{}", self.index), self.message)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> ClusterKey {
        ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() }
    }

    fn series(metrics: &Metrics) -> Vec<String> {
        let text = metrics.text().unwrap();
        let lines = text.lines().filter_map(|line| line.strip_prefix("baton_instance"));
        let lines = lines.filter(|line| !(line.starts_with("_steps_total") && line.ends_with(" 0")));
        lines
            .map(|line| line.replace(r#",mysql_cluster="prod/shop""#, "").replace(r#"cluster="prod/shop""#, ""))
            .collect()
    }

    #[test]
    fn series_of_removed_instances_and_past_problems_disappear() {
        let (metrics, cluster) = (Metrics::new("1").unwrap(), key());
        let volume = Some(Volume { total: 100, available: 30 });
        let instances = [
            InstanceSample { name: "shop-1".to_owned(), volume, clone_percent: None },
            InstanceSample { name: "shop-2".to_owned(), volume, clone_percent: Some(40) },
        ];
        let first = InstancesObserved {
            cluster: &cluster,
            desired: 3,
            ready: 1,
            updated: 2,
            stopped: false,
            problem: Some("ClaimPending"),
            retained_claims: 1,
            certificate_expiry_s: Some(5),
            instances: &instances,
        };
        first.emit(&metrics);
        assert!(series(&metrics).contains(&r#"_clone_progress_percent{,name="shop-2"} 40"#.to_owned()));
        let problem = Some("QuotaExceeded");
        InstancesObserved { problem, certificate_expiry_s: None, instances: &instances[..1], ..first }.emit(&metrics);
        InstanceStep { cluster: &cluster, instance: "shop-2", reason: "Removing", note: "" }.emit(&metrics);
        let expected = [
            r#"_steps_total{,reason="Removing"} 1"#,
            r#"_volume_size_bytes{,name="shop-1"} 100"#,
            r#"_volume_used_bytes{,name="shop-1"} 70"#,
            r#"s{,state="desired"} 3"#,
            r#"s{,state="ready"} 1"#,
            r#"s{,state="updated"} 2"#,
            r#"s_problem{,reason="QuotaExceeded"} 1"#,
            "s_retained_claims{} 1",
            "s_stopped{} 0",
        ];
        assert_eq!(series(&metrics), expected);
        first.emit(&metrics);
        assert!(metrics.text().unwrap().contains(r#"reason="PodDeleted",mysql_cluster="prod/shop"} 0"#));
        InstancesForgotten { cluster: &cluster }.emit(&metrics);
        assert!(!metrics.text().unwrap().contains("prod/shop"));
    }

    #[test]
    fn steps_on_different_instances_are_not_aggregated() {
        let cluster = key();
        let event = |instance| InstanceStep { cluster: &cluster, instance, reason: "Cloning", note: "" }.kubernetes();
        assert_ne!(event("shop-2")[0].action, event("shop-3")[0].action);
    }
}
