//! Tests that this version works with the chart values and the MySQL tables of the releases.

use baton::testing::{process::run, series::Series};
use serde_json::json;

use super::fixture::{API_SERVER, Fixture, root, servers_of};

#[test]
fn chart_accepts_the_released_values() {
    let path = |name: &str| root().join(name).to_string_lossy().into_owned();
    for name in ["values", "everything.values", "namespaced.values"] {
        let values = path(&format!("tests/released/dc66a1c/{name}.yaml"));
        let chart = path("charts/baton");
        let render = |more: &[&str]| run("helm", &[&["template", "baton", &chart, "--values", &values], more].concat());
        let mut manifests = render(&[]);
        // These values have passwords without TLS. They need the step of the upgrade notes, which the refusal names.
        if name == "namespaced.values" {
            let step = "api.tls.terminatedElsewhere=true";
            assert!(manifests.is_err_and(|error| error.to_string().contains(step)), "{values}");
            manifests = render(&["--set", step]);
        }
        assert!(manifests.unwrap().contains("kind: Deployment"), "{values}");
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
