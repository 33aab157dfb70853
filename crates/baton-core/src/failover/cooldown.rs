//! The failover cooldown: blocks an automatic failover after a recent one that no user has acknowledged.
//!
//! Flapping is worse than waiting for a user, and an unstable network makes one primary after another appear dead. The
//! cooldown has two exceptions, for failures that a network cannot explain:
//!
//! - A new primary whose process is gone is replaced, until `BUDGET` failovers have happened within the cooldown.
//! - A new primary is replaced once if its commits hang after a failover for a dead primary, or if it stops
//!   responding after a failover for hanging commits.
//!
//! A failover that was acknowledged, or that promoted no server, starts no cooldown. Forced failovers are never
//! blocked.

use serde::{Deserialize, Serialize};

use super::recovery::{Phase, Recovery, RecoveryKind};
use crate::{
    model::id::ServerAddr,
    rules::{Rule, holds},
    wording::duration,
};

/// Number of unacknowledged failovers within the cooldown after which no exception applies.
const BUDGET: usize = 3;

/// Summary of an earlier recovery of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// Name of the `MysqlFailover` record.
    pub name: String,
    /// Final or current phase of the recovery.
    pub phase: Phase,
    /// Time since the recovery began, in milliseconds.
    pub age_ms: u64,
    /// Whether a user has acknowledged the recovery.
    pub acknowledged: bool,
    /// The server that the recovery chose as the new primary.
    pub made: Option<ServerAddr>,
    /// The primary that the recovery replaced.
    pub old: Option<ServerAddr>,
    /// Whether the recovery only made the existing primary writable again.
    pub reopened: bool,
}

/// The current failure of a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Failing<'a> {
    /// The failing primary.
    pub server: &'a ServerAddr,
    /// The symptom of the failure.
    pub sign: Symptom,
}

/// The symptom of a primary's failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    /// The host refuses connections, so the server process is gone.
    Gone,
    /// The primary responds neither to Baton nor to its replicas.
    Silent,
    /// The primary responds, but its commits hang.
    Stalled,
}

impl Symptom {
    /// Returns the symptom that counts as a different failure after the recovery `last`, with its description: no
    /// response after a stall, or a stall after any other failure. Returns `None` after a forced failover, because the
    /// user may have reacted to either symptom.
    fn after(last: &Recovery) -> Option<(Self, &'static str)> {
        match last.cause.kind() {
            RecoveryKind::Forced => None,
            RecoveryKind::Stalled => Some((Self::Silent, "it stops responding to both Baton and its replicas")),
            RecoveryKind::Dead | RecoveryKind::Reopen | RecoveryKind::Switchover => {
                Some((Self::Stalled, "its commits hang"))
            }
        }
    }
}

/// Returns the recoveries whose cooldown blocks the next automatic failover, unless a different failure is proven.
pub fn blocking(history: &[Past], block_ms: u64) -> impl Iterator<Item = &Past> {
    history.iter().filter(move |past| {
        holds(Rule::BlockPeriod)
            && past.phase.promoted()
            && !past.reopened
            && !past.acknowledged
            && past.age_ms < block_ms
    })
}

