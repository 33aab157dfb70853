//! Unpacks a backup, starts an offline server on it, and replays the archive. Restores and restore tests share this.

use std::{path::PathBuf, time::Duration};

use baton_backup::{
    Error, Kind, Result, data, estimate,
    format::Backup,
    plan::Plan,
    replay::{Batch, Replay},
    replay_options,
    repository::Repository,
};
use baton_core::{
    instances::{settings::Config, upgrade},
    model::{gtid::GtidSet, version::Version},
};
use baton_mysql::dialect::instance::offline::{DISABLE_REDO_LOG, ENABLE_REDO_LOG};
use jiff::Timestamp;
use tokio::time::Instant;

use super::{
    engines::Engines,
    events::{self, Enabled},
    files,
    manager::Manager,
    offline::{LONG, Offline},
    options, replay,
};

/// Number of CPUs up to which one thread with merged transactions is faster than parallel workers.
const FEW_CPUS: usize = 3;
/// Work in `estimate::units` from which a replay is long enough to measure, and to gain from disabling the redo log.
const SUBSTANTIAL: u64 = 1000;
const WORKERS: &str = "replica_parallel_workers";

/// Fails unless the backup is smaller than the volume. Used space does not count, because leftovers are deleted first.
pub(super) fn check_space(manager: &Manager, backup: &Backup) -> Result<()> {
    let (needed, total) = (backup.data_bytes >> 20, manager.settings.volume().space()?.total >> 20);
    let message = format!("the backup has {needed} MiB, but the volume has only {total} MiB; make it larger");
    if needed < total { Ok(()) } else { Err(Kind::LocalFailure.error(message)) }
}

/// Deletes leftovers from the volume, and unpacks a backup for a server of this version. Returns its whole manifest.
pub(super) async fn unpack(manager: &Manager, repository: &Repository, id: &str, version: Version) -> Result<Backup> {
    let (backup, volume) = (data::manifest(repository, id).await?, manager.settings.volume());
    let written = backup.version.parse().map_err(|error| Kind::BackupUnusable.error(format!("{error}")))?;
    upgrade::check(written, version, "of spec.instances").map_err(|it| Kind::InvalidSettings.error(it.message))?;
    check_space(manager, &backup)?;
    let leftovers = [volume.scratch(), volume.partial_clone()];
    files::blocking(move || leftovers.iter().try_for_each(|path| files::remove(path))).await?;
    manager.progress.step("downloading the backup");
    data::download(repository, &backup, &volume.partial_clone(), &manager.progress).await?;
    Ok(backup)
}

/// A server on an unpacked backup, and what has been replayed on it.
pub(super) struct Assembly<'a> {
    manager: &'a Manager,
    version: Version,
    /// The server's own options, before those that the archive has recorded are applied.
    own: Config,
    merges: bool,
    server: Option<Offline>,
    pub(super) gtids: GtidSet,
    pub(super) last_commit: Option<Timestamp>,
    /// Whether the start of a server has failed because of the backup's data.
    pub(super) is_damaged: bool,
    engines: Engines,
    events: Option<Enabled>,
    /// The replayed [`estimate::units`], and the time that they took.
    work: (u64, Duration),
}

impl<'a> Assembly<'a> {
    /// Creates the assembly. It starts no server yet, because the first segment determines the server's options.
    pub(super) fn new(manager: &'a Manager, backup: &Backup, version: Version) -> Self {
        let config = manager.effective_config();
        let mut own = options::merge(&backup.settings, &config);
        let merges = !config.contains_key(WORKERS)
            && std::thread::available_parallelism().is_ok_and(|cpus| cpus.get() <= FEW_CPUS);
        own.extend(merges.then(|| (WORKERS.to_owned(), "0".to_owned())));
        let (server, last_commit, is_damaged, engines, events, work) = Default::default();
        let gtids = backup.gtids.clone();
        Self { manager, version, own, merges, server, gtids, last_commit, is_damaged, engines, events, work }
    }

    /// Returns the server, after starting it if it does not run.
    pub(super) async fn server(&mut self) -> Result<&mut Offline> {
        let options = self.server.as_ref().map_or(&self.own, |server| &server.options).clone();
        self.server_with(&options).await
    }

    /// Consumes the assembly, and returns the running server, the changed table engines and the status of the events.
    pub(super) async fn into_server(mut self) -> Result<(Offline, Engines, Enabled)> {
        self.server().await?;
        let server = self.server.ok_or_else(|| Kind::LocalFailure.error("the server has not started"))?;
        Ok((server, self.engines, self.events.unwrap_or_default()))
    }

