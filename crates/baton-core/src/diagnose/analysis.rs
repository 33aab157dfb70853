//! Diagnoses the problems of a cluster, most urgent first, each with its evidence (I11).
//!
//! The conditions follow orchestrator's, tightened where design.md requires it. A server counts as dead only if all of
//! these hold:
//!
//! - The operator's probes fail in a way that does not show a running server.
//! - No responding replica still receives heartbeats or transactions from the server.
//! - At least one replica lost its connection without anyone stopping its receiver.

mod co_primary;
pub mod code;
mod errant;
pub mod evidence;
mod intermediate;
mod liveness;
mod primary;
mod replica;
mod restart;
mod semi_sync;
mod setup;
mod source_test;
mod stall;
mod structure;
mod unresponsive;
mod witness;

use std::collections::BTreeSet;

use self::{code::Roles, liveness::Liveness, unresponsive::Finding};
pub use self::{
    code::{Act, Code, Row, Severity},
    evidence::Evidence,
    restart::receivers_to_restart,
    source_test::source_tests,
};
use crate::model::{
    id::ServerAddr,
    observation::{Channel, Observation},
    policy::Policy,
    snapshot::{ServerState, Snapshot},
    standby::Mode,
    time::Mono,
    topology::{Role, Topology},
};

/// One diagnosed problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Analysis {
    /// The kind of problem.
    pub code: Code,
    /// The affected server.
    pub server: ServerAddr,
    /// Start time of the problem, if known.
    pub since: Option<Mono>,
    /// The observations that support the diagnosis.
    pub evidence: Vec<Evidence>,
    /// The automatic action that this diagnosis allows. Never stronger than the action in [`Code::row`].
    pub act: Act,
    /// Whether this is a structural weakness rather than a failure.
    pub structure: bool,
    /// Whether action is suppressed because the affected server, or every other server in the evidence, is under
    /// maintenance or being rebuilt.
    pub skipped: bool,
}

impl Analysis {
    fn new(code: Code, server: &ServerAddr, evidence: Vec<Evidence>) -> Self {
        let Row { act, structure, .. } = code.row();
        Self { code, server: server.clone(), since: None, evidence, act, structure, skipped: false }
    }

    fn of(finding: Finding, code: Code, server: &ServerAddr) -> Self {
        Self { since: Some(finding.since), ..Self::new(code, server, finding.evidence) }
    }

    /// Returns whether the diagnosis allows an automatic action now.
    pub fn actionable(&self) -> bool {
        !self.skipped && self.act != Act::Nothing
    }

    /// Returns whether the diagnosis calls for promoting another server.
    pub fn calls_for_failover(&self) -> bool {
        self.actionable() && self.act == Act::Failover
    }
}

/// Inputs shared by all parts of the analysis.
#[derive(Debug)]
struct Context<'a> {
    snapshot: &'a Snapshot,
    policy: &'a Policy,
    topology: &'a Topology,
}

impl<'a> Context<'a> {
    fn life(&self, state: &'a ServerState) -> Liveness<'a> {
        Liveness::of(state, self.snapshot, &self.policy.detection)
    }

    fn answering(&self, addr: &ServerAddr) -> Option<&'a Observation> {
        self.snapshot.answering(addr)
    }

    /// Returns the channels of the observed server that replicate from `source`.
    fn channels_to<'b>(&'b self, seen: &'b Observation, source: &'b ServerAddr) -> impl Iterator<Item = &'b Channel> {
        seen.channels.iter().filter(move |channel| self.snapshot.source_of(channel) == Some(source))
    }

    /// Returns the responding direct replicas of `source`, each with its channel to `source`.
    fn responding_replicas(&self, source: &ServerAddr) -> Vec<(&ServerAddr, &Observation, &Channel)> {
        let replicas = self.topology.replicas(source);
        let answering = replicas.filter_map(|addr| Some((addr, self.answering(addr)?)));
        let channel = |seen: &'a Observation| {
            seen.channels.iter().find(|channel| self.snapshot.source_of(channel) == Some(source))
        };
        answering.filter_map(|(addr, seen)| Some((addr, seen, channel(seen)?))).collect()
    }
}

