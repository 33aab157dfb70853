//! State that a recovery leaves on the servers if its `MysqlFailover` record is deleted. The executor then stops
//! immediately, and no other executor can resume from the record.

use super::{Phase, machine::Machine};
use crate::model::id::ServerAddr;

impl Machine {
    /// Returns the replicas whose receivers this recovery may have stopped and has not restarted.
    ///
    /// The list is empty once another server may have replaced the old primary, which must then get no more semi-sync
    /// ACKs.
    pub fn left_stopped(&self) -> Vec<ServerAddr> {
        let replaced =
            self.members.values().any(|member| member.changes.maybe_writable) || self.past_point_of_no_return();
        // When a read-only primary is made writable again, `needs_restore` marks receivers to start that this recovery
        // did not stop.
        let needs_restore = self
            .members
            .iter()
            .filter(|(_, member)| member.changes.needs_restore && !replaced && !self.record.cause.reopens());
        needs_restore.map(|(addr, _)| addr.clone()).collect()
    }

    /// Checks whether the recovery went too far to be undone by starting receivers, or to be replaced by a new
    /// recovery.
    ///
    /// That is the case if replicas were repointed to the chosen server, if that server may have an epoch row or client
    /// writes, or if a switchover may have blocked writes. Always false for a forced failover, whose record belongs to
    /// the user and is never recreated.
    pub fn is_irreversible(&self) -> bool {
        let changed = self
            .members
            .values()
            .any(|member| member.changes.repointed || member.changes.maybe_writable || member.epoch_sent());
        // A previous executor may have made the chosen server writable, even if it is read-only now.
        let begun = changed || self.past_point_of_no_return();
        let cause = &self.record.cause;
        let switching_over = cause.is_switchover() && self.record.phase != Phase::Pending;
        (begun || switching_over) && !cause.is_forced() && !cause.reopens()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::{
            Cause,
            machine::{Event, Gate},
        },
        model::{id::Epoch, observation::FailureKind},
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    #[test]
    fn receivers_are_left_stopped_until_another_server_may_be_the_primary() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.fail("p", FailureKind::Silent);
        let snapshot = cluster.look();
        let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", snapshot.at);
        let gate = Gate { now: snapshot.at, leader_until: snapshot.at.plus_ms(2000) };
        machine.step(gate, Event::Start);
        assert!(machine.left_stopped().is_empty());
        machine.step(gate, Event::Begun(Ok(())));
        assert_eq!(machine.left_stopped(), [addr("r1"), addr("r2")]);
        assert!(!machine.is_irreversible());
        machine.members.get_mut(&addr("r1")).unwrap().changes.maybe_writable = true;
        assert!(machine.left_stopped().is_empty() && machine.is_irreversible());
        let mut record = machine.record().clone();
        (record.phase, record.new_primary) = (Phase::Fencing, Some(addr("r1")));
        let mut next = Machine::resume(record, &snapshot, &policy(), "b", (snapshot.at, 0));
        for last in [0, 1] {
            let chosen = next.members.get_mut(&addr("r1")).unwrap();
            (chosen.link.stopped, chosen.changes.maybe_writable) = (true, false);
            let probe = chosen.probe.as_mut().unwrap();
            probe.executed = probe.executed.union(&transactions(2, last));
            assert_eq!(next.is_irreversible(), last > 0, "{last} transactions originated on r1");
        }
    }
}
