//! Tests of Services with the type `LoadBalancer`.

use futures::{StreamExt, TryStreamExt};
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
        let routing = json!({
            "primaryService": "shop", "primaryServiceOptions": options,
            "replicaService": "shop-replicas", "replicaServiceOptions": options,
        });
        fixture.healthy("shop", &topology, &json!({ "routing": routing })).await;
    };
    let internal = json!({ "type": "LoadBalancer", "annotations": { format!("{AWS}-scheme"): "internal" } });
    let mut watch = services.watch(&WatchParams::default().timeout(120), "0").await.unwrap().boxed();
    apply(&internal).await;
    let mut created = Vec::new();
    while created.len() < 2 {
        if let WatchEvent::Added(service) = watch.try_next().await.unwrap().unwrap() {
            created.push(json!(service));
        }
    }
    for service in created {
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
