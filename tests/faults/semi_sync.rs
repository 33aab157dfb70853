//! Faults in semi-sync replication: semi-sync replicas that crash, hang or are unknown to Baton, a changed timeout, and
//! SIGTERM to the primary.

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    chains::follow,
    invariants::{Expect, Report, quarantined},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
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
            relay_log_recovery,
        ),
        scenario(
            "F12-killed",
            120,
            "like F11, but the replica restarts with relay_log_recovery=ON: no promotion",
            relay_log_discarded,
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
            unknown_replica,
        ),
        scenario(
            "F15-again",
            90,
            "the primary dies just after the semi-sync replicas reconnected: none is counted twice",
            reconnected,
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
            without_plugins,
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
async fn primary_and_replica_dead(name: &str) -> anyhow::Result<Testbed> {
    let mut bed = Testbed::new(name, Setup::default()).await?;
    bed.sql(2, &["STOP REPLICA IO_THREAD"]).await?;
    bed.assert_writable().await?;
    bed.mark_fault("kill both");
    bed.server_mut(0).crash()?;
    bed.server_mut(1).crash()?;
    Ok(bed)
}

async fn together(name: String) -> anyhow::Result<Report> {
    let mut bed = primary_and_replica_dead(&name).await?;
    let waits = async |bed: &Testbed| {
        let (ready, failover) = (bed.condition("Ready").await?.0, bed.condition("FailoverReady").await?.0);
        Ok(ready != "True" && failover != "True")
    };
    let reported_ms = bed.until("Ready and FailoverReady to report the failure", TIMEOUT, waits).await?;
    bed.assert_no_promotion(5).await?;
    let (_, reason, _) = bed.condition("FailoverReady").await?;
    bed.server_mut(1).restart().await?;
    let back = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = back.elapsed().as_millis();
    ensure!(bed.primary().await? == 1, "the replica that lacks confirmed writes was promoted");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("{reason} after {reported_ms} ms; promoted {took_ms} ms after the replica returned")))
}

async fn relay_log_recovery(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("restart");
    bed.server_mut(2).add_options(["--relay-log-recovery=ON".to_owned()]);
    bed.server_mut(2).crash()?;
    bed.server_mut(2).restart().await?;
    let reported = async |bed: &Testbed| Ok(bed.shows("RelayLogRecoveryOnAcker").await?);
    bed.until("the analysis RelayLogRecoveryOnAcker", TIMEOUT, reported).await?;
    bed.verify(Expect { failovers: NONE, ..Expect::default() }).await
}

async fn relay_log_discarded(name: String) -> anyhow::Result<Report> {
    let mut bed = primary_and_replica_dead(&name).await?;
    bed.server_mut(1).add_options(["--relay-log-recovery=ON".to_owned()]);
    bed.server_mut(1).restart().await?;
    bed.assert_no_promotion(8).await?;
    let (_, reason, message) = bed.condition("FailoverReady").await?;
    ensure!(reason == "CannotFence", "{reason}: {message}");
    bed.bring_back(0).await?;
    bed.sql(2, &["START REPLICA IO_THREAD"]).await?;
    make_writable(&bed, 0).await?;
    let report = bed.verify(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note("the primary returned after 8 s and was made writable manually"))
}

/// Makes a restarted primary writable, as a DBA would. The server starts read-only, as recommended, and no failover has
/// replaced it.
pub async fn make_writable(bed: &Testbed, index: usize) -> anyhow::Result<()> {
    bed.sql(index, &["SET GLOBAL rpl_semi_sync_source_enabled = ON", "SET GLOBAL read_only = OFF"]).await
}

async fn hanging(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("freeze");
    bed.server_mut(1).freeze()?;
    bed.quiet(3).await?;
    bed.assert_writable().await?;
    bed.server_mut(2).freeze()?;
    sleep(Duration::from_millis(500)).await;
    let before = bed.acknowledged();
    bed.quiet(5).await?;
    let after = bed.acknowledged();
    ensure!(before == after, "{} writes were confirmed without a semi-sync ACK", after - before);
    for index in [1, 2] {
        bed.server_mut(index).thaw()?;
    }
    let report = bed.verify(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note("the pause includes 5.5 s without a semi-sync replica"))
}

async fn timeout(name: String) -> anyhow::Result<Report> {
    let spec = json!({ "failover": { "dataLoss": "Accept" } });
    let mut bed = Testbed::new(&name, Setup { spec, ..Setup::default() }).await?;
    bed.sql(0, &["SET GLOBAL rpl_semi_sync_source_timeout = 1000"]).await?;
    let reported = async |bed: &Testbed| Ok(bed.condition("Durable").await?.0 != "True");
    let reported_ms = bed.until("Durable to report the short timeout", TIMEOUT, reported).await?;
    ensure!(reported_ms <= 1500, "Durable took {reported_ms} ms to report the short timeout");
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let records = bed.records().await?;
    let lost = records.last().map(|record| record["lost"]["known"].to_string()).unwrap_or_default();
    ensure!(lost != "\"None\"", "the failover reports no data loss, although commits may not have waited for an ACK");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { lossy: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("reported after {reported_ms} ms; status.lost.known is {lost}")))
}

