//! Tests the library of the live import with real servers. The source's account has only the privileges of an RDS
//! administrator.

mod applications;
mod behavior;
mod benchmark;
mod comparison;
mod continuity;
mod faults;
mod fence;
mod lab;
mod link;
mod manager;
mod obstacles;
mod promotion;
mod providers;
mod series;
pub(crate) mod values;

use std::{sync::Mutex, time::Duration};

use baton::testing::series::Series;
use baton_import::{Difference, Phase, TableName};

use self::lab::{Lab, Writers};

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_80_to_84_is_exact_and_replication_continues_it() {
    copy_is_exact_and_replication_continues_it(Series::Mysql80, Series::Mysql84).await;
}

async fn copy_is_exact_and_replication_continues_it(from: Series, to: Series) {
    let lab = Lab::start(from, to).await;
    values::create(&lab).await;
    lab.fill("app.large", 5000).await;
    let writers = Writers::start(&lab.source, 4, Duration::from_millis(2)).await;

    let reports = Mutex::new(Vec::new());
    let copied = lab.copy(|progress| reports.lock().unwrap().push(progress)).await.unwrap();
    println!("{} rows copied, writers blocked for {:?}", copied.rows, copied.blocked);
    let reports = reports.into_inner().unwrap();
    assert!(reports.is_sorted_by_key(|it| (it.phase, it.rows, it.tables_done)), "{reports:?}");
    let last = reports.last().unwrap();
    assert_eq!((last.phase, last.tables_done, last.rows), (Phase::Finishing, copied.tables, copied.rows));
    values::assert_copied(&lab, &copied).await;

    // The writers' rows have unique keys, so a position that is too early stops the applier. One that is too late
    // loses rows.
    lab.follow(&copied).await;
    lab.source.query("UPDATE mysql.rds_configuration SET value = 48; INSERT INTO left_out.t VALUES (2)").await.unwrap();
    let equal = lab.compare().await;
    assert!(equal.is_empty() && equal.compared_tables == copied.tables, "{equal}");
    assert!(equal.compared_rows > copied.rows, "the writers added no rows after the copy");
    writers.stop().await.assert_arrived(&lab).await;

    lab.target.query("UPDATE app.large SET pad = UPPER(pad) WHERE id = 4321; DROP TABLE app.entries").await.unwrap();
    let name = |name: &str| TableName { database: "app".to_owned(), name: name.to_owned() };
    let changed = Difference::Rows { source: 5000, local: 5000 };
    assert_eq!(lab.compare().await.tables, [(name("entries"), Difference::OnlyOnSource), (name("large"), changed)]);

    assert!(!lab.state().await.read_only);
    lab.source.query("SET GLOBAL read_only = ON").await.unwrap();
    let state = lab.state().await;
    assert!(state.read_only && !state.super_read_only && !state.committing && state.purged.is_empty(), "{state:?}");
    assert_eq!(state.executed, lab::executed(&lab.source).await);
}
