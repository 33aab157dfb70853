//! Runs manifests/examples/runbook.yaml, with the account that orchestrator needs.

use std::fs;

use baton::testing::{
    consul::{Consul, PREFIX, TOKEN},
    name_server::{KEY, NameServer},
    process::run,
    servers::Server,
    topology::Topology,
    wait::equal,
};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{
    servers::orchestrator_account,
    site::{Site, assert_contains},
};
use crate::{
    fixture::{API_SERVER, Fixture, as_found, root, servers, servers_apart},
    hooks::secret,
};

/// Applies the example with Consul as a further route.
async fn apply_example(site: &Site, platform: &Server, dns: &NameServer, pay: &Topology) -> Consul {
    let read = |name: &str| fs::read_to_string(root().join("manifests/examples").join(name)).unwrap();
    let rows = pay.servers.iter().map(|it| format!("('Pay_1', '{}', {})", it.addr().host(), it.addr().port()));
    let inventory = format!(
        "INSERT INTO app.servers VALUES {}, ('other', '127.0.0.1', 1); \
         INSERT INTO app.clusters VALUES ('Pay_1', 'Retail', TRUE, 'dba'), ('other', 'Retail', FALSE, NULL); \
         INSERT INTO app.domains VALUES ('Pay_1', 'a.db.example'), ('Pay_1', 'b.db.example'), ('other', 'c.db.example')",
        rows.collect::<Vec<_>>().join(", ")
    );
    for statement in (read("runbook.sql").replace("TABLE ", "TABLE app.") + &inventory).split(';') {
        platform.query(statement).await.unwrap();
    }
    let (fixture, port) = (&site.fixture, platform.addr().port().to_string());
    secret(
        fixture,
        "platform",
        json!({ "host": "127.0.0.1", "port": port, "username": "app", "password": "app", "database": "app" }),
    )
    .await;
    secret(fixture, "tsig", json!({ "name": KEY[0], "algorithm": KEY[1], "secret": KEY[2] })).await;
    secret(fixture, "chat", json!({ "url": format!("{}/chat", site.url) })).await;
    let fleet =
        read("runbook.yaml").replace("192.0.2.53:53", dns.addr()).replace("http://monitoring.example", &site.url);
    let mut fleet: Value = serde_saphyr::from_str(&fleet.replace("1h", "1s")).unwrap();
    let consul = Consul::start().await.unwrap().unwrap();
    secret(fixture, "consul", json!({ "token": TOKEN })).await;
    fleet["spec"]["template"]["routing"]["consul"] = json!({ "url": consul.url, "secretName": "consul" });
    fixture.kubernetes.apply("MysqlFleet", fleet).await.unwrap();
    consul
}

