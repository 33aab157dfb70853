//! Per-replica state of a recovery.

use std::collections::BTreeSet;

use crate::{
    maintain::semi_sync::selection,
    model::{
        action::Action,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver, ThreadError},
        snapshot::{Snapshot, lost_transactions::LostTransactions},
        time::Mono,
    },
};

/// Number of consecutive failed actions on a server after which the recovery skips it.
pub(super) const FAILURES_MAX: u32 = 3;
/// Maximum wait for a probe that confirms that a replica replicates from the new primary, in milliseconds.
const CONFIRM_MS: u64 = 1500;

/// State of one replica of the old primary during the recovery.
#[derive(Debug, Clone, Default)]
pub(super) struct Member {
    /// Latest probe of the replica, from the snapshot or from an action.
    pub(super) probe: Option<Observation>,
    pub(super) link: Link,
    pub(super) changes: Changes,
    /// Error of the last action on the replica, if it failed.
    pub(super) error: Option<LastError>,
    /// Number of consecutive failed actions on the replica.
    pub(super) failures: u32,
    /// One of those actions, after the first, got no response, so the host may have restarted. The first may have met
    /// the connection that a dying process closed.
    pub(super) was_silent: bool,
    /// Semi-sync replicas of this replica.
    pub(super) downstream: BTreeSet<ServerAddr>,
    /// Set if the replica may have lost transactions that it once had.
    pub(super) forgot: Option<LostTransactions>,
    /// The replica is under maintenance and was already stopped. It stays stopped unless the new primary needs its
    /// ACKs.
    pub(super) in_maintenance: bool,
    /// The server gets no further chance if its promotion is rejected: it has had its second one, or its applier was
    /// stuck.
    pub(super) last_chance: bool,
    /// The server's promotion was rejected for a cause that may pass, such as a timeout. It gets further chances.
    pub(super) retriable: bool,
    /// The server has responded since the last action was sent to it: to a periodic probe, or with an error.
    pub(super) responded: bool,
    /// Error with which the receiver fails to connect to the server that is being made writable.
    pub(super) connect_error: Option<ThreadError>,
}

/// The known state of a replica's receivers. The fields are independent: a replica that was stopped and then repointed
/// is both `stopped` and `follows`.
#[derive(Debug, Clone, Default)]
pub(super) struct Link {
    /// This recovery stopped the replica's receivers, and `Member::probe` was read after that.
    pub(super) stopped: bool,
    /// The replica replicates from the new primary.
    pub(super) follows: bool,
    pub(super) exemption: Exemption,
    /// Set while only a probe from before this executor's takeover shows that the replica replicates from the new
    /// primary. Holds the takeover time and the deadline for a newer probe.
    unconfirmed: Option<(Mono, Mono)>,
}

/// Whether a replica's receiver may keep running during fencing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Exemption {
    /// The receiver must be stopped.
    #[default]
    None,
    /// The replica may already replicate from the chosen server, so it is probed before its receiver is stopped.
    Unverified,
    /// The replica was repointed to the candidate before the current choice, so it sends no ACKs to the old primary.
    /// `Member::probe` was read after that.
    Granted,
}

impl Exemption {
    /// Gives up on verifying that the receiver may keep running, so that it is stopped. A granted exemption remains.
    pub(super) fn abandon_check(&mut self) {
        if *self == Self::Unverified {
            *self = Self::None;
        }
    }

    /// Revokes a granted exemption from stopping the receiver. An unverified one is still to be checked.
    pub(super) fn revoke(&mut self) {
        if *self == Self::Granted {
            *self = Self::None;
        }
    }
}

/// Changes that this recovery may have made to a server. Except for `fenced`, each is set when its action is sent,
/// because an action without a response may have been applied.
#[derive(Debug, Clone, Default)]
pub(super) struct Changes {
    /// This recovery may have stopped the receivers and has not restarted them. An abort must do so.
    pub(super) needs_restore: bool,
    /// This executor sent the server a statement that changes its source.
    pub(super) repointed: bool,
    pub(super) promotion: PromotionWrites,
    /// This recovery may have made the server writable.
    pub(super) maybe_writable: bool,
    /// This executor sent the statement that makes the server writable. Unlike `maybe_writable`, it is never cleared.
    pub(super) unfence_sent: bool,
    /// This recovery fenced the server, so `offline_mode` is on.
    pub(super) fenced: bool,
    /// This executor tried to defer the syncing of the server's binary log.
    pub(super) sync_deferred: bool,
    /// This executor tried to rotate the server's binary log.
    pub(super) binlog_rotated: bool,
}

