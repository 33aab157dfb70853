//! The fields that trimming keeps, and the limits that it reports.

use k8s_openapi::api::core::v1::Pod;
use kube::core::DeserializeGuard;
use serde_json::{Map, Value, json};

use super::*;
use crate::{
    controllers::{
        cluster::dereference::{Places, servers_of},
        failover::records::finalizer,
    },
    k8s::{deadline::CALL, stored_cluster::StoredCluster},
    testing::api_server::ApiServer,
    v1alpha1::{FINALIZER_RECOVERY, MysqlCluster, MysqlFailover, MysqlFleet, MysqlRegistration},
};

fn trimmed<K: Trim>(object: Value) -> K {
    serde_json::from_value::<Trimmed<K>>(object).unwrap().0
}

fn object(kind: &str, mut metadata: Value, spec: &Value) -> Value {
    (metadata["name"], metadata["namespace"]) = (json!("shop"), json!("default"));
    json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec })
}

fn many(prefix: &str, value: &Value) -> Map<String, Value> {
    (0..5000).map(|index| (format!("{prefix}{index}"), value.clone())).collect()
}

fn record(metadata: Value) -> Value {
    object("MysqlFailover", metadata, &json!({ "clusterName": "shop", "cause": { "analysis": "Forced" } }))
}

#[test]
fn metadata_is_reduced_to_what_the_operator_reads() {
    let (by, time) = ("mysql.baton.dev/acknowledged-by", "2026-01-01T00:00:00Z");
    let (mut labels, mut annotations) = (many("l", &json!("x")), many("a", &json!("x")));
    labels.insert("mysql.baton.dev/cluster".to_owned(), json!("shop"));
    annotations.insert(by.to_owned(), json!("ada"));
    annotations.insert("mysql.baton.dev/acknowledged-comment".to_owned(), json!("x".repeat(100_000)));
    let mut owned = many("f:a", &json!({}));
    owned.insert(format!("f:{by}"), json!({}));
    let fields = json!({ "f:metadata": { "f:annotations": owned }, "f:spec": { "f:cause": many("f:c", &json!({})) } });
    let managers = json!([
        { "manager": "baton", "subresource": "status", "fieldsV1": { "f:status": many("f:s", &json!({})) } },
        { "manager": "kubectl", "time": time, "fieldsV1": fields },
    ]);
    let owners = json!([{ "apiVersion": "v1", "kind": "Pod", "name": "x".repeat(100_000), "uid": "1" }]);
    let metadata =
        json!({ "labels": labels, "annotations": annotations, "managedFields": managers, "ownerReferences": owners });
    let kept = trimmed::<DeserializeGuard<MysqlFailover>>(record(metadata)).0.unwrap();
    assert_eq!(kept.acknowledger(), Some("ada"));
    let metadata = json!(kept.metadata);
    assert_eq!(metadata["labels"], json!({ "mysql.baton.dev/cluster": "shop" }));
    let fields = json!({ "f:metadata": { "f:annotations": { format!("f:{by}"): {} } }, "f:spec": { "f:cause": {} } });
    assert_eq!(metadata["managedFields"], json!([{ "manager": "kubectl", "time": time, "fieldsV1": fields }]));
    assert!(metadata.to_string().len() < 3000, "{metadata}");
}

#[tokio::test]
async fn finalizers_that_the_cache_dropped_survive_a_patch() {
    let others: Vec<_> = (0..100).map(|index| format!("example.com/f{index}")).collect();
    let all = [&others[..], &[FINALIZER_RECOVERY.to_owned()]].concat();
    let server = ApiServer::new();
    server.put("mysqlfailovers", &record(json!({ "finalizers": all })));
    let stored = || server.object("mysqlfailovers", "default", "shop").unwrap();
    let cached = trimmed::<DeserializeGuard<MysqlFailover>>(stored());
    assert_eq!(cached.meta().finalizers.as_ref().map(Vec::len), Some(2));
    let api = Api::<MysqlFailover>::default_namespaced(server.client());
    finalizer::set(&api, cached.meta(), false, CALL).await.unwrap();
    assert_eq!(stored()["metadata"]["finalizers"], json!(others));
}

#[test]
fn an_oversized_cluster_is_refused_with_the_limit() {
    let cluster = |mut spec: Value| {
        spec["credentials"] = json!({ "secretName": "s" });
        trimmed::<DeserializeGuard<MysqlCluster>>(object("MysqlCluster", json!({}), &spec)).0.map_err(Box::new)
    };
    let labelled = |len: usize| json!({ "servers": [{ "host": "db-1", "labels": { "a": "x".repeat(len) } }] });
    assert_eq!(cluster(labelled(200_000)).unwrap().spec.servers[0].labels["a"].len(), 200_000);
    let refused = cluster(labelled(1_000_000)).unwrap_err();
    assert!(refused.error.ends_with("the limit is 262144 bytes"), "{refused}");
    assert_eq!(refused.metadata.name.as_deref(), Some("shop"));
    let refused = cluster(json!({ "podSelector": { "matchLabels": many("l", &json!("x")) } })).unwrap_err();
    assert!(refused.error.contains("spec.podSelector") && refused.error.contains("16384"), "{refused}");
}

