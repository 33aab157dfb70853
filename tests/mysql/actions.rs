//! Tests the individual actions, and a complete promotion built from them, on each release series.

use std::time::Duration;

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::Epoch,
        observation::{Observation, Receiver},
        version::Flavor,
    },
    on_series,
    testing::{
        series::Series,
        servers::{self, Account},
        topology::{Options, Topology, eventually},
        wait::{equal, until},
    },
};
use mysql_async::{Conn, prelude::Queryable};

use super::setup::{AMPLE_MS, Acts, options};

async fn topology(series: Series, acks: Option<u32>) -> Topology {
    let options = Options { semi_sync_acks: acks, heartbeat_ms: Some(500), ..Options::new(series, 2) };
    let topology = Topology::start(&options).await.unwrap();
    let table = "CREATE TABLE app.writes (writer INT, sequence INT, PRIMARY KEY (writer, sequence)) ENGINE = InnoDB";
    topology.servers[0].query(table).await.unwrap();
    topology
}

/// A probe shows the replication topology and an increasing heartbeat count.
async fn looks(series: Series) {
    let topology = topology(series, None).await;
    let acts = Acts::new(options());
    let (primary, replica) = (topology.servers[0].addr(), topology.servers[1].addr());
    let seen = acts.act(primary, Action::Look).await;
    assert!(
        seen.settings.writable() && seen.settings.log_bin && seen.settings.log_replica_updates,
        "{:?}",
        seen.settings
    );
    assert!(seen.channels.is_empty());
    assert_eq!(seen.identity.version.series(), series.version().series());
    assert_eq!(
        seen.downstream.iter().filter(|replica| replica.host == "127.0.0.1" && replica.port.is_none()).count(),
        // Two replicas on the same host are distinguished only if the server shows the UUID of each connection.
        if series.version().has_replication_tables() { 2 } else { 1 },
    );
    assert!(!seen.executed.is_empty());

    let first = acts.act(replica, Action::Look).await;
    let channel = &first.channels[0];
    assert_eq!((channel.receiver, channel.applier_running), (Receiver::Running, true), "{channel:?}");
    assert_eq!(channel.source.as_ref(), Some(primary));
    assert!(channel.auto_position && channel.receiver_error.is_none());
    assert_eq!(channel.heartbeat_interval_ms, Some(500));
    assert!(first.settings.read_only);
    if first.identity.version.flavor == Flavor::MySql {
        assert_eq!(channel.source_uuid, Some(seen.identity.uuid.clone()));
    }
    tokio::time::sleep(Duration::from_millis(1300)).await;
    let second = acts.act(replica, Action::Look).await;
    assert!(
        second.channels[0].heartbeats > channel.heartbeats,
        "{} {}",
        second.channels[0].heartbeats,
        channel.heartbeats
    );
    assert!(second.channels[0].heard_since(channel));
}

