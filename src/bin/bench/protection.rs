//! Measures what the default durability gives and costs: the rows lost in many faults, the pause when the last replica
//! fails, and the throughput.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::{
    folder::Folder,
    kubernetes::{Kubernetes, condition},
    series::Series,
    statistics::Sample,
    topology::{Options, Place, Topology},
    trial::{Fault, Trial},
    writers::{Config, Writers},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    NAME, Settings,
    failover::{self, DEADLINE},
    manager::{self, Manager},
    table::{Table, Values},
};

const LOSSES: &str = "losses";
const LAST_REPLICA: &str = "last-replica";
const THROUGHPUT: &str = "throughput";
pub(crate) const CASES: [&str; 3] = [LOSSES, LAST_REPLICA, THROUGHPUT];

/// Time for which the throughput is measured.
const WINDOW: Duration = Duration::from_secs(10);

pub(crate) async fn measure(settings: &Settings, kubernetes: &Kubernetes, table: &mut Table) -> anyhow::Result<()> {
    if settings.includes(LOSSES) {
        let mut lost = Values::new();
        for (number, manager) in
            (0..settings.faults).flat_map(|it| settings.managers().into_iter().map(move |by| (it, by)))
        {
            let rows = Box::pin(rows_lost(kubernetes, &manager, number)).await;
            let rows = rows.with_context(|| format!("fault {number} with {}", manager.name()))?;
            *lost.entry(manager.name()).or_default() += f64::from(rows);
        }
        table.add(format!("Confirmed rows lost in {} faults", settings.faults), "rows", lost);
    }
    let _operator = manager::operator(&settings.operator, NAME, &[])?;
    for (hangs, what) in [(false, "killed"), (true, "frozen")].into_iter().filter(|_| settings.includes(LAST_REPLICA)) {
        let mut pauses = Vec::new();
        for _ in 0..settings.runs {
            pauses.push(Box::pin(pause_ms(kubernetes, hangs)).await?);
        }
        table.add(format!("Last replica {what}"), "ms", median(pauses)?);
    }
    if settings.includes(THROUGHPUT) {
        let mut rates =
            ["by default", "with semi-sync set up by hand", "asynchronous"].map(|label| (label, Vec::new()));
        for _ in 0..settings.runs {
            for ((_, rates), (managed, acks)) in rates.iter_mut().zip([(true, None), (false, Some(1)), (false, None)]) {
                rates.push(Box::pin(commit_rate(kubernetes, managed, acks)).await?);
            }
        }
        for (label, rates) in rates {
            table.add(format!("16 writers, {label}"), "commits/s", median(rates)?);
        }
    }
    Ok(())
}

fn median(values: Vec<f64>) -> anyhow::Result<Values> {
    Ok([("Baton", Sample::of(values).context("--runs must be at least 1")?.median)].into())
}

/// Applies a manifest that names only servers and credentials, and waits until the cluster can fail over.
async fn manage(kubernetes: &Kubernetes, topology: &Topology) -> anyhow::Result<String> {
    let name = failover::next_name();
    kubernetes.apply_cluster(&name, &topology.addresses(), NAME, &json!({})).await?;
    kubernetes.wait("MysqlCluster", &name, "FailoverReady", DEADLINE, |it| condition(it, "FailoverReady")).await?;
    Ok(name)
}

/// Injects one fault, and returns the number of confirmed rows that the new primary lacks. Each 32 consecutive numbers
/// have every combination of a series, two or three servers, and a kind of fault.
async fn rows_lost(kubernetes: &Kubernetes, manager: &Manager, number: usize) -> anyhow::Result<u32> {
    let all = [Series::Mysql57, Series::Mysql80, Series::Mysql84, Series::MariaDb1011];
    let kinds = [(Fault::Kill, false), (Fault::Stop, false), (Fault::Cut, false), (Fault::Kill, true)];
    let series = all.into_iter().cycle().nth(number).context("no series")?;
    let (fault, restarts) = kinds.into_iter().cycle().nth(number + number / 4).context("no fault")?;
    let replicas = if (number + number / 16).is_multiple_of(2) { 2 } else { 1 };
    let mut options = Options { place: Place::Network, ..Options::new(series, replicas) };
    if matches!(series, Series::Mysql80 | Series::Mysql84) {
        (options.boots_read_only, options.more) = (false, vec!["--persisted-globals-load=ON".to_owned()]);
    }
    if matches!(manager, Manager::Orchestrator(_)) {
        (options.heartbeat_ms, options.net_timeout_s, options.connect_retry_s) = (Some(1000), Some(4), Some(1));
    }
    let (topology, folder) = (Topology::start(&options).await?, Folder::new()?);
    for replica in topology.servers.iter().skip(1) {
        replica.query("SET GLOBAL read_only = ON").await?;
    }
    let (_process, name) = match manager {
        Manager::Orchestrator(program) => {
            (manager::orchestrator(program, folder.path(), &topology.addresses(), &Value::Null).await?, None)
        }
        Manager::Baton(program) | Manager::Baseline(program) => {
            (manager::operator(program, NAME, &[])?, Some(manage(kubernetes, &topology).await?))
        }
    };
    let config = Config { writers: 8, rate: 0, ..Config::new(topology.addresses()) };
    let mut trial = Trial::begin(topology, config).await?;
    trial.strike(fault)?;
    if let Some(old) = trial.topology.servers.first_mut().filter(|_| restarts) {
        sleep(Duration::from_secs(5)).await;
        old.restart().await?;
    }
    let (report, _servers) = trial.finish(DEADLINE).await?;
    let lost = u32::try_from(report.verdict.lost.len())?;
    eprintln!("{fault} of {} with {replicas} replicas and {}: {lost} rows lost", series.name(), manager.name());
    if let Some(name) = name {
        kubernetes.remove_cluster(&name).await?;
    }
    Ok(lost)
}

/// Returns the longest pause of the writers after the only replica is killed or frozen.
async fn pause_ms(kubernetes: &Kubernetes, hangs: bool) -> anyhow::Result<f64> {
    let mut topology = Topology::start(&Options { replicas: 1, ..failover::options(false) }).await?;
    let name = manage(kubernetes, &topology).await?;
    let config = Config { writers: 4, read_timeout: DEADLINE, ..Config::new(topology.addresses()) };
    let writers = Writers::start(config).await?;
    failover::settle().await;
    let (since_us, replica) = (writers.mark("replica"), topology.servers.last_mut().context("no replica")?);
    if hangs { replica.freeze() } else { replica.crash() }?;
    ensure!(writers.acknowledged(100, DEADLINE).await, "writes did not continue");
    kubernetes.remove_cluster(&name).await?;
    writers.stop().await.longest_pause_ms(since_us).context("no write was confirmed")
}

async fn commit_rate(kubernetes: &Kubernetes, managed: bool, semi_sync_acks: Option<u32>) -> anyhow::Result<f64> {
    let topology = Topology::start(&Options { semi_sync_acks, ..failover::options(false) }).await?;
    let name = if managed { Some(manage(kubernetes, &topology).await?) } else { None };
    let writers = Writers::start(Config { writers: 16, rate: 0, ..Config::new(topology.addresses()) }).await?;
    failover::settle().await;
    let before = writers.history().counts().0;
    sleep(WINDOW).await;
    let commits = u32::try_from(writers.stop().await.counts().0 - before)?;
    if let Some(name) = name {
        kubernetes.remove_cluster(&name).await?;
    }
    Ok(f64::from(commits) / WINDOW.as_secs_f64())
}
