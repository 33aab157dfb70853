//! The HTTP server of the pods that the operator controls, with limits on the number and the duration of connections.
//! The control port requires a client certificate.

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use axum::Router;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    sync::Semaphore,
    time::{sleep, timeout},
};

use crate::tls::{Certificates, Clients};

/// Maximum number of concurrent connections on each port.
const CONNECTIONS: usize = 64;
/// Timeout for the TLS handshake, and for the request of a client without a certificate.
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(5);
/// Age from which a connection accepts no further request. Its last request has the same time again to finish.
const CONNECTION_AGE: Duration = Duration::from_secs(60);
/// Delay before retrying after accepting a connection failed.
const PAUSE: Duration = Duration::from_secs(1);

/// Listens on `address`, and names it in the error.
pub async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let bound = crate::listen(address).await;
    bound.map_err(|error| io::Error::new(error.kind(), format!("failed to listen on {address}: {error}")))
}

/// Serves `router` until the process ends. With `tls`, a folder with `tls.crt`, `tls.key` and `ca.crt`, every client
/// needs a certificate. The files are read again for each connection.
pub async fn serve(listener: TcpListener, tls: Option<PathBuf>, router: Router) {
    let mut tls = tls.map(|folder| {
        Certificates::new(folder.clone(), Clients::NeedCertificate(folder.join("ca.crt")), Duration::ZERO)
    });
    let slots = Arc::new(Semaphore::new(CONNECTIONS));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        drop(stream.set_nodelay(true));
        let acceptor = match tls.as_mut().map(Certificates::acceptor) {
            // Without usable certificates, the connection is closed.
            Some(None) => continue,
            acceptor => acceptor.flatten(),
        };
        let router = router.clone();
        tokio::spawn(async move {
            match acceptor {
                None => serve_connection(stream, router, UNAUTHENTICATED_TIMEOUT).await,
                Some(acceptor) => {
                    if let Ok(Ok(stream)) = timeout(UNAUTHENTICATED_TIMEOUT, acceptor.accept(stream)).await {
                        serve_connection(stream, router, CONNECTION_AGE).await;
                    }
                }
            }
            drop(slot);
        });
    }
}

/// Serves a connection, which takes no further request after `age`, and is closed after twice that time.
async fn serve_connection(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, router: Router, age: Duration) {
    drop(timeout(2 * age, crate::serve_connection(stream, router, age, sleep(age))).await);
}
