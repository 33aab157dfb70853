//! `super_read_only` does not stop the two phases of an XA transaction (M15), so a demotion waits for them.

use baton::{
    mysql::{
        dialect::instance::standby::INNODB_STATUS,
        last_commits::{LastCommits, OpenChanges},
        local::SqlError,
    },
    testing::{
        series::Series,
        servers::{Account, Server},
        topology::{Options, Topology},
    },
};
use mysql_async::{Row, prelude::Queryable};

const LISTED: &str = "SELECT COUNT(*) FROM information_schema.INNODB_TRX";

async fn start() -> Topology {
    let topology = Topology::start(&Options::new(Series::Mysql84, 0)).await.unwrap();
    // An update of the statistics would be a pending transaction for a moment.
    topology.servers[0].query("CREATE TABLE app.t (id INT PRIMARY KEY) STATS_PERSISTENT = 0").await.unwrap();
    topology
}

async fn rows(server: &Server, text: &str) -> Vec<Vec<String>> {
    let texts = |row: Row| row.unwrap().into_iter().map(mysql_async::from_value).collect();
    server.query(text).await.unwrap().into_iter().map(texts).collect()
}

/// Another client reads `INNODB_TRX` all the time, which keeps MySQL from refreshing that table.
async fn are_pending(commits: &mut LastCommits, server: &Server) -> bool {
    let other_reader = async {
        loop {
            rows(server, LISTED).await;
        }
    };
    tokio::select! {
        pending = commits.are_pending(|text| async move { Ok(rows(server, text).await) }) => pending.unwrap(),
        never = other_reader => never,
    }
}

#[tokio::test]
async fn xa_transaction_is_pending_until_it_has_committed() {
    let (topology, mut commits) = (start().await, LastCommits::default());
    let server = &topology.servers[0];
    let (mut xa, mut plain) =
        (server.connect(Account::App).await.unwrap(), server.connect(Account::App).await.unwrap());
    // The second round shows that nothing is remembered from before the server was writable again.
    for id in [1, 2] {
        server.query("SET GLOBAL read_only = OFF").await.unwrap();
        assert!(are_pending(&mut commits, server).await);
        xa.query_drop(format!("XA START 'x'; INSERT INTO app.t VALUES ({id})")).await.unwrap();
        plain.query_drop("BEGIN; INSERT INTO app.t VALUES (3)").await.unwrap();
        server.query("SET GLOBAL super_read_only = ON").await.unwrap();
        for step in ["END", "PREPARE", "COMMIT"] {
            assert!(are_pending(&mut commits, server).await, "before XA {step}");
            xa.query_drop(format!("XA {step} 'x'")).await.unwrap();
        }
        assert!(!are_pending(&mut commits, server).await);
        plain.query_drop("COMMIT").await.unwrap_err();
    }
    assert_eq!(server.value("SELECT GROUP_CONCAT(id) FROM app.t").await.unwrap(), "1,2");
}

#[tokio::test]
async fn later_xa_transactions_are_not_pending_and_add_no_gtid() {
    let (topology, mut commits) = (start().await, LastCommits::default());
    let server = &topology.servers[0];
    let mut xa = server.connect(Account::App).await.unwrap();
    xa.query_drop("XA START 'early'; INSERT INTO app.t VALUES (1)").await.unwrap();
    server.query("SET GLOBAL super_read_only = ON").await.unwrap();
    assert!(are_pending(&mut commits, server).await);
    xa.query_drop("XA END 'early'; XA PREPARE 'early'; XA COMMIT 'early'; XA START 'late'").await.unwrap();
    assert!(!are_pending(&mut commits, server).await);

    let executed = server.value("SELECT @@gtid_executed").await.unwrap();
    xa.query_drop("INSERT INTO app.t VALUES (2)").await.unwrap_err();
    for step in ["END", "PREPARE", "COMMIT"] {
        xa.query_drop(format!("XA {step} 'late'")).await.unwrap();
        assert!(!are_pending(&mut commits, server).await, "after XA {step}");
    }
    assert_eq!(server.value("SELECT @@gtid_executed").await.unwrap(), executed);
}

