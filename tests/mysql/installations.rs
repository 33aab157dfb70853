//! Server features that change how Baton logs in, counts replicas or names a source.

use std::{collections::BTreeMap, time::Duration};

use baton::{
    core::model::{action::Action, id::ServerAddr},
    mysql::{
        options::{Options as Reach, Tls, TlsMode},
        session::{ConnectionHints, Session},
    },
    testing::{
        folder::Folder,
        process::run,
        series::Series,
        topology::{Options, Topology, eventually},
    },
};

use super::{
    documented::{block, statements},
    setup::{Acts, account, options},
};

async fn start(series: Series, replicas: u32, more: Vec<String>) -> Topology {
    Topology::start(&Options { durable: false, more, ..Options::new(series, replicas) }).await.unwrap()
}

#[tokio::test]
async fn a_mariadb_account_with_ed25519_logs_in() {
    let plugins = Series::MariaDb1011.folder().unwrap().join("usr/lib/mysql/plugin");
    let more = vec![format!("--plugin-dir={}", plugins.display()), "--plugin-load-add=auth_ed25519".to_owned()];
    let topology = start(Series::MariaDb1011, 0, more).await;
    let server = &topology.servers[0];
    server.query("GRANT ALL ON *.* TO curve IDENTIFIED VIA ed25519 USING PASSWORD('curve')").await.unwrap();
    let seen = Acts::new(Reach { operator: account("curve"), ..options() }).act(server.addr(), Action::Look).await;
    assert_eq!(seen.identity.server_id, 1);
}

#[tokio::test]
async fn an_unsupported_authentication_plugin_is_named() {
    let topology = start(Series::Mysql80, 0, Vec::new()).await;
    let server = &topology.servers[0];
    server.query("CREATE USER dated IDENTIFIED WITH sha256_password BY 'dated'").await.unwrap();
    let reach = Reach { operator: account("dated"), ..options() };
    let error =
        Session::connect(server.addr(), &reach, &ConnectionHints::default(), "baton/act", 5000).await.err().unwrap();
    assert!(error.to_string().contains("sha256_password"), "{error}");
}

/// The password is not in the cluster's Secret, and no probe has read it yet.
#[tokio::test]
async fn first_query_of_a_session_does_not_return_a_channel_password() {
    const PASSWORD: &str = "only-for-replicas";
    const BUDGET_MS: u64 = 120_000;
    let topology = start(Series::Mysql80, 0, Vec::new()).await;
    let server = &topology.servers[0];
    // The channel is never started.
    let channel = format!("SOURCE_HOST='127.0.0.1', SOURCE_USER='repl', SOURCE_PASSWORD='{PASSWORD}'");
    server.query(&format!("CHANGE REPLICATION SOURCE TO {channel}")).await.unwrap();
    let view = "SELECT CONCAT('db ', User_password) AS name, Host AS source FROM mysql.slave_master_info";
    server.query(&format!("CREATE VIEW app.channel AS {view}")).await.unwrap();
    let query = "SELECT name FROM app.channel";
    assert_eq!(server.value(query).await.unwrap(), format!("db {PASSWORD}"));

    let reach = Reach { tls: Tls::new(TlsMode::Required, None, None, BTreeMap::new()), ..options() };
    let mut session =
        Session::connect(server.addr(), &reach, &ConnectionHints::default(), "baton/act", BUDGET_MS).await.unwrap();
    let error = session.user_query(query, BUDGET_MS).await.unwrap_err().to_string();
    assert!(error.contains("discarded because it contains a password") && !error.contains(PASSWORD), "{error}");
    let harmless = session.user_query("SELECT source FROM app.channel", BUDGET_MS).await.unwrap();
    assert_eq!(harmless.as_deref(), Some("127.0.0.1"));
}

#[tokio::test]
async fn the_documented_grants_inject_a_tagged_gtid() {
    let topology = start(Series::Mysql84, 0, Vec::new()).await;
    let server = &topology.servers[0];
    for statement in statements(Series::Mysql84).into_iter().chain(block("-- tagged-gtids")) {
        server.query(&statement).await.unwrap();
    }
    let set: baton::core::model::gtid::GtidSet = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa:import:1".parse().unwrap();
    let acts = Acts::new(Reach { operator: account("least"), ..options() });
    let seen = acts.act(server.addr(), Action::InjectEmpty { set: set.clone() }).await;
    assert!(seen.executed.contains(&set));
}

#[tokio::test]
async fn mysql_84_counts_each_semi_sync_replica_once() {
    let with_semi_sync = Options { durable: false, semi_sync_acks: Some(1), ..Options::new(Series::Mysql84, 2) };
    let topology = Topology::start(&with_semi_sync).await.unwrap();
    let seen = Acts::new(options()).act(topology.servers[0].addr(), Action::Look).await;
    assert_eq!(seen.downstream.len(), 2, "{:#?}", seen.downstream);
    assert_eq!(seen.semi_sync.source.as_ref().unwrap().clients, 2);
}

#[tokio::test]
async fn source_host_name_that_mysql_57_would_truncate_is_rejected() {
    let topology = start(Series::Mysql57, 1, Vec::new()).await;
    let replica = &topology.servers[1];
    let source = ServerAddr::new(&format!("{}.localhost", "a".repeat(55)), 3306).unwrap();
    let acts = Acts::new(Reach { replication: None, ..options() });
    let error = acts.try_act(replica.addr(), Action::Repoint { source, semi_sync: None }).await.unwrap_err();
    assert!(error.to_string().contains("60 characters"), "{error}");
    topology.replicating(replica).await.unwrap();
}

/// Pods are known by IP address, and their certificates by DNS name.
#[tokio::test]
async fn a_channel_that_verifies_its_source_is_pointed_at_the_certified_name() {
    let folder = Folder::new().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (key, certificate) = (path("key.pem"), path("certificate.pem"));
    let request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-keyout", &key];
    run("openssl", &[&request[..], &["-addext", "subjectAltName=DNS:localhost", "-out", &certificate]].concat())
        .unwrap();
    let topology =
        start(Series::Mysql84, 2, vec![format!("--ssl-key={key}"), format!("--ssl-cert={certificate}")]).await;
    let [_, source, replica] = &topology.servers[..] else { unreachable!() };
    let verify = format!(
        "SOURCE_HOST='localhost', SOURCE_SSL=1, SOURCE_SSL_CA='{certificate}', SOURCE_SSL_VERIFY_SERVER_CERT=1"
    );
    for statement in ["STOP REPLICA", &format!("CHANGE REPLICATION SOURCE TO {verify}"), "START REPLICA"] {
        replica.query(statement).await.unwrap();
    }
    topology.replicating(replica).await.unwrap();

    let names = BTreeMap::from([(source.addr().clone(), "localhost".to_owned())]);
    let acts = Acts::new(Reach { tls: Tls::new(TlsMode::Preferred, None, None, names), ..options() });
    acts.act(replica.addr(), Action::Repoint { source: source.addr().clone(), semi_sync: None }).await;
    let connected = "SELECT COUNT(*) FROM performance_schema.threads WHERE PROCESSLIST_COMMAND LIKE 'Binlog Dump%'";
    let follows = async || Ok(source.value(connected).await? == "1");
    eventually("the replica has connected to its new source", Duration::from_secs(120), follows).await.unwrap();
}
