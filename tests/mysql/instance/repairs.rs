//! Tests of what one instance does about its users' SQL, and of the options with paths.

use std::{fs, time::Duration};

use baton::{
    core::instances::{
        cause::Cause,
        protocol::{BOOTSTRAP, CONFIGURE, Phase, REPAIR, Repair},
    },
    on_series,
    testing::{process::Signal, series::Series, wait::until},
};
use mysql_async::prelude::Queryable;

use super::{
    PASSWORD, assert_problem, generated,
    pod::{Authority, Pod, config},
};

on_series! {
    harmful_sql_is_refused_or_repaired: Mysql80 Mysql84;
    account_statement_that_locks_out_the_replicas_ends_in_a_restart: Mysql80 Mysql84 Mysql97;
    reset_is_noticed_although_its_gtids_are_reused_at_once: Mysql84;
}

async fn reset_is_noticed_although_its_gtids_are_reused_at_once(series: Series) {
    let mut pod = Pod::start(series, 1, &Authority::new(), &config(&[]));
    pod.reaches(Phase::Waiting).await;
    pod.request(BOOTSTRAP, &generated()).await;
    pod.reaches(Phase::Running).await;
    pod.sql("SET GLOBAL read_only = OFF; CREATE DATABASE app; CREATE TABLE app.t (a INT)").await;
    // The manager looks every 2 s.
    let two_rounds = || tokio::time::sleep(Duration::from_secs(5));
    let is_reserved = "SELECT GTID_SUBSET(CONCAT(@@server_uuid, ':100-100000'), @@gtid_purged)";
    two_rounds().await;
    pod.sql("FLUSH BINARY LOGS").await;
    let active = pod.sql("SHOW BINARY LOG STATUS").await;
    pod.sql(&format!("PURGE BINARY LOGS TO '{}'", active.split(' ').next().unwrap())).await;
    two_rounds().await;
    assert_eq!(pod.sql(is_reserved).await, "0", "a purge must not count");

    pod.process.signal(Signal::Stop).unwrap();
    pod.sql(&format!("RESET BINARY LOGS AND GTIDS; {}", "INSERT INTO app.t VALUES (1);".repeat(20))).await;
    pod.process.signal(Signal::Continue).unwrap();
    pod.reports("the reset", |report| report.notices.iter().any(|it| it.message.contains("were reset"))).await;
    assert_eq!(pod.sql(is_reserved).await, "1", "replicas and standbys must see a gap");
}

async fn account_statement_that_locks_out_the_replicas_ends_in_a_restart(series: Series) {
    let pod = Pod::start(series, 1, &Authority::new(), &config(&[]));
    pod.reaches(Phase::Waiting).await;
    pod.request(BOOTSTRAP, &generated()).await;
    pod.reaches(Phase::Running).await;
    pod.sql("SET GLOBAL read_only = OFF, rpl_semi_sync_source_timeout = 1000000000, sync_binlog = 0").await;
    // The manager must have had one round before logins are blocked.
    repairs(&pod, "sync_binlog").await;
    pod.sql("SET GLOBAL rpl_semi_sync_source_enabled = ON").await;
    let mut admin = pod.login("admin", "admin").await.unwrap();

    let created = tokio::spawn(async move { admin.query_drop("CREATE USER late").await });
    repairs(&pod, "from logging in").await;

    assert!(created.await.unwrap().is_err(), "a commit without an ACK was confirmed");
    until("the restart", async || pod.login("admin", "admin").await.ok()).await;
    assert_eq!(pod.sql("SELECT @@super_read_only").await, "1");
}

async fn harmful_sql_is_refused_or_repaired(series: Series) {
    let pod = Pod::start(series, 1, &Authority::new(), &config(&[("tmpdir", "/no/such/folder")]));
    pod.reaches(Phase::Waiting).await;
    pod.request(BOOTSTRAP, &generated()).await;
    paths_are_applied_or_reported(&pod).await;
    pod.sql("SET GLOBAL read_only = OFF; CREATE DATABASE app; CREATE USER app IDENTIFIED BY 'app'; GRANT ALL ON app.* TO app").await;
    administrator_does_everyday_work(&pod).await;
    accounts_are_repaired(&pod).await;
    tables_and_variables_are_repaired(&pod).await;
    slow_log_is_copied_and_rotated(&pod).await;
    changes_without_the_binary_log_become_purged(&pod, series).await;
    read_only_server_is_repaired_by_a_restart(&pod).await;
}

