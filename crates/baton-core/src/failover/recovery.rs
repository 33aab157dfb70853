//! Recovery from a failed primary: the persisted record, and the state machine that executes it.
//!
//! [`Recovery`] is a write-ahead journal, stored as the `status` of a `MysqlFailover`. The executor is the process that
//! runs the state machine: the leader or a Job. Any executor can resume a recovery from the record and fresh probes.

mod abort;
mod ack_wait;
mod backlog;
mod binlog_rotation;
mod binlog_sync;
mod blocked;
#[cfg(feature = "testing")]
mod canonical;
mod catch_up;
mod complete;
mod deleted;
mod events;
mod fence;
mod forced;
mod gone;
mod guided;
mod init;
mod job;
mod kind;
pub mod machine;
mod member;
mod old_primary;
mod overload;
mod own_transactions;
mod persist;
mod promote;
mod promoted_set;
mod protection;
mod readdress;
mod reopen;
mod repoint;
mod route;
mod select;
mod semi_sync;
mod switchover;
mod timings;

pub use backlog::LAG_MAX_MS;
pub use blocked::{blocked_reason, without_remedy};
pub use job::When;
pub use kind::RecoveryKind;
pub use persist::Stored;
pub use protection::Outdated;
pub use timings::Timings;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::guided::Consent;
use crate::model::{
    action::{Action, ActionError},
    durability::Durability,
    gtid::GtidSet,
    hook::Run,
    id::{Epoch, ServerAddr},
};

/// Progress of a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Phase {
    /// The `MysqlFailover` record exists. No server has been changed yet.
    #[default]
    Pending,
    /// Receivers are being stopped, so that the old primary gets no more semi-sync ACKs.
    Fencing,
    /// The promotion candidates are being compared.
    Choosing,
    /// The chosen server is being promoted.
    Promoting,
    /// The new primary is writable, and clients are routed to it.
    Writable,
    /// The remaining replicas are being repointed.
    Completing,
    /// The recovery has completed.
    Succeeded,
    /// The recovery was aborted. Fencing was undone where possible.
    Failed,
    /// The recovery was refused. [`Recovery::message`] gives the reason.
    Refused,
}

impl Phase {
    /// Checks whether the phase is final.
    pub fn finished(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Refused)
    }

    /// Checks whether a recovery in this phase has already made the new primary writable.
    pub fn promoted(self) -> bool {
        matches!(self, Self::Writable | Self::Completing | Self::Succeeded)
    }
}

/// Value of [`Cause::analysis`] for a failover that the user forces.
pub const FORCED: &str = "Forced";

/// Value of [`Cause::analysis`] for a switchover.
pub const SWITCHOVER: &str = "Switchover";

/// Role of the failed server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum FailedRole {
    /// The primary failed. Another server is promoted in a new epoch.
    #[default]
    Primary,
    /// A replica that was the source of other replicas failed. Those replicas are repointed, and the primary is
    /// unchanged.
    IntermediatePrimary,
}

/// The trigger of a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// Analysis code of the failure, such as `DeadPrimary`, or else [`FORCED`] or [`SWITCHOVER`].
    pub analysis: String,
    /// The server that failed or is to be replaced.
    pub server: ServerAddr,
    /// Reason given by the user; empty for automatic recoveries.
    pub reason: String,
}

impl Cause {
    /// Returns the kind of the recovery.
    pub fn kind(&self) -> RecoveryKind {
        RecoveryKind::of(&self.analysis)
    }

    /// Checks whether the user forced the failover.
    pub fn is_forced(&self) -> bool {
        self.kind() == RecoveryKind::Forced
    }

    /// Checks whether this is a switchover. The old primary is healthy, and remains the primary if the switchover is
    /// aborted.
    pub fn is_switchover(&self) -> bool {
        self.kind() == RecoveryKind::Switchover
    }

    /// Checks whether the recovery makes a read-only primary writable again, without choosing another server.
    pub fn reopens(&self) -> bool {
        self.kind() == RecoveryKind::Reopen
    }

    /// Checks whether the old primary may be alive (forced failover, switchover or stalled commits), so that it must be
    /// fenced first.
    fn old_primary_may_be_alive(&self) -> bool {
        matches!(self.kind(), RecoveryKind::Forced | RecoveryKind::Switchover | RecoveryKind::Stalled)
    }
}

