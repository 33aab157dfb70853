//! Faults caused by full disks. The affected servers have their own loop-mounted file systems.

use std::{collections::BTreeMap, time::Duration};

use anyhow::ensure;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report},
    scenario::{Scenario, scenario},
    stalls::{detect_only, shows_stall},
    testbed::{Setup, TIMEOUT, Testbed},
};

/// Target (p99) for the write pause when a disk stalls or is full, in milliseconds.
pub const STALL_MS: f64 = 10_000.0;
/// Size of a small disk in MiB, slightly more than the template data directory.
const SMALL: u32 = 260;

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario("F19", 120, "the primary's disk is full: a replica with free space is promoted", full_primary),
        scenario(
            "F19-hang",
            120,
            "like F19, but commits hang while reads work: the primary is fenced and replaced within 10 s",
            full_and_hanging,
        ),
        scenario(
            "F19-hang-left",
            180,
            "like F19-hang with failover.stalledPrimary: DetectOnly: no failover, and commits resume with free space",
            full_and_detect_only,
        ),
        scenario(
            "F20",
            120,
            "W=2 of 4 semi-sync replicas; one exits on a full disk, then the primary dies: another is promoted",
            full_semi_sync_replica,
        ),
        scenario(
            "F20-waits",
            240,
            "the preferred replica sends ACKs, but its applier waits for space; the primary dies: another is promoted",
            full_applier,
        ),
        scenario(
            "F20-only",
            240,
            "the only replica with every write waits for disk space: the failover reports that, waits and promotes it",
            full_and_only,
        ),
        scenario(
            "F21",
            120,
            "all replicas exit on full disks: no failover, and writes resume when they return",
            |name| full_replicas(name, volumes(&[2, 3])),
        ),
        scenario("F21-saturated", 120, "like F21, and waiting commits exhaust the primary's connections", |name| {
            full_replicas(name, Setup { more: vec!["--max-connections=100"], ..volumes(&[2, 3]) })
        }),
    ]
}

/// Returns a setup in which the servers with these IDs (index + 1) each have a small disk.
pub fn volumes(ids: &[u32]) -> Setup {
    let volumes: BTreeMap<u32, u32> = ids.iter().map(|id| (*id, SMALL)).collect();
    Setup { volumes, ..Setup::default() }
}

/// Fills a server's disk completely.
fn fill(bed: &Testbed, index: usize) -> anyhow::Result<()> {
    bed.server(index).run_beside(&["sh", "-c", "cat /dev/zero >{data}/filler 2>/dev/null; true"])?;
    Ok(())
}

fn free(bed: &Testbed, index: usize) -> anyhow::Result<()> {
    bed.server(index).run_beside(&["rm", "-f", "{data}/filler"])?;
    Ok(())
}

async fn full_primary(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, volumes(&[1])).await?;
    bed.mark_fault("full");
    fill(&bed, 0)?;
    bed.failed_over(0, TIMEOUT).await?;
    free(&bed, 0)?;
    // Restart the server: InnoDB aborts when it cannot create the next redo log file.
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

/// Fills a server's disk after all redo log files have reached their final size. MySQL then does not abort. It waits
/// for space to write the binary log, retries once a minute, and keeps answering queries.
async fn fill_with_redo_left(bed: &mut Testbed, index: usize) -> anyhow::Result<()> {
    let file_kib = bed.server(index).value("SELECT @@innodb_redo_log_capacity DIV 32 DIV 1024").await?;
    let count_others = format!("find '{{data}}/#innodb_redo' -type f ! -size {file_kib}k | wc -l");
    let other = ["sh", "-c", &count_others];
    let settled = async |bed: &Testbed| Ok(bed.server(index).run_beside(&other)?.trim() == "0");
    bed.until("all redo log files to reach their final size", TIMEOUT, settled).await?;
    // The data directory is a sparse copy, and InnoDB aborts if it cannot write a page into a hole.
    let allocate = "cd '{data}' && for file in *.ibd ibdata* undo_*; do \
        fallocate --keep-size --length $(stat --format %s $file) $file || exit; done";
    bed.server(index).run_beside(&["sh", "-c", allocate])?;
    bed.mark_fault("full");
    fill(bed, index)
}

/// Fills the primary's disk so that commits hang. Fencing interrupts the sessions that wait for space, which makes
/// MySQL abort (`binlog_error_action=ABORT_SERVER`).
async fn full_and_hanging(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, volumes(&[1])).await?;
    fill_with_redo_left(&mut bed, 0).await?;
    bed.failed_over(0, TIMEOUT).await?;
    let record = bed.records().await?.pop().unwrap_or_default();
    ensure!(shows_stall(&record), "the failover's evidence does not report hanging commits: {}", record["evidence"]);
    free(&bed, 0)?;
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

/// Fills the primary's disk with `stalledPrimary: DetectOnly`. The operator must not act. The primary keeps answering
/// queries and resumes commits once there is space.
async fn full_and_detect_only(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, detect_only()).await?;
    fill_with_redo_left(&mut bed, 0).await?;
    let shown = async |bed: &Testbed| bed.shows("StalledPrimary").await;
    bed.until("the analysis StalledPrimary", TIMEOUT, shown).await?;
    let acknowledged = bed.acknowledged();
    let rows = bed.server(0).value("SELECT COUNT(*) FROM app.writes").await?;
    ensure!(rows.parse::<u64>()? >= acknowledged, "the primary has {rows} rows, but confirmed {acknowledged}");
    bed.quiet(10).await?;
    ensure!(bed.shows("StalledPrimary").await?, "the analysis StalledPrimary has disappeared");
    ensure!(bed.acknowledged() == acknowledged, "{} more writes were confirmed", bed.acknowledged() - acknowledged);
    free(&bed, 0)?;
    let resumed = async |bed: &Testbed| Ok(bed.acknowledged() > acknowledged);
    let healed_ms = bed.until("commits to resume", TIMEOUT * 2, resumed).await?;
    let report = bed.verify(Expect { failovers: (0, 0), waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("commits resumed {:.0} s after space was freed", healed_ms as f64 / 1000.0)))
}

