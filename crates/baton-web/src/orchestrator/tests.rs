//! Tests that send HTTP requests to the API's router, backed by fake clusters.

use std::sync::Mutex;

use axum::{
    body::Body,
    http::{
        Method, Request,
        header::{ACCEPT_ENCODING, CONTENT_ENCODING},
    },
};
use baton_api::v1alpha1::{ANNOTATION_ACKNOWLEDGED_BY, ANNOTATION_ACKNOWLEDGED_COMMENT};
use baton_core::{
    model::{
        id::ClusterKey,
        observation::{FailureKind, Receiver},
    },
    testing::snapshot::{self, policy},
};
use baton_engine::{cluster_state::ClusterState, facts::History};
use futures::FutureExt;
use serde_json::json;
use tower::ServiceExt;

use super::{cluster::Cluster, *};

mod audited;
mod client;
mod cooldown;
mod dns;
mod endpoints;
mod moving;
mod operators;
mod orders;
mod registered;
mod shapes;
mod takeovers;
mod topology_text;

/// Author that the fake backend records for changes.
const ANN: &str = "ann at 10.0.0.1";

/// Fake backend. Holds the clusters, a log of requested actions, the audit entries of the global recovery switch, and
/// the switchovers.
pub(crate) struct FakeBackend(Mutex<Vec<Cluster>>, Mutex<Vec<String>>, Mutex<AuditEntries>, Mutex<Switchovers>);

impl FakeBackend {
    fn new(clusters: Vec<Cluster>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(clusters), Mutex::default(), Mutex::default(), Mutex::default()))
    }

    /// Creates a backend with only the cluster `shop`.
    pub(crate) fn shop() -> Arc<Self> {
        Self::new(vec![shop()])
    }

    /// Returns and clears the log of requested actions.
    pub(crate) fn requests(&self) -> Vec<String> {
        std::mem::take(&mut *self.1.lock().unwrap())
    }

    /// Returns the route pattern of every call, paired with a URL whose parameters are filled in with test values.
    pub(crate) fn paths() -> Vec<(String, String)> {
        let fill = |word: &str| match word {
            "{hint}" => "shop".to_owned(),
            "{host}" | "{to}" => "r1".to_owned(),
            "{below}" => "p".to_owned(),
            "{port}" | "{to_port}" | "{below_port}" => "3306".to_owned(),
            "{uid}" => "shop-7".to_owned(),
            word if word.starts_with('{') => "1".to_owned(),
            word => word.to_owned(),
        };
        let value = |name: &str| match name {
            "tag" => "tag=a",
            "comment" => "comment=seen",
            _ => "",
        };
        let whole = |call: Call| {
            let path = call.path.split('/').map(fill).collect::<Vec<_>>().join("/");
            let asked: Vec<_> = call.asked.iter().map(|name| value(name)).collect();
            (call.path, format!("/api{path}?{}", asked.join("&")))
        };
        calls().into_iter().filter(|call| !call.path.contains('*')).map(whole).collect()
    }

    fn change(&self, key: &ClusterKey, change: impl FnOnce(&mut Cluster) -> Result<(), String>) -> Result<(), String> {
        self.1.lock().unwrap().push(format!("a change of {key}"));
        change(self.0.lock().unwrap().iter_mut().find(|cluster| cluster.key == *key).unwrap())
    }
}

/// Checks whether a fake cluster responds. A cluster without servers simulates an unresponsive one.
fn responds(cluster: &&Cluster) -> bool {
    cluster.servers().next().is_some()
}

