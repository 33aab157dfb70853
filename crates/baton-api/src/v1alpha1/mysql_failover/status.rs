//! Status of a `MysqlFailover`: the persisted form of `core::recovery::Recovery`. `k8s::records` converts between the
//! two.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, MicroTime};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::v1alpha1::mysql_cluster::{hooks::HookEvent, proxy::ConnectionsStatus};

/// Progress and result of the failover. If the executing process dies, the next one resumes from this status.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlFailoverStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Pending: no server was changed yet. Fencing: Baton stops the old primary from confirming commits. Choosing: it
    /// compares the candidates. Promoting: it promotes the chosen one. Writable: the new primary accepts writes.
    /// Completing: Baton repoints the other servers. The final phases are Succeeded, Failed (see message) and Refused
    /// (nothing was changed, or the changes were undone).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<FailoverPhase>,

    /// Value of the cluster's status.epoch that this failover starts. The recovery of an intermediate primary has the
    /// epoch in which it ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i64>,

    /// Identity of the operator or Job process that executes the failover. Absent while the failover waits for its Job
    /// to take over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<String>,

    /// Job that executes the failover, or completes it after the promotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobStatus>,

    /// MysqlSwitchover that this record executes. Absent for a failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switchover: Option<SwitchoverStatus>,

    /// Executor lease, present while a Job executes the failover. The operator takes over if this object does not
    /// change for durationSeconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<ClaimStatus>,

    /// Time when Baton started the failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<MicroTime>,

    /// Observations that led to the failover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<EvidenceStatus>,

    /// Replicas considered for promotion, each with Baton's verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<CandidateStatus>,

    /// Address of the primary being replaced, or of the failed intermediate primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_primary: Option<String>,

    /// server_uuid of the old primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_primary_uuid: Option<String>,

    /// server_uuid of each other server, if known. Identifies a pod that is recreated with a new IP address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<IdentityStatus>,

    /// Name of each server's pod during the failover, by address. The address may since have gone to another pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pods: BTreeMap<String, String>,

    /// GTID set of the old primary at its last successful probe before the failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_primary_set: Option<String>,

    /// The part of oldPrimarySet that was 10 seconds old. Without lossless semi-sync, the new primary must have it unless
    /// spec.failover.dataLoss is Accept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_set: Option<String>,

    /// True if the failover was forced and Baton considered the old primary dead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub old_primary_dead: bool,

    /// Address of the new primary. For a failed intermediate primary: the source that most of its replicas now use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_primary: Option<String>,

    /// GTID set of the new primary at its promotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_set: Option<String>,

    /// Data loss assessment: whether the new primary lacks commits that were confirmed to clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<LostStatus>,

    /// GTID set whose loss the user accepted, copied from the annotation mysql.baton.dev/accept-loss when the failover
    /// started. Present only in a guided recovery (kubectl baton recover).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_loss: Option<String>,

    /// Replicas that cannot replicate from the new primary, or for which no new source was found.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_replicas: Vec<String>,

    /// Replicas that have yet to be repointed to a new source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_replicas: Vec<String>,

    /// Replicas under maintenance whose replication was already stopped before the failover. Baton leaves them stopped
    /// unless the new primary needs their semi-sync ACKs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resting_replicas: Vec<String>,

    /// Semi-sync configuration of the old primary. Determines how many replicas Baton must stop to fence it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledgement: Option<AcknowledgementStatus>,

    /// Steps executed on the servers, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,

    /// Times of the failover's milestones, in milliseconds since the first sign of the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timings: Option<TimingsStatus>,

    /// Hook runs of this failover, in order. Entries for events that did not occur are removed when the failover ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<HookStatus>,

    /// Client connections that Baton's proxy moved or closed. They are added shortly after the last phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<ConnectionsStatus>,

    /// Reason why the failover is waiting, has failed or was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,

    /// True once a user has acknowledged the failover (kubectl baton ack), which ends its cooldown
    /// (failover.blockPeriod of the MysqlCluster).
    #[serde(default)]
    pub acknowledged: bool,

    /// Ready (succeeded), Reconciling (in progress) and Stalled (failed or refused).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Phase of a failover.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum FailoverPhase {
    /// The record is persisted, and no server has been changed yet.
    #[default]
    Pending,
    /// The old primary is being fenced.
    Fencing,
    /// The candidates are being compared.
    Choosing,
    /// The chosen server is being promoted.
    Promoting,
    /// The new primary accepts writes.
    Writable,
    /// The remaining servers are being repointed to the new primary.
    Completing,
    /// The failover has completed.
    Succeeded,
    /// The failover was abandoned.
    Failed,
    /// The failover was refused. Nothing was changed, or the changes were undone.
    Refused,
}

impl FailoverPhase {
    /// Checks whether this is a final phase.
    pub fn finished(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Refused)
    }

    /// Checks whether the new primary has been made writable by this phase.
    pub fn promoted(self) -> bool {
        matches!(self, Self::Writable | Self::Completing | Self::Succeeded)
    }
}

