//! Reads, writes, lists and deletes the objects below a prefix, with errors that name the object.

use std::{sync::Arc, time::Duration};

use baton_core::instances::protocol::Password;
use futures::{
    StreamExt, TryStreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use object_store::{BackoffConfig, GetResult, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig, path::Path};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Error, Kind, Result,
    format::{self, FORMAT, History},
    keys::Keys,
    store::{Credentials, Location, short_message},
};

/// Maximum size of a manifest, in bytes. That of a backup of 5 TB is smaller.
const MANIFEST_MAX: u64 = 64 << 20;
/// Maximum number of histories that an error lists.
const LISTED_MAX: usize = 8;

/// Everything that is needed to open a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The bucket or directory.
    pub location: Location,
    /// Start of all names. May be empty.
    pub prefix: String,
    /// Content of the bucket's Secret. `None` means workload identity.
    pub credentials: Option<Credentials>,
    /// The age keys. `None` means no encryption.
    pub identity: Option<Password>,
}

/// A prefix in an object store: that of all histories, or that of one.
#[derive(Debug, Clone)]
pub struct Repository {
    store: Arc<dyn ObjectStore>,
    url: String,
    root: String,
    pub(crate) keys: Keys,
}

impl Repository {
    /// Creates the client, and sends no request yet.
    ///
    /// # Errors
    /// The settings, the credentials or the key are malformed.
    pub fn open(settings: &Settings) -> Result<Self> {
        let backoff =
            BackoffConfig { init_backoff: Duration::from_millis(200), max_backoff: Duration::from_secs(5), base: 3.0 };
        let retry = RetryConfig { backoff, max_retries: 5, retry_timeout: Duration::from_secs(150) };
        let url = settings.location.url();
        let store = settings.location.open(settings.credentials.as_ref(), retry);
        let store = store.map_err(|why| Kind::InvalidSettings.error(format!("failed to open {url}: {why}")))?;
        let keys = settings.identity.as_ref().map(|text| Keys::parse(&text.0)).transpose()?.unwrap_or_default();
        Ok(Self { store, url, root: settings.prefix.clone(), keys })
    }

    /// Returns the directory of one history.
    #[must_use]
    pub fn history(&self, id: &str) -> Self {
        Self { root: format!("{}/{id}", self.root), ..self.clone() }
    }

    /// Returns the IDs of the histories that have a directory of backups.
    ///
    /// # Errors
    /// A request fails.
    pub async fn histories(&self) -> Result<Vec<String>> {
        let mut found = Vec::new();
        for id in self.directories("").await? {
            if !self.history(&id).directories(format::BACKUPS).await?.is_empty() {
                found.push(id);
            }
        }
        found.sort();
        Ok(found)
    }

    /// Returns the history `wanted`, or else the only one.
    ///
    /// # Errors
    /// There is no such history, or there are several and none is named.
    pub async fn choose_history(&self, wanted: Option<&str>) -> Result<String> {
        let (all, place) = (self.histories().await?, self.place(""));
        let fitting: Vec<_> = all.iter().filter(|id| wanted.is_none_or(|wanted| wanted == *id)).collect();
        if let [only] = fitting.as_slice() {
            return Ok((*only).clone());
        }
        let mut listed = Vec::new();
        for id in all.iter().take(LISTED_MAX) {
            let history = self.history(id).read::<History>(format::HISTORY).await.ok().flatten();
            listed.push(
                history.map_or_else(|| id.clone(), |it| format!("{id} ({}, created {})", it.cluster, it.created)),
            );
        }
        let listed = listed.join(", ") + if all.len() > LISTED_MAX { ", and more" } else { "" };
        Err(Kind::TargetUnreachable.error(match wanted {
            _ if all.is_empty() => format!("{place} has no backups; check the bucket and the prefix"),
            Some(wanted) => format!("{place} has no backups of the history {wanted}; its histories are {listed}"),
            None => format!("several clusters have backups in {place}; name one of these histories: {listed}"),
        }))
    }

