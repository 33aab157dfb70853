//! Implements `baton instance backup`, the program of a backup Job.
//!
//! The Job clones a replica, starts a server on the copy, waits until the primary has confirmed the copy's
//! transactions, and uploads the copy. The manifest is written last, so a Job that dies before that leaves no backup.

mod contents;
mod copy;
mod restore_only;
mod test;

use std::{convert::Infallible, future::pending, io, sync::Arc, time::Duration};

use backon::{ConstantBuilder, Retryable};
use baton_backup::{
    Kind, Result, assignments, data,
    estimate::Measured,
    format::{self, Backup, FORMAT},
    head, ms_since,
    plan::Target,
    protocol::{Assignment, BackupResult, PartialRestore, Stored},
    repository::Repository,
};
use baton_core::{
    instances::settings::Config,
    model::{gtid::GtidSet, version::Version},
};
use baton_mysql::{dialect, unlogged::Rows};
use jiff::Timestamp;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{Settings, events, manager::Manager, offline::Offline};

/// Time within which the operator must send the first assignment.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(600);
/// Time for which the Job waits for a writable primary.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which the writable primary may lack transactions of the copy, because their commits wait for an ACK.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(500);

/// The spec of a `MysqlBackup`.
#[derive(Debug)]
pub struct Order {
    /// Name of the `MysqlBackup`.
    pub name: String,
    /// The container's image, for the manifest.
    pub image: String,
    /// Whether the backup is also a restore test.
    pub test: bool,
    /// Whether retention must keep the backup.
    pub keep: bool,
    /// Maximum rate of the clone in MiB per second, or 0 for none.
    pub rate_mib: u64,
    /// The target of a restore test that runs instead of a backup.
    pub test_only: Option<Target>,
    /// The table or database to restore instead of making a backup.
    pub restore_only: Option<PartialRestore>,
    /// Time at which a test gives up, so that the Job can still report its backup.
    pub deadline: Option<Timestamp>,
}

/// A running backup.
struct Job<'a> {
    manager: &'a Manager,
    order: &'a Order,
    assignments: watch::Receiver<Assignment>,
    repository: Repository,
    version: Version,
}

/// The state of the primary and of the archive when the primary was seen to have all of the copy's transactions.
struct Confirmation {
    time: Timestamp,
    epoch: u64,
    timeline: usize,
    archive_bytes: u64,
}

/// Makes one backup.
///
/// # Errors
/// The Job cannot read its own state or install its signal handler. Every other failure is in the result.
pub async fn run(settings: Settings, order: &Order) -> io::Result<BackupResult> {
    let (manager, mut term) = (Arc::new(Manager::new(settings)?), signal(SignalKind::terminate())?);
    let (mut test, mut assigned) = (None, None);
    let mut backup = tokio::select! {
        made = Box::pin(make(&manager, order, &mut test, &mut assigned)) => made.map_err(|error| error.message),
        _ = term.recv() => Err("the pod was stopped".to_owned()),
    };
    let last = assigned.filter(|_| order.restore_only.is_some()).map(|assignments| assignments.borrow().clone());
    if let Some((last, error)) = last.zip(backup.as_mut().err().or(test.as_mut().and_then(|it| it.as_mut().err()))) {
        Box::pin(restore_only::clean_up(&last, error)).await;
    }
    Ok(BackupResult { backup, test })
}

/// Sets `assigned` once the operator has contacted the Job.
async fn make(
    manager: &Arc<Manager>,
    order: &Order,
    test: &mut test::Outcome,
    assigned: &mut Option<watch::Receiver<Assignment>>,
) -> Result<Stored> {
    manager.progress.step("opening the repository");
    let (settings, reporter) = (&manager.settings, Arc::clone(manager));
    let first = assignments::listen(settings.control_address, settings.manager_tls.clone(), move || step(&reporter));
    let silent =
        |_| Kind::LocalFailure.error("the operator did not contact the Job; it must reach port 33070 of the pod");
    let assignments = timeout(ASSIGNMENT_TIMEOUT, first).await.map_err(silent)??;
    let Assignment { repository, history, .. } = assigned.insert(assignments.clone()).borrow().clone();
    let version = settings.image.check(&Config::new()).await.map_err(|it| Kind::InvalidSettings.error(it.message))?;
    let repository = Repository::open(&repository)?.history(&history.id);
    repository.claim(&history).await?;

    let job = Job { manager, order, assignments, repository: repository.patient(&manager.progress), version };
    let backup = tokio::select! {
        backup = Box::pin(job.run(test)) => backup?,
        never = job.renew_credentials() => match never {},
    };
    Ok(Stored { bytes: backup.data.bytes(), id: backup.id, name: backup.name, time: backup.time, problem: None })
}

/// Describes the current step for the status.
fn step(manager: &Manager) -> String {
    let clone = manager.update(|state| state.report.clone.clone());
    let clone = clone.map(|clone| format!("cloning {}: {}", clone.donor, manager.progress.share().unwrap_or_default()));
    clone.or_else(|| manager.progress.text()).unwrap_or_default()
}

