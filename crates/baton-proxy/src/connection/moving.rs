//! Reads the state of a session, and moves it to another server.

use std::{io, sync::Arc, time::Duration};

use baton_core::model::id::ServerAddr;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Connection, End, replaced};
use crate::{
    control::{Reason, Server},
    plan::Access,
    protocol::handshake::Login,
    registry::Slot,
    session::{
        position,
        sql::{Answer, Request},
    },
    upstream::{Failure, Upstream},
};

/// Timeout for a login of the proxy, and for its own commands.
const OWN_TIMEOUT: Duration = Duration::from_secs(10);
/// Idle time from which a connection does not log in to the next primary in advance.
const ACTIVE: Duration = Duration::from_secs(2);
/// Longest wait for a server to end a session.
const QUIT_TIMEOUT: Duration = Duration::from_millis(200);
const SYNTAX_ERROR: u16 = 1064;

/// A login to the next primary, which runs while the client still uses the current one.
pub(super) struct Standby {
    server: Arc<Server>,
    login: AbortOnDropHandle<Option<Upstream>>,
}

/// Marks a connection as preparing until it is dropped.
struct Preparing(Arc<Slot>);

impl Drop for Preparing {
    fn drop(&mut self) {
        self.0.lock().is_preparing = false;
    }
}

/// Returns the delay before the next attempt to reach a primary that has been unavailable `since` then.
pub(super) fn retry_delay(since: Instant) -> Duration {
    (since.elapsed() / 2).clamp(Duration::from_millis(50), Duration::from_millis(500))
}

impl Connection {
    /// Starts or drops the login in advance, as the plan asks.
    pub(super) fn prepare_standby(&mut self) {
        let plan = self.plan.borrow();
        let is_target = |server: &Arc<Server>| [&plan.next, &plan.primary].into_iter().flatten().any(|it| it == server);
        self.standby.take_if(|standby| plan.primary.is_some() && !is_target(&standby.server));
        let (None, Some(server), Some(access)) = (&self.standby, plan.next.clone(), plan.access.clone()) else {
            return;
        };
        drop(plan);
        let is_wanted = self.upstream.is_some()
            && self.idle_since.elapsed() < ACTIVE
            && self.link().never_movable.or(self.session.unmovable_state()).is_none();
        let Some(password) = self.password.clone().filter(|_| is_wanted) else { return };
        self.slot.lock().is_preparing = true;
        let (preparing, login, target) =
            (Preparing(Arc::clone(&self.slot)), self.login_for_move(), Arc::clone(&server));
        let proxy = Arc::clone(&self.proxy);
        let login = AbortOnDropHandle::new(tokio::spawn(async move {
            let (_preparing, _turn) = (preparing, proxy.pace.advance_login().await);
            timeout(OWN_TIMEOUT, Upstream::open(&target, &access, (&login, &password))).await.ok()?.ok()
        }));
        self.standby = Some(Standby { server, login });
        self.slot.lock().is_releasable = false;
    }

    /// Runs commands of the proxy on the current server. If that fails, the server connection is dropped.
    pub(super) async fn ask(&mut self, requests: &[Request]) -> Option<Vec<Answer>> {
        let mut upstream = self.upstream.take()?;
        let server = Arc::clone(&upstream.server);
        let answers = tokio::select! {
            biased;
            answers = timeout(OWN_TIMEOUT, upstream.ask(requests)) => answers.ok().and_then(Result::ok),
            () = replaced(&mut self.plan, self.generation, &server) => None,
        };
        match answers {
            Some(_) => self.upstream = Some(upstream),
            None => self.lost = Some(Instant::now()),
        }
        answers
    }

    /// Reads the state that MySQL does not report. See [`crate::session::Session::read_requests`].
    pub(super) async fn read_state(&mut self, with_locks: bool) -> Result<(), End> {
        if with_locks && self.session.has_called_procedures() {
            let Some(answers) = self.ask(&self.session.procedure_requests()).await else { return Ok(()) };
            self.session.take_procedures(&answers);
            if self.session.unmovable_state().is_some() {
                return Ok(());
            }
        }
        match self.ask(&self.session.read_requests(with_locks)).await {
            Some(answers) if !self.session.take_read(&answers, with_locks) => {
                Err(self.session.unmovable_state().unwrap_or(Reason::UserLock).into())
            }
            _ => Ok(()),
        }
    }

    /// Leaves the server before a switchover, so that it does not have to end the session while writes are blocked. A
    /// reader leaves a replica before that stops.
    pub(super) async fn release(&mut self) -> Result<(), End> {
        if self.session.should_be_read() {
            self.read_state(true).await?;
        }
        if self.is_reader() && self.session.obstacle().is_none() {
            match self.read_seen().await {
                None => self.session.pin(Reason::UnknownState),
                seen => self.seen = seen,
            }
        }
        if let Some(upstream) = self.upstream.take_if(|_| self.session.obstacle().is_none()) {
            drop(timeout(QUIT_TIMEOUT, upstream.quit_and_wait()).await);
        }
        Ok(())
    }

    /// Returns the transactions that a reader may have seen on its server. One that is visible counts as executed a moment
    /// later, so one that is still in progress after a second is not visible.
    async fn read_seen(&mut self) -> Option<String> {
        let first = position::of(&self.ask(&[position::request()]).await?)?;
        if first.owned.is_empty() {
            return Some(first.executed);
        }
        let answers = self.ask(&[position::wait_for(&first.owned), position::request()]).await?;
        position::of(&answers).filter(|_| !answers.iter().any(Answer::failed)).map(|later| later.executed)
    }

