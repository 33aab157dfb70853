//! Tracks a rebuild that the status records as running until its outcome is known, even if an earlier leader started
//! it (design.md, "Rebuilding", rules 5 and 6).

use futures::FutureExt;

use super::{CloneError, Controller, Pass, RebuildPort};
use baton_core::{
    maintain::rebuild::{CloneProgress, Copying, Rebuild, Refusal, State, clone_progress},
    model::{action::Action, id::ServerAddr, observation::Observation, time::Mono},
    report::share::{LONG_MS, Share},
};

/// Time for which a server must report no running clone before the rebuild counts as not started or as interrupted, in
/// milliseconds. The wait is needed for two reasons. A leader has up to 5 s to start the clone, and a server that shuts
/// down after a complete clone reports the same state as after an interrupted one.
const IDLE_MS: u64 = 30_000;
/// Time for which a server may be unreachable, or fail to replicate, before the status reports it, in milliseconds.
const REPORT_AFTER_MS: u64 = 30_000;
/// Time for which restoring `super_read_only` is retried after an unsuccessful clone, before the outcome is persisted
/// anyway, in milliseconds.
const RESTORE_TIMEOUT_MS: u64 = 300_000;
/// Time within which a cloned server must start replicating, in milliseconds.
const JOIN_TIMEOUT_MS: u64 = 600_000;
/// Pause between two attempts to make a cloned server a replica, in milliseconds.
const JOIN_RETRY_MS: u64 = 5000;
/// Time for which a different server must respond at the address of a failed rebuild before the entry is cleared, in
/// milliseconds.
const REPLACED_MS: u64 = 600_000;
/// Timeout of one action on a server, in milliseconds.
const ACTION_MS: u64 = 5000;

const UNREACHABLE: &str = "the server being rebuilt does not respond; MySQL shuts down after a clone, so start \
     mysqld if no supervisor restarts it (error 3707)";

/// Start of the part of a rebuild's message that has its share. The reason for the choice of the donor follows it.
const COPIED: &str = "copied ";

/// In-memory state of the rebuild that this process is tracking.
pub(super) struct Tracking {
    server: ServerAddr,
    /// Time since which the server has reported neither a running nor a complete clone.
    idle_since: Option<Mono>,
    unreachable_since: Option<Mono>,
    /// Error of the clone that this process started.
    clone_error: Option<String>,
    /// Reason why the server refused the clone, in the case that `super_read_only` may have been left off.
    unrestored: Option<String>,
    join_attempts: Option<JoinAttempts>,
    /// The bytes that the running clone has copied, and the time at which they last changed.
    copied: Option<(u64, Mono)>,
    share: Option<Share>,
    /// Time of the previous pass of the rebuild task.
    previous_pass: Mono,
}

/// Times of the first and the latest attempt to make a cloned server a replica.
#[derive(Clone, Copy)]
struct JoinAttempts {
    /// Time from which the timeouts for rejoining a cloned server count. It moves forward by the time for which the
    /// cluster is paused.
    first: Mono,
    last: Mono,
}

impl Tracking {
    fn new(server: ServerAddr, now: Mono) -> Self {
        Self {
            server,
            idle_since: None,
            unreachable_since: None,
            clone_error: None,
            unrestored: None,
            join_attempts: None,
            copied: None,
            share: None,
            previous_pass: now,
        }
    }

    /// Starts a pass of the rebuild task. No attempt is made to make the server a replica while the cluster is paused
    /// or the server is under maintenance (`suspended`), so that time does not count against the timeouts.
    fn begin_pass(&mut self, now: Mono, suspended: bool) {
        let passed_ms = now.since_ms(std::mem::replace(&mut self.previous_pass, now));
        if suspended && let Some(attempts) = &mut self.join_attempts {
            attempts.first = attempts.first.plus_ms(passed_ms);
        }
    }
}

/// The rebuild that one pass of the rebuild task tracks.
struct Tracked<'a, P: RebuildPort> {
    pass: &'a Pass<P>,
    addr: &'a ServerAddr,
    /// The server's rebuild entry, as persisted in the status.
    rebuild: &'a Rebuild,
    primary: &'a ServerAddr,
}

