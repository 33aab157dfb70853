//! Tests that a server at `max_connections` is still probed through its admin port.

use std::time::Duration;

use baton::{
    core::model::observation::{FailureKind, ProbeResult},
    mysql::options::Options,
    testing::{
        folder::Folder,
        series::Series,
        servers::{Account, Server},
        topology::free_port,
    },
};

use mysql_async::prelude::Queryable;

use super::{
    probes::{Watched, pace},
    setup::{account, options},
};

async fn saturated(series: Series, options_of: impl Fn(u16) -> Vec<String>, grant: &str) {
    let folder = Folder::new().unwrap();
    let mut server = Server::prepare(series, 1, free_port().unwrap(), folder.path(), None).unwrap();
    server.add_options(options_of(free_port().unwrap().port()));
    server.start().unwrap();
    server.ready().await.unwrap();
    server.query("CREATE USER 'plain'@'%' IDENTIFIED BY 'plain'").await.unwrap();
    server.query(grant).await.unwrap();
    let mut held = Vec::new();
    for _ in 0..10 {
        held.push(server.connect(Account::App).await.unwrap());
    }
    let reach = || Options { operator: account("plain"), ..options() };
    let mut watched = Watched::start(server.addr(), reach(), pace(100));
    let full = |look: &ProbeResult| {
        let refused = look.as_ref().ok().and_then(|seen| seen.refuses_new.as_ref());
        refused.is_some_and(|refused| refused.kind == FailureKind::Saturated)
    };
    watched.until(Result::is_ok).await.0.unwrap();
    let id = server.value("SELECT ID FROM information_schema.PROCESSLIST WHERE USER = 'plain' ORDER BY ID LIMIT 1");
    let end = format!("KILL {}", id.await.unwrap());
    let mut session = server.connect(Account::Baton).await.unwrap();
    session.query_drop("SET GLOBAL max_connections = 10").await.unwrap();
    session.query_drop(end).await.unwrap();
    let (seen, took, _) = watched.until(full).await;
    assert!(seen.is_ok(), "the probe must succeed through the admin port");
    assert!(took < Duration::from_secs(20), "{took:?}");
    // A new watch cannot use the admin port, because only an earlier successful connection reveals it.
    let stranger = Watched::start(server.addr(), reach(), pace(100)).next().await;
    assert_eq!(stranger.unwrap_err().kind, FailureKind::Saturated);
}

#[tokio::test]
async fn saturated_mysql_97_is_probed_through_its_admin_port() {
    let options = |port| vec!["--admin-address=127.0.0.1".to_owned(), format!("--admin-port={port}")];
    let grant = "GRANT REPLICATION CLIENT, PROCESS, SERVICE_CONNECTION_ADMIN ON *.* TO 'plain'@'%'";
    saturated(Series::Mysql97, options, grant).await;
}

#[tokio::test]
async fn saturated_mariadb_1011_is_probed_through_its_extra_port() {
    let options = |port| vec![format!("--extra-port={port}"), "--extra-max-connections=10".to_owned()];
    let grant = "GRANT BINLOG MONITOR, SLAVE MONITOR, PROCESS ON *.* TO 'plain'@'%'";
    saturated(Series::MariaDb1011, options, grant).await;
}
