//! How a server is made to refuse writes: an old primary by force, a healthy one if nothing stands against it.

use std::time::Duration;

use mysql_async::Row;
use tokio::time::{Instant, timeout};

use super::super::{
    super::{
        dialect::{reign, semi_sync},
        error::SessionError,
        look::holder,
        rows::Named,
        session::Session,
    },
    left_ms,
    work::{Failed, Work, refused},
};
use baton_core::observation::FailureKind;

/// A server that hung refuses its clients when it wakes up so much later, whoever leads by then.
const LATE_FENCE: Duration = Duration::from_secs(60);
/// Longest wait for commits under way where offline mode is on already.
const READ_ONLY_WAIT: Duration = Duration::from_millis(400);
/// A server that has not refused writes by then waits for somebody.
const HELD_UP: Duration = Duration::from_millis(50);
/// What is kept of the time to switch semi-sync on again.
const UNDO: Duration = Duration::from_millis(100);

impl Work<'_> {
    /// `offline_mode` first, because it ends waiting commits without acknowledging them; then those that it spares; then
    /// semi-sync off, which now releases nobody; then read only; then whoever has come back.
    pub(in crate::execute) async fn fence(&mut self) -> Result<(), Failed> {
        match reign::offline(self.version(), true) {
            // One that hangs does it when it wakes up, before clients are served.
            Some(text) => {
                self.insist("offline mode", &text, LATE_FENCE).await?;
                match self.end_clients().await {
                    // While one that Baton may not end is there, the server must refuse writes all the same.
                    Ok(_) | Err(Failed::Refused(..)) => {}
                    Err(error) => return Err(error),
                }
            }
            None => Box::pin(self.shut_out()).await?,
        }
        self.switch_source(false).await?;
        self.refuse_writes().await?;
        self.end_clients().await.map(drop)
    }

    async fn switch_source(&mut self, on: bool) -> Result<(), Failed> {
        let texts = self.words().map(|words| semi_sync::source(words, on, None));
        for text in texts.unwrap_or_default() {
            self.say_if_known("switch semi-sync source", &text).await?;
        }
        Ok(())
    }

    /// Without `offline_mode` clients that are ended come back at once, so writes are refused first. While that waits
    /// for commits under way nobody can begin to write: who is not in a list made then has nothing to commit. Those in
    /// it are ended, and told nothing when semi-sync, for which their commits may wait, is switched off.
    async fn shut_out(&mut self) -> Result<(), Failed> {
        // A full server has room then.
        self.end_clients().await?;
        let waits = self.look().await?.semi_sync.source.is_some_and(|source| source.enabled);
        let budget_ms = left_ms(self.until).min(self.options.connect_ms);
        let second = Session::connect(self.addr, self.options, &self.slot.known, "baton/act", budget_ms);
        // Who lets nobody else in is fenced as far as one session can: clients may come back before it refuses writes.
        let Ok(mut second) = Box::pin(second).await else { return Ok(()) };
        let (id, text) = (second.id(), reign::read_only(self.version()));
        let until = self.until.checked_sub(UNDO).unwrap_or(self.until);
        let mut refuses = Box::pin(second.change("set read only", &text, until));
        loop {
            let done = timeout(HELD_UP, &mut refuses).await;
            let listed = self.end_clients().await?;
            match done {
                Ok(done) => return done.map_err(not_refused),
                Err(_) if listed.iter().any(|row| waits_for_lock(row, id)) => break,
                Err(_) => {}
            }
        }
        if waits {
            self.switch_source(false).await?;
        }
        let done = refuses.await;
        if waits && done.is_err() {
            // It still lets nobody write. When it gives that up, commits have to wait for replicas again.
            self.switch_source(true).await?;
        }
        done.map_err(not_refused)
    }

    /// Refuses writes. That waits for commits under way; when they hang, offline mode has to do: whose commit
    /// hangs is gone by now and is told nothing, and nobody gets in. The server stops waiting with the session.
    async fn refuse_writes(&mut self) -> Result<(), Failed> {
        let version = self.version();
        let patience = if version.has_offline_mode() { READ_ONLY_WAIT } else { Duration::MAX };
        let bound = Instant::now().checked_add(patience).map_or(self.until, |bound| bound.min(self.until));
        let text = reign::read_only(version);
        self.in_time("set read only")?;
        match self.ready.session.change("set read only", &text, bound).await {
            Ok(()) => Ok(()),
            Err(error) if error.kind == FailureKind::Silent && bound < self.until => {
                let budget_ms = left_ms(self.until).min(self.options.connect_ms);
                let session = Session::connect(self.addr, self.options, &self.slot.known, "baton/act", budget_ms);
                self.ready.session = Box::pin(session).await?;
                Ok(())
            }
            Err(error) => Err(refused("set read only", error)),
        }
    }

    /// Has a healthy primary refuse writes. While that waits for a statement everybody else waits too: one that has
    /// been at it for a while is not waited for, and the server itself gives up after a second.
    pub(in crate::execute) async fn block_writes(&mut self) -> Result<(), Failed> {
        // Complete, while clients still write: afterwards the shortest has to do.
        self.look().await?;
        let holders = reign::holders(self.version(), self.ready.session.performance_schema);
        let rows = self.ask("look for long statements", holders).await?;
        if let Some(holder) = rows.iter().find_map(holder) {
            return Err(Failed::Precondition(holder.to_string()));
        }
        self.demote_events().await;
        self.say("limit the wait", reign::LOCK_WAIT_SHORT).await?;
        let refuses = self.say("refuse writes", &reign::read_only(self.version())).await;
        // One that is closed has no use for it.
        drop(self.say("lift the limit", reign::LOCK_WAIT_USUAL).await);
        if let Err(Failed::Refused(_, error)) = &refuses
            && self.quick_look().await?.settings.closed()
        {
            // `read_only` and `super_read_only` take their locks one after the other: it is not as it was.
            return Err(Failed::Session(error.clone()));
        }
        refuses?;
        // The server is read-only by now, so a failure here must not look as if nothing had changed.
        self.stop_feeds().await.map_err(|failed| match failed {
            Failed::Refused(_, error) => Failed::Session(error),
            Failed::Precondition(reason) => Failed::Session(SessionError::new(FailureKind::Silent, &reason)),
            other => other,
        })
    }
}

/// The session that was to refuse writes is none that others need.
fn not_refused(error: SessionError) -> Failed {
    if error.code.is_some() { refused("set read only", error) } else { Failed::Writer(error) }
}

/// Whether a list of connections shows that one waits for a lock.
fn waits_for_lock(row: &Row, id: u64) -> bool {
    let row = Named(row);
    row.number(&["Id"]) == Some(id) && row.text(&["State"]).is_some_and(|state| state.starts_with("Waiting for"))
}
