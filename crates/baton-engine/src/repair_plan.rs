//! Plans relocations for failed intermediate primaries and repairs of broken replicas. The plan includes the reasons
//! why something is not done. It is computed in every reconcile pass, so that standby operators can show it too.

use std::collections::{BTreeMap, BTreeSet};

use crate::facts::Facts;
use baton_core::{
    diagnose::analysis::Analysis,
    maintain::{
        relocation::{self, Fate, Plan, Tried, cooldown},
        repair,
    },
    model::{action::PlannedAction, id::ServerAddr, policy::Mode, snapshot::Snapshot, topology::Topology},
};

/// Planned relocations and replica repairs.
#[derive(Debug, Clone, Default)]
pub struct RepairPlan {
    /// Whether replicas may be moved: the primary responds, the cluster is not paused, and nothing more urgent is going
    /// on.
    pub free: bool,
    /// Failed intermediate primaries whose replicas should be moved.
    pub lost: BTreeSet<ServerAddr>,
    /// The relocation to start next.
    pub begin: Option<(Analysis, Plan)>,
    /// Replica repairs that are due and enabled in the spec.
    pub repairs: Vec<PlannedAction>,
    /// Explanation, by server, of why it or its replicas are not moved or repaired.
    pub reasons: BTreeMap<ServerAddr, String>,
}

/// Plans relocations and repairs. `urgent` is true if other work must come first.
pub(super) fn plan_repairs(
    snapshot: &Snapshot,
    facts: &Facts<'_>,
    topology: &Topology,
    analyses: &[Analysis],
    urgent: bool,
) -> RepairPlan {
    let policy = &facts.desired.policy;
    let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.answering(addr));
    let free = !urgent && !policy.paused && primary.is_some();
    let mut repair_plan = RepairPlan { free, ..RepairPlan::default() };
    for analysis in analyses.iter().filter(|analysis| relocation::called_for(snapshot, analysis)) {
        let lost = &analysis.server;
        if policy.failover.intermediate == Mode::DetectOnly {
            let reason =
                "replicas of this server are not relocated because failover.intermediate is DetectOnly".to_owned();
            repair_plan.reasons.insert(lost.clone(), reason);
            continue;
        }
        repair_plan.lost.insert(lost.clone());
        let plan = relocation::plan(snapshot, topology, policy, lost, &Tried::default());
        for (addr, fate) in &plan.orphans {
            if let Fate::Lost(reason) = fate {
                repair_plan
                    .reasons
                    .insert(addr.clone(), format!("cannot be relocated from the failed source {lost}: {reason}"));
            }
        }
        let movable = plan.movable();
        if movable.is_empty() {
            continue;
        }
        match cooldown::held(facts.relocations, policy.failover.block_ms, lost, &movable) {
            Some(reason) => {
                repair_plan
                    .reasons
                    .insert(lost.clone(), format!("replicas of this server are not relocated: {reason}"));
            }
            None if repair_plan.begin.is_none() => repair_plan.begin = Some((analysis.clone(), plan)),
            None => {}
        }
    }
    let repairs = repair::find(snapshot, topology, policy, facts.history.last.as_ref());
    // A replica that is about to be relocated is not repaired under its failed source.
    let orphaned =
        |addr: &ServerAddr| repair_plan.lost.iter().any(|lost| topology.replicas(lost).any(|one| one == addr));
    repair_plan.repairs = repairs.due.into_iter().filter(|planned| !orphaned(&planned.server)).collect();
    for (addr, reason) in repairs.reasons {
        repair_plan.reasons.entry(addr).or_insert(reason);
    }
    repair_plan
}
