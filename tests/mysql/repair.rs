//! Tests automatic repair of real replicas that are stopped, writable or broken.

use std::time::Duration;

use baton::testing::{
    series::Series,
    topology::{Options, Topology, eventually},
};
use tokio::time::sleep;

use super::{cluster_task::ClusterTask, relocation::policy};

#[tokio::test]
async fn replicas_of_mysql_97_are_repaired_and_an_applier_error_is_reported() {
    let options = Options {
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        durable: false,
        ..Options::new(Series::Mysql97, 3)
    };
    let topology = Topology::start(&options).await.unwrap();
    let addrs = topology.addresses();
    let [primary, stopped, open, broken] = topology.servers.as_slice() else { panic!() };
    primary.query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, primary).await.unwrap();
    }
    let mut wanted = policy(&topology);
    wanted.repair_replicas = true;
    let task = ClusterTask::start(wanted, &addrs[0], 1);
    task.until("replicating", |view| view.replicating.value == Some(true)).await;

    stopped.query("STOP REPLICA").await.unwrap();
    // Insert an unlogged row on the replica, which conflicts with the primary's next insert.
    let conn = async |statements: &[&str]| {
        use mysql_async::prelude::Queryable;
        let mut conn = broken.connect(baton::testing::servers::Account::Baton).await.unwrap();
        for statement in statements {
            conn.query_drop(*statement).await.unwrap();
        }
    };
    conn(&[
        "SET GLOBAL super_read_only = OFF",
        "SET SESSION sql_log_bin = OFF",
        "INSERT IGNORE INTO app.t VALUES (1)",
        "SET GLOBAL super_read_only = ON",
    ])
    .await;
    primary.query("INSERT INTO app.t VALUES (1)").await.unwrap();
    open.query("SET GLOBAL read_only = OFF").await.unwrap();

    eventually("the stopped replica and the writable replica are repaired", Duration::from_secs(120), async || {
        let rows = stopped.value("SELECT COUNT(*) FROM app.t").await?;
        let closed = open.value("SELECT @@global.super_read_only").await?;
        Ok((rows.as_str(), closed.as_str()) == ("1", "1"))
    })
    .await
    .unwrap_or_else(|error| panic!("{error}: {:?}", task.world.acts.lock().unwrap()));
    task.until("reporting the applier error", |view| {
        view.servers.iter().any(|server| {
            let problems = server.problems.join(" ");
            server.addr == addrs[3]
                && problems.contains("not repaired automatically: the applier thread stopped with error 1062")
        })
    })
    .await;
    sleep(Duration::from_secs(3)).await;
    let acts = task.world.acts.lock().unwrap().clone();
    // The operator only checks whether the duplicate key is in one of its own tables.
    let on_broken: Vec<_> = acts.iter().filter(|(server, _)| *server == addrs[3]).map(|(_, act)| act.name()).collect();
    assert_eq!(on_broken, ["SkipOwnDuplicate"]);
    let error = "SELECT MAX(LAST_ERROR_NUMBER) FROM performance_schema.replication_applier_status_by_worker";
    assert_eq!(broken.value(error).await.unwrap(), "1062", "the application's transaction must not be skipped");
}
