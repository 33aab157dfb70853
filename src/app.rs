//! Wires the shells to the engine: one supervisor per cluster, one elector, the probe endpoints, and an
//! orderly end.

pub mod allowed_routes;
mod checks;
mod cluster;
mod evictions;
pub mod export;
mod feed;
pub mod fleets;
mod hooks;
mod http;
pub mod job;
mod jobs;
mod leading;
mod live;
mod order;
mod orphans;
mod pages;
mod pictures;
pub mod reload;
mod reviews;
mod routes;
mod strike;
mod supervisor;
mod tell;
pub mod traces;
mod world;
mod writes;

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use futures::{FutureExt, future::join};
use kube::Client;
use tokio::{
    sync::{mpsc, watch},
    task::{JoinError, JoinHandle, JoinSet},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use self::{
    allowed_routes::AllowedRoutes,
    pictures::{Pictures, Served},
    reviews::Reviewer,
    routes::RouteAccess,
    traces::Traces,
    world::Ending,
};
use crate::{
    core::{
        election::{Lost, Outcome, Timing},
        time::Mono,
    },
    engine::{
        clock::SystemClock,
        ports::{Clock, Leadership},
        turns::Turns,
    },
    http::{
        access::{self, Access, server::Server},
        orchestrator, page,
    },
    k8s::{
        client::{lease_config, load},
        controller::{
            mysql_cluster::{Controller, Scope},
            ownership::{Owners, Ownership},
            show::WritePermits,
        },
        deadline,
        events::Events,
        jobs::pod::Setup,
        lease::{self, Elector, Leader},
        switch::Switch,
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

/// Longest wait for the last scrapes and probes to be answered on an orderly stop.
const STOP: Duration = Duration::from_secs(2);
/// What giving the Lease back may take beyond the time in which it has to be renewed.
const RELEASE_MARGIN: Duration = Duration::from_secs(1);
/// Changes of clusters that may wait.
const CHANGES: usize = 64;

/// How the operator is set up.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Namespaces served; empty: all.
    pub namespaces: Vec<String>,
    /// Nodes may be read.
    pub nodes: bool,
    /// Name of the Lease.
    pub lease_name: String,
    /// Namespace of the Lease.
    pub lease_namespace: String,
    /// Durations of the Lease.
    pub timing: Timing,
    /// Where probes and metrics are served.
    pub listen: BTreeSet<SocketAddr>,
    /// The only address of `listen` that serves `/metrics`. `None`: all of them do.
    pub metrics: Option<SocketAddr>,
    /// The proxies, DNS servers and key stores that each namespace may use.
    pub allowed_routes: AllowedRoutes,
    /// Where the log level is changed; meant for this machine alone.
    pub admin: SocketAddr,
    /// Where the API is served, and to whom.
    pub api: access::Settings,
    /// Changes the log level.
    pub level: LevelControl,
    /// Name of this pod.
    pub pod_name: String,
    /// Jobs that failovers are left to; `None`: none is.
    pub jobs: Option<JobSettings>,
    /// Who collects traces of recoveries; `None`: nobody.
    pub traces: Option<traces::Settings>,
    /// Files of orchestrator whose settings clusters are given when the API is asked for it; `None`: none.
    pub files: Option<reload::Files>,
}

/// How Jobs are set up.
#[derive(Debug, Clone)]
pub struct JobSettings {
    /// Their pods.
    pub setup: Setup,
    /// How quickly one that died is replaced, as `--lease-tier` has it.
    pub tier: String,
}

/// Why the operator ended.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// The Kubernetes configuration cannot be used.
    #[error("cannot reach Kubernetes: {0}")]
    Kubernetes(String),
    /// The address for probes and metrics cannot be bound.
    #[error("cannot listen on {0}: {1}")]
    Listen(SocketAddr, String),
    /// Nobody could use the API.
    #[error("cannot serve the API: {0}")]
    Access(String),
    /// Leadership was lost: somebody else acts now.
    #[error("leadership lost: {0}")]
    Lost(#[from] Lost),
    /// Metrics cannot be set up.
    #[error(transparent)]
    Metrics(#[from] MetricsError),
}

/// What every cluster's supervisor shares.
#[derive(Clone)]
struct Shared {
    client: Client,
    /// For what only shows something.
    showing: Client,
    status_writes: WritePermits,
    clock: SystemClock,
    leader: Leader,
    identity: String,
    metrics: Arc<Metrics>,
    events: Events,
    jobs: Option<JobSettings>,
    ending: Ending,
    turns: Turns,
    pictures: Pictures,
    traces: Traces,
    owners: Owners,
    routes: RouteAccess,
    /// Set for the tasks that act on the servers of one cluster. They lead only while that cluster owns its topology.
    ownership: Option<watch::Receiver<Ownership>>,
}

impl Leadership for Shared {
    fn leader_until(&self) -> Option<Mono> {
        let owns = self.ownership.as_ref().is_none_or(|ownership| *ownership.borrow() == Ownership::Owner);
        self.leader.leader_until().filter(|_| owns)
    }
}

impl Shared {
    /// Whether this process leads for a while yet.
    fn leads(&self) -> bool {
        !self.leads_for().is_zero()
    }

    /// For how long this process surely leads.
    fn leads_for(&self) -> Duration {
        let until = self.leader_until();
        Duration::from_millis(until.map_or(0, |until| until.since_ms(self.clock.now())))
    }
}

/// Runs until `stop` is cancelled or leadership is lost.
///
/// # Errors
/// [`AppError`].
pub async fn run(settings: Settings, stop: CancellationToken) -> Result<(), AppError> {
    while !stop.is_cancelled() {
        Box::pin(contend(settings.clone(), stop.child_token())).await?;
        // Another one is to lead: all that stand by look at the Lease within this time, and then this one does so, too.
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
        identity: identity.to_owned(),
        timing: settings.timing,
    }
}

/// The API client for the Lease, and the one for everything else.
async fn clients(timing: Timing, metrics: &Arc<Metrics>, clock: &SystemClock) -> Result<(Client, Client), AppError> {
    let kubernetes = |error: &dyn std::fmt::Display| AppError::Kubernetes(error.to_string());
    let mut config = load::infer().await.map_err(|error| kubernetes(&error))?;
    let counter = writes::Counter { metrics: Arc::clone(metrics), clock: clock.clone() };
    let lease = writes::client(lease_config(config.clone(), timing), &counter).map_err(|error| kubernetes(&error))?;
    deadline::configure(&mut config);
    Ok((lease, writes::client(config, &counter).map_err(|error| kubernetes(&error))?))
}

/// Does everything that a replica of the operator does, until `stop` is cancelled or the Lease is given back or lost.
async fn contend(settings: Settings, stop: CancellationToken) -> Result<(), AppError> {
    let clock = SystemClock::start();
    let metrics = Arc::new(Metrics::new(env!("CARGO_PKG_VERSION"))?);
    let (lease_client, client) = clients(settings.timing, &metrics, &clock).await?;
    let identity = lease::identity(&settings.pod_name);
    let (elector, leader) = Elector::new(lease_client, lease_settings(&settings, &identity), Arc::new(clock.clone()));
    let telling = leading::tell(leader.clone(), identity.clone(), lease_name(&settings), Arc::clone(&metrics));
    let telling = AbortOnDrop(tokio::spawn(telling));
    let ((ready, is_ready), pictures, level) = (watch::channel(false), Pictures::default(), settings.level.clone());
    let switch = Switch::new(&client, &settings.lease_namespace, &settings.lease_name);
    let (told, acts) = watch::channel(None);
    let _switch = AbortOnDrop(tokio::spawn(switch.clone().follow(told)));
    let (sender, changes) = mpsc::channel(CHANGES);
    let controller =
        Controller::new(&client, scope(&settings), sender).with_nodes(settings.nodes).with_switch(acts.clone());
    let served = Served {
        known: controller.known(),
        synced: controller.synced(),
        pictures: pictures.clone(),
        client: client.clone(),
        leader: leader.clone(),
        clock: clock.clone(),
        pod_name: settings.pod_name.clone(),
        switch,
        acts: acts.clone(),
        files: settings.files.clone(),
    };
    let endpoints = http::Endpoints { metrics: Arc::clone(&metrics), ready: is_ready, level, served };
    let http = serve(&settings, &endpoints, &stop).await?;
    log_start(&settings, &identity, &metrics);

    let (events, publishing) = Events::new(&client, &identity);
    let (traces, sending) = Traces::new(settings.traces.clone(), &metrics);
    let mut publishing = AbortOnDrop(tokio::spawn(join(publishing, sending).map(|((), ())| ())));
    let shared = Shared {
        showing: order::showing(&client),
        status_writes: WritePermits::default(),
        client,
        clock,
        leader,
        identity,
        metrics,
        events,
        jobs: settings.jobs.clone(),
        ending: Ending::default(),
        turns: Turns::default(),
        pictures,
        traces,
        owners: controller.owners(),
        routes: RouteAccess::new(controller.route_claims(), settings.allowed_routes.clone()),
        ownership: None,
    };
    let fleets = AbortOnDrop(tokio::spawn(fleets::run(shared.clone(), settings.namespaces.clone())));
    let release = CancellationToken::new();
    let mut election = tokio::spawn(elect(elector, controller.synced(), release.clone()));
    let ended = tokio::select! {
        () = supervisor::supervise(&shared, controller, changes, &ready, &stop) => None,
        () = leading::unwanted(&shared) => None,
        lost = &mut election => Some(lost),
    };
    let result = stopped(ended, election, &release, &shared, settings.timing).await;
    stop.cancel();
    if result.is_ok() {
        // Who tells goes first: the publishers end with the last Event and the last trace.
        drop((shared, fleets));
        let _told = timeout(STOP, &mut publishing.0).await;
    }
    let _served = timeout(STOP, http.join_all()).await;
    drop(telling);
    result
}

fn log_start(settings: &Settings, identity: &str, metrics: &Metrics) {
    let namespaces = if settings.namespaces.is_empty() { "all".to_owned() } else { settings.namespaces.join(", ") };
    Started { version: env!("CARGO_PKG_VERSION"), identity, namespaces: &namespaces }.emit(metrics);
}

/// Stands for election once it is known what there is to lead: who cannot read that keeps nobody else from it.
async fn elect(
    elector: Elector<SystemClock>,
    mut synced: watch::Receiver<bool>,
    release: CancellationToken,
) -> Result<Outcome, Lost> {
    tokio::select! {
        _known = synced.wait_for(|synced| *synced) => {}
        () = release.cancelled() => {}
    }
    elector.run(release).await
}

/// Gives the Lease back after an orderly stop, or tells how it was lost.
async fn stopped(
    ended: Option<Result<Result<Outcome, Lost>, JoinError>>,
    election: JoinHandle<Result<Outcome, Lost>>,
    release: &CancellationToken,
    shared: &Shared,
    timing: Timing,
) -> Result<(), AppError> {
    match ended {
        Some(Ok(Err(lost))) => return Err(AppError::Lost(lost)),
        Some(_) => {}
        // Who leads next must not come before such a statement, and a claim on a server is valid as long as the Lease was.
        None if shared.ending.unanswered() => {
            tracing::warn!("stopped while a server was being opened or closed: the Lease is left to expire");
            election.abort();
        }
        // Everything that acted has ended: the next leader may begin at once.
        None => {
            release.cancel();
            let limit = Duration::from_millis(timing.deadline_ms()) + RELEASE_MARGIN;
            let started = Instant::now();
            let in_time = timeout(limit, election).await.is_ok();
            let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
            StageStopped { stage: "election", took_ms, in_time }.emit(&shared.metrics);
        }
    }
    Ok(())
}

fn scope(settings: &Settings) -> Scope {
    match settings.namespaces.as_slice() {
        [] => Scope::All,
        names => Scope::Namespaces(names.to_vec()),
    }
}

/// Serves probes, metrics, the log level and the API.
async fn serve(
    settings: &Settings,
    endpoints: &http::Endpoints,
    stop: &CancellationToken,
) -> Result<JoinSet<()>, AppError> {
    let mut tasks = JoinSet::new();
    let open = settings.listen.iter().map(|address| match settings.metrics {
        Some(metrics) if metrics != *address => ("probes", *address, http::open(endpoints)),
        _ => ("probes and metrics", *address, http::open_with_metrics(endpoints)),
    });
    let admin = [("the log level", settings.admin, http::admin(endpoints))];
    for (what, address, router) in open.chain(admin) {
        let server = Server::bind(address, None).await;
        let server = server.map_err(|error| AppError::Listen(address, error.to_string()))?;
        Listening { what, address: server.address().unwrap_or(address) }.emit(&endpoints.metrics);
        tasks.spawn(server.open(router, stop.clone()));
    }
    let access::Settings { address, prefix, method, power, tls, timestamps } = settings.api.clone();
    let reviewer = Reviewer { client: endpoints.served.client.clone(), namespaces: settings.namespaces.clone() };
    let access = Access::new(method, power, Arc::new(reviewer)).map_err(AppError::Access)?;
    let server = Server::bind(address, tls).await.map_err(|error| AppError::Listen(address, error.to_string()))?;
    Listening { what: "the web page and the API", address: server.address().unwrap_or(address) }
        .emit(&endpoints.metrics);
    let (served, stop) = (Arc::new(endpoints.served.clone()), stop.clone());
    let pages =
        page::router(served.clone(), stop.clone()).fallback_service(timestamps.apply(orchestrator::router(served)));
    tasks.spawn(async move { server.run(access, &prefix, pages, stop).await });
    Ok(tasks)
}

/// A task that ends with its owner.
pub(crate) struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
