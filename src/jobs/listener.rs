//! The HTTP server of the pods that the operator controls, with limits on the number and the duration of connections. The control port requires
//! a client certificate.

use std::{
    error::Error,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use axum::Router;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
    service::TowerToHyperService,
};
use rustls::{
    RootCertStore, ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use super::instance::files;

/// Maximum number of concurrent connections on each port.
const CONNECTIONS: usize = 64;
/// Maximum size of the request line and headers, in bytes.
const HEADER_LEN_MAX: usize = 16 * 1024;
/// Timeout for the TLS handshake, and for the request of a client without a certificate.
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(5);
/// Age from which a connection takes no further request. The last one gets the same time again.
const CONNECTION_AGE: Duration = Duration::from_secs(60);
/// Delay before retrying after accepting a connection failed.
const PAUSE: Duration = Duration::from_secs(1);

/// Listens on `address`. If that is `[::]` and the kernel has no IPv6 support, listens on `0.0.0.0` instead.
pub(super) async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let bound = match TcpListener::bind(address).await {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        bound => bound,
    };
    bound.map_err(|error| io::Error::new(error.kind(), format!("failed to listen on {address}: {error}")))
}

/// Serves `router` until the process ends.
pub(super) async fn serve(listener: TcpListener, mut tls: Option<Tls>, router: Router) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        drop(stream.set_nodelay(true));
        let (acceptor, router) = (tls.as_mut().map(Tls::acceptor), router.clone());
        tokio::spawn(async move {
            match acceptor {
                None => serve_connection(stream, router, UNAUTHENTICATED_TIMEOUT).await,
                Some(None) => {}
                Some(Some(acceptor)) => {
                    if let Ok(Ok(stream)) = timeout(UNAUTHENTICATED_TIMEOUT, acceptor.accept(stream)).await {
                        serve_connection(stream, router, CONNECTION_AGE).await;
                    }
                }
            }
            drop(slot);
        });
    }
}

async fn serve_connection(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, router: Router, age: Duration) {
    let mut server = Builder::new(TokioExecutor::new()).http1_only();
    server.http1().timer(TokioTimer::new()).header_read_timeout(age).max_buf_size(HEADER_LEN_MAX);
    let mut connection = pin!(server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)));
    if timeout(age, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        drop(timeout(age, connection).await);
    }
}

/// The certificates of the control port, which are read again for every connection.
pub(super) struct Tls {
    folder: PathBuf,
    /// The files as they were last read, or the error.
    texts: Option<Result<[Vec<u8>; 3], String>>,
    acceptor: Option<TlsAcceptor>,
}

impl Tls {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self { folder, texts: None, acceptor: None }
    }

    /// Returns the acceptor for the last usable files, or `None` if there have been none.
    fn acceptor(&mut self) -> Option<TlsAcceptor> {
        let texts = files::read_tls(&self.folder).map_err(|error| error.to_string());
        if self.texts.as_ref() != Some(&texts) {
            match texts.clone().and_then(|texts| acceptor(&texts).map_err(|error| error.to_string())) {
                Ok(acceptor) => self.acceptor = Some(acceptor),
                Err(error) => tracing::warn!(error, "failed to load the certificates of the control port"),
            }
            self.texts = Some(texts);
        }
        self.acceptor.clone()
    }
}

fn acceptor([chain, key, ca]: &[Vec<u8>; 3]) -> Result<TlsAcceptor, Box<dyn Error>> {
    let provider = Arc::new(ring::default_provider());
    let mut roots = RootCertStore::empty();
    for root in CertificateDer::pem_slice_iter(ca) {
        roots.add(root?)?;
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?;
    let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>()?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key)?)?;
    Ok(Arc::new(config).into())
}
