//! Restores that take the place of tables that are in use.

use std::cell::Cell;

use baton::{
    backup::plan::Target,
    testing::{
        process::Signal,
        series::Series,
        servers::{Account, Server},
        wait::until,
    },
};
use futures::FutureExt;
use jiff::Timestamp;
use mysql_async::{Conn, prelude::Queryable};
use serde_json::json;

use crate::backup::lab::{Agent, Archiver, Lab};

/// `orders` has a parent, itself as a parent, a child in another database, and triggers in an order that is not that of
/// their names.
const SCHEMA: [&str; 3] = [
    "CREATE DATABASE shop; USE shop; CREATE TABLE customers (id INT PRIMARY KEY); CREATE TABLE log (what TEXT); \
     CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, customer INT, earlier INT, total INT CHECK (total >= 0), \
        FOREIGN KEY (customer) REFERENCES customers (id) ON UPDATE CASCADE, FOREIGN KEY (earlier) REFERENCES orders (id)); \
     CREATE TABLE app.`it`` ems` (`order` INT, other INT, FOREIGN KEY (`order`) REFERENCES shop.orders (id) ON DELETE CASCADE, \
        FOREIGN KEY (other) REFERENCES app.other (id)); \
     INSERT INTO customers VALUES (1), (2); INSERT INTO orders VALUES (1, 1, NULL, 10), (2, 2, 1, 20); \
     INSERT INTO app.`it`` ems` VALUES (1, NULL), (2, NULL), (NULL, NULL); CREATE VIEW totals AS SELECT SUM(total) AS n FROM orders; \
     CREATE TRIGGER gone AFTER DELETE ON orders FOR EACH ROW INSERT INTO log VALUES ('gone'); DO 0",
    r#"SET sql_mode = 'ANSI_QUOTES'; CREATE TRIGGER shop.z AFTER INSERT ON shop.orders FOR EACH ROW INSERT INTO "log" VALUES ('zé')"#,
    "SET NAMES latin1; CREATE TRIGGER shop.a AFTER INSERT ON shop.orders FOR EACH ROW BEGIN INSERT INTO log VALUES ('a'); END",
];
const TOTALS: &str = "SELECT GROUP_CONCAT(total ORDER BY id) FROM ";

pub(super) fn flag(table: Option<&str>, target: Target) -> String {
    let target = serde_json::to_value(target).unwrap();
    let order = json!({ "database": "shop", "table": table, "into": "shop", "keep_replaced_in": "shop_replaced", "target": target });
    format!("--restore-only={order}")
}

/// Returns a cluster whose orders are damaged, and the moment before that.
async fn damaged() -> (Lab, Archiver, Target) {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    for statements in SCHEMA {
        lab.primary().query(statements).await.unwrap();
    }
    let before = Target::Time(Timestamp::now());
    lab.primary().query("UPDATE shop.orders SET total = 0; CREATE INDEX later ON shop.orders (total)").await.unwrap();
    archiver.catches_up(&lab).await;
    (lab, archiver, before)
}

/// Returns the definitions of `orders`, its child and its triggers.
async fn definitions(server: &Server) -> Vec<String> {
    let triggers = "SELECT 0, GROUP_CONCAT(TRIGGER_NAME, EVENT_OBJECT_TABLE, ACTION_ORDER, ACTION_STATEMENT, SQL_MODE, DEFINER, \
        CHARACTER_SET_CLIENT ORDER BY TRIGGER_NAME) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'shop'";
    let mut all = Vec::new();
    for query in ["SHOW CREATE TABLE shop.orders", "SHOW CREATE TABLE app.`it`` ems`", triggers] {
        all.push(server.query(query).await.unwrap()[0].get(1).unwrap());
    }
    all
}

/// Starts a restore, and holds it before its table locks with the returned transaction, which has run `statements`.
async fn held(lab: &Lab, flag: &str, statements: &str) -> (Agent, Conn) {
    let mut holder = lab.primary().connect(Account::Baton).await.unwrap();
    holder.query_drop(format!("BEGIN; {statements}")).await.unwrap();
    let job = lab.job(&[flag]);
    job.reaches(lab, "moving the tables").await;
    let waits = "SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'LOCK TABLES%'";
    until("the request for the locks", async || lab.primary().query(waits).await.unwrap().pop()).await;
    (job, holder)
}

