//! The command line: what the program can be asked to do, and what its exit codes mean.

mod access;
mod export;
mod hook;
mod import;
mod job;
mod plugin;
mod replay;
mod traces;

use std::{io::Write, net::SocketAddr, path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::{
    api::crds,
    app::{self, AppError, Settings, allowed_routes::AllowedRoutes, reload::Files},
    core::{election::Timing, printable},
    http::description,
    import::orchestrator::reload,
    telemetry::{
        logging::{self, Format, Level},
        monitoring,
    },
};

/// Keeps MySQL replication clusters available from within Kubernetes.
///
/// Exit codes: 0 done or stopped in order, 1 failed, 2 wrong usage, 3 leadership lost, 143 stopped by a
/// second signal.
#[derive(Debug, Parser)]
#[command(name = "baton", version)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the operator.
    Operator(Box<Operator>),
    /// Do what a Job of the operator does.
    #[command(subcommand)]
    Job(job::Job),
    /// Do what a built-in hook does, told by its environment.
    #[command(subcommand)]
    Hook(hook::Hook),
    /// Do what `kubectl baton` does.
    Kubectl(Box<plugin::Plugin>),
    /// Print the custom resource definitions as YAML.
    Crds,
    /// Print what describes orchestrator's API to programs, as YAML (OpenAPI).
    Openapi,
    /// Print alerts as a file of rules for Prometheus.
    Alerts {
        /// What links to runbooks begin with: where you publish the folder docs/ of this version.
        #[arg(long, env = "BATON_RUNBOOKS", default_value = monitoring::RUNBOOKS)]
        runbooks: String,
    },
    /// Turn a configuration of orchestrator or MHA into manifests, with a report on what became of each setting.
    #[command(subcommand)]
    Import(import::Import),
    /// Decide anew on what an operator saw, as `kubectl baton report` recorded it; exit code 1: this program decides otherwise.
    Replay(replay::Replay),
}

/// How quickly a lost leader is replaced.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
enum LeaseTier {
    Fast,
    Standard,
    Relaxed,
}

impl LeaseTier {
    /// As the command line has it.
    fn word(self) -> &'static str {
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

/// How log lines look.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum LogFormat {
    Auto,
    Json,
    Text,
}

impl From<LogFormat> for Format {
    fn from(wish: LogFormat) -> Self {
        match wish {
            LogFormat::Auto => Self::automatic(),
            LogFormat::Json => Self::Json,
            LogFormat::Text => Self::Text,
        }
    }
}

#[derive(Debug, clap::Args)]
struct Operator {
    /// Namespaces to serve, separated by commas; all when not given.
    #[arg(long, env = "BATON_NAMESPACES", value_delimiter = ',')]
    namespace: Vec<String>,
    /// Whether it may read nodes: zone and region of servers that are pods come from them.
    #[arg(long, env = "BATON_NODES", default_value_t = true, action = clap::ArgAction::Set)]
    nodes: bool,
    /// Proxies, DNS servers and Consul agents that a namespace may use in spec.routing, separated by commas. Each entry is
    /// NAMESPACE=HOST:PORT or NAMESPACE=HOST:PORT/TARGET, for example shop=10.0.0.9:9999/shop/*. Default: no restriction.
    #[arg(long, env = "BATON_ALLOWED_ROUTES", value_name = "ENTRIES")]
    allowed_routes: Option<AllowedRoutes>,
    /// Name of the Lease that decides who acts.
    #[arg(long, env = "BATON_LEASE_NAME", default_value = "baton")]
    lease_name: String,
    /// Namespace of the Lease.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    lease_namespace: String,
    /// How quickly a lost leader is replaced: Fast within about 3 s, Standard 6 s, Relaxed 15 s.
    #[arg(long, env = "BATON_LEASE_TIER", default_value = "Fast", ignore_case = true)]
    lease_tier: LeaseTier,
    /// Where probes are served.
    #[arg(long, env = "BATON_HEALTH_ADDRESS", default_value = "[::]:8080")]
    health_address: SocketAddr,
    /// Where metrics are served.
    #[arg(long, env = "BATON_METRICS_ADDRESS", default_value = "[::]:9090")]
    metrics_address: SocketAddr,
    /// Where the log level is shown and changed (GET, PUT /log-level); keep it on the loopback address.
    #[arg(long, env = "BATON_ADMIN_ADDRESS", default_value = "127.0.0.1:8082")]
    admin_address: SocketAddr,
    #[command(flatten)]
    access: access::Access,
    /// For tests and migrations: folder with files of orchestrator's settings, of which `reload-configuration?config=FILE`
    /// gives one to all clusters. Without it none is read.
    #[arg(long, env = "BATON_ORCHESTRATOR_SETTINGS", value_name = "DIR")]
    orchestrator_settings: Option<PathBuf>,
    /// Log level, for instance info or baton=debug,warn.
    #[arg(long, env = "BATON_LOG_LEVEL", default_value = "info")]
    log_level: String,
    /// How log lines look: json, text, or auto: text on a terminal and json elsewhere.
    #[arg(long, env = "BATON_LOG_FORMAT", default_value = "auto", ignore_case = true)]
    log_format: LogFormat,
    /// Name of this pod.
    #[arg(long, env = "POD_NAME", default_value = "baton")]
    pod_name: String,
    #[command(flatten)]
    jobs: job::Pods,
    #[command(flatten)]
    traces: traces::Collector,
}

