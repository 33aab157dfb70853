//! Tests that this version works with the programs, the chart values and the MySQL tables of the releases.

#[path = "../released/0b8b100/embed.rs"]
mod embed_0b8b100;
#[path = "../released/6b150e1/embed.rs"]
mod embed_6b150e1;

use std::net::SocketAddr;

use baton::{
    operator::AppError,
    testing::{kubernetes::Kubernetes, process::run, series::Series, topology::free_port},
};
use kube::core::DynamicObject;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::fixture::{API_SERVER, Fixture, TIMEOUT, condition, create_released_lease, root, servers_of};

/// Runs a program that embeds the operator until it has probed a server, and stops it.
async fn check_embedded(
    release: &str,
    program: impl AsyncFnOnce(&str, [SocketAddr; 3], CancellationToken) -> Result<(), AppError>,
) {
    let _shared = API_SERVER.read().await;
    let namespace = format!("embedded-{release}-{}", std::process::id());
    let kubernetes = Kubernetes::prepare(&root().join("crds"), &namespace).await.unwrap();
    create_released_lease(&kubernetes, &[]).await;
    kubernetes.apply_credentials("accounts").await.unwrap();
    let listen = [(); 3].map(|()| free_port().unwrap().to_string().parse().unwrap());
    kubernetes.apply_cluster("shop", &[free_port().unwrap()], "accounts", &json!({})).await.unwrap();
    let stop = CancellationToken::new();
    let probed = async {
        let _stop = stop.clone().drop_guard();
        let is = |it: &DynamicObject| condition(it, "Ready").is_some_and(|it| it["reason"] == "ConnectionRefused");
        kubernetes.wait("MysqlCluster", "shop", "probed", TIMEOUT, is).await
    };
    let (ended, probed) = tokio::join!(Box::pin(program(&namespace, listen, stop.clone())), probed);
    ended.unwrap();
    probed.unwrap();
}

#[tokio::test]
async fn programs_that_embed_the_operator_run() {
    Box::pin(check_embedded("6b150e1", embed_6b150e1::run)).await;
    Box::pin(check_embedded("0b8b100", embed_0b8b100::run)).await;
}

#[test]
fn chart_accepts_the_released_values() {
    let path = |name: &str| root().join(name).to_string_lossy().into_owned();
    for release in ["6b150e1", "0b8b100", "fe3853c"] {
        for name in ["values", "everything.values", "namespaced.values"] {
            let values = path(&format!("tests/released/{release}/{name}.yaml"));
            let manifests = run("helm", &["template", "baton", &path("charts/baton"), "--values", &values]).unwrap();
            assert!(manifests.contains("kind: Deployment"), "{values}");
        }
    }
}

#[tokio::test]
async fn failover_works_with_tables_of_the_released_version() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers_of(Series::Mysql57, 1, &[]).await;
    topology.servers[0].query(include_str!("../released/6b150e1/tables.sql")).await.unwrap();
    let fixture = Fixture::new("released").await;
    let spec = json!({ "discovery": { "follow": false }, "detection": { "writeCanary": "On" } });
    fixture.healthy("shop", &topology, &spec).await;
    let advanced = async || topology.servers[1].value("SELECT SUM(beat > 8) FROM baton.canary").await.unwrap() == "1";
    fixture.until("the stored canary advances", advanced).await;
    fixture
        .until("the stored epoch is read", async || fixture.cluster("shop").await.data["status"]["epoch"] == 1)
        .await;

    topology.servers[0].crash().unwrap();
    fixture.record("shop-epoch-2", "Succeeded", |status| status["phase"] == "Succeeded").await;
    let epochs = "SELECT GROUP_CONCAT(epoch, ' ', old_primary ORDER BY epoch) FROM baton.epoch";
    let expected = format!("1 127.0.0.1:3301,2 {}", topology.servers[0].addr());
    assert_eq!(topology.servers[1].value(epochs).await.unwrap(), expected);
}
