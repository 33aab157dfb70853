//! The `MysqlSwitchover` of a rolling update. Performs no IO.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use serde_json::json;

use super::{digest, spec::Cluster};
use crate::{
    api::{
        FIELD_MANAGER, MysqlSwitchover, MysqlSwitchoverSpec,
        mysql_switchover::{MAX_WRITE_BLOCK, SwitchoverPhase},
    },
    core::{instances::state::Switchover, model::id::ServerAddr},
    k8s::apply::owned_by,
};

/// Time for which the engine repeats failed checks.
const PATIENCE: SignedDuration = SignedDuration::from_secs(30);
/// Time from a refused switchover's creation to the next attempt.
const AFTER_REFUSAL: SignedDuration = SignedDuration::from_secs(60);
/// The same for one that started and did not succeed. Each such attempt blocks writes.
const AFTER_FAILURE: SignedDuration = SignedDuration::from_secs(300);

fn prefix(cluster: &Cluster) -> String {
    format!("{}-update-", cluster.key.name)
}

/// Returns the latest switchover that the controller has requested.
fn latest<'a>(cluster: &Cluster, all: &'a [MysqlSwitchover]) -> Option<&'a MysqlSwitchover> {
    let prefix = prefix(cluster);
    all.iter().filter(|one| one.name_any().starts_with(&prefix)).max_by_key(|one| one.creation_timestamp())
}

fn phase(switchover: &MysqlSwitchover) -> Option<SwitchoverPhase> {
    switchover.status.as_ref()?.phase
}

pub(super) fn state(cluster: &Cluster, all: &[MysqlSwitchover], now: Timestamp) -> Switchover {
    let due =
        |one: &&MysqlSwitchover| !one.spec.dry_run && one.spec.not_before.as_ref().is_none_or(|time| time.0 <= now);
    if all.iter().filter(due).any(|one| !phase(one).is_some_and(SwitchoverPhase::finished)) {
        return Switchover::Running;
    }
    let failed = latest(cluster, all).and_then(|last| {
        let phase = phase(last).filter(|phase| *phase != SwitchoverPhase::Succeeded)?;
        let pause = if phase == SwitchoverPhase::Refused { AFTER_REFUSAL } else { AFTER_FAILURE };
        let message = last.status.as_ref()?.message.as_deref().unwrap_or_default();
        let recent = now.duration_since(last.creation_timestamp()?.0) < pause;
        recent
            .then(|| format!("MysqlSwitchover {} ended as {phase:?} and will be repeated: {message}", last.name_any()))
    });
    failed.map_or(Switchover::Idle, Switchover::Failed)
}

/// Builds the next request. Its name depends on the epoch and on the previous request, so that a repeated step, or
/// another leader, creates the same object.
pub(super) fn request(cluster: &Cluster, all: &[MysqlSwitchover], to: &ServerAddr) -> MysqlSwitchover {
    let suffix = digest(&json!([cluster.uid, cluster.status.epoch, latest(cluster, all).and_then(ResourceExt::uid)]));
    let spec = MysqlSwitchoverSpec {
        cluster_name: cluster.key.name.clone(),
        to: Some(to.to_string()),
        dry_run: false,
        max_write_block: MAX_WRITE_BLOCK,
        not_before: None,
        deadline: Some(Time(Timestamp::now() + PATIENCE)),
        reason: Some("the primary is being updated or replaced".to_owned()),
        requested_by: Some(FIELD_MANAGER.to_owned()),
    };
    let mut object = MysqlSwitchover::new(&format!("{}{}", prefix(cluster), &suffix[..7]), spec);
    // With `generateName`, the finished object is garbage-collected.
    object.metadata.generate_name = Some(prefix(cluster));
    object.metadata.owner_references = Some(vec![owned_by(&cluster.key, &cluster.uid)]);
    object
}
