//! Tests that `FailoverReady` rests on what Baton observed: logins, free connections, binary logs, receivers and lag.

use baton::testing::{series::Series, servers::Account};
use serde_json::json;

use super::site::{Site, assert_mentions, semi_sync, three};

/// Waits until the condition is false with a message that contains `text`.
async fn reported(site: &Site, kind: &str, text: &str) {
    let names_it = async || {
        let found = site.condition(kind).await;
        found["status"] == "False" && found["message"].as_str().is_some_and(|message| message.contains(text))
    };
    site.fixture.until(&format!("{kind} naming {text}"), names_it).await;
}

#[tokio::test]
async fn expired_password_and_required_tls_are_reported_while_replicas_are_connected() {
    let site = Site::start("expired", semi_sync(Series::Mysql80, &[])).await;
    site.ready(json!({})).await;
    site.sql(0, "ALTER USER repl PASSWORD EXPIRE").await;
    reported(&site, "FailoverReady", "the password has expired").await;

    site.sql(2, "STOP REPLICA IO_THREAD; START REPLICA IO_THREAD").await;
    reported(&site, "Replicating", "Your password has expired").await;
    let advice = site.doctor();
    assert_mentions(&advice, &["ReplicationAccountRefused", "Your password has expired", "PASSWORD EXPIRE NEVER"]);
    assert!(!advice.to_string().contains("CREATE USER"), "{advice}");

    site.sql(0, "ALTER USER repl IDENTIFIED BY 'repl' PASSWORD EXPIRE NEVER").await;
    site.failover_ready("True", "Ready").await;

    for index in [1, 2] {
        site.change(index, "SOURCE_SSL = 0").await;
        site.replicated(0, &[index]).await;
    }
    site.sql(0, "ALTER USER repl REQUIRE SSL").await;
    reported(&site, "FailoverReady", "the account requires TLS").await;
}

#[tokio::test]
async fn full_stopped_and_stranded_replicas_are_reported() {
    let site = Site::start("obstacles", three(Series::Mysql80, &[])).await;
    site.ready(crate::fixture::as_found(json!({}))).await;

    let mut clients = Vec::new();
    for index in [1, 2] {
        site.sql(index, "SET GLOBAL max_connections = 20").await;
        while let Ok(client) = site.server(index).connect(Account::App).await {
            clients.push(client);
        }
    }
    site.not_ready("TooManyConnections", &["raise max_connections"]).await;
    for client in clients {
        client.disconnect().await.unwrap();
    }
    site.failover_ready("True", "Ready").await;

    for index in [1, 2] {
        site.sql(index, "STOP REPLICA").await;
    }
    site.write(0, 50).await;
    site.not_ready("NotProven", &["START REPLICA"]).await;

    site.sql(1, "START REPLICA").await;
    site.replicated(0, &[1]).await;
    site.failover_ready("True", "Ready").await;
    site.sql(1, "FLUSH NO_WRITE_TO_BINLOG BINARY LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY").await;
    site.not_ready("ReplicaCannotFollow", &[&site.addr(2), "purged"]).await;
}

/// Baton has no password of the replication account, because the Secret lacks it and the connection has no TLS.
async fn grant_tables_replace_the_test_login(name: &str, series: Series) {
    let site = Site::start(name, three(series, &[])).await;
    site.set_secret(json!({ "username": "baton", "password": "baton" })).await;
    site.ready(json!({ "tls": { "mode": "Disabled" } })).await;
    site.sql(0, "ALTER USER repl ACCOUNT LOCK").await;
    reported(&site, "FailoverReady", "the account is locked").await;
    site.sql(0, "ALTER USER repl IDENTIFIED BY 'changed' ACCOUNT UNLOCK").await;
    reported(&site, "FailoverReady", "its password changed after a replica connected").await;
    for index in [1, 2] {
        site.change(index, "SOURCE_PASSWORD='changed'").await;
    }
    site.replicated(0, &[1, 2]).await;
    // The primary keeps the old connections until it fails to send on them.
    site.replicated(0, &[1, 2]).await;
    site.failover_ready("True", "Ready").await;
}

#[tokio::test]
async fn grant_tables_replace_the_test_login_on_mysql() {
    grant_tables_replace_the_test_login("grant-tables", Series::Mysql57).await;
}

#[tokio::test]
async fn grant_tables_replace_the_test_login_on_mariadb() {
    grant_tables_replace_the_test_login("global-priv", Series::MariaDb1011).await;
}

/// The limit is set when the primary is already dead, so Baton has no earlier sample of the lag.
#[tokio::test]
async fn lag_is_sampled_after_the_death_and_a_stopped_replica_catches_up() {
    let mut site = Site::start("late-lag", three(Series::Mysql80, &[])).await;
    let mut spec = json!({});
    site.ready(spec.clone()).await;
    site.sql(2, "STOP REPLICA").await;
    site.replicated(0, &[1]).await;
    spec["paused"] = json!(true);
    site.watch(spec.clone()).await;
    site.failover_ready("False", "Paused").await;
    site.kill(0);
    site.analysis("DeadPrimary").await;

    (spec["paused"], spec["promotion"]) = (json!(false), json!({ "maxLag": "1m", "lagQuery": "SELECT 61" }));
    site.watch(spec.clone()).await;
    reported(&site, "FailoverReady", "at or above promotion.maxLag").await;
    assert!(site.fixture.kubernetes.list("MysqlFailover").await.unwrap().is_empty());

    // Only the stopped replica passes the limit, so that the order of the samples does not matter.
    spec["promotion"]["lagQuery"] = json!("SELECT IF(@@server_id = 3, 59, 61)");
    site.watch(spec).await;
    assert_eq!(site.failover(0, "Succeeded").await["newPrimary"], site.addr(2));
    site.replicated(2, &[1]).await;
}

#[tokio::test]
async fn preferred_replica_with_stopped_replication_catches_up_and_is_promoted() {
    let mut site = Site::start("stopped-prefer", three(Series::Mysql57, &[])).await;
    site.ready(site.preferring(2)).await;
    site.sql(2, "STOP REPLICA").await;
    site.replicated(0, &[1]).await;
    let rows = site.rows(1).await;
    assert_eq!(site.fail_over(0).await, 2);
    assert_eq!(site.rows(2).await, rows);
    site.replicated(2, &[1]).await;
}
