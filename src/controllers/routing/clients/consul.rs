//! Publishes the primary's address in Consul's KV store, with the same key layout as orchestrator. Uses Consul's HTTP
//! API for keys and transactions.

use std::{collections::BTreeMap, time::Duration};

use data_encoding::BASE64;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use serde_json::json;
use thiserror::Error;
use tokio::{net::lookup_host, time::timeout};

use crate::{
    core::{model::id::ServerAddr, report::consul_keys},
    http_client::{Request, exchange},
};

/// Maximum size of a response, in bytes.
const RESPONSE_MAX: usize = 1 << 20;
/// Maximum number of write attempts per call.
const TRIES: u32 = 3;

/// Error from reading or updating the Consul keys.
#[derive(Debug, Error)]
pub(crate) enum ConsulError {
    /// Consul is unreachable or rejected the request, or the primary's host name cannot be resolved.
    #[error("failed to update Consul at {0}: {1}")]
    Failed(String, String),
    /// Consul did not respond in time.
    #[error("Consul at {0} did not respond in time")]
    Late(String),
    /// The keys were already written for a higher epoch.
    #[error(
        "Consul key {0} was not updated because it holds the primary of a later epoch ({1}); if the \
         MysqlCluster was recreated, delete that key"
    )]
    Superseded(String, u64),
}

/// Location of the Consul keys of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct ConsulKeys {
    /// Base URL of Consul's HTTP API, such as `http://HOST:PORT`.
    pub url: String,
    /// Datacenter whose keys are changed. `None` means the datacenter of the agent at `url`.
    pub datacenter: Option<String>,
    /// Key that holds the primary's `host:port`. The subkeys `hostname`, `port`, `ipv4` and `ipv6` hold the parts.
    pub key: String,
    /// Consul ACL token.
    pub token: Option<SecretString>,
    /// CA certificates in PEM format, which replace the system trust store. `None` uses the system trust store.
    pub ca: Option<Vec<u8>>,
}

/// Entry in a response of Consul's KV API.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    key: String,
    /// Value in Base64. `None` for an empty value.
    value: Option<String>,
    /// Number that Consul stores for the application. Baton stores the epoch in it.
    flags: u64,
    modify_index: u64,
}

impl ConsulKeys {
    /// Points all keys to `to` in one transaction, unless they were written for an epoch higher than `epoch`. Writes
    /// nothing if they are already correct. Returns whether it wrote them.
    ///
    /// # Errors
    /// [`ConsulError`]. If the response was lost, the keys may have been updated anyway.
    pub(crate) async fn point_to(&self, to: &ServerAddr, epoch: u64, limit: Duration) -> Result<bool, ConsulError> {
        let work = async {
            let wanted = self.wanted(to).await?;
            let mut tries = 0;
            loop {
                tries += 1;
                let known = self.read(limit).await?;
                let first = known.get(&self.key);
                if let Some(newer) = first.map(|entry| entry.flags).filter(|newest| *newest > epoch) {
                    return Err(ConsulError::Superseded(self.key.clone(), newer));
                }
                let is_current = |(key, value): (&String, &String)| {
                    let entry = known.get(key);
                    entry.is_some_and(|entry| entry.flags == epoch && entry.value.as_deref().unwrap_or("") == value)
                };
                if wanted.iter().all(is_current) {
                    return Ok(false);
                }
                let index = first.map_or(0, |entry| entry.modify_index);
                match self.write(&wanted, epoch, index, limit).await? {
                    (200, _) => return Ok(true),
                    // Consul returns 409 both for a lost compare-and-swap and for a token without write permission.
                    (409, _) if tries < TRIES => {}
                    other => return Err(self.refused(&other)),
                }
            }
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(ConsulError::Late(self.url.clone())))
    }

    /// Reads the server address that the Consul key currently holds. For a subkey such as `KEY/port`, reads `KEY`
    /// instead.
    pub(crate) async fn current(&self, limit: Duration) -> Result<Option<ServerAddr>, ConsulError> {
        let parent = Self { key: consul_keys::parent(&self.key).to_owned(), ..self.clone() };
        let known = timeout(limit, parent.read(limit)).await.map_err(|_| ConsulError::Late(self.url.clone()))??;
        let server = |key: &String| {
            let value = BASE64.decode(known.get(key)?.value.as_ref()?.as_bytes()).ok()?;
            String::from_utf8(value).ok()?.parse::<ServerAddr>().ok()
        };
        Ok(server(&parent.key).or_else(|| server(&self.key)))
    }

