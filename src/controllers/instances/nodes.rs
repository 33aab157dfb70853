//! Watches the Kubernetes nodes, and decides which of them a cluster's pods can be scheduled on.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
};

use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint, Toleration};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;

use crate::{core::instances::nodes, k8s::watches::Watches};

/// Label of a node with its CPU architecture.
pub(super) const LABEL_ARCHITECTURE: &str = "kubernetes.io/arch";
/// The taints of `kubectl cordon`, cluster-autoscaler and Karpenter.
const DRAIN_TAINTS: [&str; 3] =
    ["node.kubernetes.io/unschedulable", "ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"];

/// The Kubernetes nodes, and those that run the operator. Each field is empty until its watch has received the first
/// list.
#[derive(Debug, Clone, Default)]
pub(super) struct Listed {
    pub(super) all: Arc<Vec<Node>>,
    /// The nodes that run a pod of the operator.
    pub(super) operators: BTreeSet<String>,
}

/// Keeps `listed` up to date.
pub(super) async fn watch(client: Option<Client>, listed: &watch::Sender<Listed>) -> Infallible {
    let mut nodes = Watches::<Node>::new(client.map(Api::all));
    loop {
        nodes.changed().await;
        listed.send_modify(|listed| {
            listed.all = Arc::new(nodes.objects().into_iter().map(Arc::unwrap_or_clone).collect())
        });
    }
}

/// Reduces the nodes to what the planner needs for pods with the scheduling settings of `pod`.
pub(super) fn for_planner(listed: &[Node], pod: &PodSpec) -> BTreeMap<String, nodes::Node> {
    let reduce = |node: &Node| {
        let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
        let repels = |taint: &&Taint| {
            taint.effect != "PreferNoSchedule" && !pod.tolerations.iter().flatten().any(|it| tolerates(it, taint))
        };
        let repelling: Vec<_> = taints.filter(repels).map(|taint| taint.key.as_str()).collect();
        let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
        nodes::Node {
            zone: node.labels().get("topology.kubernetes.io/zone").cloned(),
            architecture: node.labels().get(LABEL_ARCHITECTURE).cloned().filter(|_| !chooses_architecture(pod)),
            ready: conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True"),
            draining: repelling.iter().any(|key| DRAIN_TAINTS.contains(key)),
            suitable: repelling.is_empty() && selects(pod, node),
        }
    };
    listed.iter().map(|node| (node.name_any(), reduce(node))).collect()
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers = |given: &Option<String>, value: &str| given.as_deref().is_none_or(|it| it.is_empty() || it == value);
    let any_value = toleration.operator.as_deref() == Some("Exists");
    let same_value = toleration.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default();
    covers(&toleration.key, &taint.key) && covers(&toleration.effect, &taint.effect) && (any_value || same_value)
}

fn required_terms(pod: &PodSpec) -> &[NodeSelectorTerm] {
    let affinity = pod.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let required = affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution.as_ref());
    required.map_or(&[], |required| &required.node_selector_terms)
}

/// Checks whether the PodTemplate selects nodes by CPU architecture. Baton then adds no such selector of its own.
fn chooses_architecture(pod: &PodSpec) -> bool {
    let mut required = required_terms(pod).iter().flat_map(|term| term.match_expressions.iter().flatten());
    pod.node_selector.as_ref().is_some_and(|selector| selector.contains_key(LABEL_ARCHITECTURE))
        || required.any(|requirement| requirement.key == LABEL_ARCHITECTURE)
}

/// Evaluates the node selector and the required node affinity. `Gt` and `Lt` are treated as `Exists`, which leaves the
/// comparison to the scheduler.
fn selects(pod: &PodSpec, node: &Node) -> bool {
    let labels = node.labels();
    let meets = |requirement: &NodeSelectorRequirement, value: Option<&String>| {
        let listed = value.is_some_and(|value| requirement.values.iter().flatten().any(|it| it == value));
        match requirement.operator.as_str() {
            "In" => listed,
            "NotIn" => !listed,
            "DoesNotExist" => value.is_none(),
            _ => value.is_some(),
        }
    };
    // `metadata.name` is the only field that Kubernetes allows in `matchFields`.
    let matches = |term: &NodeSelectorTerm| {
        term.match_expressions.iter().flatten().all(|it| meets(it, labels.get(&it.key)))
            && term.match_fields.iter().flatten().all(|it| meets(it, node.metadata.name.as_ref()))
    };
    let terms = required_terms(pod);
    pod.node_selector.iter().flatten().all(|(key, value)| labels.get(key) == Some(value))
        && (terms.is_empty() || terms.iter().any(matches))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn reduce(taint: &Value, mut pod: Value) -> nodes::Node {
        let metadata = json!({ "name": "a", "labels": { "pool": "db", LABEL_ARCHITECTURE: "arm64" } });
        let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        let taints = Vec::from_iter(taint.as_object());
        let node = json!({ "metadata": metadata, "spec": { "taints": taints }, "status": status });
        pod["containers"] = json!([]);
        let (node, pod) = (serde_json::from_value(node).unwrap(), serde_json::from_value(pod).unwrap());
        for_planner(&[node], &pod).remove("a").unwrap()
    }

    #[test]
    fn taints_count_unless_they_are_tolerated() {
        let taint = |key: &str| json!({ "key": key, "value": "db", "effect": "NoSchedule" });
        let tolerating = |value: &str| json!({ "tolerations": [{ "key": "dedicated", "value": value }] });
        assert!(reduce(&taint("dedicated"), tolerating("db")).is_available());
        assert!(!reduce(&taint("dedicated"), tolerating("web")).is_available());
        assert!(!reduce(&taint("dedicated"), json!({})).draining);
        assert!(DRAIN_TAINTS.iter().all(|key| reduce(&taint(key), json!({})).draining));
    }

    #[test]
    fn affinity_can_name_nodes() {
        let suits = |name: &str| {
            let term = json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": [name] }] });
            let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } });
            reduce(&Value::Null, json!({ "affinity": { "nodeAffinity": required } })).suitable
        };
        assert!(suits("a") && !suits("b"));
    }

    #[test]
    fn selectors_and_affinity_limit_the_nodes() {
        let affinity = |operator: &str| {
            let term = json!({ "matchExpressions": [{ "key": "pool", "operator": operator, "values": ["db"] }] });
            let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } });
            reduce(&Value::Null, json!({ "affinity": { "nodeAffinity": required } }))
        };
        assert!(affinity("In").suitable && !affinity("NotIn").suitable);
        assert_eq!(affinity("In").architecture.as_deref(), Some("arm64"));
        let other = reduce(&Value::Null, json!({ "nodeSelector": { LABEL_ARCHITECTURE: "amd64" } }));
        assert_eq!((other.suitable, other.architecture), (false, None));
    }
}
