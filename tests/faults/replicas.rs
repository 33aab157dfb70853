//! Faults in replicas: corrupt relay logs, applier backlogs, errant transactions, purged binary logs and lost data.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::{network::Cut, series::Series, servers::Account};
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report, quarantined},
    primary::HANG_MS,
    scenario::{Scenario, scenario},
    semi_sync::make_writable,
    testbed::{SHOP, Setup, TIMEOUT, Testbed},
};

const NONE: (usize, usize) = (0, 0);

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F22",
            90,
            "one semi-sync replica has a corrupt relay log: another with the same transactions is promoted",
            corrupt,
        ),
        scenario(
            "F22-none",
            120,
            "all most advanced replicas have corrupt relay logs: refused, and the message lists the GTIDs",
            all_corrupt,
        ),
        scenario(
            "F22-accepted",
            150,
            "like F22-none, then failover.dataLoss: Accept: the intact replica is promoted, and lost GTIDs are listed",
            accepted,
        ),
        scenario("F23", 120, "every applier has a backlog of 10 s: it is applied before clients can write", backlog),
        scenario("F24", 90, "one replica is behind and stuck: the failover does not wait for it", laggard),
        scenario(
            "F25",
            90,
            "one replica executed more, the other received more: the one that received more is promoted",
            received_more,
        ),
        scenario("F26", 90, "each replica has an errant transaction: no promotion", incomparable),
        scenario("F27", 90, "one replica has an errant transaction: it is reported, and another is promoted", errant),
        scenario(
            "F27-mariadb",
            120,
            "like F27, MariaDB 10.11, and that replica has not applied its relay log: another is promoted",
            errant_mariadb,
        ),
        scenario(
            "F28",
            90,
            "a replica needs purged binary logs: the failover succeeds and lists it in lostReplicas",
            purged,
        ),
        scenario("F29", 90, "a replica's GTIDs were reset: it is not a candidate", reset),
        scenario(
            "F29-wiped",
            120,
            "a replica restarts with an empty data directory: it is reported and is not a candidate",
            wiped,
        ),
        scenario(
            "F29-wiped-dead",
            120,
            "a semi-sync replica loses its data while the primary dies: no promotion, and the primary returns",
            wiped_with_primary,
        ),
    ]
}

async fn die(bed: &mut Testbed) -> anyhow::Result<()> {
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    Ok(())
}

/// Corrupts the relay log at the position that the stopped applier would read next.
async fn break_relay_log(bed: &Testbed, index: usize) -> anyhow::Result<()> {
    let status = bed.server(index).query(&bed.setup.series.words("SHOW REPLICA STATUS")).await?;
    let file: String = status.first().and_then(|row| row.get("Relay_Log_File")).context("no relay log")?;
    let position: u64 = status.first().and_then(|row| row.get("Relay_Log_Pos")).context("no position")?;
    let broken = format!("dd if=/dev/urandom of={{data}}/{file} bs=1 seek={} count=200 conv=notrunc", position + 30);
    bed.server(index).run_beside(&["sh", "-c", &broken])?;
    Ok(())
}

async fn corrupt(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { writers: 2, replicas: 3, ..Setup::default() }).await?;
    bed.sql(1, &["STOP REPLICA SQL_THREAD"]).await?;
    bed.assert_writable().await?;
    // Cut off the writers, so that all replicas receive every transaction and have the same GTID set.
    bed.host(0).part(&[bed.outside], Cut::Inbound)?;
    sleep(Duration::from_millis(700)).await;
    break_relay_log(&bed, 1).await?;
    die(&mut bed).await?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? != 1, "the replica with the corrupt relay log was promoted");
    bed.host(0).heal()?;
    bed.bring_back(0).await?;
    bed.verify(Expect { down: vec![1], ..Expect::default() }).await
}

