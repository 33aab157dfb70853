//! Data loss that promoting a candidate may cause, and whether `failover.dataLoss` allows it.

use super::{Chosen, NoCandidate, SelectionInput};
use crate::{
    failover::recovery::Loss,
    model::{gtid::GtidSet, observation::Observation, policy::DataLoss, version::Flavor},
    rules::{Rule, holds},
};

/// Returns `chosen` if the policy allows its data loss.
///
/// A certain loss is allowed only if `accept` is true, which is false by default with semi-sync. Only
/// `dataLoss: Accept` lets it include the required set. A possible loss is refused only if `failover.dataLoss` is explicitly `Refuse`.
pub(super) fn allowed(input: &SelectionInput<'_>, chosen: Chosen, accept: bool) -> Result<Chosen, NoCandidate> {
    let is_bounded = input.policy.failover.data_loss != Some(DataLoss::Accept) && holds(Rule::LossIsBounded);
    match &chosen.loss {
        Loss::AtLeast(missing) if !accept => Err(NoCandidate::KnownLoss(missing.count())),
        Loss::AtLeast(missing) if is_bounded && !chosen.set.contains(input.required_set.unwrap_or(missing)) => {
            Err(NoCandidate::OldLoss(missing.count()))
        }
        Loss::Unknown if input.policy.failover.data_loss == Some(DataLoss::Refuse) => Err(NoCandidate::MayLose),
        _ => Ok(chosen),
    }
}

/// Returns the confirmed commits that a server with `set` lacks, as far as that is known. `leading` is the set of the
/// most advanced replica.
pub(super) fn loss(input: &SelectionInput<'_>, set: &GtidSet, leading: &GtidSet) -> Loss {
    // A MariaDB primary's position includes commits that still wait for an ACK. With lossless semi-sync, ignore it: the
    // replicas have every confirmed commit.
    let mariadb = input.replicas.values().any(|seen| seen.identity.version.flavor == Flavor::MariaDb);
    let seen = input.old_set.filter(|_| !mariadb || !input.lossless).cloned().unwrap_or_default();
    let missing = seen.union(leading).subtract(set);
    // If every replica has a filter that the old primary was not seen to have, confirmed rows may have been dropped on
    // all of them.
    let shown = input.old.map(|old| old.setup.filters.clone()).unwrap_or_default();
    let unproven = |seen: &Observation| !seen.filters().beyond(&shown).is_empty();
    match (missing.is_empty(), input.lossless && !input.replicas.values().all(unproven)) {
        (true, true) => Loss::None,
        (true, false) => Loss::Unknown,
        (false, _) => Loss::AtLeast(missing),
    }
}
