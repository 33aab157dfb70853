//! The rules that every plan must follow. They are checked against the model, not against the planner's view of it.
//!
//! The model itself checks that no second database is created, that data never starts under an older version, and that
//! a writable primary has every confirmed commit.

use super::world::{Pod, World};
use crate::instances::{
    plan::Step,
    state::{Data, Instance, State},
};

impl World {
    pub(super) fn check_invariants(&self, state: &State) {
        for step in &self.plan.steps {
            match *step {
                Step::Bootstrap(_) => {
                    let used = self.confirmed > 0 || self.current_disks().any(|disk| disk.claim.data != Data::Empty);
                    self.require(!used, "a cluster that has had data is bootstrapped");
                }
                Step::DeleteClaim(number) => self.check_deleted_claim(number),
                Step::DeletePod(number, _) if !(self.spec.stopped && self.spec.standalone) => {
                    self.check_deleted_pod(state, number);
                }
                _ => {}
            }
        }
        self.check_unproven_revisions(state);
        self.check_role(state);
    }

    fn check_deleted_claim(&self, number: u32) {
        let Some(data) = self.data(number).filter(|_| self.disks[&number].claim.data != Data::Empty) else { return };
        let primary = self.engine.primary.filter(|primary| *primary != number).and_then(|primary| self.data(primary));
        let covered = !data.errant && primary.is_some_and(|primary| primary.position >= data.position);
        self.require(covered, "a claim is deleted although the primary lacks some of its data");
    }

    fn check_deleted_pod(&self, state: &State, number: u32) {
        let serves = |number: &u32| self.pods.get(number).is_some_and(|pod| pod.is_up() && !pod.deleting);
        if !serves(&number) {
            return;
        }
        let others = || state.instances.iter().filter(|other| other.number != number);
        if self.engine.primary == Some(number) {
            let alone = !state.instances.iter().any(|other| other.number != number && other.had_data());
            return self.require(alone, "the primary is taken down although another instance has data");
        }
        let primary = self.engine.primary.and_then(|primary| self.pods.get(&primary)).filter(|pod| Pod::is_up(pod));
        let deleted =
            |other: u32| self.plan.steps.iter().any(|it| matches!(it, Step::DeletePod(it, _) if *it == other));
        let acking = self.acking();
        let left = acking.iter().filter(|other| serves(other) && !deleted(**other)).count();
        let needed = acking.contains(&number) && primary.is_some_and(|pod| left < pod.runtime.wait_count);
        self.require(!needed, "a semi-sync replica is taken down although commits need it");
        if state.instances.iter().any(|instance| instance.number == number && instance.works()) {
            let only = others().all(|other: &Instance| other.works() && !deleted(other.number));
            self.require(only, "a working instance is taken down while another one is down");
        }
    }

    /// Checks that a revision with which no server has run is assigned to at most one instance with data.
    fn check_unproven_revisions(&self, state: &State) {
        let Some(target) = self.plan.target.as_ref().filter(|target| !self.proven.contains(&target.name)) else {
            return;
        };
        let has = |revision: &Option<String>| revision.as_ref() == Some(&target.name);
        let with_data = || state.instances.iter().filter(|it| it.had_data() && it.record.revision.is_some());
        let gets = |it: &&Instance| self.plan.records.get(&it.number).is_some_and(|record| has(&record.revision));
        let applied = |pod: &Pod| {
            let started =
                ["static", "fatal"].iter().all(|name| pod.started_with.get(*name) == target.config.get(*name));
            pod.is_up() && pod.revision.image == target.image && pod.config == target.config && started
        };
        let tried = with_data().filter(gets).filter(|it| self.data(it.number).is_some()).count();
        let spreads = with_data().filter(gets).any(|instance| !has(&instance.record.revision));
        let contained = tried <= 1 || !spreads || self.pods.values().any(applied);
        self.require(contained, "an unproven revision reaches a second instance");
    }
}
