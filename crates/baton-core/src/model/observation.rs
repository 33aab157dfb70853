//! The result of one probe of one server: an observation or a failure.
//!
//! An observation is complete and immutable, and comes from one probe on one session. The way in which a probe fails is
//! evidence too, so failure kinds are never merged into a single "down" state (design.md, "Deciding that a primary is
//! dead", 1).

mod account;
mod apply_rate;
mod failure;
mod filters;
mod holder;
mod setup;
mod source_test;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::account::{AccountEntry, AccountProblem, SchemaGrant};
pub use self::{
    apply_rate::ApplyRate,
    failure::{Failure, FailureKind},
    filters::{FilterKind, Filters},
    holder::{Holder, HolderKind},
    setup::{Administrators, BinlogSync, ChannelSetup, EventName, Events, Lock, Login, Setup},
    source_test::SourceTest,
};

use super::{gtid::GtidSet, id::ServerAddr, time::Mono, version::Version};
use crate::rules::{Rule, holds};

/// The state of a server as returned by one successful probe.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Observation {
    /// Time at which the probe's response arrived.
    pub at: Mono,
    /// Duration of the probe, in milliseconds.
    pub took_ms: u64,
    /// The identity that the server reports.
    pub identity: Identity,
    /// Global variables that affect writes and replication.
    pub settings: Settings,
    /// Committed transactions: `gtid_executed`, or on MariaDB the union of `gtid_slave_pos` and `gtid_binlog_pos`.
    pub executed: GtidSet,
    /// Committed transactions whose binary logs have been purged.
    pub purged: GtidSet,
    /// On MariaDB, the union of `gtid_binlog_state` and `gtid_slave_pos`, keyed by domain and server ID
    /// ([`GtidSet::of_binlog_state`]). Empty on MySQL.
    pub written: GtidSet,
    /// This cluster's replication channels: one for an ordinary replica, none for a primary. Channels from outside the
    /// cluster are in `outside`.
    pub channels: Vec<Channel>,
    /// The replicas that this server lists as connected.
    pub downstream: Vec<Downstream>,
    /// Semi-sync state, as a source and as a replica.
    pub semi_sync: SemiSync,
    /// Pending commits, or `None` if this probe did not query them.
    pub commits: Option<Commits>,
    /// Results of the user-configured queries.
    pub facts: Facts,
    /// The latest connection error, if Baton's existing connection works but repeated attempts to open a new one have
    /// failed.
    pub refuses_new: Option<Failure>,
    /// Privileges that a failover needs and that Baton's account lacks on this server.
    pub lacks: Vec<String>,
    /// Names of settings that will be off after the next restart, so that the server would become writable or start
    /// replicating by itself. Empty if the server cannot report this.
    pub open_at_start: Vec<String>,
    /// Whether a statement failed within the last minutes because a disk or a table was full. False if the server
    /// cannot report this.
    pub full: bool,
    /// Whether Baton has searched this server for a replication account that servers without a channel could use, and
    /// found none.
    pub no_account: bool,
    /// Connections that would block `SET GLOBAL read_only`, followed by connections whose open transactions would be
    /// rolled back. Each group is sorted by duration, longest first. `None` if not queried.
    pub holders: Option<Vec<Holder>>,
    /// Channels and transactions that do not belong to this cluster.
    #[serde(default)]
    pub outside: Outside,
    /// Configuration that decides whether a failover can work.
    #[serde(default)]
    pub setup: Setup,
    /// The speed of the applier, measured over this probe and earlier ones.
    #[serde(default, skip_serializing_if = "ApplyRate::is_unmeasured")]
    pub apply_rate: ApplyRate,
}

/// The part of a server's replication that does not belong to this cluster. [`Scope`] separates it from the rest.
///
/// [`Scope`]: super::snapshot::scope::Scope
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Outside {
    /// Channels from another cluster, and channels left over from an earlier topology.
    pub channels: Vec<Channel>,
    /// Executed transactions of another cluster. Always empty on the primary, because transactions that it replicates
    /// from outside are part of the cluster's history.
    pub executed: GtidSet,
}

