//! Recoveries that meet a setback halfway, and must still end with one writable server that all others follow.

use baton::testing::{process::Signal, series::Series, servers::Account};
use mysql_async::Conn;
use serde_json::{Value, json};

use super::site::{Site, assert_mentions, semi_sync, three};
use crate::fixture::deadline;

const FENCED: [&str; 1] = ["--read-only"];

fn managed_semi_sync() -> Value {
    json!({ "durability": { "mode": "SemiSync" } })
}

/// Opens client connections to a server until it reports too many.
async fn fill(site: &Site, index: usize) -> Vec<Conn> {
    let mut clients = Vec::new();
    loop {
        match site.server(index).connect(Account::App).await {
            Ok(client) => clients.push(client),
            Err(error) if format!("{error:?}").contains("Too many connections") => return clients,
            Err(error) => panic!("server {index}: {error:?}"),
        }
    }
}

fn steps(record: &Value) -> Vec<&str> {
    record["steps"].as_array().unwrap().iter().map(|step| step["step"].as_str().unwrap()).collect()
}

async fn only_record(site: &Site) -> Value {
    let records = site.fixture.kubernetes.list("MysqlFailover").await.unwrap();
    let [record] = &records[..] else { panic!("{records:?}") };
    record.data["status"].clone()
}

/// Kills a server between its epoch write and the statement that makes it writable.
async fn kill_after_epoch_write(site: &mut Site, index: usize) {
    site.fixture.until("writing the epoch row", async || site.fixture.frozen_at_failpoint()).await;
    site.kill(index);
    site.fixture.operator.signal(Signal::Continue).unwrap();
}

/// Restarts a server as a read-only one.
async fn restart(site: &mut Site, index: usize) {
    let server = &mut site.topology.servers[index];
    server.add_options(FENCED.map(str::to_owned));
    server.restart().await.unwrap();
}

fn assert_never_quarantined(site: &Site) {
    assert!(!site.fixture.log().contains("uarantine"), "{}", site.fixture.log_tail());
}

#[tokio::test]
async fn failover_succeeds_while_the_replicas_have_no_free_connection() {
    let mut site = Site::start("full-replicas", semi_sync(Series::Mysql80, &["--max-connections=30"])).await;
    site.ready(managed_semi_sync()).await;
    let clients = [fill(&site, 1).await, fill(&site, 2).await];

    let new = site.fail_over(0).await;

    let record = only_record(&site).await;
    assert!(!steps(&record).contains(&"LeftForAnother"), "{record}");
    drop(clients);
    site.replicated(new, &[3 - new]).await;
    assert_never_quarantined(&site);
}

#[tokio::test]
async fn client_that_has_locked_the_epoch_table_does_not_block_a_failover() {
    let mut site = Site::start("locked-epoch", semi_sync(Series::Mysql84, &[])).await;
    site.ready(managed_semi_sync()).await;
    site.replicated(0, &[1, 2]).await;
    let lock = "LOCK TABLES baton.epoch READ";
    let dumps = [site.session(1, lock).await, site.session(2, lock).await];

    let new = site.fail_over(0).await;

    drop(dumps);
    site.replicated(new, &[3 - new]).await;
    assert_never_quarantined(&site);
}

#[tokio::test]
async fn switchover_starts_the_applier_that_it_needs_before_it_blocks_writes() {
    let site = Site::start("stopped-applier", semi_sync(Series::Mysql80, &[])).await;
    site.ready(managed_semi_sync()).await;
    site.sql(2, "STOP REPLICA SQL_THREAD").await;
    site.write(0, 20).await;

    site.switch_over(1).await;

    let record = only_record(&site).await;
    let position = |name| steps(&record).iter().position(|step| *step == name).expect(name);
    assert!(position("StartApplier") < position("BlockWrites"), "{record}");
    site.replicated(1, &[0, 2]).await;
}