impl Job<'_> {
    fn assignment(&self) -> Assignment {
        self.assignments.borrow().clone()
    }

    async fn renew_credentials(&self) -> Infallible {
        let mut assignments = self.assignments.clone();
        while assignments.changed().await.is_ok() {
            if let Err(error) = self.repository.renew(&self.assignment().repository) {
                tracing::warn!(%error, "failed to use the changed credentials");
            }
        }
        pending().await
    }

    /// Returns the backup that was made or tested. A new backup is committed before its test, which can take much
    /// longer.
    async fn run(&self, outcome: &mut test::Outcome) -> Result<Backup> {
        if let Some(wanted) = &self.order.restore_only {
            return Box::pin(restore_only::run(self, wanted, outcome)).await;
        }
        if let Some(target) = &self.order.test_only {
            return Box::pin(test::of_target(self, target, outcome)).await;
        }
        let (backup, mut measured) = Box::pin(self.upload()).await?;
        data::commit(&self.repository, &backup).await?;
        tracing::info!(id = backup.id, bytes = backup.data.bytes(), "stored the backup");
        match self.order.test {
            true => Box::pin(test::of_backup(self, &backup, &mut measured, outcome)).await?,
            false => measured.units_per_second = Box::pin(test::measure_replay(self, &backup)).await,
        }
        measured.store(&self.repository, &backup.id).await?;
        Ok(backup)
    }

    /// Clones a donor, waits for the primary's confirmation and uploads the copy. The caller writes the manifest.
    async fn upload(&self) -> Result<(Backup, Measured)> {
        let (settings, began) = Box::pin(copy::run(self)).await?;
        let (id, progress) = (format::backup_id(began), &self.manager.progress);
        progress.step("starting a server on the copy");
        // Only a running server shows the GTID set of a clone.
        let started = Instant::now();
        let mut server = Offline::start(self.manager, &settings).await?;
        let (gtids, start_ms) = (server.gtids().await?, ms_since(started));
        let confirmed = self.confirm(&gtids).await;
        events::set(&mut server, &self.events().await.unwrap_or_default()).await?;
        server.shut_down().await?;
        let Confirmation { time, epoch, timeline, archive_bytes } = confirmed?;
        progress.step("uploading");
        let (folder, started) = (self.manager.settings.volume().partial_clone(), Instant::now());
        let (data, data_bytes) = data::upload(&self.repository, &id, &folder, progress).await?;
        let Order { name, image, keep, .. } = self.order;
        let (name, image, keep, version) = (name.clone(), image.clone(), *keep, self.version.to_string());
        let measured = Measured { archive_bytes, transfer_ms: ms_since(started), start_ms, units_per_second: None };
        Ok((
            Backup {
                format: FORMAT,
                id,
                name,
                time,
                epoch,
                timeline,
                version,
                image,
                settings,
                gtids,
                keep,
                data_bytes,
                data,
            },
            measured,
        ))
    }

    /// Returns the status of the primary's scheduled events.
    async fn events(&self) -> Option<events::Enabled> {
        let mut session = self.assignment().sources.primary?.connect().await.ok()?;
        Some(events::parse(&session.rows(dialect::events::LIST).await.ok()?))
    }

    /// Returns the transactions that the writable primary has confirmed, its time and its epoch.
    async fn confirmed(&self) -> Result<(GtidSet, Timestamp, u64)> {
        let started = Instant::now();
        let attempt = || self.confirmed_now();
        let pause = ConstantBuilder::new().with_delay(POLL).without_max_times();
        attempt.retry(pause).when(|_| started.elapsed() < PRIMARY_TIMEOUT).await
    }

    async fn confirmed_now(&self) -> Result<(GtidSet, Timestamp, u64)> {
        let sources = self.assignment().sources;
        let seen = sources.primary()?.confirmed(&mut sources.primary()?.connect().await?).await?;
        Ok((seen.executed, Timestamp::from_microsecond(seen.now_us).unwrap_or_default(), sources.epoch))
    }

    /// Waits until the primary's `gtid_executed` has all of the copy's transactions. A replica can apply a transaction
    /// before the primary has received its semi-sync ACK, and may also have errant transactions.
    async fn confirm(&self, gtids: &GtidSet) -> Result<Confirmation> {
        // Read the timeline first, so that a failover after the confirmation counts as later than the backup.
        let (timeline, archive_bytes) = match head::read(&self.repository).await {
            Err(error) if error.kind == Kind::RepositoryDamaged => (0, 0),
            head => head?.map_or((0, 0), |head| (head.end.void.len(), head.checkpoint.bytes)),
        };
        let mut first_seen = None;
        loop {
            let (executed, time, epoch) = self.confirmed().await?;
            let extra = gtids.subtract(&executed);
            if extra.is_empty() {
                return Ok(Confirmation { time, epoch, timeline, archive_bytes });
            }
            if first_seen.get_or_insert_with(Instant::now).elapsed() >= CONFIRM_TIMEOUT {
                return Err(
                    Kind::SourceUnavailable.error(format!("the copy has transactions that the primary lacks: {extra}"))
                );
            }
            sleep(POLL).await;
        }
    }
}
