//! Tests that Baton does not leak passwords, and checks what the status and the audit log report about TLS, invalid
//! names and unverified authors.

use baton::testing::{series::Series, topology::Options};
use serde_json::{Value, json};

use super::site::{Site, assert_mentions, three};
use crate::fixture::{Fixture, curl};

async fn apply(fixture: &Fixture, kind: &str, name: &str, spec: &Value) {
    let object =
        json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    fixture.kubernetes.apply(kind, object).await.unwrap();
}

#[tokio::test]
async fn no_query_publishes_a_password() {
    const PASSWORD: &str = "only-for-replicas";
    let site = Site::start("query-password", Options { replicas: 1, ..three(Series::Mysql80, &[]) }).await;
    // The Secret lacks this password. Baton reads it from the replica.
    site.set_secret(json!({ "username": "baton", "password": "baton" })).await;
    let view = "CREATE VIEW app.channel AS SELECT CONCAT('db ', User_password) AS name FROM mysql.slave_master_info";
    site.sql(0, &format!("ALTER USER repl IDENTIFIED BY '{PASSWORD}'; {view}")).await;
    site.replicated(0, &[1]).await;
    site.change(1, &format!("SOURCE_USER='repl', SOURCE_PASSWORD='{PASSWORD}'")).await;
    site.replicated(0, &[1]).await;
    site.watch(json!({ "queries": {
        "serverAlias": "SELECT User_password FROM mysql.slave_master_info",
        "environment": "SELECT name FROM app.channel",
        "zone": "SELECT USER_PASSWORD FROM mysql.slave_master_info WHERE HEX(User_password) > ''",
        "region": "SELECT 'europe'",
    } }))
    .await;
    let reported = async || {
        let status = site.status().await.to_string();
        assert!(!status.contains(PASSWORD), "{status}");
        ["because it can read a password", "discarded because it contains a password", "europe"]
            .iter()
            .all(|it| status.contains(it))
    };
    site.fixture.until("reporting the queries", reported).await;
    let events = json!(site.fixture.kubernetes.list("Event").await.unwrap()).to_string();
    let api = curl(&["-sf", &format!("http://{}/api/all-instances", site.fixture.api)]).unwrap();
    assert!(api.contains("europe"), "{api}");
    for published in [events, api, site.fixture.log()] {
        assert!(!published.contains(PASSWORD), "{published}");
    }
}

#[tokio::test]
async fn a_tls_fallback_is_reported() {
    // This server has no certificate.
    let site = Site::start("tls-fallback", Options { replicas: 0, ..three(Series::MariaDb1011, &[]) }).await;
    site.watch(json!({})).await;
    let found = site.fixture.condition("shop", "TlsVerified", "False", "Plaintext").await;
    assert_mentions(&found, &[&site.addr(0), "the server does not support TLS"]);
    assert_mentions(&site.doctor(), &["warning Plaintext"]);
    site.watch(json!({ "tls": { "mode": "Disabled" } })).await;
    site.fixture.condition("shop", "TlsVerified", "False", "Disabled").await;
}

