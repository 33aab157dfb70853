//! Measures the response times of the HTTP API and the web page. The operator's own handlers serve synthetic clusters,
//! and no servers are probed. `benches/watch.rs` measures the same requests against a running operator.
//!
//! Run `cargo bench --features testing --bench http`.
#![allow(clippy::print_stdout, clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a measurement")]
#![allow(dead_code, missing_docs, unreachable_pub, reason = "the clusters are those of the tests")]

#[path = "../tests/ui/api.rs"]
mod api;
#[path = "http/client.rs"]
mod client;
#[path = "../tests/ui/served.rs"]
mod served;
#[path = "../tests/ui/world.rs"]
mod world;

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use baton::http::{access::Method, ui::Source};
use clap::Parser;
use tokio::{io::AsyncBufReadExt, time::sleep};
use tokio_util::sync::CancellationToken;

use client::{Client, Who, answers, calls, pages, percentile};
use world::World;

/// Number of servers in each healthy cluster.
const SERVERS: usize = 3;
/// Cluster used in requests that name a cluster.
const CLUSTER: &str = "tenant-042";

#[derive(Debug, Parser)]
struct Cli {
    /// Number of servers for the API measurement.
    #[arg(long, default_value_t = 1000)]
    servers: usize,
    /// Number of clusters for the web page measurement.
    #[arg(long, default_value_t = 500)]
    clusters: usize,
    /// Number of requests per path.
    #[arg(long, default_value_t = 1000)]
    times: usize,
    /// Number of cluster changes for the measurement of live page updates.
    #[arg(long, default_value_t = 20)]
    changes: usize,
    /// Passed by `cargo bench` and ignored.
    #[arg(long, hide = true)]
    bench: bool,
}

async fn serve(world: &Arc<World>) -> SocketAddr {
    served::serve(Arc::clone(world), "127.0.0.1:0", Method::None, CancellationToken::new()).await
}

/// Measures how long a change in one cluster takes to reach a browser that has the list of all clusters open.
async fn changes(cli: &Cli, world: &World, address: SocketAddr) {
    let mut client = Client::new(address, Who::Browser).await;
    client.ask("/web/events?page=/web/").await;
    let mut line = String::new();
    let mut times = Vec::new();
    for number in 0..cli.changes {
        // Vary the delay, so that changes fall at different points of the page's refresh interval.
        sleep(Duration::from_millis(700 + 37 * number as u64 % 500)).await;
        let behind = 1000 + number as u64;
        let started = Instant::now();
        world.change(CLUSTER, |made| {
            made.seen.server(&format!("{CLUSTER}-db-2")).observation.channels[0].seconds_behind = Some(behind);
        });
        let expected = format!("{behind} s");
        while !line.contains(&expected) {
            line.clear();
            assert!(client.0.read_line(&mut line).await.unwrap() > 0, "the stream ended");
        }
        times.push(started.elapsed());
    }
    println!("| changes | shown after ms: median (slowest) |\n| --- | --- |");
    println!("| {} | {:.0} ({:.0}) |", cli.changes, percentile(&mut times, 50), percentile(&mut times, 100));
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    let cli = Cli::parse();
    let world = World::of(cli.servers.div_ceil(SERVERS));
    let servers: usize = world.made().values().map(|made| made.seen.snapshot.servers.len()).sum();
    println!("The API with {servers} servers in {} clusters:\n", world.made().len());
    let calls = calls(CLUSTER, &format!("{CLUSTER}-db-2/3306"));
    answers(cli.times, serve(&world).await, Who::Script, &calls).await;
    let world = World::of(cli.clusters);
    println!("\nThe page with {} clusters:\n", Source::all(&*world).await.len());
    let address = serve(&world).await;
    answers(cli.times, address, Who::Browser, &pages("prod", CLUSTER)).await;
    println!();
    changes(&cli, &world, address).await;
}
