//! Constructors of the initial `MysqlFailover` record, which is persisted before any server is changed, and of the
//! state machine: for a new recovery, and for one resumed from its record.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Cause, FailedRole, Phase, Recovery, Timings,
    ack_wait::AckWait,
    forced::Forced,
    job::Handoff,
    machine::{Clock, Machine, Stage},
    member::{Member, PromotionWrites, receivers_stopped},
    old_primary::OldPrimaryState,
    persist::Persisted,
    promote::Promotion,
    reopen::Reopening,
    route::Routing,
    select::Selection,
};
use crate::{
    failover::{hook, reopen},
    model::{
        durability::Durability,
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
        observation::{FailureKind, Observation},
        policy::{Policy, SemiSync},
        snapshot::{Reach, ServerState, Snapshot},
        time::Mono,
    },
};

impl Recovery {
    /// Creates a `MysqlFailover` record in phase `Pending` for the recovery of `cause.server`, with all other fields
    /// empty.
    pub fn intent(part: FailedRole, epoch: Epoch, executor: &str, cause: Cause) -> Self {
        Self {
            record: String::new(),
            part,
            phase: Phase::Pending,
            epoch,
            executor: executor.to_owned(),
            job: None,
            old_primary: cause.server.clone(),
            cause,
            candidate: None,
            switchover: None,
            consent: None,
            evidence: Vec::new(),
            candidates: Vec::new(),
            old_primary_uuid: None,
            server_uuids: BTreeMap::new(),
            old_primary_set: None,
            required_set: None,
            old_primary_dead: false,
            new_primary: None,
            promoted_set: None,
            lost: None,
            lost_replicas: Vec::new(),
            pending_replicas: Vec::new(),
            resting_replicas: Vec::new(),
            ackers: Vec::new(),
            gone_ackers: Vec::new(),
            unknown_ackers: 0,
            wait_count: 0,
            lossless: false,
            revision: None,
            starts_alone: false,
            steps: Vec::new(),
            began_ms: None,
            timings: Timings::default(),
            hooks: Vec::new(),
            message: String::new(),
            acknowledged: false,
        }
    }
}

impl Machine {
    /// Creates the machine for a new recovery of `cause.server`, the primary in `snapshot`.
    ///
    /// `first_sign` is the time at which the first failed probe ended. The caller sets the record's name through
    /// [`Machine::record_mut`].
    pub fn new(
        snapshot: &Snapshot,
        policy: &Policy,
        cause: Cause,
        epoch: Epoch,
        executor: &str,
        first_sign: Mono,
    ) -> Self {
        let old_primary = cause.server.clone();
        let durability = Durability::found(snapshot, &old_primary);
        let old_primary_set = last_executed_set(snapshot, &old_primary);
        let required =
            snapshot.required_set(&old_primary).filter(|_| old_primary_set.is_some() && !durability.lossless);
        let record = Recovery {
            required_set: required.cloned(),
            old_primary_set,
            // A restart has reset semi-sync on a primary that is made writable again.
            revision: snapshot.protects(&old_primary).filter(|_| !cause.reopens()),
            starts_alone: policy.may_run_alone(),
            old_primary_uuid: server_uuid(snapshot, &old_primary),
            server_uuids: other_server_uuids(snapshot, &old_primary),
            ackers: durability.ackers.iter().cloned().collect(),
            unknown_ackers: durability.unknown_ackers,
            wait_count: durability.wait_count,
            lossless: durability.lossless,
            hooks: hook::plan(&policy.hooks, FailedRole::Primary, &cause),
            ..Recovery::intent(FailedRole::Primary, epoch, executor, cause)
        };
        let mut machine = Self::build(record, snapshot, policy, durability, first_sign);
        machine.note_stopped_for_maintenance();
        if machine.old_confirms_nothing(snapshot) {
            machine.routing.plan_single_change();
        }
        machine
    }

    /// Checks whether the failed primary has no process, or is unreachable and about to lose its lossless semi-sync
    /// replicas. Clients that are still routed to it then lose nothing.
    fn old_confirms_nothing(&self, snapshot: &Snapshot) -> bool {
        let reach = snapshot.servers.get(&self.record.old_primary).map(ServerState::reach);
        let silent = matches!(reach, Some(Reach::Failing(failure)) if failure.kind == FailureKind::Silent);
        let needs_acks = self.durability.lossless && self.durability.wait_count > 0;
        self.forced.is_none() && !self.record.cause.reopens() && (self.old.down || silent && needs_acks)
    }

    /// Records the replicas under maintenance whose receivers are already stopped. Later they could not be
    /// distinguished from those that this recovery stops.
    pub(super) fn note_stopped_for_maintenance(&mut self) {
        for (addr, member) in &mut self.members {
            member.in_maintenance =
                self.policy.exclusion_reason(addr).is_some() && member.probe.as_ref().is_some_and(receivers_stopped);
        }
        let resting = self.members.iter().filter(|(_, member)| member.in_maintenance);
        self.record.resting_replicas = resting.map(|(addr, _)| addr.clone()).collect();
    }