/// Writes that a promotion may have caused on a server. The value never decreases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum PromotionWrites {
    /// No executor has written the epoch row to the server or made it writable.
    #[default]
    None,
    /// This recovery, under any executor, may have written the epoch row to the server or made it writable.
    Possible,
    /// This executor sent the epoch write to the server, which may therefore have a transaction of its own.
    EpochSent,
}

/// The error of a failed action.
#[derive(Debug, Clone)]
pub(super) struct LastError {
    pub(super) message: String,
    /// The connection was refused, so no mysqld is running there.
    pub(super) server_down: bool,
    /// The server has no free connection.
    pub(super) server_full: bool,
    /// Load or timing can explain the error.
    pub(super) transient: bool,
}

impl Member {
    pub(super) fn from_snapshot(snapshot: &Snapshot, addr: &ServerAddr, new_primary: Option<&ServerAddr>) -> Self {
        let probe = snapshot.last(addr).cloned();
        let follows_new = |probe: &Observation| {
            // A channel with a stopped receiver does not count: the previous executor may have stopped it.
            let mut running = probe.channels.iter().filter(|channel| channel.receiver != Receiver::Stopped);
            new_primary.is_some() && running.any(|channel| snapshot.source_of(channel) == new_primary)
        };
        let forgot = snapshot.servers.get(addr).and_then(|state| state.forgot.clone());
        let downstream = selection::below(snapshot, addr);
        let link = Link { follows: probe.as_ref().is_some_and(follows_new), ..Link::default() };
        Self { link, downstream, probe, forgot, ..Self::default() }
    }

    /// Marks `Link::follows` as unconfirmed if it rests on a probe from before this executor took over at `since`.
    ///
    /// The previous executor may have stopped the receiver after that probe. The machine waits for a new probe instead
    /// of stopping the receiver itself, because that would block commits on the new primary.
    pub(super) fn require_fresh_probe(&mut self, since: Mono, now: Mono) {
        let old = self.probe.as_ref().is_some_and(|probe| probe.began() < since);
        self.link.unconfirmed = (self.link.follows && old).then(|| (since, now.plus_ms(CONFIRM_MS)));
    }

    /// Checks that the replica sends no more ACKs to the old primary, and that `probe` includes everything it
    /// acknowledged.
    pub(super) fn is_detached_from_old(&self) -> bool {
        self.link.stopped || self.is_exempt()
    }

    /// Discards what is known about the receivers, so that they are stopped again.
    pub(super) fn reset_link(&mut self) {
        self.link = Link::default();
    }

    /// Checks whether a probe has yet to confirm that the replica replicates from the new primary. After the deadline,
    /// the replica is assumed not to.
    pub(super) fn awaits_fresh_probe(&mut self, now: Mono) -> bool {
        let Some((_, until)) = self.link.unconfirmed.filter(|_| self.link.follows) else { return false };
        if now >= until {
            (self.link.unconfirmed, self.link.follows) = (None, false);
        }
        now < until
    }

    /// Confirms or corrects the assumption that the replica replicates from the new primary, with a probe that started
    /// after this executor took over.
    pub(super) fn apply_fresh_probe(&mut self, probe: &Observation, new_primary: Option<&ServerAddr>) {
        if self.link.unconfirmed.is_some_and(|(since, _)| self.link.follows && probe.began() >= since) {
            let running =
                |channel: &Channel| channel.receiver != Receiver::Stopped && channel.source.as_ref() == new_primary;
            (self.link.unconfirmed, self.link.follows) = (None, probe.channels.iter().any(running));
            self.link.stopped = receivers_stopped(probe);
            self.probe = Some(probe.clone());
        }
    }

    /// Checks whether the server was writable at its last probe, and this recovery may have made it so.
    pub(super) fn was_made_writable(&self) -> bool {
        self.changes.maybe_writable && self.probe.as_ref().is_some_and(|probe| probe.settings.writable())
    }

    pub(super) fn is_exempt(&self) -> bool {
        self.link.exemption == Exemption::Granted
    }

    pub(super) fn may_be_exempt(&self) -> bool {
        self.link.exemption == Exemption::Unverified
    }

    /// Checks whether any executor may have written the epoch row to the server or made it writable.
    pub(super) fn may_have_writes(&self) -> bool {
        self.changes.promotion != PromotionWrites::None
    }

    pub(super) fn epoch_sent(&self) -> bool {
        self.changes.promotion == PromotionWrites::EpochSent
    }

    /// Checks whether to turn `super_read_only` on again, which the epoch write of an abandoned promotion turned off. It
    /// is not repeated after a failure, because repointing the server matters more.
    pub(super) fn needs_super_read_only(&self) -> bool {
        let half_open = |probe: &Observation| {
            probe.identity.version.has_super_read_only() && probe.settings.read_only && !probe.settings.super_read_only
        };
        self.epoch_sent() && self.failures == 0 && self.probe.as_ref().is_some_and(half_open)
    }

