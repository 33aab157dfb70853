//! Detects a replica that has skipped transactions. A receiver silently discards the events that carry its own
//! `server_id`, so a former primary that was recreated empty never gets the transactions that it once wrote.

use super::Snapshot;
use crate::model::{gtid::GtidSet, id::ServerAddr, observation::Receiver};

impl Snapshot {
    /// Compares a replica's new probe with the primary's earlier one.
    ///
    /// A source sends its transactions in order. A replica that has all of the primary's own transactions has therefore been
    /// sent those of earlier primaries too. One that lags keeps its last result, less what it has received since.
    pub(super) fn note_skipped(&mut self, addr: &ServerAddr) {
        let (Some(seen), Some(primary)) = (self.last(addr), self.primary.as_ref().and_then(|it| self.last(it))) else {
            return;
        };
        let missing = primary.executed.subtract(&seen.executed);
        // Most probes end here: at most the primary's own latest transactions are in transit.
        let older = primary.not_originated(&missing);
        let skipped = if older.is_empty() {
            older
        } else {
            let (has, own) = (seen.total(), primary.executed.of_source(&primary.identity.uuid));
            let receives = seen
                .channels
                .iter()
                .any(|it| it.receiver == Receiver::Running && self.source_of(it) == self.primary.as_ref());
            let known = self.servers.get(addr).map_or_else(GtidSet::default, |state| state.skipped.intersect(&older));
            if receives && !own.is_empty() && has.contains(&own) { older } else { known }.subtract(&has)
        };
        if let Some(state) = self.servers.get_mut(addr) {
            state.skipped = skipped;
        }
    }
}
