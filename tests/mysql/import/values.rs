//! Creates the objects of `values.sql`, and checks their copies without the library's checksums.

use baton::{
    mysql::dialect::identifier,
    testing::{
        series::Series,
        servers::{Account, Server, options},
    },
};
use baton_import::Copied;
use mysql_async::{Conn, Row, Value, prelude::Queryable};

use super::lab::{Lab, numbers};

pub(super) const DATABASE: &str = "odd `db'é";

/// Queries that must return the same on both servers.
const QUERIES: [&str; 20] = [
    "SELECT id, f, d, j->'$[0]' + 0e0, j->'$[1]' + 0e0, j->'$[2]' + 0e0 FROM floats",
    "SELECT * FROM numbers",
    "SELECT * FROM times",
    "SELECT `i d`, `b``in`, fixed, l, u, w, w4, s, g, old, SHA2(big, 256), e, e + 0, m FROM `str``ings ;`",
    "SELECT id, CAST(j AS CHAR), CAST(other AS CHAR), JSON_TYPE(j->'$.price'), e, b, f, at, g FROM documents",
    "SELECT a, v, s, hidden FROM computed ORDER BY a",
    "SELECT * FROM parent ORDER BY HEX(k)",
    "SELECT * FROM child",
    "SELECT * FROM parts ORDER BY id",
    "SELECT COUNT(*), CAST(SUM(CRC32(CONCAT(k, at))) AS CHAR) FROM ranged",
    "SELECT * FROM a_granted ORDER BY 1",
    "SELECT DEFAULT(fixed) FROM times",
    "SELECT DEFAULT(`b``in`), DEFAULT(old) FROM `str``ings ;`",
    "SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE SCHEMA_NAME IN (DATABASE(), 'unicode') ORDER BY 1",
    "SELECT ROUTINE_NAME, DEFINER, CHARACTER_SET_CLIENT, COLLATION_CONNECTION, DATABASE_COLLATION, \
     REPLACE(SQL_MODE, 'NO_AUTO_CREATE_USER,', '') FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = DATABASE() ORDER BY 1",
    "SELECT TRIGGER_NAME, DEFINER FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = DATABASE() ORDER BY ACTION_ORDER",
    "SELECT EVENT_NAME, DEFINER, TIME_ZONE, STARTS, EXECUTE_AT, EVENT_COMMENT FROM information_schema.EVENTS ORDER BY 1",
    "SELECT User, Host, plugin, authentication_string, max_user_connections FROM mysql.user \
     WHERE User IN ('admin', 'app', 'boss', 'o''wner') ORDER BY 1",
    "SELECT Db, User, Select_priv, Trigger_priv FROM mysql.db WHERE User NOT LIKE 'mysql.%' ORDER BY 1, 2",
    "CALL legacy('x')",
];

/// Creates the table `typed`, whose JSON values have scalars that their text does not reproduce.
pub(crate) const TYPED_JSON: &str = "CREATE TABLE kinds (ts TIMESTAMP(3), bl BLOB, bi BIT(9), fx BINARY(3), u INT UNSIGNED); \
    INSERT INTO kinds VALUES ('2020-01-02 03:04:05.678', REPEAT(x'FF00', 50), 257, x'80', 7); \
    CREATE TABLE typed (id INT PRIMARY KEY, j JSON); \
    INSERT INTO typed SELECT 1, JSON_OBJECT('t', NOW(), 'b', x'00ff', 'n', JSON_ARRAY(19.99, 19.99e0, u, 7, 1700000000000, \
        CAST(7 AS DECIMAL), NULL), 'k\\\"\\n', JSON_OBJECT('', CURDATE(), 's', CAST(CURDATE() AS CHAR)), \
        'c', JSON_ARRAY(ts, bl, bi, fx, CAST('-01:02:03.4' AS TIME(1)))) FROM kinds; \
    INSERT INTO typed VALUES (2, CAST(CURDATE() AS JSON)), (3, NULL), (4, '[1, 5000000000, 1.5, \"2020-01-01\"]')";

/// Builds the query for the text of each document in `typed`, and the type of each value in it.
pub(crate) fn typed_json_facts(database: &str) -> String {
    format!(
        "SELECT GROUP_CONCAT(IF(n = 1, SHA2(j, 224), ''), IFNULL(JSON_TYPE(v), '-') ORDER BY id, n) FROM {database}.typed, \
         JSON_TABLE(JSON_EXTRACT(j, '$', '$**.*', '$**[*]'), '$[*]' COLUMNS (n FOR ORDINALITY, v JSON PATH '$')) t"
    )
}

