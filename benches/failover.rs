//! Measures the write downtime that clients see when a primary fails or is switched over. Uses real MySQL servers, a
//! real API server and the operator binary. Prints one table row per case for docs/performance.md and saves every run
//! as JSON.
//!
//! The benchmark uses the cluster in `KUBECONFIG` and the network namespace in which it is started. Run
//! `dev/kubernetes/up.sh --control-plane`, then
//! `dev/kubernetes/enter.sh cargo bench --features testing --bench failover -- --server 9.7`.
//! Use an optimized build, because unoptimized writers would take CPU time from the servers.
#![allow(clippy::print_stdout, clippy::print_stderr)]

#[path = "failover/rollback.rs"]
mod rollback;
#[path = "failover/table.rs"]
mod table;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use baton::testing::{
    folder::Folder,
    hook_jobs::HookJobs,
    kubernetes::{Kubernetes, Operator, condition},
    process::Signal,
    series::Series,
    topology::{Options, Place, Topology},
    trial::{Fault, Trial},
    writers::Config,
};
use clap::{Parser, ValueEnum};
use kube::core::DynamicObject;
use serde_json::{Value, json};

use table::{Case, Run, print_table, summarize};

/// Namespace of the benchmark's Kubernetes objects.
const NAMESPACE: &str = "baton-bench";
/// Timeout for a new MysqlCluster to become `FailoverReady`.
const READY_DEADLINE: Duration = Duration::from_secs(60);
/// Maximum write downtime. A run that exceeds it counts as failed.
const WRITABLE_DEADLINE: Duration = Duration::from_secs(60);
/// Time that a standby operator is given to start and learn the current state.
const WARM: Duration = Duration::from_secs(3);
/// Write downtime after which the benchmark prints the cluster's conditions and analyses.
const LATE: Duration = Duration::from_secs(10);
/// Timeout for the failover to complete once clients can write again.
const COMPLETE_DEADLINE: Duration = Duration::from_secs(60);
/// Name of the file from which the operators read failpoints.
const FAILPOINTS: &str = "strikes";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Tier {
    Fast,
    Standard,
    Relaxed,
}

#[derive(Debug, Parser)]
struct Cli {
    /// Server series: 5.6, 5.7, 8.0, 8.4 or 9.7.
    #[arg(long, default_value = "9.7")]
    server: Series,
    /// Comma-separated faults to apply to the primary: kill, stop, cut, switchover or rollback (a switchover whose
    /// target dies).
    #[arg(long, value_delimiter = ',', default_value = "kill")]
    case: Vec<Fault>,
    /// Detection tier of the cluster.
    #[arg(long, value_enum, default_value = "fast")]
    tier: Tier,
    /// Let the operator set the heartbeat period and timeouts on the replicas.
    #[arg(long)]
    enforce: bool,
    /// Use lossless semi-sync replication with one required ACK (not available on 5.6).
    #[arg(long)]
    semi_sync: bool,
    /// Kill the leader together with the primary, so that a standby operator takes over.
    #[arg(long)]
    with_leader: bool,
    /// Restart the killed primary after the failover and measure how long it takes to become a replica.
    #[arg(long)]
    rejoin: bool,
    /// Configure a hook for each event and measure how soon its Job is created.
    #[arg(long)]
    hooks: bool,
    /// Route clients through a Service and measure how soon its EndpointSlice points to the new primary.
    #[arg(long)]
    service: bool,
    /// Number of runs per case.
    #[arg(long, default_value_t = 20)]
    runs: u32,
    /// Number of concurrent writers.
    #[arg(long, default_value_t = 8)]
    writers: u32,
    /// Rows per second for each writer; 0 means unlimited.
    #[arg(long, default_value_t = 50)]
    rate: u32,
    /// Path of the operator binary.
    #[arg(long, default_value = "target/release/baton")]
    operator: PathBuf,
    /// Space-separated arguments for the operator.
    #[arg(long, default_value = "operator", value_delimiter = ' ')]
    operator_args: Vec<String>,
    /// Passed by `cargo bench` and ignored.
    #[arg(long, hide = true)]
    bench: bool,
}

