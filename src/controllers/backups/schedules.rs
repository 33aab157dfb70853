//! Creates the backups of a `MysqlBackupSchedule`, and writes its status.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, Client, ResourceExt};

use super::{Problem, cron::Schedule, lifecycle, objects::Objects, pods};
use crate::{
    k8s::{
        conditions::{self, DesiredCondition},
        deadline::CallError,
        status::write_once,
    },
    v1alpha1::{
        MysqlBackup, MysqlBackupSchedule, MysqlBackupScheduleStatus, MysqlBackupSpec, common::Truth,
        mysql_backup::LABEL_SCHEDULE,
    },
};

/// Time after which a scheduled backup that neither has succeeded nor is running counts as late.
const LATE_AFTER: SignedDuration = SignedDuration::from_hours(1);

fn parse(schedule: &MysqlBackupSchedule) -> Result<Schedule, String> {
    Schedule::parse(&schedule.spec.schedule, schedule.spec.time_zone.as_deref())
}

fn created(schedule: &MysqlBackupSchedule) -> Timestamp {
    schedule.creation_timestamp().map(|time| time.0).unwrap_or_default()
}

/// Returns the time at which the schedule's next backup is due, or the reason why the schedule cannot run.
fn due(schedule: &MysqlBackupSchedule, last: Option<&Time>, blocked: Option<&Problem>) -> Result<Timestamp, Problem> {
    let due = parse(schedule).and_then(|times| times.next(last.map_or_else(|| created(schedule), |time| time.0)));
    let due = due.map_err(|why| Problem::new("InvalidSchedule", why))?;
    blocked.cloned().map_or(Ok(due), Err)
}

/// Creates a backup if one is due and the previous one has finished. `blocked` is the reason why the cluster cannot be
/// backed up.
pub(super) async fn reconcile(
    client: &Client,
    schedule: &MysqlBackupSchedule,
    objects: &Objects,
    blocked: Option<&Problem>,
    now: Timestamp,
) -> Result<(), CallError> {
    let (name, before) = (schedule.name_any(), schedule.status.clone().unwrap_or_default());
    let mut last = before.last_schedule_time.clone();
    let busy = objects.queue().iter().any(|backup| backup.labels().get(LABEL_SCHEDULE) == Some(&name));
    let due_now =
        due(schedule, last.as_ref(), blocked).ok().filter(|due| *due <= now && !busy && !schedule.spec.suspend);
    if let Some(due) = due_now {
        // The name is derived from `status.lastScheduleTime`, so that a retry creates no second backup.
        let (spec, backup_name) = (&schedule.spec, format!("{name}-{}", due.as_second() / 60));
        let metadata = pods::metadata(backup_name, &spec.cluster_name, schedule);
        let mut backup = MysqlBackupSpec::new(spec.cluster_name.clone());
        backup.verify = spec.verify;
        backup.timeout = spec.timeout;
        lifecycle::create(client, MysqlBackup { metadata, spec: backup, status: None }, &name).await?;
        last = Some(Time(now));
    }
    let next = due(schedule, last.as_ref(), blocked);
    let (reason, message) = match &next {
        Ok(_) if schedule.spec.suspend => ("Suspended", "spec.suspend is true"),
        Ok(_) => ("Scheduled", ""),
        Err(problem) => (problem.reason.as_str(), problem.message.as_str()),
    };
    let wanted = [("Ready", next.is_ok()), ("Stalled", next.is_err())]
        .map(|(kind, holds)| DesiredCondition::new(kind, Truth::from(holds), reason, message));
    let status = MysqlBackupScheduleStatus {
        observed_generation: schedule.metadata.generation,
        last_schedule_time: last,
        conditions: conditions::render(&before.conditions, &wanted, schedule.metadata.generation, now),
        next_schedule_time: next.ok().filter(|_| !schedule.spec.suspend).map(Time),
    };
    let api = Api::namespaced(client.clone(), &schedule.namespace().unwrap_or_default());
    Box::pin(write_once(&api, schedule, status)).await
}

/// Returns a message about the first schedule that is invalid or whose backup is overdue. `newest` is the time of the
/// newest usable backup.
pub(super) fn late(objects: &Objects, newest: Timestamp, now: Timestamp) -> Option<String> {
    let running = !objects.queue().is_empty();
    objects.schedules().filter(|schedule| !schedule.spec.suspend).find_map(|schedule| {
        let (name, first) = (schedule.name_any(), newest.max(created(schedule)));
        let times = parse(schedule).and_then(|times| times.next(first).and_then(|due| Ok((due, times.next(due)?))));
        match times {
            Err(why) => Some(format!("MysqlBackupSchedule {name} creates no backups: {why}")),
            Ok((due, following)) => (now.duration_since(due) > LATE_AFTER && (!running || now > following))
                .then(|| format!("MysqlBackupSchedule {name} was due at {due}, and no backup has succeeded since")),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;

    #[test]
    fn backup_is_late_after_an_hour_or_while_running_after_a_whole_period() {
        let metadata = json!({ "name": "nightly", "creationTimestamp": "2027-01-01T00:00:00Z" });
        let is_late = |schedule: &str, running: bool, now: &str| {
            let object = |spec| json!({ "metadata": metadata, "spec": spec });
            let schedule = serde_json::from_value(object(json!({ "clusterName": "shop", "schedule": schedule })));
            let backup = serde_json::from_value(object(json!({ "clusterName": "shop" }))).unwrap();
            let backups = running.then(|| Arc::new(backup)).into_iter().collect();
            let objects = Objects { backups, schedules: vec![Arc::new(schedule.unwrap())], ..Objects::default() };
            late(&objects, "2027-01-04T02:10:00Z".parse().unwrap(), now.parse().unwrap()).is_some()
        };
        assert!(
            !is_late("0 2 * * *", false, "2027-01-05T02:59:00Z") && is_late("0 2 * * *", false, "2027-01-05T03:01:00Z")
        );
        assert!(
            !is_late("0 2 * * *", true, "2027-01-05T23:00:00Z") && is_late("0 2 * * *", true, "2027-01-06T02:01:00Z")
        );
        assert!(is_late("0 25 * * *", false, "2027-01-04T02:11:00Z"));
    }
}
