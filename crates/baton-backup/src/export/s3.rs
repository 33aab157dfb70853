//! S3-compatible bucket as the destination of `baton job export`.
//!
//! The binary log is uploaded first and the manifest last. An export is complete only if both exist. Uploads are read
//! back and verified, because some object stores reject S3 checksums and others ignore them, and a rebuild may discard
//! the only other copy of the transactions.

use std::{fs, path::Path, sync::Arc};

use baton_core::instances::protocol::Password;
use baton_mysql::options::Pem;
use object_store::{Error, MultipartUpload, ObjectStore, ObjectStoreExt, RetryConfig, path::Path as Key};
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};
use tokio::{fs::File, io::AsyncReadExt};

use super::{ExportJobError, ExportRequest, Manifest, at, hex};
use crate::store::{Location, short_message};

/// Size of the parts in which a file is uploaded and read back, in bytes. S3 allows 10,000 parts, which is more than
/// can be sent within a Job's deadline.
const PART_SIZE: u64 = 16 << 20;
/// Maximum size of a manifest in bytes. The GTID set that is passed to a Job is much smaller.
const MANIFEST_MAX: u64 = 1 << 20;

/// Location and credentials of a bucket.
#[derive(Debug)]
pub struct Bucket {
    /// Bucket name.
    pub name: String,
    /// URL of the object store. `None` means AWS S3.
    pub endpoint: Option<String>,
    /// Bucket region.
    pub region: String,
    /// Key prefix of the objects, used like a directory.
    pub prefix: Option<String>,
    /// Access key ID.
    pub key_id: SecretString,
    /// Secret access key.
    pub key: SecretString,
    /// Session token, for temporary credentials.
    pub token: Option<SecretString>,
    /// Trusted CA certificates. `None` means the system trust store.
    pub ca: Option<Pem>,
}

impl Bucket {
    /// Returns the `s3://` URL of an object in this bucket.
    pub(super) fn place(&self, object: &str) -> String {
        format!("s3://{}/{}", self.name, self.object(object))
    }

    fn object(&self, name: &str) -> Key {
        Key::from(self.prefix.as_deref().unwrap_or_default()).join(name)
    }

    /// Creates a client for the bucket. Sends no request yet.
    ///
    /// # Errors
    /// [`ExportJobError::Bucket`] if the settings or credentials are malformed.
    pub(super) fn open(&self) -> Result<Store<'_>, ExportJobError> {
        let bucket_error = |reason: String| ExportJobError::Bucket { place: format!("s3://{}", self.name), reason };
        let location = Location::S3 {
            bucket: self.name.clone(),
            endpoint: self.endpoint.clone(),
            region: Some(self.region.clone()),
        };
        let exposed = |secret: &SecretString| secret.expose_secret().to_owned();
        let values = [
            ("access-key-id", Some(exposed(&self.key_id))),
            ("secret-access-key", Some(exposed(&self.key))),
            ("session-token", self.token.as_ref().map(exposed)),
            ("ca.crt", self.ca.as_ref().map(|Pem(pem)| String::from_utf8_lossy(pem).into_owned())),
        ];
        let credentials =
            values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), Password(value?)))).collect();
        let store = location.open(Some(&credentials), RetryConfig::default()).map_err(bucket_error)?;
        Ok(Store { store, bucket: self })
    }
}

/// Client for one bucket.
pub(super) struct Store<'a> {
    store: Arc<dyn ObjectStore>,
    bucket: &'a Bucket,
}

