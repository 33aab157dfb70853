//! `spec.durability`, `spec.detection` and `spec.failover` of a `MysqlCluster`.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{export::Export, servers::yes};
use crate::v1alpha1::common::Duration;

/// Semi-synchronous replication settings.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.zones) || self.zones <= (has(self.acks) ? self.acks : 1) + 1", "durability.zones must be at most durability.acks + 1: one zone per semi-sync ACK, plus the primary's zone"))]
pub struct Durability {
    /// Auto: Baton keeps lossless semi-sync on whenever a replica can send ACKs, lets writes go on when none can, and
    /// fails over only if no confirmed commit is lost. It does so only while failover.mode is Automatic. SemiSync: commits
    /// always wait for acks replicas. AsFound: Baton does not change semi-sync, and a failover may lose the last commits.
    /// One or two instances with AsFound replicate asynchronously. Default: Auto, or with instances alone AsFound for one
    /// and SemiSync from three on.
    #[serde(default)]
    pub mode: DurabilityMode,

    /// Number of replicas that must send a semi-sync ACK before a commit is confirmed to the client. Requires mode
    /// SemiSync. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub acks: Option<u32>,

    /// Number of zones, including the primary's, that must have a transaction before its commit is confirmed to the
    /// client. At most acks + 1. Requires mode SemiSync. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    pub zones: Option<u32>,
}

/// Whether Baton manages semi-synchronous replication.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum DurabilityMode {
    /// Baton maintains lossless semi-sync while a replica can send ACKs.
    #[default]
    Auto,
    /// The user configures semi-sync, and Baton only reports the result.
    AsFound,
    /// Baton configures and maintains lossless semi-sync.
    SemiSync,
}

/// Failure detection settings.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Detection {
    /// Preset for probe timing. Fast: probes every 100ms, with a 300ms timeout. Standard: probes the primary
    /// every 500ms and replicas every 1s, with a 500ms timeout. Relaxed: probes every 1s, with a 2s timeout. Default:
    /// Standard, or Fast with instances alone.
    #[serde(default)]
    pub tier: Tier,

    /// Replication heartbeat interval (SOURCE_HEARTBEAT_PERIOD), from 100ms to 60s. Baton sets it when it repoints a
    /// replica that has none, and on the primary's replicas if replicationSettings is Enforce. Default by tier: Fast
    /// 100ms, Standard 500ms, Relaxed 2s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('100ms') && duration(self) <= duration('60s')", "heartbeatInterval must be from 100ms to 60s"))]
    pub heartbeat_interval: Option<Duration>,

    /// Handling of replica settings that delay the detection of a hung primary. Report: Baton reports them as
    /// DetectionDefeated. Enforce: Baton sets SOURCE_HEARTBEAT_PERIOD, SOURCE_CONNECT_RETRY and replica_net_timeout on
    /// the primary's replicas. Default: Enforce, or Report for existing servers with durability.mode AsFound or
    /// failover.mode DetectOnly.
    #[serde(default)]
    pub replication_settings: ReplicationSettings,

    /// Time for which commits must hang on a reachable primary before Baton may fail over (see
    /// failover.stalledPrimary), from 2s to 10m. Baton waits at least 30s on servers that do not count their binary log
    /// writes (MariaDB, or performance_schema off). Default: 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('2s') && duration(self) <= duration('10m')", "stallAfter must be from 2s to 10m"))]
    pub stall_after: Option<Duration>,

    /// Enabled: Baton commits a row to the table baton.canary on the primary every second, one commit at a time. This
    /// detects hanging commits even when no client writes. Disabled: no canary writes. On and Off are synonyms that
    /// need quotes in YAML. Default: Off.
    #[serde(default)]
    pub write_canary: WriteCanary,
}