    async fn server_with(&mut self, options: &Config) -> Result<&mut Offline> {
        if let Some(other) = self.server.take_if(|server| server.options != *options) {
            other.shut_down().await?;
        }
        if let Some(server) = self.server.take() {
            return Ok(self.server.insert(server));
        }
        let started = Box::pin(Offline::start(self.manager, options)).await;
        self.is_damaged = started.as_ref().is_err_and(log_shows_damage);
        let server = self.server.insert(started?);
        if let Err(error) = replay::compare(&server.gtids().await?, &self.gtids) {
            self.is_damaged = true;
            return Err(Kind::BackupUnusable.error(error.message));
        }
        if self.events.is_none() {
            self.events = Some(events::read(server).await?);
        }
        self.engines.prepare(server).await?;
        Ok(server)
    }

    /// Replays the archive of a plan, or only its first `batches`. The next batch is downloaded while the server
    /// applies the current one.
    pub(super) async fn replay(&mut self, repository: &Repository, plan: &Plan, batches: usize) -> Result<()> {
        let (manager, mut replay) =
            (self.manager, Replay::new(repository, plan, self.version).await?.merging(self.merges));
        manager.progress.step("replaying the archive");
        let mut next = prepare(manager, &mut replay, 0).await?;
        for index in 1..=batches {
            let Some(batch) = next else { break };
            self.last_commit = replay.last_commit().or(self.last_commit);
            let (applied, prepared) =
                tokio::join!(Box::pin(self.apply(batch)), Box::pin(prepare(manager, &mut replay, index)));
            next = applied.and(prepared)?;
        }
        files::blocking({
            let folders = [0, 1].map(|index| folder(manager, index));
            move || folders.iter().try_for_each(|path| files::remove(path))
        })
        .await?;
        Ok(self.server().await?.sql.rows_within(ENABLE_REDO_LOG, LONG).await.map(drop)?)
    }

    async fn apply(&mut self, batch: Batch) -> Result<()> {
        let (manager, planned, units) =
            (self.manager, batch.planned().clone(), estimate::units(batch.transactions(), batch.bytes));
        let options = replay_options::apply(&self.own, batch.options.as_ref());
        self.server_with(&options).await?;
        batch.track_events(self.events.get_or_insert_default());
        let (server, started) = (self.server_with(&options).await?, Instant::now());
        if units >= SUBSTANTIAL {
            server.sql.rows_within(DISABLE_REDO_LOG, LONG).await?;
        }
        replay::apply(manager, server, batch).await?;
        (self.gtids, self.work) = (planned, (self.work.0 + units, self.work.1 + started.elapsed()));
        Ok(())
    }

    /// Returns the replayed [`estimate::units`] per second, or `None` if there were too few to measure.
    pub(super) fn rate(&self) -> Option<u64> {
        let (units, took) = self.work;
        (u128::from(units) * 1000).checked_div(took.as_millis()).filter(|_| is_substantial(units))?.try_into().ok()
    }

    /// Kills the server, so that its data directory can be deleted.
    pub(super) async fn discard(&mut self) {
        if let Some(server) = self.server.take() {
            server.kill().await;
        }
    }
}

/// Checks whether MySQL's log blames a failed start on the data. A start can also fail for a lack of memory or for an option.
fn log_shows_damage(error: &Error) -> bool {
    let log = error.message.to_lowercase();
    error.kind == Kind::BackupUnusable && ["corrupt", "check table"].iter().any(|sign| log.contains(sign))
}

pub(super) fn is_substantial(units: u64) -> bool {
    units >= SUBSTANTIAL
}

/// Returns the directory for a batch. Two exist at a time.
fn folder(manager: &Manager, index: usize) -> PathBuf {
    manager.settings.volume().temporary_files().join(format!("replay-{}", index % 2))
}

async fn prepare(manager: &Manager, replay: &mut Replay, index: usize) -> Result<Option<Batch>> {
    let path = folder(manager, index);
    files::blocking({
        let path = path.clone();
        move || files::remove(&path).and_then(|()| files::create_dir(&path))
    })
    .await?;
    replay.next(&path, "relay", &manager.progress).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_start_shows_damage_only_if_the_log_blames_the_data() {
        let corrupt = "mysqld failed to start: Database page corruption on disk";
        assert!(log_shows_damage(&Kind::BackupUnusable.error(corrupt)));
        assert!(log_shows_damage(&Kind::BackupUnusable.error("mysqld failed to start: run CHECK TABLE")));
        assert!(!log_shows_damage(&Kind::BackupUnusable.error("mysqld failed to start: unknown variable")));
        assert!(!log_shows_damage(&Kind::LocalFailure.error(corrupt)));
    }
}
