//! Tests topologies beyond a single primary with direct replicas: leftover channels, external sources, multi-source
//! replicas, virtual addresses, filters and intermediate primaries.

use std::{io, net::SocketAddr, time::Duration};

use baton::testing::{series::Series, servers::Server, topology::Options};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use super::site::{Site, assert_mentions, three};

#[tokio::test]
async fn leftover_channel_on_primary_is_reported_and_does_not_block_failover() {
    let mut site = Site::start("leftover", three(Series::Mysql57, &[])).await;
    site.sql(0, "CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=1, SOURCE_USER='repl', SOURCE_AUTO_POSITION=1").await;
    site.ready(json!({})).await;
    assert_eq!(site.status().await["primary"], site.addr(0));
    site.analysis("LeftoverChannel").await;
    let advice = site.doctor();
    assert_mentions(&advice, &["LeftoverChannel", "127.0.0.1:1"]);
    assert!(!advice.to_string().contains("read_only = ON"), "{advice}");

    site.switch_over(1).await;
    site.replicated(1, &[0, 2]).await;
    site.failover_ready("True", "Ready").await;
    let new = site.fail_over(1).await;
    site.replicated(new, &[2 - new]).await;
}

async fn channel_from_external_source_moves_to_the_new_primary(series: Series) {
    let mut site = Site::start(&format!("feed-{}", series.name().replace('.', "")), three(series, &[])).await;
    let domain: &[&str] = if series == Series::MariaDb1011 { &["--gtid-domain-id=9"] } else { &[] };
    let legacy = site.add(series, domain).await;
    site.sql(legacy, "CREATE TABLE app.fed (id INT AUTO_INCREMENT PRIMARY KEY)").await;
    site.follow(0, legacy, "").await;
    let arrives = async |site: &Site, servers: &[usize]| {
        site.sql(legacy, "INSERT INTO app.fed VALUES ()").await;
        let count = "SELECT COUNT(*) FROM app.fed";
        let wanted = site.value(legacy, count).await;
        for index in servers {
            site.fixture
                .until("fed", async || site.server(*index).value(count).await.is_ok_and(|it| it == wanted))
                .await;
        }
    };
    arrives(&site, &[0, 1, 2]).await;
    site.ready(json!({ "discovery": { "ignore": [site.addr(legacy)] } })).await;

    site.switch_over(1).await;
    arrives(&site, &[0, 1, 2]).await;
    site.replicated(1, &[0, 2]).await;
    assert!(site.follows(1, legacy).await && !site.follows(0, legacy).await);
    site.failover_ready("True", "Ready").await;

    let new = site.fail_over(1).await;
    arrives(&site, &[0, 2]).await;
    site.replicated(new, &[2 - new]).await;
    assert!(site.follows(new, legacy).await && !site.follows(2 - new, legacy).await);
}

baton::on_series! {
    channel_from_external_source_moves_to_the_new_primary: Mysql57 MariaDb1011;
}

#[tokio::test]
async fn discovery_does_not_cross_a_reporting_replica_into_another_cluster() {
    let mut site = Site::start("crossing", three(Series::Mysql57, &[])).await;
    let other = site.add(Series::Mysql57, &[]).await;
    let others_replica = site.add(Series::Mysql57, &["--super-read-only=ON"]).await;
    site.sql(other, "CREATE DATABASE crm").await;
    site.follow(others_replica, other, "").await;
    site.follow(2, other, "FOR CHANNEL 'crm'").await;
    site.ready(json!({ "discovery": { "from": "ReplicaHosts" } })).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(site.status().await["answering"], "3/3");

    assert_eq!(site.fail_over(0).await, 1);
    site.replicated(1, &[2]).await;
    assert!(site.follows(2, other).await && site.follows(others_replica, other).await);
}

/// Forwards a new loopback port to `target`, as a virtual address does.
async fn virtual_address(target: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let Ok(mut server) = TcpStream::connect(&target).await else { return };
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    addr
}

#[tokio::test]
async fn mariadb_replicas_follow_a_virtual_address() {
    let mut site = Site::start("virtual-address", three(Series::MariaDb1011, &[])).await;
    let address = virtual_address(site.addr(0)).await;
    for replica in [1, 2] {
        site.change(replica, &format!("SOURCE_PORT={}", address.port())).await;
        site.topology.replicating(site.server(replica)).await.unwrap();
    }
    site.ready(json!({})).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(site.status().await["answering"], "3/3");

    let new = site.fail_over(0).await;
    site.replicated(new, &[3 - new]).await;
}

async fn identical_replication_filters_exclude_no_candidate(series: Series) {
    let options = three(series, &["--replicate-wild-ignore-table=scratch.%"]);
    let mut site = Site::start(&format!("equal-filters-{}", series.name().replace('.', "")), options).await;
    site.ready(json!({ "failover": { "blockPeriod": "0s" } })).await;
    let new = site.fail_over(0).await;
    site.replicated(new, &[3 - new]).await;
    site.failover_ready("True", "Ready").await;
}

baton::on_series! {
    identical_replication_filters_exclude_no_candidate: Mysql57 MariaDb1011;
}

/// Fails an intermediate primary whose replicas use the default heartbeat and retry interval. With those defaults,
/// Baton must restart their receivers to learn whether their source is dead.
async fn replicas_of_an_intermediate_primary_are_moved_without_a_backoff(
    name: &str,
    fault: fn(&mut Server) -> io::Result<()>,
) {
    let options = Options { replicas: 3, heartbeat_ms: None, connect_retry_s: None, ..three(Series::Mysql57, &[]) };
    let mut site = Site::start(name, options).await;
    for leaf in [2, 3] {
        site.change(leaf, &format!("SOURCE_PORT={}", site.server(1).addr().port())).await;
    }
    site.ready(json!({ "failover": { "intermediate": "Automatic" } })).await;
    fault(&mut site.topology.servers[1]).unwrap();
    site.write(0, 1).await;
    let rows = site.rows(0).await;
    // A backoff would delay the relocation by 30 s, so a 20 s deadline detects it on any machine.
    let moved = site.fixture.until("moved", async || site.rows(2).await == rows && site.rows(3).await == rows);
    let started = std::time::Instant::now();
    tokio::time::timeout(Duration::from_secs(20), moved).await.unwrap();
    println!("moved after {} ms", started.elapsed().as_millis());
}

#[tokio::test]
async fn an_intermediate_primary_dies() {
    replicas_of_an_intermediate_primary_are_moved_without_a_backoff("intermediate-dies", Server::crash).await;
}

#[tokio::test]
async fn an_intermediate_primary_hangs() {
    replicas_of_an_intermediate_primary_are_moved_without_a_backoff("intermediate-hangs", Server::freeze).await;
}
