//! Watches which nodes run the operator's own pods. A failover needs an operator pod that survives the loss of the
//! primary's node.

use std::{collections::BTreeSet, convert::Infallible, future::pending, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt, runtime::watcher};
use tokio::{sync::watch, time::sleep};

use super::nodes::Listed;
use crate::k8s::{cache, deadline::call, watches::Watches};

/// The labels that select the pods of the chart's Deployment.
const SELECTOR_LABELS: [&str; 2] = ["app.kubernetes.io/name", "app.kubernetes.io/instance"];
/// Pause after a failure to read the operator's own pod.
const RETRY: Duration = Duration::from_secs(60);

/// Keeps `listed.operators` up to date. It stays empty without `api`, or if the pod `own` is missing or lacks the Helm
/// chart's labels.
pub(super) async fn watch(api: Option<Api<Pod>>, own: &str, listed: &watch::Sender<Listed>) -> Infallible {
    if let Some(api) = api
        && let Some(selector) = selector(&api, own).await
    {
        let mut pods = Watches::with([api], |api| cache::watch(api, watcher::Config::default().labels(&selector)));
        loop {
            pods.changed().await;
            listed.send_modify(|listed| listed.operators = nodes_of(pods.objects().iter().map(Arc::as_ref)));
        }
    }
    pending().await
}

async fn selector(api: &Api<Pod>, own: &str) -> Option<String> {
    let pod = loop {
        match Box::pin(call("read the operator's own pod", api.get_metadata_opt(own))).await {
            Ok(pod) => break pod?,
            Err(error) => tracing::warn!(%error, "failed to find the nodes of the operator's pods; retrying"),
        }
        sleep(RETRY).await;
    };
    let terms = SELECTOR_LABELS.iter().map(|key| Some(format!("{key}={}", pod.labels().get(*key)?)));
    Some(terms.collect::<Option<Vec<_>>>()?.join(","))
}

fn nodes_of<'a>(pods: impl Iterator<Item = &'a Pod>) -> BTreeSet<String> {
    let runs = |pod: &&Pod| {
        pod.metadata.deletion_timestamp.is_none()
            && pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Running"))
    };
    pods.filter(runs).filter_map(|pod| pod.spec.as_ref()?.node_name.clone()).collect()
}
