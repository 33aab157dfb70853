//! Diagnoses intermediate primaries: replicas that have replicas of their own.

use super::{
    Analysis, Context,
    code::{Act, Code},
    primary::{replica_states, unless_isolated},
    unresponsive::{self, Outcome},
};
use crate::model::{
    id::ServerAddr,
    observation::{Channel, Receiver},
    snapshot::contact,
};

/// Returns the problems of an intermediate primary. Returns nothing for a replica that has no replicas.
pub(super) fn analyse(cx: &Context<'_>, addr: &ServerAddr) -> Vec<Analysis> {
    if cx.topology.replicas(addr).next().is_none() {
        return Vec::new();
    }
    match unresponsive::examine(cx, addr) {
        Some(finding) => {
            let code = dead(finding.outcome, finding.replicas == 1);
            let mut analysis = Analysis::of(finding, code, addr);
            if cx.topology.rings.iter().any(|ring| ring.contains(addr)) {
                analysis.act = Act::Nothing;
            }
            vec![unless_isolated(cx, analysis)]
        }
        None => answering(cx, addr).into_iter().collect(),
    }
}

fn dead(outcome: Outcome, single: bool) -> Code {
    match outcome {
        Outcome::Dead if single => Code::DeadIntermediatePrimaryWithSingleReplicaFailingToConnect,
        Outcome::Dead => Code::DeadIntermediatePrimary,
        Outcome::DeadWithUnreachableReplicas => Code::DeadIntermediatePrimaryAndSomeReplicas,
        Outcome::NoReplicaResponds | Outcome::NoReplicas => Code::DeadIntermediatePrimaryAndReplicas,
        Outcome::NoEvidence if single => Code::DeadIntermediatePrimaryWithSingleReplica,
        Outcome::NoHeartbeats => Code::UnreachableIntermediatePrimaryWithLaggingReplicas,
        Outcome::NoEvidence | Outcome::Unconfirmed | Outcome::InContact => Code::UnreachableIntermediatePrimary,
    }
}

fn answering(cx: &Context<'_>, addr: &ServerAddr) -> Option<Analysis> {
    cx.answering(addr)?;
    let replicas = cx.responding_replicas(addr);
    if replicas.is_empty() || replicas.iter().any(|(_, _, channel)| channel.replicates()) {
        return None;
    }
    let all_fail = replicas.iter().all(|(_, _, channel)| fails_to_connect(channel));
    let code = if all_fail && cx.topology.replicas(addr).count() > 1 {
        Code::AllIntermediatePrimaryReplicasFailingToConnectOrDead
    } else {
        Code::AllIntermediatePrimaryReplicasNotReplicating
    };
    Some(Analysis::new(code, addr, replica_states(cx, addr)))
}

/// Returns whether the receiver fails to connect to its source while the applier still runs.
pub(super) fn fails_to_connect(channel: &Channel) -> bool {
    let cannot = channel.receiver_error.as_ref().is_some_and(contact::no_connection);
    channel.receiver != Receiver::Running && channel.applier_running && cannot
}
