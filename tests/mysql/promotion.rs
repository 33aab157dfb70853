//! Tests of the promotion lock, the epoch row and fencing.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::Epoch,
        observation::FailureKind,
    },
    mysql::{
        dialect::promotion::epoch_sessions,
        session::{ConnectionHints, Session},
    },
    on_series,
    testing::{
        series::Series,
        servers::{self, Account},
        topology::{Options, Topology, eventually},
    },
};
use mysql_async::{Conn, prelude::Queryable};
use tokio::time::{sleep, timeout};

use super::setup::{AMPLE_MS, Acts, options};

const SECOND: Duration = Duration::from_secs(1);

fn claim(epoch: u64) -> Action {
    Action::Claim { epoch: Epoch(epoch), valid_ms: AMPLE_MS }
}

fn epoch(epoch: u64, wait_ms: u64) -> Action {
    Action::WriteEpoch { epoch: Epoch(epoch), old_primary: None, wait_ms }
}

/// A promotion with a higher epoch kills the session of a lower one. The lower epoch cannot take the promotion lock
/// again.
async fn higher_epoch_takes_over_the_promotion_lock(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let addr = topology.servers[1].addr();
    let (old, new) = (Acts::new(options()), Acts::new(options()));
    old.act(addr, Action::StopReceiver).await;
    old.act(addr, claim(4)).await;
    new.act(addr, claim(5)).await;
    for action in [epoch(4, 1000), Action::Unfence] {
        let late = old.try_act(addr, action).await;
        assert!(
            matches!(late, Err(ActionError::Contact { .. } | ActionError::Precondition { .. })),
            "{series:?}: {late:?}"
        );
    }
    assert!(!new.act(addr, Action::Look).await.settings.writable(), "{series:?}");
    new.act(addr, epoch(5, AMPLE_MS)).await;
    assert!(new.act(addr, Action::Unfence).await.settings.writable(), "{series:?}");
    let uuid = topology.servers[1].value("SELECT server_uuid FROM baton.epoch WHERE epoch = 5").await.unwrap();
    assert_eq!(uuid, new.act(addr, Action::Look).await.identity.uuid, "{series:?}");

    let stale = old.try_act(addr, claim(4)).await;
    assert!(matches!(stale, Err(ActionError::Precondition { .. })), "{series:?}: {stale:?}");
    // An executor that resumes the same recovery finds its epoch row already written, and succeeds.
    let successor = Acts::new(options());
    successor.act(addr, claim(5)).await;
    successor.act(addr, epoch(5, AMPLE_MS)).await;
    assert!(successor.act(addr, Action::Unfence).await.settings.writable(), "{series:?}");
    let rows = topology.servers[1].value("SELECT COUNT(*) FROM baton.epoch").await.unwrap();
    assert_eq!(rows, "1", "{series:?}");
}

