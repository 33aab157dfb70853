//! Converts `MysqlSwitchover` objects to requests for the engine, and writes their status.
//!
//! The status first shows the results of the checks. Once the switchover has started, its `MysqlFailover` record is the
//! source of truth, and the leader copies the progress from there.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use baton_client::{
    records::{seen::seen, translate::recovery_of},
    render::switchover::phase_of,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Api, Client, ResourceExt, api::PostParams, core::DeserializeGuard};

use super::records::{
    BUDGET,
    hooks::{HookRunState, status_of},
    update_error,
};
use crate::{
    core::{
        failover::{
            recovery::Switchover,
            request::Request,
            switchover::{Check, Checked, SwitchoverOptions, write_block_ms},
        },
        model::id::{ClusterKey, ServerAddr},
    },
    engine::ports::JournalError,
    k8s::{
        apply::owned_by,
        conditions,
        deadline::{CALL, CallError, call, within},
        restored,
        status::{update, write_once},
    },
    v1alpha1::{
        ANNOTATION_TEST_HOOKS, Expected, FIELD_MANAGER, LABEL_ON_DELETION, MysqlFailover, MysqlSwitchover,
        MysqlSwitchoverSpec, MysqlSwitchoverStatus,
        mysql_cluster::hooks::HookEvent,
        mysql_switchover::{CheckStatus, MAX_WRITE_BLOCK, SwitchoverPhase},
    },
};

/// Time for which a switchover's failing checks are retried if `spec.deadline` is not set, in milliseconds.
const CHECK_RETRY_MS: u64 = 3000;
/// Deadline of a switchover that is triggered by the deletion of the primary's pod. Few pods wait longer before they
/// terminate.
const DELETION_DEADLINE: Duration = Duration::from_secs(30);
/// Number of switchovers that the operator requests for one purpose without a long pause, if they are rolled back.
pub(crate) const ATTEMPTS_MAX: usize = 3;
/// Time after a switchover is refused during which its hooks are still run. The limit keeps a hook that is added later
/// from running for old refusals.
const REFUSAL_HOOK_WINDOW: Duration = Duration::from_secs(600);
/// Number of recent switchovers from which a dry run estimates how long writes will be blocked.
const RECENT_COUNT: usize = 5;
/// Longest message in a `MysqlSwitchover` status, in bytes.
const MESSAGE_LEN_MAX: usize = 1024;

/// Checks whether a pod's labels request a switchover when the pod is deleted while it is the primary.
pub(crate) fn switches_over_on_deletion(labels: &BTreeMap<String, String>) -> bool {
    labels.get(LABEL_ON_DELETION).is_some_and(|value| value == "SwitchOver")
}

/// Returns the switchovers of `cluster` that are due and have not started, oldest first.
pub(crate) fn requests(
    switchovers: &[MysqlSwitchover],
    records: &[MysqlFailover],
    cluster: &str,
    now: Timestamp,
) -> Vec<Request> {
    let open = |object: &&MysqlSwitchover| {
        let phase = object.status.as_ref().and_then(|status| status.phase);
        let early = object.spec.not_before.as_ref().is_some_and(|time| time.0 > now);
        let begun = object.uid().is_some_and(|uid| record_of(&uid, records).is_some());
        phase.is_none_or(|phase| !phase.finished()) && !early && !begun
    };
    let own = switchovers.iter().filter(|object| object.spec.cluster_name == cluster);
    let mut open: Vec<_> = own.filter(open).collect();
    open.sort_by_key(|object| (object.creation_timestamp().map(|time| time.0), object.name_any()));
    open.into_iter().map(|object| request(object, records, now)).collect()
}

