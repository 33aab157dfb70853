//! Derives the outcome of a switchover from the steps in its MysqlFailover record.

use baton_api::v1alpha1::{MysqlFailover, mysql_switchover::SwitchoverPhase};
use baton_core::{
    failover::{
        recovery::{Outcome, Phase, Recovery, StepRecord},
        switchover::write_block_ms,
    },
    model::action::Action,
};

use super::times;
use crate::records::translate::recovery_of;

/// A switchover that was abandoned, and whose old primary accepts writes.
pub(super) struct Rollback {
    /// Time for which writes were blocked, in milliseconds.
    pub(super) block_ms: i64,
    /// Whether `block_ms` is measured, and not an upper bound.
    is_exact: bool,
}

impl Rollback {
    /// Returns `None` unless the record describes a switchover that was rolled back.
    pub(super) fn of(record: &MysqlFailover) -> Option<Self> {
        if !super::record::is_switchover(record) {
            return None;
        }
        let recovery = recovery_of(record).ok()?;
        if recovery.phase != Phase::Failed || phase_of(&recovery) != SwitchoverPhase::RolledBack {
            return None;
        }
        // Writes also wait while a `BlockWrites` that fails waits for its lock.
        let attempts = || recovery.steps.iter().filter(|it| it.step == Action::BlockWrites.name() || blocks_writes(it));
        let opened = recovery.steps.iter().rfind(|it| it.step == Action::Unfence.name() && it.outcome == Outcome::Done);
        let bound_ms = match attempts().next().zip(opened) {
            Some((first, last)) => last.started_ms.saturating_add(last.took_ms).saturating_sub(first.started_ms),
            None => attempts().map(|it| it.took_ms).max().unwrap_or_default(),
        };
        let exact_ms = write_block_ms(&recovery);
        Some(Self { block_ms: exact_ms.unwrap_or(bound_ms).try_into().ok()?, is_exact: exact_ms.is_some() })
    }

    /// Describes the effect on clients of the old primary `old`.
    pub(super) fn effect(&self, old: &str) -> String {
        let pause = match (self.block_ms, self.is_exact) {
            (0, _) => "not blocked".to_owned(),
            (block_ms, true) => format!("blocked for {}", times::took(block_ms)),
            (block_ms, false) => format!("blocked for at most {}", times::took(block_ms)),
        };
        format!("{old} stayed the writable primary, and writes were {pause}")
    }
}

/// Derives the phase of a switchover from the recovery in its `MysqlFailover` record.
pub fn phase_of(recovery: &Recovery) -> SwitchoverPhase {
    let of_old =
        |step: &&StepRecord| step.server == recovery.old_primary && (blocks_writes(step) || shows_writable(step));
    let last = recovery.steps.iter().rfind(of_old);
    match recovery.phase {
        phase if phase.promoted() => SwitchoverPhase::Succeeded,
        phase if !phase.finished() => SwitchoverPhase::Running,
        // No other server was promoted, and the old primary was either never made read-only or was made writable again.
        _ if last.is_none_or(shows_writable) => SwitchoverPhase::RolledBack,
        _ => SwitchoverPhase::Failed,
    }
}

/// Checks whether a switchover step may have stopped the server from accepting writes. A failed `BlockWrites` does not
/// count, because a server that declines it stays writable.
fn blocks_writes(step: &StepRecord) -> bool {
    let blocked = step.step == Action::BlockWrites.name() && step.outcome == Outcome::Done;
    blocked || step.step == Action::Fence.name() || step.step == Action::SetReadOnly.name()
}

/// Checks whether a step shows that the server accepts writes. A successful probe counts: an executor that takes over
/// probes the old primary, and abandons the switchover immediately only if it is writable.
fn shows_writable(step: &StepRecord) -> bool {
    let open = [Action::Unfence.name(), Action::Look.name()];
    open.contains(&step.step.as_str()) && step.outcome == Outcome::Done
}
