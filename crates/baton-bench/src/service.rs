//! Clients that connect through the primary Service. They run in their own network namespace, as a pod would, and a
//! real kube-proxy forwards their connections.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use baton_core::model::id::ServerAddr;
use baton_testing::{
    kubernetes::Kubernetes,
    network::{Host, Network},
    process::{Process, run},
    topology::eventually,
    writers::{Config, Writers},
};
use k8s_openapi::api::core::v1::{Node, Service};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::json;

use super::{NAME, failover::DEADLINE, manager::log};

/// The line with which a client reports that it is writing.
const WRITING: &str = "writing";

#[derive(Debug, clap::Args)]
pub(crate) struct ClientArgs {
    service: ServerAddr,
    connect_timeout_ms: u64,
}

/// Writes until another server confirms a commit, and prints the write gap in milliseconds.
pub(crate) async fn client(args: ClientArgs) -> anyhow::Result<()> {
    let connect_timeout = Duration::from_millis(args.connect_timeout_ms);
    let writers =
        Writers::start(Config { writers: 4, connect_timeout, run: 1, ..Config::new(vec![args.service]) }).await?;
    anyhow::ensure!(writers.acknowledged(20, DEADLINE).await, "the Service accepts no writes");
    println!("{WRITING}");
    let first = writers.history().servers.first().cloned().context("no server confirmed a write")?;
    writers.written_elsewhere(&first, 0, DEADLINE).await.context("the primary did not change")?;
    println!("{}", writers.stop().await.gaps().first().context("no gap")?.gap_ms);
    Ok(())
}

/// Running clients, with their kube-proxy.
#[derive(Debug)]
pub(crate) struct ServiceClients {
    output: PathBuf,
    _processes: [Process; 2],
    _network: (Host, Network),
}

impl ServiceClients {
    /// Starts the clients of the Service `name`, and waits until they write.
    pub(crate) async fn start(
        kubernetes: &Kubernetes,
        kube_proxy: &Path,
        name: &str,
        tuned: bool,
    ) -> anyhow::Result<Self> {
        let proxy = start_proxy(kubernetes, kube_proxy, if tuned { "1ms" } else { "1s" }).await?;
        let services = Api::<Service>::namespaced(kubernetes.client().clone(), kubernetes.namespace());
        let ip = services.get(name).await?.spec.and_then(|spec| spec.cluster_ip).context("no cluster IP")?;
        let mut network = Network::new()?;
        let host = network.add_host()?;
        let enter = format!("--net={}", host.namespace());
        run("nsenter", &[&enter, "ip", "route", "add", "default", "via", &network.outside().to_string()])?;
        let (program, output) = (std::env::current_exe()?.display().to_string(), log("service-client")?);
        let args =
            [enter, program, "client".to_owned(), format!("{ip}:3306"), if tuned { "50" } else { "500" }.to_owned()];
        let client = Process::start("nsenter", &args, &output)?;
        let clients = Self { output, _processes: [client, proxy], _network: (host, network) };
        let first = clients.line(0).await?;
        anyhow::ensure!(first == WRITING, "the clients of the Service failed: {first}");
        Ok(clients)
    }

    /// Waits for the clients' write gap, in milliseconds.
    pub(crate) async fn gap_ms(&self) -> anyhow::Result<f64> {
        let line = self.line(1).await?;
        line.trim().parse().with_context(|| format!("the clients of the Service failed: {line}"))
    }

    async fn line(&self, index: usize) -> anyhow::Result<String> {
        let read = || std::fs::read_to_string(&self.output).ok()?.lines().nth(index).map(str::to_owned);
        eventually("the clients of the Service report", DEADLINE, async || Ok(read().is_some())).await?;
        read().context("the clients' output is gone")
    }
}

async fn start_proxy(kubernetes: &Kubernetes, program: &Path, min_sync_period: &str) -> anyhow::Result<Process> {
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": NAME},
        "status": {"addresses": [{"type": "InternalIP", "address": "198.18.0.1"}]}});
    Api::<Node>::all(kubernetes.client().clone()).patch(NAME, &PatchParams::apply(NAME), &Patch::Apply(node)).await?;
    let config = json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": std::env::var("KUBECONFIG")?},
        "mode": "nftables",
        "hostnameOverride": NAME,
        "conntrack": {"maxPerCore": 0},
        "nftables": {"minSyncPeriod": min_sync_period, "masqueradeAll": true},
    });
    let (output, file) = (log("kube-proxy")?, Path::new("target/bench/kube-proxy.json"));
    std::fs::write(file, config.to_string())?;
    Ok(Process::start(&program.to_string_lossy(), &[format!("--config={}", file.display())], &output)?)
}
