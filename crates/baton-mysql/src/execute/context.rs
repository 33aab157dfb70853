//! Context of one running action, helpers that execute its statements, and the dispatch of all actions.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mysql_async::Row;
use tokio::time::{Duration, Instant};

use super::{MainSession, Sessions, inventory::Inventory, remaining_ms};
use crate::{
    dialect::{
        SemiSyncNaming, binlog_sync,
        change::{self, Threads},
        errant,
    },
    error::SessionError,
    options::Options,
    probe::{self, ProbeOptions},
    rows::Named,
};
use baton_core::model::{
    action::Action,
    id::ServerAddr,
    observation::{FailureKind, Lock, Observation},
    snapshot::scope::Scope,
    time::Mono,
    version::{Flavor, Version},
};

/// Reason why an action failed.
#[derive(Debug)]
pub(super) enum Failed {
    /// The main session got no response, or an unusable one. The outcome is unknown.
    Session(SessionError),
    /// A secondary session, such as the writer, failed. The main session is still usable.
    Writer(SessionError),
    /// The server rejected the named statement.
    Refused(&'static str, SessionError),
    /// A precondition did not hold, so the change was not made.
    Precondition(String),
    /// A write waited for another session's lock and was cancelled.
    Locked(Lock),
}

impl Failed {
    /// Removes the server's message if it may quote a password: a syntax error, or a value that is too long.
    pub(super) fn without_secrets(self) -> Self {
        match self {
            Self::Refused(label, error) if matches!(error.code, Some(1064 | 1470 | 1525)) => {
                Self::Refused(label, error.without_server_message())
            }
            other => other,
        }
    }
}

impl From<SessionError> for Failed {
    fn from(error: SessionError) -> Self {
        Self::Session(error)
    }
}

/// Context of one running action: its session, its deadline and the cluster's configuration.
pub(super) struct ActionContext<'a> {
    pub(super) addr: &'a ServerAddr,
    pub(super) main: &'a mut MainSession,
    pub(super) slot: &'a mut Sessions,
    pub(super) options: &'a Options,
    pub(super) inventory: &'a Mutex<Inventory>,
    pub(super) scope: Arc<Scope>,
    /// Names of this cluster's channels at the last probe, or `None` if the server has no other channel.
    pub(super) own_channels: Option<Vec<String>>,
    pub(super) until: Instant,
    /// Time at which the action was requested.
    pub(super) started: Instant,
    pub(super) now: Arc<dyn Fn() -> Mono + Send + Sync>,
}