/// Whether Baton commits a canary row to check that the primary can commit.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum WriteCanary {
    /// Same as `Disabled`. YAML 1.1 reads it as false unless it is quoted.
    #[default]
    Off,
    /// Same as `Enabled`. YAML 1.1 reads it as true unless it is quoted.
    On,
    /// Baton writes no canary row.
    Disabled,
    /// Baton writes the canary row.
    Enabled,
}

impl WriteCanary {
    /// Whether the canary row is written.
    pub const fn is_enabled(self) -> bool {
        matches!(self, Self::On | Self::Enabled)
    }
}

/// Preset for probe intervals and timeouts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Tier {
    /// Probes every server every 100 ms.
    Fast,
    /// Probes the primary every 500 ms and the replicas every second.
    #[default]
    Standard,
    /// Probes every server every second.
    Relaxed,
}

/// Handling of replica settings that delay failure detection.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReplicationSettings {
    /// Baton only reports the settings.
    Report,
    /// Baton corrects the settings.
    #[default]
    Enforce,
}

/// Failover policy.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Failover {
    /// Automatic (default): Baton promotes a replica when the primary fails. DetectOnly: Baton only reports the
    /// failure. You can still force a failover.
    #[serde(default)]
    pub mode: Mode,

    /// Handling of a failed intermediate primary, which is a replica that has replicas of its own. Automatic: Baton
    /// moves its replicas to another source. DetectOnly: Baton only reports the failure. Default: the value of mode.
    #[serde(default)]
    pub intermediate: Mode,

    /// Handling of a reachable primary whose commits hang, for example on a full or stalled disk. Automatic (default):
    /// Baton fails over after detection.stallAfter, provided that mode is Automatic too. DetectOnly: Baton only reports
    /// the stall.
    #[serde(default)]
    pub stalled_primary: Mode,

    /// Handling of a read-only primary. Baton makes it writable only if it has every confirmed commit. AfterRestart: only
    /// if it has been read-only since it started. Automatic: whatever has made it read-only, at most once per blockPeriod
    /// unless it is an instance. DetectOnly: Baton only reports it. Default: AfterRestart, or DetectOnly if mode is
    /// DetectOnly, or Automatic with instances alone.
    #[serde(default)]
    pub read_only_primary: ReadOnlyPrimary,

    /// Process that executes a failover. Operator (default): the operator promotes the new primary, and a Job does the
    /// remaining steps if Jobs are enabled and fewer than three failovers run at once. Job: a Job executes the whole
    /// failover, so without a waiting Job the outage includes the start of its pod. The operator takes over if the Job
    /// does not start within 10s or dies.
    #[serde(default)]
    pub executor: Executor,

    /// Whether a failover may lose commits that were confirmed to clients. Refuse: fail over only if lossless semi-sync
    /// proves that none is lost. Accept: fail over and record the loss. If unset, durability.mode Auto refuses
    /// an automatic failover without that proof. Otherwise Baton refuses a known loss with semi-sync, and without it a
    /// known loss of more than the last 10 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_loss: Option<DataLoss>,

    /// Cooldown from the start of a failover, during which Baton starts no other automatic failover. Acknowledging the
    /// failover (kubectl baton ack) ends it. Exceptions: a new primary that refuses connections is still replaced, up
    /// to three failovers per period, and so is one that stalls after a failover for a dead primary, or the reverse.
    /// Default: 1h.
    #[serde(default = "block_period")]
    pub block_period: Duration,

    /// Priority among the clusters of this namespace when more of them need a failover than the operator runs
    /// concurrently. Higher values start first, but a cluster that has waited for 10s precedes all priorities. Default:
    /// 0.
    #[serde(default)]
    #[schemars(range(min = 0, max = 1000))]
    pub priority: u32,

    /// If true (default), replicas that cannot replicate from the new primary keep their receiver threads stopped and
    /// are listed in status.lostReplicas of the MysqlFailover. This version rejects false.
    #[serde(default = "yes")]
    pub detach_lost: bool,

    /// Handling of the old primary after a failover. Rejoin (default): Baton fences it (offline_mode, super_read_only)
    /// and makes it a replica unless it has errant transactions. Fence: Baton only fences it. Leave: Baton does
    /// neither.
    #[serde(default)]
    pub old_primary: OldPrimary,

    /// Destination for errant transactions found on a former primary or a replica. A Job exports them as a binary log
    /// with a JSON manifest. Set either volumeClaimName or s3. If unset, the transactions stay only on that server, and
    /// status.quarantined lists commands to save them. An instance then exports them to its own volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export: Option<Export>,

    /// Handling of an old primary with errant transactions. Never: you rebuild it. Clone: Baton overwrites
    /// its data with CLONE INSTANCE (MySQL 8.0.27 or newer) and makes it a replica, but only after the transactions are
    /// exported and proven never to have been confirmed to a client. Clone requires oldPrimary Rejoin, and export
    /// unless the server is an instance. Default: Never, or Clone with instances alone.
    #[serde(default)]
    pub rebuild: Rebuild,

    /// Time for which the CLONE INSTANCE of a rebuild may copy nothing, from 1m to 168h. After it, Baton aborts the clone, and
    /// you must rebuild an existing server manually. Default: 1h.
    #[serde(default = "rebuild_timeout")]
    #[x_kube(validation = ("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('1m') && duration(self) <= duration('168h')", "failover.rebuildTimeout must be from 1m to 168h"))]
    pub rebuild_timeout: Duration,

    /// Number of finished MysqlFailover objects to keep. The limit applies separately to recoveries of intermediate
    /// primaries, and to MysqlSwitchover and MysqlOperation objects created with generateName. A failover whose
    /// cooldown is still running is never deleted. Default: 20.
    #[serde(default = "keep_records")]
    #[schemars(range(min = 1, max = 1000))]
    pub keep_records: u32,
}

