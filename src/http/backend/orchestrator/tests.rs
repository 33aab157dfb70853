//! Tests of which cluster tasks the API queries, and of its responses when some of them do not respond.

use axum::{
    body::{Body, to_bytes},
    http::Request,
};
use futures::{FutureExt, future::join_all};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tower::ServiceExt;

use super::*;
use crate::{
    controllers::{
        cluster::{
            change::Refusal,
            status::{Problem, tests::view},
            validation::tests::desired,
        },
        shared::registry::CACHE_AGE_MAX_MS,
    },
    core::{
        model::{snapshot::Snapshot, time::Mono},
        report::status::ClusterView,
    },
    engine::{cluster_state::StateRequest, facts::History},
    http::{
        backend::ui::tests::{api_backend, with_shop},
        orchestrator::router,
    },
    testing::{
        api_server::ApiServer,
        snapshot::{self, policy},
    },
    v1alpha1::MysqlRegistrationSpec,
};

const REJECTED: &str =
    "the operator has rejected MysqlCluster prod/shop; for the reason, run: kubectl -n prod describe mysqlcluster shop";

fn key(name: &str) -> ClusterKey {
    ClusterKey { namespace: "prod".to_owned(), name: name.to_owned() }
}

/// Returns the state of an operator that has listed these clusters but probes none of them.
async fn with(clusters: &[(&str, Value)]) -> ApiBackend {
    let server = ApiServer::new();
    for (age, (name, spec)) in clusters.iter().enumerate() {
        let mut object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "spec": spec,
            "metadata": { "name": name, "namespace": "prod", "creationTimestamp": format!("2026-01-01T00:00:0{age}Z") } });
        object["spec"]["credentials"] = json!({ "secretName": "s" });
        server.put("mysqlclusters", &object);
    }
    api_backend(&server).await
}

/// Registers a cluster whose request channel holds one request. The cluster is managed until the returned sender is
/// dropped.
fn open(
    backend: &ApiBackend,
    name: &str,
    resources: ClusterResources,
) -> (watch::Sender<Option<ClusterView>>, mpsc::Receiver<StateRequest>) {
    let ((view_sender, view), (queries, received)) = (watch::channel(None), mpsc::channel(1));
    backend.registry.open(&key(name), ClusterHandle::new(view, queries, watch::channel(resources).1));
    (view_sender, received)
}

/// Returns a cluster state with the snapshot time `at`.
fn picture(at: Mono) -> Arc<ClusterState> {
    let snapshot = snapshot::Cluster::primary_and_replicas(1).look();
    Arc::new(ClusterState::new(Snapshot { at, ..snapshot }, policy(), History::default(), None))
}

/// Spawns a fake cluster task that responds to every request with `picture`.
fn respond(mut received: mpsc::Receiver<StateRequest>, picture: Arc<ClusterState>) {
    tokio::spawn(async move {
        while let Some(ask) = received.recv().await {
            drop(ask.send(picture.clone()));
        }
    });
}

#[tokio::test]
async fn list_fails_if_a_managed_cluster_would_be_missing() {
    let backend = api_backend(&with_shop()).await;
    let incomplete =
        "the operator has no current state of MysqlCluster prod/shop, so the list would be incomplete; retry shortly";
    assert_eq!(backend.complete().await.unwrap_err(), incomplete, "the cluster task has not started");
    let (_view_sender, received) = open(&backend, "shop", ClusterResources::default());
    assert_eq!(backend.complete().await.unwrap_err(), incomplete, "the cluster task is busy");
    assert_eq!(Clusters::all(&backend).await.len(), 0, "a busy cluster does not fail other queries");

    respond(received, picture(backend.clock.now()));
    for all in join_all((0..10).map(|_| backend.complete())).await {
        assert_eq!(all.unwrap().len(), 1, "concurrent requests all succeed");
    }
}

