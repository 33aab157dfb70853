//! An import finishes only on evidence that nothing can write to its source, or to a server above it.

use baton::{
    core::standby::side::Phase,
    testing::{
        series::Series::{Mysql57, Mysql80, Mysql84},
        servers::{Account, options},
    },
};
use mysql_async::{Conn, prelude::Queryable};

use super::{
    lab::{executed, imitate_rds, launch},
    manager::Importer,
};

const TABLE: &str = "CREATE TABLE app.t (id INT PRIMARY KEY)";
const COUNT: &str = "SELECT COUNT(*) FROM app.t";

#[tokio::test(flavor = "multi_thread")]
async fn replica_without_performance_schema_is_not_taken_for_a_primary() {
    let mut import = Importer::start(Mysql57, Mysql80, &["--performance-schema=OFF"]).await;
    let mut primary = launch(Mysql57, 3, &import.folder, &[]);
    primary.ready().await.unwrap();
    imitate_rds(&import.source).await;
    primary.query(TABLE).await.unwrap();
    let follow = format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {}, MASTER_USER = 'repl', MASTER_PASSWORD = 'repl', \
         MASTER_AUTO_POSITION = 1; START SLAVE; DO WAIT_FOR_EXECUTED_GTID_SET('{}'); SET GLOBAL super_read_only = ON",
        primary.addr().port(),
        executed(&primary).await
    );
    import.source.query(&follow).await.unwrap();
    import.copy().await;
    import.enter(Phase::Promoting).await;
    import.waits_for("another server can still accept writes").await;

    // The declaration does not cover transactions that the source lacks.
    import.source.query("STOP SLAVE").await.unwrap();
    primary.query("INSERT INTO app.t VALUES (1)").await.unwrap();
    import.spec().writers_stopped = true;
    import.enter(Phase::Promoting).await;
    import.waits_for("has stopped replicating").await;
    import.source.query("START SLAVE").await.unwrap();
    import.finishes_with_equal(COUNT).await;
    assert_eq!(import.pod.sql(COUNT).await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn session_that_read_only_does_not_stop_is_named_and_awaited() {
    let mut import = Importer::start(Mysql84, Mysql84, &[]).await;
    imitate_rds(&import.source).await;
    let role = "CREATE ROLE strong; GRANT CONNECTION_ADMIN ON *.* TO strong; GRANT strong TO app; SET DEFAULT ROLE strong TO app";
    import.source.query(&format!("{TABLE}; {role}")).await.unwrap();
    import.copy().await;
    let mut session = Conn::new(options(import.source.addr(), Account::App)).await.unwrap();
    import.source.query("SET GLOBAL read_only = ON").await.unwrap();
    import.enter(Phase::Promoting).await;
    import.waits_for("on the source: app@%").await;
    let writes = "INSERT INTO app.t VALUES (1); CREATE PROCEDURE app.for_others() INSERT INTO app.t VALUES (2)";
    session.query_drop(writes).await.unwrap();
    session.disconnect().await.unwrap();
    // A routine lends the privilege to each caller.
    import.waits_for("on the source: app@%").await;
    import.source.query("DROP PROCEDURE app.for_others").await.unwrap();
    import.finishes_with_equal(COUNT).await;
}
