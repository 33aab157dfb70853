//! Counts the failovers that a Job completes in the overload mode of tests/faults/overload.rs: saturated cores, 1 to 3 s
//! for each write to the API server, and servers at `max_connections`.

use std::time::Duration;

use anyhow::Context;
use baton_testing::{
    kubernetes::Kubernetes, series::Series, servers::Account, statistics::Sample, topology::Options, writers::Config,
};
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    Cluster, SETTLE, api,
    platform::Platform,
    pods::{self, Hooks},
};
use crate::{
    overload::{saturate_cores, write_delay_ms},
    table::Table,
};

pub(super) const NAME: &str = "runbook-overload";
const MAX_CONNECTIONS: usize = 60;
/// Number of failovers.
const CLUSTERS: usize = 20;
/// Number of clusters that run at once.
const BATCH: usize = 4;
/// Time between two faults. A failover takes longer, so several overlap.
const INTERVAL: Duration = Duration::from_secs(4);

pub(super) async fn measure(kubernetes: &Kubernetes, platform: &Platform, table: &mut Table) -> anyhow::Result<()> {
    let (mut pauses, mut by_job) = (Vec::new(), 0.0);
    for _ in 0..CLUSTERS / BATCH {
        for (pause_ms, record) in Box::pin(fail_batch(kubernetes, platform)).await? {
            eprintln!("{NAME}: {pause_ms:.0} ms, {}", record["job"]);
            pauses.push(pause_ms);
            by_job += f64::from(pods::is_by_job(&record));
        }
    }
    table.add("Overload: failovers that the Job completed".to_owned(), "of 20", [("Baton", by_job)].into());
    let median = Sample::of(pauses).context("no failovers")?.median;
    table.add("Overload: primary killed, runbook".to_owned(), "ms", [("Baton", median)].into());
    Ok(())
}

/// Fails new clusters over, and returns the pause and the record of each.
async fn fail_batch(kubernetes: &Kubernetes, platform: &Platform) -> anyhow::Result<Vec<(f64, Value)>> {
    let more = vec![format!("--max-connections={MAX_CONNECTIONS}")];
    let options = Options { semi_sync_acks: Some(1), more, ..Options::new(Series::Mysql57, 2) };
    let (mut clusters, timeout) = (Vec::new(), Duration::from_secs(5));
    for _ in 0..BATCH {
        let config = |config| Config { writers: 1, rate: 2, connect_timeout: timeout, read_timeout: timeout, ..config };
        clusters.push(Cluster::start(&options, config).await?);
    }
    platform.list(&clusters).await?;
    pods::protect(kubernetes, platform, &clusters, Hooks::Runbook).await?;
    sleep(SETTLE).await;
    api::slow_down_writes(write_delay_ms).await?;
    let busy = saturate_cores()?;
    let pauses =
        try_join_all(clusters.iter_mut().zip(2..).map(|(cluster, turn)| fail(cluster, INTERVAL * turn))).await?;
    platform.await_job_rows(BATCH).await?;
    drop(busy);
    api::end_delays()?;
    Ok(pauses.into_iter().zip(pods::finish(kubernetes, &clusters).await?).collect())
}

/// After `delay`, uses up the servers' connections and kills the primary. Returns the milliseconds to the first write.
async fn fail(cluster: &mut Cluster, delay: Duration) -> anyhow::Result<f64> {
    sleep(delay).await;
    let mut idle = Vec::new();
    for server in &cluster.topology.servers {
        for _ in 0..MAX_CONNECTIONS {
            idle.extend(server.connect(Account::App).await);
        }
    }
    let fault_us = cluster.writers.now_us();
    cluster.kill_primary()?;
    let pause_ms = cluster.first_write_ms(fault_us).await;
    drop(idle);
    pause_ms
}
