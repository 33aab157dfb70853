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

/// Time for which the Job waits for a donor that responds and has caught up. The wait for another clone does not count.
const DONOR_TIMEOUT: Duration = Duration::from_secs(3600);
/// Time after which the primary is cloned, if none of its replicas is usable and free.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between two attempts, before and after [`REPLICA_TIMEOUT`].
const RETRY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(15)];
const WAITING: &str = "waiting for a replica that is free and has caught up";

/// The result of trying one donor.
enum Attempt {
    Copied(Config),
    /// The donor serves another clone.
    Busy,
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
    manager.progress.step(WAITING);
    let (started, findings) = (Instant::now(), findings::list(&job.repository).await?);
    let mut last_busy = started;
    loop {
        let mut sources = job.assignment().sources;
        if alone_has_changes(&sources, &findings).await {
            (sources.replicas, sources.incomplete) = (Vec::new(), false);
        }
        let (mut later, mut mismatch, mut is_busy) = (None, None, sources.cloning);
        for donor in donors(&sources, started.elapsed()) {
            match Box::pin(attempt(job, &mut scratch, donor, &confirmed)).await? {
                Attempt::Copied(settings) => {
                    scratch.process.kill().await;
                    let path = manager.settings.volume().scratch();
                    return Ok(files::blocking(move || files::remove(&path)).await.map(|()| (settings, began))?);
                }
                Attempt::Busy => is_busy = true,
                Attempt::Later(error) => later = Some(error),
                Attempt::Mismatch(error) => mismatch = Some(error),
            }
        }
        match (later, mismatch) {
            _ if is_busy => last_busy = Instant::now(),
            (None, Some(error)) => return Err(error),
            (later, _) if last_busy.elapsed() >= DONOR_TIMEOUT => {
                return Err(later.unwrap_or_else(|| Kind::SourceUnavailable.error("no server could be cloned")));
            }
            _ => {}
        }
        sleep(RETRY[usize::from(started.elapsed() >= REPLICA_TIMEOUT)]).await;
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

/// Returns the servers to try, in order.
fn donors(sources: &Sources, waited: Duration) -> Vec<&Server> {
    let has_no_replica = sources.replicas.is_empty() && !sources.incomplete;
    let primary = sources.primary.iter().filter(|_| has_no_replica || waited >= REPLICA_TIMEOUT);
    sources.replicas.iter().chain(primary).filter(|_| !sources.cloning).collect()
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
    manager.progress.step("cloning");
    let limits =
        clone::Limits { size_field: "spec.backup.scratch.size", rate_mib: job.order.rate_mib, balanced: false };
    let cloned = Box::pin(clone::run(manager, scratch, &donor.0, limits)).await;
    manager.update(|state| state.report.clone = None);
    match cloned {
        Ok(settings) => Ok(Attempt::Copied(settings)),
        Err(failure) if failure.donor_is_busy => {
            let partial = manager.settings.volume().partial_clone();
            files::blocking(move || files::remove(&partial)).await?;
            manager.progress.step(WAITING);
            Ok(Attempt::Busy)
        }
        Err(failure) => Err(Kind::SourceUnavailable.error(failure.problem.message)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn primary_is_tried_last_once_the_replicas_have_been_unusable_or_busy_for_a_while() {
        let server = |donor: &str| json!({ "donor": donor, "user": "", "password": "", "requireTls": false });
        let tried = |cloning: bool, waited: Duration| {
            let (primary, replicas) = (server("p"), [server("r")]);
            let sources = json!({ "epoch": 1, "primary": primary, "replicas": replicas, "incomplete": false, "cloning": cloning });
            String::from_iter(donors(&serde_json::from_value(sources).unwrap(), waited).iter().map(|it| &*it.0.donor))
        };
        assert_eq!([tried(false, Duration::ZERO), tried(false, REPLICA_TIMEOUT)], ["r", "rp"]);
        assert_eq!(tried(true, REPLICA_TIMEOUT), "", "a new instance goes first");
    }
}
