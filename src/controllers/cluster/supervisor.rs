//! Supervisor of one cluster. Converts the MysqlCluster, its Secrets and its pods into engine inputs, and the engine's
//! view into status. Invalid input is reported as a condition and never causes a crash or a busy loop.

mod event_limiter;
mod lag;
mod ownership;
mod probes;
mod report;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kube::Client;
use tokio::sync::{mpsc, watch};

use super::{inputs, ports::ClusterPorts};
use crate::{
    controllers::{
        cluster::validation,
        failover::{
            evictions,
            jobs::FailoverJobs,
            operations::Operations,
            records::{Records, pods::KnownPods},
            reporter::RecoveryReporter,
            switchovers::Switchovers,
        },
        hooks::{self, Hooks},
        model::{
            connect::session_options,
            resources::{ClusterResources, Objects},
        },
        proxy::{self, Proxies},
        routing::{
            self, Routes,
            services::{Front, Routing},
        },
        shared::{Shared, registry::ClusterHandle},
        tasks::{Task, next_round, send_if_changed, spawn},
        waiting::Pool,
    },
    core::{
        model::{
            id::{ClusterKey, Epoch, ServerAddr},
            observation::ProbeResult,
        },
        report::status::ClusterView,
    },
    engine::{
        cluster::{Cluster, Inputs, Outputs},
        cluster_state::{ClusterState, StateRequest},
        facts::{Desired, History},
        ports::Clock,
        probe_schedule::ClusterProbeSchedule,
    },
    mysql::{
        canary::Canary,
        epochs,
        execute::MysqlServers,
        options::Options,
        watch::{ProbeSchedule, Watch},
    },
    telemetry::event::{Event, cluster::ClusterAccepted},
};

/// Interval between supervisor iterations when nothing changes.
const ROUND: Duration = Duration::from_millis(500);
/// Interval at which the sessions for actions are checked and, if necessary, reopened.
const SESSION_CHECK: Duration = Duration::from_secs(5);
/// Capacity of the channel for cluster state requests to the engine.
const QUERY_QUEUE: usize = 64;
/// Capacity of the channel for probe results to the engine.
pub(crate) const PROBE_QUEUE: usize = 1024;

/// Supervises one cluster until the task is aborted or `resources` is closed.
pub(crate) async fn run(shared: Shared, key: ClusterKey, mut resources: watch::Receiver<ClusterResources>) {
    let mut report = report::StatusReporter::new(shared.clone(), key.clone());
    let lag_metric = lag::measure(shared.registry.clone(), Arc::clone(&shared.metrics), key.clone());
    let _lag_metric = spawn(lag_metric);
    let mut engine: Option<Engine> = None;
    let mut ownership = shared.owners.subscribe(&key);
    let shared = Shared { ownership: Some(ownership.clone()), ..shared };
    loop {
        let owned = ownership.borrow_and_update().clone();
        let current = resources.borrow_and_update().clone();
        match &current.desired {
            Some(desired) => match &mut engine {
                Some(engine) => engine.update(&shared, &key, desired, &current),
                None => engine = Some(Engine::start(&shared, &key, desired, &current)),
            },
            None => engine = None,
        }
        if let Some(engine) = &mut engine {
            engine.list(&shared, &key, &resources, ownership::refused(&current, &owned));
        }
        if current.refused() {
            shared.owners.withdraw(&key);
        }
        // Boxed, like the other API calls of per-cluster tasks: inline, their state would stay allocated for every cluster.
        tokio::select! {
            biased;
            () = Box::pin(report.reconcile(&current, engine.as_ref(), &owned)) => {}
            () = forward_objects(engine.as_ref(), &key, resources.clone()) => return,
        }
        tokio::select! {
            changed = resources.changed() => if changed.is_err() { return },
            Ok(()) = ownership.changed() => {}
            () = view_changed(&mut engine) => {}
            () = tokio::time::sleep(ROUND) => {}
        }
    }
}

/// Passes changed records to the engine until `resources` is closed. A recovery or a hook must not wait for a slow
/// write of the supervisor.
async fn forward_objects(engine: Option<&Engine>, key: &ClusterKey, mut resources: watch::Receiver<ClusterResources>) {
    while resources.changed().await.is_ok() {
        let objects = resources.borrow_and_update().objects.clone();
        engine.inspect(|engine| engine.observe(key, &objects));
    }
}

/// Waits until the engine's view changes. If the engine task has died, drops the engine and pauses, so that the caller
/// starts a new one without a busy loop.
async fn view_changed(engine: &mut Option<Engine>) {
    let Some(running) = engine else { return std::future::pending().await };
    if running.view.changed().await.is_err() {
        tracing::error!("the task that manages the cluster crashed; restarting it");
        *engine = None;
        tokio::time::sleep(ROUND).await;
    }
}