async fn full_semi_sync_replica(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 4, acks: Some(2), ..volumes(&[2]) }).await?;
    fill(&bed, 1)?;
    sleep(Duration::from_secs(3)).await;
    bed.assert_writable().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? != 1, "the replica with the full disk was promoted");
    free(&bed, 1)?;
    bed.server_mut(1).restart().await?;
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

/// Returns the executed and the received GTID set of a replica.
async fn sets(bed: &Testbed, index: usize) -> anyhow::Result<(String, String)> {
    let received = "SELECT RECEIVED_TRANSACTION_SET FROM performance_schema.replication_connection_status";
    let server = bed.server(index);
    Ok((server.value("SELECT @@gtid_executed").await?, server.value(received).await?))
}

/// Fills the data disk of server 1. Its relay log is on another disk, so it keeps receiving transactions and sending
/// ACKs, but its applier cannot commit.
async fn applier_waits(name: &str, setup: Setup) -> anyhow::Result<Testbed> {
    // With small redo log files, InnoDB soon needs a new one, and aborts.
    let more = vec!["--max-connections=500", "--relay-log=../relay", "--innodb-redo-log-capacity=32M"];
    // Use a light load, because the backlog must be applied before the scenario ends.
    let mut bed = Testbed::new(name, Setup { more, writers: 4, rate: 25, ..setup }).await?;
    // Preallocate space. Failing to extend a table causes an immediate error instead of a wait.
    bed.sql(0, &["ALTER TABLE app.writes AUTOEXTEND_SIZE = 16M"]).await?;
    fill_with_redo_left(&mut bed, 1).await?;
    let applier = "SELECT SERVICE_STATE FROM performance_schema.replication_applier_status";
    let hangs = async |bed: &Testbed| {
        let before = sets(bed, 1).await?;
        sleep(Duration::from_secs(2)).await;
        let after = sets(bed, 1).await?;
        Ok(before.0 == after.0 && before.1 != after.1)
    };
    bed.until("the applier to block while the receiver runs", TIMEOUT, hangs).await?;
    ensure!(bed.server(1).value(applier).await? == "ON", "the applier thread is not running");
    Ok(bed)
}

async fn full_applier(name: String) -> anyhow::Result<Report> {
    // Prefer the server with index 1, whose IP address ends in `.2`.
    let spec = json!({ "promotion": { "rules": [{ "match": { "host": "*.2" }, "rule": "Prefer" }] } });
    let mut bed = applier_waits(&name, Setup { replicas: 3, spec, ..volumes(&[2]) }).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT * 2).await?;
    ensure!(bed.primary().await? != 1, "the replica that cannot commit was promoted");
    let acknowledged = bed.acknowledged();
    free(&bed, 1)?;
    bed.bring_back(0).await?;
    let applied = async |bed: &Testbed| {
        Ok(bed.server(1).value("SELECT COUNT(*) FROM app.writes").await?.parse::<u64>()? >= acknowledged)
    };
    let healed_ms = bed.until("the replica to apply its backlog", TIMEOUT * 2, applied).await?;
    let report = bed.verify(Expect { pause_ms: Some(15_000.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("the replica caught up {:.0} s after space was freed", healed_ms as f64 / 1000.0)))
}

/// Kills the primary when only the replica with the full disk has received all confirmed writes. The other replica is
/// reachable but lacks some.
async fn full_and_only(name: String) -> anyhow::Result<Report> {
    let mut bed = applier_waits(&name, volumes(&[2])).await?;
    bed.sql(2, &["STOP REPLICA IO_THREAD"]).await?;
    bed.assert_writable().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    let only = bed.server(1).addr().to_string();
    let reported = async |bed: &Testbed| {
        let record = bed.records().await?.pop().unwrap_or_default();
        let message = record["message"].as_str().unwrap_or_default();
        Ok(record["newPrimary"] == only.as_str() && message.contains(&only) && message.contains("no progress"))
    };
    let reported_ms = bed.until("the MysqlFailover to report the stuck applier", TIMEOUT, reported).await?;
    let before = sets(&bed, 1).await?;
    ensure!(before.0 != before.1, "the replica has no unapplied transactions: {before:?}");
    bed.assert_no_promotion(15).await?;
    let after = sets(&bed, 1).await?;
    ensure!(before == after, "the replica's GTID sets changed from {before:?} to {after:?}");
    free(&bed, 1)?;
    let freed = Instant::now();
    bed.failed_over(0, TIMEOUT * 2).await?;
    ensure!(bed.primary().await? == 1, "the replica that lacks confirmed writes was promoted");
    let took_s = freed.elapsed().as_secs();
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!(
        "reported after {reported_ms} ms; promoted {took_s} s after space was freed (MySQL retries once a minute)"
    )))
}

async fn full_replicas(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.mark_fault("full");
    for index in [1, 2] {
        fill(&bed, index)?;
    }
    bed.quiet(10).await?;
    for index in [1, 2] {
        free(&bed, index)?;
        bed.server_mut(index).restart().await?;
    }
    bed.verify(Expect { failovers: (0, 0), waits: true, ..Expect::default() }).await
}
