//! The semi-sync membership: the persisted set of replicas that may send ACKs to the primary.
//!
//! A replica is added before it may send ACKs, and is removed only after it certainly sends none (design.md,
//! "Semi-sync"). A new leader can therefore count these replicas before it has probed any of them.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use serde::{Deserialize, Serialize};

use super::{
    id::ServerAddr,
    protection::{Progress, Protection},
    time::Mono,
};

/// The semi-sync membership as persisted in the cluster's `status.semiSync`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The primary.
    pub source: ServerAddr,
    /// Minimum number of ACKs that a commit on the primary waits for.
    pub acks: u32,
    /// Replicas that may send semi-sync ACKs.
    pub ackers: BTreeSet<ServerAddr>,
    /// `server_uuid` of each listed server that is a pod. It identifies the server after the pod is recreated with
    /// another address.
    #[serde(default)]
    pub uuids: BTreeMap<ServerAddr, String>,
    /// The state of `durability.mode: Auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<Protection>,
    /// UUIDs of the servers on which Baton may have persisted `super_read_only`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub persisted_read_only: BTreeSet<String>,
}

impl Membership {
    /// Returns the membership with the current address of each server. `moved` maps UUIDs to new addresses.
    ///
    /// No replica may drop out. If one server has taken the address of a replica whose new address is unknown, that
    /// replica gets the vacated address. The primary never gets a vacated address, because lookups use its own. If a
    /// replica would still drop out, the membership is returned unchanged.
    fn readdressed<'a>(&'a self, moved: &BTreeMap<String, ServerAddr>) -> Self {
        if moved.is_empty() {
            return self.clone();
        }
        let to = |was: &ServerAddr| self.uuids.get(was).and_then(|uuid| moved.get(uuid)).filter(|now| *now != was);
        let other = |was: &ServerAddr, addr: &ServerAddr| self.uuids.get(was) != self.uuids.get(addr);
        let free = |addr: &ServerAddr| self.uuids.keys().find(|was| to(was) == Some(addr) && other(was, addr));
        let now = |addr: &ServerAddr| to(addr).or_else(|| free(addr)).unwrap_or(addr).clone();
        // A server may have been persisted at its new address before it was known to have left the old one. Count it
        // once.
        let identity = |addr: &'a ServerAddr| self.uuids.get(addr).filter(|uuid| moved.contains_key(*uuid)).ok_or(addr);
        let ackers = || self.ackers.iter().filter(|addr| identity(addr) != identity(&self.source));
        let here = Self {
            source: to(&self.source).unwrap_or(&self.source).clone(),
            ackers: ackers().map(now).collect(),
            uuids: self.uuids.iter().map(|(addr, uuid)| (now(addr), uuid.clone())).collect(),
            ..self.clone()
        };
        let servers: BTreeSet<_> = ackers().map(identity).collect();
        let all = here.ackers.len() == servers.len() && !here.ackers.contains(&here.source);
        if all { here } else { self.clone() }
    }
}

/// This process's knowledge of the persisted semi-sync membership.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MembershipState {
    /// The semi-sync membership as last read from the cluster's status. It may be older than what this process wrote.
    pub read: Option<Membership>,
    /// The semi-sync membership that this process wrote during its current term as leader, or found in place when it
    /// was about to write.
    pub written: Option<Membership>,
    /// Servers on which this process enables semi-sync ACKs, each with the end time of that action, or `None` while it
    /// runs. A probe that began earlier may still show the old setting.
    pub beginning: BTreeMap<ServerAddr, Option<Mono>>,
    /// Current addresses of pods that are persisted under other addresses, by UUID.
    #[serde(default)]
    pub moved: BTreeMap<String, ServerAddr>,
    /// Whether a write of the membership is in flight.
    #[serde(default)]
    pub writing: bool,
    /// The progress of `durability.mode: Auto`.
    #[serde(default)]
    pub progress: Progress,
}

impl MembershipState {
    /// Records the start of an action that enables semi-sync ACKs on the server.
    pub fn begins(&mut self, server: &ServerAddr) {
        self.beginning.insert(server.clone(), None);
    }

    /// Records the end of the action that enables semi-sync ACKs on the server, whether or not it succeeded.
    pub fn has_begun(&mut self, server: &ServerAddr, now: Mono) {
        if let Some(until) = self.beginning.get_mut(server) {
            *until = Some(now);
        }
    }

    /// Returns whether a probe that started at `began` may predate the action that enabled semi-sync ACKs on the
    /// server.
    pub(crate) fn may_begin(&self, server: &ServerAddr, began: Option<Mono>) -> bool {
        let until = self.beginning.get(server);
        until.is_some_and(|until| until.is_none_or(|until| began.is_none_or(|began| began < until)))
    }

    /// Stores the semi-sync membership that was just read from the cluster's status. Once a read has shown this
    /// process's own write, any different value must be newer. Another writer has then changed the membership, and it
    /// is no longer known for certain.
    pub fn renew(&mut self, read: Option<Membership>) {
        let revision = |known: &Option<Membership>| Some(known.as_ref()?.protection.as_ref()?.revision);
        let is_newer = revision(&self.written).is_some() && revision(&read) >= revision(&self.written);
        if (self.read == self.written || is_newer) && read != self.written {
            self.written = None;
        }
        self.read = read;
    }

    /// Returns the newest known semi-sync membership.
    pub fn newest(&self) -> Option<&Membership> {
        self.written.as_ref().or(self.read.as_ref())
    }

