//! Metrics of the servers that Baton runs. Only the leader exports them.
//!
//! The label for an instance is `name`, because Prometheus uses `instance` for the scrape target.

use baton_core::model::id::ClusterKey;
use prometheus::{IntCounterVec, IntGaugeVec, Registry};

use super::{counter, gauge, per_cluster::PerCluster};
use crate::event::instances::{InstanceSample, InstancesObserved};

/// The reasons of the actions on instances.
const STEPS: [&str; 10] = [
    "Bootstrapping",
    "ClaimDeleted",
    "ClaimRetained",
    "Cloning",
    "Configured",
    "Copying",
    "PodCreated",
    "PodDeleted",
    "Restoring",
    "VolumeExpanding",
];

/// Metric families for `spec.instances`.
#[derive(Debug)]
pub(crate) struct InstanceMetrics {
    counts: PerCluster<IntGaugeVec>,
    stopped: PerCluster<IntGaugeVec>,
    problem: PerCluster<IntGaugeVec>,
    retained_claims: PerCluster<IntGaugeVec>,
    crowded: PerCluster<IntGaugeVec>,
    certificate_expiry: PerCluster<IntGaugeVec>,
    volume_size: PerCluster<IntGaugeVec>,
    volume_used: PerCluster<IntGaugeVec>,
    clone_progress: PerCluster<IntGaugeVec>,
    steps: PerCluster<IntCounterVec>,
}

impl InstanceMetrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let add = |name: &str, help: &str, labels: &[&str]| gauge(registry, name, help, labels).map(PerCluster::from);
        let (cluster, named, reason) = (&["cluster"], &["cluster", "name"], &["cluster", "reason"]);
        Ok(Self {
            counts: add("baton_instances", "Instances that are desired, ready or updated.", &["cluster", "state"])?,
            stopped: add("baton_instances_stopped", "1 if spec.instances.stopped is true, otherwise 0.", cluster)?,
            problem: add("baton_instances_problem", "1 while a problem with this reason lasts.", reason)?,
            retained_claims: add("baton_instances_retained_claims", "Claims kept for inspection.", cluster)?,
            crowded: add(
                "baton_instances_crowded",
                "1 if writes depend on one node or zone that instances share.",
                &["cluster", "domain"],
            )?,
            certificate_expiry: add(
                "baton_instances_certificate_expiry_timestamp_seconds",
                "When the certificate of the servers expires.",
                cluster,
            )?,
            volume_size: add("baton_instance_volume_size_bytes", "Size of the instance's volume.", named)?,
            volume_used: add("baton_instance_volume_used_bytes", "Used space on the instance's volume.", named)?,
            clone_progress: add("baton_instance_clone_progress_percent", "Progress of the running clone.", named)?,
            steps: counter(registry, "baton_instance_steps_total", "Actions taken on instances.", reason)?.into(),
        })
    }

    /// Sets all gauges of a cluster, and removes the series that `observed` has no value for.
    pub(crate) fn observe(&self, observed: &InstancesObserved<'_>) {
        let InstancesObserved { cluster, desired, ready, updated, .. } = *observed;
        for (state, count) in [("desired", desired), ("ready", ready), ("updated", updated)] {
            self.counts.with(cluster, &[state]).set(count.into());
        }
        for reason in STEPS {
            self.steps.with(cluster, &[reason]);
        }
        self.stopped.with(cluster, &[]).set(observed.stopped.into());
        self.retained_claims.with(cluster, &[]).set(observed.retained_claims.into());
        self.certificate_expiry.set(cluster, observed.certificate_expiry_s);
        self.problem.flag(cluster, observed.problem);
        let per_instance = |family: &PerCluster<IntGaugeVec>, value: fn(&InstanceSample) -> Option<u64>| {
            let values = observed.instances.iter().filter_map(|sample| Some((sample.name.as_str(), value(sample)?)));
            family.replace(cluster, &values.collect::<Vec<_>>());
        };
        per_instance(&self.volume_size, |sample| Some(sample.volume?.total));
        per_instance(&self.volume_used, |sample| Some(sample.volume?.used()));
        per_instance(&self.clone_progress, |sample| sample.clone_percent.map(u64::from));
    }

    /// Sets whether writes depend on one node and on one zone.
    pub(crate) fn set_crowded(&self, cluster: &ClusterKey, domains: &[(&str, u64)]) {
        self.crowded.replace(cluster, domains);
    }

    /// Counts an action on an instance of `cluster`.
    pub(crate) fn step(&self, cluster: &ClusterKey, reason: &'static str) {
        self.steps.with(cluster, &[reason]).inc();
    }

    /// Removes all series of `cluster`.
    pub(crate) fn forget(&self, cluster: &ClusterKey) {
        self.counts.forget(cluster);
        self.stopped.forget(cluster);
        self.problem.forget(cluster);
        self.retained_claims.forget(cluster);
        self.crowded.forget(cluster);
        self.certificate_expiry.forget(cluster);
        self.volume_size.forget(cluster);
        self.volume_used.forget(cluster);
        self.clone_progress.forget(cluster);
        self.steps.forget(cluster);
    }
}
