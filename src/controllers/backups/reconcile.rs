//! The backup controller of one cluster.

use std::time::Duration;

use jiff::Timestamp;
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use tokio::time::Instant;

use super::{
    Problem, archiver, assignment,
    debounce::Debounce,
    lifecycle,
    objects::{self, Objects},
    pods::Builder,
    run::{self, Context},
    schedules,
    status::{self, Rendering},
};
use crate::{
    backup::{
        protocol::{ArchiveReport, Assignment, Sources},
        repository::Settings,
    },
    controllers::{
        control::Managers,
        instances::{
            InstanceSettings,
            engine_view::{EngineView, Marks},
        },
        model::{
            digest,
            repository::{self, history_id},
        },
        shared::Shared,
    },
    core::model::id::{ClusterKey, ServerAddr},
    k8s::{deadline::CallError, secrets::SecretError, stored_cluster},
    telemetry::event::{
        Event,
        backups::{ArchiveProblem, BackupFinished, BackupsForgotten, BackupsObserved, RestoreEstimated},
    },
    v1alpha1::{
        MysqlBackup, MysqlBackupStatus, MysqlCluster, MysqlClusterStatus,
        common::Truth,
        mysql_backup::BackupPhase,
        mysql_cluster::backup::{ARCHIVING, BACKED_UP},
    },
};

/// Interval at which the Secrets and the Deployment are read again.
const REFRESH: Duration = Duration::from_secs(10);

/// The content of the Secrets that the operator needs to give the pods their assignment.
#[derive(Clone)]
struct Support {
    repository: Settings,
    identity: Managers,
}

/// The state of one cluster between reconciliations. None of it is needed to continue after a leader change.
pub(super) struct BackupController {
    shared: Shared,
    settings: Option<InstanceSettings>,
    key: ClusterKey,
    marks: Marks,
    /// The last result of `read_support`, with its time and the UID and generation of the cluster.
    support: Option<(Instant, String, Result<Support, Problem>)>,
    archiver: Option<ServerAddr>,
    report: Option<ArchiveReport>,
    debounce: Debounce,
}

impl Drop for BackupController {
    fn drop(&mut self) {
        self.shared.registry.set_archived(&self.key, None);
        BackupsForgotten { cluster: &self.key }.emit(&self.shared.metrics);
    }
}

impl BackupController {
    pub(super) fn new(shared: &Shared, settings: Option<InstanceSettings>, key: ClusterKey) -> Self {
        let (marks, support, archiver, report, debounce) = Default::default();
        Self { shared: shared.clone(), settings, key, marks, support, archiver, report, debounce }
    }

    fn api(&self) -> &Client {
        &self.shared.low_priority_client
    }

    /// Logs a failed request, which the next reconciliation repeats.
    fn note(&self, result: Result<(), CallError>) {
        match result {
            Err(error) if error.is_forbidden() => {
                tracing::warn!(%error, "failed to reconcile the backups")
            }
            Err(error) => tracing::debug!(%error, "failed to reconcile the backups; retrying"),
            Ok(()) => {}
        }
    }

    pub(super) async fn reconcile(&mut self, objects: &Objects) {
        if !self.shared.leads() {
            return;
        }
        let cluster = objects.cluster.as_deref().filter(|cluster| cluster.metadata.deletion_timestamp.is_none());
        let Some(cluster) = cluster.filter(|cluster| cluster.spec.backup.is_some()) else {
            let why = if cluster.is_some() { "has no spec.backup" } else { "does not exist or is invalid" };
            let problem = Problem::new("NoRepository", format!("MysqlCluster {} {why}", self.key.name));
            Box::pin(self.run_backups(objects, Err(&problem), Some(&problem))).await;
            if let Some(cluster) = cluster.filter(|cluster| status::has_status(cluster)) {
                let forgotten = Box::pin(self.forget(cluster)).await;
                self.note(forgotten);
            }
            return;
        };
        let prepared = Box::pin(self.prepare(cluster, objects)).await;
        let report = match &prepared {
            Ok((identity, assignment)) => {
                let client = &self.shared.low_priority_client;
                Box::pin(archiver::exchange(client, cluster, identity, &mut self.archiver, assignment)).await
            }
            Err(problem) => Err(problem.clone()),
        };
        let context = prepared
            .as_ref()
            .map_err(Problem::clone)
            .and_then(|(identity, assignment)| Ok(Context { builder: self.builder(cluster)?, identity, assignment }));
        Box::pin(self.run_backups(objects, context.as_ref(), None)).await;
        let summary = report.as_ref().ok().and_then(|report| report.summary.as_ref()).filter(|_| objects.listed);
        let summary = summary.filter(|it| context.is_ok_and(|context| context.assignment.revision == it.revision));
        if let Some((summary, report)) = summary.zip(report.as_ref().ok()) {
            self.note(Box::pin(lifecycle::follow(self.api(), cluster, objects, summary, report)).await);
        }
        let written = Box::pin(self.write_status(cluster, objects, report)).await;
        self.note(written);
    }

