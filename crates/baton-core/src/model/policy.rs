//! The spec of a cluster, validated and with all defaults applied.
//!
//! The Kubernetes adapter builds a policy from a `MysqlCluster`. A policy is always valid.

mod discovery;
pub mod patterns;
mod reading;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::patterns::Pattern;
pub use self::{
    discovery::{DiscoverFrom, Discovery},
    reading::Reading,
};
use super::{hook::HookSpec, id::ServerAddr, observation::Identity, snapshot::Snapshot, standby, version::Version};
use crate::rules::{Rule, holds};

/// The validated configuration of one cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    /// Cluster alias, unique among the clusters that the operator manages.
    pub cluster_name: String,
    /// Servers that the spec lists or that were selected as pods, with their metadata.
    pub servers: BTreeMap<ServerAddr, ServerFacts>,
    /// Settings for discovering further servers.
    pub discovery: Discovery,
    /// Rules for choosing a new primary.
    pub promotion: Promotion,
    /// Failure detection settings.
    pub detection: Detection,
    /// Failover settings.
    pub failover: Failover,
    /// Whether the Secret provides a replication account. Without one, a server can become a replica only if it has
    /// replicated before, or if Baton can read the account from another replica.
    pub replication_account: bool,
    /// The lossless semi-sync configuration that Baton manages. If `None`, Baton uses the servers' settings as it finds
    /// them.
    pub semi_sync: Option<SemiSync>,
    /// Whether `durability.mode` is `Auto`. An automatic failover then needs proof that it loses nothing, and
    /// `semi_sync` depends on the servers (see [`Self::adapt_to`]).
    #[serde(default)]
    pub auto: bool,
    /// Whether to repair replicas that are stopped, follow the wrong source or are writable.
    pub repair_replicas: bool,
    /// Whether all automatic actions are paused.
    pub paused: bool,
    /// If all clusters are paused, a message that says who paused them and how to resume. `paused` is then true as
    /// well.
    pub all_paused: Option<String>,
    /// Servers under maintenance, which no automatic action touches.
    pub maintenance: BTreeSet<ServerAddr>,
    /// Servers that the status lists as being rebuilt from another server's data. Fencing is the only other action that
    /// touches them.
    pub rebuilding: BTreeSet<ServerAddr>,
    /// The hooks, in the order of the spec.
    pub hooks: Vec<HookSpec>,
    /// Settings for choosing the replicas that serve reads.
    pub reading: Reading,
    /// How Baton's connections check the servers' certificates.
    #[serde(default)]
    pub verification: Verification,
    /// Settings for the servers that Baton runs.
    #[serde(default, skip_serializing_if = "InstancePolicy::is_default")]
    pub instances: InstancePolicy,
}

/// Settings for the servers that Baton runs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct InstancePolicy {
    /// Whether semi-sync must be off, because the spec does not ask for it.
    pub asynchronous: bool,
    /// User name of the generated replication account, which changes when passwords are rotated.
    pub replication_user: Option<String>,
    /// Set while the cluster is a standby, or is changing sides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<standby::Mode>,
    /// Whether the spec allows an old primary to be rewound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewinds: bool,
}

impl InstancePolicy {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The part that a server which Baton runs takes in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceRole {
    /// The instance is a full member.
    Member,
    /// The instance serves no reads, because it is being added or removed, or loads its buffer pool.
    JoiningOrLeaving,
}

/// The verification of the servers' certificates under `spec.tls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Verification {
    /// TLS is disabled.
    NoTls,
    /// Any certificate is accepted.
    #[default]
    Unverified,
    /// Any certificate is accepted, although the spec names a CA.
    CaNotUsed,
    /// The certificate must be signed by the CA.
    Verified,
}