/// The switchover request that a recovery executes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switchover {
    /// Name of the object that requested the switchover.
    pub name: String,
    /// UID of the object that requested the switchover.
    pub uid: String,
    /// Maximum time for which writes may be blocked, in milliseconds. After that, the old primary is made writable
    /// again.
    pub max_block_ms: u64,
    /// Name of the user who requested the switchover, if given.
    #[serde(default)]
    pub requested_by: String,
}

/// Returns the name of the `MysqlFailover` record for `epoch`. Every operator replica derives the same name, so the
/// record is created at most once.
pub fn record_name(cluster: &str, epoch: Epoch) -> String {
    format!("{cluster}-epoch-{epoch}")
}

/// Returns the names under which the record for `epoch` may be stored: the current one, and that of earlier releases.
pub fn stored_record_names(cluster: &str, epoch: Epoch) -> [String; 2] {
    [record_name(cluster, epoch), format!("{cluster}-{epoch}")]
}

/// An observation that supports the decision to start the recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// Server on which the observation was made.
    pub server: ServerAddr,
    /// Description of the observation.
    pub saw: String,
    /// Time of the observation relative to the first sign of the failure, in milliseconds; negative if earlier.
    pub at_ms: i64,
}

/// Result of candidate selection for one server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verdict {
    /// Selected for promotion.
    Chosen,
    /// Could be promoted, but was not selected.
    Eligible,
    /// Cannot be promoted.
    Excluded,
}

/// A promotion candidate and its verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidateRecord {
    /// Server address.
    pub server: ServerAddr,
    /// Result of candidate selection.
    pub verdict: Verdict,
    /// Reason for the verdict.
    pub reason: String,
}

/// Confirmed commits that the new primary lacks, as far as that is known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Loss {
    /// Proven: no confirmed commit is missing.
    None,
    /// At least these transactions were committed on the old primary and are missing on the new one.
    AtLeast(GtidSet),
    /// No transaction is known to be missing, but a loss cannot be ruled out.
    Unknown,
}

/// Result of a step, that is, of one action on a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The step succeeded.
    Done,
    /// The step failed for this reason.
    Failed(String),
}

impl Outcome {
    /// Checks whether two outcomes are equal apart from the digits in their messages, such as the duration of a
    /// timeout.
    fn eq_ignoring_digits(&self, other: &Self) -> bool {
        fn without_digits(text: &str) -> impl Iterator<Item = char> {
            text.chars().filter(|char| !char.is_ascii_digit())
        }
        match (self, other) {
            (Self::Failed(one), Self::Failed(other)) => without_digits(one).eq(without_digits(other)),
            _ => self == other,
        }
    }
}

/// One action that a recovery or a `MysqlOperation` executed on a server, with its timing and result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// Name of the action.
    pub step: String,
    /// Server on which the action ran.
    pub server: ServerAddr,
    /// Start time of the action, in milliseconds since the first sign of the failure or the start of the
    /// `MysqlOperation`.
    pub started_ms: u64,
    /// Duration of the action, in milliseconds.
    pub took_ms: u64,
    /// Result of the action.
    pub outcome: Outcome,
}

/// The Job that executes or completes a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRecord {
    /// Name of the Job; empty if there is none.
    pub name: String,
    /// Reason why the operator proceeds without the Job; empty if the Job is used.
    pub problem: String,
}

/// A reservation of an unfinished `MysqlFailover` record for a Job: the record was handed off to the Job, or the Job
/// has claimed it. The leader does not resume the recovery meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobReservation {
    /// `resourceVersion` of the `MysqlFailover` in which the reservation was seen.
    pub version: String,
    /// Time after which the leader takes over from the Job if the `MysqlFailover` still has this version, in
    /// milliseconds.
    pub patience_ms: u64,
    /// Explanation to report when the leader takes over from the Job.
    pub reason: String,
}

