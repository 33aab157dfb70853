//! Wiring of the operator process: starts leader election, the controllers and the HTTP endpoints, and stops them in
//! order.

mod controllers;
mod endpoints;
mod sharding;

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use futures::{FutureExt, future::join};
use kube::Client;
use tokio::{
    sync::{mpsc, watch},
    task::{JoinError, JoinHandle, JoinSet},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use self::{controllers::Controllers, sharding::Coordinator};
pub(crate) use crate::controllers::{instances::InstanceSettings, shared::JobSettings};
use crate::{
    controllers::{
        cluster::{ClusterController, leadership, supervisors::supervise},
        shared::{
            ProxyPodSettings, Shared, WritePermits, allowed_routes::AllowedRoutes, registry::ClusterRegistry,
            route_access::RouteAccess, shards::Shards, shutdown::Shutdown, traces::Traces,
        },
        tasks::{Task, spawn},
    },
    core::election::{Lost, Outcome, Timing},
    engine::{clock::SystemClock, recovery_limiter::RecoveryLimiter},
    http::{
        access::{self, Access, server::Server},
        backend::{orchestrator::ApiBackend, token_review::Reviewer},
        orchestrator, ui,
    },
    k8s::{
        client::{lease_config, load},
        deadline,
        events::Events,
        lease::{self, Elector, LeaseThread},
        priority,
        recovery_switch::{RecoverySwitchReceiver, Switch},
    },
    telemetry::{
        event::{
            Event,
            process::{Listening, StageStopped, Started},
        },
        logging::LevelControl,
        metrics::{Metrics, MetricsError},
    },
};

/// Timeout for each of the last two shutdown steps: flushing Events and traces, and finishing open HTTP requests.
const SHUTDOWN_STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// Time allowed for releasing the Lease, in addition to the longest renewal deadline.
const RELEASE_MARGIN: Duration = Duration::from_secs(1);
/// Capacity of the channel that carries cluster changes from the controller to the supervisor.
const CHANGE_QUEUE: usize = 64;

/// Configuration of the operator.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Namespaces to watch. Empty means all namespaces.
    pub namespaces: Vec<String>,
    /// Whether the operator is allowed to read Node objects.
    pub nodes: bool,
    /// Name of the leader election Lease.
    pub lease_name: String,
    /// Namespace of the leader election Lease.
    pub lease_namespace: String,
    /// Lease duration, renewal deadline and retry period.
    pub timing: Timing,
    /// Divides the clusters among the replicas. With `None`, one replica leads all clusters.
    pub sharding: Option<Sharding>,
    /// Listen addresses for health checks and metrics.
    pub listen: BTreeSet<SocketAddr>,
    /// The only address of `listen` that serves `/metrics`. `None`: all of them do.
    pub metrics: Option<SocketAddr>,
    /// The proxies, DNS servers and key stores that each namespace may use.
    pub allowed_routes: AllowedRoutes,
    /// Listen address of the endpoint that changes the log level. It has no authentication and is meant for loopback.
    pub admin: SocketAddr,
    /// Listen address and access control of the HTTP API and the web page.
    pub api: access::Settings,
    /// Handle for changing the log level at runtime.
    pub level: LevelControl,
    /// Name of the operator's own pod.
    pub pod_name: String,
    /// Configuration of the Jobs that run failovers, hooks and exports. With `None`, the operator creates no Jobs.
    pub jobs: Option<JobSettings>,
    /// Settings for the pods of `spec.instances`. With `None`, the operator runs no servers.
    pub instances: Option<InstanceSettings>,
    /// Settings for the pods of `spec.backup`. With `None`, the operator makes no backups.
    pub backups: Option<InstanceSettings>,
    /// Settings for the pods of `spec.routing.proxy`. With `None`, the operator runs no proxies.
    pub proxies: Option<InstanceSettings>,
    /// Whether the operator reconciles `MysqlUser` and `MysqlDatabase` objects.
    pub users: bool,
    /// OTLP collector for recovery traces. `None` disables tracing.
    pub traces: Option<crate::controllers::shared::traces::Settings>,
    /// Directory of orchestrator configuration files that the `reload-configuration` API may apply to clusters. `None`
    /// disables that feature.
    pub files: Option<crate::http::backend::reload::Files>,
}

/// Configuration of the shards.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sharding {
    /// Number of shards. It must be the same on all replicas.
    pub shards: u16,
    /// Address at which the other replicas reach this one's health port.
    pub address: SocketAddr,
}

