//! Repeats switchovers and kills of the primary on a quiet machine and under overload, and compares the write pauses.
//!
//! Under overload, other processes saturate the cores, each write to the API server takes 1 to 3 s, and all servers are at
//! `max_connections` from before the fault until a new primary is writable. The operators have their default settings.

use std::{num::NonZero, path::Path, time::Duration};

use anyhow::{Context, bail, ensure};
use baton::testing::{
    process::Process,
    servers::{Account, FixtureError},
    statistics::Sample,
    writers::{Config, Writers, rows},
};
use mysql_async::Conn;
use serde_json::{Value, json};

use super::{
    api::slow_down_writes,
    invariants::{is_writable, quarantined},
    switchovers::ended,
    testbed::{Setup, TIMEOUT, Testbed},
};

/// Number of processes that compete for each core.
const BUSY_PER_CORE: usize = 8;
/// The servers' limit on connections, as an option and as the most that a test can open.
const MAX_CONNECTIONS: (&str, usize) = ("--max-connections=60", 60);
/// MySQL's error "Too many connections".
const TOO_MANY_CONNECTIONS: u16 = 1040;
/// Timeout of a writer. The default would make writers give up on a server that is only slow.
const WRITER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Quiet,
    Overload,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Switchover,
    Kill,
}

/// Result of one fault that the cluster has survived.
struct Round {
    pause_ms: f64,
    /// Whether the killed primary is quarantined for rows that no client saw commit. The next round needs new servers.
    quarantined: bool,
}

/// Runs `times` rounds of each wanted series, first quietly and then under overload. Panics if any round failed.
pub async fn run(wanted: impl Fn(&str) -> bool, times: usize) {
    let (mut table, mut failed) = (Vec::new(), Vec::new());
    for fault in [Fault::Switchover, Fault::Kill] {
        for load in [Load::Quiet, Load::Overload].into_iter().filter(|load| wanted(&series_name(fault, *load))) {
            let pauses = series(fault, load, times, &mut failed).await;
            let passed = pauses.len();
            let figures = Sample::of(pauses).map_or_else(
                || "| |".to_owned(),
                |Sample { median, p99, max, .. }| format!("{median:.0} | {p99:.0} | {max:.0}"),
            );
            table.push(format!("| {fault:?} | {load:?} | {passed} of {times} | {figures} |"));
        }
    }
    assert!(!table.is_empty(), "no series has that name");
    println!("\n| fault | machine | passed | write pause p50 ms | p99 ms | max ms |");
    println!("| --- | --- | --- | --- | --- | --- |\n{}", table.join("\n"));
    assert!(failed.is_empty(), "failed: {}", failed.join(", "));
}

fn series_name(fault: Fault, load: Load) -> String {
    format!("{fault:?}-{load:?}").to_lowercase()
}

/// Returns the write pauses of the rounds that passed, and adds the names of the others to `failed`.
async fn series(fault: Fault, load: Load, times: usize, failed: &mut Vec<String>) -> Vec<f64> {
    let (mut pauses, mut kept) = (Vec::new(), None);
    for number in 1..=times {
        let name = format!("{}-{number}", series_name(fault, load));
        let attempt = async {
            let mut bed = match kept.take() {
                Some(bed) => bed,
                None => start(&name, load).await?,
            };
            match round(&mut bed, &name, fault, load).await {
                Ok(round) => Ok((round, bed)),
                Err(error) => bail!("{error:#}\n{}\n{}", last_record(&bed).await, bed.logs()),
            }
        };
        match Box::pin(attempt).await {
            Ok((Round { pause_ms, quarantined }, bed)) => {
                let note = if quarantined { "; the old primary has unconfirmed client rows" } else { "" };
                println!("{name}: passed, writes paused for {pause_ms:.0} ms{note}");
                pauses.push(pause_ms);
                kept = (!quarantined).then_some(bed);
            }
            Err(error) => {
                println!("{name}: FAILED: {error:#}");
                failed.push(name);
            }
        }
    }
    pauses
}

async fn start(name: &str, load: Load) -> anyhow::Result<Testbed> {
    // Without a cooldown, the cluster is ready for the next round.
    let spec = json!({ "detection": {}, "durability": { "mode": "SemiSync" }, "failover": { "blockPeriod": "0s" } });
    let setup = Setup { spec, writers: 0, rate: 10, more: vec![MAX_CONNECTIONS.0], ..Setup::default() };
    let mut bed = Testbed::new(name, setup).await?;
    // With pooled connections, the writers can reach a new primary that accepts no more clients.
    let (connect_timeout, read_timeout) = (WRITER_TIMEOUT, WRITER_TIMEOUT);
    bed.config = Config { writers: 8, pooled: true, connect_timeout, read_timeout, ..bed.config.clone() };
    bed.writers = Some(Writers::start(bed.config.clone()).await?);
    if load == Load::Overload {
        slow_down_writes(&bed, 1000, 3000);
    }
    Ok(bed)
}

