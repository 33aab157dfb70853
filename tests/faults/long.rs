//! Kills the primary during or just after slow DDL and large transactions.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::servers::Account;
use mysql_async::{Conn, prelude::Queryable};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::{
    invariants::{Expect, Report, quarantined},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

/// The large table has 2 to the power of this many rows, of 200 bytes each.
const DOUBLINGS: u32 = 18;
/// Bytes of the large transaction that a replica must have received before the primary is killed.
const PART: u64 = 5_000_000;
/// Packet loss on the primary's link during the large transaction, in percent. Without it, the whole transaction would
/// arrive almost instantly.
const LOSS: u32 = 10;
const DDL: &str = "ALTER TABLE app.big ADD COLUMN more INT NOT NULL DEFAULT 7, ALGORITHM=COPY";
const BIG: &str = "INSERT INTO app.big (pad) SELECT pad FROM app.big";
const COLUMNS: &str =
    "SELECT COUNT(*) FROM information_schema.columns WHERE table_schema = 'app' AND table_name = 'big'";
const ROWS: &str = "SELECT COUNT(*) FROM app.big";

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F44-ddl",
            180,
            "a slow ALTER TABLE causes no failover; the primary dies during it: no server has the change",
            altering,
        ),
        scenario(
            "F44-ddl-applied",
            180,
            "the primary dies just after a slow ALTER TABLE: the failover waits until it is applied",
            |name| applied(name, DDL, COLUMNS),
        ),
        scenario(
            "F44-big",
            180,
            "the primary dies when a replica has part of a large transaction: the failover does not wait for the rest",
            halfway,
        ),
        scenario(
            "F44-big-applied",
            180,
            "the primary dies just after a large transaction: the failover waits until it is applied",
            |name| applied(name, BIG, ROWS),
        ),
    ]
}

/// Sets up a cluster with a table that takes seconds to alter or copy, and waits until all servers have it.
async fn large(name: &str) -> anyhow::Result<Testbed> {
    let bed = Testbed::new(name, Setup { writers: 4, rate: 25, ..Setup::default() }).await?;
    let create = "CREATE TABLE app.big (id INT UNSIGNED AUTO_INCREMENT PRIMARY KEY, pad CHAR(200) NOT NULL)";
    bed.sql(0, &[create, "INSERT INTO app.big (pad) VALUES (REPEAT('x', 200))"]).await?;
    for _ in 0..DOUBLINGS {
        bed.sql(0, &[BIG]).await?;
    }
    let rows = (1_u32 << DOUBLINGS).to_string();
    for index in [1, 2] {
        let there = async |bed: &Testbed| Ok(bed.server(index).value(ROWS).await? == rows);
        bed.until("the replica to have the large table", TIMEOUT, there).await?;
    }
    bed.ready().await?;
    Ok(bed)
}

/// Starts a statement. The returned task yields whether the client saw it succeed.
fn begin(mut session: Conn, statement: &'static str) -> JoinHandle<bool> {
    tokio::spawn(async move { session.query_drop(statement).await.is_ok() })
}

async fn altering(name: String) -> anyhow::Result<Report> {
    let mut bed = large(&name).await?;
    let before = bed.server(0).value(COLUMNS).await?;
    // A reader's metadata lock lets the statement copy the table, but not finish, however fast the machine is.
    let mut reader = bed.server(0).connect(Account::Baton).await?;
    reader.query_drop("BEGIN; SELECT id FROM app.big LIMIT 1").await?;
    let confirmed = begin(bed.server(0).connect(Account::Baton).await?, DDL);
    bed.quiet(1).await?;
    bed.assert_writable().await?;
    let runs = "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'ALTER TABLE app.big%'";
    ensure!(bed.server(0).value(runs).await? == "1" && !confirmed.is_finished(), "the ALTER TABLE finished too early");
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    ensure!(!confirmed.await?, "the statement was confirmed to the client");
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    for index in 0..3 {
        let now = bed.server(index).value(COLUMNS).await?;
        ensure!(now == before, "server {index} has {now} columns, {before} before");
    }
    bed.verify(Expect::default()).await
}

/// Kills the primary after `statement` was confirmed but before the replicas have applied it. The new primary must have
/// it, however long applying takes.
async fn applied(name: String, statement: &'static str, shows: &'static str) -> anyhow::Result<Report> {
    let mut bed = large(&name).await?;
    let before = bed.server(0).value(shows).await?;
    let began = Instant::now();
    ensure!(begin(bed.server(0).connect(Account::Baton).await?, statement).await?, "the statement failed");
    let took_ms = began.elapsed().as_millis();
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    for index in [1, 2] {
        ensure!(bed.server(index).value(shows).await? == before, "server {index} has applied it already");
    }
    bed.failed_over(0, TIMEOUT).await?;
    let primary = bed.primary().await?;
    let after = bed.server(primary).value(shows).await?;
    ensure!(after != before, "the new primary lacks the confirmed statement: {after}");
    let record = bed.records().await?.pop().context("no MysqlFailover exists")?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!(
        "the statement took {took_ms} ms; chosen after {} ms, writable after {} ms",
        record["timings"]["chosen"], record["timings"]["writable"]
    )))
}

async fn halfway(name: String) -> anyhow::Result<Report> {
    let mut bed = large(&name).await?;
    let before = bed.server(0).value(ROWS).await?;
    let mut replica = bed.server(1).connect(Account::Baton).await?;
    let status = bed.setup.series.words("SHOW REPLICA STATUS");
    let mut received = async || -> anyhow::Result<u64> {
        let row: Option<mysql_async::Row> = replica.query_first(status.as_str()).await?;
        row.and_then(|row| row.get("Relay_Log_Space")).context("no relay log")
    };
    // Connect first, because lost packets can delay a handshake by many seconds.
    let writer = bed.server(0).connect(Account::Baton).await?;
    bed.host(0).lose(LOSS)?;
    let base = received().await?;
    let confirmed = begin(writer, BIG);
    let began = Instant::now();
    while received().await? < base + PART {
        ensure!(began.elapsed() < TIMEOUT, "the large transaction does not reach the replica");
        sleep(Duration::from_millis(2)).await;
    }
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    ensure!(!confirmed.await?, "the statement was confirmed to the client");
    let part = (received().await? - base) / 1_000_000;
    bed.failed_over(0, TIMEOUT).await?;
    let after = bed.server(bed.primary().await?).value(ROWS).await?;
    ensure!(
        after == before,
        "the whole transaction was replicated: the new primary has {after} rows instead of {before}"
    );
    bed.host(0).lose(0)?;
    bed.bring_back(0).await?;
    let old = bed.server(0).addr().clone();
    let kept = async |bed: &Testbed| Ok(quarantined(&bed.status().await?, &old));
    bed.until("the old primary to be quarantined", TIMEOUT, kept).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!(
        "a replica received {part} MB; the old primary has the whole transaction and is quarantined"
    )))
}
