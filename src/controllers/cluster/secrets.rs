//! Reads the Secrets of each cluster every few seconds. The clusters that name the same Secrets share one read.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use kube::{Api, Client, ResourceExt, runtime::controller::Action};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{dereference::Secrets, validation::Invalid};
use crate::{
    controllers::shared::shards::Term,
    core::report::reason::Reason,
    k8s::secrets::SecretError,
    v1alpha1::{MysqlCluster, MysqlClusterSpec},
};

/// Time between two reads of the Secrets.
pub(super) const SECRETS_EVERY: Duration = Duration::from_secs(10);
/// Time between two reads of the Secrets of a cluster that other operator replicas monitor.
const UNMONITORED: Duration = Duration::from_secs(120);
/// Time between two reads while a Secret is unusable. It is short, so that a fix takes effect quickly.
const RETRY: Duration = Duration::from_secs(2);
/// Longest wait for the read of another cluster. Failed reads are not shared, so slow ones would add up.
const SHARED_WAIT: Duration = Duration::from_millis(500);

/// A namespace, and the names of the Secrets for the credentials, the CA and the client certificate.
type Names = (String, String, Option<String>, Option<String>);
/// The latest successful read, with its start.
type Entry = tokio::sync::Mutex<Option<(Instant, Secrets)>>;

/// The reads that clusters share. An entry lives as long as a cluster uses it.
#[derive(Default)]
pub(super) struct SecretCache(Mutex<BTreeMap<Names, Weak<Entry>>>);

impl SecretCache {
    fn entry(&self, namespace: &str, spec: &MysqlClusterSpec) -> Arc<Entry> {
        let (ca, client) = (spec.tls.ca_secret_name.clone(), spec.tls.client_secret_name.clone());
        let names = (namespace.to_owned(), spec.credentials.secret_name.clone(), ca, client);
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.get(&names).and_then(Weak::upgrade).unwrap_or_else(|| {
            let entry = Arc::default();
            entries.retain(|_, entry| entry.strong_count() > 0);
            entries.insert(names, Arc::downgrade(&entry));
            entry
        })
    }
}

/// The Secrets of one cluster, and the time of their next read.
#[derive(Default)]
pub(super) struct ClusterSecrets {
    latest: Option<Result<Secrets, SecretError>>,
    due: Option<Instant>,
    /// The next read may be shared with another cluster that started it after this time.
    shared_after: Option<Instant>,
    entry: Arc<Entry>,
    /// The term of the cluster's shard at the last read. `None` with a single leader.
    term: Option<watch::Receiver<Term>>,
}

impl ClusterSecrets {
    /// Returns the result of the last read.
    pub(super) fn get(&self) -> Result<&Secrets, Invalid> {
        match &self.latest {
            Some(Ok(secrets)) => Ok(secrets),
            Some(Err(error)) => Err(Invalid::Unusable { category: error.category(), message: error.to_string() }),
            None => Err(Invalid::Unusable {
                category: Reason::ApiUnavailable.name(),
                message: "the cluster's Secrets have not been read yet".to_owned(),
            }),
        }
    }

    /// Returns the action that reconciles the cluster when the next read is due.
    pub(super) fn next(&self) -> Action {
        self.due.map_or(Action::await_change(), |due| Action::requeue(due.saturating_duration_since(Instant::now())))
    }

    /// Reads the Secrets if that is due, if the spec names others, or if the cluster's shard has a new `term`. The
    /// previous values stay in use while the API server is unavailable.
    pub(super) async fn refresh(
        &mut self,
        client: &Client,
        cache: &SecretCache,
        cluster: &MysqlCluster,
        term: Option<watch::Receiver<Term>>,
    ) {
        let (spec, now) = (&cluster.spec, Instant::now());
        let is_periodic = self.due.is_none_or(|due| now >= due);
        let is_renamed = matches!(&self.latest, Some(Ok(known)) if !known.belong_to(spec));
        let is_new_term = self.term.as_ref().is_some_and(|term| term.has_changed().unwrap_or(false));
        if !is_periodic && !is_renamed && !is_new_term {
            return;
        }
        let is_monitored = term.as_ref().is_none_or(|term| term.borrow().is_some());
        let namespace = cluster.namespace().unwrap_or_default();
        (self.term, self.entry) = (term, cache.entry(&namespace, spec));
        let not_before = self.shared_after.filter(|_| is_periodic && !is_new_term).unwrap_or(now);
        let (at, read) = Box::pin(self.read(client, &namespace, spec, not_before)).await;
        let wait = if is_monitored { SECRETS_EVERY } else { UNMONITORED };
        (self.due, self.shared_after) = match &read {
            Ok(_) => (Some(at + wait), Some(at + wait - SECRETS_EVERY / 2)),
            Err(_) => (Some(Instant::now() + RETRY), None),
        };
        match read {
            Err(SecretError::Call(error)) if !is_renamed && self.get().is_ok() => {
                tracing::warn!(%error, "failed to reread the Secrets; using the previous values");
                // Keep the normal interval: fast retries from all clusters would add load to an API server that is
                // already slow.
                self.due = Some(Instant::now() + SECRETS_EVERY);
            }
            read => self.latest = Some(read),
        }
    }

    /// Returns the Secrets of `spec` from a read that started after `not_before`, and the start of that read.
    async fn read(
        &self,
        client: &Client,
        namespace: &str,
        spec: &MysqlClusterSpec,
        not_before: Instant,
    ) -> (Instant, Result<Secrets, SecretError>) {
        let api = Api::namespaced(client.clone(), namespace);
        let Ok(mut latest) = timeout(SHARED_WAIT, self.entry.lock()).await else {
            return (Instant::now(), Secrets::load(&api, spec).await);
        };
        if let Some((at, secrets)) = latest.as_ref().filter(|(at, _)| *at > not_before) {
            return (*at, Ok(secrets.clone()));
        }
        let (at, read) = (Instant::now(), Secrets::load(&api, spec).await);
        *latest = read.as_ref().ok().map(|secrets| (at, secrets.clone()));
        (at, read)
    }
}
