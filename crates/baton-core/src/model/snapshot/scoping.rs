//! Derives the [`Scope`] of a cluster from its snapshot.
//!
//! A channel is the cluster's own unless there is evidence that it is not: the source of an ordinary replica is often
//! unknown for a while, for example when its pod is being recreated.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Snapshot,
    scope::{Scope, shows_filter},
};
use crate::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, FilterKind, Filters, Observation, Receiver},
    policy::{Mode, Policy, PromotionRule},
};

/// Returns all replication channels of a server, inside and outside the cluster.
fn all_channels(seen: &Observation) -> impl Iterator<Item = &Channel> {
    seen.channels.iter().chain(&seen.outside.channels)
}

fn may_be_promoted(policy: &Policy, addr: &ServerAddr, seen: &Observation) -> bool {
    let rule = policy.servers.get(addr).and_then(|facts| facts.promotion);
    let replicates = seen.channels.iter().any(|channel| channel.delay_s == 0 && channel.applier_running);
    replicates && seen.settings.log_replica_updates && !seen.is_multi_source() && rule != Some(PromotionRule::MustNot)
}

impl Snapshot {
    /// Derives the cluster's [`Scope`] again, and applies it to the stored observations if it changed. Returns whether
    /// it changed.
    pub fn rescope(&mut self, policy: &Policy) -> bool {
        let mut changed = false;
        // Two rounds, because channels from outside the cluster can only be recognized once the sources of the other
        // channels are identified.
        for _ in 0..2 {
            let scope = self.derive_scope(policy);
            if scope == self.scope {
                break;
            }
            changed = true;
            for (addr, state) in &mut self.servers {
                let Some(seen) = &mut state.last else { continue };
                let before = seen.executed.clone();
                scope.apply(addr, seen);
                if seen.executed != before {
                    (state.errant, state.errant_since) = (GtidSet::default(), None);
                }
            }
            self.scope = scope;
        }
        changed
    }

    /// Returns the server and connection ID if another `MysqlCluster` holds the named lock that marks ownership, on the
    /// primary or on one of its replicas.
    pub fn other_owner(&self) -> Option<(&ServerAddr, u64)> {
        let members = self
            .servers
            .iter()
            .filter(|(_, state)| state.last.as_ref().is_some_and(|it| it.setup.other_owner.is_some()));
        members.filter(|(addr, _)| self.primary.as_ref() == Some(addr) || self.follows_primary_alone(addr)).find_map(
            |(addr, state)| {
                // The last successful probe of a dead primary still shows which connection held its owner lock.
                let seen = state.answering().or(state.last.as_ref().filter(|_| self.primary.as_ref() == Some(addr)))?;
                Some((addr, seen.setup.other_owner?))
            },
        )
    }

    fn follows_primary_alone(&self, addr: &ServerAddr) -> bool {
        let follows = |channel: &Channel| self.primary.is_some() && self.source_of(channel) == self.primary.as_ref();
        self.last(addr).is_some_and(|seen| seen.outside.channels.is_empty() && seen.channels.iter().any(follows))
    }

    fn observations(&self) -> impl Iterator<Item = (&ServerAddr, &Observation)> {
        self.servers.iter().filter_map(|(addr, state)| Some((addr, state.last.as_ref()?)))
    }

    fn derive_scope(&self, policy: &Policy) -> Scope {
        let primary = self.primary.as_ref().and_then(|addr| self.last(addr));
        let outside = self.observations().map(|(addr, seen)| (addr.clone(), self.outside_channels(policy, addr, seen)));
        let outside: BTreeMap<_, _> = outside.filter(|(_, channels)| !channels.is_empty()).collect();
        let accepted = self.observations().flat_map(|(_, seen)| &seen.setup.logins).filter(|it| it.refusal.is_none());
        let feeds = self.workload.feeds.iter().filter(|source| !self.is_member(source));
        let may_act = policy.failover.mode == Mode::Automatic && !policy.paused;
        let addresses = policy.servers.iter();
        let addresses = addresses.filter_map(|(addr, facts)| Some((addr.clone(), facts.replication_address.clone()?)));
        Scope {
            replication_addresses: addresses.collect(),
            instances: policy.servers.keys().filter(|addr| policy.is_instance(addr)).cloned().collect(),
            admitted: self.scope.admitted.as_ref().map(|before| self.derive_admitted(policy, before)),
            primary: self.primary.clone(),
            owns: may_act && primary.is_none_or(|seen| seen.setup.other_owner.is_none()),
            feeds: feeds.cloned().collect(),
            origins: self.origins(&outside),
            outside,
            server_ids: self.sources_by_server_id(),
            certificate_names: self.certificate_names(),
            shared_filters: self.shared_filters(policy, primary),
            presumed_filters: self.presumed_filters(primary),
            accepted_logins: accepted.map(|login| (login.user.clone(), login.from_secret)).collect(),
        }
    }

