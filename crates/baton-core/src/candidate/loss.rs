//! What a choice may cost, and whether its owner wants that.

use super::{Ballot, Chosen, NoCandidate};
use crate::{gtid::GtidSet, observation::Observation, policy::DataLoss, recovery::Loss, version::Flavor};

/// The choice, unless its owner does not want what it may cost: of what is lost for sure by default, where commits wait
/// for replicas; of what may be lost only when that was said.
pub(super) fn allowed(ballot: &Ballot<'_>, chosen: Chosen, accept: bool) -> Result<Chosen, NoCandidate> {
    match &chosen.loss {
        Loss::AtLeast(missing) if !accept => Err(NoCandidate::KnownLoss(missing.count())),
        Loss::Unknown if ballot.policy.failover.data_loss == Some(DataLoss::Refuse) => Err(NoCandidate::MayLose),
        _ => Ok(chosen),
    }
}

/// What is known of acknowledged transactions that a server with `set` lacks; `front`: all that any replica has.
pub(super) fn loss(ballot: &Ballot<'_>, set: &GtidSet, front: &GtidSet) -> Loss {
    // Of MariaDB it has what still waited to be acknowledged. Where nothing was without a copy, the replicas tell.
    let mariadb = ballot.replicas.values().any(|seen| seen.identity.version.flavor == Flavor::MariaDb);
    let seen = ballot.old_set.filter(|_| !mariadb || !ballot.lossless).cloned().unwrap_or_default();
    let missing = seen.union(front).subtract(set);
    // A filter that the old primary was not seen to have may have dropped its rows on every replica.
    let shown = ballot.old.map(|old| old.setup.filters.clone()).unwrap_or_default();
    let unproven = |seen: &Observation| !seen.filters().beyond(&shown).is_empty();
    match (missing.is_empty(), ballot.lossless && !ballot.replicas.values().all(unproven)) {
        (true, true) => Loss::None,
        (true, false) => Loss::Unknown,
        (false, _) => Loss::AtLeast(missing),
    }
}
