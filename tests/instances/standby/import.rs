//! An import from a server whose account has only the documented rights of an RDS administrator.

use std::time::Duration;

use baton::{
    core::model::id::ServerAddr,
    testing::{
        series::Series,
        servers::Account,
        topology::{Options, Topology},
        writers::{Config, Writers},
    },
};
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};

use super::pair::{self, READY, assert_read_only, head, standby};
use crate::{
    backups::plugin,
    fixture::{
        Cluster,
        commands::RUNTIME,
        condition,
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

/// The GTIDs of transactions that the cluster cannot apply.
const FAILING: &str = "11111111-1111-1111-1111-111111111111:1";
const FAILING_LATER: &str = "11111111-1111-1111-1111-111111111111:2";

/// The server to import, and the cluster's link to it.
pub(super) struct Source {
    topology: Topology,
    link: Link,
}

impl Source {
    /// Starts a server that has two obstacles.
    pub(super) fn start() -> Self {
        EAST.enter();
        let topology = RUNTIME.block_on(Topology::start(&Options::new(Series::Mysql80, 0))).unwrap();
        let source = Self { topology, link: Link::new(&EAST, &EAST) };
        source.sql(SOURCE);
        source.connect();
        source
    }

    fn address(&self) -> ServerAddr {
        self.topology.servers[0].addr().clone()
    }

    fn connect(&self) {
        self.link.lead_to(&self.address().to_string());
    }

    fn sql(&self, text: &str) {
        RUNTIME.block_on(self.topology.servers[0].query(text)).unwrap();
    }

    /// Commits a transaction that the cluster cannot apply.
    fn commit_failing(&self, gtid: &str) {
        self.sql(&format!(
            "SET sql_log_bin = 0; CREATE USER unknown; SET sql_log_bin = 1; SET gtid_next = '{gtid}'; DROP USER unknown; \
             SET gtid_next = AUTOMATIC"
        ));
    }

    pub(super) fn remove_obstacles(&self) {
        self.sql("SET GLOBAL binlog_format = ROW; ALTER TABLE app.legacy ENGINE = InnoDB");
    }

    /// Returns `spec.import`, and creates its Secret.
    pub(super) fn section(&self, cluster: &Cluster) -> Value {
        let data = json!({ "username": "admin", "password": "rds-password" });
        cluster
            .apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "rds" }, "stringData": data }));
        let (host, port) = (NODE.to_string(), self.link.port);
        json!({ "host": host, "port": port, "secretName": "rds", "allowPlaintext": true, "skipDatabases": ["logs"] })
    }

    /// Makes the source read-only under writers, and waits for the promotion that was requested. Asserts that no row is
    /// lost, and returns the pause in milliseconds.
    pub(super) fn cut_over(&self, cluster: &Cluster) -> f64 {
        let (config, writers) = write(vec![self.address(), cluster.service()]);
        cluster.wait_for_reason(READY, "SourceWritable");
        stays(|| assert_read_only(cluster));
        self.sql("SET GLOBAL read_only = ON");
        pair::wait_for_another_server(&writers);
        pair::wait_for_primary(cluster);
        assert!(RUNTIME.block_on(writers.acknowledged(10, Duration::from_secs(60))));
        let load = (config, RUNTIME.block_on(writers.stop()));
        let gaps = load.1.gaps();
        assert_eq!((gaps.len(), pair::lost(&cluster.service(), &load)), (1, 0), "{gaps:?}");
        gaps[0].gap_ms
    }
}

fn write(addresses: Vec<ServerAddr>) -> (Config, Writers) {
    let config = Config { password: "app-password".to_owned(), writers: 2, rate: 20, ..Config::new(addresses) };
    (config.clone(), RUNTIME.block_on(Writers::start(config)).unwrap())
}

