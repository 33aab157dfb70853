//! Tests of the pages in a real browser. `browser.mjs` operates them as a user would and reports any failure.

use std::{path::Path, process::Stdio, sync::Arc, time::Duration};

use axum::{Router, extract, routing::post};
use baton::http::access::Method;
use tokio::{net::TcpListener, process::Command, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    health::frozen,
    instances::extended,
    served,
    world::{FakeCluster, World, key},
};

/// Serves the pages without authentication and returns the base URL.
async fn serve(world: Arc<World>, address: &str) -> String {
    format!("http://{}", served::serve(world, address, Method::None, CancellationToken::new()).await)
}

/// Serves `POST /NAME`, which deletes a cluster or creates it again, and returns the base URL.
async fn serve_deletions(world: Arc<World>) -> String {
    let toggle = move |extract::Path(name): extract::Path<String>| {
        let mut clusters = world.made();
        if clusters.remove(&key(&name)).is_none() {
            clusters.insert(key(&name), FakeCluster::new(&name, 2));
        }
        std::future::ready(())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().route("/{name}", post(toggle))).await });
    url
}

#[tokio::test]
async fn pages_work_in_a_real_browser() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let fetched = Command::new(root.join("dev/browser/fetch.sh")).stderr(Stdio::inherit()).output().await.unwrap();
    assert!(fetched.status.success(), "dev/browser/fetch.sh failed to provide a browser");
    let folder = String::from_utf8(fetched.stdout).unwrap();
    let (few, many) = (serve(World::of(12), "127.0.0.1:0").await, serve(World::of(500), "127.0.0.1:0").await);
    let world = extended(World::of(6));
    world.made().insert(key("shop"), frozen());
    let (managed, deletions) = (serve(world.clone(), "127.0.0.1:0").await, serve_deletions(world).await);
    let guarded = served::serve(World::of(5), "127.0.0.1:0", Method::Token, CancellationToken::new()).await;
    let mut script = Command::new("node");
    script.arg(root.join("tests/ui/browser.mjs")).args([folder.trim(), &few, &many, &managed, &deletions]);
    script.arg(format!("http://{guarded}")).kill_on_drop(true);
    let ended = timeout(Duration::from_secs(900), script.output())
        .await
        .expect("browser.mjs must finish within 15 min")
        .unwrap();
    let printed = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{printed}\n{}", String::from_utf8_lossy(&ended.stderr));
    println!("{printed}");
}

#[tokio::test]
#[ignore = "serves fake clusters for manual inspection until it is stopped"]
async fn serve_made_up_clusters() {
    let (few, many) =
        (serve(extended(World::of(12)), "127.0.0.1:3000").await, serve(World::of(500), "127.0.0.1:3001").await);
    println!("a cluster in each state: {few}, and 500 clusters: {many}");
    std::future::pending().await
}
