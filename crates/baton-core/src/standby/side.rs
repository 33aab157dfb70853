//! Decides which of two clusters may be writable.
//!
//! The right to be writable belongs to the holder of the highest *term*. Only the holder passes it on, after its last
//! write, by starting the next term for the other side. Each side persists its state before it publishes it, and adopts
//! any higher term that it reads. The two sides therefore need no shared lock, and a stale read only causes a delay.
//!
//! The one exception is a user who accepts the loss of data: that side starts the next term for itself.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::report::Reason;
use crate::model::gtid::GtidSet;

/// The state of one side, which it persists and publishes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Side {
    /// Identity of the side: the UID of the `MysqlCluster` that first had its data.
    pub id: String,
    /// The side's current role.
    pub phase: Phase,
    /// The highest term that the side knows.
    pub term: Term,
    /// Whether the side's spec asks for the primary role.
    pub wants_primary: bool,
    /// Hashes of the names of the scheduled events that are enabled on the primary side.
    #[serde(default)]
    pub events: Option<BTreeSet<String>>,
    /// The reason of the condition `StandbyReady` of a standby that does not follow. It only informs the other side.
    #[serde(default)]
    pub obstacle: Option<String>,
}

/// A period in which only one side may be writable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    /// Number of the term, from 1.
    pub number: u64,
    /// [`Side::id`] of that side. Empty while the source has not been read, or if it publishes no state.
    pub holder: String,
    /// The final transactions of the previous holder, which the holder must have exactly. `None` in the first term, and
    /// after a loss of data was accepted.
    pub gtids: Option<GtidSet>,
}

/// The role of a side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The side gets its first copy of the data.
    Copying,
    /// The side is read-only, and follows the source.
    Standby,
    /// The side holds the term, and applies the last transactions.
    Promoting,
    /// The side may be writable.
    Primary,
    /// The side holds the term, and is being fenced. It also stays so while it may have been replaced.
    Demoting,
}

/// The spec and the observations on which a step is based.
#[derive(Debug, Clone, Default)]
pub struct Facts<'a> {
    /// Whether the spec asks for the primary role.
    pub wants_primary: bool,
    /// The term whose last commits the user accepts to lose.
    pub accepted_loss: Option<u64>,
    /// The source's state, if the source has this cluster's data.
    pub peer: Option<&'a Side>,
    /// Whether this side has been out of service for long, and has not read the other side since.
    pub may_be_replaced: bool,
    /// Whether a server of this cluster has data.
    pub has_data: bool,
    /// The transactions of this cluster.
    pub executed: GtidSet,
    /// The transactions of the fenced primary, once it is proven to have every confirmed commit.
    pub fenced: Option<GtidSet>,
    /// The transactions of the head, once it has stopped following and the other servers are in line with it.
    pub finished: Option<GtidSet>,
}

impl Side {
    /// Returns the state of a cluster that has none yet. `is_writable` means that the cluster already serves writes.
    ///
    /// A cluster with data has been a primary so far. A new one is a primary only if its source does not exist.
    pub fn first(id: &str, facts: &Facts<'_>, source_exists: bool, is_writable: bool) -> Self {
        let taken = facts.peer.is_some_and(Self::holds_term);
        let phase = match facts.has_data {
            true if taken && !is_writable => Phase::Standby,
            false if source_exists || !facts.wants_primary => Phase::Copying,
            _ => Phase::Primary,
        };
        let holder = if phase == Phase::Primary { id } else { "" }.to_owned();
        let term = Term { number: 1, holder, gtids: None };
        Self { id: id.to_owned(), phase, term, wants_primary: facts.wants_primary, events: None, obstacle: None }
    }

    /// Checks whether this side holds the highest term that it knows.
    pub fn holds_term(&self) -> bool {
        self.term.holder == self.id
    }

    /// Adds the reason why this side is not ready, if it is a standby that does not follow at all.
    pub fn with_obstacle(self, reason: Option<Reason>) -> Self {
        use Reason::{ApplyFailed, Diverged, FellBehind, SourceTooNew, SourceUnavailable, WrongSource};
        let blocking = [SourceUnavailable, WrongSource, SourceTooNew, FellBehind, Diverged, ApplyFailed];
        let reason = reason.filter(|reason| self.phase == Phase::Standby && blocking.contains(reason));
        Self { obstacle: reason.map(|reason| reason.to_string()), ..self }
    }

