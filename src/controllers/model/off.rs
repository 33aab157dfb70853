//! The settings that stop Baton from acting. They apply even while the rest of a `MysqlCluster` is rejected and an
//! earlier version stays in force.

use std::{collections::BTreeSet, sync::Arc};

use super::desired::Desired;
use crate::{
    core::model::{
        id::ServerAddr,
        policy::{Mode, Policy, ReadOnlyPrimary},
    },
    v1alpha1::MysqlCluster,
};

/// The fields of a spec that turn automatic actions off, as JSON pointers.
pub(crate) const SWITCHES: [&str; 5] = [PAUSED, MODE, INTERMEDIATE, STALLED, READ_ONLY];
const PAUSED: &str = "/paused";
const MODE: &str = "/failover/mode";
const INTERMEDIATE: &str = "/failover/intermediate";
const STALLED: &str = "/failover/stalledPrimary";
const READ_ONLY: &str = "/failover/readOnlyPrimary";

/// Returns the value with which one of the [`SWITCHES`] is off.
pub(crate) fn off_value(switch: &str) -> serde_json::Value {
    if switch == PAUSED { true.into() } else { "DetectOnly".into() }
}

/// Returns the [`SWITCHES`] that are off in a spec.
pub(crate) fn switched_off(spec: &serde_json::Value) -> BTreeSet<&'static str> {
    SWITCHES.into_iter().filter(|switch| spec.pointer(switch) == Some(&off_value(switch))).collect()
}

/// Checks whether a cluster is being deleted and leaves existing servers behind.
pub(crate) fn releases_servers(cluster: &MysqlCluster) -> bool {
    cluster.metadata.deletion_timestamp.is_some() && !cluster.spec.has_only_instances()
}

/// Makes the engine undo its changes to the servers. Without their semi-sync, a failover would have no proof.
pub(crate) fn release(policy: &mut Policy) {
    if policy.semi_sync.take().is_some() {
        (policy.auto, policy.failover.mode) = (false, Mode::DetectOnly);
    }
}

/// The actions that a rejected version of a cluster turns off.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Off {
    switches: BTreeSet<&'static str>,
    /// The message of the global switch, if it has paused all clusters.
    all_paused: Option<String>,
    maintenance: BTreeSet<ServerAddr>,
    /// The result of [`releases_servers`].
    pub(crate) releases: bool,
}

impl Off {
    pub(crate) fn new(spec: &serde_json::Value, all_paused: Option<String>, maintenance: BTreeSet<ServerAddr>) -> Self {
        Self { switches: switched_off(spec), all_paused, maintenance, releases: false }
    }

    /// Returns the last valid version with these actions turned off. Nothing is turned on.
    pub(crate) fn apply(&self, valid: &Arc<Desired>) -> Arc<Desired> {
        if self.switches.is_empty() && self.all_paused.is_none() && self.maintenance.is_empty() && !self.releases {
            return Arc::clone(valid);
        }
        let mut desired = Desired::clone(valid);
        let (policy, is_off) = (&mut desired.policy, |switch| self.switches.contains(switch));
        policy.paused |= is_off(PAUSED) || self.all_paused.is_some();
        policy.all_paused = self.all_paused.clone().or(policy.all_paused.take());
        policy.maintenance.extend(self.maintenance.iter().cloned());
        let failover = &mut policy.failover;
        for (mode, off) in [
            (&mut failover.mode, is_off(MODE)),
            (&mut failover.intermediate, is_off(MODE) || is_off(INTERMEDIATE)),
            (&mut failover.stalled, is_off(STALLED)),
        ] {
            if off {
                *mode = Mode::DetectOnly;
            }
        }
        if is_off(READ_ONLY) || is_off(MODE) && failover.read_only == ReadOnlyPrimary::AfterRestart {
            failover.read_only = ReadOnlyPrimary::DetectOnly;
        }
        if is_off(MODE) && policy.auto {
            (policy.auto, policy.semi_sync, policy.detection.enforce) = (false, None, false);
        }
        if self.releases {
            release(policy);
        }
        Arc::new(desired)
    }
}