/// Reads the command line and does what it says.
#[must_use]
pub fn main() -> ExitCode {
    if plugin::is_called() {
        return plugin::run(plugin::Plugin::parse());
    }
    match Cli::parse().command {
        Command::Crds => print(crds::render()),
        Command::Openapi => print(description::render()),
        Command::Alerts { runbooks } => print(monitoring::rules(&runbooks)),
        Command::Operator(operator) => run(*operator),
        Command::Job(job) => job::run(job),
        Command::Hook(hook) => hook::run(hook),
        Command::Kubectl(plugin) => plugin::run(*plugin),
        Command::Import(import) => import::run(import),
        Command::Replay(replay) => replay::run(&replay),
    }
}

fn print(text: Result<String, impl std::fmt::Display>) -> ExitCode {
    match text
        .map_err(|error| error.to_string())
        .and_then(|text| std::io::stdout().lock().write_all(text.as_bytes()).map_err(|error| error.to_string()))
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error, 1),
    }
}

fn run(operator: Operator) -> ExitCode {
    let level = match operator.log_level.parse::<Level>() {
        Ok(level) => level,
        Err(error) => return fail(&error.to_string(), 2),
    };
    let level = match logging::start(&level, operator.log_format.into()) {
        Ok(control) => control,
        Err(error) => return fail(&error.to_string(), 1),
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
        listen: [operator.health_address, operator.metrics_address].into(),
        metrics: Some(operator.metrics_address),
        allowed_routes: operator.allowed_routes.unwrap_or_default(),
        admin: operator.admin_address,
        api,
        level,
        pod_name: operator.pod_name,
        jobs: operator.jobs.settings(operator.lease_tier),
        traces: operator.traces.settings(),
        files: operator.orchestrator_settings.map(|folder| Files { folder, reader: reload::read }),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error.to_string(), 1),
    };
    let stop = CancellationToken::new();
    let outcome = runtime.block_on(async {
        // Before anything is served: whoever sees it run may end it in order.
        let signals = Signals::new()?;
        Ok::<_, std::io::Error>(tokio::select! {
            outcome = app::run(settings, stop.clone()) => Some(outcome),
            () = signals.second(&stop) => None,
        })
    });
    runtime.shutdown_background();
    match outcome {
        Ok(Some(Ok(()))) => ExitCode::SUCCESS,
        Ok(Some(Err(error @ AppError::Lost(_)))) => fail(&error.to_string(), 3),
        Ok(Some(Err(error))) => fail(&error.to_string(), 1),
        Ok(None) => ExitCode::from(143),
        Err(error) => fail(&format!("cannot listen for signals: {error}"), 1),
    }
}

/// What asks this process to end. From its making on, no signal ends the process unasked.
struct Signals {
    term: Signal,
    int: Signal,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        Ok(Self { term: signal(SignalKind::terminate())?, int: signal(SignalKind::interrupt())? })
    }

    /// The first signal asks for an orderly stop; ends with the second.
    async fn second(mut self, stop: &CancellationToken) {
        for asked in [false, true] {
            let name = tokio::select! {
                _ = self.term.recv() => "SIGTERM",
                _ = self.int.recv() => "SIGINT",
            };
            if asked {
                return;
            }
            tracing::info!(signal = name, "{name}: stopping in order; a second signal ends at once");
            stop.cancel();
        }
    }
}

/// Prints one line.
fn say(text: &str) {
    let _unheard = writeln!(std::io::stdout(), "{}", printable::line(text));
}

/// Prints an error on one line.
fn fail(error: &str, code: u8) -> ExitCode {
    let _unheard = writeln!(std::io::stderr(), "error: {}", printable::line(error));
    ExitCode::from(code)
}
