//! Switchover: a planned change of a healthy primary (design.md, "Switching over").
//!
//! To keep the write outage short, everything that can be prepared is prepared while clients still write: the candidate
//! and the semi-sync replicas that it will need catch up, and its promotion lock is taken.
//! Then the old primary blocks writes; it cancels the attempt itself if a running statement would delay it. The
//! candidate must get the remaining transactions within the time that the user allows.
//!
//! Any failure before the candidate may have an epoch row makes the old primary writable again. If the old primary has
//! died in the meantime, an ordinary failover follows.

use super::{
    Phase,
    binlog_rotation::endangers_binlog,
    forced::{Forced, RECEIVE_SLICE_MS, WriteStop},
    machine::{ACTION_MS, Effect, Gate, MARGIN_MS, Machine, RETRY_MS, Stage},
    member::{Exemption, FAILURES_MAX, Member},
};
use crate::{
    failover::candidate::cannot_follow,
    model::{
        action::{Action, ActionError},
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Observation, Receiver},
        time::Mono,
    },
    rules::{Rule, holds},
};

/// Time that the candidate gets to catch up while clients still write, in milliseconds.
const CATCH_UP_MS: u64 = 10_000;
/// Maximum wait for the old primary to block writes, in milliseconds. The server's own timeout is shorter.
const BLOCK_MS: u64 = 1500;
/// Remaining leadership required to block writes and, in the next constant, to keep them blocked, in milliseconds. If
/// the API server becomes unreachable, the leader must still have time to make the old primary writable again.
const BLOCK_LEAD_MS: u64 = 1500;
const UNBLOCK_LEAD_MS: u64 = 900;
/// The same with semi-sync. MySQL notices replicas that have reconnected only once a second, counted from when they
/// left. They must be back before the first of these times, because leadership may end before the second.
const UNBLOCK_LEAD_SEMI_SYNC_MS: u64 = 1300;
/// Time that stopping the receivers may take before the read-only old primary is also fenced directly, in milliseconds.
const DIRECT_FENCE_DELAY_MS: u64 = 500;

impl Machine {
    /// Starts preparing a switchover. Returns false if this is not a switchover, or if the old primary is dead, was
    /// never probed or is already fenced.
    pub(super) fn start_switchover(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(forced) = self.forced.as_mut().filter(|forced| !forced.dead && forced.before.is_some()) else {
            return false;
        };
        if !self.record.cause.is_switchover() || self.old.down || self.old.fenced {
            return false;
        }
        forced.write_stop = WriteStop::Preparing;
        self.prepare_switchover(gate, effects);
        true
    }

    /// Lets the candidate catch up and takes its promotion lock while clients still write. Then blocks writes on the
    /// old primary.
    pub(super) fn prepare_switchover(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(forced) = &self.forced else { return };
        let lease_ms = gate.remaining_ms().saturating_sub(MARGIN_MS);
        let candidate = self.record.candidate.clone().filter(|addr| self.members.contains_key(addr));
        // Skip the candidate's catch-up and early promotion lock after a takeover: writes may already be blocked, so
        // clients must not wait for them. On any failure the old primary is made writable again.
        if let Some(candidate) = candidate.filter(|_| !forced.resumed && self.promotion.early_lock.is_none()) {
            let set = self.awaited_backlog(&candidate, gate);
            let probe = self.members.get(&candidate).and_then(|member| member.probe.as_ref());
            let caught_up = probe.is_some_and(|probe| probe.executed.contains(&set));
            if gate.now < self.clock.retry_at {
                return;
            }
            let replicas_ready = self.prepare_semi_sync_replicas(&candidate, &set, gate, effects);
            if !self.prepare_connections(&candidate, gate, effects)
                || caught_up && self.rotate_binlog(&candidate, gate, effects)
            {
                return;
            }
            if !caught_up {
                let wait = Action::WaitApplied { set, wait_ms: RECEIVE_SLICE_MS };
                self.act(gate, &candidate, wait, RECEIVE_SLICE_MS.saturating_add(ACTION_MS), effects);
            } else if replicas_ready && lease_ms >= MARGIN_MS {
                let claim = Action::Claim { epoch: self.record.epoch, valid_ms: lease_ms };
                self.act(gate, &candidate, claim, ACTION_MS.min(lease_ms), effects);
            }
            return;
        }
        let since = forced.writable_at_takeover.filter(|_| !forced.dead && !self.old.down);
        let serves = forced.resumed && !forced.dead && !self.old.down && self.old.writable.is_some();
        if let Some(chosen) = since.and_then(|since| self.unprobed_choice(since)) {
            self.probe_chosen(&chosen, gate, effects);
            return;
        }
        // After a takeover, the pre-checks may be long outdated. Probe the old primary; if it is writable, the
        // switchover is aborted.
        if serves && !self.past_point_of_no_return() {
            let old = self.record.old_primary.clone();
            self.act(gate, &old, Action::Look, ACTION_MS, effects);
            return;
        }
        // Block writes only if enough leadership remains to undo the block without renewing the Lease.
        if gate.remaining_ms() >= BLOCK_LEAD_MS {
            self.block_writes(gate, effects);
        }
    }

