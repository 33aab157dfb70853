//! Tests setups in which a careless failover would lose rows or leave two primaries.

use baton::testing::series::Series;
use serde_json::json;

use super::site::{Site, assert_mentions, semi_sync, three};
use crate::fixture::{Fixture, request};

#[tokio::test]
async fn two_installations_cannot_both_promote() {
    let mut site = Site::start("first-installation", three(Series::Mysql57, &[])).await;
    site.ready(site.preferring(1)).await;
    let second = Fixture::new("second-installation").await;
    second.kubernetes.apply_cluster("shop", &[], "accounts", &site.preferring(2)).await.unwrap();
    let refused = second.condition("shop", "FailoverReady", "False", "OtherOwner").await;
    assert_mentions(&refused["message"], &["another MysqlCluster", "baton.owner"]);

    assert_eq!(site.fail_over(0).await, 1);
    site.replicated(1, &[2]).await;
    assert_eq!(site.value(2, "SELECT @@super_read_only").await, "1");
}

#[tokio::test]
async fn a_restarted_mariadb_replica_does_not_prove_that_nothing_was_lost() {
    let mut site = Site::start("relay-log-loss", semi_sync(Series::MariaDb1011, &[])).await;
    site.ready(json!({})).await;
    site.sql(2, "STOP REPLICA IO_THREAD").await;
    site.sql(1, "STOP REPLICA SQL_THREAD").await;
    site.write(0, 10).await;
    site.kill(1);
    site.kill(0);
    site.topology.servers[1].restart().await.unwrap();

    site.analysis("DeadPrimary").await;

    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    for replica in [1, 2] {
        assert_eq!(site.value(replica, "SELECT @@read_only").await, "1", "{}", site.fixture.log_tail());
    }
    site.not_ready("CannotFence", &[&site.addr(1), "not counted because of lost transactions"]).await;

    site.watch(json!({ "failover": { "dataLoss": "Accept" } })).await;
    site.kill(1);
    site.fixture.until("seen as down", async || site.status().await["answering"] == "1/3").await;
    let mut forced = request("forced", "shop", None);
    forced["spec"]["goneServers"] = json!([site.addr(0), site.addr(1)]);
    site.fixture.kubernetes.apply("MysqlFailover", forced).await.unwrap();
    let record = site.failover(0, "Succeeded").await;
    assert!(record["lost"]["known"] == "Unknown" || record["lost"]["known"] == "AtLeast", "{record:#}");
}

#[tokio::test]
async fn newer_replica_with_all_data_is_promoted_over_older_lagging_one() {
    let options = baton::testing::topology::Options { replicas: 0, ..three(Series::Mysql57, &[]) };
    let mut site = Site::start("upgrade", options).await;
    for _ in 0..2 {
        let replica = site.add(Series::Mysql80, &["--super-read-only=ON"]).await;
        site.follow(replica, 0, "").await;
    }
    site.members = 3;
    site.replicated(0, &[1, 2]).await;
    site.ready(json!({})).await;
    site.switch_over(1).await;
    // MySQL 5.7 does not know the default collation of 8.0.
    site.sql(1, "CREATE DATABASE upgraded").await;
    site.fixture.until("broken", async || !site.follows(0, 1).await).await;
    site.write(1, 5).await;
    site.replicated(1, &[2]).await;
    let rows = site.rows(1).await;
    site.fixture.protected("shop", &site.addr(1)).await;

    assert_eq!(site.fail_over(1).await, 2);
    assert_eq!(site.rows(2).await, rows);
}

#[tokio::test]
async fn a_replica_that_ignores_a_gtid_domain_is_not_promoted() {
    let mut site = Site::start("ignored-domain", three(Series::MariaDb1011, &[])).await;
    site.change(1, "IGNORE_DOMAIN_IDS=(7)").await;
    site.ready(site.preferring(1)).await;
    site.sql(0, "SET gtid_domain_id=7; INSERT INTO app.t VALUES (-1),(-2),(-3),(-4),(-5)").await;
    site.replicated(0, &[2]).await;
    let rows = site.rows(0).await;

    assert_eq!(site.fail_over(0).await, 2);
    assert_eq!(site.rows(2).await, rows);
    assert_mentions(&site.failover(0, "Succeeded").await["candidates"], &["replicate_ignore_domain_ids=7"]);
}

#[tokio::test]
async fn a_replica_that_filters_its_binary_log_is_not_promoted() {
    let mut site = Site::start("binlog-filter", three(Series::Mysql57, &[])).await;
    site.topology.servers[1].add_options(["--binlog-ignore-db=app".to_owned()]);
    site.topology.servers[1].restart().await.unwrap();
    site.replicated(0, &[1, 2]).await;
    site.ready(site.preferring(1)).await;

    assert_eq!(site.fail_over(0).await, 2);
    assert_mentions(&site.failover(0, "Succeeded").await["candidates"], &["binlog_ignore_db=app"]);
}
