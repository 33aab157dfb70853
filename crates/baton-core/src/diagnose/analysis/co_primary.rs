//! Diagnoses co-primaries: two servers that replicate from each other. The conditions are those of a primary, with
//! codes of their own.

use super::{
    Analysis, Context,
    code::{Act, Code},
    primary::{self, read_only, unless_isolated},
    unresponsive::{self, Outcome},
};
use crate::model::id::ServerAddr;

/// Returns the problems of one co-primary. The death of the passive co-primary calls for a repair, not a failover,
/// because the cluster's primary is alive and must stay.
pub(super) fn analyse(cx: &Context<'_>, addr: &ServerAddr) -> Vec<Analysis> {
    let Some(finding) = unresponsive::examine(cx, addr) else { return answering(cx, addr) };
    let (code, restart) = match finding.outcome {
        Outcome::Dead => (Code::DeadCoPrimary, false),
        Outcome::DeadWithUnreachableReplicas => (Code::DeadCoPrimaryAndSomeReplicas, false),
        Outcome::NoReplicaResponds | Outcome::NoReplicas => (Code::DeadPrimaryAndReplicas, false),
        Outcome::NoHeartbeats => (Code::UnreachableCoPrimary, true),
        Outcome::Unconfirmed | Outcome::InContact | Outcome::NoEvidence => (Code::UnreachableCoPrimary, false),
    };
    let mut analysis = Analysis::of(finding, code, addr);
    if code == Code::UnreachableCoPrimary && !restart {
        analysis.act = Act::Nothing;
    }
    if analysis.act == Act::Failover && cx.topology.primary.as_ref() != Some(addr) {
        analysis.act = Act::Repair;
    }
    vec![unless_isolated(cx, analysis)]
}

fn answering(cx: &Context<'_>, addr: &ServerAddr) -> Vec<Analysis> {
    let mut found = Vec::new();
    let Some(seen) = cx.answering(addr) else { return found };
    let is_primary = cx.topology.primary.as_ref() == Some(addr);
    let other = cx.topology.co_primary(addr).and_then(|other| cx.answering(other));
    if is_primary && !seen.settings.writable() && !other.is_some_and(|other| other.settings.writable()) {
        found.push(read_only(addr, seen));
    }
    if !cx.responding_replicas(addr).iter().any(|(_, _, channel)| channel.replicates()) {
        found.push(Analysis::new(Code::AllCoPrimaryReplicasNotReplicating, addr, primary::replica_states(cx, addr)));
    }
    found
}