/// Returns the reason why the cooldown blocks an automatic failover, or `None` if it does not. Without `failing`,
/// assumes that the primary fails in the same way as the previous one. `last` is the latest recovery that promoted a
/// server.
pub fn blocked(
    history: &[Past],
    last: Option<&Recovery>,
    block_ms: u64,
    failing: Option<Failing<'_>>,
) -> Option<String> {
    let recent: Vec<_> = blocking(history, block_ms).collect();
    let newest = recent.iter().min_by_key(|past| past.age_ms)?;
    let within_budget = recent.len() < BUDGET || !holds(Rule::FailoverBudget);
    // A different symptom is accepted only after a single recent failover, so the causes of older ones do not matter.
    let only = last.filter(|last| recent.len() == 1 && last.record == newest.name);
    let other = only.and_then(Symptom::after);
    let proven =
        |sign: Symptom| within_budget && (sign == Symptom::Gone || other.is_some_and(|(other, _)| sign == other));
    if failing.is_some_and(|failing| proven(failing.sign) && newest.made.as_ref() == Some(failing.server)) {
        return None;
    }
    // Omit the remaining time. The text appears in a condition, which must not change every second.
    let (name, length) = (&newest.name, duration(block_ms));
    let mut message = format!("failover {name} started a {length} cooldown; clear it with `kubectl baton ack {name}`");
    if recent.len() > 1 {
        message += ", and acknowledge the other failovers of that period too";
    }
    if within_budget {
        let or = other.map(|(_, symptom)| format!(" or {symptom}")).unwrap_or_default();
        message +=
            &format!("; during the cooldown, Baton replaces the primary only if its mysqld process has exited{or}");
    }
    Some(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        diagnose::analysis::Code,
        failover::recovery::FORCED,
        testing::{record::recovery, snapshot::addr},
    };

    const HOUR: u64 = 3_600_000;

    fn past(phase: Phase, age_ms: u64, acknowledged: bool) -> Past {
        Past {
            name: "shop-7".to_owned(),
            phase,
            age_ms,
            acknowledged,
            made: Some(addr("r1")),
            old: None,
            reopened: false,
        }
    }

    #[test]
    fn only_a_recent_unacknowledged_promotion_blocks() {
        let blocks = |past: Past, block_ms| blocked(&[past], None, block_ms, None);
        let text = blocks(past(Phase::Succeeded, 1000, false), HOUR);
        let start = "failover shop-7 started a 1h cooldown; clear it with `kubectl baton ack shop-7`;";
        assert!(text.as_ref().is_some_and(|text| text.starts_with(start)), "{text:?}");
        let two = [past(Phase::Succeeded, 1000, false), past(Phase::Succeeded, 2000, false)];
        assert!(blocked(&two, None, HOUR, None).is_some_and(|text| text.contains("the other failovers")));
        assert_eq!(text, blocks(past(Phase::Succeeded, 2000, false), HOUR), "the message does not change over time");
        assert_eq!(blocks(past(Phase::Succeeded, HOUR, false), HOUR), None);
        assert_eq!(blocks(past(Phase::Succeeded, 1000, true), HOUR), None);
        assert_eq!(blocks(past(Phase::Refused, 1000, false), HOUR), None);
        assert_eq!(blocks(past(Phase::Succeeded, 1000, false), 0), None);
    }

    #[test]
    fn a_new_primary_whose_process_is_gone_is_replaced_a_few_times() {
        let (new, other) = (addr("r1"), addr("r2"));
        let mut history = vec![past(Phase::Succeeded, 1000, false)];
        let blocks = |history: &[Past], server, gone| {
            let sign = if gone { Symptom::Gone } else { Symptom::Silent };
            blocked(history, None, HOUR, Some(Failing { server, sign })).is_some()
        };
        assert!(!blocks(&history, &new, true));
        assert!(blocks(&history, &new, false), "the same symptom is blocked");
        assert!(blocks(&history, &other, true), "the failover promoted a different server");
        history.push(past(Phase::Succeeded, 60_000, false));
        assert!(!blocks(&history, &new, true));
        history.push(past(Phase::Completing, 120_000, false));
        assert!(blocks(&history, &new, true), "the budget is spent");
        history[0].acknowledged = true;
        history[2].acknowledged = true;
        assert!(!blocks(&history, &new, true));
    }

    /// Returns the reason why the cooldown blocks a failover of `server`, after a recovery for `analysis` promoted
    /// `r1`.
    fn after(analysis: &str, past: &[Past], server: &str, sign: Symptom) -> Option<String> {
        let mut last = recovery(7, "baton-0", &addr("p"));
        (last.record, last.cause.analysis) = (past[0].name.clone(), analysis.to_owned());
        blocked(past, Some(&last), HOUR, Some(Failing { server: &addr(server), sign }))
    }

    #[test]
    fn different_failure_symptom_bypasses_the_cooldown_once() {
        let (dead, stalled) = (Code::DeadPrimary.name(), Code::StalledPrimary.name());
        let once = [past(Phase::Succeeded, 1000, false)];
        for (analysis, sign, replaced) in [
            (dead, Symptom::Stalled, true),
            (dead, Symptom::Silent, false),
            (dead, Symptom::Gone, true),
            (Code::DeadPrimaryAndSomeReplicas.name(), Symptom::Stalled, true),
            (stalled, Symptom::Stalled, false),
            (stalled, Symptom::Silent, true),
            (stalled, Symptom::Gone, true),
            (FORCED, Symptom::Stalled, false),
            (FORCED, Symptom::Silent, false),
            (FORCED, Symptom::Gone, true),
        ] {
            assert_eq!(after(analysis, &once, "r1", sign).is_none(), replaced, "{sign:?} after {analysis}");
            let other = after(analysis, &once, "r2", sign);
            assert!(other.is_some(), "{sign:?} after {analysis}: the failover promoted a different server");
        }
        let message = |analysis| after(analysis, &once, "r2", Symptom::Gone).unwrap_or_default();
        assert!(message(dead).ends_with("process has exited or its commits hang"), "{}", message(dead));
        assert!(
            message(stalled).ends_with("process has exited or it stops responding to both Baton and its replicas"),
            "{}",
            message(stalled)
        );
        assert!(message(FORCED).ends_with("process has exited"), "{}", message(FORCED));
        // A stall, a death and another stall count as a repeat of the same failure.
        let earlier = Past { name: "shop-6".to_owned(), ..past(Phase::Succeeded, 60_000, false) };
        let twice = [once[0].clone(), earlier.clone()];
        assert!(after(dead, &twice, "r1", Symptom::Stalled).is_some());
        assert!(after(dead, &twice, "r1", Symptom::Gone).is_none(), "the budget is not spent");
        let noted = [once[0].clone(), Past { acknowledged: true, ..earlier.clone() }];
        assert!(after(dead, &noted, "r1", Symptom::Stalled).is_none(), "a user has acknowledged the first failover");
        let thrice = [once[0].clone(), earlier.clone(), earlier];
        assert!(after(dead, &thrice, "r1", Symptom::Gone).is_some(), "it is");
    }

    #[test]
    fn different_symptom_counts_only_if_the_last_failovers_cause_is_known() {
        let once = [past(Phase::Succeeded, 1000, false)];
        let other = recovery(6, "baton-0", &addr("p"));
        let failing = Failing { server: &addr("r1"), sign: Symptom::Stalled };
        assert!(blocked(&once, Some(&other), HOUR, Some(failing)).is_some());
    }
}
