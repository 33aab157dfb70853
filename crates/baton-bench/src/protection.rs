//! Measures what the default durability gives and costs: the rows lost in many faults, the pause when the last replica
//! fails, and the throughput.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton_testing::{
    kubernetes::{Kubernetes, condition},
    statistics::Sample,
    topology::{Options, Topology},
    writers::{Config, Writers},
};
use serde_json::json;
use tokio::time::sleep;

use super::{
    NAME, Settings,
    failover::{self, DEADLINE},
    losses, manager,
    table::{Table, Values},
};

const LOSSES: &str = "losses";
const LAST_REPLICA: &str = "last-replica";
const THROUGHPUT: &str = "throughput";
pub(crate) const CASES: [&str; 3] = [LOSSES, LAST_REPLICA, THROUGHPUT];

/// Time for which the throughput is measured.
const WINDOW: Duration = Duration::from_secs(10);

pub(crate) async fn measure(settings: &Settings, kubernetes: &Kubernetes, table: &mut Table) -> anyhow::Result<()> {
    let _operator = manager::operator(&settings.operator, NAME, &[])?;
    if settings.includes(LOSSES) {
        losses::measure(settings, kubernetes, table).await?;
    }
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
pub(crate) async fn manage(kubernetes: &Kubernetes, topology: &Topology) -> anyhow::Result<String> {
    let name = failover::next_name();
    kubernetes.apply_cluster(&name, &topology.addresses(), NAME, &json!({})).await?;
    kubernetes.wait("MysqlCluster", &name, "FailoverReady", DEADLINE, |it| condition(it, "FailoverReady")).await?;
    Ok(name)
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
