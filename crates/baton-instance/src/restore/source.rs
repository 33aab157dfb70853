//! Decides which histories a restore reads, and waits until their archive has reached the restore's target.

use baton_backup::{
    Kind, Result,
    catalog::Catalog,
    head,
    histories::{self, Lineage, Opened},
    locate,
    plan::{Plan, Target},
    protocol::{Automatic, RestoreOrder},
    repository::Repository,
};
use baton_core::model::gtid::GtidSet;

use super::super::manager::Manager;

/// The history with the backup, and the later ones that have only an archive.
pub(super) struct Source {
    pub(super) base: Opened,
    later: Vec<(Opened, Catalog)>,
    target: Target,
    skip: GtidSet,
    /// Warnings about the chosen histories.
    pub(super) notes: Vec<String>,
}

impl Source {
    /// Returns `None` if the order is automatic, and the cluster has never had a backup.
    pub(super) async fn find(manager: &Manager, prefix: &Repository, order: &RestoreOrder) -> Result<Option<Self>> {
        let (request, mut notes) = (&order.request, Vec::new());
        let (base, mut later) = match &order.automatic {
            Some(cluster) => {
                let lineage = Box::pin(own_histories(prefix, cluster)).await?;
                notes.extend(
                    lineage
                        .unusable
                        .iter()
                        .map(|id| format!("the newer history {id} has no backup, so its changes are lost")),
                );
                let mut lineage = lineage.histories.into_iter();
                let Some((base, _)) = lineage.next() else { return Ok(None) };
                (base, Vec::from_iter(lineage))
            }
            None => (histories::open(prefix, request.history.as_deref()).await?, Vec::new()),
        };
        if let Some(own) = &order.own_backups {
            Box::pin(histories::require_latest(own, Some(&base.id))).await?;
        }
        if order.automatic.is_none()
            && let Some(newer) = histories::successor(prefix, &base.id).await?
        {
            notes.push(format!("{} has the newer history {}, created {}", newer.cluster, newer.id, newer.created));
        }
        // The repository has responded, so a later failure is an outage and not a mistake in the spec. Retry from here
        // on.
        let base = Opened { repository: base.repository.patient(&manager.progress), ..base };
        later.iter_mut().for_each(|(it, _)| it.repository = it.repository.patient(&manager.progress));
        notes.extend(
            later.iter().map(|(it, _)| format!("continued with the archive of {}, which has no backup", it.id)),
        );
        if later.is_empty() {
            wait_for_target(manager, &base.repository, order).await?;
        }
        let last = later.last().map_or(&base, |(last, _)| last);
        if request.target == Target::Latest
            && let Ok(Some(head)) = head::read(&last.repository).await
            && !head.checkpoint.sealed
        {
            notes.push(format!("the archive lacks what was committed after {:.0}", head.end.until));
        }
        Ok(Some(Self { base, later, target: request.target.clone(), skip: order.skip.clone(), notes }))
    }

    /// Returns the target for the history that precedes `later[next]`: the start of that archive, or the final target.
    fn target(&self, next: usize) -> Target {
        let beginning = self.later.get(next).and_then(|(_, catalog)| catalog.beginning());
        beginning.map_or_else(|| self.target.clone(), |gtids| Target::Gtids(gtids.clone()))
    }

    /// Plans the restore from the first history, without the backups `except`.
    pub(super) async fn plan(&self, except: &[String]) -> Result<Plan> {
        Ok(locate::plans(&self.base.repository, &self.target(0), except).await?.swap_remove(0))
    }

    /// Returns the archives to replay, in order.
    pub(super) fn stages(&self, first: &Plan) -> Result<Vec<(Repository, Plan)>> {
        let mut stages = vec![(self.base.repository.clone(), first.clone())];
        for (index, (history, catalog)) in self.later.iter().enumerate() {
            stages.push((history.repository.clone(), catalog.continuation(&first.backup, &self.target(index + 1))?));
        }
        stages.iter_mut().for_each(|(_, plan)| plan.skip = self.skip.clone());
        Ok(stages)
    }
}

/// Returns the histories of the earlier clusters with this namespace and name, if the spec lets Baton restore them.
async fn own_histories(prefix: &Repository, cluster: &Automatic) -> Result<Lineage> {
    let Automatic { namespace, name, check_only, .. } = cluster;
    let lineage = histories::lineage(prefix, namespace, name).await?;
    match lineage.histories.last() {
        Some((Opened { id, .. }, _)) if *check_only => Err(Kind::TargetUnreachable.error(format!(
            "it has backups of an earlier {namespace}/{name} in the history {id}; to restore those, set \
             spec.backup.autoRestore to true"
        ))),
        None if !*check_only => histories::require_no_namesake(prefix, namespace, name).await.map(|()| lineage),
        _ => Ok(lineage),
    }
}

async fn wait_for_target(manager: &Manager, repository: &Repository, order: &RestoreOrder) -> Result<()> {
    let (time, gtid) = match &order.request.target {
        Target::Time(time) => (Some(*time), None),
        Target::Before(gtid) => (Some(jiff::Timestamp::now()), Some(gtid)),
        Target::Latest => (order.requested, None),
        _ => (None, None),
    };
    if let Some(time) = time {
        manager.progress.step("waiting for the archive");
        locate::wait(repository, time, gtid).await?;
        manager.progress.step("reading the repository");
    }
    Ok(())
}
