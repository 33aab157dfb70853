//! Tests of a fleet's reconciliation against the fake API server.

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::testing::api_server::{ApiServer, Fault};

struct Fixture {
    server: ApiServer,
    controller: FleetController,
}

async fn fleet(server: &ApiServer, template: &Value, source: &Value) -> Fleet {
    let spec = json!({ "source": source, "template": template, "prune": { "after": "0s" } });
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet",
        "metadata": { "name": "all", "namespace": "default" }, "spec": spec });
    server.put("mysqlfleets", &object);
    Fleets::new(&server.client()).read("all").await.unwrap()
}

fn seeds(names: &[&str]) -> Value {
    json!({ "seeds": names.iter().map(|name| json!({ "name": name, "host": name })).collect::<Value>() })
}

impl Fixture {
    /// Starts a leader, and creates the clusters `shop` and `crm`.
    async fn start(template: &Value) -> Self {
        let server = ApiServer::new();
        let free = json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": { "name": "baton", "namespace": "default" },
            "spec": { "holderIdentity": "", "leaseDurationSeconds": 1 } });
        server.put("leases", &free);
        let (shared, elector) = Shared::standby(&server.client());
        tokio::spawn(elector.run(CancellationToken::new()));
        shared.wait_until_leads(true).await;
        let fleet = fleet(&server, template, &seeds(&["shop", "crm"])).await;
        let mut controller = FleetController::new(&shared, &Fleets::new(&server.client()), &fleet);
        assert_eq!(controller.sync(&fleet).await.unwrap().reason, "InStep");
        Self { server, controller }
    }

    async fn sync(&mut self, template: &Value, source: &Value) -> SyncResult {
        self.controller.sync(&fleet(&self.server, template, source).await).await.unwrap_or_else(|failed| failed)
    }

    fn cluster(&self, name: &str) -> Option<Value> {
        self.server.object("mysqlclusters", "default", name)
    }
}

/// Starts an inventory that returns `rows`, and returns it as a fleet's source.
async fn web(rows: Value) -> Value {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let routes = axum::Router::new().fallback(move || std::future::ready(rows.to_string()));
    tokio::spawn(async move { axum::serve(listener, routes).await });
    json!({ "http": { "url": url } })
}

#[tokio::test]
async fn column_turns_a_cluster_off_although_its_rows_or_the_template_are_invalid() {
    let row = |host: &str, automatic: u8| json!({ "name": "shop", "host": host, "automatic": automatic });
    let valid = json!({ "credentials": { "secretName": "s" }, "failover": { "mode": "$(BATON_VAR_AUTOMATIC)" } });
    for (rows, (field, value)) in [
        (json!([row("shop", 0), row("", 0)]), ("port", json!(3306))),
        (json!([row("shop", 1), row("other", 0)]), ("port", json!(3306))),
        (json!({ "count": 2, "data": [row("shop", 0)] }), ("port", json!(3306))),
        (json!([row("shop", 0)]), ("servers", json!([]))),
        (json!([row("shop", 0)]), ("port", json!("$(BATON_VAR_MISSING)"))),
    ] {
        let mut fixture = Fixture::start(&json!({ "failover": { "mode": "Automatic" } })).await;
        let (mut template, mut source) = (valid.clone(), web(rows.clone()).await);
        template[field] = value;
        if rows.is_object() {
            source["http"]["pointer"] = json!("/data");
        }
        assert!(!fixture.sync(&template, &source).await.problems.is_empty());
        let [shop, crm] = ["shop", "crm"].map(|name| fixture.cluster(name).unwrap()["spec"].clone());
        assert_eq!([&shop["failover"]["mode"], &crm["failover"]["mode"]], ["DetectOnly", "Automatic"], "{rows}");
        assert_eq!(shop["servers"], json!([{ "host": "shop", "port": 3306 }]));
    }
}

