//! Runs one supervisor per MysqlCluster, and refuses failover, switchover and operation requests for clusters that do
//! not exist.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use baton_client::records::{history::ended, translate::recovery_of};
use futures::future::join;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::supervisor;
use crate::{
    controllers::{
        cluster::{
            ClusterController,
            change::{Change, ClusterChange, InForce, Refusal},
            leadership,
        },
        failover::orphans::Orphans,
        model::resources::{ClusterResources, Objects},
        shared::{Shared, remote, shards},
        tasks::{Task, spawn},
    },
    core::{failover::recovery::Phase, model::id::ClusterKey},
    telemetry::{
        event::{
            Event,
            cluster::{ClusterMoved, ClusterRemoved, InvalidCluster},
        },
        metrics::RecoveryOutcome,
    },
};

/// Time after which the metrics of a cluster that moved to other replicas are removed.
const METRICS_LINGER: Duration = Duration::from_secs(1);

/// Existing cluster and its supervisor task.
struct Supervised {
    resources: watch::Sender<ClusterResources>,
    task: Option<Task>,
}

/// Dispatches changes from the controller to the supervisors of all clusters.
struct Supervisor<'a> {
    shared: &'a Shared,
    clusters: BTreeMap<ClusterKey, Supervised>,
    objects: BTreeMap<ClusterKey, Objects>,
    /// Tasks that refuse failover, switchover and operation requests for clusters that do not exist.
    orphans: Orphans,
    /// Whether the initial list of MysqlFailover records has been read. A supervisor that starts after that knows of
    /// all unfinished recoveries.
    started: bool,
}

/// Runs one supervisor per cluster. When `stop` is cancelled, lets running recoveries finish first. `controller` keeps
/// delivering `changes` during that wait, because a leader that is shutting down must still learn that a cluster was
/// paused.
pub(crate) async fn supervise(
    shared: &Shared,
    controller: ClusterController,
    changes: mpsc::Receiver<ClusterChange>,
    ready: &watch::Sender<bool>,
    stop: &CancellationToken,
) {
    let (synced, stop_controller) = (controller.synced(), CancellationToken::new());
    let _stop_controller = stop_controller.clone().drop_guard();
    tokio::spawn(controller.run(stop_controller));
    dispatch(shared, changes, synced, ready, stop).await;
}

/// Processes changes until the channel closes, or until `stop` is cancelled and running recoveries have finished. No
/// supervisor starts before the MysqlFailover records have been read.
pub(crate) async fn dispatch(
    shared: &Shared,
    mut changes: mpsc::Receiver<ClusterChange>,
    mut synced: watch::Receiver<bool>,
    ready: &watch::Sender<bool>,
    stop: &CancellationToken,
) {
    let mut supervisor = Supervisor {
        shared,
        clusters: BTreeMap::new(),
        objects: BTreeMap::new(),
        orphans: Orphans::default(),
        started: false,
    };
    let ended = async {
        stop.cancelled().await;
        leadership::drain_recoveries(shared).await;
    };
    let mut ended = std::pin::pin!(ended);
    loop {
        tokio::select! {
            () = &mut ended => return,
            change = changes.recv() => match change {
                Some(change) => supervisor.apply(change),
                None => return,
            },
            Ok(()) = synced.changed() => {}
        }
        if !supervisor.started && *synced.borrow() && changes.is_empty() {
            supervisor.start_all();
            ready.send_replace(true);
        }
    }
}

