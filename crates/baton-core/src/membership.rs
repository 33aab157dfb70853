//! Who acknowledges for the primary, as it is written down: before a server may acknowledge it is named,
//! and it is named until it surely does not (safety.md, "Semi-sync").
//!
//! Whoever leads next counts these servers before it has seen any of them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{id::ServerAddr, time::Mono};

/// What is written down; a place in the cluster's status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The primary.
    pub source: ServerAddr,
    /// Acknowledgements a commit waits for there, at least.
    pub acks: u32,
    /// Servers that may acknowledge.
    pub ackers: BTreeSet<ServerAddr>,
    /// `server_uuid` of those of them that are pods: they are known by it when they are made anew.
    #[serde(default)]
    pub uuids: BTreeMap<ServerAddr, String>,
}

impl Membership {
    /// The same with the addresses that its servers have by now. Nobody is to be missing: where one is at the address of another, and
    /// nobody knows where that one is, it gets the address that is free; not so the primary, which is asked for by its own.
    fn readdressed<'a>(&'a self, moved: &BTreeMap<String, ServerAddr>) -> Self {
        if moved.is_empty() {
            return self.clone();
        }
        let to = |was: &ServerAddr| self.uuids.get(was).and_then(|uuid| moved.get(uuid)).filter(|now| *now != was);
        let other = |was: &ServerAddr, addr: &ServerAddr| self.uuids.get(was) != self.uuids.get(addr);
        let free = |addr: &ServerAddr| self.uuids.keys().find(|was| to(was) == Some(addr) && other(was, addr));
        let now = |addr: &ServerAddr| to(addr).or_else(|| free(addr)).unwrap_or(addr).clone();
        // One that was written down at its new address before anybody knew that it had left the old one counts once.
        let who = |addr: &'a ServerAddr| self.uuids.get(addr).filter(|uuid| moved.contains_key(*uuid)).ok_or(addr);
        let ackers = || self.ackers.iter().filter(|addr| who(addr) != who(&self.source));
        let here = Self {
            source: to(&self.source).unwrap_or(&self.source).clone(),
            acks: self.acks,
            ackers: ackers().map(now).collect(),
            uuids: self.uuids.iter().map(|(addr, uuid)| (now(addr), uuid.clone())).collect(),
        };
        let servers: BTreeSet<_> = ackers().map(who).collect();
        let all = here.ackers.len() == servers.len() && !here.ackers.contains(&here.source);
        if all { here } else { self.clone() }
    }
}

/// What is known of the place where it is written.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// As last read; it may be older than what this process wrote.
    pub read: Option<Membership>,
    /// As this process wrote it, or found it when it was about to, in its present time as leader.
    pub written: Option<Membership>,
    /// Servers that this process makes acknowledge (`None`: now; else until then): the newest look may show them as they
    /// were before.
    pub beginning: BTreeMap<ServerAddr, Option<Mono>>,
    /// Where pods are by now that are written down at other addresses, by UUID.
    #[serde(default)]
    pub moved: BTreeMap<String, ServerAddr>,
}

impl Ledger {
    /// A server is being made to acknowledge.
    pub fn begins(&mut self, server: &ServerAddr) {
        self.beginning.insert(server.clone(), None);
    }

    /// That has ended, whichever way.
    pub fn has_begun(&mut self, server: &ServerAddr, now: Mono) {
        if let Some(until) = self.beginning.get_mut(server) {
            *until = Some(now);
        }
    }

    /// Whether a look at a server that began then may show it as it was before it was made to acknowledge.
    #[must_use]
    pub fn may_begin(&self, server: &ServerAddr, began: Option<Mono>) -> bool {
        let until = self.beginning.get(server);
        until.is_some_and(|until| until.is_none_or(|until| began.is_none_or(|began| began < until)))
    }

    /// What is written there now, as far as a read can tell. After a read has shown what this process wrote,
    /// another one is newer: somebody has changed it, and nothing is certain.
    pub fn renew(&mut self, read: Option<Membership>) {
        if self.read == self.written && read != self.written {
            self.written = None;
        }
        self.read = read;
    }

    /// The newest known.
    #[must_use]
    pub fn newest(&self) -> Option<&Membership> {
        self.written.as_ref().or(self.read.as_ref())
    }

