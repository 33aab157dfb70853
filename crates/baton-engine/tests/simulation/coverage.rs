//! Records which situations a run reached. Tests assert these, so that a generator cannot silently stop producing them.

use super::fleet::Fleet;

/// Situations that are recorded when they happen.
#[derive(Debug, Default)]
pub struct Coverage {
    pub promise_kept: bool,
    pub feed_moved: bool,
    pub readers_shown: bool,
    pub relay_logs_lost: bool,
    pub rebuilt: bool,
    pub clone_interrupted: bool,
    pub source_tested: bool,
    pub sync_deferred: bool,
    pub adopted: bool,
    pub job_finished: bool,
    pub job_replaced: bool,
    pub offer_accepted: bool,
}

pub const PROMISE_KEPT: &str = "FailoverReady was True and the failover worked";
pub const REBUILT: &str = "an old primary was rebuilt and replicates";
pub const CLONE_INTERRUPTED: &str = "an interrupted clone left a server empty";
pub const SOURCE_TESTED: &str = "the primary changed after a source test";
pub const SYNC_DEFERRED: &str = "a replica applied a backlog with deferred syncing";
pub const ADOPTED: &str = "a server adopted transactions that Baton had written on another";
pub const JOB_FINISHED: &str = "a Job finished a recovery";
pub const JOB_REPLACED: &str = "a leader took over from a Job that had the executor lease";
pub const OFFER_ACCEPTED: &str = "a waiting Job accepted the leader's offer";

impl Fleet {
    /// Returns every situation, and whether this run reached it.
    pub fn situations(&self) -> Vec<(&'static str, bool)> {
        let Coverage { promise_kept, feed_moved, readers_shown, relay_logs_lost, rebuilt, clone_interrupted, .. } =
            self.coverage;
        let first = &self.servers[0];
        let replaced = self.servers[1..].iter().any(|server| server.opened > 0);
        let dropped = self.servers.iter().any(|server| !server.without_rows.is_empty());
        vec![
            (PROMISE_KEPT, promise_kept),
            ("the feed moved to a new primary", feed_moved),
            ("the primary changed while it had binlog readers", replaced && readers_shown),
            (
                "the primary changed with equal filters on all servers",
                replaced && !first.filters.is_empty() && !dropped,
            ),
            ("the primary changed while a filtered replica lacked rows", replaced && dropped),
            ("the primary changed on MariaDB", replaced && first.mariadb),
            ("MariaDB discarded a relay log with confirmed writes", relay_logs_lost),
            (REBUILT, rebuilt),
            (CLONE_INTERRUPTED, clone_interrupted),
            (SOURCE_TESTED, replaced && self.coverage.source_tested),
            (SYNC_DEFERRED, replaced && self.coverage.sync_deferred),
            (ADOPTED, self.coverage.adopted),
            (JOB_FINISHED, self.coverage.job_finished),
            (JOB_REPLACED, self.coverage.job_replaced),
            (OFFER_ACCEPTED, self.coverage.offer_accepted),
        ]
    }
}
