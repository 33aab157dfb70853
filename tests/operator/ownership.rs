//! Two `MysqlCluster` objects that reach the same servers: only one of them acts. Unrelated clusters do not conflict.

use baton::{
    core::id::ServerAddr,
    testing::{process::Signal, series::Series, servers::Server},
};
use serde_json::{Value, json};

use super::scene::{API_SERVER, PATIENCE, Scene, condition, servers_of};

async fn writable(server: &Server) -> bool {
    server.value("SELECT @@global.read_only").await.unwrap() == "0"
}

/// Returns a spec that lists one replica as the preferred candidate and discovers the other servers.
fn preferring(replica: &Server) -> Value {
    let server = json!({ "host": replica.addr().host(), "port": replica.addr().port(), "promotion": "Prefer" });
    json!({ "servers": [server], "discovery": { "from": "ReplicaHosts" } })
}

async fn assert_owned_by(scene: &Scene, name: &str, owner: &str) {
    let stalled = scene.condition(name, "Stalled", "True", "DuplicateServer").await;
    assert!(stalled["message"].as_str().unwrap().contains(&format!("{}/{owner}", scene.namespace())), "{stalled}");
    assert_eq!(condition(&scene.cluster(name).await, "FailoverReady").unwrap()["status"], "False");
}

#[tokio::test]
async fn only_the_older_of_two_objects_that_discover_one_topology_fails_over() {
    let _calm = API_SERVER.read().await;
    let mut topology = servers_of(Series::Mysql57, 2, &["--report-host=127.0.0.1"]).await;
    let mut scene = Scene::new("owner").await;
    scene.healthy("first", &topology, &preferring(&topology.servers[1])).await;
    scene.kubernetes.apply_cluster("second", &[], "accounts", &preferring(&topology.servers[2])).await.unwrap();
    assert_owned_by(&scene, "second", "first").await;

    scene.operator.signal(Signal::Terminate).unwrap();
    assert_eq!(scene.operator.ended(PATIENCE).await, Some(0));
    scene.restart();
    scene.until("probed after the restart", async || scene.log().contains("/first, so Baton takes no action")).await;
    topology.servers[0].crash().unwrap();
    scene.record("first-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert!(writable(&topology.servers[1]).await && !writable(&topology.servers[2]).await);
    assert_eq!(scene.kubernetes.list("MysqlFailover").await.unwrap().len(), 1);
    assert_owned_by(&scene, "second", "first").await;
    let second = scene.cluster("second").await;
    assert!(second.data["status"]["primary"].is_null(), "{:#}", second.data);

    scene.kubernetes.delete("MysqlCluster", "first").await.unwrap();
    scene.condition("second", "FailoverReady", "True", "Ready").await;
    assert_eq!(scene.cluster("second").await.data["status"]["primary"], topology.servers[1].addr().to_string());
}

/// Both clusters have the server IDs 1 and 2 and the same host name.
#[tokio::test]
async fn mariadb_servers_conflict_at_other_addresses_but_not_by_server_id_alone() {
    let _calm = API_SERVER.read().await;
    let start = || servers_of(Series::MariaDb1011, 1, &[]);
    let (shop, mut crm) = tokio::join!(start(), start());
    let scene = Scene::new("owner-mariadb").await;
    scene.healthy("shop", &shop, &json!({})).await;
    scene.healthy("crm", &crm, &json!({})).await;
    let aliases: Vec<_> = shop.addresses().iter().map(|it| ServerAddr::new("localhost", it.port()).unwrap()).collect();
    scene.kubernetes.apply_cluster("alias", &aliases, "accounts", &json!({})).await.unwrap();
    assert_owned_by(&scene, "alias", "shop").await;

    crm.servers[0].crash().unwrap();
    scene.record("crm-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert!(writable(&crm.servers[1]).await);
    scene.condition("shop", "FailoverReady", "True", "Ready").await;
}

#[tokio::test]
async fn two_clusters_can_list_the_same_multi_source_replica() {
    let _calm = API_SERVER.read().await;
    let tables = ["--master-info-repository=TABLE", "--relay-log-info-repository=TABLE"];
    let (shop, crm) = tokio::join!(servers_of(Series::Mysql57, 1, &tables), servers_of(Series::Mysql57, 0, &[]));
    let (reporting, source) = (&shop.servers[1], crm.servers[0].addr());
    let change = format!(
        "CHANGE MASTER TO MASTER_HOST='{}', MASTER_PORT={}, MASTER_USER='repl', MASTER_PASSWORD='repl', \
         MASTER_AUTO_POSITION=1 FOR CHANNEL 'crm'",
        source.host(),
        source.port()
    );
    reporting.query(&change).await.unwrap();
    reporting.query("START SLAVE FOR CHANNEL 'crm'").await.unwrap();
    let scene = Scene::new("owner-shared").await;
    let spec = json!({ "discovery": { "follow": false }, "failover": { "mode": "DetectOnly" } });
    for (name, primary) in [("shop", shop.servers[0].addr()), ("crm", source)] {
        let servers = [primary.clone(), reporting.addr().clone()];
        scene.kubernetes.apply_cluster(name, &servers, "accounts", &spec).await.unwrap();
        scene.condition(name, "Writable", "True", "Writable").await;
    }
    for name in ["shop", "crm"] {
        assert_eq!(condition(&scene.cluster(name).await, "Stalled").unwrap()["status"], "False");
    }
}