on_series! {
    looks: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

async fn drained(acts: &Acts, topology: &Topology, index: usize) -> Box<Observation> {
    let addr = topology.servers[index].addr();
    let stopped = acts.act(addr, Action::StopReceiver).await;
    assert_ne!(stopped.channels[0].receiver, Receiver::Running);
    let set = stopped.channels[0].received.clone();
    acts.act(addr, Action::WaitApplied { set, wait_ms: AMPLE_MS }).await
}

async fn promotes(series: Series) {
    promoted(series, false).await;
}

async fn promotes_under_semi_sync(series: Series) {
    promoted(series, true).await;
}

/// Kills the primary, promotes one replica, and checks that the other one replicates from it.
async fn promoted(series: Series, semi_sync: bool) {
    let mut topology = topology(series, semi_sync.then_some(1)).await;
    let acts = Acts::new(options());
    let addrs = topology.addresses();
    topology.servers[0].query("INSERT INTO app.writes (writer, sequence) VALUES (7, 1)").await.unwrap();
    topology.caught_up(&topology.servers[1], &topology.servers[0]).await.unwrap();
    topology.caught_up(&topology.servers[2], &topology.servers[0]).await.unwrap();
    topology.servers[0].crash().unwrap();
    let winner = drained(&acts, &topology, 1).await;
    let sibling = drained(&acts, &topology, 2).await;
    assert!(winner.executed.contains(&sibling.total()));

    acts.act(&addrs[1], Action::Claim { epoch: Epoch(5), valid_ms: AMPLE_MS }).await;
    if semi_sync {
        acts.act(&addrs[1], Action::SemiSyncSource { on: true, wait_count: 1 }).await;
    }
    let repoint = Action::Repoint { source: addrs[1].clone(), semi_sync: semi_sync.then_some(true) };
    acts.act(&addrs[2], repoint).await;
    let old_primary = Some(addrs[0].clone());
    let fenced = acts.act(&addrs[1], Action::WriteEpoch { epoch: Epoch(5), old_primary, wait_ms: AMPLE_MS }).await;
    assert!(!fenced.settings.writable(), "the epoch is written before clients can write");
    let open = acts.act(&addrs[1], Action::Unfence).await;
    assert!(open.settings.writable());
    acts.act(&addrs[1], Action::ForgetSource).await;

    topology.servers[1].query("INSERT INTO app.writes (writer, sequence) VALUES (7, 2)").await.unwrap();
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();
    let rows = topology.servers[2].value("SELECT COUNT(*) FROM app.writes WHERE writer = 7").await.unwrap();
    assert_eq!(rows, "2");
    let epochs = topology.servers[2].value("SELECT MAX(epoch) FROM baton.epoch").await.unwrap();
    assert_eq!(epochs, "5");

    let late = acts.try_act(&addrs[1], Action::Claim { epoch: Epoch(4), valid_ms: AMPLE_MS }).await;
    assert!(matches!(late, Err(ActionError::Precondition { .. })), "{late:?}");
}

on_series! {
    promotes: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
    promotes_under_semi_sync: Mysql57 Mysql80 Mysql84 Mysql97;
}

/// The server stays read-only after the promotion deadline (M8), and for an executor without the promotion lock.
async fn unfence_needs_promotion_lock_and_unexpired_deadline(series: Series) {
    let topology = topology(series, None).await;
    let acts = Acts::new(options());
    let addr = topology.servers[1].addr();
    acts.act(addr, Action::StopReceiver).await;
    // On a busy machine the validity can end before the lock is taken. A slow sleep only moves further past the deadline.
    let claim = async || acts.try_act(addr, Action::Claim { epoch: Epoch(1), valid_ms: 2000 }).await;
    until("the promotion lock", async || claim().await.map_err(|error| error.to_string())).await;
    tokio::time::sleep(Duration::from_millis(2200)).await;
    let late = acts.try_act(addr, Action::Unfence).await;
    assert!(matches!(late, Err(ActionError::Precondition { .. })), "{late:?}");
    let other = Acts::new(options());
    let unclaimed = other.try_act(addr, Action::Unfence).await;
    assert!(matches!(unclaimed, Err(ActionError::Precondition { .. })), "{unclaimed:?}");
    assert!(!other.act(addr, Action::Look).await.settings.writable());
}

on_series! {
    unfence_needs_promotion_lock_and_unexpired_deadline: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// Fencing disconnects a client whose commit waits for a semi-sync ACK, without confirming the commit (M3). The server
/// then accepts no writes.
async fn fence_confirms_no_waiting_commit(series: Series) {
    let topology = topology(series, Some(1)).await;
    let acts = Acts::new(options());
    let addrs = topology.addresses();
    // This account is exempt from `offline_mode`, so fencing has to kill its session.
    for text in ["CREATE USER 'above'@'%' IDENTIFIED BY 'above'", "GRANT ALL PRIVILEGES ON *.* TO 'above'@'%'"] {
        topology.servers[0].query(text).await.unwrap();
    }
    for replica in &addrs[1..] {
        acts.act(replica, Action::StopReceiver).await;
    }
    let app = servers::options(&addrs[0], Account::App);
    let above = app.clone().user(Some("above")).pass(Some("above"));
    let mut stuck = Vec::new();
    for (options, sequence) in [app, above].into_iter().zip(1..) {
        let mut client = Conn::new(options).await.unwrap();
        stuck.push(tokio::spawn(async move {
            client.query_drop(format!("INSERT INTO app.writes (writer, sequence) VALUES (8, {sequence})")).await
        }));
    }
    // Only the leader of a commit group shows the wait for an ACK. The other commit is in its group or queued behind it.
    let committing = "SELECT CONCAT(COUNT(*), ' ', MAX(STATE LIKE '%semi-sync ACK%')) FROM information_schema.PROCESSLIST \
        WHERE INFO LIKE 'INSERT%' AND STATE RLIKE 'semi-sync ACK|handler commit|query end'";
    until("two waiting commits", async || equal(&topology.servers[0].value(committing).await.unwrap(), "2 1")).await;
    assert!(stuck.iter().all(|commit| !commit.is_finished()), "the commits must wait for a semi-sync ACK");
    let fenced = acts.act(&addrs[0], Action::Fence).await;
    assert!(fenced.settings.offline_mode && fenced.settings.super_read_only);
    for commit in stuck {
        let outcome = tokio::time::timeout(Duration::from_secs(120), commit).await.unwrap().unwrap();
        assert!(outcome.is_err(), "fencing must not confirm the commit to the client");
    }
    let back = acts.act(&addrs[0], Action::SetReadOnly).await;
    assert!(!back.settings.offline_mode && !back.settings.writable());
}

on_series! {
    fence_confirms_no_waiting_commit: Mysql57 Mysql80 Mysql97;
}

/// A killed session that goes on to lead a commit group does not wait for the group's ACK (M17). Here no commit waits
/// yet when the fence begins, as on a frozen server that resumes.
#[tokio::test(flavor = "multi_thread")]
async fn fence_confirms_no_commit_that_begins_during_it_on_mariadb() {
    let topology = topology(Series::MariaDb1011, Some(1)).await;
    let (acts, addrs) = (Acts::new(options()), topology.addresses());
    for replica in &addrs[1..] {
        acts.act(replica, Action::StopReceiver).await;
    }
    for round in 0..150_u64 {
        let (app, mut clients) = (servers::options(&addrs[0], Account::App), Vec::new());
        for _ in 0..16 {
            clients.extend([Conn::new(app.clone()).await.ok(), None]);
        }
        acts.act(&addrs[0], Action::Look).await;
        let insert = |(client, writer): (Option<Conn>, u64)| {
            let app = app.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis((round + writer) % 3)).await;
                let mut client = if let Some(client) = client { client } else { Conn::new(app).await? };
                client.query_drop(format!("INSERT INTO app.writes (writer, sequence) VALUES ({writer}, {round})")).await
            })
        };
        let commits = Vec::from_iter(clients.into_iter().zip(0..).map(insert));
        acts.act(&addrs[0], Action::Fence).await;
        for commit in commits {
            assert!(commit.await.unwrap().is_err(), "a commit was confirmed without an ACK in round {round}");
        }
        topology.servers[0]
            .query("SET GLOBAL rpl_semi_sync_master_enabled = ON, GLOBAL read_only = OFF")
            .await
            .unwrap();
    }
}

