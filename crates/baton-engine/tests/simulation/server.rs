//! One simulated `mysqld`: its configuration, the state that does and does not survive a crash, and its probe results.
//! It follows the behaviors M1 to M10 in `docs/mysql-behavior.md`, which were measured on MySQL 9.7.4.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::model::{
    gtid::GtidSet,
    id::{Epoch, ServerAddr},
    observation::{
        self, BinlogFormat, Facts, Filters, GtidMode, Identity, Observation, Receiver, SemiSync, SemiSyncSource,
        Settings, ThreadError,
    },
    time::Mono,
    version::Version,
};

use super::{cloning::CloneJob, feed::Feed};

pub fn addr(index: usize) -> ServerAddr {
    addr_of(index, 0)
}

/// Returns a server's address after its pod was recreated `life` times. Each pod has a different address.
pub fn addr_of(index: usize, life: usize) -> ServerAddr {
    ServerAddr::new(&format!("10.0.{life}.{}", index + 1), 3306).unwrap()
}

pub fn life_of(addr: &ServerAddr) -> usize {
    addr.host().split('.').nth(2).unwrap().parse().unwrap()
}

pub fn index_of(addr: &ServerAddr) -> usize {
    addr.host().rsplit_once('.').unwrap().1.parse::<usize>().unwrap() - 1
}

pub fn uuid(index: usize) -> String {
    format!("{index:08}-0000-0000-0000-000000000000")
}

/// Returns a GTID set with one transaction of a server.
pub fn one(index: usize, number: u64) -> GtidSet {
    format!("{}:{number}", uuid(index)).parse().unwrap()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    Running,
    /// Stopped by SIGSTOP. The kernel accepts connections, but the server does not respond.
    Frozen,
    Dead,
}

/// Settings from the server's configuration file.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    pub boots_fenced: bool,
    pub skip_replica_start: bool,
    pub relay_log_recovery: bool,
    pub source_side: bool,
    pub names_replicas: bool,
}

/// A transaction that is in the binary log but not yet committed in the storage engine. It waits for semi-sync ACKs
/// (`AFTER_SYNC`) and is invisible to readers.
#[derive(Debug, Clone)]
pub struct Commit {
    pub set: GtidSet,
    /// Whether a client is still connected to receive the confirmation.
    pub client: bool,
    pub acked_by: BTreeSet<usize>,
}

#[derive(Debug, Clone)]
pub struct Channel {
    pub source: usize,
    /// Pod generation of the source address that the replica is configured with.
    pub life: usize,
    /// Whether the receiver has ever connected, so that the source's UUID is known.
    pub met: bool,
    pub receiver: Receiver,
    /// Whether the running receiver sends semi-sync ACKs. This is fixed when it connects.
    pub acks: bool,
    /// Counter that increases with every state change of the receiver. It invalidates earlier timers.
    pub generation: u64,
    pub received: GtidSet,
    pub applier: bool,
    pub applier_error: bool,
    pub receiver_error: Option<(u32, u64)>,
    pub attempts: u64,
    pub beats: u64,
    /// Time since which traffic has been arriving from the source, or `None` if none arrives.
    pub live_since: Option<u64>,
    pub quiet_since: u64,
    pub position: u64,
    pub delivering: bool,
    pub applying: bool,
}

/// Server-side state of an operator's connection.
#[derive(Debug, Clone, Default)]
pub struct Session {
    pub epoch: Option<Epoch>,
    pub mark: i64,
    /// Deadline for `Unfence` to take effect, on the server's clock.
    pub deadline: Option<i64>,
    /// The empty transaction that this session has committed or is committing.
    pub wrote: Option<GtidSet>,
    /// Whether the session holds the lock `baton.rebuild`.
    pub rebuild_lock: bool,
}

