//! The life of a cluster, one change or fault at a time.

use super::world::{Counts, Database, Disk, GIB, OUTSIDE, Pod, World, claim, revision};
use crate::{
    instances::{
        cause::Cause,
        nodes::Nodes,
        plan::{Plan, Step},
        protocol::{Phase, Report},
        state::{Membership, State},
    },
    report::share::Share,
};

/// Plans a cluster without regard to nodes.
fn plan(state: &State) -> Plan {
    crate::instances::plan::plan(state, &Nodes::default())
}

const OLD: &str = "8.0.40";
const NEW: &str = "8.4.2";

impl World {
    pub(super) fn scale(&mut self, count: usize) {
        (self.spec.count, self.spec.acks) = (count, usize::from(count > 1));
    }

    pub(super) fn resize(&mut self, size: u64) {
        (self.spec.size, self.spec.grow_to) = (size, size);
    }

    pub(super) fn corrupt(&mut self, number: u32) {
        self.data_mut(number).corrupt = true;
        self.crash(number);
    }

    pub(super) fn lose_claim(&mut self, number: u32) {
        self.disks.remove(&number);
        self.pods.remove(&number);
    }

    fn set(&mut self, image: &str, options: &[(&str, &str)]) {
        self.spec.target = Ok(revision(image, options));
    }

    fn numbers(&self) -> Vec<u32> {
        self.status.records.keys().copied().collect()
    }

    fn replica(&self) -> u32 {
        self.numbers().into_iter().find(|number| *number != self.primary()).unwrap()
    }

    fn count_with(&self, image: &str) -> usize {
        self.disks.values().filter(|disk| disk.data.as_ref().is_some_and(|it| it.version.to_string() == image)).count()
    }

    /// Runs until the status reports `cause`, and checks that it still does so a while later.
    #[track_caller]
    fn expect(&mut self, cause: Cause) {
        let reported = |world: &Self| world.plan.problem.as_ref().is_some_and(|problem| problem.cause == cause);
        self.run_until(reported);
        self.run(100);
        self.require(reported(self), "the problem is no longer reported");
    }

    /// Returns the numbers of restarts and switchovers, after checking that commits were never blocked otherwise.
    #[track_caller]
    fn disruptions(&self) -> (usize, usize) {
        self.require(self.counts.outage == 0 && self.counts.failovers == 0, "commits were blocked");
        (self.counts.restarts, self.counts.switchovers)
    }
}

/// Runs `test` on new clusters, with several timings and with failing steps.
fn on_new(count: usize, test: impl Fn(&mut World)) {
    for (seed, failure_percent) in [(1, 0), (2, 0), (3, 20), (4, 40)] {
        let mut world = World::new(count, OLD, seed);
        world.failure_percent = failure_percent;
        test(&mut world);
    }
}

fn on_running(count: usize, test: impl Fn(&mut World)) {
    on_new(count, |world| {
        world.settle();
        world.counts = Counts::default();
        test(world);
    });
}

#[test]
fn new_cluster_bootstraps_once_and_clones_the_rest() {
    for count in [1, 2, 3, 5] {
        on_new(count, |world| {
            world.settle();
            assert_eq!((world.counts.bootstraps, world.primary(), world.pods.len()), (1, 1, count));
            assert!(world.confirmed > 0);
        });
    }
}

#[test]
fn bootstrap_continues_after_all_pods_are_deleted_at_any_moment() {
    for ticks in 1..30 {
        on_new(3, |world| {
            world.run(ticks);
            (1..=3).for_each(|number| world.delete_pod(number));
            world.settle();
            assert_eq!(world.counts.bootstraps, 1);
        });
    }
}

#[test]
fn existing_credentials_forbid_a_bootstrap() {
    on_new(3, |world| {
        world.spec.has_credentials = true;
        world.expect(Cause::InvalidSpec);
        assert!(world.disks.is_empty());
    });
}

#[test]
fn scaling_keeps_the_primary_and_never_reuses_numbers() {
    on_running(3, |world| {
        for (count, numbers) in [(5, &[1, 2, 3, 4, 5][..]), (3, &[1, 2, 3]), (1, &[1]), (3, &[1, 6, 7])] {
            world.scale(count);
            world.settle();
            assert_eq!((world.numbers(), world.disks.len()), (numbers.to_vec(), count));
        }
        assert_eq!(world.disruptions(), (0, 0));
    });
}

