//! Plans the replica repairs that the spec enables, and those of the servers that Baton runs. Repairs start threads
//! that stopped without an error of their own, repoint replicas whose source does not receive the primary's writes, and
//! make writable replicas read-only. Threads that Baton itself may have left stopped are started with any spec.
//!
//! Repairs have the lowest priority. They never touch a server under maintenance, a server with errant transactions, or
//! an existing server that the last failover has replaced. The number of attempts is limited, so a thread that a user
//! keeps stopping eventually stays stopped.

pub mod attempts;

use std::collections::BTreeMap;

use super::{
    housekeeping::may_be_replaced,
    relocation::{obstacle, only_channel, toward},
};
use crate::{
    failover::recovery::Recovery,
    model::{
        action::{Action, PlannedAction},
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        pods::misses,
        policy::Policy,
        snapshot::{ServerState, Snapshot, contact::no_connection},
        topology::{Role, Topology},
        version::Flavor,
    },
};

/// The repairs that are possible now, and the reasons why others are not.
#[derive(Debug, Clone, Default)]
pub struct Repairs {
    /// Repair actions that are due, at most one for each server.
    pub due: Vec<PlannedAction>,
    /// For each server that cannot be repaired, the reason.
    pub reasons: BTreeMap<ServerAddr, String>,
}

/// Finds the replicas to repair. Returns nothing while the primary is not writable.
pub fn find(snapshot: &Snapshot, topology: &Topology, policy: &Policy, last: Option<&Recovery>) -> Repairs {
    let mut repairs = Repairs::default();
    let primary = topology.primary.as_ref().and_then(|addr| {
        let seen = snapshot.answering(addr)?;
        seen.settings.writable().then_some((addr, seen))
    });
    let Some(primary) = primary else { return repairs };
    let enabled = |addr: &ServerAddr| {
        policy.repair_replicas || policy.is_instance(addr) && !may_be_replaced(snapshot, last, primary.0)
    };
    for (addr, state) in snapshot.servers.iter().filter(|(addr, it)| enabled(addr) || it.restart_ends_at.is_some()) {
        let Some(seen) = state.answering().filter(|seen| !seen.channels.is_empty()) else { continue };
        // Housekeeping makes an old primary a replica. After a switchover, or on an instance, it is then like any other.
        let follows = |channel: &Channel| snapshot.source_of(channel) == Some(primary.0);
        let rejoined = seen.channels.iter().any(follows) && !seen.settings.offline_mode;
        let old = last.is_some_and(|record| {
            let ordinary = rejoined && (record.cause.is_switchover() || policy.is_instance(addr));
            record.phase.promoted() && record.old_primary == *addr && !ordinary
        });
        if addr == primary.0 || old || policy.exclusion_reason(addr).is_some() || errant(state, primary.1) {
            continue;
        }
        match (Case { snapshot, topology, policy, addr, state, seen, primary }).repair() {
            Ok(Some((action, reason)))
                if enabled(addr) || matches!(action, Action::StartReceiver | Action::StartApplier) =>
            {
                repairs.due.push(PlannedAction { server: addr.clone(), action, reason });
            }
            Ok(_) => {}
            Err(reason) => {
                repairs.reasons.insert(addr.clone(), format!("not repaired automatically: {reason}"));
            }
        }
    }
    repairs
}

/// Returns whether a server has errant transactions. Excludes those that originate on the primary, which may still be
/// committing them.
fn errant(state: &ServerState, primary: &Observation) -> bool {
    !primary.not_originated(&state.errant).is_empty()
}

/// The inputs for repairing one replica.
struct Case<'a> {
    snapshot: &'a Snapshot,
    topology: &'a Topology,
    policy: &'a Policy,
    addr: &'a ServerAddr,
    state: &'a ServerState,
    seen: &'a Observation,
    primary: (&'a ServerAddr, &'a Observation),
}