async fn round(bed: &mut Testbed, name: &str, fault: Fault, load: Load) -> anyhow::Result<Round> {
    let mut busy = saturate_cores(load)?;
    bed.assert_writable().await?;
    bed.ready().await?;
    let (old, epoch) = (bed.primary().await?, bed.status().await?["epoch"].as_i64());
    let idle = if load == Load::Overload { use_up_connections(bed).await? } else { Vec::new() };
    bed.mark_fault(name);
    match fault {
        Fault::Switchover => bed.switch_over(name, (old + 1) % bed.topology.servers.len()).await?,
        Fault::Kill => bed.server_mut(old).crash()?,
    }
    let promoted = async |bed: &Testbed| {
        let new = |record: &Value| record["epoch"].as_i64() > epoch && !record["timings"]["writable"].is_null();
        Ok(bed.records().await?.iter().any(new))
    };
    match fault {
        Fault::Switchover => ended(&bed.switchover_finished(name).await?, "Succeeded")?,
        Fault::Kill => drop(bed.until("a new primary to be writable", TIMEOUT, promoted).await?),
    }
    drop(idle);
    bed.failed_over(old, TIMEOUT).await?;
    bed.assert_writable().await?;
    if fault == Fault::Kill {
        // The fixture starts a server at a low priority, at which it would get no CPU time.
        busy.clear();
        bed.bring_back(old).await?;
        busy.extend(saturate_cores(load)?);
    }
    let round = verify(bed, (fault == Fault::Kill).then_some(old)).await;
    drop(busy);
    round
}

/// Starts processes that use all CPU time until they are dropped.
fn saturate_cores(load: Load) -> anyhow::Result<Vec<Process>> {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let count = if load == Load::Overload { cores * BUSY_PER_CORE } else { 0 };
    let spin = ["-c", "while :; do :; done"].map(str::to_owned);
    (0..count).map(|_| Ok(Process::start("sh", &spin, Path::new("/dev/null"))?)).collect()
}

/// Opens client connections to each server until it refuses one, and returns them.
async fn use_up_connections(bed: &Testbed) -> anyhow::Result<Vec<Conn>> {
    let mut idle = Vec::new();
    for server in &bed.topology.servers {
        // An earlier recovery may have raised the limit.
        server.query(&format!("SET GLOBAL max_connections = {}", MAX_CONNECTIONS.1)).await?;
        for opened in 0.. {
            ensure!(opened <= MAX_CONNECTIONS.1, "{} accepts more than max_connections", server.addr());
            match server.connect(Account::App).await {
                Ok(session) => idle.push(session),
                Err(FixtureError::Mysql { source: mysql_async::Error::Server(error), .. })
                    if error.code == TOO_MANY_CONNECTIONS =>
                {
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(idle)
}

/// Checks the state at the end of a round. Only the `killed` server may be quarantined, and only for rows of clients.
async fn verify(bed: &Testbed, killed: Option<usize>) -> anyhow::Result<Round> {
    bed.until("one writable server that all others follow", TIMEOUT, async |bed| converged(bed, killed).await).await?;
    let (status, primary) = (bed.status().await?, bed.server(bed.primary().await?).addr());
    let writers = bed.writers.as_ref().context("there are no writers")?;
    let (verdict, history) = (writers.check_now(primary).await?, writers.history());
    ensure!(verdict.lost.is_empty(), "confirmed writes were LOST: {:?}", verdict.lost);
    ensure!(verdict.unexpected.is_empty(), "rejected rows exist on the primary: {:?}", verdict.unexpected);
    let changes = u64::try_from(history.gaps().len())?;
    ensure!(Some(changes) <= status["epoch"].as_u64(), "two servers confirmed writes in turns: {:?}", history.gaps());
    ensure!(bed.pods.iter().all(|pod| pod.starts() == 1), "an operator has restarted");
    let apart = killed.map(|index| bed.server(index).addr()).filter(|addr| quarantined(&status, addr));
    if let Some(addr) = apart {
        // A fenced server refuses the writers' account.
        let account = Account::Baton.name().to_owned();
        let config = Config { user: account.clone(), password: account, ..bed.config.clone() };
        let own = rows(&config, addr, history.run).await?;
        let common = rows(&config, primary, history.run).await?;
        ensure!(!own.is_subset(&common), "{addr} is quarantined without a client's row: {}", status["quarantined"]);
    }
    let pause_ms = history.longest_pause_ms(bed.since.0).context("no write was confirmed after the fault")?;
    Ok(Round { pause_ms, quarantined: apart.is_some() })
}

/// Returns true if only the primary is writable and routed, and the others replicate from it. Otherwise fails with the
/// reason. The `killed` server may be quarantined instead.
async fn converged(bed: &Testbed, killed: Option<usize>) -> anyhow::Result<bool> {
    let (status, primary) = (bed.status().await?, bed.primary().await?);
    let host = bed.server(primary).addr().host();
    ensure!(bed.routed().await? == [host], "the Service does not point to the primary");
    let follows = format!(
        "SELECT COUNT(*) FROM performance_schema.replication_connection_configuration \
         JOIN performance_schema.replication_connection_status AS receiver USING (CHANNEL_NAME) \
         JOIN performance_schema.replication_applier_status AS applier USING (CHANNEL_NAME) \
         WHERE HOST = '{host}' AND receiver.SERVICE_STATE = 'ON' AND applier.SERVICE_STATE = 'ON'"
    );
    for (index, server) in bed.topology.servers.iter().enumerate() {
        let (addr, writable) = (server.addr(), is_writable(server).await?);
        ensure!(writable == (index == primary), "{addr} is writable: {writable}, and the primary is {host}");
        if quarantined(&status, addr) {
            ensure!(Some(index) == killed, "{addr} is quarantined: {}", status["quarantined"]);
        } else if index != primary {
            ensure!(server.value(&follows).await? == "1", "{addr} does not replicate from {host}");
        }
    }
    Ok(true)
}

/// Formats the newest MysqlFailover with its steps, for a failure message.
async fn last_record(bed: &Testbed) -> String {
    let Some(record) = bed.records().await.unwrap_or_default().pop() else { return "no MysqlFailover".to_owned() };
    let steps = record["steps"].as_array().into_iter().flatten().map(|step| format!("\n  {step}"));
    format!("epoch {}: {} {}{}", record["epoch"], record["phase"], record["message"], steps.collect::<String>())
}
