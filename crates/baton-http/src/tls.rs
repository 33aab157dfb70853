//! A server's certificate from a mounted Secret. The files are read again from time to time, so a renewal needs no restart.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustls::{
    RootCertStore, ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{VerifierBuilderError, WebPkiClientVerifier},
};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

/// The clients that a server accepts. A path is that of the CA file which verifies their certificates.
#[derive(Debug)]
pub enum Clients {
    /// Any client. None is asked for a certificate.
    Anonymous,
    /// Clients with a valid certificate, or with none.
    MayHaveCertificate(PathBuf),
    /// Only clients with a valid certificate.
    NeedCertificate(PathBuf),
}

/// The reason why the certificate files are unusable.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("failed to read {}: {}", .0.display(), .1)]
    Read(PathBuf, io::Error),
    /// The named file has no valid certificate.
    #[error("{0} is not a valid PEM certificate file")]
    Certificate(&'static str),
    /// The key file has no valid key.
    #[error("tls.key contains no valid PEM private key")]
    Key,
    /// rustls rejects a certificate or the key.
    #[error(transparent)]
    Rejected(#[from] rustls::Error),
    /// The CA cannot verify clients.
    #[error(transparent)]
    Verifier(#[from] VerifierBuilderError),
}

/// The contents of the certificate files.
#[derive(PartialEq, Eq)]
struct Pems {
    chain: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

/// The certificate files of one server, and the TLS acceptor for the last usable ones.
#[derive(derive_more::Debug)]
pub struct Certificates {
    /// Directory with `tls.crt` and `tls.key`.
    folder: PathBuf,
    clients: Clients,
    /// Minimum time between two reads of the files.
    interval: Duration,
    read_at: Option<Instant>,
    /// The last usable files, which include the private key.
    #[debug(skip)]
    loaded: Option<(Pems, TlsAcceptor)>,
    /// The failure that was last logged.
    failure: Option<String>,
}

impl Certificates {
    /// Creates the state for the files in `folder`, without reading them. `interval` is the minimum time between reads.
    pub fn new(folder: PathBuf, clients: Clients, interval: Duration) -> Self {
        Self { folder, clients, interval, read_at: None, loaded: None, failure: None }
    }

    /// Returns the acceptor for the last usable files, or `None` if there have been none. Reads the files first if that
    /// is due.
    pub fn acceptor(&mut self) -> Option<TlsAcceptor> {
        if self.read_at.is_none_or(|at| at.elapsed() >= self.interval) {
            let failure = self.reload().err().map(|error| error.to_string());
            if let Some(error) = failure.as_ref().filter(|_| failure != self.failure) {
                let (folder, keeps_previous) = (self.folder.display(), self.loaded.is_some());
                tracing::warn!(%folder, error, keeps_previous, "failed to load the TLS certificates");
            }
            self.failure = failure;
        }
        self.loaded.as_ref().map(|(_, acceptor)| acceptor.clone())
    }

    /// Reads the files now. After an error, the previous certificates stay in use.
    pub fn reload(&mut self) -> Result<(), TlsError> {
        self.read_at = Some(Instant::now());
        let client_ca = match &self.clients {
            Clients::Anonymous => None,
            Clients::MayHaveCertificate(path) | Clients::NeedCertificate(path) => Some(read(path)?),
        };
        let (chain, key) = (read(&self.folder.join("tls.crt"))?, read(&self.folder.join("tls.key"))?);
        let pems = Pems { chain, key, client_ca };
        if self.loaded.as_ref().is_none_or(|(loaded, _)| *loaded != pems) {
            let acceptor = acceptor(&pems, &self.clients)?;
            if self.loaded.replace((pems, acceptor)).is_some() {
                tracing::info!(folder = %self.folder.display(), "reloaded the TLS certificates");
            }
        }
        Ok(())
    }
}

/// Reads a file on this thread. A Secret's files are in memory, while a hung volume can occupy all of the runtime's blocking
/// threads.
fn read(file: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(file).map_err(|error| TlsError::Read(file.to_owned(), error))
}

fn certificates(name: &'static str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or(TlsError::Certificate(name))
}

/// Returns the cryptography for TLS and random numbers, which the Kubernetes and MySQL clients use too.
#[expect(
    deprecated,
    reason = "ring has no post-quantum algorithms, but builds for every platform with a C compiler alone"
)]
pub fn provider() -> rustls::crypto::CryptoProvider {
    ring::default_provider()
}

/// Makes [`provider`] the default of this process, as `reqwest` requires. A second call has no effect.
pub fn install_provider() {
    drop(provider().install_default());
}

fn acceptor(pems: &Pems, clients: &Clients) -> Result<TlsAcceptor, TlsError> {
    let provider = Arc::new(provider());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
    let config = match &pems.client_ca {
        None => config.with_no_client_auth(),
        Some(client_ca) => {
            let mut roots = RootCertStore::empty();
            certificates("the CA file", client_ca)?.into_iter().try_for_each(|root| roots.add(root))?;
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let is_optional = matches!(clients, Clients::MayHaveCertificate(_));
            config.with_client_cert_verifier(
                if is_optional { verifier.allow_unauthenticated() } else { verifier }.build()?,
            )
        }
    };
    let key = PrivateKeyDer::from_pem_slice(&pems.key).map_err(|_| TlsError::Key)?;
    Ok(Arc::new(config.with_single_cert(certificates("tls.crt", &pems.chain)?, key)?).into())
}