/// Running engine of one cluster, with its input channels and helper tasks. Dropping it aborts all of those tasks.
struct Engine {
    desired: watch::Sender<Desired>,
    options: watch::Sender<Arc<Options>>,
    history: watch::Sender<History>,
    routing: watch::Sender<Option<Arc<Routing>>>,
    /// Highest epoch read from the epoch table or from a route. It can be higher than `status.epoch`, for example if the
    /// MysqlCluster was recreated.
    server_epoch: watch::Receiver<Epoch>,
    hooks: Hooks,
    /// The waiting Jobs for the cluster's failovers.
    pool: Option<Pool>,
    routes: Routes,
    pods: KnownPods,
    /// Validated spec that the engine and its helper tasks currently use.
    spec: watch::Sender<Arc<validation::Desired>>,
    view: watch::Receiver<Option<ClusterView>>,
    queries: mpsc::Sender<StateRequest>,
    published: watch::Receiver<Option<Arc<ClusterState>>>,
    /// Whether the cluster is registered with the HTTP API.
    listed: bool,
    _tasks: Vec<Task>,
}

impl Engine {
    fn start(shared: &Shared, key: &ClusterKey, spec: &Arc<validation::Desired>, resources: &ClusterResources) -> Self {
        let (desired, desired_receiver) = watch::channel(inputs::desired(spec));
        let (options, options_receiver) = watch::channel(Arc::new(session_options(&spec.connect)));
        let (history, history_receiver) = watch::channel(inputs::history(&resources.objects, key));
        let (routing, routing_receiver) = watch::channel(routing(&shared.client, spec));
        let (view_sender, view) = watch::channel(None);
        let (watching_sender, watching) = watch::channel(ClusterProbeSchedule::default());
        let (probes, probe_results) = mpsc::channel(PROBE_QUEUE);
        let clock = shared.clock.clone();
        let timer: Arc<dyn Fn() -> crate::core::model::time::Mono + Send + Sync> = Arc::new(move || clock.now());
        let servers = MysqlServers::new(options_receiver.clone(), Arc::clone(&timer)).owned_by(&spec.uid);
        let servers = Arc::new(servers.locking_while(ownership::is_owner(shared.ownership.clone())));
        let (spec_sender, spec_receiver) = watch::channel(Arc::clone(spec));
        let (specs, views) = (spec_receiver.clone(), view.clone());
        let context = routing::RouteContext { shared: shared.clone(), key: key.clone(), desired: specs, view: views };
        let hooks = hook_runner(context.clone(), &resources.objects);
        let (proxies, proxying) = proxy::start(context.clone(), routing_receiver.clone());
        let (newest, server_epoch) = watch::channel(Epoch(0));
        let (routes, evictions) =
            (Routes::start(context.clone(), newest.clone(), proxies.read_front()), evictions::run(context));
        let (ports, pods) =
            ports(shared, key, spec, Arc::clone(&servers), (routing_receiver, proxies), (hooks.clone(), view.clone()));
        let pool = ports.jobs.as_ref().and_then(|jobs| jobs.pool.clone());
        let rebuilds = crate::controllers::quarantine::rebuild::RebuildAdapter {
            shared: shared.clone(),
            key: key.clone(),
            records: Records::new(&shared.client, key.clone()),
            servers: Arc::clone(&servers),
            options: options_receiver.clone(),
            desired: spec_receiver,
            history: history_receiver.clone(),
            view: view.clone(),
        };
        let (queries, state_requests) = mpsc::channel(QUERY_QUEUE);
        let (publisher, published) = watch::channel(None);
        let footprint = ownership::report(shared.owners.clone(), key.clone(), published.clone(), history.subscribe());
        let inputs = Inputs { probe_results, desired: desired_receiver, history: history_receiver, state_requests };
        let outputs = Outputs { view: view_sender, watching: watching_sender, picture: publisher };
        let task = Cluster::new(key.clone(), &shared.identity, ports, inputs, outputs).run();
        let (results, results_receiver) = mpsc::channel(PROBE_QUEUE);
        let relay = probes::relay(key.clone(), Arc::clone(&shared.metrics), results_receiver, probes);
        let probing = run_probes(watching, options_receiver, results, timer, servers, newest);
        ClusterAccepted { cluster: key, servers: spec.policy.servers.len() }.emit(&shared.metrics);
        let _tasks = vec![
            spawn(task),
            spawn(probing),
            spawn(relay),
            spawn(footprint),
            spawn(rebuilds.run()),
            spawn(evictions),
            proxying,
            spawn(hooks.clone().run_detection_hooks()),
            spawn(hooks.clone().run_outage_hooks()),
        ];
        Self {
            desired,
            options,
            history,
            routing,
            server_epoch,
            hooks,
            pool,
            routes,
            pods,
            spec: spec_sender,
            view,
            queries,
            published,
            listed: false,
            _tasks,
        }
    }

