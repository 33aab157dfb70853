//! Makes a primary stop accepting writes: by force in a failover (fencing), or gracefully in a switchover.

use std::time::Duration;

use baton_core::model::observation::FailureKind;
use mysql_async::Row;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::super::{
    context::{ActionContext, Failed, refused},
    remaining_ms,
};
use crate::{
    dialect::{
        change,
        probe::{PROCESSES, Part},
        promotion, semi_sync,
    },
    error::SessionError,
    last_commits::LastCommits,
    local::SqlError,
    probe::{holder, processes::Process},
    rows::{Named, texts},
    session::Session,
};

/// Time after the action's deadline during which `offline_mode = ON` still takes effect. A hung server that resumes
/// within this time rejects its clients, even if the operator's leader has changed.
const LATE_FENCE: Duration = Duration::from_secs(60);
/// Maximum time that setting `super_read_only` waits for in-flight commits when `offline_mode` is already on.
const READ_ONLY_WAIT: Duration = Duration::from_millis(400);
/// Time after which a pending `SET GLOBAL read_only` is checked for a lock wait.
const LOCK_CHECK: Duration = Duration::from_millis(50);
/// Number of connections that a full server allows in addition while the fence opens its second session.
const SPARE_CONNECTIONS: u32 = 100;
/// Timeout and polling interval of a switchover's wait for XA transactions.
const XA_WAIT: Duration = Duration::from_millis(400);
const XA_POLL: Duration = Duration::from_millis(10);
const XA_IS_OPEN: &str = "a transaction that may be an XA transaction is open or prepared, and could commit after the \
    switchover; commit it or roll it back (XA RECOVER lists the prepared ones)";
/// Part of the action's time budget that is reserved for enabling semi-sync again.
const UNDO_RESERVE: Duration = Duration::from_millis(100);

