//! Fake clusters for the web page tests. Their status is computed by the operator's real code, and actions on the page
//! modify them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicBool},
};

use baton::{
    api::{
        MysqlCluster, MysqlClusterStatus, MysqlFailover, MysqlOperation, MysqlOperationSpec, MysqlRegistrationSpec,
        MysqlSwitchover, MysqlSwitchoverSpec,
        mysql_registration::{AuditEntry, Tag},
    },
    controllers::cluster::status::{StatusInput, render},
    core::{
        failover::switchover,
        model::{
            id::{ClusterKey, Epoch},
            observation::{FailureKind, SemiSyncSource, ThreadError},
            policy::Policy,
        },
    },
    engine::{
        cluster_state::ClusterState,
        decide::decide,
        facts::{Desired, Facts, History},
    },
    http::{
        orchestrator::{ActionResult, operations::ActionRequest},
        ui::{Change, Cluster, Source},
    },
    testing::snapshot::{self, addr, policy},
};
use futures::{FutureExt, future::BoxFuture};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

/// One fake cluster.
pub struct FakeCluster {
    pub seen: snapshot::Cluster,
    pub policy: Policy,
    pub object: MysqlCluster,
    pub records: Vec<MysqlFailover>,
    pub operations: Vec<MysqlOperation>,
    pub registered: Arc<MysqlRegistrationSpec>,
    pub epoch: u64,
    /// Cluster state as of the last status update.
    pub picture: Option<Arc<ClusterState>>,
    /// Whether to simulate a cluster that no operator has probed.
    pub unseen: bool,
}

/// All fake clusters and a log of the requested actions.
#[derive(Default)]
pub struct World {
    pub clusters: Mutex<BTreeMap<ClusterKey, FakeCluster>>,
    pub asked: Mutex<Vec<String>>,
    /// Audit entries for enabling and disabling recoveries globally.
    pub switched: Mutex<Vec<AuditEntry>>,
    /// Whether to simulate that no operator replica is the leader.
    pub leaderless: AtomicBool,
}

/// Author that is recorded for changes made through the API.
pub const ANN: &str = "ann at 192.0.2.7";

pub fn key(name: &str) -> ClusterKey {
    ClusterKey { namespace: "prod".to_owned(), name: name.to_owned() }
}

fn ago(minutes: i64) -> Timestamp {
    Timestamp::now() - SignedDuration::from_mins(minutes)
}

impl FakeCluster {
    /// Creates a healthy cluster with a primary and `replicas` replicas.
    pub fn new(name: &str, replicas: usize) -> Self {
        let mut seen = snapshot::Cluster::default();
        let server = |number: usize| format!("{name}-db-{number}");
        seen.add(&server(1));
        for number in 2..=replicas + 1 {
            seen.add(&server(number));
            seen.follow(&server(number), &server(1));
        }
        seen.snapshot.primary = Some(addr(&server(1)));
        let object = json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
            "metadata": { "name": name, "namespace": "prod", "generation": 1, "uid": name },
            "spec": { "credentials": { "secretName": name }, "servers": [{ "host": server(1) }], "domain": format!("{name}.db.example") },
        });
        let mut made = Self {
            seen,
            policy: Policy { cluster_name: name.to_owned(), ..policy() },
            object: serde_json::from_value(object).unwrap(),
            records: Vec::new(),
            operations: Vec::new(),
            registered: Arc::default(),
            epoch: 3,
            picture: None,
            unseen: false,
        };
        made.probe(3);
        made.update_status(ago(60 * 24 * 3));
        made
    }

    /// Probes all servers `times` times, one second apart.
    pub fn probe(&mut self, times: usize) {
        for _ in 0..times {
            self.seen.advance(1000);
            self.seen.look();
        }
    }

    /// Updates the cluster's status from the probe results, as the operator does.
    pub fn update_status(&mut self, now: Timestamp) {
        let picture = self.now();
        let shown = StatusInput {
            generation: Some(1),
            cluster_name: self.policy.cluster_name.clone(),
            domain: self.object.spec.domain.clone(),
            view: picture.view.clone(),
            instructions: BTreeMap::new(),
            exports: BTreeMap::new(),
            last_failover: baton::controllers::failover::records::history::summary(
                &self.records,
                &self.policy.cluster_name,
                false,
            ),
            last_switchover: baton::controllers::failover::records::history::summary(
                &self.records,
                &self.policy.cluster_name,
                true,
            ),
            problem: None,
            routing: None,
            routes: None,
        };
        let before: MysqlClusterStatus = self.object.status.take().unwrap_or_default();
        self.object.status = Some(render(&shown, &before, now));
        self.picture = Some(Arc::new(picture));
    }

    fn now(&self) -> ClusterState {
        let snapshot = self.seen.snapshot.clone();
        let desired = Desired::new(self.policy.clone(), snapshot.primary.clone(), Epoch(self.epoch));
        let facts = Facts {
            desired: &desired,
            history: &History::default(),
            epoch: Epoch(self.epoch),
            opening: false,
            request: None,
            recovering: None,
            relocations: &[],
            readers: None,
        };
        let view = Some(decide(&snapshot, &facts).view);
        ClusterState::new(snapshot, self.policy.clone(), History::default(), view)
    }

    fn cluster(&self, key: &ClusterKey) -> Cluster {
        Cluster {
            key: key.clone(),
            object: Arc::new(self.object.clone()),
            records: Arc::new(self.records.clone()),
            switchovers: Arc::default(),
            registered: Arc::clone(&self.registered),
            picture: self.picture.clone().filter(|_| !self.unseen),
        }
    }
}

