//! Inputs of a cluster's task other than probe results: the spec, the persisted status, the MysqlFailover records and
//! the epoch.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use baton_core::{
    failover::{
        cooldown::Past,
        recovery::{JobReservation, Recovery},
        request::Request,
    },
    maintain::{operation::Operation, relocation::cooldown::Earlier},
    model::{
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        membership::Membership,
        policy::Policy,
        snapshot::workload::Recorded,
        time::Mono,
    },
};

/// The spec and persisted status of a `MysqlCluster`, as last read.
#[derive(Debug, Clone)]
pub struct Desired {
    /// The configuration from the spec.
    pub policy: Policy,
    /// `status.primary`.
    pub primary: Option<ServerAddr>,
    /// `status.epoch`.
    pub epoch: Epoch,
    /// `status.semiSync`, if Baton manages semi-sync.
    pub semi_sync: Option<Membership>,
    /// Entries of `status.servers` that were discovered and have a role in the cluster. A process that starts while no
    /// other server can report them learns of them here.
    pub known: BTreeSet<ServerAddr>,
    /// `status.primaryWorkload`.
    pub workload: Option<Recorded>,
}

impl Desired {
    /// Creates a desired state with only a policy, a primary and an epoch. The rest of the status is empty.
    pub fn new(policy: Policy, primary: Option<ServerAddr>, epoch: Epoch) -> Self {
        Self { policy, primary, epoch, semi_sync: None, known: BTreeSet::new(), workload: None }
    }
}

/// MysqlFailover records and open user requests of a cluster, as last read. A user's request is persisted only in its
/// own resource.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct History {
    /// Summaries of all retained MysqlFailover records.
    pub past: Vec<Past>,
    /// Name of the MysqlFailover record of an unfinished recovery.
    pub unfinished: Option<String>,
    /// Whether the unfinished recovery is a switchover.
    #[serde(default)]
    pub switching: bool,
    /// Reservation of the unfinished recovery for a Job. The leader must not resume the recovery until it expires.
    #[serde(skip)]
    pub hold: Option<JobReservation>,
    /// The latest recovery that replaced the primary.
    pub last: Option<Recovery>,
    /// Failover and switchover requests that have not started, oldest first.
    #[serde(skip)]
    pub requests: Vec<Request>,
    /// The loss that each request for a guided recovery accepts, by the UID of the request.
    #[serde(skip)]
    pub accepted_losses: BTreeMap<String, GtidSet>,
    /// The newest recovery of the primary, if it has promoted no server.
    #[serde(skip)]
    pub unresolved: Option<Box<Recovery>>,
    /// Relocations of the replicas of failed intermediate primaries.
    pub relocations: Vec<Earlier>,
    /// Name of the MysqlFailover record of an unfinished replica relocation.
    pub relocating: Option<String>,
    /// Unfinished `MysqlOperation` requests, oldest first, or `None` if they were not read.
    #[serde(skip)]
    pub operations: Option<Vec<Operation>>,
    /// Set after the API server forbade creating a MysqlFailover record: the time until which this is reported, and the
    /// reason.
    #[serde(skip)]
    pub barred: Option<(Mono, String)>,
}

impl History {
    /// Replaces the history with `read`, which was read `passed_ms` after the previous one.
    ///
    /// Recoveries that this process has just run are kept if `read` does not show them yet. They keep aging, even if
    /// their record was deleted. A known record ages by at most `passed_ms`, so a wall clock that jumps ahead cannot
    /// end a cooldown early.
    pub fn renew(&mut self, mut read: Self, passed_ms: u64) {
        let newer = |own: &Recovery| read.last.as_ref().is_none_or(|last| last.epoch < own.epoch);
        let own = self.last.take().filter(newer);
        // A stale read omits the MysqlFailover record, or shows it as unfinished.
        let late = |past: &Past| {
            let known = read.past.iter().find(|known| known.name == past.name);
            known.is_none_or(|known| past.phase.finished() && !known.phase.finished())
        };
        let newest = own.as_ref().and_then(|own| self.past.iter().find(|past| past.name == own.record));
        let opened = self.past.iter().filter(|past| past.reopened).min_by_key(|past| past.age_ms);
        let kept = newest.into_iter().chain(opened).filter(|past| late(past));
        let age_ms = |past: &Past| past.age_ms.saturating_add(passed_ms);
        let kept: Vec<_> = kept.map(|past| Past { age_ms: age_ms(past), ..past.clone() }).collect();
        for past in &mut read.past {
            let known = self.past.iter().find(|known| known.name == past.name);
            past.age_ms = known.map_or(past.age_ms, |known| past.age_ms.min(age_ms(known)));
        }
        for past in &kept {
            read.past.retain(|known| known.name != past.name);
            if past.phase.finished() && read.unfinished.as_ref() == Some(&past.name) {
                (read.unfinished, read.hold) = (None, None);
            }
        }
        let last = own.or_else(|| read.last.take());
        for operation in read.operations.iter_mut().flatten() {
            // An operation stays pinned to the primary at its first read.
            if let Some(known) = self.operations.iter().flatten().find(|known| known.uid == operation.uid) {
                operation.seen.clone_from(&known.seen);
            }
        }
        let operations = read.operations.take().or_else(|| self.operations.take());
        let barred = self.barred.take();
        *self = Self { last, operations, barred, ..read };
        self.past.extend(kept);
    }

    /// Returns the newest recovery of the primary if it has promoted no server, unless the read is known to be stale.
    pub fn unresolved(&self) -> Option<&Recovery> {
        self.unresolved.as_deref().filter(|record| self.last.as_ref().is_none_or(|last| last.epoch < record.epoch))
    }

