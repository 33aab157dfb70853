//! The boundary of a cluster: which channels, transactions and filters of a server are the cluster's own.
//!
//! Every observation passes through [`Scope::apply`] before anything is decided on it or done with it. The rest of the
//! core therefore sees a multi-source replica as an ordinary replica, and a primary that replicates from outside the
//! cluster as an ordinary primary.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::{
    id::ServerAddr,
    network::Admitted,
    observation::{Channel, FilterKind, Filters, Observation},
};

/// The boundary of one cluster. [`Snapshot::rescope`](super::Snapshot::rescope) derives it; the default changes
/// nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// The primary.
    pub primary: Option<ServerAddr>,
    /// Whether this `MysqlCluster` may fail the servers over. If so, it holds the named lock on each server that marks
    /// its owner.
    pub owns: bool,
    /// The sources of the replication channels that are not the cluster's, by server and channel name.
    pub outside: BTreeMap<ServerAddr, BTreeMap<String, Option<ServerAddr>>>,
    /// Servers outside the cluster that the primary replicates from. A channel to one of them is outside the cluster on
    /// every server.
    pub feeds: BTreeSet<ServerAddr>,
    /// Server UUIDs, or MariaDB domains, of the cluster's own history. Known only while a replica has an outside
    /// channel.
    pub origins: Option<BTreeSet<String>>,
    /// UUIDs of members, by channel source address and `server_id`, for MariaDB channels that reach a member by an
    /// address that Baton does not know.
    pub server_ids: BTreeMap<ServerAddr, BTreeMap<u32, String>>,
    /// Members by the DNS name in their TLS certificate, for replication channels that verify that name.
    pub certificate_names: BTreeMap<String, ServerAddr>,
    /// Replication and binary log filters that the primary has too. They exclude no server from promotion.
    pub shared_filters: Filters,
    /// Replication and binary log filters that all replicas have, and that the primary cannot show. They exclude no
    /// server from promotion.
    pub presumed_filters: Filters,
    /// Replication accounts that some server accepts: the user, and whether the account is the Secret's.
    pub accepted_logins: BTreeSet<(String, bool)>,
    /// The address at which replicas reach a member, for the members that have one of their own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub replication_addresses: BTreeMap<ServerAddr, ServerAddr>,
    /// The servers that Baton runs. Their managers report a power loss, so it need not be presumed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub instances: BTreeSet<ServerAddr>,
    /// The hosts to which Baton logs in by default. `None` during the first contact, when it follows every report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admitted: Option<Admitted>,
}

impl Scope {
    /// Whether a channel of the server at `addr` is outside the cluster.
    pub fn is_outside(&self, addr: &ServerAddr, name: &str, source: Option<&ServerAddr>) -> bool {
        let known = self.outside.get(addr).and_then(|channels| channels.get(name));
        known.is_some_and(|known| known.as_ref() == source) || source.is_some_and(|source| self.feeds.contains(source))
    }

    /// Whether the server at `addr` may have a channel from outside the cluster. A statement without `FOR CHANNEL`
    /// would affect that channel too.
    pub fn may_have_outside(&self, addr: &ServerAddr) -> bool {
        self.outside.contains_key(addr) || !self.feeds.is_empty()
    }

    /// Whether this `MysqlCluster` should hold the named lock that marks it as the server's owner. It does not lock a
    /// multi-source replica, which may belong to two clusters.
    pub fn locks(&self, addr: &ServerAddr) -> bool {
        self.owns && (self.primary.as_ref() == Some(addr) || !self.outside.contains_key(addr))
    }

    /// Returns the replication and binary log filters of a server that drop more than those that the cluster shares.
    fn extra_filters(&self, seen: &Observation) -> Filters {
        seen.filters().beyond(&self.shared_filters.or(&self.presumed_filters))
    }

    /// Moves the channels and transactions that are not the cluster's into `seen.outside`. Applying the same or a newer
    /// scope to the observation again is safe.
    pub fn apply(&self, addr: &ServerAddr, seen: &mut Observation) {
        self.translate_replication_addresses(seen);
        self.split_channels(addr, seen);
        self.split_transactions(addr, seen);
        seen.setup.loses_writes_with_host &= !self.instances.contains(addr);
        // An observation from an older recording has only `Channel::filtered` and no filter rules. Keep that flag as it
        // is.
        if !seen.filters().is_empty() {
            let filtered = !self.extra_filters(seen).is_empty();
            seen.channels.iter_mut().for_each(|channel| channel.filtered = filtered);
        }
        for login in &mut seen.setup.logins {
            login.accepted_elsewhere = self.accepted_logins.contains(&(login.user.clone(), login.from_secret));
        }
    }

