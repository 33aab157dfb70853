//! The clients of the replica Service leave a replica in time, and never see older data.

use std::time::Duration;

use baton::testing::{
    series::Series,
    servers::Account,
    topology::{Options, Topology, eventually},
};
use baton_proxy::control::Server;
use mysql_async::{Conn, prelude::Queryable};

use crate::lab::{Front, Lab, TIMEOUT, value};

const SEEN: &str = "SELECT CONCAT(@@server_id, ' has ', COUNT(*)) FROM app.t";

/// Starts a primary with the server ID 1, and the replicas 2 and 3. Readers use the first replica.
async fn start() -> Lab {
    let topology = Topology::start(&Options { durable: false, ..Options::new(Series::Mysql84, 2) }).await.unwrap();
    let lab = Lab { front: Front::start(&topology.servers[0]).await, topology };
    lab.run(&["CREATE TABLE app.t (id INT PRIMARY KEY)"]).await;
    for replica in &lab.topology.servers[1..] {
        lab.topology.caught_up(replica, lab.server()).await.unwrap();
    }
    read_from(&lab, &[2]).await;
    lab
}

async fn read_from(lab: &Lab, ids: &[usize]) {
    let server = |id: &usize| Server { address: lab.topology.servers[id - 1].addr().clone(), tls_name: None };
    lab.front.assign(|it| (it.readers, it.wait_ms) = (Some(ids.iter().map(server).collect()), 30_000)).await;
}

async fn reader(lab: &Lab, tls: bool) -> Conn {
    Conn::new(lab.front.options("app", "app", tls).tcp_port(lab.front.read_address.port())).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_moves_between_transactions_and_stays_with_state_that_cannot_move() {
    let mut lab = start().await;
    let (mut idle, mut working, mut pinned) =
        (reader(&lab, true).await, reader(&lab, false).await, reader(&lab, true).await);
    idle.exec_drop("SET @n = ?", (7,)).await.unwrap();
    working.query_drop("START TRANSACTION READ ONLY").await.unwrap();
    pinned.query_drop("CREATE TEMPORARY TABLE app.u (i INT)").await.unwrap();
    lab.front.switch_over().await;
    assert_eq!(lab.front.proxy.report().would_close_readers["app"]["TemporaryTable"], 1);
    read_from(&lab, &[3]).await;
    assert_eq!([value(&mut working, SEEN).await, value(&mut pinned, SEEN).await], ["2 has 0"; 2]);
    working.query_drop("COMMIT").await.unwrap();
    assert_eq!(value(&mut working, SEEN).await, "3 has 0");

    let sessions = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'app'";
    let has_left = async || Ok(lab.topology.servers[1].value(sessions).await? == "1");
    eventually("the idle reader has left", TIMEOUT, has_left).await.unwrap();
    lab.topology.servers[1].crash().unwrap();
    assert_eq!([value(&mut idle, SEEN).await, value(&mut idle, "SELECT @n").await], ["3 has 0", "7"]);
    eventually("one is closed", TIMEOUT, async || Ok(lab.front.proxy.report().readers == Some(2))).await.unwrap();
    lab.front.assert_closed(&mut pinned, "TemporaryTable", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_waits_for_a_replica_that_has_what_it_has_seen() {
    let lab = start().await;
    let (ahead, behind) = (&lab.topology.servers[1], &lab.topology.servers[2]);
    behind.query("STOP REPLICA SQL_THREAD").await.unwrap();
    lab.run(&["INSERT INTO app.t VALUES (1)"]).await;
    lab.topology.caught_up(ahead, lab.server()).await.unwrap();
    let (mut hasty, mut patient) = (reader(&lab, true).await, reader(&lab, false).await);
    assert_eq!(value(&mut patient, SEEN).await, "2 has 1");

    lab.front.assign(|it| it.settings.hold_timeout_ms = 1500).await;
    read_from(&lab, &[3]).await;
    lab.front.assert_closed(&mut hasty, "NoReplica", 1).await;
    lab.front.assign(|it| it.settings.hold_timeout_ms = 60_000).await;
    let catch_up = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        behind.query("START REPLICA SQL_THREAD").await.unwrap();
    };
    assert_eq!(tokio::join!(value(&mut patient, SEEN), catch_up).0, "3 has 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn driver_cancels_its_query_from_another_replica() {
    let lab = start().await;
    let mut sleeper = reader(&lab, true).await;
    read_from(&lab, &[2, 3]).await;
    let mut killer = reader(&lab, true).await;
    while value(&mut killer, "SELECT @@server_id").await != "3" {
        killer = reader(&lab, true).await;
    }
    // The other replica may be behind.
    lab.topology.servers[1].query("STOP REPLICA SQL_THREAD").await.unwrap();
    lab.run(&["INSERT INTO app.t VALUES (1)"]).await;
    lab.topology.caught_up(&lab.topology.servers[2], lab.server()).await.unwrap();
    let kill = format!("KILL QUERY {}", sleeper.id());
    let cancel = async {
        let running = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        let runs = async || Ok(lab.topology.servers[1].value(running).await? == "1");
        eventually("the query runs", TIMEOUT, runs).await.unwrap();
        killer.query_drop(kill).await.unwrap();
    };
    assert_eq!(tokio::join!(value(&mut sleeper, "SELECT SLEEP(100)"), cancel).0, "1");
    assert_eq!(value(&mut killer, SEEN).await, "3 has 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn driver_cancels_its_query_on_a_replica_that_has_left_the_readers() {
    let lab = start().await;
    let mut sleeper = reader(&lab, true).await;
    let kill = format!("KILL QUERY {}", sleeper.id());
    let cancel = async {
        let running = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        let runs = async || Ok(lab.topology.servers[1].value(running).await? == "1");
        eventually("the query runs", TIMEOUT, runs).await.unwrap();
        read_from(&lab, &[3]).await;
        let mut killer = reader(&lab, true).await;
        killer.query_drop(kill).await.unwrap();
        value(&mut killer, SEEN).await
    };
    let (slept, seen) = tokio::join!(value(&mut sleeper, "SELECT SLEEP(100)"), cancel);
    assert_eq!([slept, seen], ["1", "3 has 0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_does_not_wait_for_transactions_that_have_only_begun() {
    let lab = start().await;
    let (mut moving, mut owners) = (reader(&lab, true).await, Vec::new());
    for uuid in ["11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"] {
        let mut owner = lab.topology.servers[1].connect(Account::Baton).await.unwrap();
        owner.query_drop(format!("SET gtid_next = '{uuid}:1'; BEGIN")).await.unwrap();
        owners.push(owner);
    }
    assert_eq!(value(&mut moving, SEEN).await, "2 has 0");
    lab.front.assign(|it| it.settings.hold_timeout_ms = 5000).await;
    read_from(&lab, &[3]).await;
    assert_eq!(value(&mut moving, SEEN).await, "3 has 0");
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_of_a_frozen_replica_are_closed() {
    let mut lab = start().await;
    let (mut idle, mut busy) = (reader(&lab, true).await, reader(&lab, false).await);
    lab.topology.servers[1].freeze().unwrap();
    let fail = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        lab.front.assign(|it| (it.failed, it.wait_ms) = (vec![lab.topology.servers[1].addr().clone()], 0)).await;
    };
    assert!(tokio::join!(busy.ping(), fail).0.is_err());
    lab.front.assert_closed(&mut idle, "ReplicaLost", 1).await;
}