    /// Returns the newest known semi-sync membership, with the current address of each server.
    pub fn current(&self) -> Option<Cow<'_, Membership>> {
        let newest = self.newest()?;
        Some(if self.moved.is_empty() { Cow::Borrowed(newest) } else { Cow::Owned(newest.readdressed(&self.moved)) })
    }

    /// Returns the semi-sync membership to persist because pods have changed their addresses, or `None` if no update is
    /// needed.
    pub fn readdressed(&self) -> Option<Membership> {
        let newest = self.newest()?;
        Some(newest.readdressed(&self.moved)).filter(|here| here != newest)
    }

    /// Returns whether the semi-sync membership is known for certain, which means that no other process can have
    /// written a newer one.
    pub fn certain(&self) -> bool {
        self.written.is_some() && !self.writing
    }

    /// Returns the current addresses of all replicas in the semi-sync membership, as last read or as written by this
    /// process.
    pub fn ackers(&self) -> BTreeSet<ServerAddr> {
        self.both().flat_map(|known| known.readdressed(&self.moved).ackers).collect()
    }

    /// Returns the addresses and UUIDs of the pods in the persisted semi-sync membership.
    pub fn uuids(&self) -> impl Iterator<Item = (&ServerAddr, &String)> {
        self.both().flat_map(|known| &known.uuids)
    }

    /// Returns the lowest semi-sync wait count that is persisted for the primary `source`, as last read or as written
    /// by this process.
    pub fn acks(&self, source: &ServerAddr) -> Option<u32> {
        let known = self.both().map(|known| known.readdressed(&self.moved));
        known.filter(|known| known.source == *source).map(|known| known.acks).min()
    }

    fn both(&self) -> impl Iterator<Item = &Membership> {
        self.read.iter().chain(&self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(ackers: &[&str]) -> Option<Membership> {
        let ackers = ackers.iter().map(|acker| acker.parse().unwrap()).collect();
        Some(Membership {
            source: "p:3306".parse().unwrap(),
            acks: 1,
            ackers,
            uuids: BTreeMap::new(),
            persisted_read_only: Default::default(),
            protection: None,
        })
    }

    #[test]
    fn readdressing_recreated_pods_neither_duplicates_nor_drops_replicas() {
        let at = |name: &str| ServerAddr::new(name, 3306).unwrap();
        let mut written = membership(&["a:3306", "b:3306"]).unwrap();
        written.uuids = [(at("p"), "0".to_owned()), (at("a"), "1".to_owned()), (at("b"), "2".to_owned())].into();
        let mut ledger = MembershipState { read: Some(written), ..MembershipState::default() };
        let mut ackers = |moved: &[(&str, &str)]| {
            ledger.moved = moved.iter().map(|(uuid, now)| ((*uuid).to_owned(), at(now))).collect();
            (ledger.ackers().into_iter().collect::<Vec<_>>(), ledger.readdressed().is_some())
        };
        assert_eq!(ackers(&[]), (vec![at("a"), at("b")], false));
        assert_eq!(ackers(&[("2", "c")]), (vec![at("a"), at("c")], true));
        assert_eq!(ackers(&[("1", "b"), ("2", "a")]).0, [at("a"), at("b")], "the pods have swapped addresses");
        assert_eq!(ackers(&[("2", "a")]), (vec![at("a"), at("b")], true), "the displaced server may be at any address");
        let here = ledger.readdressed().unwrap();
        assert_eq!((here.uuids[&at("a")].as_str(), here.uuids[&at("b")].as_str()), ("2", "1"));
        ledger.moved = [("0".to_owned(), at("new"))].into();
        assert_eq!((ledger.acks(&at("p")), ledger.acks(&at("new"))), (None, Some(1)));
    }

    #[test]
    fn pod_persisted_at_both_of_its_addresses_counts_once() {
        let at = |name: &str| ServerAddr::new(name, 3306).unwrap();
        let mut written = membership(&["was-p:3306", "was-a:3306", "a:3306"]).unwrap();
        let uuids = [("p", "0"), ("was-p", "0"), ("a", "1"), ("was-a", "1")];
        written.uuids = uuids.map(|(name, uuid)| (at(name), uuid.to_owned())).into();
        let moved = [("0".to_owned(), at("p")), ("1".to_owned(), at("a"))].into();
        let here = MembershipState { read: Some(written), moved, ..MembershipState::default() }.readdressed().unwrap();
        assert_eq!((here.source, here.ackers), (at("p"), [at("a")].into()));
        assert_eq!(here.uuids.into_keys().collect::<Vec<_>>(), [at("a"), at("p")]);
    }

    #[test]
    fn stale_read_is_ignored_but_a_later_change_ends_certainty() {
        let (old, new) = (membership(&["a:3306"]), membership(&["a:3306", "b:3306"]));
        let mut ledger = MembershipState { read: old.clone(), written: new.clone(), ..MembershipState::default() };
        ledger.renew(old.clone());
        assert_eq!((ledger.newest(), ledger.certain()), (new.as_ref(), true), "the read is older than the write");
        ledger.renew(new.clone());
        assert!(ledger.certain());
        ledger.renew(None);
        assert_eq!((ledger.newest(), ledger.certain()), (None, false), "another writer has removed the membership");
        ledger.renew(new.clone());
        assert_eq!((ledger.newest(), ledger.certain()), (new.as_ref(), false));
    }
}
