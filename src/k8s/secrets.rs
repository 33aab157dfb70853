//! Reads Secrets by name, in the namespace of the object that refers to them.
//!
//! Secrets are never listed or watched, so Baton needs only the `get` permission on them. Callers read them again every
//! few seconds, and use a changed Secret immediately.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use secrecy::SecretString;
use tokio::{sync::Mutex, time::Instant};

use super::{
    deadline::{CallError, call},
    names,
};
use crate::core::report::{reason::Reason, redact::redact};

/// Time for which [`RecentSecret`] reuses a read.
const RECENT: Duration = Duration::from_secs(1);
/// The keys of a route's Secret that hold a password, a token or a TSIG key.
const SECRET_KEYS: [&str; 3] = ["password", "token", "secret"];

/// A Secret read from the API server. Two values are equal if they have the same name, UID and `resourceVersion`.
/// `Debug` never prints the data.
#[derive(derive_more::Debug, Clone)]
pub(crate) struct Loaded {
    name: String,
    version: (String, String),
    #[debug(skip)]
    content: std::sync::Arc<Secret>,
}

impl PartialEq for Loaded {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.version == other.version
    }
}

/// Reasons why a Secret cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretError {
    /// The name is not a valid Kubernetes object name.
    #[error("invalid Secret reference: {}", names::refusal(.0))]
    InvalidName(String),
    /// The Secret does not exist.
    #[error("Secret {0} does not exist in this namespace; create it, or correct its name in the spec")]
    Missing(String),
    /// Baton lacks permission to read the Secret.
    #[error("permission to read Secret {0} was denied; grant `get` on that Secret to Baton's ServiceAccount")]
    Forbidden(String),
    /// A required key is missing.
    #[error("Secret {name} lacks the required key {key}")]
    NoKey {
        /// Name of the Secret.
        name: String,
        /// The missing key.
        key: &'static str,
    },
    /// A value is not valid UTF-8.
    #[error("key {key} of Secret {name} is not valid UTF-8")]
    NotText {
        /// Name of the Secret.
        name: String,
        /// Key of the invalid value.
        key: &'static str,
    },
    /// The keys that Baton uses are too large.
    #[error("the values that Baton reads from Secret {name} total {size} bytes, but the limit is {limit} bytes")]
    TooLarge {
        /// Name of the Secret.
        name: String,
        /// Total size of the values, in bytes.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// A call to the API server failed.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl SecretError {
    /// Returns the CamelCase reason for conditions, Events and metrics.
    pub(crate) fn category(&self) -> &'static str {
        match self {
            Self::InvalidName(_) => "InvalidSpec",
            Self::Missing(_) => "SecretMissing",
            Self::Forbidden(_) => "SecretForbidden",
            Self::NoKey { .. } | Self::NotText { .. } | Self::TooLarge { .. } => "SecretIncomplete",
            Self::Call(_) => Reason::ApiUnavailable.name(),
        }
    }
}

/// Reads the Secret `name`.
pub(crate) async fn fetch(api: &Api<Secret>, name: &str) -> Result<Loaded, SecretError> {
    if !names::is_valid(name) {
        return Err(SecretError::InvalidName(name.to_owned()));
    }
    match call("read the Secret", api.get(name)).await {
        Ok(secret) => {
            let version = (secret.uid().unwrap_or_default(), secret.resource_version().unwrap_or_default());
            Ok(Loaded { name: name.to_owned(), version, content: secret.into() })
        }
        Err(error) if error.is_not_found() => Err(SecretError::Missing(name.to_owned())),
        Err(error) if error.is_forbidden() => Err(SecretError::Forbidden(name.to_owned())),
        Err(error) => Err(error.into()),
    }
}

/// The last read of one Secret, which the recoveries of many clusters share for a moment.
#[derive(Debug, Default)]
pub(crate) struct RecentSecret(Mutex<Option<(Instant, Option<Loaded>)>>);

impl RecentSecret {
    /// Returns the Secret `name`, or `None` if it cannot be read.
    pub(crate) async fn get(&self, api: &Api<Secret>, name: &str) -> Option<Loaded> {
        let mut last = self.0.lock().await;
        if last.as_ref().is_none_or(|(at, _)| at.elapsed() >= RECENT) {
            let read = fetch(api, name).await.ok();
            *last = Some((Instant::now(), read));
        }
        last.as_ref()?.1.clone()
    }
}

impl Loaded {
    /// Drops everything except `keys`, for a Secret that stays in memory. Fails if their values exceed `limit` bytes in
    /// total.
    pub(crate) fn only(self, keys: &[&str], limit: usize) -> Result<Self, SecretError> {
        let mut data = std::sync::Arc::unwrap_or_clone(self.content).data.unwrap_or_default();
        data.retain(|key, _| keys.contains(&key.as_str()));
        let size = data.values().map(|value| value.0.len()).sum();
        if size > limit {
            return Err(SecretError::TooLarge { name: self.name, size, limit });
        }
        Ok(Self { content: Secret { data: Some(data), ..Secret::default() }.into(), ..self })
    }

    /// Returns the name of the Secret.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the `resourceVersion`.
    pub(crate) fn version(&self) -> &str {
        &self.version.1
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.content.data.as_ref().is_some_and(|data| data.contains_key(key))
    }