    /// Registers the cluster with the HTTP API as managed, or as rejected if `refused` is set. A request by server
    /// address then finds only the cluster that owns the server.
    fn list(
        &mut self,
        shared: &Shared,
        key: &ClusterKey,
        resources: &watch::Receiver<ClusterResources>,
        refused: Option<ClusterResources>,
    ) {
        let listed = std::mem::replace(&mut self.listed, refused.is_none());
        if refused.is_some() {
            shared.registry.refuse(key, refused);
            shared.registry.close(key);
        } else if !listed {
            let handle = ClusterHandle::new(self.view.clone(), self.queries.clone(), resources.clone());
            shared.registry.open(key, handle.publishing(self.published.clone()));
            shared.registry.refuse(key, None);
        }
    }

    fn update(
        &mut self,
        shared: &Shared,
        key: &ClusterKey,
        spec: &Arc<validation::Desired>,
        resources: &ClusterResources,
    ) {
        // Recompute the recovery history even if no object changed, because it also depends on the age of the
        // MysqlFailover records.
        self.observe(key, &resources.objects);
        let server_epoch = *self.server_epoch.borrow();
        self.desired.send_if_modified(|desired| {
            let older = desired.epoch < server_epoch;
            desired.epoch = desired.epoch.max(server_epoch);
            let hooks = self.hooks.checked().filter(|hooks| *hooks != desired.policy.hooks);
            hooks.map(|hooks| desired.policy.hooks = hooks).is_some() || older
        });
        if Arc::ptr_eq(&self.spec.borrow(), spec) {
            return;
        }
        let view = self.view.borrow();
        let in_view = |addr: &ServerAddr| view.iter().flat_map(|view| &view.servers).any(|server| server.addr == *addr);
        self.pods.update(&spec.policy.servers, |addr| spec.primary.as_ref() == Some(addr) || in_view(addr));
        drop(view);
        let options = session_options(&spec.connect);
        // Equal options are kept, and with them the open sessions.
        if **self.options.borrow() != options {
            self.options.send_replace(Arc::new(options));
        }
        let before = self.spec.send_replace(Arc::clone(spec));
        self.hooks.start_checks();
        let mut desired = inputs::desired(spec);
        desired.policy.hooks = self.hooks.checked().unwrap_or(desired.policy.hooks);
        self.desired.send_replace(Desired { epoch: desired.epoch.max(server_epoch), ..desired });
        if before.routing != spec.routing {
            self.routing.send_replace(routing(&shared.client, spec));
        } else if let Some(routing) = &*self.routing.borrow() {
            routing.update(spec);
        }
    }

    fn observe(&self, key: &ClusterKey, objects: &Objects) {
        self.history.send_replace(inputs::history(objects, key));
        self.hooks.observe(objects);
    }
}

fn hook_runner(
    routing::RouteContext { shared, key, desired, view }: routing::RouteContext,
    objects: &Objects,
) -> Hooks {
    let records = Records::new(&shared.client, key.clone());
    let switchovers = Switchovers::new(&shared.client, &key.namespace);
    let hooks = Hooks::new(hooks::HookContext {
        shared,
        key,
        records,
        switchovers,
        desired,
        view,
        checks: Default::default(),
        attempts: Default::default(),
    });
    hooks.start_checks();
    hooks.observe(objects);
    hooks
}

/// Builds the ports through which the cluster's engine task reaches MySQL and Kubernetes. Also returns the pod
/// names that the ports store in records, which the caller keeps up to date.
fn ports(
    shared: &Shared,
    key: &ClusterKey,
    spec: &validation::Desired,
    servers: Arc<MysqlServers>,
    (routing, proxies): (watch::Receiver<Option<Arc<Routing>>>, Proxies),
    (hooks, view): (Hooks, watch::Receiver<Option<ClusterView>>),
) -> (Arc<ClusterPorts>, KnownPods) {
    let (uid, pods) = (&spec.uid, KnownPods::default());
    pods.update(&spec.policy.servers, |_| false);
    let ports = Arc::new(ClusterPorts {
        servers,
        records: Records::new(&shared.client, key.clone()).of_operator(shared.clusters.clone()).with_pods(pods.clone()),
        switchovers: Switchovers::new(&shared.client, &key.namespace),
        operations: Some(Operations::new(&shared.client, &key.namespace).with_pods(pods.clone())),
        routing,
        proxies: Some(proxies),
        hooks: Some(hooks),
        leadership: Arc::new(shared.clone()),
        jobs: FailoverJobs::new(shared, key, uid),
        view,
        clock: shared.clock.clone(),
        metrics: Arc::clone(&shared.metrics),
        reporter: RecoveryReporter::new(key.clone(), uid, shared.events.clone()),
        shutdown: shared.shutdown.clone(),
        limiter: shared.limiter.clone(),
    });
    (ports, pods)
}

