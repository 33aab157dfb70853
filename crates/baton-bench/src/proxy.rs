//! Measures Baton's proxy: the pauses of switchovers, its throughput beside HAProxy and MySQL Router, and its memory.

mod peers;
mod switchovers;
mod throughput;

use std::path::Path;

use baton_testing::{
    kubernetes::{Kubernetes, condition},
    process::Process,
    proxy_pods::{self, ProxyPods},
    series::Series,
    topology::{Options, Place, Topology},
};
use serde_json::{Value, json};

use super::{NAME, Settings, failover::DEADLINE, manager, overload::SlowApi, table::Table};

pub(crate) const SWITCHOVERS: &str = "proxy-switchovers";
pub(crate) const OVERLOAD: &str = "proxy-overload";
pub(crate) const THROUGHPUT: &str = "proxy-throughput";
/// The arguments with which an operator runs proxies.
pub(crate) const ARGUMENTS: [&str; 2] = ["--proxy-image", "baton"];

/// A cluster with proxies.
struct Proxied {
    pods: ProxyPods,
    _operator: Process,
    topology: Topology,
}

impl Proxied {
    /// Starts servers and an operator, and waits for the proxies. `more` is merged into their settings.
    async fn start(
        (program, environment): (&Path, &[String]),
        kubernetes: &Kubernetes,
        name: &str,
        (options, more): (Options, Value),
    ) -> anyhow::Result<Self> {
        let (_operator, mut topology) =
            (manager::operator_with(environment, program, NAME, &ARGUMENTS)?, Topology::start(&options).await?);
        let (pods, mut proxy) =
            (ProxyPods::start(kubernetes, &mut topology, program, 2)?, proxy_pods::settings(kubernetes).await?);
        json_patch::merge(&mut proxy, &more);
        let spec = json!({ "routing": { "primaryService": name, "proxy": proxy } });
        kubernetes.apply_cluster(name, &topology.addresses(), NAME, &spec).await?;
        kubernetes.wait("MysqlCluster", name, "ProxyReady", DEADLINE, |it| condition(it, "ProxyReady")).await?;
        Ok(Self { pods, _operator, topology })
    }
}

fn options(replicas: u32) -> Options {
    let more = [
        "--max-connections=6000",
        "--innodb-buffer-pool-size=512M",
        "--innodb-redo-log-capacity=500M",
        "--table-open-cache=4000",
    ];
    Options { place: Place::Network, more: more.map(str::to_owned).into(), ..Options::new(Series::Mysql84, replicas) }
}

pub(crate) async fn measure(settings: &Settings, kubernetes: &Kubernetes, table: &mut Table) -> anyhow::Result<()> {
    let semi_sync = || (Options { semi_sync_acks: Some(1), ..options(2) }, json!({}));
    if settings.includes(SWITCHOVERS) {
        let proxied = Proxied::start((&settings.operator, &[]), kubernetes, SWITCHOVERS, semi_sync()).await?;
        Box::pin(switchovers::measure(settings, kubernetes, &proxied, table)).await?;
        kubernetes.remove_cluster(SWITCHOVERS).await?;
    }
    if settings.includes(OVERLOAD) {
        let api = SlowApi::start(kubernetes).await?;
        let proxied =
            Proxied::start((&settings.operator, &[api.variable()]), kubernetes, OVERLOAD, semi_sync()).await?;
        Box::pin(switchovers::measure_overload(settings, kubernetes, (&proxied, &api), table)).await?;
        kubernetes.remove_cluster(OVERLOAD).await?;
    }
    if settings.includes(THROUGHPUT) {
        let cluster = (
            Options { durable: false, ..options(0) },
            json!({ "replicas": 1, "maxConnections": 6000, "certificateSecretName": "certificate" }),
        );
        let certificate = throughput::certificate(kubernetes).await?;
        let mut proxied = Proxied::start((&settings.operator, &[]), kubernetes, THROUGHPUT, cluster).await?;
        Box::pin(throughput::measure(&mut proxied, &certificate, settings.runs, table)).await?;
        kubernetes.remove_cluster(THROUGHPUT).await?;
    }
    Ok(())
}
