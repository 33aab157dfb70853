//! Per-replica state of a recovery.

use std::collections::BTreeSet;

use crate::{
    id::ServerAddr,
    observation::{Channel, Observation, Receiver},
    semi_sync::ackers,
    snapshot::{Snapshot, forgot::Forgot},
    step::Action,
    time::Mono,
};

/// Number of consecutive failed actions after which a server is skipped.
pub(super) const FAILURES_MAX: u32 = 3;
/// Maximum wait for a probe that confirms that a replica replicates from the new primary, in milliseconds.
const DOUBT_MS: u64 = 1500;

/// State of one replica of the old primary during the recovery.
#[derive(Debug, Clone, Default)]
pub(super) struct Member {
    /// Latest probe, from the snapshot or from an action.
    pub(super) seen: Option<Observation>,
    /// This recovery stopped the replica's receivers, and `seen` was read after that.
    pub(super) stopped: bool,
    /// Error of the last action, if it failed.
    pub(super) error: Option<String>,
    /// The replica replicates from the new primary.
    pub(super) follows: bool,
    /// The replica was repointed to the candidate before the current choice, so it sends no ACKs to the old primary.
    /// `seen` was read after that.
    pub(super) ahead: bool,
    /// The replica may already replicate from the chosen server, so it is probed before its receiver is stopped.
    pub(super) may_stay: bool,
    /// Set while `follows` rests on a probe from before the takeover. Holds the takeover time and the deadline for a
    /// newer probe.
    pub(super) doubt: Option<(Mono, Mono)>,
    /// Semi-sync replicas of this replica.
    pub(super) below: BTreeSet<ServerAddr>,
    /// Number of consecutive failed actions.
    pub(super) failures: u32,
    /// This recovery may have stopped the receivers and has not restarted them. An abort must do so.
    pub(super) held: bool,
    /// Set if the replica may have lost transactions that it once had.
    pub(super) forgot: Option<Forgot>,
    /// This recovery may have made the server writable.
    pub(super) opened: bool,
    /// This recovery, under any executor, may have written the epoch row to the server or made it writable.
    pub(super) begun: bool,
    /// This executor sent the epoch write to the server, which may therefore have a transaction of its own.
    pub(super) reigned: bool,
    /// This executor sent the server a statement that changes its source.
    pub(super) moved: bool,
    /// This recovery fenced the server, so `offline_mode` is on.
    pub(super) fenced: bool,
    /// The replica is under maintenance and was already stopped. It stays stopped unless the new primary needs its
    /// ACKs.
    pub(super) rests: bool,
    /// The last connection attempt was refused, so no mysqld is running there.
    pub(super) gone: bool,
    /// The server gets no further chance if its promotion is rejected: it has had its second one, or its applier was
    /// stuck.
    pub(super) spared: bool,
}

impl Member {
    pub(super) fn known(snapshot: &Snapshot, addr: &ServerAddr, new_primary: Option<&ServerAddr>) -> Self {
        let seen = snapshot.last(addr).cloned();
        let follows_new = |seen: &Observation| {
            // A channel with a stopped receiver does not count: the previous executor may have stopped it.
            let mut running = seen.channels.iter().filter(|channel| channel.receiver != Receiver::Stopped);
            new_primary.is_some() && running.any(|channel| snapshot.source_of(channel) == new_primary)
        };
        let forgot = snapshot.servers.get(addr).and_then(|state| state.forgot.clone());
        let below = ackers::below(snapshot, addr);
        Self { follows: seen.as_ref().is_some_and(follows_new), below, seen, forgot, ..Self::default() }
    }

    /// Marks `follows` as unconfirmed if it rests on a probe from before the takeover at `since`.
    ///
    /// The previous executor may have stopped the receiver after that probe. The machine waits for a new probe instead
    /// of stopping the receiver itself, because that would block commits on the new primary.
    pub(super) fn doubt(&mut self, since: Mono, now: Mono) {
        let old = self.seen.as_ref().is_some_and(|seen| seen.began() < since);
        self.doubt = (self.follows && old).then(|| (since, now.plus_ms(DOUBT_MS)));
    }

