//! Divides the clusters into shards, and the shards among the operator replicas (docs/sizing.md#shards).
//!
//! Every operator replica computes the same assignment from the list of replicas. The assignment only balances the
//! load. A shard's Lease decides which replica may act, so it is safe for replicas to see different lists.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use crate::model::id::ClusterKey;

/// Largest number of shards.
pub const SHARDS_MAX: u16 = 256;

/// The operator replicas by pod name, each with the shards for which it has current probe results.
pub type Replicas = BTreeMap<String, BTreeSet<u16>>;

/// Returns the shard of a cluster.
///
/// The result must never change between versions of Baton. During an upgrade, two replicas would otherwise lead the
/// same cluster under different Leases.
pub fn shard_of(cluster: &ClusterKey, shards: u16) -> u16 {
    let shard = hash(&[&cluster.namespace, &cluster.name]).checked_rem(u64::from(shards));
    shard.and_then(|shard| u16::try_from(shard).ok()).unwrap_or_default()
}

/// FNV-1a over the parts, each followed by a slash, with the finalizer of SplitMix64.
fn hash(parts: &[&str]) -> u64 {
    let bytes = parts.iter().flat_map(|part| part.bytes().chain(*b"/"));
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// The replicas that should monitor one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment<'a> {
    /// The replica that should hold the shard's Lease.
    pub leader: &'a str,
    /// The replica that probes the shard's servers too. `None` if there is only one replica.
    pub standby: Option<&'a str>,
}

/// The current role of one operator replica for a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// The replica does not probe the shard's servers.
    None,
    /// The replica probes the shard's servers, but does not hold the Lease.
    Standby,
    /// The replica holds the Lease.
    Leader {
        /// Whether a recovery is running in the shard.
        recovering: bool,
        /// Whether the assigned leader has renewed its entry in the list of replicas since this replica acquired the
        /// shard's Lease. A dead replica stays in the list for longer than its shard Lease lasts.
        successor_alive: bool,
    },
}

impl Assignment<'_> {
    /// Returns whether the replica `me` should start or continue to monitor `shard`. A replica gives a shard up only
    /// when its successors have current probe results, and never during a recovery.
    pub fn keeps(&self, shard: u16, me: &str, duty: Duty, replicas: &Replicas) -> bool {
        let warm = |name: &str| replicas.get(name).is_some_and(|shards| shards.contains(&shard));
        match duty {
            _ if self.leader == me => true,
            Duty::Leader { recovering, successor_alive } => recovering || !successor_alive || !warm(self.leader),
            _ if self.standby == Some(me) => true,
            Duty::Standby => !(warm(self.leader) && self.standby.is_none_or(warm)),
            Duty::None => false,
        }
    }
}

/// Returns the assignment of each shard. It is empty without replicas.
pub fn assign(shards: u16, replicas: &Replicas) -> BTreeMap<u16, Assignment<'_>> {
    let leaders = spread(shards, replicas, &BTreeMap::new());
    let standbys = spread(shards, replicas, &leaders);
    leaders
        .into_iter()
        .map(|(shard, leader)| (shard, Assignment { leader, standby: standbys.get(&shard).copied() }))
        .collect()
}

/// Assigns each shard to a replica other than the one in `taken`, by rendezvous hashing with bounded loads. The loads
/// are nearly equal, and most shards keep their replica when another one joins or leaves.
fn spread<'a>(shards: u16, replicas: &'a Replicas, taken: &BTreeMap<u16, &str>) -> BTreeMap<u16, &'a str> {
    let pairs = (0..shards).flat_map(|shard| replicas.keys().map(move |name| (shard, name.as_str())));
    let mut pairs: Vec<_> = pairs.filter(|(shard, name)| taken.get(shard) != Some(name)).collect();
    pairs.sort_by_cached_key(|(shard, name)| Reverse(hash(&[name, &shard.to_string()])));
    let (mut given, mut loads) = (BTreeMap::new(), BTreeMap::<&str, usize>::new());
    let least = usize::from(shards).checked_div(replicas.len()).unwrap_or_default();
    for limit in [least, least.saturating_add(1), usize::MAX] {
        for (shard, name) in &pairs {
            let load = loads.entry(name).or_default();
            if *load < limit && !given.contains_key(shard) {
                given.insert(*shard, *name);
                *load = load.saturating_add(1);
            }
        }
    }
    given
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(count: usize) -> Replicas {
        (0..count).map(|number| (format!("baton-{number}"), BTreeSet::new())).collect()
    }

    fn key(number: usize) -> ClusterKey {
        ClusterKey { namespace: "prod".to_owned(), name: format!("shop-{number}") }
    }

    #[test]
    fn shard_of_a_cluster_never_changes() {
        assert_eq!([0, 1, 2, 3, 4, 5].map(|number| shard_of(&key(number), 256)), [236, 255, 5, 146, 235, 141]);
    }

    #[test]
    fn similar_names_are_spread_evenly() {
        for shard in 0..16 {
            let clusters = (0..2500).filter(|number| shard_of(&key(*number), 16) == shard).count();
            assert!((120..=195).contains(&clusters), "shard {shard} has {clusters}");
        }
    }

    #[test]
    fn every_shard_has_a_leader_and_another_standby_and_the_loads_are_even() {
        for (shards, count) in
            [1, 2, 7, 16, 64].into_iter().flat_map(|shards| (1..=9).map(move |count| (shards, count)))
        {
            let replicas = replicas(count);
            let all = assign(shards, &replicas);
            assert_eq!(all.len(), usize::from(shards));
            assert!(all.values().all(|one| one.standby.is_some() == (count > 1) && one.standby != Some(one.leader)));
            let least = usize::from(shards) / count;
            for name in replicas.keys() {
                let led = all.values().filter(|one| one.leader == name).count();
                let watched = all.values().filter(|one| one.standby == Some(name)).count();
                assert!((least..=least + 1).contains(&led) && watched <= least + 2, "{shards} on {count}: {all:?}");
            }
        }
        assert!(assign(4, &Replicas::new()).is_empty());
    }

    #[test]
    fn new_replica_moves_few_shards() {
        let (four, five) = (replicas(4), replicas(5));
        let (before, after) = (assign(64, &four), assign(64, &five));
        let moved = before.iter().filter(|(shard, one)| after[*shard].leader != one.leader).count();
        assert!((12..=22).contains(&moved), "{moved}");
    }

    #[test]
    fn shard_is_given_up_only_to_warm_successors_and_outside_a_recovery() {
        let assignment = Assignment { leader: "a", standby: Some("b") };
        let keeps = |me, duty, warm: &[&str]| {
            assignment.keeps(7, me, duty, &warm.iter().map(|name| ((*name).to_owned(), [7].into())).collect())
        };
        let [idle, recovering] = [false, true].map(|recovering| Duty::Leader { recovering, successor_alive: true });
        assert!(keeps("b", Duty::Leader { recovering: false, successor_alive: false }, &["a", "b"]));
        assert!(keeps("a", Duty::None, &[]) && keeps("b", Duty::None, &[]) && !keeps("c", Duty::None, &[]));
        assert!(keeps("a", idle, &["a", "b"]) && keeps("b", idle, &["b"]) && !keeps("b", idle, &["a"]));
        assert!(keeps("c", recovering, &["a", "b"]));
        assert!(keeps("c", Duty::Standby, &["a"]) && !keeps("c", Duty::Standby, &["a", "b"]));
    }
}
