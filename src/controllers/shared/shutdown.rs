//! Keeps an operator replica that shuts down from starting a recovery, and tracks the statements that it must wait for.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use crate::{
    core::{
        failover::recovery::{FailedRole, Recovery},
        model::action::ActionError,
    },
    engine::ports::JournalError,
};

/// Coordinates a shutdown or step-down with the tasks that act on servers. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shutdown {
    /// Whether this process is about to stop or step down.
    started: Arc<AtomicBool>,
    /// Whether a failover was blocked because of the shutdown.
    failover_blocked: Arc<AtomicBool>,
    /// Number of statements that allow or block writes, have had no response, and may still reach their server.
    pending_statements: Arc<AtomicUsize>,
}

impl Shutdown {
    /// Blocks the start of new recoveries.
    pub(crate) fn begin(&self) {
        self.started.store(true, Ordering::SeqCst);
    }

    /// Fails once the shutdown has begun. A recovery that started now could be interrupted, and clients would have to
    /// wait for the next leader to resume it.
    pub(crate) fn check_running(&self) -> Result<(), JournalError> {
        if self.started.load(Ordering::SeqCst) {
            return Err(JournalError::Unavailable(
                "this operator replica is shutting down or giving up leadership".to_owned(),
            ));
        }
        Ok(())
    }

    /// Checks whether `recovery` may start, just before its record is created. Remembers a blocked failover, because
    /// that cluster's clients now wait for the next leader.
    pub(crate) fn check_recovery(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let permitted = self.check_running();
        if permitted.is_err() && recovery.part == FailedRole::Primary && !recovery.cause.is_switchover() {
            self.failover_blocked.store(true, Ordering::SeqCst);
        }
        permitted
    }

    /// Checks whether a blocked failover is waiting for the next leader.
    pub(crate) fn has_blocked_failover(&self) -> bool {
        self.failover_blocked.load(Ordering::SeqCst)
    }

    /// Checks whether a statement that allows or blocks writes may still reach a server.
    pub(crate) fn has_pending_statement(&self) -> bool {
        self.pending_statements.load(Ordering::SeqCst) > 0
    }

    /// Counts a statement as pending until the server responds. It stays pending forever if contact with the server
    /// fails or the future is dropped.
    pub(crate) async fn track<T>(
        &self,
        statement: impl Future<Output = Result<T, ActionError>>,
    ) -> Result<T, ActionError> {
        self.pending_statements.fetch_add(1, Ordering::SeqCst);
        let result = statement.await;
        if !matches!(result, Err(ActionError::Contact { .. })) {
            self.pending_statements.fetch_sub(1, Ordering::SeqCst);
        }
        result
    }
}