    /// Checks that the replica sends no more ACKs to the old primary, and that `seen` includes everything it
    /// acknowledged.
    pub(super) fn left_old(&self) -> bool {
        self.stopped || self.ahead
    }

    /// Discards what is known about the receivers, so that they are stopped again.
    pub(super) fn begin_anew(&mut self) {
        (self.stopped, self.follows, self.ahead, self.may_stay) = (false, false, false, false);
        self.doubt = None;
    }

    /// Checks whether `follows` still awaits confirmation by a probe. After the deadline, the replica is assumed not to
    /// replicate from the new primary.
    pub(super) fn in_doubt(&mut self, now: Mono) -> bool {
        let Some((_, until)) = self.doubt.filter(|_| self.follows) else { return false };
        if now >= until {
            (self.doubt, self.follows) = (None, false);
        }
        now < until
    }

    /// Confirms or corrects an unconfirmed `follows` with a probe that started after the takeover.
    pub(super) fn settle(&mut self, seen: &Observation, winner: Option<&ServerAddr>) {
        if self.doubt.is_some_and(|(since, _)| self.follows && seen.began() >= since) {
            let running =
                |channel: &Channel| channel.receiver != Receiver::Stopped && channel.source.as_ref() == winner;
            (self.doubt, self.follows) = (None, seen.channels.iter().any(running));
            self.stopped = receivers_stopped(seen);
            self.seen = Some(seen.clone());
        }
    }

    /// Checks whether the server was writable at its last probe, and this recovery may have made it so.
    pub(super) fn open(&self) -> bool {
        self.opened && self.seen.as_ref().is_some_and(|seen| seen.settings.writable())
    }

    /// Updates the state after `action` succeeded and returned the probe `seen`.
    pub(super) fn done(&mut self, action: &Action, seen: &Observation, winner: Option<&ServerAddr>) {
        match action {
            Action::Look if self.may_stay => self.stays(seen, winner),
            Action::StopReceiver => {
                self.stopped = receivers_stopped(seen);
                (self.follows, self.ahead) = (false, false);
                // A server that is read-only now stays so: a delayed statement from an earlier executor is rejected,
                // because its deadline has passed.
                self.opened &= seen.settings.writable();
                if !self.stopped {
                    self.error = Some("its receivers are started again by somebody else".to_owned());
                }
            }
            Action::StartReceiver => (self.stopped, self.held) = (false, false),
            Action::Repoint { source, .. } | Action::Join { source, .. } => {
                self.follows = Some(source) == winner;
                self.held = false;
            }
            Action::Fence => self.fenced = true,
            Action::SetReadOnly => self.fenced = false,
            _ => {}
        }
    }

    /// Resets the replica for a new round of fencing. Its receiver will be stopped unless a fresh probe shows that it
    /// replicates from the chosen server.
    pub(super) fn begin_again(&mut self) {
        let follows = self.follows;
        self.leave();
        self.may_stay = follows;
    }

    /// Marks the receiver as still to be stopped. If the replica was replicating from the chosen server, an abort
    /// repoints it to the old primary.
    pub(super) fn leave(&mut self) {
        self.held |= self.follows && !self.rests;
        self.begin_anew();
    }

    /// Decides from a fresh probe whether the receiver may keep running. A replica with semi-sync disabled may not: it
    /// may have to send ACKs, and enabling them requires a reconnect.
    pub(super) fn stays(&mut self, seen: &Observation, winner: Option<&ServerAddr>) {
        let acks = seen.semi_sync.replica_enabled != Some(false);
        // A receiver that is still connecting does not qualify, because its next attempt may be a minute away.
        let runs = seen.channels.iter().any(|channel| channel.receiver == Receiver::Running);
        let stays = acks && runs && only_from(seen, winner);
        (self.ahead, self.follows, self.may_stay) = (stays, stays, false);
    }
}

pub(super) fn receivers_stopped(seen: &Observation) -> bool {
    seen.channels.iter().all(|channel| channel.receiver == Receiver::Stopped)
}

/// Checks that a server receives from no source other than `winner`.
pub(super) fn only_from(seen: &Observation, winner: Option<&ServerAddr>) -> bool {
    let away = |channel: &Channel| channel.receiver == Receiver::Stopped || channel.source.as_ref() == winner;
    seen.channels.iter().all(away)
}
