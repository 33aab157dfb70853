//! Faults in clusters where Baton manages semi-sync (`durability.mode: SemiSync`).

use std::time::Duration;

use anyhow::ensure;
use baton::testing::process::Signal;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report, is_writable},
    operators::frozen,
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

const NONE: (usize, usize) = (0, 0);

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F01-zones",
            120,
            "the primary's whole zone dies, and ACKs come from other zones: no confirmed write is lost",
            zone_lost,
        ),
        scenario(
            "F13-kept",
            120,
            "Baton manages semi-sync, and both semi-sync replicas hang: a third replica takes over the ACKs",
            replica_substituted,
        ),
        scenario(
            "F14-kept",
            90,
            "like F14, but Baton manages semi-sync: it restores the timeout, and no confirmed write is lost",
            timeout_restored,
        ),
        scenario(
            "F14-restarted",
            120,
            "the primary restarts with MySQL's default timeout, and the failover is aborted: semi-sync stays lossless",
            timeout_after_rollback,
        ),
        scenario(
            "F15-kept",
            120,
            "Baton manages semi-sync, and a user enables it on another replica: Baton disables it again",
            stray,
        ),
    ]
}

/// Returns a setup in which Baton manages lossless semi-sync with one required ACK.
pub fn managed_semi_sync(replicas: u32) -> Setup {
    let spec = json!({ "durability": { "mode": "SemiSync", "acks": 1 } });
    Setup { spec, replicas, ..Setup::default() }
}

async fn timeout_restored(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, managed_semi_sync(2)).await?;
    let variable = "SELECT @@GLOBAL.rpl_semi_sync_source_timeout";
    let lossless = bed.value(0, variable).await?;
    bed.sql(0, &["SET GLOBAL rpl_semi_sync_source_timeout = 1000"]).await?;
    let repaired = async |bed: &Testbed| Ok(bed.value(0, variable).await? == lossless);
    let repaired_ms = bed.until("the semi-sync timeout to be restored", TIMEOUT, repaired).await?;
    // Wait until the settings that are probed less often have been read again.
    sleep(Duration::from_secs(3)).await;
    ensure!(bed.condition("Durable").await?.0 == "True", "Durable is not True");
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let records = bed.records().await?;
    let lost = records.last().map(|record| record["lost"]["known"].to_string()).unwrap_or_default();
    ensure!(lost == "\"None\"", "the failover reports data loss: {lost}");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("repaired after {repaired_ms} ms")))
}

/// Holds the leader just after it has made the restarted primary writable, before any repair could set the timeout.
async fn timeout_after_rollback(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { writers: 2, rate: 10, ..managed_semi_sync(2) }).await?;
    let variable = "SELECT @@GLOBAL.rpl_semi_sync_source_timeout";
    let (lossless, leader) = (bed.value(0, variable).await?, bed.leader().await?.number);
    bed.pods[leader].arm(&["STOP before:StopReceiver".to_owned(), "STOP after:Unfence".to_owned()])?;
    // It comes back fenced, like an instance, and with the default timeout.
    bed.server_mut(0).drop_options("rpl_semi_sync_source_timeout");
    bed.server_mut(0).add_options(["--offline-mode=ON".to_owned()]);
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    frozen(&bed, leader, "before:StopReceiver").await?;
    // With one of the two semi-sync replicas gone, the failover cannot promote.
    bed.server_mut(1).crash()?;
    bed.pods[leader].signal(Signal::Continue)?;
    bed.bring_back(0).await?;
    let writable = async |bed: &Testbed| is_writable(bed.server(0)).await;
    bed.until("the old primary to be writable again", TIMEOUT, writable).await?;
    frozen(&bed, leader, "after:Unfence").await?;
    let found = bed.value(0, variable).await?;
    ensure!(found == lossless, "the primary is writable with a semi-sync timeout of {found} ms");
    bed.pods[leader].signal(Signal::Continue)?;
    bed.bring_back(1).await?;
    bed.verify(Expect { failovers: NONE, waits: true, ..Expect::of_another_leader() }).await
}

/// Returns the indexes of the three replicas on which semi-sync is active.
async fn semi_sync_replicas(bed: &Testbed) -> anyhow::Result<Vec<usize>> {
    let active = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                  WHERE VARIABLE_NAME = 'Rpl_semi_sync_replica_status'";
    let mut all = Vec::new();
    for index in 1..=3 {
        if bed.value(index, active).await? == "ON" {
            all.push(index);
        }
    }
    Ok(all)
}

