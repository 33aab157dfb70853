//! The choice when a filtered replica is ahead of every candidate.
//!
//! No server can catch up from such a replica, because it lacks the rows that its filters dropped. If it sends no semi-sync ACKs,
//! and the stopped semi-sync replicas have every confirmed commit, its additional transactions were never confirmed. It then counts
//! as a replica that does not answer.

use std::collections::BTreeMap;

use super::machine::Machine;
use crate::{
    candidate::{Ballot, Chosen, Decision, NoCandidate, decide_acked},
    id::ServerAddr,
    observation::Observation,
};

const REASON: &str = "its replication is filtered, and it sends no semi-sync ACKs";

impl Machine {
    /// Runs [`decide_acked`], and repeats it without the filtered replicas if only their unconfirmed transactions
    /// prevent a choice.
    pub(super) fn decide(&self, ballot: &Ballot<'_>, mut hangs: impl FnMut(&Chosen) -> bool) -> (Decision, bool) {
        let first = decide_acked(ballot, &mut hangs);
        // A replica that lost its relay log counts toward the quorum if another replica has what it lost. That could be
        // the filtered replica, so require that none lost data.
        let intact = self.members.values().all(|member| member.forgot.is_none());
        let proven = intact && self.durability.lossless && self.durability.fence_needs() > 0 && self.fenced();
        if !proven || !matches!(first.0.outcome, Err(NoCandidate::WouldLose(_))) {
            return first;
        }
        let ignorable = |(addr, seen): &(ServerAddr, Observation)| {
            let acknowledges = self.durability.ackers.contains(addr) || seen.semi_sync.acknowledges();
            // A writable server must stay in the ballot, so that no second one is made writable beside it.
            !acknowledges && !seen.settings.writable() && seen.channels.iter().any(|channel| channel.filtered)
        };
        let (ignored, replicas): (BTreeMap<_, _>, _) = ballot.replicas.clone().into_iter().partition(ignorable);
        let mut absent = ballot.absent.clone();
        absent.extend(ignored.into_keys().map(|addr| (addr, REASON.to_owned())));
        let second = decide_acked(&Ballot { replicas: &replicas, absent: &absent, ..*ballot }, hangs);
        if second.0.outcome.is_ok() { second } else { first }
    }
}
