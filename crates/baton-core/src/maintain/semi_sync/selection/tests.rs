//! Tests of semi-sync replica selection: all small zone layouts, and the order of preference.

use std::collections::BTreeSet;

use super::*;
use crate::{
    model::policy::ServerFacts,
    testing::snapshot::{Cluster, addr, policy},
};

/// Selects among replicas in the given numbered zones. The primary is in zone 0.
fn choose_in(zones: &[usize], kept: &[&str], spec: SemiSync, policy: &mut Policy) -> Choice {
    choose_of(&cluster(zones, policy), kept, spec, policy)
}

fn choose_of(cluster: &Cluster, kept: &[&str], spec: SemiSync, policy: &Policy) -> Choice {
    let replicas = cluster.snapshot.servers.iter().filter(|(at, _)| **at != addr("p"));
    let replicas = replicas.map(|(addr, state)| (addr, state.last.as_ref().unwrap())).collect();
    let kept = kept.iter().map(|name| addr(name)).collect();
    choose((&addr("p"), cluster.snapshot.last(&addr("p")).unwrap()), &replicas, &kept, policy, spec)
}

fn cluster(zones: &[usize], policy: &mut Policy) -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(zones.len());
    let in_zone = |zone: &usize| ServerFacts { zone: Some(format!("z{zone}")), ..ServerFacts::default() };
    policy.servers.entry(addr("p")).or_insert_with(|| in_zone(&0));
    for (zone, index) in zones.iter().zip(1..) {
        policy.servers.entry(addr(&format!("r{index}"))).or_insert_with(|| in_zone(zone));
    }
    cluster.look();
    cluster
}

fn names(choice: &Choice) -> Vec<&str> {
    choice.ackers.iter().map(ServerAddr::host).collect()
}

/// Returns every combination of `size` elements of `all`.
fn selections(all: &[usize], size: usize) -> Vec<Vec<usize>> {
    let of_mask = |mask: u32| all.iter().zip(0..).filter(move |(_, bit)| mask >> bit & 1 == 1).map(|(zone, _)| *zone);
    (0..1_u32 << all.len()).map(|mask| of_mask(mask).collect()).filter(|some: &Vec<_>| some.len() == size).collect()
}

/// Checks by brute force whether the primary and any `acks` of `ackers` span enough zones.
fn covered(ackers: &[usize], spec: SemiSync) -> bool {
    selections(ackers, usize::try_from(spec.acks).unwrap()).into_iter().all(|some| {
        let zones: BTreeSet<_> = some.into_iter().chain([0]).collect();
        zones.len() >= usize::try_from(spec.zones).unwrap()
    })
}

/// Covers all layouts of up to five replicas in four zones. Every selection meets the zone requirement, and the spec is
/// reported as unmet only if no valid selection exists.
#[test]
fn any_quorum_of_selected_replicas_spans_enough_zones() {
    let mut seen = 0_u32;
    for count in 0..=5_u32 {
        for layout in 0..4_usize.pow(count) {
            let zones: Vec<_> = (0..count).map(|index| layout / 4_usize.pow(index) % 4).collect();
            let mut policy = policy();
            let cluster = cluster(&zones, &mut policy);
            for (acks, zones_wanted) in [(1, 1), (1, 2), (2, 1), (2, 2), (2, 3), (3, 2), (3, 3), (3, 4)] {
                let spec = SemiSync { acks, zones: zones_wanted, lowers: false };
                let choice = choose_of(&cluster, &[], spec, &policy);
                let place = |addr: &ServerAddr| zones[addr.host()[1..].parse::<usize>().unwrap() - 1];
                let chosen: Vec<_> = choice.ackers.iter().map(place).collect();
                let acks = usize::try_from(acks).unwrap();
                assert!(chosen.len() <= acks + 1, "{zones:?} {spec:?} {choice:?}");
                assert!(covered(&chosen, spec), "{zones:?} {spec:?} {choice:?}");
                let possible = (acks..=zones.len())
                    .any(|size| selections(&zones, size).into_iter().any(|some| covered(&some, spec)));
                assert_eq!(choice.unmet.is_none(), possible, "{zones:?} {spec:?} {choice:?}");
                assert_eq!(choice.unmet.is_none(), chosen.len() >= acks);
                seen += 1;
            }
        }
    }
    assert_eq!(seen, 8 * (1 + 4 + 16 + 64 + 256 + 1024));
}