    /// Returns the next state. The caller must persist it before any server or the other side sees it.
    pub fn next(&self, facts: &Facts<'_>) -> Self {
        let mut next = Self { wants_primary: facts.wants_primary, ..self.clone() };
        if let Some(peer) = facts.peer {
            next.learn(peer, &facts.executed);
        }
        match next.phase {
            Phase::Copying if facts.has_data => next.phase = Phase::Standby,
            Phase::Copying => {}
            Phase::Standby | Phase::Promoting if facts.wants_primary => next.promote(facts, self),
            Phase::Standby | Phase::Promoting => next.stand_by(facts),
            Phase::Primary | Phase::Demoting if facts.wants_primary => next.resume(facts),
            Phase::Primary => next.phase = Phase::Demoting,
            Phase::Demoting => {
                if let Some((gtids, peer)) = facts.fenced.clone().zip(facts.peer) {
                    next.demote(peer, gtids);
                }
            }
        }
        next
    }

    /// Adopts a higher term. A side that was writable has been replaced then, unless that term is its own and it has the
    /// term's transactions. It had only forgotten the term then, as when `spec.standby` is removed and added again.
    fn learn(&mut self, peer: &Self, executed: &GtidSet) {
        let unknown = self.term.holder.is_empty() && peer.term.number == self.term.number;
        if peer.term.number > self.term.number || unknown {
            self.term = peer.term.clone();
            let is_own = self.holds_term() && self.term.gtids.as_ref().is_none_or(|gtids| executed.contains(gtids));
            if self.phase == Phase::Promoting || self.phase != Phase::Copying && !is_own {
                self.phase = Phase::Standby;
            }
        }
        if !matches!(self.phase, Phase::Primary | Phase::Demoting) && peer.term.number == self.term.number {
            self.events = peer.events.clone().or(self.events.take());
        }
    }

    /// Lets the holder of the term be writable, unless it may have been replaced. An accepted loss overrides that, and
    /// starts the next term, so that it applies only once.
    fn resume(&mut self, facts: &Facts<'_>) {
        let is_forced = facts.may_be_replaced && facts.accepted_loss == Some(self.term.number);
        if is_forced {
            self.term = Term { number: self.term.number.saturating_add(1), holder: self.id.clone(), gtids: None };
        }
        self.phase = if facts.may_be_replaced && !is_forced { Phase::Demoting } else { Phase::Primary };
    }

    fn promote(&mut self, facts: &Facts<'_>, before: &Self) {
        if facts.accepted_loss == Some(self.term.number) {
            // A new term keeps an acceptance that stays in the spec from applying to a later outage.
            let number = self.term.number.saturating_add(u64::from(!self.holds_term() || self.term.gtids.is_some()));
            self.term = Term { number, holder: self.id.clone(), gtids: None };
        }
        if !self.holds_term() {
            return;
        }
        // The head must have finished under the order for this very term.
        let ordered = before.phase == Phase::Promoting && before.term == self.term;
        let complete = |has: &GtidSet| self.term.gtids.as_ref().is_none_or(|wanted| wanted == has);
        let ready = ordered && facts.finished.as_ref().is_some_and(complete);
        self.phase = if ready { Phase::Primary } else { Phase::Promoting };
    }

    /// Returns a term that this side has not used if the other side asks for it. That reverts a demotion.
    fn stand_by(&mut self, facts: &Facts<'_>) {
        self.phase = Phase::Standby;
        let requests_term =
            |peer: &&Self| peer.wants_primary && peer.term.number == self.term.number && !peer.holds_term();
        if let Some(peer) = facts.peer.filter(requests_term).filter(|_| self.holds_term()) {
            self.pass_term(peer, self.term.gtids.clone());
        }
    }

    /// Ends a demotion. Two clusters that were created apart both hold the first term, and the one that yields must not
    /// fence the other with a new term.
    fn demote(&mut self, peer: &Self, gtids: GtidSet) {
        if peer.phase == Phase::Primary && peer.holds_term() && peer.term.number == self.term.number {
            (self.term, self.phase) = (peer.term.clone(), Phase::Standby);
        } else {
            self.pass_term(peer, Some(gtids));
        }
    }

    fn pass_term(&mut self, to: &Self, gtids: Option<GtidSet>) {
        self.term = Term { number: self.term.number.saturating_add(1), holder: to.id.clone(), gtids };
        self.phase = Phase::Standby;
    }
}

#[cfg(test)]
mod tests;