#[derive(Debug, Clone)]
pub struct Server {
    pub index: usize,
    pub power: Power,
    /// Counter that increases with every restart of the process.
    pub incarnation: u64,
    pub config: Config,
    pub executed: GtidSet,
    pub waiting: Vec<Commit>,
    /// Number of transactions that originated on this server.
    pub written: u64,
    pub channel: Option<Channel>,
    pub read_only: bool,
    pub super_read_only: bool,
    pub offline: bool,
    pub source_side: bool,
    pub wait_count: u32,
    /// Whether the server has restarted with MySQL's default timeout for semi-sync ACKs.
    pub has_default_timeout: bool,
    pub replica_side: bool,
    pub sessions: BTreeMap<u64, Session>,
    pub lock: Option<u64>,
    pub clock_offset_ms: i64,
    /// Speed of the server's clock, where 1000 is real time.
    pub clock_rate: i64,
    pub lag_ms: u64,
    /// The zone that the zone query returns on this server.
    pub zone: Option<usize>,
    /// Whether the applier fails on the next transaction.
    pub poisoned: bool,
    /// Epoch in which the server was last made writable.
    pub writable_epoch: Epoch,
    /// Cluster-wide sequence number of the last time this server was made writable, or 0. The server with the highest
    /// number is the primary.
    pub opened: u64,
    /// Numbers of statements that have arrived and that have started. Statements start in order of arrival.
    pub arrived: u64,
    pub begun: u64,
    /// Whether the server is a semi-sync replica of the initial primary that Baton does not know.
    pub hidden: bool,
    /// Whether the server booted without starting replication, and replication has not been started since.
    pub idle: bool,
    pub died_at: Option<u64>,
    pub clock_was_set: bool,
    /// Number of times that the server's pod was recreated.
    pub life: usize,
    /// Whether the server's pod has an address.
    pub addressed: bool,
    /// Whether the server will be in a new pod when it next starts.
    pub leaves: bool,
    /// Whether writes to the server's disk block.
    pub disk_stalls: bool,
    /// Commits that wait for the disk, each with its start time. They are not in the binary log yet.
    pub hung: Vec<(u64, Commit)>,
    pub mariadb: bool,
    /// The source that the receiver last connected to since the process started.
    pub last_source: Option<usize>,
    pub feed: Option<Feed>,
    pub filters: Filters,
    /// Whether one of the server's filters drops the rows that clients write.
    pub drops_rows: bool,
    /// Transactions that the server has applied, or will apply, without their rows.
    pub without_rows: GtidSet,
    /// Whether `super_read_only` was on at boot and has not been set since, not even to the same value.
    pub read_only_since_boot: bool,
    pub clone: Option<CloneJob>,
    pub source_test: Option<observation::SourceTest>,
    pub sync_deferred: bool,
    /// Whether the server turns replicas away with error 1040.
    pub full: bool,
    /// Whether a commit has got its semi-sync ACKs since the promotion lock was last taken.
    pub ack_proven: bool,
}

impl Server {
    pub fn new(index: usize, config: Config) -> Self {
        Self {
            index,
            power: Power::Running,
            incarnation: 0,
            config,
            executed: GtidSet::default(),
            waiting: Vec::new(),
            written: 0,
            channel: None,
            read_only: true,
            super_read_only: true,
            offline: false,
            source_side: false,
            wait_count: 1,
            has_default_timeout: false,
            replica_side: false,
            sessions: BTreeMap::new(),
            lock: None,
            clock_offset_ms: 0,
            clock_rate: 1000,
            lag_ms: 0,
            zone: None,
            poisoned: false,
            writable_epoch: Epoch(0),
            opened: 0,
            arrived: 0,
            begun: 0,
            hidden: false,
            idle: false,
            died_at: None,
            clock_was_set: false,
            life: 0,
            addressed: true,
            leaves: false,
            disk_stalls: false,
            hung: Vec::new(),
            mariadb: false,
            last_source: None,
            feed: None,
            filters: Filters::default(),
            drops_rows: false,
            without_rows: GtidSet::default(),
            read_only_since_boot: false,
            clone: None,
            source_test: None,
            sync_deferred: false,
            full: false,
            ack_proven: false,
        }
    }

    pub fn runs(&self) -> bool {
        self.power == Power::Running
    }

    /// Checks whether ordinary clients can write to the server, or could if it were not frozen.
    pub fn open(&self) -> bool {
        self.power != Power::Dead && !self.read_only && !self.super_read_only && !self.offline
    }

    /// Checks whether client reads on this server count for the invariants. They do not on a server that boots
    /// writable. It exposes the unconfirmed transactions that crash recovery commits (M6), and Baton cannot prevent
    /// that.
    pub fn readable(&self) -> bool {
        self.runs() && self.open() && self.config.boots_fenced
    }

    /// Returns the time on the server's own clock, in milliseconds.
    pub fn clock(&self, now: u64) -> i64 {
        i64::try_from(now).unwrap() * self.clock_rate / 1000 + self.clock_offset_ms
    }

    /// Returns all transactions in the server's binary log.
    pub fn log(&self) -> GtidSet {
        self.waiting.iter().fold(self.executed.clone(), |set, commit| set.union(&commit.set))
    }

    /// Returns the number of semi-sync ACKs that a commit waits for.
    pub fn waits_for(&self) -> usize {
        if self.source_side { self.wait_count as usize } else { 0 }
    }

    /// Kills the process. Transactions that waited for an ACK become committed, although they were never confirmed to
    /// their clients (M6). Relay logs survive unless `relay_log_recovery` is on (M7).
    pub fn crash(&mut self) {
        self.power = Power::Dead;
        self.incarnation += 1;
        self.executed = self.log();
        self.waiting.clear();
        self.sessions.clear();
        self.lock = None;
        (self.arrived, self.begun) = (0, 0);
        (self.last_source, self.sync_deferred) = (None, false);
        self.interrupt_clone();
        if let Some(feed) = &mut self.feed {
            (feed.crashed, feed.running) = (feed.crashed || feed.running, false);
        }
        if let Some(channel) = &mut self.channel {
            channel.receiver = Receiver::Stopped;
            channel.generation += 1;
            channel.applier = false;
            channel.receiver_error = None;
            if self.config.relay_log_recovery {
                channel.received = GtidSet::default();
            }
        }
    }