#[test]
fn dynamic_option_restarts_nothing() {
    on_running(3, |world| {
        world.set(OLD, &[("dynamic", "1")]);
        world.settle();
        assert!(world.pods.values().all(|pod| pod.config.contains_key("dynamic")));
        assert_eq!(world.disruptions(), (0, 0));
    });
}

#[test]
fn rolling_update_restarts_each_instance_once_with_one_switchover() {
    for (count, (image, options)) in [(3, (OLD, &[("static", "1")][..])), (3, (NEW, &[])), (5, (NEW, &[]))] {
        on_running(count, |world| {
            world.set(image, options);
            world.settle();
            assert_eq!((world.disruptions(), world.count_with(image)), ((count, 1), count));
            assert!(world.pods.values().all(|pod| pod.started_with.len() == options.len()));
        });
    }
}

#[test]
fn surge_adds_one_instance_for_the_update_and_two_instances_always_get_one() {
    for (count, surge, image) in [(3, true, NEW), (3, true, OLD), (2, false, NEW), (2, false, OLD)] {
        on_running(count, |world| {
            world.spec.surge = surge;
            world.set(image, &[("static", "1")]);
            world.run_until(|world| world.counts.restarts > 0);
            assert_eq!(world.numbers().len(), count + 1);
            world.settle();
            assert_eq!((world.disruptions().1, world.disks.len()), (1, count));
            assert_eq!(world.status.last_number as usize, count + 1);
        });
    }
}

#[test]
fn single_instance_restarts_in_place() {
    on_running(1, |world| {
        world.set(NEW, &[]);
        world.settle();
        assert_eq!((world.counts.restarts, world.numbers(), world.count_with(NEW)), (1, vec![1], 1));
    });
}

#[test]
fn manual_update_leaves_the_primary_and_its_revision_until_a_user_switches_over() {
    on_running(3, |world| {
        world.spec.manual = true;
        world.set(NEW, &[]);
        world.run(200);
        assert_eq!(world.plan.progress.as_deref(), Some("waiting for a MysqlSwitchover"));
        assert_eq!(world.status.records[&1].revision, Some(revision(OLD, &[]).name));
        world.engine.switchover = Some((2, false));
        world.settle();
        assert_eq!((world.disruptions(), world.primary()), ((3, 1), 2));
    });
}

#[test]
fn upgrade_that_is_reverted_before_the_switchover_replaces_the_upgraded_replicas() {
    for (upgraded, surge) in [(1, false), (2, false), (2, true)] {
        on_running(3, |world| {
            (world.spec.manual, world.spec.surge) = (true, surge);
            world.set(NEW, &[]);
            world.run_until(|world| world.count_with(NEW) == upgraded);
            world.set(OLD, &[]);
            world.settle();
            assert_eq!((world.count_with(OLD), world.disks.len(), world.disruptions().1), (3, 3, 0));
        });
    }
}

#[test]
fn upgrade_cannot_be_reverted_after_the_switchover_or_skip_a_series() {
    on_running(3, |world| {
        world.set("9.7.4", &[]);
        world.expect(Cause::UpgradeRefused);
        assert_eq!(world.disruptions(), (0, 0));
        world.set(NEW, &[]);
        world.run_until(|world| world.counts.switchovers == 1);
        world.set(OLD, &[]);
        world.expect(Cause::DowngradeRefused);
        world.set(NEW, &[]);
        world.settle();
        assert_eq!((world.disruptions(), world.count_with(NEW)), ((3, 1), 3));
    });
}

#[test]
fn upgrade_completes_after_the_primary_crashes_at_any_moment() {
    for ticks in (1..60).step_by(2) {
        on_running(3, |world| {
            world.set(NEW, &[]);
            world.run(ticks);
            world.crash(world.primary());
            world.settle();
            assert_eq!((world.count_with(NEW), world.numbers()), (3, vec![1, 2, 3]));
        });
    }
}

/// An invalid spec change, the cause that is reported for it, and the restarts that the change and its revert cost.
type Mistake = (fn(&mut World), Cause, usize);