impl Clusters for FakeBackend {
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        async { self.0.lock().unwrap().iter().filter(responds).cloned().collect() }.boxed()
    }

    fn complete(&self) -> BoxFuture<'_, Result<Vec<Cluster>, String>> {
        let complete = self.0.lock().unwrap().iter().all(|cluster| responds(&cluster));
        async move { if complete { Ok(self.all().await) } else { Err("one is missing".to_owned()) } }.boxed()
    }

    /// Returns one failed relocation that was requested at noon.
    fn operations(&self, key: &ClusterKey) -> Operations {
        let object = json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlOperation",
            "metadata": { "name": "move", "uid": "0000000b-1111", "creationTimestamp": "2026-01-01T12:00:00Z" },
            "spec": { "clusterName": key.name, "action": "Relocate", "server": "r2:3306", "source": "r1:3306",
                "requestedBy": "ann at 10.0.0.1" },
            "status": { "phase": "Failed", "message": "r1:3306 does not answer" },
        });
        Arc::new(vec![serde_json::from_value(object).unwrap()])
    }

    fn switchovers(&self, _: &ClusterKey) -> Switchovers {
        self.3.lock().unwrap().clone()
    }

    fn locate(&self, _: &ClusterKey, of: ServerAddr, extra: GtidSet) -> BoxFuture<'_, Result<Vec<String>, String>> {
        async move { Ok(vec![format!("{of} {extra}")]) }.boxed()
    }

    fn addresses<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<IpAddr>, String>> {
        async move { dns::addresses(host) }.boxed()
    }

    fn node(&self) -> Node {
        Node { name: "baton-1".to_owned(), leader: Some("baton-0".to_owned()), leads: false, version: "1" }
    }

    fn hand_over<'a>(&'a self, to: &'a str) -> BoxFuture<'a, Result<(), String>> {
        self.1.lock().unwrap().push(format!("{to} leads"));
        async { Ok(()) }.boxed()
    }

    /// Logs the request. A switchover to `r3` is always refused.
    fn ask(&self, _: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult> {
        let operates = matches!(request, ActionRequest::Operation(_));
        self.1.lock().unwrap().push(format!("{request:?}"));
        if let ActionRequest::Switchover(spec) = &request
            && spec.to.as_deref() == Some("r3:3306")
        {
            *self.3.lock().unwrap() = audited::refused(spec);
            return async { Err("r3:3306 does not answer".to_owned()) }.boxed();
        }
        let record = self.0.lock().unwrap()[0].records[0].clone();
        async move { Ok((!operates).then_some(record)) }.boxed()
    }

    /// Logs the operation. Only operations on the server `idle` have nothing to do.
    fn operate<'a>(&'a self, key: &'a ClusterKey, spec: MysqlOperationSpec) -> BoxFuture<'a, Result<bool, String>> {
        let changed = spec.server != "idle:3306";
        async move { self.ask(key, ActionRequest::Operation(Box::new(spec))).await.map(|_| changed) }.boxed()
    }

    /// Updates the registration as the operator does. Only downtimes and maintenance are copied into the policy;
    /// promotion rules are not.
    fn register(&self, key: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        let changed = self.change(key, |cluster| {
            let registered = cluster.registered.changed(cluster.seen_at, ANN, change)?;
            let rests = registered.downtimes.iter().chain(&registered.maintenance);
            Arc::make_mut(&mut cluster.picture).policy.maintenance =
                rests.map(|rest| rest.server.parse().unwrap()).collect();
            cluster.registered = Arc::new(registered);
            Ok(())
        });
        async { changed }.boxed()
    }

    fn acknowledge(
        &self,
        key: &ClusterKey,
        which: FailoverFilter,
        (who, comment): Acknowledgment,
    ) -> BoxFuture<'_, Result<(), String>> {
        let changed = self.change(key, |cluster| {
            for record in Arc::make_mut(&mut cluster.records).iter_mut().filter(|record| which(record)) {
                let annotations = [(ANNOTATION_ACKNOWLEDGED_BY, &*who), (ANNOTATION_ACKNOWLEDGED_COMMENT, &*comment)];
                record.metadata.annotations =
                    Some(annotations.map(|(name, text)| (name.to_owned(), text.to_owned())).into());
            }
            Ok(())
        });
        async { changed }.boxed()
    }

    fn acts(&self) -> bool {
        self.2.lock().unwrap().last().is_none_or(|last| last.what.starts_with("enable"))
    }

    fn switched(&self) -> AuditEntries {
        self.2.lock().unwrap().clone()
    }

    fn let_act(&self, acts: bool) -> BoxFuture<'_, Result<(), String>> {
        self.1.lock().unwrap().push(format!("acts: {acts}"));
        let what = if acts { "enable-global-recoveries" } else { "disable-global-recoveries" };
        self.2.lock().unwrap().push(AuditEntry::new("2026-01-03T00:00:00Z".parse().unwrap(), what, None, ANN, ""));
        async { Ok(()) }.boxed()
    }

    fn about<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Vec<Cluster>, String>> {
        Box::pin(async move { Ok(self.all().await) })
    }

    fn unserved(&self) -> Vec<UnmanagedCluster> {
        Vec::new()
    }

    fn catch_up<'a>(&'a self, _: &'a ClusterKey, _: &'a [ServerAddr]) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    fn reload(&self, _file: String, _who: String) -> BoxFuture<'_, Option<Result<String, String>>> {
        Box::pin(std::future::ready(None))
    }
}

