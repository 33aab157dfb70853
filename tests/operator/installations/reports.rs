//! Tests setups from public bug reports against other failover tools. Each test links to its report.

use baton::testing::{series::Series, topology::Options};
use mysql_async::prelude::Queryable;
use serde_json::json;

use super::site::{Site, assert_mentions, semi_sync, three};

/// <https://github.com/percona/orchestrator/pull/54>
#[tokio::test]
async fn a_new_channel_logs_in_by_rsa_key_with_a_cold_cache() {
    let site = Site::start("rsa-key", Options { replicas: 1, ..three(Series::Mysql84, &[]) }).await;
    site.ready(json!({})).await;
    site.sql(1, "FLUSH LOCAL PRIVILEGES").await;
    site.switch_over(1).await;
    site.replicated(1, &[0]).await;
    assert_eq!(site.channel(0, 1, "Get_Source_public_key").await.as_deref(), Some("1"));
}

/// <https://github.com/openark/orchestrator/issues/816>
#[tokio::test]
async fn channels_without_auto_position_are_reported() {
    let site = Site::start("no-auto-position", three(Series::Mysql57, &[])).await;
    for replica in [1, 2] {
        site.change(replica, "SOURCE_AUTO_POSITION=0").await;
    }
    site.watch(json!({})).await;
    let named = async || site.status().await["conditions"].to_string().contains("GTID");
    site.fixture.until("naming the setting", named).await;
    assert_eq!(site.condition("FailoverReady").await["status"], "False");
    assert_mentions(&site.doctor(), &["AUTO_POSITION"]);
}

/// <https://github.com/openark/orchestrator/issues/1408>
#[tokio::test]
async fn a_delayed_replica_does_not_hold_up_the_failover_and_keeps_its_delay() {
    let mut site = Site::start("delayed", three(Series::Mysql57, &[])).await;
    site.ready(json!({})).await;
    site.change(2, "SOURCE_DELAY=3600").await;
    site.replicated(0, &[1]).await;
    assert_eq!(site.fail_over(0).await, 1);
    site.fixture.until("following", async || site.follows(2, 1).await).await;
    assert_eq!(site.channel(2, 1, "SQL_Delay").await.as_deref(), Some("3600"));
}

/// <https://github.com/openark/orchestrator/issues/1352>
#[tokio::test]
async fn active_and_passive_co_primaries_switch_over_with_one_writer() {
    let site = Site::start("co-primaries", three(Series::Mysql57, &[])).await;
    site.follow(0, 1, "").await;
    site.ready(json!({})).await;
    assert_eq!(site.status().await["primary"], site.addr(0));
    site.switch_over(1).await;
    site.replicated(1, &[0]).await;
    assert_eq!(site.value(0, "SELECT @@super_read_only").await, "1");
    site.fixture.until("complete", async || site.rows(2).await == site.rows(1).await).await;
}

/// <https://github.com/signal18/replication-manager/issues/353>
#[tokio::test]
async fn a_candidate_without_the_replication_account_is_reported_and_avoided() {
    let mut site = Site::start("missing-account", three(Series::Mysql57, &[])).await;
    site.locally(1, "DROP USER repl").await;
    site.ready(json!({})).await;
    site.reports("ReplicationAccountRefused", &[&site.addr(1), "repl"]).await;
    assert_eq!(site.fail_over(0).await, 2);
    site.replicated(2, &[1]).await;
}

/// <https://github.com/openark/orchestrator/issues/995>
#[tokio::test]
async fn new_primary_is_not_left_in_offline_mode() {
    let mut site = Site::start("offline", three(Series::Mysql57, &[])).await;
    site.ready(site.preferring(1)).await;
    site.sql(1, "SET GLOBAL offline_mode=ON").await;
    let new = site.fail_over(0).await;
    site.replicated(new, &[3 - new]).await;
    assert_eq!(site.value(new, "SELECT @@offline_mode").await, "0");
}

/// <https://github.com/signal18/replication-manager/issues/254>, <https://github.com/openark/orchestrator/pull/395>
#[tokio::test]
async fn autocommit_off_and_ansi_quotes_leave_no_open_transaction() {
    let site = Site::start("autocommit", three(Series::Mysql57, &["--autocommit=0", "--sql-mode=ANSI_QUOTES"])).await;
    site.ready(json!({})).await;
    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    assert_eq!(site.value(0, "SELECT COUNT(*) FROM baton.epoch").await, "1");
    assert_eq!(site.value(1, "SELECT COUNT(*) FROM information_schema.INNODB_TRX").await, "0");
}