    /// Resumes a recovery from its `MysqlFailover` record. The state machine fences again, whatever phase was reached,
    /// unless the new primary is already writable.
    ///
    /// `since` is the time from which no other executor can act. `wall_ms` is the current Unix time in milliseconds.
    pub fn resume(
        record: Recovery,
        snapshot: &Snapshot,
        policy: &Policy,
        executor: &str,
        (since, wall_ms): (Mono, u64),
    ) -> Self {
        let before = record.clone();
        let record = record.readdressed(snapshot, policy);
        let is_left = |was: &ServerAddr, uuid: &String| !record.uuids().any(|known| known == (was, uuid));
        let left = before.uuids().filter(|(was, uuid)| is_left(was, uuid)).map(|(was, _)| was.clone()).collect();
        let (durability, closed_stored) = (record.durability(), record.stored().closed);
        let first_sign = Mono(snapshot.at.0.saturating_sub(record.elapsed_ms(wall_ms)));
        let mut machine = Self::build(record, snapshot, policy, durability, first_sign);
        machine.include_all_servers(snapshot);
        if machine.record.phase == Phase::Pending {
            machine.record.pending_replicas.retain(|addr| !machine.members.contains_key(addr));
        }
        (machine.record.executor, machine.persisted.old_fenced_or_dead, machine.former_addrs) =
            (executor.to_owned(), closed_stored, left);
        machine.record.old_primary_dead &= machine.forced.as_ref().is_some_and(|forced| forced.dead);
        let detached = machine.detached_replicas();
        for (addr, member) in &mut machine.members {
            member.require_fresh_probe(since, snapshot.at);
            // The previous executor may have written the epoch row to any replica, or made it writable.
            member.changes.promotion = PromotionWrites::Possible;
            member.changes.needs_restore = machine.record.cause.is_switchover() && detached.contains(addr);
        }
        if let Some(forced) = &mut machine.forced {
            forced.resumed = true;
            // Only without semi-sync does a probe of the chosen server show all its transactions. With semi-sync, its
            // replicas may have one that it has not committed yet.
            let back = machine.record.cause.is_switchover() && machine.record.wait_count == 0;
            forced.writable_at_takeover = machine.old.writable.as_ref().filter(|_| back).map(|_| since);
        }
        machine.selection.inherited = machine.record.new_primary.is_some();
        let chosen = machine.record.new_primary.as_ref();
        if let Some(member) = chosen.and_then(|addr| machine.members.get_mut(addr)) {
            member.changes.maybe_writable = true;
        }
        machine
    }

    /// Returns the replicas that receive nothing from the old primary. The previous executor may have stopped or
    /// repointed them.
    fn detached_replicas(&self) -> BTreeSet<ServerAddr> {
        let gets_nothing = |probe: &Observation| receivers_stopped(probe) || self.is_repointed(probe);
        let detached = |member: &Member| !member.in_maintenance && member.probe.as_ref().is_some_and(gets_nothing);
        self.members.iter().filter(|(_, member)| detached(member)).map(|(addr, _)| addr.clone()).collect()
    }

