//! Access to the Secrets of the routes outside Kubernetes: a DNS name, proxies and Consul keys.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use secrecy::ExposeSecret;
use tokio::time::timeout;

use super::clients::{consul::ConsulKeys, dns};
use crate::k8s::secrets::{Loaded, SecretError, fetch};

pub(crate) use crate::controllers::model::routes::{
    ConsulRoute, DnsRoute, ExternalRoutes, HaProxyRoute, ProxySqlRoute,
};

/// Longest wait for reading a route's Secret again. After that, the cached copy is used.
const REREAD_TIMEOUT: Duration = Duration::from_millis(300);

/// Reads the Secret of an external route. The last copy is cached and used while the API server is unavailable, so that
/// a failover does not depend on this read.
#[derive(Debug)]
pub(crate) struct RouteSecret {
    api: Api<Secret>,
    cached: Option<Loaded>,
    /// Whether the cached copy is used without a read.
    pub(super) prefers_cached: bool,
}

impl RouteSecret {
    /// Creates a reader with an empty cache for Secrets in `namespace`.
    pub(crate) fn new(client: &Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace), cached: None, prefers_cached: false }
    }

    /// Reads the Secret `name`. Returns the cached copy if the API server is slow or unavailable.
    pub(crate) async fn read(&mut self, name: &str) -> Result<Loaded, SecretError> {
        let cached = self.cached.take().filter(|cached| cached.name() == name);
        let loaded = match cached {
            Some(cached) if self.prefers_cached => cached,
            Some(cached) => match timeout(REREAD_TIMEOUT, fetch(&self.api, name)).await {
                Err(_) | Ok(Err(SecretError::Call(_))) => cached,
                Ok(read) => read?,
            },
            None => fetch(&self.api, name).await?,
        };
        self.cached = Some(loaded.clone());
        Ok(loaded)
    }

    /// Returns the client for a DNS name.
    pub(super) async fn dns(&mut self, spec: &DnsRoute) -> Result<dns::DnsRoute, SecretError> {
        let DnsRoute { server, zone, name, ttl_s, secret } = spec.clone();
        let key = match secret {
            Some(name) => Some(zone_key(&self.read(&name).await?)?),
            None => None,
        };
        Ok(dns::DnsRoute { server, zone, name, ttl_s, key })
    }

    /// Returns the client for Consul keys.
    pub(super) async fn consul(&mut self, spec: &ConsulRoute) -> Result<ConsulKeys, SecretError> {
        let ConsulRoute { url, key, datacenter, secret } = spec.clone();
        let (token, ca) = match secret {
            Some(name) => self.read(&name).await.and_then(|it| Ok((it.text_opt("token")?, it.bytes("ca.crt").ok())))?,
            None => (None, None),
        };
        Ok(ConsulKeys { url, datacenter, key, token, ca })
    }

    /// Returns `text` with the password, token or key of the cached Secret redacted.
    pub(crate) fn redact(&self, text: &str) -> String {
        self.cached.as_ref().map_or_else(|| text.to_owned(), |cached| cached.redact(text))
    }
}

fn zone_key(loaded: &Loaded) -> Result<dns::Key, SecretError> {
    let text = |key| loaded.text(key).map(|text| text.expose_secret().to_owned());
    Ok(dns::Key { name: text("name")?, algorithm: text("algorithm")?, secret: loaded.text("secret")? })
}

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

    #[tokio::test]
    async fn preferred_copy_is_read_only_once() {
        let server = ApiServer::new();
        let metadata = json!({ "name": "dns", "namespace": "default" });
        server.put("secrets", &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {} }));
        let mut key = RouteSecret { prefers_cached: true, ..RouteSecret::new(&server.client(), "default") };
        assert_eq!(key.read("dns").await.unwrap(), key.read("dns").await.unwrap());
        assert_eq!(server.calls().len(), 1);
    }
}
