//! The health of each cluster, as the web page and the plugin show it.
//!
//! It is evaluated from the stored status at each scrape. All operator replicas therefore agree, and a change of the
//! leader interrupts no alert.

use std::{collections::BTreeMap, sync::Arc};

use baton_client::render::health::{Health, Level};
use prometheus::{
    IntGaugeVec, Opts,
    core::{Collector, Desc},
    proto::MetricFamily,
};
use tokio::sync::watch;

use super::{Metrics, MetricsError};
use crate::{core::model::id::ClusterKey, v1alpha1::MysqlCluster};

/// All clusters with their latest status.
type Clusters = watch::Receiver<BTreeMap<ClusterKey, Arc<MysqlCluster>>>;

struct HealthCollector {
    /// An empty family, which provides the description.
    described: IntGaugeVec,
    clusters: Clusters,
}

fn family() -> Result<IntGaugeVec, prometheus::Error> {
    let opts = Opts::new("baton_cluster_health", "1 for each risk of the cluster, or for the level healthy.");
    IntGaugeVec::new(opts, &["cluster", "level", "risk", "code"])
}

impl Collector for HealthCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.described.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Ok(family) = family() else { return Vec::new() };
        // The controller cannot update the map while it is borrowed.
        let clusters = self.clusters.borrow().clone();
        for (key, cluster) in &clusters {
            let (name, health) = (key.to_string(), Health::of(cluster));
            let set = |level: Level, risk: &str, code: &str| {
                family.with_label_values(&[name.as_str(), level.label(), risk, code]).set(1);
            };
            if health.findings.is_empty() {
                set(Level::Healthy, "", "");
            }
            for finding in &health.findings {
                set(finding.risk.level(), finding.risk.name(), finding.analysis.map_or("", |it| it.code.as_str()));
            }
        }
        family.collect()
    }
}

impl Metrics {
    /// Exports the health of `clusters` from now on.
    ///
    /// # Errors
    /// [`MetricsError`] if it is called twice.
    pub fn export_health(&self, clusters: Clusters) -> Result<(), MetricsError> {
        Ok(self.registry.register(Box::new(HealthCollector { described: family()?, clusters }))?)
    }
}