/// The persisted state of one recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Name of the `MysqlFailover` whose status stores the recovery.
    pub record: String,
    /// Role of the failed server.
    pub part: FailedRole,
    /// Progress of the recovery.
    pub phase: Phase,
    /// Epoch that the recovery starts. For an intermediate primary, the current epoch.
    pub epoch: Epoch,
    /// Identity of the operator process or Job that executes the recovery. Empty while a handed-off record waits for
    /// its Job.
    pub executor: String,
    /// Job that is to execute or complete the recovery.
    pub job: Option<JobRecord>,
    /// Trigger of the recovery.
    pub cause: Cause,
    /// Server that the user asked to promote.
    pub candidate: Option<ServerAddr>,
    /// Switchover request, if this is a switchover.
    pub switchover: Option<Switchover>,
    /// The loss that the user accepted, if this is a guided recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<Consent>,
    /// Observations that support the decision to start the recovery.
    pub evidence: Vec<Evidence>,
    /// Verdict for each promotion candidate.
    pub candidates: Vec<CandidateRecord>,
    /// Address of the primary being replaced.
    pub old_primary: ServerAddr,
    /// `server_uuid` of the old primary, if known.
    pub old_primary_uuid: Option<String>,
    /// `server_uuid` of the other servers, by address. It identifies a recreated pod that has a new address.
    pub server_uuids: BTreeMap<ServerAddr, String>,
    /// Executed set at the last probe of the old primary before the recovery began. It is persisted because a later
    /// executor may never have probed that server. `None` if it was never probed, or if the set is longer than
    /// [`Self::SET_LEN_MAX`].
    pub old_primary_set: Option<GtidSet>,
    /// The part of `old_primary_set` that was ten seconds old, and that the new primary must have unless the spec accepts
    /// data loss. `None` with lossless semi-sync, and in the same cases as `old_primary_set`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_set: Option<GtidSet>,
    /// For a forced failover or a switchover: whether the old primary was found dead and has not responded since.
    pub old_primary_dead: bool,
    /// Server chosen as the new primary.
    pub new_primary: Option<ServerAddr>,
    /// GTID set of the new primary at its promotion.
    pub promoted_set: Option<GtidSet>,
    /// Confirmed commits that the new primary lacks.
    pub lost: Option<Loss>,
    /// Replicas that cannot replicate from the new primary.
    pub lost_replicas: Vec<ServerAddr>,
    /// Replicas that still have to be repointed, including those left over from the previous failover.
    pub pending_replicas: Vec<ServerAddr>,
    /// Replicas under maintenance whose receivers were already stopped when the recovery began. Every executor leaves
    /// them stopped.
    pub resting_replicas: Vec<ServerAddr>,
    /// Known semi-sync replicas of the old primary (N in design.md), persisted before fencing.
    pub ackers: Vec<ServerAddr>,
    /// Semi-sync replicas that the user has declared permanently gone.
    pub gone_ackers: Vec<ServerAddr>,
    /// Number of semi-sync replicas that the old primary reported in addition to the known ones.
    pub unknown_ackers: u32,
    /// Number of ACKs that a commit needed (W); 0 without semi-sync.
    pub wait_count: u32,
    /// Whether the semi-sync settings guaranteed that every confirmed commit was on `wait_count` replicas.
    pub lossless: bool,
    /// Revision of the semi-sync membership that proved this, with `durability.mode: Auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Whether the new primary becomes writable without semi-sync, which is enabled after the recovery.
    #[serde(default)]
    pub starts_alone: bool,
    /// Actions that the recovery executed on servers, oldest first. The length is bounded.
    pub steps: Vec<StepRecord>,
    /// Time at which the `MysqlFailover` record was first persisted, in Unix milliseconds; `None` before that.
    pub began_ms: Option<u64>,
    /// Times of the recovery's milestones.
    pub timings: Timings,
    /// Hook runs that the recovery may trigger, in order.
    pub hooks: Vec<Run>,
    /// Reason why the recovery is waiting, failed or was refused; otherwise empty.
    pub message: String,
    /// Whether a user has acknowledged the recovery, which ends the cooldown before the next automatic failover.
    pub acknowledged: bool,
}

impl Recovery {
    /// Maximum number of steps kept in a `MysqlFailover` record. Further steps are only logged.
    pub const STEPS_MAX: usize = 200;

    /// Maximum length of [`Self::old_primary_set`] as text, in bytes.
    const SET_LEN_MAX: usize = 65_536;

