//! The epoch rows of abandoned promotions (design.md, "Baton's own transactions").
//!
//! A chosen server that fails after its epoch write has a transaction that the other servers lack. No client depends on
//! it, so it must neither look like a split brain nor keep a switchover from being rolled back. Another server therefore
//! adopts it: that server gets an empty transaction with the same GTID, once the binary log has shown that Baton wrote
//! the original.

use super::{
    machine::{ACTION_MS, Effect, Gate, Machine, RETRY_MS},
    member::Member,
    promote::source_side_off,
};
use crate::model::{
    action::{Action, ActionError},
    durability::source_side_on,
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Observation, SemiSyncSource},
    version::Flavor,
};

/// Progress of rolling a switchover back after the epoch write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LateRollback {
    /// A client may have written to a chosen server.
    Impossible,
    /// The old primary is still adopting the epoch row.
    Preparing,
    /// The old primary may be made writable again.
    Allowed,
}

impl Machine {
    /// Disables the source side of semi-sync on the stopped servers that were chosen before, other than `chosen`. An
    /// epoch row that waits for an ACK there then commits, and shows in the server's GTID set. No client can be waiting,
    /// because those servers are read-only. Returns whether the caller must wait for that.
    pub(super) fn reveal_epoch_rows(
        &mut self,
        chosen: Option<&ServerAddr>,
        gate: Gate,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let waits = |addr: &&ServerAddr| {
            let member = self.members.get(*addr).filter(|member| member.may_have_writes() && member.error.is_none());
            let probe = member.filter(|member| member.link.stopped).and_then(|member| member.probe.as_ref());
            Some(*addr) != chosen && probe.is_some_and(|probe| probe.settings.closed() && source_side_on(probe))
        };
        let waiting: Vec<_> = self.chosen_servers().filter(waits).cloned().collect();
        for addr in &waiting {
            self.act(gate, addr, Action::SemiSyncSource { on: false, wait_count: 0 }, ACTION_MS, effects);
        }
        !waiting.is_empty()
    }

    /// Lets the stopped replicas adopt the epoch rows that others of them have. Returns whether the caller must wait for
    /// that.
    pub(super) fn share_epoch_rows(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let replicas = self.stopped_replicas();
        let usable = |(addr, _): &(&ServerAddr, &Observation)| self.policy.exclusion_reason(addr).is_none();
        let due = replicas.iter().filter(usable).find_map(|target| Some((target, self.next_adoption(target)?)));
        let Some((target, (from, set))) = due else { return false };
        self.adopt(target, &from, set, gate, effects);
        true
    }