impl Outside {
    /// Returns the channels from outside the cluster whose receiver or applier runs.
    pub fn active(&self) -> impl Iterator<Item = &Channel> {
        self.channels.iter().filter(|channel| !channel.stopped())
    }
}

impl Observation {
    /// Checks whether the server still has a relay log from before a power loss, which may end in a torn event.
    pub(crate) fn has_torn_relay_log(&self) -> bool {
        let unused = |channel: &Channel| channel.stopped() && channel.source_uuid.is_some() && channel.heartbeats == 0;
        self.setup.relay_log_in_doubt && self.channels.first().is_some_and(unused)
    }

    /// Returns all transactions that the server has received or executed.
    pub fn total(&self) -> GtidSet {
        let channels = self.channels.iter().filter(|_| holds(Rule::ReceivedCounts));
        channels.fold(self.executed.clone(), |set, channel| set.union(&channel.received))
    }

    /// Returns the part of `set` that enters the cluster through this server as its primary: its own transactions and
    /// those that it replicates from outside the cluster. A replica can show these before the primary does.
    pub fn originated(&self, set: &GtidSet) -> GtidSet {
        let own = set.of_source(&self.identity.uuid);
        self.outside.channels.iter().fold(own, |all, feed| all.union(&feed.delivered(set)))
    }

    /// `set` without the part that is [`originated`](Self::originated) by this server.
    pub fn not_originated(&self, set: &GtidSet) -> GtidSet {
        set.subtract(&self.originated(set))
    }

    /// Whether a replica has, or is receiving, transactions of another cluster.
    pub fn is_multi_source(&self) -> bool {
        !self.outside.executed.is_empty() || self.outside.active().any(|channel| channel.receiver == Receiver::Running)
    }

    /// Returns all replication and binary log filters that apply between the source and this server's binary log.
    pub fn filters(&self) -> Filters {
        // A channel shows the replicate filters that are in effect for it, server-wide ones included.
        let server_wide =
            self.setup.filters.only(|kind| self.channels.is_empty() || !FilterKind::REPLICATE.contains(&kind));
        self.channels.iter().fold(server_wide, |all, channel| channel.setup.filters.or(&all))
    }

    /// Whether the source can be changed while the applier runs, which keeps the relay logs. Before MySQL 8.4 this is
    /// used only when a lock or a delay keeps the applier from finishing.
    pub fn repoints_live(&self) -> bool {
        let version = self.identity.version;
        let supported = version.can_repoint_receiver_alone() || self.cannot_drain() && version.has_channels();
        supported && matches!(&self.channels[..], [channel] if channel.applier_running && channel.auto_position)
    }

    /// Returns whether the server's only channel can be removed safely: its receiver is stopped, everything received is
    /// applied, and it uses GTID auto-positioning, so no position is lost.
    pub(crate) fn done_with_source(&self) -> bool {
        let [channel] = &self.channels[..] else { return false };
        channel.receiver == Receiver::Stopped && channel.auto_position && channel.drained(&self.executed)
    }

    /// Returns whether the replica is repointed before it has applied its relay log. Otherwise a delayed replica would
    /// have to wait for its whole delay, and a locked one until the lock is released. The relay log is kept because the
    /// applier keeps running.
    pub fn moves_undrained(&self) -> bool {
        self.repoints_live() && self.cannot_drain()
    }

    fn cannot_drain(&self) -> bool {
        self.setup.lock.is_some() || self.channels.iter().any(|channel| channel.delay_s > 0)
    }

    /// Returns whether the server has no GTIDs and no running receiver, although `history` is not empty. If started, it
    /// would request all of `history`. In the middle of a GTID reset or a restore, its tables already hold that data.
    pub fn blank(&self, history: &GtidSet) -> bool {
        let waits = |channel: &Channel| channel.auto_position && channel.receiver == Receiver::Stopped;
        self.executed.is_empty() && !history.is_empty() && self.channels.iter().all(waits)
    }

    /// Returns whether `count` more connections fit below `max_connections`. True if the server does not report that.
    pub(crate) fn has_free_connections(&self, count: usize) -> bool {
        let refuses = self.refuses_new.as_ref().is_some_and(|failure| failure.kind == FailureKind::Saturated);
        !refuses && self.setup.free_connections.is_none_or(|free| free >= count.min(Setup::FREE_CONNECTIONS_MAX))
    }

