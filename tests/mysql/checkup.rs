//! Tests the detection of unsafe startup settings, full disks, and sessions that would block setting `read_only`.

use std::time::Duration;

use baton::{
    core::model::observation::{Holder, HolderKind},
    mysql::{
        checkup,
        options::Options as Reach,
        probe::{self, ProbeCache, ProbeOptions},
        session::{ConnectionHints, Session},
    },
    on_series,
    testing::{
        series::Series,
        servers::{Account, Server},
        topology::{Options, Topology, eventually},
    },
};

use mysql_async::prelude::Queryable;

use super::{
    documented::statements,
    setup::{account, clock, options},
};

async fn session(server: &Server, name: &str) -> Session {
    let reach = Reach { operator: account(name), ..options() };
    Session::connect(server.addr(), &reach, &ConnectionHints::default(), "baton/act", 5000).await.unwrap()
}

/// A full `MEMORY` table stands in for a full disk, because both give error 1114.
async fn unsafe_startup_settings_and_full_tables_are_reported(series: Series) {
    let topology = Topology::start(&Options { boots_read_only: false, ..Options::new(series, 0) }).await.unwrap();
    let server = &topology.servers[0];
    let found = async || checkup::make(&mut session(server, "baton").await, 5000).await.unwrap();
    let both = if series.version().has_replica_variables() {
        vec!["super_read_only", "skip_replica_start"]
    } else {
        Vec::new()
    };
    let first = found().await;
    assert_eq!((first.open_at_start, first.full, first.lacks.is_empty()), (both, false, true), "{series:?}");
    if !series.version().has_variables_info() {
        return;
    }
    server.query("SET GLOBAL super_read_only = ON").await.unwrap();
    assert_eq!(
        found().await.open_at_start,
        ["skip_replica_start"],
        "{series:?}: the startup value of super_read_only is unknown after SET GLOBAL"
    );
    server.query("SET GLOBAL read_only = OFF").await.unwrap();
    for name in ["super_read_only", "skip_replica_start"] {
        server.query(&format!("SET PERSIST_ONLY {name} = ON")).await.unwrap();
    }
    assert_eq!(found().await.open_at_start, Vec::<&str>::new(), "{series:?}");
    server.query("SET GLOBAL max_heap_table_size = 16384").await.unwrap();
    server.query("CREATE TABLE app.m (t CHAR(255)) ENGINE = MEMORY").await.unwrap();
    let fill = "INSERT INTO app.m WITH RECURSIVE n AS (SELECT 1 AS i UNION ALL SELECT i + 1 FROM n WHERE i < 900) \
                SELECT 'x' FROM n";
    let full = server.query(fill).await.unwrap_err();
    assert!(format!("{full:?}").contains("is full"), "{series:?}: {full:?}");
    assert!(found().await.full, "{series:?}");
}

/// The server started read-only and was made writable at runtime, so its current `super_read_only` does not show the
/// startup value.
async fn server_that_started_read_only_gets_no_super_read_only_warning(series: Series) {
    let topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    let found = checkup::make(&mut session(&topology.servers[0], "baton").await, 5000).await.unwrap();
    assert_eq!(found.open_at_start, ["skip_replica_start"], "{series:?}");
}

/// Probes as the account `name`, and returns the sessions that would block setting `read_only` or would lose a
/// transaction.
async fn holders(server: &Server, name: &str) -> Vec<Holder> {
    let now = clock();
    let glance = ProbeOptions { holders: true, budget_ms: 5000, ..ProbeOptions::default() };
    let mut session = session(server, name).await;
    let seen = probe::take(&mut session, &mut ProbeCache::default(), glance, move || now()).await.unwrap();
    seen.holders.unwrap()
}

async fn long_running_writes_and_table_locks_are_reported(series: Series) {
    let topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    let server = &topology.servers[0];
    server.query("CREATE TABLE app.t (id INT)").await.unwrap();
    assert_eq!(holders(server, "baton").await, [], "{series:?}");
    let found = async |wanted: HolderKind| {
        let found =
            async || Ok(holders(server, "baton").await.iter().any(|one| one.kind == wanted && one.seconds >= 2));
        eventually("the probe reports the session", Duration::from_secs(120), found).await.unwrap();
    };
    tokio::select! {
        done = server.query("INSERT INTO app.t SELECT SLEEP(30)") => panic!("{series:?}: {done:?}"),
        () = found(HolderKind::Writes) => {}
    }
    if series.version().shows_locks() {
        let mut client = server.connect(Account::App).await.unwrap();
        client.query_drop("LOCK TABLES app.t WRITE").await.unwrap();
        found(HolderKind::Locks).await;
    }
}

/// A transaction that is idle between two statements does not block `read_only`, but it cannot commit afterward.
async fn long_uncommitted_transactions_are_reported(series: Series) {
    let topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    let server = &topology.servers[0];
    let few = if series == Series::MariaDb1011 { "REPLICATION CLIENT, SLAVE MONITOR" } else { "REPLICATION CLIENT" };
    let others = [
        "CREATE TABLE app.t (id INT)".to_owned(),
        "CREATE USER 'few'@'%' IDENTIFIED BY 'few'".to_owned(),
        format!("GRANT {few} ON *.* TO 'few'@'%'"),
    ];
    for statement in statements(series).into_iter().chain(others) {
        server.query(&statement).await.unwrap();
    }
    let begin = async |statement: &str| {
        let mut client = server.connect(Account::App).await.unwrap();
        client.query_drop("BEGIN").await.unwrap();
        client.query_drop(statement).await.unwrap();
        client
    };
    let _reader = begin("SELECT * FROM app.t").await;
    let mut batch = begin("INSERT INTO app.t VALUES (1)").await;
    let found = async || Ok(!holders(server, "least").await.is_empty());
    eventually("the probe reports the session", Duration::from_secs(120), found).await.unwrap();
    let found = holders(server, "least").await;
    let [Holder { id, seconds: 5..30, kind: HolderKind::Uncommitted }] = found[..] else {
        panic!("{series:?}: {found:?}")
    };
    assert_eq!(id, u64::from(batch.id()), "{series:?}");
    assert_eq!(
        holders(server, "few").await,
        [],
        "{series:?}: without the privilege, the probe succeeds and lists no sessions"
    );
    server.query("SET GLOBAL read_only = ON").await.unwrap();
    let refused = batch.query_drop("COMMIT").await;
    let is_1290 = matches!(&refused, Err(mysql_async::Error::Server(error)) if error.code == 1290);
    assert!(is_1290, "{series:?}: {refused:?}");
}

on_series! {
    server_that_started_read_only_gets_no_super_read_only_warning: Mysql80 Mysql97;
    unsafe_startup_settings_and_full_tables_are_reported: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
    long_uncommitted_transactions_are_reported: Mysql56 Mysql57 Mysql80 Mysql84 Mysql97 MariaDb1011;
    long_running_writes_and_table_locks_are_reported: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}
