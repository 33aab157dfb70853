//! Implements `baton job export`. Saves a server's errant transactions as a binary log in a directory, and optionally
//! uploads it to a bucket, before they are discarded.
//!
//! The file gets its final name only when it is complete and durable: it is written under a temporary name, synced,
//! hashed and renamed. The manifest is written after it. A second run finds both files and does nothing.
//! With a key, the binary log is encrypted before it reaches the disk.

pub mod s3;

use std::{
    fs::{self, File},
    io::{self, BufWriter, Read, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use baton_core::model::{gtid::GtidSet, id::ServerAddr};
use baton_mysql::{
    binlog::{self, ExportError, Exported},
    error::SessionError,
    options::{Account, Options, Tls},
};
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use crate::keys::{Keys, Writer};

/// The temporary file of the binary log.
type Output = Writer<BufWriter<File>>;

/// Returns the extension of an exported binary log.
pub fn extension(encrypted: bool) -> &'static str {
    if encrypted { "binlog.age" } else { "binlog" }
}

/// Parameters of one export.
#[derive(Debug)]
pub struct ExportRequest {
    /// Server that has the errant transactions.
    pub server: ServerAddr,
    /// MySQL account for reading the binary log.
    pub account: Account,
    /// TLS settings of the MySQL connection.
    pub tls: Tls,
    /// GTID set to export.
    pub extra: GtidSet,
    /// Cluster as `namespace/name`. Only recorded in the manifest.
    pub cluster: String,
    /// Name of the failover record that replaced the server. Empty if there is none.
    pub record: String,
    /// Output directory. It must exist.
    pub folder: PathBuf,
    /// Base name of the output files, without extension.
    pub name: String,
    /// Bucket to upload the files to. With `None`, they only stay in the directory.
    pub bucket: Option<s3::Bucket>,
    /// The output of `age-keygen`, whose first key encrypts the binary log.
    pub key: Option<SecretString>,
    /// Timeout for the whole export.
    pub deadline: Duration,
}

/// Error from an export.
#[derive(Debug, thiserror::Error)]
pub enum ExportJobError {
    /// The connection to the server or a statement on it failed.
    #[error("failed to read the binary logs of {0}: {1}")]
    Server(ServerAddr, SessionError),
    /// The transactions cannot be exported from the server's binary logs.
    #[error(transparent)]
    Export(ExportError),
    /// A file in the output directory cannot be read or written.
    #[error("failed to read or write {path}: {error}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Underlying I/O error.
        error: io::Error,
    },
    /// The key cannot be parsed.
    #[error(transparent)]
    Key(crate::Error),
    /// The export timed out.
    #[error("the export timed out after {0:?}")]
    Late(Duration),
    /// The bucket cannot be accessed, or an upload failed.
    #[error("failed to export to {place}: {reason}")]
    Bucket {
        /// URL of the bucket or object.
        place: String,
        /// Description of the failure.
        reason: String,
    },
    /// The base name is not a plain file name, so it could refer to a path outside the directory.
    #[error("invalid file name {0:?}: use only letters, digits, '.', '_' and '-', and do not start with '.'")]
    Name(String),
}

/// JSON manifest that is stored next to the exported binary log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// File name of the binary log, in the same directory.
    pub file: String,
    /// Size of that file in bytes.
    pub bytes: u64,
    /// SHA-256 of that file, in hexadecimal.
    pub sha256: String,
    /// Cluster as `namespace/name`.
    pub cluster: String,
    /// Name of the failover record that replaced the server. Empty if there is none.
    pub record: String,
    /// Address of the server that had the transactions.
    pub server: String,
    /// MySQL version of that server.
    pub server_version: String,
    /// GTID set that was requested.
    pub asked: String,
    /// GTID set that the file contains.
    pub transactions: String,
    /// Number of transactions in the file.
    pub count: u64,
}

