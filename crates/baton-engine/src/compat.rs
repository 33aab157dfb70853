//! Names of earlier releases that the library keeps for existing programs. They are hidden from its documentation.

use crate::{
    ports::ClusterPorts,
    recover::Runner,
    turns::{RecoveryLimiter, RecoveryPermit},
};
use baton_core::{id::ClusterKey, time::Mono};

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
