//! Imitations of what other tools do to a cluster's objects.

use serde_json::{Value, json};

use crate::fixture::{Cluster, commands::run, ensure, nodes::WORKERS, stays, text, until};

/// Returns an object as Velero restores it: without owners, status and assigned fields, and with its label.
fn as_restored(object: &Value, api_version: &str, kind: &str) -> Value {
    let (metadata, mut restored) = (&object["metadata"], object.clone());
    restored["metadata"] =
        json!({ "name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"] });
    restored["metadata"]["labels"]["velero.io/restore-name"] = json!("test");
    (restored["apiVersion"], restored["kind"]) = (json!(api_version), json!(kind));
    restored.as_object_mut().unwrap().remove("status");
    let assigned = json!({ "spec": { "clusterIP": null, "clusterIPs": null } });
    if kind == "Service" {
        json_patch::merge(&mut restored, &assigned);
    }
    restored
}

#[test]
fn restored_objects_enlarged_claims_and_other_architectures_are_handled() {
    let cluster = Cluster::start_on_workers("platforms", "network", &json!({}));
    let instances = cluster.instances();

    cluster.case("a claim that a user has enlarged is kept");
    let patch = json!({ "spec": { "resources": { "requests": { "storage": "1280Mi" } } } }).to_string();
    cluster.kubectl(&["patch", "pvc", "shop-2", "--patch", &patch]);
    stays(|| assert_eq!(cluster.instances(), instances));

    cluster.case("a new instance requires the architecture of the others");
    cluster.scale(4);
    let selector = until("the pod", || cluster.get("pods", "shop-4"))["spec"]["nodeSelector"].take();
    let label = "--output=jsonpath={.metadata.labels.kubernetes\\.io/arch}";
    assert_eq!(selector["kubernetes.io/arch"], run("kubectl", &["get", "node", WORKERS[0], label], ""));
    cluster.scale(3);
    cluster.settle();

    cluster.case("the namespace is restored without owners and status");
    cluster.switch_over("earlier", &cluster.address(&cluster.replicas()[0]));
    cluster.settle();
    cluster.stop_writers();
    let (primary, group) = (cluster.primary(), crate::fixture::API_VERSION);
    let mut slice =
        as_restored(&cluster.get("endpointslices", "shop-baton").unwrap(), "discovery.k8s.io/v1", "EndpointSlice");
    assert_eq!(slice["metadata"]["labels"]["velero.io/exclude-from-backup"], "true");
    // An earlier release did not exclude the slice. This address stands for the primary of the original.
    slice["endpoints"][0]["addresses"] = json!(["198.18.200.1"]);
    let mut objects = vec![slice, as_restored(&cluster.get("services", "shop").unwrap(), "v1", "Service")];
    objects.extend(cluster.list("mysqlfailovers").iter().map(|it| as_restored(it, group, "MysqlFailover")));
    let switchover = as_restored(&cluster.get("mysqlswitchovers", "earlier").unwrap(), group, "MysqlSwitchover");
    objects.push(as_restored(&cluster.object(), group, "MysqlCluster"));
    cluster.kubectl(&["delete", "mysqlcluster", "shop", "--cascade=foreground"]);
    cluster.kubectl(&["delete", "mysqlfailovers,mysqlswitchovers,pods", "--all"]);
    objects.iter().for_each(|object| cluster.apply(object));
    cluster.wait("the removal of the restored endpoint", |_| !cluster.endpoints("shop").contains("198.18.200.1:3306"));
    cluster.settle();
    cluster.start_writers();
    cluster.apply(&switchover);
    until("the refusal of the restored switchover", || {
        let message = text(&cluster.get("mysqlswitchovers", "earlier")?["status"]["message"]);
        ensure(message.contains("restored from a backup"), message)
    });
    assert_eq!((cluster.primary(), cluster.instances()), (primary, instances));
    cluster.assert_no_row_is_lost();
}
