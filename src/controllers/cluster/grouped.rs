//! Groups the objects of one kind by the cluster that they name, and finds the groups that have changed.
//!
//! One task does this for all namespaces, so a change in one cluster must not cost much for the others. Only changed groups
//! are copied, and a very large group is copied at most twice a second.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kube::{Resource, ResourceExt, core::DeserializeGuard};
use tokio::time::{Instant, sleep_until};

use crate::core::model::id::ClusterKey;

/// Number of objects of one kind in one cluster above which their changes are batched. A cluster normally has far
/// fewer.
const LARGE: usize = 500;
/// Shortest time between two change reports for a cluster that has more than `LARGE` objects of one kind.
const BATCH: Duration = Duration::from_millis(500);

/// Objects of one kind, grouped by cluster, as they were last reported.
#[derive(Debug, Default)]
pub(super) struct Grouped {
    reported: BTreeMap<ClusterKey, Reported>,
    /// The objects that cannot be parsed and have already been logged.
    unreadable: BTreeSet<ClusterKey>,
    /// Time at which the first batched change is due.
    due: Option<Instant>,
}

#[derive(Debug)]
struct Reported {
    /// The `resourceVersion` of each object.
    versions: Vec<Option<String>>,
    at: Instant,
}

impl Grouped {
    /// Returns all objects of each cluster whose objects have changed since the last call. The list is empty for a
    /// cluster whose last object is gone.
    pub(super) fn changes<'a, K: Resource + Clone + 'a>(
        &mut self,
        found: impl Iterator<Item = &'a DeserializeGuard<K>>,
        cluster: impl Fn(&K) -> &str,
    ) -> Vec<(ClusterKey, Vec<K>)> {
        let (mut groups, mut unreadable) = (BTreeMap::<_, Vec<&K>>::new(), BTreeSet::new());
        for guard in found {
            let namespace = guard.meta().namespace.as_deref().unwrap_or_default();
            match &guard.0 {
                Ok(object) => groups.entry((namespace, cluster(object))).or_default().push(object),
                Err(invalid) => {
                    let object = ClusterKey { namespace: namespace.to_owned(), name: guard.name_any() };
                    if !self.unreadable.contains(&object) {
                        tracing::warn!(%object, error = invalid.error, "ignoring an object that cannot be parsed");
                    }
                    unreadable.insert(object);
                }
            }
        }
        (self.unreadable, self.due) = (unreadable, None);
        let (mut before, mut changes, now) = (std::mem::take(&mut self.reported), Vec::new(), Instant::now());
        for ((namespace, name), objects) in groups {
            let key = ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() };
            let versions = || objects.iter().map(|object| &object.meta().resource_version);
            let reported = match before.remove(&key) {
                Some(old) if old.versions.iter().eq(versions()) => old,
                Some(old) if objects.len() > LARGE && now < old.at + BATCH => {
                    self.due = self.due.into_iter().chain([old.at + BATCH]).min();
                    old
                }
                _ => {
                    changes.push((key.clone(), objects.iter().copied().cloned().collect()));
                    Reported { versions: versions().cloned().collect(), at: now }
                }
            };
            self.reported.insert(key, reported);
        }
        changes.extend(before.into_keys().map(|key| (key, Vec::new())));
        changes
    }

    /// Waits until a batched change is due. [`Self::changes`] must then be called again.
    pub(super) async fn due(&self) {
        match self.due {
            Some(due) => sleep_until(due).await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;

    fn object(namespace: &str, version: usize) -> DeserializeGuard<ConfigMap> {
        let metadata = json!({ "name": "one", "namespace": namespace, "resourceVersion": version.to_string() });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    /// Returns the namespace and the number of objects of each cluster whose objects have changed.
    fn changes(grouped: &mut Grouped, objects: &[DeserializeGuard<ConfigMap>]) -> Vec<String> {
        let changes = grouped.changes(objects.iter(), |_| "shop");
        changes.iter().map(|(key, group)| format!("{} {}", key.namespace, group.len())).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn changes_of_a_large_group_are_batched_and_do_not_delay_a_small_one() {
        let mut objects: Vec<_> = (0..2000).map(|version| object("a", version)).collect();
        let mut grouped = Grouped::default();
        assert_eq!(changes(&mut grouped, &objects), ["a 2000"]);
        objects.extend([object("a", 2000), object("b", 2001)]);
        assert_eq!(changes(&mut grouped, &objects), ["b 1"]);
        grouped.due().await;
        assert_eq!(changes(&mut grouped, &objects), ["a 2001"]);
        objects.pop();
        assert_eq!(changes(&mut grouped, &objects), ["b 0"]);
        assert_eq!(grouped.due, None);
    }
}
