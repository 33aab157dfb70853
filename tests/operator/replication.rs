//! Tests the actions of MysqlOperation on real servers.

use baton::{
    on_series,
    testing::{series::Series, servers::Server, topology::Topology},
};
use serde_json::{Value, json};

use super::{
    fixture::{API_SERVER, Fixture, as_found, servers, servers_of},
    quarantine::restart_operator,
};

struct Shop {
    fixture: Fixture,
    topology: Topology,
}

impl Shop {
    async fn does(&self, name: &str, action: &str, server: usize, more: Value) -> Value {
        let mut spec =
            json!({ "clusterName": "shop", "action": action, "server": self.server(server).addr().to_string() });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        self.fixture.ask("MysqlOperation", name, spec).await
    }

    async fn done(&self, name: &str, action: &str, server: usize, more: Value) {
        let status = self.does(name, action, server, more).await;
        assert_eq!(status["phase"], "Succeeded", "{status:#}\n{}", self.fixture.log_tail());
        assert_eq!(status.get("message"), None, "{status:#}");
    }

    async fn refused(&self, name: &str, action: &str, server: usize, more: Value) -> String {
        let status = self.does(name, action, server, more).await;
        assert_eq!((&status["phase"], &status["steps"]), (&json!("Refused"), &Value::Null), "{status:#}");
        status["message"].as_str().unwrap().to_owned()
    }

    fn server(&self, index: usize) -> &Server {
        &self.topology.servers[index]
    }

    fn source(&self, index: usize) -> Value {
        json!({ "source": self.server(index).addr().to_string() })
    }

    /// Inserts a row on the primary and waits until it reaches server `index`.
    async fn follows(&self, index: usize) {
        self.server(0).query("INSERT INTO app.seen () VALUES ()").await.unwrap();
        self.topology.caught_up(self.server(index), self.server(0)).await.unwrap();
    }

    /// Executes a write directly on a replica.
    async fn stray(&self, index: usize, statement: &str) {
        for text in ["SET GLOBAL super_read_only = OFF", statement, "SET GLOBAL super_read_only = ON"] {
            self.server(index).query(text).await.unwrap();
        }
    }

    async fn extra(&self, index: usize) -> String {
        let primary = self.server(0).value("SELECT @@global.gtid_executed").await.unwrap();
        let text = format!("SELECT GTID_SUBTRACT(@@global.gtid_executed, '{}')", primary.replace('\n', ""));
        self.server(index).value(&text).await.unwrap()
    }
}

