//! Replicas that already replicate from the chosen server when a new executor resumes the recovery.
//!
//! Their receivers keep running. Clients may be writing to the chosen server, and it can take up to a second to process
//! ACKs from a replica that reconnects.

use super::{
    machine::{Effect, Gate, Machine},
    member::Member,
};
use crate::{
    candidate::Chosen,
    id::ServerAddr,
    observation::{Channel, Observation, Receiver},
};

impl Member {
    /// Resets the replica for a new round of fencing. Its receiver will be stopped unless a fresh probe shows that it
    /// replicates from the chosen server.
    pub(super) fn begin_again(&mut self) {
        let follows = self.follows;
        self.leave();
        self.may_stay = follows;
    }

    /// Marks the receiver as still to be stopped. If the replica was replicating from the chosen server, an abort
    /// repoints it to the old primary.
    fn leave(&mut self) {
        self.held |= self.follows && !self.rests;
        self.begin_anew();
    }

    /// Decides from a fresh probe whether the receiver may keep running. A replica with semi-sync disabled may not: it
    /// may have to send ACKs, and enabling them requires a reconnect.
    pub(super) fn stays(&mut self, seen: &Observation, winner: Option<&ServerAddr>) {
        let acks = seen.semi_sync.replica_enabled != Some(false);
        // A receiver that is still connecting does not qualify, because its next attempt may be a minute away.
        let runs = seen.channels.iter().any(|channel| channel.receiver == Receiver::Running);
        let stays = acks && runs && only_from(seen, winner);
        (self.ahead, self.follows, self.may_stay) = (stays, stays, false);
    }
}

impl Machine {
    /// Stops, without the retry delay, the replicas that were only probed so far, and those that replicate from a
    /// chosen server that failed to respond.
    pub(super) fn stop_the_rest(&mut self, gate: Gate, effects: &mut Vec<Effect>) {
        let chosen = self.record.new_primary.as_ref().and_then(|addr| self.members.get(addr));
        let left = chosen.is_some_and(|member| !member.stopped && member.error.is_some()) && self.leave_chosen();
        let unasked = |(addr, member): (&ServerAddr, &Member)| {
            !member.left_old() && member.error.is_none() && !self.busy.contains_key(addr)
        };
        if left || self.members.iter().any(unasked) {
            self.stop_receivers(gate, effects);
        }
    }

    /// Marks the replicas of the previously chosen server as still to be stopped, unless `chosen` is that same server
    /// and needs no catch-up. Returns whether there are any; they must stop before the choice takes effect.
    pub(super) fn leaves_followers(&mut self, chosen: Option<&Chosen>) -> bool {
        let Some(before) = &self.record.new_primary else { return false };
        let same = chosen.is_some_and(|chosen| chosen.server == *before && chosen.catch_up.is_none());
        !same && self.leave_chosen()
    }

    fn leave_chosen(&mut self) -> bool {
        let mut following = self.members.values_mut().filter(|member| member.ahead).peekable();
        let any = following.peek().is_some();
        following.for_each(Member::leave);
        any
    }
}

/// Checks that a server receives from no source other than `winner`.
pub(super) fn only_from(seen: &Observation, winner: Option<&ServerAddr>) -> bool {
    let away = |channel: &Channel| channel.receiver == Receiver::Stopped || channel.source.as_ref() == winner;
    seen.channels.iter().all(away)
}
