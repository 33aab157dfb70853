//! Judges from the operator's own probes whether a server is alive or unresponsive, and whether the operator itself may
//! be cut off (design.md, "Deciding", 1, 4 and 5).

use super::{Context, evidence::Evidence};
use crate::{
    model::{
        id::ServerAddr,
        observation::{FailureKind, Observation},
        policy::Detection,
        snapshot::{Reach, ServerState, Snapshot},
        time::Mono,
    },
    rules::{Rule, holds},
};

/// Minimum number of consecutive failed probes before a server is confirmed unresponsive.
const FAILED_PROBES_MIN: u32 = 2;

/// The liveness of a server according to the operator's probes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Liveness<'a> {
    /// The server has not been probed yet.
    Unknown,
    /// The latest probe succeeded.
    Answering(&'a Observation),
    /// The latest probe failed with an error that only a running server can return, such as a refused login.
    Rejecting,
    /// The latest probe found no sign of a running server.
    Unresponsive {
        /// Start of the failure, but no earlier than the start of uninterrupted monitoring.
        since: Mono,
        /// Whether enough probes have failed, for long enough, to rely on the result.
        confirmed: bool,
    },
}

impl<'a> Liveness<'a> {
    pub(super) fn of(state: &'a ServerState, snapshot: &Snapshot, detection: &Detection) -> Self {
        match state.reach() {
            Reach::Unknown => Self::Unknown,
            Reach::Answering(seen) => Self::Answering(seen),
            Reach::Failing(failure) if failure.kind.alive() => Self::Rejecting,
            Reach::Failing(failure) => {
                let since = state.unresponsive_since.unwrap_or(failure.at).max(snapshot.watching_since);
                // A probe that was in flight while the operator process was paused fails when the process resumes. That
                // failure proves nothing about the server.
                let after_gap = snapshot.watching_since.plus_ms(detection.answer_ms);
                let failed_since_resume =
                    state.unresponsive_since >= Some(snapshot.watching_since) || failure.at >= after_gap;
                let long_enough =
                    failure.kind == FailureKind::Refused || snapshot.at.since_ms(since) >= detection.answer_ms;
                Self::Unresponsive {
                    since,
                    confirmed: !holds(Rule::LooksTwice)
                        || failed_since_resume && state.unresponsive_probes >= FAILED_PROBES_MIN && long_enough,
                }
            }
        }
    }
}

/// Returns the servers that have not been probed since monitoring started or resumed. Returns none once two probe
/// rounds have had time to finish.
pub(super) fn unprobed(snapshot: &Snapshot, detection: &Detection) -> Vec<ServerAddr> {
    let wait_ms = detection.interval_ms.saturating_add(detection.answer_ms).saturating_mul(2);
    if snapshot.at.since_ms(snapshot.watching_since) > wait_ms {
        return Vec::new();
    }
    let waiting = |state: &ServerState| state.probed_at().is_none_or(|at| at < snapshot.watching_since);
    snapshot.servers.iter().filter(|(_, state)| waiting(state)).map(|(addr, _)| addr.clone()).collect()
}

/// Returns evidence that the operator itself is cut off from the network, if there is any. That is assumed when
/// `suspect` and more than half of all servers that ever responded stopped responding within the time that one network
/// partition takes to show on all of them.
pub(super) fn isolated(cx: &Context<'_>, suspect: &ServerAddr) -> Option<Vec<Evidence>> {
    let detection = &cx.policy.detection;
    let window_ms = detection.interval_ms.saturating_add(detection.answer_ms.saturating_mul(2));
    let silent_since = |state: &ServerState| {
        let silent = matches!(state.failure.as_ref()?.kind, FailureKind::Silent | FailureKind::Address);
        state.unresponsive_since.filter(|_| silent && state.last.is_some())
    };
    let first = silent_since(cx.snapshot.servers.get(suspect)?)?;
    let at_once = |at: Mono| at.since_ms(first).max(first.since_ms(at)) <= window_ms;
    let known = cx.snapshot.servers.values().filter(|state| state.last.is_some()).count();
    let silent: Vec<_> = cx
        .snapshot
        .servers
        .iter()
        .filter(|(_, state)| silent_since(state).is_some_and(at_once))
        .flat_map(|(addr, state)| Evidence::of_failure(addr, state))
        .collect();
    (holds(Rule::Isolation) && silent.len() >= 2 && silent.len().saturating_mul(2) > known).then_some(silent)
}