/// Waiting commits use up the connections of a primary that is cut off, and their clients keep reconnecting.
#[tokio::test(flavor = "multi_thread")]
async fn fence_confirms_no_commit_on_a_full_mariadb() {
    let topology = topology(Series::MariaDb1011, Some(1)).await;
    let (acts, addrs) = (Acts::new(options()), topology.addresses());
    for replica in &addrs[1..] {
        acts.act(replica, Action::StopReceiver).await;
    }
    for round in 0..10_u64 {
        acts.act(&addrs[0], Action::Look).await;
        let mut admin = topology.servers[0].connect(Account::Baton).await.unwrap();
        admin.query_drop("SET GLOBAL max_connections = 20").await.unwrap();
        let insert = |writer: u64| {
            let app = servers::options(&addrs[0], Account::App);
            tokio::spawn(async move {
                let text = format!("INSERT INTO app.writes (writer, sequence) VALUES ({writer}, {round})");
                loop {
                    match async { Conn::new(app.clone()).await?.query_drop(&text).await }.await {
                        Ok(()) => return true,
                        Err(mysql_async::Error::Server(error)) if error.code == 1290 => return false,
                        Err(_) => tokio::task::yield_now().await,
                    }
                }
            })
        };
        let commits = Vec::from_iter((0..30).map(insert));
        // Administrators have one further connection.
        let mut last = Vec::new();
        tokio::time::sleep(Duration::from_millis(300)).await;
        while let Ok(session) = topology.servers[0].connect(Account::Baton).await {
            last.push(session);
        }
        acts.act(&addrs[0], Action::Fence).await;
        for commit in commits {
            assert!(!commit.await.unwrap(), "a commit was confirmed without an ACK in round {round}");
        }
        assert_eq!(topology.servers[0].value("SELECT @@GLOBAL.max_connections").await.unwrap(), "20");
        let again =
            "SET GLOBAL rpl_semi_sync_master_enabled = ON, GLOBAL read_only = OFF, GLOBAL max_connections = 100";
        topology.servers[0].query(again).await.unwrap();
    }
}

