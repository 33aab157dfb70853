//! What watching costs: 25 clusters of 4 MySQL 5.6 servers, which take the least memory, one look at each per second
//! (tier Relaxed; with Standard, two at each primary), and the share of a core and the memory that the operator takes
//! for it. Also shows that idle clusters cause no API write (safety.md I12): no object's version changes. Then asks its API and
//! its web page while it goes on watching.
//!
//! The servers run on the same processors, where elsewhere they would have their own: they get what time the operator and those who
//! ask it leave (nice 19).
//!
//! Started like the benchmark of failovers; see there.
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
    core::id::ServerAddr,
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

/// Namespace of the objects.
const NAMESPACE: &str = "baton-watch";
/// How long the operator may take until it knows all clusters.
const READY_DEADLINE: Duration = Duration::from_secs(120);
/// Rest before the measurement.
const SETTLE: Duration = Duration::from_secs(15);
/// Where the operator serves its API unless it is told otherwise.
const API_PORT: u16 = 3000;

#[derive(Debug, Parser)]
struct Cli {
    /// Clusters of a primary and three replicas.
    #[arg(long, default_value_t = 25)]
    clusters: u32,
    /// So many objects describe each cluster, each by other addresses: the operator watches as many times the servers.
    #[arg(long, default_value_t = 1)]
    copies: u32,
    /// How long to measure.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// How often each thing is asked for afterwards, within 20 s.
    #[arg(long, default_value_t = 1000)]
    times: usize,
    /// The operator.
    #[arg(long, default_value = "target/release/baton")]
    operator: PathBuf,
    /// Arguments of the operator.
    #[arg(long, default_value = "operator", value_delimiter = ' ')]
    operator_args: Vec<String>,
    /// `detection.tier`.
    #[arg(long, default_value = "Relaxed")]
    tier: String,
    /// Starts the servers and measures those only.
    #[arg(long)]
    servers_only: bool,
    /// Given by cargo.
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
    eprintln!("{count} servers run and take {} MiB", memory_kb / 1024);
    if cli.servers_only {
        return Ok(());
    }
    pids.into_iter().try_for_each(give_way)?;
    measure(&cli, &topologies).await
}

/// Gives a process the lowest priority. Each thread has its own, and hands it on to those that it begins.
fn give_way(pid: u32) -> anyhow::Result<()> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).context("a server is gone")?;
    let threads = threads.map(|thread| Ok(thread?.file_name())).collect::<std::io::Result<Vec<_>>>()?;
    let renice = Command::new("renice").args(["-n", "19", "-p"]).args(threads).stdout(Stdio::null()).status();
    // It also fails for a thread that has ended since.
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
        eprintln!("cluster {number}/{} runs", cli.clusters);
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
            // A server can be in one cluster only, which is told by its address.
            let at = |server: ServerAddr| ServerAddr::new(&format!("127.0.{copy}.1"), server.port());
            let servers = topology.addresses().into_iter().map(at).collect::<Result<Vec<_>, _>>()?;
            // Replicas connect from another address than a copy knows them by: it would find one more server, which is not there.
            let spec = json!({"detection": {"tier": cli.tier}, "discovery": {"follow": cli.copies == 1}});
            kubernetes.apply_cluster(&name, &servers, "watch", &spec).await?;
            names.push(name);
        }
    }
    let result = measure_operator(cli, &kubernetes, &names, &operator).await;
    if !operator.is_running() {
        let out = root.join("target/bench");
        std::fs::create_dir_all(&out)?;
        std::fs::copy(operator.log(), out.join("operator.log"))?;
        bail!("the operator ended; its log is {}", out.join("operator.log").display());
    }
    if let (Ok(()), Some(name), Some(topology)) = (&result, names.first(), topologies.first()) {
        ask(cli.times, name, topology).await?;
    }
    for name in &names {
        kubernetes.delete("MysqlCluster", name).await?;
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

/// What clients wait for while the operator watches.
async fn ask(times: usize, cluster: &str, topology: &Topology) -> anyhow::Result<()> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, API_PORT));
    let server = topology.servers.first().context("no servers")?.addr();
    println!("\nThe API and the page meanwhile:\n");
    answers(times, address, Who::Script, &calls(cluster, &format!("{}/{}", server.host(), server.port()))).await;
    println!();
    answers(times, address, Who::Browser, &pages(NAMESPACE, cluster)).await;
    Ok(())
}

/// Version of every cluster object.
async fn versions(kubernetes: &Kubernetes) -> anyhow::Result<BTreeMap<String, String>> {
    let objects = kubernetes.list("MysqlCluster").await?;
    let version = |object: kube::core::DynamicObject| {
        (object.metadata.name.unwrap_or_default(), object.metadata.resource_version.unwrap_or_default())
    };
    Ok(objects.into_iter().map(version).collect())
}

/// User and system time of a process in clock ticks (proc(5), fields 14 and 15 of stat).
fn cpu_ticks(pid: u32) -> anyhow::Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).context("the operator is gone")?;
    let (_, fields) = stat.rsplit_once(") ").context("stat has no command")?;
    let field = |index: usize| fields.split(' ').nth(index).and_then(|text| text.parse::<u64>().ok());
    Ok(field(11).context("no user time")? + field(12).context("no system time")?)
}

fn seconds(ticks: u64) -> anyhow::Result<f64> {
    let output = Command::new("getconf").arg("CLK_TCK").output()?;
    let per_second: f64 = String::from_utf8_lossy(&output.stdout).trim().parse()?;
    Ok(f64::from(u32::try_from(ticks)?) / per_second)
}

/// A line of /proc/PID/status in KiB.
fn status_kb(pid: u32, name: &str) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).context("the process is gone")?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    Ok(line.and_then(|line| line.split_whitespace().next()).context("no such line")?.parse()?)
}
