//! TLS for the API: the locations of its certificates, and the common name of a client's certificate.

use std::{io, path::PathBuf, time::Duration};

use baton_http::tls::{Certificates, Clients};
use rustls::pki_types::CertificateDer;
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

impl Files {
    /// Loads the certificates. Fails if they are unusable.
    pub(super) fn load(&self) -> io::Result<Certificates> {
        // A client without a certificate may still authenticate with a password or token.
        let clients = self.client_ca.clone().map_or(Clients::Anonymous, Clients::MayHaveCertificate);
        let mut certificates = Certificates::new(self.folder.clone(), clients, RELOAD_INTERVAL);
        let failed = |error| {
            io::Error::other(format!(
                "failed to configure TLS for the API: {error}; check --api-tls and --api-client-ca"
            ))
        };
        certificates.reload().map_err(failed)?;
        Ok(certificates)
    }
}

/// Returns the common name of a certificate's subject.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = Certificate::from_der(certificate).ok()?;
    certificate.tbs_certificate().subject().common_name().ok()?.map(String::from)
}
