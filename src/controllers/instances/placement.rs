//! Collects the planner's inputs about nodes, and paces the attempts to spread the instances over nodes and zones.

use std::{collections::BTreeSet, time::Duration};

use k8s_openapi::{
    api::core::v1::{PodSpec, PodTemplateSpec},
    apimachinery::pkg::apis::meta::v1::Condition,
};
use tokio::time::Instant;

use super::{nodes, observe::Observed, spec::Cluster};
use crate::{
    core::instances::{
        exposure::{Domain, predict},
        nodes::{Nodes, Placement},
        plan::{Plan, nodes_to_spread_to},
        state::{Instance, State},
    },
    k8s::conditions::DesiredCondition,
    v1alpha1::{common::Truth, mysql_cluster::instances::names},
};

/// Time for which a better node must have been available before Baton moves an instance, so that the move does not
/// disturb a series of drains.
const SETTLE: Duration = Duration::from_secs(30);
/// Time from the start of a failed attempt to the next one, if a further node has become available.
const RETRY: Duration = Duration::from_secs(600);
/// Replaces `RETRY` if no further node has become available. Resources may have been freed on the same nodes.
const RETRY_UNCHANGED: Duration = Duration::from_secs(6 * 3600);

/// The current attempt to spread the instances. A new leader starts another.
#[derive(Debug, Default)]
pub(super) struct Spreading {
    began: Option<Instant>,
    nodes: BTreeSet<String>,
    sent_back: BTreeSet<u32>,
    failed: bool,
}

impl Spreading {
    /// Returns the nodes for the next plan.
    pub(super) fn nodes(
        &mut self,
        listed: &nodes::Listed,
        cluster: &Cluster,
        observed: &Observed,
        state: &State,
    ) -> Nodes {
        let pod = scheduling(cluster);
        let placements = state.instances.iter().map(|it| (it.number, placement(observed, it.number))).collect();
        let nodes = Nodes {
            all: nodes::for_planner(&listed.all, &pod),
            placements,
            operators: listed.operators.clone(),
            ..Nodes::default()
        };
        // If the PodTemplate has its own pod affinity or anti-affinity, Baton cannot know which nodes are better.
        let own_rules = pod.affinity.is_some_and(|it| it.pod_anti_affinity.is_some() || it.pod_affinity.is_some());
        if !own_rules && state.instances.iter().all(Instance::works) {
            self.advance(nodes_to_spread_to(state, &nodes));
        }
        let spreads = !own_rules && !self.failed && self.began.is_some_and(|began| began.elapsed() >= SETTLE);
        Nodes { spreads, sent_back: self.sent_back.clone(), ..nodes }
    }

    fn advance(&mut self, better: BTreeSet<String>) {
        let pause = if better.is_subset(&self.nodes) { RETRY_UNCHANGED } else { RETRY };
        if better.is_empty() {
            *self = Self::default();
        } else if self.began.is_none_or(|began| self.failed && began.elapsed() >= pause) {
            *self = Self { began: Some(Instant::now()), nodes: better, ..Self::default() };
        }
    }

    /// Records which instance a plan has tried to reschedule, and whether the attempt to spread has failed.
    pub(super) fn note(&mut self, plan: &Plan) {
        self.sent_back.extend(plan.sent_back);
        self.failed |= plan.spreading_failed;
    }
}

/// Returns the pod spec of the newest revision's PodTemplate.
fn scheduling(cluster: &Cluster) -> PodSpec {
    let stored = cluster.rollout.revisions.last().and_then(|revision| revision.pod_template.as_deref());
    stored.and_then(|text| serde_json::from_str::<PodTemplateSpec>(text).ok()?.spec).unwrap_or_default()
}

fn placement(observed: &Observed, number: u32) -> Placement {
    let claim = observed.claims.get(&number).map(|claim| &claim.state);
    let pod = observed.scheduling.get(&number).cloned().unwrap_or_default();
    let selected = claim.and_then(|claim| claim.selected_node.clone());
    // If no provisioner was asked for an unbound claim, its StorageClass does not exist or has no free volume.
    let unserved = pod.waits_for_claim && claim.is_some_and(|claim| !claim.provisioning);
    Placement {
        pinned: selected.is_some() && selected == pod.node,
        last_node: claim.filter(|claim| claim.claim.bound).and_then(|claim| claim.last_node.clone().or(selected)),
        held_by_volume: pod.held_by_volume,
        starting: pod.pending && !unserved,
        node: pod.node,
    }
}

/// Returns the conditions `SurvivesNodeLoss` and `SurvivesZoneLoss`. Returns none if the cluster has servers that Baton
/// does not run, because their nodes are unknown.
pub(super) fn conditions(state: &State, nodes: &Nodes) -> Vec<DesiredCondition> {
    let condition = |(type_, domain)| {
        let verdict = predict(state, nodes, domain);
        DesiredCondition::new(
            type_,
            verdict.survives.map_or(Truth::Unknown, Truth::from),
            verdict.reason,
            &verdict.message,
        )
    };
    let all = [(names::SURVIVES_NODE_LOSS, Domain::Node), (names::SURVIVES_ZONE_LOSS, Domain::Zone)];
    all.into_iter().filter(|_| state.spec.standalone).map(condition).collect()
}

/// Returns the metric values for `node` and `zone`: 1 if the loss of one is unsafe because instances or the operator
/// share it, otherwise 0. A condition that is `Unknown` has no value.
pub(super) fn crowded(conditions: &[Condition]) -> Vec<(&'static str, u64)> {
    let value = |(type_, domain): (&str, &'static str)| {
        let condition = conditions.iter().find(|it| it.type_ == type_ && it.status != Truth::Unknown.as_str())?;
        Some((domain, u64::from(matches!(&*condition.reason, "SharedNode" | "SharedZone" | "SharedWithOperator"))))
    };
    [(names::SURVIVES_NODE_LOSS, "node"), (names::SURVIVES_ZONE_LOSS, "zone")].into_iter().filter_map(value).collect()
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_attempt_to_spread_is_repeated_sooner_if_a_further_node_is_available() {
        let one = BTreeSet::from(["a".to_owned()]);
        let two = BTreeSet::from(["a".to_owned(), "b".to_owned()]);
        for (better, pause) in [(two, RETRY), (one.clone(), RETRY_UNCHANGED)] {
            let mut spreading = Spreading::default();
            spreading.advance(one.clone());
            spreading.note(&Plan { spreading_failed: true, sent_back: Some(2), ..Plan::default() });
            advance(pause - Duration::from_secs(1)).await;
            spreading.advance(better.clone());
            assert!(spreading.failed, "{better:?}");
            advance(Duration::from_secs(1)).await;
            spreading.advance(better.clone());
            assert!(!spreading.failed && spreading.sent_back.is_empty(), "{better:?}");
        }
    }
}
