//! Draws settings, schemas and workloads from a seed, restores to random times, and compares each result with what the primary
//! had at that time. `BATON_SEEDS=7,8` chooses other seeds.

use std::collections::BTreeMap;

use baton::{
    backup::plan::Target,
    testing::{series::Series, servers::Account, topology::Options},
};
use jiff::Timestamp;
use mysql_async::{Conn, Row, prelude::Queryable};

use super::lab::Lab;

const STEPS: usize = 400;
const RESTORES: usize = 4;
const TABLES: u64 = 5;
const SETTINGS: [&[&str]; 9] = [
    &["--binlog-row-image=FULL", "--binlog-row-image=MINIMAL", "--binlog-row-image=NOBLOB"],
    &["--binlog-transaction-compression=OFF", "--binlog-transaction-compression=ON"],
    &["--binlog-checksum=CRC32", "--binlog-checksum=NONE"],
    &["--binlog-format=ROW", "--binlog-format=ROW", "--binlog-format=MIXED"],
    &["--binlog-row-value-options=", "--binlog-row-value-options=PARTIAL_JSON"],
    &["--binlog-rows-query-log-events=OFF", "--binlog-rows-query-log-events=ON"],
    &["--innodb-default-row-format=dynamic", "--innodb-default-row-format=compact"],
    &["--default-time-zone=+00:00", "--default-time-zone=+05:30"],
    &["--sql-generate-invisible-primary-key=OFF", "--sql-generate-invisible-primary-key=ON"],
];
/// A type, and an expression for its values.
const COLUMNS: [(&str, &str); 11] = [
    ("BIGINT", "RAND() * 1e15"),
    ("DECIMAL(20, 6)", "RAND() * 1e9"),
    ("DOUBLE", "RAND() / 3"),
    ("VARCHAR(60) CHARACTER SET latin1", "CONCAT('größe ', UUID())"),
    ("TEXT", "REPEAT('🙂', RAND() * 900)"),
    ("LONGBLOB", "REPEAT(RANDOM_BYTES(100), RAND() * RAND() * 9000)"),
    ("JSON", "JSON_OBJECT('a', RAND(), 'b', JSON_ARRAY(1, UUID()))"),
    ("TIMESTAMP(6) NULL", "NOW(6)"),
    ("ENUM('a', 'b')", "'b'"),
    ("BIT(9)", "b'100000001'"),
    ("POINT", "POINT(RAND(), RAND())"),
];
const KEYS: [&str; 4] = ["id INT PRIMARY KEY", "id INT AUTO_INCREMENT PRIMARY KEY", "id INT UNIQUE", "id INT"];
const OPTIONS: [&str; 5] =
    ["", "", "ENGINE = MyISAM", "ROW_FORMAT = COMPRESSED", "PARTITION BY HASH (id) PARTITIONS 3"];

struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.below(all.len() as u64)).unwrap()]
    }
}

/// Draws statements. The server refuses some, which is part of a workload too.
struct Workload {
    random: Random,
    /// The expression for the column `v` of each table.
    values: BTreeMap<u64, &'static str>,
}

impl Workload {
    fn create(&mut self, table: u64) -> String {
        let ((kind, value), key, options) =
            (self.random.pick(&COLUMNS), self.random.pick(&KEYS), self.random.pick(&OPTIONS));
        self.values.insert(table, value);
        let options = if (kind == "POINT" || !key.contains("PRIMARY")) && options.starts_with("PARTITION") {
            ""
        } else {
            options
        };
        format!(
            "DROP TABLE IF EXISTS t{table}; CREATE TABLE t{table} ({key}, n INT, v {kind}, g INT AS (n * 2), KEY (g)) {options}"
        )
    }

    fn change(&mut self) -> String {
        let (table, id) = (self.random.below(TABLES), self.random.below(60));
        let value = self.values[&table];
        match self.random.below(8) {
            0..4 => format!("REPLACE INTO t{table} (id, n, v) VALUES ({id}, {id}, {value}), ({id} + 60, NULL, NULL)"),
            4 | 5 => format!("UPDATE t{table} SET n = n + 1, v = {value} WHERE id % 7 = {id} % 7"),
            6 if value.starts_with("JSON") => format!("UPDATE t{table} SET v = JSON_SET(v, '$.a', {id})"),
            _ => format!("DELETE FROM t{table} WHERE id = {id}"),
        }
    }