impl Policy {
    /// Derives the semi-sync settings of `Auto` from the servers. Lossless settings of the user stay as strict as they
    /// are, and a version without lossless semi-sync is left as it is.
    pub fn adapt_to(&mut self, snapshot: &Snapshot) {
        if !self.auto {
            return;
        }
        let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.last(addr));
        self.semi_sync = match snapshot.found().source.lossless_acks().filter(|_| holds(Rule::KeepsLossless)) {
            _ if primary.is_some_and(|seen| !seen.identity.version.has_semi_sync_wait_point()) => None,
            Some(acks) => Some(SemiSync { acks, zones: 1, lowers: false }),
            None => Some(SemiSync::AUTO),
        };
    }

    /// Returns whether the primary may confirm commits without ACKs while no replica can send any.
    pub fn may_run_alone(&self) -> bool {
        self.semi_sync.is_some_and(|spec| spec.lowers)
    }

    /// Returns the reason why a server is excluded from automatic actions: it is under maintenance or being rebuilt.
    /// Returns `None` otherwise.
    pub fn exclusion_reason(&self, addr: &ServerAddr) -> Option<&'static str> {
        match () {
            () if self.maintenance.contains(addr) => Some("the server is under maintenance"),
            () if self.rebuilding.contains(addr) => Some("the server is being rebuilt"),
            () => None,
        }
    }

    /// Returns whether one of the cluster's pods has this address.
    pub fn is_pod(&self, addr: &ServerAddr) -> bool {
        self.servers.get(addr).is_some_and(|facts| facts.pod)
    }

    /// Returns whether Baton runs the server at this address.
    pub fn is_instance(&self, addr: &ServerAddr) -> bool {
        self.servers.get(addr).is_some_and(|facts| facts.instance.is_some())
    }

    /// Returns whether any of the cluster's servers is a pod.
    pub fn has_pods(&self) -> bool {
        self.servers.values().any(|facts| facts.pod)
    }

    /// Returns whether Baton may act to release commits that wait for semi-sync ACKs on the primary. It may not in
    /// `DetectOnly` mode, unless it manages semi-sync.
    pub(crate) fn may_release_commits(&self) -> bool {
        self.failover.mode == Mode::Automatic || self.semi_sync.is_some()
    }
}

/// Metadata about a server that comes from the spec or from Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ServerFacts {
    /// Failure domain.
    pub zone: Option<String>,
    /// Region.
    pub region: Option<String>,
    /// Labels, for promotion rules.
    pub labels: BTreeMap<String, String>,
    /// Promotion rule set for this server. It overrides `promotion.rules`.
    pub promotion: Option<PromotionRule>,
    /// Whether the server is a pod, whose address changes when it is recreated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pod: bool,
    /// Name of the server's pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_name: Option<String>,
    /// Name of the node that runs the server's pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// Whether the server's instance manager reports that `mysqld` cannot load its certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rejects_certificate: bool,
    /// Set if Baton runs the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceRole>,
    /// Address at which replicas reach the server, if it differs from Baton's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_address: Option<ServerAddr>,
}

/// A server's eligibility for promotion, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PromotionRule {
    /// Preferred over all other servers.
    Must,
    /// Preferred over neutral servers.
    Prefer,
    /// No preference.
    Neutral,
    /// Promoted only if no better server is available.
    PreferNot,
    /// Never promoted.
    MustNot,
}

/// Selects the servers that a promotion rule applies to. All fields that are set must match.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RuleMatch {
    /// Host pattern.
    pub host: Option<Pattern>,
    /// Pattern for any name of the server: its address, `hostname` or `report_host`, with or without the port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_pattern: Option<Pattern>,
    /// Zone.
    pub zone: Option<String>,
    /// Region.
    pub region: Option<String>,
    /// Labels that the server must all have.
    pub labels: BTreeMap<String, String>,
    /// `server_uuid`.
    pub server_uuid: Option<String>,
}