#[tokio::test]
async fn heartbeat_interval_and_net_timeout_are_enforced() {
    for series in [Series::Mysql56, Series::Mysql97, Series::MariaDb1011] {
        let topology = topology(series, None).await;
        let acts = Acts::new(options());
        let addr = topology.servers[1].addr();
        let enforce = Action::EnforceReplicationSettings { heartbeat_ms: 250, net_timeout_s: 2 };
        acts.act(addr, enforce).await;
        topology.replicating(&topology.servers[1]).await.unwrap();
        let seen = acts.act(addr, Action::Look).await;
        assert_eq!(seen.settings.net_timeout_s, 2, "{series:?}");
        assert_eq!(seen.channels[0].heartbeat_interval_ms, Some(250), "{series:?}");
    }
}

/// A replica never sends an ACK for a transaction that it received before its current connection. The ACK for the next
/// commit releases all earlier commits.
#[tokio::test]
async fn empty_commit_releases_commits_waiting_for_a_semi_sync_ack() {
    let topology = topology(Series::Mysql97, Some(1)).await;
    let acts = Acts::new(options());
    let addrs = topology.addresses();
    for replica in &addrs[1..] {
        acts.act(replica, Action::Acknowledge { on: false }).await;
    }
    let mut client = topology.servers[0].connect(Account::App).await.unwrap();
    let stuck =
        tokio::spawn(async move { client.query_drop("INSERT INTO app.writes (writer, sequence) VALUES (9, 1)").await });
    tokio::time::sleep(Duration::from_millis(500)).await;
    // Without a semi-sync replica, the empty commit blocks too. Once one is pending, the action succeeds without
    // starting another.
    let mut tries = 0;
    while acts.try_act(&addrs[0], Action::EmptyCommit).await.is_err() {
        tries += 1;
        assert!((1..5).contains(&tries), "{tries}");
    }
    assert!(tries > 0 && !stuck.is_finished());
    acts.act(&addrs[1], Action::Acknowledge { on: true }).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(!stuck.is_finished(), "a replica sends no ACK for a transaction that it received before it reconnected");
    acts.act(&addrs[0], Action::EmptyCommit).await;
    tokio::time::timeout(Duration::from_secs(3), stuck).await.unwrap().unwrap().unwrap();
}

/// The action raises `max_connections`, so that a saturated server accepts clients again.
#[tokio::test]
async fn max_connections_is_raised() {
    for series in [Series::Mysql97, Series::MariaDb1011] {
        let topology = topology(series, None).await;
        let (acts, server) = (Acts::new(options()), &topology.servers[0]);
        let allowed = async || server.value("SELECT @@GLOBAL.max_connections").await.unwrap().parse::<u32>().unwrap();
        let before = allowed().await;
        acts.act(server.addr(), Action::AllowConnections { more: 10 }).await;
        assert_eq!(allowed().await, before + 10, "{series:?}");
    }
}