/// Kills the primary when two replicas have corrupt relay logs and the intact third one lacks confirmed writes. Waits
/// until the failover is refused. Returns the GTIDs that the intact replica lacks and the milliseconds until the
/// refusal.
async fn refused(name: &str) -> anyhow::Result<(Testbed, String, u128)> {
    let mut bed = Testbed::new(name, Setup { writers: 2, replicas: 3, ..Setup::default() }).await?;
    bed.sql(3, &["STOP REPLICA IO_THREAD"]).await?;
    for index in [1, 2] {
        bed.sql(index, &["STOP REPLICA SQL_THREAD"]).await?;
    }
    bed.assert_writable().await?;
    bed.host(0).part(&[bed.outside], Cut::Inbound)?;
    sleep(Duration::from_millis(700)).await;
    for index in [1, 2] {
        break_relay_log(&bed, index).await?;
    }
    die(&mut bed).await?;
    let refused = async |bed: &Testbed| Ok(bed.records().await?.last().is_some_and(|one| one["phase"] == "Refused"));
    let reported_ms = bed.until("the failover to be refused", TIMEOUT, refused).await?;
    bed.assert_no_promotion(5).await?;
    // Also subtract the executed set. The intact replica may since have fetched transactions that another replica had
    // applied before its relay log was corrupted.
    let received = "SELECT RECEIVED_TRANSACTION_SET FROM performance_schema.replication_connection_status";
    let (all, sound) = (bed.server(1).value(received).await?, bed.server(3).value(received).await?);
    let missing = format!("SELECT GTID_SUBTRACT(GTID_SUBTRACT('{all}', '{sound}'), @@gtid_executed)");
    let missing = bed.server(3).value(&missing).await?;
    ensure!(!missing.is_empty(), "the intact replica lacks no transactions");
    Ok((bed, missing, reported_ms))
}

/// After the refused failover, restarts the old primary, which has all transactions. The replicas discard their corrupt
/// relay logs and fetch the transactions again.
async fn all_corrupt(name: String) -> anyhow::Result<Report> {
    let (mut bed, missing, reported_ms) = refused(&name).await?;
    let record = bed.records().await?.pop().unwrap_or_default();
    let (message, candidates) = (record["message"].to_string(), record["candidates"].to_string());
    ensure!(message.contains(&format!(": {missing}; ")), "the message does not list {missing}: {message}");
    // A replica is rejected either during candidate selection or after it was chosen.
    let reasons = ["the applier thread stopped with error", "the applier stopped with error"];
    let broken: usize = reasons.into_iter().map(|reason| candidates.matches(reason).count()).sum();
    ensure!(broken == 2, "expected two candidates with an applier error: {candidates}");
    let (status, reason, _) = bed.condition("FailoverReady").await?;
    ensure!(status == "False", "FailoverReady is {status}: {reason}");
    bed.heal()?;
    bed.bring_back(0).await?;
    make_writable(&bed, 0).await?;
    for index in [1, 2] {
        bed.sql(index, &["STOP REPLICA", "RESET REPLICA", "START REPLICA"]).await?;
    }
    bed.sql(3, &["START REPLICA IO_THREAD"]).await?;
    let report = bed.verify(Expect { failovers: NONE, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("{reason}; refused after {reported_ms} ms: {message}")))
}

/// After the refused failover, sets `failover.dataLoss: Accept`. The transactions in the corrupt relay logs are given
/// up.
async fn accepted(name: String) -> anyhow::Result<Report> {
    let (mut bed, missing, _) = refused(&name).await?;
    let cluster = bed.kubernetes.get("MysqlCluster", SHOP).await?.context("there is no MysqlCluster")?;
    let mut spec = cluster.data["spec"].clone();
    spec["failover"]["dataLoss"] = json!("Accept");
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "metadata": { "name": SHOP }, "spec": spec });
    bed.kubernetes.apply("MysqlCluster", object).await?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? == 3, "a server with a broken relay log was promoted");
    let lost = bed.records().await?.pop().unwrap_or_default()["lost"].to_string();
    ensure!(lost.contains(&missing), "{missing} are lost, but status.lost is {lost}");
    bed.heal()?;
    bed.bring_back(0).await?;
    let old = bed.server(0).addr().clone();
    let kept = async |bed: &Testbed| Ok(quarantined(&bed.status().await?, &old));
    bed.until("the old primary to be quarantined", TIMEOUT, kept).await?;
    let report = bed.verify(Expect { down: vec![1, 2], lossy: true, waits: true, ..Expect::default() }).await?;
    ensure!(report.lost > 0, "nothing was lost");
    Ok(report.with_note(format!("status.lost is {lost}; the old primary has those transactions and is quarantined")))
}

async fn backlog(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    for index in [1, 2] {
        bed.sql(index, &["STOP REPLICA SQL_THREAD"]).await?;
    }
    sleep(Duration::from_secs(10)).await;
    die(&mut bed).await?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.verify(Expect { waits: true, ..Expect::default() }).await
}