impl RuleMatch {
    /// Returns whether the rule applies to the server.
    pub fn matches(&self, addr: &ServerAddr, facts: &ServerFacts, identity: Option<&Identity>) -> bool {
        let same = |want: &Option<String>, have: Option<&String>| want.as_ref().is_none_or(|want| have == Some(want));
        self.host.as_ref().is_none_or(|host| host.is_match(addr.host()))
            && self.host_pattern.as_ref().is_none_or(|pattern| has_name(pattern, addr, identity))
            && same(&self.zone, facts.zone.as_ref())
            && same(&self.region, facts.region.as_ref())
            && same(&self.server_uuid, identity.map(|identity| &identity.uuid))
            && self.labels.iter().all(|(key, value)| facts.labels.get(key) == Some(value))
    }
}

/// Whether `pattern` matches one of the server's names. Baton often knows a server only by its IP address.
fn has_name(pattern: &Pattern, addr: &ServerAddr, identity: Option<&Identity>) -> bool {
    let own = identity.and_then(|identity| ServerAddr::new(&identity.hostname, addr.port()).ok());
    let reported = identity.and_then(|identity| identity.reported.as_ref());
    let mut names = [Some(addr), own.as_ref(), reported].into_iter().flatten();
    names.any(|name| pattern.is_match(name.host()) || pattern.is_match(&name.to_string()))
}

/// Limits the location of a new primary relative to the failed one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Within {
    /// No limit.
    Anywhere,
    /// In the failed primary's region.
    Region,
    /// In the failed primary's zone.
    Zone,
}

/// The policy for a chosen server that has unapplied transactions in its relay log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelayLog {
    /// Wait until the relay log is applied.
    Wait,
    /// Refuse the promotion.
    Refuse,
}

/// Rules for choosing a new primary.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Promotion {
    /// Temporary rules for individual servers. They override every other rule except `MustNot`.
    pub registered: BTreeMap<ServerAddr, PromotionRule>,
    /// The promotion rules of the spec, each with the servers that it applies to. The first match wins.
    pub rules: Vec<(RuleMatch, PromotionRule)>,
    /// Allowed location of the new primary relative to the failed one.
    pub within: Within,
    /// Replication lag at or above which a replica is not promoted, in seconds.
    pub max_lag_s: Option<f64>,
    /// The policy for unapplied relay logs.
    pub relay_log: RelayLog,
}

/// A preset for the speed of failure detection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tier {
    /// Probes every 100 ms, with a 0.1 s heartbeat.
    Fast,
    /// Probes the primary every 500 ms, with a 0.5 s heartbeat.
    Standard,
    /// Probes every second, with a 2 s heartbeat.
    Relaxed,
}

/// Failure detection settings, with the timings of the tier filled in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detection {
    /// The speed preset that the detection timings come from.
    pub tier: Tier,
    /// Interval between probes of the primary, in milliseconds.
    pub primary_interval_ms: u64,
    /// Interval between probes of any other server, in milliseconds.
    pub interval_ms: u64,
    /// Probe timeout in milliseconds.
    pub answer_ms: u64,
    /// Desired heartbeat interval on replicas, in milliseconds.
    pub heartbeat_ms: u64,
    /// Whether Baton corrects the replicas' heartbeat, retry and timeout settings instead of only reporting them.
    pub enforce: bool,
    /// Time for which commits must hang before a stalled primary is failed over, in milliseconds.
    pub stall_ms: u64,
    /// Whether Baton commits a canary write on the primary, so that a stall is detected without client writes.
    pub write_canary: bool,
}

impl Detection {
    /// Default of [`Detection::stall_ms`].
    pub const STALL_MS: u64 = 5000;

    /// Returns the settings of a tier. `heartbeat_ms` overrides the tier's heartbeat interval.
    pub fn of(tier: Tier, heartbeat_ms: Option<u64>, enforce: bool) -> Self {
        let (primary_interval_ms, interval_ms, answer_ms, heartbeat_default_ms) = match tier {
            Tier::Fast => (100, 100, 300, 100),
            Tier::Standard => (500, 1000, 500, 500),
            Tier::Relaxed => (1000, 1000, 2000, 2000),
        };
        let heartbeat_ms = heartbeat_ms.unwrap_or(heartbeat_default_ms);
        Self {
            tier,
            primary_interval_ms,
            interval_ms,
            answer_ms,
            heartbeat_ms,
            enforce,
            stall_ms: Self::STALL_MS,
            write_canary: false,
        }
    }

