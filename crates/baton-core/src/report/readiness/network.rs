//! Checks that a failover would point the replicas at an address in the network over which they replicate now. A login
//! from Baton's own address proves nothing about one from a replica's.

use super::risks::Plan;
use crate::model::{
    id::ServerAddr,
    observation::{Observation, Receiver},
};

impl Plan<'_> {
    /// Describes a replica for which nothing shows that it could reach the new primary at the address that it would get.
    pub(super) fn unverified_address(&self) -> Option<String> {
        let (chosen, (primary, old)) = (self.chosen.0, self.old?);
        let declared = self.snapshot.scope.replication_addresses.get(chosen);
        // A pod has one address, whatever name a channel uses.
        let mut machines = self.followers().filter(|_| !self.policy.is_pod(chosen) && !self.policy.is_pod(primary));
        machines.find_map(|(addr, seen)| {
            let channel = seen.channels.first().filter(|channel| channel.receiver == Receiver::Running)?;
            let source = channel.source.as_ref()?;
            let (current, unlisted) = match (channel.setup.uses_replication_address, declared) {
                (true, Some(_)) => return None,
                (true, None) => (self.snapshot.scope.replication_address(primary), chosen),
                (false, None) if is_host_of(source.host(), primary, old) || connects_as_listed(addr, seen, old) => {
                    return None;
                }
                (false, _) => (source, primary),
            };
            Some(format!(
                "Baton cannot verify that {addr} could reach {} after a failover, because it reaches the primary at \
                 {current}; in spec.servers, set replicationAddress of {unlisted} and of all other servers to the \
                 address that replicas use",
                declared.unwrap_or(chosen)
            ))
        })
    }
}

fn is_host_of(host: &str, server: &ServerAddr, seen: &Observation) -> bool {
    host.eq_ignore_ascii_case(server.host()) || seen.setup.ip_addresses.contains(host)
}

/// Checks whether the primary has a replica's connection from the address at which Baton reaches that replica. An entry
/// with a port is no evidence, because it comes from `report_host`.
fn connects_as_listed(replica: &ServerAddr, seen: &Observation, primary: &Observation) -> bool {
    primary.downstream.iter().any(|client| client.port.is_none() && is_host_of(&client.host, replica, seen))
}