    /// What is to be written in place of the newest known, because pods have other addresses by now.
    #[must_use]
    pub fn readdressed(&self) -> Option<Membership> {
        let newest = self.newest()?;
        Some(newest.readdressed(&self.moved)).filter(|here| here != newest)
    }

    /// Whether nobody else can have written anything newer.
    #[must_use]
    pub fn certain(&self) -> bool {
        self.written.is_some()
    }

    /// Everybody who is written down, by whichever version, where they are by now.
    #[must_use]
    pub fn ackers(&self) -> BTreeSet<ServerAddr> {
        self.both().flat_map(|known| known.readdressed(&self.moved).ackers).collect()
    }

    /// The UUIDs that are written down, with the addresses there.
    pub fn uuids(&self) -> impl Iterator<Item = (&ServerAddr, &String)> {
        self.both().flat_map(|known| &known.uuids)
    }

    /// The fewest acknowledgements that `source` may wait for.
    #[must_use]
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
        Some(Membership { source: "p:3306".parse().unwrap(), acks: 1, ackers, uuids: BTreeMap::new() })
    }

    #[test]
    fn pods_that_were_made_anew_count_once_and_nobody_is_forgotten() {
        let at = |name: &str| ServerAddr::new(name, 3306).unwrap();
        let mut written = membership(&["a:3306", "b:3306"]).unwrap();
        written.uuids = [(at("p"), "0".to_owned()), (at("a"), "1".to_owned()), (at("b"), "2".to_owned())].into();
        let mut ledger = Ledger { read: Some(written), ..Ledger::default() };
        let mut ackers = |moved: &[(&str, &str)]| {
            ledger.moved = moved.iter().map(|(uuid, now)| ((*uuid).to_owned(), at(now))).collect();
            (ledger.ackers().into_iter().collect::<Vec<_>>(), ledger.readdressed().is_some())
        };
        assert_eq!(ackers(&[]), (vec![at("a"), at("b")], false));
        assert_eq!(ackers(&[("2", "c")]), (vec![at("a"), at("c")], true));
        assert_eq!(ackers(&[("1", "b"), ("2", "a")]).0, [at("a"), at("b")], "each has the other's address");
        assert_eq!(ackers(&[("2", "a")]), (vec![at("a"), at("b")], true), "the one that was there may be anywhere");
        let here = ledger.readdressed().unwrap();
        assert_eq!((here.uuids[&at("a")].as_str(), here.uuids[&at("b")].as_str()), ("2", "1"));
        ledger.moved = [("0".to_owned(), at("new"))].into();
        assert_eq!((ledger.acks(&at("p")), ledger.acks(&at("new"))), (None, Some(1)));
    }

    #[test]
    fn a_pod_that_is_written_down_at_both_of_its_addresses_counts_once() {
        let at = |name: &str| ServerAddr::new(name, 3306).unwrap();
        let mut written = membership(&["was-p:3306", "was-a:3306", "a:3306"]).unwrap();
        let uuids = [("p", "0"), ("was-p", "0"), ("a", "1"), ("was-a", "1")];
        written.uuids = uuids.map(|(name, uuid)| (at(name), uuid.to_owned())).into();
        let moved = [("0".to_owned(), at("p")), ("1".to_owned(), at("a"))].into();
        let here = Ledger { read: Some(written), moved, ..Ledger::default() }.readdressed().unwrap();
        assert_eq!((here.source, here.ackers), (at("p"), [at("a")].into()));
        assert_eq!(here.uuids.into_keys().collect::<Vec<_>>(), [at("a"), at("p")]);
    }

    #[test]
    fn a_late_read_changes_nothing_and_one_after_what_was_written_does() {
        let (old, new) = (membership(&["a:3306"]), membership(&["a:3306", "b:3306"]));
        let mut ledger = Ledger { read: old.clone(), written: new.clone(), ..Ledger::default() };
        ledger.renew(old.clone());
        assert_eq!((ledger.newest(), ledger.certain()), (new.as_ref(), true), "it is older than what was written");
        ledger.renew(new.clone());
        assert!(ledger.certain());
        ledger.renew(None);
        assert_eq!((ledger.newest(), ledger.certain()), (None, false), "somebody has taken it away");
        ledger.renew(new.clone());
        assert_eq!((ledger.newest(), ledger.certain()), (new.as_ref(), false));
    }
}