    /// Returns how long a replica with this heartbeat interval must receive nothing before its source counts as silent,
    /// in milliseconds. This allows for a heartbeat that is half an interval late, plus a grace period for a busy
    /// machine.
    pub(crate) fn silence_ms(&self, heartbeat_interval_ms: u64) -> u64 {
        let grace = match self.tier {
            Tier::Fast | Tier::Standard => 200,
            Tier::Relaxed => 1000,
        };
        heartbeat_interval_ms.saturating_mul(3).saturating_div(2).saturating_add(grace).max(300)
    }
}

/// The required durability of a confirmed commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SemiSync {
    /// Number of replicas that must have the commit.
    pub acks: u32,
    /// Number of zones that must have the commit, including the primary's. 1 means no zone requirement.
    pub zones: u32,
    /// Whether Baton turns semi-sync off while no replica can send ACKs.
    #[serde(default)]
    pub lowers: bool,
}

impl SemiSync {
    /// The settings of `Auto`, unless the user has set up lossless semi-sync.
    pub const AUTO: Self = Self { acks: 1, zones: 1, lowers: true };

    /// Limits the required numbers of ACKs and zones to what a server version supports. MySQL before 5.7.3 and MariaDB
    /// wait for only one ACK.
    pub fn on(self, server: Version) -> Self {
        let acks = if server.has_semi_sync_count() { self.acks } else { 1 };
        Self { acks, zones: self.zones.min(acks.saturating_add(1)), ..self }
    }
}

/// The choice between acting on a failure and only reporting it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Baton acts automatically.
    Automatic,
    /// Baton only reports what it would do.
    DetectOnly,
}

/// The cases in which Baton makes a read-only primary writable again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOnlyPrimary {
    /// Whatever has made it read-only.
    Automatic,
    /// Only if it has been read-only since it started.
    AfterRestart,
    /// Never.
    DetectOnly,
}

/// The policy for a failover that may lose confirmed commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataLoss {
    /// Refuse the failover.
    Refuse,
    /// Fail over and record the loss.
    Accept,
}

/// The handling of the old primary after a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OldPrimary {
    /// Fence the old primary, and make it a replica if it has no errant transactions.
    Rejoin,
    /// Only fence the old primary.
    Fence,
    /// Leave the old primary alone.
    Leave,
}

/// Failover settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// Whether to fail over a dead primary or only report it.
    pub mode: Mode,
    /// Whether to recover from a failed intermediate primary or only report it.
    pub intermediate: Mode,
    /// Whether to fail over a primary that responds but cannot commit, or only report it.
    pub stalled: Mode,
    /// Whether a Kubernetes Job executes the failover instead of the operator.
    pub by_job: bool,
    /// The policy for a failover that may lose confirmed commits. `None` means refuse with semi-sync, and without it
    /// accept a known loss of the last ten seconds.
    pub data_loss: Option<DataLoss>,
    /// Whether to make a read-only primary writable again or only report it.
    pub read_only: ReadOnlyPrimary,
    /// Cooldown after a failover, during which another automatic failover is blocked, in milliseconds.
    pub block_ms: u64,
    /// Recovery priority. Clusters with a higher value are recovered first.
    pub priority: u32,
    /// Whether to detach replicas that cannot follow the new primary.
    pub detach_lost: bool,
    /// The handling of the old primary.
    pub old_primary: OldPrimary,
    /// Whether to rebuild an old primary with errant transactions after they have been exported.
    pub rebuild: bool,
    /// Time limit of a rebuild, in milliseconds.
    pub rebuild_timeout_ms: u64,
    /// Number of finished `MysqlFailover` records to keep.
    pub keep_records: u32,
}
