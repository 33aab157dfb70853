//! Controller tests for clusters that select their servers with `podSelector`.

use super::*;

fn put_pod(server: &ApiServer, name: &str, app: &str, ip: &str) {
    server.put(
        "pods",
        &json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": { "name": name, "namespace": "default", "labels": { "app": app } },
            "spec": { "containers": [], "nodeName": "node-1" }, "status": { "podIP": ip, "phase": "Running" },
        }),
    );
}

#[tokio::test(start_paused = true)]
async fn selected_pods_are_tracked_with_the_zone_of_their_node() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    server.put(
        "nodes",
        &json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": { "name": "node-1", "labels": { "topology.kubernetes.io/zone": "z1" } },
        }),
    );
    put_pod(&server, "a", "shop", "10.0.0.1");
    put_pod(&server, "x", "other", "10.0.0.9");
    let mut fixture = Fixture::start(&server);
    sleep(Duration::from_millis(50)).await;
    put_cluster(&server, "shop", 1, &json!({ "podSelector": { "matchLabels": { "app": "shop" } }, "port": 3307 }));
    let first = fixture.desired("shop").await;
    assert_eq!(addresses(&first), ["10.0.0.1:3307"]);
    assert_eq!(first.policy.servers.values().next().unwrap().zone.as_deref(), Some("z1"));
    put_pod(&server, "b", "shop", "10.0.0.2");
    assert_eq!(addresses(&fixture.desired("shop").await), ["10.0.0.1:3307", "10.0.0.2:3307"]);
    server.remove("pods", "default", "a");
    assert_eq!(addresses(&fixture.desired("shop").await), ["10.0.0.2:3307"]);
}

#[tokio::test(start_paused = true)]
async fn pods_have_no_zone_without_permission_to_list_nodes() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    put_pod(&server, "a", "shop", "10.0.0.1");
    server.set_faults(|call| (call.resource == "nodes").then_some(Fault::Refuse(403)));
    put_cluster(&server, "shop", 1, &json!({ "podSelector": { "matchLabels": { "app": "shop" } } }));
    let desired = Fixture::start(&server).desired("shop").await;
    assert_eq!(desired.policy.servers.values().next().unwrap().zone, None);
}

#[tokio::test(start_paused = true)]
async fn cluster_is_rejected_until_its_pods_can_be_listed() {
    for code in [400, 403] {
        let server = ApiServer::new();
        put_secret(&server, "YQ==");
        put_pod(&server, "a", "shop", "10.0.0.1");
        server.set_faults(move |call| (call.resource == "pods").then_some(Fault::Refuse(code)));
        put_cluster(&server, "shop", 1, &json!({ "podSelector": { "matchLabels": { "app": "shop" } } }));
        let mut fixture = Fixture::start(&server);
        let Problem { category, message } = fixture.refused("shop").await;
        assert_eq!((&*category, &*message), ("InvalidSpec", "spec.podSelector cannot be used: injected fault"));
        fixture.assert_no_change().await;
        server.clear_faults();
        assert_eq!(addresses(&fixture.desired("shop").await), ["10.0.0.1:3306"]);
    }
}

#[tokio::test(start_paused = true)]
async fn selector_past_the_limit_of_pods_is_refused_until_one_is_removed() {
    let server = ApiServer::new();
    put_secret(&server, "YQ==");
    for index in 0..=1000 {
        put_pod(&server, &format!("db-{index}"), "shop", &format!("10.0.{}.{}", index / 250, index % 250 + 1));
    }
    put_cluster(&server, "shop", 1, &json!({ "podSelector": { "matchLabels": { "app": "shop" } } }));
    let mut fixture = Fixture::start(&server);
    let Problem { message, .. } = fixture.refused("shop").await;
    assert!(message.ends_with("more than the limit of 1000 running pods match"), "{message}");
    server.remove("pods", "default", "db-0");
    assert_eq!(addresses(&fixture.desired("shop").await).len(), 1000);
}