/// Fatal error that stops the operator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppError {
    /// The Kubernetes client configuration is missing or invalid.
    #[error("failed to configure the Kubernetes client: {0}")]
    Kubernetes(String),
    /// A listen address cannot be bound.
    #[error("failed to listen on {0}: {1}")]
    Listen(SocketAddr, String),
    /// The users file for basic authentication of the HTTP API cannot be used.
    #[error("failed to set up authentication for the HTTP API: {0}")]
    Access(String),
    /// This process lost the Lease, and failed to continue as a standby.
    #[error("lost leadership: {0}")]
    Lost(#[from] Lost),
    /// The metrics registry cannot be created.
    #[error(transparent)]
    Metrics(#[from] MetricsError),
}

/// Runs until `stop` is cancelled.
///
/// When another replica has held the Lease, all tasks are replaced by new ones that start as a standby. The old tasks never
/// count as the leader again, so none acts on what it knew before the other leader's changes.
pub(crate) async fn run(settings: Settings, stop: CancellationToken) -> Result<(), AppError> {
    deadline::follow_latency();
    let mut lost = None;
    while !stop.is_cancelled() {
        match (Box::pin(run_replica(settings.clone(), stop.child_token())).await, lost.take()) {
            (Ok(()), _) => {}
            (Err(AppError::Lost(reason)), _) => {
                tracing::warn!(%reason, "lost leadership; continuing as a standby");
                lost = Some(reason);
                continue;
            }
            (Err(error), Some(reason)) => {
                tracing::error!(%error, "failed to continue as a standby");
                return Err(reason.into());
            }
            (Err(error), None) => return Err(error),
        }
        // If the Lease was released on request, another replica should take it. Wait one retry period, within which
        // every standby reads the Lease, before rejoining the election.
        let _stopped = timeout(Duration::from_millis(settings.timing.retry_ms()), stop.cancelled()).await;
    }
    Ok(())
}

fn lease_name(settings: &Settings) -> String {
    format!("{}/{}", settings.lease_namespace, settings.lease_name)
}

fn lease_settings(settings: &Settings, identity: &str) -> lease::Settings {
    lease::Settings {
        namespace: settings.lease_namespace.clone(),
        name: settings.lease_name.clone(),
        // Replicas with the same number of shards hold the Lease together.
        identity: settings.sharding.map_or_else(|| identity.to_owned(), |it| format!("{}-shards", it.shards)),
        timing: settings.timing,
    }
}

/// The thread of the elections, and the API client that only they use.
#[derive(Clone)]
struct Elections {
    thread: Arc<LeaseThread>,
    client: Client,
}

impl Elections {
    /// Runs an election until the Lease is released, or another replica has held it after this one.
    async fn run(self, elector: Elector<SystemClock>, release: CancellationToken) -> Result<Outcome, Lost> {
        self.thread.run(elector.rejoining(), release).await
    }
}

/// Creates two API clients: one for the elections, and one for all other requests.
async fn clients(timing: Timing, metrics: &Arc<Metrics>, clock: &SystemClock) -> Result<(Elections, Client), AppError> {
    let kubernetes = |error: &dyn std::fmt::Display| AppError::Kubernetes(error.to_string());
    let mut config = load::infer().await.map_err(|error| kubernetes(&error))?;
    let counter = crate::k8s::write_metrics::Counter { metrics: Arc::clone(metrics), clock: clock.clone() };
    let thread = Arc::new(LeaseThread::start().map_err(|error| kubernetes(&error))?);
    let client = thread.enter(|| crate::k8s::write_metrics::client(lease_config(config.clone(), timing), &counter));
    let elections = Elections { thread, client: client.map_err(|error| kubernetes(&error))? };
    deadline::configure(&mut config);
    Ok((elections, crate::k8s::write_metrics::client(config, &counter).map_err(|error| kubernetes(&error))?))
}

/// Runs one operator replica, as leader or standby, until `stop` is cancelled or the Lease is released or lost.
async fn run_replica(settings: Settings, stop: CancellationToken) -> Result<(), AppError> {
    let clock = SystemClock::start();
    let metrics = Arc::new(Metrics::new(env!("CARGO_PKG_VERSION"))?);
    let (elections, client) = clients(settings.timing, &metrics, &clock).await?;
    let identity = lease::identity(&settings.pod_name);
    let (elector, leader) =
        Elector::new(elections.client.clone(), lease_settings(&settings, &identity), Arc::new(clock.clone()));
    let leader = leader.with_client(&client, &settings.lease_namespace);
    let changes = leadership::report_changes(leader.clone(), identity.clone(), lease_name(&settings), metrics.clone());
    let shards = settings.sharding.map(|sharding| Shards::new(sharding.shards));
    let leadership_log = shards.is_none().then(|| spawn(changes));
    let switch = Switch::new(&client, &settings.lease_namespace, &settings.lease_name);
    let ((switch_sender, recoveries), (sender, changes)) = (watch::channel(None), mpsc::channel(CHANGE_QUEUE));
    let _switch = spawn(switch.clone().follow(switch_sender));
    let controller = ClusterController::new(&client, &settings.namespaces, sender)
        .with_nodes(settings.nodes)
        .with_switch(recoveries.clone())
        .with_shards(shards.clone());
    metrics.export_health(controller.clusters())?;
    let (limiter, (ready, is_ready)) = (RecoveryLimiter::paced(), watch::channel(false));
    let (events, publishing) = Events::new(&client, &identity, limiter.clone());
    let (traces, sending) = Traces::new(settings.traces.clone(), &metrics);
    let mut publishing = spawn(join(publishing, sending).map(|((), ())| ()));
    let shared = Shared {
        pools: Default::default(),
        hook_checks: Default::default(),
        low_priority_client: priority::low_priority_client(&client),
        status_writes: WritePermits::default(),
        client,
        clock,
        leader,
        identity,
        metrics,
        events,
        jobs: settings.jobs.clone(),
        proxies: settings.proxies.clone().map(|pods| ProxyPodSettings { pods, reads_users: settings.users }),
        shutdown: Shutdown::default(),
        limiter,
        clusters: controller.clusters(),
        host_calls: Default::default(),
        registry: ClusterRegistry::default(),
        traces,
        owners: controller.owners(),
        routes: RouteAccess::new(controller.route_claims(), settings.allowed_routes.clone()),
        ownership: None,
        shards,
        shard: None,
    };
    let backend = api_backend(&shared, &settings, &controller, switch, recoveries);
    let (metrics, level) = (Arc::clone(&shared.metrics), settings.level.clone());
    let http = serve(&settings, &endpoints::Endpoints { metrics, ready: is_ready, level, backend }, &stop).await?;
    log_start(&settings, &shared.identity, &shared.metrics);

    let release = CancellationToken::new();
    let (mut election, controllers) = start_election(&shared, &settings, &controller, (elector, elections), &release);
    let ended = tokio::select! {
        () = supervise(&shared, controller, changes, &ready, &stop) => None,
        () = leadership::step_down_requested(&shared), if shared.shards.is_none() => None,
        lost = &mut election => Some(lost),
    };
    drop(controllers);
    let result = release_lease(ended, election, &release, &shared, settings.timing).await;
    stop.cancel();
    if result.is_ok() {
        // Drop the senders first. The publishers exit once they have sent the last queued Event and trace.
        drop(shared);
        let _flushed = timeout(SHUTDOWN_STEP_TIMEOUT, &mut publishing).await;
    }
    let _closed = timeout(SHUTDOWN_STEP_TIMEOUT, http.join_all()).await;
    drop(leadership_log);
    result
}

fn api_backend(
    shared: &Shared,
    settings: &Settings,
    controller: &ClusterController,
    switch: Switch,
    recoveries: RecoverySwitchReceiver,
) -> ApiBackend {
    ApiBackend {
        known: controller.clusters(),
        synced: controller.synced(),
        registry: shared.registry.clone(),
        client: shared.client.clone(),
        leader: shared.leader.clone(),
        shards: shared.shards.clone(),
        clock: shared.clock.clone(),
        pod_name: settings.pod_name.clone(),
        switch,
        recoveries,
        files: settings.files.clone(),
    }
}

/// Starts the election, and the controllers that run beside it. With shards, the coordinator starts both for each shard.
fn start_election(
    shared: &Shared,
    settings: &Settings,
    clusters: &ClusterController,
    (elector, elections): (Elector<SystemClock>, Elections),
    release: &CancellationToken,
) -> (JoinHandle<Result<Outcome, Lost>>, Vec<Task>) {
    let (controllers, synced, release) = (Controllers::new(settings, clusters), clusters.synced(), release.clone());
    let Some((shards, sharding)) = shared.shards.clone().zip(settings.sharding) else {
        let election = Box::pin(elections.run(elector, release.clone()));
        return (tokio::spawn(elect(election, synced, release)), controllers.start(shared));
    };
    let (shared, settings) = (shared.clone(), settings.clone());
    let coordinator =
        Coordinator { shared, shards, sharding, settings, elections, controllers, release: release.clone() };
    (tokio::spawn(elect(Box::pin(coordinator.run(elector)), synced, release)), Vec::new())
}

fn log_start(settings: &Settings, identity: &str, metrics: &Metrics) {
    let namespaces = if settings.namespaces.is_empty() { "all".to_owned() } else { settings.namespaces.join(", ") };
    Started { version: env!("CARGO_PKG_VERSION"), identity, namespaces: &namespaces }.emit(metrics);
}

/// Joins the leader election once the initial list of resources has been read. A replica that cannot read the resources
/// must not hold the Lease, because it would block a replica that can.
async fn elect(
    election: impl Future<Output = Result<Outcome, Lost>>,
    mut synced: watch::Receiver<bool>,
    release: CancellationToken,
) -> Result<Outcome, Lost> {
    tokio::select! {
        _synced = synced.wait_for(|synced| *synced) => {}
        () = release.cancelled() => {}
    }
    election.await
}

/// Releases the Lease after a graceful stop, or returns the error with which the Lease was lost.
async fn release_lease(
    ended: Option<Result<Result<Outcome, Lost>, JoinError>>,
    election: JoinHandle<Result<Outcome, Lost>>,
    release: &CancellationToken,
    shared: &Shared,
    timing: Timing,
) -> Result<(), AppError> {
    match ended {
        Some(Ok(Err(lost))) => return Err(AppError::Lost(lost)),
        Some(_) => {}
        // A statement that allows or blocks writes got no response and may still reach its server. Its promotion lock
        // stays valid as long as the Lease would. Let the Lease expire, so that the next leader cannot act before that
        // statement.
        None if shared.shutdown.has_pending_statement() => {
            tracing::warn!(
                "not releasing the Lease, because a statement that makes a server writable or read-only got no response; the next leader takes over when the Lease expires"
            );
            election.abort();
        }
        // All tasks that act on servers have stopped, so the next leader can start immediately.
        None => {
            release.cancel();
            let limit = Duration::from_millis(timing.deadline_ms().max(Timing::SLOW.deadline_ms())) + RELEASE_MARGIN;
            let started = Instant::now();
            let in_time = timeout(limit, election).await.is_ok();
            let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
            StageStopped { stage: "election", took_ms, in_time }.emit(&shared.metrics);
        }
    }
    Ok(())
}

/// Starts the HTTP servers for health checks, metrics, the log level, and the API with the web page.
async fn serve(
    settings: &Settings,
    endpoints: &endpoints::Endpoints,
    stop: &CancellationToken,
) -> Result<JoinSet<()>, AppError> {
    let mut tasks = JoinSet::new();
    let open = settings.listen.iter().map(|address| match settings.metrics {
        Some(metrics) if metrics != *address => ("health checks", *address, endpoints::open(endpoints)),
        _ => ("health checks and metrics", *address, endpoints::open_with_metrics(endpoints)),
    });
    let admin = [("the log level endpoint", settings.admin, endpoints::admin(endpoints))];
    for (what, address, router) in open.chain(admin) {
        let server = Server::bind(address, None).await;
        let server = server.map_err(|error| AppError::Listen(address, error.to_string()))?;
        Listening { what, address: server.address().unwrap_or(address) }.emit(&endpoints.metrics);
        tasks.spawn(server.open(router, stop.clone()));
    }
    let access::Settings { address, prefix, method, power, tls, timestamps } = settings.api.clone();
    let reviewer = Reviewer { client: endpoints.backend.client.clone(), namespaces: settings.namespaces.clone() };
    let access = Access::new(method, power, Arc::new(reviewer)).map_err(AppError::Access)?;
    let server = Server::bind(address, tls).await.map_err(|error| AppError::Listen(address, error.to_string()))?;
    Listening { what: "the web page and the API", address: server.address().unwrap_or(address) }
        .emit(&endpoints.metrics);
    let (backend, stop) = (Arc::new(endpoints.backend.clone()), stop.clone());
    let pages =
        ui::router(backend.clone(), stop.clone()).fallback_service(timestamps.apply(orchestrator::router(backend)));
    tasks.spawn(async move { server.run(access, &prefix, pages, stop).await });
    Ok(tasks)
}
