//! Candidate selection when commits on the new primary need semi-sync ACKs.

use super::{Chosen, Decision, SelectionInput, decide};

/// Maximum number of promotion candidates to try in search of one that would get enough semi-sync ACKs.
const TRIED_MAX: usize = 8;

/// Runs [`decide`], and skips a candidate for which `hangs` reports that too few semi-sync replicas would remain.
///
/// If commits would hang for lack of ACKs on every candidate tried, returns the first decision and `true`.
pub fn decide_acked(input: &SelectionInput<'_>, mut hangs: impl FnMut(&Chosen) -> bool) -> (Decision, bool) {
    let first = decide(input);
    let mut last = match &first.outcome {
        Ok(chosen) if hangs(chosen) => chosen.server.clone(),
        _ => return (first, false),
    };
    let mut skipped = input.rejected.clone();
    for _ in 1..TRIED_MAX {
        skipped.insert(last, "too few semi-sync replicas would be left if this server were promoted".to_owned());
        let next = decide(&SelectionInput { rejected: &skipped, ..*input });
        last = match &next.outcome {
            Ok(chosen) if hangs(chosen) => chosen.server.clone(),
            Ok(_) => return (next, false),
            Err(_) => break,
        };
    }
    (first, true)
}
