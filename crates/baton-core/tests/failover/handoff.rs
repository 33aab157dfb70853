//! Tests of the handoff of a recovery to a Job.

use baton_core::{
    failover::recovery::{
        Loss, Phase, Stored, When,
        machine::{Effect, Event, Gate, Machine},
    },
    model::policy::DataLoss,
};

use super::fleet::{Delivery, Server, World, addr, one, policy, trx};

fn world() -> World {
    World::new(vec![Server::replica(1, 10, 10), Server::replica(2, 10, 10), Server::replica(3, 8, 8)], 1, 10)
}

/// Runs a leader that has a Job, until it has handed off the record or finished the recovery itself.
fn run_leader(world: &mut World, when: When, delivery: impl FnMut(&str) -> Delivery) -> Machine {
    let mut delivery = delivery;
    let mut machine = world.machine(&policy(4));
    machine.hand_off_to("shop-7-failover".to_owned(), when);
    world.drive(&mut machine, 600, |effect| delivery(&format!("{effect:?}")));
    machine
}

#[test]
fn handoff_happens_before_any_action_or_after_the_primary_is_writable() {
    for (when, phase, done) in [(When::AtOnce, Phase::Pending, false), (When::Writable, Phase::Writable, true)] {
        let mut world = world();
        let machine = run_leader(&mut world, when, |_| Delivery::Succeeds);
        assert!(machine.left() && machine.finished(), "{}", world.log.join("\n"));
        let persisted = world.persisted.clone().unwrap();
        assert_eq!((persisted.phase, persisted.executor.as_str()), (phase, ""));
        let acted = world.log.iter().any(|line| line.contains("Act(") && !line.contains("Finish"));
        assert_eq!(acted, done, "{}", world.log.join("\n"));
        // The new primary's channel must be removed before the handoff. After a restart it would otherwise appear to be
        // a replica.
        assert_eq!(world.servers[&addr(1)].source.is_none(), done);
        // The Job has only the record.
        let mut job = world.resume_as_job(&policy(4));
        assert!(world.run(&mut job, 2000, |_| 0), "{}", world.log.join("\n"));
        assert_eq!((job.record().phase, &job.record().new_primary), (Phase::Succeeded, &Some(addr(1))));
        let opened = world.log.iter().filter(|line| line.contains("Succeeds Act(") && line.contains("Unfence"));
        assert_eq!(opened.count(), 1, "the new primary is made writable once\n{}", world.log.join("\n"));
        assert!(world.servers[&addr(1)].executed.contains(&trx(0, 10)));
    }
}

#[test]
fn leader_finishes_the_recovery_and_reports_why_the_job_is_missing() {
    for when in [When::AtOnce, When::Writable] {
        let mut world = world();
        let machine =
            run_leader(
                &mut world,
                when,
                |effect| if effect == "StartJob" { Delivery::RequestLost } else { Delivery::Succeeds },
            );
        assert!(!machine.left());
        let persisted = world.persisted.clone().unwrap();
        assert_eq!(persisted.phase, Phase::Succeeded, "{}", world.log.join("\n"));
        assert_eq!(persisted.job.unwrap().problem, "no quota");
    }
}

#[test]
fn no_action_runs_while_the_handoff_outcome_is_unknown() {
    for when in [When::AtOnce, When::Writable] {
        for lost in [Delivery::ResponseLost, Delivery::RequestLost] {
            let mut world = world();
            let mut leaves = 0;
            let machine = run_leader(&mut world, when, |effect| {
                leaves += u32::from(effect == "Leave");
                if effect == "Leave" && leaves < 4 { lost } else { Delivery::Succeeds }
            });
            let first = world.log.iter().position(|line| line.contains("Leave")).unwrap();
            let after: Vec<_> = world.log[first..].iter().filter(|line| line.contains("Act(")).collect();
            assert!(after.is_empty() && machine.left(), "{after:?}");
        }
    }
}

