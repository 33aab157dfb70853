//! Tests of the cluster supervisor: failed tasks, clusters that cannot be managed, and operator shutdown.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    controllers::{
        cluster::{
            ClusterController,
            change::{Change, ClusterChange, InForce, Refusal},
            leadership::drain_recoveries,
            status::{self, Problem},
            supervisors::{dispatch, supervise},
            validation::tests::desired,
        },
        model::connect::session_options,
    },
    core::{
        election::Timing,
        failover::recovery::SWITCHOVER,
        model::{action::Action, time::Mono},
    },
    engine::ports::{Journal, JournalError, Servers},
    k8s::lease::{Elector, Settings},
    mysql::{options::Account, probe::CheckResults},
    testing::{api_server::ApiServer, record::recovery, snapshot::addr},
};

/// Returns a spec with one server, at an address where nothing listens.
async fn unreachable_spec() -> Arc<validation::Desired> {
    Arc::new(desired(json!({ "servers": [{ "host": "127.0.0.1", "port": 1 }] })).await.unwrap())
}

fn shared() -> Shared {
    Shared::standby(&ApiServer::new().client()).0
}

#[tokio::test]
async fn dead_engine_is_dropped_so_that_it_can_restart() {
    let spec = unreachable_spec().await;
    let started = Engine::start(&shared(), &spec.key, &spec, &ClusterResources::default());
    // A closed view channel simulates an engine task that has died.
    let mut engine = Some(Engine { view: watch::channel(None).1, ..started });
    view_changed(&mut engine).await;
    assert!(engine.is_none());
}

#[tokio::test]
async fn endpoint_is_terminating_while_the_primary_pod_is_being_deleted() {
    let server = ApiServer::new();
    let shared = Shared { client: server.client(), ..shared() };
    let spec = json!({ "servers": [{ "host": "10.0.0.1" }], "routing": { "primaryService": "shop" } });
    let (stays, primary) = (desired(spec).await.unwrap(), "10.0.0.1:3306".parse::<ServerAddr>().unwrap());
    let leaves = validation::Desired { leaving: [(primary.clone(), "uid".to_owned())].into(), ..stays.clone() };
    let terminating = async |engine: &Engine| {
        let routing = engine.routing.borrow().clone().unwrap();
        routing.publish_if(Some(&primary), || true).await.unwrap();
        let slice = server.object("endpointslices", &stays.key.namespace, "shop-baton").unwrap();
        slice["endpoints"][0]["conditions"]["terminating"].clone()
    };
    let [stays_on, leaving] = [&stays, &leaves].map(|desired| Arc::new(desired.clone()));
    let mut engine = Engine::start(&shared, &stays.key, &stays_on, &ClusterResources::default());
    assert_eq!(terminating(&engine).await, false);
    engine.update(&shared, &stays.key, &leaving, &ClusterResources::default());
    assert_eq!(terminating(&engine).await, true);
    let engine = Engine::start(&shared, &stays.key, &leaving, &ClusterResources::default());
    assert_eq!(terminating(&engine).await, true, "the pod was already being deleted when the engine started");
}

#[tokio::test]
async fn probe_task_is_restarted_after_a_panic() {
    let (_options, options) = watch::channel(Arc::new(session_options(&unreachable_spec().await.connect)));
    let defect = Arc::new(AtomicBool::new(true));
    let fails = Arc::clone(&defect);
    let now: Arc<dyn Fn() -> Mono + Send + Sync> = Arc::new(move || {
        assert!(!fails.load(Ordering::Relaxed), "a defect");
        Mono(1)
    });
    let servers = Arc::new(MysqlServers::new(options.clone(), Arc::clone(&now)));
    let addr: ServerAddr = "127.0.0.1:1".parse().unwrap();
    let watching = ClusterProbeSchedule {
        servers: [(addr.clone(), 100)].into(),
        answer_ms: 100,
        ..ClusterProbeSchedule::default()
    };
    let (_watching, watching) = watch::channel(watching);
    let (probes, mut seen) = mpsc::channel(PROBE_QUEUE);
    let newest = watch::Sender::new(Epoch(0));
    let _probing = spawn(run_probes(watching, options, probes, now, servers, newest));
    assert!(timeout(ROUND, seen.recv()).await.is_err(), "the probe task panics");
    defect.store(false, Ordering::Relaxed);
    let (server, _) = timeout(Duration::from_secs(120), seen.recv()).await.unwrap().unwrap();
    assert_eq!(server, addr);
}

