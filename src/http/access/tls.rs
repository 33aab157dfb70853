//! TLS for the API. The server certificate comes from a mounted Secret and is reloaded periodically, so renewing it
//! needs no restart. This module also reads the common name from client certificates.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustls::{
    RootCertStore, ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use x509_cert::{Certificate, der::Decode};

/// Minimum time between two reads of the certificate files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Locations of the certificate files.
#[derive(Debug, Clone)]
pub struct Files {
    /// Directory with `tls.crt` and `tls.key`, the layout of a mounted `kubernetes.io/tls` Secret.
    pub folder: PathBuf,
    /// CA file for verifying client certificates. With `None`, the server does not request a client certificate.
    pub client_ca: Option<PathBuf>,
}

/// The loaded certificate files and the TLS acceptor built from them.
pub(super) struct Certificates {
    files: Files,
    texts: Vec<Vec<u8>>,
    acceptor: TlsAcceptor,
    read: Instant,
}

async fn read(file: &Path) -> Result<Vec<u8>, String> {
    tokio::fs::read(file).await.map_err(|error| format!("failed to read {}: {error}", file.display()))
}

async fn texts(files: &Files) -> Result<Vec<Vec<u8>>, String> {
    let mut texts = vec![read(&files.folder.join("tls.crt")).await?, read(&files.folder.join("tls.key")).await?];
    if let Some(client_ca) = &files.client_ca {
        texts.push(read(client_ca).await?);
    }
    Ok(texts)
}

fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        "tls.crt (--api-tls) or the CA file (--api-client-ca) is not a valid PEM certificate file".to_owned()
    })
}

fn acceptor(texts: &[Vec<u8>]) -> Result<TlsAcceptor, String> {
    let [chain, key, client_ca @ ..] = texts else {
        return Err("the API certificate or its key is missing; check --api-tls".to_owned());
    };
    let provider = Arc::new(ring::default_provider());
    let describe = |error: &dyn std::fmt::Display| format!("failed to configure TLS for the API: {error}");
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let config = config.map_err(|error| describe(&error))?;
    let config = match client_ca.first() {
        Some(client_ca) => {
            let mut roots = RootCertStore::empty();
            for root in certificates(client_ca)? {
                roots.add(root).map_err(|error| describe(&error))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            // A client without a certificate may still authenticate with a password or token.
            let verifier = verifier.allow_unauthenticated().build().map_err(|error| describe(&error))?;
            config.with_client_cert_verifier(verifier)
        }
        None => config.with_no_client_auth(),
    };
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| "tls.key (--api-tls) contains no valid PEM private key".to_owned())?;
    let config = config.with_single_cert(certificates(chain)?, key).map_err(|error| describe(&error))?;
    Ok(Arc::new(config).into())
}

impl Certificates {
    /// Loads the certificates from `files`.
    pub(super) async fn read(files: Files) -> Result<Self, String> {
        let texts = texts(&files).await?;
        Ok(Self { acceptor: acceptor(&texts)?, files, texts, read: Instant::now() })
    }

    /// Returns the current TLS acceptor, reloading the files if a reload is due. If the new files are unusable, the
    /// previous certificates stay in use.
    pub(super) async fn acceptor(&mut self) -> TlsAcceptor {
        if self.read.elapsed() >= RELOAD_INTERVAL {
            self.read = Instant::now();
            match texts(&self.files).await {
                Ok(texts) if texts == self.texts => {}
                Ok(texts) => match acceptor(&texts) {
                    Ok(acceptor) => {
                        tracing::info!("reloaded the API certificates");
                        (self.texts, self.acceptor) = (texts, acceptor);
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to reload the API certificates; keeping the previous ones")
                    }
                },
                Err(error) => {
                    tracing::warn!(%error, "failed to reload the API certificates; keeping the previous ones")
                }
            }
        }
        self.acceptor.clone()
    }
}

/// Returns the common name of a certificate's subject.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = Certificate::from_der(certificate).ok()?;
    certificate.tbs_certificate().subject().common_name().ok()?.map(String::from)
}
