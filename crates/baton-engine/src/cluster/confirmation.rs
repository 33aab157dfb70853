//! Confirms that the cause of a failover still holds after its pre-checks, before any server is changed.

use baton_core::{
    diagnose::analysis::{self, Analysis},
    failover::{
        hook,
        recovery::{Recovery, RecoveryKind, machine::Event},
    },
    model::{snapshot::ServerState, time::Mono, topology::Topology},
    report::readiness,
};

use super::Cluster;
use crate::{ports::ClusterPorts, runner::Runner};

/// Longest wait of an outage's first failover for evidence that the primary is still dead, in milliseconds. It is short
/// because source tests, receiver restarts and switchovers wait for the failover to end.
const WAIT_MS: u64 = 3000;
/// How often the wait doubles. The longest one outlasts MySQL's default of 60 s between a receiver's reconnects.
const DOUBLINGS_MAX: u32 = 5;
const UNCONFIRMED: &str = "canceled before any server was changed, because Baton could not confirm that the conditions for the failover still hold";
const CANCELED: &str = "canceled before any server was changed, because the conditions for the failover no longer hold";
const SUPERSEDED: &str = "canceled before any server was changed, because a user requested a failover";

/// The wait for evidence. It doubles after each timeout, so that lasting overload cannot cancel every attempt.
#[derive(Debug, Default)]
pub(super) struct Confirmation {
    state: State,
    /// Number of timeouts since the primary last responded.
    timeouts: u32,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    WaitingUntil(Mono),
    Unconfirmed,
}

impl Confirmation {
    /// Forgets the wait of the previous recovery.
    pub(super) fn reset(&mut self) {
        self.state = State::Idle;
    }

    pub(super) fn start(&mut self, now: Mono) {
        self.state = State::WaitingUntil(now.plus_ms(WAIT_MS << self.timeouts.min(DOUBLINGS_MAX)));
    }

    /// Checks whether the last recovery got no evidence. It needs no backoff, because the next one needs new evidence.
    pub(super) fn lacked_evidence(&self) -> bool {
        self.state == State::Unconfirmed
    }
}

impl<W: ClusterPorts> Cluster<W> {
    /// Lets a recovery whose record exists continue if its cause still holds, and cancels it otherwise. A late probe
    /// neither proves nor disproves the cause, so the recovery waits for evidence while the primary does not respond.
    pub(super) fn confirm_cause(&mut self) {
        let responds = |addr| self.snapshot.servers.get(addr).and_then(ServerState::answering).is_some();
        if self.snapshot.primary.as_ref().is_some_and(responds) {
            self.recovery.confirmation.timeouts = 0;
        }
        let (State::WaitingUntil(until), Some(runner)) = (self.recovery.confirmation.state, self.recovery.runner())
        else {
            return;
        };
        let (state, event) = if !self.cause_has_cleared() {
            (State::Idle, Event::Begun(Ok(())))
        } else if responds(&runner.record().old_primary) {
            (State::Idle, Event::Vetoed(CANCELED.to_owned()))
        } else if self.failover_is_requested() {
            (State::Unconfirmed, Event::Vetoed(SUPERSEDED.to_owned()))
        } else if self.ports.now() >= until {
            self.recovery.confirmation.timeouts = self.recovery.confirmation.timeouts.saturating_add(1);
            (State::Unconfirmed, Event::Vetoed(UNCONFIRMED.to_owned()))
        } else {
            return;
        };
        self.recovery.confirmation.state = state;
        self.feed_recovery(event);
    }

    fn failover_is_requested(&self) -> bool {
        let next = self.next_request(self.ports.now());
        next.is_some_and(|(request, _)| request.switchover.is_none() && request.problem.is_none())
    }

    /// Checks whether the cause of an automatic failover disappeared before the failover touched any server.
    /// Pre-failover hooks may have taken a minute, and stalled commits may have resumed while the record was created.
    fn cause_has_cleared(&self) -> bool {
        let policy = &self.desired.policy;
        let automatic = |record: &&Recovery| matches!(record.cause.kind(), RecoveryKind::Dead | RecoveryKind::Stalled);
        let Some(record) = self.recovery.runner().map(Runner::record).filter(automatic) else { return false };
        if !record.hooks.iter().any(|run| hook::gates(&policy.hooks, run)) {
            // A stalled primary that has stopped responding has not recovered.
            let healthy = |state: &ServerState| state.answering().is_some() && state.stall.is_none();
            let old = self.snapshot.servers.get(&record.old_primary);
            return record.cause.kind() == RecoveryKind::Stalled && old.is_some_and(healthy);
        }
        let analyses = analysis::analyse_topology(&self.snapshot, policy, &Topology::of(&self.snapshot));
        let lost = |analysis: &Analysis| analysis.calls_for_failover() && analysis.server == record.old_primary;
        let reason = readiness::assess(&self.snapshot, Some(&record.old_primary), policy, None).reason;
        !(reason.effect().starts_failover(false) && analyses.iter().any(lost))
    }
}
