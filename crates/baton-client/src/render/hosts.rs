//! Finds the hosts that are down, so that one dead machine is reported once and not by each of its clusters.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use baton_api::v1alpha1::MysqlClusterStatus;
use baton_core::model::id::ServerAddr;

use super::health::{Level, Risk};

/// Maximum number of clusters that one part of a message names.
const NAMED_MAX: usize = 5;

/// A host with servers of several clusters, none of which responds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeadHost {
    /// Name or IP address, as in the addresses of its servers.
    pub host: String,
    /// The clusters that have a server there.
    pub clusters: BTreeSet<String>,
    /// Those whose primary was there, and has been replaced.
    replaced: BTreeSet<String>,
    /// Those whose primary is still there.
    stuck: BTreeSet<String>,
    /// The others that could not fail over now.
    unready: BTreeSet<String>,
}

/// Returns the host in the address of a server.
pub fn host_of(address: &str) -> Option<String> {
    address.parse::<ServerAddr>().ok().map(|addr| addr.host().to_owned())
}

/// Finds the dead hosts in the statuses of named clusters.
pub fn dead<'a>(clusters: impl IntoIterator<Item = (String, &'a MysqlClusterStatus)>) -> Vec<DeadHost> {
    let (mut found, mut alive) = (BTreeMap::<String, DeadHost>::new(), BTreeSet::new());
    for (name, status) in clusters {
        for (host, server) in status.servers.iter().filter_map(|it| Some((host_of(&it.address)?, it))) {
            match server.state.as_str() {
                "Answering" => drop(alive.insert(host)),
                "Unreachable" => found.entry(host).or_default().add(&name, status, &server.address),
                _ => {}
            }
        }
    }
    found.retain(|host, it| it.clusters.len() > 1 && !alive.contains(host));
    found.into_iter().map(|(host, it)| DeadHost { host, ..it }).collect()
}

impl DeadHost {
    fn add(&mut self, cluster: &str, status: &MysqlClusterStatus, address: &str) {
        self.clusters.insert(cluster.to_owned());
        if status.primary.as_deref() == Some(address) {
            self.stuck.insert(cluster.to_owned());
            return;
        }
        if status.last_failover.as_ref().is_some_and(|last| last.from.as_deref() == Some(address)) {
            self.replaced.insert(cluster.to_owned());
        }
        if status.conditions.iter().any(|it| it.type_ == "FailoverReady" && it.status == "False") {
            self.unready.insert(cluster.to_owned());
        }
    }

    /// Returns the urgency: critical while a primary is still on the host.
    pub fn level(&self) -> Level {
        if self.stuck.is_empty() { Risk::Degraded } else { Risk::NoWrites }.level()
    }
}

impl fmt::Display for DeadHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "No server on {} responds. It affects {} clusters.", self.host, self.clusters.len())?;
        let parts = [
            ("Primary not replaced", &self.stuck),
            ("Primary replaced", &self.replaced),
            ("Not ready for another failover", &self.unready),
        ];
        for (label, clusters) in parts.into_iter().filter(|(_, clusters)| !clusters.is_empty()) {
            let named = Vec::from_iter(clusters.iter().take(NAMED_MAX).map(String::as_str)).join(", ");
            match clusters.len().saturating_sub(NAMED_MAX) {
                0 => write!(f, " {label}: {named}.")?,
                more => write!(f, " {label}: {named} and {more} more.")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a cluster with a server on `a` in the given state, and one on `b` that responds.
    fn cluster(port: u16, state: &str, primary: &str, from: &str) -> (String, MysqlClusterStatus) {
        let at = |host: &str| format!("{host}:{port}");
        let server = |host, state| json!({ "address": at(host), "role": "Replica", "state": state });
        let last = json!({ "record": "r", "time": "2027-01-01T00:00:00Z", "phase": "Succeeded", "from": at(from) });
        let servers = [server("a", state), server("b", "Answering")];
        let status = json!({ "primary": at(primary), "servers": servers, "lastFailover": last });
        (format!("c{port}"), serde_json::from_value(status).unwrap())
    }

    fn found(clusters: &[(String, MysqlClusterStatus)]) -> Vec<(Level, String)> {
        let all = dead(clusters.iter().map(|(name, status)| (name.clone(), status)));
        all.iter().map(|it| (it.level(), it.to_string())).collect()
    }

    #[test]
    fn host_is_reported_once_with_the_state_of_its_primaries() {
        let mut clusters = Vec::from_iter((1..=7).map(|port| cluster(port, "Unreachable", "b", "a")));
        clusters.extend([cluster(8, "Unreachable", "b", "c"), cluster(9, "Unreachable", "a", "a")]);
        let text = "No server on a responds. It affects 9 clusters. Primary not replaced: c9. \
                    Primary replaced: c1, c2, c3, c4, c5 and 2 more.";
        assert_eq!(found(&clusters), [(Level::Critical, text.to_owned())]);
        assert_eq!(found(&clusters[..8])[0].0, Level::Major);
    }

    #[test]
    fn host_is_not_dead_if_one_server_responds_or_only_one_cluster_uses_it() {
        let down = |port| cluster(port, "Unreachable", "b", "a");
        assert_eq!(found(&[down(1)]), []);
        assert_eq!(found(&[down(1), down(2), cluster(3, "Answering", "a", "c")]), []);
    }
}