impl ActionContext<'_> {
    pub(super) fn version(&self) -> Version {
        self.main.session.version
    }

    pub(super) fn inventory(&self) -> MutexGuard<'_, Inventory> {
        self.inventory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_mariadb(&self) -> bool {
        self.version().flavor == Flavor::MariaDb
    }

    pub(super) async fn run(&mut self, action: &Action) -> Result<Box<Observation>, Failed> {
        let version = self.version();
        match action {
            Action::Look => {}
            Action::StopReceiver => self.stop_receiver().await?,
            Action::StartReceiver => self.start(Threads::Receiver).await?,
            Action::RestartReceiver => {
                self.keep_relay_logs(true).await?;
                self.restart_receiver().await?;
            }
            Action::StartApplier => self.start(Threads::Applier).await?,
            Action::StartReplication => self.start(Threads::Both).await?,
            Action::StopReplication => self.stop_replication().await?,
            Action::WaitApplied { set, wait_ms } => {
                let wait_ms = (*wait_ms).min(remaining_ms(self.until));
                self.query("WAIT_FOR_EXECUTED_GTID_SET", &change::wait_applied(version, set, wait_ms)).await?;
            }
            Action::Fence => {
                self.fence().await?;
                self.demote_events().await;
                self.stop_feeds().await?;
            }
            Action::GoOffline => self.go_offline().await?,
            Action::SetReadOnly => self.set_read_only().await?,
            Action::BlockWrites => self.block_writes().await?,
            Action::SemiSyncSource { on, wait_count } => self.semi_sync_source(*on, *wait_count).await?,
            Action::LosslessSemiSync { acks, on } => self.lossless_semi_sync(*acks, *on).await?,
            Action::Acknowledge { on } => self.apply_semi_sync_replica(*on).await?,
            Action::LoadSemiSync => self.load_semi_sync().await?,
            Action::LowerSemiSync => self.semi_sync_source(false, 0).await?,
            Action::RestoreSemiSync { settings } => self.restore_semi_sync(*settings).await?,
            Action::DisconnectReplica { uuid, hosts } => self.disconnect_replica(uuid, hosts).await?,
            Action::PersistReadOnly { on } => self.persist_read_only(*on).await?,
            Action::EmptyCommit => self.empty_commit().await?,
            Action::AllowConnections { more } => {
                self.execute("SET GLOBAL max_connections", &change::connections(*more)).await?
            }
            Action::SemiSyncReplica { on } => self.semi_sync_replica(*on).await?,
            Action::Claim { epoch, valid_ms } => self.take_promotion_lock(*epoch, *valid_ms).await?,
            Action::WriteEpoch { epoch, old_primary, wait_ms } => {
                self.write_epoch(*epoch, old_primary.as_ref(), *wait_ms).await?;
            }
            Action::Unfence => return self.unfence().await,
            Action::ForgetSource => self.reset_replica().await?,
            Action::DiscardRelayLog => self.discard_relay_log().await?,
            Action::Repoint { source, semi_sync } => Box::pin(self.repoint(source, *semi_sync, None)).await?,
            Action::Join { source, has } => Box::pin(self.repoint(source, Some(true), Some(has))).await?,
            Action::SkipTransaction => self.skip_transaction().await?,
            Action::InjectEmpty { set } => self.inject_empty(set).await?,
            Action::ResetGtids { from, to } => self.reset_gtids(from, to).await?,
            Action::PurgeBinaryLogs { to } => self.execute("PURGE BINARY LOGS", &errant::purge(to)).await?,
            Action::FlushBinaryLogs { to } => self.flush_binary_logs(to.as_deref()).await?,
            Action::StartFeed { source } => Box::pin(self.start_feed(source)).await?,
            Action::ReleaseFeed { source } => self.release_feed(source).await?,
            Action::RestoreEvents { events } => self.restore_events(events).await?,
            Action::DisableEvents { events } => self.disable_events(events).await?,
            Action::StartSourceTest { source } => self.start_source_test(source).await?,
            Action::StopSourceTest => Box::pin(self.stop_source_test()).await?,
            Action::RemoveSourceTest => self.remove_source_test().await?,
            Action::DeferBinlogSync => self.execute("SET GLOBAL sync_binlog", &binlog_sync::defer()).await?,
            Action::RestoreBinlogSync => self.execute("SET GLOBAL sync_binlog", &binlog_sync::restore()).await?,
            Action::AdoptOwnTransactions { from, set } => Box::pin(self.adopt_own_transactions(from, set)).await?,
            Action::SkipOwnDuplicate { executed } => Box::pin(self.skip_own_duplicate(executed)).await?,
            Action::DelayReplication { seconds } => self.delay(*seconds).await?,
            Action::EnforceReplicationSettings { heartbeat_ms, net_timeout_s } => {
                self.enforce_settings(*heartbeat_ms, *net_timeout_s).await?;
            }
        }
        Ok(if ends_with_quick_probe(action) { self.quick_probe().await? } else { self.probe().await? })
    }

    /// Takes a full probe in this session.
    pub(super) async fn probe(&mut self) -> Result<Box<Observation>, SessionError> {
        self.inventory().full_probe_at.insert(self.addr.clone(), Instant::now());
        self.take_probe(true).await
    }

    /// Takes a quick probe, which reuses the cached values that change rarely. MySQL 5.6 gets a full probe, which is
    /// needed to detect a partially received transaction.
    pub(super) async fn quick_probe(&mut self) -> Result<Box<Observation>, SessionError> {
        let full = self.version().names_half_received();
        self.take_probe(full).await
    }

    async fn take_probe(&mut self, slow: bool) -> Result<Box<Observation>, SessionError> {
        let now = Arc::clone(&self.now);
        let probe = ProbeOptions { slow, budget_ms: remaining_ms(self.until), ..ProbeOptions::default() };
        let MainSession { session, cache, .. } = &mut *self.main;
        let mut observed = probe::take(session, cache, probe, move || now()).await?;
        self.scope.apply(self.addr, &mut observed);
        let names = || observed.channels.iter().map(|channel| channel.name.clone()).collect();
        let has_others = !observed.outside.channels.is_empty() || observed.setup.source_test.is_some();
        self.own_channels = has_others.then(names);
        Ok(observed)
    }

    /// Executes a statement that changes the server. The statement has no effect if it reaches the server after the
    /// action's deadline ([`Session::change`]). Errors identify it by `label`, because its SQL may contain a password.
    /// A label is a noun phrase, or the statement's name in current MySQL syntax.
    ///
    /// [`Session::change`]: super::super::session::Session::change
    pub(super) async fn execute(&mut self, label: &'static str, text: &str) -> Result<(), Failed> {
        self.check_deadline(label)?;
        self.main.session.change(label, text, self.until).await.map_err(|error| refused(label, error))
    }

    /// Executes a statement that should still take effect if it reaches the server up to `late` after the action's
    /// deadline.
    pub(super) async fn execute_with_grace(
        &mut self,
        label: &'static str,
        text: &str,
        late: Duration,
    ) -> Result<(), Failed> {
        self.check_deadline(label)?;
        let latest = self.until + late;
        self.main
            .session
            .change_with_grace(label, text, self.until, latest)
            .await
            .map_err(|error| refused(label, error))
    }

    /// Fails if the action's deadline has passed. A timeout alone is not enough, because the statement is sent even if
    /// its response is not awaited. A process that resumes after a pause must not send stale statements to a server
    /// that another executor now controls.
    pub(super) fn check_deadline(&self, label: &str) -> Result<(), SessionError> {
        let in_time = Instant::now() < self.until;
        in_time.then_some(()).ok_or_else(|| {
            SessionError::new(
                FailureKind::Silent,
                &format!("{label} was not sent because the action's deadline had passed"),
            )
        })
    }

    /// Runs a query and returns its rows.
    pub(super) async fn query(&mut self, label: &'static str, text: &str) -> Result<Vec<Row>, Failed> {
        self.check_deadline(label)?;
        let results = self.main.session.query(label, text, 1, remaining_ms(self.until)).await;
        Ok(results.map_err(|error| refused(label, error))?.into_iter().flatten().collect())
    }

    /// Executes a `SET` statement, and ignores the error if the server does not have the variable (error 1193).
    pub(super) async fn execute_if_supported(&mut self, label: &'static str, text: &str) -> Result<(), Failed> {
        match self.execute(label, text).await {
            Err(Failed::Refused(_, error)) if error.code == Some(1193) => Ok(()),
            other => other,
        }
    }

    /// Returns the naming scheme of the semi-sync plugins, or `None` if no plugin is loaded.
    pub(super) fn semi_sync_naming(&self) -> Option<SemiSyncNaming> {
        self.main.cache.semi_sync_naming()
    }

    /// Runs a query and returns the numbers in its `id` column.
    pub(super) async fn query_ids(&mut self, label: &'static str, text: &str) -> Result<Vec<u64>, Failed> {
        let rows = self.query(label, text).await?;
        Ok(rows.iter().filter_map(|row| Named(row).number(&["id"])).collect())
    }
}

/// Returns whether clients may be waiting for the action, and a quick probe shows everything that it changes.
fn ends_with_quick_probe(action: &Action) -> bool {
    use Action::{BlockWrites, Claim, DeferBinlogSync, RestoreBinlogSync, StartSourceTest, WaitApplied, WriteEpoch};
    matches!(action, BlockWrites | WaitApplied { .. } | Claim { .. } | WriteEpoch { .. })
        || matches!(
            action,
            StartSourceTest { .. } | DeferBinlogSync | RestoreBinlogSync | Action::FlushBinaryLogs { .. }
        )
}

/// Classifies a statement's error. A missed deadline is a failed precondition, and any other MySQL error is a refusal.
/// Without a MySQL error, the outcome is unknown.
pub(super) fn refused(label: &'static str, error: SessionError) -> Failed {
    if error.came_too_late() {
        return Failed::Precondition(format!(
            "{label} had no effect because it arrived after its deadline on the server's clock"
        ));
    }
    if error.code.is_some() { Failed::Refused(label, error) } else { Failed::Session(error) }
}
