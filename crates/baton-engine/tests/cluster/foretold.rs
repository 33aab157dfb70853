//! Tests that the what-if analysis correctly predicts whether the task starts a recovery when a server dies.

use baton_core::{
    observation::FailureKind,
    policy::{Mode, Policy, PromotionRule},
    prognosis::{Deed, Prognosis},
    recovery::Phase,
    testing::snapshot::{Cluster, addr},
    throttle::Past,
};
use baton_engine::{facts::History, foresee};

use super::task::Task;

/// A change to the default policy.
type Wish = fn(&mut Policy);

/// Returns a primary `p` with replicas `r1` and `r2`, and `r3` replicating from `r2`.
fn servers() -> Cluster {
    let mut servers = Cluster::primary_and_replicas(2);
    servers.add("r3");
    servers.follow("r3", "r2");
    servers
}

/// Predicts the failure of `dead` and then causes it. Returns the prediction, and whether a recovery started.
async fn dies(dead: &str, history: History, wish: Wish) -> (Prognosis, bool) {
    let mut task = Task::start_with(servers(), "p", history, |desired| wish(&mut desired.policy));
    task.look(3).await;
    let picture = task.picture().await;
    let foretold = foresee::kill(&picture, &addr(dead)).unwrap();
    task.servers.fail(dead, FailureKind::Refused);
    let followers: &[&str] = if dead == "p" { &["r1", "r2"] } else { &["r3"] };
    followers.iter().for_each(|name| task.servers.lose_source(name));
    task.look(10).await;
    (foretold, task.begun() > 0)
}

/// Returns a history with a failover that promoted `made` one second ago.
fn after(made: &str) -> History {
    let past = Past {
        name: "shop-6".to_owned(),
        phase: Phase::Succeeded,
        age_ms: 1000,
        acknowledged: false,
        made: Some(addr(made)),
        old: Some(addr("x")),
        reopened: false,
    };
    History { past: vec![past], ..History::default() }
}

#[tokio::test(start_paused = true)]
async fn failover_starts_exactly_when_predicted() {
    let nobody = |policy: &mut Policy| {
        policy.servers.values_mut().for_each(|facts| facts.promotion = Some(PromotionRule::MustNot));
    };
    let cases: [(History, Wish, &str); 7] = [
        (History::default(), |_| {}, "Ready"),
        (History::default(), |policy| policy.paused = true, "Paused"),
        (History::default(), |policy| policy.failover.mode = Mode::DetectOnly, "DetectOnly"),
        (History::default(), |policy| policy.maintenance.extend([addr("p")]), "Maintenance"),
        (History::default(), nobody, "NoCandidate"),
        (after("r1"), |_| {}, "Blocked"),
        // The death of the newly promoted primary is a new failure, so the cooldown does not apply.
        (after("p"), |_| {}, "Ready"),
    ];
    for (history, wish, reason) in cases {
        let (foretold, begun) = dies("p", history, wish).await;
        assert_eq!((foretold.reason.as_str(), foretold.does == Deed::FailsOver), (reason, begun), "{foretold:?}");
        assert_eq!(begun, reason == "Ready", "{foretold:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn relocation_starts_exactly_when_predicted() {
    let cases: [(Wish, bool); 3] = [
        (|_| {}, true),
        (|policy| policy.failover.intermediate = Mode::DetectOnly, false),
        (|policy| policy.paused = true, false),
    ];
    for (wish, moves) in cases {
        let (foretold, begun) = dies("r2", History::default(), wish).await;
        assert_eq!((foretold.does == Deed::MovesReplicas, begun), (moves, moves), "{foretold:?}");
    }
    let (foretold, begun) = dies("r1", History::default(), |_| {}).await;
    assert_eq!((foretold.does, foretold.reason.as_str(), begun), (Deed::Nothing, "NothingToDo", false));
}
