//! Tests of manual operations on one server: flushing binary logs, delaying replication and resetting GTIDs.

use baton::{
    core::model::{
        action::{Action, ActionError},
        gtid::GtidSet,
    },
    on_series,
    testing::{
        series::Series,
        servers::Server,
        topology::{Options, Topology},
    },
};

use super::setup::{Acts, options};

/// Returns the base name and the number of the server's current binary log.
async fn newest(server: &Server) -> (String, u32) {
    let rows = server.query("SHOW BINARY LOGS").await.unwrap();
    let log: String = rows.last().unwrap().get(0).unwrap();
    let (name, number) = log.rsplit_once('.').unwrap();
    (name.to_owned(), number.parse().unwrap())
}

async fn flushes_binary_logs_and_sets_replication_delay(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let (acts, replica) = (Acts::new(options()), &topology.servers[1]);
    topology.caught_up(replica, &topology.servers[0]).await.unwrap();
    let before = acts.act(replica.addr(), Action::Look).await;
    let (name, number) = newest(replica).await;
    acts.act(replica.addr(), Action::FlushBinaryLogs { to: None }).await;
    assert_eq!(newest(replica).await.1, number + 1, "{series:?}");
    let to = |number: u32| Action::FlushBinaryLogs { to: Some(format!("{name}.{number:06}")) };
    for _ in 0..2 {
        let seen = acts.act(replica.addr(), to(number + 3)).await;
        assert_eq!((newest(replica).await.1, &seen.executed), (number + 3, &before.executed), "{series:?}");
    }
    for other in [number, number + 1000] {
        let refused = acts.try_act(replica.addr(), to(other)).await;
        assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{series:?}: {refused:?}");
    }

    for seconds in [3600, 0] {
        let seen = acts.act(replica.addr(), Action::DelayReplication { seconds }).await;
        assert_eq!(seen.channels[0].delay_s, u64::from(seconds), "{series:?}");
        topology.replicating(replica).await.unwrap();
    }
}

async fn gtid_reset_removes_errant_gtids(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let (acts, primary, replica) = (Acts::new(options()), &topology.servers[0], &topology.servers[1]);
    topology.caught_up(replica, primary).await.unwrap();
    let to = acts.act(replica.addr(), Action::Look).await.executed;
    let own: GtidSet = "00000000-0000-0000-0000-00000000beef:1-2".parse().unwrap();
    let from = to.union(&own);
    let reset = |from: &GtidSet| Action::ResetGtids { from: from.clone(), to: to.clone() };
    let refused = async |action| match acts.try_act(replica.addr(), action).await {
        Err(ActionError::Precondition { reason, .. }) => reason,
        other => panic!("{series:?}: {other:?}"),
    };
    let guarded = series != Series::Mysql56;
    if guarded {
        replica.query("SET GLOBAL super_read_only = OFF").await.unwrap();
    }
    acts.act(replica.addr(), Action::InjectEmpty { set: own }).await;
    acts.act(replica.addr(), Action::SetReadOnly).await;
    assert_eq!(refused(reset(&from)).await, "cannot reset GTIDs while replication is running");
    acts.act(replica.addr(), Action::StopReplication).await;
    assert!(refused(reset(&GtidSet::default())).await.contains("gtid_executed changed"));
    for _ in 0..2 {
        let seen = acts.act(replica.addr(), reset(&from)).await;
        assert_eq!((&seen.executed, &seen.purged), (&to, &to), "{series:?}");
    }
    acts.act(replica.addr(), Action::StartReplication).await;
    primary.query("CREATE TABLE app.later (id INT PRIMARY KEY)").await.unwrap();
    topology.caught_up(replica, primary).await.unwrap();
}

on_series! {
    gtid_reset_removes_errant_gtids: Mysql56 Mysql57 Mysql97;
    flushes_binary_logs_and_sets_replication_delay: Mysql57 Mysql97 MariaDb1011;
}
