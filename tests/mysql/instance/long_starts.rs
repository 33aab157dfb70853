//! Starts that take long, because the server recovers or loads its buffer pool.

use std::fs;

use baton::{
    core::instances::protocol::{BOOTSTRAP, CLONE, Phase},
    on_series,
    testing::{process::run, series::Series, wait::until},
};
use mysql_async::prelude::Queryable;

use super::{
    clone_of, generated,
    pod::{Authority, Pod, config},
};

on_series! {
    replica_is_ready_only_after_loading_its_buffer_pool: Mysql80 Mysql84 Mysql97;
    crashed_server_loads_the_pages_that_it_had: Mysql80 Mysql84 Mysql97;
    failure_is_no_longer_reported_while_the_next_start_takes_long: Mysql84;
    configured_bandwidth_limits_the_clone: Mysql84;
}

async fn first_server(series: Series, authority: &Authority) -> Pod {
    let pod = Pod::start(series, 1, authority, &config(&[]));
    pod.reaches(Phase::Waiting).await;
    pod.request(BOOTSTRAP, &generated()).await;
    pod.reaches(Phase::Running).await;
    pod
}

async fn replica_is_ready_only_after_loading_its_buffer_pool(series: Series) {
    let authority = Authority::new();
    let replica = Pod::start(series, 2, &authority, &config(&[]));
    let primary = first_server(series, &authority).await;
    replica.reaches(Phase::Waiting).await;
    replica.request(CLONE, &clone_of(&primary, &authority)).await;
    replica.reaches(Phase::Running).await;
    // The load lasts until the test writes to this pipe.
    let pages = replica.path("volume/data/ib_buffer_pool");
    drop(fs::remove_file(&pages));
    run("mkfifo", &[&pages.to_string_lossy()]).unwrap();
    assert!(replica.restarts_server(async || replica.signal_server("-KILL")).await.warming.is_some());
    let (ip, port) = (primary.ip, primary.port);
    let source = format!("SOURCE_HOST = '{ip}', SOURCE_PORT = {port}, SOURCE_USER = 'repl', SOURCE_PASSWORD = 'repl'");
    replica
        .sql(&format!("CHANGE REPLICATION SOURCE TO {source}, SOURCE_SSL = 1, SOURCE_AUTO_POSITION = 1; START REPLICA"))
        .await;
    let receiver = "SELECT SERVICE_STATE FROM performance_schema.replication_connection_status";
    until("replication", async || (replica.sql(receiver).await == "ON").then_some(())).await;
    assert!(!replica.is_ready().await);
    replica.sql("SET GLOBAL read_only = OFF").await;
    assert!(replica.is_ready().await, "a primary must not wait");
    replica.sql("SET GLOBAL super_read_only = ON").await;
    fs::write(&pages, "").unwrap();
    replica.reports("the end of the load", |report| report.warming.is_none()).await;
    assert!(replica.is_ready().await);
}

async fn failure_is_no_longer_reported_while_the_next_start_takes_long(series: Series) {
    let pod = first_server(series, &Authority::new()).await;
    let (failed, go) = (pod.path("failed").display().to_string(), pod.path("go").display().to_string());
    let slow = format!("[ -e {failed} ] || {{ touch {failed}; exit 1; }}; until [ -e {go} ]; do sleep 0.1; done; exec");
    // Another process edits the script, for the reason given in `pod`.
    run("sed", &["-i", &format!("s#^exec#{slow}#"), &pod.path("mysqld").to_string_lossy()]).unwrap();
    pod.signal_server("-KILL");
    pod.reports("the failed start", |report| report.problem.is_some()).await;
    pod.reports("a start without a problem", |report| report.phase == Phase::Starting && report.problem.is_none())
        .await;
    fs::write(go, "").unwrap();
    pod.reaches(Phase::Running).await;
}

async fn crashed_server_loads_the_pages_that_it_had(series: Series) {
    let pod = first_server(series, &Authority::new()).await;
    let rows = "INSERT INTO app.t SELECT REPEAT('x', 7000) FROM information_schema.COLLATIONS LIMIT 200";
    pod.sql(&format!("SET GLOBAL read_only = OFF; CREATE DATABASE app; CREATE TABLE app.t (a TEXT); {rows}")).await;
    let space = pod.sql("SELECT SPACE FROM information_schema.INNODB_TABLES WHERE NAME = 'app/t'").await;
    let saved =
        || pod.read("volume/data/ib_buffer_pool").lines().filter(|it| it.starts_with(&format!("{space},"))).count();
    until("the list of pages", async || {
        (pod.path("volume/data/ib_buffer_pool").exists() && saved() >= 100).then_some(())
    })
    .await;
    pod.restarts_server(async || pod.signal_server("-KILL")).await;
    pod.reports("the end of the load", |report| report.warming.is_none()).await;
    let pages =
        pod.sql(&format!("SELECT COUNT(*) FROM information_schema.INNODB_BUFFER_PAGE WHERE SPACE = {space}")).await;
    assert!(pages.parse::<u32>().unwrap() >= 100, "{pages}");
}

async fn configured_bandwidth_limits_the_clone(series: Series) {
    let authority = Authority::new();
    let recipient = Pod::start(series, 2, &authority, &config(&[("clone_max_data_bandwidth", "1")]));
    let donor = first_server(series, &authority).await;
    recipient.reaches(Phase::Waiting).await;
    recipient.request(CLONE, &clone_of(&donor, &authority)).await;
    until("the first file", async || recipient.path("volume/clone").exists().then_some(())).await;
    let rate = recipient.root("scratch.sock").await.query_first("SELECT @@clone_max_data_bandwidth").await.unwrap();
    assert_eq!(rate, Some(1));
}