/// The leader and, with `--with-leader`, the standby operator that replaces it.
#[derive(Debug)]
struct Operators {
    program: PathBuf,
    args: Vec<String>,
    folder: PathBuf,
    started: u16,
    leader: Operator,
    standby: Option<Operator>,
}

impl Operators {
    fn start(program: PathBuf, cli: &Cli, folder: &Path) -> anyhow::Result<Self> {
        let folder = folder.to_owned();
        let leader = operator(&program, &cli.operator_args, &folder, 0)?;
        Ok(Self { program, args: cli.operator_args.clone(), folder, started: 1, leader, standby: None })
    }

    /// Starts a standby operator and gives it time to warm up.
    async fn stand_by(&mut self) -> anyhow::Result<()> {
        self.standby = Some(operator(&self.program, &self.args, &self.folder, self.started)?);
        self.started += 1;
        tokio::time::sleep(WARM).await;
        Ok(())
    }

    /// Kills the leader and treats the standby operator as the new leader.
    fn lose_leader(&mut self) -> anyhow::Result<()> {
        let next = self.standby.take().context("no standby operator is running")?;
        let mut dead = std::mem::replace(&mut self.leader, next);
        dead.signal(Signal::Kill)?;
        Ok(())
    }
}

/// Starts an operator whose ports do not collide with those of other operators.
fn operator(program: &Path, args: &[String], folder: &Path, number: u16) -> anyhow::Result<Operator> {
    let port = 20_000 + 3 * number;
    let environment = [
        format!("POD_NAMESPACE={NAMESPACE}"),
        format!("POD_NAME=operator-{number}"),
        format!("BATON_HEALTH_ADDRESS=127.0.0.1:{port}"),
        format!("BATON_METRICS_ADDRESS=127.0.0.1:{}", port + 1),
        format!("BATON_ADMIN_ADDRESS=127.0.0.1:{}", port + 2),
        "BATON_API_ADDRESS=127.0.0.1:0".to_owned(),
        format!("BATON_STRIKE={}", folder.join(FAILPOINTS).display()),
    ];
    let log = folder.join(format!("operator-{number}.log"));
    Ok(Operator::start_on(None, program, args, &environment, &log)?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let cli = Cli::parse();
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let program = root.join(&cli.operator);
    if !program.exists() {
        bail!("no operator at {}; hint: cargo build --release", program.display());
    }
    let kubernetes = Kubernetes::prepare(&root.join("crds"), NAMESPACE)
        .await
        .context("hint: dev/kubernetes/up.sh --control-plane, then dev/kubernetes/enter.sh cargo bench ...")?;
    kubernetes.clear("MysqlCluster").await?;
    kubernetes.apply_credentials("bench").await?;
    let folder = Folder::new()?;
    let out = root.join("target/bench");
    std::fs::create_dir_all(&out)?;
    let mut operators = Operators::start(program, &cli, folder.path())?;
    let mut cases = Vec::new();
    for fault in &cli.case {
        let case = run_case(&cli, &kubernetes, &mut operators, *fault).await;
        std::fs::copy(operators.leader.log(), out.join("operator.log"))?;
        let case = case.with_context(|| format!("the operator's log is {}", out.join("operator.log").display()))?;
        if !operators.leader.is_running() {
            bail!("the operator exited; its log is {}", out.join("operator.log").display());
        }
        std::fs::write(out.join(format!("failover-{}.json", case.name)), serde_json::to_vec_pretty(&case)?)?;
        cases.push(case);
    }
    print_table(&cases);
    Ok(())
}

async fn run_case(cli: &Cli, kubernetes: &Kubernetes, operators: &mut Operators, fault: Fault) -> anyhow::Result<Case> {
    let mut name = format!("{}-{fault}-{:?}", cli.server.name(), cli.tier).to_lowercase();
    let more = [(cli.enforce, "-enforced"), (cli.semi_sync, "-semi-sync"), (cli.with_leader, "-leader")];
    let more = more.into_iter().chain([(cli.hooks, "-hooks")]).filter(|(on, _)| *on);
    more.for_each(|(_, word)| name.push_str(word));
    let (mut runs, mut failed, started) = (Vec::new(), Vec::new(), Instant::now());
    for number in 1..=cli.runs {
        if cli.with_leader {
            operators.stand_by().await?;
        }
        match run_once(cli, kubernetes, operators, fault, &format!("run-{fault}-{number}")).await {
            Ok(run) => {
                let (gap, lost) = (run.report.gap.gap_ms, run.report.verdict.lost.len());
                let rejoined = run.rejoined_ms.map_or(String::new(), |ms| format!(", replica after {ms:.0} ms"));
                eprintln!(
                    "{name} {number}/{}: gap {gap:.0} ms, lost {lost}{rejoined}, {} {}",
                    cli.runs, run.phase, run.timings
                );
                runs.push(run);
            }
            Err(error) => {
                eprintln!("{name} {number}/{}: {error:#}", cli.runs);
                failed.push(format!("{error:#}"));
            }
        }
    }
    eprintln!("{name}: {:.1} s per run", started.elapsed().as_secs_f64() / f64::from(cli.runs));
    summarize(name, runs, failed)
}

async fn run_once(
    cli: &Cli,
    kubernetes: &Kubernetes,
    operators: &mut Operators,
    fault: Fault,
    name: &str,
) -> anyhow::Result<Run> {
    let topology = Topology::start(&options(cli)).await?;
    let result = fail_over(cli, kubernetes, operators, fault, name, topology).await;
    // Delete the MysqlCluster first, so that the operator is not kept busy with servers that no longer exist.
    kubernetes.delete("MysqlCluster", name).await?;
    kubernetes.delete("MysqlSwitchover", name).await?;
    if let Ok(Some(record)) = kubernetes.failover_of(name).await {
        kubernetes.delete("MysqlFailover", record.metadata.name.as_deref().unwrap_or_default()).await?;
    }
    result.map(|(run, topology)| {
        drop(topology);
        run
    })
}

async fn fail_over(
    cli: &Cli,
    kubernetes: &Kubernetes,
    operators: &mut Operators,
    fault: Fault,
    name: &str,
    topology: Topology,
) -> anyhow::Result<(Run, Topology)> {
    let jobs = cli.hooks.then(|| HookJobs::watch(kubernetes));
    let mut trial = begin(cli, kubernetes, name, topology).await?;
    if cli.with_leader {
        operators.lose_leader()?;
    }
    trial.strike(fault)?;
    if matches!(fault, Fault::Switchover | Fault::Rollback) {
        switch_over(kubernetes, operators, fault, name, &mut trial).await?;
    }
    let state = async {
        tokio::time::sleep(LATE).await;
        let state = kubernetes.state_of(name).await;
        eprintln!("{name}: clients still cannot write after {} s; {state}", LATE.as_secs());
        std::future::pending::<std::convert::Infallible>().await
    };
    let (report, mut topology) = tokio::select! {
        finished = trial.finish(WRITABLE_DEADLINE) => finished?,
        never = state => match never {},
    };
    let record = kubernetes.failover_of(name).await?.context("clients can write, but no MysqlFailover exists")?;
    let done = |object: &_| ["Succeeded", "Failed", "Refused"].contains(&text(object, "/status/phase").as_str());
    let record_name = record.metadata.name.clone().unwrap_or_default();
    let record = kubernetes.wait("MysqlFailover", &record_name, "complete", COMPLETE_DEADLINE, done).await?;
    let of_record = |path: &str| record.data.pointer(path).cloned().unwrap_or_default();
    let (timings, steps) = (of_record("/status/timings"), of_record("/status/steps"));
    let rejoined_ms = if cli.rejoin { rejoin(kubernetes, name, &mut topology).await? } else { None };
    let back = || rollback::took_ms(&steps, &report.gap.from).context("the old primary was not made writable again");
    let rolled_back_ms = (fault == Fault::Rollback).then(back).transpose()?;
    let hook_jobs_ms = match jobs {
        Some(jobs) => jobs.wait_ms(&record_name, &of_record("/status")).await,
        None => Vec::new(),
    };
    let phase = text(&record, "/status/phase");
    Ok((Run { report, rejoined_ms, rolled_back_ms, timings, steps, phase, hook_jobs_ms }, topology))
}

/// Creates the MysqlCluster, waits for `FailoverReady` and starts the writers.
async fn begin(cli: &Cli, kubernetes: &Kubernetes, name: &str, topology: Topology) -> anyhow::Result<Trial> {
    let enforce = if cli.enforce { "Enforce" } else { "Report" };
    let hooks = if cli.hooks { HookJobs::hooks() } else { json!([]) };
    let detection = json!({"tier": format!("{:?}", cli.tier), "replicationSettings": enforce});
    let routing = if cli.service { json!({"primaryService": name}) } else { json!({}) };
    let spec = json!({"durability": {"mode": "AsFound"}, "detection": detection, "hooks": hooks, "routing": routing});
    kubernetes.apply_cluster(name, &topology.addresses(), "bench", &spec).await?;
    let ready = |object: &_| condition(object, "FailoverReady");
    kubernetes.wait("MysqlCluster", name, "FailoverReady", READY_DEADLINE, ready).await?;
    let config = Config { writers: cli.writers, rate: cli.rate, pooled: true, ..Config::new(topology.addresses()) };
    let trial = Trial::begin(topology, config).await?;
    kubernetes.wait("MysqlCluster", name, "FailoverReady under load", READY_DEADLINE, ready).await?;
    Ok(trial)
}

/// Requests a switchover. In the rollback case, also kills the target while the switchover is running.
async fn switch_over(
    kubernetes: &Kubernetes,
    operators: &mut Operators,
    fault: Fault,
    name: &str,
    trial: &mut Trial,
) -> anyhow::Result<()> {
    let next = trial.topology.servers.get_mut(1).filter(|_| fault == Fault::Rollback);
    let mut spec = json!({"clusterName": name});
    if let Some(next) = &next {
        spec["to"] = json!(next.addr().to_string());
        std::fs::write(operators.folder.join(FAILPOINTS), rollback::FAILPOINT)?;
    }
    let object = json!({"apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
        "metadata": {"name": name}, "spec": spec});
    kubernetes.apply("MysqlSwitchover", object).await?;
    match next {
        Some(next) => rollback::kill(next, &mut operators.leader).await,
        None => Ok(()),
    }
}

/// Restarts the old primary and returns the milliseconds until it replicates. Returns `None` if it has errant
/// transactions and is quarantined.
async fn rejoin(kubernetes: &Kubernetes, name: &str, topology: &mut Topology) -> anyhow::Result<Option<f64>> {
    let old = topology.servers.first_mut().context("no servers")?;
    let addr = old.addr().to_string();
    old.restart().await?;
    let returned = Instant::now();
    let of = |object: &DynamicObject, list: &str, key: &str, value: &str| {
        let servers = object.data.pointer(list).and_then(Value::as_array).cloned().unwrap_or_default();
        servers.iter().any(|server| server["address"] == *addr && (key.is_empty() || server[key] == *value))
    };
    let quarantined = |object: &DynamicObject| of(object, "/status/quarantined", "", "");
    let settled = |object: &DynamicObject| {
        quarantined(object) || of(object, "/status/servers", "role", "Replica") && condition(object, "Replicating")
    };
    let object = kubernetes.wait("MysqlCluster", name, "old primary settled", COMPLETE_DEADLINE, settled).await?;
    Ok((!quarantined(&object)).then(|| returned.elapsed().as_secs_f64() * 1000.0))
}

fn text(object: &kube::core::DynamicObject, pointer: &str) -> String {
    object.data.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Returns the options for a primary with three replicas. MySQL 5.6 gets the timeouts with which orchestrator was
/// measured. Other series keep their defaults.
fn options(cli: &Cli) -> Options {
    let mut options = Options { place: Place::Network, ..Options::new(cli.server, 3) };
    options.semi_sync_acks = cli.semi_sync.then_some(1);
    if cli.server == Series::Mysql56 {
        options.net_timeout_s = Some(4);
        options.heartbeat_ms = Some(1000);
    }
    options
}
