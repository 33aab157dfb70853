//! Tests the Kubernetes adapters against a real API server. This confirms what their unit tests show with the fake one:
//! compare-and-swap, server-side apply, watches and garbage collection by owner reference.

use std::{collections::BTreeSet, time::Duration};

use baton::{
    api::{MysqlCluster, MysqlFailover},
    controllers::failover::garbage_collection::acknowledge,
    controllers::{
        cluster::{
            ClusterController,
            change::{Change, ClusterChange, InForce},
            status::{Problem, StatusInput},
            status_writer::StatusWriter,
        },
        failover::records::{Records, history::history},
        routing::services::{Routing, ServiceConfig, ServiceRole, readers::Readers},
    },
    core::{
        failover::recovery::{Phase, Recovery},
        model::id::{ClusterKey, ServerAddr},
    },
    engine::ports::JournalError,
    k8s::reviews::{self, CHANGING, READING},
};
use jiff::Timestamp;
use k8s_openapi::api::{
    authentication::v1::TokenRequest,
    core::v1::{Namespace, Pod, Secret, Service, ServiceAccount},
    discovery::v1::EndpointSlice,
    rbac::v1::{Role, RoleBinding},
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams},
};
use serde_json::{Value, from_value, json};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::setup;

/// A separate namespace for one test. `end` deletes it.
struct TestNamespace {
    client: Client,
    key: ClusterKey,
}

impl TestNamespace {
    async fn new(name: &str) -> Self {
        let client = setup::with_resources().await;
        let api: Api<Namespace> = Api::all(client.clone());
        let namespace = format!("shell-{name}-{}", std::process::id());
        let object = serde_json::from_value(json!({ "metadata": { "name": namespace } })).unwrap();
        api.create(&PostParams::default(), &object).await.unwrap();
        Self { client, key: ClusterKey { namespace, name: "shop".to_owned() } }
    }

    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), &self.key.namespace)
    }

    async fn cluster(&self, spec: &Value) -> MysqlCluster {
        let mut whole = json!({ "credentials": { "secretName": "s" } });
        whole.as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
        let object = json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
            "metadata": { "name": "shop" }, "spec": whole,
        });
        let apply = PatchParams::apply("baton-test").force();
        self.api().patch("shop", &apply, &Patch::Apply(object)).await.unwrap()
    }

    async fn read(&self) -> MysqlCluster {
        self.api().get("shop").await.unwrap()
    }

    async fn end(self) {
        let api: Api<Namespace> = Api::all(self.client.clone());
        api.delete(&self.key.namespace, &DeleteParams::background()).await.unwrap();
    }
}

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

fn seed() -> Value {
    json!({ "servers": [{ "host": "10.0.0.1" }] })
}

fn recovery(epoch: u64, executor: &str) -> Recovery {
    baton::testing::record::recovery(epoch, executor, &addr("10.0.0.1:3306"))
}

#[tokio::test]
async fn only_one_executor_wins_an_epoch() {
    let test_namespace = TestNamespace::new("journal").await;
    test_namespace.cluster(&seed()).await;
    let (a, b) = (
        Records::new(&test_namespace.client, test_namespace.key.clone()),
        Records::new(&test_namespace.client, test_namespace.key.clone()),
    );
    let (ours, theirs) = (recovery(1, "a"), recovery(1, "b"));
    let (first, second) = tokio::join!(Box::pin(a.begin(&ours)), Box::pin(b.begin(&theirs)));
    assert!(first.is_ok() != second.is_ok(), "{first:?} {second:?}");
    assert!(matches!(first.and(second), Err(JournalError::Lost(_))));
    assert_eq!(test_namespace.read().await.status.unwrap().epoch, Some(1));
    let taken = Box::pin(a.claim("shop-1", "c", None)).await.unwrap();
    assert_eq!(taken.executor, "c");
    for executor in ["a", "b"] {
        let late = Recovery { phase: Phase::Fencing, ..recovery(1, executor) };
        let late = Box::pin(Records::new(&test_namespace.client, test_namespace.key.clone()).save(&late)).await;
        assert!(matches!(late, Err(JournalError::Lost(_))), "{late:?}");
    }
    Box::pin(a.save(&Recovery { phase: Phase::Succeeded, ..taken })).await.unwrap();
    let records: Api<MysqlFailover> = test_namespace.api();
    let annotation = json!({ "metadata": { "annotations": { "mysql.baton.dev/acknowledged-by": "ada" } } });
    let record = records.patch("shop-1", &PatchParams::default(), &Patch::Merge(annotation)).await.unwrap();
    assert!(acknowledge(&records, &record).await.unwrap());
    let found = history(&[records.get("shop-1").await.unwrap()], "shop", Timestamp::now());
    assert!(found.past[0].acknowledged && found.unfinished.is_none());
    test_namespace.end().await;
}