    /// Returns the start time of the probe.
    pub fn began(&self) -> Mono {
        Mono(self.at.0.saturating_sub(self.took_ms))
    }
}

/// The identity that a server reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// `server_uuid`; on MariaDB, which has none, `server-id:<number>`.
    pub uuid: String,
    /// `server_id`.
    pub server_id: u32,
    /// Version and flavor.
    pub version: Version,
    /// `hostname`. Never resolved.
    pub hostname: String,
    /// `report_host` and `report_port` where set and valid.
    pub reported: Option<ServerAddr>,
}

/// Format of the binary log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BinlogFormat {
    /// `STATEMENT`.
    Statement,
    /// `MIXED`: statements, and rows where a statement is unsafe.
    Mixed,
    /// `ROW`.
    Row,
}

/// `gtid_mode`. Always `On` for MariaDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GtidMode {
    /// No GTIDs.
    Off,
    /// New transactions are anonymous. Replicated ones may have a GTID.
    OffPermissive,
    /// New transactions get a GTID. Replicated ones may be anonymous.
    OnPermissive,
    /// Every transaction has a GTID.
    On,
}

impl GtidMode {
    /// Returns the value as MySQL spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "OFF",
            Self::OffPermissive => "OFF_PERMISSIVE",
            Self::OnPermissive => "ON_PERMISSIVE",
            Self::On => "ON",
        }
    }
}

/// Global variables that affect writes and replication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// `read_only` is on.
    pub read_only: bool,
    /// `super_read_only` is on. False if the server lacks the variable.
    pub super_read_only: bool,
    /// `offline_mode` is on. False if the server lacks the variable.
    pub offline_mode: bool,
    /// `log_bin` is on.
    pub log_bin: bool,
    /// `log_replica_updates` is on.
    pub log_replica_updates: bool,
    /// `binlog_format`.
    pub binlog_format: BinlogFormat,
    /// `gtid_mode`.
    pub gtid_mode: GtidMode,
    /// `relay_log_recovery` is on: a crash discards received transactions (M7).
    pub relay_log_recovery: bool,
    /// `replica_net_timeout`, in seconds.
    pub net_timeout_s: u64,
    /// `sync_binlog` is 1 and `innodb_flush_log_at_trx_commit` is 1.
    pub durable_commits: bool,
}

impl Settings {
    /// Returns whether ordinary clients can write.
    pub fn writable(&self) -> bool {
        !self.closed() && !self.offline_mode
    }

    /// Returns whether `read_only` or `super_read_only` is on. `offline_mode` alone does not count, because commits
    /// that wait for semi-sync ACKs can still complete under it, and they are not in `gtid_executed` yet.
    pub fn closed(&self) -> bool {
        self.read_only || self.super_read_only
    }
}

/// State of a channel's receiver (IO) thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receiver {
    /// Connected to the source, as far as the replica knows.
    Running,
    /// Trying to connect.
    Connecting,
    /// Stopped.
    Stopped,
}

/// An error a replication thread reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThreadError {
    /// MySQL error number.
    pub code: u32,
    /// Error text from the server. Untrusted.
    pub message: String,
}

