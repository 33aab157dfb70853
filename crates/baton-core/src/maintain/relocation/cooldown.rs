//! The cooldown for relocations: blocks another relocation away from the same intermediate primary.
//!
//! Replicas that an earlier relocation could not move are retried after a backoff that doubles each time. For all other
//! replicas `failover.blockPeriod` applies. Relocations and failovers of the primary never block each other.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{failover::recovery::Phase, model::id::ServerAddr, wording::duration};

/// Initial backoff before replicas that were not moved are retried, in milliseconds.
const BACKOFF_MS: u64 = 30_000;

/// Summary of an earlier relocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    /// Name of the `MysqlFailover` record.
    pub record: String,
    /// The intermediate primary that failed.
    pub lost: ServerAddr,
    /// Final or current phase of the relocation.
    pub phase: Phase,
    /// Time since the relocation began, in milliseconds.
    pub age_ms: u64,
    /// Whether a user has acknowledged the recovery.
    pub acknowledged: bool,
    /// Replicas that were not moved.
    pub left: Vec<ServerAddr>,
}

impl Earlier {
    /// Returns whether this relocation can block the next one for the same intermediate primary.
    pub fn counts(&self, block_ms: u64) -> bool {
        !self.acknowledged && self.age_ms < block_ms
    }
}

/// Returns the reason why the cooldown blocks moving replicas away from `lost`, or `None` if it does not.
pub fn held(history: &[Earlier], block_ms: u64, lost: &ServerAddr, movable: &BTreeSet<ServerAddr>) -> Option<String> {
    let recent: Vec<_> = history.iter().filter(|past| past.lost == *lost && past.counts(block_ms)).collect();
    let newest = recent.iter().min_by_key(|past| past.age_ms)?;
    let left_over = movable.iter().all(|addr| newest.left.contains(addr));
    let doublings = u32::try_from(recent.len().saturating_sub(1)).unwrap_or(u32::MAX);
    let backoff_ms = BACKOFF_MS.saturating_mul(2u64.saturating_pow(doublings)).min(block_ms);
    let wait_ms = if left_over { backoff_ms } else { block_ms };
    let (name, length) = (&newest.record, duration(wait_ms));
    (newest.age_ms < wait_ms).then(|| {
        format!("relocation {name} started a {length} cooldown; wait, or clear it with `kubectl baton ack {name}`")
    })
}

/// Returns the number for the `MysqlFailover` record of the cluster's next relocation, based on the names of the
/// existing records.
pub fn next_number(history: &[Earlier]) -> u64 {
    let number = |past: &Earlier| past.record.rsplit('-').next()?.parse::<u64>().ok();
    history.iter().filter_map(number).max().unwrap_or_default().saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::addr;

    const HOUR: u64 = 3_600_000;

    fn earlier(number: u64, age_ms: u64, left: &[&str]) -> Earlier {
        Earlier {
            record: format!("shop-relocation-{number}"),
            lost: addr("m"),
            phase: Phase::Succeeded,
            age_ms,
            acknowledged: false,
            left: left.iter().map(|name| addr(name)).collect(),
        }
    }

    fn holds(history: &[Earlier], movable: &[&str]) -> bool {
        let movable = movable.iter().map(|name| addr(name)).collect();
        held(history, HOUR, &addr("m"), &movable).is_some()
    }

    #[test]
    fn cooldown_blocks_a_second_relocation_from_the_same_server() {
        assert!(holds(&[earlier(1, 1000, &[])], &["r1"]));
        assert!(!holds(&[earlier(1, HOUR, &[])], &["r1"]));
        let mut acknowledged = earlier(1, 1000, &[]);
        acknowledged.acknowledged = true;
        assert!(!holds(&[acknowledged], &["r1"]));
        let of_another = Earlier { lost: addr("m2"), ..earlier(1, 1000, &[]) };
        assert!(!holds(&[of_another], &["r1"]));
    }

    #[test]
    fn unmoved_replicas_are_retried_with_exponential_backoff() {
        assert!(holds(&[earlier(1, 29_000, &["r1"])], &["r1"]));
        assert!(!holds(&[earlier(1, 30_000, &["r1"])], &["r1"]));
        assert!(holds(&[earlier(1, 30_000, &["r1"])], &["r1", "r2"]), "r2 was moved and has returned");
        let twice = [earlier(1, 95_000, &["r1"]), earlier(2, 59_000, &["r1"])];
        assert!(holds(&twice, &["r1"]));
        assert!(!holds(&[earlier(1, 95_000, &["r1"]), earlier(2, 60_000, &["r1"])], &["r1"]));
    }

    #[test]
    fn records_are_numbered_consecutively() {
        assert_eq!(next_number(&[]), 1);
        assert_eq!(next_number(&[earlier(9, 0, &[]), earlier(10, 0, &[])]), 11);
    }
}
