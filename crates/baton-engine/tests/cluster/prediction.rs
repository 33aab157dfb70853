//! Tests that the what-if analysis correctly predicts whether the task starts a recovery when a server dies.

use baton_core::{
    failover::{cooldown::Past, recovery::Phase},
    model::{
        observation::FailureKind,
        policy::{Mode, Policy, PromotionRule},
    },
    report::prediction::{FailurePrediction, PredictedAction},
    testing::snapshot::{Cluster, addr},
};
use baton_engine::{facts::History, what_if};

use super::task::Task;

/// A change to the default policy.
type Configure = fn(&mut Policy);

/// Returns a primary `p` with replicas `r1` and `r2`, and `r3` replicating from `r2`.
fn servers() -> Cluster {
    let mut servers = Cluster::primary_and_replicas(2);
    servers.add("r3");
    servers.follow("r3", "r2");
    servers
}

/// Predicts the failure of `dead` and then causes it. Returns the prediction, and whether a recovery started.
async fn dies(dead: &str, history: History, configure: Configure) -> (FailurePrediction, bool) {
    let mut task = Task::start_with(servers(), "p", history, |desired| configure(&mut desired.policy));
    task.look(3).await;
    let picture = task.picture().await;
    let prediction = what_if::predict_failure(&picture, &addr(dead)).unwrap();
    task.servers.fail(dead, FailureKind::Refused);
    let followers: &[&str] = if dead == "p" { &["r1", "r2"] } else { &["r3"] };
    followers.iter().for_each(|name| task.servers.lose_source(name));
    task.look(10).await;
    (prediction, task.begun() > 0)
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
    let no_candidate = |policy: &mut Policy| {
        policy.servers.values_mut().for_each(|facts| facts.promotion = Some(PromotionRule::MustNot));
    };
    let cases: [(History, Configure, &str); 7] = [
        (History::default(), |_| {}, "Ready"),
        (History::default(), |policy| policy.paused = true, "Paused"),
        (History::default(), |policy| policy.failover.mode = Mode::DetectOnly, "DetectOnly"),
        (History::default(), |policy| policy.maintenance.extend([addr("p")]), "Maintenance"),
        (History::default(), no_candidate, "NoCandidate"),
        (after("r1"), |_| {}, "Blocked"),
        // The death of the newly promoted primary is a new failure, so the cooldown does not apply.
        (after("p"), |_| {}, "Ready"),
    ];
    for (history, configure, reason) in cases {
        let (prediction, begun) = dies("p", history, configure).await;
        assert_eq!(
            (prediction.reason.as_str(), prediction.does == PredictedAction::FailsOver),
            (reason, begun),
            "{prediction:?}"
        );
        assert_eq!(begun, reason == "Ready", "{prediction:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn relocation_starts_exactly_when_predicted() {
    let cases: [(Configure, bool); 3] = [
        (|_| {}, true),
        (|policy| policy.failover.intermediate = Mode::DetectOnly, false),
        (|policy| policy.paused = true, false),
    ];
    for (configure, moves) in cases {
        let (prediction, begun) = dies("r2", History::default(), configure).await;
        assert_eq!((prediction.does == PredictedAction::MovesReplicas, begun), (moves, moves), "{prediction:?}");
    }
    let (prediction, begun) = dies("r1", History::default(), |_| {}).await;
    assert_eq!((prediction.does, prediction.reason.as_str(), begun), (PredictedAction::Nothing, "NothingToDo", false));
}
