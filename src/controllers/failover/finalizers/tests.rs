//! Tests of which finalizers are corrected, and when.

use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{testing::api_server::ApiServer, v1alpha1::FINALIZER_RECOVERY};

fn meta(name: &str, protected: bool, deleted: bool) -> Value {
    let finalizers: Vec<_> = ["example.com/other"].into_iter().chain(protected.then_some(FINALIZER_RECOVERY)).collect();
    let deleted = deleted.then_some("1970-01-01T00:00:00Z");
    json!({ "name": name, "namespace": "default", "finalizers": finalizers, "deletionTimestamp": deleted })
}

fn record(metadata: &Value, phase: &str, message: &str) -> Value {
    json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover", "metadata": metadata,
        "spec": { "clusterName": "shop", "cause": { "analysis": "DeadPrimary" } },
        "status": { "phase": phase, "message": message } })
}

fn tracking(cluster: Option<Value>, record: Value) -> Finalizers {
    let finalizers = Finalizers::default();
    let cluster: Option<ObjectMeta> = cluster.map(|meta| serde_json::from_value(meta).unwrap());
    finalizers.track_clusters(cluster.iter().map(|meta| (meta, false)));
    finalizers.track_records(&[&DeserializeGuard(Ok(serde_json::from_value(record).unwrap()))]);
    finalizers
}

fn corrections(finalizers: &Finalizers, second: i64) -> Vec<(Kind, bool)> {
    let found = finalizers.lock().corrections(Timestamp::from_second(second).unwrap());
    found.into_keys().map(|correction| (correction.kind, correction.add)).collect()
}

#[test]
fn only_a_running_recovery_has_finalizers() {
    for (phase, protected, wanted) in [
        ("Fencing", true, None),
        ("Fencing", false, Some(true)),
        ("Failed", true, Some(false)),
        ("Failed", false, None),
    ] {
        let all = tracking(Some(meta("shop", protected, false)), record(&meta("shop-1", protected, false), phase, ""));
        let expected: Vec<_> = wanted.into_iter().flat_map(|add| [(Kind::Cluster, add), (Kind::Record, add)]).collect();
        assert_eq!(corrections(&all, 1000), expected, "{phase}, {protected}");
    }
}

#[test]
fn deletion_waits_until_the_time_limit() {
    for (message, limit) in [("blocked: db-2:3306 must answer", 30), ("applying relay logs", 300)] {
        let all = tracking(Some(meta("shop", true, true)), record(&meta("shop-1", true, true), "Fencing", message));
        assert_eq!(corrections(&all, limit - 1), []);
        assert_eq!(corrections(&all, limit), [(Kind::Cluster, false), (Kind::Record, false)]);
    }
}

#[test]
fn no_finalizer_is_added_to_an_object_that_is_being_deleted() {
    let all = tracking(Some(meta("shop", false, true)), record(&meta("shop-1", false, true), "Fencing", ""));
    assert_eq!(corrections(&all, 1), []);
}

#[test]
fn record_without_a_cluster_is_released() {
    let all = tracking(None, record(&meta("shop-1", true, false), "Fencing", ""));
    assert_eq!(corrections(&all, 1), [(Kind::Record, false)]);
}

#[tokio::test(start_paused = true)]
async fn leader_removes_leftover_finalizers_once_and_keeps_others() {
    use crate::controllers::cluster::ClusterController;
    for is_leader in [false, true] {
        let server = ApiServer::new();
        // This version of the operator cannot parse the spec.
        let cluster = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
            "metadata": meta("shop", true, false), "spec": { "servers": 1 } });
        server.put("mysqlclusters", &cluster);
        server.put("mysqlfailovers", &record(&meta("shop-1", true, false), "Succeeded", ""));
        let (sender, _changes) = mpsc::channel(64);
        let controller = ClusterController::new(&server.client(), &[], sender);
        tokio::spawn(controller.finalizers().run(server.client(), move || is_leader));
        tokio::spawn(controller.run(CancellationToken::new()));
        sleep(Duration::from_secs(20)).await;
        assert_eq!(server.writes().len(), if is_leader { 2 } else { 0 });
        for (resource, name) in [("mysqlclusters", "shop"), ("mysqlfailovers", "shop-1")] {
            let stored = server.object(resource, "default", name).unwrap();
            assert_eq!(stored["metadata"]["finalizers"], meta(name, !is_leader, false)["finalizers"]);
        }
    }
}