/// Runs the export, unless a complete one already exists, and returns its manifest. It connects to `source`, which can
/// be another address of `order.server`, such as its loopback address. The manifest always records `order.server`.
pub async fn save(order: &ExportRequest, source: &ServerAddr) -> Result<Manifest, ExportJobError> {
    order.check_name()?;
    timeout(order.deadline, export_and_upload(order, source)).await.map_err(|_| ExportJobError::Late(order.deadline))?
}

/// Like [`save`], for a server of `version` that does not run. `copy` writes a binary log with the transactions.
///
/// # Errors
/// The name is invalid, or a file cannot be written.
pub fn save_copy(
    order: &ExportRequest,
    version: String,
    copy: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<Manifest, ExportJobError> {
    order.check_name()?;
    let mut out = create(order)?;
    copy(&mut out).map_err(at(&paths(order, order.extension()).1))?;
    complete(order, out, &Exported { version, first_file: String::new(), found: order.extra.clone() })
}

async fn export_and_upload(order: &ExportRequest, source: &ServerAddr) -> Result<Manifest, ExportJobError> {
    let store = order.bucket.as_ref().map(s3::Bucket::open).transpose()?;
    if let Some(store) = &store
        && let Some(done) = store.existing(order).await?
    {
        return Ok(done);
    }
    let manifest = match existing(order) {
        Some(done) => done,
        None => write(order, source).await?,
    };
    if let Some(store) = &store {
        store.put(order, &manifest).await?;
    }
    Ok(manifest)
}

/// Returns the manifest of an earlier export in the directory, if it matches this request and the file is intact.
fn existing(order: &ExportRequest) -> Option<Manifest> {
    let text = fs::read_to_string(order.folder.join(order.file("json"))).ok()?;
    let manifest: Manifest = serde_json::from_str(&text).ok()?;
    let (bytes, sha256) = digest(&order.folder.join(order.file(order.extension()))).ok()?;
    (order.matches(&manifest) && (manifest.bytes, &manifest.sha256) == (bytes, &sha256)).then_some(manifest)
}

impl ExportRequest {
    /// Returns the path or URL of the binary log of `manifest`, for display.
    pub fn place(&self, manifest: &Manifest) -> String {
        let here = || self.folder.join(&manifest.file).display().to_string();
        self.bucket.as_ref().map_or_else(here, |bucket| bucket.place(&manifest.file))
    }

    fn check_name(&self) -> Result<(), ExportJobError> {
        let plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let is_valid = !self.name.is_empty() && !self.name.starts_with('.') && self.name.chars().all(plain);
        if is_valid { Ok(()) } else { Err(ExportJobError::Name(self.name.clone())) }
    }

    fn extension(&self) -> &'static str {
        extension(self.key.is_some())
    }

    fn file(&self, extension: &str) -> String {
        format!("{}.{extension}", self.name)
    }

    /// Checks whether a manifest is for the same file name, GTID set and server as this export.
    fn matches(&self, manifest: &Manifest) -> bool {
        manifest.file == self.file(self.extension())
            && manifest.asked == self.extra.to_string()
            && manifest.server == self.server.to_string()
    }
}

fn create(order: &ExportRequest) -> Result<Output, ExportJobError> {
    let keys = order.key.as_ref().map(|key| Keys::parse(key.expose_secret())).transpose();
    let keys = keys.map_err(ExportJobError::Key)?.unwrap_or_default();
    let (_, partial) = paths(order, order.extension());
    File::create(&partial).and_then(|file| keys.writer(BufWriter::new(file))).map_err(at(&partial))
}

async fn write(order: &ExportRequest, source: &ServerAddr) -> Result<Manifest, ExportJobError> {
    let mut out = create(order)?;
    let options = Options::for_account(order.account.clone(), order.tls.clone());
    let exported = binlog::export(source, &options, &order.extra, |bytes| out.write_all(bytes)).await;
    let exported = exported.map_err(|error| match error {
        ExportError::Session(error) => ExportJobError::Server(order.server.clone(), error),
        error => ExportJobError::Export(error),
    })?;
    complete(order, out, &exported)
}

