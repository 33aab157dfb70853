//! `baton-writers`: a test client that writes rows continuously and records the outcome of every commit.
//!
//! `run` writes for a fixed time and saves the history to a file. `check` compares that file with the rows on a server.
//! `serve` writes until it is stopped and serves the history over HTTP; the demo runs it as a pod.
#![allow(clippy::print_stdout)]

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, bail};
use axum::{
    Json, Router,
    extract::State,
    http::StatusCode,
    routing::{get, post},
};
use baton_core::model::id::ServerAddr;
use baton_testing::{
    history::{History, Summary, Verdict},
    writers::{Config, Writers, check},
};
use clap::{Args, Parser, Subcommand};
use serde::Serialize;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

/// Maximum duration of `run`, in seconds.
const SECONDS_MAX: u64 = 3600;

#[derive(Parser)]
#[command(name = "baton-writers", about = "Write rows to MySQL and record the outcome of every commit", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write rows for a fixed time, and save the outcome of every commit to a file.
    Run {
        #[command(flatten)]
        target: Target,
        /// Duration of the run, in seconds.
        #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
        seconds: u64,
        /// Stop early as soon as this file exists.
        #[arg(long)]
        until_file: Option<PathBuf>,
        /// Path of the JSON history file to write.
        #[arg(long)]
        out: PathBuf,
    },
    /// Compare a history with the rows on the first server in --addresses. Fails if a confirmed commit is missing.
    Check {
        #[command(flatten)]
        target: Target,
        /// History file written by `run`.
        #[arg(long)]
        history: PathBuf,
    },
    /// Write rows until stopped, and serve `/history`, `/history/full`, `/mark`, `/check` and `/healthz` over HTTP.
    Serve {
        #[command(flatten)]
        target: Target,
        /// Listen address of the HTTP server.
        #[arg(long, default_value = "0.0.0.0:8080")]
        listen: SocketAddr,
    },
}

#[derive(Args)]
struct Target {
    /// Comma-separated servers to try in order, as host:port, or the address of one Service.
    #[arg(long, required = true, value_delimiter = ',')]
    addresses: Vec<ServerAddr>,
    /// Number of concurrent writers.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=256))]
    writers: u32,
    /// Rows per second for each writer. 0 means unlimited.
    #[arg(long, default_value_t = 50)]
    rate: u32,
    /// MySQL user name.
    #[arg(long, default_value = "app", env = "BATON_WRITERS_USER")]
    user: String,
    /// MySQL password. Prefer the environment variable to this flag.
    #[arg(long, default_value = "app", env = "BATON_WRITERS_PASSWORD", hide_env_values = true)]
    password: String,
    /// Database to write to.
    #[arg(long, default_value = "app")]
    database: String,
    /// Time after which an insert counts as failed, in milliseconds.
    #[arg(long, default_value_t = 500)]
    timeout_ms: u64,
}

impl Target {
    fn config(self) -> anyhow::Result<Config> {
        if !self.database.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            bail!("--database may contain only letters, digits and underscores");
        }
        let Self { addresses, writers, rate, user, password, database, timeout_ms } = self;
        let read_timeout = Duration::from_millis(timeout_ms);
        Ok(Config { writers, rate, user, password, database, read_timeout, ..Config::new(addresses) })
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Cli::parse().command {
        Command::Run { target, seconds, until_file, out } => {
            run(target.config()?, Duration::from_secs(seconds), until_file, out).await
        }
        Command::Check { target, history } => check_file(&target.config()?, &history).await,
        Command::Serve { target, listen } => serve(target.config()?, listen).await,
    }
}

async fn run(config: Config, bound: Duration, until_file: Option<PathBuf>, out: PathBuf) -> anyhow::Result<()> {
    let writers = Writers::start(config).await?;
    let deadline = Instant::now() + bound;
    while Instant::now() < deadline && !until_file.as_ref().is_some_and(|path| path.exists()) {
        sleep(Duration::from_millis(50)).await;
    }
    let history = writers.stop().await;
    std::fs::write(&out, serde_json::to_vec(&history)?)
        .with_context(|| format!("failed to write {}", out.display()))?;
    println!("{}", serde_json::to_string_pretty(&history.summary())?);
    Ok(())
}

async fn check_file(config: &Config, path: &PathBuf) -> anyhow::Result<()> {
    let text = std::fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    let history: History = serde_json::from_slice(&text)
        .with_context(|| format!("failed to parse the history file {}", path.display()))?;
    let addr = config.addresses.first().context("--addresses is empty")?;
    let verdict = check(config, addr, &history).await?;
    println!("{}", serde_json::to_string_pretty(&verdict)?);
    if !verdict.lost.is_empty() {
        bail!("{} confirmed writes are missing on {addr}", verdict.lost.len());
    }
    Ok(())
}

/// Shared state of the HTTP handlers.
struct Served {
    writers: Writers,
    first: ServerAddr,
}

#[derive(Serialize)]
struct Marked {
    at_us: u64,
}

async fn serve(config: Config, listen: SocketAddr) -> anyhow::Result<()> {
    let first = config.addresses.first().context("--addresses is empty")?.clone();
    let served = Arc::new(Served { writers: Writers::start(config).await?, first });
    let router = Router::new()
        .route("/healthz", get(|| async { "ok" }))
        .route("/history", get(|State(served): State<Arc<Served>>| async move { Json(summary(&served)) }))
        .route("/history/full", get(|State(served): State<Arc<Served>>| async move { Json(served.writers.history()) }))
        .route("/mark", post(mark))
        .route("/check", post(check_live))
        .with_state(served);
    let listener =
        tokio::net::TcpListener::bind(listen).await.with_context(|| format!("failed to listen on {listen}"))?;
    let mut terminate = signal(SignalKind::terminate())?;
    axum::serve(listener, router).with_graceful_shutdown(async move { terminate.recv().await.unwrap_or(()) }).await?;
    Ok(())
}

fn summary(served: &Served) -> Summary {
    served.writers.history().summary()
}

/// Adds the request body to the history as a named marker, and returns the marker's time.
async fn mark(State(served): State<Arc<Served>>, what: String) -> Result<Json<Marked>, StatusCode> {
    if what.len() > 200 {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    Ok(Json(Marked { at_us: served.writers.mark(what.trim()) }))
}

/// Compares the history with the rows on the server in the request body, or on the first address if the body is empty.
async fn check_live(State(served): State<Arc<Served>>, address: String) -> Result<Json<Verdict>, (StatusCode, String)> {
    let addr = match address.trim() {
        "" => served.first.clone(),
        text => text.parse().map_err(|error| (StatusCode::BAD_REQUEST, format!("{error}\n")))?,
    };
    let verdict = served.writers.check_now(&addr).await;
    verdict.map(Json).map_err(|error| (StatusCode::BAD_GATEWAY, format!("{:#}\n", anyhow::Error::from(error))))
}