/// Starts three replicas, of which Baton makes two semi-sync replicas. Returns the indexes of those two and of the
/// third.
async fn two_of_three(name: &str) -> anyhow::Result<(Testbed, Vec<usize>, usize)> {
    let bed = Testbed::new(name, managed_semi_sync(3)).await?;
    let settled = async |bed: &Testbed| Ok(semi_sync_replicas(bed).await?.len() == 2);
    bed.until("exactly two semi-sync replicas", TIMEOUT, settled).await?;
    bed.ready().await?;
    let active_replicas = semi_sync_replicas(&bed).await?;
    let other = (1..=3).find(|index| !active_replicas.contains(index)).unwrap_or_default();
    Ok((bed, active_replicas, other))
}

async fn stray(name: String) -> anyhow::Result<Report> {
    let (mut bed, active_replicas, other) = two_of_three(&name).await?;
    let on = ["SET GLOBAL rpl_semi_sync_replica_enabled = ON", "STOP REPLICA IO_THREAD", "START REPLICA IO_THREAD"];
    bed.sql(other, &on).await?;
    let since = Instant::now();
    let clients = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                   WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_clients'";
    let off = async |bed: &Testbed| {
        Ok(semi_sync_replicas(bed).await? == active_replicas && bed.value(0, clients).await? == "2")
    };
    bed.until("semi-sync to be disabled on the third replica", TIMEOUT, off).await?;
    let off_ms = since.elapsed().as_millis();
    let enabled = bed.value(other, "SELECT @@GLOBAL.rpl_semi_sync_replica_enabled").await?;
    ensure!(enabled == "0", "rpl_semi_sync_replica_enabled is still ON on the third replica");
    bed.ready().await?;
    bed.mark_fault("part and kill");
    // Isolate the replica without semi-sync. The failover must not need it, because it no longer sends ACKs.
    let others: Vec<_> = (0..4).filter(|index| *index != other).collect();
    bed.part(&[other], &others, true)?;
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.heal()?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("disabled after {off_ms} ms")))
}

async fn replica_substituted(name: String) -> anyhow::Result<Report> {
    let (mut bed, active_replicas, other) = two_of_three(&name).await?;
    bed.mark_fault("freeze");
    bed.server_mut(active_replicas[0]).freeze()?;
    bed.quiet(3).await?;
    bed.assert_writable().await?;
    bed.server_mut(active_replicas[1]).freeze()?;
    let since = Instant::now();
    let before = bed.acknowledged();
    let goes_on = async |bed: &Testbed| Ok(bed.acknowledged() > before + 20);
    bed.until("the third replica to send ACKs", TIMEOUT, goes_on).await?;
    let pause_ms = since.elapsed().as_millis();
    let times = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                 WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_no_times'";
    let alone = bed.value(0, times).await?;
    ensure!(alone == "0", "semi-sync fell back to asynchronous replication {alone} times");
    let active = bed.value(other, "SELECT @@GLOBAL.rpl_semi_sync_replica_enabled").await?;
    ensure!(active == "1", "semi-sync is not enabled on server {other}");
    ensure!(bed.records().await?.is_empty(), "an unnecessary failover started");
    for index in active_replicas {
        bed.server_mut(index).thaw()?;
    }
    sleep(Duration::from_secs(3)).await;
    let report = bed.verify(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("server {other} sent ACKs after {pause_ms} ms")))
}

/// Kills both servers in the primary's zone. Servers 0 and 1 share a zone, and servers 2 and 3 each have their own.
async fn zone_lost(name: String) -> anyhow::Result<Report> {
    let spec = json!({
        "durability": { "mode": "SemiSync", "acks": 1, "zones": 2 },
        "queries": { "zone": "SELECT ELT(@@server_id, 'a', 'a', 'b', 'c')" },
    });
    let mut bed = Testbed::new(&name, Setup { spec, ..managed_semi_sync(3) }).await?;
    // All three replicas start with semi-sync enabled. Wait until Baton has disabled it on server 1 and removed that
    // server from the persisted semi-sync replicas.
    let away = async |bed: &Testbed| {
        let counted = bed.status().await?["semiSync"]["ackers"].as_array().map_or(0, Vec::len);
        Ok(counted == 2 && semi_sync_replicas(bed).await? == [2, 3])
    };
    bed.until("semi-sync replicas in other zones only", TIMEOUT, away).await?;
    bed.ready().await?;
    bed.mark_fault("kill a zone");
    for index in [0, 1] {
        bed.server_mut(index).crash()?;
    }
    bed.failed_over(0, TIMEOUT).await?;
    // Restart server 1 first. Otherwise it would replicate the old primary's errant transactions.
    for index in [1, 0] {
        bed.bring_back(index).await?;
    }
    bed.verify(Expect::default()).await
}
