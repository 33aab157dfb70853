//! Implements `baton proxy`, the process of a cluster's proxy Deployment: its ports and its signals.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    path::{Path as FilePath, PathBuf},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use baton_http::{
    listener,
    tls::{Certificates, Clients},
};
use baton_proxy::{
    Peers, Proxy,
    control::{ASSIGN, CONNECTIONS, Location, Report},
};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{sleep, timeout},
};

use crate::{
    controllers::{
        proxy::{CLOSING, NOTICE, STORED_ASSIGNMENT},
        tasks::spawn,
    },
    core::model::id::ServerAddr,
    http_client,
};

/// Minimum time between two reads of the certificate for clients.
const CERTIFICATE_RELOAD: Duration = Duration::from_secs(5);
/// Time for which a proxy that has started waits for the operator, before it follows the stored assignment.
const OPERATOR_WAIT: Duration = Duration::from_secs(5);

/// Settings of the process.
#[derive(Debug)]
pub(crate) struct Settings {
    /// Listen address for clients, and the directory with the certificate of that port.
    pub(crate) address: SocketAddr,
    pub(crate) tls: PathBuf,
    /// Listen address for the clients of the replica Service.
    pub(crate) read_address: Option<SocketAddr>,
    /// Listen address for the kubelet and for the other proxies.
    pub(crate) readiness_address: SocketAddr,
    /// Listen address for the operator's requests, and the directory with the certificate of that port.
    pub(crate) control_address: SocketAddr,
    pub(crate) control_tls: PathBuf,
    pub(crate) drain_time: Duration,
}

/// Serves clients until SIGTERM, and then until their connections have been closed between transactions.
///
/// # Errors
/// The process cannot listen on a port, or has no usable certificate.
pub(crate) async fn run(settings: Settings) -> io::Result<()> {
    // A core dump would put the clients' passwords on the node's disk.
    #[cfg(target_os = "linux")]
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    let peers = HttpPeers::new(settings.readiness_address.port()).map_err(io::Error::other)?;
    let (mut term, proxy) = (signal(SignalKind::terminate())?, Proxy::new(peers));
    let _clients = spawn(serve(Arc::clone(&proxy), settings.address, &settings.tls).await?);
    let _readers = match settings.read_address {
        Some(address) => Some(spawn(serve(proxy.readers(), address, &settings.tls).await?)),
        None => None,
    };
    let _stored = spawn(follow_stored(Arc::clone(&proxy), settings.control_tls.join(STORED_ASSIGNMENT)));
    let control = Router::new().route(ASSIGN, post(assign)).with_state(Arc::clone(&proxy));
    let readiness = Router::new()
        .route("/readyz", get(readiness))
        .route(&format!("{CONNECTIONS}/{{id}}"), get(locate))
        .with_state(Arc::clone(&proxy));
    let _ports = [
        spawn(listener::serve(listener::bind(settings.control_address).await?, Some(settings.control_tls), control)),
        spawn(listener::serve(listener::bind(settings.readiness_address).await?, None, readiness)),
    ];
    tracing::info!(address = %settings.address, version = env!("CARGO_PKG_VERSION"), "the proxy has started");
    term.recv().await;
    let (connections, patience) = (proxy.report().connections, settings.drain_time.saturating_sub(NOTICE));
    tracing::info!(connections, drain_seconds = settings.drain_time.as_secs(), "waiting for the clients to leave");
    proxy.announce_stop();
    sleep(NOTICE).await;
    if timeout(patience + CLOSING, proxy.drain(patience)).await.is_err() {
        tracing::warn!(connections = proxy.report().connections, "closing the connections that are still busy");
    }
    Ok(())
}

/// Listens on `address`, and returns the task that serves its clients.
async fn serve(
    proxy: Arc<Proxy>,
    address: SocketAddr,
    tls: &FilePath,
) -> io::Result<impl Future<Output = Infallible> + use<>> {
    let mut certificates = Certificates::new(tls.to_owned(), Clients::Anonymous, CERTIFICATE_RELOAD);
    certificates.reload().map_err(io::Error::other)?;
    let clients = listener::bind(address).await?;
    // Many clients connect at once after a proxy has failed. The kernel lowers this to its own limit.
    rustix::net::listen(&clients, i32::from(u16::MAX))?;
    Ok(proxy.serve(clients, move || certificates.acceptor()))
}

/// Follows the assignment in `file` if the operator sends none. Each of the operator's replaces it.
async fn follow_stored(proxy: Arc<Proxy>, file: PathBuf) {
    sleep(OPERATOR_WAIT).await;
    let stored = std::fs::read(file).and_then(|text| Ok(serde_json::from_slice(&text)?));
    if !proxy.is_assigned() {
        match async { proxy.assign(stored?).await }.await {
            Ok(_) => tracing::warn!("the operator has sent no assignment; following the one that it stored last"),
            Err(error) => tracing::warn!(%error, "the operator has sent no assignment, and no stored one is usable"),
        }
    }
}

async fn assign(State(proxy): State<Arc<Proxy>>, body: Bytes) -> Result<Json<Report>, (StatusCode, String)> {
    let refused = |message: String| (StatusCode::BAD_REQUEST, message);
    // The parser's message can quote a password.
    let assignment = serde_json::from_slice(&body).map_err(|_| refused("the body is not an assignment".to_owned()))?;
    proxy.assign(assignment).await.map(Json).map_err(|error| refused(format!("the CA is unusable: {error}")))
}

async fn readiness(State(proxy): State<Arc<Proxy>>) -> StatusCode {
    if proxy.is_ready() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Needs no authentication: the response only translates a random number, and MySQL decides who may end a connection.
async fn locate(State(proxy): State<Arc<Proxy>>, Path(id): Path<u32>) -> Result<Json<Location>, StatusCode> {
    proxy.locate(id).map(Json).ok_or(StatusCode::NOT_FOUND)
}

/// Asks the other proxies on their readiness port, which is the same in all pods.
#[derive(Debug)]
struct HttpPeers {
    client: reqwest::Client,
    port: u16,
}

impl HttpPeers {
    fn new(port: u16) -> reqwest::Result<Self> {
        Ok(Self { client: http_client::direct().tls_certs_only([]).pool_max_idle_per_host(0).build()?, port })
    }

    async fn ask(&self, peer: &ServerAddr, id: u32) -> Option<Location> {
        let url = format!("http://{}{CONNECTIONS}/{id}", ServerAddr::new(peer.host(), self.port).ok()?);
        let response = self.client.get(url).send().await;
        let response =
            response.inspect_err(|error| tracing::warn!(%peer, %error, "failed to ask a proxy about a KILL"));
        serde_json::from_slice(&response.ok()?.bytes().await.ok()?).ok()
    }
}

impl Peers for HttpPeers {
    fn locate(&self, peers: Vec<ServerAddr>, id: u32) -> Pin<Box<dyn Future<Output = Option<Location>> + Send + '_>> {
        Box::pin(async move {
            let responses = FuturesUnordered::from_iter(peers.iter().map(|peer| self.ask(peer, id)));
            responses.filter_map(std::future::ready).next().await
        })
    }
}
