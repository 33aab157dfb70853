//! The HTTP server, with optional TLS. It limits the number of concurrent connections, attaches the peer's identity to
//! each request, and closes connections that send no request in time.

use std::{io, net::SocketAddr, time::Duration};

use axum::{Router, extract, http::Request};
use baton_http::{listen, tls::Certificates};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::{Layer, util::MapRequestLayer};

use super::{
    Access,
    connections::{Connections, Login, Slot},
    tls::{self, Files},
};
use crate::orchestrator;

/// Maximum number of concurrent connections to the API.
const CONNECTIONS: usize = 256;
/// Maximum number of concurrent connections to the port for kubelet probes and metrics scrapes. No client logs in
/// there, so any connection can be closed to make room for a new one.
const OPEN_CONNECTIONS: usize = 1024;
/// Timeout for the TLS handshake, and separately for reading the headers of each request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying after accepting a connection failed.
const PAUSE: Duration = Duration::from_secs(1);

/// The client end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Peer {
    /// Client address.
    pub(super) address: SocketAddr,
    /// Common name of the client certificate, if the client presented one.
    pub(super) certificate: Option<String>,
}

impl Peer {
    /// Creates a peer with a canonical address. A dual-stack listener reports the IPv4 client 192.0.2.7 as
    /// `::ffff:192.0.2.7`, which is converted back to IPv4 here.
    pub(super) fn new(address: SocketAddr, certificate: Option<String>) -> Self {
        Self { address: (address.ip().to_canonical(), address.port()).into(), certificate }
    }
}

/// An HTTP listener with optional TLS.
#[derive(derive_more::Debug)]
pub struct Server {
    listener: TcpListener,
    #[debug(skip)]
    certificates: Option<Certificates>,
}

impl Server {
    /// Listens on `address`, with TLS if `tls` is given.
    ///
    /// # Errors
    /// Fails if the address cannot be bound or the certificates cannot be loaded.
    pub async fn bind(address: SocketAddr, tls: Option<Files>) -> io::Result<Self> {
        let certificates = tls.as_ref().map(Files::load).transpose()?;
        Ok(Self { listener: listen(address).await?, certificates })
    }

    /// Returns the address that the server listens on.
    ///
    /// # Errors
    /// Fails if the operating system cannot report the socket's address.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves `router` to the clients that `access` admits, both at the root and under `prefix`. Returns when `stop`
    /// has been canceled and the requests in progress have completed.
    pub async fn run(self, access: Access, prefix: &str, router: Router, stop: CancellationToken) {
        // Only requests that `access` has admitted reach this layer, which marks their connection as logged in.
        let logged_in = |request: extract::Request| {
            request.extensions().get::<Login>().into_iter().for_each(Login::succeeded);
            request
        };
        let router = Router::new().fallback_service(MapRequestLayer::new(logged_in).layer(router));
        // Strip the prefix before the access check, which expects paths without it.
        self.serve(orchestrator::with_prefix(prefix, access.guard(router)), CONNECTIONS, stop).await;
    }

    /// Serves `router` without authentication. The connection limit is higher than the API's, because clients that hold
    /// connections open must not block the kubelet's probes.
    pub async fn open(self, router: Router, stop: CancellationToken) {
        self.serve(router, OPEN_CONNECTIONS, stop).await;
    }

    async fn serve(mut self, router: Router, connections: usize, stop: CancellationToken) {
        let (mut connections, clients) = (Connections::new(connections), TaskTracker::new());
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = accept(&self.listener, &mut connections) => accepted,
            };
            let Ok((stream, address, slot)) = accepted else {
                sleep(PAUSE).await;
                continue;
            };
            // The certificates were usable at the start, and unusable files never replace them.
            let acceptor = self.certificates.as_mut().and_then(Certificates::acceptor);
            let client = serve_client(stream, address, slot.login.clone(), acceptor, router.clone(), stop.clone());
            clients.spawn(async move {
                tokio::select! {
                    () = Box::pin(client) => {}
                    () = slot.evicted.cancelled() => tracing::debug!(%address, "closed an unauthenticated connection because the connection limit was reached"),
                }
                drop(slot);
            });
        }
        // Release the port now, so that the next listener need not wait for the remaining clients.
        drop(self.listener);
        clients.close();
        clients.wait().await;
    }
}

