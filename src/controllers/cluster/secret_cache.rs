//! Lets the clusters that name the same Secrets share one read from the API server.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use tokio::time::{Instant, timeout};

use super::dereference::Secrets;
use crate::{k8s::secrets::SecretError, v1alpha1::MysqlClusterSpec};

/// Longest wait for the read of another cluster. Failed reads are not shared, so slow ones would add up.
const SHARED_WAIT: Duration = Duration::from_millis(500);

/// A namespace, and the names of the Secrets for the credentials, the CA and the client certificate.
type Names = (String, String, Option<String>, Option<String>);
/// The latest successful read, with its start.
type Entry = tokio::sync::Mutex<Option<(Instant, Secrets)>>;

/// One cluster's access to the cache. An entry lives as long as a cluster uses it.
#[derive(Debug, Clone, Default)]
pub(super) struct SecretCache {
    entries: Arc<Mutex<BTreeMap<Names, Weak<Entry>>>>,
    used: Option<Arc<Entry>>,
}

impl SecretCache {
    /// Returns the Secrets of `spec` from a read that started after `not_before`, and the start of that read.
    pub(super) async fn read(
        &mut self,
        (api, namespace): (&Api<Secret>, &str),
        spec: &MysqlClusterSpec,
        not_before: Instant,
    ) -> (Instant, Result<Secrets, SecretError>) {
        let tls = &spec.tls;
        let names = (
            namespace.to_owned(),
            spec.credentials.secret_name.clone(),
            tls.ca_secret_name.clone(),
            tls.client_secret_name.clone(),
        );
        let entry = self.entry(names);
        let Ok(mut latest) = timeout(SHARED_WAIT, entry.lock()).await else {
            return (Instant::now(), Secrets::load(api, spec).await);
        };
        if let Some((at, secrets)) = latest.as_ref().filter(|(at, _)| *at > not_before) {
            return (*at, Ok(secrets.clone()));
        }
        let (at, read) = (Instant::now(), Secrets::load(api, spec).await);
        *latest = read.as_ref().ok().map(|secrets| (at, secrets.clone()));
        (at, read)
    }

    fn entry(&mut self, names: Names) -> Arc<Entry> {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.get(&names).and_then(Weak::upgrade).unwrap_or_else(|| {
            let entry = Arc::default();
            entries.retain(|_, entry| entry.strong_count() > 0);
            entries.insert(names, Arc::downgrade(&entry));
            entry
        });
        Arc::clone(self.used.insert(entry))
    }
}
