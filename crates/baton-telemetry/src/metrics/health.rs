//! The health of each cluster, as the web page and the plugin show it.
//!
//! Every operator replica evaluates the stored status at each scrape, so a change of the leader interrupts no alert.
//! The leader first applies the changes that it has not written yet.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use baton_api::v1alpha1::{MysqlCluster, MysqlClusterStatus};
use baton_client::render::{
    health::{Health, Level},
    hosts,
};
use baton_core::model::id::ClusterKey;
use jiff::Timestamp;
use prometheus::{
    IntGaugeVec, Opts,
    core::{Collector, Desc},
    proto::MetricFamily,
};
use tokio::sync::watch;

use super::{Metrics, MetricsError};

/// All clusters with their latest status.
type Clusters = watch::Receiver<BTreeMap<ClusterKey, Arc<MysqlCluster>>>;

/// A function from the stored status of a cluster to the status that the leader wants to write, if it has one.
type Renderer = Arc<dyn Fn(&MysqlClusterStatus) -> Option<MysqlClusterStatus> + Send + Sync>;

/// The renderers of the clusters that this process leads.
#[derive(Clone, Default, derive_more::Debug)]
pub(super) struct Renderers(#[debug(skip)] Arc<Mutex<BTreeMap<ClusterKey, Renderer>>>);

impl Renderers {
    /// Locks the map. Poisoning is ignored, because a panic cannot leave the map inconsistent.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterKey, Renderer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn forget(&self, cluster: &ClusterKey) {
        self.lock().remove(cluster);
    }
}

struct HealthCollector {
    /// Empty families, which provide the descriptions.
    described: [IntGaugeVec; 2],
    clusters: Clusters,
    renderers: Renderers,
}

fn families() -> Result<[IntGaugeVec; 2], prometheus::Error> {
    let health = Opts::new("baton_cluster_health", "1 for each risk of the cluster, or for the level healthy.");
    let dead = Opts::new("baton_cluster_dead_host", "1 for each dead host on which the cluster has a server.");
    Ok([
        IntGaugeVec::new(health, &["cluster", "level", "risk", "code"])?,
        IntGaugeVec::new(dead, &["cluster", "host"])?,
    ])
}

impl Collector for HealthCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.described.iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Ok([family, dead_hosts]) = families() else { return Vec::new() };
        // The controller cannot update the map while it is borrowed.
        let clusters = self.clusters.borrow().clone();
        let renderers = self.renderers.lock().clone();
        let (empty, now, mut statuses) = (MysqlClusterStatus::default(), Timestamp::now(), Vec::new());
        for (key, cluster) in &clusters {
            let stored = cluster.status.as_ref().unwrap_or(&empty);
            let status = renderers.get(key).and_then(|render| render(stored)).map_or(Cow::Borrowed(stored), Cow::Owned);
            let health = Health::of_status(Some(&status), cluster.metadata.generation, now);
            let name = key.to_string();
            let set = |level: Level, risk: &str, code: &str| {
                family.with_label_values(&[name.as_str(), level.label(), risk, code]).set(1);
            };
            if health.findings.is_empty() {
                set(Level::Healthy, "", "");
            }
            for finding in &health.findings {
                set(finding.risk.level(), finding.risk.name(), finding.analysis.map_or("", |it| it.code.as_str()));
            }
            statuses.push((name, status));
        }
        for dead in hosts::dead(statuses.iter().map(|(name, status)| (name.clone(), status.as_ref()))) {
            dead.clusters.iter().for_each(|name| dead_hosts.with_label_values(&[name, &dead.host]).set(1));
        }
        [family.collect(), dead_hosts.collect()].concat()
    }
}

impl Metrics {
    /// Exports the health of `clusters` from now on.
    ///
    /// # Errors
    /// [`MetricsError`] if it is called twice.
    pub fn export_health(&self, clusters: Clusters) -> Result<(), MetricsError> {
        let collector = HealthCollector { described: families()?, clusters, renderers: self.renderers.clone() };
        Ok(self.registry.register(Box::new(collector))?)
    }

    /// Sets the function that updates the stored status of `cluster` before its health is evaluated. `None` removes it.
    pub fn status_renderer<F>(&self, cluster: &ClusterKey, renderer: Option<F>)
    where
        F: Fn(&MysqlClusterStatus) -> Option<MysqlClusterStatus> + Send + Sync + 'static,
    {
        match renderer {
            Some(renderer) => {
                self.renderers.lock().insert(cluster.clone(), Arc::new(renderer));
            }
            None => self.renderers.forget(cluster),
        }
    }
}
