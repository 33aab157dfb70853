//! Faults in semi-sync replication: semi-sync replicas that crash, hang or are unknown to Baton, a changed timeout, and
//! SIGTERM to the primary.

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    chains::follow,
    judge::{Expect, Report, quarantined},
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
};

const NONE: (usize, usize) = (0, 0);

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F11",
            120,
            "the primary and the most advanced semi-sync replica die: no promotion until that replica returns",
            together,
        ),
        scenario(
            "F12",
            90,
            "a semi-sync replica restarts with relay_log_recovery=ON: an analysis warns about it",
            forgetful,
        ),
        scenario(
            "F12-killed",
            120,
            "like F11, but the replica restarts with relay_log_recovery=ON: no promotion",
            forgotten,
        ),
        scenario(
            "F13",
            90,
            "one semi-sync replica hangs, then all: commits wait, no failover, no asynchronous commit",
            hanging,
        ),
        scenario(
            "F14",
            90,
            "a user sets the semi-sync timeout to 1 s: Durable is not True, and the failover reports possible data loss",
            timeout,
        ),
        scenario(
            "F15",
            90,
            "a semi-sync replica is unknown to Baton: no promotion, because it may have sent ACKs",
            rogue,
        ),
        scenario(
            "F15-again",
            90,
            "the primary dies just after the semi-sync replicas reconnected: none is counted twice",
            again,
        ),
        scenario(
            "F16",
            90,
            "semi-sync is disabled on one replica: the failover does not need that replica",
            switched_off,
        ),
        scenario(
            "F16-bare",
            120,
            "a replica restarts without the semi-sync plugins: the failover does not need that replica",
            bare,
        ),
        scenario(
            "F17",
            90,
            "SIGTERM while commits wait for an ACK: MySQL confirms them, and the old primary is quarantined",
            terminated,
        ),
        scenario("F17-fenced", 90, "a failover is forced before the SIGTERM: no confirmed write is lost", fenced_first),
        scenario(
            "F17-offline",
            90,
            "offline_mode is set before the SIGTERM, as by a preStop hook: no waiting commit is confirmed",
            offline_first,
        ),
    ]
}

/// Kills the primary and the most advanced semi-sync replica. The surviving replica lacks confirmed writes.
async fn dead_with_its_acker(name: &str) -> anyhow::Result<Stage> {
    let mut stage = Stage::new(name, Setup::default()).await?;
    stage.sql(2, &["STOP REPLICA IO_THREAD"]).await?;
    stage.writes_go_on().await?;
    stage.strike("kill both");
    stage.server_mut(0).crash()?;
    stage.server_mut(1).crash()?;
    Ok(stage)
}

async fn together(name: String) -> anyhow::Result<Report> {
    let mut stage = dead_with_its_acker(&name).await?;
    let waits = async |stage: &Stage| {
        let (ready, failover) = (stage.condition("Ready").await?.0, stage.condition("FailoverReady").await?.0);
        Ok(ready != "True" && failover != "True")
    };
    let told_ms = stage.until("Ready and FailoverReady to report the failure", PATIENCE, waits).await?;
    stage.unpromoted(5).await?;
    let (_, reason, _) = stage.condition("FailoverReady").await?;
    stage.server_mut(1).restart().await?;
    let back = Instant::now();
    stage.failed_over(0, PATIENCE).await?;
    let took_ms = back.elapsed().as_millis();
    ensure!(stage.primary().await? == 1, "the replica that lacks confirmed writes was promoted");
    stage.bring_back(0).await?;
    let report = stage.judge(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.noting(format!("{reason} after {told_ms} ms; promoted {took_ms} ms after the replica returned")))
}

async fn forgetful(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("restart");
    stage.server_mut(2).add_options(["--relay-log-recovery=ON".to_owned()]);
    stage.server_mut(2).crash()?;
    stage.server_mut(2).restart().await?;
    let told = async |stage: &Stage| Ok(stage.shows("RelayLogRecoveryOnAcker").await?);
    stage.until("the analysis RelayLogRecoveryOnAcker", PATIENCE, told).await?;
    stage.judge(Expect { failovers: NONE, ..Expect::default() }).await
}

