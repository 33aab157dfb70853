//! Removes errant GTIDs from a replica's `gtid_executed`.
//!
//! MySQL can only clear the whole set, together with the binary logs, and then restore the rest through `gtid_purged`.
//! In between, the replica would request its source's entire history. The replica must therefore be stopped, and under
//! maintenance so that nothing starts it. The set to restore is persisted first, so that another leader can finish the
//! reset.

use super::{
    Next, OperationRun,
    goal::{Context, act, await_comparison, done, refuse, start},
};
use crate::model::{
    action::Action,
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation},
    snapshot::extra,
    version::Flavor,
};

/// Suffix for the message of every failure that may have left the server without GTIDs.
pub(super) const RESTORE_HINT: &str = " (if the server still has its data but an empty GTID set, set gtid_purged to \
    status.kept.gtids of this MysqlOperation before you start replication)";

/// The state to restore after a GTID reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Kept {
    /// `server_uuid` of the server. It prevents giving the GTIDs to an empty server that has taken over the address.
    pub uuid: String,
    /// The server's executed set without the errant GTIDs.
    pub gtids: GtidSet,
}

impl Context<'_> {
    pub(super) fn reset_errant(&self, addr: &ServerAddr, seen: &Observation, progress: &mut OperationRun) -> Next {
        let (primary, at_primary) = self.primary;
        let has = &seen.executed;
        let reset = |to: &GtidSet| act(addr, Action::ResetGtids { from: has.clone(), to: to.clone() });
        let stopped = seen.channels.iter().all(Channel::stopped);
        let maria = [seen, at_primary].iter().any(|one| one.identity.version.flavor == Flavor::MariaDb);
        match &progress.operation.kept {
            _ if addr == primary => return refuse("this operation does not apply to the primary"),
            _ if maria => return refuse("this operation is not supported on MariaDB"),
            Some(kept) if kept.uuid != seen.identity.uuid => {
                return refuse("a server with a different server_uuid now responds at this address");
            }
            Some(kept) if has.contains(&kept.gtids) => {}
            Some(kept) if has.is_empty() && stopped => return reset(&kept.gtids),
            Some(_) if has.is_empty() => return act(addr, Action::StopReplication),
            Some(_) => {
                return refuse("the server lost its GTID set and has committed other transactions since; rebuild it");
            }
            None if has.is_empty() && !at_primary.executed.is_empty() => {
                return refuse(
                    "the server's GTID set is empty; if an earlier reset cleared it, restore it from \
                     status.kept.gtids of that MysqlOperation",
                );
            }
            None => {}
        }
        let Some(extra) = extra(seen, at_primary) else { return await_comparison() };
        // Exclude transactions that originate on the primary, which may still be committing them.
        let errant = at_primary.not_originated(&extra);
        if errant.is_empty() {
            return self.resume_replication(addr, seen, progress);
        }
        let gtids = has.subtract(&errant);
        match (self.reset_objection(addr, seen, &errant), &progress.operation.kept) {
            (Some(objection), _) => return objection,
            // The persisted GTID set to restore is never replaced, so no leader can act on an outdated version of it.
            (_, Some(kept)) if kept.gtids != gtids => {
                return refuse(
                    "the GTID set of the server or of the primary changed during the operation; create a new \
                     MysqlOperation",
                );
            }
            _ if !stopped => return act(addr, Action::StopReplication),
            (_, Some(_)) => {}
            (_, None) => progress.keep(Kept { uuid: seen.identity.uuid.clone(), gtids: gtids.clone() }),
        }
        reset(&gtids)
    }

    fn reset_objection(&self, addr: &ServerAddr, seen: &Observation, errant: &GtidSet) -> Option<Next> {
        let last = self.last.filter(|last| last.phase.promoted());
        let old = last.and_then(|last| last.old_primary_uuid.as_ref());
        let lacks = |set: &GtidSet| errant.subtract(set) == *errant;
        let brings_none = |channel: &Channel| {
            let source = self.snapshot.source_of(channel).and_then(|source| self.snapshot.last(source));
            source.is_some_and(|source| lacks(&source.total())) && lacks(&channel.received)
        };
        Some(refuse(match () {
            () if self.replaced(addr) || last.is_some_and(|last| last.left().any(|left| left == addr)) => {
                "the server is the old primary or an abandoned failover candidate, so its errant transactions may be \
                 confirmed writes; see status.quarantined of the MysqlCluster"
            }
            () if old.is_some_and(|uuid| !errant.of_source(uuid).is_empty()) => {
                "the errant transactions originate on the old primary and may be confirmed writes; see \
                 status.quarantined of the MysqlCluster"
            }
            () if self.topology.replicas(addr).next().is_some() || !seen.downstream.is_empty() => {
                "the server has replicas that need its binary logs; move them first with RelocateReplicas"
            }
            () if !seen.channels.iter().all(brings_none) => {
                "the server's source may also have the errant transactions, and would send them again"
            }
            () if !seen.settings.closed() => "the server is writable; make it read-only first",
            () if !self.policy.maintenance.contains(addr) => {
                "replication must not start while the GTID set is being reset; put the server under maintenance or \
                 downtime first"
            }
            () => return self.needed(addr),
        }))
    }

    /// Restarts replication once the errant GTIDs are gone. A replica that does not lead to the current primary stays
    /// stopped: a failover may have left it pointing to an old primary, to which it must not send ACKs.
    fn resume_replication(&self, addr: &ServerAddr, seen: &Observation, progress: &OperationRun) -> Next {
        let started = progress.steps.iter().any(|step| step.step == Action::StartReplication.name());
        let below = |channel: &Channel| {
            self.snapshot.source_of(channel).is_some_and(|source| self.snapshot.leads_to(source, self.primary.0))
        };
        match () {
            () if !progress.begun() => done(),
            () if seen.channels.is_empty() || !seen.channels.iter().all(below) => Next::Done(
                "replication was not restarted, because the server does not replicate from the current \
                     primary; repoint it with Relocate"
                    .to_owned(),
            ),
            () => start(addr, seen, started),
        }
    }
}
