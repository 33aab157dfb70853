//! Tests of changing a replica's source: the settings and relay logs that are preserved, and the states of the
//! replication threads.

use std::time::Duration;

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::ServerAddr,
        observation::{Observation, Receiver},
    },
    mysql::options::{Account, Options as Reach},
    on_series,
    testing::{
        network::{Cut, enter_own_namespace},
        series::Series,
        servers,
        topology::{Options, Place, Topology, eventually},
        wait::{ensure, equal, until},
    },
};

use mysql_async::prelude::Queryable;
use tokio::time::Instant;

use super::setup::{AMPLE_MS, Acts, account, options};

fn pair_options(series: Series) -> Options {
    Options { heartbeat_ms: Some(700), connect_retry_s: Some(3), ..Options::new(series, 2) }
}

async fn pair(series: Series) -> Topology {
    Topology::start(&pair_options(series)).await.unwrap()
}

fn repoint(source: &ServerAddr) -> Action {
    Action::Repoint { source: source.clone(), semi_sync: None }
}

/// A replica that is repointed to another replica keeps its account and settings. An old primary can become a replica.
async fn moves(series: Series) {
    let topology = pair(series).await;
    let addrs = topology.addresses();
    let without_account = Acts::new(Reach { replication: None, ..options() });
    let tls = without_account.act(&addrs[2], Action::Look).await.channels[0].tls;
    let moved = without_account.act(&addrs[2], repoint(&addrs[1])).await;
    let channel = &moved.channels[0];
    assert_eq!(channel.source.as_ref(), Some(&addrs[1]), "{series:?}");
    assert_eq!((channel.heartbeat_interval_ms, channel.connect_retry_s), (Some(700), 3), "{series:?}");
    assert!(channel.auto_position);
    assert_eq!(channel.tls, tls, "{series:?}: the TLS setting must not change");
    topology.replicating(&topology.servers[2]).await.unwrap();

    let refused = without_account.try_act(&addrs[0], repoint(&addrs[1])).await;
    assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{series:?}: {refused:?}");

    // Make the old primary replicate from its former replica.
    topology.servers[0].query("INSERT INTO app.t VALUES (1)").await.unwrap_err();
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    topology.caught_up(&topology.servers[1], &topology.servers[0]).await.unwrap();
    let acts = Acts::new(options());
    acts.act(&addrs[1], Action::ForgetSource).await;
    let forgotten = acts.act(&addrs[1], Action::Look).await;
    assert!(forgotten.channels.is_empty(), "{series:?}: {:?}", forgotten.channels);
    acts.act(&addrs[0], repoint(&addrs[1])).await;
    topology.replicating(&topology.servers[0]).await.unwrap();
    topology.servers[1].query("SET GLOBAL read_only = OFF").await.unwrap();
    topology.servers[1].query("INSERT INTO app.t VALUES (7)").await.unwrap();
    for server in [&topology.servers[0], &topology.servers[2]] {
        eventually("the row has replicated", Duration::from_secs(120), async || {
            Ok(server.value("SELECT id FROM app.t").await? == "7")
        })
        .await
        .unwrap();
    }
}

on_series! {
    moves: Mysql56 Mysql57 Mysql80 Mysql84 Mysql97 MariaDb1011;
}

/// No action discards transactions that are received but not applied.
async fn keeps_relay_logs(series: Series) {
    let topology = pair(series).await;
    let addrs = topology.addresses();
    let acts = Acts::new(options());
    topology.servers[1].query(&series.words("STOP REPLICA SQL_THREAD")).await.unwrap();
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    let seen = until("a transaction in the relay log", async || {
        let seen = acts.act(&addrs[1], Action::Look).await;
        ensure(!seen.channels[0].drained(&seen.executed), format!("{:?}", seen.channels)).map(|()| seen)
    })
    .await;
    let set = seen.channels[0].received.clone();
    let enforce = Action::EnforceReplicationSettings { heartbeat_ms: 500, net_timeout_s: 2 };
    for action in [repoint(&addrs[2]), Action::ForgetSource, enforce] {
        let name = action.name();
        let refused = acts.try_act(&addrs[1], action).await;
        assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{series:?} {name}: {refused:?}");
    }
    acts.act(&addrs[1], Action::StopReceiver).await;
    acts.act(&addrs[1], Action::StartApplier).await;
    let applied = acts.act(&addrs[1], Action::WaitApplied { set, wait_ms: AMPLE_MS }).await;
    assert!(applied.channels[0].drained(&applied.executed), "{series:?}");
    topology.servers[1].query("SELECT * FROM app.t").await.unwrap();
    acts.act(&addrs[1], repoint(&addrs[0])).await;
    topology.replicating(&topology.servers[1]).await.unwrap();
}