fn cluster(name: &str, fixture: &mut snapshot::Cluster) -> Cluster {
    let snapshot = fixture.look();
    let policy = baton_core::model::policy::Policy { cluster_name: name.to_owned(), ..policy() };
    let record = json!({
        "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
        "metadata": { "name": format!("{name}-7"), "uid": "f1111000-2222-3333-4444-555555555555", "creationTimestamp": "2026-01-01T00:00:00Z" },
        "spec": { "clusterName": name, "cause": { "analysis": "DeadPrimary", "server": "old:3306" } },
        "status": {
            "epoch": 7, "phase": "Succeeded", "oldPrimary": "old:3306", "newPrimary": "p:3306", "timings": { "completed": 1500 },
            "steps": [{ "step": "Unfence", "server": "p:3306", "startedMs": 1000, "tookMs": 3, "outcome": "Done" }],
        },
    });
    Cluster {
        key: ClusterKey { namespace: "prod".to_owned(), name: name.to_owned() },
        domain: format!("{name}.example"),
        registered: Arc::default(),
        maintenance: Vec::new(),
        keys: [format!("mysql/master/{name}")].into(),
        records: Arc::new(vec![serde_json::from_value(record).unwrap()]),
        seen_at: "2026-01-02T03:04:05Z".parse().unwrap(),
        picture: Arc::new(ClusterState::new(snapshot, policy, History::default(), None)),
    }
}

/// Builds the cluster `shop`: the primary `p` has the replicas `r1` and `r3`, `r2` replicates from `r1`, and `r3` is
/// dead.
fn shop() -> Cluster {
    let mut fixture = snapshot::Cluster::primary_and_replicas(1);
    for (replica, source) in [("r2", "r1"), ("r3", "p")] {
        fixture.add(replica);
        fixture.follow(replica, source);
    }
    fixture.look();
    fixture.fail("r3", FailureKind::Refused);
    cluster("shop", &mut fixture)
}

async fn get(path: &str) -> (u16, Value) {
    get_with(shop(), path).await
}

async fn get_with(cluster: Cluster, path: &str) -> (u16, Value) {
    get_from(&FakeBackend::new(vec![cluster]), path).await
}

