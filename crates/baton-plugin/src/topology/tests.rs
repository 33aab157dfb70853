//! Tests the replication trees that `kubectl baton topology` prints.

use baton_client::testing::ApiServer;
use serde_json::{Value, json};

use super::*;
use crate::tests::{cluster, healthy, quarantined, server, session, with};

fn drawn(servers: Value, primary: Option<&str>) -> String {
    let mut value = healthy();
    value["status"]["servers"] = servers;
    value["status"]["primary"] = json!(primary);
    draw(&cluster(value), &PodNames::default(), None, false)
}

#[test]
fn trees_begin_with_the_primary() {
    let mut leaf = server("db-4:3306", "Replica", Some("db-3:3306"));
    leaf["problems"] = json!(["receiver thread is stopped", "under maintenance"]);
    let servers = json!([
        leaf,
        server("db-2:3306", "Replica", Some("db-1:3306")),
        server("db-3:3306", "IntermediatePrimary", Some("db-1:3306")),
        server("db-5:3306", "Replica", Some("db-3:3306")),
        server("db-1:3306", "Primary", None),
        server("db-6:3306", "Replica", Some("db-1:3306"))
    ]);
    insta::assert_snapshot!("tree", drawn(servers, Some("db-1:3306")));
}

#[test]
fn rings_unknown_sources_and_detached_servers_are_drawn() {
    let both = json!([
        server("db-1:3306", "CoPrimary", Some("db-2:3306")),
        server("db-2:3306", "Primary", Some("db-1:3306")),
        server("db-3:3306", "Replica", Some("db-1:3306"))
    ]);
    insta::assert_snapshot!("co_primaries", drawn(both, Some("db-2:3306")));
    let ring = json!([
        server("db-1:3306", "Replica", Some("db-3:3306")),
        server("db-2:3306", "Replica", Some("db-1:3306")),
        server("db-3:3306", "Replica", Some("db-2:3306")),
        server("db-4:3306", "Detached", None),
        server("db-5:3306", "Replica", Some("db-9:3306"))
    ]);
    insta::assert_snapshot!("ring", drawn(ring, None));
    insta::assert_snapshot!("quarantined", draw(&cluster(quarantined()), &PodNames::default(), None, true));
    assert!(
        draw(
            &cluster(
                json!({ "metadata": { "name": "new" }, "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "spec": { "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] } })
            ),
            &PodNames::default(),
            None,
            false
        )
        .contains("no status yet")
    );
}

async fn printed(server: &ApiServer) -> String {
    let (mut session, screen) = session(server);
    let operator = Operator { namespace: None, selector: "app=baton".to_owned() };
    let printed = TopologyArgs { cluster: "shop".to_owned(), operator, output: Output::Text };
    run(&mut session, &printed).await.unwrap();
    screen.text()
}

#[tokio::test]
async fn live_columns_come_from_the_leader_and_are_omitted_on_error() {
    let server = with(&healthy());
    let pod = |name: &str| {
        let ports = json!([{ "name": "metrics", "containerPort": 9090 }, { "name": "health", "containerPort": 8081 }]);
        json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "namespace": "baton", "labels": { "app": "baton" } },
            "spec": { "containers": [{ "name": "main", "ports": ports }] } })
    };
    assert!(printed(&server).await.ends_with("set --operator-selector or --operator-namespace\n"));
    ["baton-a", "baton-b"].into_iter().for_each(|name| drop(server.put("pods", &pod(name))));
    server.set_proxied(|pod, path| {
        assert_eq!(path, "clusters/prod/shop/live/u");
        let leads = pod == "baton-b:8081";
        let servers = json!({
            "db-1:3306": { "semiSync": { "WaitsFor": 1 } },
            "db-2:3306": { "lagS": if leads { 3 } else { 4 }, "missing": 12, "errant": 0, "semiSync": "Acknowledges" },
        });
        (200, json!({ "operator": pod, "version": "0.1.0", "leads": leads, "servers": servers }).to_string())
    });
    insta::assert_snapshot!("live", printed(&server).await);
    server.set_proxied(|_, _| (403, "ann may not".to_owned()));
    insta::assert_snapshot!("from_status", printed(&server).await);
}