/// Flushes the binary log, gives it its name, and writes the manifest.
fn complete(order: &ExportRequest, out: Output, exported: &Exported) -> Result<Manifest, ExportJobError> {
    let (path, partial) = paths(order, order.extension());
    let out = out.finish().map_err(at(&partial))?;
    let file = out.into_inner().map_err(|error| at(&partial)(error.into_error()))?;
    file.sync_all().map_err(at(&partial))?;
    // Hash the file as read back, not the bytes that were passed to the writer.
    let (bytes, sha256) = digest(&partial).map_err(at(&partial))?;
    fs::rename(&partial, &path).map_err(at(&path))?;
    let manifest = manifest(order, exported, bytes, sha256);
    let text = serde_json::to_vec_pretty(&manifest).map_err(|error| at(&path)(error.into()))?;
    let (path, partial) = paths(order, "json");
    let put = || {
        let mut file = File::create(&partial)?;
        file.write_all(&text)?;
        file.sync_all()?;
        fs::rename(&partial, &path)?;
        File::open(&order.folder)?.sync_all()
    };
    put().map_err(at(&path))?;
    Ok(manifest)
}

fn manifest(order: &ExportRequest, exported: &Exported, bytes: u64, sha256: String) -> Manifest {
    Manifest {
        file: order.file(order.extension()),
        bytes,
        sha256,
        cluster: order.cluster.clone(),
        record: order.record.clone(),
        server: order.server.to_string(),
        server_version: exported.version.clone(),
        asked: order.extra.to_string(),
        transactions: exported.found.to_string(),
        count: exported.found.count(),
    }
}

/// Returns the final path of a file, and the temporary path under which it is written.
fn paths(order: &ExportRequest, extension: &str) -> (PathBuf, PathBuf) {
    let path = |more: &str| order.folder.join(order.file(extension) + more);
    (path(""), path(".partial"))
}

fn at(path: &Path) -> impl Fn(io::Error) -> ExportJobError + use<> {
    let path = path.to_owned();
    move |error| ExportJobError::File { path: path.clone(), error }
}

/// Returns the size and SHA-256 of a file.
fn digest(path: &Path) -> io::Result<(u64, String)> {
    let (mut file, mut hash, mut size) = (File::open(path)?, Sha256::new(), 0);
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let read = file.read(&mut buffer)?;
        let Some(part) = buffer.get(..read).filter(|part| !part.is_empty()) else { break };
        hash.update(part);
        size += read as u64;
    }
    Ok((size, hex(hash)))
}

/// Finalizes a hash and returns it in hexadecimal.
fn hex(hash: Sha256) -> String {
    data_encoding::HEXLOWER.encode(&hash.finalize())
}

#[cfg(test)]
mod tests {
    use baton_mysql::options::TlsMode;

    use super::*;

    const KEY: &str = include_str!("../tests/format-1/key.txt");

    #[test]
    fn export_with_a_key_is_an_age_file_and_an_invalid_key_writes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let order = |key: &str| ExportRequest {
            server: "db-1:3306".parse().unwrap(),
            account: Account { user: String::new(), password: "".into() },
            tls: Tls::new(TlsMode::Disabled, None, None, Default::default()),
            extra: GtidSet::default(),
            cluster: String::new(),
            record: String::new(),
            folder: folder.path().to_owned(),
            name: "errant".to_owned(),
            bucket: None,
            key: Some(key.into()),
            deadline: Duration::ZERO,
        };
        let rows = b"customer rows".repeat(20_000);
        let save = |key| save_copy(&order(key), String::new(), |output| output.write_all(&rows));
        assert!(matches!(save(""), Err(ExportJobError::Key(_))));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);

        let manifest = save(KEY).unwrap();
        assert_eq!(manifest.file, "errant.binlog.age");
        let identity: age::x25519::Identity = KEY.lines().last().unwrap().parse().unwrap();
        assert!(age::decrypt(&identity, &fs::read(folder.path().join(&manifest.file)).unwrap()).unwrap() == rows);
        assert_eq!(existing(&order(KEY)), Some(manifest));
    }
}