/// Returns the finished switchovers of `cluster`, each with its conditions.
pub(crate) fn finished_switchovers<'a>(
    switchovers: &'a [MysqlSwitchover],
    cluster: &str,
) -> Vec<(&'a MysqlSwitchover, &'a [Condition])> {
    let own = switchovers.iter().filter(|object| object.spec.cluster_name == cluster);
    let statuses = own.filter_map(|object| Some((object, object.status.as_ref()?)));
    let finished = statuses.filter(|(_, status)| status.phase.is_some_and(SwitchoverPhase::finished));
    finished.map(|(object, status)| (object, status.conditions.as_slice())).collect()
}

/// A switchover that was refused.
#[derive(Debug, Clone)]
pub(crate) struct Refused {
    /// The refused switchover request.
    pub request: Request,
    /// The primary at the time, if known.
    pub from: Option<ServerAddr>,
    /// The intended new primary, if one was named or chosen.
    pub to: Option<ServerAddr>,
    /// Reason for the refusal.
    pub message: String,
}

/// Returns the recently refused switchovers of `cluster` whose `PostUnsuccessfulFailover` hooks have not run. Dry runs
/// are excluded.
pub(crate) fn refusals_awaiting_hooks(switchovers: &[MysqlSwitchover], cluster: &str, now: Timestamp) -> Vec<Refused> {
    let refused = |object: &MysqlSwitchover| {
        let status = object.status.as_ref().filter(|status| status.phase == Some(SwitchoverPhase::Refused))?;
        let ended = status.conditions.iter().find(|condition| condition.type_ == "Stalled")?.last_transition_time.0;
        let hooks_ran = status.hooks.iter().any(|hook| hook.on == HookEvent::PostUnsuccessfulFailover);
        let due = !hooks_ran
            && !object.spec.dry_run
            && object.spec.cluster_name == cluster
            && ended + REFUSAL_HOOK_WINDOW >= now;
        let read = |text: &Option<String>| text.as_ref().and_then(|text| text.parse().ok());
        due.then(|| Refused {
            request: request(object, &[], now),
            from: read(&status.from),
            to: read(&status.to).or_else(|| read(&object.spec.to)),
            message: status.message.clone().unwrap_or_default(),
        })
    };
    switchovers.iter().filter_map(refused).collect()
}

fn request(object: &MysqlSwitchover, records: &[MysqlFailover], now: Timestamp) -> Request {
    let spec = &object.spec;
    let to = spec.to.as_deref().map(str::parse).transpose();
    let left_ms = |until: Timestamp| u64::try_from(until.as_millisecond().saturating_sub(now.as_millisecond())).ok();
    let left_ms = spec.deadline.as_ref().map(|deadline| left_ms(deadline.0));
    let late = matches!(left_ms, Some(None))
        .then(|| ("InTime", "spec.deadline passed before the switchover could start".to_owned()));
    let restored = restored::refusal(object).map(|reason| ("InTime", reason));
    let seen = seen(object, spec.expected.as_ref(), (&spec.cluster_name, records));
    let invalid = seen.clone().err().map(|reason| ("RequestValid", reason));
    let mut seen = seen.unwrap_or_default();
    // An earlier leader may already have recorded which primary this switchover is to replace.
    seen.primary = seen.primary.or_else(|| object.status.as_ref()?.from.as_ref()?.parse().ok());
    Request {
        record: object.name_any(),
        uid: object.uid().unwrap_or_default(),
        server: None,
        seen,
        skip_hooks: false,
        gone: Vec::new(),
        problem: to
            .as_ref()
            .err()
            .map(|error| ("TargetValid", format!("spec.to: {error}")))
            .or(invalid)
            .or(late)
            .or(restored),
        candidate: to.ok().flatten(),
        reason: spec.reason.clone().unwrap_or_default(),
        requested_by: spec.requested_by.clone().unwrap_or_default(),
        switchover: Some(SwitchoverOptions {
            dry_run: spec.dry_run,
            max_block_ms: spec.max_write_block.as_ms(),
            patience_ms: left_ms.flatten().unwrap_or(CHECK_RETRY_MS),
        }),
    }
}

