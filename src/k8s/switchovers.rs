//! What a `MysqlSwitchover` asks for and what it tells: its checks first, then what its record comes to.
//!
//! The record, a `MysqlFailover`, is the journal; whoever leads brings the object in line with it.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Api, Client, ResourceExt, api::PostParams, core::DeserializeGuard};

use super::{
    apply::owned_by,
    conditions,
    deadline::{CallError, call, within},
    records::{
        BUDGET,
        hooks::{Ran, status_of},
        translate::recovery_of,
    },
};
use crate::{
    api::{
        FIELD_MANAGER, LABEL_ON_DELETION, MysqlFailover, MysqlSwitchover, MysqlSwitchoverSpec, MysqlSwitchoverStatus,
        mysql_cluster::hooks::HookEvent,
        mysql_switchover::{CheckStatus, MAX_WRITE_BLOCK, SwitchoverPhase},
    },
    core::{
        id::{ClusterKey, ServerAddr},
        recovery::{Outcome, Recovery, StepRecord, Switchover},
        request::Request,
        step::Action,
        switchover::{Check, Checked, Wish, write_block_ms},
    },
    engine::ports::JournalError,
};

/// How long checks that fail are repeated where nobody says, in milliseconds.
const PATIENCE_MS: u64 = 3000;
/// The same where the primary's pod is being deleted: few wait longer.
const DELETION_PATIENCE: Duration = Duration::from_secs(30);
/// For how long hooks are told of a refusal: one that is added later has nothing to do with it.
const UNTOLD: Duration = Duration::from_secs(600);
/// A dry run expects what so many switchovers took.
const USUAL: usize = 5;
/// Compare-and-swap attempts before giving up.
const SWAPS_MAX: u32 = 5;
/// Longest message, in bytes.
const MESSAGE_LEN_MAX: usize = 1024;

/// Whether a pod with these labels is to hand over before it is deleted.
#[must_use]
pub fn wished_before_deletion(labels: &BTreeMap<String, String>) -> bool {
    labels.get(LABEL_ON_DELETION).is_some_and(|value| value == "SwitchOver")
}

/// What people ask of `cluster` and nobody has begun, oldest first.
#[must_use]
pub fn requests(
    switchovers: &[MysqlSwitchover],
    records: &[MysqlFailover],
    cluster: &str,
    now: Timestamp,
) -> Vec<Request> {
    let open = |asked: &&MysqlSwitchover| {
        let phase = asked.status.as_ref().and_then(|status| status.phase);
        let early = asked.spec.not_before.as_ref().is_some_and(|time| time.0 > now);
        let begun = asked.uid().is_some_and(|uid| record_of(&uid, records).is_some());
        phase.is_none_or(|phase| !phase.finished()) && !early && !begun
    };
    let own = switchovers.iter().filter(|asked| asked.spec.cluster_name == cluster);
    let mut open: Vec<_> = own.filter(open).collect();
    open.sort_by_key(|asked| (asked.creation_timestamp().map(|time| time.0), asked.name_any()));
    open.into_iter().map(|asked| request(asked, now)).collect()
}

/// Those of `cluster` that are over, with their conditions.
#[must_use]
pub fn over<'a>(switchovers: &'a [MysqlSwitchover], cluster: &str) -> Vec<(&'a MysqlSwitchover, &'a [Condition])> {
    let own = switchovers.iter().filter(|asked| asked.spec.cluster_name == cluster);
    let told = own.filter_map(|asked| Some((asked, asked.status.as_ref()?)));
    let over = told.filter(|(_, status)| status.phase.is_some_and(SwitchoverPhase::finished));
    over.map(|(asked, status)| (asked, status.conditions.as_slice())).collect()
}

/// A switchover that was refused.
#[derive(Debug, Clone)]
pub struct Refused {
    /// What was asked for.
    pub request: Request,
    /// The primary that was to hand over, where one was known.
    pub from: Option<ServerAddr>,
    /// The server that was to take over, where one was named or found.
    pub to: Option<ServerAddr>,
    /// Why.
    pub message: String,
}