#[tokio::test]
async fn lists_omit_a_cluster_only_if_it_is_rejected_and_unmanaged() {
    let (shared, spec) = (shared(), unreachable_spec().await);
    let refused = |category: &str, desired| {
        let problem = Problem { category: category.to_owned(), message: String::new() };
        let refusal = Refusal { generation: None, cluster_name: "shop".to_owned(), problem, changes: Vec::new() };
        Change::Spec(InForce { desired, refusal: Some(refusal) })
    };
    let served = || Change::Spec(InForce { desired: Some(Arc::clone(&spec)), refusal: None });
    for (updates, without) in [
        (vec![refused("InvalidSpec", None)], true),
        (vec![refused("ApiUnavailable", None)], false),
        (vec![served(), refused("InvalidSpec", Some(Arc::clone(&spec)))], false),
        (vec![refused("InvalidSpec", None), served()], false),
        (vec![refused("InvalidSpec", None), Change::Gone], false),
    ] {
        let (sender, changes) = mpsc::channel(2);
        let case = format!("{updates:?}");
        for what in updates {
            sender.send(ClusterChange { key: spec.key.clone(), what }).await.unwrap();
        }
        drop(sender);
        let (synced, ready) = (watch::channel(false).1, watch::Sender::new(false));
        dispatch(&shared, changes, synced, &ready, &CancellationToken::new()).await;
        assert_eq!(shared.registry.refused(&spec.key).is_some(), without, "{case}");
    }
}

/// Returns the shared state of a leader, and the view of a cluster with a running recovery.
async fn leading(server: &ApiServer) -> (Shared, watch::Sender<Option<ClusterView>>) {
    let (shared, key) = (shared(), unreachable_spec().await.key.clone());
    let metadata = json!({ "name": "baton", "namespace": "default" });
    let free = json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata,
        "spec": { "holderIdentity": "", "leaseDurationSeconds": 1 } });
    server.put("leases", &free);
    let (namespace, name, identity) = ("default".to_owned(), "baton".to_owned(), shared.identity.clone());
    let lease = Settings { namespace, name, identity, timing: Timing::FAST };
    let (elector, leader) = Elector::new(server.client(), lease, Arc::new(shared.clock.clone()));
    tokio::spawn(elector.run(CancellationToken::new()));
    let shared = Shared { leader, client: server.client(), ..shared };
    while !shared.leads() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let (view_sender, view) = watch::channel(Some(ClusterView { recovering: Some(Epoch(7)), ..status::tests::view() }));
    let (queries, resources) = (mpsc::channel(1).0, watch::channel(ClusterResources::default()).1);
    shared.registry.open(&key, ClusterHandle::new(view, queries, resources));
    (shared, view_sender)
}

/// If the switchover were interrupted, writes would stay blocked until the next leader resumed it.
#[tokio::test(start_paused = true)]
async fn graceful_shutdown_waits_for_a_running_switchover() {
    let server = ApiServer::new();
    let (shared, view_sender) = leading(&server).await;
    let (stop, ready, (sender, changes)) = (CancellationToken::new(), watch::Sender::new(false), mpsc::channel(1));
    let controller = ClusterController::new(&server.client(), &[], sender);
    let mut ends = std::pin::pin!(supervise(&shared, controller, changes, &ready, &stop));
    stop.cancel();
    assert!(
        timeout(Duration::from_millis(300), ends.as_mut()).await.is_err(),
        "the shutdown must wait for the running recovery"
    );
    let spec = json!({ "credentials": { "secretName": "none" }, "servers": [{ "host": "db-1" }] });
    let crm = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "spec": spec,
        "metadata": { "name": "crm", "namespace": "default" } });
    server.put("mysqlclusters", &crm);
    let crm = ClusterKey { namespace: "default".to_owned(), name: "crm".to_owned() };
    let rejected = async {
        while shared.registry.refused(&crm).is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // Changes to MysqlCluster objects are still processed during the shutdown.
    tokio::select! {
        () = ends.as_mut() => panic!("the shutdown must wait for the running recovery"),
        () = rejected => {}
    }
    view_sender.send_replace(None);
    timeout(Duration::from_secs(2), ends).await.unwrap();
}

