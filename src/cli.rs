//! The `baton` command line: subcommands, the operator's flags, signal handling and exit codes.

mod access;
mod export;
mod hook;
mod import;
mod instance;
mod instance_pods;
mod job;
mod proxy;
mod replay;
mod repository;
mod runtime;
mod traces;

use std::{
    io::Write,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    process::ExitCode,
};

use baton_convert::orchestrator::reload;
use baton_plugin::{cli as plugin, cli::fail};
use clap::{Parser, Subcommand};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    runtime::Builder,
    signal::unix::{Signal, SignalKind, signal},
};
use tokio_util::sync::CancellationToken;

use self::runtime::{block_on_with, exit_code, start_logging};
use crate::{
    controllers::shared::allowed_routes::AllowedRoutes,
    core::{election::Timing, report::printable, shards::SHARDS_MAX},
    http::{backend::reload::Files, openapi},
    operator::{self, AppError, Settings, Sharding},
    telemetry::{logging::Format, monitoring},
    v1alpha1::crds,
};

/// Kubernetes operator for automatic failover of MySQL replication clusters.
///
/// Exit codes: 0 success or graceful shutdown, 1 failure, 2 usage error, 3 leadership lost and unable to continue as a
/// standby, 143 terminated by a second signal.
#[derive(Debug, Parser)]
#[command(name = "baton", version = baton_plugin::cli::VERSION)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the operator.
    Operator(Box<Operator>),
    /// Run a failover, an export or the archiver. Used by the pods that the operator creates.
    #[command(subcommand)]
    Job(job::Job),
    /// Run, check or back up a MySQL server. Used by the pods of spec.instances and by backup Jobs.
    #[command(subcommand)]
    Instance(instance::Instance),
    /// Run the MySQL proxy. Used by the pods of spec.routing.proxy.
    Proxy(proxy::Proxy),
    /// Run a built-in hook, configured by environment variables. Used by hook Jobs.
    #[command(subcommand)]
    Hook(hook::Hook),
    /// Run a `kubectl baton` command without installing the plugin.
    Kubectl(Box<plugin::Plugin>),
    /// Read a backup repository, with or without its cluster.
    #[command(subcommand)]
    Repository(repository::Command),
    /// Print the custom resource definitions as YAML.
    Crds,
    /// Print the OpenAPI description of the orchestrator-compatible API as YAML.
    Openapi,
    /// Print Baton's alerts as a Prometheus rule file.
    Alerts {
        /// Base URL of the runbook links in the generated alerts. Set it to the location where you publish this
        /// version's docs/ directory.
        #[arg(long, env = "BATON_RUNBOOKS", default_value = monitoring::RUNBOOKS)]
        runbooks: String,
        /// Print only the essential alerts, for the states in which writes stop or data is at risk.
        #[arg(long)]
        essential: bool,
    },
    /// Convert an orchestrator or MHA configuration to Baton manifests, and report how each setting was handled.
    #[command(subcommand)]
    Import(import::Import),
    /// Replay a recording from `kubectl baton report`, and compare this version's decision with the recorded one.
    ///
    /// Exit codes: 0 same decision, 1 different decision, 2 the recording cannot be read.
    Replay(replay::Replay),
}

/// Preset for the lease duration, which determines how quickly a failed leader or failover Job is replaced.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
enum LeaseTier {
    Fast,
    Standard,
    Relaxed,
}

impl LeaseTier {
    /// Returns the value as written on the command line.
    fn name(self) -> &'static str {
        match self {
            Self::Fast => "Fast",
            Self::Standard => "Standard",
            Self::Relaxed => "Relaxed",
        }
    }

    fn timing(self) -> Timing {
        match self {
            Self::Fast => Timing::FAST,
            Self::Standard => Timing::MEDIUM,
            Self::Relaxed => Timing::SLOW,
        }
    }
}

/// Log output format.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum LogFormat {
    Auto,
    Json,
    Text,
}

impl From<LogFormat> for Format {
    fn from(format: LogFormat) -> Self {
        match format {
            LogFormat::Auto => Self::automatic(),
            LogFormat::Json => Self::Json,
            LogFormat::Text => Self::Text,
        }
    }
}