impl Supervisor<'_> {
    fn start_all(&mut self) {
        self.started = true;
        for (key, entry) in &mut self.clusters {
            entry.start(self.shared, key);
        }
        for key in self.objects.keys().cloned().collect::<Vec<_>>() {
            self.update_orphan(&key);
        }
    }

    /// Starts or updates the task that refuses requests for a missing cluster. Stops it if the cluster exists or no
    /// object refers to it.
    fn update_orphan(&mut self, key: &ClusterKey) {
        match self.objects.get(key) {
            Some(objects) if self.started && !self.clusters.contains_key(key) => {
                self.orphans.update(self.shared, key, objects.clone());
            }
            _ => self.orphans.remove(key),
        }
    }

    fn monitors(&self, key: &ClusterKey) -> bool {
        self.shared.shards.as_ref().is_none_or(|shards| shards.term(key).borrow().is_some())
    }

    fn apply(&mut self, ClusterChange { key, what }: ClusterChange) {
        match what {
            Change::Gone => {
                self.clusters.remove(&key);
                ClusterRemoved { cluster: &key }.emit(&self.shared.metrics);
                self.update_orphan(&key);
            }
            Change::Records(records) => {
                let before = self.objects.get(&key).map(|objects| Arc::clone(&objects.records)).unwrap_or_default();
                // Every operator replica counts finished recoveries from the MysqlFailover records, whichever process
                // executed them, because the metrics of a Job are never scraped.
                if self.started && self.clusters.contains_key(&key) && self.monitors(&key) {
                    for (phase, record) in ended(&before, &records) {
                        // A successful first start must not raise the alert for a recovery.
                        let uneventful = record.is_first_start() && phase == Phase::Succeeded;
                        let outcome = RecoveryOutcome::of(phase).filter(|_| !uneventful);
                        outcome.into_iter().for_each(|outcome| self.shared.metrics.recovered(&key, outcome));
                        // Only the leader reports the durations and the trace, to avoid duplicates.
                        if self.shared.leads_cluster(&key) {
                            recovery_of(record).iter().for_each(|it| self.shared.metrics.recovery_durations(it));
                            self.shared.traces.ended(&key, record, &self.shared.metrics);
                        }
                    }
                }
                self.update_objects(&key, |objects| objects.records = Arc::new(records));
            }
            Change::Switchovers(all) => self.update_objects(&key, |objects| objects.switchovers = Arc::new(all)),
            Change::Operations(all) => self.update_objects(&key, |objects| objects.operations = Arc::new(all)),
            Change::Spec(InForce { desired, refusal }) => {
                if self.monitors(&key) {
                    report_validity(self.shared, &key, refusal.as_ref());
                }
                self.entry(&key).resources.send_modify(|it| (it.desired, it.refusal) = (desired, refusal));
            }
        }
        let resources = self.clusters.get(&key).map(|entry| entry.resources.borrow().clone());
        self.shared.registry.refuse(&key, resources.filter(ClusterResources::refused));
    }

    /// Applies a change to the MysqlFailover, MysqlSwitchover or MysqlOperation objects of a cluster, and passes it to
    /// the cluster's supervisor.
    fn update_objects(&mut self, key: &ClusterKey, change: impl FnOnce(&mut Objects)) {
        let objects = self.objects.entry(key.clone()).or_default();
        change(objects);
        if let Some(entry) = self.clusters.get(key) {
            entry.resources.send_modify(|resources| resources.objects = objects.clone());
        }
        if objects.is_empty() {
            self.objects.remove(key);
        }
        self.update_orphan(key);
    }

    /// Returns the supervisor of the cluster `key`, and starts it if necessary.
    fn entry(&mut self, key: &ClusterKey) -> &mut Supervised {
        self.orphans.remove(key);
        let objects = self.objects.get(key).cloned().unwrap_or_default();
        let entry = self.clusters.entry(key.clone()).or_insert_with(|| Supervised::new(objects));
        if self.started && entry.task.is_none() {
            entry.start(self.shared, key);
        }
        entry
    }
}

impl Supervised {
    fn new(objects: Objects) -> Self {
        Self { resources: watch::Sender::new(ClusterResources { objects, ..ClusterResources::default() }), task: None }
    }

    fn start(&mut self, shared: &Shared, key: &ClusterKey) {
        let (process, cluster, resources) = (shared.clone(), key.clone(), self.resources.subscribe());
        let term = move |term| run_term(term, process.clone(), cluster.clone(), resources.clone());
        let span = tracing::error_span!("supervise", cluster = %key);
        self.task = Some(span.in_scope(|| spawn(shards::each_term(shared.clone(), key.clone(), term))));
    }
}

/// Reports in the log and the metrics whether a cluster's spec is valid.
fn report_validity(shared: &Shared, cluster: &ClusterKey, refusal: Option<&Refusal>) {
    match refusal.map(|refusal| &refusal.problem) {
        Some(problem) => {
            InvalidCluster { cluster, reason: &problem.category, message: &problem.message }.emit(&shared.metrics)
        }
        None => shared.metrics.condition(cluster, "Stalled", Some(false)),
    }
}

/// Supervises a cluster, or only lists it in the HTTP API while it belongs to the shard of other replicas.
async fn run_term(
    term: Option<Shared>,
    process: Shared,
    key: ClusterKey,
    resources: watch::Receiver<ClusterResources>,
) {
    match (term, &process.shards) {
        (Some(shared), None) => Box::pin(supervisor::run(shared, key, resources)).await,
        (Some(shared), Some(_)) => {
            shared.owners.resume(&key);
            report_validity(&shared, &key, resources.borrow().refusal.as_ref());
            Box::pin(supervisor::run(shared, key, resources)).await;
        }
        (None, Some(shards)) => {
            process.owners.leave(&key);
            let forget = async {
                // The aborted tasks of the last term can still set a metric for a moment.
                tokio::time::sleep(METRICS_LINGER).await;
                ClusterMoved { cluster: &key }.emit(&process.metrics);
            };
            join(remote::register(&process.registry, shards, &key, resources), forget).await;
        }
        (None, None) => {}
    }
}
