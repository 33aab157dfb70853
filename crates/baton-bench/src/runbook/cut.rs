//! Cuts the runbook's primary off together with its clients, and counts the confirmed rows that the new primary lacks.

use std::net::Ipv4Addr;

use anyhow::{Context, ensure};
use baton_testing::{kubernetes::Kubernetes, network::Cut, servers::Server, writers::Config};
use tokio::time::sleep;

use super::{
    Cluster, SETTLE, Samples,
    platform::Platform,
    pods::{self, Hooks},
};
use crate::failover::{self, DEADLINE};

const LABEL: &str = "In pods: primary cut off with its clients, runbook";

pub(super) async fn measure(kubernetes: &Kubernetes, platform: &Platform, samples: &mut Samples) -> anyhow::Result<()> {
    let clusters = [Cluster::start(&failover::options(false), |config| Config { writers: 8, ..config }).await?];
    platform.list(&clusters).await?;
    pods::protect(kubernetes, platform, &clusters, Hooks::Runbook).await?;
    let [Cluster { name, writers, topology }] = &clusters;
    let mut hosts = topology.servers.iter().filter_map(Server::host);
    let primary = hosts.next().context("no servers")?;
    let pods = kubernetes.list("Pod").await?;
    let pods = pods.iter().filter_map(|pod| pod.data["status"]["podIP"].as_str()?.parse::<Ipv4Addr>().ok());
    let others: Vec<_> = hosts.map(|host| host.address()).chain(pods).collect();

    writers.stick(Some(0));
    primary.part(&others, Cut::Both)?;
    let cluster = kubernetes.wait("MysqlCluster", name, "replaced", DEADLINE, |it| {
        it.data["status"]["primary"].as_str().is_some_and(|addr| !addr.starts_with(&format!("{}:", primary.address())))
    });
    let new = cluster.await?.data["status"]["primary"].as_str().context("no primary")?.parse()?;
    sleep(SETTLE).await;
    primary.heal()?;
    sleep(SETTLE).await;
    writers.stick(None);
    ensure!(writers.acknowledged(200, DEADLINE).await, "writes did not continue");

    let lost = u32::try_from(writers.check_now(&new).await?.lost.len())?;
    let confirmed = u32::try_from(writers.history().counts().0)?;
    let by_job = pods::finish(kubernetes, &clusters).await?.iter().map(|it| f64::from(pods::is_by_job(it))).sum();
    platform.await_job_rows(1).await?;
    samples.add(&format!("{LABEL}; confirmed"), "rows", "Baton", confirmed.into());
    samples.add(&format!("{LABEL}; the Job executed"), "failovers", "Baton", by_job);
    ensure!(lost == 0, "{lost} confirmed rows are lost");
    samples.add(&format!("{LABEL}; lost"), "rows", "Baton", lost.into());
    Ok(())
}