const MISTAKES: [Mistake; 4] = [
    (|world| world.set("missing", &[]), Cause::ImagePullFailed, 0),
    (|world| world.set(OLD, &[("unknown", "1")]), Cause::InvalidConfig, 0),
    (|world| world.set(OLD, &[("fatal", "1")]), Cause::StartFailed, 2),
    (|world| world.spec.class = Some("missing".to_owned()), Cause::ClaimPending, 0),
];

#[test]
fn mistake_is_reported_while_the_cluster_keeps_working_and_a_revert_repairs_it() {
    for (mistake, cause, restarts) in MISTAKES {
        on_running(3, |world| {
            let spec = world.spec.clone();
            mistake(world);
            world.expect(cause);
            world.spec = spec;
            world.settle();
            assert_eq!((world.disruptions(), world.numbers(), world.disks.len()), ((restarts, 0), vec![1, 2, 3], 3));
        });
    }
}

#[test]
fn mistake_in_a_new_cluster_is_reported_and_can_be_corrected() {
    for (mistake, cause, _) in MISTAKES {
        on_new(3, |world| {
            let spec = world.spec.clone();
            mistake(world);
            world.expect(cause);
            world.spec = spec;
            world.settle();
            assert_eq!((world.counts.bootstraps, world.disks.len()), (1, 3));
        });
    }
}

#[test]
fn volumes_grow_in_place_and_up_to_their_limit() {
    on_running(3, |world| {
        world.resize(20 * GIB);
        world.settle();
        assert!(world.disks.values().all(|disk| disk.claim.capacity == 20 * GIB));
        (world.spec.grow_to, world.used) = (28 * GIB, 24 * GIB);
        world.run(50);
        assert!(world.disks.values().all(|disk| disk.claim.capacity == 28 * GIB));
        assert_eq!((world.disruptions(), world.numbers()), ((0, 0), vec![1, 2, 3]));
    });
}

#[test]
fn smaller_size_or_fixed_class_replaces_the_instances_with_one_switchover() {
    for (class, size) in [(None, 5 * GIB), (Some("fixed"), 20 * GIB)] {
        on_new(3, |world| {
            world.spec.class = class.map(str::to_owned);
            world.settle();
            world.counts = Counts::default();
            world.resize(size);
            world.settle();
            assert!(world.disks.values().all(|disk| disk.claim.capacity == size));
            assert_eq!((world.disruptions(), world.numbers()), ((0, 1), vec![4, 5, 6]));
        });
    }
}

#[test]
fn size_that_the_data_does_not_fit_into_is_refused() {
    on_running(3, |world| {
        world.resize(GIB);
        world.expect(Cause::VolumeTooSmall);
        assert_eq!(world.numbers(), [1, 2, 3]);
    });
}

#[test]
fn broken_replicas_are_replaced_however_many_claims_are_retained() {
    on_running(3, |world| {
        world.data_mut(2).errant = true;
        world.run_until(|world| world.retained() == 1);
        world.settle();
        world.corrupt(3);
        world.run_until(|world| world.retained() == 2);
        world.settle();
        assert_eq!(world.numbers(), [1, 4, 5]);
        world.data_mut(4).errant = true;
        world.run_until(|world| world.retained() == 3);
        world.settle();
        assert_eq!((world.numbers(), world.retained(), world.disruptions()), (vec![1, 5, 6], 3, (0, 0)));
    });
}

#[test]
fn claim_that_failed_to_be_retained_does_not_become_an_instance_again() {
    on_running(3, |world| {
        world.data_mut(2).errant = true;
        world.run_until(|world| world.retained() == 1);
        world.settle();
        world.disks.get_mut(&2).unwrap().retained = false;
        let plan = plan(&world.state());
        assert_eq!((plan.records[&2].membership, plan.steps), (Membership::Leaving, Vec::<Step>::new()));
        world.settle();
        assert_eq!((world.numbers(), world.retained()), (vec![1, 3, 4], 1));
    });
}

