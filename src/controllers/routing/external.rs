//! Desired state of the routes outside Kubernetes (a DNS name, proxies and Consul keys), and access to their Secrets.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use tokio::time::timeout;

use super::services::ServiceConfig;
use crate::k8s::secrets::{Loaded, SecretError, fetch};

/// Longest wait for reading a route's Secret again. After that, the cached copy is used.
const REREAD_TIMEOUT: Duration = Duration::from_millis(300);

/// A DNS name that points to the primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsRoute {
    /// Name server as host:port.
    pub server: String,
    /// DNS zone to update.
    pub zone: String,
    /// DNS name to update.
    pub name: String,
    /// TTL of the record, in seconds.
    pub ttl_s: u32,
    /// Secret with the TSIG key.
    pub secret: Option<String>,
}

/// An HAProxy server entry that points to the primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HaProxyRoute {
    /// Name of the proxy in `spec.routing.proxies`.
    pub name: String,
    /// Address of the HAProxy Runtime API, as host:port.
    pub address: String,
    /// Server entry to update, as `backend/server`.
    pub server: String,
}

/// ProxySQL hostgroups that point to the cluster's servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxySqlRoute {
    /// Name of the proxy in `spec.routing.proxies`.
    pub name: String,
    /// Address of the ProxySQL admin interface, as host:port.
    pub address: String,
    /// Secret with the ProxySQL admin account.
    pub secret: String,
    /// The hostgroup of the primary.
    pub writer: u32,
    /// The hostgroup of the replicas that receive read traffic.
    pub reader: Option<u32>,
}

/// Consul keys that hold the primary's address, in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsulRoute {
    /// URL of the Consul HTTP API.
    pub url: String,
    /// Main key. The keys for the host name, port and IP addresses are below it.
    pub key: String,
    /// Consul datacenter. `None` uses the agent's own.
    pub datacenter: Option<String>,
    /// Secret with a token and certificates.
    pub secret: Option<String>,
}

/// All routes that a cluster's spec requests, except the primary Service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExternalRoutes {
    /// DNS name of the primary.
    pub dns: Option<DnsRoute>,
    /// HAProxy server entries for the primary.
    pub proxies: Vec<HaProxyRoute>,
    /// ProxySQL hostgroups.
    pub hostgroups: Vec<ProxySqlRoute>,
    /// Consul keys, with one entry per datacenter.
    pub keys: Vec<ConsulRoute>,
    /// The Service that points to the replicas.
    pub readers: Option<ServiceConfig>,
    /// The name and the options of each Service.
    #[doc(hidden)]
    pub options: Vec<(String, crate::api::mysql_cluster::routing::ServiceOptions)>,
}

impl ExternalRoutes {
    /// Returns a short description of each route that points to the primary, for messages.
    #[must_use]
    pub fn writers(&self) -> Vec<String> {
        let names = self.dns.iter().map(|dns| format!("DNS name {}", dns.name));
        let proxies = self.proxies.iter().map(|proxy| &proxy.name);
        let proxies =
            proxies.chain(self.hostgroups.iter().map(|config| &config.name)).map(|name| format!("proxy {name}"));
        let keys = self.keys.iter().map(|config| match &config.datacenter {
            Some(datacenter) => format!("Consul key {} in datacenter {datacenter}", config.key),
            None => format!("Consul key {}", config.key),
        });
        names.chain(proxies).chain(keys).collect()
    }
}

/// Reads the Secret of an external route. The last copy is cached and used while the API server is unavailable, so that
/// a failover does not depend on this read.
#[derive(Debug)]
pub struct RouteSecret {
    api: Api<Secret>,
    cached: Option<Loaded>,
}

impl RouteSecret {
    /// Creates a reader with an empty cache for Secrets in `namespace`.
    #[must_use]
    pub fn new(client: &Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace), cached: None }
    }

    /// Reads the Secret `name`. Returns the cached copy if the API server is slow or unavailable.
    ///
    /// # Errors
    /// [`SecretError`].
    pub async fn read(&mut self, name: &str) -> Result<Loaded, SecretError> {
        let cached = self.cached.take().filter(|cached| cached.name() == name);
        let loaded = match cached {
            Some(cached) => match timeout(REREAD_TIMEOUT, fetch(&self.api, name)).await {
                Err(_) | Ok(Err(SecretError::Call(_))) => cached,
                Ok(read) => read?,
            },
            None => fetch(&self.api, name).await?,
        };
        self.cached = Some(loaded.clone());
        Ok(loaded)
    }

    /// Returns `text` with the password, token or key of the cached Secret redacted.
    pub(crate) fn redact(&self, text: &str) -> String {
        self.cached.as_ref().map_or_else(|| text.to_owned(), |cached| cached.redact(text))
    }
}

// Former names, kept so that programs written for earlier releases still compile.
#[doc(hidden)]
pub use self::{
    ConsulRoute as ConsulWish, DnsRoute as DnsWish, ExternalRoutes as Wishes, HaProxyRoute as ProxyWish,
    ProxySqlRoute as HostgroupsWish,
};

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::api_server::{ApiServer, Fault};

    #[tokio::test]
    async fn cached_secret_is_used_while_the_api_server_is_unavailable() {
        let server = ApiServer::new();
        let metadata = json!({ "name": "dns", "namespace": "default" });
        server.put("secrets", &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {} }));
        let mut key = RouteSecret::new(&server.client(), "default");
        let read = key.read("dns").await.unwrap();
        server.set_faults(|_| Some(Fault::Refuse(503)));
        assert_eq!(key.read("dns").await.unwrap(), read);
        assert_eq!(key.read("other").await.unwrap_err().category(), "ApiUnavailable");
        server.set_faults(|_| Some(Fault::Refuse(403)));
        assert_eq!(key.read("dns").await.unwrap_err().category(), "SecretForbidden");
    }
}