impl Default for Failover {
    fn default() -> Self {
        Self {
            mode: Mode::default(),
            intermediate: Mode::default(),
            stalled_primary: Mode::default(),
            read_only_primary: ReadOnlyPrimary::default(),
            executor: Executor::default(),
            data_loss: None,
            block_period: block_period(),
            priority: 0,
            detach_lost: true,
            old_primary: OldPrimary::default(),
            export: None,
            rebuild: Rebuild::default(),
            rebuild_timeout: rebuild_timeout(),
            keep_records: keep_records(),
        }
    }
}

fn block_period() -> Duration {
    Duration::from_ms(3_600_000)
}

fn rebuild_timeout() -> Duration {
    Duration::from_ms(3_600_000)
}

fn keep_records() -> u32 {
    20
}

/// Whether Baton recovers from a failure automatically.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Mode {
    /// Baton recovers automatically.
    #[default]
    Automatic,
    /// Baton only reports the failure.
    DetectOnly,
}

/// The cases in which Baton makes a read-only primary writable again.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadOnlyPrimary {
    /// Whatever has made it read-only.
    Automatic,
    /// Only if it has been read-only since it started.
    #[default]
    AfterRestart,
    /// Baton only reports it.
    DetectOnly,
}

/// Process that executes a failover.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Executor {
    /// The operator promotes the new primary.
    #[default]
    Operator,
    /// A Kubernetes Job executes the whole failover.
    Job,
}

/// Policy for a failover that may lose confirmed commits.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLoss {
    /// Fail over only if it is proven that nothing is lost, which requires lossless semi-sync.
    Refuse,
    /// Fail over and record the loss.
    Accept,
}

/// Handling of the old primary after a failover.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum OldPrimary {
    /// Fence the old primary, then make it a replica unless it has errant transactions.
    #[default]
    Rejoin,
    /// Only fence the old primary.
    Fence,
    /// Neither fence nor rejoin the old primary.
    Leave,
}

/// Whether Baton overwrites an old primary after its errant transactions are exported.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Rebuild {
    /// Baton never overwrites the old primary.
    #[default]
    Never,
    /// Baton overwrites the old primary with `CLONE INSTANCE`.
    Clone,
}
