//! Measures the CPU and memory that the operator needs to monitor idle clusters. The default is 25 clusters of 4 MySQL
//! 5.6 servers, because that series needs the least memory. Each server is probed once per second (tier Relaxed; tier
//! Standard probes each primary twice per second). The benchmark also counts the MysqlClusters whose `resourceVersion`
//! changes, to show that idle clusters cause no API server writes (safety.md I12). It then measures the HTTP API and
//! the web page while probing continues.
//!
//! In production the servers would have their own CPUs. Here they run at nice 19, so they get only the CPU time that
//! the operator and its HTTP clients leave unused.
//!
//! Start it in the same way as `benches/failover.rs`.
#![allow(clippy::print_stdout, clippy::print_stderr)]

#[path = "http/client.rs"]
mod client;

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use baton::{
    core::model::id::ServerAddr,
    testing::{
        folder::Folder,
        kubernetes::{Kubernetes, Operator, condition},
        series::Series,
        topology::{Options, Topology},
    },
};
use clap::Parser;
use serde_json::json;
use tokio::time::sleep;

use client::{Who, answers, calls, pages};

/// Namespace of the benchmark's Kubernetes objects.
const NAMESPACE: &str = "baton-watch";
/// Timeout for each cluster to become `Ready`.
const READY_DEADLINE: Duration = Duration::from_secs(120);
/// Time to let the operator settle before the measurement.
const SETTLE: Duration = Duration::from_secs(15);
/// Default port of the operator's HTTP API.
const API_PORT: u16 = 3000;

#[derive(Debug, Parser)]
struct Cli {
    /// Number of clusters, each with a primary and three replicas.
    #[arg(long, default_value_t = 25)]
    clusters: u32,
    /// Number of MysqlClusters per real cluster. Each copy uses different addresses, which multiplies the number of
    /// monitored servers.
    #[arg(long, default_value_t = 1)]
    copies: u32,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Number of HTTP requests per path after the measurement, limited to 20 s per path.
    #[arg(long, default_value_t = 1000)]
    times: usize,
    /// Path of the operator binary.
    #[arg(long, default_value = "target/release/baton")]
    operator: PathBuf,
    /// Space-separated arguments for the operator.
    #[arg(long, default_value = "operator", value_delimiter = ' ')]
    operator_args: Vec<String>,
    /// Value of `detection.tier`.
    #[arg(long, default_value = "Relaxed")]
    tier: String,
    /// Only start the servers and report their memory use.
    #[arg(long)]
    servers_only: bool,
    /// Passed by `cargo bench` and ignored.
    #[arg(long, hide = true)]
    bench: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let cli = Cli::parse();
    let topologies = start_servers(&cli).await?;
    let servers = topologies.iter().flat_map(|topology| &topology.servers);
    let pids: Vec<_> = servers.filter_map(|server| server.pid()).collect();
    let memory_kb: u64 = pids.iter().map(|pid| status_kb(*pid, "VmRSS")).sum::<anyhow::Result<u64>>()?;
    let count = topologies.iter().map(|topology| topology.servers.len()).sum::<usize>();
    eprintln!("{count} servers are running and use {} MiB", memory_kb / 1024);
    if cli.servers_only {
        return Ok(());
    }
    pids.into_iter().try_for_each(give_way)?;
    measure(&cli, &topologies).await
}

/// Gives every thread of a process the lowest priority. The nice value is per thread, and new threads inherit it.
fn give_way(pid: u32) -> anyhow::Result<()> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).context("a server has exited")?;
    let threads = threads.map(|thread| Ok(thread?.file_name())).collect::<std::io::Result<Vec<_>>>()?;
    let renice = Command::new("renice").args(["-n", "19", "-p"]).args(threads).stdout(Stdio::null()).status();
    // Ignore the exit status: `renice` also fails if one of the threads has exited in the meantime.
    renice.context("renice is missing")?;
    Ok(())
}

async fn start_servers(cli: &Cli) -> anyhow::Result<Vec<Topology>> {
    let more = ["--innodb-buffer-pool-size=5M", "--innodb-read-io-threads=1"];
    let more = more.into_iter().chain(["--innodb-write-io-threads=1", "--innodb-use-native-aio=OFF"]);
    let connections = format!("--max-connections={}", 10 + 10 * cli.copies);
    let more = more.map(str::to_owned).chain([connections, "--bind-address=0.0.0.0".to_owned()]).collect::<Vec<_>>();
    let mut topologies = Vec::new();
    for number in 1..=cli.clusters {
        let options = Options { durable: false, more: more.clone(), ..Options::new(Series::Mysql56, 3) };
        topologies.push(Topology::start(&options).await?);
        eprintln!("cluster {number}/{} is running", cli.clusters);
    }
    Ok(topologies)
}

