//! Candidate verdicts in the form that a `MysqlFailover` stores.

use std::collections::BTreeMap;

use super::{Chosen, SelectionInput, cannot_follow, handicap, rule_of};
use crate::{
    failover::recovery::{CandidateRecord, Verdict},
    model::{id::ServerAddr, observation::Observation},
    wording::counted,
};

/// Returns the verdict for every replica, best first.
pub(super) fn records(
    input: &SelectionInput<'_>,
    exclusions: &BTreeMap<ServerAddr, String>,
    chosen: Option<&Chosen>,
) -> Vec<CandidateRecord> {
    let of_replica = |(addr, seen): (&ServerAddr, &Observation)| {
        let rule = rule_of(addr, seen, input.policy);
        let unapplied = seen.unapplied();
        let eligible = || format!("promotion rule {rule:?}, {} left to apply", counted(unapplied, "transaction"));
        let (verdict, reason) = match exclusions.get(addr) {
            Some(reason) => (Verdict::Excluded, reason.clone()),
            None if chosen.is_some_and(|chosen| chosen.server == *addr) => (Verdict::Chosen, eligible()),
            None if let Some(why) = chosen.and_then(|chosen| passed_over(input, addr, seen, chosen)) => {
                (Verdict::Eligible, format!("{}; passed over because {why}", eligible()))
            }
            None => (Verdict::Eligible, eligible()),
        };
        CandidateRecord { server: addr.clone(), verdict, reason }
    };
    let absent = input.absent.iter().map(|(addr, reason)| CandidateRecord {
        server: addr.clone(),
        verdict: Verdict::Excluded,
        reason: reason.clone(),
    });
    let mut records: Vec<_> = input.replicas.iter().map(of_replica).chain(absent).collect();
    records.sort_by(|a, b| (a.verdict, &a.server).cmp(&(b.verdict, &b.server)));
    records
}

/// Returns why an eligible server was not chosen, if its promotion rule is better than that of the chosen one.
fn passed_over(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation, chosen: &Chosen) -> Option<String> {
    let winner = input.replicas.get(&chosen.server)?;
    if rule_of(addr, seen, input.policy) >= rule_of(&chosen.server, winner, input.policy) {
        return None;
    }
    let server = &chosen.server;
    Some(match () {
        () if input.wanted == Some(server) => format!("{server} was requested"),
        () if input.chosen_before.contains(&winner.identity.uuid) => format!("{server} was chosen earlier"),
        () if winner.settings.writable() => format!("{server} is already writable"),
        () if let Some(handicap) = handicap(input, seen) => handicap.to_owned(),
        () => {
            let obstacle = cannot_follow(seen, winner, &chosen.set).map(|why| format!(" ({why})")).unwrap_or_default();
            format!("it lacks transactions and cannot fetch them from the most advanced replica{obstacle}")
        }
    })
}
