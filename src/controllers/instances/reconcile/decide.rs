//! The second step of a reconciliation: derives the next status and the steps from the planner's plan. Performs no IO.

use std::time::Duration;

use super::{BLOCKED, BUSY, IDLE, InstanceController, inputs::Inputs};
use crate::{
    controllers::instances::{
        nodes::Listed,
        origin, repairs, restore,
        spec::Cluster,
        status::{Rendering, Summary},
        upkeep,
    },
    core::instances::{
        nodes::Nodes,
        plan::{Plan, Step, plan},
        state::State,
    },
    v1alpha1::{MysqlClusterStatus, mysql_cluster::standby::Phase},
};

/// The work that follows the write of the status.
pub(super) struct Decision {
    pub(super) steps: Vec<Step>,
    pub(super) nodes: Nodes,
    /// Time to the next reconciliation.
    pub(super) pause: Duration,
}

impl InstanceController {
    /// Returns the status to persist, and the work that may start once it is persisted.
    pub(super) fn decide(&mut self, cluster: &mut Cluster, inputs: &Inputs) -> (MysqlClusterStatus, Decision) {
        let Inputs { observed, state, support, .. } = inputs;
        let (view, target, now) = (inputs.view.as_ref(), inputs.target.as_ref(), inputs.now);
        let listed = self.nodes.as_ref().map(|nodes| Listed::clone(&nodes.borrow())).unwrap_or_default();
        let nodes = self.spreading.nodes(&listed, cluster, observed, state);
        let plan = plan(state, &nodes);
        self.spreading.note(&plan);

        let summary = self.summary(cluster, inputs, &plan);
        let side = self.standby.step(cluster, state, view, plan.head.clone().filter(|_| support.has_certificate));
        cluster.risks = self.upkeep.label_refusal.iter().cloned().chain(repairs::risks(cluster, state)).collect();
        let rendering =
            Rendering { cluster, observed, state, nodes: &nodes, plan: &plan, summary: &summary, target, now };
        let mut status = rendering.status();
        self.standby.render((cluster, state, view), side, &mut status);

        // The plan is for the persisted role. The side may have learned in this pass that it is not the primary.
        let may_switch_over = status.standby.as_ref().is_none_or(|side| side.phase == Phase::Primary);
        let is_allowed = |step: &Step| {
            (state.spec.stopped || support.allows(step)) && (may_switch_over || !matches!(step, Step::SwitchOver(_)))
        };
        let steps: Vec<_> = plan.steps.into_iter().filter(is_allowed).collect();
        let pause = pause(state, &steps, &summary);
        (status, Decision { steps, nodes, pause })
    }

    /// Combines the plan's problem and progress with those that the planner does not know.
    fn summary(&self, cluster: &Cluster, inputs: &Inputs, plan: &Plan) -> Summary {
        let Inputs { observed, state, support, .. } = inputs;
        let problem = cluster
            .validate()
            .err()
            .or_else(|| support.problem.clone())
            .or_else(|| self.feedback.failure.clone())
            .or_else(|| plan.problem.clone())
            .or_else(|| origin::unmet(cluster, observed));
        let accounts = support.accounts.as_ref().zip(upkeep::writable(state));
        let is_rotating = accounts.is_some_and(|(accounts, (_, report))| !accounts.is_settled(report));
        let progress = restore::progress(state)
            .or_else(|| plan.progress.clone())
            .or_else(|| is_rotating.then(|| "rotating passwords".to_owned()));
        Summary { problem, progress }
    }
}

fn pause(state: &State, steps: &[Step], summary: &Summary) -> Duration {
    match () {
        () if !steps.is_empty() => BUSY,
        () if summary.problem.is_some() || state.spec.paused && summary.progress.is_some() => BLOCKED,
        () if summary.progress.is_some() && !state.is_stopped() => BUSY,
        () => IDLE,
    }
}