impl Store<'_> {
    /// Returns the manifest of an earlier export in the bucket, if it matches this request and the binary log is
    /// intact.
    ///
    /// # Errors
    /// [`ExportJobError::Bucket`].
    pub(super) async fn existing(&self, order: &ExportRequest) -> Result<Option<Manifest>, ExportJobError> {
        let Some(manifest) = self.manifest(order).await?.filter(|manifest| order.matches(manifest)) else {
            return Ok(None);
        };
        Ok(self.verify(&manifest).await?.then_some(manifest))
    }

    /// Uploads the binary log and the manifest from the directory of `order`, and verifies both.
    ///
    /// # Errors
    /// [`ExportJobError::Bucket`], [`ExportJobError::File`].
    pub(super) async fn put(&self, order: &ExportRequest, manifest: &Manifest) -> Result<(), ExportJobError> {
        let differs =
            |name: &str| self.bucket_error(name, "the uploaded object differs from the local file".to_owned());
        self.upload(&order.folder.join(&manifest.file), &manifest.file).await?;
        if !self.verify(manifest).await? {
            return Err(differs(&manifest.file));
        }
        let name = order.file("json");
        let path = order.folder.join(&name);
        let text = fs::read(&path).map_err(at(&path))?;
        self.store
            .put(&self.bucket.object(&name), text.into())
            .await
            .map_err(|error| self.bucket_error(&name, short_message(&error)))?;
        if self.manifest(order).await?.as_ref() != Some(manifest) {
            return Err(differs(&name));
        }
        Ok(())
    }

    /// Downloads the manifest. Returns `None` if it is missing, too large or malformed.
    async fn manifest(&self, order: &ExportRequest) -> Result<Option<Manifest>, ExportJobError> {
        let name = order.file("json");
        let text = async {
            let found = self.store.get(&self.bucket.object(&name)).await?;
            if found.meta.size > MANIFEST_MAX { Ok(None) } else { found.bytes().await.map(Some) }
        };
        match text.await {
            Ok(text) => Ok(text.and_then(|text| serde_json::from_slice(&text).ok())),
            // Only a missing key means that there is no manifest. A missing bucket or account would make the upload
            // fail too, so it is an error.
            Err(Error::NotFound { source, .. }) if source.to_string().contains("<Code>NoSuchKey<") => Ok(None),
            Err(error) => Err(self.bucket_error(&name, short_message(&error))),
        }
    }

    /// Checks whether the bucket has the binary log of `manifest`, with the expected size and SHA-256.
    async fn verify(&self, manifest: &Manifest) -> Result<bool, ExportJobError> {
        let key = self.bucket.object(&manifest.file);
        let read = async {
            let mut hash = Sha256::new();
            let mut start = 0;
            if self.store.head(&key).await?.size != manifest.bytes {
                return Ok(false);
            }
            while start < manifest.bytes {
                let end = manifest.bytes.min(start + PART_SIZE);
                hash.update(self.store.get_range(&key, start..end).await?);
                start = end;
            }
            Ok(hex(hash) == manifest.sha256)
        };
        match read.await {
            Err(Error::NotFound { .. }) => Ok(false),
            read => read.map_err(|error: Error| self.bucket_error(&manifest.file, short_message(&error))),
        }
    }

    /// Uploads a file with a multipart upload, so that the object appears only when it is complete.
    async fn upload(&self, path: &Path, name: &str) -> Result<(), ExportJobError> {
        let bucket_error = |error: Error| self.bucket_error(name, short_message(&error));
        let mut file = File::open(path).await.map_err(at(path))?;
        let mut upload = self.store.put_multipart(&self.bucket.object(name)).await.map_err(bucket_error)?;
        let sent = send(&mut file, path, upload.as_mut(), bucket_error).await;
        if sent.is_err() {
            // Abort the upload, because incomplete parts are billed. If that fails, they are left to the bucket's
            // lifecycle rules.
            drop(upload.abort().await);
        }
        sent
    }

    fn bucket_error(&self, name: &str, reason: String) -> ExportJobError {
        ExportJobError::Bucket { place: self.bucket.place(name), reason }
    }
}

async fn send(
    file: &mut File,
    path: &Path,
    upload: &mut dyn MultipartUpload,
    bucket_error: impl Fn(Error) -> ExportJobError,
) -> Result<(), ExportJobError> {
    loop {
        let mut part = Vec::new();
        file.take(PART_SIZE).read_to_end(&mut part).await.map_err(at(path))?;
        if part.is_empty() {
            return upload.complete().await.map(drop).map_err(bucket_error);
        }
        upload.put_part(part.into()).await.map_err(&bucket_error)?;
    }
}