    fn step(&mut self, step: usize) -> String {
        let table = self.random.below(TABLES);
        match self.random.below(40) {
            0 => self.create(table),
            1 => format!("ALTER TABLE t{table} ADD COLUMN c{step} INT DEFAULT {step}"),
            2 => format!("RENAME TABLE t{table} TO moved, moved TO t{table}; ALTER TABLE t{table} FORCE"),
            3 => format!("TRUNCATE t{table}"),
            4 => format!("CREATE TABLE copy{step} SELECT id, n FROM t{table}"),
            5 => format!(
                "CREATE TRIGGER trigger{step} AFTER DELETE ON t{table} FOR EACH ROW INSERT INTO t VALUES (OLD.id + {step}000, 'gone')"
            ),
            6 => "FLUSH BINARY LOGS".to_owned(),
            7 => format!(
                "XA START 'x{step}'; {}; XA END 'x{step}'; XA PREPARE 'x{step}'; XA COMMIT 'x{step}'",
                self.change()
            ),
            8 => format!("BEGIN; {}; SAVEPOINT s; {}; ROLLBACK TO s; COMMIT", self.change(), self.change()),
            9 | 10 => format!(
                "UPDATE cache SET v = {step}; REPLACE INTO cache VALUES ({step}, 0); DELETE FROM cache WHERE id % 3 = 1"
            ),
            11 => format!("SET time_zone = '{}'", self.random.pick(&["-08:00", "+01:00"])),
            12..20 => format!("BEGIN; {}; {}; {}; COMMIT", self.change(), self.change(), self.change()),
            _ => self.change(),
        }
    }
}

/// Returns the definition and the checksum of each table that keeps its rows.
async fn contents(client: &mut Conn) -> Vec<String> {
    let tables = "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'app' AND TABLE_NAME <> 'cache' ORDER BY 1";
    let mut all = Vec::new();
    for table in client.query::<String, _>(tables).await.unwrap() {
        for statement in ["SHOW CREATE TABLE", "CHECKSUM TABLE"] {
            let text: String = client
                .query_first::<Row, _>(format!("{statement} app.{table}"))
                .await
                .unwrap()
                .unwrap()
                .get(1)
                .unwrap();
            all.push(Vec::from_iter(text.split(' ').filter(|word| !word.starts_with("AUTO_INCREMENT="))).join(" "));
        }
    }
    all
}

async fn run(seed: u64) {
    let mut workload = Workload { random: Random(seed), values: BTreeMap::new() };
    let mut more = Vec::from_iter(SETTINGS.map(|choices| workload.random.pick(choices).to_owned()));
    more.extend(["--disabled-storage-engines=MyISAM", "--log-bin-trust-function-creators=ON"].map(str::to_owned));
    let series = workload.random.pick(&[Series::Mysql80, Series::Mysql84, Series::Mysql97]);
    more.retain(|option| series != Series::Mysql97 || !option.starts_with("--binlog-format"));
    println!("seed {seed}: {series:?} {more:?}");
    let mut lab = Lab::with(Options { more, ..Options::new(series, 1) }).await;
    lab.config = workload.random.pick(&[&[][..], &[("replica_parallel_workers", "4")]]);
    let mut client = lab.primary().connect(Account::Baton).await.unwrap();
    let start = "USE app; SET sql_mode = ''; CREATE TABLE cache (id INT PRIMARY KEY, v INT) ENGINE = MEMORY; INSERT INTO cache VALUES (0, 0)";
    client.query_drop(start).await.unwrap();
    for table in 0..TABLES {
        client.query_drop(workload.create(table)).await.unwrap();
    }
    let (archiver, mut moments, mut refused) = (lab.protect().await, Vec::new(), 0);
    let (second_backup, marks) =
        (workload.random.below(STEPS as u64), [(); RESTORES].map(|()| workload.random.below(STEPS as u64)));
    for step in 0..STEPS {
        let statements = workload.step(step);
        if let Err(error) = async { client.query_iter(&statements).await?.drop_result().await }.await {
            println!("{statements}: {error}");
            refused += 1;
            client.disconnect().await.unwrap();
            client = lab.primary().connect(Account::Baton).await.unwrap();
            client.query_drop("USE app; SET sql_mode = ''").await.unwrap();
        }
        if marks.contains(&(step as u64)) {
            moments.push((Timestamp::now(), contents(&mut client).await));
        }
        if step as u64 == second_backup {
            let test = lab.back_up(&["--test"]).await.test.unwrap().unwrap();
            assert!(test.ends_with("give the same data"), "{test}");
        }
    }
    assert!(refused < STEPS / 4, "the server has refused {refused} steps");
    archiver.catches_up(&lab).await;
    for (time, expected) in moments {
        let pod = lab.pod();
        lab.restore(&pod, Target::Time(time)).await.unwrap();
        assert_eq!(contents(&mut pod.root("mysqld.sock").await).await, expected, "seed {seed} at {time}");
    }
}

#[tokio::test]
async fn restores_to_random_times_equal_the_primary() {
    for seed in std::env::var("BATON_SEEDS").unwrap_or_else(|_| "1,2,3".to_owned()).split(',') {
        Box::pin(run(seed.parse().unwrap())).await;
    }
}
