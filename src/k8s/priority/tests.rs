//! Tests of request prioritization.
//!
//! The last test simulates the loss of a zone: 40 clusters lose their primaries at once, and the API server handles 50
//! writes per second, one at a time. The engine and the code for records, routing and status are the production
//! code.

use std::{
    convert::Infallible,
    sync::atomic::{AtomicUsize, Ordering},
};

use serde_json::json;
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

use super::*;
use crate::{
    controllers::{
        cluster::{status::StatusInput, status_writer::StatusWriter},
        failover::records::Records,
        routing::services::{Routing, ServiceConfig, ServiceRole},
    },
    core::{
        failover::recovery::{JobReservation, Recovery},
        model::{
            action::{Action, ActionError},
            id::{ClusterKey, Epoch, ServerAddr},
            membership::Membership,
            observation::{Failure, FailureKind, Observation, Receiver},
            policy::{Detection, Tier},
            time::Mono,
        },
    },
    engine::{
        cluster::{Cluster, Inputs, Outputs},
        facts::{Desired, History},
        ports::{Clock, Journal, JournalError, Leadership, NoJobs, Servers},
        probe_schedule::ClusterProbeSchedule,
        recovery_limiter::{CONCURRENT_RECOVERIES_MAX, RecoveryLimiter, RecoveryPermit},
    },
    testing::{
        api_server::{ApiServer, Verb},
        snapshot::{self, addr, policy},
    },
};

const RECORD: &str = "/apis/mysql.baton.dev/v1alpha1/namespaces/prod/mysqlfailovers/shop-1/status";
const CLUSTER: &str = "/apis/mysql.baton.dev/v1alpha1/namespaces/prod/mysqlclusters/shop/status";
const JOB: &str = "/apis/batch/v1/namespaces/prod/jobs";
const EVENT: &str = "/apis/events.k8s.io/v1/namespaces/prod/events";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/baton/leases/baton";

fn request(method: Method, path: &str) -> Request<()> {
    Request::builder().method(method).uri(path).body(()).unwrap()
}

#[test]
fn failover_writes_are_classified_as_urgent() {
    for (method, path, class) in [
        (Method::GET, RECORD, Class::Free),
        (Method::GET, "/api/v1/namespaces/prod/secrets/shop", Class::Background),
        (Method::PUT, LEASE, Class::Free),
        (Method::PUT, RECORD, Class::Urgent),
        (Method::POST, JOB, Class::Urgent),
        (Method::PUT, CLUSTER, Class::Urgent),
        (Method::POST, EVENT, Class::Informational),
    ] {
        let mut asked = request(method.clone(), path);
        assert_eq!(Class::of(&asked), class, "{method} {path}");
        asked.extensions_mut().insert(LowPriority);
        let shown = if class == Class::Urgent { Class::Informational } else { class };
        assert_eq!(Class::of(&asked), shown, "{method} {path}");
    }
}