async fn laggard(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    // Block the applier of server 3 with a lock, then stop its receiver.
    let mut session = bed.server(3).connect(Account::Baton).await?;
    session.query_drop("FLUSH TABLES WITH READ LOCK").await?;
    sleep(Duration::from_secs(1)).await;
    bed.sql(3, &["STOP REPLICA IO_THREAD"]).await?;
    bed.assert_writable().await?;
    die(&mut bed).await?;
    bed.until("a new primary", TIMEOUT, async |bed| Ok(bed.primary().await? != 0)).await?;
    bed.assert_writable().await?;
    drop(session);
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.verify(Expect { pause_ms: Some(HANG_MS), ..Expect::default() }).await
}

async fn received_more(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.sql(1, &["STOP REPLICA SQL_THREAD"]).await?;
    bed.assert_writable().await?;
    bed.sql(2, &["STOP REPLICA IO_THREAD"]).await?;
    bed.assert_writable().await?;
    die(&mut bed).await?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? == 1, "the replica that received less was promoted");
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

/// Creates an errant transaction on a replica.
pub async fn stray(bed: &Testbed, index: usize) -> anyhow::Result<()> {
    let create = format!("CREATE DATABASE stray{index}");
    bed.sql(index, &["SET GLOBAL super_read_only = OFF", &create, "SET GLOBAL super_read_only = ON"]).await
}

async fn incomparable(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    for index in [1, 2] {
        stray(&bed, index).await?;
    }
    let reported = async |bed: &Testbed| Ok(bed.condition("FailoverReady").await?.0 != "True");
    bed.until("FailoverReady to report the errant transactions", TIMEOUT, reported).await?;
    let (_, reason, message) = bed.condition("FailoverReady").await?;
    die(&mut bed).await?;
    bed.assert_no_promotion(5).await?;
    bed.bring_back(0).await?;
    bed.sql(0, &["SET GLOBAL rpl_semi_sync_source_enabled = ON", "SET GLOBAL read_only = OFF"]).await?;
    let report = bed.verify(Expect { failovers: NONE, down: vec![1, 2], waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("before: {reason}, {}", message.replace('|', "/"))))
}

async fn errant(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    stray(&bed, 1).await?;
    let reported = async |bed: &Testbed| Ok(bed.shows("ErrantTransactions").await?);
    let reported_ms = bed.until("the analysis ErrantTransactions", TIMEOUT, reported).await?;
    die(&mut bed).await?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? != 1, "the replica with an errant transaction was promoted");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { down: vec![1], ..Expect::default() }).await?;
    Ok(report.with_note(format!("ErrantTransactions after {reported_ms} ms")))
}

/// Gives a MariaDB replica an errant transaction with a higher sequence number than any on the primary. That
/// transaction is the last in its binary log, so its GTID position wrongly suggests that it has applied everything.
async fn errant_mariadb(name: String) -> anyhow::Result<Report> {
    let more = vec!["--max-connections=500", "--gtid-strict-mode=OFF"];
    let setup = Setup { series: Series::MariaDb1011, replicas: 3, more, ..Setup::default() };
    let mut bed = Testbed::new(&name, setup).await?;
    let mut lock = bed.server(1).connect(Account::Baton).await?;
    lock.query_drop("LOCK TABLES app.writes READ").await?;
    bed.assert_writable().await?;
    let mut session = bed.server(1).connect(Account::Baton).await?;
    session.query_drop("SET SESSION gtid_seq_no = 1000000000").await?;
    session.query_drop("CREATE DATABASE stray1").await?;
    let reported = async |bed: &Testbed| Ok(bed.shows("ErrantTransactions").await?);
    let reported_ms = bed.until("the analysis ErrantTransactions", TIMEOUT, reported).await?;
    die(&mut bed).await?;
    bed.until("a new primary", TIMEOUT, async |bed| Ok(bed.primary().await? != 0)).await?;
    ensure!(bed.primary().await? != 1, "the replica with an errant transaction was promoted");
    bed.assert_writable().await?;
    drop(lock);
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { down: vec![1], ..Expect::default() }).await?;
    Ok(report.with_note(format!("ErrantTransactions after {reported_ms} ms")))
}

