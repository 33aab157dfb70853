//! Starts a primary and replicas with GTID replication, as a user would have them before installing Baton.
//!
//! The SQL here is deliberately independent of the operator's SQL generation. Fixtures that shared that code could not
//! reveal bugs in it.

use std::{
    collections::BTreeMap,
    fs::File,
    net::{Ipv4Addr, TcpListener},
    ops::Range,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use baton_core::model::{id::ServerAddr, version::Flavor};

use super::{
    clock::Clock,
    folder::Folder,
    network::{Host, Network},
    priority::LowPriority,
    reservation::reserve,
    series::Series,
    servers::{FixtureError, Server},
    wait::Wait,
};

/// Timeout for replication to start and for a replica to catch up.
const REPLICATION_DEADLINE: Duration = Duration::from_secs(120);
/// Port of servers that have their own IP address.
const PORT: u16 = 3306;
/// First port of servers on 127.0.0.1.
const PORT_FIRST: u16 = 20_000;
/// Number of ports in a block. A process reserves a whole block at a time.
const BLOCK: u16 = 32;
const BLOCKS: u32 = 375;
/// The blocks that this process has reserved, each with its unused ports.
static PORT_BLOCKS: Mutex<Vec<(File, Range<u16>)>> = Mutex::new(Vec::new());

/// Network placement of the servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// All servers listen on 127.0.0.1, each on a free port.
    Loopback,
    /// The servers listen on 127.0.0.1, 127.0.0.2 and so on, all on the same port.
    Loopbacks,
    /// Each server has its own network namespace and address on a shared bridge, so links can be cut. Requires root.
    Network,
}

/// Configuration of a topology. `None` keeps the server's default.
#[derive(Debug, Clone)]
pub struct Options {
    /// Server series.
    pub series: Series,
    /// Number of replicas, not counting the primary.
    pub replicas: u32,
    /// Network placement of the servers.
    pub place: Place,
    /// Enables lossless semi-sync with an infinite timeout and this number of required ACKs. Needs MySQL 5.7 or later,
    /// or MariaDB, which supports only one ACK.
    pub semi_sync_acks: Option<u32>,
    /// `SOURCE_HEARTBEAT_PERIOD` of the replicas, in milliseconds.
    pub heartbeat_ms: Option<u32>,
    /// `replica_net_timeout` (or `slave_net_timeout`), in seconds.
    pub net_timeout_s: Option<u32>,
    /// `SOURCE_CONNECT_RETRY` of the replicas, in seconds.
    pub connect_retry_s: Option<u32>,
    /// Whether servers start with `read_only` and, if supported, `super_read_only`, so that a restarted primary accepts
    /// no writes.
    pub boots_read_only: bool,
    /// Whether every commit is flushed to disk. If not, a host crash loses data, but a process crash does not.
    pub durable: bool,
    /// Additional command-line options for every server.
    pub more: Vec<String>,
    /// Servers whose data directory is a separate file system, as a map from server ID to size in MiB. Requires root.
    pub volumes: BTreeMap<u32, u32>,
    /// Whether each server gets its own adjustable wall clock.
    pub clocks: bool,
}

impl Options {
    /// Returns the options for a primary and `replicas` asynchronous replicas. The servers flush every commit, start
    /// read-only and otherwise keep their defaults.
    pub fn new(series: Series, replicas: u32) -> Self {
        Self {
            series,
            replicas,
            place: Place::Loopback,
            semi_sync_acks: None,
            heartbeat_ms: None,
            net_timeout_s: None,
            connect_retry_s: None,
            boots_read_only: true,
            durable: true,
            more: Vec::new(),
            volumes: BTreeMap::new(),
            clocks: false,
        }
    }
}

/// A set of running servers. The first one starts as the primary and the others as its replicas.
#[derive(Debug)]
pub struct Topology {
    /// All servers, starting with the initial primary.
    pub servers: Vec<Server>,
    options: Options,
    network: Option<Network>,
    folder: Folder,
}

impl Topology {
    /// Starts all servers in parallel and waits until every replica is replicating.
    ///
    /// # Errors
    /// Fails if a server or replication does not start in time. No process is left running in that case.
    pub async fn start(options: &Options) -> Result<Self, FixtureError> {
        let version = options.series.version();
        let most = if version.has_semi_sync_count() { u32::MAX } else { version.has_semi_sync_wait_point().into() };
        if options.semi_sync_acks.is_some_and(|acks| acks > most) {
            return Err(FixtureError::Unfit(format!(
                "the {} fixture does not support this number of semi-sync ACKs",
                options.series.name()
            )));
        }
        let folder = Folder::new()?;
        let mut network = (options.place == Place::Network).then(Network::new).transpose()?;
        let mut servers = Vec::new();
        let port = free_port()?.port();
        for id in 1..=options.replicas.saturating_add(1) {
            let host = network.as_mut().map(Network::add_host).transpose()?;
            let addr = match &host {
                Some(host) => address(&host.address().to_string(), PORT)?,
                None if options.place == Place::Loopbacks => address(&format!("127.0.0.{id}"), port)?,
                None => free_port()?,
            };
            let mut server = match options.volumes.get(&id) {
                Some(size) => Server::prepare_on_volume(options.series, id, addr, folder.path(), host, *size)?,
                None => Server::prepare(options.series, id, addr, folder.path(), host)?,
            };
            server.add_options(server_options(options));
            if options.clocks {
                server.set_clock(Clock::new(folder.path(), &format!("clock-{id}"))?);
            }
            servers.push(server);
        }
        let mut topology = Self { servers, options: options.clone(), network, folder };
        topology.boot().await?;
        topology.link().await?;
        Ok(topology)
    }

