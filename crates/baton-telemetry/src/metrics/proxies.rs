//! Metrics of Baton's proxies, from their reports. Only the leader exports them.

use std::collections::BTreeMap;

use baton_core::model::id::ClusterKey;
use prometheus::{IntCounterVec, IntGaugeVec, Registry};

use super::{PerCluster, counter, gauge};

/// The sums over the proxies of one cluster.
#[derive(Debug, Default)]
pub struct ProxyFigures {
    /// Number of proxies in the Service.
    pub pods: u64,
    /// Number of client connections.
    pub connections: u64,
    /// Number of connections that a switchover would close, by reason.
    pub unmovable: BTreeMap<&'static str, u64>,
    /// Number of connections moved since the last figures.
    pub moved: u64,
    /// Number of connections closed since the last figures, by reason.
    pub closed: BTreeMap<&'static str, u64>,
    /// Number of clients refused since the last figures.
    pub refused: u64,
}

/// Metric families for `spec.routing.proxy`.
#[derive(Debug)]
pub struct ProxyMetrics {
    problem: PerCluster<IntGaugeVec>,
    pods: PerCluster<IntGaugeVec>,
    connections: PerCluster<IntGaugeVec>,
    unmovable: PerCluster<IntGaugeVec>,
    moved: PerCluster<IntCounterVec>,
    closed: PerCluster<IntCounterVec>,
    refused: PerCluster<IntCounterVec>,
}

impl ProxyMetrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name, help, labels: &[&str]| gauge(registry, name, help, labels).map(PerCluster::from);
        let counter = |name, help, labels: &[&str]| counter(registry, name, help, labels).map(PerCluster::from);
        let (cluster, reason) = (&["cluster"], &["cluster", "reason"]);
        Ok(Self {
            problem: gauge("baton_proxy_problem", "1 while ProxyReady is false for this reason.", reason)?,
            pods: gauge("baton_proxy_pods", "Proxies in the primary Service.", cluster)?,
            connections: gauge("baton_proxy_connections", "Client connections of the proxies.", cluster)?,
            unmovable: gauge(
                "baton_proxy_unmovable_connections",
                "Connections that a switchover would close.",
                reason,
            )?,
            moved: counter("baton_proxy_moved_connections_total", "Connections that the proxies moved.", cluster)?,
            closed: counter("baton_proxy_closed_connections_total", "Connections that the proxies closed.", reason)?,
            refused: counter("baton_proxy_refused_connections_total", "Clients refused at maxConnections.", cluster)?,
        })
    }

    /// Sets the reason why the condition is false.
    pub fn set_problem(&self, cluster: &ClusterKey, reason: Option<&str>) {
        self.problem.flag(cluster, reason);
    }

    /// Sets the gauges, and advances the counters.
    pub fn count(&self, cluster: &ClusterKey, figures: &ProxyFigures) {
        self.pods.set(cluster, Some(figures.pods));
        self.connections.set(cluster, Some(figures.connections));
        let unmovable =
            figures.unmovable.iter().map(|(reason, count)| (*reason, *count)).filter(|(_, count)| *count > 0);
        self.unmovable.replace(cluster, &Vec::from_iter(unmovable));
        self.moved.with(cluster, &[]).inc_by(figures.moved);
        self.refused.with(cluster, &[]).inc_by(figures.refused);
        figures.closed.iter().for_each(|(reason, count)| self.closed.with(cluster, &[reason]).inc_by(*count));
    }

    /// Removes all series of `cluster`.
    pub fn forget(&self, cluster: &ClusterKey) {
        [&self.problem, &self.pods, &self.connections, &self.unmovable]
            .iter()
            .for_each(|family| family.forget(cluster));
        [&self.moved, &self.closed, &self.refused].iter().for_each(|family| family.forget(cluster));
    }
}