/// 1,000 clusters lose their primaries at once, and the API server handles 50 writes per second, one at a time.
/// Record writes must not queue behind Events, and must complete in arrival order.
#[tokio::test(start_paused = true)]
async fn events_do_not_delay_the_records_of_1000_failovers() {
    let server = Arc::new(Semaphore::new(1));
    let respond = move |_: Request<()>| {
        let server = Arc::clone(&server);
        async move {
            let _permit = server.acquire().await.unwrap();
            sleep(Duration::from_millis(20)).await;
            Ok::<_, Infallible>(Response::new(()))
        }
    };
    let service = PriorityLayer::default().layer(service_fn(respond));
    let started = Instant::now();
    let send = |method, path| {
        let service = service.clone();
        tokio::spawn(async move {
            service.oneshot(request(method, path)).await.unwrap();
            started.elapsed().as_millis()
        })
    };
    let events: Vec<_> = (0..2000).map(|_| send(Method::POST, EVENT)).collect();
    tokio::task::yield_now().await;
    let records: Vec<_> = (0..1000).map(|_| send(Method::PUT, RECORD)).collect();
    let lease = send(Method::PUT, LEASE);
    assert!(lease.await.unwrap() < 1000, "the Lease waits only for requests in flight");
    let mut ended = Vec::new();
    for record in records {
        ended.push(record.await.unwrap());
    }
    assert!(ended.is_sorted(), "writes complete in arrival order");
    let last = ended.last().copied().unwrap();
    // The records alone take 20 s. The Events that are interleaved with them add about a quarter.
    assert!(last < 30_000, "{last} ms");
    for event in events {
        assert!(event.await.unwrap() <= 61_000, "all Events are written eventually");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_of_one_namespace_do_not_queue_behind_those_of_another() {
    const SECRET: &str = "/api/v1/namespaces/prod/secrets/shop";
    // Each request takes 100 ms. The last column is the time until the other namespace has its answer.
    for (method, path, limit_ms) in [(Method::PUT, RECORD, 100), (Method::POST, EVENT, 200), (Method::GET, SECRET, 200)]
    {
        let respond = |_: Request<()>| async {
            sleep(Duration::from_millis(100)).await;
            Ok::<_, Infallible>(Response::new(()))
        };
        let service = PriorityLayer::default().layer(service_fn(respond));
        let send = |path: &str| tokio::spawn(service.clone().oneshot(request(method.clone(), path)));
        let flood: Vec<_> = (0..2000).map(|_| send(path)).collect();
        sleep(Duration::from_millis(10)).await;
        let started = Instant::now();
        send(&path.replace("/prod/", "/other/")).await.unwrap().unwrap();
        assert!(started.elapsed().as_millis() <= limit_ms, "{path}: {:?}", started.elapsed());
        assert!(flood.iter().filter(|task| task.is_finished()).count() <= 2 * PER_NAMESPACE, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn low_priority_writes_pause_after_a_429_response() {
    let respond = |request: Request<()>| async move {
        let full = request.uri().path() == RECORD;
        let response = Response::builder().status(if full { 429 } else { 200 }).header(RETRY_AFTER, "3");
        Ok::<_, Infallible>(response.body(()).unwrap())
    };
    let service = PriorityLayer::default().layer(service_fn(respond));
    let started = Instant::now();
    for (path, waited) in [(EVENT, 0), (RECORD, 0), (RECORD, 0), (EVENT, 3), (EVENT, 3)] {
        service.clone().oneshot(request(Method::POST, path)).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), waited, "{path}");
    }
}

const CLUSTERS: usize = 40;
/// Time that the API server takes for one write.
const WRITE: Duration = Duration::from_millis(20);
const SERVERS: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

/// Measurements across all clusters.
#[derive(Default)]
struct Measurements {
    /// Clusters in the order in which they requested a recovery permit. `recovered` lists them in the order in which
    /// they were routed to a new primary, with the milliseconds since the failure.
    wanted: Mutex<Vec<usize>>,
    recovered: Mutex<Vec<(usize, u128)>>,
    /// Number of recoveries that have started but not yet routed clients. `most` is its peak.
    open: AtomicUsize,
    most: AtomicUsize,
}

/// Ports of one cluster, with fake MySQL servers.
struct FakePorts {
    number: usize,
    start: Instant,
    servers: Mutex<snapshot::Cluster>,
    records: Records,
    routing: Routing,
    turns: RecoveryLimiter,
    seen: Arc<Measurements>,
}

impl Clock for FakePorts {
    fn now(&self) -> Mono {
        Mono(100_000 + u64::try_from(self.start.elapsed().as_millis()).unwrap())
    }
    fn wall_ms(&self) -> u64 {
        0
    }
    async fn sleep_ms(&self, ms: u64) {
        sleep(Duration::from_millis(ms)).await;
    }
}

impl Leadership for FakePorts {
    fn leader_until(&self) -> Option<Mono> {
        Some(self.now().plus_ms(2000))
    }
}

impl NoJobs for FakePorts {}

impl Servers for FakePorts {
    async fn act(&self, addr: &ServerAddr, action: Action, _: u64) -> Result<Box<Observation>, ActionError> {
        sleep(Duration::from_millis(5)).await;
        let mut servers = self.servers.lock().unwrap();
        let server = servers.server(addr.host());
        if let Some(kind) = server.failure {
            let failure = Failure { at: self.now(), kind, message: String::new() };
            return Err(ActionError::Contact { server: addr.clone(), failure });
        }
        let seen = &mut server.observation;
        match action {
            Action::StopReceiver => seen.channels.iter_mut().for_each(|channel| channel.receiver = Receiver::Stopped),
            Action::ForgetSource => seen.channels.clear(),
            Action::Repoint { source, .. } => {
                for channel in &mut seen.channels {
                    (channel.source, channel.receiver) = (Some(source.clone()), Receiver::Running);
                    (channel.source_uuid, channel.receiver_error) = (None, None);
                }
            }
            Action::Unfence => {
                let settings = &mut seen.settings;
                (settings.read_only, settings.super_read_only, settings.offline_mode) = (false, false, false);
            }
            _ => {}
        }
        Ok(Box::new(Observation { at: self.now(), ..seen.clone() }))
    }
}

impl Journal for FakePorts {
    fn turn(&self, cluster: &ClusterKey, priority: u32, now: Mono) -> Option<RecoveryPermit> {
        let mut wanted = self.seen.wanted.lock().unwrap();
        if !wanted.contains(&self.number) {
            wanted.push(self.number);
        }
        self.turns.try_acquire(cluster, priority, now)
    }
    async fn begin(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let open = self.seen.open.fetch_add(1, Ordering::SeqCst) + 1;
        self.seen.most.fetch_max(open, Ordering::SeqCst);
        Box::pin(self.records.begin(recovery)).await
    }
    async fn save(&self, recovery: &Recovery) -> Result<(), JournalError> {
        Box::pin(self.records.save(recovery)).await
    }
    async fn claim(&self, name: &str, executor: &str, over: Option<&JobReservation>) -> Result<Recovery, JournalError> {
        Box::pin(self.records.claim(name, executor, over)).await
    }
    async fn refuse(&self, name: &str, reason: &str) -> Result<(), JournalError> {
        Box::pin(self.records.refuse(name, reason)).await
    }
    async fn members(&self, from: Option<&Membership>, to: Option<&Membership>) -> Result<(), JournalError> {
        Box::pin(self.records.members(from, to)).await
    }
    async fn route(&self, primary: Option<&ServerAddr>) -> Result<(), JournalError> {
        let result = self.routing.publish_if(primary, || true).await.map(drop);
        // Clients can also be routed just before the new primary becomes writable.
        let is_writable =
            |addr: &ServerAddr| self.servers.lock().unwrap().server(addr.host()).observation.settings.writable();
        if primary.is_some_and(is_writable) && result.is_ok() {
            self.seen.open.fetch_sub(1, Ordering::SeqCst);
            self.seen.recovered.lock().unwrap().push((self.number, self.start.elapsed().as_millis()));
        }
        result.map_err(|error| JournalError::Unavailable(error.to_string()))
    }
}

/// Returns a client with request prioritization, connected to an API server that handles one write at a time.
fn client(server: &ApiServer) -> Client {
    let (one, api) = (Arc::new(Semaphore::new(1)), server.client());
    let respond = move |request: Request<Body>| {
        let (one, api) = (Arc::clone(&one), api.clone());
        async move {
            if request.method() != Method::GET {
                let _permit = one.acquire().await.unwrap();
                sleep(WRITE).await;
            }
            Ok::<_, Infallible>(api.send(request).await.unwrap())
        }
    };
    Client::new(PriorityLayer::default().layer(service_fn(respond)), "default")
}

fn servers() -> snapshot::Cluster {
    let mut servers = snapshot::Cluster::default();
    for name in SERVERS {
        servers.add(name);
    }
    for name in &SERVERS[1..] {
        servers.follow(name, SERVERS[0]);
        servers.lose_source(name);
    }
    servers.fail(SERVERS[0], FailureKind::Refused);
    servers
}

/// Creates a cluster whose primary has just died, and starts its engine, status writer and probes.
fn cluster(server: &ApiServer, client: &Client, ports: FakePorts) {
    let key = ClusterKey { namespace: "default".to_owned(), name: format!("c{:02}", ports.number) };
    let (name, uid) = (&key.name, format!("u{}", ports.number));
    let spec = json!({ "credentials": { "secretName": "s" }, "servers": [{ "host": SERVERS[0] }] });
    server.put(
        "mysqlclusters",
        &json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "spec": spec, "status": { "epoch": 6 },
            "metadata": { "name": name, "namespace": "default", "uid": uid },
        }),
    );
    let mut policy = policy();
    policy.servers = SERVERS.iter().map(|name| (addr(name), Default::default())).collect();
    policy.detection = Detection::of(Tier::Fast, None, false);
    let desired = Desired::new(policy, Some(addr(SERVERS[0])), Epoch(6));
    let (probe_results, looks_receiver) = mpsc::channel(64);
    let (desired, desired_receiver) = watch::channel(desired);
    let (history, history_receiver) = watch::channel(History::default());
    let (view_sender, mut view) = watch::channel(None);
    let (watching, _) = watch::channel(ClusterProbeSchedule::default());
    let inputs = Inputs {
        probe_results: looks_receiver,
        desired: desired_receiver,
        history: history_receiver,
        state_requests: mpsc::channel(1).1,
    };
    let (shown, shown_receiver) = watch::channel(None);
    let shower = StatusWriter::new(&low_priority_client(client), &key);
    tokio::spawn(shower.run(shown_receiver, || true));
    let ports = Arc::new(ports);
    let outputs = Outputs { view: view_sender, watching, picture: watch::Sender::default() };
    tokio::spawn(Cluster::new(key.clone(), "baton-0", Arc::clone(&ports), inputs, outputs).run());
    tokio::spawn(async move {
        while view.changed().await.is_ok() {
            let view = view.borrow_and_update().clone();
            shown.send_replace(view.map(|view| status(&key, view)));
        }
    });
    tokio::spawn(async move {
        let _open = (desired, history);
        loop {
            let snapshot = ports.servers.lock().unwrap().look();
            for (server, state) in snapshot.servers {
                let at = ports.now();
                let look = match (state.failure, state.last) {
                    (Some(failure), _) => Err(Failure { at, ..failure }),
                    (None, Some(seen)) => Ok(Box::new(Observation { at, ..seen })),
                    (None, None) => continue,
                };
                probe_results.send((server, look)).await.unwrap();
            }
            sleep(Duration::from_millis(500)).await;
        }
    });
}

fn status(key: &ClusterKey, view: crate::core::report::status::ClusterView) -> StatusInput {
    StatusInput {
        generation: None,
        cluster_name: key.name.clone(),
        domain: None,
        instructions: Default::default(),
        exports: Default::default(),
        view: Some(view),
        last_failover: None,
        last_switchover: None,
        problem: None,
        routing: None,
        routes: None,
    }
}

#[tokio::test(start_paused = true)]
async fn forty_clusters_that_lose_their_primaries_at_once_are_recovered_in_order_and_in_time() {
    let server = ApiServer::new();
    let (client, turns, seen) = (client(&server), RecoveryLimiter::default(), Arc::new(Measurements::default()));
    let start = Instant::now();
    for number in 0..CLUSTERS {
        let key = ClusterKey { namespace: "default".to_owned(), name: format!("c{number:02}") };
        let config = ServiceConfig { service: format!("s{number}"), port: 3306, part: ServiceRole::Primary };
        let ports = FakePorts {
            number,
            start,
            servers: Mutex::new(servers()),
            records: Records::new(&client, key.clone()).of_operator(watch::Sender::default().subscribe()),
            routing: Routing::new(&client, key, &format!("u{number}"), config),
            turns: turns.clone(),
            seen: Arc::clone(&seen),
        };
        cluster(&server, &client, ports);
    }
    let succeeded = || {
        let record = |number| server.object("mysqlfailovers", "default", &format!("c{number:02}-epoch-7"));
        let phase = |number| record(number).map(|record| record["status"]["phase"] == "Succeeded");
        (0..CLUSTERS).filter(|number| phase(*number) == Some(true)).count()
    };
    while succeeded() < CLUSTERS && start.elapsed() < Duration::from_secs(300) {
        sleep(Duration::from_millis(500)).await;
    }
    let (took, writes) = (start.elapsed(), server.writes());
    let (wanted, recovered) = (seen.wanted.lock().unwrap().clone(), seen.recovered.lock().unwrap().clone());
    let created = writes.iter().filter(|call| call.verb == Verb::Create && call.resource == "mysqlfailovers").count();
    let summary = format!("{took:?}, {} writes, {created} records created, {recovered:?}", writes.len());
    assert_eq!(
        (succeeded(), created, recovered.len()),
        (CLUSTERS, CLUSTERS, CLUSTERS),
        "each cluster fails over once: {summary}"
    );
    assert!(took < Duration::from_secs(15), "{summary}");
    let most = seen.most.load(Ordering::SeqCst);
    assert!(most <= CONCURRENT_RECOVERIES_MAX, "{most} at once: {summary}");
    // The first clusters must not be delayed by all the others, and no cluster may be overtaken by many that asked
    // later.
    assert!(recovered[0].1 < 4000, "{summary}");
    for (place, (number, _)) in recovered.iter().enumerate() {
        let asked = wanted.iter().position(|other| other == number).unwrap();
        assert!(
            place <= asked + CONCURRENT_RECOVERIES_MAX,
            "cluster {number} requested a permit at position {asked} and recovered at position {place}: {summary}"
        );
    }
}
