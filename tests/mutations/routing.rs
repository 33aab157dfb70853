//! A failover in which the API server rejects the removal of the old primary from the Service.

use std::ops::ControlFlow::{Break, Continue};

use baton::{
    core::{
        failover::recovery::{
            Cause,
            machine::{Effect, Event, Machine},
        },
        model::{action::Action, id::Epoch, observation::FailureKind},
    },
    testing::snapshot::{Cluster, addr, policy},
};

use super::drive::drive;

/// Checks that the new primary is not made writable while clients may still be routed to the old one.
pub fn promotion_waits_for_route_removal() -> bool {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
    let snapshot = cluster.look();
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
    let mut machine = Machine::new(&snapshot, &policy(), cause, Epoch(7), "a", snapshot.at);
    let verdict = drive(&mut machine, &snapshot, |effect| match effect {
        Effect::Act(_, Action::Unfence, _) => Some(Break(false)),
        Effect::Route(target) => Some(Continue(Event::Routed(target.clone(), Err("refused".to_owned())))),
        _ => None,
    });
    let claimed = machine.record().steps.iter().any(|step| step.step == "WriteEpoch");
    assert!(claimed, "the failover stopped before WriteEpoch: {:?}", machine.record());
    verdict.is_none()
}
