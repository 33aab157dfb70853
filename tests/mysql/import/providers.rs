//! Imports under writers from imitations of cloud providers: their settings, accounts, missing privileges and background
//! writes. No provider was run.

use std::time::Duration;

use baton::{
    core::{model::id::ServerAddr, standby::side::Phase},
    testing::{
        series::Series::{self, Mysql57, Mysql80, Mysql84},
        servers::{Account, Server, options},
    },
};
use mysql_async::{Conn, prelude::Queryable};
use tokio::time::sleep;

use super::{
    lab::{RDS, Writers, imitate_rds},
    manager::Importer,
};

const RDS_HEARTBEAT: &str = "SET binlog_format = STATEMENT; \
    INSERT INTO mysql.rds_heartbeat2(id, value) values (1, NUMBER) ON DUPLICATE KEY UPDATE value = NUMBER";

#[derive(Default)]
struct Provider {
    options: &'static [&'static str],
    /// Statements that run after the administrator has been created.
    setup: &'static str,
    /// The provider's own account, and the statement that it runs every 900 ms with a new `NUMBER`.
    heartbeat: Option<(&'static str, &'static str)>,
    is_rds: bool,
    lacks_read_only: bool,
}

async fn beat(source: ServerAddr, heartbeat: Option<(&str, &str)>) {
    let Some((user, statement)) = heartbeat else { return std::future::pending().await };
    let login = options(&source, Account::App).user(Some(user)).pass(Some(user));
    let mut session = Conn::new(login).await.unwrap();
    for number in 1_u32.. {
        session.query_drop(statement.replace("NUMBER", &number.to_string())).await.unwrap();
        sleep(Duration::from_millis(900)).await;
    }
}

async fn set_up(source: &Server, provider: &Provider) {
    if provider.is_rds {
        imitate_rds(source).await;
        source.query("CREATE TABLE mysql.rds_heartbeat2 (id INT PRIMARY KEY, value BIGINT)").await.unwrap();
    } else {
        let admin = format!("CREATE USER admin IDENTIFIED BY 'admin'; GRANT {RDS} ON *.* TO admin WITH GRANT OPTION");
        source.query(&admin).await.unwrap();
    }
    if let Some((user, _)) = provider.heartbeat {
        let account = format!("{user}@'127.0.0.1'");
        source
            .query(&format!("CREATE USER {account} IDENTIFIED BY '{user}'; GRANT ALL ON *.* TO {account}"))
            .await
            .unwrap();
    }
}

async fn is_imported(from: Series, provider: Provider) {
    let to = if from == Mysql57 { Mysql80 } else { Mysql84 };
    let mut import = Importer::start(from, to, provider.options).await;
    set_up(&import.source, &provider).await;
    let writers = Writers::start(&import.source, 2, Duration::from_millis(20)).await;
    import.source.query(provider.setup).await.unwrap();
    let heartbeat = tokio::spawn(beat(import.source.addr().clone(), provider.heartbeat));
    import.spec().compares = true;
    import.copy().await;
    import.reports("the comparison", |it| it.compared.is_some()).await.compared.unwrap().unwrap();
    import.spec().compares = false;
    import.enter(Phase::Promoting).await;
    let waits = import.reports("a reason to wait", |it| it.waits_for.is_some() || it.finished).await;
    assert!(!waits.finished, "{waits:?}");

    let written = writers.stop().await;
    if provider.lacks_read_only {
        import.waits_for("spec.import.writersStopped").await;
        import.spec().writers_stopped = true;
        import.enter(Phase::Promoting).await;
    } else {
        import.source.query("SET GLOBAL read_only = ON").await.unwrap();
    }
    import.finishes_with_equal("SELECT COUNT(*) FROM app.keyless").await;
    assert_eq!(import.pod.sql("SELECT COUNT(*) FROM app.entries").await, written.commits.to_string());
    assert!(!heartbeat.is_finished(), "the heartbeat has failed");
    heartbeat.abort();
}

fn rds() -> Provider {
    Provider {
        options: &["--performance-schema=OFF", "--sql-mode=NO_ENGINE_SUBSTITUTION", "--default-time-zone=+00:00"],
        setup: "SET GLOBAL max_connections = 640",
        heartbeat: Some(("rdsadmin", RDS_HEARTBEAT)),
        is_rds: true,
        lacks_read_only: false,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rds_57() {
    is_imported(Mysql57, rds()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rds_80() {
    is_imported(Mysql80, rds()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aurora() {
    let setup = "CREATE ROLE rds_superuser_role, AWS_LOAD_S3_ACCESS; GRANT CONNECTION_ADMIN ON *.* TO rds_superuser_role; \
        GRANT rds_superuser_role TO admin; SET DEFAULT ROLE ALL TO admin";
    is_imported(Mysql80, Provider { setup, ..rds() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cloud_sql() {
    let provider = Provider {
        options: &["--partial-revokes=ON", "--activate-all-roles-on-login=ON", "--performance-schema=OFF"],
        setup: "CREATE ROLE cloudsqlsuperuser; GRANT CONNECTION_ADMIN ON *.* TO cloudsqlsuperuser; CREATE USER root@'%'; \
            GRANT cloudsqlsuperuser TO admin, app, root@'%'; CREATE TABLE mysql.heartbeat (id INT PRIMARY KEY, master_time BIGINT)",
        heartbeat: Some(("cloudsqlapplier", "REPLACE INTO mysql.heartbeat VALUES (1, NUMBER)")),
        ..Provider::default()
    };
    is_imported(Mysql80, provider).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn azure() {
    let provider = Provider {
        options: &["--default-time-zone=+00:00", "--event-scheduler=OFF", "--binlog-row-image=MINIMAL"],
        setup: "SET GLOBAL sql_generate_invisible_primary_key = ON; CREATE TABLE mysql.az_heartbeat (id INT PRIMARY KEY, n BIGINT)",
        heartbeat: Some(("azure_superuser", "REPLACE INTO mysql.az_heartbeat VALUES (1, NUMBER)")),
        ..Provider::default()
    };
    is_imported(Mysql80, provider).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aiven() {
    let provider = Provider {
        options: &["--sql-mode=ANSI,STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION", "--partial-revokes=ON"],
        setup: "SET GLOBAL sql_require_primary_key = ON; CREATE DATABASE defaultdb; REVOKE INSERT, UPDATE, DELETE ON mysql.* FROM admin",
        lacks_read_only: true,
        ..Provider::default()
    };
    is_imported(Mysql80, provider).await;
}
