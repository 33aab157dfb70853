//! Tests MysqlFleet: MysqlClusters are created and updated from an inventory, and deleted only when that is safe.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Router,
    http::{HeaderMap, StatusCode},
    routing::get,
};
use baton::testing::{servers::Account, topology::Topology};
use kube::core::DynamicObject;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::fixture::{API_SERVER, Fixture, servers};

/// Timeout that allows for the inventory's 10 s polling interval and a busy machine.
const BOUND: Duration = Duration::from_secs(120);

/// Replaces the rows of the inventory table, which is on a server outside all clusters.
async fn list(inventory: &Topology, rows: &[(&str, &str, u16)]) {
    let server = &inventory.servers[0];
    server.query("CREATE DATABASE IF NOT EXISTS platform").await.unwrap();
    server
        .query(
            "CREATE TABLE IF NOT EXISTS platform.db (cluster VARCHAR(64), ip VARCHAR(64), port INT, vip VARCHAR(64))",
        )
        .await
        .unwrap();
    server.query("DELETE FROM platform.db").await.unwrap();
    for (cluster, ip, port) in rows {
        let row = format!("INSERT INTO platform.db VALUES ('{cluster}', '{ip}', {port}, NULL)");
        server.query(&row).await.unwrap();
    }
}

async fn fleet(fixture: &Fixture, inventory: &Topology, prune: Value) {
    let (addr, account) = (inventory.servers[0].addr(), Account::Baton.name());
    let data = json!({ "host": addr.host(), "port": addr.port().to_string(), "username": account, "password": account, "database": "platform" });
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "inventory" }, "stringData": data });
    fixture.kubernetes.apply("Secret", secret).await.unwrap();
    let sql = json!({ "secretName": "inventory", "query": "SELECT cluster AS name, ip AS host, port, vip AS domain FROM db" });
    let template = json!({ "credentials": { "secretName": "accounts" }, "discovery": { "follow": false } });
    let spec = json!({ "source": { "sql": sql }, "interval": "10s", "template": template, "prune": prune });
    let fleet = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet", "metadata": { "name": "all" }, "spec": spec });
    fixture.kubernetes.apply("MysqlFleet", fleet).await.unwrap();
}

/// Waits until the fleet's `Ready` condition has `status` and `reason`, and returns the fleet's status. Also checks
/// that an unreadable inventory, which may be temporary, sets `Reconciling`, and that other problems set `Stalled`.
async fn is(fixture: &Fixture, status: &str, reason: &str) -> Value {
    let is = |object: &DynamicObject| {
        let ready = &object.data["status"]["conditions"][0];
        ready["status"] == status && ready["reason"] == reason
    };
    let found = fixture.kubernetes.wait("MysqlFleet", "all", reason, BOUND, is).await;
    let reported = found.unwrap_or_else(|error| panic!("{error}\n{}", fixture.log_tail())).data["status"].clone();
    let [reconciling, stalled] = [1, 2].map(|index| reported["conditions"][index]["status"] == "True");
    let passes = reason == "SourceFailed";
    assert_eq!((reconciling, stalled), (passes, status == "False" && !passes), "{reported:#}");
    reported
}

#[tokio::test]
async fn clusters_follow_their_inventory() {
    let _shared = API_SERVER.read().await;
    let (topology, inventory) = (servers(1, &[]).await, servers(0, &[]).await);
    let fixture = Fixture::new("fleet").await;
    let [primary, replica] = [0, 1].map(|index| topology.servers[index].addr().clone());
    let shop = [("Shop_DB", primary.host(), primary.port()), ("Shop_DB", replica.host(), replica.port())];
    let all = [&shop[..], &[("crm", "192.0.2.1", 3306), ("hr", "192.0.2.2", 3306)]].concat();
    list(&inventory, &all).await;
    fleet(&fixture, &inventory, json!({ "after": "1s", "maxShare": 40 })).await;
    let status = is(&fixture, "True", "InStep").await;
    assert_eq!((&status["clusters"], &status["missing"]), (&json!(3), &json!(0)));
    fixture.condition("shop-db", "Writable", "True", "Writable").await;
    assert_eq!(fixture.cluster("shop-db").await.data["spec"]["clusterName"], "Shop_DB");

    // A manual change to a field that the fleet sets must be reverted.
    let patch = r#"{"spec":{"discovery":{"follow":true}}}"#;
    let args = ["-n", fixture.namespace(), "patch", "myc", "shop-db", "--type", "merge", "-p", patch];
    baton::testing::process::run("kubectl", &args).unwrap();
    let follows = async || fixture.cluster("shop-db").await.data["spec"]["discovery"]["follow"] == false;
    fixture.until("the fleet reverts the manual change", follows).await;

    // An empty inventory, or one with an invalid row, must not delete any cluster.
    list(&inventory, &[]).await;
    let status = is(&fixture, "False", "Incomplete").await;
    assert_eq!(status["problems"], json!(["the inventory lists no cluster, so no MysqlCluster is pruned"]));
    list(&inventory, &[&all[..], &[("", "192.0.2.3", 3306)]].concat()).await;
    let mistaken =
        async || is(&fixture, "False", "Incomplete").await["problems"][0] == "row 5 (? 192.0.2.3): the name is empty";
    fixture.until("the invalid row is reported", mistaken).await;

    // A cluster that is removed from the inventory is deleted.
    list(&inventory, &all[..3]).await;
    let there = async || fixture.kubernetes.list("MysqlCluster").await.unwrap().len();
    fixture.until("hr is removed", async || there().await == 2).await;
    let status = is(&fixture, "True", "InStep").await;
    println!("{status:#}");
    assert!(
        fixture.logged("deleting a MysqlCluster that the inventory no longer lists", "name").contains(&json!("hr"))
    );
}

