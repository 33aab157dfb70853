//! Identifiers: server addresses, cluster keys and epochs.
//!
//! Addresses come from users and from servers, so they are validated against a strict grammar before any other code
//! uses them.

use std::{fmt, str::FromStr, sync::Arc};

use serde::{Deserialize, Serialize};

/// Maximum length of a DNS host name (RFC 1035).
const HOST_LEN_MAX: usize = 253;

/// A server address, `host:port`. IPv6 hosts are stored without brackets and printed with them. Clones share the host
/// string, because the results derived from each probe contain many addresses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServerAddr {
    host: Arc<str>,
    port: u16,
}

/// The reason why a text is not a valid server address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddrError {
    /// The host is empty, too long, or has a character that no host name or IP address has.
    #[error("host is not a host name or IP address: {0:?}")]
    Host(String),
    /// The port is missing or not in 1..=65535.
    #[error("port is not a number from 1 to 65535: {0:?}")]
    Port(String),
}

impl ServerAddr {
    /// Creates an address after checking that `host` is a valid host name or IP address.
    ///
    /// # Errors
    /// [`AddrError`] if the host or the port is invalid.
    pub fn new(host: &str, port: u16) -> Result<Self, AddrError> {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if port == 0 {
            return Err(AddrError::Port("0".to_owned()));
        }
        if !is_host(host) {
            return Err(AddrError::Host(host.chars().take(HOST_LEN_MAX).collect()));
        }
        Ok(Self { host: host.to_ascii_lowercase().into(), port })
    }

    /// Host name or IP address, lower case, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// TCP port, never 0.
    pub fn port(&self) -> u16 {
        self.port
    }
}

fn is_host(host: &str) -> bool {
    let name_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    let starts_well = host.chars().next().is_some_and(|c| c.is_ascii_alphanumeric());
    let is_ip = host.parse::<std::net::IpAddr>().is_ok();
    is_ip || (host.len() <= HOST_LEN_MAX && starts_well && host.chars().all(name_char))
}

/// Returns whether the text is a valid cluster name by the grammar of `spec.clusterName`. Used to validate names that
/// servers report.
pub fn is_cluster_name(text: &str) -> bool {
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    let inner = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    text.len() <= 63 && ends(text.chars().next()) && ends(text.chars().last()) && text.chars().all(inner)
}

/// Returns whether the text is a valid DNS name. Used to validate domains that servers report.
pub fn is_domain(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let label = |label: &str| (1..=63).contains(&label.len()) && label.chars().all(inner) && !label.starts_with('-');
    text.len() <= HOST_LEN_MAX && text.strip_suffix('.').unwrap_or(text).split('.').all(label)
}

impl fmt::Display for ServerAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for ServerAddr {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (host, port) = text.rsplit_once(':').ok_or_else(|| AddrError::Port(String::new()))?;
        let port = port.parse().map_err(|_| AddrError::Port(port.to_owned()))?;
        Self::new(host, port)
    }
}

impl TryFrom<String> for ServerAddr {
    type Error = AddrError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<ServerAddr> for String {
    fn from(addr: ServerAddr) -> Self {
        addr.to_string()
    }
}

/// A `MysqlCluster` object: namespace and name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterKey {
    /// Kubernetes namespace.
    pub namespace: String,
    /// Object name.
    pub name: String,
}

impl fmt::Display for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// A cluster's epoch: a counter that increases by one with every change of primary and never decreases (I8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Epoch(pub u64);

impl Epoch {
    /// Returns the next epoch.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_names_and_domains_are_validated() {
        for good in ["shop", "Shop-2.eu_west"] {
            assert!(is_cluster_name(good), "{good}");
        }
        for bad in ["", "-shop", "shop.", "sh op", "$(id)", "a'b", "<b>", "sh\nop", &"x".repeat(64)] {
            assert!(!is_cluster_name(bad), "{bad}");
        }
        for good in ["shop-db.example", "_mysql._tcp.shop.example."] {
            assert!(is_domain(good), "{good}");
        }
        for bad in ["", ".", "a..b", "-a.example", "a b", "$(id).example", "a/b", &"x".repeat(64)] {
            assert!(!is_domain(bad), "{bad}");
        }
    }

    #[test]
    fn addresses_round_trip() {
        for text in ["db-1.example:3306", "10.0.0.7:3307", "[2001:db8::1]:3306"] {
            assert_eq!(text.parse::<ServerAddr>().unwrap().to_string(), text);
        }
        assert_eq!("DB.Example:1".parse::<ServerAddr>().unwrap().host(), "db.example");
    }

    #[test]
    fn hostile_addresses_are_refused() {
        let long = format!("{}:1", "a".repeat(254));
        for text in
            ["", "a", "a:", "a:0", "a:70000", ":1", "-a:1", "a'b:1", "$(x):1", "a\nb:1", "a b:1", "//a:1", &long]
        {
            assert!(text.parse::<ServerAddr>().is_err(), "{text:?}");
        }
    }
}
