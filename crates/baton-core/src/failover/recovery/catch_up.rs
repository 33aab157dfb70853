//! Catch-up of the chosen server from the most advanced replica, before any other promotion step (design.md, "Failing
//! over", 5).
//!
//! Neither server reconnects to the old primary, so the old primary stays fenced.

use super::{
    Phase,
    machine::{ACTION_MS, Effect, Gate, Machine, Stage},
    member::FAILURES_MAX,
    promote::{DRAIN_SLICE_MS, source_side_off},
};
use crate::{
    failover::candidate::CatchUp,
    model::{
        action::Action,
        durability::source_side_on,
        id::ServerAddr,
        observation::{Channel, Receiver},
    },
};

impl Machine {
    /// Returns true if the chosen server has every transaction. Otherwise starts the next catch-up action and returns
    /// false.
    pub(super) fn advance_catch_up(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some((CatchUp { from, patience_ms }, new_primary)) =
            self.promotion.catch_up.clone().zip(self.record.new_primary.clone())
        else {
            return true;
        };
        if self.has_caught_up(&new_primary) {
            self.promotion.catch_up = None;
            self.record.message = String::new();
            return true;
        }
        if patience_ms.is_some_and(|patience_ms| gate.now.since_ms(self.clock.stage_since) >= patience_ms) {
            self.reject_new_primary(gate, &format!("timed out fetching missing transactions from {from}"));
            return false;
        }
        if self.members.get(&from).is_some_and(|member| member.failures >= FAILURES_MAX) {
            // The catch-up source keeps failing. Fence again and choose among the replicas that respond now, which also
            // reassesses the data loss.
            self.promotion.catch_up = None;
            self.return_to_fencing(gate);
            for member in self.members.values_mut() {
                member.link.stopped = false;
                member.link.exemption.revoke();
            }
            return false;
        }
        if self.record.message.is_empty() {
            self.record.message =
                format!("{new_primary} is fetching missing transactions from {from} before its promotion");
            effects.push(Effect::Save);
        }
        // Both servers must apply their relay logs first. The source can serve only what it has applied, and repointing
        // the chosen server discards its relay log.
        for server in [&from, &new_primary] {
            if !self.in_flight.contains_key(server)
                && gate.now >= self.clock.retry_at
                && !self.replicates_from(&new_primary, &from)
                && let Some((action, timeout_ms)) = self.drain(server, gate)
            {
                self.act(gate, server, action, timeout_ms, effects);
            }
        }
        let drained = self.drained(&from) && self.drained(&new_primary);
        if self.in_flight.contains_key(&new_primary) || gate.now < self.clock.retry_at {
            return false;
        }
        // A previous executor may have enabled the source side of semi-sync, which would block the applier (M10).
        let waits = self
            .members
            .get(&new_primary)
            .and_then(|member| member.probe.as_ref())
            .filter(|probe| source_side_on(probe));
        if let Some(probe) = waits {
            let off = source_side_off(probe);
            self.act(gate, &new_primary, off, ACTION_MS, effects);
        } else if self.has_promoted_set(&new_primary) {
            self.act(gate, &new_primary, Action::StopReceiver, ACTION_MS, effects);
        } else if self.replicates_from(&new_primary, &from) {
            let set = self.record.promoted_set.clone().unwrap_or_default();
            let wait = Action::WaitApplied { set, wait_ms: DRAIN_SLICE_MS };
            self.act(gate, &new_primary, wait, DRAIN_SLICE_MS.saturating_add(ACTION_MS), effects);
        } else if drained {
            let repoint = Action::Repoint { source: from, semi_sync: None };
            self.act(gate, &new_primary, repoint, ACTION_MS.saturating_mul(2), effects);
        }
        false
    }

    /// Checks whether `channel` on `server` is the temporary catch-up channel that this recovery set up.
    pub(super) fn is_catch_up_channel(&self, server: &ServerAddr, channel: &Channel) -> bool {
        let from = self.promotion.catch_up.as_ref().map(|catch_up| &catch_up.from);
        self.stage == Stage::Promote
            && self.record.phase == Phase::Promoting
            && self.record.new_primary.as_ref() == Some(server)
            && from.is_some()
            && channel.source.as_ref() == from
    }

    fn has_promoted_set(&self, new_primary: &ServerAddr) -> bool {
        let probe = self.members.get(new_primary).and_then(|member| member.probe.as_ref());
        probe.zip(self.record.promoted_set.as_ref()).is_some_and(|(probe, set)| probe.executed.contains(set))
    }

    fn has_caught_up(&self, new_primary: &ServerAddr) -> bool {
        let probe = self.members.get(new_primary).and_then(|member| member.probe.as_ref());
        let stopped = |channel: &Channel| channel.receiver == Receiver::Stopped;
        self.has_promoted_set(new_primary) && probe.is_some_and(|probe| probe.channels.iter().all(stopped))
    }

    fn replicates_from(&self, new_primary: &ServerAddr, from: &ServerAddr) -> bool {
        let probe = self.members.get(new_primary).and_then(|member| member.probe.as_ref());
        let takes = |channel: &Channel| channel.source.as_ref() == Some(from) && channel.receiver != Receiver::Stopped;
        probe.is_some_and(|probe| probe.channels.iter().any(takes))
    }
}
