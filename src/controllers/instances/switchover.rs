//! The `MysqlSwitchover` of a rolling update. Performs no IO.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use serde_json::json;

use super::spec::Cluster;
use crate::{
    controllers::{failover::switchovers::ATTEMPTS_MAX, model::digest},
    core::{instances::state::Switchover, model::id::ServerAddr},
    k8s::apply::owned_by,
    v1alpha1::{
        Expected, FIELD_MANAGER, MysqlSwitchover, MysqlSwitchoverSpec,
        mysql_switchover::{MAX_WRITE_BLOCK, SwitchoverPhase},
    },
};

/// Time for which the engine retries a switchover's failed checks before it refuses the switchover.
const PATIENCE: SignedDuration = SignedDuration::from_secs(30);
/// Time from a refused switchover's creation to the next attempt.
const AFTER_REFUSAL: SignedDuration = SignedDuration::from_secs(60);
/// Time from a failed switchover's creation to the next attempt. It is longer, because each such attempt blocks writes.
const AFTER_FAILURE: SignedDuration = SignedDuration::from_secs(300);
/// Replaces `AFTER_FAILURE` after fewer than `ATTEMPTS_MAX` rollbacks in a row. The cause of a rollback is often brief,
/// such as a slow API server.
const AFTER_ROLLBACK: SignedDuration = SignedDuration::from_secs(10);

fn prefix(cluster: &Cluster) -> String {
    format!("{}-update-", cluster.key.name)
}

/// Returns the switchovers that the controller has requested, the latest first.
fn newest_first<'a>(prefix: &str, all: &'a [MysqlSwitchover]) -> Vec<&'a MysqlSwitchover> {
    let mut own: Vec<_> = all.iter().filter(|one| one.name_any().starts_with(prefix)).collect();
    own.sort_by_key(|one| one.creation_timestamp());
    own.reverse();
    own
}

fn phase(switchover: &MysqlSwitchover) -> Option<SwitchoverPhase> {
    switchover.status.as_ref()?.phase
}

pub(super) fn state(cluster: &Cluster, all: &[MysqlSwitchover], now: Timestamp) -> Switchover {
    state_of(&prefix(cluster), all, now)
}

/// Returns the state of the cluster's switchovers. Those that this controller created have names starting with
/// `prefix`.
fn state_of(prefix: &str, all: &[MysqlSwitchover], now: Timestamp) -> Switchover {
    let due =
        |one: &&MysqlSwitchover| !one.spec.dry_run && one.spec.not_before.as_ref().is_none_or(|time| time.0 <= now);
    if all.iter().filter(due).any(|one| !phase(one).is_some_and(SwitchoverPhase::finished)) {
        return Switchover::Running;
    }
    let own = newest_first(prefix, all);
    let within = |last: &MysqlSwitchover, pause: SignedDuration| {
        last.creation_timestamp().is_some_and(|created| now.duration_since(created.0) < pause)
    };
    let rollbacks = own.iter().take_while(|one| phase(one) == Some(SwitchoverPhase::RolledBack)).count();
    if let Some(last) = own.first().filter(|_| (1..ATTEMPTS_MAX).contains(&rollbacks)) {
        return if within(last, AFTER_ROLLBACK) { Switchover::Running } else { Switchover::Idle };
    }
    let failed = own.first().and_then(|last| {
        let phase = phase(last).filter(|phase| *phase != SwitchoverPhase::Succeeded)?;
        let pause = if phase == SwitchoverPhase::Refused { AFTER_REFUSAL } else { AFTER_FAILURE };
        let message = last.status.as_ref()?.message.as_deref().unwrap_or_default();
        within(last, pause)
            .then(|| format!("MysqlSwitchover {} ended as {phase:?} and will be repeated: {message}", last.name_any()))
    });
    failed.map_or(Switchover::Idle, Switchover::Failed)
}

/// Builds the next `MysqlSwitchover`. Its name depends on the epoch and on the previous switchover, so that a repeated
/// step, or another leader, creates the same object.
pub(super) fn request(cluster: &Cluster, all: &[MysqlSwitchover], to: &ServerAddr) -> MysqlSwitchover {
    let previous = newest_first(&prefix(cluster), all).first().and_then(|last| last.uid());
    let suffix = digest(&json!([cluster.uid, cluster.status.epoch, previous]));
    let spec = MysqlSwitchoverSpec {
        cluster_name: cluster.key.name.clone(),
        to: Some(to.to_string()),
        dry_run: false,
        max_write_block: MAX_WRITE_BLOCK,
        not_before: None,
        deadline: Some(Time(Timestamp::now() + PATIENCE)),
        reason: Some("the primary is being updated or replaced".to_owned()),
        requested_by: Some(FIELD_MANAGER.to_owned()),
        expected: Some(Expected { primary: None, epoch: Some(cluster.status.epoch.unwrap_or_default()) }),
    };
    let mut object = MysqlSwitchover::new(&format!("{}{}", prefix(cluster), &suffix[..7]), spec);
    // The operator garbage-collects a finished `MysqlSwitchover` that has `generateName`.
    object.metadata.generate_name = Some(prefix(cluster));
    object.metadata.owner_references = Some(vec![owned_by(&cluster.key, &cluster.uid)]);
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state `after_s` seconds after the last of the switchovers, which are a second apart.
    fn state_after(phases: &[&str], after_s: i64) -> Switchover {
        let at = |second: usize| Timestamp::from_second(i64::try_from(second).unwrap()).unwrap();
        let object = |(index, phase): (usize, &&str)| {
            serde_json::from_value(json!({
                "metadata": { "name": format!("shop-update-{index}"), "creationTimestamp": at(index).to_string() },
                "spec": { "clusterName": "shop" },
                "status": { "phase": phase },
            }))
            .unwrap()
        };
        let all: Vec<MysqlSwitchover> = phases.iter().enumerate().map(object).collect();
        state_of("shop-update-", &all, at(phases.len() - 1) + SignedDuration::from_secs(after_s))
    }

    #[test]
    fn rollback_blocks_the_update_only_the_third_time_in_a_row() {
        let back = "RolledBack";
        assert_eq!(state_after(&[back], 5), Switchover::Running);
        assert_eq!(state_after(&[back, "Succeeded", back, back], 10), Switchover::Idle);
        assert!(matches!(state_after(&[back, back, back], 299), Switchover::Failed(_)));
        assert_eq!(state_after(&[back, back, back], 300), Switchover::Idle);
        assert!(matches!(state_after(&["Failed"], 10), Switchover::Failed(_)));
    }
}