    /// Prepares the replicas that are to send ACKs to `candidate`, and returns whether enough of them are ready. A
    /// replica cannot be repointed while its applier is stopped. Before MySQL 8.4 it must also apply its relay log, so it
    /// first catches up with `set`.
    fn prepare_semi_sync_replicas(
        &mut self,
        candidate: &ServerAddr,
        set: &GtidSet,
        gate: Gate,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let ackers = self.durability.ackers.iter().filter(|addr| *addr != candidate);
        let ackers = ackers.filter(|addr| self.policy.exclusion_reason(addr).is_none());
        let usable = ackers.filter_map(|addr| {
            let member = self.members.get(addr).filter(|member| member.failures < FAILURES_MAX)?;
            let probe = member.probe.as_ref().filter(|_| self.applier_error(member).is_none())?;
            Some((addr.clone(), preparation(probe, set)))
        });
        let (ready, due): (Vec<_>, Vec<_>) = usable.partition(|(_, action)| action.is_none());
        if self.record.starts_alone
            || due.is_empty()
            || u32::try_from(ready.len()).is_ok_and(|ready| ready >= self.record.wait_count)
        {
            return true;
        }
        for (addr, action) in due.into_iter().filter_map(|(addr, action)| Some((addr, action?))) {
            self.act(gate, &addr, action, RECEIVE_SLICE_MS.saturating_add(ACTION_MS), effects);
        }
        false
    }

    /// Returns the server that a previous executor chose, if it has not been probed since the takeover at `since`.
    fn unprobed_choice(&self, since: Mono) -> Option<ServerAddr> {
        let chosen = self.record.new_primary.as_ref()?;
        let member = self.members.get(chosen)?;
        let known = member.link.stopped || member.probe.as_ref().is_some_and(|probe| probe.began() >= since);
        (!known).then(|| chosen.clone())
    }

    /// Probes the server that a previous executor chose. The old primary stays writable meanwhile, however long that
    /// server is unreachable.
    fn probe_chosen(&mut self, chosen: &ServerAddr, gate: Gate, effects: &mut Vec<Effect>) {
        let silent = self.members.get(chosen).is_some_and(|member| member.error.is_some());
        if silent {
            self.mark_blocked(
                &format!("waiting for {chosen} to respond, because the interrupted switchover may have promoted it"),
                effects,
            );
        }
        if gate.now >= self.clock.retry_at {
            self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
            self.act(gate, chosen, Action::Look, ACTION_MS, effects);
        }
    }

    /// Handles the probe of the old primary after a takeover. If it is writable, the previous executor either aborted
    /// the switchover or had not blocked writes yet, and this executor aborts it.
    pub(super) fn on_old_probed_after_takeover(&mut self, result: Result<Box<Observation>, ActionError>) {
        let interruption = self.describe_interruption();
        let Some(forced) = &mut self.forced else { return };
        forced.error = match result {
            Ok(probe) => {
                self.old.writable = Some(*probe).filter(|probe| probe.settings.writable());
                let serves = self.old.writable.is_some();
                // The previous executor may have made the old primary read-only, in which case an abort must make it
                // writable again.
                forced.touched |= forced.resumed && !serves;
                serves.then_some(interruption)
            }
            Err(error) => Some(error.to_string()),
        };
    }