/// Switchovers of `cluster` that were refused a moment ago, and whose hooks have not told people.
#[must_use]
pub fn untold(switchovers: &[MysqlSwitchover], cluster: &str, now: Timestamp) -> Vec<Refused> {
    let refused = |asked: &MysqlSwitchover| {
        let status = asked.status.as_ref().filter(|status| status.phase == Some(SwitchoverPhase::Refused))?;
        let ended = status.conditions.iter().find(|condition| condition.type_ == "Stalled")?.last_transition_time.0;
        let told = status.hooks.iter().any(|hook| hook.on == HookEvent::PostUnsuccessfulFailover);
        let due = !told && !asked.spec.dry_run && asked.spec.cluster_name == cluster && ended + UNTOLD >= now;
        let read = |text: &Option<String>| text.as_ref().and_then(|text| text.parse().ok());
        due.then(|| Refused {
            request: request(asked, now),
            from: read(&status.from),
            to: read(&status.to).or_else(|| read(&asked.spec.to)),
            message: status.message.clone().unwrap_or_default(),
        })
    };
    switchovers.iter().filter_map(refused).collect()
}

fn request(asked: &MysqlSwitchover, now: Timestamp) -> Request {
    let spec = &asked.spec;
    let to = spec.to.as_deref().map(str::parse).transpose();
    let left_ms = |until: Timestamp| u64::try_from(until.as_millisecond().saturating_sub(now.as_millisecond())).ok();
    let left_ms = spec.deadline.as_ref().map(|deadline| left_ms(deadline.0));
    let late = matches!(left_ms, Some(None)).then(|| ("InTime", "spec.deadline has passed".to_owned()));
    Request {
        record: asked.name_any(),
        uid: asked.uid().unwrap_or_default(),
        // Whoever led before may have told whom it is about.
        server: asked.status.as_ref().and_then(|status| status.from.as_ref()?.parse().ok()),
        skip_hooks: false,
        gone: Vec::new(),
        problem: to.as_ref().err().map(|error| ("TargetValid", format!("spec.to: {error}"))).or(late),
        candidate: to.ok().flatten(),
        reason: spec.reason.clone().unwrap_or_default(),
        requested_by: spec.requested_by.clone().unwrap_or_default(),
        switchover: Some(Wish {
            dry_run: spec.dry_run,
            max_block_ms: spec.max_write_block.as_ms(),
            patience_ms: left_ms.flatten().unwrap_or(PATIENCE_MS),
        }),
    }
}

/// The record of the switchover with this UID.
fn record_of<'a>(uid: &str, records: &'a [MysqlFailover]) -> Option<&'a MysqlFailover> {
    let of = |record: &&MysqlFailover| {
        let switchover = record.status.as_ref().and_then(|status| status.switchover.as_ref());
        switchover.is_some_and(|switchover| switchover.uid == uid)
    };
    records.iter().find(of)
}

/// How a switchover ended, or how far it is, by its record.
fn phase_of(recovery: &Recovery) -> SwitchoverPhase {
    let of_old = |step: &&StepRecord| step.server == recovery.old_primary && (closes(step) || opens(step));
    let last = recovery.steps.iter().rfind(of_old);
    match recovery.phase {
        phase if phase.promoted() => SwitchoverPhase::Succeeded,
        phase if !phase.finished() => SwitchoverPhase::Running,
        // Whoever was closed was opened again, and nobody else was opened before.
        _ if last.is_none_or(opens) => SwitchoverPhase::RolledBack,
        _ => SwitchoverPhase::Failed,
    }
}

/// Whether a server may refuse writes since a step. One that was asked to and declined goes on.
fn closes(step: &StepRecord) -> bool {
    let asked = step.step == Action::BlockWrites.name() && step.outcome == Outcome::Done;
    asked || step.step == Action::Fence.name() || step.step == Action::SetReadOnly.name()
}

/// Whether a server accepts writes since a step. Who takes over looks at it, and gives up at once only if it does.
fn opens(step: &StepRecord) -> bool {
    let open = [Action::Unfence.name(), Action::Look.name()];
    open.contains(&step.step.as_str()) && step.outcome == Outcome::Done
}

/// What a switchover tells by its record, or before its time; `None`: nothing, or it tells it already.
fn followed(asked: &MysqlSwitchover, records: &[MysqlFailover], now: Timestamp) -> Option<MysqlSwitchoverStatus> {
    let before = asked.status.clone().unwrap_or_default();
    let Some(record) = record_of(&asked.uid()?, records) else {
        let early = asked.spec.not_before.as_ref().filter(|time| time.0 > now && before.phase.is_none())?;
        return Some(told(asked, SwitchoverPhase::Pending, &format!("it begins at {}", early.0)));
    };
    let recovery = recovery_of(record).ok()?;
    let phase = phase_of(&recovery);
    let status = MysqlSwitchoverStatus {
        from: Some(recovery.old_primary.to_string()),
        to: recovery.new_primary.as_ref().or(recovery.candidate.as_ref()).map(ToString::to_string),
        record: Some(recovery.record.clone()),
        write_block_ms: write_block_ms(&recovery).and_then(|ms| i64::try_from(ms).ok()),
        ..told(asked, phase, &recovery.message)
    };
    let over = before.phase.is_some_and(SwitchoverPhase::finished);
    // A late record takes nothing back.
    (before != status && (!over || phase.finished())).then_some(status)
}