    fn builder<'a>(&'a self, cluster: &'a MysqlCluster) -> Result<Builder<'a>, Problem> {
        let message = "the operator may not make backups; upgrade the Helm chart with backups.enabled=true";
        let given = self.settings.as_ref().zip(cluster.spec.backup.as_ref());
        let (settings, spec) = given.ok_or_else(|| Problem::new("BackupsDisabled", message))?;
        let options = self.shared.jobs.as_ref().and_then(|jobs| jobs.setup.options.as_ref());
        Ok(Builder { cluster, spec, settings, options })
    }

    /// Returns the TLS identity with which the operator calls the archiver and the backup pods, and their assignment.
    async fn prepare(&mut self, cluster: &MysqlCluster, objects: &Objects) -> Result<(Managers, Assignment), Problem> {
        let version = json!([cluster.uid(), cluster.metadata.generation]).to_string();
        let support = match self.support.clone().filter(|(at, of, _)| at.elapsed() < REFRESH && *of == version) {
            Some((.., support)) => support,
            None => {
                let support = Box::pin(self.read_support(cluster)).await;
                (self.support, self.archiver) = (Some((Instant::now(), version.clone(), support.clone())), None);
                support
            }
        }?;
        let sources = self.sources(cluster).await;
        let last = objects.finished(&history_id(cluster)).last().and_then(|(backup, _)| backup.uid());
        let (spec, revision) = (self.builder(cluster)?.spec, digest(&json!([version, last])));
        Ok((support.identity, assignment::build(cluster, spec, support.repository, sources, revision)))
    }

    async fn read_support(&self, cluster: &MysqlCluster) -> Result<Support, Problem> {
        let builder = self.builder(cluster)?;
        let identity = Box::pin(archiver::ensure(self.api(), &builder)).await?;
        let secrets = Api::namespaced(self.api().clone(), &self.key.namespace);
        let repository =
            repository::settings(&secrets, &builder.spec.repository).await.map_err(|error| match error {
                SecretError::Call(error) => error.into(),
                error => Problem::new(error.category(), error),
            })?;
        Ok(Support { repository, identity })
    }

    async fn sources(&mut self, cluster: &MysqlCluster) -> Sources {
        let state = match self.shared.registry.handle(&self.key) {
            Some(handle) => handle.query().await,
            None => None,
        };
        let view = state.map(|state| EngineView::new(state, &mut self.marks));
        let desired = self.shared.registry.resources(&self.key).desired;
        assignment::sources(cluster, view.as_ref().zip(desired.as_ref().map(|desired| &desired.connect)))
    }

    /// Advances the schedules, the backups and the restores of tables. `blocked` says why the schedules cannot run.
    async fn run_backups(&self, objects: &Objects, context: Result<&Context<'_>, &Problem>, blocked: Option<&Problem>) {
        for schedule in objects.schedules() {
            self.note(Box::pin(schedules::reconcile(self.api(), schedule, objects, blocked, Timestamp::now())).await);
        }
        for queue in [objects.queue(), objects.restores()] {
            Box::pin(self.run_first(objects, &queue, context)).await;
        }
    }

    async fn run_first(&self, objects: &Objects, queue: &[&MysqlBackup], context: Result<&Context<'_>, &Problem>) {
        let Some((first, others)) = queue.split_first() else { return };
        let failed = objects.backups().filter(|backup| objects::phase(backup) == BackupPhase::Failed);
        let last_failed = failed.max_by_key(|backup| backup.status.as_ref().and_then(|it| it.completion_time.clone()));
        if let Some(backup) = last_failed.filter(|_| objects::phase(first) == BackupPhase::Pending) {
            self.note(Box::pin(run::release(self.api(), backup)).await);
        }
        let advanced = Box::pin(run::advance(self.api(), first, context)).await;
        if let Ok(Some(status)) = &advanced {
            let (backup, succeeded) = (&first.name_any(), status.phase == BackupPhase::Succeeded);
            self.announce(objects, &BackupFinished { cluster: &self.key, backup, succeeded, message: &status.message });
        }
        self.note(advanced.map(drop));
        for backup in others.iter().filter(|backup| backup.status.is_none()) {
            let message = "waiting: another backup of the cluster runs first".to_owned();
            self.note(lifecycle::write(self.api(), backup, MysqlBackupStatus { message, ..Default::default() }).await);
        }
    }