on_series! {
    higher_epoch_takes_over_the_promotion_lock: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// Without a semi-sync replica, the commit of the epoch row waits and the server stays read-only. The promotion
/// completes once a replica connects.
#[tokio::test]
async fn epoch_write_waits_for_a_semi_sync_replica() {
    let topology =
        Topology::start(&Options { semi_sync_acks: Some(1), ..Options::new(Series::Mysql97, 2) }).await.unwrap();
    let addrs = topology.addresses();
    let acts = Acts::new(options());
    for replica in &addrs[1..] {
        acts.act(replica, Action::StopReceiver).await;
    }
    acts.act(&addrs[1], claim(3)).await;
    acts.act(&addrs[1], Action::SemiSyncSource { on: true, wait_count: 1 }).await;
    for _ in 0..2 {
        // The action's own timeout is longer than this deadline, so only `wait_ms` can end it in time.
        let waits = timeout(30 * SECOND, acts.try_act(&addrs[1], epoch(3, 400))).await.unwrap();
        let Err(ActionError::Contact { failure, .. }) = &waits else { panic!("{waits:?}") };
        assert_eq!(failure.kind, FailureKind::Silent, "{failure:?}");
    }
    assert!(!acts.act(&addrs[1], Action::Look).await.settings.writable());
    // Start again by taking the promotion lock, as a recovery does.
    acts.act(&addrs[1], claim(3)).await;
    acts.act(&addrs[2], Action::Repoint { source: addrs[1].clone(), semi_sync: Some(true) }).await;
    acts.act(&addrs[1], epoch(3, AMPLE_MS)).await;
    let written = acts.act(&addrs[1], Action::Look).await;
    assert_eq!(written.semi_sync.source.as_ref().map(|source| source.clients), Some(1));
    assert!(acts.act(&addrs[1], Action::Unfence).await.settings.writable());
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();
    assert_eq!(topology.servers[2].value("SELECT COUNT(*) FROM baton.epoch").await.unwrap(), "1");
}

/// A server that hangs while the promotion lock is being taken does not extend the promotion deadline.
#[tokio::test]
async fn hung_server_does_not_extend_the_promotion_deadline() {
    let mut topology = Topology::start(&Options::new(Series::Mysql97, 1)).await.unwrap();
    let acts = Acts::new(options());
    let addr = topology.servers[1].addr().clone();
    acts.act(&addr, Action::StopReceiver).await;
    topology.servers[1].freeze().unwrap();
    let claiming = acts.try_act(&addr, Action::Claim { epoch: Epoch(1), valid_ms: 1500 });
    let (claimed, ()) = tokio::join!(claiming, async {
        sleep(SECOND).await;
        topology.servers[1].thaw().unwrap();
    });
    if claimed.is_ok() {
        sleep(Duration::from_millis(600)).await;
    }
    let late = acts.try_act(&addr, Action::Unfence).await;
    assert!(matches!(late, Err(ActionError::Precondition { .. })), "{claimed:?} {late:?}");
    assert!(!acts.act(&addr, Action::Look).await.settings.writable());
}

/// Fencing disconnects ordinary clients on every version, with or without `offline_mode`, and leaves the server
/// read-only.
async fn fence_disconnects_clients(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let acts = Acts::new(options());
    let server = &topology.servers[0];
    let mut client = server.connect(Account::App).await.unwrap();
    client.query_drop("SELECT 1").await.unwrap();
    let fenced = acts.act(server.addr(), Action::Fence).await;
    assert!(!fenced.settings.writable(), "{series:?}");
    let ended = timeout(3 * SECOND, client.query_drop("SELECT 1")).await.unwrap();
    assert!(ended.is_err(), "{series:?}: fencing must kill the client session");
    // Fencing is idempotent. `SetReadOnly` then turns `offline_mode` off, so that clients can read again.
    acts.act(server.addr(), Action::Fence).await;
    let open = acts.act(server.addr(), Action::SetReadOnly).await;
    assert!(open.settings.read_only && !open.settings.offline_mode, "{series:?}");
    eventually("clients can connect again", 120 * SECOND, async || Ok(server.connect(Account::App).await.is_ok()))
        .await
        .unwrap();
}

on_series! {
    fence_disconnects_clients: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

on_series! {
    fence_confirms_no_commit_of_a_client_that_reconnects: Mysql84 MariaDb1011;
}

/// MariaDB has no `offline_mode`, and on MySQL an administrator is exempt from it. Clients whose commits are waiting must
/// be killed before semi-sync is disabled. No write may be confirmed, although the clients reconnect immediately.
async fn fence_confirms_no_commit_of_a_client_that_reconnects(series: Series) {
    let more =
        ["--rpl-semi-sync-slave-enabled=ON", "--rpl-semi-sync-master-timeout=1000000000"].map(str::to_owned).to_vec();
    let servers = match series {
        Series::MariaDb1011 => Options { more, ..Options::new(series, 1) },
        _ => Options { semi_sync_acks: Some(1), ..Options::new(series, 1) },
    };
    let topology = Topology::start(&servers).await.unwrap();
    let addrs = topology.addresses();
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    if series == Series::Mysql84 {
        topology.servers[0].query("GRANT CONNECTION_ADMIN ON *.* TO app").await.unwrap();
    }
    let acts = Acts::new(options());
    acts.act(&addrs[0], Action::SemiSyncSource { on: true, wait_count: 1 }).await;
    acts.act(&addrs[1], Action::RestartReceiver).await;
    eventually("the semi-sync replica has connected", 120 * SECOND, async || {
        Ok(acts.act(&addrs[0], Action::Look).await.semi_sync.source.is_some_and(|source| source.clients == 1))
    })
    .await
    .unwrap();
    acts.act(&addrs[1], Action::StopReceiver).await;
    let confirmed = Arc::new(AtomicU32::new(0));
    let clients = (0..16).map(|first| {
        let (addr, confirmed) = (addrs[0].clone(), Arc::clone(&confirmed));
        tokio::spawn(async move {
            for id in (first..).step_by(16) {
                let Ok(mut client) = Conn::new(servers::options(&addr, Account::App)).await else { continue };
                let written = client.query_drop(format!("INSERT INTO app.t VALUES ({id})")).await;
                confirmed.fetch_add(u32::from(written.is_ok()), Ordering::SeqCst);
            }
        })
    });
    let clients: Vec<_> = clients.collect();
    eventually("a commit waits for a semi-sync ACK", 120 * SECOND, async || {
        Ok(acts.act(&addrs[0], Action::Look).await.semi_sync.source.is_some_and(|source| source.waiting > 0))
    })
    .await
    .unwrap();
    let fenced = acts.act(&addrs[0], Action::Fence).await;
    assert!(!fenced.settings.writable());
    sleep(SECOND / 2).await;
    clients.iter().for_each(tokio::task::JoinHandle::abort);
    assert_eq!(confirmed.load(Ordering::SeqCst), 0, "fencing must not confirm any commit to a client");
}

/// The rollback of a killed statement delays `super_read_only`, and an administrator can reconnect meanwhile.
#[tokio::test]
async fn fence_keeps_semi_sync_until_the_server_is_read_only() {
    let topology =
        Topology::start(&Options { semi_sync_acks: Some(1), ..Options::new(Series::Mysql84, 0) }).await.unwrap();
    let (server, addr, acts) = (&topology.servers[0], topology.addresses().remove(0), Acts::new(options()));
    acts.act(&addr, Action::SemiSyncSource { on: false, wait_count: 0 }).await;
    server.query("CREATE TABLE app.t (id SERIAL, text CHAR(40), KEY (text))").await.unwrap();
    acts.act(&addr, Action::SemiSyncSource { on: true, wait_count: 1 }).await;
    let mut client = Conn::new(servers::options(&addr, Account::App)).await.unwrap();
    let endless = "INSERT /*+ SET_VAR(cte_max_recursion_depth = 1000) */ INTO app.t (text) WITH RECURSIVE n (i) AS \
        (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 999) SELECT MD5(RAND()) FROM n a, n b, n c";
    let writing = tokio::spawn(async move { client.query_drop(endless).await });
    let large = "SELECT COUNT(*) FROM information_schema.INNODB_TRX WHERE trx_rows_modified > 150000";
    eventually("a large statement", 120 * SECOND, async || {
        // InnoDB refreshes this table only after 100 ms without a reader.
        sleep(SECOND / 5).await;
        Ok(server.value(large).await? == "1")
    })
    .await
    .unwrap();
    let fenced = acts.act(&addr, Action::Fence).await;
    assert!(fenced.settings.super_read_only || fenced.semi_sync.source.is_some_and(|source| source.enabled));
    assert!(writing.await.unwrap().is_err());
    eventually("a repeated fence", 120 * SECOND, async || {
        let fenced = acts.act(&addr, Action::Fence).await;
        Ok(fenced.settings.super_read_only && fenced.semi_sync.source.is_some_and(|source| !source.enabled))
    })
    .await
    .unwrap();
}

/// Setting `super_read_only` takes two locks. A server that got only the first is already `read_only`, so the failure
/// must not be reported as "nothing changed".
#[tokio::test]
async fn partly_read_only_server_is_not_reported_as_unchanged() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
    let (acts, server) = (Acts::new(options()), &topology.servers[0]);
    server.query("CREATE TABLE app.t (id INT PRIMARY KEY)").await.unwrap();
    for (read_only, as_it_was) in [("OFF", true), ("ON", false)] {
        server.query(&format!("SET GLOBAL read_only = {read_only}")).await.unwrap();
        let mut holder = server.connect(Account::Baton).await.unwrap();
        holder.query_drop("LOCK TABLES app.t WRITE").await.unwrap();
        let error = acts.try_act(server.addr(), Action::BlockWrites).await.unwrap_err();
        assert_eq!(matches!(error, ActionError::Refused { code: 1205, .. }), as_it_was, "{error:?}");
        assert_eq!(matches!(error, ActionError::Contact { .. }), !as_it_was, "{error:?}");
        holder.disconnect().await.unwrap();
    }
}

/// While `super_read_only` waits for its first lock, the variable is on, but clients still commit (M4).
#[tokio::test]
async fn server_that_waits_to_become_read_only_is_reported_as_writable() {
    let topology = Topology::start(&Options::new(Series::Mysql84, 0)).await.unwrap();
    let (acts, server) = (Acts::new(options()), &topology.servers[0]);
    server.query("CREATE TABLE app.t (id INT PRIMARY KEY)").await.unwrap();
    let mut holder = server.connect(Account::App).await.unwrap();
    holder.query_drop("LOCK TABLES app.t WRITE").await.unwrap();
    let look = async {
        let waits = async || Ok(server.value("SELECT @@super_read_only").await? == "1");
        eventually("the statement waits", Duration::from_secs(20), waits).await.unwrap();
        let seen = acts.act(server.addr(), Action::Look).await;
        holder.query_drop("INSERT INTO app.t VALUES (1); UNLOCK TABLES").await.unwrap();
        seen.settings
    };
    let (set, settings) = tokio::join!(server.query("SET GLOBAL super_read_only = ON"), look);
    set.unwrap();
    assert!(settings.writable() && !settings.super_read_only, "{settings:?}");
    assert!(acts.act(server.addr(), Action::Look).await.settings.super_read_only);
}

/// The statement that makes a promoted server writable also turns `offline_mode` off.
#[tokio::test]
async fn unfencing_ends_offline_mode() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 1)).await.unwrap();
    let acts = Acts::new(options());
    let addr = topology.servers[1].addr();
    acts.act(addr, Action::Fence).await;
    acts.act(addr, claim(1)).await;
    acts.act(addr, epoch(1, AMPLE_MS)).await;
    let open = acts.act(addr, Action::Unfence).await;
    assert!(open.settings.writable() && !open.settings.offline_mode);
}

