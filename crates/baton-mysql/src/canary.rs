//! The write canary: Baton periodically commits a row on the primary, so that probes detect stalled commits even when
//! no client is writing.
//!
//! At most one canary commit is in flight, even across operator processes. The writing session holds a named lock on
//! the server, and a stalled session keeps that lock until it ends.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};

use super::{
    dialect::canary as sql,
    error::SessionError,
    options::Options,
    rows::Named,
    session::{ConnectionHints, Session},
};
use baton_core::model::{id::ServerAddr, observation::FailureKind};

/// Pause between two commits of the write canary.
const PAUSE: Duration = Duration::from_secs(1);
/// Timeout of a canary commit, in milliseconds. The session is abandoned after that.
const COMMIT_MS: u64 = 600_000;
/// Timeout of the write canary's statements other than its commits, in milliseconds.
const QUERY_MS: u64 = 2000;

/// The write canary of one server. It runs until it is dropped.
#[derive(Debug)]
pub struct Canary {
    /// Server address.
    pub addr: ServerAddr,
    /// Connection options.
    pub options: watch::Receiver<Arc<Options>>,
}

impl Canary {
    /// Commits the canary row once a second, and reconnects after an error.
    pub async fn run(self) {
        let known = ConnectionHints::default();
        loop {
            if let Err(error) = self.commit_repeatedly(&known).await {
                tracing::debug!(server = %self.addr, %error, "failed to commit the test write to baton.canary");
            }
            sleep(PAUSE).await;
        }
    }

    /// Commits repeatedly on one connection, until a statement fails or the server becomes read-only.
    async fn commit_repeatedly(&self, known: &ConnectionHints) -> Result<(), SessionError> {
        let options = self.options.borrow().clone();
        let connected = Session::connect(&self.addr, &options, known, "baton/canary", options.connect_ms);
        let mut session = Box::pin(connected).await?;
        if query_number(&mut session, sql::LOCK).await? == Some(1) {
            if query_number(&mut session, sql::TABLE).await? == Some(0) {
                for text in sql::MAKE {
                    if !writable(&mut session).await? {
                        return Ok(());
                    }
                    session.query("the creation of table baton.canary", text, 1, COMMIT_MS).await?;
                }
            }
            while writable(&mut session).await? {
                session.query("the test write to baton.canary", sql::WRITE, 1, COMMIT_MS).await?;
                sleep(PAUSE).await;
            }
        }
        session.close().await;
        Ok(())
    }
}

/// Returns whether `read_only` is off. Check this before a write, because `read_only` without `super_read_only` does
/// not stop Baton's privileged account.
pub(super) async fn writable(session: &mut Session) -> Result<bool, SessionError> {
    Ok(query_number(session, sql::WRITABLE).await? == Some(1))
}

/// Runs a query and returns the number in the `answer` column of its first row.
pub(super) async fn query_number(session: &mut Session, text: &str) -> Result<Option<u64>, SessionError> {
    let rows = session.query("a state check query", text, 1, QUERY_MS).await?;
    let first = rows.first().and_then(|rows| rows.first()).map(Named);
    first
        .map(|row| row.number(&["answer"]))
        .ok_or_else(|| SessionError::new(FailureKind::Statement, "a state check query returned no rows"))
}
