//! Waits for the transactions that can still commit on a server that has become read-only (M15).

use std::mem;

use crate::{
    dialect::instance::{
        offline::PREPARED,
        standby::{COMMITTING, INNODB_STATUS, OPEN_XA, RECORDED_SESSIONS, WRITABLE},
    },
    innodb_status,
    local::SqlError,
};

type Rows = Vec<Vec<String>>;

const INCOMPLETE: &str = "the list of transactions in SHOW ENGINE INNODB STATUS may be incomplete; turn \
    innodb_status_output_locks off, end idle transactions, and check the free space in tmpdir";

/// The transactions that the server had when it became read-only, and that have not ended.
///
/// Each list is taken once, after the earlier lists have become empty. Later XA transactions can change nothing, and a
/// busy server always has one.
#[derive(Debug, Default)]
pub struct LastCommits {
    open: Option<Rows>,
    unrecorded: OpenChanges,
    prepared: Option<Rows>,
}

impl LastCommits {
    /// Checks whether the server can still commit a transaction. Read its `gtid_executed` afterward.
    ///
    /// # Errors
    /// Fails if `query`, which runs a statement on the server, fails or gives an incomplete result.
    pub async fn are_pending<F>(&mut self, query: impl Fn(&'static str) -> F) -> Result<bool, SqlError>
    where
        F: Future<Output = Result<Rows, SqlError>>,
    {
        // An early return forgets the lists, because the server is writable or may have restarted.
        let mut lists = mem::take(self);
        if !query(WRITABLE).await?.is_empty() {
            return Ok(true);
        }
        let are_pending = any_remains(&mut lists.open, query(OPEN_XA)).await?
            || lists.any_unrecorded_remains(&query).await?
            || any_remains(&mut lists.prepared, query(PREPARED)).await?
            || !query(COMMITTING).await?.is_empty();
        *self = lists;
        Ok(are_pending)
    }

    /// Checks for changes that `performance_schema` has not recorded. Any of them can belong to an XA transaction.
    async fn any_unrecorded_remains<F>(&mut self, query: impl Fn(&'static str) -> F) -> Result<bool, SqlError>
    where
        F: Future<Output = Result<Rows, SqlError>>,
    {
        if !self.unrecorded.have_ended() {
            let recorded = query(RECORDED_SESSIONS).await?.concat();
            self.unrecorded.update(&query(INNODB_STATUS).await?, &recorded)?;
        }
        Ok(!self.unrecorded.have_ended())
    }
}

/// The IDs of the transactions that had uncommitted changes at the first update, and still have them.
///
/// Later transactions are ignored, because those that change temporary tables go on in a read-only server.
#[derive(Debug, Default)]
pub struct OpenChanges(Option<Vec<String>>);

impl OpenChanges {
    /// Checks whether all of the transactions are known to have ended.
    pub fn have_ended(&self) -> bool {
        self.0.as_ref().is_some_and(Vec::is_empty)
    }

    /// Takes the result of [`INNODB_STATUS`]. The first update leaves out the transactions of `ignored_sessions`.
    ///
    /// # Errors
    /// Fails if the result can lack a transaction.
    pub fn update(&mut self, result: &[Vec<String>], ignored_sessions: &[String]) -> Result<(), SqlError> {
        let listed = result.first().and_then(|row| innodb_status::uncommitted(row.last()?));
        let remaining = listed.ok_or_else(|| SqlError::other(INCOMPLETE))?.into_iter().filter(|it| match &self.0 {
            Some(known) => known.iter().any(|id| id == it.id),
            None => !ignored_sessions.iter().any(|session| Some(session.as_str()) == it.session),
        });
        self.0 = Some(remaining.map(|it| it.id.to_owned()).collect());
        Ok(())
    }
}

/// Keeps the rows that were in every result of `list` so far, and checks whether there are any.
async fn any_remains(
    known: &mut Option<Rows>,
    list: impl Future<Output = Result<Rows, SqlError>>,
) -> Result<bool, SqlError> {
    if known.as_ref().is_some_and(Vec::is_empty) {
        return Ok(false);
    }
    let mut rows = list.await?;
    rows.retain(|row| known.as_ref().is_none_or(|known| known.contains(row)));
    Ok(!known.insert(rows).is_empty())
}
