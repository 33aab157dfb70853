//! A supervisor for every cluster that there is, and somebody who answers for those that there are not.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::{
    AbortOnDrop, Shared, cluster,
    feed::{Objects, Wanted},
    leading,
    orphans::Orphans,
};
use crate::{
    core::id::ClusterKey,
    k8s::{
        controller::{
            change::{Change, ClusterChange},
            mysql_cluster::Controller,
        },
        records::history::ended,
    },
    telemetry::{
        event::{
            Event,
            cluster::{ClusterRemoved, InvalidCluster},
        },
        metrics::RecoveryOutcome,
    },
};

/// A cluster that is known.
struct Known {
    uid: Option<String>,
    wanted: watch::Sender<Wanted>,
    task: Option<AbortOnDrop>,
}

/// All clusters that are known.
struct Supervisor<'a> {
    shared: &'a Shared,
    clusters: BTreeMap<ClusterKey, Known>,
    objects: BTreeMap<ClusterKey, Objects>,
    /// Who answers what is asked of clusters that are not known.
    orphans: Orphans,
    /// Records were read: whoever starts now knows of unfinished recoveries.
    open: bool,
}

/// Keeps a supervisor for every cluster that there is, and lets them end what they are about when `stop` is cancelled. `controller`
/// tells `changes` until then: also a leader that is about to stop must learn that a cluster is paused.
pub(super) async fn supervise(
    shared: &Shared,
    controller: Controller,
    changes: mpsc::Receiver<ClusterChange>,
    ready: &watch::Sender<bool>,
    stop: &CancellationToken,
) {
    let (synced, over) = (controller.synced(), CancellationToken::new());
    let _over = over.clone().drop_guard();
    let leading = shared.clone();
    // Only the holder of the Lease writes, and it has listed all objects and records before it took the Lease.
    let finalizers = controller.finalizers().run(shared.showing.clone(), move || leading.leads());
    let _finalizers = AbortOnDrop(tokio::spawn(finalizers));
    tokio::spawn(controller.run(over));
    follow(shared, changes, synced, ready, stop).await;
}

/// Takes changes until nobody tells any more, or `stop` is cancelled and nothing is under way. No cluster is served before the records
/// were read.
pub(super) async fn follow(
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
        open: false,
    };
    let ended = async {
        stop.cancelled().await;
        leading::finish(shared).await;
    };
    let mut ended = std::pin::pin!(ended);
    loop {
        tokio::select! {
            () = &mut ended => return,
            change = changes.recv() => match change {
                Some(change) => supervisor.take(change),
                None => return,
            },
            Ok(()) = synced.changed() => {}
        }
        if !supervisor.open && *synced.borrow() && changes.is_empty() {
            supervisor.open();
            ready.send_replace(true);
        }
    }
}

impl Supervisor<'_> {
    fn open(&mut self) {
        self.open = true;
        for (key, known) in &mut self.clusters {
            known.start(self.shared, key);
        }
        for key in self.objects.keys().cloned().collect::<Vec<_>>() {
            self.adopt(&key);
        }
    }

    /// Somebody has to answer what is asked of a cluster that is not known.
    fn adopt(&mut self, key: &ClusterKey) {
        match self.objects.get(key) {
            Some(objects) if self.open && !self.clusters.contains_key(key) => {
                self.orphans.update(self.shared, key, objects.clone());
            }
            _ => self.orphans.remove(key),
        }
    }

    fn take(&mut self, ClusterChange { key, what }: ClusterChange) {
        match what {
            Change::Gone => {
                self.clusters.remove(&key);
                ClusterRemoved { cluster: &key }.emit(&self.shared.metrics);
                self.adopt(&key);
            }
            Change::Records(records) => {
                let before = self.objects.get(&key).map(|objects| Arc::clone(&objects.records)).unwrap_or_default();
                // By every replica, and whoever carried it out: a Job counts nothing that anybody reads.
                if self.open && self.clusters.contains_key(&key) {
                    for (phase, record) in ended(&before, &records) {
                        let outcome = RecoveryOutcome::of(phase);
                        outcome.into_iter().for_each(|outcome| self.shared.metrics.recovered(&key, outcome));
                        // One trace is enough: that of who leads.
                        if self.shared.leads() {
                            self.shared.traces.ended(&key, record, &self.shared.metrics);
                        }
                    }
                }
                self.renew(&key, |objects| objects.records = Arc::new(records));
            }
            Change::Switchovers(all) => self.renew(&key, |objects| objects.switchovers = Arc::new(all)),
            Change::Operations(all) => self.renew(&key, |objects| objects.operations = Arc::new(all)),
            Change::Desired(desired) => {
                self.shared.metrics.condition(&key, "Stalled", Some(false));
                let uid = Some(desired.uid.clone());
                let desired = Arc::new(*desired);
                self.known(&key, uid).wanted.send_modify(|wanted| {
                    wanted.desired = Some(desired);
                    wanted.refusal = None;
                });
            }
            Change::Invalid(refusal) => {
                let (reason, message) = (&*refusal.problem.category, &*refusal.problem.message);
                InvalidCluster { cluster: &key, reason, message }.emit(&self.shared.metrics);
                self.known(&key, None).wanted.send_modify(|wanted| {
                    wanted.desired = wanted.desired.take().filter(|_| !refusal.stop);
                    wanted.refusal = Some(refusal);
                });
            }
        }
        let wanted = self.clusters.get(&key).map(|known| known.wanted.borrow().clone());
        self.shared.pictures.refuse(&key, wanted.filter(Wanted::refused));
    }

    /// Objects about a cluster changed.
    fn renew(&mut self, key: &ClusterKey, change: impl FnOnce(&mut Objects)) {
        let objects = self.objects.entry(key.clone()).or_default();
        change(objects);
        if let Some(known) = self.clusters.get(key) {
            known.wanted.send_modify(|wanted| wanted.objects = objects.clone());
        }
        if objects.is_empty() {
            self.objects.remove(key);
        }
        self.adopt(key);
    }

    /// The cluster `key`; another object of the same name is another cluster.
    fn known(&mut self, key: &ClusterKey, uid: Option<String>) -> &mut Known {
        let other = |known: &Known| known.uid.is_some() && uid.is_some() && known.uid != uid;
        if self.clusters.get(key).is_some_and(other) {
            self.clusters.remove(key);
        }
        self.orphans.remove(key);
        let objects = self.objects.get(key).cloned().unwrap_or_default();
        let known = self.clusters.entry(key.clone()).or_insert_with(|| {
            let wanted = Wanted { objects, ..Wanted::default() };
            Known { uid: None, wanted: watch::Sender::new(wanted), task: None }
        });
        known.uid = uid.or(known.uid.take());
        if self.open && known.task.is_none() {
            known.start(self.shared, key);
        }
        known
    }
}

impl Known {
    fn start(&mut self, shared: &Shared, key: &ClusterKey) {
        let task = cluster::run(shared.clone(), key.clone(), self.wanted.subscribe());
        self.task = Some(AbortOnDrop(tokio::spawn(task)));
    }
}