async fn forgotten(name: String) -> anyhow::Result<Report> {
    let mut stage = dead_with_its_acker(&name).await?;
    stage.server_mut(1).add_options(["--relay-log-recovery=ON".to_owned()]);
    stage.server_mut(1).restart().await?;
    stage.unpromoted(8).await?;
    let (_, reason, message) = stage.condition("FailoverReady").await?;
    ensure!(reason == "CannotFence", "{reason}: {message}");
    stage.bring_back(0).await?;
    stage.sql(2, &["START REPLICA IO_THREAD"]).await?;
    open_by_hand(&stage, 0).await?;
    let report = stage.judge(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.noting("the primary returned after 8 s and was made writable manually"))
}

/// Makes a restarted primary writable, as a DBA would. The server starts read-only, as recommended, and no failover has
/// replaced it.
pub async fn open_by_hand(stage: &Stage, index: usize) -> anyhow::Result<()> {
    stage.sql(index, &["SET GLOBAL rpl_semi_sync_source_enabled = ON", "SET GLOBAL read_only = OFF"]).await
}

async fn hanging(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("freeze");
    stage.server_mut(1).freeze()?;
    stage.quiet(3).await?;
    stage.writes_go_on().await?;
    stage.server_mut(2).freeze()?;
    sleep(Duration::from_millis(500)).await;
    let before = stage.acknowledged();
    stage.quiet(5).await?;
    let after = stage.acknowledged();
    ensure!(before == after, "{} writes were confirmed without a semi-sync ACK", after - before);
    for index in [1, 2] {
        stage.server_mut(index).thaw()?;
    }
    let report = stage.judge(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.noting("the pause includes 5.5 s without a semi-sync replica"))
}

async fn timeout(name: String) -> anyhow::Result<Report> {
    let spec = json!({ "failover": { "dataLoss": "Accept" } });
    let mut stage = Stage::new(&name, Setup { spec, ..Setup::default() }).await?;
    stage.sql(0, &["SET GLOBAL rpl_semi_sync_source_timeout = 1000"]).await?;
    let told = async |stage: &Stage| Ok(stage.condition("Durable").await?.0 != "True");
    let told_ms = stage.until("Durable to report the short timeout", PATIENCE, told).await?;
    ensure!(told_ms <= 1500, "Durable took {told_ms} ms to report the short timeout");
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let records = stage.records().await?;
    let lost = records.last().map(|record| record["lost"]["known"].to_string()).unwrap_or_default();
    ensure!(lost != "\"None\"", "the failover reports no data loss, although commits may not have waited for an ACK");
    stage.bring_back(0).await?;
    let report = stage.judge(Expect { lossy: true, ..Expect::default() }).await?;
    Ok(report.noting(format!("reported after {told_ms} ms; status.lost.known is {lost}")))
}

async fn rogue(name: String) -> anyhow::Result<Report> {
    let spec = json!({ "discovery": { "follow": false } });
    let mut stage = Stage::new(&name, Setup { spec, ..Setup::default() }).await?;
    stage.topology.add_server().await?;
    follow(&stage, 3, 0).await?;
    // Wait for both signs. On a busy machine, a replica that responds late can also cause `CannotFence`.
    let told = async |stage: &Stage| {
        let counted = stage.shows("PrimaryWithTooManySemiSyncReplicas").await?;
        Ok(counted && stage.condition("FailoverReady").await?.1 == "CannotFence")
    };
    let told_ms = stage.until("CannotFence and PrimaryWithTooManySemiSyncReplicas", PATIENCE, told).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.unpromoted(5).await?;
    stage.bring_back(0).await?;
    open_by_hand(&stage, 0).await?;
    let report = stage.judge(Expect { failovers: NONE, down: vec![3], waits: true, ..Expect::default() }).await?;
    Ok(report.noting(format!("CannotFence after {told_ms} ms; the primary came back after 5 s")))
}

async fn again(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    for index in [1, 2] {
        stage.sql(index, &["STOP REPLICA IO_THREAD", "START REPLICA IO_THREAD"]).await?;
    }
    let replicating = async |stage: &Stage| Ok(stage.condition("Replicating").await?.0 == "True");
    stage.until("Replicating to be True", PATIENCE, replicating).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.bring_back(0).await?;
    stage.judge(Expect::default()).await
}