#[test]
fn instance_on_a_lost_node_is_replaced_only_after_the_configured_time() {
    on_running(3, |world| {
        world.pod_mut(2).lost = true;
        world.run(80);
        assert_eq!(world.numbers(), [1, 2, 3]);
        world.settle();
        assert_eq!((world.numbers(), world.retained()), (vec![1, 3, 4], 1));
        // The same holds for an instance that has no data yet.
        world.scale(4);
        world.run_until(|world| world.pods.contains_key(&5));
        world.pod_mut(5).lost = true;
        world.settle();
        assert_eq!((world.numbers(), world.retained()), (vec![1, 3, 4, 6], 1));
    });
}

#[test]
fn instance_whose_claim_is_lost_is_replaced() {
    on_running(3, |world| {
        world.lose_claim(world.replica());
        world.settle();
        world.lose_claim(world.primary());
        world.settle();
        assert_eq!((world.numbers(), world.counts.failovers, world.retained()), (vec![3, 4, 5], 1, 0));
    });
}

#[test]
fn replicas_that_lose_their_claims_together_are_replaced_although_commits_wait() {
    on_running(3, |world| {
        (2..=3).for_each(|number| world.lose_claim(number));
        world.settle();
        assert_eq!((world.numbers(), world.primary()), (vec![1, 4, 5], 1));
    });
}

#[test]
fn lost_volumes_never_turn_into_an_empty_primary() {
    let wipe = |world: &mut World, number| {
        world.pods.remove(&number);
        world.disks.get_mut(&number).unwrap().data = None;
    };
    for lose in [World::lose_claim, wipe] {
        on_running(3, |world| {
            (1..=3).for_each(|number| lose(world, number));
            world.expect(Cause::DataLost);
            assert!(world.disks.values().all(|disk| disk.data.is_none()));
        });
    }
}

#[test]
fn leaving_instance_gets_a_pod_while_a_failover_may_need_it() {
    on_running(3, |world| {
        world.status.records.get_mut(&3).unwrap().membership = Membership::Leaving;
        world.pods.remove(&3);
        assert!(!plan(&world.state()).steps.contains(&Step::CreatePod(3)));
        world.crash(1);
        assert!(plan(&world.state()).steps.contains(&Step::CreatePod(3)));
    });
}

#[test]
fn stopped_cluster_keeps_its_claims_and_starts_with_the_same_primary() {
    on_running(3, |world| {
        world.spec.stopped = true;
        world.settle();
        assert_eq!((world.pods.len(), world.disks.len()), (0, 3));
        world.spec.stopped = false;
        world.settle();
        assert_eq!((world.numbers(), world.primary(), world.counts.failovers), (vec![1, 2, 3], 1, 0));
    });
}

#[test]
fn recreated_cluster_waits_for_all_its_volumes() {
    on_running(3, |world| {
        // Instance 1 is left without a source and without the last commits, so alone it would look like the primary.
        world.pod_mut(1).lost = true;
        world.run(20);
        let primary = world.primary();
        world.recreate();
        world.run_until(|world| world.pods.len() == 3);
        (2..=3).for_each(|number| world.pod_mut(number).delay = 200);
        // An instance without data that is being removed must not end the wait.
        world.disks.insert(4, Disk { claim: claim(Some("missing"), GIB), retained: false, data: None });
        world.run(150);
        assert!(world.status.records.values().all(|record| record.membership == Membership::Pending));
        world.settle();
        assert_eq!((world.numbers(), world.primary(), world.counts.bootstraps), (vec![1, 2, 3], primary, 0));
    });
}

#[test]
fn recreated_cluster_refuses_an_older_image() {
    on_running(3, |world| {
        world.set(NEW, &[]);
        world.settle();
        world.recreate();
        world.set(OLD, &[]);
        world.expect(Cause::DowngradeRefused);
        assert!(world.pods.is_empty());
    });
}

#[test]
fn adopted_server_is_cloned_and_instances_stop_only_while_it_is_the_primary() {
    on_new(3, |world| {
        let data = Database { version: OLD.parse().unwrap(), position: 9, source: None, errant: false, corrupt: false };
        world.disks.insert(OUTSIDE, Disk { claim: claim(None, GIB), retained: false, data: Some(data) });
        world.pods.insert(OUTSIDE, Pod { phase: Some(Phase::Running), ..Pod::new(revision(OLD, &[])) });
        (world.spec.standalone, world.spec.has_credentials, world.spec.acks) = (false, true, 0);
        world.settle();
        assert_eq!((world.primary(), world.counts.bootstraps, world.numbers()), (OUTSIDE, 0, vec![1, 2, 3]));
        (world.counts, world.engine.switchover) = (Counts::default(), Some((1, false)));
        world.run(10);
        world.spec.stopped = true;
        world.expect(Cause::InvalidSpec);
        assert_eq!((world.primary(), world.pods.len()), (1, 4));
        world.engine.switchover = Some((OUTSIDE, false));
        world.settle();
        assert_eq!((world.pods.len(), world.disks.len(), world.disruptions()), (1, 4, (0, 2)));
    });
}