impl ActionContext<'_> {
    /// Fences the server. In any other order, a commit that no replica has could be confirmed to its client (M2, M3):
    ///
    /// 1. Turn `offline_mode` on. This disconnects clients whose commits wait for a semi-sync ACK, without confirming
    ///    the commits.
    /// 2. Start to make the server read-only, which blocks new writes, and kill the clients that `offline_mode` exempts.
    /// 3. Disable semi-sync. This releases the waiting commits, whose clients are now gone.
    /// 4. Wait until the server is read-only.
    /// 5. Kill the clients that have reconnected in the meantime.
    pub(crate) async fn fence(&mut self) -> Result<(), Failed> {
        let mut hangs = false;
        match promotion::offline(self.version(), true) {
            // A hung server executes this statement when it resumes, before it serves clients.
            Some(text) => {
                self.execute_with_grace("SET GLOBAL offline_mode = ON", &text, LATE_FENCE).await?;
                match Box::pin(self.block_administrators()).await {
                    // The server must become read-only even if Baton may not kill one of the clients.
                    Ok(()) | Err(Failed::Refused(..)) => {}
                    Err(Failed::Writer(error)) => hangs = error.kind == FailureKind::Silent,
                    Err(error) => return Err(error),
                }
            }
            None => Box::pin(self.block_clients_without_offline_mode()).await?,
        }
        // A commit or a rollback that hangs keeps the server from becoming read-only. Until the fence is repeated, only
        // semi-sync keeps an administrator's commits from being confirmed.
        // If a user has turned semi-sync off, setting it again would hide that from the decision about a rebuild.
        if hangs || !self.version().has_offline_mode() || !matches!(self.semi_sync_source_is_on().await, Ok(false)) {
            self.set_semi_sync_source(hangs).await?;
        }
        if !hangs {
            self.make_read_only().await?;
        }
        self.kill_clients().await.map(drop)
    }

    /// Disconnects all clients without releasing a commit (M3).
    pub(crate) async fn go_offline(&mut self) -> Result<(), Failed> {
        if let Some(text) = promotion::offline(self.version(), true) {
            self.execute_with_grace("SET GLOBAL offline_mode = ON", &text, LATE_FENCE).await?;
        }
        match self.kill_clients().await {
            Ok(_) | Err(Failed::Refused(..)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Makes the server read-only, and then lets clients in again.
    pub(crate) async fn set_read_only(&mut self) -> Result<(), Failed> {
        self.execute("making the server read-only", &promotion::read_only(self.version())).await?;
        if let Some(text) = promotion::offline(self.version(), false) {
            self.execute("SET GLOBAL offline_mode = OFF", &text).await?;
        }
        Ok(())
    }

    /// Blocks the clients that `offline_mode` exempts. They can reconnect, which matters only with semi-sync: disabling
    /// it would confirm their commits.
    async fn block_administrators(&mut self) -> Result<(), Failed> {
        self.kill_clients().await?;
        if !self.semi_sync_source_is_on().await? {
            return Ok(());
        }
        self.release_commits_behind_read_only(true, READ_ONLY_WAIT).await
    }

    async fn semi_sync_source_is_on(&mut self) -> Result<bool, Failed> {
        let Some(naming) = self.semi_sync_naming() else { return Ok(false) };
        Ok(self.query_ids("the query for semi-sync", &semi_sync::source_enabled(naming)).await?.contains(&1))
    }

    async fn set_semi_sync_source(&mut self, on: bool) -> Result<(), Failed> {
        if !on {
            self.kill_waiting_clients().await?;
        }
        let texts = self.semi_sync_naming().map(|naming| semi_sync::source(naming, on, None));
        for text in texts.unwrap_or_default() {
            self.execute_if_supported("SET GLOBAL rpl_semi_sync_source_enabled", &text).await?;
        }
        Ok(())
    }

    /// Blocks clients on a server without `offline_mode` (MySQL 5.6, MariaDB).
    async fn block_clients_without_offline_mode(&mut self) -> Result<(), Failed> {
        let semi_sync_on = self.probe().await?.semi_sync.source.is_some_and(|source| source.enabled);
        let blocked = self.release_commits_behind_read_only(semi_sync_on, Duration::MAX).await;
        if semi_sync_on && !matches!(blocked, Ok(()) | Err(Failed::Session(_))) {
            // The pending `read_only` statement still blocks new writes. Once the server abandons it, commits must wait
            // for semi-sync ACKs again.
            self.set_semi_sync_source(true).await?;
        }
        blocked
    }

    async fn second_session(&self, until: Instant) -> Result<Session, SessionError> {
        let budget_ms = remaining_ms(until).min(self.options.connect_ms);
        Session::connect(self.addr, self.options, &self.slot.known, "baton/act", budget_ms).await
    }

    /// Kills the clients, and returns the process list, while new writes may still begin.
    ///
    /// On MariaDB, a killed session that goes on to lead a commit group confirms the group without an ACK (M17). That
    /// cannot happen behind a session that already waits for an ACK, so without one, no client is killed.
    async fn kill_clients_unless_that_confirms(&mut self, semi_sync_on: bool) -> Result<Vec<Row>, Failed> {
        if semi_sync_on && self.is_mariadb() {
            let listed = self.query("SHOW PROCESSLIST", PROCESSES).await?;
            if !listed.iter().filter_map(Process::read).any(|process| process.waits_for_ack()) {
                return Ok(listed);
            }
        }
        self.kill_clients().await
    }

    /// Makes the server read-only although killed clients reconnect immediately. Connecting, the statement's start
    /// and its end each get at most `max_wait`.
    ///
    /// `read_only` is set first, in a second session. While that statement waits for in-flight commits, no new write can
    /// start. A process list taken during the wait therefore includes every client with a pending commit. Those clients
    /// are killed before semi-sync is disabled, so that their commits are not confirmed.
    async fn release_commits_behind_read_only(&mut self, semi_sync_on: bool, max_wait: Duration) -> Result<(), Failed> {
        let last = self.until.checked_sub(UNDO_RESERVE).unwrap_or(self.until);
        let bound = || Instant::now().checked_add(max_wait).map_or(last, |bound| bound.min(last));
        let bounded = max_wait < Duration::MAX;
        let mut second = Box::pin(self.second_session(bound())).await;
        if second.as_ref().is_err_and(|error| error.kind == FailureKind::Saturated)
            && !self.version().has_offline_mode()
        {
            // No client has been killed yet, and a kill frees no connection whose commit waits behind another.
            self.execute("SET GLOBAL max_connections", &change::connections(SPARE_CONNECTIONS)).await?;
            second = Box::pin(self.second_session(bound())).await;
            self.execute("SET GLOBAL max_connections", &change::fewer_connections(SPARE_CONNECTIONS)).await?;
        }
        // If the server refuses a second session, fence as far as one session can. Clients may then reconnect before the
        // server is read-only, so without `offline_mode`, semi-sync must stay on.
        let lets_clients_in = semi_sync_on && !self.version().has_offline_mode();
        let mut second = match second {
            Ok(second) => second,
            Err(error) if error.kind == FailureKind::Silent && bounded || lets_clients_in => {
                return Err(Failed::Writer(error));
            }
            Err(_) => return Ok(()),
        };
        let (id, text, until) = (second.id(), promotion::read_only_at_once(self.version()), bound());
        let late =
            || Failed::Writer(SessionError::new(FailureKind::Silent, "the server did not become read-only in time"));
        let mut set_read_only = Box::pin(second.change("making the server read-only", &text, last));
        loop {
            let done = timeout(LOCK_CHECK, &mut set_read_only).await;
            let listed = self.kill_clients_unless_that_confirms(semi_sync_on).await?;
            match done {
                Ok(done) => return done.map_err(classify_read_only_error),
                Err(_) if listed.iter().any(|row| waits_for_lock(row, id)) => break,
                Err(_) if Instant::now() >= until => return Err(late()),
                Err(_) => {}
            }
        }
        if !semi_sync_on {
            return set_read_only.await.map_err(classify_read_only_error);
        }
        // That list was not one snapshot, so it may lack a client that began to write just before the wait.
        self.kill_clients().await?;
        self.set_semi_sync_source(false).await?;
        if let Ok(done) = timeout_at(bound(), &mut set_read_only).await {
            return done.map_err(classify_read_only_error);
        }
        // Abandoning the statement lets clients write again.
        self.set_semi_sync_source(true).await?;
        Err(late())
    }

    /// Makes the server read-only. The statement waits for in-flight commits.
    ///
    /// If those commits hang and the server has `offline_mode`, that is a sufficient fence: their clients are already
    /// disconnected without a confirmation, and new clients are rejected. The session is then replaced, which cancels
    /// the pending statement.
    async fn make_read_only(&mut self) -> Result<(), Failed> {
        let version = self.version();
        let max_wait = if version.has_offline_mode() { READ_ONLY_WAIT } else { Duration::MAX };
        let bound = Instant::now().checked_add(max_wait).map_or(self.until, |bound| bound.min(self.until));
        let text = promotion::read_only(version);
        self.check_deadline("making the server read-only")?;
        match self.main.session.change("making the server read-only", &text, bound).await {
            Ok(()) => Ok(()),
            Err(error) if error.kind == FailureKind::Silent && bound < self.until => {
                let budget_ms = remaining_ms(self.until).min(self.options.connect_ms);
                let session = Session::connect(self.addr, self.options, &self.slot.known, "baton/act", budget_ms);
                self.main.session = Box::pin(session).await?;
                Ok(())
            }
            Err(error) => Err(refused("making the server read-only", error)),
        }
    }

    /// Makes a healthy primary read-only for a switchover.
    ///
    /// While `SET GLOBAL read_only` waits for a running statement, it blocks all other writes. The action therefore
    /// fails without changing anything if a long-running statement would block it, and it limits the lock wait to one
    /// second.
    pub(crate) async fn block_writes(&mut self) -> Result<(), Failed> {
        // Take the full probe while clients can still write. Once they are blocked, there is only time for quick
        // probes.
        self.probe().await?;
        let is_denied = self.main.cache.denied.iter().any(|part| matches!(part, Part::Locks | Part::Dumps));
        let holders = promotion::holders(self.version(), self.main.session.performance_schema && !is_denied);
        let rows = self.query("the query for long-running writes", holders).await?;
        if let Some(holder) = rows.iter().find_map(holder) {
            return Err(Failed::Precondition(holder.to_string()));
        }
        self.demote_events().await;
        self.execute("SET lock_wait_timeout = 1", promotion::LOCK_WAIT_SHORT).await?;
        let set_read_only = self.execute("making the server read-only", &promotion::read_only(self.version())).await;
        // Ignore errors: a closed session does not need its timeout restored.
        drop(self.execute("SET lock_wait_timeout = 3", promotion::LOCK_WAIT_USUAL).await);
        if let Err(Failed::Refused(_, error)) = &set_read_only
            && self.quick_probe().await?.settings.closed()
        {
            // `read_only` and `super_read_only` take their locks one after the other, so the failed statement may have
            // made the server partly read-only. Report an unknown outcome instead of a refusal.
            return Err(Failed::Session(error.clone()));
        }
        set_read_only?;
        // The server is already read-only, so a failure here must not be reported as if nothing had changed.
        let finished = match self.await_xa_transactions().await {
            Ok(()) => self.stop_feeds().await,
            failed => failed,
        };
        finished.map_err(|failed| match failed {
            Failed::Refused(_, error) => Failed::Session(error),
            Failed::Precondition(reason) => Failed::Session(SessionError::new(FailureKind::Silent, &reason)),
            other => other,
        })
    }

    /// Waits for the XA transactions that a server had when it became read-only, because they can still commit (M15).
    async fn await_xa_transactions(&mut self) -> Result<(), Failed> {
        let (deadline, until) = (self.until, self.until.min(Instant::now() + XA_WAIT));
        let session = Mutex::new(&mut self.main.session);
        // A rejected query lists nothing. `LastCommits` then waits for every uncommitted change.
        let query = async |text: &'static str| {
            let mut session = session.lock().await;
            let rows = session.optional_rows("the query for XA transactions", text, remaining_ms(deadline)).await;
            let rows = rows.map_err(|error| SqlError::other(error.to_string()))?;
            Ok::<_, SqlError>(rows.unwrap_or_default().iter().map(texts).collect::<Vec<_>>())
        };
        let wait = async {
            let is_unused = query(promotion::XA_STARTS).await?.concat().last().is_some_and(|count| count == "0");
            if is_unused && query(promotion::DETACHED_XA).await?.is_empty() {
                return Ok(());
            }
            let mut last = LastCommits::default();
            while last.are_pending(&query).await? {
                if Instant::now() >= until {
                    return Err(SqlError::other(XA_IS_OPEN));
                }
                sleep(XA_POLL).await;
            }
            Ok(())
        };
        Box::pin(wait).await.map_err(|error: SqlError| Failed::Precondition(error.to_string()))
    }
}

/// Classifies an error of the second session, which set `read_only`. Losing that session does not affect the main one.
fn classify_read_only_error(error: SessionError) -> Failed {
    if error.code.is_some() { refused("making the server read-only", error) } else { Failed::Writer(error) }
}

/// Returns whether a process list row shows connection `id` waiting for a lock.
fn waits_for_lock(row: &Row, id: u64) -> bool {
    let row = Named(row);
    row.number(&["Id"]) == Some(id) && row.text(&["State"]).is_some_and(|state| state.starts_with("Waiting for"))
}