/// Probe results for the server that is being rebuilt and, if it responded, for the primary.
struct Probes {
    recipient: Box<Observation>,
    clone_status: Option<Copying>,
    primary: Option<Box<Observation>>,
}

impl<P: RebuildPort> Controller<P> {
    /// Advances the rebuild of `addr`. For a failed rebuild, checks whether a user has repaired the server.
    pub(super) async fn track(&mut self, pass: &Pass<P>, addr: &ServerAddr, rebuild: &Rebuild) {
        let known = self.tracking.take().filter(|tracking| tracking.server == *addr);
        let mut tracking = known.unwrap_or_else(|| Tracking::new(addr.clone(), self.ports.now()));
        let policy = &pass.spec().policy;
        tracking.begin_pass(self.ports.now(), policy.paused || policy.maintenance.contains(addr));
        match self.take_clone_result(addr) {
            Some(Err(CloneError::Refused(reason))) => {
                return self.persist_refusal(addr, Some(rebuild), &Refusal::Waits(reason)).await;
            }
            Some(Err(CloneError::NotRestored(reason))) => tracking.unrestored = Some(reason),
            Some(Err(CloneError::Failed(reason))) => tracking.clone_error = Some(reason),
            Some(Ok(()) | Err(CloneError::NotRestarted(_))) | None => {}
        }
        if self.was_promoted(pass, addr) {
            self.persist(addr, Some(rebuild), None).await;
            return;
        }
        // Do not act if the primary is unknown, the server is in maintenance, or the server is the primary. The last
        // case occurs if the status was edited by hand.
        if let Some(primary) = &pass.view.primary
            && primary != addr
            && !policy.maintenance.contains(addr)
        {
            let tracked = Tracked { pass, addr, rebuild, primary };
            match self.probe(&tracked).await {
                Ok((mut session, probes)) => {
                    tracking.unreachable_since = None;
                    self.advance(&tracked, &mut session, &probes, &mut tracking).await;
                }
                Err(error) => self.report_unreachable(&tracked, &error, &mut tracking).await,
            }
        }
        self.tracking = Some(tracking);
    }

    /// Checks whether the last recovery has made the server the writable primary. That can happen just after a complete
    /// clone, if the cluster's task acted on a status from before the rebuild. Nothing is left to do then, and the entry
    /// would block the rebuilds of other servers.
    fn was_promoted(&self, pass: &Pass<P>, addr: &ServerAddr) -> bool {
        let history = self.inputs.history.borrow();
        let promoted = history.last.as_ref().is_some_and(|last| last.new_primary.as_ref() == Some(addr));
        promoted && pass.view.primary.as_ref() == Some(addr) && pass.view.primary_accepts_clients()
    }

    /// Returns the result of the clone that this process started. `None` if it is still running or there is none.
    fn take_clone_result(&mut self, addr: &ServerAddr) -> Option<Result<(), CloneError>> {
        let result = (&mut self.clone.as_mut()?.result).now_or_never()?;
        if let Err(error) = &result {
            tracing::info!(server = %addr, %error, "clone statement ended with an error");
        }
        self.clone.take().filter(|clone| clone.server == *addr).map(|_| result)
    }

    /// Probes the server that is being rebuilt, and then the primary. Also returns the session on the former.
    async fn probe(&self, tracked: &Tracked<'_, P>) -> Result<(P::Session, Probes), String> {
        let mut session = self.ports.connect(tracked.addr).await?;
        let recipient = self.ports.probe(&mut session).await?;
        let clone_status = self.ports.clone_status(&mut session).await?;
        let primary = match self.ports.connect(tracked.primary).await {
            Ok(mut primary) => self.ports.probe(&mut primary).await.ok(),
            Err(_) => None,
        };
        Ok((session, Probes { recipient, clone_status, primary }))
    }

    async fn report_unreachable(&self, tracked: &Tracked<'_, P>, error: &str, tracking: &mut Tracking) {
        let addr = tracked.addr;
        tracing::debug!(server = %addr, error, "failed to probe the server that is being rebuilt");
        let since = *tracking.unreachable_since.get_or_insert(self.ports.now());
        if self.elapsed_ms(since) >= REPORT_AFTER_MS && tracked.rebuild.state == State::Running {
            self.report(tracked, State::Running, UNREACHABLE.to_owned()).await;
        }
    }