#[test]
fn live_server_is_checked_copied_followed_compared_and_replaced() {
    let (cluster, source) = (Cluster::namespace("import"), Source::start());

    cluster.case("every obstacle is named");
    let mut spec = small_spec(&json!({}));
    spec["import"] = source.section(&cluster);
    spec["import"]["dryRun"] = json!(true);
    cluster.create(&spec);
    let message = cluster.wait_for_reason(READY, "CopyFailed");
    assert!(message.contains("binlog_format") && message.contains("legacy"), "{message}");

    cluster.case("the dry run prints its findings");
    source.remove_obstacles();
    cluster.wait_for_reason(READY, "DryRun");
    let checked = plugin(&cluster, &["check-import", "shop"]).unwrap();
    assert!(checked.contains("will take roughly") && checked.contains("app.keyless"), "{checked}");

    cluster.case("copy, follow and compare under writers");
    spec["import"]["dryRun"] = json!(false);
    cluster.create(&spec);
    let (config, writers) = write(vec![source.address()]);
    cluster.wait_for_reason(READY, "Following");
    assert!(text(&standby(&cluster)["compared"]).contains("were equal"));
    cluster.settle();
    assert!(standby(&cluster)["findings"].to_string().contains("app.keyless"));
    assert_eq!(cluster.object()["status"]["rollout"]["inheritedOptions"]["lower_case_table_names"], "0");

    cluster.case("the provider's tables and a left-out database change, the link is down, and the head crashes");
    source.sql(
        "UPDATE mysql.rds_heartbeat2 SET value = 1; INSERT INTO logs.visits VALUES (NOW()); ALTER TABLE app.legacy ADD b INT",
    );
    source.link.cut();
    cluster.wait_for_reason(READY, "SourceUnavailable");
    cluster.signal("KILL", &head(&cluster), "baton");
    source.connect();
    cluster.wait_for_reason(READY, "Following");
    cluster.settle();
    let load = (config, RUNTIME.block_on(writers.stop()));

    cluster.case("a database that was not copied is removed from skipDatabases");
    cluster.patch(&json!({ "import": { "skipDatabases": null } }));
    assert!(cluster.wait_for_reason(READY, "DataDiffers").contains("logs.visits exists only on the source"));
    cluster.create(&spec);
    cluster.wait_for_reason(READY, "Following");

    skips_statements(&cluster, &source);
    let outdated = promotes(&cluster, &source);
    assert_eq!(pair::lost(&cluster.service(), &load), 0);

    cluster.case("the import is removed from the spec, and the cluster fails over as any other");
    let pods = cluster.pods();
    cluster.patch(&json!({ "import": null }));
    cluster.wait("no standby", |it| it["status"]["standby"].is_null());
    cluster.signal("CONT", &outdated, "baton");
    stays(|| assert!(standby(&cluster).is_null(), "an outdated volume must not make the cluster a standby again"));
    cluster.settle();
    assert!(cluster.try_patch(&json!({ "import": spec["import"] })).unwrap_err().contains("only on a new cluster"));
    cluster.start_writers();
    cluster.crash_primary();
    cluster.settle();
    assert_eq!(cluster.pods(), pods);
    cluster.assert_no_row_is_lost();
}

fn skips_statements(cluster: &Cluster, source: &Source) {
    cluster.case("statements on the left-out database are skipped, and another one on request");
    source.sql(
        "USE logs; CREATE PROCEDURE p() DO 1; DROP PROCEDURE logs.p; CREATE EVENT e ON SCHEDULE EVERY 1 DAY DO DO 0; \
         DROP EVENT e; GRANT SELECT ON logs.visits TO app",
    );
    source.commit_failing(FAILING);
    let message = cluster.wait_for_reason(READY, "ApplyFailed");
    assert!(message.contains(FAILING) && message.contains("skipGtids"), "{message}");
    let both = format!("{FAILING},{FAILING_LATER}");
    cluster.patch(&json!({ "import": { "skipGtids": both } }));
    cluster.wait_for_reason(READY, "Following");

    cluster.case("a transaction in skipGtids fails after the comparison");
    source.commit_failing(FAILING_LATER);
    assert!(cluster.wait_for_reason(READY, "ApplyFailed").contains("add it again"));
    let hash = standby(cluster)["skipHash"].take();
    cluster.patch(&json!({ "import": { "skipGtids": FAILING } }));
    cluster.wait("the shorter list", |it| it["status"]["standby"]["skipHash"] != hash);
    cluster.patch(&json!({ "import": { "skipGtids": both } }));
    cluster.wait_for_reason(READY, "Following");
}