    /// Checks whether the last failover that involved `server` replaced it with another server.
    pub fn replaced(&self, server: &ServerAddr) -> bool {
        let about = |past: &&Past| {
            let named = [&past.made, &past.old].into_iter().flatten().any(|addr| addr == server);
            named && past.phase.promoted() && !past.reopened
        };
        let newest = self.past.iter().filter(about).min_by_key(|past| past.age_ms);
        let by_last = self.last.as_ref().is_some_and(|last| last.replaced(server));
        by_last || newest.is_some_and(|past| past.made.as_ref() != Some(server))
    }
}

/// Returns the primary according to the newer of the status and the last MysqlFailover record. The record wins if the
/// status still names the server that it replaced, because the executor may have died before the status was updated.
pub(crate) fn recorded_primary(desired: &Desired, last: Option<&Recovery>) -> Option<ServerAddr> {
    let replaced = |record: &&Recovery| {
        record.epoch >= desired.epoch && desired.primary.as_ref().is_none_or(|primary| *primary == record.old_primary)
    };
    let promoted = last.filter(replaced).and_then(|record| record.new_primary.clone());
    promoted.or_else(|| desired.primary.clone())
}

/// Inputs of a decision in addition to the snapshot.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// The spec and persisted status.
    pub desired: &'a Desired,
    /// The cluster's MysqlFailover records.
    pub history: &'a History,
    /// The highest known epoch.
    pub epoch: Epoch,
    /// Whether a `MysqlOperation` asks to make the primary writable.
    pub opening: bool,
    /// The next failover or switchover request, and its age in milliseconds.
    pub request: Option<(&'a Request, u64)>,
    /// The recovery that this process is executing.
    pub recovering: Option<&'a Recovery>,
    /// Relocations of the replicas of failed intermediate primaries, finished or not.
    pub relocations: &'a [Earlier],
    /// Replicas to which read traffic was routed so far, or `None` if that is unknown.
    pub readers: Option<&'a BTreeSet<ServerAddr>>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{
        failover::recovery::Phase,
        testing::{record::recovery, snapshot::addr},
    };

    fn past(phase: Phase) -> Past {
        let name = "shop-7".to_owned();
        Past { name, phase, age_ms: 0, acknowledged: false, made: Some(addr("r1")), old: None, reopened: false }
    }

    #[test]
    fn a_server_stays_replaced_until_a_failover_makes_it_the_primary_again() {
        let made = |old: &str, new: &str, age_ms| Past {
            old: Some(addr(old)),
            made: Some(addr(new)),
            age_ms,
            ..past(Phase::Succeeded)
        };
        let mut history = History { past: vec![made("p", "r1", 900), made("r1", "r2", 500)], ..History::default() };
        let replaced = |history: &History| ["p", "r1", "r2"].map(|name| history.replaced(&addr(name)));
        assert_eq!(replaced(&history), [true, true, false]);
        history.past.push(made("r2", "p", 100));
        assert_eq!(replaced(&history), [false, true, true]);
        history.past.push(Past { phase: Phase::Refused, ..made("p", "r1", 10) });
        assert_eq!(replaced(&history), [false, true, true]);
    }

    /// A lagging watch must not allow another failover during the cooldown, or cause a finished recovery to be resumed.
    #[test]
    fn stale_read_does_not_undo_a_recovery_of_this_process() {
        let done = recovery(7, "a", &addr("p"));
        let own = || History { past: vec![past(Phase::Succeeded)], last: Some(done.clone()), ..History::default() };
        let begun =
            History { past: vec![past(Phase::Promoting)], unfinished: Some("shop-7".to_owned()), ..History::default() };
        for late in [History::default(), begun] {
            let mut history = own();
            history.renew(late, 700);
            assert_eq!(history.past, [Past { age_ms: 700, ..past(Phase::Succeeded) }]);
            assert_eq!((history.unfinished, history.last.as_ref()), (None, Some(&done)));
        }
        // A recovery that was handed to a Job stays unfinished.
        let mut history = History { past: vec![past(Phase::Writable)], ..own() };
        let left = History { past: vec![past(Phase::Writable)], unfinished: Some("shop-7".to_owned()), ..own() };
        history.renew(left, 0);
        assert_eq!(history.unfinished.as_deref(), Some("shop-7"));
        let mut history = own();
        let read = Past { acknowledged: true, ..past(Phase::Succeeded) };
        history.renew(History { past: vec![read.clone()], last: Some(done.clone()), ..History::default() }, 0);
        assert_eq!(history.past, [read], "a read that shows the finished record replaces the local copy");
    }

    #[test]
    fn wall_clock_jump_does_not_age_a_record() {
        let read = |age_ms| History { past: vec![Past { age_ms, ..past(Phase::Succeeded) }], ..History::default() };
        let mut history = read(5000);
        for (wall_age_ms, is) in [(3_605_500, 5500), (6000, 6000), (3_606_500, 6500), (0, 0)] {
            history.renew(read(wall_age_ms), 500);
            assert_eq!(history.past, read(is).past);
        }
    }

    #[test]
    fn latest_recovery_is_kept_after_its_record_is_deleted() {
        let named = |epoch: u64| Past { name: format!("shop-{epoch}"), ..past(Phase::Succeeded) };
        let opened = Past { reopened: true, ..named(8) };
        let read = |past: &[Past], epoch| {
            let last = Some(recovery(epoch, "a", &addr("p")));
            History { past: past.to_vec(), last, ..History::default() }
        };
        let mut history = read(&[named(9), opened.clone(), named(7), named(6)], 9);
        for _ in 0..2 {
            history.renew(read(&[named(7), named(6)], 7), 0);
            assert_eq!(history.past, [named(7), named(6), named(9), opened.clone()]);
            assert_eq!(history.last.as_ref().map(|last| last.epoch), Some(Epoch(9)));
        }
    }
}
