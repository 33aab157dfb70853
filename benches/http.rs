//! What people and their programs wait for: the API and the web page over made-up clusters, by the operator's own code for that,
//! while no operator watches anything (`benches/watch.rs` asks one that does).
//!
//! `cargo bench --features testing --bench http`; docs/performance.md has the figures.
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

use baton::http::{access::Method, page::Source};
use clap::Parser;
use tokio::{io::AsyncBufReadExt, time::sleep};
use tokio_util::sync::CancellationToken;

use client::{Client, Who, answers, calls, pages, percentile};
use world::World;

/// Servers of each cluster that is well.
const SERVERS: usize = 3;
/// The cluster that is asked for by its name.
const CLUSTER: &str = "tenant-042";

#[derive(Debug, Parser)]
struct Cli {
    /// Servers that the API knows.
    #[arg(long, default_value_t = 1000)]
    servers: usize,
    /// Clusters on the page.
    #[arg(long, default_value_t = 500)]
    clusters: usize,
    /// How often each thing is asked for.
    #[arg(long, default_value_t = 1000)]
    times: usize,
    /// Changes that somebody waits for who watches the page.
    #[arg(long, default_value_t = 20)]
    changes: usize,
    /// Given by cargo.
    #[arg(long, hide = true)]
    bench: bool,
}

async fn serve(world: &Arc<World>) -> SocketAddr {
    served::serve(Arc::clone(world), "127.0.0.1:0", Method::None, CancellationToken::new()).await
}

/// How long somebody who watches all clusters waits for a change of one.
async fn changes(cli: &Cli, world: &World, address: SocketAddr) {
    let mut client = Client::new(address, Who::Browser).await;
    client.ask("/web/events?page=/web/").await;
    let mut line = String::new();
    let mut times = Vec::new();
    for number in 0..cli.changes {
        // At any moment between two looks.
        sleep(Duration::from_millis(700 + 37 * number as u64 % 500)).await;
        let behind = 1000 + number as u64;
        let started = Instant::now();
        world.change(CLUSTER, |made| {
            made.seen.server(&format!("{CLUSTER}-db-2")).observation.channels[0].seconds_behind = Some(behind);
        });
        let told = format!("{behind} s");
        while !line.contains(&told) {
            line.clear();
            assert!(client.0.read_line(&mut line).await.unwrap() > 0, "the stream ended");
        }
        times.push(started.elapsed());
    }
    println!("| changes | told after ms: median (slowest) |\n| --- | --- |");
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