    /// Marks this directory as that of `history`, unless it already is.
    ///
    /// # Errors
    /// A request fails, or the directory belongs to another cluster.
    pub async fn claim(&self, history: &History) -> Result<()> {
        match self.read::<History>(format::HISTORY).await {
            Ok(Some(stored)) if stored.uid == history.uid => Ok(()),
            Ok(Some(stored)) => Err(Kind::InvalidSettings.error(format!(
                "{} belongs to the cluster {}; use another prefix",
                self.place(""),
                stored.cluster
            ))),
            Err(error) if error.kind != Kind::RepositoryDamaged => Err(error),
            _ => self.write(format::HISTORY, history).await,
        }
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.root))
    }

    /// Returns the URL of an object.
    pub(crate) fn place(&self, name: &str) -> String {
        format!("{}/{}", self.url, self.path(name))
    }

    fn failed(&self, action: &str, name: &str, error: &object_store::Error) -> Error {
        Kind::RepositoryUnavailable.error(format!("failed to {action} {}: {}", self.place(name), short_message(error)))
    }

    pub(crate) fn damaged(&self, name: &str, why: &str) -> Error {
        Kind::RepositoryDamaged.error(format!("{} {why}", self.place(name)))
    }

    /// Downloads an object of at most `limit` bytes. Returns `None` if it does not exist.
    pub(crate) async fn get(&self, name: &str, limit: u64) -> Result<Option<Vec<u8>>> {
        let found: GetResult = match self.store.get(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            found => found.map_err(|error| self.failed("read", name, &error))?,
        };
        if found.meta.size > limit {
            return Err(self.damaged(name, "is too large"));
        }
        Ok(Some(found.bytes().await.map_err(|error| self.failed("read", name, &error))?.into()))
    }

    pub(crate) async fn put(&self, name: &str, content: impl Into<PutPayload>) -> Result<()> {
        let stored = self.store.put(&self.path(name), content.into()).await;
        stored.map(drop).map_err(|error| self.failed("write", name, &error))
    }

    /// Reads a manifest. Returns `None` if it does not exist.
    pub(crate) async fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }
        let Some(text) = self.get(name, MANIFEST_MAX).await? else { return Ok(None) };
        let invalid = |error: serde_json::Error| self.damaged(name, &format!("is not a valid manifest: {error}"));
        let Versioned { format } = serde_json::from_slice(&text).map_err(invalid)?;
        if format > FORMAT {
            let place = self.place(name);
            let message = format!("{place} has format {format}, but this version reads only {FORMAT}; upgrade Baton");
            return Err(Kind::UnsupportedFormat.error(message));
        }
        serde_json::from_slice(&text).map(Some).map_err(invalid)
    }

    /// Reads a manifest that must exist.
    pub(crate) async fn require<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        self.read(name).await?.ok_or_else(|| self.damaged(name, "is missing"))
    }

    pub(crate) async fn write(&self, name: &str, manifest: &impl Serialize) -> Result<()> {
        self.put(name, serde_json::to_vec_pretty(manifest).map_err(std::io::Error::other)?).await
    }

    /// Lists the names, relative to `directory`, and the sizes of all objects below it.
    pub(crate) fn list<'a>(&'a self, directory: &'a str) -> BoxStream<'a, Result<(String, u64)>> {
        let start = format!("{}/", self.path(directory));
        let objects = self.store.list(Some(&self.path(directory)));
        let objects = objects.map_err(move |error| self.failed("list", directory, &error));
        let relative = move |object: object_store::ObjectMeta| {
            ready(Ok(object.location.as_ref().strip_prefix(&start).map(|name| (name.to_owned(), object.size))))
        };
        objects.try_filter_map(relative).boxed()
    }

    async fn directories(&self, directory: &str) -> Result<Vec<String>> {
        let listed = self.store.list_with_delimiter(Some(&self.path(directory))).await;
        let listed = listed.map_err(|error| self.failed("list", directory, &error))?;
        Ok(listed.common_prefixes.iter().filter_map(|path| Some(path.filename()?.to_owned())).collect())
    }

    /// Deletes the objects below `directory` whose relative names `selects` accepts.
    pub(crate) async fn delete(&self, directory: &str, selects: impl Fn(&str) -> bool) -> Result<()> {
        let path =
            |(name, _): (String, u64)| ready(Ok(selects(&name).then(|| self.path(&format!("{directory}/{name}")))));
        let paths: Vec<Path> = self.list(directory).try_filter_map(path).try_collect().await?;
        let mut results = self.store.delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed("delete from", directory, &error)),
            }
        }
        Ok(())
    }
}