    /// Deletes the key and its subkeys.
    pub(crate) async fn delete(&self, limit: Duration) -> Result<(), ConsulError> {
        let delete = |part| json!({ "KV": { "Verb": "delete", "Key": format!("{}{part}", self.key) } });
        let all = ["", "/hostname", "/port", "/ipv4", "/ipv6"].map(delete);
        let response = self.request("PUT", "txn?", json!(all).to_string(), limit).await?;
        if response.0 == 200 { Ok(()) } else { Err(self.refused(&response)) }
    }

    /// Returns the keys for the primary `to`, with their values in Base64.
    async fn wanted(&self, to: &ServerAddr) -> Result<BTreeMap<String, String>, ConsulError> {
        let found = lookup_host((to.host(), to.port())).await;
        let found = found.map_err(|error| {
            self.failed(&format!("failed to resolve the primary's host name {}: {error}", to.host()))
        })?;
        let ips: Vec<_> = found.map(|socket| socket.ip()).collect();
        let entry = |(part, value): (&str, String)| (format!("{}{part}", self.key), BASE64.encode(value.as_bytes()));
        Ok(consul_keys::primary_entries(to, &ips).map(entry).into())
    }

    async fn read(&self, limit: Duration) -> Result<BTreeMap<String, Entry>, ConsulError> {
        match self.request("GET", &format!("kv/{}?recurse=true", self.key), String::new(), limit).await? {
            (404, _) => Ok(BTreeMap::new()),
            (200, body) => {
                let entries: Vec<Entry> = serde_json::from_slice(&body)
                    .map_err(|error| self.failed(&format!("invalid response: {error}")))?;
                Ok(entries.into_iter().map(|entry| (entry.key.clone(), entry)).collect())
            }
            other => Err(self.refused(&other)),
        }
    }

    /// Writes all keys in one transaction, provided that the main key still has the modify index `index`. Returns the
    /// status and body of the response.
    async fn write(
        &self,
        wanted: &BTreeMap<String, String>,
        epoch: u64,
        index: u64,
        limit: Duration,
    ) -> Result<(u16, Vec<u8>), ConsulError> {
        let operation = |(key, value): (&String, &String)| {
            let (verb, index) = if *key == self.key { ("cas", index) } else { ("set", 0) };
            json!({ "KV": { "Verb": verb, "Key": key, "Value": value, "Flags": epoch, "Index": index } })
        };
        let all: Vec<_> = wanted.iter().map(operation).collect();
        self.request("PUT", "txn?", json!(all).to_string(), limit).await
    }

    /// Sends a request to Consul. `path` must contain a `?`, so that the datacenter parameter can be appended.
    async fn request(
        &self,
        method: &str,
        path: &str,
        body: String,
        limit: Duration,
    ) -> Result<(u16, Vec<u8>), ConsulError> {
        let datacenter = self.datacenter.as_ref().map(|name| format!("&dc={name}")).unwrap_or_default();
        let token = self.token.as_ref().map(|token| ("X-Consul-Token".to_owned(), token.expose_secret().to_owned()));
        let request = Request {
            url: format!("{}/v1/{path}{datacenter}", self.url),
            method: method.to_owned(),
            headers: BTreeMap::new(),
            secret_headers: token.into_iter().collect(),
            body: Some(body),
            ca: self.ca.clone(),
            timeout: limit,
        };
        let (status, body) = exchange(&request, RESPONSE_MAX).await.map_err(|error| self.failed(&error))?;
        Ok((status.as_u16(), body))
    }

    fn failed(&self, cause: &str) -> ConsulError {
        ConsulError::Failed(self.url.clone(), cause.to_owned())
    }

    fn refused(&self, (status, body): &(u16, Vec<u8>)) -> ConsulError {
        let excerpt: String = String::from_utf8_lossy(body).trim().chars().take(200).collect();
        self.failed(&format!("the server responded with HTTP {status}: {excerpt}"))
    }
}

#[cfg(test)]
mod tests;