/// Returns the manager of the primary Service, or `None` if the spec requests no such Service.
pub(crate) fn routing(client: &Client, spec: &validation::Desired) -> Option<Arc<Routing>> {
    let routing = Routing::new(client, spec.key.clone(), &spec.uid, spec.routing.clone()?);
    routing.update(spec);
    if spec.routes.proxy.is_some() {
        routing.set_front(Front::Unchanged);
    }
    Some(Arc::new(routing))
}

/// Runs two tasks per server: one probes it at the interval that the engine requests, and one keeps a session open for
/// actions. Also runs the write canary and the epoch table tasks on the servers that the engine selects.
pub(crate) async fn run_probes(
    mut watching: watch::Receiver<ClusterProbeSchedule>,
    options: watch::Receiver<Arc<Options>>,
    probes: mpsc::Sender<(ServerAddr, ProbeResult)>,
    now: Arc<dyn Fn() -> crate::core::model::time::Mono + Send + Sync>,
    servers: Arc<MysqlServers>,
    newest: watch::Sender<Epoch>,
) {
    let mut running: BTreeMap<ServerAddr, (watch::Sender<ProbeSchedule>, Vec<Task>)> = BTreeMap::new();
    let mut canary: Option<(ServerAddr, Task)> = None;
    let mut prepared: Option<(ServerAddr, Task)> = None;
    let mut epoch_reader: Option<(ServerAddr, Task)> = None;
    while !probes.is_closed() {
        let targets = watching.borrow_and_update().clone();
        keep_task_on(&mut canary, targets.canary.as_ref(), |addr| Canary { addr, options: options.clone() }.run());
        // A late probe of the primary is no reason to repeat finished work, which costs it a login.
        let or_done = |target: &Option<ServerAddr>, running: &Option<(ServerAddr, Task)>| {
            let done = running.as_ref().filter(|(_, task)| task.is_finished() && targets.hurry_ms.is_some());
            target.clone().or_else(|| done.map(|(addr, _)| addr.clone()))
        };
        let (prepare_on, read_on) = (or_done(&targets.prepared, &prepared), or_done(&targets.reigned, &epoch_reader));
        keep_task_on(&mut prepared, prepare_on.as_ref(), |addr| epochs::prepare(addr, options.clone()));
        keep_task_on(&mut epoch_reader, read_on.as_ref(), |addr| epochs::read(addr, options.clone(), newest.clone()));
        running.retain(|addr, _| targets.servers.contains_key(addr));
        servers.keep_only(|addr| targets.servers.contains_key(addr));
        for (addr, interval_ms) in &targets.servers {
            let pace = ProbeSchedule {
                interval_ms: *interval_ms,
                answer_ms: targets.answer_ms,
                hurry_ms: targets.hurry_ms,
                held: targets.primary.as_ref() == Some(addr),
                closes: targets.closes.as_ref() == Some(addr),
                lag: targets.lag,
            };
            match running.get(addr) {
                Some((sender, tasks)) if !tasks.iter().any(|task| task.is_finished()) => {
                    send_if_changed(sender, pace);
                    continue;
                }
                Some(_) => tracing::error!(server = %addr, "the task that probes the server crashed; restarting it"),
                None => {}
            }
            let (sender, receiver) = watch::channel(pace);
            let task = Watch {
                addr: addr.clone(),
                options: options.clone(),
                pace: receiver,
                probe_results: probes.clone(),
                servers: Some(Arc::clone(&servers)),
                now: Arc::clone(&now),
            };
            let tasks = vec![spawn(task.run()), spawn(warm(Arc::clone(&servers), addr.clone()))];
            running.insert(addr.clone(), (sender, tasks));
        }
        // Wake up periodically to restart probe tasks that have died.
        if !next_round(&mut watching, ROUND).await {
            return;
        }
    }
}

/// Keeps one task running for the `target` server, and aborts the task of the previous server.
fn keep_task_on<F: Future<Output = ()> + Send + 'static>(
    running: &mut Option<(ServerAddr, Task)>,
    target: Option<&ServerAddr>,
    task: impl FnOnce(ServerAddr) -> F,
) {
    if running.as_ref().map(|(addr, _)| addr) != target {
        *running = target.map(|addr| (addr.clone(), spawn(task(addr.clone()))));
    }
}

/// Keeps a session for actions open, so that a recovery does not have to connect first.
async fn warm(servers: Arc<MysqlServers>, addr: ServerAddr) {
    loop {
        if let Err(error) = servers.warm(&addr, 2000).await {
            tracing::debug!(server = %addr, %error, "failed to open a MySQL session in advance for failover statements");
        }
        tokio::time::sleep(SESSION_CHECK).await;
    }
}

#[cfg(test)]
mod tests;
