//! Starts Baton or orchestrator.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicU16, Ordering},
    time::Duration,
};

use anyhow::Context;
use baton_core::model::id::ServerAddr;
use baton_testing::{
    process::{Process, run},
    topology::{eventually, free_port},
};
use serde_json::{Value, json};

/// Timeout for orchestrator to discover all servers.
const DISCOVERY: Duration = Duration::from_secs(240);
/// orchestrator starts no recovery during its first three poll intervals.
const GRACE: Duration = Duration::from_secs(4);

/// Number of operators that were started. It gives each its own name and ports.
static STARTED: AtomicU16 = AtomicU16::new(0);

/// A program that monitors MySQL and fails it over.
#[derive(Debug, Clone)]
pub(crate) enum Manager {
    Baton(PathBuf),
    /// An earlier build of Baton.
    Baseline(PathBuf),
    Orchestrator(PathBuf),
}

impl Manager {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Baton(_) => "Baton",
            Self::Baseline(_) => "baseline",
            Self::Orchestrator(_) => "orchestrator",
        }
    }
}

/// Starts an operator for one namespace. It logs to `target/bench`.
pub(crate) fn operator(program: &Path, namespace: &str, args: &[&str]) -> anyhow::Result<Process> {
    operator_with(&[], program, namespace, args)
}

/// Like [`operator`], with further environment variables.
pub(crate) fn operator_with(
    environment: &[String],
    program: &Path,
    namespace: &str,
    args: &[&str],
) -> anyhow::Result<Process> {
    let number = STARTED.fetch_add(1, Ordering::Relaxed);
    let port = 10_000 + 4 * number;
    let mut words = vec![format!("POD_NAMESPACE={namespace}"), format!("POD_NAME=operator-{number}")];
    let listeners = ["HEALTH", "METRICS", "ADMIN", "API"].into_iter().zip(port..);
    words.extend(listeners.map(|(name, port)| format!("BATON_{name}_ADDRESS=127.0.0.1:{port}")));
    words.extend_from_slice(environment);
    words.push(program.display().to_string());
    words.extend(["operator", "--namespace", namespace].iter().chain(args).map(|word| (*word).to_owned()));
    Ok(Process::start("env", &words, &log(&format!("operator-{number}"))?)?)
}

/// Returns the path of an empty log file.
pub(crate) fn log(name: &str) -> anyhow::Result<PathBuf> {
    let path = Path::new("target/bench").join(format!("{name}.log"));
    std::fs::create_dir_all("target/bench")?;
    std::fs::write(&path, "")?;
    Ok(path)
}

/// Starts orchestrator with a poll interval of one second and the settings in `more`, and waits until it knows all `servers`.
pub(crate) async fn orchestrator(
    program: &Path,
    folder: &Path,
    servers: &[ServerAddr],
    more: &Value,
) -> anyhow::Result<Process> {
    let port = free_port()?;
    let address = format!("127.0.0.1:{}", port.port());
    let mut config = json!({
        "ListenAddress": address,
        "BackendDB": "sqlite",
        "SQLite3DataFile": "file::memory:?mode=memory&cache=shared",
        "MySQLTopologyUser": "baton",
        "MySQLTopologyPassword": "baton",
        "MySQLTopologyUseMixedTLS": false,
        "MySQLConnectTimeoutSeconds": 1,
        "InstancePollSeconds": 1,
        "DiscoverySeeds": servers.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "DiscoverByShowSlaveHosts": true,
        "HostnameResolveMethod": "none",
        "MySQLHostnameResolveMethod": "@@report_host",
        "RecoverMasterClusterFilters": ["*"],
        "DelayMasterPromotionIfSQLThreadNotUpToDate": true,
    });
    for (name, value) in more.as_object().into_iter().flatten() {
        config[name] = value.clone();
    }
    let file = folder.join("orchestrator.json");
    std::fs::write(&file, config.to_string())?;
    let args = ["--config".to_owned(), file.display().to_string(), "http".to_owned()];
    let process = Process::start(&program.to_string_lossy(), &args, &log(&format!("orchestrator-{}", port.port()))?)?;
    let discovered = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(discovered(&address).is_ok_and(|count| count >= servers.len()))
    };
    eventually("orchestrator has discovered all servers", DISCOVERY, discovered).await?;
    tokio::time::sleep(GRACE).await;
    Ok(process)
}

fn discovered(address: &str) -> anyhow::Result<usize> {
    let text = run("curl", &["-sf", "--max-time", "60", &format!("http://{address}/api/clusters-info")])?;
    let clusters: Vec<Value> = serde_json::from_str(&text)?;
    let count = |cluster: &Value| usize::try_from(cluster["CountInstances"].as_u64()?).ok();
    clusters.iter().map(count).sum::<Option<_>>().context("a cluster has no CountInstances")
}
