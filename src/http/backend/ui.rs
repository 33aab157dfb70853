//! Data source of the web page: each cluster's MysqlCluster, its MysqlFailover records, and the current state in its
//! engine task.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use baton_client::{changes, registrations, render::pods::PodNames};
use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use jiff::Timestamp;
use serde_json::json;

use super::orchestrator::{ApiBackend, caller_name};
use crate::{
    controllers::model::resources::Objects,
    core::model::{id::ClusterKey, snapshot::Snapshot},
    engine::ports::Clock,
    http::{
        orchestrator::{ActionResult, Clusters, operations::ActionRequest},
        ui::{Change, Cluster, Source},
    },
    k8s::requests,
    v1alpha1::{MysqlCluster, MysqlSwitchover, MysqlSwitchoverSpec, mysql_registration::AuditEntry},
};

/// Returns the audit entry for a change. An acknowledged recovery gets none, because its MysqlFailover record already
/// names the user.
fn audit_entry(change: &Change, now: Timestamp) -> Option<AuditEntry> {
    let (action, server, comment) = match change {
        Change::Pause { paused, reason, .. } => (if *paused { "pause" } else { "resume" }, None, reason.clone()),
        Change::Maintain { server, rest: Some(rest) } => {
            ("begin-maintenance", Some(server), Some(format!("reason: {}, until {:.0}", rest.reason, rest.until)))
        }
        Change::Maintain { server, rest: None } => ("end-maintenance", Some(server), None),
        Change::Acknowledge { .. } => return None,
    };
    Some(AuditEntry::new(now, action, server.map(String::as_str), &caller_name(), &comment.unwrap_or_default()))
}

impl ApiBackend {
    /// Returns the current pod names of a cluster's servers.
    pub(super) fn pod_names(&self, key: &ClusterKey) -> PodNames {
        let desired = self.registry.resources(key).desired;
        desired.map(|desired| PodNames::from_cache(&desired.policy, &Snapshot::default())).unwrap_or_default()
    }

    /// Collects the data of one cluster. With `allow_cached`, a recently cached state is accepted.
    async fn cluster(&self, key: ClusterKey, object: Arc<MysqlCluster>, allow_cached: bool) -> Cluster {
        let picture = match self.registry.handle(&key) {
            Some(handle) if allow_cached => handle.recent(self.clock.now()).await,
            Some(handle) => handle.query().await,
            None => None,
        };
        let resources = self.registry.resources(&key);
        let (registered, Objects { records, switchovers, .. }) = (resources.registered(), resources.objects);
        Cluster { key, object, records, switchovers, registered, picture }
    }

    async fn write(&self, key: &ClusterKey, change: Change) -> Result<(), String> {
        let (namespace, name) = (key.namespace.as_str(), key.name.as_str());
        let (now, changed) = (Timestamp::now(), AtomicBool::new(true));
        let audit_entry = audit_entry(&change, now);
        let done = match change {
            Change::Pause { paused, by, reason } => {
                let note = changes::pause(paused, &by, now, reason.as_deref());
                let value = |_: &MysqlCluster| json!(paused);
                changes::change(&self.client, (namespace, name), "paused", Some(&note), value).await
            }
            Change::Maintain { server, rest } => {
                let entry = rest.map(|rest| changes::maintenance_entry(&server, rest.until, rest.reason, rest.by));
                let value = |before: &MysqlCluster| {
                    let after = changes::maintenance(&before.spec.maintenance, &server, entry.clone(), now);
                    changed.store(after != before.spec.maintenance, Ordering::Relaxed);
                    json!(after)
                };
                changes::change(&self.client, (namespace, name), "maintenance", None, value).await
            }
            Change::Acknowledge { record, by, comment } => {
                changes::acknowledge(&self.client, (namespace, &record), &by, comment.as_deref()).await
            }
        };
        done.map_err(|error| error.to_string())?;
        let Some(mut audit_entry) = audit_entry.filter(|_| changed.into_inner()) else { return Ok(()) };
        let pods = self.pod_names(key);
        audit_entry.pod = audit_entry.server.as_deref().and_then(|server| pods.name(server)).map(str::to_owned);
        let uid = self.known.borrow().get(key).and_then(|object| object.metadata.uid.clone());
        registrations::append_audit_entry(&self.client, key, &uid.unwrap_or_default(), &audit_entry).await
    }
}