#[test]
fn claim_of_a_leaving_instance_waits_for_its_comparison_with_the_primary() {
    let mut world = World::new(3, NEW, 1);
    world.settle();
    let (mut state, number) = (world.state(), world.replica());
    let index = state.instances.iter().position(|instance| instance.number == number).unwrap();
    state.instances[index].record.membership = Membership::Leaving;
    let mut disposal = |redundant, fault_age_ms| {
        let instance = &mut state.instances[index];
        let server = instance.server.as_mut().unwrap();
        (server.promotable, server.listed, server.redundant) = (false, false, redundant);
        instance.last_fault = Some((Cause::Unreachable, fault_age_ms));
        plan(&state).steps.into_iter().find(|step| matches!(step, Step::DeleteClaim(_) | Step::RetainClaim(..)))
    };
    assert_eq!((disposal(false, 1000), disposal(true, 1000)), (None, Some(Step::DeleteClaim(number))));
    assert!(matches!(disposal(false, 20_000), Some(Step::RetainClaim(..))));
}

/// Plans from the state of `world`, after changing the reports of the instances that are not the primary.
fn plan_with(world: &World, change: impl Fn(&mut Report)) -> Plan {
    let mut state = world.state();
    state.instances.iter_mut().filter(|it| !it.is_primary()).filter_map(|it| it.report.as_mut()).for_each(change);
    plan(&state)
}

#[test]
fn update_neither_restarts_nor_switches_over_while_a_replica_is_cold() {
    let mut world = World::new(3, OLD, 1);
    world.settle();
    world.set(NEW, &[]);
    let mut awaited_switchovers = 0;
    for _ in 0..1000 {
        let switches = |plan: &Plan| plan.steps.iter().any(|step| matches!(step, Step::SwitchOver(_)));
        let (warm, cold) = (plan_with(&world, |_| {}), plan_with(&world, |it| it.warming = Some(Share::default())));
        let works = |number: &u32| world.state().instances.iter().any(|it| it.number == *number && it.works());
        assert!(
            !switches(&cold) && !cold.steps.iter().any(|it| matches!(it, Step::DeletePod(number, _) if works(number)))
        );
        if switches(&warm) {
            assert!(cold.progress.unwrap().starts_with("loading the buffer pool of "));
            awaited_switchovers += 1;
        }
        world.tick();
    }
    assert!(awaited_switchovers > 0);
}

#[test]
fn change_of_an_option_restarts_only_a_short_clone() {
    let mut world = World::new(3, OLD, 1);
    world.run_until(|world| world.pods.values().any(|pod| pod.phase == Some(Phase::Cloning)));
    let restarts = |long_copy: bool| {
        let plan = plan_with(&world, |report| {
            if report.phase == Phase::Cloning {
                (report.config, report.long_copy) = ([("max_connections".into(), "7".into())].into(), long_copy);
            }
        });
        plan.steps.iter().any(|step| matches!(step, Step::DeletePod(..)))
    };
    assert!(restarts(false) && !restarts(true));
}

#[test]
fn rebuild_does_not_delay_the_clone_of_a_new_instance() {
    let mut world = World::new(3, OLD, 1);
    let clones = |plan: &Plan| plan.steps.iter().any(|step| matches!(step, Step::Clone(..)));
    world.settle();
    world.scale(4);
    world.run_until(|world| world.pods.get(&4).is_some_and(|pod| pod.phase == Some(Phase::Cloning)));
    world.pod_mut(4).phase = Some(Phase::Waiting);
    let mut state = world.state();
    state.engine.as_mut().unwrap().rebuilding = true;
    assert!(clones(&plan(&state)));
}
