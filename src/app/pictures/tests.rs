//! Tests of which cluster tasks the API queries, and of its responses when some of them do not respond.

use axum::{
    body::{Body, to_bytes},
    http::Request,
};
use futures::{FutureExt, future::join_all};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::*;
use crate::{
    api::MysqlRegistrationSpec,
    app::pages::tests::{served, with_shop},
    core::snapshot::Snapshot,
    engine::facts::History,
    http::orchestrator::router,
    k8s::controller::{
        change::Refusal,
        status::{Problem, tests::view},
        validate::tests::desired,
    },
    testing::{
        api_server::ApiServer,
        snapshot::{self, policy},
    },
};

fn key(name: &str) -> ClusterKey {
    ClusterKey { namespace: "prod".to_owned(), name: name.to_owned() }
}

/// Returns the state of an operator that has listed these clusters but probes none of them.
async fn with(clusters: &[(&str, Value)]) -> Served {
    let server = ApiServer::new();
    for (age, (name, spec)) in clusters.iter().enumerate() {
        let mut object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "spec": spec,
            "metadata": { "name": name, "namespace": "prod", "creationTimestamp": format!("2026-01-01T00:00:0{age}Z") } });
        object["spec"]["credentials"] = json!({ "secretName": "s" });
        server.put("mysqlclusters", &object);
    }
    served(&server).await
}

/// Registers a cluster whose request channel holds one request. The cluster is managed until the returned sender is
/// dropped.
fn open(served: &Served, name: &str, wanted: Wanted) -> (watch::Sender<Option<ClusterView>>, mpsc::Receiver<Ask>) {
    let ((shown, view), (asks, asked)) = (watch::channel(None), mpsc::channel(1));
    served.pictures.open(&key(name), Door::new(view, asks, watch::channel(wanted).1));
    (shown, asked)
}

/// Returns a cluster state with the snapshot time `at`.
fn picture(at: Mono) -> Arc<Picture> {
    let snapshot = snapshot::Cluster::primary_and_replicas(1).look();
    Arc::new(Picture::new(Snapshot { at, ..snapshot }, policy(), History::default(), None))
}

/// Spawns a fake cluster task that responds to every request with `picture`.
fn answer(mut asked: mpsc::Receiver<Ask>, picture: Arc<Picture>) {
    tokio::spawn(async move {
        while let Some(ask) = asked.recv().await {
            drop(ask.send(picture.clone()));
        }
    });
}

#[tokio::test]
async fn list_fails_if_a_managed_cluster_would_be_missing() {
    let served = served(&with_shop()).await;
    let lacks = "prod/shop does not answer now, and the list would lack it: ask again";
    assert_eq!(served.complete().await.unwrap_err(), lacks, "its task has not begun");
    let (_shown, asked) = open(&served, "shop", Wanted::default());
    assert_eq!(served.complete().await.unwrap_err(), lacks, "its task is busy");
    assert_eq!(Clusters::all(&served).await.len(), 0, "others can be asked about");

    answer(asked, picture(served.clock.now()));
    for all in join_all((0..10).map(|_| served.complete())).await {
        assert_eq!(all.unwrap().len(), 1, "many ask at the same time");
    }
}

#[tokio::test]
async fn list_uses_cached_state_and_queries_the_task_only_if_it_is_stale() {
    let served = served(&with_shop()).await;
    let (shown, mut asked) = open(&served, "shop", Wanted::default());
    let (publish, published) = watch::channel(None);
    served.pictures.open(&key("shop"), served.pictures.door(&key("shop")).unwrap().publishing(published));
    for (age_ms, told) in [(LATE_MS, false), (0, true)] {
        publish.send_replace(Some(picture(Mono(served.clock.now().0 - age_ms))));
        assert_eq!((served.complete().await.is_ok(), asked.try_recv().is_err()), (told, told), "{age_ms} ms");
    }
    assert_eq!(Clusters::all(&served).await.len(), 0, "nothing is done by what was");
    drop((shown, asked));
    assert!(served.complete().await.is_err(), "its task has ended");
}

#[tokio::test]
async fn lookup_by_name_queries_only_the_matching_cluster() {
    let servers = |port: u16| json!({ "servers": [{ "host": "db-1", "port": port }] });
    let served = with(&[("shop", servers(3306)), ("crm", servers(3307))]).await;
    let ((shown, mut shop), (_shown, mut crm)) =
        (open(&served, "shop", Wanted::default()), open(&served, "crm", Wanted::default()));
    shown.send_replace(Some(view()));
    for (name, asked) in [
        ("shop", [true, false]),
        ("db-2:3306", [true, false]),
        ("db-2", [true, false]),
        ("db-1", [true, false]),
        ("db-1:3307", [false, true]),
        ("db-3", [true, true]),
    ] {
        assert!(served.about(name).now_or_never().is_none(), "nobody answers");
        assert_eq!([shop.try_recv().is_ok(), crm.try_recv().is_ok()], asked, "{name}");
    }
}

