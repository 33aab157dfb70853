//! Actions that promote a server: take the promotion lock, write the epoch row, and make the server writable. The
//! `fence` submodule fences the old primary.
//!
//! The order of statements within each action is required for safety (`docs/design.md`, "Failing over", 6 to 8; MySQL
//! behaviors M1 to M9).

mod fence;

use std::time::Duration;

use mysql_async::Row;
use tokio::time::{Instant, timeout};

use super::{
    PromotionLock, connect,
    context::{ActionContext, Failed, refused},
    remaining_ms,
};
use crate::{
    dialect::{
        change::{self, Threads},
        probe::PROCESSES,
        promotion, semi_sync,
    },
    error::SessionError,
    probe::processes::Process,
    rows::Named,
    session::Session,
};
use baton_core::model::{
    id::{Epoch, ServerAddr},
    observation::{Channel, FailureKind, Lock, Observation, Receiver},
    version::Flavor,
};

/// Maximum number of client connections that are killed from one process list.
const KILLS_MAX: usize = 10_000;
/// Maximum time for `RESET REPLICA ALL` on the new primary before it is made writable.
const RESET_WAIT: Duration = Duration::from_millis(200);
/// Maximum wait for `STOP REPLICA` on the new primary. It is short because the appliers have nothing left to apply.
const STOP_WAIT: Duration = Duration::from_millis(300);
/// Interval at which a pending commit of the epoch row is checked for a lock wait.
const LOCK_CHECK: Duration = Duration::from_millis(150);
/// Number of `KILL` statements per batch.
const KILLS_AT_ONCE: usize = 100;

