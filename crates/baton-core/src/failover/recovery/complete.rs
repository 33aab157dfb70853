//! The last stage of a failover, after the new primary is writable and clients are routed to it: repoints the remaining
//! replicas, lists those that cannot be repointed, and finishes the `MysqlFailover` record.

use super::{
    Phase,
    machine::{ACTION_MS, Effect, Gate, Machine, Stage},
    member::Member,
};
use crate::model::{action::Action, id::ServerAddr, observation::Observation};

/// Time to wait for the remaining replicas before leaving them to housekeeping, in milliseconds.
const COMPLETE_MS: u64 = 30_000;

impl Machine {
    pub(super) fn enter_completing(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.enter(Stage::Complete, Phase::Writable, gate);
        self.record.message = String::new();
        effects.push(Effect::Save);
        // Run `RESET REPLICA ALL` even if a Job does the rest. A new primary that restarts with its channel configured
        // would appear to be a replica of the old one.
        if let Some(new_primary) = self.record.new_primary.clone() {
            self.act(gate, &new_primary, Action::ForgetSource, ACTION_MS, effects);
        }
        self.detach_lost(gate, effects);
        if self.hands_off_when_writable() {
            self.stage = Stage::Handoff;
            return;
        }
        for member in self.members.values_mut() {
            member.failures = 0;
        }
    }

    /// Removes the replication channel of replicas that cannot replicate from the new primary. If such a replica and
    /// the old primary both restarted, the replica would send it semi-sync ACKs again.
    fn detach_lost(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let due = |addr: &ServerAddr, member: &Member| {
            let done = member.probe.as_ref().is_some_and(Observation::done_with_source);
            member.link.stopped
                && done
                && self.record.new_primary.as_ref() != Some(addr)
                && self.lost_reason(addr).is_some()
        };
        let lost = self.members.iter().filter(|(addr, member)| due(addr, member));
        for addr in lost.map(|(addr, _)| addr.clone()).collect::<Vec<_>>() {
            self.act(gate, &addr, Action::ForgetSource, ACTION_MS, effects);
        }
    }

    pub(super) fn advance_completion(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        self.advance_routing(gate, effects);
        let new_primary = self.record.new_primary.clone();
        let others: Vec<_> = self.members.keys().filter(|addr| Some(*addr) != new_primary.as_ref()).cloned().collect();
        for addr in &others {
            self.repoint_replica(addr, gate, effects);
        }
        let busy = self.in_flight.keys().any(|addr| !self.is_old_primary(addr));
        let in_doubt = self.members.values_mut().any(|member| member.awaits_fresh_probe(gate.now));
        if (busy || in_doubt) && gate.now.since_ms(self.clock.stage_since) < COMPLETE_MS {
            return;
        }
        let follows = |addr: &ServerAddr| self.members.get(addr).is_some_and(|member| member.link.follows);
        let left: Vec<_> = others.into_iter().filter(|addr| !follows(addr)).collect();
        let (lost, pending): (_, Vec<_>) = left.into_iter().partition(|addr| self.lost_reason(addr).is_some());
        self.record.lost_replicas = lost;
        self.record.pending_replicas.retain(|carried| !self.members.contains_key(carried));
        self.record.pending_replicas.extend(pending);
        self.record.timings.completed = Some(self.elapsed(gate));
        // Clear any message about waiting for a replica to apply its relay log: that replica is now listed as pending.
        self.record.message = String::new();
        self.enter(Stage::Done, Phase::Succeeded, gate);
        effects.push(Effect::Save);
        effects.push(Effect::Finish);
    }
}
