//! The smallest differences that a comparison must find.

use baton::{mysql::dialect::identifier, testing::series::Series};
use baton_import::{Difference, ErrorKind, Snapshot};

use super::{lab::Lab, values};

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
    let dated =
        "CREATE TABLE app.dated (id INT PRIMARY KEY, j JSON); INSERT INTO app.dated VALUES (1, JSON_ARRAY(NOW()))";
    lab.source.query(dated).await.unwrap();
    lab.follow(&lab.copy(|_| ()).await.unwrap()).await;
    let prepare = format!("USE {}; SET sql_mode = 'ALLOW_INVALID_DATES'", identifier(values::DATABASE));
    let others = "DELETE FROM parts LIMIT 1; ALTER TABLE parent ADD COLUMN added INT; CREATE TABLE unknown (a INT)";
    lab.target.query(&format!("{prepare}; {}; {others}", CHANGES.map(|(_, change)| change).join("; "))).await.unwrap();

    let differences = lab.compare().await;
    assert_eq!(Vec::from_iter(differences.retyped.iter().map(ToString::to_string)), ["app.dated"]);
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
