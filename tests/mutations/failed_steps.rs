//! Checks for safety rules that apply when a step of a switchover or failover fails. Each public function returns
//! whether its rule is in effect.

use std::ops::ControlFlow::{Break, Continue};

use baton::{
    core::{
        failover::recovery::{
            Cause, Phase, SWITCHOVER, Stored, Switchover,
            machine::{Effect, Event, Machine},
        },
        model::{
            action::ActionError,
            id::Epoch,
            observation::{Failure, FailureKind},
            policy::{Policy, PromotionRule, SemiSync, ServerFacts},
            time::Mono,
        },
    },
    testing::snapshot::{Cluster, addr, policy, transactions},
};

use super::drive::drive;

/// Maximum time for which the switchover may block writes, in milliseconds.
const MAX_BLOCK_MS: u64 = 500;
/// Number of times that persisting the record fails.
const REFUSED: u32 = 2;

/// Returns a healthy cluster whose primary `p` waits for `wait_count` semi-sync ACKs.
fn cluster(wait_count: u32) -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(2);
    if wait_count > 0 {
        cluster.semi_sync(wait_count);
    }
    cluster.look();
    cluster
}

/// Returns the state machine of a switchover from `p` to `r1`.
fn begun(cluster: &Cluster) -> Machine {
    let cause = Cause { analysis: SWITCHOVER.to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&cluster.snapshot, &policy(), cause, Epoch(7), "a", cluster.snapshot.at);
    let (name, uid, requested_by) = ("drill".to_owned(), "1".to_owned(), String::new());
    let record = machine.record_mut();
    record.candidate = Some(addr("r1"));
    record.switchover = Some(Switchover { name, uid, max_block_ms: MAX_BLOCK_MS, requested_by });
    machine
}

/// Returns the server and the action name if the effect is an action on a server.
fn asked(effect: &Effect) -> Option<(&str, &'static str)> {
    match effect {
        Effect::Act(server, action, _) => Some((server.host(), action.name())),
        _ => None,
    }
}

/// Returns the event for an action to which `r1` did not respond.
fn unanswered(kind: FailureKind) -> Event {
    let failure = Failure { at: Mono(0), kind, message: "no response".to_owned() };
    Event::Acted(addr("r1"), Err(ActionError::Contact { server: addr("r1"), failure }))
}

/// Checks that no other server is made writable while it is unknown whether the old primary has blocked writes.
pub fn promotion_waits_until_writes_are_blocked() -> bool {
    let (cluster, mut waits) = (cluster(1), false);
    let verdict = drive(&mut begun(&cluster), &cluster.snapshot, |effect| match asked(effect)? {
        ("p", "BlockWrites") => {
            waits = true;
            Some(Continue(Event::Tick))
        }
        ("r1", "Unfence") => Some(Break(false)),
        _ => None,
    });
    waits && verdict.is_none()
}

/// Checks that the old primary is made writable again if its last transaction reaches no replica.
pub fn missing_transaction_causes_rollback() -> bool {
    let mut cluster = cluster(0);
    let mut machine = begun(&cluster);
    cluster.server("p").observation.executed = transactions(1, 101);
    let verdict = drive(&mut machine, &cluster.look(), |effect| match asked(effect)? {
        ("r1", "WriteEpoch") => Some(Break(false)),
        ("p", "Unfence") => Some(Break(true)),
        _ => None,
    });
    verdict == Some(true)
}

/// Checks that the old primary is not made writable again if the epoch write on the target gets no response. `r2` may
/// already have replicated that epoch.
pub fn no_rollback_after_possible_epoch_write() -> bool {
    let (cluster, mut sent) = (cluster(1), false);
    let verdict = drive(&mut begun(&cluster), &cluster.snapshot, |effect| match asked(effect)? {
        ("r1", "WriteEpoch") => {
            sent = true;
            Some(Continue(unanswered(FailureKind::Silent)))
        }
        ("p", "Unfence") => Some(Break(false)),
        _ => None,
    });
    sent && verdict.is_none()
}

/// Checks that the old primary is made writable only after the record no longer marks it as dead. Otherwise the next
/// leader would promote a second primary. In this case the old primary has returned, the target is down, and the first
/// attempts to persist the record fail.
pub fn rollback_is_persisted_first() -> bool {
    let mut cluster = cluster(0);
    let mut record = begun(&cluster).record().clone();
    (record.phase, record.old_primary_dead) = (Phase::Fencing, true);
    let settings = &mut cluster.server("p").observation.settings;
    (settings.read_only, settings.super_read_only) = (true, true);
    let seen = cluster.look();
    let mut machine = Machine::resume(record, &seen, &policy(), "b", (seen.at, 0));
    let mut refused = 0;
    let verdict = drive(&mut machine, &seen, |effect| match (effect, asked(effect)) {
        (Effect::Save, _) if refused < REFUSED => {
            refused += 1;
            Some(Continue(Event::Saved(Stored::default(), Err("unavailable".to_owned()))))
        }
        (_, Some(("r1", _))) => Some(Continue(unanswered(FailureKind::Refused))),
        (_, Some(("p", "Unfence"))) => Some(Break(refused == REFUSED)),
        _ => None,
    });
    verdict == Some(true)
}

/// Checks that a failover does not give up if its candidate dies while being made writable and no other replica is
/// eligible. Clients may have written to the candidate, so the failover must wait for it.
pub fn no_abort_after_possible_writes() -> bool {
    let mut cluster = cluster(0);
    cluster.fail("p", FailureKind::Refused);
    let seen = cluster.look();
    let mut policy = policy();
    let never = ServerFacts { promotion: Some(PromotionRule::MustNot), ..ServerFacts::default() };
    policy.servers.insert(addr("r2"), never);
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&seen, &policy, cause, Epoch(7), "a", seen.at);
    let mut unfenced = false;
    drive(&mut machine, &seen, |effect| match asked(effect)? {
        ("r1", action) if unfenced || action == "Unfence" => {
            unfenced = true;
            Some(Continue(unanswered(FailureKind::Refused)))
        }
        _ => None,
    });
    unfenced && !machine.record().phase.finished()
}

/// Checks that no other server is made writable while one that may have confirmed commits without semi-sync is down.
pub fn server_that_started_alone_is_not_replaced() -> bool {
    let mut cluster = cluster(0);
    cluster.fail("p", FailureKind::Refused);
    let seen = cluster.look();
    let policy = Policy { auto: true, semi_sync: Some(SemiSync::AUTO), ..policy() };
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&seen, &policy, cause, Epoch(7), "a", seen.at);
    let mut unfenced = false;
    let verdict = drive(&mut machine, &seen, |effect| match asked(effect)? {
        ("r1", action) if unfenced || action == "Unfence" => {
            unfenced = true;
            Some(Continue(unanswered(FailureKind::Refused)))
        }
        (_, "Unfence") => Some(Break(false)),
        _ => None,
    });
    verdict.unwrap_or(unfenced)
}