/// One replication channel of a replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Channel {
    /// Channel name; empty for the default one.
    pub name: String,
    /// The configured source, or `None` if the configured host is not a valid address.
    pub source: Option<ServerAddr>,
    /// UUID of the source. Known once the receiver has connected.
    pub source_uuid: Option<String>,
    /// State of the receiver thread.
    pub receiver: Receiver,
    /// Whether the applier (SQL) threads run.
    pub applier_running: bool,
    /// The receiver's last error.
    pub receiver_error: Option<ThreadError>,
    /// The applier's last error.
    pub applier_error: Option<ThreadError>,
    /// Whether the channel uses GTID auto-positioning (`SOURCE_AUTO_POSITION`, or `Using_Gtid` on MariaDB).
    pub auto_position: bool,
    /// Transactions received since the channel's relay logs were created.
    pub received: GtidSet,
    /// On MariaDB, the applier's position, which ignores transactions written directly on the replica. If `None`, the
    /// server's executed set is used.
    pub applied: Option<GtidSet>,
    /// Heartbeats received since the receiver started.
    pub heartbeats: u64,
    /// Configured heartbeat interval in milliseconds. 0 means no heartbeats, and `None` means that it could not be
    /// read.
    pub heartbeat_interval_ms: Option<u64>,
    /// The receiver's position in the source's binary log, as `(file, position)`.
    pub read_position: (String, u64),
    /// The applier's position in the source's binary log, as `(file, position)`.
    pub applied_position: (String, u64),
    /// `Seconds_Behind_Source`.
    pub seconds_behind: Option<u64>,
    /// `SOURCE_DELAY` in seconds.
    pub delay_s: u64,
    /// `SOURCE_CONNECT_RETRY` in seconds.
    pub connect_retry_s: u64,
    /// `SOURCE_RETRY_COUNT`.
    pub retry_count: u64,
    /// Replication uses TLS.
    pub tls: bool,
    /// Whether the channel's filters drop something that the primary keeps. Filters that the whole cluster shares do
    /// not count.
    pub filtered: bool,
    /// The channel's replication account, filters and other configuration.
    #[serde(default)]
    pub setup: ChannelSetup,
}

impl Channel {
    /// Returns whether the receiver and the applier both run.
    pub fn replicates(&self) -> bool {
        self.receiver == Receiver::Running && self.applier_running
    }

    /// Returns whether the channel shows a sign of a live source since `before`: a heartbeat, a transaction, a changed
    /// read position or a new connection (design.md, "Deciding", 2).
    pub fn heard_since(&self, before: &Self) -> bool {
        let connected = self.receiver == Receiver::Running && before.receiver != Receiver::Running;
        connected
            || self.heartbeats > before.heartbeats
            || self.read_position != before.read_position
            || !before.received.contains(&self.received)
    }

    /// The part of `set` that was written on the source of this channel, or on a server whose transactions the channel
    /// has received.
    pub fn delivered(&self, set: &GtidSet) -> GtidSet {
        match self.setup.source_server_id {
            // MariaDB's received position covers the domains of all channels.
            Some(id) => set.of_source(&format!("server-id:{id}")),
            None => {
                let received = self.received.origins();
                set.of_origins(|origin| self.source_uuid.as_deref() == Some(origin) || received.contains(origin))
            }
        }
    }

    /// Describes the channel and its source for a message to the user.
    pub fn label(&self) -> String {
        let source = self.source.as_ref().map_or_else(|| "an invalid address".to_owned(), ToString::to_string);
        format!("channel '{}' from {source}", self.name)
    }

    /// Returns whether both the receiver and the applier are stopped.
    pub fn stopped(&self) -> bool {
        self.receiver == Receiver::Stopped && !self.applier_running
    }

    /// Returns whether neither replication thread is stopped.
    pub fn is_started(&self) -> bool {
        self.receiver != Receiver::Stopped && self.applier_running
    }

    /// Returns whether every received transaction is applied. `executed` is the server's executed GTID set.
    pub fn drained(&self, executed: &GtidSet) -> bool {
        let applied = self.applied.as_ref().unwrap_or(executed);
        if self.auto_position { applied.contains(&self.received) } else { self.read_position == self.applied_position }
    }
}

/// A replica as its source lists it, in the process list or in `SHOW REPLICAS`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Downstream {
    /// Host as the source sees it.
    pub host: String,
    /// Replication port, where the source knows it.
    pub port: Option<u16>,
    /// The replica's `server_id`, where known.
    pub server_id: Option<u32>,
    /// The replica's UUID, where known.
    pub uuid: Option<String>,
}

/// The semi-sync state of a server.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SemiSync {
    /// Source-side state, or `None` if the source plugin is not loaded.
    pub source: Option<SemiSyncSource>,
    /// `rpl_semi_sync_replica_enabled`, or `None` if the replica plugin is not loaded.
    pub replica_enabled: Option<bool>,
    /// Whether the currently running receiver sends ACKs.
    pub replica_active: bool,
}

impl SemiSync {
    /// Returns whether the server sends ACKs as a replica now, or will after its next reconnect.
    pub fn acknowledges(&self) -> bool {
        self.replica_active || self.replica_enabled == Some(true)
    }
}

