//! A fleet of stand-ins for MySQL servers, in clusters of four, and its MysqlClusters.

use std::{path::PathBuf, time::Duration};

use anyhow::Context;
use baton_core::model::id::ServerAddr;
use baton_mysql::dialect::promotion::create_epoch_table;
use baton_testing::{
    kubernetes::{Kubernetes, condition},
    process::Process,
    series::Series,
    topology::{Options, Place, Topology, eventually},
};
use serde_json::json;

use super::{NAME, manager::log, stand_in};

/// Number of clusters per stand-in process, which keeps each below a limit of 20,000 open files.
const PER_PROCESS: u16 = 400;
/// Port of the first stand-in process.
const PORT: u16 = 15_000;
/// Timeout for all clusters to become ready.
const READY: Duration = Duration::from_secs(900);

#[derive(Debug)]
pub(crate) struct Fleet {
    clusters: u16,
    processes: Vec<(Process, PathBuf)>,
    /// The real servers whose responses the stand-ins repeat.
    _template: Topology,
}

impl Fleet {
    pub(crate) async fn start(clusters: u16) -> anyhow::Result<Self> {
        let template =
            Topology::start(&Options { place: Place::Loopbacks, ..Options::new(Series::Mysql80, 3) }).await?;
        let (primary, replicas) = template.servers.split_first().context("no servers")?;
        primary.query(&create_epoch_table().join("; ")).await?;
        for replica in replicas {
            template.caught_up(replica, primary).await?;
        }
        let (program, mut processes) = (std::env::current_exe()?, Vec::new());
        for port in PORT..PORT + clusters.div_ceil(PER_PROCESS) {
            let args = ["stand-in".to_owned(), port.to_string(), primary.addr().port().to_string()];
            let output = log(&format!("stand-in-{port}"))?;
            processes.push((Process::start(&program.to_string_lossy(), &args, &output)?, output));
        }
        Ok(Self { clusters, processes, _template: template })
    }

    fn cluster(number: u16) -> anyhow::Result<Vec<ServerAddr>> {
        let server =
            |index| ServerAddr::new(&format!("{}{index}", stand_in::network(number)), PORT + number / PER_PROCESS);
        Ok((1..=4).map(server).collect::<Result<_, _>>()?)
    }

    pub(crate) fn servers(&self) -> anyhow::Result<Vec<ServerAddr>> {
        Ok((0..self.clusters).map(Self::cluster).collect::<anyhow::Result<Vec<_>>>()?.concat())
    }

    /// Creates a MysqlCluster for each cluster. Its servers are probed once per second.
    pub(crate) async fn apply(&self, kubernetes: &Kubernetes) -> anyhow::Result<()> {
        kubernetes.apply_credentials(NAME).await?;
        // The stand-ins cannot change their settings, so Baton must leave them as they are.
        let spec = json!({"detection": {"tier": "Relaxed"}, "durability": {"mode": "AsFound"}});
        for number in 0..self.clusters {
            kubernetes.apply_cluster(&format!("fleet-{number}"), &Self::cluster(number)?, NAME, &spec).await?;
        }
        Ok(())
    }

    pub(crate) async fn wait_until_ready(&self, kubernetes: &Kubernetes) -> anyhow::Result<()> {
        let ready = async || {
            tokio::time::sleep(Duration::from_millis(u64::from(self.clusters) * 10)).await;
            let clusters = kubernetes.list("MysqlCluster").await.unwrap_or_default();
            Ok(clusters.iter().filter(|it| condition(it, "FailoverReady")).count() >= usize::from(self.clusters))
        };
        Ok(eventually("all clusters of stand-ins are FailoverReady", READY, ready).await?)
    }

    /// Returns how often the stand-ins were asked for their replication status so far.
    pub(crate) fn polls(&self) -> f64 {
        let last = |(_, output): &(Process, PathBuf)| {
            std::fs::read_to_string(output).ok()?.lines().rev().find_map(|line| line.parse::<f64>().ok())
        };
        self.processes.iter().filter_map(last).sum()
    }
}