/// The status with a phase and a message, and everything else as it was.
fn told(asked: &MysqlSwitchover, phase: SwitchoverPhase, message: &str) -> MysqlSwitchoverStatus {
    let before = asked.status.clone().unwrap_or_default();
    let generation = asked.metadata.generation;
    let ended = phase.finished().then_some(phase == SwitchoverPhase::Succeeded);
    let wanted = conditions::once(&phase, ended, message);
    MysqlSwitchoverStatus {
        observed_generation: generation,
        phase: Some(phase),
        message: Some(conditions::cut(message, MESSAGE_LEN_MAX).to_owned()).filter(|message| !message.is_empty()),
        conditions: conditions::render(&before.conditions, &wanted, generation, Timestamp::now()),
        ..before
    }
}

/// How long nobody could write in the last switchovers of the cluster that `asked` is about: the longest, in milliseconds.
fn usual_block_ms(mut all: Vec<MysqlSwitchover>, asked: &str) -> Option<i64> {
    let cluster = all.iter().find(|known| known.name_any() == asked)?.spec.cluster_name.clone();
    all.retain(|asked| asked.spec.cluster_name == cluster);
    all.sort_by_key(|asked| std::cmp::Reverse(asked.creation_timestamp().map(|time| time.0)));
    all.into_iter().filter_map(|asked| asked.status?.write_block_ms).take(USUAL).max()
}

/// The status after the checks. `usual_ms`: of a dry run, how long nobody could write before.
fn checked(asked: &MysqlSwitchover, found: &Checked, usual_ms: Option<i64>) -> MysqlSwitchoverStatus {
    let phase = match (found.servers(), asked.spec.dry_run) {
        (None, _) if found.waits => SwitchoverPhase::Pending,
        (None, _) => SwitchoverPhase::Refused,
        (Some(_), true) => SwitchoverPhase::Succeeded,
        (Some(_), false) => SwitchoverPhase::Prepared,
    };
    let check = |check: &Check| CheckStatus {
        name: check.name.to_owned(),
        passed: check.passed,
        detail: conditions::cut(&check.detail, MESSAGE_LEN_MAX).to_owned(),
    };
    MysqlSwitchoverStatus {
        from: found.from.as_ref().map(ToString::to_string),
        to: found.to.as_ref().map(ToString::to_string),
        checks: found.checks.iter().map(check).collect(),
        expected_write_block_ms: usual_ms,
        ..told(asked, phase, &found.objections())
    }
}

/// Writes the status of switchovers.
#[derive(Debug, Clone)]
pub struct Switchovers {
    api: Api<MysqlSwitchover>,
    /// The same, whether they can be read or not.
    guarded: Api<DeserializeGuard<MysqlSwitchover>>,
}

impl Switchovers {
    /// Those of a namespace.
    #[must_use]
    pub fn new(client: &Client, namespace: &str) -> Self {
        let guarded = Api::namespaced(client.clone(), namespace);
        Self { api: Api::namespaced(client.clone(), namespace), guarded }
    }

    /// All of the namespace, as the API server has them now, but for those that cannot be read.
    ///
    /// # Errors
    /// [`JournalError::Unavailable`].
    pub async fn all(&self) -> Result<Vec<MysqlSwitchover>, JournalError> {
        let found = within(BUDGET, "list the MysqlSwitchovers", Box::pin(super::cache::list(&self.guarded))).await;
        let found = found.map_err(|error| JournalError::Unavailable(error.to_string()))?;
        Ok(found.into_iter().filter_map(|guard| guard.0.ok()).collect())
    }

