//! Use of the process-wide limit on concurrent recoveries. An automatic recovery needs a permit to start, and holds it
//! until the new primary is writable.

use super::Cluster;
use crate::{ports::World, turns::Turn};
use baton_core::{analysis::Analysis, time::Mono};

/// Longest time for which a recovery holds its permit, in milliseconds. A recovery that takes longer is waiting for
/// servers, so it releases the permit for another cluster.
const HELD_MS: u64 = 3000;

/// State of a cluster in the queue for recovery permits.
#[derive(Debug, Default)]
pub(super) enum Place {
    /// The cluster needs no permit.
    #[default]
    Aside,
    /// The cluster is waiting for a permit.
    Waits,
    /// The cluster has held a permit since the given time.
    Has(#[expect(dead_code, reason = "dropped when it is over")] Turn, Mono),
}

impl<W: World> Cluster<W> {
    pub(super) fn begin_in_turn(&mut self, now: Mono, analysis: &Analysis) {
        if self.unread(now) {
            return;
        }
        if !matches!(self.recovery.place, Place::Has(..)) {
            match self.world.turn(&self.key, self.desired.policy.failover.priority, now) {
                Some(turn) => self.recovery.place = Place::Has(turn, now),
                None => {
                    if !matches!(self.recovery.place, Place::Waits) {
                        let (what, server) = (analysis.code.name(), &analysis.server);
                        tracing::warn!(cluster = %self.key, "{what} of {server}: other clusters are recovered first");
                    }
                    self.recovery.place = Place::Waits;
                    return;
                }
            }
        }
        self.begin(now, analysis);
    }

    pub(super) fn end_turn(&mut self, now: Mono) {
        let begun = self.recovery.runner().is_some_and(|runner| !runner.record().phase.promoted());
        match self.recovery.place {
            Place::Has(_, since) if !begun || now.since_ms(since) >= HELD_MS => self.recovery.place = Place::Aside,
            Place::Waits if begun => self.recovery.place = Place::Aside,
            Place::Aside | Place::Waits | Place::Has(..) => {}
        }
    }
}
