//! Candidate verdicts in the form that a `MysqlFailover` stores.

use std::collections::BTreeMap;

use super::{SelectionInput, rule_of};
use crate::{
    failover::recovery::{CandidateRecord, Verdict},
    model::{id::ServerAddr, observation::Observation},
    wording::counted,
};

/// Returns the verdict for every replica, best first.
pub(super) fn records(
    input: &SelectionInput<'_>,
    exclusions: &BTreeMap<ServerAddr, String>,
    chosen: Option<&ServerAddr>,
) -> Vec<CandidateRecord> {
    let of_replica = |(addr, seen): (&ServerAddr, &Observation)| {
        let rule = rule_of(addr, seen, input.policy);
        let unapplied = seen.unapplied();
        let eligible = || format!("promotion rule {rule:?}, {} left to apply", counted(unapplied, "transaction"));
        let (verdict, reason) = match exclusions.get(addr) {
            Some(reason) => (Verdict::Excluded, reason.clone()),
            None if chosen == Some(addr) => (Verdict::Chosen, eligible()),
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