#[tokio::test]
async fn routing_maintains_service_and_endpoint_slice() {
    let test_namespace = TestNamespace::new("routing").await;
    let uid = test_namespace.cluster(&seed()).await.uid().unwrap();
    let service_spec = ServiceConfig { service: "shop-primary".to_owned(), port: 3306, part: ServiceRole::Primary };
    let routing = Routing::new(&test_namespace.client, test_namespace.key.clone(), &uid, service_spec.clone());
    routing.ensure().await.unwrap();
    let slices: Api<EndpointSlice> = test_namespace.api();
    for server in ["10.0.0.1:3306", "10.0.0.2:3307", "[2001:db8::1]:3306", "10.0.0.3:3306"] {
        routing.publish_if(Some(&addr(server)), || true).await.unwrap();
        let all = slices.list(&kube::api::ListParams::default()).await.unwrap();
        let endpoints: Vec<_> = all.iter().flat_map(|slice| slice.endpoints.iter().flatten()).collect();
        assert_eq!(endpoints.len(), 1, "{endpoints:?}");
        assert_eq!(endpoints[0].addresses, [addr(server).host()]);
    }
    let before = slices.get("shop-primary-baton").await.unwrap().resource_version();
    let restarted = Routing::new(&test_namespace.client, test_namespace.key.clone(), &uid, service_spec);
    restarted.ensure().await.unwrap();
    restarted.publish_if(Some(&addr("10.0.0.3:3306")), || true).await.unwrap();
    assert_eq!(slices.get("shop-primary-baton").await.unwrap().resource_version(), before);
    restarted.publish_if(None, || true).await.unwrap();
    let left = slices.get("shop-primary-baton").await.unwrap().endpoints;
    assert!(left.unwrap_or_default().is_empty());
    check_replica_service(&test_namespace, &uid).await;
    test_namespace.api::<MysqlCluster>().delete("shop", &DeleteParams::background()).await.unwrap();
    let services: Api<Service> = test_namespace.api();
    let collected = async {
        while services.get_opt("shop-primary").await.unwrap().is_some() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    // The garbage collector only learns about a new kind at its next discovery, which runs every 30 s.
    timeout(Duration::from_secs(200), collected).await.expect("the Service must be deleted with its MysqlCluster");
    test_namespace.end().await;
}

/// Tests the replica Service. Fields that the API server adds to an EndpointSlice must not cause it to be rewritten.
async fn check_replica_service(test_namespace: &TestNamespace, uid: &str) {
    let readers = Readers::new(&test_namespace.client, test_namespace.key.clone(), uid);
    let service_spec = ServiceConfig { service: "shop-replicas".to_owned(), port: 3306, part: ServiceRole::Replica };
    let to = BTreeSet::from(["10.0.0.2:3306", "10.0.0.3:3306", "10.0.0.4:3307"].map(addr));
    let leaving = BTreeSet::from([addr("10.0.0.3:3306")]);
    assert!(readers.route_to(&service_spec, &to, &leaving).await.unwrap());
    assert!(
        !readers.route_to(&service_spec, &to, &leaving).await.unwrap(),
        "an unchanged EndpointSlice must not be rewritten"
    );
    assert!(readers.route_to(&service_spec, &BTreeSet::new(), &leaving).await.unwrap());
    let labels = kube::api::ListParams::default().labels("mysql.baton.dev/role=replica");
    assert_eq!(test_namespace.api::<EndpointSlice>().list(&labels).await.unwrap().items, []);
}

#[tokio::test]
async fn unchanged_status_is_not_rewritten() {
    let test_namespace = TestNamespace::new("status").await;
    test_namespace.cluster(&seed()).await;
    let problem = Problem { category: "SecretMissing".to_owned(), message: "secret s does not exist".to_owned() };
    let shown = StatusInput {
        instructions: std::collections::BTreeMap::new(),
        exports: std::collections::BTreeMap::new(),
        generation: Some(1),
        cluster_name: "shop".to_owned(),
        domain: None,
        view: None,
        last_failover: None,
        last_switchover: None,
        problem: Some(problem),
        routing: None,
        routes: None,
    };
    assert!(StatusWriter::new(&test_namespace.client, &test_namespace.key).write(&shown).await.unwrap());
    assert!(!StatusWriter::new(&test_namespace.client, &test_namespace.key).write(&shown).await.unwrap());
    let status = test_namespace.read().await.status.unwrap();
    let stalled = status.conditions.iter().find(|condition| condition.type_ == "Stalled").unwrap();
    assert_eq!((stalled.status.as_str(), stalled.reason.as_str()), ("True", "SecretMissing"));
    test_namespace.end().await;
}

async fn next(changes: &mut mpsc::Receiver<ClusterChange>) -> Change {
    timeout(Duration::from_secs(120), changes.recv()).await.expect("a change within 120 s").unwrap().what
}

fn pod(name: &str) -> Pod {
    let container = json!({ "name": "mysql", "image": "none" });
    let labels = json!({ "app": "shop" });
    serde_json::from_value(
        json!({ "metadata": { "name": name, "labels": labels }, "spec": { "containers": [container] } }),
    )
    .unwrap()
}

#[tokio::test]
async fn the_controller_follows_objects_pods_and_secrets() {
    let test_namespace = TestNamespace::new("controller").await;
    let (sender, mut changes) = mpsc::channel(16);
    let stop = CancellationToken::new();
    let scope = std::slice::from_ref(&test_namespace.key.namespace);
    let controller = ClusterController::new(&test_namespace.client, scope, sender);
    tokio::spawn(controller.run(stop.clone()));
    test_namespace.cluster(&json!({ "podSelector": { "matchLabels": { "app": "shop" } } })).await;
    let refused = next(&mut changes).await;
    assert!(
        matches!(&refused, Change::Spec(InForce { refusal: Some(refusal), .. }) if refusal.problem.category == "SecretMissing"),
        "{refused:?}"
    );
    let secret: Secret = serde_json::from_value(json!({
        "metadata": { "name": "s" }, "stringData": { "username": "baton", "password": "p" },
    }))
    .unwrap();
    test_namespace.api::<Secret>().create(&PostParams::default(), &secret).await.unwrap();
    let Change::Spec(InForce { desired: Some(desired), refusal: None }) = next(&mut changes).await else {
        panic!("expected a desired state after the Secret was created")
    };
    assert!(desired.policy.servers.is_empty());
    let pods: Api<Pod> = test_namespace.api();
    pods.create(&PostParams::default(), &pod("a")).await.unwrap();
    let status = json!({ "status": { "podIP": "10.0.0.1", "podIPs": [{ "ip": "10.0.0.1" }], "phase": "Running" } });
    pods.patch_status("a", &PatchParams::default(), &Patch::Merge(status)).await.unwrap();
    let Change::Spec(InForce { desired: Some(desired), refusal: None }) = next(&mut changes).await else {
        panic!("expected a desired state after the pod was created")
    };
    assert_eq!(desired.policy.servers.keys().collect::<Vec<_>>(), [&addr("10.0.0.1:3306")]);
    pods.delete("a", &DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() }).await.unwrap();
    loop {
        let Change::Spec(InForce { desired: Some(desired), refusal: None }) = next(&mut changes).await else {
            panic!("expected a desired state after the pod was deleted")
        };
        match desired.policy.servers.is_empty() {
            true => break,
            // While the pod is terminating, its server is marked as leaving, so that new clients are routed elsewhere.
            false => assert!(desired.leaving.keys().eq([&addr("10.0.0.1:3306")])),
        }
    }
    test_namespace.api::<MysqlCluster>().delete("shop", &DeleteParams::default()).await.unwrap();
    assert!(matches!(next(&mut changes).await, Change::Gone));
    stop.cancel();
    test_namespace.end().await;
}