/// Derives the topology and returns all problems, most urgent first.
pub fn analyse(snapshot: &Snapshot, policy: &Policy) -> Vec<Analysis> {
    analyse_topology(snapshot, policy, &Topology::of(snapshot))
}

/// Returns all problems, most urgent first, for a topology that is already derived.
pub fn analyse_topology(snapshot: &Snapshot, policy: &Policy, topology: &Topology) -> Vec<Analysis> {
    let cx = Context { snapshot, policy, topology };
    let missing = liveness::unprobed(snapshot, &policy.detection);
    // Attribute the finding to a fixed server, so that it does not depend on the order of the probes.
    let subject = topology.primary.as_ref().or(snapshot.servers.keys().next());
    if let Some(first) = subject.filter(|_| !missing.is_empty()) {
        let unprobed_evidence =
            |addr| Evidence::new(addr, snapshot.at, "has not been probed since the operator started or resumed");
        return vec![Analysis::new(Code::WatchingAnew, first, missing.iter().map(unprobed_evidence).collect())];
    }
    let mut found: Vec<Analysis> = snapshot.servers.iter().flat_map(|(addr, state)| server(&cx, addr, state)).collect();
    found.extend(primary::rivals(&cx));
    found.extend(structure::rings(&cx));
    suppress_actions(&mut found, policy);
    found.retain_mut(|analysis| fit_to_role(analysis, policy));
    found.sort_by(|left, right| (left.code, &left.server).cmp(&(right.code, &right.server)));
    found
}

fn server(cx: &Context<'_>, addr: &ServerAddr, state: &ServerState) -> Vec<Analysis> {
    let mut found = match (cx.life(state), cx.topology.role_of(addr)) {
        (Liveness::Unknown, _) => Vec::new(),
        (Liveness::Rejecting, _) => replica::refusing(addr, state),
        (_, _) if cx.topology.co_primary(addr).is_some() => co_primary::analyse(cx, addr),
        (_, Role::Primary | Role::Detached) => primary::analyse(cx, addr),
        (_, Role::Replica | Role::IntermediatePrimary) => intermediate::analyse(cx, addr),
        (_, Role::CoPrimary | Role::Unknown) => Vec::new(),
    };
    if let Some(seen) = state.answering() {
        found.extend(semi_sync::analyse(cx, addr, state, seen));
        found.extend(stall::analyse(cx, addr, state, seen));
        found.extend(replica::rejecting_new_connections(addr, seen));
        found.extend(replica::missing_privileges(cx, addr, seen));
        found.extend(replica::disk_full(addr, seen));
        found.extend(replica::unsafe_after_restart(cx, addr, seen));
        found.extend(replica::analyse(cx, addr, seen));
        found.extend(errant::analyse(cx, addr, state, seen));
        found.extend(setup::analyse(cx, addr, seen));
        found.extend(structure::of_server(addr, seen));
        found.extend(structure::of_source(cx, addr, seen));
    }
    found
}

/// Disables all actions if the operator itself may be cut off from the network. Marks diagnoses about servers that are
/// under maintenance or being rebuilt as skipped, so that they are only reported.
fn suppress_actions(found: &mut [Analysis], policy: &Policy) {
    let isolated = found.iter().any(|analysis| analysis.code == Code::OperatorIsolated);
    for analysis in found {
        if isolated {
            analysis.act = Act::Nothing;
        }
        let others: BTreeSet<_> =
            analysis.evidence.iter().map(|seen| &seen.server).filter(|server| **server != analysis.server).collect();
        let all_others = !others.is_empty() && others.iter().all(|server| policy.exclusion_reason(server).is_some());
        analysis.skipped = policy.exclusion_reason(&analysis.server).is_some() || all_others;
    }
}

/// Returns whether an analysis applies to the cluster's role. A standby only reports it, so its action is disabled.
fn fit_to_role(analysis: &mut Analysis, policy: &Policy) -> bool {
    // A demotion needs a primary that has every confirmed commit.
    let fails_over = policy.instances.standby == Some(Mode::Demoting) && analysis.calls_for_failover();
    if !policy.forbids_writes() || fails_over {
        return true;
    }
    analysis.act = Act::Nothing;
    analysis.code.roles() == Roles::Any
}
