//! The parts of a `MysqlCluster` spec that define its servers and how Baton connects to them: addresses, discovery,
//! credentials, TLS and metadata queries.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{mysql_port, promotion::PromotionRule};

/// Returns the CEL rule that accepts a host name or an IP address. Kubernetes 1.30 has no `isIP`, so the rule spells
/// out the IPv6 grammar of RFC 3986, section 3.2.2.
fn host_rule() -> String {
    let group = "[0-9A-Fa-f]{1,4}";
    let octet = "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])";
    let last_32_bits = format!("({group}:{group}|({octet}[.]){{3}}{octet})");
    // At most `count` groups, followed by `::`.
    let gap_after = |count: u8| match count.checked_sub(1) {
        Some(more) => format!("({group}(:{group}){{0,{more}}})?::"),
        None => "::".to_owned(),
    };
    let compressed: Vec<_> = (0..=5).map(|count| format!("{}({group}:){{{}}}", gap_after(count), 5 - count)).collect();
    let first_96_bits = format!("(({group}:){{6}}|{})", compressed.join("|"));
    let ipv6 = format!("{first_96_bits}{last_32_bits}|{}{group}|{}", gap_after(6), gap_after(7));
    format!("self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|{ipv6})$')")
}

/// An existing MySQL server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    /// Host name or IP address, without a port. Write an IPv6 address without brackets.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = (host_rule().as_str(), "host must be a host name or an IP address, without port and without brackets"))]
    pub host: String,

    /// MySQL port. Default: 3306, regardless of spec.port.
    #[serde(default = "mysql_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,

    /// Address at which replicas reach this server, if they replicate over a network of their own: a host, or
    /// host:port. Default: host and port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 262))]
    pub replication_address: Option<String>,

    /// Zone (failure domain) of the server. Used by promotion rules, promotion.within and durability.zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub zone: Option<String>,

    /// Region of the server. Used by promotion rules and promotion.within.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub region: Option<String>,

    /// Labels that promotion rules can match.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// Preference for promoting this server, highest first: Must, Prefer, Neutral, PreferNot, MustNot (never).
    /// Overrides promotion.rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<PromotionRule>,
}

/// Settings for discovering servers through the replication topology.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Discovery {
    /// If true (default), Baton recursively adds the sources and replicas of the listed servers or selected pods to the
    /// cluster.
    #[serde(default = "yes")]
    pub follow: bool,

    /// Method for finding a server's replicas. ProcessList (default): reads the Binlog Dump threads and assumes
    /// spec.port. ReplicaHosts: reads SHOW REPLICAS, which needs report_host on the replicas. Use ReplicaHosts if ports
    /// differ.
    #[serde(default)]
    pub from: DiscoverFrom,

    /// Regular expressions matched against host:port. Discovery skips servers that match one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 256)))]
    pub ignore: Vec<String>,

    /// Networks to which discovery is limited, for example 10.20.0.0/16 or 2001:db8::/32. Baton does not send its
    /// password to a discovered server outside them, and a discovered host name must resolve into them. Listed servers
    /// and selected pods are exempt. Default: the listed servers, those that Baton found at its first contact with the
    /// cluster, and their subnets (/24 for IPv4, /64 for IPv6).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 64)))]
    pub networks: Vec<String>,

    /// AsReported (default): Baton uses addresses as the servers report them. Resolve, which would resolve host names
    /// to IP addresses, is not implemented and is rejected.
    #[serde(default)]
    pub addresses: Addresses,
}

impl Default for Discovery {
    fn default() -> Self {
        Self {
            follow: true,
            from: DiscoverFrom::default(),
            ignore: Vec::new(),
            networks: Vec::new(),
            addresses: Addresses::default(),
        }
    }
}

pub(crate) fn yes() -> bool {
    true
}

/// Method for finding a server's replicas.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum DiscoverFrom {
    /// Reads the `Binlog Dump` threads in the process list.
    #[default]
    ProcessList,
    /// Reads `SHOW REPLICAS`.
    ReplicaHosts,
}

/// Whether discovered host names are resolved to IP addresses.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Addresses {
    /// Addresses are used as the servers report them.
    #[default]
    AsReported,
    /// Host names are resolved to IP addresses. Not implemented.
    Resolve,
}

/// MySQL accounts for Baton's connections and for replication.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// Name of a Secret in this namespace with the keys username and password of Baton's MySQL account. The optional
    /// keys replication-username and replication-password set the account that Baton configures on replicas. Without
    /// them, replicas keep their current account. Changes to the Secret take effect within seconds.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "secretName must be the name of a Secret in this namespace"))]
    pub secret_name: String,
}

