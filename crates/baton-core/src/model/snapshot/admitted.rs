//! Derives the hosts to which Baton logs in by default: the listed servers, those found at the first contact, and
//! their subnets.
//!
//! Discovery adds no IP address outside those subnets. It cannot check a host name, so it adds the name, and the
//! session that resolves it refuses to connect. Such a name is not admitted, and must not be persisted as a member.

use std::net::IpAddr;

use super::{Reach, Snapshot};
use crate::model::{
    id::ServerAddr,
    network::{Admitted, Network},
    observation::FailureKind,
    policy::Policy,
};

fn ip(addr: &ServerAddr) -> Option<IpAddr> {
    addr.host().parse().ok()
}

impl Snapshot {
    /// Ends the first contact, and admits the servers that are known now.
    pub fn end_first_contact(&mut self, policy: &Policy) {
        let names = self.servers.keys().map(|addr| addr.host().to_owned()).collect();
        self.scope.admitted = Some(self.derive_admitted(policy, &Admitted { names, ..Admitted::default() }));
    }

    /// Whether `addr` is a host name that discovery added after the first contact, and that has not resolved to an
    /// address to which Baton may connect.
    pub fn is_unadmitted_name(&self, addr: &ServerAddr) -> bool {
        let is_unknown = |admitted: &Admitted| ip(addr).is_none() && !admitted.names.contains(addr.host());
        self.scope.admitted.as_ref().is_some_and(is_unknown)
            && self.servers.get(addr).is_some_and(|state| !state.named && state.last.is_none())
    }

    pub(super) fn derive_admitted(&self, policy: &Policy, before: &Admitted) -> Admitted {
        let listed =
            policy.servers.iter().flat_map(|(addr, facts)| [addr].into_iter().chain(&facts.replication_address));
        let members = self.servers.iter().filter(|(addr, state)| match state.reach() {
            _ if ip(addr).is_some() => !state.is_binlog_reader(),
            _ if before.names.contains(addr.host()) => true,
            Reach::Unknown => false,
            Reach::Answering(_) => true,
            Reach::Failing(failure) => failure.kind != FailureKind::Address && failure.kind.alive(),
        });
        let hosts = listed.chain(members.map(|(addr, _)| addr));
        let resolved = self.servers.values().flat_map(|state| &state.last).flat_map(|seen| &seen.setup.resolved);
        Admitted {
            names: hosts.clone().filter(|addr| ip(addr).is_none()).map(|addr| addr.host().to_owned()).collect(),
            subnets: hosts.filter_map(ip).chain(resolved.copied()).map(Network::subnet_of).collect(),
        }
    }
}