/// Enabling the semi-sync source side on a replica stalls its applier (M10). Disabling it releases the applier.
#[tokio::test]
async fn disabling_semi_sync_source_releases_a_stalled_applier() {
    let topology =
        Topology::start(&Options { semi_sync_acks: Some(1), ..Options::new(Series::Mysql97, 2) }).await.unwrap();
    let addrs = topology.addresses();
    let acts = Acts::new(options());
    let on = acts.act(&addrs[1], Action::SemiSyncSource { on: true, wait_count: 2 }).await;
    let source = on.semi_sync.source.unwrap();
    assert!(source.enabled && source.after_sync && source.wait_no_replica && source.wait_count == 2, "{source:?}");
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY)").await.unwrap();
    let executed = acts.act(&addrs[0], Action::Look).await.executed;
    let wait = Action::WaitApplied { set: executed.clone(), wait_ms: 700 };
    assert!(
        !acts.act(&addrs[1], wait.clone()).await.executed.contains(&executed),
        "the applier thread must wait for semi-sync ACKs"
    );
    acts.act(&addrs[1], Action::SemiSyncSource { on: false, wait_count: 0 }).await;
    assert!(acts.act(&addrs[1], wait).await.executed.contains(&executed));
    let off = acts.act(&addrs[1], Action::SemiSyncReplica { on: false }).await;
    assert_eq!(off.semi_sync.replica_enabled, Some(false));
    assert!(off.semi_sync.replica_active, "semi-sync stays active until the receiver thread restarts");
    acts.act(&addrs[1], Action::RestartReceiver).await;
    topology.replicating(&topology.servers[1]).await.unwrap();
    assert!(!acts.act(&addrs[1], Action::Look).await.semi_sync.replica_active);
}

