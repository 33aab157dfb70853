//! Healthy clusters that Baton's own writes and thread restarts must not break.

use std::time::Duration;

use baton::testing::series::Series;
use serde_json::json;
use tokio::time::sleep;

use super::site::{Site, semi_sync, three};

/// Long enough for Baton to create its tables and write the canary.
const WATCHED: Duration = Duration::from_secs(3);

#[tokio::test]
async fn binlog_do_db_on_all_servers() {
    let mut site = Site::start("binlog-do-db", semi_sync(Series::Mysql57, &["--binlog-do-db=app"])).await;
    site.ready(json!({ "detection": { "writeCanary": "On" } })).await;
    sleep(WATCHED).await;
    site.replicated(0, &[1, 2]).await;

    let new = site.fail_over(0).await;
    site.replicated(new, &[3 - new]).await;
}

#[tokio::test]
async fn channels_with_a_restricted_privilege_checks_user() {
    let mut site = Site::start("privilege-checks", three(Series::Mysql80, &[])).await;
    let grants = "CREATE USER applier; GRANT REPLICATION_APPLIER, SESSION_VARIABLES_ADMIN ON *.* TO applier; GRANT ALL ON app.* TO applier";
    site.sql(0, grants).await;
    site.replicated(0, &[1, 2]).await;
    for replica in [1, 2] {
        site.change(replica, "PRIVILEGE_CHECKS_USER='applier'@'%', REQUIRE_ROW_FORMAT=1").await;
    }
    site.watch(json!({ "detection": { "writeCanary": "On" } })).await;
    site.failover_ready("True", "Ready").await;
    site.reports("ActionWithheld", &["PRIVILEGE_CHECKS_USER"]).await;
    sleep(WATCHED).await;
    site.replicated(0, &[1, 2]).await;

    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    let user = "SELECT PRIVILEGE_CHECKS_USER FROM performance_schema.replication_applier_configuration";
    assert_eq!(site.value(0, user).await, "'applier'@'%'");
    site.failover_ready("True", "Ready").await;
    let new = site.fail_over(1).await;
    site.replicated(new, &[2 - new]).await;
}

#[tokio::test]
async fn an_account_given_to_start_replica_survives_enforce() {
    let mut site = Site::start("unstored-account", three(Series::Mysql80, &[])).await;
    for replica in [1, 2] {
        let port = site.server(0).addr().port();
        let change =
            format!("SOURCE_HOST='127.0.0.1', SOURCE_PORT={port}, SOURCE_AUTO_POSITION=1, GET_SOURCE_PUBLIC_KEY=1");
        let start = "START REPLICA USER='repl' PASSWORD='repl'";
        site.sql(replica, &format!("STOP REPLICA; RESET REPLICA ALL; CHANGE REPLICATION SOURCE TO {change}; {start}"))
            .await;
    }
    site.ready(json!({ "detection": { "replicationSettings": "Enforce" } })).await;
    sleep(WATCHED).await;
    site.replicated(0, &[1, 2]).await;

    let new = site.fail_over(0).await;
    site.replicated(new, &[3 - new]).await;
}

#[tokio::test]
async fn only_this_clusters_channel_of_a_multi_source_replica_is_touched() {
    let mut site = Site::start("multi-source", three(Series::Mysql57, &[])).await;
    let other = site.add(Series::Mysql57, &[]).await;
    site.sql(other, "CREATE DATABASE crm").await;
    site.follow(2, other, "FOR CHANNEL 'crm'").await;
    site.ready(json!({ "discovery": { "ignore": [site.addr(other)] } })).await;
    let threads = "SELECT CONCAT(c.THREAD_ID, ' ', a.THREAD_ID) FROM performance_schema.replication_connection_status c \
                   JOIN performance_schema.replication_applier_status_by_worker a USING (CHANNEL_NAME) WHERE CHANNEL_NAME = 'crm'";
    let before = site.value(2, threads).await;
    assert!(!before.is_empty());

    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    site.failover_ready("True", "Ready").await;
    assert_eq!(site.fail_over(1).await, 0);
    site.replicated(0, &[2]).await;
    assert_eq!(site.value(2, threads).await, before);
}

#[tokio::test]
async fn sessions_do_not_depend_on_global_defaults() {
    let mut site = Site::start("session-defaults", semi_sync(Series::Mysql80, &[])).await;
    let globals = "SET GLOBAL wait_timeout=3, GLOBAL interactive_timeout=3, GLOBAL autocommit=0, GLOBAL time_zone='+09:00', \
                   GLOBAL sql_mode='ANSI,NO_BACKSLASH_ESCAPES,TRADITIONAL', GLOBAL transaction_isolation='SERIALIZABLE', \
                   GLOBAL sql_safe_updates=1, GLOBAL sql_select_limit=1, GLOBAL completion_type='CHAIN', \
                   GLOBAL sql_require_primary_key=1, GLOBAL init_connect='SET NAMES latin1'";
    for index in 0..3 {
        site.sql(index, globals).await;
    }
    site.ready(json!({ "detection": { "writeCanary": "On" } })).await;
    sleep(Duration::from_secs(4)).await;

    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    site.failover_ready("True", "Ready").await;
    let new = site.fail_over(1).await;
    site.replicated(new, &[2 - new]).await;
    assert_eq!(site.value(2 - new, "SELECT COUNT(*) FROM baton.epoch").await, "2");
}
