//! Tracks a rebuild that the status records as running until its outcome is known, even if an earlier leader started
//! it.

use tokio::time::{Duration, Instant};

use super::Keeper;
use crate::{
    core::{
        id::ServerAddr,
        observation::Observation,
        rebuild::{Copying, Course, Rebuild, Refusal, State, course},
        status::ClusterView,
        step::Action,
    },
    engine::ports::Servers,
    k8s::controller::validate::Desired,
    mysql::{
        clone::{CloneError, Cloner, words},
        error::SessionError,
        options::Options,
    },
};

/// Time for which a server must report no running clone before the rebuild counts as not started or as interrupted. The
/// wait is needed for two reasons. A leader has up to 5 s to start the clone, and a server that shuts down after a
/// complete clone reports the same state as after an interrupted one.
const IDLE: Duration = Duration::from_secs(30);
/// Time for which a server may be unreachable, or fail to replicate, before the status reports it.
const AWAY: Duration = Duration::from_secs(30);
/// Time for which restoring `super_read_only` is retried after an unsuccessful clone, before the outcome is recorded
/// anyway.
const CLOSING: Duration = Duration::from_secs(300);
/// Time within which a cloned server must start replicating. `JOIN_AGAIN` is the pause between attempts.
const JOINING: Duration = Duration::from_secs(600);
const JOIN_AGAIN: Duration = Duration::from_secs(5);
/// Time for which a different server must respond at the address of a failed rebuild before the entry is cleared.
const STRANGE: Duration = Duration::from_secs(600);
/// Timeout of one action on a server, in milliseconds.
const ACTION_MS: u64 = 5000;

const DOWN: &str = "its server does not answer. A copy ends with a restart: if the process is not under a supervisor that \
                    starts it again (error 3707), start mysqld there";

/// In-memory state of the rebuild that this process is tracking.
pub(super) struct Following {
    server: ServerAddr,
    idle: Option<Instant>,
    away: Option<Instant>,
    broken: Option<String>,
    /// Reason why the server refused the clone, in the case that `super_read_only` may have been left off.
    open: Option<String>,
    /// Times of the first and the latest attempt to make the server a replica.
    joining: Option<(Instant, Instant)>,
}

impl Keeper {
    /// Advances the rebuild of `addr`. For a failed rebuild, checks whether a user has repaired the server.
    pub(super) async fn follow(&mut self, desired: &Desired, view: &ClusterView, addr: &ServerAddr, rebuild: &Rebuild) {
        let fresh =
            || Following { server: addr.clone(), idle: None, away: None, broken: None, open: None, joining: None };
        let mut following = self.following.take().filter(|known| known.server == *addr).unwrap_or_else(fresh);
        match self.ended(addr).await {
            Some(Err(CloneError::Refused(reason))) => {
                self.write(addr, Some(rebuild), Some(&Rebuild::refused(&Refusal::Waits(reason)))).await;
                return;
            }
            Some(Err(CloneError::Open(reason))) => following.open = Some(reason),
            Some(Err(CloneError::Broken(reason))) => following.broken = Some(reason),
            Some(Ok(()) | Err(CloneError::NotRestarted)) | None => {}
        }
        // Do not act if the primary is unknown, the server is in maintenance, or the server is the primary. The last
        // case occurs if the status was edited by hand.
        if view.primary.as_ref().is_none_or(|primary| primary == addr) || desired.policy.maintenance.contains(addr) {
            self.following = Some(following);
            return;
        }
        let options = self.with.options.borrow().clone();
        match self.ask(addr, view, &options).await {
            Ok((mut cloner, found)) => {
                following.away = None;
                self.go_on(desired, view, (addr, rebuild), &mut cloner, found, &mut following).await;
            }
            Err(error) => {
                tracing::debug!(cluster = %self.with.key, server = %addr, "{addr} is being rebuilt: {}", words(&error));
                let since = *following.away.get_or_insert_with(Instant::now);
                if since.elapsed() >= AWAY && rebuild.state == State::Running {
                    let told = Rebuild { message: DOWN.to_owned(), ..rebuild.clone() };
                    self.write(addr, Some(rebuild), Some(&told)).await;
                }
            }
        }
        self.following = Some(following);
    }

    /// Returns the result of the clone that this process started. `None` if it is still running or there is none.
    async fn ended(&mut self, addr: &ServerAddr) -> Option<Result<(), CloneError>> {
        let mut copy = self.copy.take_if(|copy| copy.task.is_finished())?;
        let result = (&mut copy.task).await.unwrap_or_else(|error| Err(CloneError::Broken(error.to_string())));
        if let Err(error) = &result {
            tracing::info!(cluster = %self.with.key, server = %addr, "{addr}: {error}");
        }
        (copy.server == *addr).then_some(result)
    }

