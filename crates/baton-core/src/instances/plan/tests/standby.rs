//! A model of a standby's status and of its engine, the invariants of its plans, and scenarios.

use super::world::{World, revision};
use crate::instances::{
    cause::Cause,
    nodes::Nodes,
    plan::{Step, plan},
    role::Role,
    state::{Instance, Membership, State, Switchover},
};

/// `status.standby` of a cluster that is not the primary side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Copying,
    /// The cluster follows its source through this head.
    Following(Option<u32>),
}

impl World {
    pub(super) fn role(&self) -> Role {
        match self.status.side {
            None => Role::Primary,
            Some(Side::Copying) => Role::Copying,
            Some(Side::Following(head)) => {
                let is_detached = head.and_then(|head| self.data(head)).is_some_and(|data| data.source.is_none());
                Role::Standby { head_is_ready: head == self.engine.primary && is_detached }
            }
        }
    }

    pub(super) fn is_retired(&self, number: u32) -> bool {
        Some(number) <= self.status.retired_through
    }

    /// Points the servers to the head, which receives from the source. The replicas keep the semi-sync settings from
    /// before a demotion, which must not hold up a plan.
    pub(super) fn run_standby_engine(&mut self, side: Side) {
        if let Side::Following(Some(head)) = side
            && self.random(2) == 0
        {
            self.engine.primary = Some(head);
        }
        let head = self.engine.primary.filter(|head| self.responds(*head));
        if let Some(head) = head {
            // The source commits more in a tick than this cluster can as the primary side.
            (self.data_mut(head).position, self.data_mut(head).source) = (self.now * 2, None);
        }
        let followers = head.map(|head| self.followers(head)).unwrap_or_default();
        for (number, pod) in &mut self.pods {
            (pod.runtime.writable, pod.runtime.wait_count) = (false, 0);
            pod.runtime.replicates = followers.contains(number);
        }
        for number in followers {
            (self.data_mut(number).position, self.data_mut(number).source) = (self.now * 2, head);
        }
        self.counts.outage += usize::from(head.is_none());
    }

    /// Returns the side to persist with the plan: the planner's head, or the most advanced one if the head is down.
    pub(super) fn next_side(&self, state: &State) -> Option<Side> {
        let Side::Following(head) = self.status.side? else {
            let has_data = state.instances.iter().any(Instance::had_data);
            return Some(if has_data { Side::Following(None) } else { Side::Copying });
        };
        let eligible = |it: &&Instance| {
            let is_clean = self.data(it.number).is_some_and(|data| !data.errant);
            let is_up = self.responds(it.number) && !self.pods[&it.number].deleting;
            it.record.membership == Membership::Member && is_up && is_clean
        };
        let numbers = state.instances.iter().filter(eligible).map(|it| it.number);
        let best = numbers.rev().max_by_key(|it| (Some(*it) == head, self.data(*it).map(|data| data.position)));
        Some(Side::Following(self.planned_head(state).or(best).or(head)))
    }

    fn planned_head(&self, state: &State) -> Option<u32> {
        state.instances.iter().find(|it| Some(state.name_of(it)) == self.plan.head).map(|it| it.number)
    }

    pub(super) fn recopy(&mut self) {
        if matches!(self.status.side, Some(Side::Following(_))) {
            self.note("new copy");
            (self.status.side, self.status.retired_through) = (Some(Side::Copying), Some(self.status.last_number));
            self.confirmed = 0;
        }
    }

    /// Promotes a standby or demotes a primary side, if it is healthy.
    pub(super) fn change_sides(&mut self) {
        let state = self.state();
        if state.is_serving() && state.instances.iter().all(Instance::works) && self.engine.switchover.is_none() {
            self.status.side = self.status.side.xor(Some(Side::Following(self.engine.primary)));
            self.note(&format!("side {:?}", self.status.side));
        }
    }