#[tokio::test]
async fn replacement_keeps_keys_and_triggers_and_fires_none() {
    let (mut lab, _archiver, before) = damaged().await;
    lab.primary().query("INSERT INTO shop.orders VALUES (50, 1, NULL, 5); TRUNCATE shop.log").await.unwrap();
    let expected = definitions(lab.primary()).await;
    let (mut job, mut holder) = held(&lab, &flag(Some("orders"), before.clone()), "TABLE shop.orders").await;
    // The rows are copied, so a volume that fills up now must not change the result.
    lab.assignment.sources.full_volume = Some("shop-2".to_owned());
    job.assign::<String>(&lab).await;
    let mut client = lab.primary().connect(Account::Baton).await.unwrap();
    holder.query_drop("COMMIT").await.unwrap();
    let (mut items, has_ended) = (3, Cell::new(false));
    let write = async {
        while !has_ended.get() {
            let total: Option<u8> = client.query_first("SELECT n FROM shop.totals").await.unwrap();
            assert!(matches!(total, Some(5 | 30)), "{total:?}");
            let orphan = client.query_drop("INSERT INTO app.`it`` ems` VALUES (999, NULL)").await.unwrap_err();
            assert!(orphan.to_string().contains("1452"), "{orphan}");
            client.query_drop("INSERT INTO app.`it`` ems` VALUES (1, NULL)").await.unwrap();
            items += 1;
        }
    };
    let message = tokio::join!(job.result(&lab).inspect(|_| has_ended.set(true)), write).0.test.unwrap().unwrap();
    assert!(message.contains("kept 3 foreign keys and 3 triggers") && !message.contains("warning"), "{message}");

    lab.topology.caught_up(&lab.topology.servers[1], lab.primary()).await.unwrap();
    for server in &lab.topology.servers {
        assert_eq!(definitions(server).await, expected);
        assert_eq!(server.value(&format!("{TOTALS}shop.orders")).await.unwrap(), "10,20");
        assert_eq!(server.value(&format!("{TOTALS}shop_replaced.orders")).await.unwrap(), "0,0,5");
    }
    lab.assignment.sources.full_volume = None;
    let taken = lab.brings_back(&flag(Some("orders"), before)).await.unwrap_err();
    assert!(taken.contains("already has shop_replaced.orders"), "{taken}");
    let later =
        "DELETE FROM shop_replaced.orders; DROP DATABASE shop_replaced; INSERT INTO shop.orders (customer) VALUES (1)";
    lab.primary().query(later).await.unwrap();
    let facts = "SELECT CONCAT_WS(' ', (SELECT COUNT(*) FROM app.`it`` ems`), (SELECT MAX(id) FROM shop.orders), \
        (SELECT GROUP_CONCAT(what) FROM shop.log))";
    assert_eq!(lab.primary().value(facts).await.unwrap(), format!("{items} 51 zé,a"));
}

#[tokio::test]
async fn orphans_and_changed_columns_leave_the_copy_beside_the_table() {
    let (lab, _archiver, before) = damaged().await;
    let (arguments, primary) = (flag(Some("orders"), before), lab.primary());
    let assert_refused = async |error: String, cause: &str| {
        assert!(error.starts_with("nothing was replaced") && error.contains(cause), "{error}");
        assert!(primary.value(&format!("{TOTALS}shop.orders")).await.unwrap().starts_with('0'));
        assert_eq!(primary.value(&format!("{TOTALS}shop_restored.orders")).await.unwrap(), "10,20");
        primary.query("DROP DATABASE shop_restored").await.unwrap();
    };
    // This orphan appears after the first check.
    let orphan = "INSERT INTO shop.orders VALUES (3, 1, NULL, 0); INSERT INTO app.`it`` ems` VALUES (3, NULL)";
    let (mut job, mut holder) = held(&lab, &arguments, orphan).await;
    holder.query_drop("COMMIT").await.unwrap();
    let error = job.result(&lab).await.test.unwrap().unwrap_err();
    assert_refused(error, "1 rows of app.it` ems would have no parent in shop.orders").await;

    primary.query("DELETE FROM shop.orders WHERE id > 1; DELETE FROM shop.customers WHERE id = 2").await.unwrap();
    let error = lab.brings_back(&arguments).await.unwrap_err();
    assert_refused(error, "1 rows of shop.orders would have no parent in shop.customers").await;

    primary.query("ALTER TABLE shop.orders ADD COLUMN note TEXT").await.unwrap();
    assert_refused(lab.brings_back(&arguments).await.unwrap_err(), "the columns or the primary key of shop.orders")
        .await;
}

