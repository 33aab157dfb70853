//! The choice where what the new primary commits has to be acknowledged.

use super::{Ballot, Chosen, Decision, decide};

/// So many servers are tried at most.
const TRIED_MAX: usize = 8;

/// As [`decide`], but a server is passed over for which `hangs` says that too few would be left to acknowledge, if another
/// one does. True: the one that is chosen would hang, and so would they all.
#[must_use]
pub fn decide_acked(ballot: &Ballot<'_>, mut hangs: impl FnMut(&Chosen) -> bool) -> (Decision, bool) {
    let first = decide(ballot);
    let mut last = match &first.outcome {
        Ok(chosen) if hangs(chosen) => chosen.server.clone(),
        _ => return (first, false),
    };
    let mut passed = ballot.rejected.clone();
    for _ in 1..TRIED_MAX {
        passed.insert(last, "too few replicas would be left to acknowledge for it".to_owned());
        let next = decide(&Ballot { rejected: &passed, ..*ballot });
        last = match &next.outcome {
            Ok(chosen) if hangs(chosen) => chosen.server.clone(),
            Ok(_) => return (next, false),
            Err(_) => break,
        };
    }
    (first, true)
}
