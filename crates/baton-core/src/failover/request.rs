//! Decides whether a failover or switchover that a user requested can start, before any server is changed.
//!
//! The limits on automatic action do not apply: `failover.mode`, a pause, the cooldown and maintenance of the primary.
//! A request is refused if it would lose data or leave two writable servers.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    candidate::{self, NoCandidate, SelectionInput},
    recovery::Verdict,
    seen::Seen,
    switchover::{self, Checked, SwitchoverOptions},
};
use crate::{
    diagnose::analysis::{Act, Analysis, analyse},
    model::{
        durability::{Durability, trusted_replicas},
        id::ServerAddr,
        observation::{Observation, Receiver},
        policy::Policy,
        snapshot::{Reach, ServerState, Snapshot},
    },
};

/// Maximum wait for probes to show whether an unresponsive primary is dead, in milliseconds.
pub(super) const DIAGNOSIS_WAIT_MS: u64 = 5000;

/// Minimum age of a failover request before it is refused for lack of a candidate, in milliseconds. Servers are probed
/// at different times, so a single snapshot can be misleading.
pub(super) const REFUSAL_DELAY_MS: u64 = 2000;

/// A user's request for a failover or switchover.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Request {
    /// Name of the Kubernetes object that requests the failover or switchover.
    pub record: String,
    /// UID of the Kubernetes object that requests the failover or switchover.
    pub uid: String,
    /// The server that a failover is to replace. `None` means the current primary.
    pub server: Option<ServerAddr>,
    /// The state for which the request was made.
    pub seen: Seen,
    /// The server to promote. If `None`, the promotion rules choose it.
    pub candidate: Option<ServerAddr>,
    /// The reason that the user gave.
    pub reason: String,
    /// The requesting user, if stated.
    pub requested_by: String,
    /// Whether to skip all hooks.
    pub skip_hooks: bool,
    /// Servers that the user declares permanently gone.
    pub gone: Vec<ServerAddr>,
    /// The name and message of a check that the failover or switchover request fails regardless of the servers' state.
    pub problem: Option<(&'static str, String)>,
    /// The switchover options, or `None` for a failover.
    pub switchover: Option<SwitchoverOptions>,
}

/// The decision about a failover or switchover request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Wait for more probes, or for the switchover's target to be repointed first (see [`to_move`]).
    Wait,
    /// The switchover's pre-checks fail now but may pass later. Other failover and switchover requests go first in the
    /// meantime.
    Postponed(Box<Checked>),
    /// Refuse the failover or switchover, for this reason.
    Refuse(String),
    /// Start the failover.
    Begin {
        /// The server to replace.
        old_primary: ServerAddr,
        /// Whether the old primary counts as dead.
        dead: bool,
    },
    /// Report the results of the switchover's checks, and start the switchover if they passed.
    SwitchOver(Box<Checked>),
}

/// Decides about a failover or switchover request that has been waiting for `open_ms` milliseconds.
pub fn answer(request: &Request, open_ms: u64, snapshot: &Snapshot, policy: &Policy, analyses: &[Analysis]) -> Answer {
    if let Some((options, None)) = request.switchover.map(|options| (options, &request.problem)) {
        if to_move(request, snapshot, policy).is_some() {
            return Answer::Wait;
        }
        let wanted = request.candidate.as_ref();
        let moved = wanted.and_then(|wanted| switchover::check_moved(wanted, snapshot, policy));
        let checked = moved.or_else(|| switchover::check(wanted, snapshot, policy));
        return match checked {
            None => Answer::Wait,
            Some(checked) if checked.servers().is_some() || open_ms >= options.patience_ms => {
                Answer::SwitchOver(Box::new(checked))
            }
            Some(checked) => Answer::Postponed(Box::new(Checked { waits: true, ..checked })),
        };
    }
    match refusal(request, snapshot) {
        Err(reason) => Answer::Refuse(reason),
        Ok(None) => Answer::Wait,
        Ok(Some(old)) if snapshot.primary.is_none() => {
            // No primary is known, so analyze the snapshot with the server that the user named as the primary.
            let named = Snapshot { primary: Some(old.clone()), ..snapshot.clone() };
            evaluate(request, open_ms, &named, policy, &analyse(&named, policy), old)
        }
        Ok(Some(old)) => evaluate(request, open_ms, snapshot, policy, analyses, old),
    }
}