#[tokio::test]
async fn list_uses_cached_state_and_queries_the_task_only_if_it_is_stale() {
    let backend = api_backend(&with_shop()).await;
    let (view_sender, mut received) = open(&backend, "shop", ClusterResources::default());
    let (publish, published) = watch::channel(None);
    backend.registry.open(&key("shop"), backend.registry.handle(&key("shop")).unwrap().publishing(published));
    for (age_ms, cached) in [(CACHE_AGE_MAX_MS, false), (0, true)] {
        publish.send_replace(Some(picture(Mono(backend.clock.now().0 - age_ms))));
        assert_eq!((backend.complete().await.is_ok(), received.try_recv().is_err()), (cached, cached), "{age_ms} ms");
    }
    assert_eq!(Clusters::all(&backend).await.len(), 0, "actions must not use cached state");
    drop((view_sender, received));
    assert!(backend.complete().await.is_err(), "the cluster task has ended");
}

#[tokio::test]
async fn lookup_by_name_queries_only_the_matching_cluster() {
    let servers = |port: u16| json!({ "servers": [{ "host": "db-1", "port": port }] });
    let backend = with(&[("shop", servers(3306)), ("crm", servers(3307))]).await;
    let ((view_sender, mut shop), (_view_sender, mut crm)) =
        (open(&backend, "shop", ClusterResources::default()), open(&backend, "crm", ClusterResources::default()));
    view_sender.send_replace(Some(view()));
    for (name, queried) in [
        ("shop", [true, false]),
        ("db-2:3306", [true, false]),
        ("db-2", [true, false]),
        ("db-1", [true, false]),
        ("db-1:3307", [false, true]),
        ("db-3", [true, true]),
    ] {
        assert!(backend.about(name).now_or_never().is_none(), "no cluster task responds");
        assert_eq!([shop.try_recv().is_ok(), crm.try_recv().is_ok()], queried, "{name}");
    }
}

#[tokio::test]
async fn name_of_an_unresponsive_cluster_does_not_resolve_to_another() {
    let spec = json!({ "clusterName": "old", "servers": [{ "host": "db-1", "port": 3307 }] });
    let backend = with(&[("shop", json!({ "servers": [{ "host": "db-1" }] })), ("old", spec.clone())]).await;
    let (mut old, alias) = (desired(spec).await.unwrap(), Some("shop".to_owned()));
    old.registered = Arc::new(MysqlRegistrationSpec { alias, ..MysqlRegistrationSpec::default() });
    let (_old, received) =
        open(&backend, "old", ClusterResources { desired: Some(old.into()), ..ClusterResources::default() });
    respond(received, picture(backend.clock.now()));
    let (_shop, _busy) = open(&backend, "shop", ClusterResources::default());
    assert_eq!(backend.about("old").await.unwrap().len(), 1, "a busy cluster does not block another");
    for name in ["shop", "db-1"] {
        assert_eq!(
            backend.about(name).await.unwrap_err(),
            "the operator has no current state of MysqlCluster prod/shop; retry shortly",
            "{name}"
        );
    }
    backend.registry.refuse(&key("shop"), Some(ClusterResources::default()));
    for name in ["shop", "db-1"] {
        assert_eq!(backend.about(name).await.unwrap_err(), REJECTED, "{name}");
    }
}

#[tokio::test]
async fn rejected_duplicate_name_does_not_shadow_the_older_cluster() {
    let spec = json!({ "clusterName": "shop", "servers": [{ "host": "db-1" }] });
    for (category, older, found) in
        [("DuplicateClusterName", false, true), ("InvalidSpec", false, false), ("InvalidSpec", true, true)]
    {
        let names = if older { ["shop", "copy"] } else { ["copy", "shop"] };
        let backend = with(&names.map(|name| (name, spec.clone()))).await;
        let (_view_sender, received) = open(&backend, "shop", ClusterResources::default());
        respond(received, picture(backend.clock.now()));
        let problem = Problem { category: category.to_owned(), message: String::new() };
        let (cluster_name, changes) = ("shop".to_owned(), Vec::new());
        let refusal = Some(Refusal { generation: None, cluster_name, problem, changes });
        backend.registry.refuse(&key("copy"), Some(ClusterResources { refusal, ..ClusterResources::default() }));
        assert_eq!(backend.about("shop").await.is_ok(), found, "{category}");
        assert!(backend.about("db-1").await.is_ok(), "{category}: the address resolves to the managed cluster");
    }
}

