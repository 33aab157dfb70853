//! Converts between the core's [`Recovery`] and the stored [`MysqlFailoverStatus`]. A recovery survives the round trip
//! without loss.

use std::{collections::BTreeMap, num::TryFromIntError};

use baton_api::v1alpha1::{
    MysqlFailover, MysqlFailoverStatus,
    mysql_cluster::hooks::HookEvent,
    mysql_failover::{
        FailoverCause, LostRole,
        status::{
            AcknowledgementStatus, CandidateStatus, CandidateVerdict, EvidenceStatus, FailoverPhase, HookOutcome,
            HookStatus, IdentityStatus, JobStatus, LossKind, LostStatus, StepOutcome, StepStatus, SwitchoverStatus,
            TimingsStatus,
        },
    },
};
use baton_core::{
    failover::{
        guided::Consent,
        recovery::{
            CandidateRecord, Cause, Evidence, FailedRole, JobRecord, Loss, Outcome, Phase, Recovery, RecoveryKind,
            StepRecord, Switchover, Timings, Verdict,
        },
    },
    model::{
        gtid::{GtidError, GtidSet},
        hook::{Event, Run},
        id::{AddrError, Epoch, ServerAddr},
    },
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::ResourceExt;

/// Reasons why a stored `MysqlFailover` cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A field that every started recovery has is missing.
    #[error("the MysqlFailover lacks the field {0}")]
    Missing(&'static str),
    /// A server address is invalid.
    #[error("the MysqlFailover contains an invalid server address")]
    Address(#[from] AddrError),
    /// A GTID set is invalid.
    #[error("the MysqlFailover contains an invalid GTID set")]
    Gtid(#[from] GtidError),
    /// A number is out of range.
    #[error("the MysqlFailover contains a number that is out of range")]
    Number(#[from] TryFromIntError),
}

/// Converts a number to the API's `i64`, saturating at the maximum.
fn stored(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn texts(servers: &[ServerAddr]) -> Vec<String> {
    servers.iter().map(ToString::to_string).collect()
}

fn addrs(texts: &[String]) -> Result<Vec<ServerAddr>, RecordError> {
    texts.iter().map(|text| Ok(text.parse()?)).collect()
}

fn set(text: &str) -> Result<GtidSet, RecordError> {
    Ok(GtidSet::try_from(text.to_owned())?)
}

/// Converts the cause of a recovery to `spec.cause` of a `MysqlFailover`.
pub fn cause_of(cause: &Cause) -> FailoverCause {
    FailoverCause {
        analysis: cause.analysis.clone(),
        server: Some(cause.server.to_string()),
        reason: Some(cause.reason.clone()).filter(|reason| !reason.is_empty()),
    }
}

/// Converts the failed server's role to `spec.role` of a `MysqlFailover`.
pub fn role_of(part: FailedRole) -> LostRole {
    match part {
        FailedRole::Primary => LostRole::Primary,
        FailedRole::IntermediatePrimary => LostRole::IntermediatePrimary,
    }
}

/// Converts `spec.role` of a `MysqlFailover` to the failed server's role in the core.
pub fn read_role(role: LostRole) -> FailedRole {
    match role {
        LostRole::Primary => FailedRole::Primary,
        LostRole::IntermediatePrimary => FailedRole::IntermediatePrimary,
    }
}

/// Converts a recovery to the status of its `MysqlFailover`. The caller fills in the conditions, the executor lease,
/// the pod names, the observed generation and a missing start time.
pub fn status_of(recovery: &Recovery) -> MysqlFailoverStatus {
    MysqlFailoverStatus {
        observed_generation: None,
        phase: Some(phase_of(recovery.phase)),
        epoch: Some(stored(recovery.epoch.0)),
        executor: Some(recovery.executor.clone()).filter(|executor| !executor.is_empty()),
        job: recovery.job.as_ref().map(job_of),
        switchover: recovery.switchover.as_ref().zip(recovery.candidate.as_ref()).map(switchover_of),
        claim: None,
        started_at: recovery
            .began_ms
            .and_then(|ms| Timestamp::from_millisecond(ms.try_into().ok()?).ok())
            .map(MicroTime),
        evidence: recovery.evidence.iter().map(evidence_of).collect(),
        candidates: recovery.candidates.iter().map(candidate_of).collect(),
        old_primary: Some(recovery.old_primary.to_string()),
        old_primary_uuid: recovery.old_primary_uuid.clone(),
        identities: recovery.server_uuids.iter().map(identity_of).collect(),
        pods: BTreeMap::new(),
        connections: None,
        required_set: recovery.required_set.as_ref().map(ToString::to_string),
        old_primary_set: recovery.old_primary_set.as_ref().map(ToString::to_string),
        old_primary_dead: recovery.old_primary_dead,
        new_primary: recovery.new_primary.as_ref().map(ToString::to_string),
        promoted_set: recovery.promoted_set.as_ref().map(ToString::to_string),
        lost: recovery.lost.as_ref().map(lost_of),
        accepted_loss: recovery.consent.as_ref().map(|consent| consent.loss.to_string()),
        lost_replicas: texts(&recovery.lost_replicas),
        pending_replicas: texts(&recovery.pending_replicas),
        resting_replicas: texts(&recovery.resting_replicas),
        acknowledgement: Some(AcknowledgementStatus {
            ackers: texts(&recovery.ackers),
            gone_ackers: texts(&recovery.gone_ackers),
            unknown_ackers: recovery.unknown_ackers,
            wait_count: recovery.wait_count,
            lossless: recovery.lossless,
            revision: recovery.revision,
            starts_alone: recovery.starts_alone,
        }),
        steps: recovery.steps.iter().map(step_of).collect(),
        timings: Some(timings_of(&recovery.timings)),
        hooks: recovery.hooks.iter().map(hook_of).collect(),
        message: Some(recovery.message.clone()).filter(|message| !message.is_empty()),
        acknowledged: recovery.acknowledged,
        conditions: Vec::new(),
    }
}

/// Converts a phase from its core form to its API form.
pub fn phase_of(phase: Phase) -> FailoverPhase {
    match phase {
        Phase::Pending => FailoverPhase::Pending,
        Phase::Fencing => FailoverPhase::Fencing,
        Phase::Choosing => FailoverPhase::Choosing,
        Phase::Promoting => FailoverPhase::Promoting,
        Phase::Writable => FailoverPhase::Writable,
        Phase::Completing => FailoverPhase::Completing,
        Phase::Succeeded => FailoverPhase::Succeeded,
        Phase::Failed => FailoverPhase::Failed,
        Phase::Refused => FailoverPhase::Refused,
    }
}

/// Converts a phase from its API form to its core form.
pub fn read_phase(phase: FailoverPhase) -> Phase {
    match phase {
        FailoverPhase::Pending => Phase::Pending,
        FailoverPhase::Fencing => Phase::Fencing,
        FailoverPhase::Choosing => Phase::Choosing,
        FailoverPhase::Promoting => Phase::Promoting,
        FailoverPhase::Writable => Phase::Writable,
        FailoverPhase::Completing => Phase::Completing,
        FailoverPhase::Succeeded => Phase::Succeeded,
        FailoverPhase::Failed => Phase::Failed,
        FailoverPhase::Refused => Phase::Refused,
    }
}

fn job_of(job: &JobRecord) -> JobStatus {
    let message = Some(job.problem.clone()).filter(|problem| !problem.is_empty());
    JobStatus { name: job.name.clone(), message }
}

fn switchover_of((switchover, to): (&Switchover, &ServerAddr)) -> SwitchoverStatus {
    let Switchover { name, uid, max_block_ms, requested_by } = switchover.clone();
    let requested_by = Some(requested_by).filter(|user| !user.is_empty());
    SwitchoverStatus { name, uid, to: to.to_string(), max_write_block_ms: stored(max_block_ms), requested_by }
}

fn identity_of((server, uuid): (&ServerAddr, &String)) -> IdentityStatus {
    IdentityStatus { server: server.to_string(), uuid: uuid.clone() }
}

fn evidence_of(evidence: &Evidence) -> EvidenceStatus {
    EvidenceStatus { server: evidence.server.to_string(), saw: evidence.saw.clone(), at_ms: evidence.at_ms }
}

fn candidate_of(candidate: &CandidateRecord) -> CandidateStatus {
    let verdict = match candidate.verdict {
        Verdict::Chosen => CandidateVerdict::Chosen,
        Verdict::Eligible => CandidateVerdict::Eligible,
        Verdict::Excluded => CandidateVerdict::Excluded,
    };
    CandidateStatus { server: candidate.server.to_string(), verdict, reason: candidate.reason.clone() }
}

fn lost_of(loss: &Loss) -> LostStatus {
    match loss {
        Loss::None => LostStatus { known: LossKind::None, set: None, count: Some(0) },
        Loss::AtLeast(set) => {
            LostStatus { known: LossKind::AtLeast, set: Some(set.to_string()), count: Some(stored(set.count())) }
        }
        Loss::Unknown => LostStatus { known: LossKind::Unknown, set: None, count: None },
    }
}

/// Converts a step of a recovery to its entry in the status.
pub fn step_of(step: &StepRecord) -> StepStatus {
    let (outcome, reason) = match &step.outcome {
        Outcome::Done => (StepOutcome::Done, None),
        Outcome::Failed(reason) => (StepOutcome::Failed, Some(reason.clone())),
    };
    StepStatus {
        step: step.step.clone(),
        server: step.server.to_string(),
        started_ms: stored(step.started_ms),
        took_ms: stored(step.took_ms),
        outcome,
        reason,
    }
}

fn timings_of(timings: &Timings) -> TimingsStatus {
    TimingsStatus {
        detected: timings.detected.map(stored),
        recorded: timings.recorded.map(stored),
        fenced: timings.fenced.map(stored),
        chosen: timings.chosen.map(stored),
        writable: timings.writable.map(stored),
        routed: timings.routed.map(stored),
        completed: timings.completed.map(stored),
    }
}

fn hook_of(run: &Run) -> HookStatus {
    let (name, on) = (run.hook.clone(), event_of(run.on));
    HookStatus { name, on, job: None, outcome: HookOutcome::Pending, message: None }
}

/// Parses the `MysqlFailover` of a started recovery.
///
/// # Errors
/// [`RecordError`] if the recovery never started, or if another writer has made its status invalid.
pub fn recovery_of(record: &MysqlFailover) -> Result<Recovery, RecordError> {
    let status = record.status.as_ref().ok_or(RecordError::Missing("status"))?;
    let old_primary: ServerAddr = status.old_primary.as_ref().ok_or(RecordError::Missing("oldPrimary"))?.parse()?;
    let ackers = status.acknowledgement.clone().unwrap_or_default();
    let candidate = status.switchover.as_ref().map(|switchover| &switchover.to).or(record.spec.candidate.as_ref());
    Ok(Recovery {
        record: record.name_any(),
        part: read_role(record.spec.role),
        phase: read_phase(status.phase.ok_or(RecordError::Missing("phase"))?),
        epoch: Epoch(u64::try_from(status.epoch.ok_or(RecordError::Missing("epoch"))?)?),
        executor: status.executor.clone().unwrap_or_default(),
        job: status.job.as_ref().map(read_job),
        cause: read_cause(&record.spec.cause, &old_primary)?,
        candidate: candidate.map(|text| text.parse()).transpose()?,
        switchover: status.switchover.as_ref().map(read_switchover).transpose()?,
        consent: status.accepted_loss.as_deref().map(|loss| read_consent(loss, record)).transpose()?,
        evidence: status.evidence.iter().map(read_evidence).collect::<Result<_, _>>()?,
        candidates: status.candidates.iter().map(read_candidate).collect::<Result<_, _>>()?,
        old_primary,
        old_primary_uuid: status.old_primary_uuid.clone(),
        server_uuids: status.identities.iter().map(read_identity).collect::<Result<_, _>>()?,
        required_set: status.required_set.as_deref().map(set).transpose()?,
        old_primary_set: status.old_primary_set.as_deref().map(set).transpose()?,
        old_primary_dead: status.old_primary_dead,
        new_primary: status.new_primary.as_ref().map(|text| text.parse()).transpose()?,
        promoted_set: status.promoted_set.as_deref().map(set).transpose()?,
        lost: status.lost.as_ref().map(read_lost).transpose()?,
        lost_replicas: addrs(&status.lost_replicas)?,
        pending_replicas: addrs(&status.pending_replicas)?,
        resting_replicas: addrs(&status.resting_replicas)?,
        ackers: addrs(&ackers.ackers)?,
        gone_ackers: addrs(&ackers.gone_ackers)?,
        unknown_ackers: ackers.unknown_ackers,
        wait_count: ackers.wait_count,
        lossless: ackers.lossless,
        revision: ackers.revision,
        starts_alone: ackers.starts_alone,
        steps: status.steps.iter().map(read_step).collect::<Result<_, _>>()?,
        began_ms: status.started_at.as_ref().and_then(|at| u64::try_from(at.0.as_millisecond()).ok()),
        timings: read_timings(&status.timings.clone().unwrap_or_default())?,
        hooks: status.hooks.iter().map(read_hook).collect(),
        message: status.message.clone().unwrap_or_default(),
        acknowledged: status.acknowledged,
    })
}

fn read_cause(cause: &FailoverCause, old_primary: &ServerAddr) -> Result<Cause, RecordError> {
    let server = match &cause.server {
        Some(server) => server.parse()?,
        None if RecoveryKind::of(&cause.analysis) == RecoveryKind::Forced => old_primary.clone(),
        None => return Err(RecordError::Missing("cause.server")),
    };
    Ok(Cause { analysis: cause.analysis.clone(), server, reason: cause.reason.clone().unwrap_or_default() })
}

fn read_switchover(switchover: &SwitchoverStatus) -> Result<Switchover, RecordError> {
    let SwitchoverStatus { name, uid, max_write_block_ms, requested_by, .. } = switchover.clone();
    let requested_by = requested_by.unwrap_or_default();
    Ok(Switchover { name, uid, max_block_ms: u64::try_from(max_write_block_ms)?, requested_by })
}

fn read_consent(loss: &str, record: &MysqlFailover) -> Result<Consent, RecordError> {
    Ok(Consent { loss: set(loss)?, gone: addrs(&record.spec.gone_servers)? })
}

fn read_job(job: &JobStatus) -> JobRecord {
    JobRecord { name: job.name.clone(), problem: job.message.clone().unwrap_or_default() }
}

fn read_hook(hook: &HookStatus) -> Run {
    Run { hook: hook.name.clone(), on: read_event(hook.on) }
}

fn read_identity(identity: &IdentityStatus) -> Result<(ServerAddr, String), RecordError> {
    Ok((identity.server.parse()?, identity.uuid.clone()))
}

fn read_evidence(evidence: &EvidenceStatus) -> Result<Evidence, RecordError> {
    Ok(Evidence { server: evidence.server.parse()?, saw: evidence.saw.clone(), at_ms: evidence.at_ms })
}

fn read_candidate(candidate: &CandidateStatus) -> Result<CandidateRecord, RecordError> {
    let verdict = match candidate.verdict {
        CandidateVerdict::Chosen => Verdict::Chosen,
        CandidateVerdict::Eligible => Verdict::Eligible,
        CandidateVerdict::Excluded => Verdict::Excluded,
    };
    Ok(CandidateRecord { server: candidate.server.parse()?, verdict, reason: candidate.reason.clone() })
}

fn read_lost(lost: &LostStatus) -> Result<Loss, RecordError> {
    Ok(match lost.known {
        LossKind::None => Loss::None,
        LossKind::Unknown => Loss::Unknown,
        LossKind::AtLeast => Loss::AtLeast(set(lost.set.as_deref().ok_or(RecordError::Missing("lost.set"))?)?),
    })
}

fn read_step(step: &StepStatus) -> Result<StepRecord, RecordError> {
    let outcome = match step.outcome {
        StepOutcome::Done => Outcome::Done,
        StepOutcome::Failed => Outcome::Failed(step.reason.clone().unwrap_or_default()),
    };
    Ok(StepRecord {
        step: step.step.clone(),
        server: step.server.parse()?,
        started_ms: u64::try_from(step.started_ms)?,
        took_ms: u64::try_from(step.took_ms)?,
        outcome,
    })
}

fn read_timings(timings: &TimingsStatus) -> Result<Timings, RecordError> {
    let read = |time: Option<i64>| time.map(u64::try_from).transpose();
    Ok(Timings {
        detected: read(timings.detected)?,
        recorded: read(timings.recorded)?,
        fenced: read(timings.fenced)?,
        chosen: read(timings.chosen)?,
        writable: read(timings.writable)?,
        routed: read(timings.routed)?,
        completed: read(timings.completed)?,
    })
}

/// Each hook event in its API form and its core form.
const EVENTS: [(HookEvent, Event); 8] = [
    (HookEvent::OnFailureDetection, Event::OnFailureDetection),
    (HookEvent::PreSwitchover, Event::PreSwitchover),
    (HookEvent::PreFailover, Event::PreFailover),
    (HookEvent::PostPrimaryFailover, Event::PostPrimaryFailover),
    (HookEvent::PostIntermediateFailover, Event::PostIntermediateFailover),
    (HookEvent::PostFailover, Event::PostFailover),
    (HookEvent::PostUnsuccessfulFailover, Event::PostUnsuccessfulFailover),
    (HookEvent::PostSwitchover, Event::PostSwitchover),
];

/// Converts a hook event from its API form to its core form.
pub fn read_event(on: HookEvent) -> Event {
    EVENTS.iter().find(|(word, _)| *word == on).map_or(Event::OnFailureDetection, |(_, event)| *event)
}

/// Converts a hook event from its core form to its API form.
pub fn event_of(on: Event) -> HookEvent {
    EVENTS.iter().find(|(_, event)| *event == on).map_or(HookEvent::OnFailureDetection, |(word, _)| *word)
}

/// Returns the name of a recovery phase as it appears in MysqlFailover records.
pub fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Pending => "Pending",
        Phase::Fencing => "Fencing",
        Phase::Choosing => "Choosing",
        Phase::Promoting => "Promoting",
        Phase::Writable => "Writable",
        Phase::Completing => "Completing",
        Phase::Succeeded => "Succeeded",
        Phase::Failed => "Failed",
        Phase::Refused => "Refused",
    }
}
