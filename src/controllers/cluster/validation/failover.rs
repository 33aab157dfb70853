//! Converts `spec.detection`, `spec.failover` and `spec.durability` to the core's policy types.

use crate::{
    core::model::policy::{DataLoss, Detection, Failover, Mode, OldPrimary, ReadOnlyPrimary, SemiSync, Tier},
    v1alpha1::{mysql_cluster as wire, mysql_cluster::MysqlClusterSpec},
};

pub(super) fn detection(spec: &MysqlClusterSpec) -> Detection {
    let tier = match spec.detection.tier {
        wire::Tier::Fast => Tier::Fast,
        wire::Tier::Standard => Tier::Standard,
        wire::Tier::Relaxed => Tier::Relaxed,
    };
    let heartbeat_ms = spec.detection.heartbeat_interval.map(crate::v1alpha1::common::Duration::as_ms);
    let enforce = spec.detection.replication_settings == wire::ReplicationSettings::Enforce;
    let found = Detection::of(tier, heartbeat_ms, enforce);
    Detection {
        stall_ms: spec.detection.stall_after.map_or(found.stall_ms, crate::v1alpha1::common::Duration::as_ms),
        write_canary: spec.detection.write_canary.is_enabled(),
        ..found
    }
}

pub(super) fn failover(spec: &MysqlClusterSpec) -> Failover {
    let given = &spec.failover;
    Failover {
        mode: mode(given.mode),
        intermediate: mode(given.intermediate),
        stalled: mode(given.stalled_primary),
        read_only: match given.read_only_primary {
            wire::ReadOnlyPrimary::Automatic => ReadOnlyPrimary::Automatic,
            wire::ReadOnlyPrimary::AfterRestart => ReadOnlyPrimary::AfterRestart,
            wire::ReadOnlyPrimary::DetectOnly => ReadOnlyPrimary::DetectOnly,
        },
        by_job: given.executor == wire::Executor::Job,
        data_loss: given.data_loss.map(|choice| match choice {
            wire::DataLoss::Refuse => DataLoss::Refuse,
            wire::DataLoss::Accept => DataLoss::Accept,
        }),
        block_ms: given.block_period.as_ms(),
        priority: given.priority,
        detach_lost: given.detach_lost,
        old_primary: match given.old_primary {
            wire::OldPrimary::Rejoin => OldPrimary::Rejoin,
            wire::OldPrimary::Fence => OldPrimary::Fence,
            wire::OldPrimary::Leave => OldPrimary::Leave,
        },
        rebuild: given.rebuild == wire::Rebuild::Clone,
        rebuild_timeout_ms: given.rebuild_timeout.as_ms(),
        keep_records: given.keep_records,
    }
}

fn mode(given: wire::Mode) -> Mode {
    match given {
        wire::Mode::Automatic => Mode::Automatic,
        wire::Mode::DetectOnly => Mode::DetectOnly,
    }
}

/// Returns the semi-sync policy, unless `durability.mode` is `AsFound`. `acks` and `zones` default to 1.
pub(super) fn semi_sync(spec: &MysqlClusterSpec) -> Option<SemiSync> {
    let (acks, zones) = (spec.durability.acks.unwrap_or(1), spec.durability.zones.unwrap_or(1));
    match spec.durability_mode() {
        wire::DurabilityMode::Auto => Some(SemiSync::AUTO),
        wire::DurabilityMode::SemiSync => Some(SemiSync { acks, zones, lowers: false }),
        wire::DurabilityMode::AsFound => None,
    }
}

/// Returns the factor by which background checks run less often. They would otherwise cost more CPU than the probes of
/// the tier `Relaxed`, which is meant for large fleets.
pub(super) fn check_factor(spec: &MysqlClusterSpec) -> Option<u32> {
    (detection(spec).tier == Tier::Relaxed).then_some(5)
}
