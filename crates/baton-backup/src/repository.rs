//! Reads, writes and deletes the objects below a prefix, with errors that name the object.

mod client;
mod listing;

use std::sync::Arc;

use baton_core::instances::protocol::Password;
use futures::{StreamExt, stream};
use object_store::{Error as StoreError, ObjectStoreExt, PutPayload, path::Path};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::client::Client;
pub(crate) use self::listing::Pages;
use crate::{
    Error, Kind, Progress, Result,
    format::FORMAT,
    keys::Keys,
    store::{Credentials, Location},
};

/// Maximum size of a manifest, in bytes. The manifest of a 5 TB backup fits.
const MANIFEST_MAX: u64 = 64 << 20;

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

impl Settings {
    /// Checks whether both name the same objects and keys, whatever their credentials.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (&self.location, &self.prefix, &self.identity) == (&other.location, &other.prefix, &other.identity)
    }
}

/// A prefix in an object store: that of all histories, or that of one.
#[derive(Debug, Clone)]
pub struct Repository {
    client: Arc<Client>,
    root: String,
    /// The progress on which retries of a failed request are reported. With `None`, a failed request is an error at
    /// once.
    patience: Option<Progress>,
    pub(crate) keys: Keys,
}

/// The effect of writing an object that may exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Overwrite {
    Replaced,
    /// The store may keep the old content as a version.
    Versioned,
    Refused,
}

impl Repository {
    /// Creates the client, and sends no request yet.
    ///
    /// # Errors
    /// The settings, the credentials or the key are malformed.
    pub fn open(settings: &Settings) -> Result<Self> {
        let client = Arc::new(Client::new(settings)?);
        let keys = settings.identity.as_ref().map(|text| Keys::parse(&text.0)).transpose()?.unwrap_or_default();
        Ok(Self { client, root: settings.prefix.clone(), patience: None, keys })
    }

    /// Returns the directory of one history.
    pub fn history(&self, id: &str) -> Self {
        Self { root: format!("{}/{id}", self.root), ..self.clone() }
    }

    /// Returns a handle that retries each failed request for an hour, so that an outage of the store loses no work.
    pub fn patient(&self, progress: &Progress) -> Self {
        Self { patience: Some(progress.clone()), ..self.clone() }
    }

    /// Makes all handles use the credentials of `settings`, if those are for this bucket.
    ///
    /// # Errors
    /// The credentials are malformed. The earlier ones then stay in use.
    pub fn renew(&self, settings: &Settings) -> Result<()> {
        self.client.renew(settings)
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.root))
    }

    /// Returns the URL of an object.
    pub(crate) fn place(&self, name: &str) -> String {
        format!("{}/{}", self.client.location.url(), self.path(name))
    }

    pub(crate) fn damaged(&self, name: &str, why: &str) -> Error {
        Kind::RepositoryDamaged.error(format!("{} {why}", self.place(name)))
    }

    /// Downloads an object of at most `limit` bytes. Returns `None` if it does not exist.
    pub(crate) async fn get(&self, name: &str, limit: u64) -> Result<Option<Vec<u8>>> {
        let path = &self.path(name);
        let found = self.attempt("read", name, |store| async move {
            match store.get(path).await {
                Ok(found) if found.meta.size > limit => Ok(Some(None)),
                Ok(found) => Ok(Some(Some(found.bytes().await?.into()))),
                Err(StoreError::NotFound { .. }) => Ok(None),
                // For a missing object, S3 returns "access denied" to an account that may list only a prefix.
                Err(StoreError::PermissionDenied { .. }) if listing::lacks(&*store, path).await => Ok(None),
                Err(error) => Err(error),
            }
        });
        found.await?.map(|content| content.ok_or_else(|| self.damaged(name, "is too large"))).transpose()
    }

    /// Writes a new object.
    pub(crate) async fn put(&self, name: &str, content: impl Into<PutPayload>) -> Result<()> {
        let (path, content) = (&self.path(name), &content.into());
        let put = self.attempt("write", name, |store| async move {
            let Err(error) = store.put(path, content.clone()).await else { return Ok(()) };
            // If the response to a successful write was lost, a store with a retention policy refuses the retry.
            let stored = async { store.get(path).await.ok()?.bytes().await.ok() };
            let done = is_refusal(&error) && stored.await.is_some_and(|it| it.iter().eq(content.iter().flatten()));
            if done { Ok(()) } else { Err(error) }
        });
        put.await
    }

    /// Writes a manifest over its last version.
    pub(crate) async fn overwrite(&self, name: &str, manifest: &impl Serialize) -> Result<Overwrite> {
        let (path, content) = (&self.path(name), &PutPayload::from(encode(manifest)?));
        let put = self.attempt("write", name, |store| async move {
            match store.put(path, content.clone()).await {
                Ok(stored) if stored.version.as_ref().is_some_and(|it| !["", "null"].contains(&it.as_str())) => {
                    Ok(Overwrite::Versioned)
                }
                Ok(_) => Ok(Overwrite::Replaced),
                Err(error) if is_refusal(&error) => Ok(Overwrite::Refused),
                Err(error) => Err(error),
            }
        });
        put.await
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
        self.put(name, encode(manifest)?).await
    }

    /// Deletes objects of one directory, and stops at the first failure.
    pub(crate) async fn delete(&self, directory: &str, names: impl IntoIterator<Item = String>) -> Result<()> {
        let paths = &Vec::from_iter(names.into_iter().map(|name| self.path(&format!("{directory}/{name}"))));
        let deleted = self.attempt("delete from", directory, |store| async move {
            let mut results = store.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(StoreError::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        });
        deleted.await
    }

    /// Deletes the objects of a directory whose names sort after `after`, up to the first one that `selects` rejects.
    pub(crate) async fn delete_while(
        &self,
        directory: &str,
        after: &str,
        selects: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let mut pages = self.pages(directory, after);
        while let Some(page) = pages.next().await? {
            let (listed, names) = (page.len(), page.into_iter().map(|(name, _)| name));
            let selected = Vec::from_iter(names.take_while(|name| selects(name)));
            let ends = selected.len() < listed;
            self.delete(directory, selected).await?;
            if ends {
                break;
            }
        }
        Ok(())
    }
}

fn encode(manifest: &impl Serialize) -> Result<Vec<u8>> {
    Ok(serde_json::to_vec_pretty(manifest).map_err(std::io::Error::other)?)
}

fn is_refusal(error: &StoreError) -> bool {
    matches!(error, StoreError::PermissionDenied { .. } | StoreError::AlreadyExists { .. })
}
