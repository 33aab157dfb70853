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
    gtid::GtidSet,
    id::ServerAddr,
    observation::Observation,
    rules::{Rule, holds},
    snapshot::Snapshot,
    step::Action,
    time::Mono,
};

/// Maximum wait for proof that the old primary is fenced, in milliseconds.
const PROOF_MS: u64 = 10_000;
/// Maximum wait for a replica to receive the old primary's last transactions, in milliseconds.
const HAND_OVER_MS: u64 = 3000;
/// Duration of one wait for an applier, in milliseconds. The GTID sets are checked after each wait.
pub(super) const HAND_OVER_SLICE_MS: u64 = 250;

/// In-memory state of a recovery whose old primary may be alive.
#[derive(Debug, Clone)]
pub(super) struct Force {
    /// The old primary is presumed dead, or it does not respond and the record states that it was fenced.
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
    /// Takeover time of an asynchronous switchover whose old primary is writable. Its writes were never blocked, or the
    /// block was undone. A probe started after this time shows whether another server was promoted.
    pub(super) given_back: Option<Mono>,
    /// Commits on the old primary hang, so statements that would wait for them are skipped.
    pub(super) hangs: bool,
    pub(super) hand_over: HandOver,
    /// Time at which the switchover started to block writes.
    pub(super) blocked_since: Option<Mono>,
    /// Time at which the replicas stopped receiving from the old primary. It is persisted as `timings.fenced` only with
    /// the epoch write, the point of no return. Until then the old primary may have to be made writable again while the
    /// record cannot be updated.
    pub(super) left_at: Option<u64>,
    /// Error of the last action on the old primary, or another reason to abort the switchover.
    pub(super) error: Option<String>,
}

/// Progress of stopping writes on a live old primary and sending its last transactions to the replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HandOver {
    /// Finished, or not needed.
    Over,
    /// The old primary is still writable while the candidate catches up and its promotion lock is taken.
    Prepares,
    /// The statement that blocks writes was sent.
    Asked,
    /// Waiting, since the given time, for the replicas to receive this GTID set.
    Sends(GtidSet, Mono),
}

impl Force {
    /// Returns the initial state, or `None` if the cause is a dead primary. `seen` is the latest probe of the old
    /// primary, and `answers` is whether it currently responds.
    pub(super) fn of(record: &Recovery, seen: Option<&Observation>, answers: bool) -> Option<Self> {
        record.cause.spares_the_living().then(|| Self {
            dead: record.stored().closed && !answers,
            before: seen.cloned(),
            after: None,
            fenced_at: None,
            touched: false,
            resumed: false,
            given_back: None,
            hangs: false,
            hand_over: HandOver::Over,
            blocked_since: None,
            left_at: None,
            error: None,
        })
    }

    /// Checks whether the old primary may still accept writes because the write block is not confirmed yet.
    pub(super) fn still_serves(&self) -> bool {
        matches!(self.hand_over, HandOver::Prepares | HandOver::Asked)
    }
}

impl Machine {
    /// Records that probes show the old primary of a forced failover or switchover to be dead.
    pub fn presume_dead(&mut self) {
        if let Some(force) = &mut self.force {
            (force.dead, self.record.old_primary_dead) = (true, true);
        }
    }

    /// Records whether probes show that commits hang on a responsive old primary.
    pub fn note_stall(&mut self, snapshot: &Snapshot) {
        let old = &self.record.old_primary;
        let sure = |seen: &Observation| snapshot.servers.get(old)?.stall.map(|stall| stall.is_sure(seen.at));
        let hangs = snapshot.servers.get(old).and_then(|state| sure(state.answering()?)).unwrap_or_default();
        let Some(force) = &mut self.force else { return };
        force.hangs = hangs;
        if hangs && self.record.evidence.is_empty() {
            let saw = "commits hang: it is fenced at once, and not asked to refuse writes first".to_owned();
            self.record.evidence.push(Evidence { server: old.clone(), saw, at_ms: 0 });
        }
    }

    /// Withdraws the presumption that the old primary is dead, because it has responded. The change is persisted so
    /// that a later executor does not rely on the presumption either.
    pub(super) fn presume_alive(&mut self, effects: &mut Vec<Effect>) {
        if self.record.old_primary_dead && !matches!(self.stage, Stage::Begin | Stage::Leave | Stage::Done) {
            effects.push(Effect::Save);
        }
        if let Some(force) = &mut self.force {
            (force.dead, self.record.old_primary_dead) = (false, false);
        }
    }

    /// Starts fencing an old primary that may be alive. Returns true if the receivers must keep running for now, to get
    /// its last transactions.
    pub(super) fn enter_forcing(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        if self.ask_to_hand_over(gate, effects) {
            return true;
        }
        let may_have_more = !self.old.down && !self.old.fenced;
        let Some(force) = &mut self.force else { return false };
        let waits_for_nobody = self.durability.wait_count == 0 && self.record.cause.is_forced();
        if let Some(before) = force.before.as_ref().filter(|_| may_have_more && !force.dead && waits_for_nobody) {
            if !force.hangs {
                force.hand_over = HandOver::Asked;
                self.touch(gate, Action::SetReadOnly, effects);
                return true;
            }
            // Setting `read_only` would block behind the hung commits. Wait only for the transactions that are already
            // committed.
            force.hand_over = HandOver::Sends(before.executed.clone(), gate.now);
            return true;
        }
        self.fence_forced(gate, effects);
        false
    }

