//! The settings for discovering servers.

use serde::{Deserialize, Serialize};

use super::patterns::Pattern;
use crate::model::{id::ServerAddr, network::Network};

/// Settings for discovering servers that the spec does not list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discovery {
    /// Whether to add the sources and replicas that members report.
    pub follow: bool,
    /// The method for listing a server's replicas.
    pub from: DiscoverFrom,
    /// Patterns for addresses (`host:port`) that discovery never adds.
    pub ignore: Vec<Pattern>,
    /// Networks that discovered servers must be in. With an empty list, the subnets of the members apply.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<Network>,
    /// Port to use for a replica whose source does not report one.
    pub port: u16,
}

impl Discovery {
    /// Whether the host is an IP address outside `discovery.networks`. A host name is checked when a session resolves
    /// it.
    pub fn is_outside(&self, addr: &ServerAddr) -> bool {
        let outside = |ip| !self.networks.iter().any(|network| network.contains(ip));
        !self.networks.is_empty() && addr.host().parse().is_ok_and(outside)
    }

    /// Whether an address matches `discovery.ignore`.
    pub fn ignores(&self, addr: &ServerAddr) -> bool {
        let text = addr.to_string();
        self.ignore.iter().any(|pattern| pattern.is_match(&text))
    }
}

/// The method for listing a server's replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiscoverFrom {
    /// Dump threads of the process list.
    ProcessList,
    /// `SHOW REPLICAS` (`report_host`, `report_port`).
    ReplicaHosts,
}
