//! Checks for the rules on a chosen server that restarts and discards its relay log. Each function returns whether its
//! rule is in effect.

use std::ops::ControlFlow::{Break, Continue};

use baton::{
    core::{
        failover::recovery::{
            Cause, Phase,
            machine::{Effect, Event, Machine},
        },
        model::{
            action::Action,
            gtid::GtidSet,
            id::Epoch,
            observation::{FailureKind, Observation, Receiver},
            snapshot::Snapshot,
        },
    },
    testing::snapshot::{Cluster, addr, policy, transactions},
};

use super::drive::drive;

/// Returns a semi-sync cluster whose primary has died. `r1` has executed 100 transactions, and received `received`.
fn failed_cluster(received: u64) -> Snapshot {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    cluster.server("r1").observation.channels[0].received = transactions(1, received);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    cluster.lose_source("r1");
    cluster.lose_source("r2");
    cluster.look()
}

fn failover(snapshot: &Snapshot) -> Machine {
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    Machine::new(snapshot, &policy(), cause, Epoch(7), "a", snapshot.at)
}

/// Returns a probe of `r1` after a restart without replication.
fn restarted(snapshot: &Snapshot) -> Observation {
    let mut probe = snapshot.last(&addr("r1")).cloned().unwrap();
    let channel = &mut probe.channels[0];
    (channel.received, channel.receiver, channel.applier_running) = (GtidSet::default(), Receiver::Stopped, false);
    probe
}

/// Returns the state machine of an executor that takes over after `r1` was chosen with 110 transactions, and that has
/// never seen `r1` with more than 100.
fn successor(snapshot: &Snapshot) -> Machine {
    let mut record = failover(snapshot).record().clone();
    (record.phase, record.new_primary) = (Phase::Promoting, Some(addr("r1")));
    record.promoted_set = Some(transactions(1, 110));
    Machine::resume(record, snapshot, &policy(), "b", (snapshot.at, 0))
}

/// Checks that no server is made writable after the only replica with the last confirmed commits has lost them.
pub fn discarded_relay_log_prevents_promotion() -> bool {
    let (snapshot, mut chosen) = (failed_cluster(110), false);
    let verdict = drive(&mut failover(&snapshot), &snapshot, |effect| match effect {
        Effect::Act(_, Action::Unfence, _) => Some(Break(false)),
        Effect::Act(server, action, _) if *server == addr("r1") && (chosen || *action != Action::StopReceiver) => {
            chosen = true;
            Some(Continue(Event::Acted(addr("r1"), Ok(Box::new(restarted(&snapshot))))))
        }
        _ => None,
    });
    verdict.unwrap_or(chosen)
}

/// Checks the same for an executor that knows of those commits only from the record.
pub fn successor_waits_for_the_promoted_set() -> bool {
    let snapshot = failed_cluster(100);
    let mut machine = successor(&snapshot);
    let promotes = |effect: &Effect| matches!(effect, Effect::Act(_, Action::Unfence, _)).then_some(Break(false));
    drive(&mut machine, &snapshot, promotes).unwrap_or(machine.record().phase == Phase::Fencing)
}

/// Checks that a chosen server that boots writable without its relay log is fenced, and gets no clients.
pub fn server_that_boots_writable_is_fenced() -> bool {
    let snapshot = failed_cluster(100);
    let mut writable = restarted(&snapshot);
    (writable.settings.read_only, writable.settings.super_read_only) = (false, false);
    let verdict = drive(&mut successor(&snapshot), &snapshot, |effect| match effect {
        Effect::Route(Some(_)) => Some(Break(false)),
        Effect::Act(server, action, _) if *server == addr("r1") => Some(match action {
            Action::Fence => Break(true),
            _ => Continue(Event::Acted(addr("r1"), Ok(Box::new(writable.clone())))),
        }),
        _ => None,
    });
    verdict.unwrap()
}
