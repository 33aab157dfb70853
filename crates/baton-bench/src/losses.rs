//! Counts the confirmed rows that are lost in many faults with default settings.

use std::{collections::BTreeMap, path::Path, time::Duration};

use anyhow::Context;
use baton_testing::{
    folder::Folder,
    kubernetes::Kubernetes,
    series::Series,
    topology::{Options, Place, Topology},
    trial::{Fault, Trial},
    writers::Config,
};
use futures::{StreamExt, stream};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    Settings,
    failover::DEADLINE,
    manager, protection,
    table::{Table, Values},
};

/// Number of faults that run at once. Each mostly waits.
const AT_ONCE: usize = 4;
/// Time after which a primary that was killed starts again, if it does.
const DOWNTIME: Duration = Duration::from_secs(5);

/// One fault.
#[derive(Debug, Clone, Copy)]
struct Case {
    series: Series,
    replicas: u32,
    fault: Fault,
    restarts: bool,
}

/// Returns every combination of a series, two or three servers, and a kind of fault.
fn cases() -> impl Iterator<Item = Case> + Clone {
    let kinds = [(Fault::Kill, false), (Fault::Stop, false), (Fault::Cut, false), (Fault::Kill, true)];
    let all = [Series::Mysql57, Series::Mysql80, Series::Mysql84, Series::MariaDb1011];
    let of = move |replicas, (fault, restarts)| all.map(|series| Case { series, replicas, fault, restarts });
    [2, 1].into_iter().flat_map(move |replicas| kinds.into_iter().flat_map(move |kind| of(replicas, kind)))
}

/// Runs the faults. An operator must be running.
pub(crate) async fn measure(settings: &Settings, kubernetes: &Kubernetes, table: &mut Table) -> anyhow::Result<()> {
    let runs = cases().cycle().take(settings.faults).flat_map(|case| {
        // orchestrator uses statements that MySQL 8.4 has removed.
        let peer = settings.orchestrator.as_deref().filter(|_| case.series != Series::Mysql84);
        [None].into_iter().chain(peer.map(Some)).map(move |orchestrator| (case, orchestrator))
    });
    let run = async |(case, orchestrator): (Case, Option<&Path>)| {
        let by = if orchestrator.is_some() { "orchestrator" } else { "Baton" };
        (case, by, Box::pin(case.run(kubernetes, orchestrator)).await)
    };
    let mut results = stream::iter(runs).map(run).buffer_unordered(AT_ONCE);
    let mut rows: BTreeMap<(String, &'static str), Values> = BTreeMap::new();
    while let Some((case, by, result)) = results.next().await {
        eprintln!("{case:?} with {by}: lost rows and write gap: {:.0?}", result.as_ref().map_err(ToString::to_string));
        let lost = result.as_ref().map_or(0, |(lost, _)| *lost);
        for (label, unit, count) in [
            ("injected", "faults", 1),
            ("without a result", "faults", result.is_err().into()),
            ("with a loss", "faults", (lost > 0).into()),
            ("confirmed rows lost", "rows", lost),
        ] {
            *rows.entry((format!("Faults: {label}"), unit)).or_default().entry(by).or_default() += f64::from(count);
        }
    }
    for ((label, unit), values) in rows {
        table.add(label, unit, values);
    }
    Ok(())
}

impl Case {
    /// Injects the fault. Returns the number of confirmed rows that the new primary lacks, and the write gap.
    async fn run(self, kubernetes: &Kubernetes, orchestrator: Option<&Path>) -> anyhow::Result<(u32, f64)> {
        let mut options = Options { place: Place::Network, ..Options::new(self.series, self.replicas) };
        if matches!(self.series, Series::Mysql80 | Series::Mysql84) {
            (options.boots_read_only, options.more) = (false, vec!["--persisted-globals-load=ON".to_owned()]);
        }
        if orchestrator.is_some() {
            (options.heartbeat_ms, options.net_timeout_s, options.connect_retry_s) = (Some(1000), Some(4), Some(1));
        }
        let (topology, folder) = (Topology::start(&options).await?, Folder::new()?);
        for replica in topology.servers.iter().skip(1) {
            replica.query("SET GLOBAL read_only = ON").await?;
        }
        let (_process, name) = match orchestrator {
            Some(program) => {
                (Some(manager::orchestrator(program, folder.path(), &topology.addresses(), &Value::Null).await?), None)
            }
            None => (None, Some(protection::manage(kubernetes, &topology).await?)),
        };
        let result = Box::pin(self.inject(topology)).await;
        if let Some(name) = name {
            kubernetes.remove_cluster(&name).await?;
        }
        result.map(|(lost, gap_ms, _servers)| (lost, gap_ms))
    }

    /// Afterward, an old primary that still runs is reachable again, and a client that knows only it tries one row.
    async fn inject(self, topology: Topology) -> anyhow::Result<(u32, f64, Topology)> {
        let config = Config { rate: 200, ..Config::new(topology.addresses()) };
        let mut trial = Trial::begin(topology, config).await?;
        trial.strike(self.fault)?;
        if self.restarts {
            sleep(DOWNTIME).await;
            trial.topology.servers.first_mut().context("no servers")?.restart().await?;
        }
        let (report, mut topology) = trial.finish(DEADLINE / 3).await?;
        let old = topology.servers.first_mut().context("no servers")?;
        match self.fault {
            Fault::Stop => old.thaw()?,
            Fault::Cut => old.host().context("no host")?.heal()?,
            _ => {}
        }
        let lost = u32::try_from(report.verdict.lost.len())? + u32::from(old.takes_a_row().await);
        Ok((lost, report.gap.gap_ms, topology))
    }
}
