//! Two `MysqlCluster` objects that reach the same servers: only one of them acts. Unrelated clusters do not conflict.

use baton::{
    core::model::id::ServerAddr,
    testing::{process::Signal, series::Series, servers::Server},
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, TIMEOUT, condition, servers_of};

async fn writable(server: &Server) -> bool {
    server.value("SELECT @@global.read_only").await.unwrap() == "0"
}

/// Returns a spec that lists one replica as the preferred candidate and discovers the other servers.
fn preferring(replica: &Server) -> Value {
    let server = json!({ "host": replica.addr().host(), "port": replica.addr().port(), "promotion": "Prefer" });
    json!({ "servers": [server], "discovery": { "from": "ReplicaHosts" } })
}

async fn assert_owned_by(fixture: &Fixture, name: &str, owner: &str) {
    let stalled = fixture.condition(name, "Stalled", "True", "DuplicateServer").await;
    assert!(stalled["message"].as_str().unwrap().contains(&format!("{}/{owner}", fixture.namespace())), "{stalled}");
    assert_eq!(condition(&fixture.cluster(name).await, "FailoverReady").unwrap()["status"], "False");
}

#[tokio::test]
async fn only_the_older_of_two_objects_that_discover_one_topology_fails_over() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers_of(Series::Mysql57, 2, &["--report-host=127.0.0.1"]).await;
    let mut fixture = Fixture::new("owner").await;
    fixture.healthy("first", &topology, &preferring(&topology.servers[1])).await;
    fixture.kubernetes.apply_cluster("second", &[], "accounts", &preferring(&topology.servers[2])).await.unwrap();
    assert_owned_by(&fixture, "second", "first").await;

    fixture.operator.signal(Signal::Terminate).unwrap();
    assert_eq!(fixture.operator.ended(TIMEOUT).await, Some(0));
    fixture.restart();
    fixture
        .until("probed after the restart", async || fixture.log().contains("/first, so Baton takes no action"))
        .await;
    topology.servers[0].crash().unwrap();
    fixture.record("first-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert!(writable(&topology.servers[1]).await && !writable(&topology.servers[2]).await);
    assert_eq!(fixture.kubernetes.list("MysqlFailover").await.unwrap().len(), 1);
    assert_owned_by(&fixture, "second", "first").await;
    let second = fixture.cluster("second").await;
    assert!(second.data["status"]["primary"].is_null(), "{:#}", second.data);

    fixture.kubernetes.delete("MysqlCluster", "first").await.unwrap();
    fixture.condition("second", "FailoverReady", "True", "Ready").await;
    assert_eq!(fixture.cluster("second").await.data["status"]["primary"], topology.servers[1].addr().to_string());
}

/// Both clusters have the server IDs 1 and 2 and the same host name.
#[tokio::test]
async fn mariadb_servers_conflict_at_other_addresses_but_not_by_server_id_alone() {
    let _shared = API_SERVER.read().await;
    let start = || servers_of(Series::MariaDb1011, 1, &[]);
    let (shop, mut crm) = tokio::join!(start(), start());
    let fixture = Fixture::new("owner-mariadb").await;
    fixture.healthy("shop", &shop, &json!({})).await;
    fixture.healthy("crm", &crm, &json!({})).await;
    let aliases: Vec<_> = shop.addresses().iter().map(|it| ServerAddr::new("localhost", it.port()).unwrap()).collect();
    fixture.kubernetes.apply_cluster("alias", &aliases, "accounts", &json!({})).await.unwrap();
    assert_owned_by(&fixture, "alias", "shop").await;

    crm.servers[0].crash().unwrap();
    fixture.record("crm-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert!(writable(&crm.servers[1]).await);
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;
}

#[tokio::test]
async fn two_clusters_can_list_the_same_multi_source_replica() {
    let _shared = API_SERVER.read().await;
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
    let fixture = Fixture::new("owner-shared").await;
    let spec = json!({ "discovery": { "follow": false }, "failover": { "mode": "DetectOnly" } });
    for (name, primary) in [("shop", shop.servers[0].addr()), ("crm", source)] {
        let servers = [primary.clone(), reporting.addr().clone()];
        fixture.kubernetes.apply_cluster(name, &servers, "accounts", &spec).await.unwrap();
        fixture.condition(name, "Writable", "True", "Writable").await;
    }
    for name in ["shop", "crm"] {
        assert_eq!(condition(&fixture.cluster(name).await, "Stalled").unwrap()["status"], "False");
    }
}