impl Source for ApiBackend {
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        let known = self.known.borrow().clone();
        join_all(known.into_iter().map(|(key, object)| self.cluster(key, object, true))).boxed()
    }

    fn one(&self, key: ClusterKey) -> BoxFuture<'_, Option<Cluster>> {
        let object = self.known.borrow().get(&key).cloned();
        async move { Some(self.cluster(key, object?, false).await) }.boxed()
    }

    fn check(&self, key: &ClusterKey, spec: MysqlSwitchoverSpec) -> BoxFuture<'_, Result<MysqlSwitchover, String>> {
        let namespace = key.namespace.clone();
        async move { requests::check(&self.client, &namespace, spec).await }.boxed()
    }

    fn ask(&self, key: &ClusterKey, spec: ActionRequest) -> BoxFuture<'_, ActionResult> {
        Clusters::ask(self, key, spec)
    }

    fn change(&self, key: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        let key = key.clone();
        async move { self.write(&key, change).await }.boxed()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use axum::{
        body::{Body, to_bytes},
        http::Request,
    };
    use kube::{Api, ResourceExt, api::ListParams};
    use serde_json::Value;
    use tokio::{
        sync::{mpsc, watch},
        time::{sleep, timeout},
    };
    use tokio_util::sync::CancellationToken;
    use tower::ServiceExt;

    use super::*;
    use crate::{
        controllers::{
            cluster::{ClusterController, change::Refusal, status::Problem},
            model::resources::ClusterResources,
            shared::registry::ClusterRegistry,
        },
        core::election::Timing,
        engine::clock::SystemClock,
        http::{orchestrator::router, ui::MaintenanceRequest},
        k8s::{
            lease::{Elector, Settings},
            recovery_switch::{Recoveries, Switch},
        },
        testing::api_server::ApiServer,
    };

    fn object(kind: &str, name: &str, spec: &Value) -> Value {
        json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "spec": spec,
            "metadata": { "name": name, "namespace": "prod" } })
    }

    /// Returns the API backend of an operator that has listed its clusters but probes none of them.
    pub(crate) async fn api_backend(server: &ApiServer) -> ApiBackend {
        let clock = SystemClock::start();
        let (namespace, name, identity) = ("prod".to_owned(), "baton".to_owned(), "baton-0".to_owned());
        let lease = Settings { namespace, name, identity, timing: Timing::FAST };
        let (_, leader) = Elector::new(server.client(), lease, Arc::new(clock.clone()));
        let (sender, _) = mpsc::channel(1);
        let controller = ClusterController::new(&server.client(), &[], sender);
        let (known, mut synced) = (controller.clusters(), controller.synced());
        tokio::spawn(controller.run(CancellationToken::new()));
        timeout(Duration::from_secs(5), synced.wait_for(|synced| *synced)).await.unwrap().unwrap();
        let (registry, client) = (ClusterRegistry::default(), server.client());
        let (switch, recoveries) = (Switch::new(&client, "prod", "baton"), watch::channel(Some(Recoveries::Enabled)).1);
        let (pod_name, files) = ("baton-0".to_owned(), None);
        ApiBackend { registry, client, leader, clock, pod_name, known, synced, switch, recoveries, files, shards: None }
    }

    pub(crate) fn with_shop() -> ApiServer {
        let server = ApiServer::new();
        let spec = json!({ "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] });
        server.put("mysqlclusters", &object("MysqlCluster", "shop", &spec));
        server
    }

    #[tokio::test]
    async fn unprobed_cluster_is_listed_and_can_be_paused() {
        let server = with_shop();
        let backend = api_backend(&server).await;
        let all = Source::all(&backend).await;
        assert!(matches!(&all[..], [one] if one.key.name == "shop" && one.picture.is_none()), "{all:?}");
        let pause = Change::Pause { paused: true, by: "ada".to_owned(), reason: None };
        Source::change(&backend, &all[0].key, pause).await.unwrap();
        assert_eq!(server.object("mysqlclusters", "prod", "shop").unwrap()["spec"]["paused"], true);
        let until = "2999-01-01T00:00:00Z".parse().unwrap();
        let rest = MaintenanceRequest { until, reason: "disk".to_owned(), by: "ada".to_owned() };
        for rest in [Some(rest), None] {
            let maintain = Change::Maintain { server: "db-1:3306".to_owned(), rest };
            Source::change(&backend, &all[0].key, maintain).await.unwrap();
        }
        let registered = server.object("mysqlregistrations", "prod", "shop").unwrap();
        let entries = registered["spec"]["changes"].as_array().unwrap().iter();
        let entries: Vec<_> = entries.map(|audit_entry| audit_entry["what"].as_str().unwrap()).collect();
        assert_eq!(entries, ["pause", "begin-maintenance", "end-maintenance"], "every change has an audit entry");
    }

    #[tokio::test]
    async fn audit_includes_unmanaged_clusters() {
        let backend = api_backend(&with_shop()).await;
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let problem = Problem { category: "InvalidSpec".to_owned(), message: String::new() };
        let (cluster_name, changes) =
            (key.name.clone(), vec![AuditEntry::new(Timestamp::now(), "pause", None, "ann", "")]);
        let refusal = Some(Refusal { generation: None, cluster_name, problem, changes });
        backend.registry.refuse(&key, Some(ClusterResources { refusal, ..ClusterResources::default() }));
        assert_eq!(Source::all(&backend).await[0].registered.changes.len(), 1, "the web page shows the audit entry");
        let request = Request::get("/api/audit").body(Body::empty()).unwrap();
        let response = router(Arc::new(backend)).oneshot(request).await.unwrap();
        let body: Value = serde_json::from_slice(&to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap();
        assert_eq!(body[0]["AuditType"], "pause", "{body}");
    }

    #[tokio::test]
    async fn dry_run_returns_its_checks_and_leaves_no_object() {
        let server = with_shop();
        let backend = api_backend(&server).await;
        let spec = json!({ "clusterName": "shop", "dryRun": true });
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let api: Api<MysqlSwitchover> = Api::namespaced(server.client(), "prod");
        let list = async || api.list(&ListParams::default()).await.unwrap().items;
        let leader = async {
            let found = loop {
                match list().await.pop() {
                    Some(found) => break found,
                    None => sleep(Duration::from_millis(10)).await,
                }
            };
            let mut checked = object("MysqlSwitchover", &found.name_any(), &spec);
            checked["status"] =
                json!({ "phase": "Refused", "checks": [{ "name": "A", "passed": false, "detail": "no" }] });
            server.put("mysqlswitchovers", &checked);
        };
        let checked = Source::check(&backend, &key, serde_json::from_value(spec.clone()).unwrap());
        let (checked, ()) = tokio::join!(timeout(Duration::from_secs(10), checked), leader);
        assert_eq!(checked.unwrap().unwrap().status.unwrap().checks[0].detail, "no");
        assert!(list().await.is_empty());
    }
}