    /// Checks whether the applier is blocked waiting for semi-sync ACKs for the transactions that it applies (M10).
    fn applier_waits(&self, clients: usize) -> bool {
        let behind = |channel: &Channel| channel.applier && !self.executed.contains(&channel.received);
        clients < self.waits_for() && self.channel.as_ref().is_some_and(behind)
    }

    /// Queues a statement. Returns the process's incarnation and the statement's position in the queue, or `None` if
    /// the process is dead.
    pub fn take(&mut self) -> Option<(u64, u64)> {
        self.arrived += u64::from(self.power != Power::Dead);
        (self.power != Power::Dead).then_some((self.incarnation, self.arrived))
    }

    /// Starts the process with its configured settings. The caller decides whether replication starts. A server that
    /// has a replication channel always boots read-only.
    pub fn boot(&mut self) {
        self.power = Power::Running;
        let fenced = self.config.boots_fenced || self.channel.is_some();
        (self.read_only, self.super_read_only, self.read_only_since_boot) = (fenced, fenced, fenced);
        self.offline = false;
        (self.source_side, self.has_default_timeout) = (self.config.source_side, !self.config.source_side);
        self.life += usize::from(std::mem::take(&mut self.leaves));
        self.addressed = true;
    }

    pub fn observe(&self, now: u64, clients: &BTreeSet<usize>, heartbeat_ms: u64) -> Observation {
        Observation {
            commits: None,
            at: Mono(0),
            took_ms: 0,
            identity: Identity {
                uuid: uuid(self.index),
                server_id: u32::try_from(self.index).unwrap() + 1,
                version: Version::mysql(9, 7, 4),
                hostname: String::new(),
                reported: None,
            },
            settings: Settings {
                read_only: self.read_only,
                super_read_only: self.super_read_only,
                offline_mode: self.offline,
                log_bin: true,
                log_replica_updates: true,
                binlog_format: BinlogFormat::Row,
                gtid_mode: GtidMode::On,
                relay_log_recovery: self.config.relay_log_recovery,
                net_timeout_s: 2,
                durable_commits: true,
            },
            executed: self.executed.clone(),
            purged: GtidSet::default(),
            written: GtidSet::default(),
            channels: self.channel.iter().map(|channel| observe_channel(channel, now, heartbeat_ms)).collect(),
            downstream: Vec::new(),
            semi_sync: SemiSync {
                source: Some(SemiSyncSource {
                    enabled: self.source_side,
                    active: self.source_side,
                    clients: u32::try_from(clients.len()).unwrap(),
                    replicas: self.config.names_replicas.then(|| clients.iter().map(|index| uuid(*index)).collect()),
                    wait_count: self.wait_count,
                    after_sync: true,
                    timeout_ms: u64::MAX,
                    wait_no_replica: true,
                    waiting: u32::try_from(self.waiting.len()).unwrap() + u32::from(self.applier_waits(clients.len())),
                }),
                replica_enabled: Some(self.replica_side),
                replica_active: self
                    .channel
                    .as_ref()
                    .is_some_and(|channel| channel.acks && channel.receiver == Receiver::Running),
            },
            facts: Facts { zone: self.zone.map(|zone| zone.to_string()), ..Facts::default() },
            refuses_new: None,
            lacks: Vec::new(),
            open_at_start: Vec::new(),
            full: false,
            no_account: false,
            apply_rate: Default::default(),
            holders: Some(Vec::new()),
            outside: Default::default(),
            setup: Default::default(),
        }
    }
}

pub fn observe_channel(channel: &Channel, now: u64, heartbeat_ms: u64) -> observation::Channel {
    let live_ms = channel.live_since.map_or(0, |since| now - since);
    let position = ("bin.1".to_owned(), channel.position);
    observation::Channel {
        name: String::new(),
        source: Some(addr_of(channel.source, channel.life)),
        source_uuid: channel.met.then(|| uuid(channel.source)),
        receiver: channel.receiver,
        applier_running: channel.applier,
        receiver_error: channel
            .receiver_error
            .map(|(code, attempts)| ThreadError { code, message: format!("retries: {attempts}") }),
        applier_error: channel.applier_error.then(|| ThreadError { code: 1062, message: String::new() }),
        auto_position: true,
        received: channel.received.clone(),
        applied: None,
        heartbeats: channel.beats + live_ms / heartbeat_ms,
        heartbeat_interval_ms: Some(heartbeat_ms),
        read_position: position.clone(),
        applied_position: position,
        seconds_behind: Some(0),
        delay_s: 0,
        connect_retry_s: 1,
        retry_count: 86_400,
        tls: false,
        filtered: false,
        setup: Default::default(),
    }
}