async fn unknown_replica(name: String) -> anyhow::Result<Report> {
    let spec = json!({ "discovery": { "follow": false } });
    let mut bed = Testbed::new(&name, Setup { spec, ..Setup::default() }).await?;
    bed.topology.add_server().await?;
    follow(&bed, 3, 0).await?;
    // Wait for both signs. On a busy machine, a replica that responds late can also cause `CannotFence`.
    let reported = async |bed: &Testbed| {
        let counted = bed.shows("PrimaryWithTooManySemiSyncReplicas").await?;
        Ok(counted && bed.condition("FailoverReady").await?.1 == "CannotFence")
    };
    let reported_ms = bed.until("CannotFence and PrimaryWithTooManySemiSyncReplicas", TIMEOUT, reported).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.assert_no_promotion(5).await?;
    bed.bring_back(0).await?;
    make_writable(&bed, 0).await?;
    let report = bed.verify(Expect { failovers: NONE, down: vec![3], waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("CannotFence after {reported_ms} ms; the primary came back after 5 s")))
}

async fn reconnected(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    for index in [1, 2] {
        bed.sql(index, &["STOP REPLICA IO_THREAD", "START REPLICA IO_THREAD"]).await?;
    }
    let replicating = async |bed: &Testbed| Ok(bed.condition("Replicating").await?.0 == "True");
    bed.until("Replicating to be True", TIMEOUT, replicating).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

async fn switched_off(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    let off = ["SET GLOBAL rpl_semi_sync_replica_enabled = OFF", "STOP REPLICA IO_THREAD", "START REPLICA IO_THREAD"];
    bed.sql(2, &off).await?;
    sleep(Duration::from_secs(3)).await;
    bed.mark_fault("part and kill");
    // Isolate the replica without semi-sync. The failover must not need it, because it cannot have sent any ACK.
    bed.part(&[2], &[0, 1, 3], true)?;
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.heal()?;
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

/// Restarts a replica with a configuration that no longer loads the semi-sync plugins, then kills the primary.
async fn without_plugins(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    bed.server_mut(2).drop_options("semi");
    bed.server_mut(2).crash()?;
    bed.server_mut(2).restart().await?;
    let plugins = "SELECT COUNT(*) FROM information_schema.plugins WHERE plugin_name LIKE 'rpl_semi_sync%'";
    ensure!(bed.server(2).value(plugins).await? == "0", "the semi-sync plugins are still loaded");
    bed.ready().await?;
    let (_, _, ready) = bed.condition("FailoverReady").await?;
    let (_, _, durable) = bed.condition("Durable").await?;
    bed.mark_fault("part and kill");
    bed.part(&[2], &[0, 1, 3], true)?;
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let record = bed.records().await?.pop().unwrap_or_default();
    let counted = record["ackers"].to_string();
    ensure!(
        !counted.contains(bed.server(2).addr().host()),
        "the replica without the plugins is listed as a semi-sync replica: {counted}"
    );
    bed.heal()?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("before: {ready}; {durable}")))
}

/// Stops the receivers of both replicas, so that commits on the primary wait for a semi-sync ACK.
async fn waiting(name: &str) -> anyhow::Result<Testbed> {
    let mut bed = Testbed::new(name, Setup::default()).await?;
    bed.mark_fault("stop the receivers");
    for index in [1, 2] {
        bed.sql(index, &["STOP REPLICA IO_THREAD"]).await?;
    }
    sleep(Duration::from_millis(500)).await;
    Ok(bed)
}

/// While commits wait for an ACK, executes `first` on the primary and sends it SIGTERM. Restarts it after the failover.
async fn terminate_after(name: &str, first: &[&str]) -> anyhow::Result<Testbed> {
    let mut bed = waiting(name).await?;
    bed.sql(0, first).await?;
    bed.server_mut(0).terminate()?;
    sleep(Duration::from_secs(2)).await;
    for index in [1, 2] {
        bed.sql(index, &["START REPLICA IO_THREAD"]).await?;
    }
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    Ok(bed)
}

async fn terminated(name: String) -> anyhow::Result<Report> {
    let bed = terminate_after(&name, &[]).await?;
    let old = bed.server(0).addr().clone();
    let kept = async |bed: &Testbed| Ok(quarantined(&bed.status().await?, &old));
    let has_more = bed.until("the old primary to be quarantined", Duration::from_secs(10), kept).await.is_ok();
    let report = bed.verify(Expect { lossy: true, ..Expect::default() }).await?;
    ensure!(report.lost == 0 || has_more, "{} rows lost, and the server that has them is not quarantined", report.lost);
    Ok(report.with_note("a known limit of SIGTERM, see docs/failure-modes.md"))
}

async fn offline_first(name: String) -> anyhow::Result<Report> {
    terminate_after(&name, &["SET GLOBAL offline_mode = ON"]).await?.verify(Expect::default()).await
}

async fn fenced_first(name: String) -> anyhow::Result<Report> {
    let mut bed = waiting(&name).await?;
    bed.force("drain", None).await?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.server_mut(0).terminate()?;
    sleep(Duration::from_secs(3)).await;
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}
