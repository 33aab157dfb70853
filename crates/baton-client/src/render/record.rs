//! Describes a failover, switchover or relocation of replicas from its MysqlFailover record.

use baton_api::v1alpha1::{
    ANNOTATION_ACKNOWLEDGED_COMMENT, MysqlFailover, MysqlFailoverStatus, MysqlSwitchover,
    mysql_failover::{
        LostRole,
        status::{CandidateStatus, CandidateVerdict, FailoverPhase, HookStatus, LossKind, StepOutcome, StepStatus},
    },
    mysql_switchover::SwitchoverPhase,
};
use baton_core::failover::{
    recovery::{CandidateRecord, Recovery, RecoveryKind, Verdict},
    switchover::write_block_ms,
};
use jiff::Timestamp;
use kube::ResourceExt;

use super::{steps, switchover::Rollback, times};
use crate::records::{history::kind, translate::recovery_of};

/// Maximum length of a `MysqlFailover`'s `spec.cause.reason`, in characters.
const REASON_LEN_MAX: usize = 256;
/// Maximum length of the requester's name within a `MysqlFailover`'s `spec.cause.reason`, in characters.
const REQUESTER_LEN_MAX: usize = 128;

const NOT_STARTED: &str = "waiting for the operator to start";
const NO_REASON: &str = "no reason was recorded";

/// Builds `spec.cause.reason` for a forced failover, for example `new disk (ada)`. The requester is appended because
/// the spec has no field for it.
///
/// The text is truncated so that the API server does not reject it as too long. An empty reason stays empty, so that
/// the API server still rejects the request.
pub fn reason(why: &str, user: &str) -> String {
    if why.is_empty() {
        return String::new();
    }
    let user = format!(" ({user:.REQUESTER_LEN_MAX$})");
    let room = REASON_LEN_MAX.saturating_sub(user.chars().count());
    format!("{why:.room$}{user}")
}

/// Returns the MysqlFailover record's phase, or `None` if no operator has picked it up yet.
pub fn phase(record: &MysqlFailover) -> Option<FailoverPhase> {
    record.status.as_ref()?.phase
}

/// Checks whether the MysqlFailover record belongs to a switchover.
pub fn is_switchover(record: &MysqlFailover) -> bool {
    kind(record) == RecoveryKind::Switchover
}

/// Returns the time for which clients could not write, in milliseconds. For a failover, it is measured from the first
/// sign of the failure. The first start of a cluster has none.
pub fn block_ms(record: &MysqlFailover) -> Option<i64> {
    if record.is_first_start() {
        return None;
    }
    if let Some(rollback) = Rollback::of(record) {
        return Some(rollback.block_ms);
    }
    if is_switchover(record) {
        let block_ms = recovery_of(record).ok().as_ref().and_then(write_block_ms)?;
        return i64::try_from(block_ms).ok();
    }
    record.status.as_ref()?.timings.as_ref()?.writable
}

/// Summarizes the data loss, for example `none` or `3 or more`. Empty if it has not been assessed yet.
pub fn lost(record: &MysqlFailover) -> String {
    let Some(lost) = record.status.as_ref().and_then(|status| status.lost.as_ref()) else { return String::new() };
    match (lost.known, lost.count) {
        (LossKind::None, _) => "none".to_owned(),
        (LossKind::AtLeast, Some(count)) => format!("{count} or more"),
        (LossKind::AtLeast, None) => "some".to_owned(),
        (LossKind::Unknown, _) => "unknown".to_owned(),
    }
}

/// Returns the user who acknowledged the recovery and their comment, or an empty string if its MysqlFailover record has
/// no `acknowledged-by` annotation.
pub fn acknowledged_by(record: &MysqlFailover) -> String {
    let comment = record.annotations().get(ANNOTATION_ACKNOWLEDGED_COMMENT);
    let comment = comment.map(|comment| format!(": {comment}")).unwrap_or_default();
    record.acknowledger().map(|user| format!("{user}{comment}")).unwrap_or_default()
}

/// Describes the cause of a recovery, for example `DeadPrimary on db-1:3306`.
pub fn cause(record: &MysqlFailover) -> String {
    let cause = &record.spec.cause;
    let reason = cause.reason.as_deref().filter(|reason| !reason.is_empty());
    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    let old = record.status.as_ref().and_then(|status| status.old_primary.as_ref());
    let preposition = if kind(record).is_requested() || record.is_first_start() { "of" } else { "on" };
    let of = cause.server.as_ref().or(old).map(|server| format!(" {preposition} {server}")).unwrap_or_default();
    let what = match kind(record) {
        RecoveryKind::Forced => "Forced failover",
        _ if record.is_first_start() => "First start",
        _ => &cause.analysis,
    };
    format!("{what}{of}{reason}")
}

