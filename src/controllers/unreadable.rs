//! Writes the error of a watched object that cannot be parsed to its status.

use std::{collections::BTreeMap, time::Duration};

use futures::TryStreamExt;
use kube::{
    Resource,
    core::{DeserializeGuard, error_boundary::InvalidObject},
    runtime::watcher::Event,
};

use super::{shared::Shared, tasks::spawn};
use crate::k8s::{deadline::call, status::report_unreadable, watches::Events};

const RETRY: Duration = Duration::from_secs(10);

/// Passes all events on without delay. Each unreadable object gets one task, which the object's next event ends.
pub(super) fn report<K: Resource<DynamicType = ()> + 'static>(
    shared: &Shared,
    events: Events<DeserializeGuard<K>>,
) -> Events<DeserializeGuard<K>> {
    let shared = shared.clone();
    let mut tasks = BTreeMap::new();
    Box::pin(events.inspect_ok(move |event| match event {
        Event::Apply(DeserializeGuard(Err(invalid))) | Event::InitApply(DeserializeGuard(Err(invalid))) => {
            tasks.insert(invalid.metadata.uid.clone(), spawn(write::<K>(shared.clone(), invalid.clone())));
        }
        Event::Apply(object) | Event::Delete(object) => drop(tasks.remove(&object.meta().uid)),
        Event::Init => tasks.clear(),
        Event::InitApply(_) | Event::InitDone => {}
    }))
}

async fn write<K: Resource<DynamicType = ()>>(shared: Shared, invalid: InvalidObject) {
    loop {
        if shared.leads() {
            let written = call("write the status", report_unreadable::<K>(&shared.low_priority_client, &invalid));
            let Err(error) = written.await else { return };
            tracing::warn!(name = invalid.metadata.name, %error, "failed to report an unreadable object; retrying");
        }
        tokio::time::sleep(RETRY).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use serde_json::json;
    use tokio::time::sleep;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::{
        testing::api_server::{ApiServer, Fault},
        v1alpha1::MysqlFleet,
    };

    fn leader(server: &ApiServer) -> Shared {
        let metadata = json!({ "name": "baton", "namespace": "default" });
        let spec = json!({ "holderIdentity": "", "leaseDurationSeconds": 1 });
        let lease =
            json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec });
        server.put("leases", &lease);
        let (shared, elector) = Shared::standby(&server.client());
        tokio::spawn(elector.run(CancellationToken::new()));
        shared
    }

    #[tokio::test(start_paused = true)]
    async fn operation_with_an_unknown_action_is_reported() {
        let server = ApiServer::new();
        let operation = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlOperation",
            "metadata": { "name": "odd", "namespace": "prod" }, "spec": { "clusterName": "shop", "action": "Future" } });
        server.put("mysqloperations", &operation);
        let _task = spawn(crate::controllers::optional_kinds::report_operations(leader(&server), Vec::new()));
        sleep(RETRY * 2).await;
        let stored = server.object("mysqloperations", "prod", "odd").unwrap();
        assert_eq!(stored["status"]["conditions"][1]["reason"], "Unreadable", "{stored}");
    }

    #[tokio::test(start_paused = true)]
    async fn report_is_repeated_until_it_is_stored_and_does_not_delay_the_watch() {
        let server = ApiServer::new();
        let shared = leader(&server);
        let metadata = json!({ "name": "baton", "namespace": "default" });
        let fleet =
            json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet", "metadata": metadata, "spec": 1 });
        let event = Event::Apply(serde_json::from_value(server.put("mysqlfleets", &fleet)).unwrap());
        server.set_faults(|call| (call.resource == "mysqlfleets").then_some(Fault::Hang));

        let mut events = report::<MysqlFleet>(&shared, futures::stream::iter([Ok(event)]).boxed());
        assert!(futures::FutureExt::now_or_never(events.next()).is_some());
        sleep(RETRY * 2).await;
        assert!(server.calls().iter().any(|call| call.resource == "mysqlfleets"));
        server.clear_faults();
        sleep(RETRY * 2).await;
        let stored = server.object("mysqlfleets", "default", "baton").unwrap();
        assert_eq!(stored["status"]["conditions"][0]["reason"], "Unreadable", "{stored}");
    }
}
