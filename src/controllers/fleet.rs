//! Runs the `MysqlFleet` controller while this process is the leader. A fleet is reconciled when its spec changes, and
//! then at its `spec.interval`. Each reconciliation has its own task, so a slow inventory does not delay other fleets.

mod json;
pub(crate) mod members;
mod paging;
mod reconcile;
pub(crate) mod resource;
pub mod response;
mod source;
mod template;

use std::{sync::Arc, time::Duration};

use kube::{
    Resource,
    runtime::{
        controller::{Action, Config},
        reflector::Store,
    },
};

use self::{
    reconcile::FleetController,
    resource::{Fleet, FleetObject, Fleets},
};
use super::{
    control_loop::{self, Reconciler},
    model::key_of,
    optional_kinds::{self, Missing},
    shared::Shared,
};
use crate::{core::model::id::ClusterKey, k8s::watches::Changed, v1alpha1::MysqlFleet};

/// Pause before a fleet is reconciled again after it could not be parsed.
const UNPARSED_RETRY: Duration = Duration::from_secs(60);

/// Runs the controller in `namespaces`. An empty list means all namespaces.
pub(crate) async fn run(shared: Shared, namespaces: Vec<String>) {
    control_loop::while_leading(&shared, || control(&shared, &namespaces)).await;
}

async fn control(shared: &Shared, namespaces: &[String]) {
    let fleets = optional_kinds::watches::<MysqlFleet>(shared, namespaces, Missing::Empty);
    let store = fleets.store().clone();
    control_loop::run(FleetReconciler(shared.clone()), store, control_loop::triggers(fleets, due), Config::default())
        .await;
}

/// A status write triggers nothing, because it would read the inventory before its interval has passed.
fn due(change: &Changed<FleetObject>, _: &Store<FleetObject>) -> Vec<ClusterKey> {
    let is_due = change.differs(|fleet| (fleet.meta().uid.clone(), fleet.meta().generation));
    change.versions().next().filter(|_| is_due).map(key_of).into_iter().collect()
}

struct FleetReconciler(Shared);

impl Reconciler for FleetReconciler {
    type Object = FleetObject;
    type State = FleetController;

    async fn reconcile(&self, object: Arc<FleetObject>, controller: &mut Option<FleetController>) -> Action {
        let Some(fleet) = Fleet::parsed(Arc::unwrap_or_clone(object)) else {
            *controller = None;
            return Action::requeue(UNPARSED_RETRY);
        };
        let new = || FleetController::new(&self.0, &Fleets::new(&self.0.client), &fleet);
        controller.get_or_insert_with(new).reconcile(&fleet).await;
        Action::requeue(fleet.interval())
    }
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
        let shared = Shared::standby(&server.client()).0;
        let _control = spawn(async move { control(&shared, &[]).await });
        assert_eq!(reconciled_after(1).await, 1, "a status write must not trigger a reconciliation");
        let writes = server.writes().len();
        assert_eq!((reconciled_after(40).await, server.writes().len()), (3, writes), "an idle fleet must not write");
        put("all", spec("30s"));
        assert_eq!(reconciled_after(1).await, 4);
        server.remove("mysqlfleets", "prod", "all");
        assert_eq!(reconciled_after(100).await, 4);
    }
}
