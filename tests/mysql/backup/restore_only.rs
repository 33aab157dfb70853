//! The Job that brings a table or a database back into the running cluster.

use baton::{
    backup::plan::Target,
    testing::{process::Signal, series::Series, wait::until},
};
use jiff::Timestamp;
use serde_json::json;

use super::lab::Lab;
use crate::import::values::{TYPED_JSON, typed_json_facts};

mod replace;

const SCHEMA: &str = r#"CREATE DATABASE shop CHARACTER SET latin1; USE shop;
    CREATE TABLE customers (id INT PRIMARY KEY, name VARCHAR(20));
    CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, customer INT, price FLOAT, total DECIMAL(20, 4), kind ENUM('b', 'a'),
        flags BIT(9), note TEXT CHARACTER SET utf8mb4, data JSON, place POINT, at TIMESTAMP(6) NULL, day DATE, born YEAR,
        twice INT AS (customer * 2) STORED, CONSTRAINT buyer FOREIGN KEY (customer) REFERENCES customers (id));
    CREATE TABLE keyless (n INT); INSERT INTO keyless VALUES (1), (1);
    CREATE VIEW b_all AS SELECT * FROM orders; CREATE VIEW a_count AS SELECT COUNT(*) AS n FROM b_all;
    CREATE TRIGGER noted BEFORE INSERT ON orders FOR EACH ROW SET NEW.total = NEW.total + 1;
    CREATE EVENT purged ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM orders;
    INSERT INTO customers VALUES (1, X'E4');
    INSERT INTO orders (customer, price, total, kind, flags, note, data, place, at, day, born) VALUES
        (1, 1.2345678, 12.5, 'a', 257, _utf8mb4 X'F09F98805C27', '{"a": 1.0}', POINT(1, 2), NOW(6), '2020-02-29', 1999),
        (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)"#;

fn flag(database: &str, table: Option<&str>, into: &str, target: Option<Target>) -> String {
    let target = serde_json::to_value(target).unwrap();
    format!("--restore-only={}", json!({ "database": database, "table": table, "into": into, "target": target }))
}

impl Lab {
    async fn brings_back(&self, flag: &str) -> Result<String, String> {
        let result = self.job(&[flag]).result(self).await;
        assert_eq!(self.staged().await, "0", "{result:?}");
        result.backup.and_then(|_| result.test.unwrap())
    }

    async fn staged(&self) -> String {
        let query = "SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME LIKE 'baton\\_restore%'";
        self.primary().value(query).await.unwrap()
    }

    /// Returns the rows of `orders` on the replica, once it has caught up.
    async fn orders(&self, database: &str) -> String {
        let replica = &self.topology.servers[1];
        self.topology.caught_up(replica, self.primary()).await.unwrap();
        let row = "id, price * 1e0, total, kind, flags + 0, HEX(note), data, ST_AsText(place), at, day, born, twice";
        replica
            .value(&format!("SELECT GROUP_CONCAT(CONCAT_WS(' ', {row}) ORDER BY id) FROM {database}.orders"))
            .await
            .unwrap()
    }
}

#[tokio::test]
async fn table_and_database_come_back_exactly_and_overwrite_nothing() {
    let mut lab = Lab::start(Series::Mysql84, Some(1)).await;
    let archiver = lab.protect().await;
    lab.primary().query(SCHEMA).await.unwrap();
    let (orders, before) = (lab.orders("shop").await, Timestamp::now());
    lab.primary().query("UPDATE shop.orders SET price = 0").await.unwrap();
    let (updated, table) = (lab.orders("shop").await, Some("orders"));
    archiver.catches_up(&lab).await;

    let taken = lab.brings_back(&flag("shop", table, "shop", Some(Target::Time(before)))).await.unwrap_err();
    assert!(taken.contains("already has shop.orders"), "{taken}");
    assert!(lab.brings_back(&flag("shop", table, "mysql", None)).await.unwrap_err().contains("belongs to MySQL"));
    assert!(lab.brings_back(&flag("shop", table, "old", None)).await.unwrap_err().contains("no drop"));
    let typo = lab.brings_back(&flag("shop", Some("order"), "old", Some(Target::Latest))).await.unwrap_err();
    assert!(typo.contains("no table order, but only shop."), "{typo}");

    let message = lab.brings_back(&flag("shop", table, "old", Some(Target::Time(before)))).await.unwrap();
    assert!(
        ["old.orders with 2 rows", "trigger shop.noted", ": buyer of orders (customer) REFERENCES shop.customers (id)"]
            .iter()
            .all(|it| message.contains(it)),
        "{message}"
    );
    assert_eq!([lab.orders("old").await, lab.orders("shop").await], [orders, updated.clone()]);

    lab.primary().query("DROP DATABASE shop; CREATE DATABASE other; DROP DATABASE other").await.unwrap();
    let message = lab.brings_back(&flag("shop", None, "shop", None)).await.unwrap();
    assert!(
        message.starts_with("before DROP DATABASE shop") && message.ends_with("left out event shop.purged"),
        "{message}"
    );
    assert_eq!(lab.orders("shop").await, updated);
    let facts = "SELECT CONCAT_WS(' ', (SELECT n FROM shop.a_count), (SELECT COUNT(*) FROM shop.keyless), \
        (SELECT HEX(name) FROM shop.customers), (SELECT TRIGGER_NAME FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'shop'), \
        (SELECT UNIQUE_CONSTRAINT_SCHEMA FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_NAME = 'buyer'), \
        (SELECT DEFAULT_CHARACTER_SET_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'shop'))";
    assert_eq!(lab.topology.servers[1].value(facts).await.unwrap(), "2 2 E4 noted shop latin1");
}

