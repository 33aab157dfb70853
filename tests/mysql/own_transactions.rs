//! Tests of the actions that keep Baton's own transactions from making a server errant, with the documented privileges.

use std::time::Duration;

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::{Epoch, ServerAddr},
    },
    mysql::options::Options as Reach,
    on_series,
    testing::{
        series::Series,
        topology::{Options, Topology, eventually},
    },
};

use super::{
    documented,
    setup::{Acts, account, options},
};

const CLAIM: Action = Action::Claim { epoch: Epoch(3), valid_ms: 30_000 };

fn write_epoch(wait_ms: u64) -> Action {
    Action::WriteEpoch { epoch: Epoch(3), old_primary: None, wait_ms }
}

/// Starts a primary with two stopped replicas, and an executor with the documented account.
async fn stopped_replicas(servers: Options) -> (Topology, Acts, [ServerAddr; 3]) {
    let topology = Topology::start(&servers).await.unwrap();
    for statement in documented::statements(servers.series) {
        topology.servers[0].query(&statement).await.unwrap();
    }
    let acts = Acts::new(Reach { operator: account("least"), ..options() });
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, &topology.servers[0]).await.unwrap();
        acts.act(replica.addr(), Action::StopReceiver).await;
    }
    let addresses = topology.addresses().try_into().unwrap();
    (topology, acts, addresses)
}

/// Both replicas create the table and write the row of one epoch. One of them then follows the other.
async fn server_with_an_abandoned_epoch_row_follows_the_new_primary(series: Series) {
    let (topology, acts, [_, new, abandoned]) = stopped_replicas(Options::new(series, 2)).await;
    for server in [&abandoned, &new] {
        acts.act(server, CLAIM).await;
        acts.act(server, write_epoch(5000)).await;
    }
    let has = async |server| acts.act(server, Action::Look).await.executed;
    let adopt = async || {
        let set = has(&abandoned).await.subtract(&has(&new).await);
        let executed = acts.act(&new, Action::AdoptOwnTransactions { from: abandoned.clone(), set }).await.executed;
        executed.contains(&has(&abandoned).await)
    };
    assert!(adopt().await, "{series:?}");

    let repoint = format!(
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT={}, SOURCE_USER='repl', \
         SOURCE_PASSWORD='repl', SOURCE_AUTO_POSITION=1",
        new.port()
    );
    topology.servers[2].query(&series.words(&repoint)).await.unwrap();
    acts.act(&abandoned, Action::Repoint { source: new.clone(), semi_sync: None }).await;
    acts.act(&abandoned, Action::SetReadOnly).await;
    let stopped = async || {
        let channel = acts.act(&abandoned, Action::Look).await.channels.remove(0);
        Ok(!channel.applier_running && channel.applier_error.is_some_and(|error| error.code == 1062))
    };
    eventually("the applier meets the second row", Duration::from_secs(60), stopped).await.unwrap();
    acts.act(&abandoned, Action::SkipOwnDuplicate { executed: has(&abandoned).await }).await;
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();

    // A client's row is neither adopted nor skipped, even beside a transaction of Baton's.
    topology.servers[1].query("CREATE TABLE app.t (id INT PRIMARY KEY)").await.unwrap();
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();
    if series.version().has_super_read_only() {
        topology.servers[2].query("SET GLOBAL super_read_only = OFF").await.unwrap();
    }
    topology.servers[2].query("INSERT INTO baton.epoch VALUES (4, '', '', NOW())").await.unwrap();
    topology.servers[2].query("INSERT INTO app.t VALUES (1)").await.unwrap();
    let before = has(&new).await;
    assert!(!adopt().await && has(&new).await == before, "{series:?}");
    topology.servers[1].query("INSERT INTO app.t VALUES (1)").await.unwrap();
    eventually("the applier meets the client's row", Duration::from_secs(60), stopped).await.unwrap();
    acts.act(&abandoned, Action::SkipOwnDuplicate { executed: has(&abandoned).await }).await;
    assert!(stopped().await.unwrap(), "{series:?}");
}

/// MySQL logs these statements under a replica's own UUID, although the replica is read-only.
async fn emptied_memory_table_and_flush_are_adopted(series: Series) {
    let (mut topology, acts, [primary, replica, _]) = stopped_replicas(Options::new(series, 2)).await;
    topology.servers[0].query("CREATE TABLE app.m (id INT) ENGINE = MEMORY").await.unwrap();
    acts.act(&replica, Action::StartReceiver).await;
    topology.caught_up(&topology.servers[1], &topology.servers[0]).await.unwrap();
    topology.servers[1].restart().await.unwrap();
    for statement in ["SELECT * FROM app.m", "FLUSH PRIVILEGES"] {
        topology.servers[1].query(statement).await.unwrap();
    }
    let acts = Acts::new(Reach { operator: account("least"), ..options() });
    let set =
        acts.act(&replica, Action::Look).await.executed.subtract(&acts.act(&primary, Action::Look).await.executed);
    let adopted = acts.act(&primary, Action::AdoptOwnTransactions { from: replica, set: set.clone() }).await;
    assert!(set.count() == 2 && adopted.executed.contains(&set), "{series:?}: {set}");
}

on_series! {
    emptied_memory_table_and_flush_are_adopted: Mysql80 Mysql97;
    server_with_an_abandoned_epoch_row_follows_the_new_primary: Mysql56 Mysql57 Mysql80 Mysql97;
}

/// The epoch write succeeds only if a commit gets its ACK, also when the row is already there.
#[tokio::test]
async fn repeated_epoch_write_needs_an_ack() {
    let semi_sync = Options { semi_sync_acks: Some(1), ..Options::new(Series::Mysql97, 2) };
    let (_topology, acts, [_, new, replica]) = stopped_replicas(semi_sync).await;
    acts.act(&new, CLAIM).await;
    acts.act(&new, write_epoch(5000)).await;
    acts.act(&new, Action::SemiSyncSource { on: true, wait_count: 1 }).await;

    acts.act(&new, CLAIM).await;
    let alone = acts.try_act(&new, write_epoch(400)).await;
    assert!(matches!(alone, Err(ActionError::Contact { .. })), "{alone:?}");

    acts.act(&replica, Action::Repoint { source: new.clone(), semi_sync: Some(true) }).await;
    let connected = async || Ok(acts.act(&new, Action::Look).await.semi_sync.source.unwrap().clients == 1);
    eventually("the replica connects", Duration::from_secs(60), connected).await.unwrap();
    acts.act(&new, CLAIM).await;
    let confirmed = acts.act(&new, write_epoch(5000)).await;
    assert!(confirmed.semi_sync.source.is_some_and(|source| source.lossless()));
    assert!(acts.act(&new, Action::Unfence).await.settings.writable());
}