async fn switched_off(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    let off = ["SET GLOBAL rpl_semi_sync_replica_enabled = OFF", "STOP REPLICA IO_THREAD", "START REPLICA IO_THREAD"];
    stage.sql(2, &off).await?;
    sleep(Duration::from_secs(3)).await;
    stage.strike("part and kill");
    // Isolate the replica without semi-sync. The failover must not need it, because it cannot have sent any ACK.
    stage.part(&[2], &[0, 1, 3], true)?;
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.heal()?;
    stage.bring_back(0).await?;
    stage.judge(Expect::default()).await
}

/// Restarts a replica with a configuration that no longer loads the semi-sync plugins, then kills the primary.
async fn bare(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    stage.server_mut(2).drop_options("semi");
    stage.server_mut(2).crash()?;
    stage.server_mut(2).restart().await?;
    let plugins = "SELECT COUNT(*) FROM information_schema.plugins WHERE plugin_name LIKE 'rpl_semi_sync%'";
    ensure!(stage.server(2).value(plugins).await? == "0", "the semi-sync plugins are still loaded");
    stage.ready().await?;
    let (_, _, ready) = stage.condition("FailoverReady").await?;
    let (_, _, durable) = stage.condition("Durable").await?;
    stage.strike("part and kill");
    stage.part(&[2], &[0, 1, 3], true)?;
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let record = stage.records().await?.pop().unwrap_or_default();
    let counted = record["ackers"].to_string();
    ensure!(
        !counted.contains(stage.server(2).addr().host()),
        "the replica without the plugins is listed as a semi-sync replica: {counted}"
    );
    stage.heal()?;
    stage.bring_back(0).await?;
    let report = stage.judge(Expect::default()).await?;
    Ok(report.noting(format!("before: {ready}; {durable}")))
}

/// Stops the receivers of both replicas, so that commits on the primary wait for a semi-sync ACK.
async fn waiting(name: &str) -> anyhow::Result<Stage> {
    let mut stage = Stage::new(name, Setup::default()).await?;
    stage.strike("stop the receivers");
    for index in [1, 2] {
        stage.sql(index, &["STOP REPLICA IO_THREAD"]).await?;
    }
    sleep(Duration::from_millis(500)).await;
    Ok(stage)
}

/// While commits wait for an ACK, executes `first` on the primary and sends it SIGTERM. Restarts it after the failover.
async fn asked_to_stop(name: &str, first: &[&str]) -> anyhow::Result<Stage> {
    let mut stage = waiting(name).await?;
    stage.sql(0, first).await?;
    stage.server_mut(0).terminate()?;
    sleep(Duration::from_secs(2)).await;
    for index in [1, 2] {
        stage.sql(index, &["START REPLICA IO_THREAD"]).await?;
    }
    stage.failed_over(0, PATIENCE).await?;
    stage.bring_back(0).await?;
    Ok(stage)
}

async fn terminated(name: String) -> anyhow::Result<Report> {
    let stage = asked_to_stop(&name, &[]).await?;
    let old = stage.server(0).addr().clone();
    let kept = async |stage: &Stage| Ok(quarantined(&stage.status().await?, &old));
    let has_more = stage.until("the old primary to be quarantined", Duration::from_secs(10), kept).await.is_ok();
    let report = stage.judge(Expect { lossy: true, ..Expect::default() }).await?;
    ensure!(report.lost == 0 || has_more, "{} rows lost, and the server that has them is not quarantined", report.lost);
    Ok(report.noting("a known limit of SIGTERM, see docs/failure-modes.md"))
}

async fn offline_first(name: String) -> anyhow::Result<Report> {
    asked_to_stop(&name, &["SET GLOBAL offline_mode = ON"]).await?.judge(Expect::default()).await
}

async fn fenced_first(name: String) -> anyhow::Result<Report> {
    let mut stage = waiting(&name).await?;
    stage.force("drain", None).await?;
    stage.failed_over(0, PATIENCE).await?;
    stage.server_mut(0).terminate()?;
    sleep(Duration::from_secs(3)).await;
    stage.bring_back(0).await?;
    stage.judge(Expect::default()).await
}
