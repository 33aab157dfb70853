//! Stores hook runs in `status.hooks` of a `MysqlFailover` record. The planned runs are part of the record's first
//! write. Their results are written only after the recovery has finished, so that they cannot cause conflicts for the
//! recovery's own writes.

use baton_client::records::{
    hooks::{superseded_by, to_rerun},
    translate::{event_of, read_event, recovery_of},
};

use super::{Records, update_error};
use crate::{
    core::{failover::recovery::Recovery, model::hook::Run},
    engine::ports::JournalError,
    k8s::{conditions::cut, jobs::Outcome, status::update},
    v1alpha1::{
        MysqlFailover, MysqlFailoverStatus,
        mysql_failover::status::{HookOutcome, HookStatus},
    },
};

/// Longest message of a hook run in the status, in bytes.
const MESSAGE_LEN_MAX: usize = 1024;

/// Progress or result of one hook run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HookRunState {
    /// Hook name and event.
    pub run: Run,
    /// Name of the hook's Job, or `None` if none was created.
    pub job: Option<String>,
    /// Progress of the hook run.
    pub outcome: Outcome,
    /// Final output of the hook, if it succeeded.
    pub said: Option<String>,
}

impl HookRunState {
    /// Creates a pending hook run that has no Job yet.
    pub(crate) fn fresh(run: Run) -> Self {
        Self { run, job: None, outcome: Outcome::Pending, said: None }
    }
}

fn ran_of(status: &HookStatus) -> HookRunState {
    let outcome = match status.outcome {
        HookOutcome::Pending => Outcome::Pending,
        HookOutcome::Running => Outcome::Running,
        HookOutcome::Succeeded => Outcome::Succeeded,
        HookOutcome::Failed => Outcome::Failed(status.message.clone().unwrap_or_default()),
    };
    let said = status.message.clone().filter(|_| outcome == Outcome::Succeeded);
    HookRunState {
        run: Run { hook: status.name.clone(), on: read_event(status.on) },
        job: status.job.clone(),
        outcome,
        said,
    }
}

/// Converts a hook run to its status entry.
pub(crate) fn status_of(ran: &HookRunState) -> HookStatus {
    let (outcome, message) = match &ran.outcome {
        Outcome::Pending => (HookOutcome::Pending, None),
        Outcome::Running => (HookOutcome::Running, None),
        Outcome::Succeeded => (HookOutcome::Succeeded, ran.said.as_ref()),
        Outcome::Failed(reason) => (HookOutcome::Failed, Some(reason)),
    };
    let message = message.map(|message| cut(message, MESSAGE_LEN_MAX).to_owned());
    HookStatus { name: ran.run.hook.clone(), on: event_of(ran.run.on), job: ran.job.clone(), outcome, message }
}

/// Returns the recoveries of `cluster` that have a hook run without a persisted result, each with all of its runs.
pub(crate) fn open(records: &[MysqlFailover], cluster: &str) -> Vec<(Recovery, Vec<HookRunState>)> {
    let open = |hook: &HookStatus| matches!(hook.outcome, HookOutcome::Pending | HookOutcome::Running);
    let of = |record: &&MysqlFailover| {
        let is_open = record.status.iter().any(|status| status.hooks.iter().any(open));
        record.spec.cluster_name == cluster && (is_open || !reruns(record, records).is_empty())
    };
    let with_runs = |record: &MysqlFailover| {
        let runs =
            record.status.iter().flat_map(|status| &status.hooks).map(ran_of).chain(reruns(record, records)).collect();
        Some((recovery_of(record).ok()?, runs))
    };
    records.iter().filter(of).filter_map(with_runs).collect()
}

/// Returns the runs that a user has asked to repeat, unless the primary has changed again.
fn reruns(record: &MysqlFailover, records: &[MysqlFailover]) -> Vec<HookRunState> {
    let allowed = to_rerun(record).filter(|_| superseded_by(record, records).is_none());
    allowed.map(|status| HookRunState::fresh(ran_of(status).run)).collect()
}

impl Records {
    /// Replaces `status.hooks` in the record of the finished `recovery` with `runs`. Entries that are not in `runs` are
    /// removed.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the record was deleted, or replaced by another with the same name.
    /// [`JournalError::Unavailable`] if it is unknown whether the write took effect.
    pub(crate) async fn save_hook_runs(&self, recovery: &Recovery, runs: &[HookRunState]) -> Result<(), JournalError> {
        let name = &recovery.record;
        let change = |record: &MysqlFailover| {
            let status = record.status.clone().unwrap_or_default();
            if status.epoch != i64::try_from(recovery.epoch.0).ok() {
                return Err(JournalError::Lost(format!(
                    "MysqlFailover {name} was replaced by another with the same name"
                )));
            }
            Ok(Some(MysqlFailoverStatus { hooks: runs.iter().map(status_of).collect(), ..status }))
        };
        let updated = update(&self.records, name, self.budget, change).await;
        updated.map(drop).map_err(|error| update_error("MysqlFailover", name, error))
    }
}
