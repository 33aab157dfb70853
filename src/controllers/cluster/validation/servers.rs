//! Determines the servers of a `MysqlCluster`: listed or selected in the spec, under maintenance, or discovered earlier
//! and recorded in the status.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::{Invalid, promotion_rule};
use crate::{
    controllers::cluster::dereference::PodServer,
    core::model::{
        id::{AddrError, ServerAddr},
        policy::ServerFacts,
        topology::Role,
    },
    v1alpha1::{MysqlCluster, MysqlClusterSpec, MysqlClusterStatus, mysql_cluster::Maintenance},
};

/// Returns the servers from `spec.servers` and from the selected pods.
///
/// # Errors
/// [`Invalid::Address`], [`Invalid::ServerTwice`].
pub(crate) fn servers(
    spec: &MysqlClusterSpec,
    pods: &BTreeMap<ServerAddr, PodServer>,
) -> Result<BTreeMap<ServerAddr, ServerFacts>, Invalid> {
    let mut servers: BTreeMap<_, _> = pods.iter().map(|(addr, pod)| (addr.clone(), pod.facts.clone())).collect();
    for server in &spec.servers {
        let addr =
            ServerAddr::new(&server.host, server.port).map_err(|error| Invalid::Address { field: "servers", error })?;
        let replication_address = server.replication_address.as_deref().map(|text| with_port(text, server.port));
        let invalid = |error| Invalid::Address { field: "servers.replicationAddress", error };
        let facts = ServerFacts {
            replication_address: replication_address.transpose().map_err(invalid)?,
            zone: server.zone.clone(),
            region: server.region.clone(),
            labels: server.labels.clone(),
            promotion: server.promotion.map(promotion_rule),
            ..ServerFacts::default()
        };
        if servers.insert(addr.clone(), facts).is_some() {
            return Err(Invalid::ServerTwice(addr));
        }
    }
    let mut taken: BTreeSet<_> = servers.keys().collect();
    let mut further = servers.iter().filter_map(|(addr, it)| it.replication_address.as_ref().filter(|it| *it != addr));
    if let Some(twice) = further.find(|addr| !taken.insert(addr)) {
        return Err(Invalid::ServerTwice(twice.clone()));
    }
    Ok(servers)
}

/// Parses `host:port`, or a host that gets the default `port`.
fn with_port(text: &str, port: u16) -> Result<ServerAddr, AddrError> {
    let has_port = text.contains(':') && text.parse::<std::net::Ipv6Addr>().is_err();
    if has_port { text.parse() } else { ServerAddr::new(text, port) }
}

/// Returns the servers that are under maintenance at `now`. A host without a port matches all of its servers in
/// `known`, and that host at the default `port`.
///
/// # Errors
/// [`Invalid::Address`].
pub(crate) fn under_maintenance(
    entries: &[Maintenance],
    known: &BTreeMap<ServerAddr, ServerFacts>,
    port: u16,
    now: Timestamp,
) -> Result<BTreeSet<ServerAddr>, Invalid> {
    let mut found = BTreeSet::new();
    for text in entries.iter().filter(|entry| entry.until.0 > now).flat_map(|entry| &entry.servers) {
        let bare_ipv6 = text.parse::<std::net::Ipv6Addr>().is_ok();
        let with_port = text.parse::<ServerAddr>().ok().filter(|_| !bare_ipv6);
        if let Some(addr) = with_port {
            found.insert(addr);
            continue;
        }
        let addr = ServerAddr::new(text, port).map_err(|error| Invalid::Address { field: "maintenance", error })?;
        found.extend(known.keys().filter(|server| server.host() == addr.host()).cloned());
        found.insert(addr);
    }
    Ok(found)
}

/// Returns the addresses in `spec.servers` and `status.servers`. The result can contain duplicates.
pub(crate) fn listed_addresses(cluster: &MysqlCluster) -> Vec<ServerAddr> {
    let named = cluster.spec.servers.iter().filter_map(|one| ServerAddr::new(&one.host, one.port).ok());
    let known = cluster.status.iter().flat_map(|status| &status.servers).filter_map(|one| one.address.parse().ok());
    named.chain(known).collect()
}

/// Returns the discovered servers in the status that must still be probed after an operator restart. A detached server
/// is included only if the latest failover replaced it or it is quarantined.
pub(super) fn known(status: &MysqlClusterStatus) -> BTreeSet<ServerAddr> {
    let replaced = status.last_failover.as_ref().and_then(|failover| failover.from.as_ref());
    let detached = format!("{:?}", Role::Detached);
    let found = status.servers.iter().filter(|server| server.discovered);
    let quarantined = |address: &String| status.quarantined.iter().any(|quarantined| quarantined.address == *address);
    let must_stay = |address: &String| Some(address) == replaced || quarantined(address);
    let counted = found.filter(|server| server.role != detached || must_stay(&server.address));
    counted.filter_map(|server| server.address.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn detached_server_stays_known_if_quarantined_or_replaced_by_the_last_failover() {
        let server = |host: &str, role: &str, discovered: bool| {
            json!({ "address": format!("{host}:3306"), "role": role, "discovered": discovered, "state": "Answering",
                "writable": false })
        };
        let quarantined =
            json!({ "address": "held:3306", "acknowledged": "Possible", "reason": "somebody wrote there" });
        let status: MysqlClusterStatus = serde_json::from_value(json!({
            "servers": [server("named", "Primary", false), server("found", "Replica", true),
                server("gone", "Detached", true), server("held", "Detached", true), server("old", "Detached", true)],
            "quarantined": [quarantined], "lastFailover": { "record": "shop-1", "phase": "Succeeded", "from": "old:3306",
                "time": "2026-01-01T00:00:00Z" },
        }))
        .unwrap();
        let known: Vec<_> = known(&status).iter().map(|addr| addr.host().to_owned()).collect();
        assert_eq!(known, ["found", "held", "old"]);
    }
}
