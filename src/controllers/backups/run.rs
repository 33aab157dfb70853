//! Runs one `MysqlBackup`: creates its Job, sends the Job's pod its assignment, and records the result.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod},
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
};

use super::{
    Problem, archiver, assignment, lifecycle,
    objects::{is_finished, phase},
    pods::{self, Builder},
    task::Task,
    timeout,
};
use crate::{
    backup::protocol::{ASSIGN, Assignment, BackupResult},
    controllers::{
        control::Managers,
        instances::{architecture, observe::pod_problem},
    },
    core::model::id::ServerAddr,
    k8s::{
        cache::{get, list_selected},
        deadline::{CallError, call},
        jobs::{Outcome, outcome},
    },
    v1alpha1::{
        MysqlBackup, MysqlBackupStatus,
        mysql_backup::{BackupPhase, RestoreTest, TestResult},
    },
};

/// Time after which a backup fails if no pod of its Job has started, so that the next one can run.
const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(15);
/// Time after the end of a deleted pod's grace period at which its node is assumed to be down.
const STOP_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);
/// Prefix of the part of `status.message` that keeps the error of a failed attempt after its pod is deleted.
const EARLIER: &str = " (an earlier attempt failed: ";
/// Suffix of the failure of a table's restore whose last pod has left no result.
const UNREPORTED: &str = "; if the Job had begun to swap the tables, they can lack foreign keys and triggers until you run \
    the same command again";

/// Everything that a Job needs from its cluster.
pub(super) struct Context<'a> {
    pub(super) builder: Builder<'a>,
    pub(super) identity: &'a Managers,
    pub(super) assignment: &'a Assignment,
}

/// The stage of a backup, which is more precise than its phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The Job cannot be created yet.
    Blocked,
    /// The Job's pod is on a dead node.
    Stuck,
    /// The Job waits for its pod, or the pod waits for a server.
    Waiting,
    Working,
    Succeeded,
    Failed,
}

impl Stage {
    /// Classifies the current step of a pod. Pods report their step only as text.
    fn of_step(step: &str) -> Self {
        if step.starts_with("waiting") { Self::Waiting } else { Self::Working }
    }

    fn phase(self) -> BackupPhase {
        match self {
            Self::Blocked | Self::Stuck => BackupPhase::Pending,
            Self::Waiting | Self::Working => BackupPhase::Running,
            Self::Succeeded => BackupPhase::Succeeded,
            Self::Failed => BackupPhase::Failed,
        }
    }
}

/// One pod of the Job.
#[derive(Debug, Default)]
struct Attempt {
    name: String,
    has_started: bool,
    has_failed: bool,
    created: Option<Time>,
    /// Time by which the kubelet must have stopped the pod. `None` unless the pod is being deleted.
    stop_by: Option<Timestamp>,
    address: Option<ServerAddr>,
    /// Reason why the pod does not start.
    problem: Option<String>,
    /// The termination message, or else the reason why the container ended.
    ended: Option<String>,
}

impl Attempt {
    fn of(pod: &Pod) -> Self {
        let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
        let ended = containers.filter_map(|container| container.state.as_ref()?.terminated.as_ref()).next();
        Self {
            name: pod.name_any(),
            has_started: pod.status.as_ref().is_some_and(|status| status.phase.as_deref() != Some("Pending")),
            has_failed: pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Failed")),
            created: pod.creation_timestamp(),
            stop_by: pod.metadata.deletion_timestamp.as_ref().map(|time| time.0),
            address: archiver::address(pod),
            problem: pod_problem(pod).map(|problem| problem.message),
            ended: ended.and_then(|ended| ended.message.clone().or_else(|| ended.reason.clone())),
        }
    }

    /// Checks whether the pod is stuck on a dead node. Its Job would wait for it until the deadline.
    fn is_stuck(&self, now: Timestamp) -> bool {
        !self.has_failed && self.stop_by.is_some_and(|time| now.duration_since(time) > STOP_TIMEOUT)
    }

    /// Checks whether the pod has waited too long to start. Without a pod, the wait counts from the Job's last change,
    /// because an eviction can leave an old Job without a pod for a moment.
    fn is_overdue(&self, job: &Job, now: Timestamp) -> bool {
        let changed = job.managed_fields().iter().filter_map(|manager| manager.time.clone()).max();
        let since = self.created.clone().or(changed).or(job.creation_timestamp());
        !self.has_started && since.is_some_and(|since| now.duration_since(since.0) > START_TIMEOUT)
    }

    /// Checks whether the program has written its result, which it cannot if it is killed.
    fn has_reported(&self) -> bool {
        self.ended.as_ref().is_some_and(|text| serde_json::from_str::<BackupResult>(text).is_ok())
    }