pub(super) async fn create(lab: &Lab) {
    lab.source.connect(Account::Baton).await.unwrap().query_drop(include_str!("values.sql")).await.unwrap();
    if lab.source.series() > Series::Mysql57 {
        let role = "CREATE ROLE reader; GRANT SELECT ON app.* TO reader; GRANT reader TO boss; SET DEFAULT ROLE reader TO boss";
        lab.source.query(role).await.unwrap();
    }
    // The estimate of one row makes the ranges small.
    let ranged = format!(
        "USE {}; CREATE TABLE ranged (k VARCHAR(9), at DATETIME, pad TEXT, PRIMARY KEY (k, at)) STATS_AUTO_RECALC = 0; \
         INSERT INTO ranged SELECT CONCAT(ELT(n % 3 + 1, 'é', 'Z', ''''), n % 2), '2020-01-01' + INTERVAL n SECOND, REPEAT('x', 2000) \
         FROM {}; ANALYZE TABLE ranged; UPDATE mysql.innodb_table_stats SET n_rows = 1 WHERE table_name = 'ranged'; \
         FLUSH LOCAL TABLES ranged",
        identifier(DATABASE),
        numbers(1000)
    );
    lab.source.query(&ranged).await.unwrap();
    let floats = format!(
        "USE {}; CREATE TABLE floats (id INT PRIMARY KEY, f FLOAT, d DOUBLE, j JSON); \
         INSERT INTO floats SELECT n, (RAND(1) - 0.5) * POW(10, n % 70 - 35), (RAND(2) - 0.5) * POW(10, n % 60 - 30), \
         JSON_ARRAY(RAND(3) * POW(10, n % 40 - 20), ROUND(RAND(4) * 100, n % 15), n * 1e0) FROM {}",
        identifier(DATABASE),
        numbers(1000)
    );
    lab.source.query(&floats).await.unwrap();
}

/// Runs [`QUERIES`] with the binary protocol, which returns floating-point numbers as they are stored.
async fn read(server: &Server) -> Vec<String> {
    let mut session = server.connect(Account::Baton).await.unwrap();
    let prepare = format!("USE {}; SET time_zone = '+00:00', character_set_results = binary", identifier(DATABASE));
    session.query_drop(prepare).await.unwrap();
    let show = |value: Value| match value {
        Value::Bytes(bytes) => bytes.escape_ascii().to_string(),
        other => format!("{other:?}"),
    };
    let mut results = Vec::new();
    for query in QUERIES {
        let rows: Vec<Row> = session.exec(query, ()).await.unwrap();
        assert!(!rows.is_empty(), "{query}");
        let rows = rows.into_iter().map(|row| Vec::from_iter(row.unwrap().into_iter().map(show)).join(" | "));
        results.push(Vec::from_iter(rows).join("\n"));
    }
    results
}

pub(super) async fn assert_copied(lab: &Lab, copied: &Copied) {
    for (query, (source, target)) in QUERIES.iter().zip(read(&lab.source).await.iter().zip(&read(&lab.target).await)) {
        assert_eq!(source.lines().zip(target.lines()).find(|(source, target)| source != target), None, "{query}");
        assert_eq!(source.len(), target.len(), "{query}");
    }
    let value = async |query: &str| lab.target.value(query).await.unwrap();
    assert_eq!(value("SELECT COUNT(*) FROM information_schema.EVENTS WHERE STATUS LIKE '%SIDE_DISABLED'").await, "3");
    assert_eq!(Vec::from_iter(copied.enabled_events.iter().map(|event| event.name.as_str())), ["nightly", "overdue"]);
    assert_eq!(value("SELECT COUNT(*) FROM mysql.user WHERE User = 'rdsadmin'").await, "0");
    let omitted =
        "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'left_out' OR TABLE_NAME LIKE 'rds%'";
    assert_eq!(value(omitted).await, "0");
    assert_eq!(
        value("SHOW GLOBAL STATUS WHERE Variable_name = 'Innodb_redo_log_enabled' AND Value = 'ON'").await,
        "Innodb_redo_log_enabled"
    );
    assert_eq!(value("SELECT @@global.gtid_executed").await, "");

    let notes = copied.notes.join("\n");
    for expected in
        ["rdsadmin@localhost", "boss@% does not get SUPER,", "boss@% does not get GRANT SELECT ON `left_out`.`t`"]
    {
        assert!(notes.contains(expected), "{notes}");
    }
    let boss = options(lab.target.addr(), Account::App).user(Some("boss")).pass(Some("boss"));
    let grants = Conn::new(boss).await.unwrap().query::<String, _>("SHOW GRANTS").await.unwrap().join("\n");
    assert!(grants.contains("GRANT PROCESS ON *.*") && grants.contains("SELECT (`id`)"), "{grants}");
    assert_eq!(grants.contains("GRANT SELECT ON `app`.*"), lab.source.series() > Series::Mysql57, "{grants}");
}