/// MariaDB has semi-sync built in, but can wait for only one ACK. The MySQL 5.6 fixture has no semi-sync plugins.
#[tokio::test]
async fn semi_sync_actions_respect_limits_of_mariadb_and_missing_plugins() {
    let topology = Topology::start(&Options::new(Series::MariaDb1011, 1)).await.unwrap();
    let acts = Acts::new(options());
    let addr = topology.servers[0].addr();
    let two = acts.try_act(addr, Action::SemiSyncSource { on: true, wait_count: 2 }).await;
    assert!(matches!(two, Err(ActionError::Precondition { .. })), "{two:?}");
    let one = acts.act(addr, Action::SemiSyncSource { on: true, wait_count: 1 }).await;
    let source = one.semi_sync.source.unwrap();
    assert!(source.enabled && source.wait_count == 1 && !source.lossless(), "{source:?}");
    acts.act(addr, Action::SemiSyncSource { on: false, wait_count: 0 }).await;

    let topology = Topology::start(&Options::new(Series::Mysql56, 0)).await.unwrap();
    let addr = topology.servers[0].addr();
    for (action, fits) in [
        (Action::SemiSyncSource { on: true, wait_count: 1 }, false),
        (Action::SemiSyncSource { on: false, wait_count: 0 }, true),
        (Action::SemiSyncReplica { on: true }, false),
        (Action::SemiSyncReplica { on: false }, true),
    ] {
        assert_eq!(acts.try_act(addr, action.clone()).await.is_ok(), fits, "{action:?}");
    }
}

