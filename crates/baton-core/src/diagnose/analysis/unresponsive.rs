//! Decides whether an unresponsive source is dead, by combining the operator's probes with the state of the source's
//! replicas. The same logic serves primaries, co-primaries and intermediate primaries.

use super::{
    Context,
    evidence::Evidence,
    liveness::Liveness,
    witness::{self, Suspect, Verdict, Witness},
};
use crate::{
    model::{id::ServerAddr, time::Mono},
    rules::{Rule, holds},
};

/// The conclusion about an unresponsive source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Too few probes of the source have failed, or for too short a time, to confirm a failure.
    Unconfirmed,
    /// The source has no replicas.
    NoReplicas,
    /// None of the source's replicas responds.
    NoReplicaResponds,
    /// A replica still receives from the source, or that cannot be ruled out yet.
    InContact,
    /// No replica shows a sign of the source, but some would show none anyway because their heartbeats are off or too
    /// rare.
    NoHeartbeats,
    /// No replica receives from the source, but none provably lost it because of this failure.
    NoEvidence,
    /// Every replica responds, none receives from the source, and at least one provably lost it.
    Dead,
    /// Like `Dead`, except that some replicas do not respond.
    DeadWithUnreachableReplicas,
}

/// The conclusion about an unresponsive source, with its evidence.
#[derive(Debug, Clone)]
pub(super) struct Finding {
    pub(super) outcome: Outcome,
    pub(super) since: Mono,
    pub(super) replicas: usize,
    pub(super) evidence: Vec<Evidence>,
}

/// Examines an unresponsive server. Returns `None` if the server responds or has not been probed.
pub(super) fn examine(cx: &Context<'_>, addr: &ServerAddr) -> Option<Finding> {
    let state = cx.snapshot.servers.get(addr)?;
    let Liveness::Unresponsive { since, confirmed } = cx.life(state) else { return None };
    let witnesses = witness::collect(cx, Suspect { addr, since, alive_at: state.alive_at });
    let unresponsive_ms = cx.snapshot.at.since_ms(since);
    let restart_justified = unresponsive_ms >= cx.policy.detection.answer_ms.saturating_mul(2);
    let outcome = if confirmed { conclude(&witnesses, restart_justified) } else { Outcome::Unconfirmed };
    let mut evidence = Evidence::of_failure(addr, state);
    let replicas = witnesses.len();
    evidence.extend(witnesses.into_iter().map(|witness| witness.evidence));
    Some(Finding { outcome, since, replicas, evidence })
}

/// Combines the replicas' verdicts. `restart_justified` is true once the failure has lasted long enough to justify
/// restarting receivers for a definite answer.
fn conclude(witnesses: &[Witness], restart_justified: bool) -> Outcome {
    let count = |verdict| witnesses.iter().filter(|witness| witness.verdict == verdict).count();
    let absent = count(Verdict::Absent);
    match () {
        () if witnesses.is_empty() => Outcome::NoReplicas,
        () if absent == witnesses.len() => Outcome::NoReplicaResponds,
        () if holds(Rule::OneHears) && count(Verdict::InContact) + count(Verdict::Waiting) > 0 => Outcome::InContact,
        () if count(Verdict::NoHeartbeats) > 0 && restart_justified => Outcome::NoHeartbeats,
        () if count(Verdict::NoHeartbeats) > 0 => Outcome::InContact,
        () if holds(Rule::LostByItself) && count(Verdict::Lost) == 0 => Outcome::NoEvidence,
        () if absent == 0 => Outcome::Dead,
        () => Outcome::DeadWithUnreachableReplicas,
    }
}