#[tokio::test]
async fn mysql_operations_change_replication_as_requested() {
    let _shared = API_SERVER.read().await;
    let topology = servers(3, &[]).await;
    let fixture = Fixture::new("replication").await;
    fixture.healthy("shop", &topology, &as_found(json!({ "discovery": { "follow": false } }))).await;
    let shop = Shop { fixture, topology };
    shop.server(0).query("CREATE TABLE app.seen (id INT AUTO_INCREMENT PRIMARY KEY)").await.unwrap();

    shop.done("below", "Relocate", 1, shop.source(2)).await;
    shop.follows(1).await;
    assert!(shop.refused("ring", "Relocate", 2, shop.source(1)).await.contains("replicates from this server"));
    shop.done("gather", "RelocateReplicas", 2, json!({})).await;
    shop.done("detach", "Detach", 1, json!({})).await;
    assert!(shop.server(1).query("SHOW REPLICA STATUS").await.unwrap().is_empty());
    shop.done("attach", "Relocate", 1, json!({})).await;
    shop.done("stop", "StopReplica", 1, json!({})).await;
    shop.done("start", "StartReplica", 1, json!({})).await;
    shop.follows(1).await;
    shop.done("regroup", "Regroup", 0, json!({})).await;
    shop.done("back", "RelocateReplicas", 1, json!({})).await;
    shop.done("back-too", "RelocateReplicas", 2, json!({})).await;
    shop.done("back-three", "RelocateReplicas", 3, json!({})).await;

    // Errant transactions and conflicting rows.
    shop.stray(3, "INSERT INTO app.seen VALUES (1000)").await;
    assert_ne!(shop.extra(3).await, "");
    shop.done("inject", "InjectEmpty", 3, json!({})).await;
    assert_eq!(shop.extra(3).await, "");
    shop.server(0).query("INSERT INTO app.seen VALUES (1000)").await.unwrap();
    let stopped = async || {
        let text =
            "SELECT COUNT(*) FROM performance_schema.replication_applier_status_by_worker WHERE LAST_ERROR_NUMBER <> 0";
        shop.server(3).value(text).await.unwrap() != "0"
    };
    shop.fixture.until("the applier thread stops", stopped).await;
    shop.done("skip", "SkipTransaction", 3, json!({})).await;
    shop.follows(3).await;

    shop.done("ring-of-two", "MakeCoPrimary", 1, json!({})).await;
    assert_eq!(shop.server(0).query("SHOW REPLICA STATUS").await.unwrap().len(), 1);
    shop.done("no-ring", "Detach", 0, json!({})).await;
    shop.done("lag", "DelayReplication", 1, json!({ "delay": "1h" })).await;
    shop.done("lag-no-more", "DelayReplication", 1, json!({ "delay": "0s" })).await;
    shop.done("flush", "FlushBinaryLogs", 0, json!({})).await;
    let newest = shop.server(0).query("SHOW BINARY LOGS").await.unwrap().pop().unwrap().get::<String, _>(0).unwrap();
    shop.done("purge", "PurgeBinaryLogs", 0, json!({ "binaryLog": newest })).await;
    assert_eq!(shop.server(0).query("SHOW BINARY LOGS").await.unwrap().len(), 1);

    shop.done("close", "SetReadOnly", 0, json!({})).await;
    assert_eq!(shop.server(0).value("SELECT @@global.read_only").await.unwrap(), "1");
    shop.done("open", "SetWritable", 0, json!({})).await;
    shop.follows(1).await;
    assert!(shop.refused("two-primaries", "SetWritable", 1, json!({})).await.contains("MysqlSwitchover"));

    shop.server(0).query("INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'").await.unwrap();
    shop.stray(1, "INSTALL PLUGIN rpl_semi_sync_replica SONAME 'semisync_replica.so'").await;
    shop.done("acknowledge", "EnableSemiSyncReplica", 1, json!({})).await;
    shop.done("wait", "EnableSemiSyncSource", 0, json!({})).await;
    shop.follows(1).await;
    assert_eq!(shop.server(0).value("SELECT @@global.rpl_semi_sync_source_enabled").await.unwrap(), "1");
    shop.done("wait-not", "DisableSemiSyncSource", 0, json!({})).await;

    let spec = json!({ "clusterName": "nowhere", "action": "Detach", "server": "db:3306" });
    let status = shop.fixture.ask("MysqlOperation", "orphan", spec).await;
    assert!(status["message"].as_str().unwrap().contains("there is no MysqlCluster nowhere"), "{status:#}");
}

#[tokio::test]
async fn indirect_replica_is_relocated_before_a_switchover_to_it() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("moved-first").await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    let shop = Shop { fixture, topology };
    shop.done("below", "Relocate", 1, shop.source(2)).await;
    let to = shop.server(1).addr().to_string();
    let asked = |dry_run| json!({ "clusterName": "shop", "to": to, "dryRun": dry_run });

    let status = shop.fixture.switch_over("dry", asked(true)).await;
    let checks = status["checks"].as_array().unwrap();
    let detail = checks.iter().find(|check| check["name"] == "TargetReplicates").unwrap()["detail"].as_str().unwrap();
    assert!(detail.contains("would first be repointed"), "{detail}");
    let sources = "SELECT CONCAT(HOST, ':', PORT) FROM performance_schema.replication_connection_configuration";
    assert_eq!(
        shop.server(1).value(sources).await.unwrap(),
        shop.server(2).addr().to_string(),
        "the servers must be unchanged"
    );

    let status = shop.fixture.switch_over("move", asked(false)).await;
    assert_eq!(status["to"], json!(to));
}

