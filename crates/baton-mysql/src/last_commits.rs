//! Waits for the transactions that can still commit on a server that has become read-only (M15).

use std::time::Duration;

use tokio::time::sleep;

use crate::dialect::instance::{
    offline::PREPARED,
    standby::{COMMITTING, OPEN_XA, UNCOMMITTED, UNRECORDED, WRITABLE},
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
        if !query(WRITABLE).await?.is_empty() {
            *self = Self::default();
            return Ok(true);
        }
        let unrecorded = async {
            if query(UNRECORDED).await?.is_empty() {
                return Ok(Rows::new());
            }
            sleep(REFRESH).await;
            query(UNCOMMITTED).await
        };
        Ok(any_remains(&mut self.open, query(OPEN_XA)).await?
            || any_remains(&mut self.unrecorded, unrecorded).await?
            || any_remains(&mut self.prepared, query(PREPARED)).await?
            || !query(COMMITTING).await?.is_empty())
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
