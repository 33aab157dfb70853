//! Schedules the pods that clone a cluster on nodes with its CPU architecture. `CLONE INSTANCE` requires the same
//! architecture on the donor and the recipient.

use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use kube::{Api, Client, ResourceExt};

use super::nodes::LABEL_ARCHITECTURE;
use crate::{
    k8s::{
        cache::list_selected,
        deadline::{CallError, call},
    },
    v1alpha1::{LABEL_CLUSTER, mysql_cluster::instances::names::LABEL_INSTANCE},
};

/// Adds the architecture to a pod's node selector, unless that already has one.
pub(in crate::controllers) fn require(pod: &mut PodSpec, architecture: &str) {
    let selector = pod.node_selector.get_or_insert_default();
    selector.entry(LABEL_ARCHITECTURE.to_owned()).or_insert_with(|| architecture.to_owned());
}

/// Returns the architecture of a node that runs an instance, or `None` if the operator may read no such node.
pub(in crate::controllers) async fn of_cluster(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Result<Option<String>, CallError> {
    let (pods, nodes) = (Api::<Pod>::namespaced(client.clone(), namespace), Api::<Node>::all(client.clone()));
    let selector = format!("{LABEL_CLUSTER}={cluster},{LABEL_INSTANCE}");
    let node_of = |pod: Pod| pod.spec?.node_name.filter(|_| pod.metadata.deletion_timestamp.is_none());
    for name in call("list the instances' pods", list_selected(&pods, &selector, node_of)).await?.into_iter().flatten()
    {
        match Box::pin(call("read a Node", nodes.get(&name))).await {
            Ok(node) => return Ok(node.labels().get(LABEL_ARCHITECTURE).cloned()),
            Err(error) if error.is_forbidden() => break,
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::api_server::ApiServer;

    #[tokio::test]
    async fn architecture_is_that_of_the_first_node_that_still_exists() {
        let server = ApiServer::new();
        for (name, node) in [("shop-1", "deleted"), ("shop-2", "a")] {
            let metadata =
                json!({ "name": name, "namespace": "prod", "labels": { LABEL_CLUSTER: "shop", LABEL_INSTANCE: name } });
            server.put("pods", &json!({ "metadata": metadata, "spec": { "nodeName": node, "containers": [] } }));
        }
        assert_eq!(of_cluster(&server.client(), "prod", "shop").await.unwrap(), None);
        server.put("nodes", &json!({ "metadata": { "name": "a", "labels": { LABEL_ARCHITECTURE: "arm64" } } }));
        assert_eq!(of_cluster(&server.client(), "prod", "shop").await.unwrap().as_deref(), Some("arm64"));
    }
}
