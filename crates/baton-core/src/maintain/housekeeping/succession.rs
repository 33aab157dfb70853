//! Persists the semi-sync membership for a new primary that restarted read-only before its membership was first
//! written. Without a membership its commits would wait for no replica, so Baton would never make it writable again.

use std::collections::BTreeSet;

use crate::{
    failover::recovery::Recovery,
    model::{
        id::ServerAddr,
        membership::Membership,
        pods,
        policy::Policy,
        protection::Protection,
        snapshot::{ServerState, Snapshot},
    },
};

/// Returns the semi-sync membership to persist before the primary is made writable. Returns `None` if the membership
/// already names this primary, or if the latest failover, `last`, did not promote it with semi-sync.
pub fn succession(snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Option<Membership> {
    let (spec, primary) = (policy.semi_sync.filter(|spec| !spec.lowers && !policy.paused)?, snapshot.primary.as_ref()?);
    let known = snapshot.ledger.newest().filter(|known| known.source != *primary)?;
    let made = |last: &&Recovery| last.phase.promoted() && last.new_primary.as_ref() == Some(primary);
    let last = last.filter(made).filter(|last| last.wait_count > 0)?;
    snapshot.answering(primary).filter(|seen| !seen.settings.writable())?;
    let acks = |(_, state): &(&ServerAddr, &ServerState)| {
        state.last.as_ref().is_some_and(|seen| seen.semi_sync.replica_enabled == Some(true))
    };
    let replicas = snapshot.replicas_of(primary).into_iter().filter(acks).map(|(addr, _)| addr.clone());
    let replicas: BTreeSet<_> = replicas.collect();
    // Include every server that may have sent ACKs. The next semi-sync plan removes those that do not.
    let ackers = snapshot.ledger.ackers().into_iter().chain(last.ackers.iter().chain(&replicas).cloned());
    let ackers: BTreeSet<_> = ackers.filter(|addr| addr != primary).collect();
    let here = |addr: &ServerAddr| addr == primary || replicas.contains(addr);
    let uuid = |addr: &ServerAddr| pods::uuid(addr, here(addr), Some(known), snapshot, policy);
    let uuids = ackers.iter().chain([primary]).filter_map(uuid).collect();
    // The commits that this primary has confirmed waited for at most `last.wait_count` ACKs, so do not persist a higher
    // count.
    let protection = known.protection.clone().map(|protection| Protection { protected: false, ..protection });
    let (source, acks) = (primary.clone(), spec.acks.min(last.wait_count));
    Some(Membership { source, acks, uuids, ackers, protection, ..known.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::Phase,
        model::policy::{SemiSync, ServerFacts},
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy, uuid},
        },
    };

    #[test]
    fn read_only_new_primary_gets_a_membership_with_all_possible_semi_sync_replicas() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        cluster.server("p").observation.settings.read_only = true;
        cluster.add("copy").observation.identity.uuid = uuid(3);
        let pod = |name: &str| (addr(name), ServerFacts { pod: true, ..ServerFacts::default() });
        let servers = ["p", "r1", "r2"].map(pod).into();
        let policy = Policy { servers, semi_sync: Some(SemiSync { acks: 2, zones: 1, lowers: false }), ..policy() };
        let mut last = recovery(7, "a", &addr("old"));
        (last.phase, last.new_primary, last.wait_count) = (Phase::Succeeded, Some(addr("p")), 1);
        let written = |source: &str| Membership {
            source: addr(source),
            acks: 2,
            ackers: [addr("p")].into(),
            uuids: [].into(),
            persisted_read_only: Default::default(),
            protection: None,
        };
        let mut found = |source: &str, last: &Recovery| {
            let mut snapshot = cluster.look();
            snapshot.ledger.read = Some(written(source));
            succession(&snapshot, &policy, Some(last))
        };
        let wanted = found("old", &last).unwrap();
        assert_eq!((&wanted.source, wanted.acks), (&addr("p"), 1));
        assert!([addr("r1"), addr("r2")].iter().all(|addr| wanted.ackers.contains(addr)), "{wanted:?}");
        assert_eq!(
            wanted.uuids,
            [(addr("p"), uuid(1)), (addr("r1"), uuid(2))].into(),
            "r2 shares its UUID with a clone"
        );
        assert_eq!(found("p", &last), None, "the membership is already persisted");
        last.wait_count = 0;
        assert_eq!(found("old", &last), None, "the primary never waited for ACKs");
    }
}