/// Returns the server that a switchover is to promote, if it must first be repointed to replicate directly from the
/// primary.
pub fn to_move<'a>(request: &'a Request, snapshot: &Snapshot, policy: &Policy) -> Option<&'a ServerAddr> {
    let wanted = request.candidate.as_ref().filter(|_| request.switchover.is_some_and(|options| !options.dry_run))?;
    let checked = switchover::check_moved(wanted, snapshot, policy)?;
    checked.servers().is_some().then_some(wanted)
}

/// Validates a failover request and returns the server to replace, or `None` until every server has been probed. The
/// error is the reason for refusing the request.
fn refusal(request: &Request, snapshot: &Snapshot) -> Result<Option<ServerAddr>, String> {
    if let Some((_, reason)) = &request.problem {
        return Err(reason.clone());
    }
    if snapshot.servers.values().any(|state| state.reach() == Reach::Unknown) {
        return Ok(None);
    }
    if let Some(reason) = not_gone(&request.gone, snapshot) {
        return Err(reason);
    }
    match (&snapshot.primary, &request.server) {
        (Some(primary), Some(server)) if primary != server => {
            Err(format!("{server} is not the primary; the current primary is {primary}"))
        }
        (Some(primary), _) => Ok(Some(primary.clone())),
        (None, Some(server)) if snapshot.servers.contains_key(server) => Ok(Some(server.clone())),
        (None, Some(server)) => Err(format!("{server} is not a server of this cluster")),
        (None, None) => {
            Err("Baton has not identified a primary; name the server to replace in spec.cause.server".to_owned())
        }
    }
}

/// Returns the reason why one of these servers cannot be declared permanently gone: it is unknown, or it is not failing
/// like a dead server.
pub fn not_gone(gone: &[ServerAddr], snapshot: &Snapshot) -> Option<String> {
    let there = |addr: &ServerAddr| match snapshot.servers.get(addr).map(ServerState::reach) {
        None => Some(format!("{addr} is not a server of this cluster")),
        Some(Reach::Failing(failure)) if !failure.kind.alive() => None,
        Some(_) => Some(format!(
            "{addr} still responds, so it cannot be declared gone; if its data is lost, stop mysqld on it and request \
             the failover again"
        )),
    };
    gone.iter().find_map(there)
}

/// Checks the replicas of a server that was declared gone. Refuses the failover if one still receives from that server,
/// and waits if the probes are not conclusive yet.
pub(super) fn contact_objection(gone: &ServerAddr, snapshot: &Snapshot, policy: &Policy) -> Option<Answer> {
    let since = snapshot.servers.get(gone)?.unresponsive_since?;
    let answer = |(replica, state): (&ServerAddr, &ServerState)| {
        let seen = state.answering()?;
        let mut running = seen.channels.iter().filter(|channel| channel.receiver == Receiver::Running);
        let channel = running.find(|channel| snapshot.source_of(channel) == Some(gone))?;
        let known = state.hearing.get(&channel.name)?;
        let quiet_ms = seen.began().since_ms(known.heard_at?);
        match channel.heartbeat_interval_ms.filter(|interval_ms| *interval_ms > 0) {
            Some(interval_ms) if quiet_ms >= policy.detection.silence_ms(interval_ms) => None,
            _ if known.heard_after >= Some(since) => Some(Answer::Refuse(format!(
                "{gone} cannot be declared gone, because {replica} still receives events or heartbeats from it"
            ))),
            _ => (snapshot.at.since_ms(since) < DIAGNOSIS_WAIT_MS).then_some(Answer::Wait),
        }
    };
    snapshot.replicas_of(gone).into_iter().find_map(answer)
}