    /// Checks whether the last connection attempt was refused.
    pub(super) fn is_down(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.server_down)
    }

    pub(super) fn error_message(&self) -> Option<String> {
        self.error.as_ref().map(|error| error.message.clone())
    }

    /// Checks whether the last action failed although the server is alive, for a cause that may pass.
    pub(super) fn is_overloaded(&self) -> bool {
        self.responded && self.error.as_ref().is_some_and(|error| error.transient)
    }

    /// Records the changes that `action` may make, before it is sent.
    pub(super) fn note_sent(&mut self, action: &Action) {
        self.responded = false;
        if matches!(action, Action::Repoint { .. } | Action::StopReceiver | Action::RestartReceiver) {
            self.connect_error = None;
        }
        let changes = &mut self.changes;
        changes.needs_restore |= matches!(action, Action::StopReceiver | Action::Join { .. }) && !self.in_maintenance;
        changes.repointed |= matches!(action, Action::Repoint { .. } | Action::Join { .. });
        changes.maybe_writable |= *action == Action::Unfence;
        changes.unfence_sent |= *action == Action::Unfence;
        changes.sync_deferred |= *action == Action::DeferBinlogSync;
        changes.binlog_rotated |= matches!(action, Action::FlushBinaryLogs { .. });
        changes.promotion = changes.promotion.max(match action {
            Action::WriteEpoch { .. } => PromotionWrites::EpochSent,
            Action::Unfence => PromotionWrites::Possible,
            _ => PromotionWrites::None,
        });
    }

    /// Updates the replica's state after `action` succeeded and returned `probe`.
    pub(super) fn on_action_succeeded(
        &mut self,
        action: &Action,
        probe: &Observation,
        new_primary: Option<&ServerAddr>,
    ) {
        match action {
            Action::Look if self.may_be_exempt() => self.verify_exemption(probe, new_primary),
            Action::StopReceiver => {
                self.link.stopped = receivers_stopped(probe);
                self.link.follows = false;
                self.link.exemption.revoke();
                // A server that is read-only now stays so: a delayed statement from an earlier executor is rejected,
                // because its deadline has passed.
                self.changes.maybe_writable &= probe.settings.writable();
                if !self.link.stopped {
                    let message =
                        "another client restarted the receiver thread after STOP REPLICA IO_THREAD".to_owned();
                    self.error = Some(LastError { message, server_down: false, server_full: false, transient: false });
                }
            }
            Action::StartReceiver => (self.link.stopped, self.changes.needs_restore) = (false, false),
            Action::Repoint { source, .. } | Action::Join { source, .. } => {
                self.link.follows = Some(source) == new_primary;
                self.changes.needs_restore = false;
            }
            Action::Fence => self.changes.fenced = true,
            Action::SetReadOnly => self.changes.fenced = false,
            _ => {}
        }
    }

    /// Resets the replica for a new round of fencing. Its receiver will be stopped unless a fresh probe shows that it
    /// replicates from the chosen server.
    pub(super) fn reset_for_fencing(&mut self) {
        let follows = self.link.follows;
        self.mark_for_stop();
        if follows {
            self.link.exemption = Exemption::Unverified;
        }
    }

    /// Marks the receiver as still to be stopped. If the replica was replicating from the chosen server, an abort
    /// repoints it to the old primary.
    pub(super) fn mark_for_stop(&mut self) {
        self.changes.needs_restore |= self.link.follows && !self.in_maintenance;
        self.reset_link();
    }

    /// Decides from a fresh probe whether the receiver may keep running. A replica with semi-sync disabled may not: it
    /// may have to send ACKs, and enabling them requires a reconnect.
    pub(super) fn verify_exemption(&mut self, probe: &Observation, new_primary: Option<&ServerAddr>) {
        let acks = probe.semi_sync.replica_enabled != Some(false);
        // A receiver that is still connecting does not qualify, because its next attempt may be a minute away.
        let runs = probe.channels.iter().any(|channel| channel.receiver == Receiver::Running);
        let stays = acks && runs && receives_only_from(probe, new_primary);
        self.link.follows = stays;
        self.link.exemption = if stays { Exemption::Granted } else { Exemption::None };
    }
}

pub(super) fn receivers_stopped(probe: &Observation) -> bool {
    probe.channels.iter().all(|channel| channel.receiver == Receiver::Stopped)
}

/// Checks that a server receives from no source other than `new_primary`.
pub(super) fn receives_only_from(probe: &Observation, new_primary: Option<&ServerAddr>) -> bool {
    let detached = |channel: &Channel| channel.receiver == Receiver::Stopped || channel.source.as_ref() == new_primary;
    probe.channels.iter().all(detached)
}