    /// Starts the servers at a low priority, so that they do not starve other tests that are in the middle of a failover.
    async fn boot(&mut self) -> Result<(), FixtureError> {
        let mut priorities = Vec::new();
        for server in &mut self.servers {
            server.start()?;
            priorities.push(server.pid().map(LowPriority::new));
        }
        for server in &mut self.servers {
            server.ready().await?;
        }
        drop(priorities);
        Ok(())
    }

    /// Makes the first server writable and the others its replicas.
    async fn link(&self) -> Result<(), FixtureError> {
        let Some((primary, replicas)) = self.servers.split_first() else { return Ok(()) };
        for replica in replicas {
            for statement in channel(&self.options, primary.addr()) {
                replica.query(&statement).await?;
            }
        }
        for replica in replicas {
            self.replicating(replica).await?;
        }
        if self.options.semi_sync_acks.is_some() {
            let words = |text: &str| self.options.series.words(text);
            primary.query(&words("SET GLOBAL rpl_semi_sync_source_enabled = ON")).await?;
            let clients =
                words("SHOW GLOBAL STATUS WHERE variable_name = 'Rpl_semi_sync_source_clients' AND value = '");
            eventually("all semi-sync replicas are connected", REPLICATION_DEADLINE, async || {
                Ok(!primary.query(&format!("{clients}{}'", replicas.len())).await?.is_empty())
            })
            .await?;
        }
        if self.options.boots_read_only {
            primary.query("SET GLOBAL read_only = OFF").await?;
        }
        Ok(())
    }

    /// Waits until the receiver and the applier of `replica` are running.
    ///
    /// # Errors
    /// Fails if they are not running within a minute.
    pub async fn replicating(&self, replica: &Server) -> Result<(), FixtureError> {
        let words = ["SHOW REPLICA STATUS", "Replica_IO_Running", "Replica_SQL_Running"];
        let [statement, receiver, applier] = words.map(|text| self.options.series.words(text));
        eventually(&format!("{} replicates", replica.addr()), REPLICATION_DEADLINE, async || {
            let rows = replica.query(&statement).await?;
            let yes = |name: &str| {
                let value = rows.first().and_then(|row| row.get_opt::<String, _>(name));
                value.is_some_and(|value| value.is_ok_and(|text| text == "Yes"))
            };
            Ok(yes(&receiver) && yes(&applier))
        })
        .await
    }

    /// Waits until `replica` has applied every transaction that `source` had executed at the time of the call.
    ///
    /// # Errors
    /// Fails if the replica has not caught up within a minute.
    pub async fn caught_up(&self, replica: &Server, source: &Server) -> Result<(), FixtureError> {
        let version = self.options.series.version();
        let (read, check): (&str, fn(&str) -> String) = match version.flavor {
            Flavor::MariaDb => ("SELECT @@gtid_binlog_pos", |set| format!("SELECT @@gtid_binlog_pos = '{set}'")),
            Flavor::MySql => ("SELECT @@global.gtid_executed", |set| {
                format!("SELECT GTID_SUBSET('{}', @@global.gtid_executed)", set.replace('\n', ""))
            }),
        };
        let check = check(&source.value(read).await?);
        eventually(&format!("{} has caught up", replica.addr()), REPLICATION_DEADLINE, async || {
            Ok(replica.value(&check).await? == "1")
        })
        .await?;
        if version.flavor == Flavor::MariaDb || version.series() < (8, 0) {
            // These versions report a transaction as executed before its rows are visible. Taking the global read lock
            // waits for pending commits. The lock is released when the session closes.
            replica.query("FLUSH TABLES WITH READ LOCK").await?;
        }
        Ok(())
    }

    /// Adds a host to the servers' network. Returns the host and the test process's address in that network.
    ///
    /// # Errors
    /// Fails if the servers use loopback addresses or the host cannot be created.
    pub fn add_host(&mut self) -> Result<(Host, Ipv4Addr), FixtureError> {
        let unfit = || FixtureError::Unfit("adding a host requires Place::Network".to_owned());
        let network = self.network.as_mut().ok_or_else(unfit)?;
        Ok((network.add_host()?, network.outside()))
    }