fn evaluate(
    request: &Request,
    open_ms: u64,
    snapshot: &Snapshot,
    policy: &Policy,
    analyses: &[Analysis],
    old: ServerAddr,
) -> Answer {
    let responds = snapshot.answering(&old).is_some();
    if request.gone.contains(&old)
        && let Some(answer) = contact_objection(&old, snapshot, policy)
    {
        return answer;
    }
    let found = || analyses.iter().any(|analysis| analysis.server == old && analysis.act == Act::Failover);
    let dead = !responds && (request.gone.contains(&old) || found());
    if !responds && !dead && open_ms < DIAGNOSIS_WAIT_MS {
        return Answer::Wait;
    }
    let durability = Durability::found(snapshot, &old).without(&request.gone, snapshot, &old);
    if let Some(reason) = no_candidate(request, snapshot, policy, &old, &durability) {
        return if open_ms < REFUSAL_DELAY_MS { Answer::Wait } else { Answer::Refuse(reason) };
    }
    let answering = snapshot.replicas_of(&old).into_iter().filter(|(_, state)| state.answering().is_some());
    let quorum = durability.fenced_by(trusted_replicas(snapshot, answering.map(|(addr, _)| addr)).into_iter());
    if responds || (dead && quorum) || (durability.lossless && quorum) {
        return Answer::Begin { old_primary: old, dead };
    }
    Answer::Refuse(match dead {
        true => format!(
            "too few semi-sync replicas respond to prove that they have every write that {old} confirmed; bring them \
             back, or list permanently lost servers in spec.goneServers, which may lose confirmed writes"
        ),
        false => format!("{old} does not respond, but is not confirmed to be down and could still accept writes"),
    })
}

/// Returns the reason why no server, or not the requested one, could be promoted. GTID sets are compared later, after
/// the receivers are stopped.
fn no_candidate(
    request: &Request,
    snapshot: &Snapshot,
    policy: &Policy,
    old: &ServerAddr,
    durability: &Durability,
) -> Option<String> {
    let members = snapshot.replicas_of(old);
    let replicas: BTreeMap<ServerAddr, Observation> =
        members.iter().filter_map(|(addr, state)| Some(((*addr).clone(), state.answering()?.clone()))).collect();
    let decision = candidate::decide(&SelectionInput {
        old_primary: old,
        old_uuid: snapshot.last(old).map(|seen| seen.identity.uuid.as_str()),
        old: snapshot.last(old),
        old_set: snapshot.last(old).map(|seen| &seen.executed),
        replicas: &replicas,
        absent: &snapshot.absent_replicas_of(old),
        rejected: &BTreeMap::new(),
        chosen_before: &BTreeSet::new(),
        wanted: None,
        policy,
        semi_sync: durability.wait_count > 0,
        lossless: durability.lossless,
        required_set: snapshot.required_set(old),
    });
    if let Some(wanted) = &request.candidate {
        let listed = decision.candidates.iter().find(|listed| listed.server == *wanted);
        let reason = match listed {
            None => Some("the server is not a direct replica of the primary".to_owned()),
            Some(listed) => (listed.verdict == Verdict::Excluded).then(|| listed.reason.clone()),
        };
        return reason.map(|reason| NoCandidate::Unfit(wanted.clone(), reason).to_string());
    }
    let eligible = decision.candidates.iter().any(|listed| listed.verdict != Verdict::Excluded);
    (!eligible).then(|| match decision.outcome {
        Err(reason) => reason.to_string(),
        Ok(_) => NoCandidate::NobodyEligible.to_string(),
    })
}

#[cfg(test)]
mod tests;