/// Returns an instance whose manager is frozen, so that its volume does not learn of the promotion.
fn promotes(cluster: &Cluster, source: &Source) -> String {
    cluster.case("the source stops and resumes its writes while the operator is down");
    // Two comparisons can end in the same second, so the number of rows tells them apart.
    let compared_rows = || text(&standby(cluster)["compared"]).split_once(" were equal").unwrap().0.to_owned();
    let before = compared_rows();
    source.sql("INSERT INTO app.legacy (id) VALUES (1)");
    plugin(cluster, &["promote", "shop", "--no-wait"]).unwrap();
    cluster.wait_for_reason(READY, "SourceWritable");
    assert_ne!(compared_rows(), before, "with skipDatabases, the data is compared again");
    let head = head(cluster);
    pair::scale_operator(cluster, 0);
    source.sql("SET GLOBAL read_only = ON");
    let channels = "SELECT COUNT(*) FROM performance_schema.replication_connection_status";
    cluster.wait_equal("the head's channels", &"0".to_owned(), || cluster.sql(&head, channels));
    source.sql("SET GLOBAL read_only = OFF; INSERT INTO app.keyless VALUES ('late')");
    pair::scale_operator(cluster, 1);
    cluster.wait_everywhere("SELECT COUNT(*) FROM app.keyless", "3");

    cluster.case("the source is a read-only replica whose replication has stopped");
    source.sql("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1'; SET GLOBAL super_read_only = ON");
    stays(|| assert_read_only(cluster));
    source.sql("SET GLOBAL read_only = OFF; RESET REPLICA ALL");

    cluster.case("an XA transaction of the read-only source can still commit");
    let mut xa = RUNTIME.block_on(source.topology.servers[0].connect(Account::Baton)).unwrap();
    let mut run = |text| RUNTIME.block_on(xa.query_drop(text)).unwrap();
    run("XA START 'x'; INSERT INTO app.keyless VALUES ('xa'); XA END 'x'");
    source.sql("SET GLOBAL super_read_only = ON");
    stays(|| assert_read_only(cluster));
    run("XA PREPARE 'x'");
    stays(|| assert_read_only(cluster));
    assert!(cluster.wait_for_reason(READY, "SourceWritable").contains("uncommitted changes"));
    source.sql("SET GLOBAL read_only = OFF");
    run("XA COMMIT 'x'");
    cluster.wait_everywhere("SELECT COUNT(*) FROM app.keyless", "4");

    cluster.case("the promotion waits for the source");
    let outdated = cluster.instances().into_iter().find(|instance| *instance != head).unwrap();
    cluster.signal("STOP", &outdated, "baton");
    source.cut_over(cluster);
    let objects = "SELECT STATUS FROM information_schema.EVENTS; SHOW DATABASES LIKE 'logs'";
    assert_eq!(cluster.sql(&cluster.primary(), objects), "ENABLED");

    cluster.case("a later write on the source is reported");
    cluster.wait_for_reason(READY, "Imported");
    source.sql("INSERT INTO app.keyless VALUES ('too late')");
    assert!(cluster.wait_for_reason(READY, "SourceWritable").contains("will not get"));
    source.link.cut();
    stays(|| assert_eq!(condition(&cluster.object(), READY)["reason"], "SourceWritable", "without the source"));
    outdated
}