/// Requests rounds of repairs until a new notice has `part`.
async fn repairs(pod: &Pod, part: &str) {
    let request = Repair { accounts: generated().ensure, may_write: true, ..Repair::default() };
    let since = jiff::Timestamp::now().as_microsecond();
    let noticed = async || {
        // A repair can restart the server, and the manager refuses the request meanwhile.
        pod.post(REPAIR, &request).await;
        let report = pod.reports("a report", |_| true).await;
        report.notices.iter().find(|notice| notice.at_us >= since && notice.message.contains(part)).map(drop)
    };
    until(part, noticed).await;
}

async fn paths_are_applied_or_reported(pod: &Pod) {
    assert_problem(pod.reaches(Phase::Running).await.problem, Cause::InvalidConfig, "tmpdir is /no/such/folder");
    let [default, own] = ["volume/tmp", "volume/own"].map(|name| pod.path(name).display().to_string());
    assert_eq!(pod.sql("SELECT @@tmpdir").await, default);
    let report = pod.request(CONFIGURE, &config(&[("tmpdir", &own), ("secure_file_priv", "NULL")])).await;
    assert_eq!((report.problem, report.restart_required.len()), (None, 2));
    let report = pod.restarts_server(async || pod.signal_server("-KILL")).await;
    assert_eq!(pod.sql("SELECT @@tmpdir, @@secure_file_priv").await, format!("{own} NULL"));
    assert!(report.notices[0].message.contains("another process or the node killed it"), "{report:?}");
}

