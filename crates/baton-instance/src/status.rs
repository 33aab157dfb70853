//! Builds the report and answers the readiness probe. The server is queried only when a request asks.

use std::time::Duration;

use baton_core::instances::protocol::{Phase, Report};
use baton_mysql::{
    dialect::instance::{accounts::NATIVE_PASSWORDS, server::ROLE},
    local::{self, SqlError, within},
};
use tokio::time::timeout;

use super::{
    accounts,
    files::{self, Volume},
    manager::Manager,
    standby,
};

/// Time for all queries of one request.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The role of a server in replication.
#[derive(Debug, Clone, Copy)]
pub(super) struct Role {
    pub(super) read_only: bool,
    offline: bool,
    /// Whether the receiver and the applier of a channel are running.
    pub(super) replicating: bool,
    pub(super) has_channel: bool,
}

impl Role {
    pub(super) async fn read(manager: &Manager) -> Result<Self, SqlError> {
        let row = local::first(within(TIMEOUT, manager.query(ROLE)).await?)?;
        let [read_only, offline, replicating, has_channel] = row.map(|flag| flag == "1");
        Ok(Self { read_only, offline, replicating, has_channel })
    }

    pub(super) fn is_writable(self) -> bool {
        !self.read_only && !self.offline
    }
}

/// Checks whether the server is writable, the head of a standby, or a warm replica. Through the PodDisruptionBudget, a
/// cold replica delays the next eviction.
pub(super) async fn is_ready(manager: &Manager) -> bool {
    let is_warm = manager.update(|state| state.report.warming.is_none());
    let serves = |role: Role| role.is_writable() || role.replicating && is_warm || standby::is_head(manager);
    manager.phase() == Phase::Running && Role::read(manager).await.is_ok_and(serves)
}

/// Returns the current report. If the server or the volume does not respond, the fields about it keep their last
/// values, except that the server no longer counts as writable.
pub(super) async fn report(manager: &Manager) -> Report {
    let mut writable = false;
    let server = async {
        if matches!(manager.phase(), Phase::Running | Phase::Stopping) {
            writable = Role::read(manager).await?.is_writable();
            read_accounts(manager).await?;
        }
        Ok(())
    };
    let path = manager.settings.volume.clone();
    let space = timeout(TIMEOUT, files::blocking(move || Volume(&path).space()));
    let (queried, space) = tokio::join!(within(TIMEOUT, Box::pin(server)), space);
    if let Err(error) = queried {
        tracing::debug!(%error, "failed to query the server for a report");
    }
    manager.update(|state| {
        state.report.volume = space.ok().and_then(Result::ok).or(state.report.volume);
        if let Some((crash, (since, _))) = state.report.rewind.crash.as_mut().zip(state.crashed.as_ref()) {
            crash.waited_ms = baton_backup::ms_since(*since);
        }
        let problems = [
            &state.report.problem,
            &state.options.problem(),
            &state.path_problem,
            &state.certificate_problem,
            &state.repair_problem,
        ];
        let problem = problems.into_iter().flatten().next().cloned();
        Report {
            writable,
            problem,
            warnings: state.warnings.values().cloned().collect(),
            restoring: manager.progress.text(),
            share: manager.progress.share(),
            long_copy: manager.progress.is_long(),
            config: state.options.given.clone(),
            ..state.report.clone()
        }
    })
}

/// Updates the accounts in the report.
pub(super) async fn read_accounts(manager: &Manager) -> Result<(), SqlError> {
    let mut accounts = accounts::fingerprints(manager.query(accounts::FINGERPRINTS).await?);
    accounts.retain(|_, fingerprint| !fingerprint.is_empty());
    let native = manager.query(NATIVE_PASSWORDS).await?.concat();
    manager.update(|state| (state.report.accounts, state.report.native_password_accounts) = (accounts, native));
    Ok(())
}
