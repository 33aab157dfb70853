//! Actions that keep Baton's own transactions from making a server errant (`docs/design.md`, "Baton's own
//! transactions").

use std::time::Duration;

use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{
    context::{ActionContext, Failed},
    remaining,
};
use crate::{
    binlog::authorship,
    dialect::{own, promotion},
    error::SessionError,
    rows::Named,
};
use baton_core::model::{gtid::GtidSet, id::ServerAddr, observation::FailureKind};

/// Timeout of the search for transactions in a binary log.
const SEARCH: Duration = Duration::from_secs(120);

/// A search in a binary log for the author of transactions. It only reads, and can take longer than one action may, so
/// it outlives the action that started it.
#[derive(Debug)]
pub(super) struct AuthorSearch {
    subject: (ServerAddr, GtidSet),
    task: AbortOnDropHandle<Result<bool, SessionError>>,
}

impl ActionContext<'_> {
    /// Commits an empty transaction for each GTID in `set`, if the binary log of `from` shows that Baton wrote them all.
    pub(super) async fn adopt_own_transactions(&mut self, from: &ServerAddr, set: &GtidSet) -> Result<(), Failed> {
        if !self.written_by_baton(from, set).await? {
            return Ok(());
        }
        let observed = self.quick_probe().await?;
        let missing = set.subtract(&observed.executed);
        if missing.is_empty() {
            return Ok(());
        }
        if observed.settings.super_read_only {
            self.execute("SET GLOBAL super_read_only = OFF", promotion::administrators_only(self.version())).await?;
        }
        let injected = self.inject_empty(&missing).await;
        if observed.settings.super_read_only && !matches!(injected, Err(Failed::Session(_))) {
            self.execute("making the server read-only", &promotion::read_only(self.version())).await?;
        }
        injected?;
        tracing::info!(
            server = %self.addr, %from, gtids = %missing,
            "committed empty transactions for transactions that Baton wrote on another server"
        );
        Ok(())
    }

    /// Starts or continues the search for the author of `set`, and waits for it for half of the action's time.
    async fn written_by_baton(&mut self, from: &ServerAddr, set: &GtidSet) -> Result<bool, Failed> {
        let subject = (from.clone(), set.clone());
        let mut search = self.slot.search.take().filter(|search| search.subject == subject).unwrap_or_else(|| {
            let (options, (from, set)) = (self.options.clone(), subject.clone());
            let task = tokio::spawn(async move {
                let found = timeout(SEARCH, Box::pin(authorship::written_by_baton(&from, &options, &set))).await;
                found.unwrap_or_else(|_| Err(SessionError::new(FailureKind::Silent, "the search timed out")))
            });
            AuthorSearch { subject, task: AbortOnDropHandle::new(task) }
        });
        let failed =
            |kind, cause: &str| SessionError::new(kind, &format!("failed to read the binary log of {from}: {cause}"));
        match timeout(remaining(self.until) / 2, &mut search.task).await {
            Ok(Ok(Ok(own))) => Ok(own),
            // The other server may respond later. Its error must not be taken for a failure of this server.
            Ok(Ok(Err(error))) if !error.kind.alive() || error.kind == FailureKind::Saturated => {
                Err(Failed::Writer(failed(FailureKind::Statement, &error.message)))
            }
            Ok(Ok(Err(error))) => Err(Failed::Precondition(failed(error.kind, &error.message).message)),
            Ok(Err(error)) => Err(Failed::Precondition(failed(FailureKind::Statement, &error.to_string()).message)),
            Err(_) => {
                self.slot.search = Some(search);
                Err(Failed::Writer(failed(FailureKind::Statement, "the search is still running")))
            }
        }
    }

    /// Skips the transaction at which the applier has stopped, if it inserts a row into one of Baton's tables that the
    /// server already has. Such a transaction contains nothing else.
    pub(super) async fn skip_own_duplicate(&mut self, executed: &GtidSet) -> Result<(), Failed> {
        let observed = self.quick_probe().await?;
        let errors = observed.channels.iter().filter_map(|channel| channel.applier_error.as_ref());
        let mut messages: Vec<_> = errors.map(|error| error.message.clone()).collect();
        if self.version().has_replication_tables() {
            let rows = self.query("the query for the errors of the applier workers", own::WORKER_ERRORS).await?;
            messages.extend(rows.iter().filter_map(|row| Named(row).text(&["message"])));
        }
        // Workers of a channel from outside the cluster are listed too, so their errors could be mistaken for ours.
        let own = observed.outside.channels.is_empty() && messages.iter().any(|it| own::is_duplicate_row(it));
        if !own || observed.executed != *executed {
            return Ok(());
        }
        self.skip_transaction().await?;
        tracing::info!(server = %self.addr, "skipped a row of Baton's own tables that the server already had");
        Ok(())
    }
}
