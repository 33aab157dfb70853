//! The lag of a replica as Baton observes it. `Seconds_Behind_Source` covers only the relay log, so it is 0 on a replica
//! whose receiver hangs, for example on a full disk.

use serde::{Deserialize, Serialize};

use crate::model::{gtid::GtidSet, observation::Observation, time::Mono};

/// Time after which a receiver that lacks a transaction of the primary counts as stalled, in milliseconds.
const STALLED_MS: u64 = 60_000;

/// Times how long a replica takes to apply one batch of the primary's transactions after another.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Lag {
    /// The primary's set at the end of the batch. Older gaps of the replica are no lag.
    known: Option<GtidSet>,
    batch: GtidSet,
    /// Time at which the primary was seen to have the batch.
    since: Mono,
    /// Time for which the replica was seen to lack this batch, and the one before it, in milliseconds.
    lacked_ms: (u64, u64),
}

impl Lag {
    /// Takes the latest probes of the replica and of the primary.
    pub(super) fn fold(&mut self, seen: &Observation, primary: &Observation) {
        if !seen.executed.contains(&self.batch) && primary.executed.contains(&self.batch) {
            self.lacked_ms.0 = seen.began().since_ms(self.since);
            return;
        }
        let known = self.known.replace(primary.executed.clone());
        self.batch = known.map(|known| primary.executed.subtract(&known)).unwrap_or_default();
        (self.since, self.lacked_ms) = (primary.at, (0, self.lacked_ms.0));
    }

    /// Returns a lower bound of the recent lag, in milliseconds.
    pub fn ms(&self) -> u64 {
        self.lacked_ms.0.max(self.lacked_ms.1)
    }

    /// Checks whether the replica, whose latest probe is `seen`, has not even received old transactions.
    pub fn is_stalled(&self, seen: &Observation) -> bool {
        self.lacked_ms.0 >= STALLED_MS && !seen.total().contains(&self.batch)
    }
}
