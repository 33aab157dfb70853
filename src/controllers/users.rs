//! Runs the `MysqlUser` and `MysqlDatabase` controllers while this process is the leader. An object is reconciled when
//! its spec changes, and then once a minute, which repairs drift and picks up a changed Secret.
//!
//! `reconcile` has the steps that both kinds share, and `user` and `database` the rest. `plan` and `grants` decide on
//! an account's statements without I/O.

mod account;
mod copies;
mod database;
mod grants;
mod inherited;
mod names;
mod password;
mod plan;
mod primary;
mod problem;
mod reconcile;
mod secret;
mod stored;
mod user;

use std::time::Duration;

use futures::{FutureExt, future::join};
use kube::{
    Resource, ResourceExt,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::{controller::Config, reflector::Store},
};
use tokio::sync::watch;

use self::reconcile::{Context, Managed};
use super::{
    control_loop,
    model::{Known, key_of},
    optional_kinds::{self, Missing},
    shared::Shared,
};
use crate::{
    core::model::id::ClusterKey,
    k8s::{cache::Trim, watches::Changed},
    v1alpha1::{MysqlDatabase, MysqlUser, mysql_user::ANNOTATION_RECONCILE},
};

/// Time between two checks of an object that is ready or stalled.
const RECHECK: Duration = Duration::from_secs(60);
/// Maximum number of simultaneous reconciliations of one kind, for each watched namespace. Each has its own MySQL connection.
const CONCURRENCY: u16 = 8;

/// Runs the control loops of both kinds in `namespaces`. An empty list means all namespaces.
pub(crate) async fn run(shared: Shared, namespaces: Vec<String>, known: watch::Receiver<Known>) {
    let users = || control::<MysqlUser>(&shared, &namespaces, &known);
    let databases = || control::<MysqlDatabase>(&shared, &namespaces, &known);
    control_loop::while_leading(&shared, || join(users(), databases()).map(drop)).await;
}

async fn control<K: Managed>(shared: &Shared, namespaces: &[String], known: &watch::Receiver<Known>)
where
    DeserializeGuard<K>: Trim<Scope = NamespaceResourceScope>,
{
    let watches = optional_kinds::watches::<K>(shared, namespaces, Missing::Warn);
    let store = watches.store().clone();
    let context = Context { shared: shared.clone(), known: known.clone(), store: store.clone() };
    let concurrency = CONCURRENCY.saturating_mul(namespaces.len().max(1).try_into().unwrap_or(u16::MAX));
    control_loop::run(context, store, control_loop::triggers(watches, due), Config::default().concurrency(concurrency))
        .await;
}

/// Returns an object whose UID, generation or reconcile annotation has changed. The start of a deletion increments the
/// generation. The objects that name the same account or database are returned too, because one of them may take it over.
fn due<K: Managed>(change: &Changed<DeserializeGuard<K>>, store: &Store<DeserializeGuard<K>>) -> Vec<ClusterKey> {
    if !change.differs(|it| (it.uid(), it.meta().generation, it.annotations().get(ANNOTATION_RECONCILE).cloned())) {
        return Vec::new();
    }
    let is_same = |one: &K, other: &K| {
        (&one.meta().namespace, one.cluster_name()) == (&other.meta().namespace, other.cluster_name())
            && one.sql_name() == other.sql_name()
    };
    let is_rival = |other: &K| change.versions().flat_map(|it| &it.0).any(|changed| is_same(changed, other));
    let rivals = match change.is_first_list {
        // Each rival has its own trigger.
        true => Vec::new(),
        false => store.state_filter(|other| other.0.as_ref().is_ok_and(is_rival)),
    };
    change.versions().chain(rivals.iter().map(AsRef::as_ref)).map(key_of).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kube::runtime::{
        reflector::{ObjectRef, store},
        watcher::Event,
    };
    use serde_json::json;

    use super::*;

    fn object(name: &str, account: &str, generation: i64, request: &str) -> DeserializeGuard<MysqlUser> {
        let annotations = json!({ ANNOTATION_RECONCILE: request });
        let metadata = json!({ "name": name, "uid": name, "generation": generation, "annotations": annotations });
        let spec = json!({ "clusterName": "shop", "name": account });
        serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap()
    }

    /// Returns, for each event, the names of the objects that are reconciled, separated by spaces.
    fn reconciled(events: &[Event<DeserializeGuard<MysqlUser>>]) -> Vec<String> {
        let (cached, mut writer) = store::<DeserializeGuard<MysqlUser>>();
        let mut all = Vec::new();
        for event in events {
            let (Event::Apply(object) | Event::Delete(object)) = event else { unreachable!() };
            let old = cached.get(&ObjectRef::from_obj(object));
            writer.apply_watcher_event(event);
            let change = Changed { old, new: cached.get(&ObjectRef::from_obj(object)), is_first_list: false };
            let names = BTreeSet::from_iter(due::<MysqlUser>(&change, &cached).into_iter().map(|key| key.name));
            all.push(Vec::from_iter(names).join(" "));
        }
        all
    }

    #[test]
    fn only_a_new_generation_or_reconcile_annotation_triggers_a_reconciliation() {
        let events = [(1, "a"), (1, "a"), (2, "a"), (2, "b")]
            .map(|(generation, request)| Event::Apply(object("app", "app", generation, request)));
        assert_eq!(reconciled(&events), ["app", "", "app", "app"]);
    }

    #[test]
    fn deletion_triggers_the_other_objects_that_name_the_same_account() {
        let events = [
            Event::Apply(object("old", "app", 1, "")),
            Event::Apply(object("etl", "etl", 1, "")),
            Event::Apply(object("new", "app", 1, "")),
            Event::Delete(object("old", "app", 1, "")),
        ];
        assert_eq!(reconciled(&events), ["old", "etl", "new old", "new old"]);
    }
}