    pub(super) fn check_role(&self, state: &State) {
        for step in &self.plan.steps {
            let is_retired = step.instance().is_some_and(|number| self.is_retired(number));
            self.require(!is_retired || matches!(step, Step::RetainClaim(..)), "an earlier copy is used or deleted");
            match (step, self.status.side) {
                (Step::SwitchOver(_), Some(_)) => self.require(false, "a standby requests a switchover"),
                (Step::Bootstrap(_), Some(Side::Following(_))) => self.require(false, "a new copy was not requested"),
                (Step::Clone(_, donor), _) => {
                    self.require(!self.is_retired(super::engine::number(donor)), "an earlier copy is cloned");
                }
                _ => {}
            }
        }
        self.require(self.status.side.is_none() || !state.is_writable(), "a standby counts as writable");
        if let Some(head) = self.planned_head(state) {
            self.require(self.status.side.is_some(), "a primary moves without a switchover");
            let stays = self.plan.records[&head].membership == Membership::Member && !self.pods[&head].deleting;
            let follows = self.followers(self.primary()).contains(&head);
            self.require(stays && follows, "the new head is not a working replica");
        }
    }
}

fn standby(count: usize) -> World {
    let mut world = World::new(count, "8.0.40", 1);
    world.status.side = Some(Side::Copying);
    world.settle();
    world.counts.outage = 0;
    world
}

#[test]
fn update_moves_the_head_without_a_user_or_a_surge_instance() {
    let mut world = standby(2);
    (world.spec.manual, world.spec.target) = (true, Ok(revision("8.4.2", &[])));
    world.settle();
    assert_eq!((world.primary(), world.status.last_number), (2, 2));
    assert_eq!((world.counts.restarts, world.counts.outage), (2, 0));
}

#[test]
fn only_the_primary_side_switches_over_and_only_a_standby_moves_its_head() {
    let mut world = World::new(3, "8.0.40", 1);
    world.settle();
    (world.spec.manual, world.spec.target) = (true, Ok(revision("8.4.2", &[])));
    world.run(100);
    let moves = |role, switchover| {
        let mut state = world.state();
        (state.role, state.switchover, state.spec.manual) = (role, switchover, false);
        let plan = plan(&state, &Nodes::default());
        (matches!(plan.steps[..], [Step::SwitchOver(_)]), plan.head.is_some())
    };
    assert_eq!(moves(Role::Primary, Switchover::Idle), (true, false));
    assert_eq!(moves(Role::Demoting, Switchover::Idle), (false, false));
    assert_eq!(moves(Role::Standby { head_is_ready: true }, Switchover::Running), (false, true));
    assert_eq!(moves(Role::Standby { head_is_ready: false }, Switchover::Idle), (false, false));
}

#[test]
fn first_server_waits_until_the_role_is_known() {
    let mut world = World::new(1, "8.4.2", 1);
    world.run_until(|world| !world.pods.is_empty());
    world.spec.paused = true;
    world.run(20);
    for (role, steps) in [(Role::Undecided, vec![]), (Role::Copying, vec![Step::Bootstrap(1)])] {
        let mut state = world.state();
        (state.role, state.spec.paused) = (role, false);
        assert_eq!(plan(&state, &Nodes::default()).steps, steps);
    }
}

#[test]
fn new_copy_retains_the_old_claims() {
    let mut world = standby(3);
    world.recopy();
    world.settle();
    assert_eq!((world.retained(), world.counts.bootstraps), (3, 2));
    assert!(world.pods.keys().eq(&[4, 5, 6]));
}

#[test]
fn standby_that_lost_its_volumes_copies_again_only_on_request() {
    let mut world = standby(2);
    (1..=2).for_each(|number| world.lose_claim(number));
    world.run(200);
    assert_eq!(world.plan.problem.as_ref().map(|problem| problem.cause), Some(Cause::DataLost));
    world.recopy();
    world.settle();
}
