//! Chooses the donor of a backup, and clones it.

use std::time::Duration;

use baton_backup::{
    Error, Kind, Result,
    findings::{self, Finding},
    protocol::{Server, Sources},
};
use baton_core::{
    instances::{protocol::CloneProgress, settings::Config},
    maintain::rebuild::donor::can_clone,
    model::gtid::GtidSet,
};
use baton_mysql::{dialect::instance::server::UUID, unlogged::Rows};
use jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::Job;
use crate::{clone, files, scratch::Scratch};

/// Time for which the Job waits for a donor that is free and has caught up.
const DONOR_TIMEOUT: Duration = Duration::from_secs(3600);
/// Time after which the primary is cloned, if none of its replicas is usable.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_secs(1);
/// Part of MySQL's message for a donor that serves another clone (error 3634).
const BUSY: &str = "concurrent clone";

/// The result of trying one donor.
enum Attempt {
    Copied(Config),
    /// The donor cannot be used now.
    Later(Error),
    /// The image cannot clone the donor's version.
    Mismatch(Error),
}

/// Clones a server that has every commit that was confirmed before the backup began. Returns the options that the copy
/// inherits, and the time at which the backup began.
pub(super) async fn run(job: &Job<'_>) -> Result<(Config, Timestamp)> {
    let manager = job.manager;
    manager.progress.step("starting a temporary server");
    let scratch = Scratch::start(&manager.settings, Config::new()).await;
    let mut scratch = scratch.map_err(|problem| Kind::LocalFailure.error(problem.message))?;
    manager.progress.step("waiting for a writable primary");
    let (began, (confirmed, ..)) = (Timestamp::now(), job.confirmed().await?);
    manager.progress.step("waiting for a replica that is free and has caught up");
    let (started, findings) = (Instant::now(), findings::list(&job.repository).await?);
    loop {
        let mut sources = job.assignment().sources;
        if alone_has_changes(&sources, &findings).await {
            (sources.replicas, sources.incomplete) = (Vec::new(), false);
        }
        let (mut later, mut mismatch) = (None, None);
        for donor in donors(&sources, started.elapsed()) {
            match Box::pin(attempt(job, &mut scratch, donor, &confirmed)).await? {
                Attempt::Copied(settings) => {
                    scratch.process.kill().await;
                    let path = manager.settings.volume().scratch();
                    return Ok(files::blocking(move || files::remove(&path)).await.map(|()| (settings, began))?);
                }
                Attempt::Later(error) => later = Some(error),
                Attempt::Mismatch(error) => mismatch = Some(error),
            }
        }
        match (later, mismatch) {
            (None, Some(error)) => return Err(error),
            (later, _) if started.elapsed() >= DONOR_TIMEOUT => {
                return Err(later.unwrap_or_else(|| Kind::SourceUnavailable.error("no server was free to be cloned")));
            }
            _ => sleep(RETRY).await,
        }
    }
}

/// Checks whether a finding says that the primary has changes which bypassed its binary log, so that its replicas lack
/// them. If the primary's UUID cannot be read, any such finding counts.
async fn alone_has_changes(sources: &Sources, findings: &[Finding]) -> bool {
    let servers = Vec::from_iter(findings.iter().filter_map(|finding| match finding {
        Finding::Break { only_on, .. } => only_on.as_ref(),
        Finding::Rejected(_) => None,
    }));
    let uuid = async { sources.primary.as_ref()?.connect().await.ok()?.rows(UUID).await.ok() };
    !servers.is_empty() && uuid.await.is_none_or(|rows| servers.contains(&&rows.concat().concat()))
}

fn donors(sources: &Sources, waited: Duration) -> &[Server] {
    match () {
        () if sources.cloning => &[],
        () if sources.replicas.is_empty() && (!sources.incomplete || waited >= REPLICA_TIMEOUT) => {
            sources.primary.as_slice()
        }
        () => &sources.replicas,
    }
}

async fn attempt(job: &Job<'_>, scratch: &mut Scratch, donor: &Server, confirmed: &GtidSet) -> Result<Attempt> {
    let (address, manager) = (&donor.0.donor, job.manager);
    let state = async {
        let mut session = donor.connect().await?;
        Ok((session.version(), session.position().await.map_err(|error| donor.failed(&error))?))
    };
    match state.await {
        Err(error) => return Ok(Attempt::Later(error)),
        Ok((version, _)) if !can_clone(version, job.version) => {
            let message = format!(
                "the backup's image has MySQL {}, which cannot clone MySQL {version} on {address}; correct spec.backup.image",
                job.version
            );
            return Ok(Attempt::Mismatch(Kind::InvalidSettings.error(message)));
        }
        // If a failover has lost some of these transactions, no replica will ever have them.
        Ok((_, position)) if !position.executed.contains(&confirmed.intersect(&job.confirmed().await?.0)) => {
            return Ok(Attempt::Later(Kind::SourceUnavailable.error(format!("{address} has not caught up"))));
        }
        Ok(_) => {}
    }
    manager.update(|state| state.report.clone = Some(CloneProgress { donor: address.clone(), percent: 0 }));
    let limits =
        clone::Limits { size_field: "spec.backup.scratch.size", rate_mib: job.order.rate_mib, balanced: false };
    let cloned = Box::pin(clone::run(manager, scratch, &donor.0, limits)).await;
    manager.update(|state| state.report.clone = None);
    match cloned.map_err(|problem| Kind::SourceUnavailable.error(problem.message)) {
        Ok(settings) => Ok(Attempt::Copied(settings)),
        Err(error) if error.message.contains(BUSY) => {
            let partial = manager.settings.volume().partial_clone();
            files::blocking(move || files::remove(&partial)).await?;
            Ok(Attempt::Later(error))
        }
        Err(error) => Err(error),
    }
}