/// Builds an operation that has just succeeded.
fn operation(request: &MysqlOperationSpec) -> MysqlOperation {
    let made = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlOperation", "spec": request,
        "metadata": { "name": "page-7", "creationTimestamp": made }, "status": { "phase": "Succeeded" } });
    serde_json::from_value(object).unwrap()
}

/// Builds a failover record of the cluster `name` that began `minutes` ago and is in `phase`.
pub fn failover(name: &str, phase: &str, minutes: i64) -> MysqlFailover {
    let server = |number: u32| format!("{name}-db-{number}:3306");
    let step = |step: &str, number, started: i64, took: i64| json!({ "step": step, "server": server(number), "startedMs": started, "tookMs": took, "outcome": "Done" });
    let mut failed = step("Repoint", 4, 1302, 112);
    (failed["outcome"], failed["reason"]) = (json!("Failed"), json!("lost connection"));
    let ended = phase == "Succeeded";
    let mut steps = vec![step("StopReceiver", 2, 512, 8), step("StopReceiver", 3, 512, 11), step("Claim", 2, 530, 5)];
    let mut timings = json!({ "detected": 500, "recorded": 510, "fenced": 521, "chosen": 522 });
    if ended {
        steps.extend([step("Unfence", 2, 690, 50), failed, step("Repoint", 3, 760, 220)]);
        (timings["writable"], timings["routed"], timings["completed"]) = (json!(740), json!(762), json!(1500));
    }
    let record = json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
        "metadata": { "name": format!("{name}-4"), "namespace": "prod", "creationTimestamp": ago(minutes).strftime("%Y-%m-%dT%H:%M:%SZ").to_string() },
        "spec": { "clusterName": name, "cause": { "analysis": "DeadPrimary", "server": server(1) } },
        "status": {
            "phase": phase, "epoch": 4, "startedAt": ago(minutes).strftime("%Y-%m-%dT%H:%M:%SZ").to_string(), "executor": "baton-0",
            "evidence": [
                { "server": server(2), "saw": "the receiver thread is reconnecting after error 2003", "atMs": -120 },
                { "server": server(1), "saw": "refuses connections (3 probes)", "atMs": 0 },
            ],
            "candidates": [
                { "server": server(2), "verdict": "Chosen", "reason": "rule Neutral, has all known transactions" },
                { "server": server(3), "verdict": "Eligible", "reason": "rule Neutral, lacks 4 transactions" },
                { "server": server(4), "verdict": "Excluded", "reason": "rule MustNot" },
            ],
            "oldPrimary": server(1), "newPrimary": server(2), "lost": { "known": "None", "count": 0 },
            "steps": steps, "timings": timings,
            "hooks": [
                { "name": "notify-platform", "on": "PostFailover", "job": format!("{name}-4-hook-1"), "outcome": if ended { "Succeeded" } else { "Pending" } },
                { "name": "page-on-call", "on": "PostFailover", "job": format!("{name}-4-hook-2"), "outcome": if ended { "Failed" } else { "Pending" },
                  "message": ended.then_some("exit code 22: curl: (22) The requested URL returned error: 500") },
            ],
        },
    });
    serde_json::from_value(record).unwrap()
}

