//! The addresses that Baton logs in to: replicas, but no binlog readers and no names outside `discovery.networks`.

use std::time::Duration;

use baton::{
    core::{
        diagnose::discovery,
        model::{
            action::{Action, ActionError},
            id::ServerAddr,
            observation::FailureKind,
            snapshot::{ServerState, Snapshot},
        },
    },
    mysql::options::{Networks, Options as Reach},
    on_series,
    testing::{
        folder::Folder,
        process::Process,
        series::Series,
        servers::{self, Account},
        snapshot::policy,
        topology::{Options, Topology, eventually},
    },
};
use mysql_async::{BinlogStreamRequest, Conn, prelude::Queryable};

use super::setup::{Acts, options};

/// The addresses that discovery would add to a cluster of this server alone.
async fn discovered(addr: &ServerAddr) -> Vec<ServerAddr> {
    let seen = Acts::new(Reach { read_replica_hosts: false, ..options() }).act(addr, Action::Look).await;
    let mut snapshot = Snapshot::default();
    snapshot.servers.insert(addr.clone(), ServerState::default());
    snapshot.apply(addr, Ok(seen));
    discovery::found(&snapshot, &policy())
}

/// The addresses that discovery finds when only binlog readers are connected.
async fn discovered_beside_readers(series: Series, more: &[&str]) -> Vec<ServerAddr> {
    let more = more.iter().map(|option| (*option).to_owned()).collect();
    let topology = Topology::start(&Options { durable: false, more, ..Options::new(series, 1) }).await.unwrap();
    let (primary, replica) = (&topology.servers[0], &topology.servers[1]);
    let dumps = async |count: &str| {
        let query = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'";
        let reached = async || Ok(primary.value(query).await? == count);
        eventually("the expected number of Binlog Dump threads", Duration::from_secs(120), reached).await.unwrap();
    };
    dumps("1").await;
    assert_eq!(
        discovered(primary.addr()).await,
        [ServerAddr::new("127.0.0.1", 3306).unwrap()],
        "discovery must find the replica"
    );

    replica.query(&series.words("STOP REPLICA")).await.unwrap();
    let gone = async || {
        // The source notices a closed connection when it sends an event.
        primary.query("FLUSH LOGS").await.unwrap();
        Ok(primary.query("SHOW SLAVE HOSTS").await?.is_empty())
    };
    eventually("the replica has disconnected", Duration::from_secs(120), gone).await.unwrap();
    dumps("0").await;
    // This client registers without a port.
    let mut reader = Conn::new(servers::options(primary.addr(), Account::Baton)).await.unwrap();
    // MariaDB ends the stream of a client that does not understand its events.
    reader.query_drop("SET @mariadb_slave_capability = 4").await.unwrap();
    let logs = primary.query("SHOW BINARY LOGS").await.unwrap();
    let file: String = logs.last().unwrap().get(0).unwrap();
    let request = BinlogStreamRequest::new(101).with_filename(file.as_bytes());
    let _stream = reader.get_binlog_stream(request).await.unwrap();
    // `mysqlbinlog` does not register as a replica. It runs only against MariaDB, because the newest MySQL's
    // `mysqlbinlog` cannot log in to old MySQL versions.
    let folder = Folder::new().unwrap();
    let mysqlbinlog = (series == Series::MariaDb1011).then(|| {
        let args = format!(
            "--read-from-remote-server --stop-never --stop-never-slave-server-id=100 --host=127.0.0.1 --port={} \
             --user=repl --password=repl {file}",
            primary.addr().port()
        );
        let args: Vec<_> = args.split(' ').map(str::to_owned).collect();
        let program = series.binlog_reader().unwrap();
        Process::start(&program.to_string_lossy(), &args, &folder.path().join("reader")).unwrap()
    });
    dumps(if mysqlbinlog.is_some() { "2" } else { "1" }).await;
    discovered(primary.addr()).await
}

async fn a_binlog_reader_is_not_probed(series: Series) {
    assert_eq!(discovered_beside_readers(series, &["--report-host=", "--report-port=0"]).await, []);
}

/// Without `performance_schema`, a binlog reader cannot be distinguished from a replica, and `SHOW SLAVE HOSTS` would
/// break the probe's connection.
async fn a_binlog_reader_does_not_break_probes_without_performance_schema(series: Series) {
    assert_eq!(discovered_beside_readers(series, &["--performance-schema=OFF"]).await.len(), 1);
}

on_series! {
    a_binlog_reader_is_not_probed: Mysql57 MariaDb1011;
    a_binlog_reader_does_not_break_probes_without_performance_schema: Mysql56 Mysql57;
}

#[tokio::test]
async fn a_discovered_name_must_resolve_into_the_networks() {
    let topology = Topology::start(&Options { durable: false, ..Options::new(Series::MariaDb1011, 0) }).await.unwrap();
    let name = ServerAddr::new("localhost", topology.servers[0].addr().port()).unwrap();
    let look = async |network: &str, exempt: &[&str]| {
        let exempt_hosts = exempt.iter().map(|host| (*host).to_owned()).collect();
        let networks = Networks { allowed: vec![network.parse().unwrap()], exempt_hosts, ..Networks::default() };
        Acts::new(Reach { networks, ..options() }).try_act(&name, Action::Look).await
    };
    let refused = look("192.0.2.0/24", &[]).await;
    let Err(ActionError::Contact { failure, .. }) = refused else { panic!("{refused:?}") };
    assert_eq!(failure.kind, FailureKind::Address);
    assert_eq!(
        failure.message,
        "failed to resolve localhost: the name has no IP address inside spec.discovery.networks"
    );
    look("127.0.0.0/8", &[]).await.unwrap();
    look("192.0.2.0/24", &["localhost"]).await.unwrap();
}

#[tokio::test]
async fn by_default_a_name_must_be_a_member_or_resolve_into_a_subnet_of_one() {
    let topology = Topology::start(&Options { durable: false, ..Options::new(Series::MariaDb1011, 0) }).await.unwrap();
    let name = ServerAddr::new("localhost", topology.servers[0].addr().port()).unwrap();
    for (member, is_admitted) in [("127.0.9.1", false), ("127.0.0.9", true), ("localhost", true)] {
        let (mut snapshot, reach) = (Snapshot::default(), options());
        snapshot.servers.insert(ServerAddr::new(member, 3306).unwrap(), ServerState::default());
        snapshot.end_first_contact(&policy());
        *reach.networks.admitted.lock() = snapshot.scope.admitted;
        let seen = Acts::new(reach).try_act(&name, Action::Look).await;
        assert_eq!(seen.is_ok(), is_admitted, "{member}: {seen:?}");
    }
}
