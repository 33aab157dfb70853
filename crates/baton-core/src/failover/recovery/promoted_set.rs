//! Checks that the transactions for which a server was chosen still exist (design.md, "Failing over", 4).
//!
//! A restart can discard a relay log between the comparison of the replicas and the promotion.

use super::{Loss, machine::Machine, member::receivers_stopped, promote::PromotionStep};
use crate::{
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation},
    },
    rules::{Rule, holds},
};

impl Machine {
    /// Checks whether the chosen server, or the source of its catch-up, has lost transactions since it was compared. A
    /// restart can discard a relay log, which then appears to be fully applied.
    ///
    /// The last step needs no check: a restart releases the promotion lock, so the earlier steps run again.
    pub(super) fn choice_is_outdated(&self) -> bool {
        let catch_up_source = self.promotion.catch_up.as_ref().map(|catch_up| &catch_up.from);
        let server = catch_up_source.or(self.record.new_primary.as_ref());
        let probe = server.and_then(|server| self.members.get(server)?.probe.as_ref());
        let Some((probe, promoted)) = probe.zip(self.record.promoted_set.as_ref()) else { return false };
        self.promotion.step != PromotionStep::Unfence && lacks_complete_transaction(probe, promoted)
    }

    /// Returns the server that an earlier executor chose, if no stopped replica has the promoted set. That server may
    /// have lost acknowledged transactions before this executor first probed it.
    pub(super) fn doubtful_inherited_choice(&self) -> Option<&ServerAddr> {
        let promoted = self.record.promoted_set.as_ref().filter(|_| self.selection.inherited)?;
        let stopped = self.members.values().filter(|member| member.is_detached_from_old());
        let mut probes = stopped.filter_map(|member| member.probe.as_ref());
        let lost = probes.all(|probe| lacks_complete_transaction(probe, promoted));
        self.record.new_primary.as_ref().filter(|_| lost && holds(Rule::InheritedChoice))
    }

    /// Checks whether the writable `server` lacks part of the promoted set and still has its source. A promotion
    /// removes the source, so this server has booted writable.
    pub(super) fn booted_without_promoted_set(&self, server: &ServerAddr) -> bool {
        let probe = self.members.get(server).and_then(|member| member.probe.as_ref());
        let Some((probe, promoted)) = probe.zip(self.record.promoted_set.as_ref()) else { return false };
        !probe.channels.is_empty() && lacks_complete_transaction(probe, promoted) && holds(Rule::BootIsNoPromotion)
    }

    /// Removes the transactions that the writable `server` lacks from the promoted set, and updates the loss.
    ///
    /// A previous executor may have given up a catch-up, and promoted the server while it could not write the record.
    /// The stored set would then let a replica that has those transactions replicate from a primary without them.
    pub(super) fn correct_outdated_choice(&mut self, server: &ServerAddr) {
        let probe = self.members.get(server).and_then(|member| member.probe.as_ref());
        let Some((probe, stored)) = probe.zip(self.record.promoted_set.as_ref()) else { return };
        let missing = stored.subtract(&probe.executed);
        if missing.is_empty() {
            return;
        }
        self.record.promoted_set = Some(stored.subtract(&missing));
        // With semi-sync, a transaction that a replica has received may never have been confirmed.
        self.record.lost = Some(match (self.record.lost.take(), self.record.wait_count) {
            (Some(Loss::AtLeast(known)), 0) => Loss::AtLeast(known.union(&missing)),
            (_, 0) => Loss::AtLeast(missing),
            (Some(known @ Loss::AtLeast(_)), _) => known,
            _ => Loss::Unknown,
        });
    }
}

/// Checks whether a server has neither received nor executed part of `set`.
///
/// MySQL 5.6 lists a partially received transaction, which a probe leaves out once the running applier has reached it.
/// A restart differs from that, because it empties the received set.
fn lacks_complete_transaction(probe: &Observation, set: &GtidSet) -> bool {
    let applies = |channel: &Channel| channel.applier_running && !channel.received.is_empty();
    let idle = probe.channels.iter().all(applies) && receivers_stopped(probe);
    let partial = u64::from(idle && probe.identity.version.names_half_received());
    set.subtract(&probe.total()).count() > partial
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{observation::Receiver, version::Version},
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy, transactions},
        },
    };

    #[test]
    fn only_a_partial_transaction_on_mysql_5_6_may_be_missing() {
        let lacks = |version, change: fn(&mut Channel), promoted| {
            let mut probe = Cluster::primary_and_replicas(1).server("r1").observation.clone();
            probe.identity.version = version;
            (probe.channels[0].receiver, probe.channels[0].received) = (Receiver::Stopped, transactions(1, 100));
            change(&mut probe.channels[0]);
            lacks_complete_transaction(&probe, &transactions(1, promoted))
        };
        let (old, new) = (Version::mysql(5, 6, 51), Version::mysql(8, 0, 40));
        assert!(!lacks(new, |_| {}, 100));
        assert!(lacks(new, |_| {}, 101));
        assert!(!lacks(old, |_| {}, 101));
        assert!(lacks(old, |_| {}, 102));
        assert!(lacks(old, |channel| channel.applier_running = false, 101));
        assert!(lacks(old, |channel| channel.received = GtidSet::default(), 101));
    }

    #[test]
    fn successor_corrects_a_promoted_set_that_the_new_primary_never_reached() {
        let cases = [
            (100, 0, Loss::None),
            (110, 0, Loss::AtLeast(transactions(1, 110).subtract(&transactions(1, 100)))),
            (110, 1, Loss::Unknown),
        ];
        for (stored, wait_count, loss) in cases {
            let mut cluster = Cluster::primary_and_replicas(2);
            cluster.server("r2").observation.channels[0].received = transactions(1, stored);
            let snapshot = cluster.look();
            let mut record = recovery(1, "a", &addr("p"));
            (record.new_primary, record.promoted_set) = (Some(addr("r1")), Some(transactions(1, stored)));
            (record.wait_count, record.lost) = (wait_count, Some(Loss::None));
            let mut machine = Machine::resume(record, &snapshot, &policy(), "b", (snapshot.at, 0));
            for (server, member) in &mut machine.members {
                member.probe = snapshot.last(server).cloned();
            }

            machine.correct_outdated_choice(&addr("r1"));

            assert_eq!(machine.record.promoted_set, Some(transactions(1, 100)));
            assert_eq!(machine.record.lost, Some(loss));
            assert_eq!(machine.lost_reason(&addr("r2")).is_some(), stored > 100);
        }
    }
}