async fn measure(cli: &Cli, topologies: &[Topology]) -> anyhow::Result<()> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let program = root.join(&cli.operator);
    let kubernetes = Kubernetes::prepare(&root.join("crds"), NAMESPACE)
        .await
        .context("hint: dev/kubernetes/up.sh --control-plane, then dev/kubernetes/enter.sh cargo bench ...")?;
    kubernetes.clear("MysqlCluster").await?;
    kubernetes.apply_credentials("watch").await?;
    let folder = Folder::new()?;
    let mut operator = Operator::start(&program, &cli.operator_args, NAMESPACE, &folder.path().join("operator.log"))?;
    let mut names = Vec::new();
    for copy in 0..cli.copies {
        for (topology, number) in topologies.iter().zip(1..) {
            let name = format!("watched-{copy}-{number}");
            // A server can belong to only one cluster and is identified by its address, so each copy uses a different
            // loopback address.
            let at = |server: ServerAddr| ServerAddr::new(&format!("127.0.{copy}.1"), server.port());
            let servers = topology.addresses().into_iter().map(at).collect::<Result<Vec<_>, _>>()?;
            // Disable discovery for copies. Replicas connect from an address that a copy does not list, so discovery
            // would add a server that does not exist.
            let spec = json!({"durability": {"mode": "AsFound"}, "detection": {"tier": cli.tier}, "discovery": {"follow": cli.copies == 1}});
            kubernetes.apply_cluster(&name, &servers, "watch", &spec).await?;
            names.push(name);
        }
    }
    let result = measure_operator(cli, &kubernetes, &names, &operator).await;
    if !operator.is_running() {
        let out = root.join("target/bench");
        std::fs::create_dir_all(&out)?;
        std::fs::copy(operator.log(), out.join("operator.log"))?;
        bail!("the operator exited; its log is {}", out.join("operator.log").display());
    }
    if let (Ok(()), Some(name), Some(topology)) = (&result, names.first(), topologies.first()) {
        ask(cli.times, name, topology).await?;
    }
    for name in &names {
        kubernetes.remove_cluster(name).await?;
    }
    result
}

async fn measure_operator(
    cli: &Cli,
    kubernetes: &Kubernetes,
    names: &[String],
    operator: &Operator,
) -> anyhow::Result<()> {
    for name in names {
        let ready = |object: &_| condition(object, "Ready");
        kubernetes.wait("MysqlCluster", name, "Ready", READY_DEADLINE, ready).await?;
    }
    sleep(SETTLE).await;
    let (before, started, ticks) = (versions(kubernetes).await?, Instant::now(), cpu_ticks(operator.pid())?);
    sleep(Duration::from_secs(cli.seconds)).await;
    let spent_s = seconds(cpu_ticks(operator.pid())?.saturating_sub(ticks))?;
    let share = spent_s / started.elapsed().as_secs_f64() * 100.0;
    let after = versions(kubernetes).await?;
    let written = after.iter().filter(|(name, version)| before.get(*name) != Some(*version)).count();
    let (memory, peak) = (status_kb(operator.pid(), "VmRSS")?, status_kb(operator.pid(), "VmHWM")?);
    println!("| servers | clusters | share of a core | memory now (peak) MiB | objects written in {} s |", cli.seconds);
    println!("| --- | --- | --- | --- | --- |");
    let servers = names.len() * 4;
    let memory = format!("{} ({})", memory / 1024, peak / 1024);
    println!("| {servers} | {} | {share:.1} % | {memory} | {written} |", names.len());
    Ok(())
}

/// Measures the response times of the API and the web page while the operator is probing.
async fn ask(times: usize, cluster: &str, topology: &Topology) -> anyhow::Result<()> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, API_PORT));
    let server = topology.servers.first().context("no servers")?.addr();
    println!("\nThe API and the web page while probing:\n");
    answers(times, address, Who::Script, &calls(cluster, &format!("{}/{}", server.host(), server.port()))).await;
    println!();
    answers(times, address, Who::Browser, &pages(NAMESPACE, cluster)).await;
    Ok(())
}

/// Returns the `resourceVersion` of every MysqlCluster by name.
async fn versions(kubernetes: &Kubernetes) -> anyhow::Result<BTreeMap<String, String>> {
    let objects = kubernetes.list("MysqlCluster").await?;
    let version = |object: kube::core::DynamicObject| {
        (object.metadata.name.unwrap_or_default(), object.metadata.resource_version.unwrap_or_default())
    };
    Ok(objects.into_iter().map(version).collect())
}

/// Returns the user and system time of a process in clock ticks (fields 14 and 15 of `stat` in proc(5)).
fn cpu_ticks(pid: u32) -> anyhow::Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).context("the operator has exited")?;
    let (_, fields) = stat.rsplit_once(") ").context("stat has no command")?;
    let field = |index: usize| fields.split(' ').nth(index).and_then(|text| text.parse::<u64>().ok());
    Ok(field(11).context("no user time")? + field(12).context("no system time")?)
}

fn seconds(ticks: u64) -> anyhow::Result<f64> {
    let output = Command::new("getconf").arg("CLK_TCK").output()?;
    let per_second: f64 = String::from_utf8_lossy(&output.stdout).trim().parse()?;
    Ok(f64::from(u32::try_from(ticks)?) / per_second)
}

/// Returns a value from `/proc/PID/status` in KiB.
fn status_kb(pid: u32, name: &str) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).context("the process has exited")?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    Ok(line.and_then(|line| line.split_whitespace().next()).context("no such line")?.parse()?)
}
