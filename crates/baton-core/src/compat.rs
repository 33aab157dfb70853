//! Names of earlier releases that the library keeps for existing programs. They are hidden from its documentation.

use crate::{
    failover::recovery::{Cause, leave::When, machine::Machine},
    model::{
        durability::Durability,
        gtid::GtidSet,
        id::ServerAddr,
        policy::Policy,
        snapshot::{ServerState, Snapshot, lost_transactions::LostTransactions},
        time::Mono,
        version::Version,
    },
};

pub use crate::{
    diagnose::{analysis, discovery, quarantine, readers},
    failover::{candidate, cooldown as throttle, executor_lease as claim, hook, recovery, reopen, request, switchover},
    maintain::{housekeeping, operation, rebuild, relocation, repair, semi_sync},
    model::{
        action as step, durability, gtid, id, membership, observation, pods, policy, snapshot, time, topology, version,
    },
    report::{consul_keys as keys, live, prediction as prognosis, readiness, server_death as death, status},
};

#[doc(hidden)]
impl Policy {
    pub fn rests(&self, addr: &ServerAddr) -> Option<&'static str> {
        Self::exclusion_reason(self, addr)
    }

    pub fn tends_primary(&self) -> bool {
        Self::may_release_commits(self)
    }
}

#[doc(hidden)]
impl ServerState {
    pub fn looked_at(&self) -> Option<Mono> {
        Self::probed_at(self)
    }

    pub fn made_anew(self, here: Self) -> Self {
        Self::merge_recreated(self, here)
    }
}

#[doc(hidden)]
impl LostTransactions {
    pub fn made_good(&self, all: &GtidSet) -> bool {
        Self::is_covered_by(self, all)
    }
}

#[doc(hidden)]
impl Durability {
    pub fn strangers(snapshot: &Snapshot, primary: &ServerAddr) -> u32 {
        Self::unknown_replicas_to_report(snapshot, primary)
    }
}

#[doc(hidden)]
impl Version {
    pub fn tells_what_is_applied(&self) -> bool {
        Self::shows_applying_transaction(self)
    }

    pub fn tells_sources_of_settings(&self) -> bool {
        Self::has_variables_info(self)
    }
}

#[doc(hidden)]
impl Cause {
    pub fn hands_over(&self) -> bool {
        Self::is_switchover(self)
    }

    pub fn spares_the_living(&self) -> bool {
        Self::old_primary_may_be_alive(self)
    }
}

#[doc(hidden)]
impl Machine {
    pub fn tells_all(&self) -> bool {
        self.record_suffices_for_job()
    }

    pub fn leave_to(&mut self, name: String, when: When) {
        Self::hand_off_to(self, name, when)
    }

    pub fn bar_leaving(&mut self, barred: bool) {
        Self::block_handoff(self, barred)
    }

    pub fn may_be_left(&self) -> bool {
        Self::may_be_handed_off(self)
    }

    pub fn give_up_on(&mut self, gone: &[ServerAddr], snapshot: &Snapshot, policy: &Policy) -> bool {
        Self::declare_gone(self, gone, snapshot, policy)
    }

    pub fn left_halfway(&self) -> bool {
        Self::is_irreversible(self)
    }

    pub fn lose_primary(&mut self) {
        Self::note_primary_dead(self)
    }
}
