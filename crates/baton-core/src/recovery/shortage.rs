//! State kept while too few semi-sync replicas remain for a new primary to commit.

use crate::{observation::Observation, time::Mono};

/// State of the wait for more semi-sync replicas.
#[derive(Debug, Clone, Default)]
pub(super) struct Shortage {
    /// Latest probe of the old primary since the recovery began, if it shows the server as not writable.
    pub(super) old: Option<Observation>,
    /// Number of stopped replicas at the last unsuccessful selection, and the time of the next attempt.
    pub(super) tried: Option<(usize, Mono)>,
}

impl Shortage {
    /// Checks whether to run candidate selection: it has not failed yet, the number of stopped replicas has changed, or
    /// the retry time has come.
    pub(super) fn choice_due(&self, stopped: usize, now: Mono) -> bool {
        self.tried.is_none_or(|(before, until)| stopped != before || now >= until)
    }
}
