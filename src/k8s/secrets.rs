//! Secrets by name in the namespace of the object that names them: never listed, never watched, so
//! Baton needs no more than `get` on the Secrets it is pointed at. They are read again every few
//! seconds; a changed one is used at once.

use std::fmt;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use secrecy::SecretString;

use super::{
    deadline::{CallError, call},
    names,
};
use crate::core::redact::redact;

/// The keys of a route's Secret that hold a password, a token or a TSIG key.
const SECRET_KEYS: [&str; 3] = ["password", "token", "secret"];

/// A Secret as it was read. Equal when it is the same version; its content never prints.
#[derive(Clone)]
pub struct Loaded {
    name: String,
    version: (String, String),
    content: std::sync::Arc<Secret>,
}

impl PartialEq for Loaded {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.version == other.version
    }
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret {} at {}", self.name, self.version.1)
    }
}

/// Why a Secret cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The name cannot be that of a Secret in this namespace.
    #[error("secret {}", names::refusal(.0))]
    InvalidName(String),
    /// It is not there.
    #[error("secret {0} does not exist in this namespace: create it, or correct the reference")]
    Missing(String),
    /// Baton may not read it.
    #[error("secret {0} may not be read: allow `get` on it to Baton's service account")]
    Forbidden(String),
    /// It lacks a key.
    #[error("secret {name} has no key {key}")]
    NoKey {
        /// Its name.
        name: String,
        /// The key.
        key: &'static str,
    },
    /// A value is no text.
    #[error("secret {name}: the value of {key} is not text in utf-8")]
    NotText {
        /// Its name.
        name: String,
        /// The key.
        key: &'static str,
    },
    /// The keys that Baton uses are too large.
    #[error("secret {name}: the keys that Baton uses have {size} bytes, and the limit is {limit} bytes")]
    TooLarge {
        /// Its name.
        name: String,
        /// Their size in bytes.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The API server.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl SecretError {
    /// One word for conditions, Events and metrics.
    #[must_use]
    pub fn category(&self) -> &'static str {
        match self {
            Self::InvalidName(_) => "InvalidSpec",
            Self::Missing(_) => "SecretMissing",
            Self::Forbidden(_) => "SecretForbidden",
            Self::NoKey { .. } | Self::NotText { .. } | Self::TooLarge { .. } => "SecretIncomplete",
            Self::Call(_) => "ApiUnavailable",
        }
    }
}

/// Reads the Secret `name`.
///
/// # Errors
/// [`SecretError`].
pub async fn fetch(api: &Api<Secret>, name: &str) -> Result<Loaded, SecretError> {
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

impl Loaded {
    /// Keeps only `keys`, for a Secret that stays in memory. `limit` is their total size in bytes.
    pub(crate) fn only(self, keys: &[&str], limit: usize) -> Result<Self, SecretError> {
        let mut data = std::sync::Arc::unwrap_or_clone(self.content).data.unwrap_or_default();
        data.retain(|key, _| keys.contains(&key.as_str()));
        let size = data.values().map(|value| value.0.len()).sum();
        if size > limit {
            return Err(SecretError::TooLarge { name: self.name, size, limit });
        }
        Ok(Self { content: Secret { data: Some(data), ..Secret::default() }.into(), ..self })
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The bytes of a key.
    ///
    /// # Errors
    /// [`SecretError::NoKey`].
    pub fn bytes(&self, key: &'static str) -> Result<Vec<u8>, SecretError> {
        let found = self.content.data.as_ref().and_then(|data| data.get(key));
        let found = found.ok_or_else(|| SecretError::NoKey { name: self.name.clone(), key })?;
        Ok(found.0.clone())
    }

    /// The text of a key that must be there; a line break at its end is not part of it.
    ///
    /// # Errors
    /// [`SecretError::NoKey`], [`SecretError::NotText`].
    pub fn text(&self, key: &'static str) -> Result<SecretString, SecretError> {
        let not_text = |_| SecretError::NotText { name: self.name.clone(), key };
        let text = String::from_utf8(self.bytes(key)?).map_err(not_text)?;
        Ok(SecretString::from(text.trim_end_matches(['\r', '\n']).to_owned()))
    }

    /// All keys whose values are texts.
    pub fn texts(&self) -> impl Iterator<Item = (String, String)> {
        let values = self.content.data.iter().flatten();
        values.filter_map(|(key, value)| Some((key.clone(), String::from_utf8(value.0.clone()).ok()?)))
    }

    /// `text` without this Secret's password, token or key.
    pub(crate) fn redact(&self, text: &str) -> String {
        let values = SECRET_KEYS.into_iter().filter_map(|key| self.content.data.as_ref()?.get(key));
        redact(text, values.filter_map(|value| str::from_utf8(&value.0).ok()))
    }

    /// The text of a key that may be missing.
    ///
    /// # Errors
    /// [`SecretError::NotText`].
    pub fn text_opt(&self, key: &'static str) -> Result<Option<SecretString>, SecretError> {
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

    /// `data` is base64.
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
        assert_eq!(loaded.text("nothing").unwrap_err().to_string(), "secret s has no key nothing");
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
        assert_eq!(error, "secret s: the keys that Baton uses have 7 bytes, and the limit is 6 bytes");
    }

    #[tokio::test]
    async fn a_name_with_a_path_is_refused_without_a_request() {
        let server = ApiServer::new();
        server.set_faults(|_| Some(Fault::Refuse(503)));
        let error = fetch(&Api::default_namespaced(server.client()), "../../b/secrets/x").await.unwrap_err();
        assert_eq!(error.category(), "InvalidSpec");
        assert!(error.to_string().starts_with("secret \"../../b/secrets/x\" is not the name of an object"), "{error}");
    }

    #[tokio::test]
    async fn reasons_are_told_apart() {
        let server = ApiServer::new();
        let api = Api::default_namespaced(server.client());
        assert_eq!(fetch(&api, "s").await.unwrap_err().category(), "SecretMissing");
        server.set_faults(|_| Some(Fault::Refuse(403)));
        assert_eq!(fetch(&api, "s").await.unwrap_err().category(), "SecretForbidden");
        server.set_faults(|_| Some(Fault::Refuse(503)));
        assert_eq!(fetch(&api, "s").await.unwrap_err().category(), "ApiUnavailable");
    }
}
