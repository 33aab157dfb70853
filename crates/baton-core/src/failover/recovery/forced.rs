//! Forced failover. The old primary may be alive, so it is fenced before a candidate is chosen. The recovery is refused
//! if the fence cannot be proven.
//!
//! A responsive primary without semi-sync is first made read-only, and the replicas get time to receive its last
//! transactions. Forcing the failover of a healthy primary therefore loses nothing. If its commits hang, `read_only`
//! would block behind them. The executor then waits only for the transactions that are already committed, and fences
//! the primary.

use super::{
    Evidence, Phase, Recovery,
    machine::{ACTION_MS, Effect, Gate, Machine, Stage},
    member::FAILURES_MAX,
};
use crate::{
    model::{action::Action, gtid::GtidSet, id::ServerAddr, observation::Observation, snapshot::Snapshot, time::Mono},
    rules::{Rule, holds},
};

/// Maximum wait for proof that the old primary is fenced, in milliseconds.
const PROOF_MS: u64 = 10_000;
/// Maximum wait for a replica to receive the old primary's last transactions, in milliseconds.
const RECEIVE_MS: u64 = 3000;
/// Duration of one wait for an applier, in milliseconds. The GTID sets are checked after each wait.
pub(super) const RECEIVE_SLICE_MS: u64 = 250;

/// In-memory state of a recovery whose old primary may be alive.
#[derive(Debug, Clone)]
pub(super) struct Forced {
    /// The old primary is presumed dead, or it does not respond and the `MysqlFailover` record states that it was
    /// fenced.
    pub(super) dead: bool,
    /// Probe of the old primary from before this executor changed anything on it.
    pub(super) before: Option<Observation>,
    /// Probe of the old primary from after this executor blocked its writes or fenced it.
    pub(super) after: Option<Observation>,
    /// Time of the probe that confirmed the latest fence or write block.
    pub(super) fenced_at: Option<Mono>,
    /// This recovery may have made the old primary read-only or fenced it.
    pub(super) touched: bool,
    /// The recovery was resumed, so a previous executor may have made the old primary read-only or fenced it.
    pub(super) resumed: bool,
    /// Time at which this executor took over a switchover without semi-sync and found the old primary writable. Its
    /// writes were never blocked, or the block was undone. A probe started after this time shows whether another server
    /// was promoted.
    pub(super) writable_at_takeover: Option<Mono>,
    /// Commits on the old primary hang, so statements that would wait for them are skipped.
    pub(super) hangs: bool,
    pub(super) write_stop: WriteStop,
    /// Time at which the switchover started to block writes.
    pub(super) blocked_since: Option<Mono>,
    /// Time at which the replicas stopped receiving from the old primary. It is persisted as `timings.fenced` only with
    /// the epoch write, the point of no return. Until then the old primary may have to be made writable again while the
    /// record cannot be updated.
    pub(super) detached_at: Option<u64>,
    /// The switchover is being rolled back although the epoch write was sent, because no client can have written.
    pub(super) rolls_back_late: bool,
    /// Error of the last action on the old primary, or another reason to abort the switchover.
    pub(super) error: Option<String>,
}

/// Progress of stopping writes on a live old primary and sending its last transactions to the replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WriteStop {
    /// Stopping the writes is finished, or not needed.
    Finished,
    /// The old primary is still writable while the candidate catches up and its promotion lock is taken.
    Preparing,
    /// The statement that blocks writes was sent to the old primary.
    Requested,
    /// Waiting, since the given time, for the replicas to receive this GTID set.
    Draining(GtidSet, Mono),
}

impl Forced {
    /// Returns the initial state of a recovery whose old primary may be alive, or `None` for any other recovery.
    /// `probe` is the latest probe of the old primary, and `responds` is whether it currently responds.
    pub(super) fn of(record: &Recovery, probe: Option<&Observation>, responds: bool) -> Option<Self> {
        record.cause.old_primary_may_be_alive().then(|| Self {
            dead: record.stored().closed && !responds,
            before: probe.cloned(),
            after: None,
            fenced_at: None,
            touched: false,
            resumed: false,
            writable_at_takeover: None,
            hangs: false,
            write_stop: WriteStop::Finished,
            blocked_since: None,
            detached_at: None,
            rolls_back_late: false,
            error: None,
        })
    }

