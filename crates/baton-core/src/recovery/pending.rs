//! Replicas that the previous failover could not repoint. Their receivers are stopped, and only the record shows that
//! they still have to be repointed, so the next failover carries the list forward.

use super::{Recovery, machine::Machine};
use crate::{
    observation::Observation,
    snapshot::{ServerState, Snapshot},
    version::Flavor,
};

impl Recovery {
    /// Checks whether a server has replicated no transaction written after this failover. Always false on MariaDB,
    /// whose positions cannot show this.
    #[must_use]
    pub fn missed_by(&self, seen: &Observation) -> bool {
        let own = seen.executed.of_source(&seen.identity.uuid);
        let newer = |set| seen.executed.subtract(set).subtract(&own);
        seen.identity.version.flavor == Flavor::MySql
            && self.promoted_set.as_ref().is_some_and(|set| newer(set).is_empty())
    }
}

impl Machine {
    /// Copies the replicas that are still pending from `last`, the previous failover. They take no part in this
    /// failover and remain pending.
    pub fn carry_pending(&mut self, last: &Recovery, snapshot: &Snapshot) {
        let last = last.clone().readdressed(snapshot, &self.policy);
        let unmoved = |state: &ServerState| state.last.as_ref().is_none_or(|seen| last.missed_by(seen));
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
        housekeeping,
        id::Epoch,
        observation::Receiver,
        recovery::{Cause, Phase},
        step::Action,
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
            // Call it twice, as happens after a takeover.
            (0..2).for_each(|_| machine.carry_pending(&last, &snapshot));
            assert_eq!(machine.record().pending_replicas, pending);
            let next = Machine::resume(machine.record().clone(), &snapshot, &policy(), "b", (snapshot.at, 0));
            assert!(!next.members.contains_key(&addr("late")), "it is no candidate, and nobody waits for it");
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
            let found = due.iter().any(|duty| duty.server == addr("late") && duty.action == repoint);
            assert_eq!(found, moved, "{of_p} of the reign, pending: {pending}: {due:?}");
        }
    }
}
