//! Metric families whose first label is the cluster. They track their series, so that those of a deleted cluster can be
//! removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use baton_core::model::id::ClusterKey;
use prometheus::{
    IntGaugeVec,
    core::{MetricVec, MetricVecBuilder},
};

/// Metric family, with the label values that each cluster has used.
#[derive(derive_more::Debug)]
pub(super) struct PerCluster<V> {
    #[debug(skip)]
    family: V,
    used: Mutex<BTreeMap<String, BTreeSet<Vec<String>>>>,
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

    /// Removes all series of `cluster`.
    pub(super) fn forget(&self, cluster: &ClusterKey) {
        for values in self.lock().remove(&cluster.to_string()).unwrap_or_default() {
            // An error means that another thread has already removed the series.
            drop(self.family.remove_label_values(&values));
        }
    }
}

impl PerCluster<IntGaugeVec> {
    /// Sets the gauge of `cluster` in a family without further labels. `None` removes the series.
    pub(super) fn set(&self, cluster: &ClusterKey, value: Option<impl TryInto<i64>>) {
        match value {
            Some(value) => self.with(cluster, &[]).set(value.try_into().unwrap_or(i64::MAX)),
            None => self.forget(cluster),
        }
    }

    /// Sets the series with `label` to 1, and removes the other series of `cluster`.
    pub(super) fn flag(&self, cluster: &ClusterKey, label: Option<&str>) {
        self.replace(cluster, label.map(|label| (label, 1)).as_slice());
    }

    /// Replaces the series of `cluster` in a family with one more label. A series that stays is never absent in between,
    /// because a scrape at that moment would reset its alert.
    pub(super) fn replace(&self, cluster: &ClusterKey, values: &[(&str, u64)]) {
        for &(label, value) in values {
            self.with(cluster, &[label]).set(i64::try_from(value).unwrap_or(i64::MAX));
        }
        if let Some(used) = self.lock().get_mut(&cluster.to_string()) {
            used.retain(|labels| {
                let kept = labels.last().is_some_and(|last| values.iter().any(|(label, _)| *label == last.as_str()));
                if !kept {
                    drop(self.family.remove_label_values(labels));
                }
                kept
            });
        }
    }
}