    /// Asks for a switchover because the pod of `primary`, with that UID, is being deleted; its name, which is the same for
    /// everybody who asks.
    ///
    /// # Errors
    /// [`CallError`]: it is not known whether it was made.
    pub async fn before_deletion(
        &self,
        cluster: &ClusterKey,
        uid: &str,
        (primary, pod): (&ServerAddr, &str),
        to: &ServerAddr,
    ) -> Result<String, CallError> {
        let name = format!("{}-deletion-{}", cluster.name, pod.split('-').next().unwrap_or_default());
        let spec = MysqlSwitchoverSpec {
            cluster_name: cluster.name.clone(),
            to: Some(to.to_string()),
            dry_run: false,
            max_write_block: MAX_WRITE_BLOCK,
            not_before: None,
            deadline: Some(Time(Timestamp::now() + DELETION_PATIENCE)),
            reason: Some(format!("the pod of {primary} is being deleted")),
            requested_by: Some(FIELD_MANAGER.to_owned()),
        };
        let mut object = MysqlSwitchover::new(&name, spec);
        // Nobody applies it again, though its name is given: with this it is removed as if the name was generated.
        object.metadata.generate_name = Some(format!("{}-deletion-", cluster.name));
        object.metadata.owner_references = Some(vec![owned_by(cluster, uid)]);
        match call("make a MysqlSwitchover", self.api.create(&PostParams::default(), &object)).await {
            Err(error) if !error.is_already_exists() => Err(error),
            _ => Ok(name),
        }
    }

    /// Writes what the checks came to. One that is over, gone, or another of the same name stays as it is.
    ///
    /// # Errors
    /// [`JournalError::Lost`]: it is over or gone. [`JournalError::Unavailable`]: it is not known whether it was written.
    pub async fn checked(&self, asked: &Request, found: &Checked) -> Result<(), JournalError> {
        let dry_run = asked.switchover.is_some_and(|wish| wish.dry_run);
        let usual_ms = if dry_run { usual_block_ms(self.all().await?, &asked.record) } else { None };
        let over = |object: &MysqlSwitchover| {
            object.status.as_ref().and_then(|status| status.phase).is_some_and(SwitchoverPhase::finished)
        };
        let status = |object: &MysqlSwitchover| (!over(object)).then(|| checked(object, found, usual_ms));
        self.change(&asked.record, &asked.uid, status).await
    }

    /// Adds how hooks ended that ran for a switchover without a record.
    ///
    /// # Errors
    /// [`JournalError::Lost`]: it is gone. [`JournalError::Unavailable`]: it is not known whether it was written.
    pub async fn ran(&self, asked: &Switchover, runs: &[Ran]) -> Result<(), JournalError> {
        self.change(&asked.name, &asked.uid, |object| {
            let mut status = object.status.clone().unwrap_or_default();
            for run in runs.iter().map(status_of) {
                match status.hooks.iter_mut().find(|known| (&known.name, known.on) == (&run.name, run.on)) {
                    Some(known) => *known = run,
                    None => status.hooks.push(run),
                }
            }
            Some(status)
        })
        .await
    }

    /// Writes what `status` makes of the object with this name and UID; `None`: it is too late.
    async fn change(
        &self,
        name: &str,
        uid: &str,
        status: impl Fn(&MysqlSwitchover) -> Option<MysqlSwitchoverStatus>,
    ) -> Result<(), JournalError> {
        let unavailable = |error: &CallError| JournalError::Unavailable(error.to_string());
        for _ in 0..SWAPS_MAX {
            let read = call("read the MysqlSwitchover", self.api.get_opt(name)).await;
            let object = read.map_err(|error| unavailable(&error))?;
            let object = object.filter(|object| object.uid().as_deref() == Some(uid));
            let Some((object, status)) = object.and_then(|object| status(&object).map(|status| (object, status)))
            else {
                return Err(JournalError::Lost(format!("{name} is over or gone")));
            };
            match self.write(&object, status).await {
                Err(error) if error.is_conflict() => {}
                written => return written.map_err(|error| unavailable(&error)),
            }
        }
        Err(JournalError::Unavailable(format!("{name} changes all the time")))
    }

    /// Brings the objects in line with their records.
    ///
    /// # Errors
    /// [`CallError`]; a conflict is none: the next version comes by the watch.
    pub async fn follow(&self, all: &[MysqlSwitchover], records: &[MysqlFailover]) -> Result<(), CallError> {
        for asked in all {
            let Some(status) = followed(asked, records, Timestamp::now()) else { continue };
            match self.write(asked, status).await {
                Err(error) if !error.is_conflict() && !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn write(&self, asked: &MysqlSwitchover, status: MysqlSwitchoverStatus) -> Result<(), CallError> {
        if asked.status.as_ref() == Some(&status) {
            return Ok(());
        }
        let object = MysqlSwitchover { status: Some(status), ..asked.clone() };
        let params = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        let name = asked.name_any();
        let put = self.api.replace_status(&name, &params, &object);
        call("write the MysqlSwitchover", put).await.map(drop)
    }
}
