//! Creates a data directory from a backup and the archive. The directory gets its final name only after its GTID set has
//! been compared with the planned one, so a failed restore can never become a writable server.

use std::time::Duration;

use tokio::time::Instant;

use super::{accounts, files, manager::Manager, offline::Offline, options, replay, scratch::Scratch};
use crate::{
    backup::{
        Error, Kind, Result, data, format::Backup, inventory, plan::Plan, protocol::RestoreRequest, replay::Replay,
        repository::Repository,
    },
    core::{
        instances::{
            cause::{Cause, Problem},
            protocol::{Accounts, Restored},
            settings::Config,
            upgrade,
        },
        model::version::Version,
    },
};

/// Time for which a restore that failed after it began to download is not repeated with the same request.
const REPEAT_AFTER: Duration = Duration::from_secs(600);

/// Runs restores, and remembers the last expensive failure.
#[derive(Debug, Default)]
pub(super) struct Restorer {
    failed: Option<(RestoreRequest, Instant, Error)>,
}

impl Restorer {
    /// Restores into the partial copy of the volume. Returns the options that the data needs, and its origin.
    pub(super) async fn run(
        &mut self,
        manager: &Manager,
        scratch: &mut Scratch,
        request: &RestoreRequest,
    ) -> std::result::Result<(Config, Restored), Problem> {
        let result = match &self.failed {
            Some((failed, at, error)) if failed == request && at.elapsed() < REPEAT_AFTER => Err(error.clone()),
            _ => Box::pin(self.restore(manager, scratch, request)).await,
        };
        manager.progress.clear();
        result.map_err(|error| Problem::new(Cause::RestoreFailed, format!("failed to restore: {error}")))
    }

    async fn restore(
        &mut self,
        manager: &Manager,
        scratch: &mut Scratch,
        request: &RestoreRequest,
    ) -> Result<(Config, Restored)> {
        manager.progress.step("reading the repository");
        let all = Repository::open(&request.repository)?;
        let history = all.choose_history(request.history.as_deref()).await?;
        let repository = all.history(&history);
        let plans = inventory::load(&repository).await?.plans(&request.target)?;

        scratch.process.kill().await;
        manager.update(|state| state.report.problem = None);
        let mut failures = Vec::new();
        for plan in &plans {
            let error = match Box::pin(attempt(manager, &repository, (plan, &history), &request.accounts)).await {
                Ok(restored) => return Ok(restored),
                Err(error) => error,
            };
            tracing::warn!(backup = plan.backup.id, %error, "failed to restore from a backup");
            let kind = error.kind;
            failures.push(format!("backup {}: {error}", plan.backup.id));
            match kind {
                Kind::BackupUnusable => {}
                Kind::RepositoryUnavailable => return Err(error),
                _ => break,
            }
        }
        let error = Kind::BackupUnusable.error(failures.join("; "));
        self.failed = Some((request.clone(), Instant::now(), error.clone()));
        Err(error)
    }
}

async fn attempt(
    manager: &Manager,
    repository: &Repository,
    (plan, history): (&Plan, &str),
    accounts: &Accounts,
) -> Result<(Config, Restored)> {
    let (backup, version) = (data::manifest(repository, &plan.backup.id).await?, image_version(manager)?);
    let written = backup.version.parse().map_err(|error| Kind::BackupUnusable.error(format!("{error}")))?;
    upgrade::check(written, version, "of spec.instances").map_err(|it| Kind::InvalidSettings.error(it.message))?;
    let mut replay = Replay::new(repository, plan, version).await?;
    let merged = options::merge(&backup.settings, &manager.effective_config());
    let mut server = open(manager, repository, &backup, &merged).await?;
    manager.progress.step("replaying the archive");
    let replayed = Box::pin(replay::apply(manager, &mut server, &mut replay)).await;
    if let Err(error) = replayed {
        server.kill().await;
        return Err(error);
    }
    manager.progress.step("finishing");
    replace_accounts(&mut server, accounts).await?;
    server.shut_down().await?;
    let restored = Restored {
        history: history.to_owned(),
        backup: backup.id,
        replayed: replay.planned().subtract(&backup.gtids).count(),
        last_commit: replay.last_commit().map(|time| time.to_string()),
        gtids: replay.planned().to_string(),
    };
    tracing::info!(?restored, "restored the data");
    Ok((backup.settings, restored))
}

/// Empties the volume, unpacks a backup, starts a server on it, and checks that it has the backup's transactions.
pub(super) async fn open(
    manager: &Manager,
    repository: &Repository,
    backup: &Backup,
    options: &Config,
) -> Result<Offline> {
    let volume = manager.settings.volume();
    let leftovers = [volume.scratch(), volume.partial_clone()];
    files::blocking(move || leftovers.iter().try_for_each(|path| files::remove(path))).await?;
    let available = volume.space()?.available;
    if available < backup.data_bytes {
        let (needed, available) = (backup.data_bytes >> 20, available >> 20);
        let message = format!("the backup has {needed} MiB, but the volume has only {available} MiB; make it larger");
        return Err(Kind::LocalFailure.error(message));
    }
    manager.progress.step("downloading the backup");
    data::download(repository, backup, &volume.partial_clone(), &manager.progress).await?;
    manager.progress.step("starting the backup");
    let mut server = Offline::start(manager, options).await?;
    if let Err(error) = replay::compare(&server.gtids().await?, &backup.gtids) {
        server.kill().await;
        return Err(Kind::BackupUnusable.error(error.message));
    }
    Ok(server)
}

/// Replaces the generated accounts of the old cluster. The binary log is off, so the GTID set stays as it is.
async fn replace_accounts(server: &mut Offline, wanted: &Accounts) -> Result<()> {
    let old = accounts::fingerprints(server.sql.rows(accounts::FINGERPRINTS).await?).into_keys();
    let drop = old.filter(|user| wanted.ensure.iter().all(|account| account.user != *user)).collect();
    Ok(accounts::apply(&mut server.sql, &Accounts { ensure: wanted.ensure.clone(), drop }).await?)
}

fn image_version(manager: &Manager) -> Result<Version> {
    let version = manager.update(|state| state.report.version.as_ref().and_then(|text| text.parse().ok()));
    version.ok_or_else(|| Kind::LocalFailure.error("the version of the image is unknown"))
}
