//! Queries the operator for live data that is not in any resource, such as replication lag.
//!
//! Requests go through the API server's pod proxy, so the user needs only a kubeconfig. The leader's response is
//! preferred to that of a standby.

use std::time::Duration;

use baton_client::deadline::{CallError, within};
use baton_core::report::prediction::OperatorResponse;
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt, core::Request};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{
    Access, PluginError,
    logs::{Operator, operators},
};

/// Timeout for one operator pod, which may never respond if its node is down.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Name of the operator's health port, and the number to use if no container port has that name.
const PORT: (&str, i32) = ("health", 8080);

/// Returns the response body of `GET /clusters/NAMESPACE/NAME/{what}` from the leader, or from a standby if the leader
/// does not respond.
pub(super) async fn text(
    access: &Access,
    operator: &Operator,
    cluster: &impl ResourceExt,
    what: &str,
) -> Result<String, PluginError> {
    let path = format!("clusters/{}/{}/{what}", access.namespace, cluster.name_any());
    let mut last_error = None;
    let (mut pods, mut response) = (operators(access, operator).await?, None);
    pods.retain(|pod| pod.metadata.deletion_timestamp.is_none());
    for pod in &pods {
        match proxied(access, pod, &path).await {
            Ok(text) if leads(&text) => return Ok(text),
            Ok(text) => response = Some(text),
            Err(error) => last_error = Some(error),
        }
    }
    match (response, last_error) {
        (Some(text), _) => Ok(text),
        (None, Some(error)) => Err(error.into()),
        (None, None) => Err(PluginError::Silent(operator.selector.clone())),
    }
}

/// Queries the operator like `text`, and parses the JSON response.
pub(super) async fn query<T: DeserializeOwned>(
    access: &Access,
    operator: &Operator,
    cluster: &impl ResourceExt,
    what: &str,
) -> Result<OperatorResponse<T>, PluginError> {
    let text = text(access, operator, cluster, what).await?;
    serde_json::from_str(&text).map_err(|error| {
        PluginError::Format(format!("unexpected response from the operator, whose version may differ: {error}"))
    })
}

/// Checks whether an operator pod's response is authoritative. Only a standby sets `"leads": false`. A response without
/// that field is the same from every pod.
fn leads(text: &str) -> bool {
    let response = serde_json::from_str::<Value>(text).ok();
    response.is_none_or(|response| response.get("leads") != Some(&Value::Bool(false)))
}

async fn proxied(access: &Access, pod: &Pod, path: &str) -> Result<String, CallError> {
    const WHAT: &str = "query the operator (requires get on pods/proxy in its namespace)";
    let mut ports =
        pod.spec.iter().flat_map(|spec| &spec.containers).flat_map(|container| container.ports.iter().flatten());
    let port = ports.find(|port| port.name.as_deref() == Some(PORT.0)).map_or(PORT.1, |port| port.container_port);
    let pods = Request::new(Pod::url_path(&(), pod.namespace().as_deref()));
    let request = pods.get_subresource(&format!("proxy/{path}"), &format!("{}:{port}", pod.name_any()));
    let request = request.map_err(|error| CallError::Api { what: WHAT, error: kube::Error::BuildRequest(error) })?;
    within(TIMEOUT, WHAT, access.client.request_text(request)).await
}
