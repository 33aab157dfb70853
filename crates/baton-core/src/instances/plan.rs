//! The planner. It compares the instances with the spec, and returns the records to persist and the steps to execute.
//!
//! The caller persists the records before it executes a step, and every step is idempotent. A new operator leader can
//! therefore continue at any point. A plan disrupts at most one working instance.

mod faults;
mod join;
mod pods;
mod progress;
mod remove;
mod revision;
mod rollout;
mod scale;
mod spread;
mod storage;

use std::collections::{BTreeMap, BTreeSet};

pub use self::spread::nodes_to_spread_to;
pub use self::storage::size_for_new_claim;
use super::{
    cause::{Cause, Problem},
    nodes::Nodes,
    state::{Instance, Membership, Record, Revision, State},
};
use crate::model::{id::ServerAddr, version::Version};

/// One change to the instances, which are identified by number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create the pod that checks the spec's image and options.
    Check,
    /// Create the claim.
    CreateClaim(u32),
    /// Record on the claim that its volume has the data of this version.
    MarkData(u32, Version),
    /// Request this size for the claim, in bytes.
    Expand(u32, u64),
    /// Mark the claim as retained, with this reason. No instance uses it again.
    RetainClaim(u32, String),
    /// Delete the claim.
    DeleteClaim(u32),
    /// Create the pod from the instance's revision.
    CreatePod(u32),
    /// Delete the pod gracefully, with this reason.
    DeletePod(u32, &'static str),
    /// Create the cluster's first server.
    Bootstrap(u32),
    /// Clone this donor into the instance.
    Clone(u32, ServerAddr),
    /// Send the options of the instance's revision to its manager.
    Configure(u32),
    /// Request a switchover to this server.
    SwitchOver(ServerAddr),
}

impl Step {
    /// Returns the number of the instance that the step changes.
    pub fn instance(&self) -> Option<u32> {
        match *self {
            Self::Check | Self::SwitchOver(_) => None,
            Self::CreateClaim(number)
            | Self::MarkData(number, _)
            | Self::Expand(number, _)
            | Self::RetainClaim(number, _)
            | Self::DeleteClaim(number)
            | Self::CreatePod(number)
            | Self::DeletePod(number, _)
            | Self::Bootstrap(number)
            | Self::Clone(number, _)
            | Self::Configure(number) => Some(number),
        }
    }
}

/// The result of planning.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The records to persist, by instance number. An instance without a record has been removed.
    pub records: BTreeMap<u32, Record>,
    /// The current fault of each instance that has one, including faults that are usually transient.
    pub faults: BTreeMap<u32, Problem>,
    /// The spec's revision, if it is accepted.
    pub target: Option<Revision>,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// Short description of what remains to be done. `None` if the instances match the spec.
    pub progress: Option<String>,
    /// The most important problem that does not resolve itself.
    pub problem: Option<Problem>,
    /// Number of instances that match the spec.
    pub updated: usize,
    /// The instances that can leave their nodes only by being replaced.
    pub moving: BTreeSet<u32>,
    /// The instance that has now used its one attempt to be rescheduled to a better node with its volume.
    pub sent_back: Option<u32>,
    /// Whether the replacement for a crowded instance did not get a better node either.
    pub spreading_failed: bool,
    /// The name of the instance to persist as the new head of a standby.
    pub head: Option<String>,
}

/// Plans the next changes.
pub fn plan(state: &State, nodes: &Nodes) -> Plan {
    let retain = |number: &u32| Step::RetainClaim(*number, "the standby has copied its source again".to_owned());
    let mut plan = Plan {
        steps: state.retired.iter().map(retain).collect(),
        records: state.instances.iter().map(|instance| (instance.number, instance.record.clone())).collect(),
        faults: faults::find(state),
        ..Plan::default()
    };
    revision::accept(state, &mut plan);
    spread::select(state, nodes, &mut plan);
    let recovering = state.engine.as_ref().is_some_and(|engine| engine.recovering);
    if state.spec.stopped {
        if !recovering {
            pods::stop(state, &mut plan);
        }
    } else {
        // A blocked failover may be waiting for a pod or for disk space, so these steps never pause.
        pods::run(state, &mut plan);
        storage::expand(state, &mut plan);
        if !recovering {
            join::admit(state, &mut plan);
        }
        if !recovering && !state.spec.paused {
            change(state, nodes, &mut plan);
        }
    }
    progress::describe(state, nodes, &mut plan);
    plan
}

/// Adds, removes and updates instances.
fn change(state: &State, nodes: &Nodes, plan: &mut Plan) {
    spread::abandon(state, nodes, plan);
    join::provide_data(state, plan);
    remove::finish(state, plan);
    remove::replace_broken(state, plan);
    scale::add(state, plan);
    // The state does not show this plan's changes yet, so a disruption waits for the next plan.
    let unchanged = plan.records.len() == state.instances.len()
        && state.instances.iter().all(|instance| plan.records.get(&instance.number) == Some(&instance.record));
    if unchanged && !scale::remove_surplus(state, plan) {
        rollout::advance(state, plan);
        if state.instances.iter().all(|it| plan.target.as_ref().is_some_and(|target| rollout::is_updated(it, target))) {
            spread::send_back(state, nodes, plan);
        }
    }
}

impl Plan {
    fn set_membership(&mut self, instance: &Instance, membership: Membership) {
        if let Some(record) = self.records.get_mut(&instance.number) {
            record.membership = membership;
        }
    }

    fn set_revision(&mut self, instance: &Instance, revision: &str) {
        if let Some(record) = self.records.get_mut(&instance.number) {
            record.revision = Some(revision.to_owned());
        }
    }

    /// Reports a problem, unless a more important one has been reported.
    fn report(&mut self, problem: Problem) {
        self.problem.get_or_insert(problem);
    }

    fn has_fault(&self, instance: &Instance, cause: Cause) -> bool {
        self.faults.get(&instance.number).is_some_and(|fault| fault.cause == cause)
    }

    /// Returns the age of an instance's current fault in milliseconds, or `None` if it has none.
    fn fault_age_ms(&self, instance: &Instance) -> Option<u64> {
        let cause = self.faults.get(&instance.number)?.cause;
        Some(instance.last_fault.filter(|(last, _)| *last == cause).map_or(0, |(_, age_ms)| age_ms))
    }
}

#[cfg(test)]
mod tests;
