//! Measures the write gap of one scenario, on new servers for each failover.

use std::{
    hash::{BuildHasher, RandomState},
    path::Path,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use anyhow::Context;
use baton_testing::{
    folder::Folder,
    kubernetes::{Kubernetes, condition},
    proxy_pods::{self, ProxyPods},
    series::Series,
    topology::{Options, Place, Topology},
    trial::{Fault, Trial},
    writers::Config,
};
use serde_json::{Value, json};

use super::{
    NAME, Settings, load,
    manager::{self, Manager},
    proxy,
    scenario::Scenario,
    service::ServiceClients,
    table::{Run, Table},
};

/// Timeout of every wait in a run.
pub(crate) const DEADLINE: Duration = Duration::from_secs(180);
/// Time for Baton to correct the replicas' settings, and for kube-proxy to become idle, in milliseconds.
const SETTLE_MS: u64 = 3000;

/// Number of clusters that were created. It gives each its own name.
static CLUSTERS: AtomicU32 = AtomicU32::new(0);

/// Runs a scenario for each program that takes part in it. The programs alternate, so that they meet the same machine.
pub(crate) async fn measure(
    settings: &Settings,
    kubernetes: &Kubernetes,
    scenario: &Scenario,
    table: &mut Table,
) -> anyhow::Result<()> {
    for manager in (0..settings.runs).flat_map(|_| settings.managers()) {
        let run = match &manager {
            Manager::Orchestrator(_) if scenario.like != Some(scenario.name) => continue,
            Manager::Baseline(_) if scenario.proxy => continue,
            Manager::Baton(program) | Manager::Baseline(program) => {
                let _operator = manager::operator(program, NAME, if scenario.proxy { &proxy::ARGUMENTS } else { &[] })?;
                Box::pin(by_baton(kubernetes, scenario, Some(settings))).await
            }
            Manager::Orchestrator(program) => Box::pin(by_orchestrator(program, scenario)).await,
        };
        let run =
            run.with_context(|| format!("{} with {}; the logs are in target/bench", scenario.name, manager.name()))?;
        eprintln!("{} with {}: {run:.0?}", scenario.name, manager.name());
        table.add_failover(scenario, &manager, run);
    }
    Ok(())
}

/// Returns the servers' options. With `heartbeat`, the replicas get the settings of orchestrator's users.
pub(crate) fn options(heartbeat: bool) -> Options {
    let mut options = Options { place: Place::Network, ..Options::new(Series::Mysql80, 2) };
    // The test fixtures shrink these. They are set to MySQL's defaults again.
    let defaults =
        ["--innodb-buffer-pool-size=128M", "--innodb-log-buffer-size=16M", "--innodb-redo-log-capacity=100M"];
    options.more = defaults.map(str::to_owned).into();
    if heartbeat {
        (options.heartbeat_ms, options.net_timeout_s, options.connect_retry_s) = (Some(1000), Some(4), Some(1));
    }
    options
}

async fn start_servers(scenario: &Scenario, heartbeat: bool) -> anyhow::Result<Topology> {
    let topology = Topology::start(&options(heartbeat)).await?;
    load::prepare(scenario.load, &topology).await?;
    Ok(topology)
}

pub(crate) fn next_name() -> String {
    format!("shop-{}", CLUSTERS.fetch_add(1, Ordering::Relaxed))
}

/// Waits for Baton, and for a random part of a second, so that a fault falls anywhere between probes.
pub(crate) async fn settle() {
    tokio::time::sleep(Duration::from_millis(SETTLE_MS + RandomState::new().hash_one(0) % 1000)).await;
}

async fn start_clients(topology: Topology) -> anyhow::Result<Trial> {
    let config = Config { writers: 4, pooled: true, ..Config::new(topology.addresses()) };
    let trial = Trial::begin(topology, config).await?;
    settle().await;
    Ok(trial)
}

async fn finish(trial: Trial) -> anyhow::Result<(Run, Topology)> {
    let (report, topology) = trial.finish(DEADLINE).await?;
    Ok((Run { direct_ms: report.gap.gap_ms, service_ms: None, lost: report.verdict.lost.len() }, topology))
}

async fn by_orchestrator(program: &Path, scenario: &Scenario) -> anyhow::Result<Run> {
    // With MySQL's default settings, orchestrator would need a minute to notice a silent primary.
    let (topology, folder) = (start_servers(scenario, true).await?, Folder::new()?);
    let _orchestrator = manager::orchestrator(program, folder.path(), &topology.addresses(), &Value::Null).await?;
    let mut trial = start_clients(topology).await?;
    let _load = load::start(scenario.load, &trial.topology).await?;
    trial.strike(scenario.fault)?;
    Ok(finish(trial).await?.0)
}

/// Lets the running operators fail a new cluster over. With `settings`, clients also write through its Service.
pub(crate) async fn by_baton(
    kubernetes: &Kubernetes,
    scenario: &Scenario,
    settings: Option<&Settings>,
) -> anyhow::Result<Run> {
    let name = next_name();
    let mut topology = start_servers(scenario, scenario.heartbeat).await?;
    let mut spec = json!({"routing": {"primaryService": name}});
    if scenario.asynchronous {
        spec["durability"] = json!({"mode": "AsFound"});
    }
    if scenario.fast {
        spec["detection"] = json!({"tier": "Fast", "replicationSettings": "Enforce"});
    }
    let mut pods = None;
    if let Some(settings) = settings.filter(|_| scenario.proxy) {
        spec["routing"]["proxy"] = proxy_pods::settings(kubernetes).await?;
        pods = Some(ProxyPods::start(kubernetes, &mut topology, &settings.operator, 2)?);
    }
    kubernetes.apply_cluster(&name, &topology.addresses(), NAME, &spec).await?;
    for kind in ["FailoverReady"].into_iter().chain(pods.as_ref().map(|_| "ProxyReady")) {
        kubernetes.wait("MysqlCluster", &name, kind, DEADLINE, |it| condition(it, kind)).await?;
    }
    let service = match settings {
        Some(settings) => {
            Some(ServiceClients::start(kubernetes, &settings.kube_proxy, &name, scenario.tuned_service).await?)
        }
        None => None,
    };
    let mut trial = start_clients(topology).await?;
    let _load = load::start(scenario.load, &trial.topology).await?;
    trial.strike(scenario.fault)?;
    if scenario.fault == Fault::Switchover {
        let request = json!({"apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": {"name": name}, "spec": {"clusterName": name}});
        kubernetes.apply("MysqlSwitchover", request).await?;
    }
    let (mut run, _servers) = finish(trial).await?;
    if let Some(service) = service {
        run.service_ms = Some(service.gap_ms().await?);
    }
    remove(kubernetes, &name).await?;
    Ok(run)
}

/// Saves the record of the failover, whose steps are its profile. Then deletes the cluster.
async fn remove(kubernetes: &Kubernetes, name: &str) -> anyhow::Result<()> {
    let record = kubernetes.failover_of(name).await?.and_then(|record| record.metadata.name).context("no record")?;
    let done = |record: &kube::core::DynamicObject| record.data["status"]["phase"] == "Succeeded";
    let record = kubernetes.wait("MysqlFailover", &record, "Succeeded", DEADLINE, done).await?;
    std::fs::write(format!("target/bench/{name}.json"), serde_json::to_vec_pretty(&record.data)?)?;
    kubernetes.remove_cluster(name).await?;
    Ok(())
}