    /// Advances the fencing of an old primary that may be alive. Returns true if stopping the receivers may proceed.
    pub(super) fn advance_forcing(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(force) = &self.force else { return true };
        // Refuse the recovery if the fence is not proven in time. If a chosen server may have been written to, aborting
        // is unsafe, so keep retrying the fence.
        if gate.now.since_ms(self.clock.stage_since) >= PROOF_MS && !self.fence_holds() && self.untouched() {
            self.give_up(Phase::Refused, self.unproven(), gate, effects);
            return false;
        }
        match force.hand_over.clone() {
            HandOver::Prepares => {
                self.prepare(gate, effects);
                false
            }
            HandOver::Asked => {
                // Blocking writes failed, and the switchover could not be aborted. Continue by fencing.
                let declined = force.error.is_some() && !self.in_flight.contains_key(&self.record.old_primary);
                if declined || !holds(Rule::WritesStopFirst) {
                    self.end_hand_over(gate, effects);
                }
                false
            }
            HandOver::Sends(set, since) => {
                let returns = self.record.cause.hands_over() && !self.has_begun();
                let received = self.received(&set) || !holds(Rule::HandsOverAll);
                // A switchover also needs a response from the candidate after writes were blocked. If the replicas
                // moved to a dead candidate and back, the old primary could take a second to process their ACKs again.
                let ready = received && (!returns || self.answered_since(since));
                if !ready && (returns || gate.now.since_ms(since) < HAND_OVER_MS) {
                    self.wait_for_replicas(gate, &set, effects);
                } else {
                    self.end_hand_over(gate, effects);
                }
                false
            }
            HandOver::Over => {
                if gate.now >= self.clock.retry_at && !self.spares_old(gate) {
                    self.fence_forced(gate, effects);
                }
                true
            }
        }
    }

    fn end_hand_over(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        // Every replica must be stopped next, and a server runs one action at a time, so wait until none is busy.
        if self.members.keys().any(|addr| self.in_flight.contains_key(addr)) {
            return;
        }
        if let Some(force) = &mut self.force {
            force.hand_over = HandOver::Over;
        }
        self.clock.stage_since = gate.now;
        self.stop_receivers(gate, effects);
        if !self.spares_old(gate) {
            self.fence_forced(gate, effects);
        }
    }

    fn wait_for_replicas(&mut self, gate: Gate, set: &GtidSet, effects: &mut Vec<Effect>) {
        let wanted = |addr: &&ServerAddr| self.record.candidate.as_ref().is_none_or(|candidate| candidate == *addr);
        let open = self.members.iter().filter(|(_, member)| member.failures < FAILURES_MAX).map(|(addr, _)| addr);
        let open = open.filter(|addr| !self.in_flight.contains_key(*addr)).filter(wanted);
        let open: Vec<_> = open.cloned().collect();
        for addr in open.iter().filter(|_| gate.now >= self.clock.retry_at).collect::<Vec<_>>() {
            let wait = Action::WaitApplied { set: set.clone(), wait_ms: HAND_OVER_SLICE_MS };
            self.act(gate, addr, wait, HAND_OVER_SLICE_MS.saturating_add(ACTION_MS), effects);
        }
    }

    /// Checks whether `set` was received by the requested candidate or, if there is none, by any replica.
    fn received(&self, set: &GtidSet) -> bool {
        let has = |addr: &ServerAddr| {
            let seen = self.members.get(addr).and_then(|member| member.seen.as_ref());
            seen.is_some_and(|seen| seen.total().contains(set))
        };
        match &self.record.candidate {
            Some(candidate) => has(candidate),
            None => self.members.keys().any(has),
        }
    }

    /// Checks whether the requested candidate has responded to a probe started at or after `since`.
    fn answered_since(&self, since: Mono) -> bool {
        let next = self.record.candidate.as_ref().and_then(|next| self.members.get(next)?.seen.as_ref());
        next.is_none_or(|seen| seen.began() >= since)
    }

    fn fence_forced(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if !self.old.fenced && !self.old.down && !self.in_flight.contains_key(&self.record.old_primary) {
            self.touch(gate, Action::Fence, effects);
        }
    }

    fn touch(&mut self, gate: Gate, action: Action, effects: &mut Vec<Effect>) {
        if let Some(force) = &mut self.force {
            force.touched = true;
        }
        let old = self.record.old_primary.clone();
        self.act(gate, &old, action, ACTION_MS, effects);
    }

    fn unproven(&self) -> String {
        let (old, stopped) = (&self.record.old_primary, self.stopped());
        let why = match self.force.as_ref().and_then(|force| force.error.as_ref()) {
            Some(error) => format!("fencing it failed: {error}"),
            None => "it does not answer".to_owned(),
        };
        if stopped.is_empty() {
            return format!("no replica answers, and {old} was not fenced: {why}");
        }
        let dead = self.force.as_ref().is_some_and(|force| force.dead);
        match self.durability.fence_needs() {
            needs if dead => {
                let acked = |addr: &&&ServerAddr| self.durability.ackers.contains(**addr);
                let stopped = self.vouching().iter().filter(acked).count();
                format!(
                    "{stopped} of the {needs} replicas answer that must be stopped: {old} may have acknowledged more"
                )
            }
            0 => format!("{old} could still accept writes: {why}, and its commits wait for no acknowledgement"),
            needs => format!(
                "{old} could still accept writes: {why}, and {} of the {needs} replicas that must be stopped are",
                stopped.len()
            ),
        }
    }
}