#[tokio::test]
async fn xa_transaction_is_found_without_instrumentation() {
    let topology = start().await;
    let server = &topology.servers[0];
    let mut xa = server.connect(Account::App).await.unwrap();
    for (table, column, rows) in [
        ("setup_instruments", "ENABLED", "NAME = 'transaction'"),
        ("setup_consumers", "ENABLED", "NAME = 'global_instrumentation'"),
        ("setup_consumers", "ENABLED", "NAME = 'thread_instrumentation'"),
        ("setup_consumers", "ENABLED", "NAME = 'events_transactions_current'"),
        ("threads", "INSTRUMENTED", &format!("PROCESSLIST_ID = {}", xa.id())),
    ] {
        let mut commits = LastCommits::default();
        let set = |value| format!("UPDATE performance_schema.{table} SET {column} = '{value}' WHERE {rows}");
        server.query(&set("NO")).await.unwrap();
        // Another reader leaves an empty result in MySQL's cache.
        server.query(LISTED).await.unwrap();
        xa.query_drop("XA START 'x'; INSERT INTO app.t VALUES (1); XA END 'x'").await.unwrap();
        server.query("SET GLOBAL super_read_only = ON").await.unwrap();
        assert!(are_pending(&mut commits, server).await, "{rows}");
        xa.query_drop("XA ROLLBACK 'x'").await.unwrap();
        assert!(!are_pending(&mut commits, server).await, "{rows}");
        server.query("SET GLOBAL read_only = OFF").await.unwrap();
        server.query(&set("YES")).await.unwrap();
    }
}

#[tokio::test]
async fn xa_transaction_is_found_if_instrumentation_starts_after_it() {
    let topology = start().await;
    let server = &topology.servers[0];
    let mut xa = server.connect(Account::App).await.unwrap();
    let record = |value| {
        format!("UPDATE performance_schema.setup_instruments SET ENABLED = '{value}' WHERE NAME = 'transaction'")
    };
    for is_during_the_demotion in [false, true] {
        let mut commits = LastCommits::default();
        server.query("SET GLOBAL read_only = OFF").await.unwrap();
        // This leaves an outdated record of the session.
        xa.query_drop("XA START 'y'; REPLACE INTO app.t VALUES (2); XA END 'y'; XA PREPARE 'y'; XA COMMIT 'y'")
            .await
            .unwrap();
        server.query(&record("NO")).await.unwrap();
        xa.query_drop("XA START 'x'; INSERT INTO app.t VALUES (1); XA END 'x'").await.unwrap();
        server.query("SET GLOBAL super_read_only = ON").await.unwrap();
        if is_during_the_demotion {
            assert!(are_pending(&mut commits, server).await);
        }
        server.query(&record("YES")).await.unwrap();
        for _ in 0..2 {
            assert!(are_pending(&mut commits, server).await, "during the demotion: {is_during_the_demotion}");
        }
        xa.query_drop("XA ROLLBACK 'x'").await.unwrap();
        assert!(!are_pending(&mut commits, server).await);
    }
}

#[tokio::test]
async fn failed_query_discards_the_lists() {
    let (topology, mut commits) = (start().await, LastCommits::default());
    let server = &topology.servers[0];
    server.query("SET GLOBAL super_read_only = ON").await.unwrap();
    assert!(!are_pending(&mut commits, server).await);

    commits.are_pending(|_| async { Err(SqlError::other("unreachable")) }).await.unwrap_err();
    let mut xa = server.connect(Account::App).await.unwrap();
    server.query("SET GLOBAL read_only = OFF").await.unwrap();
    xa.query_drop("XA START 'x'; INSERT INTO app.t VALUES (1)").await.unwrap();
    server.query("SET GLOBAL super_read_only = ON").await.unwrap();
    assert!(are_pending(&mut commits, server).await);
}

async fn update(open: &mut OpenChanges, server: &Server) -> Result<(), SqlError> {
    open.update(&rows(server, INNODB_STATUS).await, &[])
}

#[tokio::test]
async fn changes_are_open_until_their_commit_on_each_series() {
    for series in [Series::Mysql57, Series::Mysql80, Series::Mysql84, Series::Mysql97] {
        let (topology, mut open) = (Topology::start(&Options::new(series, 0)).await.unwrap(), OpenChanges::default());
        let server = &topology.servers[0];
        server.query("CREATE TABLE app.t (id INT PRIMARY KEY) STATS_PERSISTENT = 0").await.unwrap();
        let (mut xa, mut other) =
            (server.connect(Account::App).await.unwrap(), server.connect(Account::App).await.unwrap());
        other.query_drop("BEGIN; SELECT * FROM app.t").await.unwrap();
        for (id, step) in [(1, "XA START 'x'; INSERT INTO app.t VALUES (0)"), (2, "XA END 'x'; XA PREPARE 'x'")] {
            xa.query_drop(step).await.unwrap();
            update(&mut open, server).await.unwrap();
            assert!(!open.have_ended(), "{series:?}, after {step}");
            other.query_drop(format!("INSERT INTO app.t VALUES ({id})")).await.unwrap();
        }
        xa.query_drop("XA COMMIT 'x'").await.unwrap();
        server.query("SET GLOBAL innodb_status_output_locks = ON").await.unwrap();
        let refused = update(&mut open, server).await.unwrap_err();
        assert!(refused.message.contains("innodb_status_output_locks") && !open.have_ended(), "{series:?}");
        server.query("SET GLOBAL innodb_status_output_locks = OFF").await.unwrap();
        update(&mut open, server).await.unwrap();
        assert!(open.have_ended(), "{series:?}: the later changes of the other session do not count");
    }
}
