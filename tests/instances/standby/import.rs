//! An import from a server whose account has only the documented rights of an RDS administrator.

use std::time::Duration;

use baton::{
    core::model::id::ServerAddr,
    testing::{
        series::Series,
        topology::{Options, Topology},
        writers::{Config, Writers},
    },
};
use serde_json::json;

use super::pair::{self, READY, assert_read_only, head, standby};
use crate::{
    backups::plugin,
    fixture::{
        Cluster,
        commands::RUNTIME,
        sites::{EAST, Link, NODE},
        small_spec, stays, text,
    },
};

const SOURCE: &str = "CREATE USER admin IDENTIFIED BY 'rds-password'; \
    GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER, SHOW DATABASES, \
    CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT, CREATE VIEW, SHOW VIEW, \
    CREATE ROUTINE, ALTER ROUTINE, CREATE USER, EVENT, TRIGGER ON *.* TO admin WITH GRANT OPTION; \
    CREATE TABLE mysql.rds_heartbeat2 (id INT PRIMARY KEY, value BIGINT); INSERT INTO mysql.rds_heartbeat2 VALUES (1, 0); \
    DROP USER IF EXISTS app; CREATE USER app IDENTIFIED WITH caching_sha2_password BY 'app-password'; \
    CREATE DATABASE IF NOT EXISTS app; GRANT ALL ON app.* TO app; \
    CREATE DATABASE logs; CREATE TABLE logs.visits (at DATETIME); \
    CREATE TABLE app.keyless (note TEXT); INSERT INTO app.keyless VALUES ('a'), ('a'); \
    CREATE TABLE app.legacy (id INT PRIMARY KEY) ENGINE = MyISAM; \
    CREATE DEFINER = app EVENT app.nightly ON SCHEDULE EVERY 1 DAY DO DO 0; \
    SET GLOBAL binlog_format = MIXED";

#[test]
fn live_server_is_checked_copied_followed_compared_and_replaced() {
    let cluster = Cluster::namespace("import");
    let source = RUNTIME.block_on(Topology::start(&Options::new(Series::Mysql80, 0))).unwrap();
    let (server, link) = (&source.servers[0], Link::new(&EAST, &EAST));
    let sql = |text: &str| drop(RUNTIME.block_on(server.query(text)).unwrap());
    sql(SOURCE);
    link.lead_to(&server.addr().to_string());

    cluster.case("every obstacle is named");
    let data = json!({ "username": "admin", "password": "rds-password" });
    cluster.apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "rds" }, "stringData": data }));
    let mut spec = small_spec(&json!({}));
    spec["import"] = json!({
        "host": NODE.to_string(), "port": link.port, "secretName": "rds", "allowPlaintext": true, "skipDatabases": ["logs"],
    });
    cluster.create(&spec);
    let message = cluster.wait_for_reason(READY, "CopyFailed");
    assert!(message.contains("binlog_format") && message.contains("legacy"), "{message}");

    cluster.case("copy, follow and compare under writers");
    sql("SET GLOBAL binlog_format = ROW; ALTER TABLE app.legacy ENGINE = InnoDB");
    let write = |addresses: Vec<ServerAddr>| {
        let config = Config { password: "app-password".to_owned(), writers: 2, rate: 20, ..Config::new(addresses) };
        (config.clone(), RUNTIME.block_on(Writers::start(config)).unwrap())
    };
    let (config, writers) = write(vec![server.addr().clone()]);
    cluster.wait_for_reason(READY, "Following");
    assert!(text(&standby(&cluster)["compared"]).contains("were equal"));
    cluster.settle();

    cluster.case("the provider's tables and a left-out database change, the head crashes, and the link is down");
    sql(
        "UPDATE mysql.rds_heartbeat2 SET value = 1; INSERT INTO logs.visits VALUES (NOW()); ALTER TABLE app.legacy ADD b INT",
    );
    cluster.signal("KILL", &head(&cluster), "baton");
    link.cut();
    cluster.wait_for_reason(READY, "SourceUnavailable");
    link.lead_to(&server.addr().to_string());
    cluster.wait_for_reason(READY, "Following");
    cluster.settle();
    let first = (config, RUNTIME.block_on(writers.stop()));

    cluster.case("the promotion waits for the source");
    let (config, writers) = write(vec![server.addr().clone(), cluster.service()]);
    plugin(&cluster, &["promote", "shop", "--no-wait"]).unwrap();
    cluster.wait_for_reason(READY, "SourceWritable");
    stays(|| assert_read_only(&cluster));
    sql("SET GLOBAL read_only = ON");
    pair::wait_for_primary(&cluster);
    assert!(RUNTIME.block_on(writers.acknowledged(10, Duration::from_secs(60))));
    let second = (config, RUNTIME.block_on(writers.stop()));
    let gaps = second.1.gaps();
    assert_eq!(gaps.len(), 1, "{gaps:?}");
    println!("   figure: {:.0} ms of pause at the end of the import", gaps[0].gap_ms);
    [first, second].iter().for_each(|load| assert_eq!(pair::lost(&cluster.service(), load), 0));
    let objects =
        "SELECT STATUS FROM information_schema.EVENTS; SELECT COUNT(*) FROM app.keyless; SHOW DATABASES LIKE 'logs'";
    assert_eq!(cluster.sql(&cluster.primary(), objects), "ENABLED\n2");

    cluster.case("the import is removed from the spec, and the cluster fails over as any other");
    cluster.settle();
    let pods = cluster.pods();
    cluster.patch(&json!({ "import": null }));
    cluster.wait("no standby", |it| it["status"]["standby"].is_null());
    assert!(cluster.try_patch(&json!({ "import": spec["import"] })).unwrap_err().contains("only on a new cluster"));
    cluster.start_writers();
    cluster.crash_primary();
    cluster.settle();
    assert_eq!(cluster.pods(), pods);
    cluster.assert_no_row_is_lost();
}