/// Describes a recovery's progress or result in one sentence.
pub fn result(record: &MysqlFailover) -> String {
    let Some((status, phase)) = record.status.as_ref().zip(phase(record)) else {
        return NOT_STARTED.to_owned();
    };
    let message = status.message.as_deref().unwrap_or(NO_REASON);
    match phase {
        FailoverPhase::Refused => format!("refused, the primary is unchanged: {message}"),
        FailoverPhase::Failed if let Some(rollback) = Rollback::of(record) => {
            format!("rolled back; {}: {message}", rollback.effect(status.old_primary.as_deref().unwrap_or_default()))
        }
        FailoverPhase::Failed => format!("failed: {message}"),
        FailoverPhase::Pending | FailoverPhase::Fencing | FailoverPhase::Choosing | FailoverPhase::Promoting => {
            let waits = status.message.as_ref().map(|message| format!(": {message}")).unwrap_or_default();
            format!("in progress, {}{waits}", phase_description(phase))
        }
        FailoverPhase::Writable | FailoverPhase::Completing => {
            format!("{}; {}", promoted(record, status), phase_description(phase))
        }
        FailoverPhase::Succeeded => promoted(record, status),
    }
}

/// Describes a completed promotion: the new primary, the time without writes and the data loss. For a relocation, names
/// the replicas' new source.
fn promoted(record: &MysqlFailover, status: &MysqlFailoverStatus) -> String {
    let (old, new) = (status.old_primary.as_deref(), status.new_primary.as_deref());
    let (old, new) = (old.unwrap_or("the old primary"), new.unwrap_or("an unknown server"));
    if record.spec.role == LostRole::IntermediatePrimary {
        return format!("replicas of {old} were repointed to {new}");
    }
    let block = block_ms(record).map(times::took);
    if is_switchover(record) {
        let block = block.map(|block| format!("; writes were blocked for {block}")).unwrap_or_default();
        return format!("switched over from {old} to {new}{block}");
    }
    let after = block.map(|block| format!(" after {block}")).unwrap_or_default();
    let lost = status.lost.as_ref().map(|lost| match (lost.known, lost.count) {
        (LossKind::None, _) => "; no confirmed write was lost".to_owned(),
        (LossKind::AtLeast, Some(1)) => "; at least 1 transaction was lost".to_owned(),
        (LossKind::AtLeast, Some(count)) => format!("; at least {count} transactions were lost"),
        (LossKind::AtLeast, None) => "; transactions were lost".to_owned(),
        (LossKind::Unknown, _) => "; confirmed writes may have been lost".to_owned(),
    });
    format!("{new} became the writable primary{after}{}", lost.unwrap_or_default())
}

/// Returns a short description of a recovery phase.
pub(crate) fn phase_description(phase: FailoverPhase) -> &'static str {
    match phase {
        FailoverPhase::Pending => "starting",
        FailoverPhase::Fencing => "fencing the old primary",
        FailoverPhase::Choosing => "choosing a new primary",
        FailoverPhase::Promoting => "promoting the new primary",
        FailoverPhase::Writable => "routing clients to the new primary",
        FailoverPhase::Completing => "reconfiguring the remaining servers",
        FailoverPhase::Succeeded => "complete",
        FailoverPhase::Failed => "failed",
        FailoverPhase::Refused => "refused",
    }
}

/// Summarizes a MysqlFailover record in one line: name, age, cause and result. The kind precedes the name, because a
/// record of an earlier release is named like a pod.
pub fn brief(record: &MysqlFailover, now: Timestamp) -> String {
    let ago = record.began().map(|began| format!(", {} ago", times::age(began, now))).unwrap_or_default();
    format!("MysqlFailover {}{ago}: {}; {}", record.name_any(), cause(record), result(record))
}

