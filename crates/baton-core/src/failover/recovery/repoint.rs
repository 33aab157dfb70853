//! Repointing of replicas to the new primary.
//!
//! Replicas that cannot be repointed yet remain pending. Their receivers are stopped, and only the record shows that
//! they still have to be repointed, so the next failover carries the list forward.

use super::{
    Recovery,
    machine::{ACTION_MS, Effect, Gate, Machine},
    member::FAILURES_MAX,
    promote::{PromotionStep, source_side_off},
};
use crate::{
    failover::candidate,
    model::{
        action::Action,
        durability::source_side_on,
        id::ServerAddr,
        observation::Observation,
        policy::{Mode, Policy},
        snapshot::{ServerState, Snapshot},
        version::Flavor,
    },
    rules::{Rule, holds},
};

impl Recovery {
    /// Checks whether a server has replicated no transaction written after this failover. Always false on MariaDB,
    /// whose positions cannot show this.
    pub(crate) fn missed_by(&self, probe: &Observation) -> bool {
        let own = probe.executed.of_source(&probe.identity.uuid);
        let newer = |set| probe.executed.subtract(set).subtract(&own);
        probe.identity.version.flavor == Flavor::MySql
            && self.promoted_set.as_ref().is_some_and(|set| newer(set).is_empty())
    }

    /// Checks whether Baton leaves a server to the user or to another tool: the mode is `DetectOnly`, and the server has
    /// replicated from the new primary, so that this recovery is complete there.
    pub fn releases(&self, probe: &Observation, policy: &Policy) -> bool {
        let uuid = self.uuids().find(|(addr, _)| self.new_primary.as_ref() == Some(*addr));
        let Some(((_, uuid), set)) = uuid.zip(self.promoted_set.as_ref()) else { return false };
        let newer = || match probe.identity.version.flavor {
            Flavor::MySql => probe.executed.subtract(set),
            Flavor::MariaDb => probe.written.beyond(set),
        };
        policy.failover.mode == Mode::DetectOnly && !newer().of_source(uuid).is_empty()
    }
}

impl Machine {
    /// Starts the next action that repoints a replica to the new primary, if one is needed and possible.
    pub(super) fn repoint_replica(&mut self, addr: &ServerAddr, gate: Gate, effects: &mut Vec<Effect>) {
        let Some(new_primary) = self.record.new_primary.clone() else {
            return;
        };
        if self.members.get_mut(addr).is_none_or(|member| member.awaits_fresh_probe(gate.now)) {
            return;
        }
        let Some(member) = self.members.get(addr) else {
            return;
        };
        let due = !member.link.follows && member.failures < FAILURES_MAX && !self.in_flight.contains_key(addr);
        if !due {
            return;
        }
        // Without a probe of the chosen server, this executor cannot determine which replicas can replicate from it.
        if self.members.get(&new_primary).is_none_or(|new_primary| new_primary.probe.is_none()) {
            return;
        }
        if !member.link.stopped {
            self.act(gate, addr, Action::StopReceiver, ACTION_MS, effects);
            return;
        }
        if member.was_made_writable() {
            if self.clients_routed_away() {
                self.act(gate, addr, Action::Fence, ACTION_MS, effects);
            }
            return;
        }
        if self.lost_reason(addr).is_some()
            || self.applier_error(member).is_some()
            || member.in_maintenance && !self.needs_acks_from(addr)
        {
            return;
        }
        let acks = self.semi_sync_setting(addr);
        let undrained = member.probe.as_ref().is_some_and(Observation::moves_undrained);
        let waits = member.probe.as_ref().filter(|probe| source_side_on(probe)).map(source_side_off);
        let reopen = (member.changes.fenced || member.needs_super_read_only()).then_some(Action::SetReadOnly);
        let drain = if undrained { None } else { self.drain(addr, gate) };
        let drain = drain.filter(|_| holds(Rule::DrainBeforeRepoint)).or_else(|| self.restore_binlog_sync(addr));
        let (action, timeout_ms) = match (drain, waits.or(reopen)) {
            (Some(step), _) => step,
            (None, Some(action)) => (action, ACTION_MS),
            (None, None) => (Action::Repoint { source: new_primary, semi_sync: acks }, ACTION_MS.saturating_mul(2)),
        };
        self.act(gate, addr, action, timeout_ms, effects);
    }