#[tokio::test]
async fn stopped_copy_leaves_nothing_and_an_interrupted_one_starts_again() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    lab.insert_noise(20).await;
    let _archiver = lab.protect().await;
    let arguments = flag("app", Some("t"), "old", Some(Target::Latest));
    let has_rows = async || lab.primary().value("SELECT 1 FROM baton_restore_staging.t LIMIT 1").await.ok();

    let mut job = lab.job(&[&arguments]);
    job.reaches(&lab, "copying the tables").await;
    until("the first rows", has_rows).await;
    job.process.signal(Signal::Terminate).unwrap();
    assert!(job.result(&lab).await.backup.is_err());
    assert!(lab.staged().await == "0" && lab.primary().query("USE old").await.is_err());

    let mut job = lab.job(&[&arguments]);
    job.reaches(&lab, "copying the tables").await;
    until("the first rows", has_rows).await;
    let session = lab.primary().value("SELECT IS_USED_LOCK('baton.restore')").await.unwrap();
    lab.primary().query(&format!("KILL {session}")).await.unwrap();
    assert!(job.result(&lab).await.test.unwrap().unwrap().contains("old.t with 5000 rows"));
    assert_eq!(lab.primary().value("SELECT COUNT(*) FROM app.t NATURAL JOIN old.t").await.unwrap(), "5000");
}

#[tokio::test]
async fn documented_rights_suffice_and_a_missing_trigger_fails_the_restore() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    let account = "CREATE USER limited IDENTIFIED BY 'baton'; GRANT REPLICATION CLIENT, SESSION_VARIABLES_ADMIN ON *.* TO limited; \
        GRANT ALL ON baton_restore_staging.* TO limited; GRANT ALL ON old.* TO limited; GRANT ALL ON shop.* TO limited";
    lab.primary().query(&format!("{SCHEMA}; {account}; DROP TABLE shop.orders")).await.unwrap();
    archiver.catches_up(&lab).await;
    lab.assignment.sources.primary.as_mut().unwrap().0.user = "limited".into();

    let message = lab.brings_back(&flag("shop", Some("orders"), "old", None)).await.unwrap();
    assert!(message.contains("old.orders with 2 rows"), "{message}");
    let error = lab.brings_back(&flag("shop", Some("orders"), "shop", None)).await.unwrap_err();
    assert!(error.starts_with("the tables are in place, but") && error.contains("shop.noted"), "{error}");
    assert!(!error.contains("the source"), "{error}");
    assert_eq!(lab.orders("shop").await, lab.orders("old").await);
    let key = "SELECT TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_NAME = 'buyer'";
    assert_eq!(lab.primary().value(key).await.unwrap(), "orders");

    let unseen = "CREATE TABLE app.notes (c INT, FOREIGN KEY (c) REFERENCES shop.customers (id)); \
        GRANT ALL ON shop_replaced.* TO limited; GRANT ALL ON shop_restored.* TO limited";
    lab.primary().query(unseen).await.unwrap();
    let arguments = replace::flag(Some("customers"), Target::Latest);
    let error = lab.brings_back(&arguments).await.unwrap_err();
    assert!(error.starts_with("nothing was replaced") && error.contains("app.notes"), "{error}");
    lab.primary().query("GRANT ALL ON app.* TO limited").await.unwrap();
    assert!(lab.brings_back(&arguments).await.unwrap().contains("kept 2 foreign keys"));
}

