//! Replicas that follow the chosen server already when somebody else goes on with the recovery. They stay there: clients may be writing to
//! that server, and it hears replicas that connect anew up to a second later only.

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
    /// It is stopped anew, unless a look that is made now shows that it follows the chosen server.
    pub(super) fn begin_again(&mut self) {
        let follows = self.follows;
        self.leave();
        self.may_stay = follows;
    }

    /// It is to be stopped, and led back when the recovery is given up before that.
    fn leave(&mut self) {
        self.held |= self.follows && !self.rests;
        self.begin_anew();
    }

    /// That look. Who does not acknowledge may have to, and connects anew for that.
    pub(super) fn stays(&mut self, seen: &Observation, winner: Option<&ServerAddr>) {
        let acks = seen.semi_sync.replica_enabled != Some(false);
        // One that still tries to connect may wait a minute before it tries again.
        let runs = seen.channels.iter().any(|channel| channel.receiver == Receiver::Running);
        let stays = acks && runs && only_from(seen, winner);
        (self.ahead, self.follows, self.may_stay) = (stays, stays, false);
    }
}

impl Machine {
    /// Stops at once who was only looked at, and who follows a chosen server that did not answer.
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

    /// Whether replicas follow the server that was chosen before, and this is another choice, or none: they are to be stopped first.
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

/// Whether a server receives from no other.
pub(super) fn only_from(seen: &Observation, winner: Option<&ServerAddr>) -> bool {
    let away = |channel: &Channel| channel.receiver == Receiver::Stopped || channel.source.as_ref() == winner;
    seen.channels.iter().all(away)
}
