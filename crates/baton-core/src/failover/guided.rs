//! Guided recovery: a user resolves a situation that Baton cannot decide, by naming the primary and accepting the loss
//! of the transactions that this server lacks (`kubectl baton recover`).
//!
//! This module decides whether such a request can start. `plan` compares the servers, and `recovery/guided.rs` executes
//! the result.

mod candidates;
pub(super) mod loss;
mod plan;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use self::plan::{Fate, Plan, ServerPlan, ServerStatus, plan};
use super::{
    recovery::Recovery,
    request::{Answer, DIAGNOSIS_WAIT_MS, REFUSAL_DELAY_MS, Request, contact_objection},
};
use crate::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::Observation,
    policy::Policy,
    snapshot::{ServerState, Snapshot},
};

/// The risks that a user accepted in the request for a guided recovery. They bind every executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// Transactions that the new primary may lack.
    pub loss: GtidSet,
    /// Servers that the user declared permanently gone.
    pub gone: Vec<ServerAddr>,
}

/// The known state of a cluster, from which a guided recovery is planned.
#[derive(Debug, Clone)]
pub struct Situation<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) policy: &'a Policy,
    /// The newest recovery of the primary, if it has promoted no server.
    pub(super) unresolved: Option<Recovery>,
}

impl<'a> Situation<'a> {
    /// Describes a cluster. `unresolved` is its newest recovery of the primary, if that has promoted no server.
    pub fn new(snapshot: &'a Snapshot, policy: &'a Policy, unresolved: Option<&Recovery>) -> Self {
        Self { snapshot, policy, unresolved: unresolved.map(|record| record.clone().readdressed(snapshot, policy)) }
    }

    /// Returns the recovery that has not finished.
    fn open(&self) -> Option<&Recovery> {
        self.unresolved.as_ref().filter(|record| !record.phase.finished())
    }

    /// Returns the recovery whose changes to the servers were not undone: an open one, or a guided one that failed.
    fn interrupted(&self) -> Option<&Recovery> {
        self.unresolved.as_ref().filter(|record| !record.phase.finished() || record.consent.is_some())
    }

    /// Returns the server that Baton takes for the primary.
    pub(super) fn primary(&self) -> Option<&ServerAddr> {
        self.snapshot.primary.as_ref().or_else(|| self.open().map(|record| &record.old_primary))
    }

    fn responding(&self) -> impl Iterator<Item = (&'a ServerAddr, &'a Observation)> + use<'a> {
        self.snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)))
    }

    /// Checks whether clients may write to a server, or may have done so: it is the primary, an interrupted recovery
    /// chose it, or no probe has shown it to be read-only.
    pub(super) fn may_accept_writes(&self, addr: &ServerAddr) -> bool {
        let chosen = |record: &Recovery| record.left().chain(&record.new_primary).any(|chosen| chosen == addr);
        self.primary() == Some(addr)
            || self.interrupted().is_some_and(chosen)
            || self.snapshot.last(addr).is_none_or(|seen| !seen.settings.closed())
    }

    /// Returns the transactions that a server had according to the unresolved recovery's record. They are all that an
    /// operator knows of a server that it has never reached.
    pub(super) fn recorded_set(&self, addr: &ServerAddr) -> Option<&GtidSet> {
        let record = self.unresolved.as_ref()?;
        let chosen = || record.promoted_set.as_ref().filter(|_| record.new_primary.as_ref() == Some(addr));
        record.old_primary_set.as_ref().filter(|_| record.old_primary == *addr).or_else(chosen)
    }
}

/// The decision about a request for a guided recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Wait for more probes.
    Wait,
    /// Refuse the request for this reason. No server is changed.
    Refuse(String),
    /// Execute this plan.
    Begin(Box<Plan>),
}

/// Decides about a request that accepts the loss of `accepted`, and has been waiting for `open_ms` milliseconds.
pub fn decide(situation: &Situation<'_>, request: &Request, accepted: &GtidSet, open_ms: u64) -> Decision {
    let Situation { snapshot, policy, .. } = situation;
    if let Some((_, problem)) = &request.problem {
        return Decision::Refuse(problem.clone());
    }
    let Some(candidate) = &request.candidate else {
        return Decision::Refuse(
            "a request that accepts a loss must name the new primary in spec.candidate".to_owned(),
        );
    };
    let stale = |state: &ServerState| state.probed_at().is_none_or(|at| snapshot.at.since_ms(at) > open_ms);
    let undecided = |gone| contact_objection(gone, snapshot, policy) == Some(Answer::Wait);
    if open_ms < DIAGNOSIS_WAIT_MS && (snapshot.servers.values().any(stale) || request.gone.iter().any(undecided)) {
        return Decision::Wait;
    }
    let plan = plan(situation, Some(candidate), &request.gone);
    let replaced = request.server.as_ref().zip(situation.primary()).filter(|(named, primary)| named != primary);
    let replaced = replaced.map(|(named, primary)| format!("{named} is not the primary; the primary is {primary}"));
    let objections = Some(plan.objections.join("; ")).filter(|text| !text.is_empty());
    match replaced.or(objections).or_else(|| loss::excess(candidate, &plan.loss, accepted)) {
        None => Decision::Begin(Box::new(plan)),
        Some(_) if open_ms < REFUSAL_DELAY_MS => Decision::Wait,
        Some(reason) => Decision::Refuse(reason),
    }
}
