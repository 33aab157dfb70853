//! Tests configuration mistakes. Each must produce a condition with a reason and a hint, and must not affect other
//! clusters.

use std::{io::Write, net::TcpListener, thread, time::Duration};

use baton::{
    core::model::id::ServerAddr,
    testing::wait::{ensure, until},
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, condition, servers};

/// Starts a listener that sends `greeting` to each client and then stays silent.
fn fake_server(greeting: &'static [u8]) -> ServerAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        let mut held = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let _written = stream.write_all(greeting);
            held.push(stream);
        }
    });
    ServerAddr::new("127.0.0.1", port).unwrap()
}

async fn apply(fixture: &Fixture, name: &str, server: &ServerAddr, secret: &str, more: &Value) {
    fixture.kubernetes.apply_cluster(name, std::slice::from_ref(server), secret, more).await.unwrap();
}

async fn secret(fixture: &Fixture, name: &str, data: &Value) {
    let object = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data });
    fixture.kubernetes.apply("Secret", object).await.unwrap();
}

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

#[tokio::test]
async fn misconfiguration_sets_a_condition_without_affecting_other_clusters() {
    let _shared = API_SERVER.read().await;
    let (good, spare) = tokio::join!(servers(1, &[]), servers(0, &[]));
    let fixture = Fixture::new("bad").await;
    fixture.healthy("good", &good, &json!({})).await;
    let ready_since =
        async || condition(&fixture.cluster("good").await, "Ready").unwrap()["lastTransitionTime"].clone();
    let since = ready_since().await;

    let none = json!({});
    apply(&fixture, "no-secret", &addr("127.0.0.1:1"), "nothing", &none).await;
    secret(&fixture, "half", &json!({ "username": "baton" })).await;
    apply(&fixture, "half-secret", &addr("127.0.0.1:2"), "half", &none).await;
    apply(&fixture, "closed-port", &addr("127.0.0.1:3"), "accounts", &none).await;
    apply(&fixture, "unknown-name", &addr("no-such-host.invalid:3306"), "accounts", &none).await;
    apply(&fixture, "http", &fake_server(b"HTTP/1.1 400 Bad Request\r\n\r\n"), "accounts", &none).await;
    apply(&fixture, "unresponsive", &fake_server(b""), "accounts", &none).await;
    apply(&fixture, "same-server", good.servers[0].addr(), "accounts", &none).await;
    apply(&fixture, "same-name", &addr("127.0.0.1:4"), "accounts", &json!({ "clusterName": "good" })).await;
    let spare_addr = spare.servers[0].addr();
    secret(&fixture, "wrong", &json!({ "username": "baton", "password": "'; $(rm -rf /) \" <b>\n" })).await;
    apply(&fixture, "odd", spare_addr, "wrong", &none).await;

    for (name, kind, status, reason, expected) in [
        ("no-secret", "Stalled", "True", "SecretMissing", "nothing"),
        ("half-secret", "Stalled", "True", "SecretIncomplete", "password"),
        ("closed-port", "Ready", "False", "ConnectionRefused", "hint: check that MySQL is running"),
        ("unknown-name", "Ready", "False", "UnknownHost", "no-such-host.invalid"),
        ("http", "Ready", "False", "NotMysql", "hint: check the port, because"),
        ("unresponsive", "Ready", "False", "NoAnswer", "hint:"),
        ("same-server", "Stalled", "True", "DuplicateServer", "/good"),
        ("same-name", "Stalled", "True", "DuplicateClusterName", "/good"),
        ("odd", "Ready", "False", "WrongCredentials", "hint: check the Secret"),
    ] {
        let found = fixture.condition(name, kind, status, reason).await;
        assert!(found["message"].as_str().unwrap().contains(expected), "{name}: {found}");
    }
    // Correcting a mistake must be enough for the cluster to recover.
    let verify = json!({ "tls": { "mode": "VerifyCA", "caSecretName": "other-ca" } });
    secret(&fixture, "other-ca", &json!({ "ca.crt": OTHER_CA })).await;
    apply(&fixture, "odd", spare_addr, "accounts", &verify).await;
    let found = fixture.condition("odd", "Ready", "False", "TlsMismatch").await;
    assert!(found["message"].as_str().unwrap().contains("hint: check spec.tls"), "{found}");
    apply(&fixture, "odd", spare_addr, "accounts", &json!({ "tls": { "mode": "Preferred" } })).await;
    fixture.condition("odd", "Ready", "True", "Healthy").await;

    // Check that there is no hot loop: the operator writes no objects and logs little.
    let versions = async || -> Vec<_> {
        let all = fixture.kubernetes.list("MysqlCluster").await.unwrap();
        all.into_iter().map(|object| (object.metadata.name, object.metadata.resource_version)).collect()
    };
    let (mut before, mut lines) = (versions().await, fixture.log().lines().count());
    // Allow three attempts. On a busy machine a failed probe causes an occasional write, whereas a hot loop writes
    // during every attempt.
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_secs(3)).await;
        (before, lines) = (versions().await, fixture.log().lines().count());
        tokio::time::sleep(Duration::from_secs(15)).await;
        if versions().await == before {
            break;
        }
    }
    assert_eq!(versions().await, before, "an idle operator writes nothing\n{}", fixture.log_tail());
    let logged = fixture.log().lines().count() - lines;
    assert!(logged < 20, "{logged} lines in 15 s");
    assert_eq!(ready_since().await, since, "the healthy cluster must stay Ready");
    assert!(!fixture.log().contains("rm -rf"), "a password is in the log");
}