    /// Prepares the rollback of a switchover whose target failed after the epoch write, and which cannot continue with
    /// another server.
    ///
    /// The rollback is allowed if no client can have a commit that the old primary lacks. An executor that has taken
    /// over cannot know that, because its predecessor may have made any chosen server writable.
    pub(super) fn prepare_late_rollback(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> LateRollback {
        let forced = self.forced.as_ref().filter(|forced| !forced.resumed && !forced.dead && !self.old.down);
        let old = forced.filter(|_| self.record.cause.is_switchover()).and_then(|forced| forced.after.clone());
        let Some(old) = old.filter(|old| self.old.writable.is_none() && !old.settings.writable()) else {
            return LateRollback::Impossible;
        };
        if !self.members.iter().all(|(addr, member)| self.commits_are_visible(addr, member)) {
            return LateRollback::Impossible;
        }
        if self.reveal_epoch_rows(None, gate, effects) {
            return LateRollback::Preparing;
        }
        let addr = self.record.old_primary.clone();
        if let Some((from, set)) = self.next_adoption((&addr, &old)) {
            self.adopt((&addr, &old), &from, set, gate, effects);
            return LateRollback::Preparing;
        }
        let counts = |member: &&Member| member.is_detached_from_old() || member.changes.unfence_sent;
        let mut probes = self.members.values().filter(counts).filter_map(|member| member.probe.as_ref());
        match probes.all(|probe| self.written_by_chosen(probe, &old).is_empty()) {
            true => LateRollback::Allowed,
            false => LateRollback::Impossible,
        }
    }

    /// Checks that a server confirms no commit now, and that the stopped replicas have each one that it has confirmed.
    fn commits_are_visible(&self, addr: &ServerAddr, member: &Member) -> bool {
        let Some(probe) = member.probe.as_ref().filter(|_| member.changes.unfence_sent) else { return true };
        let lossless = probe.semi_sync.source.as_ref().is_some_and(SemiSyncSource::lossless);
        let copied = lossless && member.is_down() && self.cannot_get_acks(addr, member);
        let intact = self.members.values().all(|member| member.forgot.is_none());
        intact && (member.link.stopped && probe.settings.closed() || copied)
    }

    /// Returns the transactions on a server that a chosen server wrote, and that `target` lacks.
    fn written_by_chosen(&self, probe: &Observation, target: &Observation) -> GtidSet {
        let probed = self.chosen_servers().filter_map(|addr| self.members.get(addr)?.probe.as_ref());
        let recorded = self.chosen_servers().filter_map(|addr| self.record.server_uuids.get(addr));
        let uuids: Vec<_> = probed.map(|probe| &probe.identity.uuid).chain(recorded).collect();
        let lacking = probe.total().subtract(&target.total()).subtract(&self.old_set().cloned().unwrap_or_default());
        target.not_originated(&lacking.of_origins(|origin| uuids.iter().any(|uuid| *uuid == origin)))
    }

    /// Returns a stopped replica and those of its transactions that `target` has yet to try to adopt.
    fn next_adoption(&self, (addr, target): (&ServerAddr, &Observation)) -> Option<(ServerAddr, GtidSet)> {
        if target.identity.version.flavor != Flavor::MySql || target.settings.writable() {
            return None;
        }
        let stopped = self.members.iter().filter(|(_, member)| member.link.stopped);
        let readable = stopped.filter(|(_, member)| self.applier_error(member).is_none());
        let mut sets = readable
            .filter_map(|(from, member)| Some((from.clone(), self.written_by_chosen(member.probe.as_ref()?, target))));
        sets.find(|(from, set)| {
            let adoption = (addr.clone(), Action::AdoptOwnTransactions { from: from.clone(), set: set.clone() });
            (1..=Action::ADOPTED_MAX).contains(&set.count()) && !self.selection.adoptions.contains(&adoption)
        })
    }

    /// Starts the next action with which `target` adopts `set`. The replica `from` must first apply it, and the empty
    /// transactions must not wait for ACKs.
    fn adopt(
        &mut self,
        (addr, target): (&ServerAddr, &Observation),
        from: &ServerAddr,
        set: GtidSet,
        gate: Gate,
        effects: &mut Vec<Effect>,
    ) {
        if gate.now < self.selection.adopt_at {
            return;
        }
        let (server, (action, timeout_ms)) = match self.drain(from, gate) {
            Some(step) => (from, step),
            None if source_side_on(target) => (addr, (source_side_off(target), ACTION_MS)),
            None => (addr, (Action::AdoptOwnTransactions { from: from.clone(), set }, ACTION_MS.saturating_mul(2))),
        };
        self.act(gate, server, action, timeout_ms, effects);
    }

    /// Notes the result of an action. An adoption is repeated only after an error whose cause may pass, and any error
    /// delays its next step.
    pub(super) fn note_adoption(
        &mut self,
        gate: Gate,
        server: &ServerAddr,
        action: &Action,
        error: Option<&ActionError>,
    ) {
        if error.is_some() {
            self.selection.adopt_at = gate.now.plus_ms(RETRY_MS);
        }
        let settled = error.is_none_or(|error| !error.is_transient(action));
        if settled && matches!(action, Action::AdoptOwnTransactions { .. }) {
            self.selection.adoptions.push((server.clone(), action.clone()));
        }
    }
}