/// No epoch row exists yet, so only the tag on its session shows that a promotion with a higher epoch is in progress.
async fn lower_epoch_cannot_take_a_held_promotion_lock(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    let addr = topology.servers[1].addr();
    let (old, new) = (Acts::new(options()), Acts::new(options()));
    new.act(addr, Action::StopReceiver).await;
    new.act(addr, claim(5)).await;
    let late = old.try_act(addr, claim(4)).await;
    assert!(matches!(late, Err(ActionError::Precondition { .. })), "{series:?}: {late:?}");
    new.act(addr, epoch(5, AMPLE_MS)).await;
    assert!(new.act(addr, Action::Unfence).await.settings.writable(), "{series:?}");
}

on_series! {
    lower_epoch_cannot_take_a_held_promotion_lock: Mysql57 Mysql80 Mysql97;
}

/// A statement sent on a standby session while the server was unreachable, such as a fence, could otherwise arrive
/// after the server is writable again.
#[tokio::test]
async fn taking_the_promotion_lock_kills_standby_sessions() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 1)).await.unwrap();
    let addr = topology.servers[1].addr();
    let mut ready = Session::connect(addr, &options(), &ConnectionHints::default(), "baton/act", 5000).await.unwrap();
    // Every standby session runs this query before it is stored, which tags it with epoch 0.
    ready.query("list promotion sessions", epoch_sessions(ready.version), 1, 5000).await.unwrap();
    ready.query("SELECT 1", "SELECT 1", 1, 5000).await.unwrap();
    Acts::new(options()).act(addr, claim(1)).await;
    assert!(ready.query("SELECT 1", "SELECT 1", 1, 5000).await.is_err());
}
