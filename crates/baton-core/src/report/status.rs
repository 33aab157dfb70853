//! The reported status of a cluster, derived from its snapshot.
//!
//! The status has no constantly changing values, so the status of an idle cluster stays equal and causes no write to
//! the API server (I12).

use std::collections::BTreeSet;

use super::{readiness::Readiness, reason::Reason};
use crate::model::{
    id::{Epoch, ServerAddr},
    policy::PromotionRule,
    quarantine,
    snapshot::workload::Recorded,
    topology,
};

/// The reachability of a server according to its latest probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reachability {
    /// The server has not been probed yet.
    Unknown,
    /// The latest probe succeeded.
    Answering,
    /// The latest probe failed.
    Unreachable,
}

/// The reported status of one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerView {
    /// Server address.
    pub addr: ServerAddr,
    /// Whether the server was found by discovery, and is not in the spec.
    pub discovered: bool,
    /// Role in the topology.
    pub role: topology::Role,
    /// The server that this one replicates from.
    pub source: Option<ServerAddr>,
    /// Server version.
    pub version: Option<String>,
    /// Effective promotion rule.
    pub promotion: PromotionRule,
    /// Display name from `queries.serverAlias`.
    pub alias: Option<String>,
    /// Environment from `queries.environment`.
    pub environment: Option<String>,
    /// Zone of the server.
    pub zone: Option<String>,
    /// Region of the server.
    pub region: Option<String>,
    /// Result of the latest probe.
    pub state: Reachability,
    /// Whether clients can write to the server.
    pub writable: bool,
    /// Whether the server is not the primary, and does not replicate or does not respond.
    pub not_replicating: bool,
    /// Whether the server is under maintenance.
    pub maintenance: bool,
    /// Whether the server is being rebuilt from another server's data, which excludes it from other actions.
    pub rebuilding: bool,
    /// Whether the last successful probe used TLS.
    pub tls: bool,
    /// The server's problems, as sentences without constantly changing values.
    pub problems: Vec<String>,
}

/// One diagnosis in the reported status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnalysisView {
    /// Baton's analysis code.
    pub code: String,
    /// The affected server.
    pub server: ServerAddr,
    /// One-sentence description.
    pub message: String,
}

/// The status, reason and message of a Kubernetes condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConditionValue {
    /// The condition's status: true, false, or `None` for unknown.
    pub value: Option<bool>,
    /// Machine-readable reason.
    pub reason: &'static str,
    /// Human-readable explanation.
    pub message: String,
}

impl ConditionValue {
    /// Creates the value of a condition.
    pub fn new(value: Option<bool>, reason: &'static str, message: impl Into<String>) -> Self {
        Self { value, reason, message: message.into() }
    }
}

/// The server that client writes are routed to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Writer {
    /// Server address.
    pub server: ServerAddr,
    /// The epoch in which the server is the primary.
    pub epoch: Epoch,
    /// Whether the server is known to be the writable primary. If false, client routing that already points to it
    /// stays, but none is newly pointed at it.
    pub sure: bool,
}

/// The reported status of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterView {
    /// Cluster name from `queries.clusterName` on the primary.
    pub name: Option<String>,
    /// Cluster domain from `queries.domain` on the primary.
    pub domain: Option<String>,
    /// The primary.
    pub primary: Option<ServerAddr>,
    /// The current epoch.
    pub epoch: Epoch,
    /// All servers by address.
    pub servers: Vec<ServerView>,
    /// Hosts of clients that read a binary log and are not replicas. They affect no decision.
    pub binlog_readers: BTreeSet<String>,
    /// The primary's scheduled events and replication channels from outside the cluster, if it has any.
    pub workload: Option<Recorded>,
    /// Servers with transactions that the primary lacks.
    pub quarantined: Vec<quarantine::Quarantined>,
    /// Servers that have not been compared with the primary yet. Their previous quarantine status is kept.
    pub unjudged: BTreeSet<ServerAddr>,
    /// The diagnosed problems, most urgent first.
    pub analyses: Vec<AnalysisView>,
    /// Parts of the spec that probably do not have their intended effect, the most important first.
    pub warnings: Vec<ConditionValue>,
    /// The failure that would trigger a failover now if the user's settings or the cooldown did not block it.
    pub held_back: Option<AnalysisView>,
    /// The predicted result of a failover that starts now.
    pub readiness: Readiness,
    /// The expected duration of that failover in seconds, or `None` if it has no candidate.
    pub expected_failover_s: Option<u64>,
    /// Condition: the primary accepts writes.
    pub writable: ConditionValue,
    /// Condition: every replica replicates.
    pub replicating: ConditionValue,
    /// Condition: the failures that a confirmed commit survives.
    pub durable: ConditionValue,
    /// Condition: the cluster is healthy.
    pub ready: ConditionValue,
    /// Condition: automatic actions are paused.
    pub paused: ConditionValue,
    /// Condition: Baton's connections are encrypted, and the servers' certificates are verified.
    pub tls_verified: ConditionValue,
    /// Epoch of the running recovery, if any.
    pub recovering: Option<Epoch>,
    /// The server that client writes are routed to, or `None` if no server should receive writes.
    pub writer: Option<Writer>,
    /// Replicas that clients may read from, or `None` if that is not known yet.
    pub readers: Option<BTreeSet<ServerAddr>>,
}

impl ClusterView {
    /// Reason of `writable` for a primary that accepts clients, but confirms none of their commits.
    pub const COMMITS_WAIT: &str = "CommitsWait";

    /// Returns whether the primary is known to accept writes from clients, even if their commits have to wait.
    pub fn primary_accepts_clients(&self) -> bool {
        self.writable.value == Some(true) || self.writable.reason == Self::COMMITS_WAIT
    }

    /// The reason of the conditions that do not apply to a standby.
    pub const STANDBY: &str = Reason::Standby.name();

    /// Returns whether the primary is the read-only head of a standby.
    pub fn is_standby(&self) -> bool {
        self.writable.reason == Self::STANDBY
    }
}
