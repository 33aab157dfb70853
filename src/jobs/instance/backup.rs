//! Implements `baton instance backup`, the program of a backup Job.
//!
//! It clones a replica, starts a server on the copy, waits until the primary has confirmed the copy's transactions, and
//! uploads it. The manifest is written last, so a Job that dies at any point leaves no backup.

mod copy;
mod test;

use std::{io, sync::Arc, time::Duration};

use jiff::Timestamp;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{Settings, manager::Manager, offline::Offline};
use crate::{
    backup::{
        Kind, Result, data,
        format::{self, Backup, FORMAT},
        inventory,
        protocol::{Assignment, BackupResult, Stored},
        repository::Repository,
    },
    core::{
        instances::settings::Config,
        model::{gtid::GtidSet, version::Version},
    },
    jobs::assignments,
};

/// Time within which the operator must send the first assignment.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(600);
/// Time for which the Job waits for a writable primary.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which the writable primary may lack transactions of the copy, because their commits wait for an ACK.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(500);

/// The spec of a `MysqlBackup`.
#[derive(Debug)]
pub(crate) struct Order {
    /// Name of the `MysqlBackup`.
    pub(crate) name: String,
    /// The container's image, for the manifest.
    pub(crate) image: String,
    /// Whether the backup is also a restore test.
    pub(crate) test: bool,
    /// Whether retention must keep the backup.
    pub(crate) keep: bool,
    /// Maximum rate of the clone in MiB per second, or 0 for none.
    pub(crate) rate_mib: u64,
}

/// A running backup.
struct Job<'a> {
    manager: &'a Manager,
    order: &'a Order,
    assignments: watch::Receiver<Assignment>,
    repository: Repository,
    version: Version,
}

/// The primary's confirmation of a copy.
struct Confirmation {
    time: Timestamp,
    epoch: u64,
    timeline: usize,
}

/// Makes one backup.
///
/// # Errors
/// The Job cannot read its own state or install its signal handler. Every other failure is in the result.
pub(crate) async fn run(settings: Settings, order: &Order) -> io::Result<BackupResult> {
    let (manager, mut term) = (Arc::new(Manager::new(settings)?), signal(SignalKind::terminate())?);
    let mut test = None;
    let backup = tokio::select! {
        made = Box::pin(make(&manager, order, &mut test)) => made.map_err(|error| error.message),
        _ = term.recv() => Err("the pod was stopped".to_owned()),
    };
    Ok(BackupResult { backup, test })
}

async fn make(
    manager: &Arc<Manager>,
    order: &Order,
    test: &mut Option<std::result::Result<String, String>>,
) -> Result<Stored> {
    manager.progress.step("opening the repository");
    let (settings, reporter) = (&manager.settings, Arc::clone(manager));
    let first = assignments::listen(settings.control_address, settings.manager_tls.clone(), move || step(&reporter));
    let silent =
        |_| Kind::LocalFailure.error("the operator did not contact the Job; it must reach port 33070 of the pod");
    let assignments = timeout(ASSIGNMENT_TIMEOUT, first).await.map_err(silent)??;
    let Assignment { repository, history, .. } = assignments.borrow().clone();
    let version = settings.image.check(&Config::new()).await.map_err(|it| Kind::InvalidSettings.error(it.message))?;
    let repository = Repository::open(&repository)?.history(&history.id);
    repository.claim(&history).await?;

    let job = Job { manager, order, assignments, repository, version };
    let backup = Box::pin(job.upload()).await?;
    match order.test {
        true => Box::pin(test::run(&job, &backup, test)).await?,
        false => data::commit(&job.repository, &backup).await?,
    }
    tracing::info!(id = backup.id, bytes = backup.data.bytes(), "stored the backup");
    Ok(Stored { bytes: backup.data.bytes(), id: backup.id, name: backup.name, time: backup.time, problem: None })
}

/// Describes the current step for the status.
fn step(manager: &Manager) -> String {
    let clone = manager.update(|state| state.report.clone.clone());
    let clone = clone.map(|clone| format!("cloning {}: {}%", clone.donor, clone.percent / 5 * 5));
    clone.or_else(|| manager.progress.text()).unwrap_or_default()
}

impl Job<'_> {
    fn assignment(&self) -> Assignment {
        self.assignments.borrow().clone()
    }

    /// Does everything except writing the manifest.
    async fn upload(&self) -> Result<Backup> {
        let (id, progress) = (format::backup_id(Timestamp::now()), &self.manager.progress);
        let settings = Box::pin(copy::run(self)).await?;
        progress.step("starting a server on the copy");
        // Only a running server shows the GTID set of a clone.
        let mut server = Offline::start(self.manager, &settings).await?;
        let gtids = server.gtids().await?;
        let confirmed = self.confirm(&gtids).await;
        server.shut_down().await?;
        let Confirmation { time, epoch, timeline } = confirmed?;
        progress.step("uploading");
        let folder = self.manager.settings.volume().partial_clone();
        let (data, data_bytes) = data::upload(&self.repository, &id, &folder, progress).await?;
        let Order { name, image, keep, .. } = self.order;
        let (name, image, keep, version) = (name.clone(), image.clone(), *keep, self.version.to_string());
        Ok(Backup {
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
        })
    }

    /// Returns the transactions that the writable primary has confirmed, its time and its epoch.
    async fn confirmed(&self) -> Result<(GtidSet, Timestamp, u64)> {
        let started = Instant::now();
        loop {
            let sources = self.assignment().sources;
            let position = async { sources.primary()?.confirmed(&mut sources.primary()?.connect().await?).await };
            match position.await {
                Ok(seen) => {
                    return Ok((
                        seen.executed,
                        Timestamp::from_microsecond(seen.now_us).unwrap_or_default(),
                        sources.epoch,
                    ));
                }
                Err(error) if started.elapsed() >= PRIMARY_TIMEOUT => return Err(error),
                Err(_) => sleep(POLL).await,
            }
        }
    }

    /// Waits until the primary has all of the copy's transactions. A replica applies a transaction before the primary
    /// has its ACK, and may also have errant ones.
    async fn confirm(&self, gtids: &GtidSet) -> Result<Confirmation> {
        // The timeline is read first, so that it covers no failover after the confirmation.
        let timeline = match inventory::head(&self.repository).await {
            Err(error) if error.kind == Kind::RepositoryDamaged => 0,
            head => head?.map_or(0, |end| end.void.len()),
        };
        let mut first_seen = None;
        loop {
            let (executed, time, epoch) = self.confirmed().await?;
            let extra = gtids.subtract(&executed);
            if extra.is_empty() {
                return Ok(Confirmation { time, epoch, timeline });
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
