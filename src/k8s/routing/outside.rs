//! What leads clients from outside: a name in DNS, proxies and keys in Consul, as an object wishes for them, and the
//! Secrets for those.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use tokio::time::timeout;

use super::Wish;
use crate::k8s::secrets::{Loaded, SecretError, fetch};

/// A key that is known is used when reading it again takes longer.
const PATIENCE: Duration = Duration::from_millis(300);

/// A name in DNS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsWish {
    /// Name server as host:port.
    pub server: String,
    /// The zone.
    pub zone: String,
    /// The name.
    pub name: String,
    /// How long others may remember it, in seconds.
    pub ttl_s: u32,
    /// Secret with the TSIG key.
    pub secret: Option<String>,
}

/// A server in an HAProxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyWish {
    /// The proxy's name in the cluster.
    pub name: String,
    /// Its Runtime API as host:port.
    pub address: String,
    /// backend/server.
    pub server: String,
}

/// Hostgroups in a ProxySQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostgroupsWish {
    /// The proxy's name in the cluster.
    pub name: String,
    /// Its admin interface as host:port.
    pub address: String,
    /// Secret with the account there.
    pub secret: String,
    /// The hostgroup of the primary.
    pub writer: u32,
    /// That of the replicas for reading.
    pub reader: Option<u32>,
}

/// Keys in Consul.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsulWish {
    /// Its HTTP API.
    pub url: String,
    /// The first key.
    pub key: String,
    /// The datacenter.
    pub datacenter: Option<String>,
    /// Secret with a token and certificates.
    pub secret: Option<String>,
}

/// What a cluster wishes for besides its primary Service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wishes {
    /// A name for writing clients.
    pub dns: Option<DnsWish>,
    /// Proxies for writing clients.
    pub proxies: Vec<ProxyWish>,
    /// ProxySQLs.
    pub hostgroups: Vec<HostgroupsWish>,
    /// Keys, once for each datacenter.
    pub keys: Vec<ConsulWish>,
    /// The Service for reading clients.
    pub readers: Option<Wish>,
}

impl Wishes {
    /// What leads writing clients, each in a few words.
    #[must_use]
    pub fn writers(&self) -> Vec<String> {
        let names = self.dns.iter().map(|dns| format!("the name {}", dns.name));
        let proxies = self.proxies.iter().map(|proxy| &proxy.name);
        let proxies =
            proxies.chain(self.hostgroups.iter().map(|wish| &wish.name)).map(|name| format!("the proxy {name}"));
        let keys = self.keys.iter().map(|wish| match &wish.datacenter {
            Some(datacenter) => format!("the key {} in {datacenter}", wish.key),
            None => format!("the key {}", wish.key),
        });
        names.chain(proxies).chain(keys).collect()
    }
}

/// The Secret of a route. What was read last is used while the API server is away: a failover is not to depend on it.
#[derive(Debug)]
pub struct RouteSecret {
    api: Api<Secret>,
    known: Option<Loaded>,
}

impl RouteSecret {
    /// None yet, of this namespace.
    #[must_use]
    pub fn new(client: &Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace), known: None }
    }

    /// The Secret `name`.
    ///
    /// # Errors
    /// [`SecretError`].
    pub async fn read(&mut self, name: &str) -> Result<Loaded, SecretError> {
        let known = self.known.take().filter(|known| known.name() == name);
        let loaded = match known {
            Some(known) => match timeout(PATIENCE, fetch(&self.api, name)).await {
                Err(_) | Ok(Err(SecretError::Call(_))) => known,
                Ok(read) => read?,
            },
            None => fetch(&self.api, name).await?,
        };
        self.known = Some(loaded.clone());
        Ok(loaded)
    }

    /// `text` without the password, token or key that was read last.
    pub(crate) fn redact(&self, text: &str) -> String {
        self.known.as_ref().map_or_else(|| text.to_owned(), |known| known.redact(text))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::api_server::{ApiServer, Fault};

    #[tokio::test]
    async fn a_key_is_known_while_the_api_server_is_away() {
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