    /// Returns the address that a replica's channel to `member` must have.
    pub fn replication_address<'a>(&'a self, member: &'a ServerAddr) -> &'a ServerAddr {
        self.replication_addresses.get(member).unwrap_or(member)
    }

    /// Replaces the members' replication addresses with Baton's, so that each server has one name in all decisions.
    fn translate_replication_addresses(&self, seen: &mut Observation) {
        for (member, address) in &self.replication_addresses {
            let channels = seen.channels.iter_mut().chain(&mut seen.outside.channels);
            for channel in channels.filter(|channel| channel.source.as_ref() == Some(address)) {
                (channel.source, channel.setup.uses_replication_address) = (Some(member.clone()), true);
            }
            if let Some(test) = seen.setup.source_test.as_mut().filter(|test| test.source.as_ref() == Some(address)) {
                test.source = Some(member.clone());
            }
            let replicas = seen.downstream.iter_mut().chain(seen.setup.registered.iter_mut().flatten());
            for replica in replicas.filter(|replica| replica.host == address.host()) {
                member.host().clone_into(&mut replica.host);
            }
        }
    }

    fn split_channels(&self, addr: &ServerAddr, seen: &mut Observation) {
        seen.channels.append(&mut seen.outside.channels);
        seen.channels.iter_mut().for_each(|channel| self.identify_source(addr, channel));
        if self.may_have_outside(addr) {
            let is_outside = |channel: &Channel| self.is_outside(addr, &channel.name, channel.source.as_ref());
            (seen.outside.channels, seen.channels) =
                std::mem::take(&mut seen.channels).into_iter().partition(is_outside);
        }
    }

    /// Identifies the channel's source if it is a member that the channel reaches by an address other than Baton's.
    fn identify_source(&self, addr: &ServerAddr, channel: &mut Channel) {
        let by_name = channel.source.as_ref().filter(|_| channel.setup.verifies_host).and_then(|source| {
            let mut members = self.certificate_names.iter();
            members.find(|(name, member)| member.port() == source.port() && is_same_dns_name(source.host(), name))
        });
        if let Some((_, member)) = by_name {
            channel.source = Some(member.clone());
        }
        if let Some(id) = channel.setup.source_server_id {
            let known = self.server_ids.iter().filter(|(source, _)| channel.source.as_ref() == Some(source));
            channel.source_uuid = known
                .filter(|_| !self.is_outside(addr, &channel.name, channel.source.as_ref()))
                .find_map(|(_, ids)| ids.get(&id))
                .cloned();
        }
    }

    fn split_transactions(&self, addr: &ServerAddr, seen: &mut Observation) {
        seen.executed = seen.executed.union(&std::mem::take(&mut seen.outside.executed));
        let is_replica = self.primary.as_ref() != Some(addr) && !seen.outside.channels.is_empty();
        let Some(origins) = self.origins.as_ref().filter(|_| is_replica) else { return };
        // A MySQL channel may have received transactions of a new server UUID since `origins` was computed.
        let by_uuid = seen.channels.iter().filter(|channel| channel.setup.source_server_id.is_none());
        let received: BTreeSet<String> = by_uuid.flat_map(|it| it.received.origins()).map(str::to_owned).collect();
        let is_own = |origin: &str| origins.contains(origin) || received.contains(origin);
        seen.outside.executed = seen.executed.of_origins(|origin| !is_own(origin));
        seen.executed = seen.executed.of_origins(is_own);
        seen.written = seen.written.of_origins(is_own);
        for channel in &mut seen.channels {
            channel.received = channel.received.of_origins(is_own);
        }
    }
}

/// Whether two DNS names differ at most by a search domain, as `db-0.db` and `db-0.db.shop.svc` do.
pub fn is_same_dns_name(left: &str, right: &str) -> bool {
    let extends = |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('.'));
    left == right || extends(left, right) || extends(right, left)
}

/// Whether a server without a replication channel reports its filters of this kind.
pub(super) fn shows_filter(seen: &Observation, kind: FilterKind) -> bool {
    match kind {
        FilterKind::IgnoreServerIds | FilterKind::DoDomainIds | FilterKind::IgnoreDomainIds => false,
        FilterKind::BinlogDoDb | FilterKind::BinlogIgnoreDb | FilterKind::MarkedForSkip => !seen.setup.pending,
        _ => !seen.setup.pending && !seen.setup.hides_filters,
    }
}
