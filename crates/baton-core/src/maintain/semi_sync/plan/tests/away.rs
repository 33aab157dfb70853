//! Tests of semi-sync replicas that are unreachable or no longer replicate from the primary.

use super::*;

/// Otherwise the next leader would not consult this replica, which may be the only one with the last confirmed commits.
#[test]
fn unreachable_semi_sync_replica_is_included_in_the_first_membership() {
    for (away_ms, done) in [(0, &["record 1 of r1,r2"][..]), (60_000, &["record 1 of r1,r2,r3", "on r3"])] {
        let mut fixture = Fixture::new(3, 1);
        fixture.settle();
        fixture.cluster.snapshot.ledger.written = None;
        fixture.cluster.fail("r1", FailureKind::Refused);
        fixture.look();
        fixture.cluster.advance(away_ms);
        assert_eq!(fixture.settle(), done);
    }
}

/// The primary may have restarted without transactions that the unreachable replicas have.
#[test]
fn read_only_primary_gets_no_substitutes_for_unreachable_members() {
    let mut fixture = Fixture::new(3, 1);
    fixture.policy.failover.read_only = ReadOnlyPrimary::Automatic;
    fixture.settle();
    fixture.seen("p").settings.read_only = true;
    ["r1", "r2"].into_iter().for_each(|name| fixture.cluster.fail(name, FailureKind::Refused));
    assert_eq!(fixture.settle(), [""; 0]);
}

#[test]
fn read_only_primary_gets_substitutes_for_repointed_members_and_keeps_them() {
    for (mode, moved, done) in [
        (ReadOnlyPrimary::Automatic, &["r1", "r2"][..], &["record 1 of r1,r2,r3"][..]),
        (ReadOnlyPrimary::Automatic, &["r1"], &[]),
        (ReadOnlyPrimary::DetectOnly, &["r1", "r2"], &[]),
    ] {
        let mut fixture = Fixture::new(3, 1);
        fixture.policy.failover.read_only = mode;
        fixture.settle();
        fixture.seen("p").settings.read_only = true;
        for name in moved {
            fixture.seen(name).channels.clear();
            fixture.cluster.follow(name, "r3");
        }
        assert_eq!(fixture.settle(), done, "{mode:?} {moved:?}");
    }
}

/// `r1` replicates from another replica or has no source, and still has semi-sync enabled.
#[test]
fn repointed_replica_stays_a_member_until_others_have_its_transactions() {
    for source in [Some("r3"), None] {
        let mut fixture = Fixture::new(3, 1);
        fixture.settle();
        fixture.seen("r1").channels.clear();
        if let Some(source) = source {
            fixture.cluster.follow("r1", source);
        }
        let seen = fixture.seen("r1");
        (seen.executed, seen.semi_sync.replica_active) = (transactions(1, 101), false);
        assert_eq!(fixture.settle(), ["record 1 of r1,r2,r3", "on r3"]);
        fixture.seen("r3").channels[0].received = transactions(1, 101);
        assert_eq!(fixture.settle(), ["record 1 of r2,r3"]);
    }
}