type Due = Option<(Action, &'static str)>;

impl Case<'_> {
    fn repair(&self) -> Result<Due, String> {
        let channel = only_channel(self.seen)?;
        let member = self.topology.members.get(self.addr);
        // Only a direct replica can send semi-sync ACKs, so instances do not replicate from each other.
        // The primary's former address may belong to another instance by now.
        let outdated = channel.receiver == Receiver::Stopped && misses(self.addr, channel, self.primary.0, self.policy);
        let direct = self.snapshot.source_of(channel) == Some(self.primary.0) && !outdated;
        let indirect = self.policy.is_instance(self.addr) && !direct;
        let fed = member.is_some_and(|member| member.depth.is_some()) && !indirect;
        let below = fed && matches!(self.topology.role_of(self.addr), Role::Replica | Role::IntermediatePrimary);
        match () {
            () if below && self.seen.settings.writable() => Ok(Some((Action::SetReadOnly, "the replica is writable"))),
            () if channel.stopped() && self.seen.blank(&self.primary.1.executed) => {
                Err("the GTID set is empty, so the replica would request the primary's whole history".to_owned())
            }
            () if !fed => self.wrong_source(),
            () if !channel.applier_running => applier(channel),
            () if channel.receiver == Receiver::Stopped => self.receiver(channel),
            () => Ok(None),
        }
    }

    /// Plans the repair of a replica whose source does not receive the primary's writes.
    fn wrong_source(&self) -> Result<Due, String> {
        let ring = self.topology.rings.iter().any(|ring| ring.contains(self.addr));
        // A server that was only discovered may belong to another cluster. Rings and co-primaries are not repaired.
        if !self.state.named || ring || self.topology.co_primary(self.addr).is_some() {
            return Ok(None);
        }
        if let Some(obstacle) = obstacle(self.seen, self.primary.1, self.primary.1) {
            return Err(format!(
                "the replica's source does not receive the primary's writes, and the replica cannot be repointed to \
                 the primary: {}",
                obstacle.reason()
            ));
        }
        let (action, _) = toward(self.seen, self.primary.0)?;
        Ok(Some((action, "the replica's source does not receive the primary's writes")))
    }

    fn receiver(&self, channel: &Channel) -> Result<Due, String> {
        // Do not start the receiver while its source is unresponsive. That is a failure of the source.
        let source = self.snapshot.source_of(channel).and_then(|addr| self.snapshot.servers.get(addr));
        if source.is_none_or(|source| source.answering().is_none()) {
            return Ok(None);
        }
        if let Some(error) = channel.receiver_error.as_ref().filter(|error| !no_connection(error)) {
            return Err(format!("the receiver thread stopped with error {}", error.code));
        }
        // On MariaDB, starting the receiver can discard unapplied relay logs.
        let discards = self.seen.identity.version.flavor == Flavor::MariaDb && !channel.drained(&self.seen.executed);
        Ok((!discards).then_some((
            Action::StartReceiver,
            "the receiver thread is stopped, although its source is reachable and has not rejected it",
        )))
    }
}

