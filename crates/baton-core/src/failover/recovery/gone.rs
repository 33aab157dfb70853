//! Servers that the user has declared permanently gone (`goneServers`). The recovery does not wait for them.

use super::{
    Evidence,
    machine::{Machine, Stage},
};
use crate::model::{id::ServerAddr, policy::Policy, snapshot::Snapshot};

impl Machine {
    /// Removes `gone` from the replicas that must be stopped. Commits that only they had are lost, and `policy` decides
    /// whether that is acceptable.
    ///
    /// Returns false, and changes nothing, if fencing is already over or the recovery is a switchover.
    pub fn declare_gone(&mut self, gone: &[ServerAddr], snapshot: &Snapshot, policy: &Policy) -> bool {
        if !matches!(self.stage, Stage::Begin | Stage::Fence) || self.record.cause.is_switchover() {
            return false;
        }
        let old = self.record.old_primary.clone();
        self.durability = std::mem::take(&mut self.durability).without(gone, snapshot, &old);
        self.record.ackers = self.durability.ackers.iter().cloned().collect();
        self.record.gone_ackers = self.durability.gone.iter().cloned().collect();
        self.record.unknown_ackers = self.durability.unknown_ackers;
        self.record.lossless = self.durability.lossless;
        let at_ms = i64::try_from(snapshot.at.since_ms(self.clock.first_sign)).unwrap_or(i64::MAX);
        let saw = "declared permanently lost by the user (spec.goneServers)".to_owned();
        let declared_gone = |server: &ServerAddr| Evidence { server: server.clone(), saw: saw.clone(), at_ms };
        self.record.evidence.extend(gone.iter().map(declared_gone));
        self.policy = policy.clone();
        if self.stage == Stage::Fence {
            self.persisted.retry_at.get_or_insert(self.clock.stage_since);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::Cause,
        model::{id::Epoch, observation::FailureKind, time::Mono},
        testing::snapshot::{Cluster, addr, policy},
    };

    #[test]
    fn gone_servers_are_stored_in_the_record_for_the_next_executor() {
        let mut cluster = Cluster::primary_and_replicas(3);
        cluster.semi_sync(2);
        cluster.look();
        ["p", "r1"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Refused));
        let snapshot = cluster.look();
        let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", Mono(0));
        assert!(machine.declare_gone(&[addr("r1")], &snapshot, &policy()));
        assert_eq!(machine.durability.fence_needs(), 2);
        assert_eq!(machine.record().durability(), machine.durability);
    }
}