#[tokio::test]
async fn invalid_names_and_networks_are_refused_with_a_condition() {
    let site = Site::start("invalid-names", Options { replicas: 0, ..three(Series::Mysql80, &[]) }).await;
    let (name, closed) = ("../../b/secrets/x", crate::fixture::free_address());
    let proxysql = json!({ "address": closed, "secretName": name, "writerHostgroup": 1 });
    let dns = json!({ "server": closed, "zone": "example", "name": "a.example", "tsigSecretName": name });
    for (field, spec) in [
        (
            "consul.secretName",
            json!({ "routing": { "consul": { "url": format!("http://{closed}"), "secretName": name } } }),
        ),
        ("proxysql.secretName", json!({ "routing": { "proxies": [{ "name": "p", "proxysql": proxysql }] } })),
        ("dns.tsigSecretName", json!({ "routing": { "dns": dns } })),
        ("podTemplateName", json!({ "hooks": [{ "name": "h", "on": ["PostFailover"], "podTemplateName": name }] })),
        ("discovery.networks", json!({ "discovery": { "networks": [name] } })),
    ] {
        site.watch(spec).await;
        site.fixture.condition("shop", "Stalled", "True", "InvalidSpec").await;
        let message = format!("{field}: {name:?} is not");
        let reported = async || site.condition("Stalled").await["message"].as_str().unwrap().contains(&message);
        site.fixture.until(&message, reported).await;
        site.fixture.condition("shop", "Writable", "True", "Writable").await;
    }
    site.set_secret(json!({ "username": "baton", "password": "baton", "ca.crt": include_str!("../other-ca.crt") }))
        .await;
    site.watch(json!({ "tls": { "mode": "Required", "caSecretName": "accounts" } })).await;
    site.fixture.condition("shop", "Stalled", "False", "Served").await;
    let refused = async || site.status().await["servers"][0]["state"] == "Unreachable";
    site.fixture.until("the certificate of another CA is refused", refused).await;
}

#[tokio::test]
async fn replica_in_another_network_is_named_and_not_probed() {
    let mut site = Site::start("other-network", Options { replicas: 0, ..three(Series::Mysql84, &[]) }).await;
    site.watch(json!({})).await;
    site.fixture.condition("shop", "Writable", "True", "Writable").await;
    let had_tls = async || site.status().await["servers"][0]["tls"] == true;
    site.fixture.until("the status records TLS", had_tls).await;
    let late = site.add(Series::Mysql84, &[]).await;
    site.follow(late, 0, "").await;
    site.change(late, "SOURCE_BIND='127.0.9.1'").await;
    let named = async || site.status().await["servers"][0]["problems"].to_string().contains("not probed: 127.0.9.1:");
    site.fixture.until("the replica is named", named).await;
    let servers = site.status().await["servers"].clone();
    assert!(servers.as_array().unwrap().iter().all(|it| !it["address"].to_string().contains("127.0.9.")), "{servers}");
}

#[tokio::test]
async fn user_supplied_audit_authors_are_unverified_and_deletions_are_logged() {
    let site = Site::start("forged-audit", Options { replicas: 0, ..three(Series::Mysql57, &[]) }).await;
    site.watch(json!({})).await;
    let fixture = &site.fixture;
    fixture.condition("shop", "Writable", "True", "Writable").await;
    let change = json!({ "at": "2026-01-01T00:00:00Z", "what": "pause", "by": "ann at 192.0.2.7" });
    apply(fixture, "MysqlRegistration", "shop", &json!({ "changes": [change] })).await;
    fixture.ask("MysqlSwitchover", "forged", json!({ "clusterName": "shop", "requestedBy": "bob" })).await;
    let marked = async || {
        let audit = curl(&["-sf", &format!("http://{}/api/audit", fixture.api)]).unwrap_or_default();
        let audit: Vec<Value> = serde_json::from_str(&audit).unwrap_or_default();
        let messages = || audit.iter().map(|entry| entry["Message"].as_str().unwrap());
        let has = |by: &str| messages().any(|it| it.contains(by) && it.ends_with(" (author unverified)"));
        has("requested by ann") && has("requested by bob")
    };
    fixture.until("marking both authors", marked).await;

    fixture.kubernetes.delete("MysqlRegistration", "shop").await.unwrap();
    fixture.kubernetes.delete("MysqlSwitchover", "forged").await.unwrap();
    let logged = async || {
        let lines: Vec<Value> = fixture.log().lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let has = |message: &str, by: &str| {
            lines.iter().any(|line| line["message"] == message && line["author"] == by && line["verified"] == false)
        };
        ["ann at 192.0.2.7", "bob"].iter().all(|by| has("audit entry added", by) && has("audit entry removed", by))
    };
    fixture.until("logging the entries and their removal", logged).await;
}