fn applier(channel: &Channel) -> Result<Due, String> {
    match &channel.applier_error {
        Some(error) => Err(format!("the applier thread stopped with error {}", error.code)),
        None => Ok(Some((Action::StartApplier, "the applier thread is stopped without an error"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::Phase,
        model::observation::ThreadError,
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy, transactions},
        },
    };

    /// Applies `change` and returns the repair for `r1`, or the reason why it cannot be repaired.
    fn found(change: impl Fn(&mut Cluster, &mut Policy)) -> Result<Option<Action>, String> {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
        policy.repair_replicas = true;
        cluster.add("x");
        change(&mut cluster, &mut policy);
        let mut snapshot = cluster.look();
        snapshot.adopt(&[addr("p"), addr("r1"), addr("r2")]);
        let mut repairs = find(&snapshot, &Topology::of(&snapshot), &policy, None);
        assert!(repairs.due.iter().all(|planned| planned.server == addr("r1")), "{repairs:?}");
        match repairs.reasons.remove(&addr("r1")) {
            Some(reason) => Err(reason),
            None => Ok(repairs.due.pop().map(|planned| planned.action)),
        }
    }

    fn channel(change: fn(&mut Channel)) -> Result<Option<Action>, String> {
        found(|cluster, _| change(&mut cluster.server("r1").observation.channels[0]))
    }

    fn stopped(channel: &mut Channel, code: Option<u32>) {
        channel.receiver = Receiver::Stopped;
        channel.receiver_error = code.map(|code| ThreadError { code, message: String::new() });
    }

    #[test]
    fn stopped_threads_are_started_unless_they_have_an_error_to_report() {
        assert_eq!(found(|_, _| {}), Ok(None));
        assert_eq!(channel(|channel| stopped(channel, None)), Ok(Some(Action::StartReceiver)));
        assert_eq!(channel(|channel| stopped(channel, Some(2003))), Ok(Some(Action::StartReceiver)));
        let result = channel(|channel| stopped(channel, Some(1236))).unwrap_err();
        assert_eq!(result, "not repaired automatically: the receiver thread stopped with error 1236");
        assert_eq!(channel(|channel| channel.applier_running = false), Ok(Some(Action::StartApplier)));
        let result = channel(|channel| {
            channel.applier_running = false;
            channel.applier_error = Some(ThreadError { code: 1062, message: String::new() });
        });
        assert_eq!(result.unwrap_err(), "not repaired automatically: the applier thread stopped with error 1062");
    }

    #[test]
    fn writable_replica_is_made_read_only() {
        let writable = |cluster: &mut Cluster, _: &mut Policy| {
            let settings = &mut cluster.server("r1").observation.settings;
            (settings.read_only, settings.super_read_only) = (false, false);
        };
        assert_eq!(found(writable), Ok(Some(Action::SetReadOnly)));
    }

    #[test]
    fn a_replica_of_the_wrong_server_is_moved_if_it_can_be() {
        let wrong_source = |cluster: &mut Cluster| {
            cluster.server("r1").observation.channels.clear();
            cluster.follow("r1", "x");
        };
        let repoint = Action::Repoint { source: addr("p"), semi_sync: None };
        let of_primary = |cluster: &mut Cluster| {
            cluster.server("r1").observation.executed = transactions(1, 90);
            cluster.server("r1").observation.channels[0].received = transactions(1, 90);
        };
        assert_eq!(
            found(|cluster, _| {
                wrong_source(cluster);
                of_primary(cluster);
            }),
            Ok(Some(repoint))
        );
        let result = found(|cluster, _| {
            wrong_source(cluster);
            cluster.server("r1").observation.executed = transactions(1, 90);
        });
        assert!(
            result.unwrap_err().ends_with("neither the new source nor the primary has"),
            "the replica has transactions from the wrong source"
        );
    }

    #[test]
    fn a_stopped_replica_without_gtids_is_not_started() {
        let result = found(|cluster, _| {
            let seen = &mut cluster.server("r1").observation;
            (seen.channels[0].receiver, seen.channels[0].applier_running) = (Receiver::Stopped, false);
            seen.executed = Default::default();
        });
        assert!(
            result
                .unwrap_err()
                .ends_with("the GTID set is empty, so the replica would request the primary's whole history")
        );
    }

    #[test]
    fn excluded_servers_are_not_repaired() {
        let stop = |cluster: &mut Cluster| stopped(&mut cluster.server("r1").observation.channels[0], None);
        assert_eq!(
            found(|cluster, policy| {
                stop(cluster);
                policy.maintenance.insert(addr("r1"));
            }),
            Ok(None)
        );
        assert_eq!(
            found(|cluster, policy| {
                stop(cluster);
                policy.repair_replicas = false;
            }),
            Ok(None)
        );
        let errant = |cluster: &mut Cluster, _: &mut Policy| {
            stop(cluster);
            let seen = &mut cluster.server("r1").observation;
            seen.executed = seen.executed.union(&transactions(9, 1));
        };
        assert_eq!(found(errant), Ok(None));
        // Nothing is repaired while the primary is read-only.
        let read_only = |cluster: &mut Cluster, _: &mut Policy| {
            stop(cluster);
            cluster.server("p").observation.settings.read_only = true;
        };
        assert_eq!(found(read_only), Ok(None));
        // Housekeeping handles an old primary, so repair skips it.
        let mut cluster = Cluster::primary_and_replicas(1);
        stop(&mut cluster);
        let mut spec = policy();
        spec.repair_replicas = true;
        let mut record = recovery(1, "a", &addr("r1"));
        (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr("p")));
        let snapshot = cluster.look();
        assert!(find(&snapshot, &Topology::of(&snapshot), &spec, Some(&record)).due.is_empty());
        assert_eq!(find(&snapshot, &Topology::of(&snapshot), &spec, None).due.len(), 1);
        record.cause.analysis = crate::failover::recovery::SWITCHOVER.to_owned();
        assert_eq!(find(&snapshot, &Topology::of(&snapshot), &spec, Some(&record)).due.len(), 1, "after a switchover");
    }
}