    /// Probes the server that is being rebuilt, and then the primary.
    async fn ask(
        &self,
        addr: &ServerAddr,
        view: &ClusterView,
        options: &Options,
    ) -> Result<(Cloner, Found), SessionError> {
        let mut cloner = Box::pin(Cloner::connect(addr, options, &self.now)).await?;
        let (seen, copying) = (Box::pin(cloner.look()).await?, cloner.copying().await?);
        let primary = match &view.primary {
            Some(primary) => {
                let look = async { Cloner::connect(primary, options, &self.now).await?.look().await };
                Box::pin(look).await.ok().map(|seen| (primary.clone(), seen))
            }
            None => None,
        };
        Ok((cloner, Found { seen, copying, primary }))
    }

    async fn go_on(
        &mut self,
        desired: &Desired,
        view: &ClusterView,
        (addr, rebuild): (&ServerAddr, &Rebuild),
        cloner: &mut Cloner,
        found: Found,
        following: &mut Following,
    ) {
        let uuid = &found.seen.identity.uuid;
        let Some((primary_addr, primary)) = &found.primary else { return };
        let running = rebuild.state == State::Running;
        if !running && !desired.policy.failover.rebuild && !found.seen.executed.is_empty() {
            // Rebuilding is disabled and the server has data. The user has repaired it, replaced it or chosen to keep
            // it, so clear the failed rebuild.
            self.write(addr, Some(rebuild), None).await;
            return;
        }
        if rebuild.uuid.as_ref() != Some(uuid) || primary.identity.uuid == *uuid {
            return self.strange(addr, rebuild, primary.identity.uuid == *uuid).await;
        }
        self.strangers.remove(addr);
        if let Some(reason) = following.open.clone().filter(|_| running) {
            if self.closed(addr, uuid, cloner).await {
                self.write(addr, Some(rebuild), Some(&Rebuild::refused(&Refusal::Waits(reason)))).await;
                following.open = None;
            }
            return;
        }
        if found.seen.settings.writable() {
            let _told = self.act(desired, addr, Action::Fence).await;
        }
        let course = course(&found.seen, found.copying.as_ref(), (primary_addr, primary), rebuild.extra.as_ref());
        if !matches!(course, Course::Idle | Course::Broken(_)) {
            following.idle = None;
        }
        match course {
            Course::Copying(session) if running => {
                let took_ms = found.copying.as_ref().map_or(0, |copying| copying.took_ms);
                self.watch_over(desired, addr, cloner, (session, took_ms)).await;
            }
            // Rejoin even if this process's clone session has not yet noticed that the server restarted.
            Course::Join => self.join(desired, view, (addr, rebuild), primary_addr, following).await,
            // The server's own configuration enabled semi-sync ACKs, but it is not in the persisted set of semi-sync
            // replicas. Repoint it again with semi-sync off.
            Course::Joined if desired.policy.semi_sync.is_some() && found.seen.semi_sync.acknowledges() => {
                self.join(desired, view, (addr, rebuild), primary_addr, following).await;
            }
            Course::Joined => {
                self.copy = None;
                self.joined(desired, addr, rebuild, &found.seen).await;
            }
            // This process's clone has not started on the server yet, so the reported state is that of an earlier
            // clone.
            _ if self.copy.is_some() => {}
            Course::Idle | Course::Broken(_) if running => {
                let since = *following.idle.get_or_insert_with(Instant::now);
                if since.elapsed() >= IDLE {
                    self.given_up(addr, rebuild, cloner, (&course, since), following.broken.clone()).await;
                }
            }
            Course::Astray(set) if running => {
                let reason = format!("it is copied, and has transactions that the primary lacks: {set}");
                self.failed(addr, rebuild, cloner, (reason, Instant::now())).await;
            }
            _ => {}
        }
    }

    /// Records the outcome of a rebuild for which no clone is running: failed if the clone was interrupted, or waiting
    /// if it never started.
    async fn given_up(
        &self,
        addr: &ServerAddr,
        rebuild: &Rebuild,
        cloner: &mut Cloner,
        (course, since): (&Course, Instant),
        broken: Option<String>,
    ) {
        match (course, broken) {
            (Course::Broken(reason), broken) => {
                self.failed(addr, rebuild, cloner, (broken.unwrap_or_else(|| reason.clone()), since)).await;
            }
            (_, Some(broken)) => self.failed(addr, rebuild, cloner, (broken, since)).await,
            (_, None) => {
                let uuid = rebuild.uuid.as_deref().unwrap_or_default();
                if !self.closed(addr, uuid, cloner).await && since.elapsed() < CLOSING {
                    return;
                }
                let refusal = Refusal::Waits("it did not begin".to_owned());
                self.write(addr, Some(rebuild), Some(&Rebuild::refused(&refusal))).await;
            }
        }
    }

    /// Handles a different server, or the primary, responding at the rebuild's address. Only the status is updated, and
    /// that server is not touched.
    async fn strange(&mut self, addr: &ServerAddr, rebuild: &Rebuild, primary: bool) {
        let since = *self.strangers.entry(addr.clone()).or_insert_with(Instant::now);
        if rebuild.state == State::Failed && !primary && since.elapsed() >= STRANGE {
            self.write(addr, Some(rebuild), None).await;
            return;
        }
        let message = "another server has its address by now".to_owned();
        let failed = Rebuild { state: State::Failed, message, ..rebuild.clone() };
        self.write(addr, Some(rebuild), Some(&failed)).await;
    }

