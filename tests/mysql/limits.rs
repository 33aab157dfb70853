//! Tests that a result beyond a limit in `docs/limits.md` fails with an error that names the limit.

use std::time::Duration;

use baton::{
    mysql::{
        session::{ConnectionHints, Session},
        statement::Database,
    },
    testing::{
        series::Series,
        topology::{Options, Topology},
    },
};

use super::setup::{account, options};

#[tokio::test]
async fn oversized_results_fail_with_the_limit() {
    let start = Options { durable: false, ..Options::new(Series::MariaDb1011, 0) };
    let topology = Topology::start(&start).await.unwrap();
    let addr = topology.servers[0].addr();

    let database = Database { addr: addr.clone(), account: account("baton"), name: None, ca: None };
    let row = async |bytes: u32| {
        let (query, mut cells) = (format!("SELECT REPEAT('x', {bytes}) AS a"), Vec::new());
        let keep = |row| {
            cells = row;
            true
        };
        let read = database.each_row(&query, Duration::from_secs(30), keep).await;
        read.map(|()| cells)
    };
    assert!(row(4_000_000).await.unwrap() == [("a".to_owned(), Some("x".repeat(4_000_000)))]);
    let error = row(5_000_000).await.unwrap_err().to_string();
    assert!(error.contains("a row is larger than the limit of 4 MiB"), "{error}");

    let mut session = Session::connect(addr, &options(), &ConnectionHints::default(), "test", 30_000).await.unwrap();
    let rows = |count: usize| vec!["SELECT REPEAT('x', 4000000)"; count].join(" UNION ALL ");
    assert_eq!(session.query("read", &rows(8), 1, 30_000).await.unwrap()[0].len(), 8);
    let error = session.query("read", &rows(9), 1, 30_000).await.unwrap_err().to_string();
    assert!(error.contains("larger than the limit of 33554432 bytes"), "{error}");
}