    /// Whether an address is known to be a server of the cluster, and not just the source named by some channel.
    fn is_member(&self, addr: &ServerAddr) -> bool {
        let known = self.servers.get(addr).is_some_and(|state| state.named || state.alive_at.is_some());
        known || self.primary.as_ref() == Some(addr)
    }

    /// Whether a channel of the server at `addr` leads to a server of the cluster.
    fn leads_inside(&self, addr: &ServerAddr, channel: &Channel) -> bool {
        let Some(source) = self.source_of(channel) else { return false };
        // A primary that died before Baton started is known by its replicas alone.
        let follows = |seen: &Observation| matches!(&seen.channels[..], [only] if self.source_of(only) == Some(source));
        let followed = || self.observations().any(|(other, seen)| other != addr && follows(seen));
        self.is_member(source) || followed()
    }

    fn outside_channels(
        &self,
        policy: &Policy,
        addr: &ServerAddr,
        seen: &Observation,
    ) -> BTreeMap<String, Option<ServerAddr>> {
        let single = seen.channels.len() + seen.outside.channels.len() == 1;
        let is_primary = self.primary.as_ref() == Some(addr);
        if single && seen.outside.channels.is_empty() && !is_primary && !seen.settings.writable() {
            return BTreeMap::new();
        }
        let (inside, unknown): (Vec<_>, Vec<_>) = all_channels(seen).partition(|it| self.leads_inside(addr, it));
        let was_outside = |channel: &Channel| self.scope.is_outside(addr, &channel.name, channel.source.as_ref());
        // If a server has several channels to members, a channel that is stopped while another runs is a leftover.
        let in_use = |channel: &&Channel| !channel.stopped() || !was_outside(channel);
        let left_over = |channel: &&&Channel| {
            let mut others = inside.iter().filter(|other| other.name != channel.name);
            channel.stopped() && if was_outside(channel) { others.any(in_use) } else { others.any(|it| !it.stopped()) }
        };
        let foreign = |channel: &&&Channel| {
            !inside.is_empty() || was_outside(channel) || self.feeds_top(policy, (addr, seen), channel)
        };
        let outside = inside.iter().filter(left_over).chain(unknown.iter().filter(foreign));
        outside.map(|channel| (channel.name.clone(), channel.source.clone())).collect()
    }

    /// Whether the server acts as the cluster's primary although it has this channel to an unknown source. The channel
    /// then comes from outside the cluster.
    fn feeds_top(&self, policy: &Policy, (addr, seen): (&ServerAddr, &Observation), channel: &Channel) -> bool {
        let writable = seen.settings.writable();
        let ignored = channel.source.as_ref().is_some_and(|source| policy.discovery.ignores(source));
        // If the servers are pods, an unknown source may be the old address of a recreated member, not a server outside
        // the cluster.
        let outside = channel.source.as_ref().is_some_and(|source| policy.discovery.is_outside(source));
        let undiscovered = ignored || (outside || !policy.discovery.follow) && !policy.has_pods();
        match &self.primary {
            Some(primary) => primary == addr && (writable || undiscovered),
            None => {
                let followed = || !seen.downstream.is_empty() || !self.replicas_of(addr).is_empty();
                writable && (undiscovered || channel.receiver != Receiver::Running) && followed()
            }
        }
    }