impl ActionContext<'_> {
    /// Kills all ordinary client connections, and returns the process list that it used.
    ///
    /// On MariaDB one session waits for the ACK of its whole commit group, and killing it confirms the others' commits
    /// (M17). It is spared until [`Self::kill_waiting_clients`].
    async fn kill_clients(&mut self) -> Result<Vec<Row>, Failed> {
        let mysql = self.version().flavor == Flavor::MySql;
        self.kill_clients_if(|process| mysql || !process.waits_for_ack()).await
    }

    /// Kills the sessions that [`Self::kill_clients`] has spared. No new write may be able to begin.
    async fn kill_waiting_clients(&mut self) -> Result<(), Failed> {
        if self.version().flavor == Flavor::MariaDb {
            self.kill_clients_if(Process::waits_for_ack).await?;
        }
        Ok(())
    }

    async fn kill_clients_if(&mut self, is_due: impl Fn(&Process) -> bool) -> Result<Vec<Row>, Failed> {
        let rows = self.query("SHOW PROCESSLIST", PROCESSES).await?;
        let processes: Vec<_> = rows.iter().filter_map(Process::read).collect();
        let me = self.main.session.id();
        let own = processes.iter().find(|process| process.id == me).map(|process| process.user.clone());
        let own = own.unwrap_or_else(|| self.options.operator.user.clone());
        // On MySQL, a connection shown as `Killed` is already closing. MariaDB also shows `Killed` after `KILL QUERY`,
        // so there the connection must still be killed.
        let mysql = self.version().flavor == Flavor::MySql;
        let is_live_client = |process: &&Process| process.is_client(&own) && !(mysql && process.command == "Killed");
        let clients: Vec<_> = processes
            .iter()
            .filter(is_live_client)
            .filter(|process| is_due(process))
            .map(|process| process.id)
            .collect();
        for some in clients.chunks(KILLS_AT_ONCE).take(KILLS_MAX / KILLS_AT_ONCE) {
            self.kill(some).await?;
        }
        Ok(rows)
    }

    /// Kills the given connections. A connection that no longer exists (error 1094) counts as killed. If Baton's
    /// account may not kill one of them (error 1095), the others are still killed, and the error is returned at the
    /// end.
    pub(super) async fn kill(&mut self, ids: &[u64]) -> Result<(), Failed> {
        let (mut remaining, mut denied) = (ids, None);
        while !remaining.is_empty() {
            let text: Vec<_> = remaining.iter().map(|id| promotion::kill(*id)).collect();
            self.check_deadline("KILL")?;
            let budget_ms = remaining_ms(self.until);
            let ended = self.main.session.query("KILL", &text.join("; "), remaining.len(), budget_ms).await;
            match ended {
                Err(error) if matches!(error.code, Some(1094 | 1095)) => {
                    remaining = remaining.get(error.answered + 1..).unwrap_or_default();
                    denied = denied.or((error.code == Some(1095)).then_some(error));
                }
                Err(error) => return Err(refused("KILL", error)),
                Ok(_) => break,
            }
        }
        denied.map_or(Ok(()), |error| Err(refused("KILL", error)))
    }

    /// Takes the promotion lock. This session is then the only one that may make the server writable, until a deadline
    /// on the server's clock. Fails if the server has a higher epoch, either stored or in another session.
    pub(super) async fn take_promotion_lock(&mut self, epoch: Epoch, valid_ms: u64) -> Result<(), Failed> {
        if let Some(newest) = self.newest_epoch().await?.filter(|newest| *newest > epoch.0) {
            return Err(Failed::Precondition(format!(
                "promotion for epoch {epoch} refused: table baton.epoch shows a later promotion (epoch {newest})"
            )));
        }
        self.kill_older_sessions(epoch).await?;
        let holder = self.query("the promotion lock check", promotion::LOCK_HOLDER).await?;
        let holder = holder.first().map(Named);
        let id: Option<u64> = holder.as_ref().and_then(|row| row.number(&["id"]));
        let me: Option<u64> = holder.as_ref().and_then(|row| row.number(&["me"]));
        match id {
            // A lock that is taken twice would have to be released twice.
            Some(holder) if Some(holder) == me => return self.store_deadline(valid_ms).await,
            Some(id) => self.kill(&[id]).await?,
            None => {}
        }
        let locked = self.query("GET_LOCK('baton.claim')", promotion::LOCK).await?;
        if locked.first().and_then(|row| Named(row).number::<u8>(&["locked"])) != Some(1) {
            return Err(Failed::Precondition("another session holds the promotion lock 'baton.claim'".to_owned()));
        }
        self.store_deadline(valid_ms).await
    }

    /// Stores the promotion deadline in the session. `valid_ms` counts from the start of the action.
    ///
    /// The server's clock is read first. The time that has elapsed when its response arrives is then subtracted. A
    /// server that hangs in between therefore cannot extend the deadline beyond the operator's own lease.
    async fn store_deadline(&mut self, valid_ms: u64) -> Result<(), Failed> {
        self.execute("the server clock query", promotion::MARK_NOW).await?;
        let valid = Duration::from_millis(valid_ms);
        let rest = valid.saturating_sub(self.started.elapsed());
        let rest_ms = u64::try_from(rest.as_millis()).unwrap_or(u64::MAX);
        if rest_ms == 0 {
            return Err(Failed::Precondition(
                "the promotion deadline passed while Baton was taking the promotion lock".to_owned(),
            ));
        }
        self.execute("SET @baton_deadline", &promotion::set_deadline(rest_ms)).await?;
        self.main.lock = Some(PromotionLock { until: self.started + valid });
        Ok(())
    }

    /// Tags this session with `epoch`, and kills the other sessions with the same or a lower epoch, except this
    /// executor's writer session. Fails if a session has a higher epoch.
    async fn kill_older_sessions(&mut self, epoch: Epoch) -> Result<(), Failed> {
        self.execute("SET @baton_epoch", &promotion::mark(epoch)).await?;
        let rows = match self
            .query("the query for competing promotion sessions", promotion::epoch_sessions(self.version()))
            .await
        {
            // Without access to `performance_schema`, rely on the promotion lock alone.
            Err(Failed::Refused(_, error)) if error.lacks_privilege() => return Ok(()),
            other => other?,
        };
        let tagged = |row: &Row| {
            let row = Named(row);
            Some((row.number::<u64>(&["id"])?, row.number::<u64>(&["epoch"])?))
        };
        let sessions: Vec<_> = rows.iter().filter_map(tagged).collect();
        if let Some((_, higher)) = sessions.iter().find(|(_, tag)| *tag > epoch.0) {
            return Err(Failed::Precondition(format!(
                "promotion for epoch {epoch} refused: another session is promoting this server for the \
                 later epoch {higher}"
            )));
        }
        let writer = self.slot.writer.as_ref().map(Session::id);
        let ids: Vec<_> = sessions.into_iter().map(|(id, _)| id).filter(|id| Some(*id) != writer).collect();
        self.kill(&ids).await
    }

    /// Returns the highest epoch stored on the server: 0 if the table is empty, `None` if it does not exist.
    ///
    /// The table's existence is checked first. A direct `SELECT` would block behind a `CREATE TABLE` whose commit is
    /// waiting for a semi-sync ACK.
    async fn newest_epoch(&mut self) -> Result<Option<u64>, Failed> {
        if !self.main.has_epoch_table {
            let tables = self.query("the check for table baton.epoch", promotion::EPOCH_TABLE).await?;
            self.main.has_epoch_table = tables.first().and_then(|row| Named(row).number::<u64>(&["answer"])) == Some(1);
        }
        if !self.main.has_epoch_table {
            return Ok(None);
        }
        let newest = self.query("SELECT FROM baton.epoch", promotion::EPOCH_NEWEST).await?;
        Ok(newest.first().and_then(|row| Named(row).number(&["answer"])).or(Some(0)))
    }

    /// Stops replication, turns `super_read_only` off, inserts the epoch row, and removes the replication source.
    /// `read_only` stays on, so clients still cannot write.
    ///
    /// With semi-sync the commit waits for an ACK, so its success proves that a semi-sync replica is connected. If an
    /// earlier attempt has written the row, another commit gives that proof.
    pub(super) async fn write_epoch(
        &mut self,
        epoch: Epoch,
        old_primary: Option<&ServerAddr>,
        wait_ms: u64,
    ) -> Result<(), Failed> {
        let version = self.version();
        let observed = self.quick_probe().await?;
        self.roll_back_partial_transactions(&observed).await?;
        self.stop_for_promotion(epoch).await?;
        self.check_promotion_lock().await?;
        self.execute("SET GLOBAL super_read_only = OFF", promotion::administrators_only(version)).await?;
        let newest = self.newest_epoch().await?;
        if newest.is_some_and(|newest| newest > epoch.0) {
            return Err(Failed::Precondition(format!(
                "epoch {epoch} was not recorded: table baton.epoch shows a later promotion"
            )));
        }
        // A primary that is only being made writable again keeps any channels that a user configured on it.
        let resets = old_primary != Some(self.addr);
        let until = self.until.min(Instant::now() + Duration::from_millis(wait_ms));
        let source = observed.semi_sync.source.as_ref().filter(|source| source.enabled);
        let written = newest == Some(epoch.0) && epoch.0 > 0;
        // A row that still waits gets no ACK from a replica that has reconnected since. The next commit's ACK covers it.
        if source.is_some_and(|source| written || source.waiting > 0) {
            self.request_ack(epoch, written, until).await?;
        }
        if written {
            return if resets { self.try_reset_replica(epoch).await } else { Ok(()) };
        }
        if let Some(reason) = self.epoch_would_not_replicate() {
            if resets {
                self.try_reset_replica(epoch).await?;
            }
            // The recovery goes on without the epoch row, as it does when the privilege is missing.
            return Err(Failed::Refused("INSERT INTO baton.epoch", SessionError::new(FailureKind::Statement, &reason)));
        }
        let mut texts = vec![promotion::epoch_write(epoch, &observed.identity.uuid, old_primary)];
        if newest.is_none() {
            texts.splice(0..0, promotion::create_epoch_table().map(str::to_owned));
        }
        self.commit_as_writer(epoch, texts, until).await?;
        if resets { self.try_reset_replica(epoch).await } else { Ok(()) }
    }

    /// Commits a statement that changes no data, and so waits for a semi-sync ACK. `written` is whether the epoch row has
    /// been committed.
    async fn request_ack(&mut self, epoch: Epoch, written: bool, until: Instant) -> Result<(), Failed> {
        // The statement for MariaDB would block behind an epoch write that still waits.
        let text = semi_sync::empty_commit(self.version()).or(written.then_some(promotion::CREATE_SCHEMA));
        let Some(text) = text.filter(|_| self.inventory().restricted_applier().is_none()) else { return Ok(()) };
        if self.empty_commit_is_pending(text).await? {
            return Err(Failed::Precondition("an earlier commit still waits for a semi-sync ACK".to_owned()));
        }
        self.commit_as_writer(epoch, vec![text.to_owned()], until).await
    }

    /// Executes statements that commit in the writer session, as long as the promotion lock is held.
    async fn commit_as_writer(&mut self, epoch: Epoch, mut texts: Vec<String>, until: Instant) -> Result<(), Failed> {
        self.check_promotion_lock().await?;
        if let Some(first) = texts.first_mut() {
            *first = format!("{}; {first}", promotion::mark(epoch));
        }
        let mut writer = match self.slot.writer.take() {
            Some(writer) => writer,
            None => self.connect_writer(epoch).await.map_err(Failed::Writer)?,
        };
        // The idle writer session may have been closed. Retry on a new one, which fails if the server is down.
        match self.write_unless_locked(&mut writer, &texts, until).await {
            Err(Failed::Writer(error)) if error.kind == FailureKind::Refused => {
                writer = self.connect_writer(epoch).await.map_err(Failed::Writer)?;
                self.write_unless_locked(&mut writer, &texts, until).await?;
            }
            written => written?,
        }
        self.slot.writer = Some(writer);
        Ok(())
    }

    /// Returns the reason why the epoch row could break replication on a replica, if there is one.
    fn epoch_would_not_replicate(&self) -> Option<String> {
        let inventory = self.inventory();
        let restricted = inventory.restricted_applier().map(|server| {
            format!("skipped: the row could break replication on {server}, whose channel has a PRIVILEGE_CHECKS_USER")
        });
        restricted.or_else(|| {
            inventory.without_epoch_table(self.addr).map(|server| {
                format!("skipped: the row would break replication on {server}, which lacks the table baton.epoch")
            })
        })
    }

    /// Executes the statements that write the epoch row, and kills them if they wait for a lock that Baton cannot end,
    /// such as a backup holds. Before MySQL 8.0 and on MariaDB, such a lock cannot be detected in any other way.
    async fn write_unless_locked(
        &mut self,
        writer: &mut Session,
        texts: &[String],
        until: Instant,
    ) -> Result<(), Failed> {
        let id = writer.id();
        let mut writing = Box::pin(write(writer, texts, until));
        loop {
            if let Ok(written) = timeout(LOCK_CHECK, &mut writing).await {
                return written.map_err(classify_epoch_error);
            }
            let rows = self.query("SHOW PROCESSLIST", PROCESSES).await?;
            let Some(process) = rows.iter().filter_map(Process::read).find(|process| process.id == id) else {
                continue;
            };
            let lock = match process.waits_for() {
                Some(Lock::Table) if self.version().shows_locks() => {
                    self.kill_epoch_lock_holders().await?;
                    continue;
                }
                // An earlier attempt that waits for a semi-sync ACK can block CREATE TABLE, but not INSERT.
                Some(Lock::Table) if process.inserts() => Lock::Table,
                Some(lock @ Lock::GlobalRead(_)) => self.main.cache.lock().unwrap_or(lock),
                _ => continue,
            };
            self.kill(&[id]).await?;
            return Err(Failed::Locked(lock));
        }
    }

    /// Disconnects the clients that have locked Baton's own table. Other holders of a table lock are left alone, because
    /// one may be an earlier attempt that is waiting for a semi-sync ACK.
    async fn kill_epoch_lock_holders(&mut self) -> Result<(), Failed> {
        let rows = match self.query("the query for locks on baton.epoch", promotion::EPOCH_LOCK_HOLDERS).await {
            Err(Failed::Refused(_, error)) if error.lacks_privilege() => return Ok(()),
            other => other?,
        };
        let ids: Vec<u64> = rows.iter().filter_map(|row| Named(row).number(&["id"])).collect();
        for id in &ids {
            tracing::warn!(server = %self.addr, connection = id, "killing a session that has locked table baton.epoch");
        }
        // A refused KILL must not pass for a refused epoch row, without which the promotion would go on.
        self.kill(&ids).await.map_err(|_| Failed::Locked(Lock::Table))
    }

    /// Runs `STOP REPLICA` on the new primary without letting it delay the promotion.
    ///
    /// MySQL 9.7.4 waits a minute for the rest of a partially received transaction, sometimes even after the worker
    /// that was applying it has been killed. The rest cannot arrive, because the receivers are stopped.
    ///
    /// The statement therefore runs in the writer session with a short timeout. If it times out and all complete
    /// transactions are applied, the applier coordinator is killed, which usually completes the stop at once. If it
    /// does not, the statement finishes later in the abandoned session.
    async fn stop_for_promotion(&mut self, epoch: Epoch) -> Result<(), Failed> {
        let (label, text) = ("STOP REPLICA", self.stop_statement(Threads::Both));
        if !self.version().shows_applying_transaction() {
            return self.execute_thread_statement(label, &text).await;
        }
        let mut writer = match self.slot.writer.take() {
            Some(writer) => writer,
            None => self.connect_writer(epoch).await.map_err(Failed::Writer)?,
        };
        match writer.change(label, &text, self.until.min(Instant::now() + STOP_WAIT)).await {
            Ok(()) => {
                self.slot.writer = Some(writer);
                Ok(())
            }
            Err(error) if error.kind == FailureKind::Silent => {
                let observed = self.quick_probe().await?;
                let settled =
                    |channel: &Channel| channel.receiver == Receiver::Stopped && channel.drained(&observed.executed);
                if !observed.channels.iter().all(settled) {
                    return Err(Failed::Writer(error));
                }
                tracing::info!(
                    server = %self.addr,
                    "STOP REPLICA is blocked by an incomplete transaction in the relay log; killing the applier thread"
                );
                let waiting = self
                    .query_ids("the query for applier threads", &change::coordinators(self.own_channels.as_deref()))
                    .await?;
                self.kill(&waiting).await
            }
            // The writer session was closed, or there is nothing to stop. Retry in the main session, which tolerates
            // the latter.
            Err(_) => self.execute_thread_statement(label, &text).await,
        }
    }

    /// Runs `RESET REPLICA ALL` on the new primary, after its replication has been stopped. If the server kept its
    /// source and restarted, it would fetch the old primary's errant transactions and send semi-sync ACKs to it.
    ///
    /// This is best effort. It is skipped unless all fully received transactions are applied, and it has a short
    /// timeout because clients are waiting. [`Action::ForgetSource`] removes any remaining channel later. The statement
    /// runs in the writer session, so that a timeout does not lose the promotion lock.
    ///
    /// [`Action::ForgetSource`]: baton_core::model::action::Action::ForgetSource
    async fn try_reset_replica(&mut self, epoch: Epoch) -> Result<(), Failed> {
        let until = self.until.min(Instant::now() + RESET_WAIT);
        let Ok(observed) = self.quick_probe().await else { return Ok(()) };
        // Skip the reset while a thread is still stopping: the reset would block, and probes would block behind it.
        let stopped = |channel: &Channel| {
            channel.receiver == Receiver::Stopped && !channel.applier_running && channel.drained(&observed.executed)
        };
        if observed.channels.is_empty() || !observed.channels.iter().all(stopped) {
            return Ok(());
        }
        let writer = match self.slot.writer.take() {
            Some(writer) => Ok(writer),
            None => self.connect_writer(epoch).await,
        };
        let Ok(mut writer) = writer else { return Ok(()) };
        for channel in &observed.channels {
            let text = format!("{}; {}", promotion::mark(epoch), change::reset_replica(self.version(), &channel.name));
            let late = Instant::now() >= until || self.check_promotion_lock().await.is_err();
            let reset = if late { break } else { writer.change("RESET REPLICA ALL", &text, until).await };
            if let Err(error) = reset {
                tracing::info!(
                    server = %self.addr, %error,
                    "RESET REPLICA ALL failed on the new primary; it is retried after the promotion"
                );
                return Ok(());
            }
        }
        self.slot.writer = Some(writer);
        Ok(())
    }

    async fn connect_writer(&self, epoch: Epoch) -> Result<Session, SessionError> {
        connect(self.addr, self.options, &self.slot.known, &format!("baton/epoch={epoch}"), self.until).await
    }

    /// Fails unless this session still holds the promotion lock and its deadline has not passed. A later promotion
    /// attempt would have killed the session.
    async fn check_promotion_lock(&mut self) -> Result<(), Failed> {
        let holder = self.query("the promotion lock check", promotion::LOCK_HOLDER).await?;
        let holder = holder.first().map(Named);
        let id: Option<u64> = holder.as_ref().and_then(|row| row.number(&["id"]));
        let mine = id.is_some() && id == holder.as_ref().and_then(|row| row.number(&["me"]));
        let in_time = self.main.lock.is_some_and(|lock| lock.until > Instant::now());
        if mine && in_time {
            Ok(())
        } else {
            Err(Failed::Precondition("the promotion lock has expired or was lost".to_owned()))
        }
    }

    /// Makes the server writable, and then releases the promotion lock. The server stays read-only if the promotion
    /// deadline has passed on its clock.
    pub(super) async fn unfence(&mut self) -> Result<Box<Observation>, Failed> {
        self.check_promotion_lock().await?;
        self.execute("SET GLOBAL read_only = OFF", &promotion::unfence(self.version())).await?;
        let observed = self.quick_probe().await?;
        if !observed.settings.writable() {
            return Err(Failed::Precondition(
                "the promotion lock has expired on the server's clock, so the server stays read-only".to_owned(),
            ));
        }
        self.main.lock = None;
        self.slot.writer = None;
        // Ignore errors: the server is already writable, and the lock is also released when the session ends.
        drop(self.execute("RELEASE_LOCK('baton.claim')", promotion::UNLOCK).await);
        Ok(observed)
    }
}

async fn write(writer: &mut Session, texts: &[String], until: Instant) -> Result<(), SessionError> {
    for text in texts {
        match writer.change("INSERT INTO baton.epoch", text, until).await {
            // Duplicate key: an earlier attempt wrote the row, but timed out before the response arrived.
            Err(error) if error.code == Some(1062) => {}
            other => other?,
        }
    }
    Ok(())
}

/// Classifies an error from writing the epoch row. Only a missing privilege is permanent. Any other error may be
/// temporary.
fn classify_epoch_error(error: SessionError) -> Failed {
    if error.lacks_privilege() { Failed::Refused("INSERT INTO baton.epoch", error) } else { Failed::Writer(error) }
}