async fn administrator_does_everyday_work(pod: &Pod) {
    let (mut admin, mut app) = (pod.login("admin", "admin").await.unwrap(), pod.login("app", "app").await.unwrap());
    let work = [
        "FLUSH PRIVILEGES",
        "FLUSH TABLES WITH READ LOCK; UNLOCK TABLES",
        "CREATE DEFINER = app VIEW app.v AS SELECT 1; CREATE DEFINER = absent VIEW app.w AS SELECT 1",
        "CREATE ROLE reader; GRANT reader TO app",
        &format!("KILL {}", app.id()),
    ];
    for statement in work {
        admin.query_drop(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
    assert!(app.query_drop("DO 1").await.is_err());
    let operator = pod.login("baton", PASSWORD).await.unwrap();
    let escalations =
        ["GRANT baton TO admin", "CREATE DEFINER = baton VIEW app.x AS SELECT 1", "GRANT SUPER ON *.* TO app"];
    for statement in escalations.into_iter().chain([format!("KILL {}", operator.id()).as_str()]) {
        assert!(admin.query_drop(statement).await.is_err(), "{statement}");
    }
    // MySQL lets an account with the global GRANT OPTION pass on every dynamic privilege.
    admin.query_drop("GRANT SYSTEM_VARIABLES_ADMIN ON *.* TO app").await.unwrap();
    pod.request(REPAIR, &Repair { may_write: true, ..Repair::default() }).await;
    pod.reports("the warning", |report| report.warnings.concat().contains("app@%")).await;
    pod.sql("SET GLOBAL super_read_only = ON").await;
    assert!(admin.query_drop("DROP VIEW app.v").await.unwrap_err().to_string().contains("1290"));
    pod.sql("SET GLOBAL read_only = OFF").await;
}

async fn accounts_are_repaired(pod: &Pod) {
    for (statement, damage) in [
        ("ALTER USER admin IDENTIFIED BY 'other'", "admin, because its password"),
        ("ALTER USER repl REQUIRE X509 ACCOUNT LOCK", "repl, because it was locked"),
        ("REVOKE SUPER ON *.* FROM baton", "baton, because its privileges"),
        ("GRANT SUPER ON *.* TO admin; REVOKE INSERT ON *.* FROM admin", "admin, because its privileges"),
        ("DELETE FROM mysql.user WHERE User = 'repl'", "repl, because it was missing"),
        ("DROP USER admin; CREATE USER admin IDENTIFIED BY 'admin'", "admin, because"),
        ("DROP USER baton_manager@localhost", "using baton until the next start"),
    ] {
        pod.sql(statement).await;
        repairs(pod, damage).await;
        for account in generated().ensure {
            pod.login(&account.user, &account.password.0).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
        }
    }
    assert_eq!(pod.sql("SELECT Super_priv, Insert_priv FROM mysql.user WHERE User = 'admin'").await, "N Y");
    assert!(pod.is_ready().await && pod.read("run/client.cnf").contains("user=\"baton\""));
}

async fn tables_and_variables_are_repaired(pod: &Pod) {
    pod.sql(
        "CREATE TABLE app.`a b` (id SERIAL, d INT, hidden INT DEFAULT 7 INVISIBLE, KEY (d) USING HASH) ENGINE = MEMORY ROW_FORMAT = FIXED; \
         INSERT INTO app.`a b` (d) VALUES (1), (2), (3); DELETE FROM app.`a b` WHERE d = 3; UPDATE app.`a b` SET hidden = 8",
    )
    .await;
    repairs(pod, "the MEMORY table app.a b to InnoDB").await;
    pod.sql("INSERT INTO app.`a b` (d) VALUES (4); CREATE TABLE app.c (id INT NOT NULL) ENGINE = CSV").await;
    repairs(pod, "the CSV table app.c to InnoDB").await;
    assert_eq!(pod.sql(r"SHOW TABLES FROM app LIKE '\_baton%'").await, "");
    assert_eq!(pod.sql("SELECT id, hidden FROM app.`a b` ORDER BY id").await, "1 8 2 8 4 7");
    assert_eq!(
        pod.sql("SELECT DISTINCT ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'app' AND ENGINE <> ''")
            .await,
        "InnoDB"
    );
    // One at a time, because a round that is already running may have checked the first variable.
    pod.sql("SET GLOBAL sync_binlog = 0").await;
    repairs(pod, "sync_binlog from 0").await;
    pod.sql("SET GLOBAL binlog_format = STATEMENT").await;
    repairs(pod, "binlog_format from STATEMENT").await;
    assert_eq!(pod.sql("SELECT @@global.sync_binlog, @@global.binlog_format").await, "1 ROW");
}

async fn slow_log_is_copied_and_rotated(pod: &Pod) {
    let executed = pod.sql("SELECT @@gtid_executed; SET GLOBAL slow_query_log = ON").await;
    for number in 0..20 {
        pod.sql(&format!("SET long_query_time = 0; DO 'slow {number}:', '{}'", "x".repeat(1 << 20))).await;
    }
    let small = || fs::metadata(pod.path("run/slow.log")).is_ok_and(|file| file.len() < 16 << 20);
    until("the rotation", async || (small() && !pod.path("run/slow.rotated").exists()).then_some(())).await;
    pod.sql("SET long_query_time = 0; DO 'slow 20:'").await;
    let log = until("the last query", async || Some(pod.read("log")).filter(|log| log.contains("slow 20:"))).await;
    assert!((0..=20).all(|number| log.matches(&format!("slow {number}:")).count() == 1));
    assert_eq!(pod.sql("SELECT @@gtid_executed").await, executed);
    fs::write(pod.path("log"), "").unwrap();
}

async fn changes_without_the_binary_log_become_purged(pod: &Pod, series: Series) {
    assert_eq!(pod.sql("SELECT @@gtid_purged").await, "", "ordinary writes must not count");
    pod.sql("CREATE PROCEDURE app.fill() INSERT INTO app.c VALUES (1)").await;
    // The manager looks every 2 s.
    let two_rounds = || tokio::time::sleep(Duration::from_secs(5));
    two_rounds().await;
    pod.sql("SET sql_log_bin = 0").await;
    two_rounds().await;
    assert_eq!(pod.sql("SELECT @@gtid_purged").await, "", "earlier writes of that user must not count");
    pod.sql("SET sql_log_bin = 0; CALL app.fill()").await;
    pod.reports("the bypass", |report| report.notices.iter().any(|it| it.message.contains("root set sql_log_bin")))
        .await;
    let executed = pod.sql("SELECT @@gtid_executed").await;
    assert!(pod.sql("SELECT @@gtid_purged").await.ends_with("0000:1"));
    pod.sql(if series == Series::Mysql80 { "RESET MASTER" } else { "RESET BINARY LOGS AND GTIDS" }).await;
    pod.reports("the reset", |report| report.notices.iter().any(|it| it.message.contains("were reset"))).await;
    let beyond = "GTID_SUBSET(CONCAT(@@server_uuid, ':1-100000'), @@gtid_purged)";
    assert_eq!(pod.sql(&format!("SELECT {beyond}, '{executed}' <> @@gtid_purged")).await, "1 1");
}

async fn read_only_server_is_repaired_by_a_restart(pod: &Pod) {
    pod.sql("DROP USER baton, repl").await;
    pod.restarts_server(async || pod.signal_server("-KILL")).await;
    let executed = pod.sql("SELECT @@gtid_executed").await;
    pod.restarts_server(async || repairs(pod, "restarting mysqld, because the account baton must be reset").await)
        .await;
    pod.login("baton", PASSWORD).await.unwrap();
    assert_eq!(pod.sql("SELECT @@super_read_only, @@gtid_executed").await, format!("1 {executed}"));
    pod.sql("SET GLOBAL read_only = OFF").await;
    repairs(pod, "repl, because it was repaired on this server alone").await;
}
