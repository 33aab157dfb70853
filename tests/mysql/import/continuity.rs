//! A cluster notices that its source has replaced the binary log, also if the GTIDs are used again at once.

use baton::{
    backup::standby::{ORDER, Order},
    core::standby::{
        report::{Reason, Report},
        side::Phase,
    },
    testing::{
        process::{Signal, run},
        series::Series::{self, Mysql57, Mysql80, Mysql84},
        servers::Server,
    },
};

use super::{
    lab::{executed, imitate_rds, launch},
    manager::{Importer, login},
};

const COUNT: &str = "SELECT COUNT(*) FROM app.t";

async fn follow(from: Series, to: Series) -> Importer {
    let mut import = Importer::start(from, to, &[]).await;
    imitate_rds(&import.source).await;
    import.source.query("CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY)").await.unwrap();
    import.copy().await;
    insert(&import, 1).await;
    catches_up(&import).await;
    import
}

async fn insert(import: &Importer, rows: usize) {
    import.source.query(&vec!["INSERT INTO app.t VALUES ()"; rows].join("; ")).await.unwrap();
}

/// Waits until the manager has read the source's position, and its server has reached it.
async fn catches_up(import: &Importer) {
    catches_up_with(import, &import.source).await;
}

async fn catches_up_with(import: &Importer, server: &Server) {
    let all = executed(server).await;
    let has_all = |it: &Report| it.executed == all && it.source.as_ref().is_some_and(|source| source.gtids == all);
    let report =
        import.reports("the source's position", |it| has_all(it) && it.obstacle.is_none() || is_replaced(it)).await;
    assert_eq!(report.obstacle, None);
}

fn is_replaced(report: &Report) -> bool {
    report.obstacle.as_ref().is_some_and(|it| it.reason == Reason::FellBehind && it.message.contains("were reset"))
}

async fn reset(server: &Server) {
    let reset = if server.series() < Mysql84 { "RESET MASTER" } else { "RESET BINARY LOGS AND GTIDS" };
    server.query(reset).await.unwrap();
}

/// Runs `statement`, which has the words of MySQL 8.4.
async fn control(replica: &Server, statement: &str) {
    let old = statement.replace("REPLICATION SOURCE", "MASTER").replace("SOURCE", "MASTER").replace("REPLICA", "SLAVE");
    replica.query(if replica.series() < Mysql84 { &old } else { statement }).await.unwrap();
}

/// Starts replication with empty relay logs, and waits until `replica` has all transactions.
async fn replicate(replica: &Server, primary: &Server) {
    let start = format!(
        "STOP REPLICA; RESET REPLICA; CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {}, \
         SOURCE_USER = 'repl', SOURCE_PASSWORD = 'repl', SOURCE_AUTO_POSITION = 1, SOURCE_SSL = {}; START REPLICA; \
         DO WAIT_FOR_EXECUTED_GTID_SET('{}')",
        primary.addr().port(),
        u8::from(replica.series() >= Mysql80),
        executed(primary).await
    );
    if replica.series() >= Mysql84 {
        replica.query("SET GLOBAL partial_revokes = ON").await.unwrap();
    }
    control(replica, &start).await;
}

/// Returns an import from a replica, and the primary.
async fn follow_replica(from: Series, to: Series) -> (Importer, Server) {
    let mut import = Importer::start(from, to, &[]).await;
    let mut primary = launch(from, 3, &import.folder, &[]);
    primary.ready().await.unwrap();
    imitate_rds(&primary).await;
    primary.query("CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY)").await.unwrap();
    replicate(&import.source, &primary).await;
    import.copy().await;
    write_and_follow(&import, &primary).await;
    (import, primary)
}

async fn write_and_follow(import: &Importer, primary: &Server) {
    // The follower acts on a reading only in its next round.
    for _ in 0..3 {
        primary.query("INSERT INTO app.t VALUES ()").await.unwrap();
        catches_up_with(import, primary).await;
    }
}

/// Resets both servers and uses the GTIDs again, while the manager and the channel of its server notice nothing.
async fn reset_both_and_reuse(import: &mut Importer, primary: &Server, replica: Option<&Server>) {
    let before = executed(primary).await;
    import.pod.process.signal(Signal::Stop).unwrap();
    control(&import.source, "STOP REPLICA").await;
    let replica = replica.unwrap_or(&import.source);
    control(replica, "STOP REPLICA").await;
    reset(primary).await;
    reset(replica).await;
    primary.query(&["INSERT INTO app.t VALUES ()"; 50].join("; ")).await.unwrap();
    replicate(replica, primary).await;
    assert!(executed(replica).await.contains(&before.of_source(&primary.value("SELECT @@server_uuid").await.unwrap())));
    import.pod.process.signal(Signal::Continue).unwrap();
}