impl Credentials {
    /// Checks whether the spec names no Secret, which is allowed if Baton runs all servers.
    pub fn is_unset(&self) -> bool {
        self.secret_name.is_empty()
    }
}

/// TLS settings for Baton's connections and for the replication channels that it creates.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!(self.mode in ['VerifyCA', 'VerifyIdentity']) || has(self.caSecretName)", "tls.mode VerifyCA and VerifyIdentity require tls.caSecretName"))]
#[x_kube(validation = ("self.mode != 'Disabled' || !(has(self.caSecretName) || has(self.clientSecretName))", "tls.caSecretName and tls.clientSecretName must not be set if tls.mode is Disabled"))]
pub struct Tls {
    /// Disabled: no TLS. Preferred (default): TLS, or plaintext if the server has no TLS or the handshake fails,
    /// but never for a server that has had TLS.
    /// Required: TLS with any certificate. VerifyCA: the server's certificate must be signed by the CA in caSecretName.
    /// VerifyIdentity: it must also match the server's name. In this version, Baton's own connections check the name
    /// under VerifyCA too. The mode also applies to a replication channel that Baton creates, unless it can copy the
    /// TLS settings of another replica. With caSecretName, or with instances alone, Preferred and Required act as
    /// VerifyCA.
    #[serde(default)]
    pub mode: TlsMode,

    /// Name of a Secret in this namespace with the CA certificate in the key ca.crt. Required for mode VerifyCA and
    /// VerifyIdentity. If it is set, Baton always requires TLS and verifies the certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "caSecretName must be the name of a Secret in this namespace"))]
    pub ca_secret_name: Option<String>,

    /// Name of a kubernetes.io/tls Secret in this namespace with Baton's client certificate (tls.crt and tls.key).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "clientSecretName must be the name of a Secret in this namespace"))]
    pub client_secret_name: Option<String>,
}

impl Tls {
    /// Returns the mode that applies. A CA is always verified, because `mode` may only be the schema's default.
    pub fn effective_mode(&self) -> TlsMode {
        match self.mode {
            TlsMode::Preferred | TlsMode::Required if self.ca_secret_name.is_some() => TlsMode::VerifyCA,
            mode => mode,
        }
    }
}

/// TLS requirement and level of certificate verification, like MySQL's `--ssl-mode`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum TlsMode {
    /// No TLS.
    Disabled,
    /// TLS if the handshake succeeds, otherwise plaintext, unless the server has had TLS.
    #[default]
    Preferred,
    /// TLS is required, and any certificate is accepted.
    Required,
    /// TLS is required, and the server's certificate must be signed by the CA.
    VerifyCA,
    /// Like `VerifyCA`, and the certificate must match the server's name.
    VerifyIdentity,
}

/// SQL queries that read metadata from the servers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Queries {
    /// Query on the primary that returns the cluster's name, for status.clusterName. Not run if spec.clusterName is
    /// set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub cluster_name: Option<String>,

    /// Query on the primary that returns the cluster's DNS name, for status.domain. Not run if spec.domain is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub domain: Option<String>,

    /// Query that returns the server's promotion rule: must, prefer, neutral, prefer_not or must_not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub promotion_rule: Option<String>,

    /// Query that returns the server's zone (failure domain).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub zone: Option<String>,

    /// Query that returns the server's region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub region: Option<String>,

    /// Query that returns the server's environment, for example production. Shown in status.servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub environment: Option<String>,

    /// Query that returns the server's priority for becoming a semi-sync replica under durability.mode SemiSync. Higher
    /// values are chosen first, and 0 means never. A server without a result has priority 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub semi_sync_priority: Option<String>,

    /// Query that returns a display name for the server. Shown in status.servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub server_alias: Option<String>,
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use regex::Regex;

    use super::host_rule;

    #[test]
    fn the_host_rule_accepts_exactly_the_valid_ipv6_addresses() {
        let rule = host_rule();
        let pattern = Regex::new(rule.split('\'').nth(1).unwrap()).unwrap();
        let groups = |count: usize| vec!["a0F"; count].join(":");
        let endings =
            ["", "1", ":1", ":0000", ":12345", ":g", ":", "::", "%eth0", ":192.0.2.255", ":1.2.3.256", ":01.2.3.4"];
        for (before, after) in (0..=9).flat_map(|before| (0..=9).map(move |after| (before, after))) {
            for (separator, ending) in [":", "::"].into_iter().flat_map(|one| endings.map(|ending| (one, ending))) {
                let host = format!("{}{separator}{}{ending}", groups(before), groups(after));
                assert_eq!(pattern.is_match(&host), host.parse::<Ipv6Addr>().is_ok(), "{host}");
            }
        }
    }
}
