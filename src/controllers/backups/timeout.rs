//! The meaning of a backup's `spec.timeout`. A value that the user has chosen limits the whole run. The default limits only
//! the time without progress, so that a large database needs no setting.

use jiff::{SignedDuration, Timestamp};
use kube::{Api, Client, ResourceExt};

use super::pods;
use crate::{
    k8s::deadline::{CallError, call},
    v1alpha1::{MysqlBackup, mysql_backup},
};

fn limit(backup: &MysqlBackup) -> SignedDuration {
    SignedDuration::from_secs((backup.spec.timeout.as_ms() / 1000).min(i32::MAX.unsigned_abs().into()).cast_signed())
}

/// Returns the time limit of the backup's Job, or `None` if only progress counts.
pub(super) fn of_job(backup: &MysqlBackup) -> Option<SignedDuration> {
    (backup.spec.timeout != mysql_backup::timeout()).then(|| limit(backup))
}

/// Checks whether the backup is older than its timeout.
pub(super) fn is_old(backup: &MysqlBackup, now: Timestamp) -> bool {
    backup.creation_timestamp().is_some_and(|created| now.duration_since(created.0) > limit(backup))
}

/// Checks whether a backup with the default timeout has not changed for that long. Its status changes with each step and
/// percent, and while it waits for a donor, with the share of the other clone.
pub(super) async fn has_stalled(client: &Client, backup: &MysqlBackup) -> Result<bool, CallError> {
    let now = Timestamp::now();
    if of_job(backup).is_some() || !is_old(backup, now) {
        return Ok(false);
    }
    let api: Api<MysqlBackup> = pods::api(client, backup);
    let whole = Box::pin(call("read the MysqlBackup", api.get_metadata(&backup.name_any()))).await?;
    Ok(is_unchanged(&whole, limit(backup), now))
}

fn is_unchanged(object: &impl ResourceExt, limit: SignedDuration, now: Timestamp) -> bool {
    let of_status = object.managed_fields().iter().filter(|manager| manager.subresource.as_deref() == Some("status"));
    let changed = of_status.filter_map(|manager| manager.time.clone()).max();
    changed.is_some_and(|changed| now.duration_since(changed.0) > limit)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn backup(spec: &Value, status_written: &str) -> MysqlBackup {
        let managers = json!([{ "time": "2027-01-03T12:00:00Z" }, { "subresource": "status", "time": status_written }]);
        let metadata = json!({ "creationTimestamp": "2027-01-01T00:00:00Z", "managedFields": managers });
        serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap()
    }

    #[test]
    fn default_timeout_measures_progress_and_a_chosen_one_the_whole_run() {
        let (default, now) = (json!({ "clusterName": "shop" }), "2027-01-03T12:00:00Z".parse().unwrap());
        let [advancing, stalled] = ["2027-01-03T11:00:00Z", "2027-01-02T11:00:00Z"].map(|time| backup(&default, time));
        assert_eq!((of_job(&advancing), is_old(&advancing, now)), (None, true));
        assert!(!is_unchanged(&advancing, limit(&advancing), now) && is_unchanged(&stalled, limit(&stalled), now));
        let chosen = backup(&json!({ "clusterName": "shop", "timeout": "4h" }), "2027-01-03T11:00:00Z");
        assert_eq!(of_job(&chosen), Some(SignedDuration::from_hours(4)));
    }
}