#[tokio::test]
async fn chosen_server_that_dies_with_its_epoch_row_rejoins() {
    let mut site = Site::start("abandoned-row", three(Series::Mysql80, &[])).await;
    site.ready(crate::fixture::as_found(site.preferring(1))).await;
    site.fixture.arm_failpoint("STOP after:WriteEpoch");
    site.kill(0);
    kill_after_epoch_write(&mut site, 1).await;
    assert_eq!(site.failover(0, "Succeeded").await["newPrimary"], site.addr(2));

    restart(&mut site, 1).await;

    site.replicated(2, &[1]).await;
    assert_never_quarantined(&site);
}

/// Without its target, the switchover has no semi-sync replica left for another new primary.
#[tokio::test]
async fn switchover_whose_target_dies_with_its_epoch_row_is_rolled_back() {
    let mut site = Site::start("late-rollback", semi_sync(Series::Mysql80, &[])).await;
    site.ready(managed_semi_sync()).await;
    site.fixture.arm_failpoint("STOP after:WriteEpoch");
    let spec = json!({ "clusterName": "shop", "to": site.addr(1), "deadline": deadline(), "maxWriteBlock": "10s" });
    let request = json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover", "metadata": { "name": "move" }, "spec": spec,
    });
    site.fixture.kubernetes.apply("MysqlSwitchover", request).await.unwrap();
    kill_after_epoch_write(&mut site, 1).await;

    site.fixture.until("rolling back", async || only_record(&site).await["phase"] == "Failed").await;

    assert_mentions(&only_record(&site).await["message"], &["promotion failed"]);
    site.replicated(0, &[2]).await;
    site.fixture.condition("shop", "Writable", "True", "Writable").await;
    restart(&mut site, 1).await;
    site.replicated(0, &[1]).await;
    assert_never_quarantined(&site);
}

/// MySQL 5.7 does not show who holds the lock.
#[tokio::test]
async fn failover_chooses_another_replica_if_it_cannot_unlock_the_epoch_table() {
    let mut site = Site::start("locked-epoch-57", three(Series::Mysql57, &[])).await;
    site.ready(site.preferring(1)).await;
    site.replicated(0, &[1, 2]).await;
    let dump = site.session(1, "LOCK TABLES baton.epoch READ").await;

    assert_eq!(site.fail_over(0).await, 2);

    drop(dump);
    site.replicated(2, &[1]).await;
    assert_never_quarantined(&site);
}

/// MySQL 5.7 does not show who holds the lock, so the epoch write keeps failing.
#[tokio::test]
async fn switchover_whose_epoch_write_keeps_failing_is_rolled_back() {
    let site = Site::start("stuck-epoch", semi_sync(Series::Mysql57, &[])).await;
    site.ready(managed_semi_sync()).await;
    site.replicated(0, &[1, 2]).await;
    let dump = site.session(1, "LOCK TABLES baton.epoch READ").await;

    let status = site.try_switchover(1).await;

    assert_eq!(status["phase"], "RolledBack", "{status}");
    site.replicated(0, &[2]).await;
    drop(dump);
    site.replicated(0, &[1, 2]).await;
    assert_eq!(site.value(1, "SELECT @@super_read_only").await, "1");
    assert_never_quarantined(&site);
}

#[tokio::test]
async fn switchover_to_a_full_server_makes_room_before_it_blocks_writes() {
    let site = Site::start("full-target", semi_sync(Series::Mysql80, &["--max-connections=30"])).await;
    site.ready(managed_semi_sync()).await;
    let clients = fill(&site, 1).await;
    assert_eq!(site.analysis("Saturated").await["server"], site.addr(1));

    site.switch_over(1).await;

    let record = only_record(&site).await;
    let position = |name| steps(&record).iter().position(|step| *step == name).expect(name);
    assert!(position("AllowConnections") < position("BlockWrites"), "{record}");
    drop(clients);
    site.replicated(1, &[0, 2]).await;
}