    /// The server UUIDs, or MariaDB domains, of the transactions on the primary and on the replicas that follow nothing
    /// else.
    fn origins<T>(&self, outside: &BTreeMap<ServerAddr, T>) -> Option<BTreeSet<String>> {
        let shared = |addr: &ServerAddr| outside.contains_key(addr) && self.primary.as_ref() != Some(addr);
        if !outside.keys().any(shared) {
            return None;
        }
        let plain = self.observations().filter(|(addr, _)| !shared(addr));
        let history: BTreeSet<String> =
            plain.flat_map(|(_, seen)| seen.executed.origins()).map(str::to_owned).collect();
        let members = self.observations().map(|(_, seen)| seen.identity.uuid.clone());
        let known = !history.is_empty() || self.primary.as_ref().is_some_and(|addr| self.last(addr).is_some());
        known.then(|| history.into_iter().chain(members).collect())
    }

    /// For each unknown address in a MariaDB channel, the members behind it. Unrelated clusters often use the same
    /// `server_id`s, so a server that already has a channel to a member's own address is not taken to have a second
    /// one.
    fn sources_by_server_id(&self) -> BTreeMap<ServerAddr, BTreeMap<u32, String>> {
        let mut found = BTreeMap::<ServerAddr, BTreeMap<u32, String>>::new();
        let known =
            |channel: &Channel| self.resolve(channel.source.as_ref(), None).is_some_and(|it| self.is_member(it));
        let replicas = self.observations().filter(|(addr, _)| self.primary.as_ref() != Some(addr));
        for (addr, seen) in replicas.filter(|(_, seen)| !all_channels(seen).any(known)) {
            for channel in &seen.channels {
                let Some((source, id)) = channel.source.as_ref().zip(channel.setup.source_server_id) else { continue };
                let mut members =
                    self.observations().filter(|(other, it)| *other != addr && it.identity.server_id == id);
                if let (Some((_, member)), None) = (members.next(), members.next()) {
                    found.entry(source.clone()).or_default().insert(id, member.identity.uuid.clone());
                }
            }
        }
        found
    }

    /// Maps the DNS name in each server's certificate to the server. A recreated pod has the name of its predecessor,
    /// so a server that responds takes precedence.
    fn certificate_names(&self) -> BTreeMap<String, ServerAddr> {
        let named =
            |(addr, seen): (&ServerAddr, &Observation)| Some((seen.setup.certificate_name.clone()?, addr.clone()));
        let answering = self.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
        self.observations().chain(answering).filter_map(named).collect()
    }

    /// Returns the primary's filters that count as shared by the cluster. `replicate_*` filters drop nothing on the
    /// primary itself, so they count only while no promotion candidate has the rows that they drop.
    fn shared_filters(&self, policy: &Policy, primary: Option<&Observation>) -> Filters {
        let shown = |kind: FilterKind| primary.is_some_and(|seen| shows_filter(seen, kind));
        let current = primary.map(|seen| seen.setup.filters.only(shown)).unwrap_or_default();
        let filters = current.or(&self.scope.shared_filters.only(|kind| !shown(kind)));
        let answering = self.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
        let candidates: Vec<_> = answering
            .filter(|(addr, seen)| self.primary.as_ref() != Some(addr) && may_be_promoted(policy, addr, seen))
            .map(|(_, seen)| seen.filters())
            .collect();
        filters.only(|kind| {
            !FilterKind::REPLICATE.contains(&kind) || candidates.iter().all(|own| own.rules(kind).next().is_some())
        })
    }

    /// Returns the filters that the primary cannot show but is presumed to have: those that all replicas have, if there
    /// are at least two. They stay presumed when a failover leaves fewer replicas.
    fn presumed_filters(&self, primary: Option<&Observation>) -> Filters {
        let hidden = |kind: FilterKind| !primary.is_some_and(|seen| shows_filter(seen, kind));
        let others = self.servers.iter().filter(|(addr, _)| self.primary.as_ref() != Some(addr));
        // A server from the spec that was never seen may have no filter at all.
        let unseen = others.clone().any(|(_, state)| state.named && state.last.is_none());
        let replicas = others.filter_map(|(_, state)| state.last.as_ref()).filter(|seen| !seen.channels.is_empty());
        let mut filters = replicas.map(|seen| seen.filters().only(hidden));
        let before = self.scope.presumed_filters.only(hidden);
        let Some(first) = filters.next() else { return before };
        let rest: Vec<_> = filters.collect();
        let agree = rest.iter().all(|other| *other == first);
        if agree && (first == before || !rest.is_empty() && !unseen) { first } else { Filters::default() }
    }
}
