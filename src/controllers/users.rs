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

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt,
    future::{join, join_all},
};
use kube::{
    Resource, ResourceExt,
    core::DeserializeGuard,
    runtime::{
        controller::Config,
        reflector::{ObjectRef, Store, store},
    },
};
use tokio::sync::watch;

use self::reconcile::{Context, Managed};
use super::{control_loop, optional_kinds, shared::Shared, unreadable::Events};
use crate::{
    controllers::model::Known,
    v1alpha1::{MysqlDatabase, MysqlUser, mysql_user::ANNOTATION_RECONCILE},
};

/// Time between two checks of an object that is ready or stalled.
const RECHECK: Duration = Duration::from_secs(60);
/// Maximum number of simultaneous reconciliations of one watch. Each has its own MySQL connection.
const CONCURRENCY: u16 = 8;

/// The UID, generation and reconcile annotation of an object. A change of any of them triggers a reconciliation.
type Revision = (Option<String>, Option<i64>, Option<String>);
/// The namespace, the cluster and the name in MySQL of an account or a database.
type Target = (Option<String>, String, String);

/// Runs the control loops of both kinds in `namespaces`. An empty list means all namespaces.
pub(crate) async fn run(shared: Shared, namespaces: Vec<String>, known: watch::Receiver<Known>) {
    let control_both = || {
        let users = control_all::<MysqlUser>(&shared, optional_kinds::start(&shared, &namespaces), &known);
        join(users, control_all::<MysqlDatabase>(&shared, optional_kinds::start(&shared, &namespaces), &known))
            .map(drop)
    };
    control_loop::while_leading(&shared, control_both).await;
}

async fn control_all<K: Managed>(shared: &Shared, watches: Vec<Events<K>>, known: &watch::Receiver<Known>) {
    let loops: Vec<_> = watches.into_iter().map(|events| control(shared, known, events)).collect();
    join_all(loops).await;
}

async fn control<K: Managed>(shared: &Shared, known: &watch::Receiver<Known>, events: Events<K>) {
    let (store, writer) = store();
    let context = Arc::new(Context { shared: shared.clone(), known: known.clone(), store: store.clone() });
    let (cached, mut seen) = (store.clone(), BTreeMap::new());
    let triggers = control_loop::triggers(writer, events, move || changed(&cached, &mut seen));
    let reconcile = move |object| reconcile::reconcile(object, Arc::clone(&context)).boxed();
    control_loop::run("users", store, triggers, Config::default().concurrency(CONCURRENCY), reconcile).await;
}

/// Returns the objects whose [`Revision`] is not in `seen`, and updates `seen`. The start of a deletion increments the
/// generation. Objects with the same [`Target`] as a changed or removed one are returned too, because one of them may
/// take over the account or database.
fn changed<K: Managed>(
    store: &Store<DeserializeGuard<K>>,
    seen: &mut BTreeMap<Revision, Option<Target>>,
) -> Vec<ObjectRef<DeserializeGuard<K>>> {
    let entry = |object: &DeserializeGuard<K>| {
        let revision =
            (object.uid(), object.meta().generation, object.annotations().get(ANNOTATION_RECONCILE).cloned());
        let target = object.0.as_ref().ok().map(|it| (it.namespace(), it.cluster_name().to_owned(), it.sql_name()));
        (revision, target)
    };
    let objects = store.state();
    let entries: Vec<(Revision, Option<Target>)> = objects.iter().map(|object| entry(object)).collect();
    let before = std::mem::replace(seen, entries.iter().cloned().collect());
    let differs = |revision: &Revision| before.contains_key(revision) != seen.contains_key(revision);
    let touched = before.iter().chain(seen.iter()).filter(|(revision, _)| differs(revision));
    let touched: BTreeSet<&Target> = touched.filter_map(|(_, target)| target.as_ref()).collect();
    let due = objects.iter().zip(&entries).filter(|(_, (revision, target))| {
        differs(revision) || target.as_ref().is_some_and(|target| touched.contains(target))
    });
    due.map(|(object, _)| ObjectRef::from_obj(&**object)).collect()
}

#[cfg(test)]
mod tests {
    use kube::runtime::watcher::Event;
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
        let (mut seen, mut all) = (BTreeMap::new(), Vec::new());
        for event in events {
            writer.apply_watcher_event(event);
            let mut due: Vec<String> = changed::<MysqlUser>(&cached, &mut seen).into_iter().map(|it| it.name).collect();
            due.sort();
            all.push(due.join(" "));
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
        assert_eq!(reconciled(&events), ["old", "etl", "new old", "new"]);
    }
}