#[tokio::test(start_paused = true)]
async fn template_pauses_its_clusters_without_an_inventory_until_it_is_applied_again() {
    let mut fixture = Fixture::start(&json!({})).await;
    let unreadable = json!({ "sql": { "secretName": "missing", "query": "SELECT 1" } });
    assert_eq!(fixture.sync(&json!({ "paused": true }), &unreadable).await.reason, "SecretMissing");
    assert_eq!(fixture.cluster("shop").unwrap()["spec"]["paused"], true);
    fixture.sync(&json!({}), &seeds(&["shop", "crm"])).await;
    assert_eq!(fixture.cluster("shop").unwrap()["spec"]["paused"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn unlisted_cluster_keeps_its_routes_until_its_primary_takes_no_writes() {
    for routing in [json!({ "deleteWhenPruned": true }), json!({ "primaryService": "$(BATON_CLUSTER)" })] {
        let template = json!({ "credentials": { "secretName": "s" }, "routing": routing });
        let mut fixture = Fixture::start(&template).await;
        for (reason, state, stays) in [
            ("Writable", "Answering", true),
            ("CredentialsRejected", "Unreachable", true),
            ("Unreachable", "Answering", true),
            ("Unreachable", "Unreachable", true),
            ("Writable", "Answering", true),
            ("Unreachable", "Unreachable", true),
            ("Unreachable", "Unreachable", false),
        ] {
            let mut shop = fixture.cluster("shop").unwrap();
            let writable = json!({ "type": "Writable", "status": "Unknown", "reason": reason, "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z" });
            let server = json!({ "address": "shop:3306", "role": "Primary", "state": state });
            shop["status"] = json!({ "conditions": [writable], "servers": [server] });
            fixture.server.put("mysqlclusters", &shop);
            let result = fixture.sync(&template, &seeds(&["crm"])).await;
            assert_eq!(fixture.cluster("shop").is_some(), stays, "{reason} {state} {result:?}");
            assert!(reason != "Writable" || result.warnings[0].contains("may take writes: shop;"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_whose_archiving_has_stopped_is_unprotected() {
    let mut fixture = Fixture::start(&json!({})).await;
    for (name, archiving) in [("shop", "False"), ("crm", "True")] {
        let conditions =
            [("Ready", "True"), ("FailoverReady", "True"), ("Archiving", archiving)].map(|(kind, status)| {
                json!({ "type": kind, "status": status, "reason": if status == "True" { kind } else { "SecretMissing" },
                "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" })
            });
        let mut cluster = fixture.cluster(name).unwrap();
        cluster["status"] = json!({ "conditions": conditions });
        fixture.server.put("mysqlclusters", &cluster);
    }
    assert_eq!(fixture.sync(&json!({}), &seeds(&["shop", "crm"])).await.unprotected, ["shop: SecretMissing"]);
}

#[tokio::test]
async fn cluster_whose_new_domain_is_refused_still_gets_its_new_servers() {
    let template = json!({ "routing": { "dns": { "server": "ns.invalid:53", "zone": "example" } } });
    let row = |host: &str, domain: &str| json!({ "name": "shop", "host": host, "domain": domain });
    let crm = json!({ "name": "crm", "host": "crm" });
    let mut fixture = Fixture::start(&template).await;
    fixture.sync(&template, &web(json!([row("old", "a.example"), crm])).await).await;
    let mut expected = fixture.cluster("shop").unwrap()["spec"].clone();
    expected["servers"] = json!([{ "host": "new-1", "port": 3306 }, { "host": "new-2", "port": 3306 }]);

    // The fake API server has no admission policies, so a fault refuses the manifest with the new domains.
    let mut refusal = Some(Fault::Refuse(403));
    fixture.server.set_faults(move |call| refusal.take_if(|_| call.writes() && call.name == "shop"));
    let source = web(json!([row("new-1", "b.example"), row("new-2", "c.example"), crm])).await;
    let problems = fixture.sync(&template, &source).await.problems;
    assert_eq!(fixture.cluster("shop").unwrap()["spec"], expected);
    let cause = "failed to apply the MysqlCluster: injected fault (403)";
    assert_eq!(problems, [format!("MysqlCluster shop is updated, but keeps its routes: {cause}")]);

    assert_eq!(fixture.sync(&template, &source).await.reason, "InStep");
    assert_eq!(fixture.cluster("shop").unwrap()["spec"]["domain"], "b.example");
}