    /// Checks that the probed server is the one whose rebuild was persisted, makes sure that it is read-only, and takes
    /// the next step.
    async fn advance(
        &mut self,
        tracked: &Tracked<'_, P>,
        session: &mut P::Session,
        probes: &Probes,
        tracking: &mut Tracking,
    ) {
        let (addr, rebuild, recipient) = (tracked.addr, tracked.rebuild, &probes.recipient);
        let Some(primary) = &probes.primary else { return };
        let running = rebuild.state == State::Running;
        if !running && !tracked.pass.spec().policy.failover.rebuild && !recipient.executed.is_empty() {
            // Rebuilding is disabled and the server has data. The user has repaired it, replaced it or chosen to keep
            // it, so clear the failed rebuild.
            self.persist(addr, Some(rebuild), None).await;
            return;
        }
        let is_primary = primary.identity.uuid == recipient.identity.uuid;
        if rebuild.uuid.as_ref() != Some(&recipient.identity.uuid) || is_primary {
            return self.report_replaced(tracked, is_primary).await;
        }
        self.replaced_since.remove(addr);
        if let Some(reason) = tracking.unrestored.clone().filter(|_| running) {
            if self.restore_super_read_only(tracked, session).await {
                self.persist_refusal(addr, Some(rebuild), &Refusal::Waits(reason)).await;
                tracking.unrestored = None;
            }
            return;
        }
        if recipient.settings.writable() {
            drop(self.act(tracked, Action::Fence).await);
        }
        let progress =
            clone_progress(recipient, probes.clone_status.as_ref(), (tracked.primary, primary), rebuild.extra.as_ref());
        self.step(tracked, session, probes, progress, tracking).await;
    }

    /// Takes the rebuild step that the progress of the clone calls for.
    async fn step(
        &mut self,
        tracked: &Tracked<'_, P>,
        session: &mut P::Session,
        probes: &Probes,
        progress: CloneProgress,
        tracking: &mut Tracking,
    ) {
        let (policy, running) = (tracked.pass.spec().policy, tracked.rebuild.state == State::Running);
        if !matches!(progress, CloneProgress::Idle | CloneProgress::Broken(_)) {
            tracking.idle_since = None;
        }
        match progress {
            CloneProgress::Copying(id) if running => {
                let took_ms = probes.clone_status.as_ref().map_or(0, |status| status.took_ms);
                if self.follow_copy(tracked, session, took_ms, tracking).await > policy.failover.rebuild_timeout_ms {
                    self.kill_stalled_clone(tracked.addr, session, id).await;
                }
            }
            // Rejoin even if this process's clone session has not yet noticed that the server restarted.
            CloneProgress::Join => self.join(tracked, tracking).await,
            // The server's own configuration enabled semi-sync ACKs, but it is not in the persisted set of semi-sync
            // replicas. Repoint it again with semi-sync off.
            CloneProgress::Joined if policy.semi_sync.is_some() && probes.recipient.semi_sync.acknowledges() => {
                self.join(tracked, tracking).await;
            }
            CloneProgress::Joined => {
                self.clone = None;
                self.complete(tracked, &probes.recipient).await;
            }
            // After a restart of the server, the session of this process's clone may never get a response.
            CloneProgress::Broken(_) if self.reports_own_clone(probes) => {
                let since = *tracking.idle_since.get_or_insert(self.ports.now());
                if self.elapsed_ms(since) >= IDLE_MS {
                    self.clone = None;
                }
            }
            // This process's clone has not started on the server yet, so the reported state is that of an earlier
            // clone.
            _ if self.clone.is_some() => {}
            CloneProgress::Idle if running => self.give_up(tracked, session, None, tracking).await,
            CloneProgress::Broken(reason) if running => self.give_up(tracked, session, Some(reason), tracking).await,
            CloneProgress::Astray(set) if running => {
                let reason =
                    format!("the clone completed, but {} has transactions that the primary lacks: {set}", tracked.addr);
                self.end_unsuccessfully(tracked, session, Some(reason), self.ports.now()).await;
            }
            _ => {}
        }
    }

