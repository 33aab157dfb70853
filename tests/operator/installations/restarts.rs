//! Tests that feeds (channels from a source outside the cluster) and scheduled events move to the new primary, even if
//! the operator that observed them has been restarted.

use baton::testing::{process::Signal, series::Series};
use serde_json::json;

use super::{
    channels::{assert_events_run_on, create_events},
    site::{Site, three},
};
use crate::fixture::deadline;

/// Index of the external server from which the primary replicates.
const LEGACY: usize = 3;

async fn fed_cluster_with_events(name: &str) -> Site {
    let mut site = Site::start(name, three(Series::Mysql57, &[])).await;
    site.add(Series::Mysql57, &[]).await;
    site.sql(LEGACY, "CREATE TABLE app.fed (id INT AUTO_INCREMENT PRIMARY KEY)").await;
    site.follow(0, LEGACY, "FOR CHANNEL 'feed'").await;
    site.sql(0, "SET GLOBAL event_scheduler=ON").await;
    create_events(&site).await;
    site
}

async fn wait_until_recorded(site: &Site) {
    site.ready(json!({ "discovery": { "ignore": [site.addr(LEGACY)] } })).await;
    let recorded = json!({
        "epoch": 0,
        "feeds": [site.addr(LEGACY)],
        "eventScheduler": true,
        "enabledEvents": [{ "schema": "app", "name": "tick" }],
        "disabledEvents": [{ "schema": "app", "name": "paused" }],
    });
    site.fixture.until("recording the workload", async || site.status().await["primaryWorkload"] == recorded).await;
}

async fn assert_workload_runs_on(site: &Site, primary: usize, others: &[usize]) {
    site.sql(LEGACY, "INSERT INTO app.fed VALUES ()").await;
    site.fixture.until("fed", async || site.value(primary, "SELECT COUNT(*) FROM app.fed").await == "1").await;
    assert_events_run_on(site, primary, others).await;
    let paused = "SELECT STATUS FROM information_schema.EVENTS WHERE EVENT_NAME = 'paused'";
    assert_eq!(site.value(primary, paused).await, "DISABLED");
    for other in others {
        assert!(!site.follows(*other, LEGACY).await);
    }
}

#[tokio::test]
async fn the_next_operator_moves_a_feed_that_a_switchover_has_stopped() {
    let mut site = fed_cluster_with_events("restart-in-switchover").await;
    wait_until_recorded(&site).await;

    site.fixture.arm_failpoint("KILL after:BlockWrites");
    let spec = json!({ "clusterName": "shop", "to": site.addr(1), "maxWriteBlock": "2m", "deadline": deadline() });
    let switchover = json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover", "metadata": { "name": "move" }, "spec": spec,
    });
    site.fixture.kubernetes.apply("MysqlSwitchover", switchover).await.unwrap();
    site.fixture.until("ending the operator", async || site.fixture.failpoint_fired()).await;
    assert!(!site.follows(0, LEGACY).await);
    site.fixture.restart();

    site.fixture.until("switching over", async || site.status().await["primary"] == site.addr(1)).await;
    assert_workload_runs_on(&site, 1, &[0, 2]).await;
}

#[tokio::test]
async fn an_operator_that_never_saw_the_primary_starts_the_prepared_feed() {
    let mut site = fed_cluster_with_events("restart-before-failover").await;
    for replica in [1, 2] {
        let port = site.server(LEGACY).addr().port();
        let source = format!("SOURCE_HOST='127.0.0.1', SOURCE_PORT={port}, SOURCE_USER='repl', SOURCE_PASSWORD='repl'");
        let prepare = format!("CHANGE REPLICATION SOURCE TO {source}, SOURCE_AUTO_POSITION=1 FOR CHANNEL 'feed'");
        site.sql(replica, &prepare).await;
    }
    wait_until_recorded(&site).await;

    site.fixture.operator.signal(Signal::Kill).unwrap();
    site.kill(0);
    site.fixture.restart();

    let status = site.failover(0, "Succeeded").await;
    let new = if status["newPrimary"] == site.addr(1) { 1 } else { 2 };
    assert_workload_runs_on(&site, new, &[3 - new]).await;
}