    /// Kills a running clone that has exceeded `failover.rebuildTimeout`.
    async fn watch_over(
        &self,
        desired: &Desired,
        addr: &ServerAddr,
        cloner: &mut Cloner,
        (session, took_ms): (u64, u64),
    ) {
        if took_ms > desired.policy.failover.rebuild_timeout_ms && self.with.shared.leads() {
            tracing::warn!(cluster = %self.with.key, server = %addr, "{addr}: the copy takes longer than failover.rebuildTimeout");
            if let Err(error) = cloner.end(session).await {
                tracing::warn!(cluster = %self.with.key, server = %addr, "{addr}: not ended: {error}");
            }
        }
    }

    /// Makes a cloned server without errant transactions a replica of the primary, in the same way as any old primary.
    async fn join(
        &self,
        desired: &Desired,
        view: &ClusterView,
        (addr, rebuild): (&ServerAddr, &Rebuild),
        primary: &ServerAddr,
        following: &mut Following,
    ) {
        let rests = following.joining.is_some_and(|(_, last)| last.elapsed() < JOIN_AGAIN);
        if view.writable.value != Some(true) || self.open(view).is_some() || rests {
            return;
        }
        let first = following.joining.map_or_else(Instant::now, |(first, _)| first);
        following.joining = Some((first, Instant::now()));
        // Keep semi-sync off. A replica must not send ACKs before it is in the persisted set of semi-sync replicas.
        let semi_sync = desired.policy.semi_sync.map(|_| false);
        let error = self.act(desired, addr, Action::Repoint { source: primary.clone(), semi_sync }).await.err();
        let failing = error.or_else(|| (first.elapsed() >= AWAY).then(|| "see its replication errors".to_owned()));
        let Some(error) = failing else { return };
        // After the timeout, mark the rebuild as failed so that it no longer blocks other rebuilds. The attempts to
        // rejoin continue.
        let state = if first.elapsed() >= JOINING { State::Failed } else { rebuild.state };
        let told =
            Rebuild { state, message: format!("it is copied, and does not replicate: {error}"), ..rebuild.clone() };
        self.write(addr, Some(rebuild), Some(&told)).await;
    }

    async fn joined(&self, desired: &Desired, addr: &ServerAddr, rebuild: &Rebuild, seen: &Observation) {
        if seen.settings.offline_mode || !seen.settings.super_read_only {
            let _told = self.act(desired, addr, Action::SetReadOnly).await;
            return;
        }
        if self.write(addr, Some(rebuild), None).await {
            let donor = rebuild.donor.as_ref().map(ToString::to_string).unwrap_or_default();
            let key = &self.with.key;
            tracing::info!(cluster = %key, server = %addr, donor, "{key}: {addr} is rebuilt and replicates");
        }
    }

    async fn failed(
        &self,
        addr: &ServerAddr,
        rebuild: &Rebuild,
        cloner: &mut Cloner,
        (reason, since): (String, Instant),
    ) {
        let uuid = rebuild.uuid.as_deref().unwrap_or_default();
        if !self.closed(addr, uuid, cloner).await && since.elapsed() < CLOSING {
            return;
        }
        tracing::warn!(cluster = %self.with.key, server = %addr, "{addr} is not rebuilt: {reason}");
        let failed = Rebuild { state: State::Failed, message: reason, ..rebuild.clone() };
        self.write(addr, Some(rebuild), Some(&failed)).await;
    }

    /// Restores `super_read_only`, which is turned off for the clone. Returns whether that succeeded.
    async fn closed(&self, addr: &ServerAddr, uuid: &str, cloner: &mut Cloner) -> bool {
        if !self.with.shared.leads() {
            return false;
        }
        let closed = cloner.close(uuid).await;
        if let Err(error) = &closed {
            tracing::warn!(cluster = %self.with.key, server = %addr, "{addr} is not super_read_only: {error}");
        }
        closed.is_ok()
    }

    /// Executes an action on the server, and returns the error text if it fails. Does nothing and returns `Ok` if this
    /// process is not the leader or the cluster is paused.
    async fn act(&self, desired: &Desired, addr: &ServerAddr, action: Action) -> Result<(), String> {
        if !self.with.shared.leads() || desired.policy.paused {
            return Ok(());
        }
        let name = action.name();
        tracing::info!(cluster = %self.with.key, server = %addr, "{addr}: {name}: it is being rebuilt");
        let done = Box::pin(self.with.servers.act(addr, action, ACTION_MS)).await;
        done.map(|_| ()).map_err(|error| {
            tracing::warn!(cluster = %self.with.key, server = %addr, "{addr}: {name}: {error}");
            error.to_string()
        })
    }
}

/// Probe results for the server that is being rebuilt and for the primary.
struct Found {
    seen: Box<Observation>,
    copying: Option<Copying>,
    primary: Option<(ServerAddr, Box<Observation>)>,
}