/// Accepts the next connection and waits for a free slot for it.
async fn accept(listener: &TcpListener, connections: &mut Connections) -> io::Result<(TcpStream, SocketAddr, Slot)> {
    let (stream, address) = listener.accept().await?;
    // Without `TCP_NODELAY`, the last segment of a response would wait up to 40 ms for the client's delayed ACK. An
    // error is ignored, because the first read detects a client that has disconnected.
    drop(stream.set_nodelay(true));
    Ok((stream, address, connections.admit(address.ip()).await))
}

async fn serve_client(
    stream: TcpStream,
    address: SocketAddr,
    login: Login,
    acceptor: Option<TlsAcceptor>,
    router: Router,
    stop: CancellationToken,
) {
    let Some(acceptor) = acceptor else {
        return serve_connection(stream, Peer::new(address, None), login, router, stop).await;
    };
    let accepted = tokio::select! {
        accepted = timeout(READ_TIMEOUT, acceptor.accept(stream)) => accepted,
        () = stop.cancelled() => return,
    };
    let Ok(Ok(stream)) = accepted else { return };
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).and_then(tls::common_name);
    serve_connection(stream, Peer::new(address, certificate), login, router, stop).await;
}

/// Serves one connection until the client closes it or `stop` is canceled.
async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Peer,
    login: Login,
    router: Router,
    stop: CancellationToken,
) {
    let add_peer = move |mut request: Request<_>| {
        request.extensions_mut().insert(peer.clone());
        request.extensions_mut().insert(login.clone());
        request
    };
    let router = Router::new().fallback_service(MapRequestLayer::new(add_peer).layer(router));
    baton_http::serve_connection(stream, router, READ_TIMEOUT, stop.cancelled()).await;
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path, process::Command, sync::Arc};

    use axum::Extension;
    use rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    };
    use tempfile::TempDir;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::TlsConnector;

    use super::*;
    use crate::access::{Method, WriteAccess, tests::Names};

    /// Creates the certificate `<name>.crt` and its key. The certificate is signed by the CA `by`, or else self-signed.
    fn certify(folder: &Path, name: &str, subject: &str, by: Option<&str>) {
        let file = |name: &str, kind: &str| folder.join(format!("{name}.{kind}")).display().to_string();
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 \
                       -addext subjectAltName=IP:127.0.0.1 -subj";
        let mut words: Vec<String> = request.split_whitespace().map(str::to_owned).collect();
        words.extend([subject.to_owned(), "-keyout".into(), file(name, "key"), "-out".into(), file(name, "crt")]);
        if let Some(by) = by {
            let issuer = ["-CA".into(), file(by, "crt"), "-CAkey".into(), file(by, "key")];
            words.extend(issuer.into_iter().chain(["-addext".into(), "basicConstraints=critical,CA:FALSE".into()]));
        }
        let output = Command::new("openssl").args(words).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Requests `/api/clusters` with the client certificate of `user` and returns the status line.
    async fn ask(address: SocketAddr, folder: &Path, user: Option<&str>) -> io::Result<String> {
        let certificate = |name: &str| CertificateDer::from_pem_file(folder.join(format!("{name}.crt"))).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca")).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(baton_http::tls::provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let config = match user {
            Some(user) => {
                let key = PrivateKeyDer::from_pem_file(folder.join(format!("{user}.key"))).unwrap();
                config.with_client_auth_cert(vec![certificate(user)], key).unwrap()
            }
            None => config.with_no_client_auth(),
        };
        let stream = TcpStream::connect(address).await?;
        let name = address.ip().into();
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        stream.write_all(b"GET /api/clusters HTTP/1.1\r\nHost: baton\r\nConnection: close\r\n\r\n").await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        Ok(response.lines().next().unwrap_or_default().to_owned())
    }

    #[tokio::test]
    async fn dual_stack_listener_reports_ipv4_clients_as_ipv4() {
        let server = Server::bind("[::]:0".parse().unwrap(), None).await.unwrap();
        let port = server.address().unwrap().port();
        let handler = |Extension(peer): Extension<Peer>| async move { peer.address.ip().to_string() };
        tokio::spawn(server.open(Router::new().fallback(handler), CancellationToken::new()));
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nHost: baton\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("\r\n\r\n127.0.0.1"), "{response}");
    }

    #[tokio::test]
    async fn idle_connections_without_a_login_make_room_for_clients() {
        let server = Server::bind("127.0.0.1:0".parse().unwrap(), None).await.unwrap();
        let address = server.address().unwrap();
        let access = Access::new(Method::None, WriteAccess::default(), Arc::new(Names)).unwrap();
        tokio::spawn(server.run(access, "", Router::new().fallback(|| async {}), CancellationToken::new()));
        let connect = async || TcpStream::connect(address).await.unwrap();
        let status = async |stream: &mut TcpStream, host: &str| {
            stream.write_all(format!("HEAD /api/clusters HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes()).await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            String::from_utf8(head).unwrap().split(' ').nth(1).unwrap().to_owned()
        };
        let (mut client, mut refused) = (connect().await, connect().await);
        assert_eq!(status(&mut client, "localhost").await, "200");
        assert_eq!(status(&mut refused, "elsewhere").await, "403");
        let mut idle = Vec::new();
        for _ in 0..CONNECTIONS {
            idle.push(connect().await);
        }
        assert_eq!(status(&mut connect().await, "localhost").await, "200");
        // This connection is still open, so the new client did not get its slot through the idle timeout, which would
        // have closed this one first.
        assert_eq!(status(&mut client, "localhost").await, "200");
        assert_eq!(refused.read(&mut [0]).await.unwrap(), 0, "a refused request must not count as a login");
    }

    #[tokio::test]
    async fn client_certificate_authenticates_the_user() {
        let folder = TempDir::new().unwrap();
        let folder = folder.path();
        certify(folder, "ca", "/CN=ca", None);
        certify(folder, "tls", "/CN=baton", Some("ca"));
        certify(folder, "ann", "/O=people/CN=ann", Some("ca"));
        certify(folder, "nameless", "/O=people", Some("ca"));
        certify(folder, "forged", "/CN=ann", None);
        let files = Files { folder: folder.to_owned(), client_ca: Some(folder.join("ca.crt")) };
        let server = Server::bind("127.0.0.1:0".parse().unwrap(), Some(files)).await.unwrap();
        let (address, stop) = (server.address().unwrap(), CancellationToken::new());
        let access = Access::new(Method::Certificate, WriteAccess::default(), Arc::new(Names)).unwrap();
        let router = Router::new().fallback(|| async { "clusters" });
        let served = tokio::spawn(server.run(access, "", router, stop.clone()));
        for (user, status) in [(Some("ann"), "200 OK"), (Some("nameless"), "403 Forbidden"), (None, "403 Forbidden")] {
            assert_eq!(ask(address, folder, user).await.unwrap(), format!("HTTP/1.1 {status}"), "{user:?}");
        }
        assert!(ask(address, folder, Some("forged")).await.is_err());
        let idle = TcpStream::connect(address).await.unwrap();
        stop.cancel();
        drop(idle);
        timeout(READ_TIMEOUT, served).await.expect("the server must stop").unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewed_certificate_is_used_and_a_broken_one_is_not() {
        let folder = TempDir::new().unwrap();
        certify(folder.path(), "tls", "/CN=baton", None);
        let files = Files { folder: folder.path().to_owned(), client_ca: None };
        let mut certificates = files.load().unwrap();
        let mut accepts = async || {
            tokio::time::advance(READ_TIMEOUT).await;
            Arc::clone(certificates.acceptor().unwrap().config())
        };
        let first = accepts().await;
        assert!(Arc::ptr_eq(&accepts().await, &first));
        certify(folder.path(), "tls", "/CN=baton", None);
        let second = accepts().await;
        assert!(!Arc::ptr_eq(&second, &first));
        fs::write(folder.path().join("tls.key"), "no key").unwrap();
        assert!(Arc::ptr_eq(&accepts().await, &second));
        assert!(files.load().is_err(), "an invalid key must be refused at startup");
    }
}
