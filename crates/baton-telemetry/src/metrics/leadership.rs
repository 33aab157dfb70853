//! Metrics of the leader election and of the shards.

use baton_core::model::id::ClusterKey;
use prometheus::{Gauge, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Registry};

use super::{Metrics, PerCluster, WriteOutcome, counter, gauge, registered, request_histogram, seconds};

#[derive(Debug)]
pub(super) struct LeadershipMetrics {
    leader: IntGauge,
    pub(super) clusters: PerCluster<IntGaugeVec>,
    transitions: IntCounterVec,
    lease_renewal: HistogramVec,
    lease_renewed: Gauge,
    shards: IntGauge,
    shards_led: IntGauge,
}

impl LeadershipMetrics {
    pub(super) fn new(add: &Registry) -> Result<Self, prometheus::Error> {
        let renewed = Gauge::new("baton_lease_renewed_timestamp_seconds", "When the Lease was last renewed.")?;
        let metrics = Self {
            leader: registered(add, IntGauge::new("baton_leader", "1 on the leader, otherwise 0.")?)?,
            clusters: gauge(add, "baton_cluster_leader", "1 on the leader of the cluster, otherwise 0.", &["cluster"])?
                .into(),
            transitions: counter(add, "baton_leader_transitions_total", "Leadership gained or lost.", &["to"])?,
            lease_renewal: request_histogram(
                add,
                "baton_lease_renewal_seconds",
                "Duration of Lease writes.",
                &["outcome"],
            )?,
            lease_renewed: registered(add, renewed)?,
            shards: registered(add, IntGauge::new("baton_shards", "Number of shards; 0 with a single leader.")?)?,
            shards_led: registered(add, IntGauge::new("baton_shards_led", "Shards that this replica leads.")?)?,
        };
        for leading in [true, false] {
            metrics.transitions.with_label_values(&[role(leading)]);
        }
        for outcome in WriteOutcome::ALL {
            metrics.lease_renewal.with_label_values(&[outcome.label()]);
        }
        Ok(metrics)
    }
}

fn role(leading: bool) -> &'static str {
    if leading { "leader" } else { "standby" }
}

impl Metrics {
    /// Records that this process gained or lost leadership.
    pub fn leading(&self, leading: bool) {
        self.leadership.leader.set(i64::from(leading));
        self.leadership.transitions.with_label_values(&[role(leading)]).inc();
    }

    /// Sets whether this process leads `cluster`. The alerts ignore the observations of the other replicas.
    pub fn leads_cluster(&self, cluster: &ClusterKey, leads: bool) {
        self.leadership.clusters.with(cluster, &[]).set(i64::from(leads));
    }

    /// Records the duration of a Lease write. If the write was applied, its start time `at_unix_ms` becomes the time of
    /// the last renewal.
    pub(crate) fn lease_renewal(&self, outcome: WriteOutcome, took_ms: u64, at_unix_ms: u64) {
        self.leadership.lease_renewal.with_label_values(&[outcome.label()]).observe(seconds(took_ms));
        if outcome == WriteOutcome::Applied {
            self.leadership.lease_renewed.set(seconds(at_unix_ms));
        }
    }

    /// Sets the number of shards, and how many of them this replica leads.
    pub fn shards(&self, count: u16, led: usize) {
        self.leadership.shards.set(count.into());
        self.leadership.shards_led.set(i64::try_from(led).unwrap_or(i64::MAX));
    }
}
