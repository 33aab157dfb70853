//! The parts that all of Baton's HTTP servers share: the socket, TLS and one HTTP/1 connection. Each server has its own
//! rule for admitting connections.

pub mod listener;
pub mod tls;

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::pin,
    time::Duration,
};

use axum::Router;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
};

/// Maximum size of the request line and headers, in bytes.
const HEADER_LEN_MAX: usize = 16 * 1024;

/// Listens on `address`. If that is `[::]` and the kernel has no IPv6 support, listens on `0.0.0.0` instead.
pub async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(error) => match without_ipv6(address, &error) {
            Some(address) => TcpListener::bind(address).await,
            None => Err(error),
        },
        bound => bound,
    }
}

/// Returns the IPv4 address to try after binding `address` failed with `error`, or `None` if no fallback applies.
fn without_ipv6(address: SocketAddr, error: &io::Error) -> Option<SocketAddr> {
    let all = address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse;
    all.then(|| (Ipv4Addr::UNSPECIFIED, address.port()).into())
}

/// Serves one connection until the client closes it, or sends no request headers within `header_timeout`. Once `closing`
/// has completed, the connection only finishes its current request.
pub async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    header_timeout: Duration,
    closing: impl Future<Output = ()>,
) {
    // Use HTTP/1 only. Detecting the HTTP version would wait for the client's first bytes without a timeout.
    let mut server = Builder::new(TokioExecutor::new()).http1_only();
    server.http1().timer(TokioTimer::new()).header_read_timeout(header_timeout).max_buf_size(HEADER_LEN_MAX);
    let mut connection = pin!(server.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)));
    // Connection errors, such as a client that disconnects during a request, are not worth logging.
    tokio::select! {
        _ = connection.as_mut() => return,
        () = closing => connection.as_mut().graceful_shutdown(),
    }
    drop(connection.await);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_address_falls_back_to_ipv4_without_ipv6() {
        // 97 is Linux's `EAFNOSUPPORT`, "Address family not supported by protocol".
        let (unsupported, taken) = (io::Error::from_raw_os_error(97), io::Error::from(io::ErrorKind::AddrInUse));
        for (address, error, instead) in [
            ("[::]:8080", &unsupported, Some("0.0.0.0:8080")),
            ("[::]:8080", &taken, None),
            ("[::1]:8080", &unsupported, None),
            ("127.0.0.1:8080", &unsupported, None),
        ] {
            let found = without_ipv6(address.parse().unwrap(), error);
            assert_eq!(found, instead.map(|instead| instead.parse().unwrap()), "{address}: {error}");
        }
    }
}
