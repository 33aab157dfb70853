//! The controller's part of `spec.restore`: the request to the first instance, its access to the repository, and the
//! outcome in the status.

use k8s_openapi::api::core::v1::{PodSpec, Secret};
use kube::{Api, core::ObjectMeta};
use serde_json::json;

use super::{digest, spec::Cluster, steps::Failure};
use crate::{
    api::mysql_cluster::backup::{
        Restore, RestoreTarget,
        status::{RestorePhase, RestoreStatus},
    },
    backup::{plan::Target, protocol::RestoreRequest},
    controllers::backups::repository,
    core::instances::{
        cause::{Cause, Problem},
        protocol::{Accounts, Restored},
        state::{Instance, State},
    },
    k8s::{conditions::cut, secrets::SecretError},
};

/// Annotation on the pod that restores the data: a hash of `spec.restore`.
pub(super) const ANNOTATION_HASH: &str = "mysql.baton.dev/restore-hash";
/// Maximum length of the GTID set in the status, in bytes.
const GTIDS_MAX: usize = 16 * 1024;

pub(super) async fn request(
    secrets: &Api<Secret>,
    spec: &Restore,
    accounts: Accounts,
) -> Result<RestoreRequest, Failure> {
    let repository = repository::settings(secrets, &spec.repository).await.map_err(|error| match error {
        SecretError::Call(error) => Failure::from(error),
        error => Problem::new(Cause::RestoreFailed, format!("failed to restore: {error}")).into(),
    })?;
    let target = spec.to.as_ref().map_or(Ok(Target::Latest), target);
    let target =
        target.map_err(|why| Problem::new(Cause::InvalidSpec, format!("spec.restore.to is invalid: {why}")))?;
    Ok(RestoreRequest { repository, history: spec.history.clone(), target, accounts })
}

fn target(to: &RestoreTarget) -> Result<Target, String> {
    match (&to.time, &to.before_gtid, &to.backup) {
        (Some(time), None, None) => time.parse().map(Target::Time).map_err(|error| format!("{error}")),
        (None, Some(gtid), None) => gtid.parse().map(Target::Before).map_err(|error| format!("{error}")),
        (None, None, Some(backup)) => Ok(Target::Backup(backup.clone())),
        _ => Err("it needs exactly one of time, beforeGtid and backup".to_owned()),
    }
}

/// Returns the spec of the restore until it has an outcome.
fn pending(cluster: &Cluster) -> Option<&Restore> {
    cluster.object.spec.restore.as_ref().filter(|_| cluster.status.restore.is_none())
}

/// Gives the pod that will restore the data access to the repository, and marks it. Later pods get neither.
pub(super) fn prepare_pod(cluster: &Cluster, instance: &str, metadata: &mut ObjectMeta, pod: &mut PodSpec) {
    let is_first = cluster.status.instances.first().is_some_and(|first| first.name == instance);
    if let Some(spec) = pending(cluster).filter(|_| is_first) {
        repository::add_access(&spec.repository, false, pod);
        metadata.annotations.get_or_insert_default().insert(ANNOTATION_HASH.to_owned(), digest(&json!(spec)));
    }
}

/// Checks whether a pod with this hash must be replaced, because it may be restoring to a target that the spec no longer has.
pub(super) fn is_outdated(cluster: &Cluster, hash: &str) -> bool {
    pending(cluster).is_some_and(|spec| digest(&json!(spec)) != hash)
}

/// Describes the running restore.
pub(super) fn progress(state: &State) -> Option<String> {
    let step = |instance: &Instance| instance.report.as_ref()?.restoring.clone();
    state
        .instances
        .iter()
        .find_map(|instance| Some(format!("restoring {}: {}", state.name_of(instance), step(instance)?)))
}

/// Returns the outcome, which never changes once there is one.
pub(super) fn status(cluster: &Cluster, state: &State) -> Option<RestoreStatus> {
    if cluster.status.restore.is_some() || cluster.object.spec.restore.is_none() {
        return cluster.status.restore.clone();
    }
    if cluster.status.instances.is_empty() && state.instances.iter().any(Instance::had_data) {
        let message = "nothing was restored, because an earlier MysqlCluster with this name has left volumes with data, \
             which the cluster uses; to restore, choose another name";
        return Some(RestoreStatus { phase: RestorePhase::Skipped, message: message.to_owned(), gtids: None });
    }
    let Restored { history, backup, replayed, last_commit, gtids } =
        state.instances.iter().find_map(|instance| instance.report.as_ref()?.restored.as_ref())?;
    let last = last_commit.as_ref().map(|time| format!(", the last committed at {time}")).unwrap_or_default();
    Some(RestoreStatus {
        phase: RestorePhase::Succeeded,
        message: format!("restored backup {backup} of {history} and {replayed} archived transactions{last}"),
        gtids: Some(cut(gtids, GTIDS_MAX).to_owned()),
    })
}