#[tokio::test]
async fn large_row_comes_back_to_a_database_with_a_dot() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    let table = "CREATE DATABASE `a.b`; CREATE TABLE `a.b`.t (id INT PRIMARY KEY, data LONGBLOB, note LONGTEXT CHARSET utf8mb4); \
        INSERT INTO `a.b`.t VALUES (1, 'x', ''), (2, REPEAT(RANDOM_BYTES(1000), 6000), REPEAT(_utf8mb4 X'F09F988061', 300000))";
    let content = "SELECT GROUP_CONCAT(SHA2(data, 256), SHA2(note, 256) ORDER BY id) FROM `a.b`.t";
    lab.slow_query(table).await;
    let before = lab.primary().value(content).await.unwrap();
    lab.primary().query("DROP DATABASE `a.b`; SET GLOBAL max_allowed_packet = 8388608").await.unwrap();
    archiver.catches_up(&lab).await;
    lab.brings_back(&flag("a.b", None, "a.b", None)).await.unwrap();
    assert_eq!(lab.primary().value(content).await.unwrap(), before);
}

#[tokio::test]
async fn replica_gets_only_definitions_that_it_can_apply() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let columns = String::from_iter((0..40).map(|number| format!(", c{number} CHAR(255)")));
    let tables = format!(
        "SET sql_log_bin = 0, innodb_strict_mode = 0; CREATE TABLE app.wide (id INT PRIMARY KEY{columns}) CHARSET latin1; \
         CREATE TABLE app.fixed (id INT PRIMARY KEY) ROW_FORMAT = FIXED PARTITION BY HASH (id); INSERT INTO app.fixed VALUES (1)"
    );
    for server in &lab.topology.servers {
        server.query(&format!("SET GLOBAL super_read_only = OFF; {tables}")).await.unwrap();
    }
    let (_archiver, replica) = (lab.protect().await, &lab.topology.servers[1]);
    lab.brings_back(&flag("app", Some("fixed"), "old", Some(Target::Latest))).await.unwrap();
    lab.topology.caught_up(replica, lab.primary()).await.unwrap();
    assert_eq!(replica.value("SELECT id FROM old.fixed").await.unwrap(), "1");

    lab.primary().query("SET GLOBAL innodb_strict_mode = OFF").await.unwrap();
    let wide = flag("app", Some("wide"), "old", Some(Target::Latest));
    let error = lab.brings_back(&wide).await.unwrap_err();
    assert!(error.contains("create table wide") && error.contains("innodb_strict_mode off on every server"), "{error}");
    lab.topology.caught_up(replica, lab.primary()).await.unwrap();
    replica.query("SET GLOBAL innodb_strict_mode = OFF; STOP REPLICA; START REPLICA").await.unwrap();
    lab.brings_back(&wide).await.unwrap();
    lab.topology.caught_up(replica, lab.primary()).await.unwrap();
}

#[tokio::test]
async fn typed_json_comes_back_exactly_or_its_table_is_named() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    // Only a column has the type LONGBLOB.
    let odd = "INSERT INTO t VALUES (1, 'x'); CREATE TABLE odd (id INT PRIMARY KEY, j JSON); \
        INSERT INTO odd SELECT id, JSON_ARRAY(data) FROM t";
    lab.primary().query(&format!("USE app; {TYPED_JSON}; {odd}")).await.unwrap();
    archiver.catches_up(&lab).await;
    lab.brings_back(&flag("app", Some("typed"), "old", Some(Target::Latest))).await.unwrap();
    let facts = async |database| lab.primary().value(&typed_json_facts(database)).await.unwrap();
    assert_eq!(facts("old").await, facts("app").await);
    let error = lab.brings_back(&flag("app", Some("odd"), "old", Some(Target::Latest))).await.unwrap_err();
    assert!(error.contains("other values in odd"), "{error}");
}

#[tokio::test]
async fn full_volume_stops_the_copy_of_the_rows() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let _archiver = lab.protect().await;
    lab.assignment.sources.full_volume = Some("shop-2".to_owned());
    let error = lab.brings_back(&flag("app", Some("t"), "old", Some(Target::Latest))).await.unwrap_err();
    assert!(error.starts_with("the volume of shop-2 is almost full"), "{error}");
    assert!(lab.primary().query("USE old").await.is_err());
}
