//! The smallest differences that a comparison must find.

use baton::{mysql::dialect::identifier, testing::series::Series};
use baton_import::{Difference, ErrorKind, Snapshot};

use super::{
    lab::Lab,
    values::{self, TYPED_JSON, typed_json_facts},
};

/// Pairs of a table and a statement that changes it on the target.
const CHANGES: [(&str, &str); 8] = [
    ("child", "UPDATE child SET k = NULL"),
    ("computed", "UPDATE computed SET a = 2 WHERE a = 1"),
    ("documents", "UPDATE documents SET j = CAST(2.5 AS JSON) WHERE id = 4"),
    ("floats", "UPDATE floats SET d = d * (1 + 3e-16) WHERE id = 7"),
    ("numbers", "UPDATE numbers SET f = 16777214 WHERE id = 0"),
    ("ranged", "UPDATE ranged SET pad = CONCAT(pad, ' ') ORDER BY k DESC, at DESC LIMIT 1"),
    ("str`ings ;", "UPDATE `str``ings ;` SET l = NULL WHERE `i d` = 2"),
    ("times", "UPDATE times SET ts = ts + INTERVAL 1 MICROSECOND WHERE id = 2"),
];

#[tokio::test(flavor = "multi_thread")]
async fn each_changed_table_is_named() {
    let lab = Lab::start(Series::Mysql80, Series::Mysql84).await;
    values::create(&lab).await;
    lab.follow(&lab.copy(|_| ()).await.unwrap()).await;
    let prepare = format!("USE {}; SET sql_mode = 'ALLOW_INVALID_DATES'", identifier(values::DATABASE));
    let others = "DELETE FROM parts LIMIT 1; ALTER TABLE parent ADD COLUMN added INT; CREATE TABLE unknown (a INT)";
    lab.target.query(&format!("{prepare}; {}; {others}", CHANGES.map(|(_, change)| change).join("; "))).await.unwrap();

    let differences = lab.compare().await;
    let (values, others): (Vec<_>, Vec<_>) = (differences.tables.iter())
        .map(|(table, difference)| (table.name.as_str(), *difference))
        .partition(|(_, difference)| matches!(difference, Difference::Rows { source, local } if source == local));
    assert_eq!(Vec::from_iter(values.into_iter().map(|(name, _)| name)), CHANGES.map(|(name, _)| name));
    let missing_row = Difference::Rows { source: 3, local: 2 };
    assert_eq!(others, [("parent", Difference::Columns), ("parts", missing_row), ("unknown", Difference::OnlyLocal)]);

    lab.target.query("STOP REPLICA").await.unwrap();
    lab.source.query("INSERT INTO left_out.t VALUES (1)").await.unwrap();
    let source = Snapshot::of_source(&lab.admin(), &lab.selection, 1).await.unwrap();
    let behind = Snapshot::of_local(&lab.local(), &lab.selection, 1).await.unwrap();
    assert_eq!(baton_import::compare(source, behind, |_| ()).await.unwrap_err().kind, ErrorKind::Precondition);
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_json_is_copied_exactly_and_a_changed_type_is_found() {
    let lab = Lab::start(Series::Mysql80, Series::Mysql84).await;
    let tables = ["dates", "decimals", "strings"];
    let copies = tables.map(|name| format!("CREATE TABLE {name} SELECT * FROM typed")).join("; ");
    lab.source.query(&format!("USE app; {TYPED_JSON}; {copies}")).await.unwrap();
    lab.follow(&lab.copy(|_| ()).await.unwrap()).await;
    let facts = typed_json_facts("app");
    assert_eq!(lab.target.value(&facts).await.unwrap(), lab.source.value(&facts).await.unwrap());
    assert!(lab.compare().await.is_empty());

    // MySQL skips an UPDATE that changes only the type of a number.
    let changes = "USE app; UPDATE dates SET j = JSON_SET(j, '$.t', j->>'$.t') WHERE id = 1; \
        UPDATE decimals SET j = JSON_SET(j, '$.n[0]', 0) WHERE id = 1; \
        UPDATE decimals SET j = JSON_SET(j, '$.n[0]', 19.99e0) WHERE id = 1; \
        UPDATE strings SET j = JSON_SET(j, '$.b', j->>'$.b') WHERE id = 1";
    lab.target.query(changes).await.unwrap();
    assert_eq!(Vec::from_iter(lab.compare().await.tables.into_iter().map(|(table, _)| table.name)), tables);
}

#[tokio::test(flavor = "multi_thread")]
async fn typed_json_from_57_is_copied_or_its_table_is_named() {
    let mut lab = Lab::start(Series::Mysql57, Series::Mysql80).await;
    let dated = "CREATE TABLE app.dated (id INT PRIMARY KEY, j JSON); INSERT INTO app.dated VALUES \
        (1, JSON_OBJECT('t', NOW(), 'b', x'00ff', 'd', '2020-01-01')), (2, JSON_OBJECT('t', '', 'b', '', 'd', CURDATE()))";
    lab.source.query(dated).await.unwrap();
    lab.copy(|_| ()).await.unwrap();
    let facts = "SELECT GROUP_CONCAT(j, JSON_TYPE(j->'$.t'), JSON_TYPE(j->'$.b'), JSON_TYPE(j->'$.d') ORDER BY id) FROM app.dated";
    assert_eq!(lab.target.value(facts).await.unwrap(), lab.source.value(facts).await.unwrap());

    lab.source.query("INSERT INTO app.dated VALUES (3, JSON_ARRAY(CURDATE(), '2020-01-01'))").await.unwrap();
    lab.replace_target(3, &[]).await;
    let error = lab.copy(|_| ()).await.unwrap_err();
    assert!(error.message.starts_with("failed to copy app.dated: the JSON column j"), "{error}");
}
