//! Runs the `MysqlUser` and `MysqlDatabase` controllers while this process is the leader. An object is reconciled when
//! its spec changes, and then once a minute, which repairs drift and picks up a changed Secret.
//!
//! As for fleets, the loop is kube-runtime's [`applier`] on a watch of trimmed objects. `reconcile` has the steps that
//! both kinds share, and `user` and `database` the rest. `plan` and `grants` decide on an account's statements without
//! I/O.

mod account;
mod database;
mod grants;
mod password;
mod plan;
mod primary;
mod problem;
mod reconcile;
mod secret;
mod sql;
mod stored;
mod user;

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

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
    let (cached, mut seen) = (store.clone(), BTreeSet::new());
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
/// generation.
fn changed<K: Managed>(
    store: &Store<DeserializeGuard<K>>,
    seen: &mut BTreeSet<Revision>,
) -> Vec<ObjectRef<DeserializeGuard<K>>> {
    let (before, mut changed) = (std::mem::take(seen), Vec::new());
    for object in store.state() {
        let revision =
            (object.uid(), object.meta().generation, object.annotations().get(ANNOTATION_RECONCILE).cloned());
        if !before.contains(&revision) {
            changed.push(ObjectRef::from_obj(&*object));
        }
        seen.insert(revision);
    }
    changed
}

#[expect(clippy::needless_pass_by_value, reason = "kube-runtime requires this signature")]
fn error_policy<K: Managed>(object: Arc<DeserializeGuard<K>>, error: &JoinError, _: Arc<Context<K>>) -> Action {
    let (kind, namespace, name) = (K::kind(&()), object.namespace(), object.name_any());
    tracing::error!(%kind, namespace, name, %error, "the reconciliation of a user or database panicked; retrying");
    Action::requeue(RECHECK)
}