    /// Checks whether the old primary may still accept writes because the write block is not confirmed yet.
    pub(super) fn old_may_accept_writes(&self) -> bool {
        matches!(self.write_stop, WriteStop::Preparing | WriteStop::Requested)
    }
}

impl Machine {
    /// Records that probes show the old primary of a forced failover or switchover to be dead.
    pub fn presume_dead(&mut self) {
        if let Some(forced) = &mut self.forced {
            (forced.dead, self.record.old_primary_dead) = (true, true);
        }
    }

    /// Records whether probes show that commits hang on a responsive old primary.
    pub fn note_stall(&mut self, snapshot: &Snapshot) {
        let old = &self.record.old_primary;
        let stalled = |probe: &Observation| snapshot.servers.get(old)?.stall.map(|stall| stall.is_sure(probe.at));
        let hangs = snapshot.servers.get(old).and_then(|state| stalled(state.answering()?)).unwrap_or_default();
        let Some(forced) = &mut self.forced else { return };
        forced.hangs = hangs;
        if hangs && self.record.evidence.is_empty() {
            let saw = "commits hang, so the server is fenced immediately, without setting read_only first".to_owned();
            self.record.evidence.push(Evidence { server: old.clone(), saw, at_ms: 0 });
        }
    }

    /// Withdraws the presumption that the old primary is dead, because it has responded. The change is persisted so
    /// that a later executor does not rely on the presumption either.
    pub(super) fn presume_alive(&mut self, effects: &mut Vec<Effect>) {
        if self.record.old_primary_dead && !matches!(self.stage, Stage::Begin | Stage::Handoff | Stage::Done) {
            effects.push(Effect::Save);
        }
        if let Some(forced) = &mut self.forced {
            (forced.dead, self.record.old_primary_dead) = (false, false);
        }
    }

    /// Starts fencing an old primary that may be alive. Returns true if the receivers must keep running for now, to get
    /// its last transactions.
    pub(super) fn enter_forced_fencing(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        if self.start_switchover(gate, effects) {
            return true;
        }
        let may_have_more = !self.old.down && !self.old.fenced;
        let Some(forced) = &mut self.forced else { return false };
        let forced_async = self.durability.wait_count == 0 && self.record.cause.is_forced();
        if let Some(before) = forced.before.as_ref().filter(|_| may_have_more && !forced.dead && forced_async) {
            if !forced.hangs {
                forced.write_stop = WriteStop::Requested;
                self.act_on_old(gate, Action::SetReadOnly, effects);
                return true;
            }
            // Setting `read_only` would block behind the hung commits. Wait only for the transactions that are already
            // committed.
            forced.write_stop = WriteStop::Draining(before.executed.clone(), gate.now);
            return true;
        }
        self.fence_forced(gate, effects);
        false
    }

    /// Advances the fencing of an old primary that may be alive. Returns true if stopping the receivers may proceed.
    pub(super) fn advance_forced_fencing(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(forced) = &self.forced else { return true };
        // Refuse the recovery if the fence is not proven in time. If a chosen server may have been written to, aborting
        // is unsafe, so keep retrying the fence.
        if gate.now.since_ms(self.clock.stage_since) >= PROOF_MS
            && !self.old_is_fenced()
            && self.chosen_servers_unwritten()
        {
            self.abort(Phase::Refused, self.describe_unproven_fence(), gate, effects);
            return false;
        }
        match forced.write_stop.clone() {
            WriteStop::Preparing => {
                self.prepare_switchover(gate, effects);
                false
            }
            WriteStop::Requested => {
                // Blocking writes failed, and the switchover could not be aborted. Continue by fencing.
                let declined = forced.error.is_some() && !self.in_flight.contains_key(&self.record.old_primary);
                if declined || !holds(Rule::WritesStopFirst) {
                    self.end_write_stop(gate, effects);
                }
                false
            }
            WriteStop::Draining(set, since) => {
                let returns = self.record.cause.is_switchover() && !self.past_point_of_no_return();
                let received = self.was_received(&set) || !holds(Rule::HandsOverAll);
                // A switchover also needs a response from the candidate after writes were blocked. If the replicas
                // moved to a dead candidate and back, the old primary could take a second to process their ACKs again.
                let ready = received && (!returns || self.candidate_responded_since(since));
                if !ready && (returns || gate.now.since_ms(since) < RECEIVE_MS) {
                    self.wait_for_replicas(gate, &set, effects);
                } else {
                    self.end_write_stop(gate, effects);
                }
                false
            }
            WriteStop::Finished => {
                if gate.now >= self.clock.retry_at && !self.postpones_direct_fence(gate) {
                    self.fence_forced(gate, effects);
                }
                true
            }
        }
    }

