//! Waits for the transactions that can still commit on a server that has become read-only (M15).

use std::{mem, time::Duration};

use tokio::time::sleep;

use crate::dialect::instance::{
    offline::PREPARED,
    standby::{COMMITTING, OPEN_XA, UNCOMMITTED, UNRECORDED, WITHOUT_RECORD, WRITABLE},
};

type Rows = Vec<Vec<String>>;

/// Time without a read after which MySQL has a new result for [`UNCOMMITTED`].
const REFRESH: Duration = Duration::from_millis(150);

/// The transactions that the server had when it became read-only, and that have not ended.
///
/// Each list is taken once, after the earlier lists have become empty. Later XA transactions can change nothing, and a
/// busy server always has one.
#[derive(Debug, Default)]
pub struct LastCommits {
    open: Option<Rows>,
    unrecorded: Option<Rows>,
    prepared: Option<Rows>,
}

impl LastCommits {
    /// Checks whether the server can still commit a transaction. Read its `gtid_executed` afterward.
    ///
    /// # Errors
    /// Fails if `query`, which runs a statement on the server, fails.
    pub async fn are_pending<E, F>(&mut self, query: impl Fn(&'static str) -> F) -> Result<bool, E>
    where
        F: Future<Output = Result<Rows, E>>,
    {
        // An early return forgets the lists, because the server is writable or may have restarted.
        let mut lists = mem::take(self);
        if !query(WRITABLE).await?.is_empty() {
            return Ok(true);
        }
        let is_first = lists.unrecorded.is_none();
        let unrecorded = async {
            if is_first && query(UNRECORDED).await?.is_empty() {
                return query(WITHOUT_RECORD).await;
            }
            sleep(REFRESH).await;
            query(UNCOMMITTED).await
        };
        let are_pending = any_remains(&mut lists.open, query(OPEN_XA)).await?
            || any_remains(&mut lists.unrecorded, unrecorded).await?
            || any_remains(&mut lists.prepared, query(PREPARED)).await?
            || !query(COMMITTING).await?.is_empty();
        *self = lists;
        Ok(are_pending)
    }
}

/// Keeps the rows that were in every result of `list` so far, and checks whether there are any.
async fn any_remains<E>(known: &mut Option<Rows>, list: impl Future<Output = Result<Rows, E>>) -> Result<bool, E> {
    if known.as_ref().is_some_and(Vec::is_empty) {
        return Ok(false);
    }
    let mut rows = list.await?;
    rows.retain(|row| known.as_ref().is_none_or(|known| known.contains(row)));
    Ok(!known.insert(rows).is_empty())
}
