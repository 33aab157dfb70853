//! Runs the `MysqlFleet` controller while this process is the leader. A fleet is reconciled when its spec changes, and
//! then at its `spec.interval`. Each reconciliation has its own task, so a slow inventory does not delay other fleets.

mod json;
pub mod members;
mod paging;
mod reconcile;
pub mod resource;
pub mod response;
mod source;
mod template;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{FutureExt, future::join_all, stream::BoxStream};
use kube::{
    ResourceExt,
    runtime::{
        controller::{Action, Config},
        reflector::{ObjectRef, Store, store},
        watcher::Event,
    },
};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::reconcile::FleetController;
use super::{control_loop, unreadable};
use crate::controllers::{
    fleet::resource::{Fleet, FleetObject, Fleets},
    shared::Shared,
};

/// Pause before a fleet is reconciled again after it could not be parsed.
const UNPARSED_RETRY: Duration = Duration::from_secs(60);

/// Runs one control loop per watch.
pub(crate) async fn run(shared: Shared, namespaces: Vec<String>) {
    let fleets = Fleets::new(&shared.client, &namespaces);
    let control_all =
        || join_all(fleets.watches().into_iter().map(|events| control(&shared, &fleets, events))).map(drop);
    control_loop::while_leading(&shared, control_all).await;
}

async fn control(shared: &Shared, fleets: &Fleets, events: BoxStream<'static, Event<FleetObject>>) {
    let events = unreadable::report(shared, events);
    let (store, writer) = store();
    let (shared, fleets) = (shared.clone(), fleets.clone());
    let context = Arc::new(Context { shared, fleets, store: store.clone(), tracked: Mutex::default() });
    let tracker = Arc::clone(&context);
    let triggers = control_loop::triggers(writer, events, move || tracker.track_changes());
    let reconcile = move |object| reconcile(object, Arc::clone(&context)).boxed();
    control_loop::run("fleets", store, triggers, Config::default(), reconcile).await;
}

/// State that the reconciliations of all fleets of one watch share.
struct Context {
    shared: Shared,
    fleets: Fleets,
    store: Store<FleetObject>,
    /// The fleets in `store`, by UID.
    tracked: Mutex<BTreeMap<String, Tracked>>,
}

/// State of one fleet between its reconciliations.
struct Tracked {
    generation: Option<i64>,
    /// Controller of the fleet. `None` until the first reconciliation, and while the fleet cannot be parsed.
    controller: Arc<tokio::sync::Mutex<Option<FleetController>>>,
    /// Cancels a running reconciliation when the fleet is deleted.
    deleted: DropGuard,
}

impl Context {
    fn tracked(&self) -> MutexGuard<'_, BTreeMap<String, Tracked>> {
        self.tracked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets deleted fleets, and returns those that are new or have a new spec. A status write triggers nothing,
    /// because it would read the inventory before its interval has passed.
    fn track_changes(&self) -> Vec<ObjectRef<FleetObject>> {
        let (mut tracked, mut changed) = (self.tracked(), Vec::new());
        let mut before = std::mem::take(&mut *tracked);
        for object in self.store.state() {
            let (uid, generation) = (object.uid().unwrap_or_default(), kube::Resource::meta(&*object).generation);
            let known = before.remove(&uid);
            if known.as_ref().is_none_or(|known| known.generation != generation) {
                changed.push(ObjectRef::from_obj(&*object));
            }
            let (controller, deleted) = known.map_or_else(
                || (Arc::default(), CancellationToken::new().drop_guard()),
                |known| (known.controller, known.deleted),
            );
            tracked.insert(uid, Tracked { generation, controller, deleted });
        }
        changed
    }
}

async fn reconcile(object: Arc<FleetObject>, context: Arc<Context>) -> Action {
    let uid = object.uid().unwrap_or_default();
    let state = context.tracked().get(&uid).map(|one| (Arc::clone(&one.controller), one.deleted.token().clone()));
    let Some((controller, deleted)) = state else { return Action::await_change() };
    let mut controller = controller.lock().await;
    let Some(fleet) = Fleet::parsed(Arc::unwrap_or_clone(object)) else {
        *controller = None;
        return Action::requeue(UNPARSED_RETRY);
    };
    let controller = controller.get_or_insert_with(|| FleetController::new(&context.shared, &context.fleets, &fleet));
    deleted.run_until_cancelled(Box::pin(controller.reconcile(&fleet))).await;
    Action::requeue(fleet.interval())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::time::sleep;

    use super::*;
    use crate::{
        controllers::tasks::spawn,
        testing::api_server::{ApiServer, Verb},
    };

    /// Each reconciliation lists the clusters once. The fixture is a standby, so it applies none of them.
    #[tokio::test(start_paused = true)]
    async fn fleet_is_reconciled_at_its_interval_and_after_a_spec_change_until_it_is_deleted() {
        let server = ApiServer::new();
        let put = |name: &str, spec: serde_json::Value| {
            let metadata = json!({ "name": name, "namespace": "prod" });
            let fleet = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet", "metadata": metadata, "spec": spec });
            server.put("mysqlfleets", &fleet);
        };
        let spec = |interval: &str| json!({ "source": { "seeds": [] }, "template": {}, "interval": interval });
        let reconciled_after = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            server.calls().iter().filter(|call| call.resource == "mysqlclusters" && call.verb == Verb::List).count()
        };
        put("unparsable", json!({ "source": 1 }));
        put("all", spec("20s"));
        let (shared, fleets) = (Shared::standby(&server.client()).0, Fleets::new(&server.client(), &[]));
        let _control = spawn(async move { control(&shared, &fleets, fleets.watches().remove(0)).await });
        assert_eq!(reconciled_after(1).await, 1, "a status write must not trigger a reconciliation");
        let writes = server.writes().len();
        assert_eq!((reconciled_after(40).await, server.writes().len()), (3, writes), "an idle fleet must not write");
        put("all", spec("30s"));
        assert_eq!(reconciled_after(1).await, 4);
        server.remove("mysqlfleets", "prod", "all");
        assert_eq!(reconciled_after(100).await, 4);
    }
}