/// Builds the ports of a cluster task.
async fn cluster_ports(shared: &Shared) -> Arc<ClusterPorts> {
    let desired = unreachable_spec().await;
    let (key, client) = (desired.key.clone(), &shared.client);
    let options = watch::channel(Arc::new(session_options(&desired.connect))).1;
    let hooks = Hooks::new(hooks::HookContext {
        checks: Default::default(),
        attempts: Default::default(),
        shared: shared.clone(),
        records: Records::new(client, key.clone()),
        switchovers: Switchovers::new(client, &key.namespace),
        key: key.clone(),
        desired: watch::channel(Arc::clone(&desired)).1,
        view: watch::channel(None).1,
    });
    let servers = Arc::new(MysqlServers::new(options, Arc::new(|| Mono(1))));
    let (spec, view) = (watch::channel(Arc::clone(&desired)).1, watch::channel(None).1);
    let proxies = Proxies::new(routing::RouteContext { shared: shared.clone(), key: key.clone(), desired: spec, view });
    ports(shared, &key, &desired, servers, (watch::channel(None).1, proxies), (hooks, watch::channel(None).1)).0
}

/// A server that is cloned from the primary has no replication channel, and so no replication account of its own.
#[tokio::test]
async fn rebuild_can_use_the_replication_account_read_from_a_replica() {
    let unnamed = Options { replication: None, ..session_options(&unreachable_spec().await.connect) };
    let servers = MysqlServers::new(watch::channel(Arc::new(unnamed)).1, Arc::new(|| Mono(1)));
    assert!(!servers.has_account());
    let mut beside = CheckResults::default();
    beside.account.note(Some(Account { user: "repl".to_owned(), password: "repl".into() }));
    servers.note(&addr("r1"), beside);
    assert!(servers.has_account());
}

/// The shutdown would interrupt the recovery. The next leader decides instead, from the spec at that time.
#[tokio::test]
async fn no_recovery_starts_during_shutdown() {
    let server = ApiServer::new();
    let shared = Shared { client: server.client(), ..shared() };
    let ports = cluster_ports(&shared).await;
    let waits = timeout(Duration::from_millis(50), drain_recoveries(&shared)).await;
    assert!(waits.is_ok(), "no recovery is running");
    let begun = ports.begin(&recovery(7, "baton-0", &addr("p"))).await;
    assert!(matches!(&begun, Err(JournalError::Unavailable(why)) if why.contains("shutting down")), "{begun:?}");
    assert_eq!(server.calls().len(), 0, "no API request was sent");
}

/// The running failover may be waiting for servers that never return, and must not delay another cluster's failover.
#[tokio::test(start_paused = true)]
async fn blocked_failover_ends_the_shutdown_wait_for_a_running_recovery() {
    let server = ApiServer::new();
    let (shared, _view_sender) = leading(&server).await;
    let ports = cluster_ports(&shared).await;
    let mut ends = std::pin::pin!(drain_recoveries(&shared));
    assert!(
        timeout(Duration::from_millis(10), ends.as_mut()).await.is_err(),
        "the shutdown must wait for the running recovery"
    );
    let failover = recovery(7, "baton-0", &addr("p"));
    let mut switchover = failover.clone();
    SWITCHOVER.clone_into(&mut switchover.cause.analysis);
    for (begun, waits) in [(switchover, true), (failover, false)] {
        ports.begin(&begun).await.unwrap_err();
        let ended = timeout(Duration::from_millis(300), ends.as_mut()).await;
        assert_eq!(ended.is_err(), waits, "{}", begun.cause.analysis);
    }
}

/// If the Lease were released, the next leader could find the primary writable and take no action, just before the late
/// statement blocks writes.
#[tokio::test]
async fn unanswered_write_block_prevents_releasing_the_lease() {
    let (shared, server) = (shared(), "127.0.0.1:1".parse().unwrap());
    let ports = cluster_ports(&shared).await;
    for (action, counts) in [(Action::Look, false), (Action::BlockWrites, true)] {
        ports.act(&server, action, 1000).await.unwrap_err();
        assert_eq!(shared.shutdown.has_pending_statement(), counts);
    }
}
