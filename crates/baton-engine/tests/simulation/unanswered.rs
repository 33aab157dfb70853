//! Checks of writes whose outcome the client never learned (I2). Such a write may turn out committed or not, but that
//! outcome must not change. A client that found its write on the primary must not lose it later. A client that found it
//! missing and retried must not see it appear later.

use baton_core::model::gtid::GtidSet;

use super::{fleet::Fleet, sim::State};

#[derive(Debug, Default)]
pub struct Unanswered {
    all: GtidSet,
    /// Writes that a client later found on the primary.
    found: GtidSet,
    /// Writes that a client later found to be missing.
    missed: GtidSet,
}

impl Unanswered {
    /// Returns the numbers of writes that were found, and found missing.
    pub fn count(&self) -> (u64, u64) {
        (self.found.count(), self.missed.count())
    }
}

impl Fleet {
    /// Marks the pending client commits on a server as having an unknown outcome.
    pub fn leave_unanswered(&mut self, index: usize) {
        let clients = self.servers[index].under_way().filter(|commit| commit.client);
        let all = clients.fold(self.unanswered.all.clone(), |all, commit| all.union(&commit.set));
        self.unanswered.all = all;
    }
}

impl State {
    /// Simulates clients that search the routed primary for their writes with an unknown outcome. A write that still
    /// waits there for a semi-sync ACK or for the disk counts as neither found nor missing.
    pub fn check_unanswered_writes(&mut self) {
        let primary = self.primary();
        let routed = self.routed().filter(|routed| *routed == primary);
        let Some(server) = routed.map(|routed| &self.fleet.servers[routed]).filter(|it| it.readable()) else { return };
        let there = server.executed.clone();
        let log = server.under_way().fold(there.clone(), |set, commit| set.union(&commit.set));
        let unanswered = &mut self.fleet.unanswered;
        let missing = unanswered.all.subtract(&log);
        let found = unanswered.all.subtract(&unanswered.all.subtract(&there));
        let lost = unanswered.found.subtract(&log);
        let returned = unanswered.missed.subtract(&unanswered.missed.subtract(&there));
        unanswered.found = unanswered.found.union(&found);
        unanswered.missed = unanswered.missed.union(&missing);
        if !lost.is_empty() {
            self.fleet.fail(|| format!("I2: a client found {lost}, but the primary {primary} no longer has it"));
        }
        if !returned.is_empty() {
            self.fleet.fail(|| format!("I2: a client found {returned} missing, but the primary {primary} now has it"));
        }
    }
}