    /// Name of the step that marks a chosen server as replaced by another choice. It is stored even beyond the step
    /// limit, because the next executor must know that this server's own transactions are not errant.
    pub const LEFT: &str = "LeftForAnother";
    /// Name of the step from the handoff to the Job's first action. It changes no server.
    pub const WAIT_FOR_JOB: &'static str = "WaitForJob";

    /// Returns the servers that were chosen for promotion and later abandoned for another server.
    pub fn left(&self) -> impl Iterator<Item = &ServerAddr> {
        self.steps.iter().filter(|step| step.step == Self::LEFT).map(|step| &step.server)
    }

    /// Returns the old primary's semi-sync guarantee as persisted in the `MysqlFailover` record.
    pub fn durability(&self) -> Durability {
        Durability {
            ackers: self.ackers.iter().cloned().collect(),
            gone: self.gone_ackers.iter().cloned().collect(),
            unknown_ackers: self.unknown_ackers,
            wait_count: self.wait_count,
            lossless: self.lossless,
        }
    }

    /// Appends a step, unless the step limit is reached. A `ForgetSource` step is exempt, because housekeeping reads
    /// it. Failures whose messages differ only in their digits count as retries with the same result.
    pub fn note(&mut self, step: StepRecord) {
        self.append_step(step, Outcome::eq_ignoring_digits);
    }

    /// Like [`Self::note`], for a caller that has the step's typed `error`.
    ///
    /// Only a connection failure differs between retries, in how long it took. The digits of any other error, such as a
    /// MySQL error number, are significant. Earlier steps are stored as text, so they cannot be compared by type.
    pub(crate) fn note_attempt(&mut self, step: StepRecord, error: Option<&ActionError>) {
        match error {
            Some(ActionError::Contact { .. }) => self.note(step),
            _ => self.append_step(step, Outcome::eq),
        }
    }

    fn append_step(&mut self, step: StepRecord, same_outcome: fn(&Outcome, &Outcome) -> bool) {
        let same = |other: &&mut StepRecord| other.step == step.step && same_outcome(&other.outcome, &step.outcome);
        let mut of_server = self.steps.iter_mut().rev().filter(|other| other.server == step.server);
        // A step may be retried for hours with the same result. Keep only its first and its latest attempt.
        let newest = of_server.next().filter(same);
        if let Some(newest) = newest.filter(|_| of_server.next().is_some_and(|before| same(&before))) {
            *newest = step;
        } else if self.steps.len() < Self::STEPS_MAX || step.step == Action::ForgetSource.name() {
            self.steps.push(step);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{
            observation::{Failure, FailureKind},
            time::Mono,
        },
        testing::{record::recovery, snapshot::addr},
    };

    /// Returns how many steps a `MysqlFailover` record keeps after three attempts of an action that fail with `errors`.
    fn steps_kept(errors: [ActionError; 3]) -> usize {
        let mut record = recovery(1, "a", &addr("p"));
        record.steps.clear();
        for error in errors {
            let (step, outcome) = (Action::Fence.name().to_owned(), Outcome::Failed(error.to_string()));
            record
                .note_attempt(StepRecord { step, server: addr("p"), started_ms: 0, took_ms: 0, outcome }, Some(&error));
        }
        record.steps.len()
    }

    #[test]
    fn only_retries_with_the_same_error_are_merged() {
        let timeout = |duration: &str| {
            let failure =
                Failure { at: Mono(0), kind: FailureKind::Silent, message: format!("timed out after {duration}") };
            ActionError::Contact { server: addr("p"), failure }
        };
        let refused =
            |code| ActionError::Refused { server: addr("p"), statement: "SET", code, message: format!("error {code}") };
        assert_eq!(steps_kept(["993 ms", "1000 ms", "7 ms"].map(timeout)), 2);
        assert_eq!(steps_kept(["993 ms", "993 ms", "993 s"].map(timeout)), 3);
        assert_eq!(steps_kept([1045, 1045, 1045].map(refused)), 2);
        assert_eq!(steps_kept([1045, 1045, 1046].map(refused)), 3, "the error numbers differ");
        assert!(!Outcome::Failed(String::new()).eq_ignoring_digits(&Outcome::Done));
    }
}
