//! Ackers that do not answer, or are below the primary no more.

use super::*;

/// The next leader would not ask it, and it may be the only one that has what was acknowledged last.
#[test]
fn who_acknowledged_and_is_away_before_anything_was_written_down_is_written_down() {
    for (away_ms, done) in [(0, &["record 1 of r1,r2"][..]), (60_000, &["record 1 of r1,r2,r3", "on r3"])] {
        let mut world = World::new(3, 1);
        world.settle();
        world.cluster.snapshot.ledger.written = None;
        world.cluster.fail("r1", FailureKind::Refused);
        world.look();
        world.cluster.advance(away_ms);
        assert_eq!(world.settle(), done);
    }
}

/// It may have come back with less than they have.
#[test]
fn a_closed_primary_gets_no_others_for_ackers_that_do_not_answer() {
    let mut world = World::new(3, 1);
    world.policy.failover.read_only = Mode::Automatic;
    world.settle();
    world.seen("p").settings.read_only = true;
    ["r1", "r2"].into_iter().for_each(|name| world.cluster.fail(name, FailureKind::Refused));
    assert_eq!(world.settle(), [""; 0]);
}

#[test]
fn a_closed_primary_whose_ackers_are_all_elsewhere_gets_others_and_keeps_those() {
    for (mode, moved, done) in [
        (Mode::Automatic, &["r1", "r2"][..], &["record 1 of r1,r2,r3"][..]),
        (Mode::Automatic, &["r1"], &[]),
        (Mode::DetectOnly, &["r1", "r2"], &[]),
    ] {
        let mut world = World::new(3, 1);
        world.policy.failover.read_only = mode;
        world.settle();
        world.seen("p").settings.read_only = true;
        for name in moved {
            world.seen(name).channels.clear();
            world.cluster.follow(name, "r3");
        }
        assert_eq!(world.settle(), done, "{mode:?} {moved:?}");
    }
}

/// It follows another replica, or nobody, and is still switched on.
#[test]
fn who_was_moved_away_is_written_down_until_others_have_what_it_acknowledged() {
    for source in [Some("r3"), None] {
        let mut world = World::new(3, 1);
        world.settle();
        world.seen("r1").channels.clear();
        if let Some(source) = source {
            world.cluster.follow("r1", source);
        }
        let seen = world.seen("r1");
        (seen.executed, seen.semi_sync.replica_active) = (transactions(1, 101), false);
        assert_eq!(world.settle(), ["record 1 of r1,r2,r3", "on r3"]);
        world.seen("r3").channels[0].received = transactions(1, 101);
        assert_eq!(world.settle(), ["record 1 of r2,r3"]);
    }
}
