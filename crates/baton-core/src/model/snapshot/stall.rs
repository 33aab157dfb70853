//! Detects commits that hang although no semi-sync ACK is outstanding. The likely cause is the disk.

use serde::{Deserialize, Serialize};

use crate::model::{observation::Observation, time::Mono};

/// A period in which probes show pending commits, but no newly executed transaction and no completed binary log write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    /// Time of the first probe that showed the stall.
    pub since: Mono,
    /// Number of completed binary log writes when the stall began, or `None` if the server does not count them.
    pub binlog_writes: Option<u64>,
}

impl Stall {
    /// Minimum duration before commits count as hanging and not just slow, in milliseconds.
    pub const TELL_MS: u64 = 2000;
    /// Minimum duration before commits count as hanging if the server does not count binary log writes, in
    /// milliseconds. It is longer than [`Self::TELL_MS`], because the commit of a huge transaction is then
    /// indistinguishable from a stall.
    pub(crate) const BLIND_MS: u64 = 30_000;

    /// Returns whether the stall had lasted long enough at `at`, the end of the latest probe, to rule out merely slow
    /// commits.
    pub fn is_sure(&self, at: Mono) -> bool {
        let needed_ms = if self.binlog_writes.is_some() { Self::TELL_MS } else { Self::BLIND_MS };
        at.since_ms(self.since) >= needed_ms
    }

    /// Updates the stall with a new probe of the server.
    pub fn fold(old: Option<Self>, last: Option<&Observation>, now: &Observation) -> Option<Self> {
        let unchanged = last.is_some_and(|last| last.executed == now.executed);
        let before = old.filter(|_| unchanged);
        let acked = now.semi_sync.source.as_ref().is_none_or(|source| source.waiting == 0);
        match now.commits {
            None => before,
            Some(commits) if commits.waiting == 0 || !acked => None,
            Some(commits) => {
                let same = before.filter(|stall| stall.binlog_writes == commits.binlog_writes);
                same.or(Some(Self { since: now.at, binlog_writes: commits.binlog_writes }))
            }
        }
    }
}
