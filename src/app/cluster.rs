//! Supervisor of one cluster. Converts the MysqlCluster, its Secrets and its pods into engine inputs, and the engine's
//! view into status. Invalid input is reported as a condition and never causes a crash or a busy loop.

mod exports;
mod lag;
mod ownership;
mod probes;
mod rebuild;
mod report;
mod seldom;
mod tend;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kube::Client;
use tokio::sync::{mpsc, watch};

use super::{
    JobSettings, Shared, evictions,
    feed::{self, Wanted},
    hooks::{self, Hooks},
    jobs::FailoverJobs,
    pictures::Door,
    routes::{self, Routes},
    tasks::{Task, next_round, send_if_changed, spawn},
    tell::Teller,
    world::ClusterWorld,
};
use crate::{
    core::{
        id::{ClusterKey, Epoch, ServerAddr},
        observation::Look,
        status::ClusterView,
    },
    engine::{
        cluster::{Cluster, Inputs, Outputs},
        facts::{Desired, History},
        picture::{Ask, Picture},
        ports::Clock,
        watching::Watching,
    },
    k8s::{
        controller::validate, jobs::Jobs, operations::Operations, records::Records, routing::Routing,
        switchovers::Switchovers,
    },
    mysql::{
        canary::Canary,
        epochs,
        execute::MysqlServers,
        options::Options,
        watch::{Pace, Watch},
    },
    telemetry::event::{Event, cluster::ClusterAccepted},
};

/// Interval between supervisor iterations when nothing changes.
const ROUND: Duration = Duration::from_millis(500);
/// Interval at which the sessions for actions are checked and, if necessary, reopened.
const WARM: Duration = Duration::from_secs(5);
/// Capacity of the channel for cluster state requests to the engine.
const ASKS: usize = 64;
/// Capacity of the channel for probe results to the engine.
pub(super) const LOOKS: usize = 1024;

/// Supervises one cluster until the task is aborted or `wanted` is closed.
pub(super) async fn run(shared: Shared, key: ClusterKey, mut wanted: watch::Receiver<Wanted>) {
    let mut report = report::Report::new(shared.clone(), key.clone());
    let measuring = lag::measure(shared.pictures.clone(), Arc::clone(&shared.metrics), key.clone());
    let _measuring = spawn(measuring);
    let mut engine: Option<Engine> = None;
    let mut ownership = shared.owners.subscribe(&key);
    let shared = Shared { ownership: Some(ownership.clone()), ..shared };
    loop {
        let owned = ownership.borrow_and_update().clone();
        let now = wanted.borrow_and_update().clone();
        match &now.desired {
            Some(desired) => match &mut engine {
                Some(engine) => engine.update(&shared, &key, desired, &now),
                None => engine = Some(Engine::start(&shared, &key, desired, &now)),
            },
            None => engine = None,
        }
        if let Some(engine) = &mut engine {
            engine.list(&shared, &key, &wanted, ownership::refused(&now, &owned));
        }
        if now.refused() {
            shared.owners.withdraw(&key);
        }
        // Boxed, like the other API calls of per-cluster tasks: inline, their state would stay allocated for every cluster.
        Box::pin(report.round(&now, engine.as_ref(), &owned)).await;
        tokio::select! {
            changed = wanted.changed() => if changed.is_err() { return },
            Ok(()) = ownership.changed() => {}
            () = viewed(&mut engine, &key) => {}
            () = tokio::time::sleep(ROUND) => {}
        }
    }
}