#[test]
fn job_uses_the_old_primary_set_from_the_record() {
    for (choice, phase) in [(DataLoss::Refuse, Phase::Refused), (DataLoss::Accept, Phase::Succeeded)] {
        let mut world = World::new(vec![Server::replica(1, 8, 8), Server::replica(2, 8, 8)], 0, 10);
        world.old_probed_set = trx(0, 10);
        let mut policy = policy(3);
        policy.failover.data_loss = Some(choice);
        let mut leader = world.machine(&policy);
        leader.hand_off_to("shop-7-failover".to_owned(), When::AtOnce);
        world.drive(&mut leader, 100, |_| Delivery::Succeeds);
        assert!(leader.left(), "{}", world.log.join("\n"));
        let mut job = world.resume_as_job(&policy);
        assert!(world.run(&mut job, 2000, |_| 0), "{}", world.log.join("\n"));
        assert_eq!(job.record().phase, phase, "{}", job.record().message);
        let lost = Some(Loss::AtLeast(trx(0, 10).subtract(&trx(0, 8))));
        assert!(choice == DataLoss::Refuse || job.record().lost == lost, "{:?}", job.record().lost);
    }
}

#[test]
fn leader_does_not_fence_while_the_handoff_outcome_is_unknown() {
    let mut world = world();
    let mut machine = world.machine(&policy(4));
    machine.hand_off_to("shop-7-failover".to_owned(), When::Writable);
    world.drive(
        &mut machine,
        600,
        |effect| if *effect == Effect::Leave { Delivery::RequestLost } else { Delivery::Succeeds },
    );
    assert!(machine.record().phase == Phase::Writable && !machine.left(), "{}", world.log.join("\n"));
    let old = world.servers.get_mut(&addr(0)).unwrap();
    (old.alive, old.read_only) = (true, false);
    let seen = Box::new(old.observe(world.now, 0, 1, false));
    let mut done = Vec::new();
    for ms in 0..2000 {
        let now = world.now.plus_ms(ms);
        let event = match ms {
            0 => Event::Saved(Stored::default(), Err("unavailable".to_owned())),
            _ if ms % 10 == 0 => Event::OldAnswers(seen.clone()),
            _ => Event::Tick,
        };
        let gate = Gate { now, leader_until: now.plus_ms(2000) };
        let effects = machine.step(gate, event);
        if effects.contains(&Effect::Leave) {
            machine.step(gate, Event::Left(Err("unavailable".to_owned())));
        }
        done.extend(effects);
    }
    assert!(done.contains(&Effect::Leave) && done.iter().all(|effect| *effect == Effect::Leave), "{done:?}");
}

/// Server 1 was chosen, wrote its epoch row and died. The other replicas have that row.
#[test]
fn job_accepts_the_epoch_row_of_a_chosen_server_it_never_probed() {
    let start = World::new([1, 2, 3, 4].map(|index| Server::replica(index, 10, 10)).to_vec(), 2, 10);
    let policy = policy(5);
    let written = |effects: usize| {
        let mut world = start.clone();
        world.run(&mut start.machine(&policy), effects, |_| 0);
        let has = |index: usize| world.servers[&addr(index)].total().contains(&one(1, 1));
        [2, 3, 4].into_iter().all(has).then_some(world)
    };
    let mut world = (1..200).find_map(written).unwrap();
    world.servers.get_mut(&addr(1)).unwrap().alive = false;
    let mut job = world.resume_as_job(&policy);
    assert!(world.run(&mut job, 4000, |_| 0), "{:?}\n{}", job.record(), world.log.join("\n"));
    assert_eq!((job.record().phase, &job.record().new_primary), (Phase::Succeeded, &Some(addr(2))));
}

#[test]
fn replica_that_the_job_never_reaches_stays_pending() {
    let mut world =
        World::new(vec![Server::replica(1, 10, 10), Server { cut: true, ..Server::replica(2, 8, 8) }], 0, 10);
    assert!(run_leader(&mut world, When::AtOnce, |_| Delivery::Succeeds).left());
    world.persisted.as_mut().unwrap().executor = "job".to_owned();
    let (record, mut snapshot) = (world.persisted.clone().unwrap(), world.snapshot());
    snapshot.servers.get_mut(&addr(2)).unwrap().last = None;
    let mut job = Machine::resume(record, &snapshot, &policy(3), "job", (world.now, 0));
    assert!(world.run(&mut job, 2000, |_| 0), "{}", world.log.join("\n"));
    assert_eq!((job.record().phase, &job.record().pending_replicas), (Phase::Succeeded, &vec![addr(2)]));
}
