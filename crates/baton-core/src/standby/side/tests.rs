//! Explores every order of the steps of two sides, with stale reads and a user who changes both specs at any time.

use std::collections::{BTreeSet, VecDeque};

use super::*;
use crate::testing::snapshot::transactions;

/// Highest term that the exploration reaches.
const TERMS: u64 = 5;

#[derive(Debug, Clone)]
struct Site {
    side: Side,
    /// The state that the other side reads, which may be outdated.
    published: Side,
    wants_primary: bool,
    accepted_loss: Option<u64>,
    /// Number of transactions. Without an accepted loss, the history is linear.
    has: u64,
    /// The term in which the side last wrote.
    wrote_in: u64,
}

fn site(id: &str, wants_primary: bool) -> Site {
    let side = Side::first(id, &Facts { wants_primary, ..Facts::default() }, false, false);
    Site { published: side.clone(), side, wants_primary, accepted_loss: None, has: 1, wrote_in: 0 }
}

fn may_write(site: &Site) -> bool {
    matches!(site.side.phase, Phase::Primary | Phase::Demoting)
}

fn step(own: &Site, other: &Site, sees: bool, settled: bool) -> Site {
    let set = settled.then(|| transactions(1, own.has));
    let facts = Facts {
        wants_primary: own.wants_primary,
        accepted_loss: own.accepted_loss,
        peer: sees.then_some(&other.published),
        may_be_replaced: false,
        has_data: true,
        executed: transactions(1, own.has),
        fenced: set.clone(),
        finished: set,
    };
    Site { side: own.side.next(&facts), ..own.clone() }
}

fn moves(own: &Site, other: &Site) -> Vec<Site> {
    let mut all = vec![
        Site { wants_primary: !own.wants_primary, ..own.clone() },
        Site { published: own.side.clone(), ..own.clone() },
    ];
    all.extend([(true, true), (true, false), (false, true)].map(|(sees, settled)| step(own, other, sees, settled)));
    match may_write(own) {
        true if own.wrote_in < own.side.term.number => {
            all.push(Site { has: own.has + 1, wrote_in: own.side.term.number, ..own.clone() });
        }
        true => {}
        false => all.push(Site { has: own.has.max(other.has), ..own.clone() }),
    }
    all
}

#[test]
fn no_order_of_steps_gives_two_writable_sides_or_loses_a_write() {
    let mut queue = VecDeque::from([[site("a", true), site("b", false)]]);
    let (mut seen, mut writable_terms) = (BTreeSet::new(), BTreeSet::new());
    while let Some([a, b]) = queue.pop_front() {
        if a.side.term.number.max(b.side.term.number) > TERMS || !seen.insert(format!("{a:?}{b:?}")) {
            continue;
        }
        assert!(!(may_write(&a) && may_write(&b)), "{a:?}\n{b:?}");
        for (own, other) in [(&a, &b), (&b, &a)].into_iter().filter(|(own, _)| may_write(own)) {
            assert!(own.has >= other.has, "{own:?}\n{other:?}");
            writable_terms.insert(own.side.term.number);
        }
        queue.extend(moves(&a, &b).into_iter().map(|a| [a, b.clone()]));
        queue.extend(moves(&b, &a).into_iter().map(|b| [a.clone(), b]));
    }
    assert_eq!(writable_terms, (1..=TERMS).collect(), "the sides must be able to change again and again");
}

/// Lets both sides run until they are steady. With `connected`, they read each other.
fn settle([mut a, mut b]: [Site; 2], connected: bool) -> [Site; 2] {
    for _ in 0..8 {
        a = step(&a, &b, connected, true);
        b = step(&b, &a, connected, true);
        (a.published, b.published) = (a.side.clone(), b.side.clone());
    }
    [a, b]
}

fn pair() -> [Site; 2] {
    settle([site("a", true), site("b", false)], true)
}

fn phases(sites: &[Site; 2]) -> [Phase; 2] {
    sites.each_ref().map(|site| site.side.phase)
}

#[test]
fn standby_that_is_told_to_be_primary_waits_for_the_demotion() {
    let [mut a, mut b] = pair();
    b.wants_primary = true;
    [a, b] = settle([a, b], true);
    assert_eq!([a.side.phase, b.side.phase], [Phase::Primary, Phase::Standby]);
    a.wants_primary = false;
    assert_eq!(phases(&settle([a, b], true)), [Phase::Standby, Phase::Primary]);
}

#[test]
fn demotion_can_be_reverted_with_and_without_the_other_side() {
    for connected in [true, false] {
        let [a, b] = pair();
        let [a, b] = settle([Site { wants_primary: false, ..a }, b], connected);
        assert_ne!(a.side.phase, Phase::Primary);
        assert_eq!(
            phases(&settle([Site { wants_primary: true, ..a }, b], connected)),
            [Phase::Primary, Phase::Standby]
        );
    }
}

#[test]
fn accepted_loss_replaces_the_old_side_once_and_is_not_reused() {
    let [a, b] = pair();
    let sites = settle([a, Site { wants_primary: true, accepted_loss: Some(1), ..b }], false);
    assert_eq!(phases(&sites), [Phase::Primary, Phase::Primary]);
    let [a, b] = settle(sites, true);
    assert_eq!([a.side.phase, b.side.phase], [Phase::Standby, Phase::Primary], "although its spec asks for Primary");

    let [a, b] = settle([a, Site { wants_primary: false, ..b }], true);
    let sites = settle([a, Site { wants_primary: true, ..b }], true);
    assert_eq!(phases(&sites), [Phase::Primary, Phase::Standby], "the acceptance of term 1 is still in the spec");
}