#[tokio::test]
async fn token_grants_the_permissions_of_its_service_account() {
    let test_namespace = TestNamespace::new("reviews").await;
    let (namespace, create) = (test_namespace.key.namespace.clone(), PostParams::default());
    let accounts: Api<ServiceAccount> = test_namespace.api();
    accounts.create(&create, &from_value(json!({ "metadata": { "name": "ann" } })).unwrap()).await.unwrap();
    let rules = json!([{ "apiGroups": ["mysql.baton.dev"], "resources": ["mysqlclusters"], "verbs": ["get"] }]);
    let role: Role = from_value(json!({ "metadata": { "name": "readers" }, "rules": rules })).unwrap();
    test_namespace.api().create(&create, &role).await.unwrap();
    let binding: RoleBinding = from_value(json!({
        "metadata": { "name": "readers" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "readers" },
        "subjects": [{ "kind": "ServiceAccount", "name": "ann", "namespace": namespace }],
    }))
    .unwrap();
    test_namespace.api().create(&create, &binding).await.unwrap();
    let request: TokenRequest = from_value(json!({ "spec": { "audiences": [] } })).unwrap();
    let token = accounts.create_token_request("ann", &create, &request).await.unwrap().status.unwrap().token.unwrap();

    assert_eq!(reviews::token_user(&test_namespace.client, &"stolen".into()).await.unwrap(), None);
    let ann = reviews::token_user(&test_namespace.client, &token.into()).await.unwrap().unwrap();
    assert_eq!(ann.username, Some(format!("system:serviceaccount:{namespace}:ann")));
    let here = [namespace];
    let may =
        async |namespaces, rights| reviews::is_allowed(&test_namespace.client, &ann, namespaces, rights).await.unwrap();
    // A RoleBinding takes effect only after the API server's authorizer has observed it.
    let bound = async {
        while !may(&here, READING).await {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(120), bound).await.expect("the RoleBinding must grant read access");
    assert!(!may(&here, CHANGING).await && !may(&[], READING).await);
    test_namespace.end().await;
}