const ONE: SemiSync = SemiSync { acks: 1, zones: 1, lowers: false };

#[test]
fn one_spare_replica_is_selected_and_current_ones_are_kept() {
    assert_eq!(names(&choose_in(&[0, 0, 0, 0], &[], ONE, &mut policy())), ["r1", "r2"]);
    assert_eq!(names(&choose_in(&[0, 0, 0, 0], &["r3", "r4"], ONE, &mut policy())), ["r3", "r4"]);
    let two = SemiSync { acks: 2, ..ONE };
    assert_eq!(names(&choose_in(&[0, 0, 0, 0], &["r4"], two, &mut policy())), ["r1", "r2", "r4"]);
    let other = SemiSync { acks: 1, zones: 2, lowers: false };
    assert_eq!(
        names(&choose_in(&[0, 1, 0, 2], &[], other, &mut policy())),
        ["r2", "r4"],
        "only replicas in other zones are selected"
    );
}

#[test]
fn replica_that_cannot_be_promoted_or_may_lose_data_is_excluded() {
    let changes: [fn(&mut Observation); 6] = [
        |seen| seen.facts.promotion_rule = Some("must_not".to_owned()),
        |seen| seen.facts.semi_sync_priority = Some(0),
        |seen| seen.settings.log_replica_updates = false,
        |seen| seen.channels[0].filtered = true,
        |seen| seen.channels[0].delay_s = 3600,
        |seen| seen.channels[0].auto_position = false,
    ];
    for (change, number) in changes.iter().zip(1..) {
        let mut cluster = Cluster::primary_and_replicas(1);
        let seen = &mut cluster.server("r1").observation;
        assert_eq!(exclusion(&addr("r1"), seen, &policy()), None);
        change(seen);
        assert!(exclusion(&addr("r1"), seen, &policy()).is_some(), "{number}");
    }
}

#[test]
fn selection_ranks_by_priority_then_promotion_rule_then_membership() {
    let mut cluster = Cluster::primary_and_replicas(4);
    cluster.server("r4").observation.facts.semi_sync_priority = Some(7);
    cluster.server("r3").observation.facts.promotion_rule = Some("prefer".to_owned());
    cluster.look();
    let replicas = cluster.snapshot.servers.iter().filter(|(at, _)| **at != addr("p"));
    let replicas = replicas.map(|(addr, state)| (addr, state.last.as_ref().unwrap())).collect();
    let kept = BTreeSet::from([addr("r2")]);
    let primary = (&addr("p"), cluster.snapshot.last(&addr("p")).unwrap());
    assert_eq!(names(&choose(primary, &replicas, &kept, &policy(), ONE)), ["r3", "r4"]);
}

#[test]
fn unmet_spec_is_reported_with_a_reason() {
    let mut old = policy();
    let unmet = |choice: Choice| choice.unmet.map(|unmet| unmet.reason());
    assert_eq!(
        unmet(choose_in(&[0], &[], SemiSync { acks: 2, zones: 1, lowers: false }, &mut old)),
        Some("TooFewAckers")
    );
    assert_eq!(
        unmet(choose_in(&[0], &[], SemiSync { acks: 1, zones: 2, lowers: false }, &mut policy())),
        Some("TooFewZones")
    );
    let mut nowhere = policy();
    nowhere.servers.insert(addr("p"), ServerFacts::default());
    assert_eq!(
        unmet(choose_in(&[0], &[], SemiSync { acks: 1, zones: 2, lowers: false }, &mut nowhere)),
        Some("ZoneUnknown")
    );
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("p").observation.identity.version = crate::model::version::Version::mariadb(10, 11, 6);
    cluster.look();
    let primary = (&addr("p"), cluster.snapshot.last(&addr("p")).unwrap());
    let two = SemiSync { acks: 2, zones: 1, lowers: false };
    let choice = choose(primary, &BTreeMap::new(), &BTreeSet::new(), &policy(), two);
    assert_eq!(unmet(choice), Some("OneAckOnly"));
}
