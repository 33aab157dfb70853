//! Tests servers with orchestrator's account, and with a network for replication.

use baton::testing::{
    series::Series,
    topology::Topology,
    wait::{ensure, equal},
};
use serde_json::json;

use super::site::{Site, assert_contains};
use crate::{
    fixture::{API_SERVER, Fixture, servers_of},
    hooks::secret,
};

/// Creates the account from orchestrator's manual, and the Secret `topology`.
pub async fn orchestrator_account(fixture: &Fixture, topology: &Topology) {
    for statement in [
        "CREATE USER orchestrator@'127.%' IDENTIFIED BY 'topology'",
        "GRANT SUPER, PROCESS, REPLICATION SLAVE, REPLICATION CLIENT, RELOAD ON *.* TO orchestrator@'127.%'",
        "GRANT SELECT ON mysql.slave_master_info TO orchestrator@'127.%'",
    ] {
        topology.servers[0].query(statement).await.unwrap();
    }
    let data = json!({ "username": "orchestrator", "password": "topology", "replication-username": "repl", "replication-password": "repl" });
    secret(fixture, "topology", data).await;
}

#[tokio::test]
async fn orchestrator_account_finds_the_replicas_and_doctor_prints_sql_that_runs() {
    let _shared = API_SERVER.read().await;
    let site = Site::start("grants", "0").await;
    for (name, series) in [("old", Series::Mysql57), ("new", Series::Mysql80)] {
        let (fixture, topology) = (&site.fixture, servers_of(series, 2, &["--report-host="]).await);
        orchestrator_account(fixture, &topology).await;
        let spec = json!({ "discovery": { "from": "ReplicaHosts" } });
        fixture.kubernetes.apply_cluster(name, &topology.addresses()[..1], "topology", &spec).await.unwrap();
        let status = async || fixture.cluster(name).await.data["status"].take();
        fixture.until("the replicas", async || equal(&status().await["answering"], "3/3")).await;
        let last = if series == Series::Mysql80 { "PERSIST_RO_VARIABLES_ADMIN" } else { "MissingRights" };
        fixture.until("the missing rights", async || status().await.to_string().contains(last)).await;
        let report = site.plugin(&format!("doctor {name}")).await.1;
        assert_contains(&report, &["GRANT SELECT ON performance_schema.*", "ON baton.*"]);
        assert_eq!(report.contains("GRANT INSERT ON mysql.plugin"), series == Series::Mysql80, "{report}");
        assert_eq!(report.contains("SET DEFAULT ROLE baton_role"), series == Series::Mysql80, "{report}");
        let is_sql = |line: &&str| ["CREATE ROLE ", "GRANT ", "SET DEFAULT "].iter().any(|it| line.starts_with(it));
        for statement in report.lines().map(str::trim).filter(is_sql) {
            topology.servers[0].query(statement).await.unwrap();
        }
        let is_complete = |status: String| ensure(!status.contains("MissingRights"), status);
        fixture.until("no missing right", async || is_complete(status().await.to_string())).await;
        if series == Series::Mysql80 {
            fixture.protected(name, &topology.servers[0].addr().to_string()).await;
        }
        fixture.kubernetes.delete("MysqlCluster", name).await.unwrap();
    }
}

/// Baton reaches the servers at 127.0.7.1, and the replicas reach them at 127.0.0.1.
#[tokio::test]
async fn replicas_stay_on_their_own_network() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::new("two-networks").await;
    let mut topology = servers_of(Series::Mysql84, 2, &["--bind-address=127.0.0.1,127.0.7.1"]).await;
    let apply = async |address: Option<&str>| {
        let entry = |port| json!({ "host": "127.0.7.1", "port": port, "replicationAddress": address });
        let servers: Vec<_> = topology.addresses().iter().map(|addr| entry(addr.port())).collect();
        let spec = json!({ "servers": servers, "credentials": { "secretName": "accounts" }, "durability": { "mode": "SemiSync" } });
        let cluster = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": "shop" }, "spec": spec });
        let cluster = cluster.to_string().replace(r#","replicationAddress":null"#, "");
        fixture.kubernetes.apply("MysqlCluster", serde_json::from_str(&cluster).unwrap()).await.unwrap();
    };
    apply(None).await;
    assert_contains(
        &fixture.condition("shop", "FailoverReady", "False", "LoginUnverified").await,
        &["replicationAddress"],
    );
    apply(Some("127.0.0.1")).await;
    fixture.condition("shop", "Durable", "True", "SemiSync").await;
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;
    topology.servers[0].crash().unwrap();
    let record = fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    let is_replica = |port: u16| record["newPrimary"] != format!("127.0.7.1:{port}");
    let replica = topology.servers[1..].iter().find(|server| is_replica(server.addr().port())).unwrap();
    let source = "SELECT CONCAT(HOST, ':', PORT) FROM performance_schema.replication_connection_configuration";
    assert_eq!(replica.value(source).await.unwrap(), record["newPrimary"].as_str().unwrap().replace(".7.", ".0."));
}