    /// Reports the share of a long clone, and returns the time for which it has copied nothing, in milliseconds.
    async fn follow_copy(
        &self,
        tracked: &Tracked<'_, P>,
        session: &mut P::Session,
        took_ms: u64,
        tracking: &mut Tracking,
    ) -> u64 {
        let (copied, expected) = match self.ports.cloned_bytes(session).await {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return took_ms,
            Err(_) => return self.elapsed_ms(tracking.copied.get_or_insert((0, self.ports.now())).1),
        };
        let (_, changed) = *tracking.copied.insert(match tracking.copied {
            Some((known, since)) if known == copied => (copied, since),
            _ => (copied, self.ports.now()),
        });
        // The session of this process has timed out, but not the clone.
        tracking.clone_error.take_if(|_| self.elapsed_ms(changed) < IDLE_MS);
        if let Some(share) = Share::of(copied, expected, took_ms).filter(|_| took_ms >= LONG_MS) {
            let share = *tracking.share.insert(share.after(tracking.share));
            let message = with_share(&tracked.rebuild.message, share);
            if message != tracked.rebuild.message {
                self.report(tracked, State::Running, message).await;
            }
        }
        self.elapsed_ms(changed)
    }

    /// Checks whether the clone that the server reports began after this process had started its own. The two clocks may
    /// drift apart, and an earlier clone began more than [`IDLE_MS`] before.
    fn reports_own_clone(&self, probes: &Probes) -> bool {
        let both = self.clone.as_ref().zip(probes.clone_status.as_ref());
        both.is_some_and(|(own, reported)| reported.took_ms <= self.elapsed_ms(own.started).saturating_add(IDLE_MS))
    }

    /// Ends a rebuild for which no clone has been running for [`IDLE_MS`]. `interrupted` is the reason that the server
    /// reports for an interrupted clone. The error of this process's own clone takes precedence over it.
    async fn give_up(
        &self,
        tracked: &Tracked<'_, P>,
        session: &mut P::Session,
        interrupted: Option<String>,
        tracking: &mut Tracking,
    ) {
        let since = *tracking.idle_since.get_or_insert(self.ports.now());
        if self.elapsed_ms(since) >= IDLE_MS {
            self.end_unsuccessfully(tracked, session, tracking.clone_error.clone().or(interrupted), since).await;
        }
    }

    /// Restores `super_read_only` and persists the outcome: failed for the reason in `failure`, or waiting if the clone
    /// never started. Persists nothing while the restore fails, until [`RESTORE_TIMEOUT_MS`] after `since`.
    async fn end_unsuccessfully(
        &self,
        tracked: &Tracked<'_, P>,
        session: &mut P::Session,
        failure: Option<String>,
        since: Mono,
    ) {
        let addr = tracked.addr;
        if !self.restore_super_read_only(tracked, session).await && self.elapsed_ms(since) < RESTORE_TIMEOUT_MS {
            return;
        }
        let Some(reason) = failure else {
            let refusal = Refusal::Waits(format!("the clone did not start; the data on {addr} is unchanged"));
            return self.persist_refusal(addr, Some(tracked.rebuild), &refusal).await;
        };
        tracing::warn!(server = %addr, reason, "rebuild failed");
        self.report(tracked, State::Failed, reason).await;
    }

    /// Handles a different server, or the primary, responding at the rebuild's address. Only the status is updated, and
    /// that server is not touched.
    async fn report_replaced(&mut self, tracked: &Tracked<'_, P>, is_primary: bool) {
        let since = *self.replaced_since.entry(tracked.addr.clone()).or_insert(self.ports.now());
        if tracked.rebuild.state == State::Failed && !is_primary && self.elapsed_ms(since) >= REPLACED_MS {
            self.persist(tracked.addr, Some(tracked.rebuild), None).await;
        } else {
            let message = format!("the primary or a server with another server_uuid now responds at {}", tracked.addr);
            self.report(tracked, State::Failed, message).await;
        }
    }

    async fn kill_stalled_clone(&self, addr: &ServerAddr, session: &mut P::Session, id: u64) {
        if !self.is_leader() {
            return;
        }
        tracing::warn!(server = %addr, "clone has stalled for failover.rebuildTimeout; killing it");
        if let Err(error) = self.ports.kill_clone(session, id).await {
            tracing::warn!(server = %addr, %error, "failed to kill the clone");
        }
    }

