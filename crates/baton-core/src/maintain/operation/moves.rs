//! Evaluates operations that change the replication topology: relocate, regroup, make co-primary and detach.

use std::collections::BTreeSet;

use super::{
    Next, OperationRun,
    goal::{Context, act, done, refuse},
};
use crate::{
    maintain::relocation::{Obstacle, obstacle, toward, without_acks},
    model::{
        action::{Action, PlannedAction},
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        snapshot::contact::no_connection,
    },
};

/// Maximum number of replicas that are repointed concurrently.
const AT_ONCE: usize = 5;
pub(super) const WOULD_BE_UNDONE: &str =
    "Baton would repoint the server to the primary again; put the server under maintenance first";

impl Context<'_> {
    pub(super) fn relocate(&self, addr: &ServerAddr, source: &ServerAddr) -> Next {
        let (seen, other) = match (self.answering(addr), self.answering(source)) {
            (Ok(seen), Ok(other)) => (seen, other),
            (Err(next), _) | (_, Err(next)) => return next,
        };
        if let [channel] = &seen.channels[..]
            && self.snapshot.source_of(channel) == Some(source)
            && !at_old_address(channel, source)
        {
            return arrived(addr, channel);
        }
        match () {
            () if addr == self.primary.0 => {
                return refuse("the server is the primary; to replace it, create a MysqlSwitchover");
            }
            () if self.snapshot.leads_to(source, addr) => {
                return Next::Never(format!(
                    "{source} replicates from this server, so the move would create a replication loop"
                ));
            }
            () if let Some(reason) = self.unfit(source) => return Next::Never(format!("{source}: {reason}")),
            () if source == self.primary.0 => {}
            () if let Some(needed) = self.needed(addr) => return needed,
            // A former primary may be about to rejoin.
            () if self.undone(addr, Some(source)) => return Next::Wait(WOULD_BE_UNDONE.to_owned()),
            () => {}
        }
        match obstacle(seen, other, self.primary.1) {
            Some(Obstacle::Never(reason)) => return Next::Never(reason),
            Some(Obstacle::NotYet(reason)) => return Next::Wait(reason),
            None => {}
        }
        let execute = |action| act(addr, without_acks(action, self.policy));
        // Repoint directly. The live source can resend any discarded relay log, and the action itself waits for
        // received transactions to be applied.
        if seen.channels.is_empty() || seen.channels.len() == 1 && seen.channels.iter().all(|one| one.applier_running) {
            return execute(Action::Repoint { source: source.clone(), semi_sync: None });
        }
        toward(seen, source).map_or_else(Next::Never, |(action, _)| execute(action))
    }

    /// Repoints the replicas that the server had when the operation started.
    pub(super) fn relocate_replicas(&self, source: &ServerAddr, progress: &mut OperationRun) -> Next {
        let server = self.server;
        let known = || self.topology.replicas(server).filter(|addr| *addr != source).cloned().collect();
        let wanted: &BTreeSet<_> = progress.wanted.get_or_insert_with(known);
        if source == server {
            return refuse("the replicas already replicate from this server");
        }
        let (mut due, mut waits, mut left, mut moved) = (Vec::new(), None, Vec::new(), 0);
        for addr in wanted {
            if let Err(Next::Wait(reason)) = self.answering(addr) {
                left.push(reason);
                continue;
            }
            match self.relocate(addr, source) {
                Next::Do(duties) => due.extend(duties),
                Next::Wait(reason) => waits = waits.or(Some(reason)),
                Next::Done(_) => moved += 1,
                Next::Never(reason) => left.push(format!("{addr} ({reason})")),
            }
        }
        // Move one semi-sync replica at a time, because the check that commits do not depend on a replica considers
        // only one.
        let acks = |planned: &PlannedAction| {
            self.snapshot.last(&planned.server).is_some_and(|seen| seen.semi_sync.acknowledges())
        };
        let first = due.iter().find(|planned| acks(planned)).map(|planned| planned.server.clone());
        due.retain(|planned| !acks(planned) || first.as_ref() == Some(&planned.server));
        due.truncate(AT_ONCE);
        let left = if left.is_empty() { String::new() } else { format!("replicas not moved: {}", left.join(", ")) };
        match waits {
            _ if !due.is_empty() => Next::Do(due),
            Some(reason) => Next::Wait(reason),
            None if moved == 0 && !left.is_empty() => Next::Never(left),
            None => Next::Done(left),
        }
    }

    /// Repoints the server's replicas to the one that most of the others can follow. Ties go to the most advanced
    /// replica.
    pub(super) fn regroup(&self, progress: &mut OperationRun) -> Next {
        let replicas: Vec<_> =
            self.topology.replicas(self.server).filter(|addr| self.answering(addr).is_ok()).collect();
        let follows = |addr: &ServerAddr, leader: &ServerAddr| {
            let pair = self.answering(addr).ok().zip(self.answering(leader).ok());
            pair.is_some_and(|(seen, leader)| obstacle(seen, leader, self.primary.1).is_none())
        };
        let followers =
            |leader: &ServerAddr| replicas.iter().filter(|addr| **addr != leader && follows(addr, leader)).count();
        let has = |addr: &ServerAddr| self.answering(addr).map_or(0, |seen| seen.total().count());
        let best = replicas.iter().rev().filter(|addr| self.unfit(addr).is_none());
        // Among equally good new sources, the one with the lowest address wins.
        let best = best.max_by_key(|addr| (followers(addr), has(addr)));
        let best = best.filter(|addr| followers(addr) > 0).map(|addr| (*addr).clone());
        match progress.leader.clone().or(best) {
            Some(leader) => {
                progress.leader = Some(leader.clone());
                self.relocate_replicas(&leader, progress)
            }
            None if self.answering(self.server).is_err() => {
                refuse("the server does not respond; move its replicas with RelocateReplicas instead")
            }
            None if replicas.len() < 2 => done(),
            None => refuse("none of the server's replicas can be a source for the others"),
        }
    }

    pub(super) fn make_co_primary(&self, addr: &ServerAddr, seen: &Observation) -> Next {
        let (primary, at_primary) = self.primary;
        let below = |channel: &Channel| self.snapshot.source_of(channel) == Some(primary);
        match &at_primary.channels[..] {
            _ if addr == primary => return refuse("this operation does not apply to the primary"),
            [channel] if self.snapshot.source_of(channel) == Some(addr) => {
                if !at_old_address(channel, addr) {
                    return arrived(primary, channel);
                }
            }
            [] => {}
            _ => return refuse("the primary already replicates from another server"),
        }
        match () {
            () if !matches!(&seen.channels[..], [channel] if below(channel)) => {
                refuse("the server must replicate directly from the primary and from no other source")
            }
            () if !seen.settings.closed() => {
                refuse("the server is writable, so both co-primaries would accept writes; make it read-only first")
            }
            // As a co-primary, the current primary would replicate any errant transactions of the server.
            () if let Some(reason) = self.unfit(addr) => Next::Never(reason),
            () => match obstacle(at_primary, seen, at_primary) {
                Some(obstacle) => {
                    Next::Never(format!("the primary cannot become a replica of this server: {}", obstacle.reason()))
                }
                None => act(primary, Action::Repoint { source: addr.clone(), semi_sync: None }),
            },
        }
    }

    pub(super) fn detach(&self, addr: &ServerAddr, seen: &Observation) -> Next {
        if seen.channels.is_empty() {
            return done();
        }
        match self.needed(addr) {
            Some(needed) => needed,
            None if addr == self.primary.0 || self.policy.maintenance.contains(addr) => act(addr, Action::ForgetSource),
            None if self.undone(addr, None) || self.former(addr, seen) => refuse(WOULD_BE_UNDONE),
            None => act(addr, Action::ForgetSource),
        }
    }
}

/// Returns whether the receiver fails to connect to an address that is not the source's current one, as after the
/// source pod was recreated.
fn at_old_address(channel: &Channel, source: &ServerAddr) -> bool {
    let failing =
        channel.receiver == Receiver::Connecting && channel.receiver_error.as_ref().is_some_and(no_connection);
    failing && channel.source.as_ref() != Some(source)
}

/// Returns the next step for a replica that already points to the requested source.
fn arrived(addr: &ServerAddr, channel: &Channel) -> Next {
    match (&channel.receiver_error, channel.receiver) {
        (_, Receiver::Running) => done(),
        (Some(error), Receiver::Stopped) => {
            Next::Never(format!("the receiver thread stopped with error {}: {}", error.code, error.message))
        }
        (None, Receiver::Stopped) => act(addr, Action::StartReplication),
        (_, Receiver::Connecting) => {
            Next::Wait("the receiver thread has not connected to the new source yet".to_owned())
        }
    }
}