/// The Job of a failover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct JobStatus {
    /// Name of the Job in this namespace. Empty if there is no Job.
    pub name: String,
    /// Reason why the operator continued without the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The MysqlSwitchover that a record executes.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SwitchoverStatus {
    /// Name of the MysqlSwitchover in this namespace.
    pub name: String,
    /// UID of the MysqlSwitchover.
    pub uid: String,
    /// Address of the server to promote.
    pub to: String,
    /// Maximum time for which writes may be blocked, in milliseconds.
    pub max_write_block_ms: i64,
    /// Requester named in the MysqlSwitchover, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<String>,
}

/// A Job's executor lease. The operator takes over the failover if the record does not change for the lease duration.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimStatus {
    /// Lease duration in seconds. The operator counts it from the last change that it observed on this object.
    pub duration_seconds: u32,
    /// Time of the last renewal, by the Job's clock. Informational only.
    pub renew_time: MicroTime,
}

/// Address and server_uuid of a server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct IdentityStatus {
    /// Address of the server, as host:port.
    pub server: String,
    /// server_uuid of the server.
    pub uuid: String,
}

/// An observation that led to the failover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct EvidenceStatus {
    /// Address of the server on which the observation was made.
    pub server: String,
    /// Description of the observation, for example "connection refused".
    pub saw: String,
    /// Time of the observation, in milliseconds since the first sign of the failure. Negative if it was earlier.
    pub at_ms: i64,
}

/// A replica considered for promotion.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CandidateStatus {
    /// Address of the replica.
    pub server: String,
    /// Chosen: selected as the new primary. Eligible: promotable, but not selected. Excluded: not promotable.
    pub verdict: CandidateVerdict,
    /// Reason for the verdict.
    pub reason: String,
}

/// Verdict on a candidate for promotion.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum CandidateVerdict {
    /// Selected as the new primary.
    Chosen,
    /// Promotable, but not selected.
    Eligible,
    /// Not promotable.
    Excluded,
}

/// Data loss assessment of a failover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LostStatus {
    /// None: it is proven that no confirmed commit was lost. AtLeast: the transactions in set are missing, and possibly
    /// more. Unknown: none is known to be missing, but a loss cannot be ruled out, as with asynchronous replication.
    pub known: LossKind,
    /// GTID set of the transactions known to be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<String>,
    /// Number of transactions known to be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<i64>,
}

/// Certainty about data loss in a failover.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossKind {
    /// No confirmed commit was lost.
    None,
    /// The listed transactions are missing, and possibly more.
    AtLeast,
    /// No transaction is known to be missing, but a loss cannot be ruled out.
    Unknown,
}

/// Semi-sync configuration of the old primary.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct AcknowledgementStatus {
    /// Replicas that could send semi-sync ACKs to the old primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ackers: Vec<String>,
    /// Semi-sync replicas that a user declared permanently lost (goneServers). The failover does not wait for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone_ackers: Vec<String>,
    /// Number of further semi-sync replicas that Baton could not identify.
    #[serde(default)]
    pub unknown_ackers: u32,
    /// Number of semi-sync ACKs that each commit waited for. 0 means asynchronous replication.
    #[serde(default)]
    pub wait_count: u32,
    /// True if the old primary confirmed no commit to a client without waitCount ACKs (lossless semi-sync).
    #[serde(default)]
    pub lossless: bool,
    /// Revision of the cluster's status.semiSync that proved this, with durability.mode Auto.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// True if the new primary becomes writable without semi-sync, which Baton enables after the recovery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_alone: bool,
}

/// A step executed on a server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct StepStatus {
    /// Name of the step, for example StopReceiver or Repoint.
    pub step: String,
    /// Address of the server on which the step ran.
    pub server: String,
    /// Start of the step, in milliseconds since the first sign of the failure or the start of the requested operation.
    pub started_ms: i64,
    /// Duration of the step, in milliseconds.
    pub took_ms: i64,
    /// Result of the step: Done or Failed.
    pub outcome: StepOutcome,
    /// Error message of a failed step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Result of a step.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// The step succeeded.
    Done,
    /// The step failed.
    Failed,
}

/// Times of a failover's milestones, in milliseconds since the first sign of the failure.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TimingsStatus {
    /// Milliseconds until Baton had confirmed the failure and decided to act.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detected: Option<i64>,
    /// Milliseconds until this record was persisted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded: Option<i64>,
    /// Milliseconds until the old primary could no longer confirm commits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced: Option<i64>,
    /// Milliseconds until the new primary was chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen: Option<i64>,
    /// Milliseconds until the new primary accepted writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writable: Option<i64>,
    /// Milliseconds until clients were routed to the new primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routed: Option<i64>,
    /// Milliseconds until the failover was complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<i64>,
}

/// One run of a hook.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct HookStatus {
    /// Name of the hook.
    pub name: String,
    /// Event that triggers this run.
    pub on: HookEvent,
    /// Name of the hook's Job, once it is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// State of the run: Pending, Running, Succeeded or Failed. In a MysqlFailover, it is updated only after the
    /// failover has ended.
    pub outcome: HookOutcome,
    /// Output of the run: its termination message, or else the end of its log. For a failed run, also the reason for
    /// the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// State of a hook run.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookOutcome {
    /// The hook has not started yet.
    Pending,
    /// The hook is running.
    Running,
    /// The hook succeeded.
    Succeeded,
    /// The hook failed or could not be started.
    Failed,
}