    /// Makes a cloned server without errant transactions a replica of the primary, in the same way as any old primary.
    async fn join(&self, tracked: &Tracked<'_, P>, tracking: &mut Tracking) {
        let (policy, view, now) = (tracked.pass.spec().policy, &tracked.pass.view, self.ports.now());
        let too_soon = tracking.join_attempts.is_some_and(|attempts| now.since_ms(attempts.last) < JOIN_RETRY_MS);
        if policy.paused || !view.primary_accepts_clients() || self.pending_recovery(view).is_some() || too_soon {
            return;
        }
        let first = tracking.join_attempts.map_or(now, |attempts| attempts.first);
        tracking.join_attempts = Some(JoinAttempts { first, last: now });
        // Keep semi-sync off. A replica must not send ACKs before it is in the persisted set of semi-sync replicas.
        let semi_sync = policy.semi_sync.map(|_| false);
        let error = match self.act(tracked, Action::Repoint { source: tracked.primary.clone(), semi_sync }).await {
            Err(error) => error,
            Ok(()) if self.elapsed_ms(first) >= REPORT_AFTER_MS => "check SHOW REPLICA STATUS on it".to_owned(),
            Ok(()) => return,
        };
        // After the timeout, mark the rebuild as failed so that it no longer blocks other rebuilds. The attempts to
        // rejoin continue.
        let state = if self.elapsed_ms(first) >= JOIN_TIMEOUT_MS { State::Failed } else { tracked.rebuild.state };
        let message = format!("the clone completed, but {} does not replicate: {error}", tracked.addr);
        self.report(tracked, state, message).await;
    }

    /// Gives a cloned server that replicates the settings of a replica, and then clears its rebuild entry.
    async fn complete(&self, tracked: &Tracked<'_, P>, recipient: &Observation) {
        let addr = tracked.addr;
        if recipient.settings.offline_mode || !recipient.settings.super_read_only {
            drop(self.act(tracked, Action::SetReadOnly).await);
        } else if self.persist(addr, Some(tracked.rebuild), None).await {
            let donor = tracked.rebuild.donor.as_ref().map(ToString::to_string).unwrap_or_default();
            tracing::info!(server = %addr, donor, "rebuild completed; the server is replicating");
        }
    }

    /// Persists a new state and message for a rebuild that has begun.
    async fn report(&self, tracked: &Tracked<'_, P>, state: State, message: String) {
        let updated = Rebuild { state, message, ..tracked.rebuild.clone() };
        self.persist(tracked.addr, Some(tracked.rebuild), Some(&updated)).await;
    }

    /// Restores `super_read_only`, which is turned off for the clone. Returns whether that succeeded.
    async fn restore_super_read_only(&self, tracked: &Tracked<'_, P>, session: &mut P::Session) -> bool {
        if !self.is_leader() {
            return false;
        }
        let (addr, uuid) = (tracked.addr, tracked.rebuild.uuid.as_deref().unwrap_or_default());
        let result = self.ports.restore_super_read_only(session, uuid).await;
        if let Err(error) = &result {
            tracing::warn!(server = %addr, %error, "failed to restore super_read_only");
        }
        result.is_ok()
    }

    /// Executes an action on the server, and returns the error text if it fails. Does nothing and returns `Ok` if this
    /// process is not the leader or the cluster is paused.
    async fn act(&self, tracked: &Tracked<'_, P>, action: Action) -> Result<(), String> {
        if !self.is_leader() || tracked.pass.spec().policy.paused {
            return Ok(());
        }
        let (addr, name) = (tracked.addr, action.name());
        tracing::info!(server = %addr, action = name, "executing a rebuild action");
        let result = Box::pin(self.ports.act(addr, action, ACTION_MS)).await;
        result.map(drop).map_err(|error| {
            tracing::warn!(server = %addr, action = name, %error, "rebuild action failed");
            error.to_string()
        })
    }
}

/// Replaces the share in the message of a running rebuild.
fn with_share(message: &str, share: Share) -> String {
    let note = match message.strip_prefix(COPIED) {
        Some(rest) => rest.split_once("; ").map(|(_, note)| note),
        None => Some(message).filter(|message| !message.is_empty() && *message != UNREACHABLE),
    };
    format!("{COPIED}{share}{}", note.map(|note| format!("; {note}")).unwrap_or_default())
}