/// Finds the `MysqlFailover` record of the switchover with this UID.
fn record_of<'a>(uid: &str, records: &'a [MysqlFailover]) -> Option<&'a MysqlFailover> {
    let of = |record: &&MysqlFailover| {
        let switchover = record.status.as_ref().and_then(|status| status.switchover.as_ref());
        switchover.is_some_and(|switchover| switchover.uid == uid)
    };
    records.iter().find(of)
}

/// Returns the new status of a switchover, derived from its `MysqlFailover` record, or `Pending` while `spec.notBefore`
/// is in the future. Returns `None` if there is nothing to update.
///
/// A scheduled switchover without `spec.expected` is pinned to `primary`, which another tool may replace without a record.
fn status_from_record(
    object: &MysqlSwitchover,
    records: &[MysqlFailover],
    primary: Option<&ServerAddr>,
    now: Timestamp,
) -> Option<MysqlSwitchoverStatus> {
    let before = object.status.clone().unwrap_or_default();
    let Some(record) = record_of(&object.uid()?, records) else {
        let early = object.spec.not_before.as_ref().filter(|time| time.0 > now && before.phase.is_none())?;
        let message = format!("scheduled to start at {} (spec.notBefore)", early.0);
        let from = primary.filter(|_| object.spec.expected.is_none()).map(ToString::to_string);
        return Some(MysqlSwitchoverStatus { from, ..with_phase(object, SwitchoverPhase::Pending, &message) });
    };
    let recovery = recovery_of(record).ok()?;
    let phase = phase_of(&recovery);
    let status = MysqlSwitchoverStatus {
        from: Some(recovery.old_primary.to_string()),
        to: recovery.new_primary.as_ref().or(recovery.candidate.as_ref()).map(ToString::to_string),
        record: Some(recovery.record.clone()),
        write_block_ms: write_block_ms(&recovery).and_then(|ms| i64::try_from(ms).ok()),
        ..with_phase(object, phase, &recovery.message)
    };
    let finished = before.phase.is_some_and(SwitchoverPhase::finished);
    // A stale version of the `MysqlFailover` must not turn a finished switchover back into a running one.
    (before != status && (!finished || phase.finished())).then_some(status)
}

/// Returns the current status with a new phase and message, and the matching conditions.
fn with_phase(object: &MysqlSwitchover, phase: SwitchoverPhase, message: &str) -> MysqlSwitchoverStatus {
    let before = object.status.clone().unwrap_or_default();
    let generation = object.metadata.generation;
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

/// Returns the longest time for which writes were blocked in the recent switchovers of a cluster, in milliseconds.
/// `name` is the name of any switchover of that cluster.
fn usual_block_ms(mut all: Vec<MysqlSwitchover>, name: &str) -> Option<i64> {
    let cluster = all.iter().find(|known| known.name_any() == name)?.spec.cluster_name.clone();
    all.retain(|object| object.spec.cluster_name == cluster);
    all.sort_by_key(|object| std::cmp::Reverse(object.creation_timestamp().map(|time| time.0)));
    all.into_iter().filter_map(|object| object.status?.write_block_ms).take(RECENT_COUNT).max()
}

/// Builds a switchover's status from the results of its checks. For a dry run, `usual_ms` is the expected time for
/// which writes will be blocked.
fn checked(object: &MysqlSwitchover, found: &Checked, usual_ms: Option<i64>) -> MysqlSwitchoverStatus {
    let phase = match (found.servers(), object.spec.dry_run) {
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
        ..with_phase(object, phase, &found.objections())
    }
}

/// Returns the name of the switchover for the deletion of the pod with the UID `pod`. Attempts count from 1.
fn deletion_name(cluster: &ClusterKey, pod: &str, attempt: usize) -> String {
    let name = format!("{}-deletion-{}", cluster.name, pod.split('-').next().unwrap_or_default());
    if attempt == 1 { name } else { format!("{name}-{attempt}") }
}

/// State of the switchovers for one deletion of a primary's pod.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DeletionSwitchover {
    /// The switchover with this name was just requested.
    Created(String),
    /// A switchover is waiting or running.
    Open,
    /// The last switchover has ended, and is not repeated.
    Over,
}