#[tokio::test]
async fn name_of_an_unresponsive_cluster_does_not_resolve_to_another() {
    let spec = json!({ "clusterName": "old", "servers": [{ "host": "db-1", "port": 3307 }] });
    let served = with(&[("shop", json!({ "servers": [{ "host": "db-1" }] })), ("old", spec.clone())]).await;
    let (mut old, alias) = (desired(spec).await.unwrap(), Some("shop".to_owned()));
    old.registered = Arc::new(MysqlRegistrationSpec { alias, ..MysqlRegistrationSpec::default() });
    let (_old, asked) = open(&served, "old", Wanted { desired: Some(old.into()), ..Wanted::default() });
    answer(asked, picture(served.clock.now()));
    let (_shop, _busy) = open(&served, "shop", Wanted::default());
    assert_eq!(served.about("old").await.unwrap().len(), 1, "a busy one is in no other's way");
    for name in ["shop", "db-1"] {
        assert_eq!(served.about(name).await.unwrap_err(), "prod/shop does not answer now: ask again", "{name}");
    }
    served.pictures.refuse(&key("shop"), Some(Wanted::default()));
    for name in ["shop", "db-1"] {
        let unserved = "the MysqlCluster prod/shop is not served: its conditions tell why";
        assert_eq!(served.about(name).await.unwrap_err(), unserved, "{name}");
    }
}

#[tokio::test]
async fn rejected_duplicate_name_does_not_shadow_the_older_cluster() {
    let spec = json!({ "clusterName": "shop", "servers": [{ "host": "db-1" }] });
    for (category, older, found) in
        [("DuplicateClusterName", false, true), ("InvalidSpec", false, false), ("InvalidSpec", true, true)]
    {
        let names = if older { ["shop", "copy"] } else { ["copy", "shop"] };
        let served = with(&names.map(|name| (name, spec.clone()))).await;
        let (_shown, asked) = open(&served, "shop", Wanted::default());
        answer(asked, picture(served.clock.now()));
        let problem = Problem { category: category.to_owned(), message: String::new() };
        let (cluster_name, changes) = ("shop".to_owned(), Vec::new());
        let refusal = Some(Refusal { generation: None, cluster_name, problem, stop: found, changes });
        served.pictures.refuse(&key("copy"), Some(Wanted { refusal, ..Wanted::default() }));
        assert_eq!(served.about("shop").await.is_ok(), found, "{category}");
        assert!(served.about("db-1").await.is_ok(), "{category}: the server is that of the one that is served");
    }
}

#[tokio::test]
async fn unserved_object_of_another_namespace_contests_a_name_only_if_it_has_been_served() {
    let ambiguous = "shop means several clusters: prod/shop, a/old; select one as NAMESPACE:NAME";
    for (status, expected) in [(Value::Null, Ok(1)), (json!({ "primary": "db-9:3306" }), Err(ambiguous.to_owned()))] {
        let server = with_shop();
        let old = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "status": status,
            "metadata": { "name": "old", "namespace": "a", "creationTimestamp": "2000-01-01T00:00:00Z" },
            "spec": { "clusterName": "shop", "credentials": { "secretName": "none" } } });
        server.put("mysqlclusters", &old);
        let served = served(&server).await;
        let (_shown, asked) = open(&served, "shop", Wanted::default());
        answer(asked, picture(served.clock.now()));
        served.pictures.refuse(&ClusterKey { namespace: "a".to_owned(), ..key("old") }, Some(Wanted::default()));
        assert_eq!(served.about("shop").await.map(|found| found.len()), expected);
        assert_eq!(served.about("prod:shop").await.unwrap()[0].key, key("shop"));
    }
}

#[tokio::test]
async fn list_fails_before_the_initial_sync() {
    let mut served = served(&ApiServer::new()).await;
    assert_eq!(served.complete().await.unwrap().len(), 0, "there is none");
    served.synced = watch::channel(false).1;
    assert!(served.complete().await.unwrap_err().starts_with("the clusters are not read yet"));
}

#[tokio::test]
async fn unmanaged_cluster_does_not_fail_the_list() {
    let served = served(&with_shop()).await;
    for refused in [true, false] {
        served.pictures.refuse(&key("shop"), refused.then(Wanted::default));
        assert_eq!(served.complete().await.is_ok(), refused);
    }
}

#[tokio::test]
async fn name_of_an_unmanaged_cluster_does_not_resolve_to_another() {
    let served = served(&with_shop()).await;
    served.pictures.refuse(&key("shop"), Some(Wanted::default()));
    let (_shown, asked) = open(&served, "shop-eu", Wanted::default());
    let mut seen = snapshot::Cluster::default();
    seen.add("shop-eu-1");
    answer(asked, Arc::new(Picture::new(seen.look(), policy(), History::default(), None)));
    let request = Request::get("/api/master/shop").body(Body::empty()).unwrap();
    let answer = router(Arc::new(served)).oneshot(request).await.unwrap();
    let told: Value = serde_json::from_slice(&to_bytes(answer.into_body(), 1 << 20).await.unwrap()).unwrap();
    assert_eq!(told["Message"], "the MysqlCluster prod/shop is not served: its conditions tell why");
}

#[tokio::test]
async fn standby_waits_for_a_fresh_probe_after_a_change() {
    let served = served(&with_shop()).await;
    let (_shown, mut asked) = open(&served, "shop", Wanted::default());
    let (key, servers, before) = (key("shop"), [snapshot::addr("r1")], served.clock.now());
    let looked = |at: Mono| {
        let mut seen = snapshot::Cluster::primary_and_replicas(1).look();
        seen.servers.get_mut(&servers[0]).unwrap().last.as_mut().unwrap().at = at;
        Arc::new(Picture::new(seen, policy(), History::default(), None))
    };
    let task = async {
        for at in [before, before.plus_ms(60_000)] {
            while asked.recv().await.unwrap().send(looked(at)).is_err() {}
        }
    };
    let told = async { tokio::join!(served.catch_up(&key, &servers), task) };
    assert!(timeout(Duration::from_secs(5), told).await.is_ok(), "an old look was enough");
}
