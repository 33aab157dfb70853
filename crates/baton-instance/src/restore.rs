//! Creates a data directory from a backup and the archive. The directory is renamed to `data` only after its GTID set
//! has been compared with the planned one, so a failed restore can never become a writable server.

mod finish;
mod source;

use std::time::Duration;

use tokio::time::Instant;

pub(super) use self::finish::replace_accounts;
use baton_backup::{Error, Kind, Result, plan::Plan, protocol::RestoreOrder, repository::Repository};
use baton_core::{
    instances::{
        cause::{Cause, Problem},
        protocol::Restored,
        settings::Config,
    },
    model::version::Version,
};

use self::source::Source;
use super::{
    assemble::{self, Assembly},
    manager::Manager,
    scratch::Scratch,
};

/// Time before a restore that failed after starting its download is retried, unless the order or the volume size
/// changes.
const REPEAT_AFTER: Duration = Duration::from_secs(600);
/// Number of backups that one restore tries.
const BACKUPS_MAX: usize = 8;

/// The result of a restore.
pub(super) struct Outcome {
    /// The options that the data needs.
    pub(super) inherited: Config,
    pub(super) restored: Restored,
    /// Warnings about the data.
    pub(super) notes: Vec<String>,
}

/// Runs restores, and remembers the last expensive failure.
#[derive(Debug, Default)]
pub(super) struct Restorer {
    /// The last failed restore: its order and the size of the volume, the time, and the error.
    failed: Option<((RestoreOrder, u64), Instant, Error)>,
}

impl Restorer {
    /// Restores into the volume's `clone` directory. Returns `None` if the restore is automatic, and the repository
    /// shows that the cluster has never had a backup.
    pub(super) async fn run(
        &mut self,
        manager: &Manager,
        scratch: &mut Scratch,
        order: &RestoreOrder,
    ) -> std::result::Result<Option<Outcome>, Problem> {
        let key = (order.clone(), manager.settings.volume().space().unwrap_or_default().total >> 24);
        let result = match &self.failed {
            Some((failed, at, error)) if *failed == key && at.elapsed() < REPEAT_AFTER => Err(error.clone()),
            _ => Box::pin(self.restore(manager, scratch, key)).await,
        };
        manager.progress.clear();
        manager.update(|state| state.repository = None);
        let describe = |error| match order.automatic.as_ref().is_some_and(|it| it.check_only) {
            true => format!(
                "Baton creates an empty database only if the repository in spec.backup shows no earlier one: {error}; to \
                 start empty, give spec.backup a readable repository with an unused prefix"
            ),
            false => format!("failed to restore: {error}"),
        };
        result.map_err(|error: Error| Problem::new(Cause::RestoreFailed, describe(error)))
    }

    async fn restore(
        &mut self,
        manager: &Manager,
        scratch: &mut Scratch,
        key: (RestoreOrder, u64),
    ) -> Result<Option<Outcome>> {
        manager.progress.step("reading the repository");
        let prefix = Repository::open(&key.0.request.repository)?;
        manager.update(|state| state.repository = Some(prefix.clone()));
        let Some(source) = Box::pin(Source::find(manager, &prefix, &key.0)).await? else { return Ok(None) };
        let mut plan = Box::pin(source.plan(&[])).await?;
        assemble::check_space(manager, &plan.backup)?;

        scratch.process.kill().await;
        manager.update(|state| state.report.problem = None);
        let (mut tried, mut failures) = (Vec::new(), Vec::new());
        loop {
            let error = match Box::pin(attempt(manager, &source, &plan, &key.0)).await {
                Ok(outcome) => return Ok(Some(Outcome { notes: [failures, outcome.notes].concat(), ..outcome })),
                Err(error) if error.kind == Kind::RepositoryUnavailable => return Err(error),
                Err(error) => error,
            };
            tracing::warn!(backup = plan.backup.id, %error, "failed to restore from a backup");
            failures.push(format!("backup {}: {error}", plan.backup.id));
            tried.push(plan.backup.id);
            if error.kind != Kind::BackupUnusable || tried.len() == BACKUPS_MAX {
                break;
            }
            let Ok(older) = Box::pin(source.plan(&tried)).await else { break };
            plan = older;
        }
        let error = Kind::BackupUnusable.error(failures.join("; "));
        self.failed = Some((key, Instant::now(), error.clone()));
        Err(error)
    }
}

async fn attempt(manager: &Manager, source: &Source, plan: &Plan, order: &RestoreOrder) -> Result<Outcome> {
    let version = image_version(manager)?;
    let backup = assemble::unpack(manager, &source.base.repository, &plan.backup.id, version).await?;
    let (mut assembly, stages) = (Assembly::new(manager, &backup, version), source.stages(plan)?);
    let replayed = async {
        for (repository, plan) in &stages {
            Box::pin(assembly.replay(repository, plan, usize::MAX)).await?;
        }
        Ok::<_, Error>(())
    };
    if let Err(error) = replayed.await {
        assembly.discard().await;
        return Err(error);
    }
    manager.progress.step("finishing");
    let restored = Restored {
        history: source.base.id.clone(),
        backup: backup.id,
        replayed: assembly.gtids.subtract(&backup.gtids).count(),
        last_commit: assembly.last_commit.map(|time| time.to_string()),
        gtids: assembly.gtids.to_string(),
        cluster_created: order.requested.map(|time| time.as_second()),
    };
    let left_out = order.skip.intersect(&assembly.gtids).subtract(&backup.gtids);
    let (mut inherited, mut notes) = (backup.settings, source.notes.clone());
    notes.extend((!left_out.is_empty()).then(|| format!("left out {left_out}")));
    notes.extend(
        stages
            .iter()
            .find_map(|(_, plan)| plan.inexact_after)
            .map(|time| format!("the archive may lack changes after {time}; see the findings in the repository")),
    );
    notes.extend(Box::pin(finish::run(manager, assembly, order, &mut inherited)).await?);
    tracing::info!(?restored, ?notes, "restored the data");
    Ok(Outcome { inherited, restored, notes })
}

fn image_version(manager: &Manager) -> Result<Version> {
    let version = manager.update(|state| state.report.version.as_ref().and_then(|text| text.parse().ok()));
    version.ok_or_else(|| Kind::LocalFailure.error("the version of the image is unknown"))
}