#[tokio::test]
async fn narrowed_column_leaves_the_copy_beside_the_table() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let (archiver, primary) = (lab.protect().await, lab.primary());
    let table = "CREATE DATABASE shop; CREATE TABLE shop.notes (id INT PRIMARY KEY, note VARCHAR(9)); \
        INSERT INTO shop.notes VALUES (1, 'too long')";
    primary.query(table).await.unwrap();
    let before = Target::Time(Timestamp::now());
    primary.query("UPDATE shop.notes SET note = 'x'; ALTER TABLE shop.notes MODIFY note VARCHAR(3)").await.unwrap();
    archiver.catches_up(&lab).await;
    let error = lab.brings_back(&flag(Some("notes"), before)).await.unwrap_err();
    assert!(error.starts_with("nothing was replaced: the restored rows do not fit"), "{error}");
    assert_eq!(primary.value("SELECT note FROM shop.notes").await.unwrap(), "x");
    assert_eq!(primary.value("SELECT note FROM shop_restored.notes").await.unwrap(), "too long");
}

/// Stops a Job between its swap and its report.
async fn stop_after_the_swap(lab: &Lab, flag: &str) {
    let (mut job, mut holder) = held(lab, flag, "TABLE shop.orders").await;
    let waiter_after = async |id: u64| {
        let query = format!("SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User lock' AND ID > {id}");
        let find = async || lab.primary().query(&query).await.unwrap().pop()?.get::<u64, _>(0);
        until("a wait for the lock of restores", find).await
    };
    // The Job releases this lock after the swap, and asks for it again to confirm the result.
    let mut rival = lab.primary().connect(Account::Baton).await.unwrap();
    let swap = async {
        let id = waiter_after(0).await;
        holder.query_drop("COMMIT").await.unwrap();
        id
    };
    let (locked, rival_id) = tokio::join!(rival.query_drop("DO GET_LOCK('baton.restore', 60)"), swap);
    locked.unwrap();
    let confirming = waiter_after(rival_id).await;
    job.process.signal(Signal::Terminate).unwrap();
    // The next session is that of the Job's clean-up.
    waiter_after(confirming).await;
    rival.disconnect().await.unwrap();
    let error = job.result(lab).await.backup.unwrap_err();
    assert!(error.starts_with("the pod was stopped; run the same command again"), "{error}");
}

#[tokio::test]
async fn retry_of_a_job_that_stopped_after_the_swap_succeeds() {
    let (lab, _archiver, before) = damaged().await;
    let (arguments, expected) = (flag(Some("orders"), before), definitions(lab.primary()).await);
    stop_after_the_swap(&lab, &arguments).await;
    let message = lab.brings_back(&arguments).await.unwrap();
    assert!(message.contains("restored shop.orders with 2 rows"), "{message}");
    assert_eq!(definitions(lab.primary()).await, expected);
    assert_eq!(lab.primary().value(&format!("{TOTALS}shop_replaced.orders")).await.unwrap(), "0,0");
}

#[tokio::test]
async fn restore_does_not_take_the_success_of_another_for_its_own() {
    let (lab, _archiver, before) = damaged().await;
    stop_after_the_swap(&lab, &flag(Some("orders"), before.clone())).await;
    let error = lab.brings_back(&flag(Some("customers"), before)).await.unwrap_err();
    assert!(error.contains("only completed an interrupted one") && error.contains("restored shop.orders"), "{error}");
}