/// Writes the status of switchovers.
#[derive(Debug, Clone)]
pub(crate) struct Switchovers {
    api: Api<MysqlSwitchover>,
    /// API for lists that tolerates objects that cannot be parsed.
    guarded: Api<DeserializeGuard<MysqlSwitchover>>,
}

impl Switchovers {
    /// Creates the client for one namespace.
    pub(crate) fn new(client: &Client, namespace: &str) -> Self {
        let guarded = Api::namespaced(client.clone(), namespace);
        Self { api: Api::namespaced(client.clone(), namespace), guarded }
    }

    /// Lists the switchovers of the namespace from the API server. Skips objects that cannot be parsed.
    ///
    /// # Errors
    /// [`JournalError::Unavailable`].
    pub(crate) async fn all(&self) -> Result<Vec<MysqlSwitchover>, JournalError> {
        let found = within(BUDGET, "list the MysqlSwitchovers", Box::pin(crate::k8s::cache::list(&self.guarded))).await;
        let found = found.map_err(|error| JournalError::Unavailable(error.to_string()))?;
        Ok(found.into_iter().filter_map(|guard| guard.0.ok()).collect())
    }

    /// Creates a `MysqlSwitchover` from `primary` to `to`, because the primary's pod is being deleted, and another one if it
    /// was rolled back. The name is derived from the pod's UID, `pod`, so all leaders create the same object.
    pub(crate) async fn before_deletion(
        &self,
        cluster: &ClusterKey,
        uid: &str,
        (primary, pod): (&ServerAddr, &str),
        to: &ServerAddr,
    ) -> Result<DeletionSwitchover, CallError> {
        for attempt in 1..=ATTEMPTS_MAX {
            let name = deletion_name(cluster, pod, attempt);
            let Some(found) = call("read the MysqlSwitchover", self.api.get_opt(&name)).await? else {
                let created = self.create_for_deletion(name, (cluster, uid), (primary, to)).await;
                return created.map(DeletionSwitchover::Created);
            };
            match found.status.and_then(|status| status.phase) {
                Some(SwitchoverPhase::RolledBack) => {}
                Some(phase) if phase.finished() => break,
                _ => return Ok(DeletionSwitchover::Open),
            }
        }
        Ok(DeletionSwitchover::Over)
    }

    async fn create_for_deletion(
        &self,
        name: String,
        (cluster, uid): (&ClusterKey, &str),
        (primary, to): (&ServerAddr, &ServerAddr),
    ) -> Result<String, CallError> {
        let spec = MysqlSwitchoverSpec {
            cluster_name: cluster.name.clone(),
            to: Some(to.to_string()),
            dry_run: false,
            max_write_block: MAX_WRITE_BLOCK,
            not_before: None,
            deadline: Some(Time(Timestamp::now() + DELETION_DEADLINE)),
            reason: Some(format!("the pod of the primary {primary} is being deleted")),
            requested_by: Some(FIELD_MANAGER.to_owned()),
            expected: Some(Expected::with_primary(primary.to_string())),
        };
        let mut object = MysqlSwitchover::new(&name, spec);
        // Set `generateName` although the name is explicit, so that the finished object is garbage-collected. No user
        // has a manifest that would recreate it.
        object.metadata.generate_name = Some(format!("{}-deletion-", cluster.name));
        object.metadata.owner_references = Some(vec![owned_by(cluster, uid)]);
        match call("create the MysqlSwitchover", self.api.create(&PostParams::default(), &object)).await {
            Err(error) if !error.is_already_exists() => Err(error),
            _ => Ok(name),
        }
    }