#[test]
fn an_oversized_fleet_template_is_dropped_and_reported() {
    let spec = json!({ "source": { "seeds": [] }, "template": { "domain": "x".repeat(300_000) } });
    let fleet: MysqlFleet = trimmed(object("MysqlFleet", json!({}), &spec));
    assert!(fleet.spec.template.is_empty());
    assert!(excess(&fleet.metadata).unwrap().ends_with("the limit is 262144 bytes"));
}

/// Returns the number of values in a JSON tree.
fn nodes(value: &Value) -> usize {
    let items = value.as_array().into_iter().flatten();
    1 + items.chain(value.as_object().into_iter().flat_map(Map::values)).map(nodes).sum::<usize>()
}

/// Collects the paths of the fields that have no schema.
fn untyped(schema: &Value, path: &str, found: &mut Vec<String>) {
    // With `not`, the schema refuses objects and arrays.
    if schema["x-kubernetes-preserve-unknown-fields"] == true && schema["not"].is_null() {
        found.push(path.to_owned());
    }
    let fields = schema["properties"].as_object().into_iter().flatten().map(|(name, field)| (name.as_str(), field));
    let members = ["items", "additionalProperties"].into_iter().filter_map(|key| Some(("*", schema.get(key)?)));
    fields.chain(members).for_each(|(name, field)| untyped(field, &format!("{path}.{name}"), found));
}

#[test]
fn no_field_without_a_schema_is_kept_as_a_tree() {
    let mut found = Vec::new();
    for crd in crate::v1alpha1::crds::definitions().unwrap() {
        untyped(&json!(crd.spec.versions[0].schema)["openAPIV3Schema"], &crd.spec.names.kind, &mut found);
    }
    assert_eq!(found, ["MysqlCluster.spec.instances.config.*", "MysqlFleet.spec.template"], "add the field to `shape`");

    let (tree, owned) = (json!(vec![json!({ "": 0 }); 5000]), json!({ "f:a": many("f:", &json!({ "f:b": {} })) }));
    let fields =
        json!({ "f:spec": owned, "f:status": owned, "f:metadata": { "f:annotations": owned, "f:labels": owned } });
    let metadata = json!({ "managedFields": [{ "manager": "a", "fieldsV1": fields }] });
    let config = json!({ "a": tree, "b": { "c": tree }, "d": 1 });
    let spec = json!({ "instances": { "image": "i", "storage": { "size": "1Gi" }, "config": config } });
    let cluster = object("MysqlCluster", metadata.clone(), &spec);
    let cached = trimmed::<DeserializeGuard<MysqlCluster>>(cluster.clone()).0.unwrap();
    assert_eq!(json!(cached.spec.instances)["config"], json!({ "a": [], "b": {}, "d": 1 }));
    let fleet = object("MysqlFleet", metadata, &json!({ "source": { "seeds": [] }, "template": spec }));
    for kept in [
        json!(cached),
        json!(Lean::<MysqlCluster>::deserialize(&cluster).unwrap()),
        json!(StoredCluster::deserialize(&cluster).unwrap()),
        json!(trimmed::<DeserializeGuard<MysqlFleet>>(fleet).0.unwrap()),
    ] {
        assert!(nodes(&kept) < 200, "{} values in a {}", nodes(&kept), kept["kind"]);
    }
}

#[test]
fn oversized_pools_do_not_cancel_the_rest_of_a_registration() {
    let pool = json!({ "name": "p", "until": "2099-01-01T00:00:00Z", "servers": vec![format!("{}:3306", "x".repeat(250)); 128] });
    let spec = json!({ "alias": "store", "pools": vec![pool; 16] });
    let kept = trimmed::<DeserializeGuard<MysqlRegistration>>(object("MysqlRegistration", json!({}), &spec));
    let spec = kept.0.unwrap().spec;
    assert_eq!((spec.alias.as_deref(), spec.pools.len()), (Some("store"), 0));
}

#[test]
fn trimmed_pod_yields_the_same_server() {
    let mut pod = json!({
        "metadata": { "name": "db-0", "namespace": "shop", "uid": "1", "deletionTimestamp": "2026-01-01T00:00:00Z",
            "labels": { "app": "db" }, "annotations": many("a", &json!("x")) },
        "spec": { "nodeName": "n", "hostname": "db-0", "subdomain": "db",
            "containers": [{ "name": "mysql", "args": ["x".repeat(100_000)] }] },
        "status": { "podIP": "10.0.0.1", "phase": "Running" },
    });
    let (whole, kept): (Pod, Pod) = (serde_json::from_value(pod.clone()).unwrap(), trimmed(pod.clone()));
    let servers = |pod: &Pod| servers_of([pod], &Places::new(), 3306);
    assert_eq!((servers(&kept).len(), servers(&kept)), (1, servers(&whole)));
    assert!(json!(kept).to_string().len() < 500 && excess(&kept.metadata).is_none());
    pod["metadata"]["labels"] = json!(many("l", &json!("x")));
    let kept: Pod = trimmed(pod);
    assert!(excess(&kept.metadata).unwrap().contains("the labels of pod db-0"));
}