/// Interrupts `ResetErrant`. The operator is killed after persisting the replica's GTID set, and the replica is left
/// reset without that set being restored. The next leader must finish the operation.
#[tokio::test]
async fn interrupted_reset_of_errant_transactions_is_resumed() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("reset").await;
    let mut cluster_spec = json!({ "discovery": { "follow": false } });
    fixture.healthy("shop", &topology, &cluster_spec).await;
    let mut shop = Shop { fixture, topology };
    shop.server(0).query("CREATE TABLE app.seen (id INT AUTO_INCREMENT PRIMARY KEY)").await.unwrap();
    shop.follows(1).await;
    shop.stray(1, "INSERT INTO app.seen VALUES (1000)").await;
    assert!(shop.refused("early", "ResetErrant", 1, json!({})).await.contains("under maintenance"));
    let server = shop.server(1).addr().to_string();
    cluster_spec["maintenance"] = json!([{ "servers": [server], "until": "2999-01-01T00:00:00Z", "reason": "reset" }]);
    shop.fixture.kubernetes.apply_cluster("shop", &shop.topology.addresses(), "accounts", &cluster_spec).await.unwrap();
    shop.done("whole", "ResetErrant", 1, json!({})).await;
    assert_eq!(shop.extra(1).await, "");
    shop.follows(1).await;

    shop.stray(1, "INSERT INTO app.seen VALUES (1001)").await;
    shop.fixture.arm_failpoint("KILL before:ResetGtids");
    let spec = json!({ "clusterName": "shop", "action": "ResetErrant", "server": server });
    let asked = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlOperation", "metadata": { "name": "half" }, "spec": spec });
    shop.fixture.kubernetes.apply("MysqlOperation", asked).await.unwrap();
    shop.fixture.until("the operator died", async || shop.fixture.failpoint_fired()).await;
    shop.server(1).query("RESET BINARY LOGS AND GTIDS").await.unwrap();
    restart_operator(&mut shop.fixture).await;
    let status = shop.does("half", "ResetErrant", 1, json!({})).await;
    let steps: Vec<_> = status["steps"].as_array().unwrap().iter().map(|step| step["step"].as_str().unwrap()).collect();
    assert_eq!(
        (&status["phase"], steps),
        (&json!("Succeeded"), vec!["StopReplication", "ResetGtids", "StartReplication"])
    );
    shop.follows(1).await;
    assert_eq!(shop.extra(1).await, "");
    assert_eq!(
        shop.server(1).value("SELECT COUNT(*) FROM app.seen").await.unwrap(),
        "5",
        "expected each replicated row once, plus the errant rows"
    );
}

/// Tests the operations that every server series supports.
async fn replicas_are_moved(series: Series) {
    let _shared = API_SERVER.read().await;
    let topology = servers_of(series, 2, &[]).await;
    let fixture = Fixture::new(&format!("moved-{}", series.name().replace('.', "-"))).await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    let shop = Shop { fixture, topology };
    shop.server(0).query("CREATE TABLE app.seen (id INT AUTO_INCREMENT PRIMARY KEY)").await.unwrap();
    shop.done("below", "Relocate", 1, shop.source(2)).await;
    shop.follows(1).await;
    shop.done("gather", "RelocateReplicas", 2, json!({})).await;
    shop.done("detach", "Detach", 1, json!({})).await;
    shop.done("attach", "Relocate", 1, json!({})).await;
    shop.done("stop", "StopReplica", 1, json!({})).await;
    shop.done("start", "StartReplica", 1, json!({})).await;
    shop.done("restart", "RestartReplica", 1, json!({})).await;
    shop.follows(1).await;
    shop.done("close", "SetReadOnly", 0, json!({})).await;
    let opened = shop.does("open", "SetWritable", 0, json!({})).await;
    assert_eq!(opened["phase"], "Succeeded", "{opened:#}");
}

on_series! {
    replicas_are_moved: Mysql57 MariaDb1011;
}
