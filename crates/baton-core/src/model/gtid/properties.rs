//! Seeded property tests of the GTID set parsers, for MySQL's and MariaDB's forms.

use proptest::{prelude::*, sample::Index, test_runner::RngSeed};

use super::GtidSet;

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![1u64..50, u64::MAX - 3..=u64::MAX, 1..=u64::MAX]
}

/// Generates the text of a GTID set as MySQL prints or accepts it, with the first and last GTID of each interval.
fn mysql() -> impl Strategy<Value = (String, Vec<(String, u64)>)> {
    let uuid = "[0-1aA]{8}-71ca-11E1-9e33-c80aa9429562";
    let runs = prop::collection::vec((number(), number()), 1..5);
    let parts = prop::collection::vec((uuid, "(:[a-zA-Z_][a-z0-9_]{0,31})?", runs), 0..5);
    (parts, ",|,\n| , ").prop_map(|(parts, separator)| {
        let (mut texts, mut ends) = (Vec::new(), Vec::new());
        for (uuid, tag, runs) in parts {
            let source = format!("{uuid}{tag}");
            ends.extend(runs.iter().flat_map(|run| [run.0, run.1]).map(|end| (source.to_ascii_lowercase(), end)));
            let runs: String =
                runs.iter().map(|(one, other)| format!(":{}-{}", one.min(other), one.max(other))).collect();
            texts.push(source + &runs);
        }
        (texts.join(&separator), ends)
    })
}

fn positions() -> impl Strategy<Value = Vec<(u32, u32, u64)>> {
    let id = || prop_oneof![0u32..3, any::<u32>()];
    prop::collection::vec((id(), id(), number()), 0..5)
}

fn mariadb(positions: &[(u32, u32, u64)]) -> String {
    positions.iter().map(|(domain, server, number)| format!("{domain}-{server}-{number}")).collect::<Vec<_>>().join(",")
}

fn assert_round_trip(set: &GtidSet) {
    assert_eq!(GtidSet::try_from(set.to_string()).as_ref(), Ok(set));
}

/// Asserts that no GTID parser panics, and that an accepted set has no more intervals than its text has bytes and
/// survives serialization.
fn parse_all(text: &str) {
    for set in [text.parse(), GtidSet::try_from(text.to_owned()), GtidSet::of_binlog_state(text)].iter().flatten() {
        assert!(set.runs().count() <= text.len() && set.subtract(&set.to_string().try_into().unwrap()).is_empty());
        assert_round_trip(set);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(28), failure_persistence: None, ..ProptestConfig::with_cases(500) })]

    #[test]
    fn mysql_sets_round_trip((text, ends) in mysql(), (other, _) in mysql()) {
        let (set, other): (GtidSet, GtidSet) = (text.parse().unwrap(), other.parse().unwrap());
        prop_assert!(ends.iter().all(|(source, number)| set.has(source, *number)));
        prop_assert_eq!(&set.to_string().parse::<GtidSet>().unwrap(), &set);
        prop_assert!(set.subtract(&set.union(&other)).is_empty());
        assert_round_trip(&set.subtract(&other));
    }

    #[test]
    fn inserting_equals_a_union_and_leaves_clones_alone((text, _) in mysql(), (_, added) in mysql()) {
        let original: GtidSet = text.parse().unwrap();
        let (mut inserted, mut united) = (original.clone(), original.clone());
        for (source, number) in added {
            inserted.insert(&source, number);
            united = united.union(&format!("{source}:{number}").parse().unwrap());
        }
        prop_assert_eq!(&inserted, &united);
        prop_assert_eq!(inserted.intersect(&original), text.parse().unwrap());
    }

    #[test]
    fn mariadb_positions_and_their_differences_round_trip(own in positions(), other in positions()) {
        let (set, state) = (mariadb(&own).parse::<GtidSet>().unwrap(), GtidSet::of_binlog_state(&mariadb(&own)).unwrap());
        for (domain, server, number) in own {
            let (domain, pair) = (domain.to_string(), format!("{domain}-{server}"));
            prop_assert!(set.has(&domain, number) && state.has(&pair, number));
        }
        let other = mariadb(&other).parse().unwrap();
        [set.subtract(&other), state.beyond(&other), set, state].iter().for_each(assert_round_trip);
    }

    #[test]
    fn arbitrary_text_does_not_panic(text in prop_oneof![".{0,60}", "[-0-9a:,+ ]{0,24}"]) {
        parse_all(&text);
    }

    #[test]
    fn mutated_sets_do_not_panic(
        text in prop_oneof![mysql().prop_map(|(text, _)| text), positions().prop_map(|all| mariadb(&all))],
        changes in prop::collection::vec((any::<Index>(), 0usize..3, "[-0-9:,+ é]{0,2}"), 1..4),
    ) {
        let mut characters: Vec<char> = text.chars().collect();
        for (at, removed, inserted) in changes {
            let at = at.index(characters.len() + 1);
            characters.splice(at..characters.len().min(at + removed), inserted.chars());
        }
        parse_all(&characters.into_iter().collect::<String>());
    }
}
