//! Mutation tests of the model: disabling each listed safety rule must produce a counterexample.

use baton_core::rules::{Rule, switch_off};
use stateright::{Checker, HasDiscoveries};

use super::{NOTHING, SEARCH_LOCK, Setup, cut, dead, missed::MISSED, search, world::Limits};

/// Returns a model in which disabling `rule` breaks an invariant.
fn world(rule: Rule) -> Setup {
    match rule {
        Rule::EpochSwap => dead(Limits { crashes: 1, ..NOTHING }),
        Rule::DrainFirst => cut(Limits { writes: 1, ..NOTHING }),
        Rule::Connecting => dead(Limits { returns: 1, writes: 1, ..NOTHING }),
        Rule::DrainBeforeRepoint => cut(Limits { deaths: 1, writes: 1, ..NOTHING }),
        Rule::FenceOrder => cut(Limits { returns: 1, writes: 1, ..NOTHING }),
        Rule::GiveUpRestores => cut(Limits { returns: 1, ..NOTHING }),
        Rule::ServerDeadline => dead(Limits { freezes: 1, ..NOTHING }),
        Rule::ClaimEnds => dead(Limits { stops: 1, ..NOTHING }),
        _ => dead(NOTHING),
    }
}

#[test]
fn disabling_a_rule_produces_a_counterexample() {
    let _lock = SEARCH_LOCK.lock();
    let mut unnoticed = Vec::new();
    for (rule, violation) in MISSED {
        switch_off(Some(*rule));
        let checker = search(rule.name(), world(*rule), HasDiscoveries::AnyOf([*violation].into()));
        // The checker rebuilds the path by replaying its steps, so the rule must still be disabled here.
        let path = checker.discovery(violation);
        switch_off(None);
        match path {
            Some(path) => println!("  {violation}, after {} steps", path.into_actions().len()),
            None => unnoticed.push(rule.name()),
        }
    }
    assert!(unnoticed.is_empty(), "no counterexample for {unnoticed:?}");
}
