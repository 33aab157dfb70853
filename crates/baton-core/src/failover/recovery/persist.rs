//! Writes of the `MysqlFailover` record, and the facts in a persisted record that other executors act on.

use super::{
    Phase, Recovery,
    machine::{Effect, Gate, Machine, RETRY_MS, Stage},
};
use crate::{
    model::{id::ServerAddr, time::Mono},
    rules::{Rule, holds},
};

/// Time for which the final write of the `MysqlFailover` record is retried, in milliseconds.
const FINAL_SAVE_MS: u64 = 10_000;

/// Facts that an executor relies on when it resumes a recovery from its `MysqlFailover` record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// New primary named in the `MysqlFailover` record.
    pub choice: Option<ServerAddr>,
    /// Whether the `MysqlFailover` record states that the old primary is fenced or dead. An executor that cannot reach
    /// that server then assumes that it accepts no writes.
    pub closed: bool,
}

impl Recovery {
    /// Returns the facts that other executors will rely on once this `MysqlFailover` record is persisted.
    pub fn stored(&self) -> Stored {
        let closed = self.old_primary_dead || self.timings.fenced.is_some();
        Stored { choice: self.new_primary.clone(), closed }
    }
}

/// The executor's knowledge of the persisted `MysqlFailover` record, which lags behind the record in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Persisted {
    /// New primary named in the persisted `MysqlFailover` record.
    pub(super) choice: Option<ServerAddr>,
    /// The persisted `MysqlFailover` record may state that the old primary is fenced or dead.
    pub(super) old_fenced_or_dead: bool,
    /// Time at which to persist the `MysqlFailover` record again, for example after a failed write.
    pub(super) retry_at: Option<Mono>,
    /// This executor was also the previous one. It stopped because a write or the renewal of its Lease failed.
    pub(super) own_interruption: bool,
}

impl Machine {
    pub(super) fn begin(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.persisted.old_fenced_or_dead = self.record.stored().closed;
        effects.push(Effect::Begin);
        if !holds(Rule::IntentFirst) {
            self.enter_fencing(gate, effects);
        }
    }

    pub(super) fn on_begun(&mut self, gate: Gate, result: Result<(), String>, effects: &mut Vec<Effect>) {
        match result {
            Ok(()) => {
                // A Job begins again, after the leader has stored this time.
                self.record.timings.recorded = self.record.timings.recorded.or(Some(self.elapsed(gate)));
                self.start_job(effects);
                if self.hands_off_at_once() {
                    self.enter(Stage::Handoff, Phase::Pending, gate);
                } else {
                    self.enter_first_stage(gate, effects);
                }
            }
            // No server was changed, so there is nothing to restore.
            Err(reason) => {
                self.record.message = reason;
                self.stage = Stage::Done;
                effects.push(Effect::Finish);
            }
        }
    }

    /// Refuses the recovery after a hook's veto. No server has been changed.
    pub(super) fn on_vetoed(&mut self, gate: Gate, reason: String, effects: &mut Vec<Effect>) {
        self.record.message = reason;
        self.enter(Stage::Done, Phase::Refused, gate);
        effects.extend([Effect::Save, Effect::Finish]);
    }

    pub(super) fn on_saved(&mut self, gate: Gate, stored: Stored, done: bool) {
        // Retry the final write too: a `MysqlFailover` record that stays unfinished would be resumed by the next
        // executor that reads it.
        let closing = self.stage == Stage::Done && gate.now.since_ms(self.clock.stage_since) < FINAL_SAVE_MS;
        // A failed write may or may not have been applied, so either version of the record may be the persisted one.
        self.persisted.old_fenced_or_dead = stored.closed || self.persisted.old_fenced_or_dead && !done;
        if done {
            self.deduct_choice_wait(gate, &stored);
            self.persisted.choice = stored.choice;
        } else if self.stage != Stage::Done || closing {
            self.persisted.retry_at = Some(gate.now.plus_ms(RETRY_MS));
        }
    }
}