    fn announce(&self, objects: &Objects, event: &impl Event) {
        event.emit(&self.shared.metrics);
        let Some(uid) = objects.cluster.as_ref().and_then(|cluster| cluster.uid()) else { return };
        event.kubernetes().iter().for_each(|event| self.shared.events.cluster(&self.key, &uid, event));
    }

    async fn forget(&mut self, cluster: &MysqlCluster) -> Result<(), CallError> {
        if self.settings.is_some() {
            archiver::remove(self.api(), cluster).await?;
        }
        (self.support, self.report) = (None, None);
        BackupsForgotten { cluster: &self.key }.emit(&self.shared.metrics);
        let status = status::cleared(&cluster.status.clone().unwrap_or_default());
        stored_cluster::write_status(self.api(), &cluster.metadata, &status).await
    }

    async fn write_status(
        &mut self,
        cluster: &MysqlCluster,
        objects: &Objects,
        report: Result<ArchiveReport, Problem>,
    ) -> Result<(), CallError> {
        let archiving = self.debounce.filter(status::archiving(cluster, report.as_ref()), Instant::now());
        let lag_ms = report.as_ref().ok().map(|report| report.lag_ms);
        if let Ok(report) = report {
            self.shared.registry.set_archived(&self.key, report.archived.clone());
            self.report = Some(report);
        }
        let (before, history) = (cluster.status.clone().unwrap_or_default(), &history_id(cluster));
        let (report, archiving, now) = (self.report.as_ref(), archiving.as_ref(), Timestamp::now());
        let rendering = Rendering { history, objects, report, archiving, lag_max_ms: status::lag_max_ms(cluster), now };
        let status = rendering.status(&before, cluster.metadata.generation);
        self.measure(cluster, &status, lag_ms);
        // A failover or switchover writes the same status by compare-and-swap, and a conflict would delay it.
        let recovering = self.shared.registry.view(&self.key).is_some_and(|view| view.recovering.is_some());
        if status == before || recovering || !self.shared.leads() {
            return Ok(());
        }
        stored_cluster::write_status(self.api(), &cluster.metadata, &status).await?;
        if let Some((reason, message)) = problem(&status, ARCHIVING)
            && problem(&before, ARCHIVING).is_none_or(|(old, _)| old != reason)
        {
            self.announce(objects, &ArchiveProblem { cluster: &self.key, reason, message });
        }
        Ok(())
    }

    fn measure(&self, cluster: &MysqlCluster, status: &MysqlClusterStatus, lag_ms: Option<u64>) {
        let backup = status.backup.as_ref();
        let newest = backup.and_then(|it| it.backups.iter().rfind(|backup| backup.problem.is_none()));
        BackupsObserved {
            cluster: &self.key,
            backup_problem: problem(status, BACKED_UP).map(|(reason, _)| reason),
            archive_problem: problem(status, ARCHIVING).map(|(reason, _)| reason),
            newest_backup_s: newest.map(|backup| backup.time.0.as_second()),
            lag_s: lag_ms.map(|ms| ms / 1000),
        }
        .emit(&self.shared.metrics);
        RestoreEstimated {
            cluster: &self.key,
            expected_s: self.report.as_ref().and_then(|report| report.restore_s),
            limit_s: cluster
                .spec
                .backup
                .as_ref()
                .and_then(|it| it.restore_time_limit)
                .map(|limit| limit.as_ms() / 1000),
        }
        .emit(&self.shared.metrics);
    }
}

/// Returns the reason and the message of a condition that is false.
fn problem<'a>(status: &'a MysqlClusterStatus, kind: &str) -> Option<(&'a str, &'a str)> {
    let found = status.conditions.iter().find(|it| it.type_ == kind && it.status == Truth::False.as_str())?;
    Some((&found.reason, &found.message))
}