    fn build(record: Recovery, snapshot: &Snapshot, policy: &Policy, durability: Durability, first_sign: Mono) -> Self {
        let known = snapshot.replicas_of(&record.old_primary).into_iter().map(|(addr, _)| addr);
        // Also match replicas by source UUID. If the old primary's pod was recreated and failed again, the record and
        // the snapshot have different addresses for it.
        let of_old = |probe: &Observation| {
            let uuid = record.old_primary_uuid.as_ref();
            uuid.is_some() && probe.channels.iter().any(|channel| channel.source_uuid.as_ref() == uuid)
        };
        let also = |(addr, state): (_, &ServerState)| state.last.as_ref().is_some_and(of_old).then_some(addr);
        let from_record = record.ackers.iter().chain(&record.new_primary);
        let evaluated = record.candidates.iter().map(|candidate| &candidate.server);
        let members = known
            .chain(snapshot.servers.iter().filter_map(also))
            .chain(from_record)
            .chain(evaluated)
            .filter(|addr| **addr != record.old_primary)
            // Leave out a server that is being rebuilt. If it was a semi-sync replica, it counts as an unreachable one.
            .filter(|addr| !policy.rebuilding.contains(*addr) || record.new_primary.as_ref() == Some(*addr))
            .map(|addr| {
                let mut member = Member::from_snapshot(snapshot, addr, record.new_primary.as_ref());
                member.in_maintenance =
                    record.resting_replicas.contains(addr) && policy.exclusion_reason(addr).is_some();
                (addr.clone(), member)
            })
            .collect();
        let old_state = snapshot.servers.get(&record.old_primary);
        let refused =
            |reach: Reach<'_>| matches!(reach, Reach::Failing(failure) if failure.kind == FailureKind::Refused);
        let answering = old_state.and_then(|state| state.answering());
        let reopens = record.cause.reopens();
        let old = OldPrimaryState {
            before_failure: snapshot.last(&record.old_primary).filter(|_| answering.is_none() || reopens).cloned(),
            writable: answering.filter(|probe| probe.settings.writable()).cloned(),
            down: old_state.is_some_and(|state| refused(state.reach())),
            ..OldPrimaryState::default()
        };
        let reopen = Reopening {
            attempt: None,
            abort_reason: None,
            // An aborted recovery restores the old primary's previous semi-sync wait count instead of using the
            // persisted semi-sync membership.
            membership: reopen::persisted_membership(snapshot, policy, &record.old_primary)
                .filter(|_| reopens && !record.starts_alone),
            // A non-empty reason means that a user requested the recovery.
            objection: reopens
                .then(|| reopen::objection(snapshot, policy, &record.old_primary, !record.cause.reason.is_empty()))
                .flatten(),
        };
        let now = snapshot.at;
        Self {
            forced: Forced::of(&record, snapshot.last(&record.old_primary), answering.is_some()),
            policy: policy_of(&record, policy),
            record,
            durability,
            stage: Stage::Begin,
            clock: Clock { first_sign, stage_since: now, progress_at: now, retry_at: now },
            old,
            members,
            former_addrs: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            timeouts: BTreeMap::new(),
            ack_wait: AckWait::default(),
            selection: Selection::default(),
            promotion: Promotion::default(),
            routing: Routing::new(now),
            persisted: Persisted::default(),
            reopen,
            handoff: Handoff::default(),
        }
    }
}

/// Returns the policy under which `record` was decided. A Job does not know how [`Policy::adapt_to`] has changed it.
fn policy_of(record: &Recovery, policy: &Policy) -> Policy {
    let mut policy = policy.clone();
    if policy.may_run_alone() && !record.starts_alone {
        policy.semi_sync = record.revision.map(|_| SemiSync { acks: record.wait_count, zones: 1, lowers: false });
    }
    policy
}

/// Returns a server's last known executed set, unless it is too long to persist.
fn last_executed_set(snapshot: &Snapshot, server: &ServerAddr) -> Option<GtidSet> {
    let set = snapshot.last(server).map(|probe| probe.executed.clone());
    set.filter(|set| set.to_string().len() <= Recovery::SET_LEN_MAX)
}

/// Returns a server's `server_uuid`: from its own probe, or else from its replicas if they all agree.
fn server_uuid(snapshot: &Snapshot, server: &ServerAddr) -> Option<String> {
    let own = snapshot.last(server).map(|probe| probe.identity.uuid.clone());
    let from_replicas = || {
        let replicas = snapshot.replicas_of(server).into_iter().filter_map(|(_, state)| state.last.as_ref());
        let channels = replicas.flat_map(|probe| &probe.channels);
        let of = channels.filter(|channel| snapshot.source_of(channel) == Some(server));
        let mut uuids: Vec<_> = of.filter_map(|channel| channel.source_uuid.as_ref()).collect();
        uuids.dedup();
        match uuids[..] {
            [only] => Some(only.clone()),
            _ => None,
        }
    };
    own.or_else(from_replicas)
}

/// Returns the known UUIDs of all servers except the primary, by address.
///
/// Servers that take no part in the recovery are included. One may have the same identity as a failed server (MariaDB
/// has only a numeric `server_id`), and must not be mistaken for that server at a new address.
fn other_server_uuids(snapshot: &Snapshot, primary: &ServerAddr) -> BTreeMap<ServerAddr, String> {
    let others = snapshot.servers.iter().filter(|(addr, _)| *addr != primary);
    let known =
        |(addr, state): (&ServerAddr, &ServerState)| Some((addr.clone(), state.last.as_ref()?.identity.uuid.clone()));
    others.filter_map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::{Cluster, addr, uuid};

    #[test]
    fn uuid_of_an_unprobed_primary_comes_from_its_replicas() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        let of = |cluster: &Cluster| server_uuid(&cluster.snapshot, &addr("p"));
        assert_eq!(of(&cluster), Some(uuid(1)));
        cluster.snapshot.servers.get_mut(&addr("p")).unwrap().last = None;
        assert_eq!(of(&cluster), Some(uuid(1)), "the replicas report the UUID");
        let replica = cluster.snapshot.servers.get_mut(&addr("r2")).unwrap();
        replica.last.as_mut().unwrap().channels[0].source_uuid = Some(uuid(9));
        assert_eq!(of(&cluster), None, "the replicas report different UUIDs");
    }
}
