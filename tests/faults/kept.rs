//! Faults in clusters where Baton manages semi-sync (`durability.mode: SemiSync`).

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    judge::{Expect, Report},
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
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
            deputy,
        ),
        scenario(
            "F14-kept",
            90,
            "like F14, but Baton manages semi-sync: it restores the timeout, and no confirmed write is lost",
            mended,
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
pub fn kept(replicas: u32) -> Setup {
    let spec = json!({ "durability": { "mode": "SemiSync", "acks": 1 } });
    Setup { spec, replicas, ..Setup::default() }
}

async fn mended(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, kept(2)).await?;
    let variable = "SELECT @@GLOBAL.rpl_semi_sync_source_timeout";
    let lossless = stage.value(0, variable).await?;
    stage.sql(0, &["SET GLOBAL rpl_semi_sync_source_timeout = 1000"]).await?;
    let repaired = async |stage: &Stage| Ok(stage.value(0, variable).await? == lossless);
    let repaired_ms = stage.until("the semi-sync timeout to be restored", PATIENCE, repaired).await?;
    // Wait until the settings that are probed less often have been read again.
    sleep(Duration::from_secs(3)).await;
    ensure!(stage.condition("Durable").await?.0 == "True", "Durable is not True");
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let records = stage.records().await?;
    let lost = records.last().map(|record| record["lost"]["known"].to_string()).unwrap_or_default();
    ensure!(lost == "\"None\"", "the failover reports data loss: {lost}");
    stage.bring_back(0).await?;
    let report = stage.judge(Expect::default()).await?;
    Ok(report.noting(format!("repaired after {repaired_ms} ms")))
}

/// Returns the indexes of the three replicas on which semi-sync is active.
async fn acking(stage: &Stage) -> anyhow::Result<Vec<usize>> {
    let active = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                  WHERE VARIABLE_NAME = 'Rpl_semi_sync_replica_status'";
    let mut all = Vec::new();
    for index in 1..=3 {
        if stage.value(index, active).await? == "ON" {
            all.push(index);
        }
    }
    Ok(all)
}

/// Starts three replicas, of which Baton makes two semi-sync replicas. Returns the indexes of those two and of the
/// third.
async fn two_of_three(name: &str) -> anyhow::Result<(Stage, Vec<usize>, usize)> {
    let stage = Stage::new(name, kept(3)).await?;
    let settled = async |stage: &Stage| Ok(acking(stage).await?.len() == 2);
    stage.until("exactly two semi-sync replicas", PATIENCE, settled).await?;
    stage.ready().await?;
    let ackers = acking(&stage).await?;
    let other = (1..=3).find(|index| !ackers.contains(index)).unwrap_or_default();
    Ok((stage, ackers, other))
}

async fn stray(name: String) -> anyhow::Result<Report> {
    let (mut stage, ackers, other) = two_of_three(&name).await?;
    let on = ["SET GLOBAL rpl_semi_sync_replica_enabled = ON", "STOP REPLICA IO_THREAD", "START REPLICA IO_THREAD"];
    stage.sql(other, &on).await?;
    let since = Instant::now();
    let clients = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                   WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_clients'";
    let off = async |stage: &Stage| Ok(acking(stage).await? == ackers && stage.value(0, clients).await? == "2");
    stage.until("semi-sync to be disabled on the third replica", PATIENCE, off).await?;
    let off_ms = since.elapsed().as_millis();
    let enabled = stage.value(other, "SELECT @@GLOBAL.rpl_semi_sync_replica_enabled").await?;
    ensure!(enabled == "0", "rpl_semi_sync_replica_enabled is still ON on the third replica");
    stage.ready().await?;
    stage.strike("part and kill");
    // Isolate the replica without semi-sync. The failover must not need it, because it no longer sends ACKs.
    let others: Vec<_> = (0..4).filter(|index| *index != other).collect();
    stage.part(&[other], &others, true)?;
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.heal()?;
    stage.bring_back(0).await?;
    let report = stage.judge(Expect::default()).await?;
    Ok(report.noting(format!("disabled after {off_ms} ms")))
}

async fn deputy(name: String) -> anyhow::Result<Report> {
    let (mut stage, ackers, other) = two_of_three(&name).await?;
    stage.strike("freeze");
    stage.server_mut(ackers[0]).freeze()?;
    stage.quiet(3).await?;
    stage.writes_go_on().await?;
    stage.server_mut(ackers[1]).freeze()?;
    let since = Instant::now();
    let before = stage.acknowledged();
    let goes_on = async |stage: &Stage| Ok(stage.acknowledged() > before + 20);
    stage.until("the third replica to send ACKs", PATIENCE, goes_on).await?;
    let pause_ms = since.elapsed().as_millis();
    let times = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                 WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_no_times'";
    let alone = stage.value(0, times).await?;
    ensure!(alone == "0", "semi-sync fell back to asynchronous replication {alone} times");
    let active = stage.value(other, "SELECT @@GLOBAL.rpl_semi_sync_replica_enabled").await?;
    ensure!(active == "1", "semi-sync is not enabled on server {other}");
    ensure!(stage.records().await?.is_empty(), "an unnecessary failover started");
    for index in ackers {
        stage.server_mut(index).thaw()?;
    }
    sleep(Duration::from_secs(3)).await;
    let report = stage.judge(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.noting(format!("server {other} sent ACKs after {pause_ms} ms")))
}

/// Kills both servers in the primary's zone. Servers 0 and 1 share a zone, and servers 2 and 3 each have their own.
async fn zone_lost(name: String) -> anyhow::Result<Report> {
    let spec = json!({
        "durability": { "mode": "SemiSync", "acks": 1, "zones": 2 },
        "queries": { "zone": "SELECT ELT(@@server_id, 'a', 'a', 'b', 'c')" },
    });
    let mut stage = Stage::new(&name, Setup { spec, ..kept(3) }).await?;
    // All three replicas start with semi-sync enabled. Wait until Baton has disabled it on server 1 and removed that
    // server from the persisted semi-sync replicas.
    let away = async |stage: &Stage| {
        let counted = stage.status().await?["semiSync"]["ackers"].as_array().map_or(0, Vec::len);
        Ok(counted == 2 && acking(stage).await? == [2, 3])
    };
    stage.until("semi-sync replicas in other zones only", PATIENCE, away).await?;
    stage.ready().await?;
    stage.strike("kill a zone");
    for index in [0, 1] {
        stage.server_mut(index).crash()?;
    }
    stage.failed_over(0, PATIENCE).await?;
    // Restart server 1 first. Otherwise it would replicate the old primary's errant transactions.
    for index in [1, 0] {
        stage.bring_back(index).await?;
    }
    stage.judge(Expect::default()).await
}
