//! Creates unscheduled `MysqlBackup`s, writes the status of every `MysqlBackup`, and deletes obsolete ones.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, PostParams},
};
use serde_json::json;

use super::{
    objects::{Objects, phase},
    pods,
};
use crate::{
    backup::{
        estimate,
        protocol::{ArchiveReport, Summary},
    },
    controllers::model::{digest, repository::history_id},
    k8s::{
        conditions::{self, cut},
        deadline::{CallError, call},
        status::write_once,
    },
    v1alpha1::{
        MysqlBackup, MysqlBackupSpec, MysqlBackupStatus, MysqlCluster,
        mysql_backup::{BackupPhase, LABEL_SCHEDULE},
    },
};

/// Time after a failed backup before Baton starts an unscheduled one.
const RETRY_AFTER: SignedDuration = SignedDuration::from_mins(10);
/// Time after a successful backup before Baton starts an unscheduled one, if the archiver still asks for it.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_mins(1);
/// Number of failed `MysqlBackup`s that are kept, among those that Baton created.
const FAILURES_KEPT: usize = 3;
/// Maximum length of a message, in bytes.
const MESSAGE_MAX: usize = 2048;

/// Creates a `MysqlBackup` unless it exists, and labels it as created by Baton. `schedule` is the name of its
/// `MysqlBackupSchedule`, or empty for an unscheduled backup.
pub(super) async fn create(client: &Client, mut backup: MysqlBackup, schedule: &str) -> Result<(), CallError> {
    backup.labels_mut().insert(LABEL_SCHEDULE.to_owned(), schedule.to_owned());
    let api: Api<MysqlBackup> = pods::api(client, &backup);
    match Box::pin(call("create a MysqlBackup", api.create(&PostParams::default(), &backup))).await {
        Err(error) if !error.is_already_exists() => Err(error),
        _ => Ok(()),
    }
}

/// Adds the conditions and the completion time that match `status.phase`, and writes the status by compare-and-swap if
/// it differs.
pub(super) async fn write(
    client: &Client,
    backup: &MysqlBackup,
    mut status: MysqlBackupStatus,
) -> Result<(), CallError> {
    let (now, before) = (Timestamp::now(), backup.status.clone().unwrap_or_default());
    let succeeded = match status.phase {
        BackupPhase::Pending | BackupPhase::Running => None,
        phase => Some(phase != BackupPhase::Failed),
    };
    status.observed_generation = backup.metadata.generation;
    status.message = cut(&status.message, MESSAGE_MAX).to_owned();
    status.completion_time = status.completion_time.or(succeeded.map(|_| Time(now)));
    let wanted = conditions::once(&status.phase, succeeded, &status.message);
    status.conditions = conditions::render(&before.conditions, &wanted, backup.metadata.generation, now);
    Box::pin(write_once(&pods::api::<MysqlBackup>(client, backup), backup, status)).await
}

/// Deletes or expires obsolete `MysqlBackup`s, and creates one if the archiver's report calls for it. The archiver must
/// have made `summary` of the repository after the last backup finished.
pub(super) async fn follow(
    client: &Client,
    cluster: &MysqlCluster,
    objects: &Objects,
    summary: &Summary,
    report: &ArchiveReport,
) -> Result<(), CallError> {
    for (backup, status) in objects.finished(&history_id(cluster)) {
        // Nothing else writes the status of a finished backup that has become readable again.
        if status.conditions.iter().any(|condition| condition.reason == "Unreadable") {
            write(client, backup, status.clone()).await?;
        }
    }
    let finished = objects.attempted(&history_id(cluster));
    let failed: Vec<_> = finished.iter().filter(|(it, _)| phase(it) == BackupPhase::Failed && is_own(it)).collect();
    for (backup, _) in failed.iter().rev().skip(FAILURES_KEPT) {
        delete(client, backup).await?;
    }
    for (backup, status) in finished.iter().filter(|(it, _)| phase(it) == BackupPhase::Succeeded) {
        if summary.partial || summary.backups.iter().any(|stored| Some(&stored.id) == status.id.as_ref()) {
            continue;
        }
        let message = "the backup is no longer in the cluster's repository".to_owned();
        match is_own(backup) {
            true => delete(client, backup).await?,
            false => {
                write(client, backup, MysqlBackupStatus { phase: BackupPhase::Expired, message, ..(*status).clone() })
                    .await?
            }
        }
    }
    let rested = finished.last().is_none_or(|(_, last)| {
        let pause = if last.phase == BackupPhase::Failed { RETRY_AFTER } else { REPEAT_AFTER };
        last.completion_time.as_ref().is_none_or(|time| Timestamp::now().duration_since(time.0) >= pause)
    });
    let is_needed = summary.need.is_some() || is_near_limit(cluster, report);
    if is_needed && objects.queue().is_empty() && rested && report.bypassed_by.is_none() {
        let (cluster_name, hash) =
            (cluster.name_any(), digest(&json!([cluster.uid(), summary.revision, summary.backups])));
        let metadata = pods::metadata(format!("{cluster_name}-auto-{hash}"), &cluster_name, cluster);
        let spec = MysqlBackupSpec::new(cluster_name);
        create(client, MysqlBackup { metadata, spec, status: None }, "").await?;
    }
    Ok(())
}

/// Checks whether `spec.backup.backUpNearLimit` calls for a backup.
fn is_near_limit(cluster: &MysqlCluster, report: &ArchiveReport) -> bool {
    let limit = cluster.spec.backup.as_ref().filter(|it| it.back_up_near_limit).and_then(|it| it.restore_time_limit);
    limit
        .zip(report.restore_s.zip(report.replay_s))
        .is_some_and(|(limit, (restore_s, replay_s))| estimate::needs_backup(restore_s, replay_s, limit.as_ms() / 1000))
}

fn is_own(backup: &MysqlBackup) -> bool {
    backup.labels().contains_key(LABEL_SCHEDULE)
}

async fn delete(client: &Client, backup: &MysqlBackup) -> Result<(), CallError> {
    let (api, name) = (pods::api::<MysqlBackup>(client, backup), backup.name_any());
    match Box::pin(call("delete a MysqlBackup", api.delete(&name, &DeleteParams::default()))).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_causes_a_backup_only_on_request() {
        let is_due = |on: bool, replay_s: Option<u64>| {
            let backup = json!({ "volume": { "claimName": "c" }, "restoreTimeLimit": "1h", "backUpNearLimit": on });
            let cluster = serde_json::from_value(json!({ "metadata": {}, "spec": { "backup": backup } })).unwrap();
            is_near_limit(&cluster, &ArchiveReport { restore_s: Some(3000), replay_s, ..ArchiveReport::default() })
        };
        assert!(is_due(true, Some(2000)) && !is_due(false, Some(2000)));
        assert!(!is_due(true, None), "the archiver has no estimate of the replay");
    }
}