/// Pending commits on a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Commits {
    /// Number of statements that have run for at least a second and are in their commit phase.
    pub waiting: u32,
    /// Number of binary log writes completed since the server started, or `None` if the server does not count them.
    pub binlog_writes: Option<u64>,
}

/// The source side of semi-synchronous replication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SemiSyncSource {
    /// `rpl_semi_sync_source_enabled`.
    pub enabled: bool,
    /// Whether semi-sync is in effect, and has not fallen back to asynchronous replication.
    pub active: bool,
    /// Number of connections from semi-sync replicas. A replica that has reconnected counts twice until the server
    /// notices that its old connection is gone.
    pub clients: u32,
    /// UUIDs of the replicas behind those connections, or `None` unless the server can identify all of them.
    pub replicas: Option<BTreeSet<String>>,
    /// Number of ACKs that a commit waits for.
    pub wait_count: u32,
    /// Whether the wait point is `AFTER_SYNC`.
    pub after_sync: bool,
    /// Time that a commit waits before falling back to asynchronous replication, in milliseconds.
    pub timeout_ms: u64,
    /// Whether commits wait even if too few replicas are connected.
    pub wait_no_replica: bool,
    /// Number of sessions that currently wait for an ACK.
    pub waiting: u32,
}

impl SemiSyncSource {
    /// Shortest timeout that is treated as never falling back to asynchronous replication: ten days.
    pub const TIMEOUT_LOSSLESS_MS: u64 = 10 * 24 * 3600 * 1000;

    /// Returns whether no commit is confirmed to a client before `wait_count` replicas have received it.
    pub fn lossless(&self) -> bool {
        self.enabled
            && self.active
            && self.after_sync
            && self.wait_count > 0
            && self.wait_no_replica
            && self.timeout_ms >= Self::TIMEOUT_LOSSLESS_MS
    }
}

/// Results of the user-configured queries. A field is `None` if its query was not run or gave no result.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Facts {
    /// `queries.clusterName`.
    pub cluster_name: Option<String>,
    /// `queries.domain`.
    pub domain: Option<String>,
    /// `queries.promotionRule`.
    pub promotion_rule: Option<String>,
    /// `queries.zone`.
    pub zone: Option<String>,
    /// `queries.region`.
    pub region: Option<String>,
    /// `queries.environment`.
    pub environment: Option<String>,
    /// `queries.serverAlias`.
    pub server_alias: Option<String>,
    /// `queries.semiSyncPriority`.
    pub semi_sync_priority: Option<u32>,
    /// `promotion.lagQuery`, in seconds.
    pub lag_s: Option<f64>,
    /// Errors of the queries that failed when last run, by field name, for example `promotion.lagQuery`.
    #[serde(default)]
    pub errors: BTreeMap<String, String>,
}

impl Facts {
    /// Name of the cluster name query in [`Self::errors`].
    pub const CLUSTER_NAME: &str = "queries.clusterName";
    /// Name of the domain query in [`Self::errors`].
    pub const DOMAIN: &str = "queries.domain";
    /// Name of the semi-sync priority query in [`Self::errors`].
    pub const SEMI_SYNC_PRIORITY: &str = "queries.semiSyncPriority";
    /// Name of the lag query in [`Self::errors`].
    pub const LAG: &str = "promotion.lagQuery";
    /// Name of the promotion rule query in [`Self::errors`].
    pub const PROMOTION_RULE: &str = "queries.promotionRule";
    /// Name of the zone query in [`Self::errors`].
    pub const ZONE: &str = "queries.zone";
    /// Name of the region query in [`Self::errors`].
    pub const REGION: &str = "queries.region";

    /// Returns whether the result of any user-configured query affects the choice of a new primary or of semi-sync
    /// replicas.
    pub fn decide(&self) -> bool {
        let placed = self.zone.is_some() || self.region.is_some();
        placed || self.promotion_rule.is_some() || self.semi_sync_priority.is_some() || self.lag_s.is_some()
    }
}

/// The result of one probe.
pub type ProbeResult = Result<Box<Observation>, Failure>;
