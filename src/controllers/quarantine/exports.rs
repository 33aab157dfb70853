//! Exports the errant transactions of quarantined servers if `failover.export` is set. Creates one Job per server and
//! polls it until it finishes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{sync::watch, time::Instant};

use super::super::tasks::{Task, next_round, send_if_changed, spawn};
use crate::{
    controllers::{
        control::Managers,
        model::{
            desired::Desired,
            exports::{Exported, Progress},
        },
        quarantine::export_job::{Export, ExportSettings},
        shared::Shared,
    },
    core::{
        instances::{protocol, protocol::ExportState},
        model::{
            id::{ClusterKey, ServerAddr},
            quarantine::Quarantined,
        },
    },
    k8s::jobs::{Jobs, Outcome},
};

/// Interval at which export Jobs are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Spec and quarantined servers to export. `None` if exports are not configured or this process is not the leader.
type Work = Option<(Arc<Desired>, Vec<Quarantined>)>;

/// Export Jobs of one cluster. A separate task manages them, so that slow API calls for Jobs do not delay status and
/// routing updates.
pub(crate) struct Exports {
    work: watch::Sender<Work>,
    statuses: watch::Receiver<BTreeMap<ServerAddr, Exported>>,
    _task: Task,
}

impl Exports {
    pub(crate) fn new(shared: Shared, key: ClusterKey) -> Self {
        let (work, work_receiver) = watch::channel(None);
        let (sender, statuses) = watch::channel(BTreeMap::new());
        let task = ExportController { shared, key, known: BTreeMap::new(), statuses: sender }.run(work_receiver);
        Self { work, statuses, _task: spawn(task) }
    }

    /// Passes the current spec and list of quarantined servers to the export task.
    pub(crate) fn set_work(&self, desired: Option<&Arc<Desired>>, quarantined: &[Quarantined]) {
        let enabled = desired.filter(|desired| desired.export.is_some());
        let work = enabled.map(|desired| (Arc::clone(desired), quarantined.to_vec()));
        self.work.send_if_modified(|old| {
            let same = match (&*old, &work) {
                (Some((desired, all)), Some((enabled, now))) => Arc::ptr_eq(desired, enabled) && all == now,
                (None, None) => true,
                _ => false,
            };
            *old = work;
            !same
        });
    }

    /// Returns the export state of each server for the status. An export that the status already records as complete is
    /// reported as succeeded, even before its Job has been polled.
    pub(crate) fn statuses(
        &self,
        key: &ClusterKey,
        desired: &Desired,
        all: &[Quarantined],
    ) -> BTreeMap<ServerAddr, Exported> {
        let mut found = self.statuses.borrow().clone();
        for one in all {
            let export = export_of(key, desired, one).map(|(export, _)| export);
            let completed = export.filter(|export| desired.saved.get(&one.server) == Some(&export.job));
            found.extend(completed.map(|export| {
                let Export { job, place, .. } = export;
                (one.server.clone(), Exported { job, place, progress: Progress::Succeeded })
            }));
        }
        found
    }
}

/// Returns the export of a server and the settings of its Job. The status and the rebuild must agree on it.
pub(super) fn export_of(key: &ClusterKey, desired: &Desired, one: &Quarantined) -> Option<(Export, ExportSettings)> {
    Export::current(key, &desired.uid, desired.export.as_ref()?, &desired.saved, one)
}

/// Task that creates and polls the export Jobs.
struct ExportController {
    shared: Shared,
    key: ClusterKey,
    known: BTreeMap<ServerAddr, (Export, Progress, Instant)>,
    statuses: watch::Sender<BTreeMap<ServerAddr, Exported>>,
}

impl ExportController {
    async fn run(mut self, mut work_receiver: watch::Receiver<Work>) {
        loop {
            let work = work_receiver.borrow_and_update().clone();
            match &work {
                Some((desired, quarantined)) => Box::pin(self.reconcile(desired, quarantined)).await,
                None => self.known.clear(),
            }
            send_if_changed(&self.statuses, self.known.iter().map(status).collect());
            let done = self.known.values().all(|(_, progress, _)| *progress == Progress::Succeeded);
            if !next_round(&mut work_receiver, if done { Duration::MAX } else { POLL_INTERVAL }).await {
                return;
            }
        }
    }

    async fn reconcile(&mut self, desired: &Desired, quarantined: &[Quarantined]) {
        self.known.retain(|addr, _| quarantined.iter().any(|one| one.server == *addr));
        for one in quarantined {
            let Some((export, spec)) = export_of(&self.key, desired, one) else {
                self.known.remove(&one.server);
                continue;
            };
            let known = self.known.get(&one.server).filter(|(known, ..)| *known == export);
            let is_current =
                |progress: &Progress, at: &Instant| *progress == Progress::Succeeded || at.elapsed() < POLL_INTERVAL;
            if known.is_some_and(|(_, progress, at)| is_current(progress, at)) {
                continue;
            }
            let progress = match () {
                // The status records the export as complete. Do not query the Job, which may have been deleted.
                () if desired.saved.get(&one.server) == Some(&export.job) => Progress::Succeeded,
                () if !self.shared.leads() => return,
                () => progress(&self.shared, &self.key, &desired.uid, &spec, &export, one).await,
            };
            self.known.insert(one.server.clone(), (export, progress, Instant::now()));
        }
    }
}

fn status((addr, (export, progress, _)): (&ServerAddr, &(Export, Progress, Instant))) -> (ServerAddr, Exported) {
    let status = Exported { job: export.job.clone(), place: export.place.clone(), progress: progress.clone() };
    (addr.clone(), status)
}

/// Asks an instance's manager to export to its own volume, or to verify the files if they exist.
pub(super) async fn to_own_volume(
    shared: &Shared,
    key: &ClusterKey,
    server: &ServerAddr,
    request: &protocol::Export,
) -> Progress {
    let state = async { Managers::of(&shared.client, key).await?.post(server, protocol::EXPORT, request).await };
    match Box::pin(state).await {
        Ok(ExportState::Running) => Progress::Running,
        Ok(ExportState::Succeeded) => Progress::Succeeded,
        Ok(ExportState::Failed(error)) | Err(error) => Progress::Failed(error),
    }
}

async fn progress(
    shared: &Shared,
    key: &ClusterKey,
    uid: &str,
    spec: &ExportSettings,
    export: &Export,
    one: &Quarantined,
) -> Progress {
    if let Some(request) = export.request(key, spec, one) {
        return to_own_volume(shared, key, &one.server, &request).await;
    }
    if let Some(reason) = export.impossible() {
        return Progress::Failed(reason.to_owned());
    }
    let Some(jobs) = &shared.jobs else {
        return Progress::Failed(
            "Jobs are disabled; set jobs.enabled in the Helm chart, or start the operator with --job-image".to_owned(),
        );
    };
    let jobs = Jobs::new(&shared.client, jobs.setup.clone());
    match jobs.ensure(&export.task(key, uid, spec, one)).await {
        Ok(Outcome::Pending) => Progress::Pending,
        Ok(Outcome::Running) => Progress::Running,
        Ok(Outcome::Succeeded) => Progress::Succeeded,
        Ok(Outcome::Failed(reason)) => Progress::Failed(format!(
            "{reason}; for details, run: kubectl -n {} logs job/{}",
            key.namespace, export.job
        )),
        Err(error) => {
            tracing::warn!(server = %one.server, %error, "failed to create or read the Job that exports errant transactions; retrying");
            Progress::Failed(error.to_string())
        }
    }
}