    fn block_writes(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(forced) = &mut self.forced else { return };
        (forced.write_stop, forced.touched, forced.blocked_since) = (WriteStop::Requested, true, Some(gate.now));
        self.clock.stage_since = gate.now;
        let old = self.record.old_primary.clone();
        self.act(gate, &old, Action::BlockWrites, BLOCK_MS, effects);
    }

    /// Tracks the preparation of the candidate and its promotion lock. A step that fails for a cause that may pass is
    /// repeated, because clients still write. After any other failure the switchover is aborted.
    pub(super) fn track_early_lock(
        &mut self,
        gate: Gate,
        server: &ServerAddr,
        (action, began): (&Action, Mono),
        error: Option<&ActionError>,
    ) {
        if error.is_some() && self.promotion.early_lock.as_ref().is_some_and(|(claimed, _)| claimed == server) {
            // The error may have closed the session, which releases the promotion lock.
            self.promotion.early_lock = None;
        }
        let preparing = |forced: &&mut Forced| forced.write_stop == WriteStop::Preparing && !forced.resumed;
        let of_candidate = self.record.candidate.as_ref() == Some(server);
        let Some(forced) = self.forced.as_mut().filter(preparing).filter(|_| of_candidate) else { return };
        match (action, error) {
            (_, Some(error)) if error.is_transient(action) && !error.found_no_process() => {
                // A rotation that is still running would stop the applier while writes are blocked. Its repeat waits for it.
                if let Some(member) = self.members.get_mut(server) {
                    member.changes.binlog_rotated &= !matches!(action, Action::FlushBinaryLogs { .. });
                }
                self.ack_wait.note_error(error);
                self.clock.retry_at = gate.now.plus_ms(RETRY_MS);
            }
            (Action::FlushBinaryLogs { .. }, Some(error)) if !endangers_binlog(action, error) => {}
            (_, Some(error)) => forced.error = Some(error.to_string()),
            (Action::FlushBinaryLogs { .. }, None) => {
                // The applier has waited for the rotation.
                let probe = self.members.get(server).and_then(|member| member.probe.as_ref());
                self.promotion.backlog.add(&probe.map(Observation::total).unwrap_or_default());
            }
            (Action::Claim { valid_ms, .. }, None) => {
                let until = began.plus_ms(valid_ms.saturating_sub(DIRECT_FENCE_DELAY_MS));
                self.promotion.early_lock = Some((server.clone(), until));
            }
            (_, None) => {}
        }
    }

    /// Consumes the promotion lock that was taken early. Returns true if it is on `new_primary` and stays valid long
    /// enough to write the epoch and make the server writable.
    pub(super) fn take_early_lock(&mut self, new_primary: &ServerAddr, now: Mono) -> bool {
        self.promotion.early_lock.take().is_some_and(|(server, until)| server == *new_primary && now < until)
    }

    /// Returns the action, and its timeout, that stops a replica from sending ACKs to the old primary.
    ///
    /// Normally this stops the receiver. In a switchover, a semi-sync replica is instead repointed straight to the
    /// candidate, before the choice is made, because connecting is the slowest part of the write outage. This is safe
    /// because the old primary is read-only by then and the candidate has all its confirmed commits.
    pub(super) fn detach_action(&self, addr: &ServerAddr, member: &Member, gate: Gate) -> (Action, u64) {
        if member.may_be_exempt() {
            return (Action::Look, ACTION_MS);
        }
        // The action must end before leadership does, so that it has either happened or never will when the next leader
        // starts.
        let timeout_ms = ACTION_MS.min(gate.remaining_ms().saturating_sub(MARGIN_MS));
        let goes = self.record.new_primary.is_none() && self.write_block_suffices() && timeout_ms >= MARGIN_MS;
        let next = self.record.candidate.as_ref().filter(|_| goes);
        let join = next.and_then(|next| self.join(addr, member, next));
        join.map_or((Action::StopReceiver, ACTION_MS), |join| (join, timeout_ms))
    }

    /// Checks whether a replica is still being repointed to the candidate. The old primary must stay read-only until
    /// that ends, or the replica could bring new transactions of the old primary to the candidate.
    pub(super) fn early_repoint_in_flight(&self) -> bool {
        self.in_flight.values().any(|(action, _)| matches!(action, Action::Join { .. }))
    }

