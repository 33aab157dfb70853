//! Candidate selection for two servers that replicate from each other (co-primaries).
//!
//! If one fails while the other is writable, only the writable one may be promoted. Any other choice would leave two
//! writable servers (safety.md, I3).

use super::{NoCandidate, SelectionInput};
use crate::model::{id::ServerAddr, observation::Observation};

/// Restricts `pool` to the writable co-primary, if there is one. Fails if that server cannot be chosen.
pub(super) fn narrow<'a>(
    input: &SelectionInput<'a>,
    pool: Vec<&'a ServerAddr>,
) -> Result<Vec<&'a ServerAddr>, NoCandidate> {
    match find_writable(input).map(|(writable, _)| writable) {
        Some(writable) if !pool.contains(&writable) || input.wanted.is_some_and(|wanted| wanted != writable) => {
            Err(NoCandidate::CoPrimary(writable.clone()))
        }
        Some(writable) => Ok(vec![writable]),
        None => Ok(pool),
    }
}

/// Checks that no co-primary other than `server` is writable.
pub(super) fn allows(input: &SelectionInput<'_>, server: &ServerAddr) -> bool {
    find_writable(input).is_none_or(|(writable, _)| writable == server)
}

/// Returns the replica that the old primary replicated from, if that replica is writable.
pub(super) fn find_writable<'a>(input: &SelectionInput<'a>) -> Option<(&'a ServerAddr, &'a Observation)> {
    let followed = &input.old.filter(|old| !old.channels.is_empty())?.channels;
    input.replicas.iter().find(|(addr, seen)| {
        let names = |uuid: &String| *uuid == seen.identity.uuid;
        let is = followed.iter().any(|channel| match &channel.source_uuid {
            Some(uuid) => names(uuid),
            None => channel.source.as_ref() == Some(*addr),
        });
        is && seen.settings.writable()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::{super::decide, *};
    use crate::{
        model::policy::PromotionRule,
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    /// Selects a candidate after `a` fails. `a` and `b` replicate from each other, and the preferred `r` replicates
    /// from `a`. `writable` makes `b` writable. `more` gives `b` additional transactions written by the server with
    /// that number.
    fn chosen(writable: bool, more: Option<u32>, wanted: Option<&ServerAddr>) -> Result<ServerAddr, NoCandidate> {
        let mut cluster = Cluster::default();
        ["a", "b", "r"].into_iter().for_each(|name| {
            cluster.add(name);
        });
        cluster.follow("b", "a");
        cluster.follow("r", "a");
        cluster.follow("a", "b");
        let b = &mut cluster.server("b").observation;
        (b.settings.read_only, b.settings.super_read_only) = (!writable, !writable);
        if let Some(writer) = more {
            b.executed = b.executed.union(&transactions(writer, 3));
        }
        let snapshot = cluster.look();
        let mut policy = policy();
        policy.servers.entry(addr("r")).or_default().promotion = Some(PromotionRule::Prefer);
        let replicas: BTreeMap<_, _> =
            ["b", "r"].into_iter().map(|name| (addr(name), snapshot.last(&addr(name)).unwrap().clone())).collect();
        let decision = decide(&SelectionInput {
            old_primary: &addr("a"),
            old_uuid: None,
            old: snapshot.last(&addr("a")),
            old_set: snapshot.last(&addr("a")).map(|seen| &seen.executed),
            replicas: &replicas,
            absent: &BTreeMap::new(),
            rejected: &BTreeMap::new(),
            wanted,
            chosen_before: &BTreeSet::new(),
            policy: &policy,
            semi_sync: false,
            lossless: false,
            required_set: None,
        });
        decision.outcome.map(|chosen| chosen.server)
    }

    #[test]
    fn only_a_writable_co_primary_can_be_promoted() {
        assert_eq!(chosen(false, None, None), Ok(addr("r")), "the promotion rule decides");
        assert_eq!(chosen(true, None, None), Ok(addr("b")));
        assert_eq!(chosen(true, Some(2), None), Ok(addr("b")), "clients wrote to b after the last probe of a");
        assert!(matches!(chosen(true, Some(9), None), Err(NoCandidate::CoPrimary(server)) if server == addr("b")));
        assert!(matches!(chosen(true, None, Some(&addr("r"))), Err(NoCandidate::CoPrimary(_))));
        assert_eq!(chosen(true, None, Some(&addr("b"))), Ok(addr("b")));
    }
}