    /// Tries once to continue the session on `server`, or else on the plan's. Returns false if it is not available yet. A
    /// read-only primary counts as available if the connection has been waiting for too long `since` then.
    pub(super) async fn move_to(&mut self, server: Option<Arc<Server>>, since: Instant) -> Result<bool, End> {
        let plan = self.plan.borrow().clone();
        let (Some(server), Some(access)) = (&server.or_else(|| plan.target()), &plan.access) else { return Ok(false) };
        let (mut changes, proxy, deadline) = (self.plan.clone(), Arc::clone(&self.proxy), since + plan.hold_timeout());
        let restore = async {
            let _turn = if self.standby.is_none() { proxy.pace.login().await } else { None };
            timeout(OWN_TIMEOUT, self.restore_on(server, access)).await
        };
        let restored = tokio::select! {
            restored = restore => restored,
            () = replaced(&mut changes, plan.generation, server) => return Ok(self.seen.is_none()),
            () = sleep_until(deadline.max(Instant::now() + OWN_TIMEOUT * 2)) => return Ok(false),
        };
        let restored = restored.unwrap_or_else(|late| Err(io::Error::from(late).into()));
        self.is_crowded_out = matches!(&restored, Err(Failure::Refused(error)) if error.is_full());
        let (upstream, is_ready) = match restored {
            Ok(upstream) => upstream?,
            Err(failure) => return self.note_failed_move(&failure).map(|()| false),
        };
        // A server that has been available all the time has closed the connection on purpose.
        if plan.generation == self.generation && self.lost.is_some_and(|lost| !proxy.pace.had_outage_since(lost)) {
            upstream.quit().await;
            return Err(Reason::ClosedByServer.into());
        }
        // A primary that has restarted is read-only until the operator has checked it.
        if !is_ready && (self.is_reader() || Instant::now() < deadline) {
            upstream.quit().await;
            proxy.pace.note_outage();
            return Ok(false);
        }
        if let Some(old) = self.upstream.replace(upstream) {
            old.quit().await;
        }
        // A connection that returns after a switchover was abandoned has not moved.
        if plan.generation != self.generation || self.lost.is_some() || self.is_reader() {
            self.count(None, self.generation);
        }
        (self.generation, self.lost) = (plan.generation, None);
        self.session.note_moved();
        Ok(true)
    }

    /// Takes a reader to the replica at `address` for one command, if it can move there.
    pub(super) async fn visit(&mut self, address: &ServerAddr) -> Result<(), End> {
        let server = self.plan.borrow().visitable(address);
        if server.is_none() || !self.link().is_releasable(&self.session) {
            return Ok(());
        }
        self.release().await?;
        self.is_visiting = self.upstream.is_none();
        if self.is_visiting && (self.lost.is_some() || !self.move_to(server, Instant::now()).await?) {
            return Err(Reason::NoReplica.into());
        }
        Ok(())
    }

    fn note_failed_move(&mut self, failure: &Failure) -> Result<(), End> {
        match failure {
            Failure::Unreachable(_) => self.proxy.registry().problem = Some(failure.to_string()),
            // The limit may be that of one account, while the server is available to the others.
            Failure::Refused(error) if error.is_full() => return Ok(()),
            Failure::Refused(error) if error.is_temporary() => {}
            Failure::Refused(_) | Failure::CannotAuthenticate => {
                let user = String::from_utf8_lossy(&self.login.user);
                tracing::warn!(client = %self.address, %user, error = %failure, "failed to log in to the primary for a client");
                return Err(Reason::LoginFailed.into());
            }
        }
        self.proxy.pace.note_outage();
        Ok(())
    }

    /// Returns a connection to `server` that has the session's state, and whether the server is ready for it. Otherwise
    /// returns the reason why it cannot have that state.
    async fn restore_on(
        &mut self,
        server: &Arc<Server>,
        access: &Access,
    ) -> Result<Result<(Upstream, bool), Reason>, Failure> {
        let Some(password) = &self.password else { return Ok(Err(Reason::PasswordUnknown)) };
        let standby = match self.standby.take().filter(|standby| standby.server == *server) {
            Some(standby) => standby.login.await.ok().flatten(),
            None => None,
        };
        let mut upstream = match standby {
            Some(upstream) => upstream,
            None => Upstream::open(server, access, (&self.login_for_move(), password)).await?,
        };
        if !upstream.greeting.tracks_sessions() || !self.login.fits(&upstream.greeting) {
            return Ok(Err(Reason::ServerNotSupported));
        }
        if let Some(seen) = self.seen.as_ref().filter(|_| !self.is_visiting)
            && !position::is_reached(&upstream.ask(&[position::wait_for(seen)]).await?)
        {
            return Ok(Ok((upstream, false)));
        }
        let answers = upstream.ask(&self.session.restore_requests()).await?;
        Ok(match (answers.first(), answers.iter().find_map(|answer| answer.error.as_ref())) {
            (Some(account), _) if account.value(0) != self.session.account => Err(Reason::LoginFailed),
            (_, Some(error)) => {
                let user = String::from_utf8_lossy(&self.login.user);
                // The message of a syntax error quotes the statement, which can contain a secret.
                let error = if error.code == SYNTAX_ERROR { "a syntax error".to_owned() } else { error.to_string() };
                tracing::warn!(client = %self.address, %user, %error, "failed to restore the state of a client on the primary");
                Err(Reason::RestoreFailed)
            }
            (account, None) => {
                Ok((upstream, self.is_reader() || account.is_none_or(|account| account.value(1) != b"1")))
            }
        })
    }

    /// Returns the client's login without its first schema, which may no longer exist.
    fn login_for_move(&self) -> Login {
        let mut login = self.login.clone();
        login.database.clear();
        login
    }
}