/// Describes a recovery step, for example `db-2:3306: stop the receiver thread, done in 8 ms`.
pub fn step(step: &StepStatus) -> String {
    let took = times::took(step.took_ms);
    let ended = match step.outcome {
        StepOutcome::Done if step.step == Recovery::WAIT_FOR_JOB => return format!("waited {took} for the Job"),
        StepOutcome::Done => format!("done in {took}"),
        StepOutcome::Failed => {
            format!("failed after {took}: {}", step.reason.as_deref().unwrap_or(NO_REASON))
        }
    };
    format!("{}: {}, {ended}", step.server, steps::description(&step.step))
}

/// Describes the verdict on a promotion candidate, for example `db-2:3306 was chosen: rule Prefer`.
pub fn candidate_result(candidate: &CandidateStatus) -> String {
    let verdict = match candidate.verdict {
        CandidateVerdict::Chosen => "was chosen",
        CandidateVerdict::Eligible => "was eligible",
        CandidateVerdict::Excluded => "was not eligible",
    };
    format!("{} {verdict}: {}", candidate.server, candidate.reason)
}

/// Describes the predicted verdict on a promotion candidate, for example `would be chosen`.
fn candidate_prediction(candidate: &CandidateRecord) -> &'static str {
    match candidate.verdict {
        Verdict::Chosen => "would be chosen",
        Verdict::Eligible => "is eligible",
        Verdict::Excluded => "is not eligible",
    }
}

/// Describes a predicted verdict like [`candidate_prediction`]. If the failover is `blocked`, no candidate would be chosen now.
pub fn predicted(candidate: &CandidateRecord, blocked: bool) -> &'static str {
    match candidate.verdict {
        Verdict::Chosen if blocked => "would be chosen once the block is lifted",
        _ => candidate_prediction(candidate),
    }
}

/// Describes a hook run: name, event, outcome, Job and message.
pub fn hook(hook: &HookStatus) -> String {
    let message = hook.message.as_ref().map(|message| format!(": {message}")).unwrap_or_default();
    let job = hook.job.as_ref().map(|job| format!(", Job {job}")).unwrap_or_default();
    format!("{} on {:?}: {:?}{job}{message}", hook.name, hook.on, hook.outcome)
}

/// Checks whether a recovery step failed.
pub fn failed(step: &StepStatus) -> bool {
    step.outcome == StepOutcome::Failed
}

/// Describes the progress or result of a switchover or its dry run in one sentence.
pub fn switchover_result(switchover: &MysqlSwitchover) -> String {
    let Some((status, phase)) = switchover.status.as_ref().and_then(|status| Some((status, status.phase?))) else {
        return NOT_STARTED.to_owned();
    };
    let message = status.message.as_deref().unwrap_or(NO_REASON);
    let (from, to) = (status.from.as_deref().unwrap_or("the primary"), status.to.as_deref().unwrap_or("a replica"));
    match phase {
        SwitchoverPhase::Succeeded if switchover.spec.dry_run => {
            let usual = status.expected_write_block_ms.map(times::took);
            let usual = usual.map(|usual| format!("; recent switchovers blocked writes for at most {usual}"));
            format!("dry run passed: Baton can switch over from {from} to {to} now{}", usual.unwrap_or_default())
        }
        SwitchoverPhase::Succeeded => {
            let block = status.write_block_ms.map(times::took);
            let block = block.map(|block| format!("; writes were blocked for {block}")).unwrap_or_default();
            let message = status.message.as_ref().map(|message| format!(" ({message})")).unwrap_or_default();
            format!("{to} is the new primary{block}{message}")
        }
        SwitchoverPhase::Refused => format!("refused, no server was changed: {message}"),
        SwitchoverPhase::RolledBack => format!("rolled back, {from} is writable again: {message}"),
        SwitchoverPhase::Failed => format!("failed: {message}"),
        SwitchoverPhase::Pending => format!("waiting: {message}"),
        SwitchoverPhase::Prepared | SwitchoverPhase::Running => "in progress".to_owned(),
    }
}

/// Describes what Baton's proxy did with the connections, for example "63 moved, 1 closed (OpenTransaction: 1)".
pub fn connections(status: &baton_api::v1alpha1::MysqlFailoverStatus) -> Option<String> {
    let counts = status.connections.as_ref()?;
    let reasons = Vec::from_iter(counts.closed.iter().map(|(reason, count)| format!("{reason}: {count}"))).join(", ");
    let text = format!(
        "{} moved, {} closed",
        counts.moved,
        counts.closed.values().fold(0, |sum: u64, it| sum.saturating_add(*it))
    );
    Some(if reasons.is_empty() { text } else { format!("{text} ({reasons})") })
}