    /// Returns the action that repoints a semi-sync replica to `next`, if the replica can change its source while its
    /// applier runs.
    fn join(&self, addr: &ServerAddr, member: &Member, next: &ServerAddr) -> Option<Action> {
        let (replica, source) = (member.probe.as_ref()?, self.members.get(next)?.probe.as_ref()?);
        let [channel] = &replica.channels[..] else { return None };
        let runs = channel.replicates() && channel.auto_position;
        let acks =
            addr != next && self.durability.ackers.contains(addr) && self.policy.exclusion_reason(addr).is_none();
        // With a zone requirement, the semi-sync replicas can be selected only after the new primary is chosen.
        let zoned = self.policy.semi_sync.is_some_and(|spec| spec.zones > 1);
        let live = runs && replica.identity.version.can_repoint_receiver_alone() && member.failures == 0;
        let has = source.total();
        let can = acks && live && !zoned && !self.record.starts_alone && cannot_follow(replica, source, &has).is_none();
        can.then(|| Action::Join { source: next.clone(), has })
    }

    /// Records that a replica was repointed to the candidate before the choice was made.
    pub(super) fn note_early_repoint(&mut self, server: &ServerAddr, action: &Action) {
        let Action::Join { source, .. } = action else { return };
        let ahead = self.record.new_primary.is_none() && self.record.candidate.as_ref() == Some(source);
        let fencing = self.stage == Stage::Fence;
        if let Some(member) = self.members.get_mut(server).filter(|_| ahead) {
            // If the switchover was aborted in the meantime, mark the replica to be repointed back.
            (member.link.follows, member.changes.needs_restore) = (fencing, !fencing);
            match fencing {
                true => member.link.exemption = Exemption::Granted,
                false => member.link.exemption.revoke(),
            }
        }
    }

    /// Checks whether the old primary of a switchover may still be writable. Clients stay routed to it until writes are
    /// blocked.
    pub(super) fn old_may_accept_writes(&self) -> bool {
        self.forced.as_ref().is_some_and(Forced::old_may_accept_writes) && self.record.cause.is_switchover()
    }

    /// Checks whether to postpone fencing the read-only old primary directly, because stopping the receivers may soon
    /// prove that it confirms nothing.
    pub(super) fn postpones_direct_fence(&self, gate: Gate) -> bool {
        self.write_block_suffices() && gate.now.since_ms(self.clock.stage_since) < DIRECT_FENCE_DELAY_MS
    }

    /// Checks whether a switchover has blocked writes on an old primary with lossless semi-sync. Stopped receivers then
    /// suffice to fence it. A direct fence is avoided because disabling semi-sync can take a second, during which the
    /// server accepts no connections.
    pub(super) fn write_block_suffices(&self) -> bool {
        let blocked =
            self.forced.as_ref().is_some_and(|forced| forced.blocked_since.is_some() && forced.error.is_none());
        let copied = self.durability.lossless && self.durability.wait_count > 0;
        self.record.cause.is_switchover() && copied && blocked && self.old.writable.is_none()
    }

    /// Handles the result of blocking writes on the old primary.
    pub(super) fn on_writes_blocked(&mut self, gate: Gate, result: Result<GtidSet, &ActionError>) {
        let Some(forced) = &mut self.forced else { return };
        match result {
            Ok(set) => forced.write_stop = WriteStop::Draining(set, gate.now),
            // Blocking writes had no effect, so there is nothing to undo unless a previous executor blocked them.
            Err(ActionError::Refused { .. } | ActionError::Precondition { .. } | ActionError::Locked { .. }) => {
                forced.touched = forced.resumed && self.old.writable.is_none();
            }
            Err(ActionError::Contact { .. }) => {}
        }
    }

    /// Records that probes show the primary to be dead during a switchover, or while it is being made writable again.
    /// The recovery stops waiting for it.
    pub fn note_primary_dead(&mut self) {
        if let Some(reopen) = self.reopen.attempt.as_mut().filter(|_| self.forced.is_none()) {
            reopen.gone = true;
        }
        if self.record.cause.is_switchover() && self.forced.as_ref().is_some_and(|forced| !forced.dead) {
            self.presume_dead();
        }
    }