/// Builds a cluster whose primary is dead and whose failover is running.
fn dying() -> FakeCluster {
    let mut made = FakeCluster::new("billing", 3);
    made.seen.fail("billing-db-1", FailureKind::Refused);
    for number in 2..=4 {
        made.seen.lose_source(&format!("billing-db-{number}"));
    }
    made.probe(4);
    made.records = vec![failover("billing", "Promoting", 0)];
    made
}

/// Builds a cluster in which one replica's applier has stopped and another replica lags.
fn degraded() -> FakeCluster {
    let mut made = FakeCluster::new("crm", 3);
    let channel = &mut made.seen.server("crm-db-3").observation.channels[0];
    channel.applier_running = false;
    channel.applier_error =
        Some(ThreadError { code: 1062, message: "Duplicate entry '7' for key 'PRIMARY'".to_owned() });
    made.seen.server("crm-db-4").observation.channels[0].seconds_behind = Some(42);
    made.probe(3);
    made
}

/// Builds a cluster after a failover, with semi-sync and an intermediate primary.
fn recovered() -> FakeCluster {
    let mut made = FakeCluster::new("shop", 4);
    let source = SemiSyncSource {
        enabled: true,
        active: true,
        clients: 2,
        replicas: None,
        wait_count: 1,
        after_sync: true,
        timeout_ms: SemiSyncSource::TIMEOUT_LOSSLESS_MS,
        wait_no_replica: true,
        waiting: 0,
    };
    made.seen.server("shop-db-1").observation.semi_sync.source = Some(source.clone());
    for number in 2..=3 {
        let semi_sync = &mut made.seen.server(&format!("shop-db-{number}")).observation.semi_sync;
        (semi_sync.replica_enabled, semi_sync.replica_active) = (Some(true), true);
        semi_sync.source = Some(SemiSyncSource { enabled: false, active: false, clients: 0, ..source.clone() });
    }
    made.seen.server("shop-db-5").observation.channels.clear();
    made.seen.follow("shop-db-5", "shop-db-2");
    made.probe(3);
    made.records = vec![failover("shop", "Succeeded", 60 * 30)];
    let tag = |registered: &mut MysqlRegistrationSpec| {
        let (server, name) = ("shop-db-5:3306".to_owned(), "role".to_owned());
        registered.tags.push(Tag { server, name, value: "reports".to_owned() });
        Ok(())
    };
    made.registered = Arc::new(made.registered.changed(ago(45), ANN, tag).unwrap());
    made
}

fn paused_cluster() -> FakeCluster {
    let mut made = FakeCluster::new("mail", 1);
    made.policy.paused = true;
    made.object.spec.paused = true;
    made
}

impl World {
    /// Creates one cluster in each state, then adds healthy clusters until there are `count`.
    pub fn of(count: usize) -> Arc<Self> {
        let mut unseen = FakeCluster::new("wiki", 1);
        (unseen.unseen, unseen.object.status) = (true, None);
        let mut all = vec![dying(), degraded(), recovered(), paused_cluster()];
        for (made, minutes) in all.iter_mut().zip([0, 12, 90, 300]) {
            made.update_status(ago(minutes));
        }
        all.push(unseen);
        all.extend((all.len()..count).map(|number| FakeCluster::new(&format!("tenant-{number:03}"), 2)));
        let named = all.into_iter().map(|made| (key(&made.policy.cluster_name), made));
        Arc::new(Self { clusters: Mutex::new(named.collect()), ..Self::default() })
    }

