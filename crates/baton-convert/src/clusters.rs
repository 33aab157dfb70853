//! Parsing and validation of the clusters to generate and of their servers.

use std::{collections::BTreeMap, net::Ipv6Addr, str::FromStr};

use baton_api::v1alpha1::{
    MysqlClusterSpec,
    mysql_cluster::{Credentials, Failover, Mode, Server},
};
use baton_core::{
    fleet::{Inventory, Listed, Row},
    model::id::{ServerAddr, is_cluster_name},
};
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use super::{Refused, shortened};

/// Limits from the `MysqlCluster` schema: the number of servers and the length of the object name.
pub(super) const SERVERS_MAX: usize = 128;
const NAME_LEN_MAX: usize = 52;
/// Number of hexadecimal digits at the end of a name that was cut.
const HASH_LEN: usize = 8;

/// A cluster as given on the command line: `NAME=HOST:PORT,HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Named {
    /// Cluster name.
    pub name: String,
    /// Server addresses. An address without a port uses the default port.
    pub servers: Vec<String>,
}

impl FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, servers) =
            text.split_once('=').ok_or_else(|| format!("invalid cluster {text:?}; expected NAME=HOST:PORT"))?;
        let servers: Vec<_> = servers.split(',').map(|server| server.trim().to_owned()).collect();
        if servers.iter().any(String::is_empty) {
            return Err(format!("{text:?} has an empty server address"));
        }
        Ok(Self { name: name.trim().to_owned(), servers })
    }
}

/// Splits a server address into its host and optional port.
pub(crate) fn host_and_port(server: &str) -> (&str, Option<&str>) {
    let host_alone = server.ends_with(']') || server.parse::<Ipv6Addr>().is_ok();
    server.rsplit_once(':').filter(|_| !host_alone).map_or((server, None), |(host, port)| (host, Some(port)))
}

/// Validates the clusters and returns them keyed by object name. `port` is the default for servers without a port.
///
/// # Errors
/// [`Refused`] if a name or address is invalid, a cluster has too many servers, or a server belongs to two clusters.
pub fn listed(named: &[Named], port: u16) -> Result<BTreeMap<String, Listed>, Refused> {
    let row = |name: &str, server: &str| {
        let (host, own) = host_and_port(server);
        let port = own.map_or_else(|| port.to_string(), str::to_owned);
        Row::from(
            [("name", name.to_owned()), ("host", host.to_owned()), ("port", port)]
                .map(|(column, value)| (column.to_owned(), value)),
        )
    };
    let (usable, unusable): (Vec<_>, Vec<_>) = named.iter().partition(|cluster| problem(cluster).is_none());
    let rows = usable.iter().flat_map(|cluster| cluster.servers.iter().map(|server| row(&cluster.name, server)));
    let inventory = Inventory::read(rows.collect());
    let merged = inventory.clusters.values().filter_map(|listed| too_many(&listed.name, listed.servers.len()));
    let problems: Vec<_> = unusable.into_iter().filter_map(problem).chain(merged).chain(inventory.problems).collect();
    if problems.is_empty() { Ok(inventory.clusters) } else { Err(Refused(problems)) }
}

/// Derives a valid cluster name from a host name or a file name. A valid name is kept. A long one is cut, and ends with a
/// hash of the whole text, so that texts which differ only in their ends get different names.
pub fn derived_name(text: &str) -> String {
    let dashed = text.replace(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '_'), "-");
    let name = dashed.trim_matches(|c: char| !c.is_ascii_alphanumeric());
    if (1..=NAME_LEN_MAX).contains(&name.len()) {
        return name.to_owned();
    }
    let hash: String = HEXLOWER.encode(&Sha256::digest(text)).chars().take(HASH_LEN).collect();
    let start: String = name.chars().take(NAME_LEN_MAX - HASH_LEN - 1).collect();
    format!("{}-{hash}", if start.is_empty() { "mysql" } else { start.trim_end_matches(['-', '.', '_']) })
}

/// Returns the reason why no valid object can be generated for a cluster, if any.
fn problem(cluster: &Named) -> Option<String> {
    let name = cluster.name.trim();
    if !is_cluster_name(name) || name.len() > NAME_LEN_MAX {
        return Some(format!(
            "invalid cluster name {:?}: use at most {NAME_LEN_MAX} letters, digits, dots, underscores and dashes, \
             with a letter or digit at each end; set another name with --cluster (orchestrator) or --name (MHA)",
            shortened(name)
        ));
    }
    too_many(name, cluster.servers.len())
}

fn too_many(name: &str, count: usize) -> Option<String> {
    (count > SERVERS_MAX).then(|| format!("{name} has {count} servers; the limit for a cluster is {SERVERS_MAX}"))
}

/// Returns a default spec in which all failover modes are `DetectOnly`.
pub(crate) fn detect_only_spec(secret_name: String) -> MysqlClusterSpec {
    let only = Mode::DetectOnly;
    let failover = Failover { mode: only, intermediate: only, stalled_primary: only, ..Failover::default() };
    MysqlClusterSpec { credentials: Credentials { secret_name }, failover, ..MysqlClusterSpec::default() }
}

/// Builds a server entry that has only an address.
pub fn server(addr: &ServerAddr) -> Server {
    Server {
        host: addr.host().to_owned(),
        replication_address: None,
        port: addr.port(),
        zone: None,
        region: None,
        labels: BTreeMap::new(),
        promotion: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_argument_is_parsed_into_name_and_servers() {
        let named: Named = "Shop=db-1:3307, db-2,[::1]:3308,::2".parse().unwrap();
        let listed = listed(&[named], 3306).unwrap();
        let servers: Vec<_> = listed["shop"].servers.iter().map(|server| server.addr.to_string()).collect();
        assert_eq!(servers, ["[::1]:3308", "[::2]:3306", "db-1:3307", "db-2:3306"]);
        for wrong in ["shop", "shop=", "shop=a,,b"] {
            assert!(wrong.parse::<Named>().is_err(), "{wrong}");
        }
    }

    proptest::proptest! {
        #[test]
        fn derived_name_is_always_valid(text in "[-._ a-zA-Z0-9ü]{0,80}|[-._ ü]{0,3}") {
            let named = Named { name: derived_name(&text), servers: vec!["db-1".to_owned()] };
            proptest::prop_assert!(listed(&[named], 3306).is_ok());
        }
    }

    #[test]
    fn invalid_clusters_are_refused_with_all_reasons() {
        let named = ["a=db-1", "b=db-1", "c=db 2", "?=db-3"].map(|text| text.parse().unwrap());
        let Refused(problems) = listed(&named, 3306).unwrap_err();
        assert_eq!(problems.len(), 3, "{problems:?}");
    }
}