    /// Starts another server in the network, with the same options as the others and no replication source.
    ///
    /// # Errors
    /// Fails if the server does not start.
    pub async fn add_server(&mut self) -> Result<&Server, FixtureError> {
        let (host, _) = self.add_host()?;
        let id = u32::try_from(self.servers.len()).unwrap_or(u32::MAX).saturating_add(1);
        let addr = address(&host.address().to_string(), PORT)?;
        let mut server = Server::prepare(self.options.series, id, addr, self.folder.path(), Some(host))?;
        server.add_options(server_options(&self.options));
        if self.options.clocks {
            server.set_clock(Clock::new(self.folder.path(), &format!("clock-{id}"))?);
        }
        server.start()?;
        server.ready().await?;
        self.servers.push(server);
        self.servers.last().ok_or_else(|| FixtureError::Unfit("the topology has no server".to_owned()))
    }

    /// Returns the addresses of all servers, starting with the initial primary.
    pub fn addresses(&self) -> Vec<ServerAddr> {
        self.servers.iter().map(|server| server.addr().clone()).collect()
    }
}

/// Polls `condition` every 20 ms until it returns true.
///
/// # Errors
/// Returns any error from `condition`, or [`FixtureError::Late`] after `bound`.
pub async fn eventually(
    what: &str,
    bound: Duration,
    condition: impl AsyncFn() -> Result<bool, FixtureError>,
) -> Result<(), FixtureError> {
    let ended = async || condition().await.map(|holds| holds.then_some(())).transpose();
    Wait::new(what, bound).every(Duration::from_millis(20)).until(ended).await?
}

/// Returns the statements that configure and start replication from `source`.
pub fn channel(options: &Options, source: &ServerAddr) -> Vec<String> {
    let version = options.series.version();
    let mut parts = vec![
        format!("SOURCE_HOST='{}', SOURCE_PORT={}", source.host(), source.port()),
        "SOURCE_USER='repl', SOURCE_PASSWORD='repl'".to_owned(),
        match version.flavor {
            Flavor::MariaDb => "MASTER_USE_GTID=slave_pos".to_owned(),
            Flavor::MySql => "SOURCE_AUTO_POSITION=1".to_owned(),
        },
    ];
    parts.extend(version.has_public_key_request().then(|| "GET_SOURCE_PUBLIC_KEY=1".to_owned()));
    parts.extend(options.heartbeat_ms.map(|ms| format!("SOURCE_HEARTBEAT_PERIOD={}.{:03}", ms / 1000, ms % 1000)));
    parts.extend(options.connect_retry_s.map(|seconds| format!("SOURCE_CONNECT_RETRY={seconds}")));
    let change = format!("CHANGE REPLICATION SOURCE TO {}", parts.join(", "));
    vec![options.series.words(&change), options.series.words("START REPLICA")]
}

fn server_options(options: &Options) -> Vec<String> {
    let mut more = options.more.clone();
    let words = |text: &str| options.series.words(text);
    let flush = u8::from(options.durable);
    more.push(format!("--sync-binlog={flush}"));
    more.push(format!("--innodb-flush-log-at-trx-commit={}", 2 - flush));
    if options.boots_read_only {
        more.push("--read-only=ON".to_owned());
        more.extend(options.series.version().has_super_read_only().then(|| "--super-read-only=ON".to_owned()));
    }
    more.extend(options.net_timeout_s.map(|seconds| words(&format!("--replica_net_timeout={seconds}"))));
    // Baton installs no plugin on MySQL 5.7.
    let has_plugins = options.semi_sync_acks.is_some() || options.series == Series::Mysql57;
    if has_plugins && options.series.version().flavor == Flavor::MySql {
        more.push(words("--plugin-load-add=semisync_source.so;semisync_replica.so"));
    }
    if let Some(acks) = options.semi_sync_acks {
        // MariaDB has semi-sync built in and always waits for one ACK.
        if options.series.version().flavor == Flavor::MySql {
            more.push(words(&format!("--rpl_semi_sync_source_wait_for_replica_count={acks}")));
        }
        let all = [
            "--rpl_semi_sync_replica_enabled=ON",
            "--rpl_semi_sync_source_timeout=18446744073709551615",
            "--rpl_semi_sync_source_wait_point=AFTER_SYNC",
        ];
        more.extend(all.map(words));
    }
    more
}

/// Returns an unused port on 127.0.0.1. The port is below the ephemeral range (32768 and up), so that no client
/// connection can take it while its server is down.
///
/// # Errors
/// Fails if no port is free.
pub fn free_port() -> Result<ServerAddr, FixtureError> {
    let mut blocks = PORT_BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    let mut numbers = (0..BLOCKS).map(|step| (std::process::id() % BLOCKS + step) % BLOCKS);
    loop {
        let unused =
            blocks.last_mut().and_then(|(_, ports)| ports.find(|port| TcpListener::bind(("0.0.0.0", *port)).is_ok()));
        if let Some(port) = unused {
            return address("127.0.0.1", port);
        }
        let Some(number) = numbers.next() else { break };
        let first = PORT_FIRST + u16::try_from(number).unwrap_or_default() * BLOCK;
        blocks.extend(reserve(&format!("ports-{first}"))?.map(|lock| (lock, first..first + BLOCK)));
    }
    Err(FixtureError::Unfit("no port is free on 127.0.0.1".to_owned()))
}

fn address(host: &str, port: u16) -> Result<ServerAddr, FixtureError> {
    ServerAddr::new(host, port).map_err(|error| FixtureError::Unfit(error.to_string()))
}
