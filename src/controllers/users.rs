//! Runs the `MysqlUser` and `MysqlDatabase` controllers while this process is the leader. An object is reconciled when
//! its spec changes, and then once a minute, which repairs drift and picks up a changed Secret.
//!
//! As for fleets, the loop is kube-runtime's [`applier`] on a watch of trimmed objects. `reconcile` has the steps that
//! both kinds share, and `user` and `database` the rest. `plan` and `grants` decide on an account's statements without
//! I/O.

mod account;
mod copies;
mod database;
mod grants;
mod inherited;
mod password;
mod plan;
mod primary;
mod problem;
mod reconcile;
mod secret;
mod sql;
mod stored;
mod user;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use futures::{
    StreamExt,
    future::{join_all, ready},
    stream,
};
use kube::{
    Resource, ResourceExt,
    core::DeserializeGuard,
    runtime::{
        applier,
        controller::{Action, Config},
        reflector::{ObjectRef, Store, reflector, store},
        watcher::Event,
    },
};
use tokio::{sync::watch, task::JoinError};

use self::reconcile::{Context, Managed};
use super::{cluster::mysql_cluster::Known, optional_kinds::Events, shared::Shared, tasks::spawn};
use crate::api::{MysqlDatabase, MysqlUser, mysql_user::ANNOTATION_RECONCILE};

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
    loop {
        shared.wait_until_leads(true).await;
        tokio::select! {
            () = control_all::<MysqlUser>(&shared, &namespaces, &known) => return,
            () = control_all::<MysqlDatabase>(&shared, &namespaces, &known) => return,
            () = shared.wait_until_leads(false) => {}
        }
    }
}

async fn control_all<K: Managed>(shared: &Shared, namespaces: &[String], known: &watch::Receiver<Known>) {
    let loops: Vec<_> =
        K::watches(&shared.client, namespaces).into_iter().map(|events| control(shared, known, events)).collect();
    join_all(loops).await;
}

async fn control<K: Managed>(shared: &Shared, known: &watch::Receiver<Known>, events: Events<K>) {
    let (store, writer) = store();
    let context = Arc::new(Context { shared: shared.clone(), known: known.clone(), store: store.clone() });
    let (cached, mut seen) = (store.clone(), BTreeMap::new());
    let queue = reflector(writer, events.map(Ok).boxed()).flat_map(move |event| {
        // The reflector store does not change until a list is complete.
        let listing = matches!(event, Ok(Event::Init | Event::InitApply(_)));
        stream::iter(if listing { Vec::new() } else { changed(&cached, &mut seen) }).map(Ok::<_, Infallible>)
    });
    let spawned = |object, context| spawn(reconcile::reconcile(object, context));
    let config = Config::default().concurrency(CONCURRENCY);
    let results = applier(spawned, error_policy, context, store, queue.boxed(), config).boxed();
    // The only errors are panics, which `error_policy` logs, and requeues of objects that have been deleted.
    results.for_each(|_| ready(())).await;
}

/// Returns the objects whose [`Revision`] is not in `seen`, and updates `seen`. The start of a deletion increments the
/// generation. Objects with the same [`Target`] as a changed or removed one are returned too, because one may take over.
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

#[expect(clippy::needless_pass_by_value, reason = "kube-runtime requires this signature")]
fn error_policy<K: Managed>(object: Arc<DeserializeGuard<K>>, error: &JoinError, _: Arc<Context<K>>) -> Action {
    let (kind, namespace, name) = (K::kind(&()), object.namespace(), object.name_any());
    tracing::error!(%kind, namespace, name, %error, "the reconciliation of a user or database panicked; retrying");
    Action::requeue(RECHECK)
}