#[tokio::test]
async fn unsuitable_server_settings_and_replication_cycles_are_reported() {
    let _shared = API_SERVER.read().await;
    let (plain, ring, statement) = tokio::join!(
        servers(0, &["--gtid-mode=OFF", "--enforce-gtid-consistency=OFF", "--skip-log-bin"]),
        servers(2, &[]),
        servers(0, &["--binlog-format=STATEMENT"]),
    );
    let fixture = Fixture::new("weak").await;
    let none = json!({});
    apply(&fixture, "plain", plain.servers[0].addr(), "accounts", &none).await;
    apply(&fixture, "statement", statement.servers[0].addr(), "accounts", &none).await;
    // Build the replication cycle first <- second <- third <- first.
    let [first, second, third] = [0, 1, 2].map(|index| &ring.servers[index]);
    let follow = async |replica: &baton::testing::servers::Server, source: &ServerAddr| {
        let auto = "SOURCE_USER='repl', SOURCE_PASSWORD='repl', SOURCE_AUTO_POSITION=1, GET_SOURCE_PUBLIC_KEY=1";
        let (host, port) = (source.host(), source.port());
        replica.query("STOP REPLICA").await.unwrap();
        let change = format!("CHANGE REPLICATION SOURCE TO SOURCE_HOST='{host}', SOURCE_PORT={port}, {auto}");
        replica.query(&change).await.unwrap();
        replica.query("START REPLICA").await.unwrap();
    };
    follow(third, second.addr()).await;
    first.query("SET GLOBAL super_read_only = ON").await.unwrap();
    follow(first, third.addr()).await;
    fixture.kubernetes.apply_cluster("ring", &ring.addresses(), "accounts", &none).await.unwrap();

    let found = fixture.condition("plain", "Ready", "True", "NoBinaryLog").await;
    assert!(found["message"].as_str().unwrap().contains("cannot be a source"), "{found}");
    let codes = |status: &Value| -> Vec<String> {
        let analyses = status["analyses"].as_array().cloned().unwrap_or_default();
        analyses.iter().map(|analysis| analysis["code"].as_str().unwrap().to_owned()).collect()
    };
    let has = async |name: &str, code: &str| {
        let found = codes(&fixture.cluster(name).await.data["status"]);
        ensure(found.iter().any(|it| it == code), format!("{found:?}"))
    };
    until("GtidOff", async || has("plain", "GtidOff").await).await;
    fixture.condition("statement", "Ready", "True", "StatementBinlog").await;
    fixture.condition("ring", "Writable", "False", "NoPrimary").await;
    until("CycleDetected", async || has("ring", "CycleDetected").await).await;
}

#[tokio::test]
async fn malicious_values_from_servers_are_treated_as_data() {
    let _shared = API_SERVER.read().await;
    let long = format!("--report-host={}", "a".repeat(60));
    let long = [long.as_str()];
    let evil = ["--report-host=<img/src=x>$(touch x)'\"`"];
    let (evil, longer) = tokio::join!(servers(1, &evil), servers(0, &long));
    let fixture = Fixture::new("hostile").await;
    let hostile = "'; DROP TABLE mysql.user; -- $(id) `id` <script>alert(1)</script>\n{{ x }}";
    let value = format!("SELECT '{}'", hostile.replace('\'', "''"));
    let queries = json!({ "queries": { "promotionRule": value, "zone": value, "clusterName": value, "serverAlias": value },
        "discovery": { "from": "ReplicaHosts" } });
    fixture.healthy("evil", &evil, &queries).await;
    apply(&fixture, "longer", longer.servers[0].addr(), "accounts", &json!({})).await;
    fixture.condition("longer", "Ready", "True", "Healthy").await;
    let object = fixture.cluster("evil").await;
    for server in object.data["status"]["servers"].as_array().unwrap() {
        assert!(server["address"].as_str().unwrap().starts_with("127.0.0.1:"), "{server}");
        assert_eq!(server["promotion"], "Neutral", "{server}");
    }
    assert!(evil.servers[0].value("SELECT COUNT(*) > 0 FROM mysql.user").await.unwrap() == "1");
    // The API server's validation rejects an invalid cluster name.
    let more = json!({ "clusterName": "a\"; $(id)" });
    let refused = fixture.kubernetes.apply_cluster("bad", &[addr("127.0.0.1:5")], "accounts", &more).await;
    assert!(refused.is_err());
}

/// Certificate of a CA that did not sign any server certificate in these tests.
const OTHER_CA: &str = include_str!("other-ca.crt");