/// Starts an HTTP server that returns the current contents of `body` to clients with the right token. Returns its URL.
async fn web(body: &Arc<Mutex<String>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/servers", listener.local_addr().unwrap());
    let body = Arc::clone(body);
    let respond = move |headers: HeaderMap| async move {
        let known = headers.get("X-Token").is_some_and(|token| token == "right");
        if known { (StatusCode::OK, body.lock().unwrap().clone()) } else { (StatusCode::FORBIDDEN, "who?".to_owned()) }
    };
    let routes = Router::new().route("/servers", get(respond));
    tokio::spawn(async move { axum::serve(listener, routes).await });
    url
}

#[tokio::test]
async fn fleet_reads_an_http_inventory() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::new("web").await;
    let line = |name: &str, port: u16| json!({ "name": name, "host": "192.0.2.1", "port": port });
    let body = Arc::new(Mutex::new(json!({ "data": [line("shop", 3306), line("garden", 3307)] }).to_string()));
    let secret = |token: &str| json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "web" }, "stringData": { "X-Token": token } });
    fixture.kubernetes.apply("Secret", secret("wrong")).await.unwrap();
    let http = json!({ "url": web(&body).await, "pointer": "/data", "secretName": "web" });
    let spec = json!({ "source": { "http": http }, "interval": "10s", "template": { "credentials": { "secretName": "accounts" } },
        "prune": { "after": "1s", "maxShare": 100 } });
    let fleet = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet", "metadata": { "name": "all" }, "spec": spec });
    fixture.kubernetes.apply("MysqlFleet", fleet).await.unwrap();
    let status = is(&fixture, "False", "SourceFailed").await;
    assert!(status["problems"][0].as_str().unwrap().contains("403"), "{status}");

    fixture.kubernetes.apply("Secret", secret("right")).await.unwrap();
    assert_eq!(is(&fixture, "True", "InStep").await["clusters"], 2);
    assert_eq!(fixture.cluster("garden").await.data["spec"]["servers"], json!([{ "host": "192.0.2.1", "port": 3307 }]));

    // A partial list must not change or delete any cluster, and an unknown column must be reported.
    let moved = json!({ "name": "shop", "host": "192.0.2.9", "rack": 4 });
    *body.lock().unwrap() = json!({ "count": 2, "data": [moved] }).to_string();
    let status = is(&fixture, "False", "Incomplete").await;
    let text = |list: &str, index: usize| status[list][index].as_str().unwrap_or_default();
    assert!(text("problems", 0).ends_with("1 of 2 rows were returned"), "{status}");
    assert!(
        text("problems", 1).ends_with("pruning is suspended until the fleet's other problems are fixed"),
        "{status}"
    );
    assert!(text("warnings", 0).starts_with("ignored columns: rack"), "{status}");
    assert_eq!(fixture.cluster("shop").await.data["spec"]["servers"][0]["host"], "192.0.2.1");

    // A response that is not an inventory must not delete any cluster.
    *body.lock().unwrap() = "<html>be right back</html>".to_owned();
    is(&fixture, "False", "SourceFailed").await;
    assert_eq!(fixture.kubernetes.list("MysqlCluster").await.unwrap().len(), 2);
}

#[tokio::test]
async fn fleet_creates_clusters_from_seeds_and_keeps_them_if_inventory_times_out() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::new("seeds").await;
    let apply = async |source: Value| {
        let template = json!({ "credentials": { "secretName": "accounts" } });
        let prune = json!({ "after": "1s", "maxShare": 100 });
        let spec = json!({ "source": source, "interval": "10s", "template": template, "prune": prune });
        let fleet = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet", "metadata": { "name": "all" }, "spec": spec });
        fixture.kubernetes.apply("MysqlFleet", fleet).await.unwrap();
    };
    let crm = json!({ "name": "crm", "host": "192.0.2.3", "port": 3307, "domain": "crm.db.example" });
    let shop = ["192.0.2.1", "192.0.2.2"].map(|host| json!({ "name": "Shop_DB", "host": host }));
    apply(json!({ "seeds": [shop[0], crm, shop[1]] })).await;
    assert_eq!(is(&fixture, "True", "InStep").await["clusters"], 2);
    let shop = fixture.cluster("shop-db").await.data["spec"].clone();
    let both = json!([{ "host": "192.0.2.1", "port": 3306 }, { "host": "192.0.2.2", "port": 3306 }]);
    assert_eq!((&shop["clusterName"], &shop["servers"]), (&json!("Shop_DB"), &both));
    let crm = fixture.cluster("crm").await.data["spec"].clone();
    let only = json!([{ "host": "192.0.2.3", "port": 3307 }]);
    assert_eq!((&crm["domain"], &crm["servers"]), (&json!("crm.db.example"), &only));

    // This listener completes the TCP handshake but never responds. The operator gives up after 30 s.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    apply(json!({ "http": { "url": format!("http://{}/servers", silent.local_addr().unwrap()) } })).await;
    let reported = is(&fixture, "False", "SourceFailed").await["conditions"][0]["message"].clone();
    assert!(
        reported.as_str().unwrap().starts_with("failed to read the inventory: the request timed out"),
        "{reported}"
    );
    assert_eq!(fixture.kubernetes.list("MysqlCluster").await.unwrap().len(), 2, "no MysqlCluster may be deleted");
}