#[tokio::test]
async fn runbook_goes_from_the_inventory_to_the_chat_message() {
    let _shared = API_SERVER.read().await;
    let (site, dns) = (Site::start("runbook", "1").await, NameServer::start().await.unwrap());
    let (fixture, mut pay, platform) = (&site.fixture, servers_apart().await, servers(0, &[]).await);
    let platform = &platform.servers[0];
    orchestrator_account(fixture, &pay).await;
    for grant in ["SYSTEM_USER, SYSTEM_VARIABLES_ADMIN, PERSIST_RO_VARIABLES_ADMIN ON *.*", "INSERT ON mysql.plugin"] {
        pay.servers[0].query(&format!("GRANT {grant} TO orchestrator@'127.%'")).await.unwrap();
    }
    let consul = apply_example(&site, platform, &dns, &pay).await;
    let fleet = async || fixture.kubernetes.get("MysqlFleet", "runbook").await.unwrap().unwrap().data["status"].take();
    fixture.condition("pay-1", "FailoverReady", "True", "Ready").await;
    // A failover would start, but the account lacks the role and the grants for the epoch, so the health is major.
    let lacks_rights = async || fleet().await["unprotected"].to_string().contains("pay-1: MissingRights");
    fixture.until("the missing rights", lacks_rights).await;
    assert_contains(&fleet().await["unprotected"], &["other: "]);
    assert_eq!(fixture.cluster("pay-1").await.labels()["example.com/business-line"], "Retail");
    site.ready_jobs(2).await;
    assert!(site.plugin("hooks test pay-1 --timeout 2m").await.0);
    platform.query("ALTER TABLE app.clusters RENAME COLUMN locked_by TO renamed").await.unwrap();
    assert_contains(&fixture.condition("pay-1", "FailoverReady", "False", "HookRefuses").await, &["locked_by"]);
    platform.query("ALTER TABLE app.clusters RENAME COLUMN renamed TO locked_by").await.unwrap();
    fixture.condition("pay-1", "FailoverReady", "True", "Ready").await;

    let vetoed = fixture.ask("MysqlSwitchover", "vetoed", json!({ "clusterName": "pay-1" })).await;
    assert_contains(&vetoed, &["vetoed by hook pre-check: locked by dba"]);
    platform.query("UPDATE app.clusters SET locked_by = NULL").await.unwrap();
    for (name, to) in [("there", 1), ("back", 0)] {
        fixture.switch_over(name, json!({ "clusterName": "pay-1", "to": pay.servers[to].addr().to_string() })).await;
    }
    site.finished("pay-1-epoch-2").await;

    // The account cannot write `baton.epoch`, so only the DNS zone knows the epoch when the fleet creates the cluster again.
    fixture.kubernetes.delete("MysqlCluster", "pay-1").await.unwrap();
    fixture.until("the epoch of the route", async || fixture.log().contains("continuing from the epoch")).await;
    fixture.condition("pay-1", "FailoverReady", "True", "Ready").await;
    fixture.until("the epoch", async || equal(&fixture.cluster("pay-1").await.data["status"]["epoch"], &2)).await;
    pay.servers[0].crash().unwrap();
    let record = site.finished("pay-1-epoch-3").await;
    let new = record["newPrimary"].as_str().unwrap();
    assert_contains(
        site.received("/chat").last().unwrap(),
        &["Retail Pay_1: PostFailover DeadPrimary", &format!("-> {new}")],
    );
    assert_eq!(platform.value("SELECT COUNT(*) FROM app.jobs").await.unwrap(), "4", "{record:#}");
    assert!(site.own_jobs().await.is_empty());
    let names = || ["a.db.example", "b.db.example"].map(|name| dns.records(name).concat());
    fixture.until("both names", async || names().iter().all(|it| it.contains(new.split(':').next().unwrap()))).await;
    let keys = || ["Pay_1", "Pay_1/port"].map(|key| consul.read(&format!("{PREFIX}{key}")));
    fixture.until("the keys", async || keys()[0].as_deref() == Some(new) && keys()[1].is_some()).await;

    platform.query("DELETE FROM app.clusters WHERE name = 'Pay_1'").await.unwrap();
    fixture.until("the reason to keep the routes", async || fleet().await.to_string().contains("not pruned")).await;
    pay.servers[1..].iter_mut().for_each(|server| server.crash().unwrap());
    fixture.until("the retired names are gone", async || equal(&names().concat(), "")).await;
    fixture.until("the retired keys are gone", async || keys().iter().all(Option::is_none)).await;
}

#[tokio::test]
async fn queried_domain_and_consul_keys_follow_a_cluster_that_is_created_again() {
    let _shared = API_SERVER.read().await;
    let (fixture, mut pay) = (Fixture::new("routes-again").await, servers_apart().await);
    let (dns, consul) = (NameServer::start().await.unwrap(), Consul::start().await.unwrap().unwrap());
    orchestrator_account(&fixture, &pay).await;
    secret(&fixture, "tsig", json!({ "name": KEY[0], "algorithm": KEY[1], "secret": KEY[2] })).await;
    secret(&fixture, "consul", json!({ "token": TOKEN })).await;
    let routing = json!({ "consul": { "url": consul.url, "secretName": "consul" } });
    let mut spec = as_found(json!({ "clusterName": "Pay_1", "routing": routing }));
    let keys = || ["pay-1", "Pay_1"].map(|name| consul.read(&format!("{PREFIX}{name}")));
    let points_to =
        async |to: String| fixture.until("both keys", async || keys().iter().all(|it| it.as_ref() == Some(&to))).await;
    fixture.kubernetes.apply_cluster("pay-1", &pay.addresses(), "topology", &spec).await.unwrap();
    fixture.condition("pay-1", "FailoverReady", "False", "MissingRights").await;
    for (name, to) in [("there", 1), ("back", 0)] {
        fixture.switch_over(name, json!({ "clusterName": "pay-1", "to": pay.servers[to].addr().to_string() })).await;
        points_to(pay.servers[to].addr().to_string()).await;
    }
    run("kubectl", &["-n", fixture.namespace(), "delete", "mysqlcluster", "pay-1", "--cascade=foreground"]).unwrap();
    spec["queries"] = json!({ "domain": "SELECT 'pay.db.example'" });
    spec["routing"]["dns"] = json!({ "server": dns.addr(), "zone": "db.example", "tsigSecretName": "tsig" });
    fixture.kubernetes.apply_cluster("pay-1", &pay.addresses(), "topology", &spec).await.unwrap();
    fixture.until("the epoch", async || equal(&fixture.cluster("pay-1").await.data["status"]["epoch"], &2)).await;
    pay.servers[0].crash().unwrap();
    let record = fixture.record("pay-1-epoch-3", "Succeeded", |status| status["phase"] == "Succeeded").await;
    let new = record["newPrimary"].as_str().unwrap();
    points_to(new.to_owned()).await;
    fixture
        .until("the name", async || dns.records("pay.db.example").concat().contains(new.split(':').next().unwrap()))
        .await;
}
