//! Failed preconditions that do not stop a failover from starting: it would wait, fail at a step, or leave a replica
//! behind.

use std::collections::BTreeMap;

use crate::{
    failover::candidate,
    model::{
        durability::Durability,
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, FailureKind, Observation, Receiver},
        policy::{DataLoss, Policy},
        snapshot::{Snapshot, contact::no_connection},
    },
    report::reason::Reason,
};

/// The predicted failover: the old primary, the server that would be promoted, and the replicas.
pub(super) struct Plan<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) old: Option<(&'a ServerAddr, &'a Observation)>,
    pub(super) chosen: (&'a ServerAddr, &'a Observation),
    /// The transactions with which the chosen server would be promoted.
    pub(super) set: GtidSet,
    pub(super) replicas: &'a BTreeMap<ServerAddr, Observation>,
    pub(super) durability: &'a Durability,
    pub(super) policy: &'a Policy,
}

impl Plan<'_> {
    /// Returns the most serious risk to the predicted failover, as the reason and message of the `FailoverReady`
    /// condition.
    pub(super) fn risk(&self) -> Option<(Reason, String)> {
        let checks = [
            (Reason::Locked, Self::locked as fn(&Self) -> Option<String>),
            (Reason::CandidateStale, Self::stale),
            (Reason::ReplicaCannotFollow, Self::skipped),
            (Reason::MissingRights, Self::missing_rights),
            (Reason::ReplicaCannotFollow, Self::stranded),
            (Reason::TooManyConnections, Self::full),
            (Reason::NoNewConnections, Self::unconnectable),
            (Reason::Checking, Self::unchecked),
            (Reason::LoginUnverified, Self::unverified_address),
            (Reason::LoginUnverified, Self::unverified_login),
            (Reason::LoginUnverified, Self::unverified_certificate),
        ];
        checks.into_iter().find_map(|(reason, check)| Some((reason, check(self)?)))
    }

    fn others(&self) -> impl Iterator<Item = (&ServerAddr, &Observation)> {
        self.replicas.iter().filter(|(addr, _)| *addr != self.chosen.0)
    }

    /// The other replicas that a failover has to stop and repoint before the new primary can commit.
    fn semi_sync_replicas(&self) -> impl Iterator<Item = (&ServerAddr, &Observation)> {
        self.others().filter(|(addr, _)| self.durability.wait_count > 0 && self.durability.ackers.contains(*addr))
    }

    fn locked(&self) -> Option<String> {
        let (chosen, seen) = self.chosen;
        if let Some(lock) = seen.setup.lock.filter(|lock| lock.blocks_commits()) {
            return Some(format!("a failover would choose {chosen}, but commits on it would be blocked: {lock}"));
        }
        let (stuck, free): (Vec<_>, Vec<_>) =
            self.semi_sync_replicas().partition(|(_, seen)| seen.setup.lock.is_some() && !seen.repoints_live());
        let enough = u32::try_from(free.len()).is_ok_and(|free| free >= self.durability.wait_count);
        let (addr, seen) = stuck.first().filter(|_| !enough && !self.policy.may_run_alone())?;
        Some(format!(
            "a failover would choose {chosen}, but commits on it would wait for the locked semi-sync replica {addr}: \
             {}",
            seen.setup.lock?
        ))
    }

    /// Reports a loss that is certain and keeps growing, unless the user has accepted any loss.
    fn stale(&self) -> Option<String> {
        let ((chosen, seen), (primary, old)) = (self.chosen, self.old?);
        // Every receiver fails to reconnect to a primary that is down.
        let responds = self.snapshot.answering(primary).is_some();
        let stopped = |it: &Channel| match it.receiver {
            Receiver::Running => false,
            Receiver::Stopped => true,
            Receiver::Connecting => responds && it.receiver_error.is_some(),
        };
        let accepted = self.policy.failover.data_loss == Some(DataLoss::Accept);
        (!accepted && seen.channels.iter().all(stopped) && !self.set.contains(&old.executed)).then(|| {
            format!(
                "a failover would choose {chosen}, which has stopped receiving from the primary, and lose every \
                 transaction since then; repair its replication"
            )
        })
    }

    fn skipped(&self) -> Option<String> {
        let has_skipped =
            |addr: &&ServerAddr| self.snapshot.servers.get(*addr).is_some_and(|it| !it.skipped.is_empty());
        let addr = self.replicas.keys().find(has_skipped)?;
        Some(format!(
            "{addr} lacks older transactions of the primary, although it has received the newest ones; it probably has the \
             server_id of the server that wrote them; rebuild it from a copy of the primary"
        ))
    }

    fn missing_rights(&self) -> Option<String> {
        let mut needed = [self.chosen].into_iter().chain(self.semi_sync_replicas()).chain(self.old);
        let (addr, seen) = needed.find(|(_, seen)| !seen.lacks.is_empty())?;
        let rights = seen.lacks.join(", ");
        let grantee =
            seen.setup.account.as_ref().map_or_else(|| "for that account".to_owned(), |it| format!("TO {it};"));
        Some(format!(
            "a failover would choose {}, but Baton's account lacks privileges on {addr}; run GRANT {rights} ON *.* \
             {grantee}",
            self.chosen.0
        ))
    }

    /// The other replicas that a failover would repoint. They replicate, or were stopped without an error.
    pub(super) fn followers(&self) -> impl Iterator<Item = (&ServerAddr, &Observation)> {
        let sound = |channel: &Channel| {
            channel.applier_error.is_none() && channel.receiver_error.as_ref().is_none_or(no_connection)
        };
        self.others().filter(move |(addr, seen)| {
            self.policy.exclusion_reason(addr).is_none() && !seen.total().is_empty() && seen.channels.iter().all(sound)
        })
    }

    /// Describes the first replica that works now but could not replicate from the new primary, if there is one.
    pub(super) fn stranded(&self) -> Option<String> {
        let (chosen, source) = self.chosen;
        let cannot_follow = |(addr, seen): (&ServerAddr, &Observation)| {
            let (own, new) = (seen.identity.version, source.identity.version);
            let older = (own.series() < new.series()).then(|| {
                format!(
                    "the replica runs version {own}, which is older than the new primary's {new}; upgrade the replica"
                )
            });
            let reason = candidate::incompatibility(seen, source).or(older).or_else(|| self.purged(addr))?;
            Some(format!("{addr} could not replicate from {chosen} after a failover: {reason}"))
        };
        self.followers().find_map(cannot_follow)
    }

    /// Reports that a replica needs binary logs that the primary has and the chosen server has purged. This uses the
    /// replica's last probe, because a slow receiver may not get those transactions before the primary dies.
    fn purged(&self, addr: &ServerAddr) -> Option<String> {
        let probed = self.snapshot.last(addr)?;
        let already_lost = self.old.is_some_and(|(_, old)| candidate::lacks_logs(probed, old));
        (candidate::lacks_logs(probed, self.chosen.1) && !already_lost).then(|| {
            "the replica needs transactions that the new primary has purged from its binary logs; let the replica \
             catch up, and keep binary logs longer"
                .to_owned()
        })
    }

    /// Returns a server that the failover cannot do without and that `fails`: the chosen one, or a semi-sync replica if
    /// the others could not fence the primary or send the ACKs.
    fn indispensable(&self, fails: impl Fn(&Observation) -> bool) -> Option<(&ServerAddr, &Observation)> {
        if fails(self.chosen.1) {
            return Some(self.chosen);
        }
        let (failing, fit): (Vec<_>, Vec<_>) = self.semi_sync_replicas().partition(|(_, seen)| fails(seen));
        let acks = u32::try_from(fit.len()).is_ok_and(|fit| fit >= self.durability.wait_count);
        let acks = acks || self.policy.may_run_alone();
        let fences = self.durability.fenced_by(fit.iter().map(|(addr, _)| *addr).chain([self.chosen.0]));
        failing.first().copied().filter(|_| !acks || !fences)
    }

    fn full(&self) -> Option<String> {
        let (chosen, seen) = self.chosen;
        let (addr, _) = match candidate::has_room_for(seen, self.replicas.len()) {
            true => self.indispensable(|seen| !seen.has_free_connections(1))?,
            false => self.chosen,
        };
        Some(format!(
            "a failover would choose {chosen}, but {addr} has too few free connections for Baton and the replicas; \
             raise max_connections, or close unneeded connections"
        ))
    }

    fn unconnectable(&self) -> Option<String> {
        let (addr, seen) =
            self.indispensable(|seen| seen.refuses_new.as_ref().is_some_and(|it| it.kind != FailureKind::Saturated))?;
        let failure = seen.refuses_new.as_ref()?;
        Some(format!(
            "a failover would choose {}, but Baton cannot open a new connection to {addr}: {}; {}",
            self.chosen.0,
            failure.shown(),
            failure.kind.hint()
        ))
    }

    fn unverified_login(&self) -> Option<String> {
        let (chosen, source) = self.chosen;
        self.followers().chain(self.semi_sync_replicas()).find_map(|(addr, seen)| {
            let doubt = candidate::unverified_login(seen.channels.first()?, source, self.old.map(|(_, old)| old))?;
            Some(format!("Baton cannot verify that {addr} could log in to {chosen} after a failover: {doubt}"))
        })
    }

    /// A server that has started with such a certificate presents it, and replicas refuse it although Baton may not.
    fn unverified_certificate(&self) -> Option<String> {
        let chosen = self.chosen.0;
        self.policy.servers.get(chosen)?.rejects_certificate.then(|| {
            format!(
                "Baton cannot verify that replicas could log in to {chosen} after a failover, because that server \
                 reports its certificate as unusable; see status.instances"
            )
        })
    }

    fn unchecked(&self) -> Option<String> {
        let (addr, _) =
            [self.chosen].into_iter().chain(self.semi_sync_replicas()).find(|(_, seen)| seen.setup.pending)?;
        Some(format!("a failover would start, but Baton has not read the configuration of {addr} yet"))
    }
}