on_series! {
    keeps_relay_logs: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// A delayed replica is repointed without waiting for its applier. Applying the relay logs would take an hour, and the
/// new source may need its semi-sync ACKs.
#[tokio::test]
async fn delayed_replica_keeps_its_relay_logs_when_repointed() {
    let topology = pair(Series::Mysql97).await;
    let (addrs, acts) = (topology.addresses(), Acts::new(options()));
    let [primary, sibling, delayed] = &topology.servers[..] else { panic!("three servers") };
    let delay = async |seconds: u32| acts.act(&addrs[2], Action::DelayReplication { seconds }).await;
    let received = async |what: &str, wanted: &Observation| {
        let has = async || Ok(acts.act(&addrs[2], Action::Look).await.total().contains(&wanted.executed));
        eventually(what, Duration::from_secs(120), has).await.unwrap();
    };
    delay(3600).await;
    primary.query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    primary.query("INSERT INTO app.t VALUES (1)").await.unwrap();
    topology.caught_up(sibling, primary).await.unwrap();
    received("the delayed replica has received the transactions", &*acts.act(&addrs[0], Action::Look).await).await;

    let stopped = acts.act(&addrs[2], Action::StopReceiver).await;
    assert!(stopped.moves_undrained() && !stopped.channels[0].drained(&stopped.executed), "{stopped:?}");
    let moved = acts.act(&addrs[2], repoint(&addrs[1])).await;
    assert_eq!((moved.channels[0].source.as_ref(), moved.channels[0].delay_s), (Some(&addrs[1]), 3600));
    assert!(moved.total().contains(&stopped.total()) && !moved.channels[0].drained(&moved.executed), "{moved:?}");
    sibling.query("SET GLOBAL super_read_only = OFF").await.unwrap();
    sibling.query("SET GLOBAL read_only = OFF").await.unwrap();
    sibling.query("INSERT INTO app.t VALUES (7)").await.unwrap();
    received(
        "the delayed replica has received the transactions of its new source",
        &*acts.act(&addrs[1], Action::Look).await,
    )
    .await;

    delay(0).await;
    topology.caught_up(delayed, sibling).await.unwrap();
    assert_eq!(delayed.value("SELECT GROUP_CONCAT(id ORDER BY id) FROM app.t").await.unwrap(), "1,7");
}

/// Receivers can be stopped, started and restarted, and can be stopped while they are connecting. The actions also
/// succeed on a primary, which has no channel.
async fn threads(series: Series) {
    let mut topology = pair(series).await;
    let addrs = topology.addresses();
    let acts = Acts::new(options());
    let of = |seen: &Observation| (seen.channels[0].receiver, seen.channels[0].applier_running);
    assert_eq!(of(&*acts.act(&addrs[1], Action::StopReceiver).await), (Receiver::Stopped, true), "{series:?}");
    assert_eq!(of(&*acts.act(&addrs[1], Action::StopReceiver).await), (Receiver::Stopped, true), "{series:?}");
    acts.act(&addrs[1], Action::StartReceiver).await;
    topology.replicating(&topology.servers[1]).await.unwrap();
    let threads = "SELECT MAX(ID) FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
    let before = topology.servers[0].value(threads).await.unwrap();
    acts.act(&addrs[1], Action::RestartReceiver).await;
    topology.replicating(&topology.servers[1]).await.unwrap();
    // The receiver reports that it is connected before it requests the first event, so wait for the new dump thread.
    let reconnected = async || Ok(topology.servers[0].value(threads).await? != before);
    eventually("the receiver thread has reconnected", Duration::from_secs(120), reconnected).await.unwrap();
    assert!(acts.act(&addrs[0], Action::StopReceiver).await.channels.is_empty());
    assert!(acts.act(&addrs[0], Action::StartApplier).await.channels.is_empty());

    topology.servers[0].crash().unwrap();
    until("a failed connection attempt", async || {
        let seen = acts.act(&addrs[2], Action::Look).await;
        equal(&of(&seen), &(Receiver::Connecting, true))?;
        ensure(seen.channels[0].receiver_error.is_some(), format!("{:?}", seen.channels))
    })
    .await;
    assert_eq!(of(&*acts.act(&addrs[2], Action::StopReceiver).await), (Receiver::Stopped, true), "{series:?}");
}

on_series! {
    threads: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// A transaction that was only partly received when the source died is not applied, and does not block replication from
/// a new source.
async fn partially_received_transaction_is_discarded(series: Series) {
    let mut topology = pair(series).await;
    let addrs = topology.addresses();
    let acts = Acts::new(Reach { operator: account("least"), ..options() });
    let primary = &topology.servers[0];
    for statement in super::documented::statements(series) {
        primary.query(&statement).await.unwrap();
    }
    primary
        .query("CREATE TABLE app.big (id INT AUTO_INCREMENT PRIMARY KEY, x VARCHAR(4000)) ENGINE = InnoDB")
        .await
        .unwrap();
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, primary).await.unwrap();
    }
    let start = acts.act(&addrs[1], Action::Look).await.channels[0].read_position.1;
    let hundred = vec!["SELECT 1"; 100].join(" UNION ALL ");
    let mut session = primary.connect(servers::Account::Baton).await.unwrap();
    let rows = format!("({hundred}) a, ({hundred}) b, (SELECT 1 UNION ALL SELECT 1) c");
    let text = format!("INSERT INTO app.big (x) SELECT REPEAT('x', 4000) FROM {rows}");
    let big = tokio::spawn(async move { session.query_drop(text).await });
    let mut read = start;
    let begun = Instant::now();
    while read < start + 5_000_000 {
        assert!(
            begun.elapsed() < Duration::from_secs(120),
            "{series:?}: the replica received less than 5 MB of the transaction"
        );
        read = acts.act(&addrs[1], Action::Look).await.channels[0].read_position.1;
    }
    topology.servers[0].crash().unwrap();
    drop(big.await);
    assert!(read < start + 79_000_000, "{series:?}: the replica received the whole transaction before the crash");
    for addr in &addrs[1..] {
        acts.act(addr, Action::StopReceiver).await;
    }
    acts.act(&addrs[1], Action::ForgetSource).await;
    acts.act(&addrs[2], repoint(&addrs[1])).await;
    topology.servers[1].query("SET GLOBAL read_only = OFF").await.unwrap();
    topology.servers[1].query("INSERT INTO app.big (x) VALUES ('new')").await.unwrap();
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();
    // Older versions add a GTID to `gtid_executed` shortly before its rows are visible.
    let rows = "SELECT GROUP_CONCAT(x) FROM app.big";
    until("only the new row", async || equal(&topology.servers[2].value(rows).await.unwrap(), "new")).await;
    topology.replicating(&topology.servers[2]).await.unwrap();
}

