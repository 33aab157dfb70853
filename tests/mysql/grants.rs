//! Tests that the account documented in `docs/mysql.md` can perform every step of a failover, and that Baton reports no
//! missing privilege for it.

use baton::{
    core::model::{
        action::Action,
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        observation::{Channel, Receiver},
    },
    mysql::{
        options::Options as Reach,
        privileges,
        session::{ConnectionHints, Session},
    },
    on_series,
    testing::{
        series::Series,
        topology::{Options, Topology, eventually},
    },
};
use std::time::Duration;

use super::{
    documented::statements,
    setup::{Acts, account, options},
};

/// Runs all actions of a failover from the first server to the second, with only the documented privileges.
async fn the_documented_account_fails_over(series: Series) {
    let semi_sync_acks = series.version().has_semi_sync_count().then_some(1);
    let topology = Topology::start(&Options { semi_sync_acks, ..Options::new(series, 2) }).await.unwrap();
    for statement in statements(series) {
        topology.servers[0].query(&statement).await.unwrap_or_else(|error| panic!("{series:?}: {statement}: {error}"));
    }
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, &topology.servers[0]).await.unwrap();
    }
    let reach = Reach { operator: account("least"), ..options() };
    let [old, new, other]: [ServerAddr; 3] = topology.addresses().try_into().unwrap();
    let mut session = Session::connect(&old, &reach, &ConnectionHints::default(), "baton/act", 5000).await.unwrap();
    let held = privileges::held(&mut session, 5000).await.unwrap();
    assert_eq!(privileges::missing(session.version, &held), Vec::<&str>::new(), "{series:?}: {held:?}");
    let acts = Acts::new(reach);
    let heartbeats = Action::EnforceReplicationSettings { heartbeat_ms: 500, net_timeout_s: 2 };
    acts.act(&other, heartbeats).await;
    acts.act(&other, Action::RestartReceiver).await;
    for replica in [&new, &other] {
        acts.act(replica, Action::StopReceiver).await;
    }
    acts.act(&old, Action::Fence).await;
    acts.act(&new, Action::StartApplier).await;
    acts.act(&new, Action::WaitApplied { set: GtidSet::default(), wait_ms: 100 }).await;
    acts.act(&new, Action::Claim { epoch: Epoch(1), valid_ms: 5000 }).await;
    if semi_sync_acks.is_some() {
        acts.act(&new, Action::SemiSyncSource { on: true, wait_count: 1 }).await;
    }
    acts.act(&other, Action::Repoint { source: new.clone(), semi_sync: semi_sync_acks.map(|_| true) }).await;
    acts.act(&new, Action::WriteEpoch { epoch: Epoch(1), old_primary: Some(old.clone()), wait_ms: 2000 }).await;
    assert!(acts.act(&new, Action::Unfence).await.settings.writable(), "{series:?}");
    acts.act(&new, Action::ForgetSource).await;
    acts.act(&old, Action::Repoint { source: new.clone(), semi_sync: None }).await;
    acts.act(&old, Action::SetReadOnly).await;
    for replica in [&old, &other] {
        follows(&acts, replica, &new).await;
    }
    let rows = topology.servers[1].value("SELECT COUNT(*) FROM baton.epoch").await.unwrap();
    assert_eq!(rows, "1", "{series:?}");
}

async fn follows(acts: &Acts, replica: &ServerAddr, source: &ServerAddr) {
    let running = |channel: &Channel| {
        channel.source.as_ref() == Some(source) && channel.receiver == Receiver::Running && channel.applier_running
    };
    let follows = async || Ok(acts.act(replica, Action::Look).await.channels.iter().any(running));
    eventually("the replica replicates from the new primary", Duration::from_secs(120), follows).await.unwrap();
}

on_series! {
    the_documented_account_fails_over: Mysql56 Mysql57 Mysql80 Mysql84 Mysql97 MariaDb1011;
}
