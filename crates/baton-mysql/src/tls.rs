//! Starts TLS on a connection to a server, with the checks that the TLS mode asks for.

use std::{io, sync::Arc};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::options::{Pem, Tls, TlsMode};
use baton_core::model::id::ServerAddr;

pub(crate) async fn connect<S>(addr: &ServerAddr, tls: &Tls, stream: S) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = tls.names.get(addr).map_or(addr.host(), String::as_str).to_owned();
    TlsConnector::from(Arc::new(tls.client_config()?)).connect(name.try_into().map_err(io::Error::other)?, stream).await
}

impl Tls {
    /// Returns the configuration of a TLS client.
    ///
    /// # Errors
    /// A certificate or the key is unusable.
    pub fn client_config(&self) -> io::Result<ClientConfig> {
        #[expect(deprecated, reason = "the provider of `baton_http::tls::provider`, which mysql_async uses too")]
        let (provider, mut roots) = (Arc::new(rustls::crypto::ring::default_provider()), RootCertStore::empty());
        match &self.ca {
            Some(ca) => drop(roots.add_parsable_certificates(certificates(ca)?)),
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        let strict = WebPkiServerVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build();
        let verifier = Arc::new(Verifier { strict: strict.map_err(io::Error::other)?, mode: self.mode });
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(verifier);
        Ok(match &self.client {
            Some((chain, key)) => {
                let key = PrivateKeyDer::from_pem_slice(&key.0).map_err(io::Error::other)?;
                builder.with_client_auth_cert(certificates(chain)?, key).map_err(io::Error::other)?
            }
            None => builder.with_no_client_auth(),
        })
    }
}

fn certificates(pem: &Pem) -> io::Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(&pem.0).collect::<Result<_, _>>().map_err(io::Error::other)
}

/// Runs every check, and ignores the failures that the mode allows.
#[derive(Debug)]
struct Verifier {
    strict: Arc<WebPkiServerVerifier>,
    mode: TlsMode,
}

impl Verifier {
    fn verifies(&self) -> bool {
        matches!(self.mode, TlsMode::VerifyCa | TlsMode::VerifyIdentity)
    }

    fn signature(&self, result: Result<HandshakeSignatureValid, Error>) -> Result<HandshakeSignatureValid, Error> {
        if self.verifies() { result } else { Ok(HandshakeSignatureValid::assertion()) }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.strict.verify_server_cert(leaf, intermediates, name, ocsp, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.mode == TlsMode::VerifyCa => Ok(ServerCertVerified::assertion()),
            Err(_) if !self.verifies() => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signature(self.strict.verify_tls12_signature(message, certificate, signed))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signature(self.strict.verify_tls13_signature(message, certificate, signed))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}
