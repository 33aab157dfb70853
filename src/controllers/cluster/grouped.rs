//! Watches a kind whose objects name a cluster, and reports the objects of each cluster in which one has changed.
//!
//! One task does this for all namespaces, so a change in one cluster must not cost much for the others. Only changed groups
//! are copied, and a very large group is copied at most twice a second.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kube::{Api, core::DeserializeGuard};
use tokio::time::{Instant, timeout_at};

use crate::{
    controllers::model::key_of,
    core::model::id::ClusterKey,
    k8s::{
        audit::{Audited, log_change},
        cache::Trim,
        watches::{Cached, Changed, Watches},
    },
};

/// Number of objects of one kind in one cluster above which their changes are batched. A cluster normally has far
/// fewer.
const LARGE: usize = 500;
/// Shortest time between two change reports for a cluster that has more than `LARGE` objects of one kind.
const BATCH: Duration = Duration::from_millis(500);

/// The objects of one kind, grouped by cluster.
pub(super) struct Grouped<K: Cached> {
    pub(super) watches: Watches<DeserializeGuard<K>>,
    cluster_name: fn(&K) -> &str,
    /// The clusters with a change that has not been reported.
    unreported: BTreeSet<ClusterKey>,
    /// The time before which each large group is not reported again.
    batched: BTreeMap<ClusterKey, Instant>,
}

impl<K: Cached + Audited> Grouped<K>
where
    DeserializeGuard<K>: Trim,
{
    pub(super) fn new(apis: Vec<Api<DeserializeGuard<K>>>, cluster_name: fn(&K) -> &str) -> Self {
        Self { watches: Watches::new(apis), cluster_name, unreported: BTreeSet::new(), batched: BTreeMap::new() }
    }

    /// Waits for a change, and returns the objects of each changed cluster, ordered by name. The list is empty for a
    /// cluster whose last object is gone. Cancelling the wait loses nothing.
    pub(super) async fn changed(&mut self) -> BTreeMap<ClusterKey, Vec<K>> {
        let changes = match self.unreported.iter().filter_map(|key| self.batched.get(key)).min() {
            Some(due) => timeout_at(*due, self.watches.changed()).await.unwrap_or_default(),
            None => self.watches.changed().await,
        };
        log_changes(&changes);
        let cluster = |object: &K| ClusterKey { name: (self.cluster_name)(object).to_owned(), ..key_of(object) };
        self.unreported.extend(changes.iter().flat_map(Changed::versions).flat_map(|guard| &guard.0).map(cluster));
        let now = Instant::now();
        self.batched.retain(|_, until| *until > now);
        let due = Vec::from_iter(self.unreported.extract_if(.., |key| !self.batched.contains_key(key)));
        let all = self.watches.store().state();
        let mut found = BTreeMap::from_iter(due.iter().map(|key| ((&*key.namespace, &*key.name), Vec::new())));
        for object in all.iter().flat_map(|guard| &guard.0) {
            let key = (object.meta().namespace.as_deref().unwrap_or_default(), (self.cluster_name)(object));
            found.entry(key).and_modify(|group| group.push(object.clone()));
        }
        let key =
            |(namespace, name): (&str, &str)| ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() };
        let mut groups = BTreeMap::from_iter(found.into_iter().map(|(name, group)| (key(name), group)));
        for (key, group) in &mut groups {
            group.sort_by(|a, b| a.meta().name.cmp(&b.meta().name));
            self.batched.extend((group.len() > LARGE).then(|| (key.clone(), now + BATCH)));
        }
        groups
    }
}

/// Logs the changes of audit entries, and the objects that can no longer be parsed.
pub(super) fn log_changes<K: Cached + Audited>(changes: &[Changed<DeserializeGuard<K>>]) {
    for Changed { old, new, is_first_list } in changes {
        if !is_first_list {
            log_change(old.as_deref(), new.as_deref());
        }
        if let Some(guard @ DeserializeGuard(Err(invalid))) = new.as_deref()
            && old.as_ref().is_none_or(|old| old.0.is_ok())
        {
            tracing::warn!(object = %key_of(guard), error = invalid.error, "ignoring an object that cannot be parsed");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{k8s::watches::apis, testing::api_server::ApiServer, v1alpha1::MysqlSwitchover};

    /// Returns the namespace and the number of objects of each cluster in the next report that has any.
    async fn changes(grouped: &mut Grouped<MysqlSwitchover>) -> Vec<String> {
        loop {
            let groups = grouped.changed().await;
            if !groups.is_empty() {
                return groups.iter().map(|(key, group)| format!("{} {}", key.namespace, group.len())).collect();
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn changes_of_a_large_group_are_batched_and_do_not_delay_a_small_one() {
        let server = ApiServer::new();
        let put = |namespace: &str, index: usize| {
            let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
                "metadata": { "name": format!("move-{index}"), "namespace": namespace }, "spec": { "clusterName": "shop" } });
            server.put("mysqlswitchovers", &object);
        };
        (0..=LARGE).for_each(|index| put("a", index));
        let mut grouped = Grouped::<MysqlSwitchover>::new(apis(&server.client(), &[]), |it| &it.spec.cluster_name);
        assert_eq!(changes(&mut grouped).await, ["a 501"]);
        put("a", 501);
        put("b", 0);
        assert_eq!(changes(&mut grouped).await, ["b 1"]);
        assert_eq!(changes(&mut grouped).await, ["a 502"]);
        server.remove("mysqlswitchovers", "b", "move-0");
        assert_eq!(changes(&mut grouped).await, ["b 0"]);
    }
}