    /// Returns the raw value of a key.
    ///
    /// # Errors
    /// [`SecretError::NoKey`].
    pub(crate) fn bytes(&self, key: &'static str) -> Result<Vec<u8>, SecretError> {
        let found = self.content.data.as_ref().and_then(|data| data.get(key));
        let found = found.ok_or_else(|| SecretError::NoKey { name: self.name.clone(), key })?;
        Ok(found.0.clone())
    }

    /// Returns the value of a required key as text, without trailing line breaks.
    ///
    /// # Errors
    /// [`SecretError::NoKey`], [`SecretError::NotText`].
    pub(crate) fn text(&self, key: &'static str) -> Result<SecretString, SecretError> {
        let not_text = |_| SecretError::NotText { name: self.name.clone(), key };
        let text = String::from_utf8(self.bytes(key)?).map_err(not_text)?;
        Ok(SecretString::from(text.trim_end_matches(['\r', '\n']).to_owned()))
    }

    /// Returns all keys whose values are valid UTF-8, with those values.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (String, String)> {
        let values = self.content.data.iter().flatten();
        values.filter_map(|(key, value)| Some((key.clone(), String::from_utf8(value.0.clone()).ok()?)))
    }

    /// Returns `text` with this Secret's password, token or key redacted.
    pub(crate) fn redact(&self, text: &str) -> String {
        let values = SECRET_KEYS.into_iter().filter_map(|key| self.content.data.as_ref()?.get(key));
        redact(text, values.filter_map(|value| str::from_utf8(&value.0).ok()))
    }

    /// Returns the value of an optional key as text.
    ///
    /// # Errors
    /// [`SecretError::NotText`].
    pub(crate) fn text_opt(&self, key: &'static str) -> Result<Option<SecretString>, SecretError> {
        match self.text(key) {
            Ok(text) => Ok(Some(text)),
            Err(SecretError::NoKey { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;
    use serde_json::json;

    use super::*;
    use crate::testing::api_server::{ApiServer, Fault};

    /// Stores the Secret `s`. The values in `data` are base64-encoded.
    fn put(server: &ApiServer, data: &serde_json::Value) {
        server.put(
            "secrets",
            &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s", "namespace": "default" }, "data": data }),
        );
    }

    #[tokio::test]
    async fn values_are_read_and_never_printed() {
        let server = ApiServer::new();
        put(&server, &json!({ "username": "YmF0b24K", "password": "aHVudGVyMg==", "binary": "/w==" }));
        let api = Api::default_namespaced(server.client());
        let loaded = fetch(&api, "s").await.unwrap();
        assert_eq!(loaded.text("username").unwrap().expose_secret(), "baton", "without the line break");
        assert!(!format!("{loaded:?} {:?}", loaded.text("password")).contains("hunter2"));
        assert_eq!(loaded.redact("baton: hunter2 is wrong"), "baton: [redacted] is wrong");
        assert_eq!(loaded.text("nothing").unwrap_err().to_string(), "Secret s lacks the required key nothing");
        assert_eq!(loaded.text("binary").unwrap_err().category(), "SecretIncomplete");
        assert_eq!(loaded, fetch(&api, "s").await.unwrap());
        put(&server, &json!({ "username": "YmF0b24K", "password": "bmV3" }));
        assert_ne!(loaded, fetch(&api, "s").await.unwrap());
    }

    #[tokio::test]
    async fn only_the_keys_in_use_are_kept_and_count_against_the_limit() {
        let server = ApiServer::new();
        put(&server, &json!({ "password": "aHVudGVyMg==", "keystore": "AAAA".repeat(100_000) }));
        let loaded = fetch(&Api::default_namespaced(server.client()), "s").await.unwrap();
        let kept = loaded.clone().only(&["password"], 7).unwrap();
        assert_eq!(kept.texts().collect::<Vec<_>>(), [("password".to_owned(), "hunter2".to_owned())]);
        let error = loaded.only(&["password"], 6).unwrap_err().to_string();
        assert_eq!(error, "the values that Baton reads from Secret s total 7 bytes, but the limit is 6 bytes");
    }

    #[tokio::test]
    async fn a_name_with_a_path_is_refused_without_a_request() {
        let server = ApiServer::new();
        server.set_faults(|_| Some(Fault::Refuse(503)));
        let error = fetch(&Api::default_namespaced(server.client()), "../../b/secrets/x").await.unwrap_err();
        assert_eq!(error.category(), "InvalidSpec");
        let expected = "invalid Secret reference: \"../../b/secrets/x\" is not a valid Kubernetes object name";
        assert!(error.to_string().starts_with(expected), "{error}");
    }

    #[tokio::test]
    async fn missing_forbidden_and_unavailable_secrets_have_distinct_reasons() {
        let server = ApiServer::new();
        let api = Api::default_namespaced(server.client());
        assert_eq!(fetch(&api, "s").await.unwrap_err().category(), "SecretMissing");
        server.set_faults(|_| Some(Fault::Refuse(403)));
        assert_eq!(fetch(&api, "s").await.unwrap_err().category(), "SecretForbidden");
        server.set_faults(|_| Some(Fault::Refuse(503)));
        assert_eq!(fetch(&api, "s").await.unwrap_err().category(), "ApiUnavailable");
    }
}