    fn result(&self) -> Option<BackupResult> {
        let text = self.ended.as_ref()?;
        let crashed = |_| BackupResult { backup: Err(format!("the container ended: {}", text.trim())), test: None };
        Some(serde_json::from_str(text).unwrap_or_else(crashed))
    }
}

/// Advances the backup that is first in its cluster's queue. Returns its status if it has just finished.
pub(super) async fn advance(
    client: &Client,
    cached: &MysqlBackup,
    context: Result<&Context<'_>, &Problem>,
) -> Result<Option<MysqlBackupStatus>, CallError> {
    let (backups, jobs) = (pods::api::<MysqlBackup>(client, cached), pods::api::<Job>(client, cached));
    // The cached `MysqlBackup` may still be unfinished after its Job was deleted, and would then get a second Job.
    let backup = Box::pin(call("read the MysqlBackup", get(backups, &cached.name_any()))).await?;
    let Some(backup) = backup.filter(|it| !is_finished(it) && it.metadata.deletion_timestamp.is_none()) else {
        return Ok(None);
    };
    let (name, mut status) = (pods::job_name(&backup), backup.status.clone().unwrap_or_default());
    status.history = status.history.or_else(|| Some(context.ok()?.assignment.history.id.clone()));
    let task = Task::of(&backup.spec);
    status.test_only = task != Ok(Task::Backup);
    let job = Box::pin(call("read the backup's Job", jobs.get_opt(&name))).await?;
    let mut keep_job = false;
    let mut failed_pods = Vec::new();
    let (stage, message) = match &job {
        Some(job) if pods::is_owned(job, &backup) => {
            keep_job = matches!(outcome(job), Outcome::Failed(_));
            Box::pin(observe(client, (job, &backup), context.ok(), &mut status, &mut failed_pods)).await?
        }
        Some(_) => (Stage::Failed, format!("Job {name} exists and does not belong to this backup")),
        None if phase(&backup) == BackupPhase::Running => (Stage::Failed, format!("Job {name} was deleted")),
        None => match task {
            Ok(task) => Box::pin(start(&jobs, &backup, &task, context)).await?,
            Err(why) => (Stage::Failed, why),
        },
    };
    (status.phase, status.message) = (stage.phase(), message);
    // The Job reports a restored table in the place of a test, but it says nothing about the repository.
    if let Some(restore) = status.test.take_if(|_| backup.spec.restore_only.is_some()) {
        status.message = restore.message;
    }
    // Name the clone that a backup waits for.
    if matches!(stage, Stage::Blocked | Stage::Waiting)
        && !status.test_only
        && let Some(clone) = context.ok().and_then(|context| assignment::running_clone(context.builder.cluster))
    {
        status.message = format!("{clone}; {}", status.message);
    }
    let is_unchanged =
        backup.status.as_ref().is_some_and(|it| (it.phase, &it.message) == (status.phase, &status.message));
    if is_unchanged && timeout::has_stalled(client, &backup).await? {
        (status.phase, status.message) = (BackupPhase::Failed, format!("no progress for 24h: {}", status.message));
    }
    if status.phase != BackupPhase::Pending {
        status.start_time.get_or_insert(Time(Timestamp::now()));
    }
    lifecycle::write(client, &backup, status.clone()).await?;
    // Each failed pod holds a volume sized for a full copy of the data. The status now records why it failed.
    let api: Api<Pod> = pods::api(client, &backup);
    for pod in &failed_pods {
        drop(Box::pin(call("delete the pod of a failed attempt", api.delete(pod, &DeleteParams::default()))).await);
    }
    let job = job.filter(|job| pods::is_owned(job, &backup));
    if let Some(job) = job.as_ref().filter(|_| status.phase == BackupPhase::Pending) {
        // The pod is stuck. The next pass creates another Job.
        delete(&jobs, job).await?;
    }
    if matches!(status.phase, BackupPhase::Pending | BackupPhase::Running) {
        return Ok(None);
    }
    // Deleting the Job frees its volume. If the request fails, `ttlSecondsAfterFinished` deletes the Job later.
    if let Some(job) = job.filter(|_| !keep_job) {
        drop(delete(&jobs, &job).await);
    }
    Ok(Some(status))
}

/// Deletes the Job of a failed or stuck backup, to free its volume, which is sized for a full copy of the data.
pub(super) async fn release(client: &Client, backup: &MysqlBackup) -> Result<(), CallError> {
    let jobs: Api<Job> = pods::api(client, backup);
    let name = pods::job_name(backup);
    let job = Box::pin(call("read the backup's Job", jobs.get_opt(&name))).await?;
    match job.filter(|job| pods::is_owned(job, backup)) {
        Some(job) => delete(&jobs, &job).await,
        None => Ok(()),
    }
}