#[test]
fn side_with_other_transactions_is_promoted_only_after_the_loss_is_accepted() {
    let [a, b] = pair();
    let [a, b] = settle([Site { wants_primary: false, ..a }, Site { wants_primary: true, has: 2, ..b }], true);
    assert_eq!(b.side.phase, Phase::Promoting);
    assert_eq!(phases(&settle([a, Site { accepted_loss: Some(2), ..b }], true)), [Phase::Standby, Phase::Primary]);
}

#[test]
fn new_cluster_does_not_start_empty_beside_an_existing_source() {
    let facts = Facts { wants_primary: true, ..Facts::default() };
    assert_eq!(Side::first("b", &facts, true, false).phase, Phase::Copying);
    assert_eq!(Side::first("b", &facts, false, false).phase, Phase::Primary);
    let [a, _] = pair();
    let recreated = Facts { has_data: true, peer: Some(&a.side), ..facts };
    assert_eq!(Side::first("b", &recreated, true, false).phase, Phase::Standby);
}

#[test]
fn second_primary_becomes_a_standby_without_fencing_the_first() {
    let [a, b] = settle([Site { has: 9, ..site("a", true) }, Site { wants_primary: false, ..site("b", true) }], true);
    assert_eq!([a.side.phase, b.side.phase], [Phase::Primary, Phase::Standby]);
    assert_eq!((a.side.term.number, b.side.term), (1, a.side.term));
}

#[test]
fn primary_that_has_forgotten_its_term_stays_one_only_if_it_has_the_transactions_of_that_term() {
    let [a, b] = pair();
    let [a, _] = settle([Site { wants_primary: false, has: 5, ..a }, Site { wants_primary: true, has: 5, ..b }], true);
    for (has, phase) in [(9, Phase::Primary), (4, Phase::Promoting)] {
        let b = step(&Site { has, ..site("b", true) }, &a, true, true);
        assert_eq!((b.side.phase, b.side.term.number), (phase, 2));
    }
}

#[test]
fn two_primaries_that_are_demoted_at_once_need_an_accepted_loss() {
    let sites = ["a", "b"].map(|id| Site { wants_primary: false, ..site(id, true) });
    let [a, b] = settle(settle(sites, false), true);
    assert_eq!([a.side.phase, b.side.phase], [Phase::Standby; 2]);
    let [a, b] = settle([Site { wants_primary: true, ..a }, b], true);
    assert_eq!([a.side.phase, b.side.phase], [Phase::Standby; 2]);
    let accepted_loss = Some(a.side.term.number);
    assert_eq!(phases(&settle([Site { accepted_loss, ..a }, b], true)), [Phase::Primary, Phase::Standby]);
}

#[test]
fn only_a_standby_that_does_not_follow_publishes_its_obstacle() {
    use crate::standby::report::Reason;
    let side = Side::first("west", &Facts::default(), true, false);
    let obstacle = |phase, reason| Side { phase, ..side.clone() }.with_obstacle(Some(reason)).obstacle;
    assert_eq!(obstacle(Phase::Standby, Reason::Diverged).as_deref(), Some("Diverged"));
    assert_eq!(obstacle(Phase::Standby, Reason::Lagging), None);
    assert_eq!(obstacle(Phase::Primary, Reason::SourceUnavailable), None);
}

#[test]
fn side_that_may_be_replaced_stays_read_only_until_it_reads_the_other_or_a_loss_is_accepted_once() {
    let [a, b] = pair();
    let silent = Facts { wants_primary: true, has_data: true, may_be_replaced: true, ..Facts::default() };
    let held = a.side.next(&silent).next(&silent);
    assert_eq!((held.phase, &held.term), (Phase::Demoting, &a.side.term));
    let reading = |peer: &Side| held.next(&Facts { peer: Some(peer), may_be_replaced: false, ..silent.clone() }).phase;
    assert_eq!(reading(&b.side), Phase::Primary);
    let [_, promoted] = settle([a, Site { wants_primary: true, accepted_loss: Some(1), ..b }], false);
    assert_eq!(reading(&promoted.side), Phase::Standby);

    let accepted = Facts { accepted_loss: Some(1), ..silent.clone() };
    let forced = held.next(&accepted);
    assert_eq!((forced.phase, forced.next(&accepted).phase), (Phase::Primary, Phase::Demoting));
}

#[test]
fn loss_that_was_accepted_during_a_handover_does_not_override_a_later_outage() {
    let [_, b] = pair();
    let term = Term { number: 2, holder: "b".to_owned(), gtids: Some(transactions(1, 9)) };
    let finished = Some(transactions(1, 8));
    let accepted = Facts { wants_primary: true, has_data: true, accepted_loss: Some(2), finished, ..Facts::default() };
    let promoted = Side { term, phase: Phase::Promoting, ..b.side }.next(&accepted).next(&accepted);
    assert_eq!(promoted.phase, Phase::Primary);
    assert_eq!(promoted.next(&Facts { may_be_replaced: true, ..accepted }).phase, Phase::Demoting);
}