    fn end_write_stop(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        // Every replica must be stopped next, and a server runs one action at a time, so wait until none is busy.
        if self.members.keys().any(|addr| self.in_flight.contains_key(addr)) {
            return;
        }
        if let Some(forced) = &mut self.forced {
            forced.write_stop = WriteStop::Finished;
        }
        self.clock.stage_since = gate.now;
        self.stop_receivers(gate, effects);
        if !self.postpones_direct_fence(gate) {
            self.fence_forced(gate, effects);
        }
    }

    fn wait_for_replicas(&mut self, gate: Gate, set: &GtidSet, effects: &mut Vec<Effect>) {
        let wanted = |addr: &&ServerAddr| self.record.candidate.as_ref().is_none_or(|candidate| candidate == *addr);
        let open = self.members.iter().filter(|(_, member)| member.failures < FAILURES_MAX).map(|(addr, _)| addr);
        let open = open.filter(|addr| !self.in_flight.contains_key(*addr)).filter(wanted);
        let open: Vec<_> = open.cloned().collect();
        for addr in open.iter().filter(|_| gate.now >= self.clock.retry_at).collect::<Vec<_>>() {
            let wait = Action::WaitApplied { set: set.clone(), wait_ms: RECEIVE_SLICE_MS };
            self.act(gate, addr, wait, RECEIVE_SLICE_MS.saturating_add(ACTION_MS), effects);
        }
    }

    /// Checks whether `set` was received by the requested candidate or, if there is none, by any replica.
    fn was_received(&self, set: &GtidSet) -> bool {
        let has = |addr: &ServerAddr| {
            let probe = self.members.get(addr).and_then(|member| member.probe.as_ref());
            probe.is_some_and(|probe| probe.total().contains(set))
        };
        match &self.record.candidate {
            Some(candidate) => has(candidate),
            None => self.members.keys().any(has),
        }
    }

    /// Checks whether the requested candidate has responded to a probe started at or after `since`.
    fn candidate_responded_since(&self, since: Mono) -> bool {
        let next = self.record.candidate.as_ref().and_then(|next| self.members.get(next)?.probe.as_ref());
        next.is_none_or(|probe| probe.began() >= since)
    }

    fn fence_forced(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !self.old.fenced && !self.old.down && !self.in_flight.contains_key(&self.record.old_primary) {
            self.act_on_old(gate, Action::Fence, effects);
        }
    }

    fn act_on_old(&mut self, gate: Gate, action: Action, effects: &mut Vec<Effect>) {
        if let Some(forced) = &mut self.forced {
            forced.touched = true;
        }
        let old = self.record.old_primary.clone();
        self.act(gate, &old, action, ACTION_MS, effects);
    }

    fn describe_unproven_fence(&self) -> String {
        let (old, stopped) = (&self.record.old_primary, self.stopped_replicas());
        let why = match self.forced.as_ref().and_then(|forced| forced.error.as_ref()) {
            Some(error) => format!("fencing failed: {error}"),
            None => "no response".to_owned(),
        };
        if stopped.is_empty() {
            return format!("no replica responds, and old primary {old} is not fenced ({why})");
        }
        let dead = self.forced.as_ref().is_some_and(|forced| forced.dead);
        match self.durability.fence_needs() {
            needs if dead => {
                let acked = |addr: &&&ServerAddr| self.durability.ackers.contains(**addr);
                let stopped = self.quorum_members().iter().filter(acked).count();
                format!(
                    "{stopped} of the {needs} replicas needed to fence {old} have stopped replicating; the others may \
                     have confirmed writes that a failover would lose"
                )
            }
            0 => format!(
                "old primary {old} could still accept writes ({why}), and stopping the replicas cannot fence it \
                 because its commits need no semi-sync ACK"
            ),
            needs => format!(
                "old primary {old} could still accept writes ({why}), and {} of the {needs} replicas needed to fence \
                 it have stopped replicating",
                stopped.len()
            ),
        }
    }
}