    pub fn made(&self) -> MutexGuard<'_, BTreeMap<ClusterKey, FakeCluster>> {
        self.clusters.lock().unwrap()
    }

    /// Modifies a cluster, probes it and updates its status.
    pub fn change(&self, name: &str, change: impl FnOnce(&mut FakeCluster)) {
        let mut clusters = self.made();
        let made = clusters.get_mut(&key(name)).unwrap();
        change(made);
        made.probe(1);
        made.update_status(Timestamp::now());
    }

    /// Returns and clears the log of requested actions.
    pub fn asked(&self) -> String {
        std::mem::take(&mut *self.asked.lock().unwrap()).join("\n")
    }

    pub fn log_request(&self, what: &impl std::fmt::Debug) {
        self.asked.lock().unwrap().push(format!("{what:?}"));
    }
}

impl Source for World {
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        async { self.made().iter().map(|(key, made)| made.cluster(key)).collect() }.boxed()
    }

    fn one(&self, key: ClusterKey) -> BoxFuture<'_, Option<Cluster>> {
        async move { self.made().get(&key).map(|made| made.cluster(&key)) }.boxed()
    }

    fn check(&self, key: &ClusterKey, request: MysqlSwitchoverSpec) -> BoxFuture<'_, Result<MysqlSwitchover, String>> {
        assert!(request.dry_run, "a plan must be a dry run");
        let to = match request.to.as_ref().map(|to| to.parse()).transpose() {
            Ok(to) => to,
            Err(wrong) => return async move { Err(format!("{wrong}")) }.boxed(),
        };
        let clusters = self.made();
        let made = &clusters[key];
        let Some(checked) = switchover::check(to.as_ref(), &made.seen.snapshot, &made.policy) else {
            return async { Err("not all servers have been probed yet".to_owned()) }.boxed();
        };
        let checks = checked.checks.iter();
        let checks = checks.map(|check| json!({ "name": check.name, "passed": check.passed, "detail": check.detail }));
        let phase = if checked.servers().is_some() { "Succeeded" } else { "Refused" };
        let mut result = MysqlSwitchover::new("dry", request);
        let status: Value = json!({
            "phase": phase, "from": checked.from.as_ref().map(ToString::to_string), "to": checked.to.as_ref().map(ToString::to_string),
            "checks": checks.collect::<Vec<_>>(), "message": (phase == "Refused").then(|| checked.objections()),
        });
        result.status = Some(serde_json::from_value(status).unwrap());
        async move { Ok(result) }.boxed()
    }

    fn ask(&self, key: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult> {
        self.log_request(&request);
        let name = key.name.clone();
        if let ActionRequest::Operation(request) = &request {
            let host = |server: &str| server.split(':').next().unwrap().to_owned();
            let (server, source) = (host(&request.server), request.source.as_deref().map(host));
            let known = self.made()[key].seen.names().to_owned();
            if source.as_ref() == Some(&server) || !source.iter().chain([&server]).all(|name| known.contains(name)) {
                return async { Err("the server is not part of this cluster".to_owned()) }.boxed();
            }
            self.change(&name, |made| {
                if let Some(source) = source {
                    made.seen.server(&server).observation.channels.clear();
                    made.seen.follow(&server, &source);
                }
                made.operations.push(operation(request));
            });
            return async { Ok(None) }.boxed();
        }
        async move { Ok(Some(failover(&name, "Succeeded", 0))) }.boxed()
    }

    fn change(&self, key: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        self.log_request(&change);
        self.change(&key.name, |made| match change {
            Change::Pause { paused, .. } => (made.policy.paused, made.object.spec.paused) = (paused, paused),
            Change::Maintain { server, rest: Some(_) } => drop(made.policy.maintenance.insert(server.parse().unwrap())),
            Change::Maintain { .. } => made.policy.maintenance.clear(),
            Change::Acknowledge { record, .. } => {
                let named = made.records.iter_mut().filter(|one| one.metadata.name.as_ref() == Some(&record));
                named.for_each(|record| record.status.as_mut().unwrap().acknowledged = true);
            }
        });
        async { Ok(()) }.boxed()
    }
}
