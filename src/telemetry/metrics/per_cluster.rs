//! Metric families whose first label is the cluster. They track their series, so that those of a deleted cluster can be
//! removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use prometheus::core::{MetricVec, MetricVecBuilder};

use crate::core::model::id::ClusterKey;

/// Metric family, with the label values that each cluster has used.
pub(super) struct PerCluster<V> {
    family: V,
    used: Mutex<BTreeMap<String, BTreeSet<Vec<String>>>>,
}

impl<V> std::fmt::Debug for PerCluster<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PerCluster").field("clusters", &self.lock().len()).finish_non_exhaustive()
    }
}

impl<V> From<V> for PerCluster<V> {
    fn from(family: V) -> Self {
        Self { family, used: Mutex::default() }
    }
}

impl<V> PerCluster<V> {
    /// Locks the map. Poisoning is ignored, because a panic cannot leave the map inconsistent.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, BTreeSet<Vec<String>>>> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<B: MetricVecBuilder> PerCluster<MetricVec<B>> {
    /// Returns the series of `cluster`. `labels` holds the values of the labels after `cluster`.
    pub(super) fn with(&self, cluster: &ClusterKey, labels: &[&str]) -> B::M {
        let mut values = vec![cluster.to_string()];
        values.extend(labels.iter().map(|label| (*label).to_owned()));
        let metric = self.family.with_label_values(&values);
        self.lock().entry(cluster.to_string()).or_default().insert(values);
        metric
    }

    /// Calls `act` on each existing series of `cluster`.
    pub(super) fn each(&self, cluster: &ClusterKey, mut act: impl FnMut(B::M)) {
        for values in self.lock().get(&cluster.to_string()).into_iter().flatten() {
            act(self.family.with_label_values(values));
        }
    }

    /// Removes the series of `cluster` for whose last label value `keep` returns false.
    pub(super) fn retain(&self, cluster: &ClusterKey, keep: impl Fn(&str) -> bool) {
        if let Some(used) = self.lock().get_mut(&cluster.to_string()) {
            used.retain(|values| {
                let kept = values.last().is_some_and(|last| keep(last));
                if !kept {
                    drop(self.family.remove_label_values(values));
                }
                kept
            });
        }
    }

    /// Removes all series of `cluster`.
    pub(super) fn forget(&self, cluster: &ClusterKey) {
        for values in self.lock().remove(&cluster.to_string()).unwrap_or_default() {
            // An error means that another thread has already removed the series.
            drop(self.family.remove_label_values(&values));
        }
    }
}