#[derive(Debug, clap::Args)]
struct Operator {
    /// Comma-separated namespaces to watch. Default: all namespaces.
    #[arg(long, env = "BATON_NAMESPACES", value_delimiter = ',')]
    namespace: Vec<String>,
    /// Whether to read Node objects, whose labels provide the zone and region of MySQL pods.
    #[arg(long, env = "BATON_NODES", default_value_t = true, action = clap::ArgAction::Set)]
    nodes: bool,
    /// Proxies, DNS servers and Consul agents that a namespace may use in spec.routing, separated by commas. Each entry is
    /// NAMESPACE=HOST:PORT or NAMESPACE=HOST:PORT/TARGET, for example shop=10.0.0.9:9999/shop/*, or NAMESPACE=* for any.
    /// Default: no restriction.
    #[arg(long, env = "BATON_ALLOWED_ROUTES", value_name = "ENTRIES")]
    allowed_routes: Option<AllowedRoutes>,
    /// Name of the Lease for leader election.
    #[arg(long, env = "BATON_LEASE_NAME", default_value = "baton")]
    lease_name: String,
    /// Namespace of the Lease for leader election.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    lease_namespace: String,
    /// Lease duration, which determines how quickly a failed leader is replaced: Fast about 3s, Standard 6s, Relaxed
    /// 15s. The duration grows while the API server is slow.
    #[arg(long, env = "BATON_LEASE_TIER", default_value = "Fast", ignore_case = true)]
    lease_tier: LeaseTier,
    /// Number of shards into which the clusters are divided, from 1 to 256. The operator replicas then share the shards.
    /// Default: one replica leads all clusters.
    #[arg(long, env = "BATON_SHARDS", requires = "pod_ip", value_parser = clap::value_parser!(u16).range(1..=i64::from(SHARDS_MAX)))]
    shards: Option<u16>,
    /// IP address at which the other operator replicas reach this one. Required with --shards.
    #[arg(long, env = "POD_IP")]
    pod_ip: Option<IpAddr>,
    /// Listen address for the health endpoints (/healthz, /readyz), and for queries from kubectl baton and load
    /// balancers.
    #[arg(long, env = "BATON_HEALTH_ADDRESS", default_value = "[::]:8080")]
    health_address: SocketAddr,
    /// Listen address for Prometheus metrics (/metrics).
    #[arg(long, env = "BATON_METRICS_ADDRESS", default_value = "[::]:9090")]
    metrics_address: SocketAddr,
    /// Listen address for reading and changing the log level (GET and PUT /log-level). It has no authentication, so
    /// keep it on a loopback address. The Host header must be localhost or a loopback address.
    #[arg(long, env = "BATON_ADMIN_ADDRESS", default_value = "127.0.0.1:8082")]
    admin_address: SocketAddr,
    #[command(flatten)]
    access: access::Access,
    /// Directory of orchestrator configuration files, for tests and migrations. The API call
    /// `reload-configuration?config=FILE` applies one of them to all clusters. If unset, no file is read.
    #[arg(long, env = "BATON_ORCHESTRATOR_SETTINGS", value_name = "DIR")]
    orchestrator_settings: Option<PathBuf>,
    /// Log level or filter, for example info or baton=debug,warn.
    #[arg(long, env = "BATON_LOG_LEVEL", default_value = "info")]
    log_level: String,
    /// Log format. auto selects text on a terminal and json otherwise.
    #[arg(long, env = "BATON_LOG_FORMAT", default_value = "auto", ignore_case = true)]
    log_format: LogFormat,
    /// Name of this pod, used in its leader election identity.
    #[arg(long, env = "POD_NAME", default_value = "baton")]
    pod_name: String,
    #[command(flatten)]
    jobs: job::Pods,
    #[command(flatten)]
    instances: instance_pods::InstancePods,
    /// Whether to reconcile MysqlUser and MysqlDatabase objects.
    #[arg(long, env = "BATON_USERS", default_value_t = false, action = clap::ArgAction::Set)]
    users: bool,
    #[command(flatten)]
    traces: traces::Collector,
}

