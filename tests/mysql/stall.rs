//! Tests of a primary with a stalled disk: it still responds and serves reads, but its commits hang.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use baton::{
    core::model::{
        action::Action,
        observation::{Commits, ProbeResult},
    },
    engine::ports::Servers,
    mysql::canary::Canary,
    on_series,
    testing::{
        disk::{Disk, Frozen},
        series::Series,
        servers::{Account, Server},
        topology::{eventually, free_port},
    },
};
use mysql_async::prelude::Queryable;
use tokio::{sync::watch, task::JoinHandle, time::Instant};

use super::{
    probes::{Watched, pace},
    setup::options,
};

/// Starts a writable server on a dedicated disk.
async fn server(series: Series, disk: &Disk) -> Server {
    server_with(series, disk, &[]).await
}

async fn server_with(series: Series, disk: &Disk, options: &[&str]) -> Server {
    let mut server = Server::prepare(series, 1, free_port().unwrap(), disk.path(), None).unwrap();
    server.add_options(options.iter().map(ToString::to_string));
    server.start().unwrap();
    server.ready().await.unwrap();
    server.query("CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    server
}

/// Starts a client that inserts rows until it gets an error. Returns its count of confirmed commits, and its task.
async fn writer(server: &Server) -> (Arc<AtomicU64>, JoinHandle<()>) {
    let acknowledged = Arc::new(AtomicU64::new(0));
    let mut session = server.connect(Account::App).await.unwrap();
    let count = Arc::clone(&acknowledged);
    let task = tokio::spawn(async move {
        while session.query_drop("INSERT INTO app.t VALUES ()").await.is_ok() {
            count.fetch_add(1, Ordering::SeqCst);
        }
    });
    (acknowledged, task)
}

fn commits(look: &ProbeResult) -> Option<Commits> {
    look.as_ref().ok()?.commits
}

fn hang(look: &ProbeResult) -> bool {
    commits(look).is_some_and(|commits| commits.waiting > 0)
}

/// Probes show hanging commits and no binary log writes. With `offline_mode`, fencing takes effect immediately, and the
/// hanging commit is never confirmed, even after the disk recovers.
async fn disk_stall_is_detected_and_fencing_confirms_no_commit(series: Series) {
    let disk = Disk::new(400).unwrap();
    let server = server(series, &disk).await;
    let (acknowledged, writing) = writer(&server).await;
    let mut watched = Watched::start(server.addr(), options(), pace(100));
    eventually("the client has committed rows", Duration::from_secs(120), async || {
        Ok(acknowledged.load(Ordering::SeqCst) > 20)
    })
    .await
    .unwrap();
    assert!(watched.until(|look| commits(look).is_some()).await.0.is_ok_and(|seen| seen.settings.writable()));
    // The operator also connects in advance. The first probe of an action can need the disk.
    watched.servers.warm(server.addr(), 60_000).await.unwrap();

    let frozen = disk.freeze().unwrap();
    let (first, took, gap) = watched.until(hang).await;
    assert!(took < Duration::from_secs(4) && gap < Duration::from_secs(1), "{series:?}: {took:?} {gap:?}");
    let (next, ..) =
        watched.until(|look| look.as_ref().is_ok_and(|seen| seen.at.0 > first.as_ref().unwrap().at.0)).await;
    assert_eq!(commits(&next).unwrap().binlog_writes, commits(&first).unwrap().binlog_writes, "{series:?}");
    // Before MySQL 8.0 and on MariaDB, a commit cannot be distinguished from a rollback, so no write count is reported.
    let counts = [Series::Mysql80, Series::Mysql97].contains(&series);
    assert_eq!(commits(&next).unwrap().binlog_writes.is_some(), counts, "{series:?}");

    let began = Instant::now();
    let fenced = watched.servers.act(server.addr(), Action::Fence, 3000).await;
    if series.version().has_offline_mode() {
        let seen = fenced.unwrap();
        assert!(seen.settings.offline_mode && !seen.settings.writable(), "{:?}", seen.settings);
        assert!(began.elapsed() < Duration::from_secs(3));
        eventually("the client is disconnected", Duration::from_secs(1), async || Ok(writing.is_finished()))
            .await
            .unwrap();
    } else {
        assert!(fenced.is_err(), "{series:?}: fencing cannot be confirmed without offline_mode");
    }
    let confirmed = acknowledged.load(Ordering::SeqCst);
    drop(frozen);
    let count = async || server.value("SELECT COUNT(*) FROM app.t").await.unwrap().parse::<u64>().unwrap();
    if series.version().has_offline_mode() {
        eventually("the hanging commit completes", Duration::from_secs(120), async || {
            Ok(count().await == confirmed + 1)
        })
        .await
        .unwrap();
        assert_eq!(
            acknowledged.load(Ordering::SeqCst),
            confirmed,
            "the hanging commit must not be confirmed to the client"
        );
    } else {
        let (healed, ..) = watched.until(|look| !hang(look)).await;
        assert!(healed.is_ok(), "{series:?}");
    }
    writing.abort();
}

on_series! {
    disk_stall_is_detected_and_fencing_confirms_no_commit: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// The write canary reveals a stall when no client is writing. A second canary does not write while the first one's
/// commit hangs.
#[tokio::test]
async fn a_canary_shows_a_stall_without_clients() {
    let disk = Disk::new(400).unwrap();
    let server = server(Series::Mysql97, &disk).await;
    let first = writing_canary(&server).await;
    let beats = async || {
        let beat = server.value("SELECT beat FROM baton.canary").await.unwrap_or_default();
        beat.parse::<u64>().unwrap_or_default()
    };
    let mut watched = Watched::start(server.addr(), options(), pace(100));
    drop(watched.until(|look| commits(look).is_some()).await);
    let frozen = disk.freeze().unwrap();
    drop(watched.until(hang).await);
    // The first canary's task ends, but its commit still hangs on the server.
    first.abort();
    let second = start_canary(&server);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let writing =
        "SELECT COUNT(*) FROM performance_schema.threads WHERE PROCESSLIST_INFO LIKE 'INSERT INTO baton.canary%'";
    assert_eq!(server.value(writing).await.unwrap(), "1");
    drop(frozen);
    let before = beats().await;
    eventually("the canary writes again", Duration::from_secs(120), async || Ok(beats().await > before)).await.unwrap();
    second.abort();
    // The canary does not write to a read-only server.
    server.query("SET GLOBAL read_only = ON").await.unwrap();
    let third = start_canary(&server);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let silent = beats().await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(beats().await, silent);
    third.abort();
}

fn start_canary(server: &Server) -> JoinHandle<()> {
    let (_sender, options) = watch::channel(Arc::new(options()));
    tokio::spawn(Canary { addr: server.addr().clone(), options }.run())
}

/// Starts a canary, and waits for its first writes.
async fn writing_canary(server: &Server) -> JoinHandle<()> {
    let canary = start_canary(server);
    let written = async || Ok(server.value("SELECT beat > 1 FROM baton.canary").await.is_ok_and(|it| it == "1"));
    eventually("the canary writes", Duration::from_secs(120), written).await.unwrap();
    canary
}

/// Returns the state of the canary's write, or an empty string if none is running.
async fn canary_state(server: &Server) -> String {
    let processes: Vec<mysql_async::Row> =
        server.connect(Account::Baton).await.unwrap().query("SHOW PROCESSLIST").await.unwrap();
    let text = |row: &mysql_async::Row, column| row.get::<Option<String>, _>(column).flatten().unwrap_or_default();
    let write = processes.iter().find(|row| text(row, "Info").starts_with("INSERT INTO baton.canary"));
    write.map(|row| text(row, "State").to_lowercase()).unwrap_or_default()
}

/// Freezes the disk while InnoDB writes the canary's page, which stops the next write before its commit.
async fn freeze_in_a_page_write(disk: &Disk, server: &Server) -> (Frozen, JoinHandle<()>) {
    writing_canary(server).await.abort();
    for _ in 0..10 {
        server.query("SET GLOBAL innodb_max_dirty_pages_pct = 90, GLOBAL innodb_idle_flush_pct = 0").await.unwrap();
        server.query("UPDATE baton.canary SET beat = beat + 1").await.unwrap();
        // InnoDB writes a page only after the redo log, to which the purge still adds.
        tokio::time::sleep(Duration::from_millis(2500)).await;
        let frozen = disk.freeze().unwrap();
        server.query("SET GLOBAL innodb_max_dirty_pages_pct = 0, GLOBAL innodb_idle_flush_pct = 100").await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
        let canary = start_canary(server);
        tokio::time::sleep(Duration::from_secs(2)).await;
        if canary_state(server).await == "update" {
            return (frozen, canary);
        }
        // InnoDB had written the page before the freeze, or is stuck on another one.
        canary.abort();
    }
    panic!("the canary always reached its commit");
}

/// The stall has no count of binary log writes, so a failover waits for the longer limit.
async fn stall_before_the_commit_is_shown(series: Series, performance_schema: &str) {
    let disk = Disk::new(400).unwrap();
    let settings = ["--innodb-adaptive-flushing=OFF", &format!("--performance-schema={performance_schema}")];
    let server = server_with(series, &disk, &settings).await;
    // The first probe of a server reads its data dictionary, which needs the disk.
    drop(Watched::start(server.addr(), options(), pace(100)).until(|look| commits(look).is_some()).await);
    let (frozen, canary) = freeze_in_a_page_write(&disk, &server).await;
    let mut watched = Watched::start(server.addr(), options(), pace(100));
    let (stalled, ..) = watched.until(hang).await;
    assert_eq!(commits(&stalled), Some(Commits { waiting: 1, binlog_writes: None }));
    drop(frozen);
    assert!(watched.until(|look| !hang(look)).await.0.is_ok());
    canary.abort();
}

#[tokio::test]
async fn a_canary_shows_a_stall_before_its_commit() {
    stall_before_the_commit_is_shown(Series::Mysql97, "ON").await;
}

#[tokio::test]
async fn a_canary_shows_a_stall_before_its_commit_in_the_process_list() {
    stall_before_the_commit_is_shown(Series::Mysql84, "OFF").await;
}

async fn a_lock_on_the_canary_row_is_no_stall(series: Series) {
    let disk = Disk::new(400).unwrap();
    let server = server(series, &disk).await;
    let canary = writing_canary(&server).await;
    let mut holder = server.connect(Account::Baton).await.unwrap();
    holder.query_drop("BEGIN; SELECT * FROM baton.canary FOR UPDATE").await.unwrap();
    let waits = async || Ok(canary_state(&server).await == "update");
    eventually("the canary waits for the lock", Duration::from_secs(120), waits).await.unwrap();
    let mut watched = Watched::start(server.addr(), options(), pace(100));
    assert!(tokio::time::timeout(Duration::from_secs(10), watched.until(hang)).await.is_err());
    canary.abort();
}

on_series! {
    a_lock_on_the_canary_row_is_no_stall: Mysql57 Mysql97;
}