/// Deletes the Job with a UID precondition, because another leader may have created a new Job with the same name.
async fn delete(jobs: &Api<Job>, job: &Job) -> Result<(), CallError> {
    let params = DeleteParams::background().preconditions(Preconditions { uid: job.uid(), resource_version: None });
    Box::pin(call("delete the backup's Job", jobs.delete(&job.name_any(), &params))).await.map(drop)
}

async fn start(
    jobs: &Api<Job>,
    backup: &MysqlBackup,
    task: &Task,
    context: Result<&Context<'_>, &Problem>,
) -> Result<(Stage, String), CallError> {
    // The Job would notice that only after it has restored the whole backup.
    if let (Task::Restore(_), Ok(context)) = (task, context)
        && let Some(why) = context.assignment.sources.lack_of_room()
    {
        return Ok((Stage::Failed, why));
    }
    let clones = *task == Task::Backup;
    let why = match context {
        Err(problem) => problem.message.clone(),
        Ok(context) if clones && context.assignment.sources.primary.is_none() => {
            "the cluster has no writable primary".to_owned()
        }
        Ok(context) if clones && context.assignment.sources.cloning => "a new instance needs a donor first".to_owned(),
        Ok(context) => {
            let job = Box::pin(job(&jobs.clone().into_client(), backup, task, context)).await?;
            match Box::pin(call("create the backup's Job", jobs.create(&PostParams::default(), &job))).await {
                Ok(_) => return Ok((Stage::Working, "starting the Job".to_owned())),
                Err(error) if error.is_refusal() && !error.is_already_exists() => error.to_string(),
                Err(error) => return Err(error),
            }
        }
    };
    Ok(match timeout::of_job(backup).is_some() && timeout::is_old(backup, Timestamp::now()) {
        true => (Stage::Failed, format!("the backup could not start within spec.timeout: {why}")),
        false => (Stage::Blocked, format!("waiting: {why}")),
    })
}

/// Builds the Job, and restricts it to nodes with the instances' CPU architecture, which `CLONE INSTANCE` requires.
async fn job(client: &Client, backup: &MysqlBackup, task: &Task, context: &Context<'_>) -> Result<Job, CallError> {
    let mut job = context.builder.job(backup, task, &context.assignment.sources, Timestamp::now());
    let cluster = context.builder.cluster;
    if *task == Task::Backup
        && cluster.spec.instances.is_some()
        && let Some(found) =
            architecture::of_cluster(client, &backup.namespace().unwrap_or_default(), &cluster.name_any()).await?
    {
        architecture::require(job.spec.get_or_insert_default().template.spec.get_or_insert_default(), &found);
    }
    Ok(job)
}

/// Reads the Job's pods, and sends the running one its assignment. Returns the backup's stage and message, and adds the
/// Job's result to `status`. Adds the pods of earlier attempts to `failed_pods`.
async fn observe(
    client: &Client,
    (job, backup): (&Job, &MysqlBackup),
    context: Option<&Context<'_>>,
    status: &mut MysqlBackupStatus,
    failed_pods: &mut Vec<String>,
) -> Result<(Stage, String), CallError> {
    let api: Api<Pod> = pods::api(client, job);
    let selector = format!("batch.kubernetes.io/controller-uid={}", job.uid().unwrap_or_default());
    let mut attempts = call("list the backup's pods", list_selected(&api, &selector, |pod| Attempt::of(&pod))).await?;
    attempts.sort_by_key(|attempt| attempt.created.clone());
    let result = attempts.iter().rev().find_map(Attempt::result);
    if let Some((stage, message)) = conclude(&outcome(job), result.as_ref(), status) {
        let is_unreported = backup.spec.restore_only.is_some() && !attempts.last().is_some_and(Attempt::has_reported);
        return Ok((stage, if is_unreported { format!("{message}{UNREPORTED}") } else { message }));
    }
    let newest = attempts.pop().unwrap_or_default();
    if newest.is_stuck(Timestamp::now()) {
        return Ok((Stage::Stuck, format!("starting again, because the node of pod {} is down", newest.name)));
    }
    let known = status.message.split_once(EARLIER).and_then(|(_, why)| why.strip_suffix(')'));
    let earlier = result.and_then(|result| result.backup.err()).or_else(|| known.map(str::to_owned));
    failed_pods.extend(attempts.iter().filter(|it| it.has_failed).map(|it| it.name.clone()));
    let is_overdue = attempts.is_empty() && newest.is_overdue(job, Timestamp::now());
    let step = match (&newest.address, context) {
        (Some(address), Some(context)) => context.identity.post(address, ASSIGN, context.assignment).await.ok(),
        _ => None,
    };
    let (stage, step) = match step.or(newest.problem) {
        Some(step) => (Stage::of_step(&step), step),
        None => (Stage::Waiting, format!("waiting for the pod of Job {}", job.name_any())),
    };
    let step = earlier.map_or_else(|| step.clone(), |why| format!("{step}{EARLIER}{why})"));
    Ok(if is_overdue { (Stage::Failed, format!("the Job's pod did not start: {step}")) } else { (stage, step) })
}