async fn reset_and_reuse(import: &mut Importer) {
    let before = executed(&import.source).await;
    import.pod.process.signal(Signal::Stop).unwrap();
    reset(&import.source).await;
    insert(import, 20).await;
    assert!(executed(&import.source).await.contains(&before));
    import.pod.process.signal(Signal::Continue).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_keeps_an_import_from_finishing_also_after_a_restart() {
    let mut import = follow(Mysql57, Mysql80).await;
    reset_and_reuse(&mut import).await;
    import.source.query("SET GLOBAL super_read_only = ON").await.unwrap();
    import.enter(Phase::Promoting).await;
    assert!(!import.reports("the reset", |it| it.finished || is_replaced(it)).await.finished);

    import.pod.process.signal(Signal::Terminate).unwrap();
    import.pod.exits().await;
    import.pod.restart();
    import.reports("the start", |_| true).await;
    import.enter(Phase::Promoting).await;
    assert!(!import.reports("the reset", |it| it.finished || is_replaced(it)).await.finished);
    import.spec().accepts_loss = true;
    import.enter(Phase::Promoting).await;
    import.reports("the forced promotion", |it| it.finished).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_follows_rotations_and_a_restart_but_not_a_return_to_an_earlier_state() {
    let mut import = follow(Mysql84, Mysql84).await;
    import.order.import = None;
    import.enter(Phase::Standby).await;
    for purges in [false, true] {
        import.pod.process.signal(Signal::Stop).unwrap();
        import.source.query("FLUSH BINARY LOGS; FLUSH BINARY LOGS").await.unwrap();
        if purges {
            let active = import.source.value("SHOW BINARY LOG STATUS").await.unwrap();
            // The source may not purge a file that the receiver has yet to leave.
            let purge = format!("DO SLEEP(1); PURGE BINARY LOGS TO '{active}'");
            import.source.query(&purge).await.unwrap();
        }
        import.pod.process.signal(Signal::Continue).unwrap();
        insert(&import, 5).await;
        catches_up(&import).await;
    }
    // An event that is too large for the manager's session starts the file.
    let table = "SET GLOBAL max_allowed_packet = 64 << 20; CREATE TABLE app.large (id INT PRIMARY KEY)";
    import.source.query(table).await.unwrap();
    let large = "SET @text = CONCAT('INSERT INTO app.large VALUES (LENGTH(', QUOTE(REPEAT('x', 20 << 20)), '))'); \
        SET binlog_rows_query_log_events = ON; FLUSH BINARY LOGS; PREPARE large FROM @text; EXECUTE large";
    import.source.query(large).await.unwrap();
    catches_up(&import).await;

    let path = |name| import.source.log().with_file_name(name).display().to_string();
    let (data, snapshot) = (path("data"), path("snapshot"));
    import.source.freeze().unwrap();
    run("cp", &["-a", &data, &snapshot]).unwrap();
    import.source.thaw().unwrap();
    import.source.crash().unwrap();
    import.source.restart().await.unwrap();
    insert(&import, 5).await;
    catches_up(&import).await;
    assert_eq!(import.pod.sql(COUNT).await, "16");

    import.pod.process.signal(Signal::Stop).unwrap();
    import.source.crash().unwrap();
    run("sh", &["-c", &format!("rm -r {data} && mv {snapshot} {data}")]).unwrap();
    import.source.restart().await.unwrap();
    insert(&import, 20).await;
    import.pod.process.signal(Signal::Continue).unwrap();
    import.reports("the earlier state", is_replaced).await;
}

/// An order has no side while a cluster that was applied again on its volumes has no status yet.
#[tokio::test(flavor = "multi_thread")]
async fn restart_of_the_source_before_the_side_is_known_raises_no_alarm_later() {
    let mut import = follow(Mysql84, Mysql84).await;
    import.pod.request(ORDER, &Order { side: None, ..import.order.clone() }).await;
    import.source.restart().await.unwrap();
    insert(&import, 1).await;
    let all = executed(&import.source).await;
    import.reports("a reading", |it| it.source.as_ref().is_some_and(|source| source.gtids == all)).await;
    import.enter(Phase::Standby).await;
    insert(&import, 1).await;
    catches_up(&import).await;

    let reader = "SELECT ID FROM information_schema.PROCESSLIST WHERE IS_USED_LOCK(CONCAT('baton.import.', ID))";
    import.source.query(&format!("KILL {}", import.source.value(reader).await.unwrap())).await.unwrap();
    // The follower acts on a reading only in its next round.
    for _ in 0..3 {
        insert(&import, 1).await;
        catches_up(&import).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn import_from_a_replica_survives_its_restart_but_not_a_reset_of_all_servers() {
    let (mut import, primary) = follow_replica(Mysql57, Mysql80).await;
    import.source.restart().await.unwrap();
    replicate(&import.source, &primary).await;
    write_and_follow(&import, &primary).await;

    reset_both_and_reuse(&mut import, &primary, None).await;
    import.reports("the reset", is_replaced).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_changes_between_replicas_but_not_to_one_with_another_history() {
    let (mut import, primary) = follow_replica(Mysql84, Mysql84).await;
    let mut other = launch(Mysql84, 4, &import.folder, &[]);
    other.ready().await.unwrap();
    replicate(&other, &primary).await;
    import.order.import = None;
    import.enter(Phase::Standby).await;
    write_and_follow(&import, &primary).await;
    // The primary adopts a transaction of the other replica, so the servers have two commit times for it.
    other.query("FLUSH STATUS").await.unwrap();
    let errant = executed(&other).await.subtract(&executed(&primary).await);
    primary.query(&format!("SET gtid_next = '{errant}'; BEGIN; COMMIT; SET gtid_next = AUTOMATIC")).await.unwrap();
    catches_up_with(&import, &primary).await;
    for address in [other.addr().to_string(), import.source.addr().to_string()] {
        import.order.server = Some(login(address, "admin"));
        import.enter(Phase::Standby).await;
        write_and_follow(&import, &primary).await;
    }

    reset_both_and_reuse(&mut import, &primary, Some(&other)).await;
    other.query("FLUSH STATUS").await.unwrap();
    import.order.server = Some(login(other.addr().to_string(), "admin"));
    import.enter(Phase::Standby).await;
    import.reports("the other history", is_replaced).await;
}