#[tokio::test]
async fn unserved_object_of_another_namespace_contests_a_name_only_if_it_has_been_served() {
    let ambiguous = "shop matches several clusters: prod/shop, a/old; select one as NAMESPACE:NAME";
    for (status, expected) in [(Value::Null, Ok(1)), (json!({ "primary": "db-9:3306" }), Err(ambiguous.to_owned()))] {
        let server = with_shop();
        let old = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "status": status,
            "metadata": { "name": "old", "namespace": "a", "creationTimestamp": "2000-01-01T00:00:00Z" },
            "spec": { "clusterName": "shop", "credentials": { "secretName": "none" } } });
        server.put("mysqlclusters", &old);
        let backend = api_backend(&server).await;
        let (_view_sender, received) = open(&backend, "shop", ClusterResources::default());
        respond(received, picture(backend.clock.now()));
        backend
            .registry
            .refuse(&ClusterKey { namespace: "a".to_owned(), ..key("old") }, Some(ClusterResources::default()));
        assert_eq!(backend.about("shop").await.map(|found| found.len()), expected);
        assert_eq!(backend.about("prod:shop").await.unwrap()[0].key, key("shop"));
    }
}

#[tokio::test]
async fn list_fails_before_the_initial_sync() {
    let mut backend = api_backend(&ApiServer::new()).await;
    assert_eq!(backend.complete().await.unwrap().len(), 0, "no cluster exists");
    backend.synced = watch::channel(false).1;
    assert!(backend.complete().await.unwrap_err().starts_with("the operator is starting"));
}

#[tokio::test]
async fn unmanaged_cluster_does_not_fail_the_list() {
    let backend = api_backend(&with_shop()).await;
    for refused in [true, false] {
        backend.registry.refuse(&key("shop"), refused.then(ClusterResources::default));
        assert_eq!(backend.complete().await.is_ok(), refused);
    }
}

#[tokio::test]
async fn name_of_an_unmanaged_cluster_does_not_resolve_to_another() {
    let backend = api_backend(&with_shop()).await;
    backend.registry.refuse(&key("shop"), Some(ClusterResources::default()));
    let (_view_sender, received) = open(&backend, "shop-eu", ClusterResources::default());
    let mut seen = snapshot::Cluster::default();
    seen.add("shop-eu-1");
    respond(received, Arc::new(ClusterState::new(seen.look(), policy(), History::default(), None)));
    let request = Request::get("/api/master/shop").body(Body::empty()).unwrap();
    let response = router(Arc::new(backend)).oneshot(request).await.unwrap();
    let body: Value = serde_json::from_slice(&to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap();
    assert_eq!(body["Message"], REJECTED);
}

#[tokio::test]
async fn standby_waits_for_a_fresh_probe_after_a_change() {
    let backend = api_backend(&with_shop()).await;
    let (_view_sender, mut received) = open(&backend, "shop", ClusterResources::default());
    let (key, servers, before) = (key("shop"), [snapshot::addr("r1")], backend.clock.now());
    let probed_at = |at: Mono| {
        let mut seen = snapshot::Cluster::primary_and_replicas(1).look();
        seen.servers.get_mut(&servers[0]).unwrap().last.as_mut().unwrap().at = at;
        Arc::new(ClusterState::new(seen, policy(), History::default(), None))
    };
    let task = async {
        for at in [before, before.plus_ms(60_000)] {
            while received.recv().await.unwrap().send(probed_at(at)).is_err() {}
        }
    };
    let both = async { tokio::join!(backend.catch_up(&key, &servers), task) };
    assert!(timeout(Duration::from_secs(5), both).await.is_ok(), "a stale probe ended the wait");
}