pub(crate) async fn get_from(backend: &Arc<FakeBackend>, path: &str) -> (u16, Value) {
    let api = router(backend.clone());
    let response = api.oneshot(Request::builder().uri(path).body(Body::empty()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, serde_json::from_slice(&body).unwrap_or_else(|_| panic!("{path}: no JSON: {body:?}")))
}

/// Returns the `host:port` of each server in a response.
fn keys(servers: &Value) -> Vec<String> {
    let key = |one: &Value| format!("{}:{}", one["Key"]["Hostname"].as_str().unwrap(), one["Key"]["Port"]);
    servers.as_array().unwrap().iter().map(key).collect()
}

#[tokio::test]
async fn a_cluster_is_found_by_every_name_it_has() {
    for hint in ["shop", "p:3306", "p", "r2:3306", "R2", "alias/shop", "instance/r1/3306", "shop/"] {
        let (status, servers) = get(&format!("/api/cluster/{hint}")).await;
        assert_eq!((status, keys(&servers).join(" ")), (200, "p:3306 r1:3306 r2:3306 r3:3306".to_owned()), "{hint}");
    }
    let (status, none) = get("/api/cluster/garden").await;
    assert_eq!((status, &none["Code"]), (500, &json!("ERROR")));
    let (_, info) = get("/api/cluster-info/shop").await;
    let wanted = json!({
        "ClusterName": "p:3306", "ClusterAlias": "shop", "ClusterDomain": "shop.example", "CountInstances": 4,
        "HeuristicLag": 0, "HasAutomatedMasterRecovery": true, "HasAutomatedIntermediateMasterRecovery": true,
    });
    assert_eq!(info, wanted);
}

#[tokio::test]
async fn servers_are_listed_in_orchestrators_order() {
    for (path, servers) in [
        ("search?s=r", "r1:3306 r3:3306 r2:3306"),
        ("all-instances", "p:3306 r1:3306 r3:3306 r2:3306"),
        ("masters", "p:3306"),
        ("instance-slaves/p/3306", "r1:3306 r3:3306"),
        ("problems", "r3:3306"),
        ("downtimed/", ""),
        ("cluster-osc-slaves/shop", "r1:3306 r2:3306"),
    ] {
        assert_eq!(keys(&get(&format!("/api/{path}")).await.1).join(" "), servers, "{path}");
    }
    let (_, replica) = get("/api/instance/r2/3306").await;
    assert_eq!(
        (&replica["MasterKey"], &replica["ReplicationDepth"]),
        (&json!({ "Hostname": "r1", "Port": 3306 }), &json!(2))
    );
    assert_eq!(
        (&replica["ReplicationSQLThreadRuning"], &replica["ReplicationIOThreadState"]),
        (&json!(true), &json!(1))
    );
    let (status, none) = get("/api/instance/nobody/3306").await;
    assert_eq!((status, &none["Message"]), (500, &json!("Cannot read instance: nobody:3306")));
}

#[tokio::test]
async fn topology_text_has_orchestrators_format() {
    let tree = async |path: &str| get(path).await.1["Details"].as_str().unwrap().to_owned();
    let plain = [
        "p:3306      [0s,ok,9.7.4,rw,ROW,>>,GTID]",
        "+ r1:3306   [0s,ok,9.7.4,ro,ROW,>>,GTID]",
        "  + r2:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID]",
        "- r3:3306   [unknown,invalid,9.7.4,ro,ROW,>>,GTID]",
    ];
    assert_eq!(tree("/api/topology/shop").await, plain.join("\n"));
    let tabulated = [
        "p:3306     |     0s|ok     |9.7.4|rw|ROW|>>,GTID",
        "+ r1:3306  |     0s|ok     |9.7.4|ro|ROW|>>,GTID",
        "  + r2:3306|     0s|ok     |9.7.4|ro|ROW|>>,GTID",
        "- r3:3306  |unknown|invalid|9.7.4|ro|ROW|>>,GTID",
    ];
    assert_eq!(tree("/api/topology-tabulated/r1/3306").await, tabulated.join("\n"));
    assert_eq!(tree("/api/topology-tags/shop").await.lines().next(), Some(&*format!("{} []", plain[0])));
}

#[tokio::test]
async fn analyses_use_orchestrators_codes() {
    let mut fixture = snapshot::Cluster::primary_and_replicas(1);
    fixture.server("r1").observation.channels[0].receiver = Receiver::Stopped;
    let mut shop = cluster("shop", &mut fixture);
    let (_, found) = get_with(shop.clone(), "/api/replication-analysis/shop").await;
    let entry = &found["Details"][0];
    assert_eq!((&entry["AnalyzedInstanceKey"]["Hostname"], &entry["IsMaster"]), (&json!("p"), &json!(true)));
    assert_eq!(entry["Analysis"], "MasterSingleReplicaNotReplicating");
    assert_eq!(entry["CountValidReplicatingReplicas"], 0);
    assert_eq!(entry["IsReplicasDowntimed"], false);
    Arc::make_mut(&mut shop.picture).policy.maintenance.insert(snapshot::addr("r1"));
    let (_, found) = get_with(shop, "/api/replication-analysis/shop").await;
    assert_eq!(found["Details"][0]["IsReplicasDowntimed"], true);
    assert_eq!(
        get("/api/replication-analysis").await.1["Details"],
        json!([]),
        "a dead replica must not have an analysis entry"
    );
}

/// `orchestrator-client` takes eleven seconds to give up on a response that is not JSON.
#[tokio::test]
async fn invalid_paths_get_a_json_error() {
    for path in ["/api/no-such-thing", "/api/instance/p", "/", "/api/instance/p/none", "/api/audit-recovery/new"] {
        let (status, response) = get(path).await;
        assert_eq!((status, &response["Code"]), (500, &json!("ERROR")), "{path}");
    }
    let head = Request::builder().method(Method::HEAD).uri("/api/clusters").body(Body::empty()).unwrap();
    let answer = router(FakeBackend::new(vec![shop()])).oneshot(head).await.unwrap();
    assert_eq!(answer.status(), 200);
}

#[tokio::test]
async fn api_is_served_under_a_prefix_and_supports_gzip() {
    let api = with_prefix("/orc/", router(FakeBackend::new(vec![shop()])));
    let get = async |path: &str, encoding: &str| {
        let request = Request::builder().uri(path).header(ACCEPT_ENCODING, encoding);
        api.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    };
    for (path, status) in
        [("/orc/api/clusters/", 200), ("/api/clusters", 200), ("/orchard/api/clusters", 500), ("/orc", 500)]
    {
        assert_eq!(get(path, "identity").await.status(), status, "{path}");
    }
    let packed = get("/orc/api/all-instances", "gzip").await;
    assert_eq!(packed.headers()[CONTENT_ENCODING], "gzip");
    let bytes = axum::body::to_bytes(packed.into_body(), 1 << 20).await.unwrap();
    assert_eq!(bytes[..2], [0x1f, 0x8b], "expected the gzip magic number");
}

#[tokio::test]
async fn write_call_creates_an_operation_and_returns_the_server() {
    let backend = FakeBackend::new(vec![shop()]);
    let get = async |path: &str| {
        let asked = Request::builder().uri(format!("/api/{path}")).body(Body::empty()).unwrap();
        let response = router(backend.clone()).oneshot(asked).await.unwrap();
        let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
        let request = backend.1.lock().unwrap().pop().unwrap_or_default();
        (serde_json::from_slice::<Value>(&body).unwrap(), request)
    };
    for (path, action) in [
        ("stop-slave/r1/3306", "action: StopReplica, server: \"r1:3306\", source: None"),
        ("set-writeable/r1/3306", "action: SetWritable"),
        ("relocate/r1/3306/r3/3306", "action: Relocate, server: \"r1:3306\", source: Some(\"r3:3306\")"),
    ] {
        let (response, request) = get(path).await;
        assert!(request.contains(action), "{path}: {request}");
        assert_eq!(response["Details"]["Key"], json!({ "Hostname": "r1", "Port": 3306 }), "{path}");
    }
    let (none, request) = get("stop-replica/nobody/3306").await;
    assert_eq!((&none["Code"], request.as_str()), (&json!("ERROR"), ""));
}