/// <https://github.com/cybozu-go/moco/issues/787>
#[tokio::test]
async fn a_long_statement_does_not_turn_a_switchover_into_an_outage() {
    let site = Site::start("long-statement", three(Series::Mysql57, &[])).await;
    site.ready(json!({})).await;
    let mut client = site.server(0).connect(baton::testing::servers::Account::App).await.unwrap();
    let update =
        tokio::spawn(async move { client.query_drop("UPDATE app.t SET id = id + SLEEP(120) WHERE id = 1").await });
    let sleeps = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
    site.fixture.until("running", async || site.value(0, sleeps).await == "1").await;

    let status = site.try_switchover(1).await;
    let primary = usize::from(status["phase"] == "Succeeded");
    assert_ne!(status["phase"], "Failed", "{status:#}");
    site.replicated(primary, &[1 - primary, 2]).await;
    let queued = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'SET GLOBAL%'";
    assert_eq!(site.value(0, queued).await, "0");
    update.abort();
}

/// <https://github.com/signal18/replication-manager/issues/394>
#[tokio::test]
async fn a_damaged_event_table_on_the_target_does_not_break_replication() {
    let mut site = Site::start("event-table", three(Series::MariaDb1011, &["--event-scheduler=ON"])).await;
    super::channels::create_events(&site).await;
    site.replicated(0, &[1, 2]).await;
    site.locally(1, "ALTER TABLE mysql.event DROP COLUMN body_utf8").await;
    site.topology.servers[1].restart().await.unwrap();
    site.ready(json!({})).await;
    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    site.reports("ScheduledEventsNotRunning", &["app.tick"]).await;
}

/// <https://github.com/mariadb-operator/mariadb-operator/issues/1916>
#[tokio::test]
async fn a_switchover_without_log_slave_updates_is_refused_before_any_fence() {
    let site = Site::start("no-log-updates", three(Series::MariaDb1011, &["--log-slave-updates=0"])).await;
    site.watch(json!({})).await;
    site.fixture.condition("shop", "Writable", "True", "Writable").await;
    let status = site.try_switchover(1).await;
    assert_eq!(status["phase"], "Refused", "{status:#}");
    assert_mentions(&site.doctor(), &["log_replica_updates"]);
    site.replicated(0, &[1, 2]).await;
}

/// <https://github.com/openark/orchestrator/pull/1031>
#[tokio::test]
async fn mariadb_switches_back_after_binary_logs_were_purged() {
    let site = Site::start("purged", three(Series::MariaDb1011, &[])).await;
    site.ready(json!({})).await;
    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    for index in 0..3 {
        site.sql(index, "FLUSH LOCAL BINARY LOGS").await;
        let purged = async || {
            site.sql(index, "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY").await;
            site.server(index).query("SHOW BINARY LOGS").await.unwrap().len() == 1
        };
        site.fixture.until("purged", purged).await;
    }
    site.switch_over(0).await;
    site.replicated(0, &[1, 2]).await;
}

/// <https://github.com/vitessio/vitess/issues/12330>
#[tokio::test]
async fn a_replica_with_a_purged_errant_flush_is_reported_and_not_promoted() {
    let mut site = Site::start("errant-flush", three(Series::Mysql57, &[])).await;
    site.sql(1, "FLUSH STATUS; FLUSH LOCAL BINARY LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY").await;
    site.ready(site.preferring(1)).await;
    assert_eq!(site.analysis("ErrantTransactions").await["server"], site.addr(1));
    assert_eq!(site.fail_over(0).await, 2);
    site.write(2, 1).await;
}

/// <https://github.com/signal18/replication-manager/issues/453>
#[tokio::test]
async fn an_old_primary_that_boots_with_source_side_semi_sync_catches_up() {
    let mut site = Site::start("source-semi-sync", semi_sync(Series::Mysql57, &[])).await;
    site.ready(json!({})).await;
    site.replicated(0, &[1, 2]).await;
    let new = site.fail_over(0).await;
    site.topology.servers[0].add_options(["--rpl_semi_sync_master_enabled=1".to_owned()]);
    site.topology.servers[0].restart().await.unwrap();
    site.write(new, 3).await;
    site.replicated(new, &[0, 3 - new]).await;
}

/// <https://github.com/openark/orchestrator/issues/1183>
#[tokio::test]
async fn a_replica_without_report_host_is_found_or_reported() {
    let mut site = Site::start("no-report-host", three(Series::Mysql57, &[])).await;
    site.topology.servers[2].add_options(["--report-host=".to_owned()]);
    site.topology.servers[2].restart().await.unwrap();
    site.replicated(0, &[1, 2]).await;
    site.members = 1;
    site.watch(json!({ "discovery": { "from": "ReplicaHosts" } })).await;
    site.fixture.until("finding both replicas", async || site.status().await["answering"] == "3/3").await;
}

/// <https://github.com/mariadb-operator/mariadb-operator/issues/291>
#[tokio::test]
async fn a_privileged_mariadb_client_that_writes_to_the_old_primary_is_reported() {
    let site = Site::start("privileged-client", three(Series::MariaDb1011, &[])).await;
    site.ready(json!({})).await;
    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    // MariaDB has no super_read_only, so nothing can stop this write.
    site.sql(0, "INSERT INTO app.t VALUES (-1)").await;
    assert_eq!(site.analysis("ErrantTransactions").await["server"], site.addr(0));
}
