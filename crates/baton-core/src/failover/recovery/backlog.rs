//! The transactions that the candidate of a switchover must apply before writes are blocked.
//!
//! Clients go on writing while a switchover waits for hooks, for the proxy and for the candidate. What the candidate lacks
//! at the end prolongs the pause, so it catches up in rounds for as long as they get shorter.

use super::machine::{Gate, Machine};
use crate::model::{gtid::GtidSet, id::ServerAddr, observation::Observation, time::Mono};

/// Lag that is not worth another round, in milliseconds.
const LAG_MS: u64 = 200;
/// Lag with which writes are not blocked unless `maxWriteBlock` is longer, in milliseconds. It would have failed the checks.
pub const LAG_MAX_MS: u64 = 4000;
/// Time after which only such a lag begins a round, in milliseconds. The last one gets the rest of the time to catch up.
const ROUNDS_MS: u64 = 5000;
/// Time after which a round that has not ended is given up, if `maxWriteBlock` allows that, in milliseconds.
const GIVE_UP_MS: u64 = 8000;

#[derive(Debug, Clone, Default)]
pub(super) struct Backlog {
    awaited: GtidSet,
    /// Time of the old primary's probe with which the current round began.
    probed_at: Option<Mono>,
    /// The candidate's lag at the end of the previous round, in milliseconds.
    lag_ms: Option<u64>,
    /// `awaited` and `probed_at` of the previous round.
    ended: Option<(GtidSet, Mono)>,
}

impl Backlog {
    pub(super) fn add(&mut self, set: &GtidSet) {
        self.awaited = self.awaited.union(set);
    }

    fn begin_round(&mut self, primary: &Observation, lag_ms: Option<u64>) {
        self.ended = self.probed_at.map(|at| (self.awaited.clone(), at));
        self.add(&primary.executed);
        (self.probed_at, self.lag_ms) = (Some(primary.at), lag_ms);
    }
}

impl Machine {
    /// Returns the GTID set that `candidate` must have, and begins the next round if one is due.
    pub(super) fn awaited_backlog(&mut self, candidate: &ServerAddr, gate: Gate) -> GtidSet {
        let backlog = &mut self.promotion.backlog;
        let first = self.forced.as_ref().and_then(|forced| forced.before.as_ref());
        if let Some(first) = first.filter(|_| backlog.probed_at.is_none()) {
            backlog.begin_round(first, None);
        }
        let limit_ms = self.record.switchover.as_ref().map_or(0, |it| it.max_block_ms).max(LAG_MAX_MS);
        let spent_ms = gate.now.since_ms(self.clock.stage_since);
        if let Some((set, at)) =
            backlog.ended.take_if(|(_, at)| spent_ms >= GIVE_UP_MS && gate.now.since_ms(*at) <= limit_ms)
        {
            (backlog.awaited, backlog.probed_at) = (set, Some(at));
        }
        let probe = self.members.get(candidate).and_then(|member| member.probe.as_ref());
        let has_ended = probe.is_some_and(|probe| probe.executed.contains(&backlog.awaited));
        let lag_ms = backlog.probed_at.map_or(0, |at| gate.now.since_ms(at));
        let helps = lag_ms > LAG_MS && backlog.lag_ms.is_none_or(|before| lag_ms < before) && spent_ms < ROUNDS_MS;
        let is_due = has_ended && (helps || lag_ms > limit_ms);
        if let Some(latest) = self.old.writable.as_ref().filter(|latest| is_due && Some(latest.at) > backlog.probed_at)
        {
            backlog.begin_round(latest, Some(lag_ms));
        }
        backlog.awaited.clone()
    }
}
