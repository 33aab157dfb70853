//! Planned disruptions, none of which may cause a failover.

use std::collections::BTreeSet;

use serde_json::json;

use crate::fixture::{
    Cluster, condition,
    nodes::{WORKERS, uncordon, worker},
};

#[test]
fn drains_and_a_node_shutdown_are_switchovers() {
    let cluster = Cluster::start_on_workers("drain", "network", &json!({}));
    let instances = cluster.instances();

    cluster.case("the primary's node is drained, and two instances share a node");
    let node = cluster.node(&cluster.primary());
    worker("drain", &[&node]);
    cluster.settle();
    cluster.wait_for_reason("SurvivesNodeLoss", "SharedNode");
    assert_eq!(cluster.switchovers().len(), 1);

    cluster.case("the node is uncordoned, and the instances spread with their volumes");
    uncordon(&node);
    cluster.heal();
    assert_eq!((cluster.instances(), cluster.switchovers().len()), (instances, 1));

    cluster.case("the primary's node shuts down");
    let old = cluster.primary();
    let node = cluster.node(&old);
    worker("shut-down", &[&node]);
    cluster.wait_for_other_primary(&old);
    worker("power-on", &[&node]);
    cluster.settle();
    assert_eq!((cluster.switchovers().len(), cluster.failovers()), (2, 0));
    cluster.assert_no_row_is_lost();
}

#[test]
fn all_nodes_with_local_volumes_are_replaced_without_a_timer() {
    let cluster = Cluster::start_on_workers("pool", "node", &json!({}));
    let new = ["worker4", "worker5", "worker6"];
    for (index, (old, new)) in WORKERS.into_iter().zip(new).enumerate() {
        cluster.case(&format!("{new} takes the place of {old}"));
        worker("add", &[new]);
        // The budget makes the next drain wait for the replacement of this one's instance.
        worker("drain", &[old]);
        // Some tools delete the old nodes only at the end.
        if index > 0 {
            worker("remove", &[old]);
        }
    }
    cluster.heal();
    let nodes = BTreeSet::from_iter(cluster.instances().iter().map(|instance| cluster.node(instance)));
    assert_eq!((nodes, cluster.failovers()), (new.map(str::to_owned).into(), 0));
    cluster.wait("at most two retained claims", |_| cluster.retained().len() <= 2);
    cluster.assert_no_row_is_lost();
}

#[test]
fn single_instance_moves_before_its_node_is_drained() {
    let cluster = Cluster::start_on_workers("single", "node", &json!({ "count": 1 }));
    cluster.wait_for_reason("SurvivesNodeLoss", "TooFewInstances");

    cluster.case("the drain waits until a new instance has taken over");
    let old = cluster.primary();
    worker("drain", &[&cluster.node(&old)]);
    cluster.wait_for_replacement(&old);
    assert_eq!((cluster.switchovers().len(), cluster.failovers()), (1, 0));

    cluster.case("a pod that waits for a node is progress");
    let used = cluster.node(&cluster.primary());
    WORKERS.into_iter().for_each(|name| drop(cluster.kubectl(&["cordon", name])));
    cluster.patch(&json!({ "instances": { "count": 2 }, "durability": { "mode": "AsFound" } }));
    cluster.wait("the wait for a node", |object| {
        let condition = condition(object, "UpToDate");
        condition["reason"] == "InProgress" && condition["message"].as_str().unwrap().contains("waiting for Kubernetes")
    });
    uncordon(&used);
    cluster.change(&json!({ "count": 1 }));
    cluster.settle();
    cluster.assert_no_row_is_lost();
}

#[test]
fn node_selector_moves_instances_with_local_volumes_to_another_pool() {
    for (topic, count) in [("selector-single", 1), ("selector", 3)] {
        let cluster = Cluster::start_on_workers(topic, "node", &json!({ "count": count }));
        worker("add", &["worker4"]);
        let old = cluster.replicas().pop().unwrap_or_else(|| cluster.primary());
        let node = cluster.node(&old);

        cluster.case(&format!("the PodTemplate excludes {node}"));
        let rule = json!({ "key": "kubernetes.io/hostname", "operator": "NotIn", "values": [node] });
        let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": [rule] }] });
        let affinity = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } });
        let pod = json!({ "affinity": affinity, "containers": [{ "name": "mysql", "image": "unused" }] });
        let (metadata, template) = (json!({ "name": "pool" }), json!({ "spec": pod }));
        cluster
            .apply(&json!({ "apiVersion": "v1", "kind": "PodTemplate", "metadata": metadata, "template": template }));
        cluster.change(&json!({ "podTemplateName": "pool" }));
        cluster.wait_for_replacement(&old);
        assert!(cluster.instances().iter().all(|instance| cluster.node(instance) != node));
        assert_eq!(cluster.failovers(), 0);
        cluster.assert_no_row_is_lost();
    }
}