/// Waits until the engine's view changes. If the engine task has died, drops the engine and pauses, so that the caller
/// starts a new one without a busy loop.
async fn viewed(engine: &mut Option<Engine>, key: &ClusterKey) {
    let Some(running) = engine else { return std::future::pending().await };
    if running.view.changed().await.is_err() {
        tracing::error!(cluster = %key, "{key}: the task of this cluster has failed, and begins anew");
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
    /// Highest epoch read from the epoch table on the servers. It can be higher than `status.epoch`, for example if the
    /// MysqlCluster was recreated.
    reigned: watch::Receiver<Epoch>,
    hooks: Hooks,
    routes: Routes,
    /// Validated spec that the engine and its helper tasks currently use.
    told: watch::Sender<Arc<validate::Desired>>,
    view: watch::Receiver<Option<ClusterView>>,
    asks: mpsc::Sender<Ask>,
    published: watch::Receiver<Option<Arc<Picture>>>,
    /// Whether the cluster is registered with the HTTP API.
    listed: bool,
    _tasks: Vec<Task>,
}

impl Engine {
    fn start(shared: &Shared, key: &ClusterKey, wanted: &Arc<validate::Desired>, now: &Wanted) -> Self {
        let (desired, desired_receiver) = watch::channel(feed::desired(wanted));
        let (options, options_receiver) = watch::channel(Arc::new(feed::options(&wanted.connect)));
        let (history, history_receiver) = watch::channel(feed::history(&now.objects, key));
        let (routing, routing_receiver) = watch::channel(routing(&shared.client, wanted));
        let (view_sender, view) = watch::channel(None);
        let (watching_sender, watching) = watch::channel(Watching::default());
        let (looks, looks_receiver) = mpsc::channel(LOOKS);
        let clock = shared.clock.clone();
        let timer: Arc<dyn Fn() -> crate::core::time::Mono + Send + Sync> = Arc::new(move || clock.now());
        let servers = MysqlServers::new(options_receiver.clone(), Arc::clone(&timer)).owned_by(&wanted.uid);
        let servers = Arc::new(servers.locking_while(ownership::is_owner(shared.ownership.clone())));
        let (told, told_receiver) = watch::channel(Arc::clone(wanted));
        let hooks = Hooks::new(hooks::Means {
            shared: shared.clone(),
            key: key.clone(),
            records: Records::new(&shared.client, key.clone()),
            switchovers: Switchovers::new(&shared.client, &key.namespace),
            desired: told_receiver.clone(),
            view: view.clone(),
        });
        hooks.read(&now.objects);
        let means = routes::Means {
            shared: shared.clone(),
            key: key.clone(),
            desired: told_receiver.clone(),
            view: view.clone(),
        };
        let (routes, evictions) = (Routes::keep(means.clone()), evictions::run(means));
        let world = world(shared, key, &wanted.uid, Arc::clone(&servers), routing_receiver, hooks.clone());
        let rebuilds = rebuild::Rebuilds {
            shared: shared.clone(),
            key: key.clone(),
            records: Records::new(&shared.client, key.clone()),
            servers: Arc::clone(&servers),
            options: options_receiver.clone(),
            desired: told_receiver,
            history: history_receiver.clone(),
            view: view.clone(),
        };
        let rebuilds = rebuild::Keeper::new(rebuilds).run();
        let (asks, asks_receiver) = mpsc::channel(ASKS);
        let (picture, published) = watch::channel(None);
        let owning = ownership::report(shared.owners.clone(), key.clone(), published.clone(), history.subscribe());
        let inputs =
            Inputs { looks: looks_receiver, desired: desired_receiver, history: history_receiver, asks: asks_receiver };
        let outputs = Outputs { view: view_sender, watching: watching_sender, picture };
        let task = Cluster::new(key.clone(), &shared.identity, world, inputs, outputs).run();
        let (seen, seen_receiver) = mpsc::channel(LOOKS);
        let relay = probes::relay(key.clone(), Arc::clone(&shared.metrics), seen_receiver, looks);
        let (newest, reigned) = watch::channel(Epoch(0));
        let watches = watches(watching, options_receiver, seen, timer, servers, newest);
        ClusterAccepted { cluster: key, servers: wanted.policy.servers.len() }.emit(&shared.metrics);
        let _tasks = vec![
            spawn(task),
            spawn(watches),
            spawn(relay),
            spawn(owning),
            spawn(rebuilds),
            spawn(evictions),
            spawn(hooks.clone().detections()),
        ];
        let listed = false;
        Self { desired, options, history, routing, reigned, hooks, routes, told, view, asks, published, listed, _tasks }
    }

    /// Lists the cluster in the HTTP API, or as `refused`, so that a request by server address finds only the owner.
    fn list(&mut self, shared: &Shared, key: &ClusterKey, wanted: &watch::Receiver<Wanted>, refused: Option<Wanted>) {
        let listed = std::mem::replace(&mut self.listed, refused.is_none());
        if refused.is_some() {
            shared.pictures.refuse(key, refused);
            shared.pictures.close(key);
        } else if !listed {
            let door = Door::new(self.view.clone(), self.asks.clone(), wanted.clone());
            shared.pictures.open(key, door.publishing(self.published.clone()));
            shared.pictures.refuse(key, None);
        }
    }

    fn update(&mut self, shared: &Shared, key: &ClusterKey, wanted: &Arc<validate::Desired>, now: &Wanted) {
        // Recompute the history even if no object changed, because it also depends on the age of the records.
        self.history.send_replace(feed::history(&now.objects, key));
        self.hooks.read(&now.objects);
        let reigned = *self.reigned.borrow();
        self.desired.send_if_modified(|desired| {
            let older = desired.epoch < reigned;
            desired.epoch = desired.epoch.max(reigned);
            older
        });
        if Arc::ptr_eq(&self.told.borrow(), wanted) {
            return;
        }
        let options = feed::options(&wanted.connect);
        self.options.send_if_modified(|old| {
            let changed = !feed::same_options(old, &options);
            if changed {
                *old = Arc::new(options);
            }
            changed
        });
        let desired = feed::desired(wanted);
        self.desired.send_replace(Desired { epoch: desired.epoch.max(reigned), ..desired });
        if self.told.borrow().routing != wanted.routing {
            self.routing.send_replace(routing(&shared.client, wanted));
        } else if let Some(routing) = &*self.routing.borrow() {
            routing.set_leaving(wanted.leaving.keys().cloned());
        }
        self.told.send_replace(Arc::clone(wanted));
    }
}

/// Builds the ports through which the cluster's engine task reaches MySQL and Kubernetes.
fn world(
    shared: &Shared,
    key: &ClusterKey,
    uid: &str,
    servers: Arc<MysqlServers>,
    routing: watch::Receiver<Option<Arc<Routing>>>,
    hooks: Hooks,
) -> Arc<ClusterWorld> {
    Arc::new(ClusterWorld {
        servers,
        records: Records::new(&shared.client, key.clone()).with_finalizers(shared.turns.clone()),
        switchovers: Switchovers::new(&shared.client, &key.namespace),
        operations: Some(Operations::new(&shared.client, &key.namespace)),
        routing,
        hooks: Some(hooks),
        right: Arc::new(shared.clone()),
        jobs: jobs(shared, key, uid),
        clock: shared.clock.clone(),
        metrics: Arc::clone(&shared.metrics),
        teller: Teller::new(key.clone(), uid, shared.events.clone()),
        ending: shared.ending.clone(),
        turns: shared.turns.clone(),
    })
}

/// Returns the factory for the cluster's failover Jobs, or `None` if Jobs are disabled.
fn jobs(shared: &Shared, key: &ClusterKey, uid: &str) -> Option<FailoverJobs> {
    let JobSettings { setup, tier } = shared.jobs.clone()?;
    Some(FailoverJobs { jobs: Jobs::new(&shared.client, setup), key: key.clone(), uid: uid.to_owned(), tier })
}

/// Returns the manager of the primary Service, or `None` if the spec requests no such Service.
pub(super) fn routing(client: &Client, wanted: &validate::Desired) -> Option<Arc<Routing>> {
    let routing = Routing::new(client, wanted.key.clone(), &wanted.uid, wanted.routing.clone()?);
    routing.set_leaving(wanted.leaving.keys().cloned());
    Some(Arc::new(routing))
}

/// Runs two tasks per server: one probes it at the interval that the engine requests, and one keeps a session open for
/// actions. Also runs the write canary and the epoch table tasks on the servers that the engine selects.
pub(super) async fn watches(
    mut watching: watch::Receiver<Watching>,
    options: watch::Receiver<Arc<Options>>,
    looks: mpsc::Sender<(ServerAddr, Look)>,
    now: Arc<dyn Fn() -> crate::core::time::Mono + Send + Sync>,
    servers: Arc<MysqlServers>,
    newest: watch::Sender<Epoch>,
) {
    let mut running: BTreeMap<ServerAddr, (watch::Sender<Pace>, Vec<Task>)> = BTreeMap::new();
    let mut canary: Option<(ServerAddr, Task)> = None;
    let mut prepared: Option<(ServerAddr, Task)> = None;
    let mut reigned: Option<(ServerAddr, Task)> = None;
    while !looks.is_closed() {
        let wanted = watching.borrow_and_update().clone();
        keep_at(&mut canary, wanted.canary.as_ref(), |addr| Canary { addr, options: options.clone() }.run());
        keep_at(&mut prepared, wanted.prepared.as_ref(), |addr| epochs::prepare(addr, options.clone()));
        keep_at(&mut reigned, wanted.reigned.as_ref(), |addr| epochs::read(addr, options.clone(), newest.clone()));
        running.retain(|addr, _| wanted.servers.contains_key(addr));
        servers.keep_only(|addr| wanted.servers.contains_key(addr));
        for (addr, interval_ms) in &wanted.servers {
            let pace = Pace {
                interval_ms: *interval_ms,
                answer_ms: wanted.answer_ms,
                hurry_ms: wanted.hurry_ms,
                held: wanted.primary.as_ref() == Some(addr),
                closes: wanted.closes.as_ref() == Some(addr),
                lag: wanted.lag,
            };
            match running.get(addr) {
                Some((sender, tasks)) if !tasks.iter().any(|task| task.is_finished()) => {
                    send_if_changed(sender, pace);
                    continue;
                }
                Some(_) => tracing::error!(server = %addr, "the watch of {addr} has failed, and begins anew"),
                None => {}
            }
            let (sender, receiver) = watch::channel(pace);
            let task = Watch {
                addr: addr.clone(),
                options: options.clone(),
                pace: receiver,
                looks: looks.clone(),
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

/// Keeps one task running for the `wanted` server, and aborts the task of the previous server.
fn keep_at<F: Future<Output = ()> + Send + 'static>(
    running: &mut Option<(ServerAddr, Task)>,
    wanted: Option<&ServerAddr>,
    task: impl FnOnce(ServerAddr) -> F,
) {
    if running.as_ref().map(|(addr, _)| addr) != wanted {
        *running = wanted.map(|addr| (addr.clone(), spawn(task(addr.clone()))));
    }
}

/// Keeps a session for actions open, so that a recovery does not have to connect first.
async fn warm(servers: Arc<MysqlServers>, addr: ServerAddr) {
    loop {
        if let Err(error) = servers.warm(&addr, 2000).await {
            tracing::debug!(server = %addr, "no session for actions: {error}");
        }
        tokio::time::sleep(WARM).await;
    }
}

#[cfg(test)]
mod tests;