    /// Aborts a switchover that cannot proceed, if the point of no return has not been passed.
    pub(super) fn abort_failed_switchover(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        if let Some(reason) = self.switchover_abort_reason(gate) {
            self.abort(Phase::Failed, reason, gate, effects);
        }
    }

    /// Checks whether any server may have transactions of the new epoch. This is the point of no return.
    pub(super) fn past_point_of_no_return(&self) -> bool {
        let epoch_sent = self.members.values().any(Member::epoch_sent) && holds(Rule::NoWayBack);
        epoch_sent && !self.rolls_back_late() || !self.chosen_servers_unwritten()
    }

    fn switchover_abort_reason(&self, gate: Gate) -> Option<String> {
        let (switchover, forced) = self.record.switchover.as_ref().zip(self.forced.as_ref())?;
        if !matches!(self.stage, Stage::Fence | Stage::Promote) || self.past_point_of_no_return() {
            return None;
        }
        let (old, limit_ms) = (&self.record.old_primary, switchover.max_block_ms);
        if self.old.down && !forced.dead {
            return Some(format!("primary {old} is down, or another server has its address"));
        }
        let is_blocked = forced.after.is_some() || self.old.fenced || self.record.timings.fenced.is_some();
        let may_lose = !is_blocked && !self.durability.lossless && holds(Rule::SwitchoverProof);
        if forced.dead && may_lose && !self.accepts_loss() {
            return Some(format!("primary {old} has failed, and may have confirmed commits that no replica has"));
        }
        if let Some(error) = forced.error.as_ref().filter(|_| forced.old_may_accept_writes()) {
            return Some(error.clone());
        }
        // Once writes are blocked, abort at the candidate's first error instead of keeping clients waiting. A full
        // server is the exception, because the recovery makes room on it.
        let next = self.record.candidate.as_ref().and_then(|next| self.members.get(next));
        let preparing = forced.write_stop == WriteStop::Preparing && !forced.resumed;
        let timed_out =
            forced.write_stop == WriteStop::Preparing && gate.now.since_ms(self.clock.stage_since) >= CATCH_UP_MS;
        let error = next.and_then(|next| next.error.as_ref()).filter(|_| !forced.dead);
        if let Some(error) = error.filter(|error| timed_out || !preparing && !error.server_full) {
            return Some(error.message.clone());
        }
        if timed_out {
            let behind = "the candidate or its semi-sync replicas did not catch up with the primary in time";
            return Some(format!("{behind}; writes were not blocked"));
        }
        let lead_ms = if self.record.wait_count > 0 { UNBLOCK_LEAD_SEMI_SYNC_MS } else { UNBLOCK_LEAD_MS };
        if forced.blocked_since.is_some() && gate.remaining_ms() < lead_ms {
            return Some(
                "the API server did not renew the operator's Lease in time while writes were blocked".to_owned(),
            );
        }
        let allowed_ms = limit_ms.saturating_add(self.choice_wait_ms(gate));
        let too_long = forced.blocked_since.is_some_and(|since| gate.now.since_ms(since) >= allowed_ms);
        let waits = match &forced.write_stop {
            _ if self.awaits_persisted_choice() && !self.chosen_is_applying() => {
                "the API server had not stored the choice of the new primary".to_owned()
            }
            WriteStop::Preparing | WriteStop::Requested => format!("{old} had not become read-only"),
            WriteStop::Draining(..) => "the candidate had not received all transactions".to_owned(),
            WriteStop::Finished => "the candidate's promotion had not finished".to_owned(),
        };
        too_long.then(|| format!("writes were blocked for the maximum of {limit_ms} ms, and {waits}"))
    }
}

/// Returns the next action that a semi-sync replica needs before it can be repointed without delay.
fn preparation(probe: &Observation, set: &GtidSet) -> Option<Action> {
    if probe.channels.iter().any(|channel| !channel.applier_running && channel.applier_error.is_none()) {
        return Some(Action::StartApplier);
    }
    let receives = probe.channels.iter().any(|channel| channel.receiver == Receiver::Running);
    let behind = receives && !probe.repoints_live() && !probe.executed.contains(set);
    behind.then(|| Action::WaitApplied { set: set.clone(), wait_ms: RECEIVE_SLICE_MS })
}