/// Local writes move a MariaDB replica's GTID position past the primary's. A transaction that is still in the relay log
/// must nevertheless count as unapplied.
#[tokio::test]
async fn local_writes_on_mariadb_replica_do_not_hide_unapplied_transactions() {
    let topology = topology(Series::MariaDb1011, None).await;
    let acts = Acts::new(options());
    let (primary, replica) = (&topology.servers[0], &topology.servers[1]);
    topology.caught_up(replica, primary).await.unwrap();
    replica.query("STOP SLAVE SQL_THREAD").await.unwrap();
    for name in ["one", "two", "three"] {
        replica.query(&format!("CREATE DATABASE {name}")).await.unwrap();
    }
    primary.query("INSERT INTO app.writes (writer, sequence) VALUES (7, 1)").await.unwrap();
    let waits = async || {
        let seen = acts.act(replica.addr(), Action::Look).await;
        Ok(!seen.channels[0].drained(&seen.executed))
    };
    eventually("the row is received but not applied", Duration::from_secs(120), waits).await.unwrap();
    let refused = acts.try_act(replica.addr(), Action::ForgetSource).await;
    assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{refused:?}");
}

#[tokio::test]
async fn change_of_semi_sync_does_not_start_an_applier_that_a_user_stopped() {
    let topology = topology(Series::MariaDb1011, None).await;
    let (acts, replica) = (Acts::new(options()), &topology.servers[1]);
    replica.query("STOP SLAVE SQL_THREAD").await.unwrap();
    let refused = acts.try_act(replica.addr(), Action::Acknowledge { on: true }).await;
    assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{refused:?}");
    assert!(!acts.act(replica.addr(), Action::Look).await.channels[0].applier_running);
}

/// MySQL refuses a heartbeat interval of more than 4,294,967 s.
#[tokio::test]
async fn receiver_runs_again_after_a_refused_change_of_its_heartbeat() {
    let topology = topology(Series::Mysql97, None).await;
    let (acts, replica) = (Acts::new(options()), &topology.servers[1]);
    let enforce = Action::EnforceReplicationSettings { heartbeat_ms: 5_000_000_000, net_timeout_s: 2 };
    let refused = acts.try_act(replica.addr(), enforce).await;
    assert!(matches!(refused, Err(ActionError::Refused { .. })), "{refused:?}");
    topology.replicating(replica).await.unwrap();
}

/// MariaDB discards its relay logs when a replication thread starts while both are stopped.
#[tokio::test]
async fn mariadb_threads_are_not_started_if_relay_logs_would_be_discarded() {
    let topology = topology(Series::MariaDb1011, None).await;
    let acts = Acts::new(options());
    let (primary, replica) = (&topology.servers[0], &topology.servers[1]);
    topology.caught_up(replica, primary).await.unwrap();
    // Insert the row on the replica first, so that its applier fails with a duplicate key.
    let row = "INSERT INTO app.writes (writer, sequence) VALUES (7, 1)";
    let mut session = replica.connect(Account::Baton).await.unwrap();
    session.query_drop("SET SESSION sql_log_bin = OFF").await.unwrap();
    session.query_drop(row).await.unwrap();
    primary.query(row).await.unwrap();
    let stopped = async || {
        let seen = acts.act(replica.addr(), Action::Look).await;
        Ok(seen.channels[0].applier_error.is_some() && !seen.channels[0].drained(&seen.executed))
    };
    eventually("the applier thread has stopped with an error", Duration::from_secs(120), stopped).await.unwrap();
    replica.query("STOP SLAVE IO_THREAD").await.unwrap();
    let starts = [Action::StartReceiver, Action::RestartReceiver, Action::StartApplier, Action::StartReplication];
    for action in starts.into_iter().chain([Action::SkipTransaction, Action::Acknowledge { on: true }]) {
        let name = action.name();
        let refused = acts.try_act(replica.addr(), action).await;
        assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{name}: {refused:?}");
    }
    assert_eq!(
        replica.value("SELECT @@global.sql_slave_skip_counter").await.unwrap(),
        "0",
        "no later transaction may be skipped"
    );
}
