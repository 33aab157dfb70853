//! Failed preconditions that do not stop a failover from starting: it would wait, fail at a step, or leave a replica
//! behind.

use std::collections::BTreeMap;

use crate::{
    failover::candidate,
    model::{durability::Durability, id::ServerAddr, observation::Observation, policy::Policy},
    report::reason::Reason,
};

/// The reasons that [`Plan::risk`] returns.
pub(super) const REASONS: [Reason; 4] =
    [Reason::Locked, Reason::MissingRights, Reason::ReplicaCannotFollow, Reason::Checking];

/// The predicted failover: the old primary, the server that would be promoted, and the replicas.
pub(super) struct Plan<'a> {
    pub(super) old: Option<(&'a ServerAddr, &'a Observation)>,
    pub(super) chosen: (&'a ServerAddr, &'a Observation),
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
            (Reason::MissingRights, Self::missing_rights),
            (Reason::ReplicaCannotFollow, Self::stranded),
            (Reason::Checking, Self::unchecked),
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
        let (addr, seen) = stuck.first().filter(|_| !enough)?;
        Some(format!(
            "a failover would choose {chosen}, but commits on it would wait for the locked semi-sync replica {addr}: \
             {}",
            seen.setup.lock?
        ))
    }

    fn missing_rights(&self) -> Option<String> {
        let mut needed = [self.chosen].into_iter().chain(self.semi_sync_replicas()).chain(self.old);
        let (addr, seen) = needed.find(|(_, seen)| !seen.lacks.is_empty())?;
        let rights = seen.lacks.join(", ");
        Some(format!(
            "a failover would choose {}, but Baton's account lacks privileges on {addr}; run GRANT {rights} ON *.* \
             for that account",
            self.chosen.0
        ))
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
            let reason = candidate::incompatibility(seen, source).or(older)?;
            candidate::works(self.policy, addr, seen)
                .then(|| format!("{addr} could not replicate from {chosen} after a failover: {reason}"))
        };
        self.others().find_map(cannot_follow)
    }

    fn unchecked(&self) -> Option<String> {
        let (addr, _) =
            [self.chosen].into_iter().chain(self.semi_sync_replicas()).find(|(_, seen)| seen.setup.pending)?;
        Some(format!("a failover would start, but Baton has not read the configuration of {addr} yet"))
    }
}
