//! Names of earlier releases that the library keeps for existing programs. They are hidden from its documentation.

use crate::{
    ports::ClusterPorts,
    recovery_limiter::{RecoveryLimiter, RecoveryPermit},
    runner::Runner,
};
use baton_core::model::{id::ClusterKey, time::Mono};

pub use crate::{
    cluster_state as picture, job_executor as carry, probe_schedule as watching, recovery_limiter as turns,
    repair_plan as outlook, runner as recover, what_if as foresee,
};

#[doc(hidden)]
impl<W: ClusterPorts> Runner<W> {
    pub fn left(&self) -> bool {
        Self::is_delegated(self)
    }

    pub fn may_be_left(&self) -> bool {
        Self::may_be_delegated(self)
    }

    pub fn bar_leaving(&mut self, barred: bool) {
        Self::block_delegation(self, barred)
    }
}

#[doc(hidden)]
impl RecoveryLimiter {
    pub fn ask(&self, cluster: &ClusterKey, priority: u32, now: Mono) -> Option<RecoveryPermit> {
        Self::try_acquire(self, cluster, priority, now)
    }
}