#[tokio::test]
async fn database_is_replaced_and_gets_its_dropped_tables_back() {
    let (lab, _archiver, before) = damaged().await;
    let expected = definitions(lab.primary()).await;
    let loss = "SET foreign_key_checks = 0; DROP TABLE shop.customers; CREATE TABLE shop.newer (id INT)";
    lab.primary().query(loss).await.unwrap();
    let message = lab.brings_back(&flag(None, before)).await.unwrap();
    assert!(message.contains("kept the existing view shop.totals"), "{message}");
    let replica = &lab.topology.servers[1];
    lab.primary().query("UPDATE shop.customers SET id = 7 WHERE id = 2; TABLE shop.newer").await.unwrap();
    lab.topology.caught_up(replica, lab.primary()).await.unwrap();
    assert_eq!(definitions(replica).await, expected);
    assert_eq!(
        replica.value("SELECT CONCAT(customer, ' ', total) FROM shop.orders WHERE id = 2").await.unwrap(),
        "7 20"
    );
}

#[tokio::test]
async fn failover_just_before_the_rename_loses_no_key_and_no_trigger() {
    failover_within_the_swap("SQL_BEFORE_GTIDS", false).await;
}

#[tokio::test]
async fn failover_just_after_the_rename_loses_no_key_and_no_trigger() {
    failover_within_the_swap("SQL_AFTER_GTIDS", false).await;
}

#[tokio::test]
async fn next_job_repairs_a_swap_that_a_failover_and_a_kill_cut_before_the_rename() {
    failover_within_the_swap("SQL_BEFORE_GTIDS", true).await;
}

#[tokio::test]
async fn next_job_repairs_a_swap_that_a_failover_and_a_kill_cut_after_the_rename() {
    failover_within_the_swap("SQL_AFTER_GTIDS", true).await;
}

async fn failover_within_the_swap(condition: &str, kills_job: bool) {
    let (mut lab, _archiver, before) = damaged().await;
    let expected = definitions(lab.primary()).await;
    let arguments = flag(Some("orders"), before);
    let (mut job, mut holder) = held(&lab, &arguments, "TABLE shop.orders").await;
    lab.assignment.sources.primary = None;
    job.assign::<String>(&lab).await;
    let (old, new) = (&lab.topology.servers[0], &lab.topology.servers[1]);
    new.query("STOP REPLICA SQL_THREAD").await.unwrap();
    holder.query_drop("COMMIT").await.unwrap();
    let rename = async || {
        let file = old.value("SHOW BINARY LOG STATUS").await.unwrap();
        let events = old.query(&format!("SHOW BINLOG EVENTS IN '{file}'")).await.unwrap();
        let texts = Vec::from_iter(
            events.iter().map(|row| String::from_utf8_lossy(&row.get::<Vec<u8>, _>(5).unwrap()).into_owned()),
        );
        Some(texts.windows(2).find(|pair| pair[1].contains("RENAME TABLE"))?[0].split('\'').nth(1)?.to_owned())
    };
    let gtid = until("the rename", rename).await;
    new.query(&format!("START REPLICA SQL_THREAD UNTIL {condition} = '{gtid}'")).await.unwrap();
    let applier = "SELECT SERVICE_STATE FROM performance_schema.replication_applier_status";
    until("the applier's stop", async || (new.value(applier).await.unwrap() == "OFF").then_some(())).await;
    new.query("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF").await.unwrap();
    lab.assignment.sources.primary = lab.assignment.sources.replicas.pop();
    if kills_job {
        job.process.signal(Signal::Kill).unwrap();
        job = lab.job(&[&arguments]);
    }

    let error = job.result(&lab).await.test.unwrap().unwrap_err();
    assert!(error.contains("tables are in place, but an interrupted swap left them without foreign key"), "{error}");
    assert_eq!(definitions(new).await, expected);
    if kills_job && condition == "SQL_BEFORE_GTIDS" {
        assert!(error.contains("the old tables are in place"), "{error}");
        assert_eq!(new.value(&format!("{TOTALS}shop.orders")).await.unwrap(), "0,0");
        return;
    }
    assert!(error.starts_with("the tables are in place"), "{error}");
    assert_eq!(new.value(&format!("{TOTALS}shop.orders")).await.unwrap(), "10,20");
    assert_eq!(new.value(&format!("{TOTALS}shop_replaced.orders")).await.unwrap(), "0,0");
}