on_series! {
    partially_received_transaction_is_discarded: Mysql56 Mysql57 Mysql80 Mysql84 Mysql97 MariaDb1011;
}

/// A receiver whose source is unreachable stops well before its own connection timeout.
#[tokio::test]
async fn receivers_stop_while_their_source_is_cut_off() {
    if !enter_own_namespace("repoint::receivers_stop_while_their_source_is_cut_off").unwrap() {
        return;
    }
    for series in Series::ALL {
        let options = Options { place: Place::Network, net_timeout_s: Some(4), ..pair_options(series) };
        let topology = Topology::start(&options).await.unwrap();
        let addrs = topology.addresses();
        let acts = Acts::new(super::setup::options());
        acts.act(&addrs[1], Action::Look).await;
        topology.servers[0].host().unwrap().cut(Cut::Both).unwrap();
        let cut = Instant::now();
        let mut connecting = false;
        while !connecting {
            assert!(cut.elapsed() < Duration::from_secs(120), "{series:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
            connecting = acts.act(&addrs[1], Action::Look).await.channels[0].receiver == Receiver::Connecting;
        }
        // One receiver is in the middle of a connection attempt, one waits for data that never comes.
        for addr in &addrs[1..] {
            let started = Instant::now();
            let stopped = acts.act(addr, Action::StopReceiver).await;
            assert_eq!(stopped.channels[0].receiver, Receiver::Stopped, "{series:?}");
            // Newer versions signal a connecting receiver every two seconds, and on 9.7 it reacts to the second signal.
            // An uninterrupted connection attempt takes 4 s.
            assert!(started.elapsed() < Duration::from_millis(3500), "{series:?}: {:?}", started.elapsed());
        }
    }
}

/// A named channel keeps its name. A server with two channels is not repointed.
async fn named_channels(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let addrs = topology.addresses();
    let acts = Acts::new(options());
    let replica = &topology.servers[1];
    let host = addrs[0].host();
    let key = if series.version().has_public_key_request() { ", GET_SOURCE_PUBLIC_KEY=1" } else { "" };
    let change = |name: &str, port: u16| match series {
        Series::MariaDb1011 => format!(
            "CHANGE MASTER '{name}' TO MASTER_HOST='{host}', MASTER_PORT={port}, MASTER_USER='repl', \
             MASTER_PASSWORD='repl', MASTER_USE_GTID=slave_pos"
        ),
        _ => series.words(&format!(
            "CHANGE REPLICATION SOURCE TO SOURCE_HOST='{host}', SOURCE_PORT={port}, SOURCE_USER='repl', \
             SOURCE_PASSWORD='repl', SOURCE_AUTO_POSITION=1{key} FOR CHANNEL '{name}'"
        )),
    };
    acts.act(&addrs[1], Action::ForgetSource).await;
    replica.query(&change("one", addrs[0].port())).await.unwrap();
    let started = acts.act(&addrs[1], Action::StartReceiver).await;
    assert_eq!(started.channels.iter().map(|channel| channel.name.as_str()).collect::<Vec<_>>(), ["one"]);
    assert_ne!(started.channels[0].receiver, Receiver::Stopped);
    let moved = acts.act(&addrs[1], repoint(&addrs[0])).await;
    assert_eq!((moved.channels.len(), moved.channels[0].name.as_str()), (1, "one"));
    acts.act(&addrs[1], Action::EnforceReplicationSettings { heartbeat_ms: 900, net_timeout_s: 2 }).await;
    assert_eq!(acts.act(&addrs[1], Action::Look).await.channels[0].heartbeat_interval_ms, Some(900));
    acts.act(&addrs[1], Action::StopReceiver).await;
    replica.query(&change("two", addrs[1].port())).await.unwrap();
    let refused = acts.try_act(&addrs[1], repoint(&addrs[0])).await;
    assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{refused:?}");
    let both = acts.act(&addrs[1], Action::StopReceiver).await;
    assert!(both.channels.len() == 2 && both.channels.iter().all(|channel| channel.receiver == Receiver::Stopped));
    assert!(acts.act(&addrs[1], Action::ForgetSource).await.channels.is_empty());
}

on_series! {
    named_channels: Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// Quotes, backslashes and other special characters in a password are preserved, and the password never appears in an
/// error.
async fn passwords_with_special_characters_are_quoted_and_never_printed(series: Series) {
    let password = r#"a'b"c\ ''$(id)`;-- "#;
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let addrs = topology.addresses();
    let quoted = password.replace('\\', r"\\").replace('\'', r"\'");
    for statement in [
        format!("CREATE USER 'odd'@'%' IDENTIFIED BY '{quoted}'"),
        "GRANT REPLICATION SLAVE ON *.* TO 'odd'@'%'".to_owned(),
    ] {
        topology.servers[0].query(&statement).await.unwrap();
    }
    topology.caught_up(&topology.servers[1], &topology.servers[0]).await.unwrap();
    let odd = Account { user: "odd".to_owned(), password: password.into() };
    let reach = Reach { replication: Some(odd.clone()), ..options() };
    assert!(!format!("{reach:?}").contains("$(id)"), "Debug output must not contain the password");
    Acts::new(reach).act(&addrs[1], repoint(&addrs[0])).await;
    topology.replicating(&topology.servers[1]).await.unwrap();
    let wrong = Acts::new(Reach { operator: Account { user: "unknown".to_owned(), ..odd }, ..options() });
    let error = wrong.try_act(&addrs[1], Action::Look).await.unwrap_err();
    assert!(!format!("{error} {error:?}").contains("$(id)"), "{error}");
    Acts::new(Reach { operator: account("baton"), ..options() }).act(&addrs[1], Action::Look).await;
}

on_series! {
    passwords_with_special_characters_are_quoted_and_never_printed: Mysql57 Mysql97 MariaDb1011;
}