async fn purged(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    bed.sql(3, &["STOP REPLICA IO_THREAD"]).await?;
    bed.assert_writable().await?;
    sleep(Duration::from_millis(500)).await;
    for index in [1, 2] {
        bed.sql(index, &["FLUSH BINARY LOGS", "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY"]).await?;
    }
    die(&mut bed).await?;
    let killed = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = killed.elapsed().as_millis();
    let records = bed.records().await?;
    let lost = records.last().map(|record| record["lostReplicas"].to_string()).unwrap_or_default();
    ensure!(lost.contains(bed.server(3).addr().host()), "lost replicas are {lost}: {records:?}");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { down: vec![3], ..Expect::default() }).await?;
    Ok(report.with_note(format!("listed in lostReplicas; finished after {took_ms} ms")))
}

async fn reset(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    bed.sql(1, &["STOP REPLICA", "RESET BINARY LOGS AND GTIDS"]).await?;
    sleep(Duration::from_secs(2)).await;
    die(&mut bed).await?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? != 1, "an empty server was promoted");
    bed.bring_back(0).await?;
    bed.verify(Expect { down: vec![1], ..Expect::default() }).await
}

/// Simulates a disk replacement: restarts a server on a fresh data directory, with a new UUID and no replication
/// source.
async fn wipe(bed: &mut Testbed, index: usize) -> anyhow::Result<()> {
    sleep(Duration::from_millis(500)).await;
    let template = bed.server(index).series().folder()?.join("template");
    let replace_data = format!("rm -rf {{data}} && cp -a --sparse=always {} {{data}}", template.display());
    bed.server(index).run_beside(&["sh", "-c", &replace_data])?;
    bed.server_mut(index).restart().await?;
    let has = bed.server(index).value("SELECT @@gtid_executed").await?;
    ensure!(has.is_empty(), "the wiped server still has transactions: {has}");
    Ok(())
}

/// Checks whether the cluster status reports that the server has no transactions.
async fn shown_empty(bed: &Testbed, index: usize) -> anyhow::Result<bool> {
    let (status, addr) = (bed.status().await?, bed.server(index).addr().to_string());
    let mut servers = status["servers"].as_array().into_iter().flatten();
    let empty = |server: &Value| server["problems"].to_string().contains("the server has no transactions");
    Ok(servers.any(|server| server["address"] == addr.as_str() && empty(server)))
}

async fn wiped(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    let uuid = bed.server(1).value("SELECT @@server_uuid").await?;
    bed.server_mut(1).crash()?;
    wipe(&mut bed, 1).await?;
    ensure!(bed.server(1).value("SELECT @@server_uuid").await? != uuid, "the wiped server kept its server_uuid");
    let reported = async |bed: &Testbed| shown_empty(bed, 1).await;
    let reported_ms = bed.until("the status to report the empty server", TIMEOUT, reported).await?;
    let (_, reason, message) = bed.condition("Replicating").await?;
    let addr = bed.server(1).addr().to_string();
    ensure!(reason == "NotReplicating" && message.contains(&addr), "{reason}: {message}");
    // `FailoverReady` must be True without the wiped replica, because the other servers have everything for which it
    // may have sent an ACK.
    bed.ready().await?;
    bed.assert_writable().await?;
    die(&mut bed).await?;
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.primary().await? != 1, "an empty server was promoted");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { down: vec![1], ..Expect::default() }).await?;
    Ok(report.with_note(format!("reported {reported_ms} ms after the restart")))
}

/// Wipes a semi-sync replica while the primary dies. Writes for which it sent an ACK since its last probe may have
/// existed only on these two servers, so no other replica may be promoted.
async fn wiped_with_primary(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("kill both");
    bed.server_mut(0).crash()?;
    bed.server_mut(1).crash()?;
    wipe(&mut bed, 1).await?;
    let reported = async |bed: &Testbed| shown_empty(bed, 1).await;
    let reported_ms = bed.until("the status to report the empty server", TIMEOUT, reported).await?;
    bed.assert_no_promotion(8).await?;
    let (_, reason, message) = bed.condition("FailoverReady").await?;
    ensure!(reason == "CannotFence", "{reason}: {message}");
    bed.bring_back(0).await?;
    make_writable(&bed, 0).await?;
    let report = bed.verify(Expect { failovers: NONE, down: vec![1], waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("reported {reported_ms} ms after the restart: {}", message.replace('|', "/"))))
}