    /// Removes the chosen server's channel to a server that was chosen before, which is about to become its replica.
    /// Each would otherwise have the other as its source until the promotion ends. Returns whether to wait for that.
    pub(super) fn detach_from_abandoned_choice(&mut self, gate: Gate, effects: &mut Vec<Effect>) -> bool {
        let Some(chosen) = self.record.new_primary.clone() else { return false };
        let Some(probe) = self.members.get(&chosen).filter(|it| it.failures == 0).and_then(|it| it.probe.as_ref())
        else {
            return false;
        };
        let mut sources = probe.channels.iter().filter_map(|channel| channel.source.as_ref());
        let due = self.promotion.step == PromotionStep::Drain
            && sources.any(|source| self.record.left().any(|left| left == source))
            && self.drained(&chosen)
            // The channel's account is lost with it, and is needed again if this choice is abandoned too.
            && (self.policy.replication_account || !probe.no_account);
        if due {
            self.act(gate, &chosen, Action::ForgetSource, ACTION_MS, effects);
        }
        due
    }

    /// Returns why a stopped replica cannot replicate from the new primary.
    pub(super) fn lost_reason(&self, addr: &ServerAddr) -> Option<String> {
        let new_primary = self.members.get(self.record.new_primary.as_ref()?)?.probe.as_ref()?;
        let (member, promoted) = (self.members.get(addr)?, self.record.promoted_set.as_ref()?);
        let (probe, have) = (member.probe.as_ref()?, new_primary.total().union(promoted));
        let blank = (member.in_maintenance && probe.blank(promoted))
            .then(|| "under maintenance with an empty gtid_executed".to_owned());
        candidate::cannot_follow(probe, new_primary, &have).or(blank)
    }

    /// Copies the replicas that are still pending from `last`, the previous failover. They take no part in this
    /// failover and remain pending.
    pub fn carry_pending(&mut self, last: &Recovery, snapshot: &Snapshot) {
        let last = last.clone().readdressed(snapshot, &self.policy);
        let unmoved = |state: &ServerState| state.last.as_ref().is_none_or(|probe| last.missed_by(probe));
        for addr in last.pending_replicas.iter().filter(|addr| snapshot.servers.get(*addr).is_some_and(unmoved)) {
            let has_part = self.members.contains_key(addr) || *addr == self.record.old_primary;
            if !has_part && !self.record.pending_replicas.contains(addr) {
                self.record.pending_replicas.push(addr.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::{Cause, Phase},
        maintain::housekeeping,
        model::{id::Epoch, observation::Receiver},
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy, transactions},
        },
    };

    /// Builds a cluster in which `x` was the primary before `p` and now replicates from it. `late` is a stopped replica
    /// of `x` with `of_p` transactions written by `p`.
    fn stopped_below_x(of_p: u64) -> (Cluster, Recovery) {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.add("x");
        cluster.add("late");
        let of_x = transactions(cluster.number("x"), 100);
        cluster.follow("late", "x").receiver = Receiver::Stopped;
        cluster.server("late").observation.executed = of_x.union(&transactions(1, of_p));
        cluster.server("p").observation.executed = of_x.union(&transactions(1, 100));
        cluster.follow("x", "p");
        let mut last = recovery(1, "a", &addr("x"));
        (last.phase, last.new_primary, last.promoted_set) = (Phase::Succeeded, Some(addr("p")), Some(of_x));
        last.pending_replicas = vec![addr("late"), addr("r1"), addr("forgotten")];
        (cluster, last)
    }

    #[test]
    fn replica_without_transactions_of_the_last_epoch_stays_pending() {
        for (of_p, pending) in [(0, vec![addr("late")]), (1, Vec::new())] {
            let (mut cluster, last) = stopped_below_x(of_p);
            let snapshot = cluster.look();
            let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
            let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(2), "a", snapshot.at);
            // Call `carry_pending` twice, as happens when another executor takes over.
            (0..2).for_each(|_| machine.carry_pending(&last, &snapshot));
            assert_eq!(machine.record().pending_replicas, pending);
            let next = Machine::resume(machine.record().clone(), &snapshot, &policy(), "b", (snapshot.at, 0));
            assert!(!next.members.contains_key(&addr("late")), "a pending replica takes no part in the failover");
        }
    }

    #[test]
    fn pending_replica_is_repointed_after_its_former_primary_rejoined() {
        for (of_p, pending, moved) in [(0, true, true), (0, false, false), (1, true, false)] {
            let (mut cluster, mut last) = stopped_below_x(of_p);
            last.old_primary = addr("in-between");
            last.pending_replicas.retain(|_| pending);
            cluster.look();
            cluster.advance(10);
            cluster.look_at("p");
            cluster.snapshot.primary = Some(addr("p"));
            let due = housekeeping::due(&cluster.snapshot, &policy(), Some(&last));
            let repoint = Action::Repoint { source: addr("p"), semi_sync: None };
            let found = due.iter().any(|planned| planned.server == addr("late") && planned.action == repoint);
            assert_eq!(found, moved, "{of_p} transactions of the last epoch, pending: {pending}: {due:?}");
        }
    }
}