/// Parses the command line and runs the command. Runs the kubectl plugin if the program is invoked as `kubectl-baton`.
pub fn main() -> ExitCode {
    if plugin::is_called() {
        return plugin::main();
    }
    match Cli::parse().command {
        Command::Crds => print(crds::render()),
        Command::Openapi => print(openapi::render()),
        Command::Alerts { runbooks, essential: true } => print(monitoring::essential_rules(&runbooks)),
        Command::Alerts { runbooks, essential: false } => print(monitoring::rules(&runbooks)),
        Command::Operator(operator) => run(*operator),
        Command::Job(job) => job::run(job),
        Command::Instance(command) => exit_code(instance::run(command)),
        Command::Proxy(settings) => exit_code(proxy::run(settings)),
        Command::Hook(hook) => hook::run(hook),
        Command::Kubectl(plugin) => plugin::run(*plugin),
        Command::Import(import) => import::run(import),
        Command::Repository(command) => repository::run(command),
        Command::Replay(replay) => replay::run(&replay),
    }
}

fn print(text: Result<String, impl std::fmt::Display>) -> ExitCode {
    match text {
        Ok(text) => exit_code(std::io::stdout().lock().write_all(text.as_bytes())),
        Err(error) => fail(&error.to_string(), 1),
    }
}

fn run(operator: Operator) -> ExitCode {
    let level = match start_logging(&operator.log_level, operator.log_format.into()) {
        Ok(control) => control,
        Err(error) => return fail(&error.to_string(), 2),
    };
    let api = match operator.access.settings() {
        Ok(api) => api,
        Err(error) => return fail(&error, 2),
    };
    let settings = Settings {
        namespaces: operator.namespace.into_iter().filter(|name| !name.is_empty()).collect(),
        nodes: operator.nodes,
        lease_name: operator.lease_name,
        lease_namespace: operator.lease_namespace,
        timing: operator.lease_tier.timing(),
        sharding: (operator.shards.zip(operator.pod_ip))
            .map(|(shards, ip)| Sharding { shards, address: (ip, operator.health_address.port()).into() }),
        listen: [operator.health_address, operator.metrics_address].into(),
        metrics: Some(operator.metrics_address),
        allowed_routes: operator.allowed_routes.unwrap_or_default(),
        admin: operator.admin_address,
        api,
        level,
        pod_name: operator.pod_name,
        jobs: operator.jobs.settings(operator.lease_tier),
        instances: operator.instances.for_instances(),
        backups: operator.instances.for_backups(),
        proxies: operator.instances.for_proxies(),
        users: operator.users,
        traces: operator.traces.settings(),
        files: operator.orchestrator_settings.map(|folder| Files { folder, reader: reload::read }),
    };
    raise_open_files_limit();
    let outcome = block_on_with(Builder::new_multi_thread().worker_threads(2), async {
        // Install the signal handlers before serving anything, so that a process that appears to be running always
        // shuts down gracefully on SIGTERM.
        let signals = Signals::new().map_err(|error| format!("failed to install the signal handlers: {error}"))?;
        let stop = CancellationToken::new();
        Ok::<_, String>(tokio::select! {
            outcome = operator::run(settings, stop.clone()) => Some(outcome),
            () = signals.second(&stop) => None,
        })
    });
    match outcome.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(Some(Err(error @ AppError::Lost(_)))) => fail(&error.to_string(), 3),
        Ok(Some(outcome)) => exit_code(outcome),
        Ok(None) => ExitCode::from(143),
        Err(error) => fail(&error, 1),
    }
}

/// Raises the soft limit of open files to the hard limit. The usual soft limit of 1,024 is enough for only 250 servers.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, limit = limit.current, "failed to raise the limit of open files");
    }
}

/// Handlers for SIGTERM and SIGINT. Once they are installed, these signals no longer terminate the process by default.
struct Signals {
    term: Signal,
    int: Signal,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        Ok(Self { term: signal(SignalKind::terminate())?, int: signal(SignalKind::interrupt())? })
    }

    /// Cancels `stop` on the first signal, which starts a graceful shutdown. Returns on the second signal.
    async fn second(mut self, stop: &CancellationToken) {
        for stopping in [false, true] {
            let name = tokio::select! {
                _ = self.term.recv() => "SIGTERM",
                _ = self.int.recv() => "SIGINT",
            };
            if stopping {
                return;
            }
            tracing::info!(signal = name, "shutting down gracefully; a second signal exits immediately");
            stop.cancel();
        }
    }
}

/// Prints one line on standard output, with control characters escaped.
fn print_line(text: &str) {
    let _ignored = writeln!(std::io::stdout(), "{}", printable::line(text));
}
