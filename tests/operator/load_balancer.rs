//! Tests of Services with the type `LoadBalancer`.

use futures::{StreamExt, future::ready};
use k8s_openapi::api::{core::v1::Service, events::v1::Event};
use kube::{
    Api,
    api::{ListParams, WatchEvent, WatchParams},
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, servers_apart};

const AWS: &str = "service.beta.kubernetes.io/aws-load-balancer";

/// AWS's controller claims only a Service that is created with that type:
/// <https://kubernetes-sigs.github.io/aws-load-balancer-controller/latest/deploy/installation/>.
#[tokio::test]
async fn services_are_created_with_their_options_and_a_later_load_balancer_warns() {
    let _shared = API_SERVER.read().await;
    let (fixture, topology) = (Fixture::new("load-balancer").await, servers_apart().await);
    let services = Api::<Service>::namespaced(fixture.kubernetes.client().clone(), fixture.namespace());
    let events = Api::<Event>::namespaced(fixture.kubernetes.client().clone(), fixture.namespace());
    let has_warned =
        async || json!(events.list(&ListParams::default()).await.unwrap()).to_string().contains("ServiceTypeChanged");
    let apply = async |options: &Value| {
        let mut routing = json!({
            "primaryService": "shop", "primaryServiceOptions": options,
            "replicaService": "shop-replicas", "replicaServiceOptions": options,
        });
        // A server-side apply turns an object that becomes empty into null, which the API server rejects.
        routing.as_object_mut().unwrap().retain(|_, value| *value != json!({}));
        fixture.healthy("shop", &topology, &json!({ "routing": routing })).await;
    };
    let internal = json!({ "type": "LoadBalancer", "annotations": { format!("{AWS}-scheme"): "internal" } });
    let before = services.list(&ListParams::default()).await.unwrap().metadata.resource_version.unwrap();
    apply(&internal).await;
    // The API server can end a watch at any time, so each attempt replays all changes.
    let created = std::cell::RefCell::new(Vec::new());
    let replay = async || {
        let watch = services.watch(&WatchParams::default().timeout(1), &before).await.unwrap();
        let added = |event| ready(if let Ok(WatchEvent::Added(service)) = event { Some(json!(service)) } else { None });
        created.replace(watch.filter_map(added).collect().await);
        created.borrow().len() == 2
    };
    fixture.until("the creation of both Services", replay).await;
    for service in created.take() {
        assert_eq!(service["spec"]["type"], "LoadBalancer");
        assert_eq!(service["metadata"]["annotations"][format!("{AWS}-internal")], "true");
    }
    let port_owners = async || {
        let managers = services.get("shop").await.unwrap().metadata.managed_fields.unwrap();
        managers.iter().filter(|it| json!(it.fields_v1)["f:spec"]["f:ports"].is_object()).count()
    };
    fixture.until("one owner of the ports, so that they can change", async || port_owners().await == 1).await;
    apply(&json!({})).await;
    let primary = async || json!(services.get("shop").await.unwrap());
    fixture.until("the removal of the options", async || primary().await["spec"]["type"] == "ClusterIP").await;
    assert_eq!(primary().await["metadata"]["ownerReferences"][0]["name"], "shop");
    assert!(!has_warned().await);
    apply(&internal).await;
    fixture.until("the warning", has_warned).await;
}