    /// Writes the results of the checks to the switchover's status. An object that has finished, or was recreated with
    /// the same name, is left unchanged.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the switchover has finished or was deleted. [`JournalError::Unavailable`] if it is
    /// unknown whether the write took effect.
    pub(crate) async fn checked(&self, request: &Request, found: &Checked) -> Result<(), JournalError> {
        let dry_run = request.switchover.is_some_and(|options| options.dry_run);
        let usual_ms = if dry_run { usual_block_ms(self.all().await?, &request.record) } else { None };
        let finished = |object: &MysqlSwitchover| {
            object.status.as_ref().and_then(|status| status.phase).is_some_and(SwitchoverPhase::finished)
        };
        let status = |object: &MysqlSwitchover| (!finished(object)).then(|| checked(object, found, usual_ms));
        self.change(&request.record, &request.uid, status).await
    }

    /// Adds hook results to the status of a switchover that has no `MysqlFailover` record.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the switchover was deleted. [`JournalError::Unavailable`] if it is unknown whether the
    /// write took effect.
    pub(crate) async fn save_hook_runs(
        &self,
        switchover: &Switchover,
        runs: &[HookRunState],
    ) -> Result<(), JournalError> {
        self.change(&switchover.name, &switchover.uid, |object| {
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

    /// Writes the result of `status` to the switchover with this name and UID, by compare-and-swap. Fails with `Lost`
    /// if the object is gone or `status` returns `None`.
    async fn change(
        &self,
        name: &str,
        uid: &str,
        status: impl Fn(&MysqlSwitchover) -> Option<MysqlSwitchoverStatus>,
    ) -> Result<(), JournalError> {
        let change = |object: &MysqlSwitchover| {
            let wanted = (object.uid().as_deref() == Some(uid)).then(|| status(object)).flatten();
            wanted
                .map(Some)
                .ok_or_else(|| JournalError::Lost(format!("MysqlSwitchover {name} has finished or was deleted")))
        };
        update(&self.api, name, CALL, change)
            .await
            .map(drop)
            .map_err(|error| update_error("MysqlSwitchover", name, error))
    }

    /// Updates the status of each switchover from its `MysqlFailover` record. `primary` is the current primary, if its
    /// address identifies it.
    ///
    /// # Errors
    /// [`CallError`]. A conflict is not an error, because the watch will deliver the newer version.
    pub(crate) async fn follow(
        &self,
        all: &[MysqlSwitchover],
        records: &[MysqlFailover],
        primary: Option<&ServerAddr>,
    ) -> Result<(), CallError> {
        for object in all {
            let Some(status) = status_from_record(object, records, primary, Timestamp::now()) else { continue };
            match write_once(&self.api, object, status).await {
                Err(error) if !error.is_conflict() && !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the finished dry runs that ask for a test of the hooks and have no result of it yet. Each comes with its
/// target, and with the names of the hooks to call.
pub(crate) fn awaiting_hook_tests<'a>(
    switchovers: &'a [MysqlSwitchover],
    cluster: &'a str,
    now: Timestamp,
) -> impl Iterator<Item = (Request, Option<ServerAddr>, &'a str)> {
    switchovers.iter().filter_map(move |object| {
        let (called, status) = (object.annotations().get(ANNOTATION_TEST_HOOKS)?, object.status.as_ref()?);
        let is_recent = object.creation_timestamp()?.0 + REFUSAL_HOOK_WINDOW >= now;
        let is_checked = matches!(status.phase?, SwitchoverPhase::Succeeded | SwitchoverPhase::Refused);
        let due = object.spec.dry_run && object.spec.cluster_name == cluster && is_recent && is_checked;
        let target = status.to.as_ref().and_then(|text| text.parse().ok());
        (due && status.hooks.is_empty()).then(|| (request(object, &[], now), target, called.as_str()))
    })
}
