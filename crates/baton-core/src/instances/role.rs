//! The role of a cluster, and every question of the planner whose answer depends on it.

use super::state::{Instance, State, Switchover};

/// The persisted role of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The cluster has no source, or is the primary side.
    Primary,
    /// The cluster has a source, but no role yet. Its first server may have to be a copy.
    Undecided,
    /// The primary side stops its writes.
    Demoting,
    /// The cluster is a standby that needs a copy of its source.
    Copying,
    /// The cluster follows its source. Its read-only head has the place of the primary.
    Standby {
        /// Whether the engine follows the persisted head, and that replicates from no other instance.
        head_is_ready: bool,
    },
}

impl State {
    /// Removes the instances up to `retired_through`, which have an earlier copy of the source and have left the cluster.
    pub fn without_earlier_copy(mut self, retired_through: Option<u32>) -> Self {
        let retired = self.instances.extract_if(.., |instance| Some(instance.number) <= retired_through);
        let retired = retired.filter(|it| it.claim.as_ref().is_some_and(|claim| !claim.deleting));
        self.retired = retired.map(|instance| instance.number).collect();
        // An engine that still runs describes the earlier copy, which must not be cloned.
        self.engine.take_if(|_| self.role == Role::Copying);
        self
    }

    /// Checks whether the cluster confirms no commits, and therefore has neither semi-sync nor switchovers.
    pub(super) fn is_standby(&self) -> bool {
        matches!(self.role, Role::Copying | Role::Standby { .. })
    }

    /// Checks whether the cluster does the work of its role: its primary is writable, or its head is ready.
    pub fn is_serving(&self) -> bool {
        match self.role {
            Role::Standby { head_is_ready } => head_is_ready && self.primary().is_some(),
            _ => self.is_writable(),
        }
    }

    /// Checks whether the instances have shut down as the spec asks.
    pub fn is_stopped(&self) -> bool {
        self.spec.stopped && self.instances.iter().all(|instance| instance.pod.is_none())
    }

    /// Returns the number of semi-sync ACKs that a commit needs.
    pub fn acks(&self) -> usize {
        if self.is_standby() { 0 } else { self.spec.acks }
    }

    /// Checks whether the cluster serves, and commits wait for as many ACKs as they need.
    pub(super) fn is_durable(&self) -> bool {
        self.is_serving() && self.primary().is_some_and(|primary| primary.wait_count >= self.acks())
    }

    /// Checks whether the cluster does not serve, or commits hang for lack of ACKs.
    pub(super) fn is_stuck(&self) -> bool {
        !self.is_serving() || !self.is_standby() && self.primary().is_some_and(|it| it.acking < it.wait_count)
    }

    /// Checks whether commits would hang without an instance.
    pub(super) fn commits_need(&self, instance: &Instance) -> bool {
        !self.is_standby() && !self.can_spare(instance)
    }

    /// Checks whether a failover needs an instance, because it is a persisted semi-sync replica.
    pub(super) fn failover_needs(&self, instance: &Instance) -> bool {
        !self.is_standby() && instance.server.as_ref().is_some_and(|server| server.listed)
    }

    /// Checks whether an instance must keep running, because commits or a failover need it. The last semi-sync replica
    /// of a primary that may run alone has no successor to wait for.
    pub(super) fn must_keep(&self, instance: &Instance) -> bool {
        let own_acks = usize::from(instance.server.as_ref().is_some_and(|server| server.acks));
        let is_last = self.primary().is_some_and(|it| it.may_run_alone && it.acking <= own_acks);
        self.commits_need(instance) || self.failover_needs(instance) && !is_last
    }

    /// Returns the state of the switchovers that a plan must wait for.
    pub(super) fn awaited_switchover(&self) -> &Switchover {
        if self.is_standby() { &Switchover::Idle } else { &self.switchover }
    }
}