/// Returns the final stage and message, or `None` while the backup runs. A backup succeeds only if its pod reports
/// success in its termination message, whatever the Job's status.
fn conclude(job: &Outcome, result: Option<&BackupResult>, status: &mut MysqlBackupStatus) -> Option<(Stage, String)> {
    let ended = match (result.map(|result| &result.backup), job) {
        (Some(Ok(_)), _) if status.test_only => match result.and_then(|result| result.test.as_ref()) {
            Some(Ok(_)) => (Stage::Succeeded, "the restore test has passed".to_owned()),
            _ => (Stage::Failed, "the restore test has failed".to_owned()),
        },
        (Some(Ok(stored)), _) => {
            (status.id, status.bytes) = (Some(stored.id.clone()), stored.bytes.try_into().ok());
            (Stage::Succeeded, format!("stored as {} ({} MiB)", stored.id, stored.bytes.div_ceil(1 << 20)))
        }
        (_, Outcome::Pending | Outcome::Running) => return None,
        (Some(Err(why)), Outcome::Failed(job)) => (Stage::Failed, format!("{why} ({job})")),
        (None, Outcome::Failed(job)) => (Stage::Failed, job.clone()),
        (_, Outcome::Succeeded) => {
            let message =
                "the Job's pod was deleted with its result; status.backup of the cluster lists the stored backups";
            (Stage::Failed, message.to_owned())
        }
    };
    status.test = result.and_then(|result| result.test.clone()).map(|test| RestoreTest {
        result: if test.is_ok() { TestResult::Passed } else { TestResult::Failed },
        time: Time(Timestamp::now()),
        message: test.unwrap_or_else(|why| why),
    });
    Some(ended)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_succeeds_only_by_the_result_of_its_pod() {
        let stored =
            r#"{"backup":{"Ok":{"id":"b","name":"n","time":"2027-01-01T00:00:00Z","bytes":1}},"test":{"Err":"gap"}}"#;
        let conclude = |job: Outcome, ended: Option<&str>| {
            let (attempt, mut status) =
                (Attempt { ended: ended.map(Into::into), ..Attempt::default() }, Default::default());
            let phase = conclude(&job, attempt.result().as_ref(), &mut status).map(|(stage, _)| stage.phase());
            (phase, status.test.map(|test| test.result))
        };
        assert_eq!(conclude(Outcome::Running, Some(stored)), (Some(BackupPhase::Succeeded), Some(TestResult::Failed)));
        assert_eq!(conclude(Outcome::Running, Some("OOMKilled")), (None, None));
        for (job, ended) in
            [(Outcome::Succeeded, None), (Outcome::Succeeded, Some("{}")), (Outcome::Failed("x".into()), None)]
        {
            assert_eq!(conclude(job, ended), (Some(BackupPhase::Failed), None));
        }
    }

    #[test]
    fn killed_pod_has_not_reported() {
        let has_reported =
            |ended: Option<&str>| Attempt { ended: ended.map(Into::into), ..Attempt::default() }.has_reported();
        assert!(has_reported(Some(r#"{"backup":{"Err":"the pod was stopped"},"test":null}"#)));
        assert!(!has_reported(Some("OOMKilled")) && !has_reported(None));
    }

    #[test]
    fn start_is_overdue_after_15_minutes_without_a_change() {
        let (old, recent, now) = ("2027-01-05T09:00:00Z", "2027-01-05T09:15:00Z", "2027-01-05T09:16:00Z");
        let is_overdue = |changed: &str, pod: Option<(&str, &str)>| {
            let job =
                serde_json::json!({ "metadata": { "creationTimestamp": old, "managedFields": [{ "time": changed }] } });
            let pod = pod.map(|(created, phase)| serde_json::json!({ "metadata": { "creationTimestamp": created }, "status": { "phase": phase } }));
            let attempt = pod.map(|pod| Attempt::of(&serde_json::from_value(pod).unwrap())).unwrap_or_default();
            attempt.is_overdue(&serde_json::from_value(job).unwrap(), now.parse().unwrap())
        };
        assert!(is_overdue(old, None) && is_overdue(old, Some((old, "Pending"))));
        assert!(!is_overdue(recent, None), "the pod was just evicted");
        assert!(!is_overdue(old, Some((recent, "Pending"))) && !is_overdue(old, Some((old, "Running"))));
    }
}
