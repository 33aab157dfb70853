//! Measures a fleet of stand-ins on four operator replicas, and the failover of a real cluster among them.

use std::{path::Path, time::Duration};

use baton_testing::{kubernetes::Kubernetes, process::Process, statistics::Sample};
use futures::future::try_join_all;

use super::{
    Settings, failover,
    fleet::Fleet,
    manager,
    monitoring::{MEASURED, SETTLE},
    scenario::KILL,
    table::{Table, Values},
    usage::{self, Usage},
};

/// Name of the case and of its namespace.
pub(crate) const NAME: &str = "shards";
/// Time for the replicas to balance their shards.
const BALANCE: Duration = Duration::from_secs(15);

/// Starts operator replicas that share the clusters.
fn start(program: &Path, replicas: usize) -> anyhow::Result<Vec<Process>> {
    let args = ["--shards", "16", "--pod-ip", "127.0.0.1", "--lease-tier", "Relaxed"];
    (0..replicas).map(|_| manager::operator(program, NAME, &args)).collect()
}

/// Returns the highest CPU time and the highest memory of the replicas.
async fn busiest(replicas: &[Process]) -> anyhow::Result<Usage> {
    tokio::time::sleep(BALANCE + SETTLE).await;
    let all = try_join_all(replicas.iter().map(|replica| usage::measure(replica.pid(), MEASURED))).await?;
    Ok(usage::highest(&all))
}

pub(crate) async fn measure(settings: &Settings, table: &mut Table) -> anyhow::Result<()> {
    let fleet = Fleet::start(settings.servers / 4).await?;
    let kubernetes = Kubernetes::prepare(Path::new("crds"), NAME).await?;
    fleet.apply(&kubernetes).await?;
    let replicas = start(&settings.operator, 4)?;
    fleet.wait_until_ready(&kubernetes).await?;
    let (used, label) = (busiest(&replicas).await?, format!("{} servers on 4 replicas", settings.servers));
    let own = |value| Values::from([("Baton", value)]);
    table.add(format!("{label}, share of a core of the busiest"), "%", own(used.cpu));
    table.add(format!("{label}, its resident memory"), "MiB", own(used.memory_kib / 1024.0));
    let mut gaps = Vec::new();
    for _ in 0..settings.runs {
        let run = Box::pin(failover::by_baton(&kubernetes, &KILL, None)).await?;
        eprintln!("{NAME}: {run:.0?}");
        gaps.push(run.direct_ms);
    }
    if let Some(sample) = Sample::of(gaps) {
        table.add(format!("{label}, primary of a real cluster killed"), "ms", own(sample.median));
    }
    Ok(())
}
