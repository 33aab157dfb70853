//! Watches the pods of a cluster's proxy.

use std::collections::BTreeMap;

use futures::StreamExt;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::{
    Api, ResourceExt,
    core::ObjectMeta,
    runtime::{WatchStreamExt, watcher::Config},
};
use tokio::sync::watch;

use crate::{
    controllers::{
        instances::observe::pod_problem,
        routing::{RouteContext, services::selector::proxy_labels},
        tasks::send_if_changed,
    },
    core::model::id::ServerAddr,
    k8s::watches::{Watches, events},
    v1alpha1::mysql_cluster::MYSQL_PORT,
};

/// Largest number of pods that are followed. A rolling update has at most twice the number in the spec.
const PODS_MAX: usize = 128;

/// The facts about one pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProxyPod {
    /// The address for clients, while the pod runs.
    pub(super) address: Option<ServerAddr>,
    pub(super) node: Option<String>,
    pub(super) is_leaving: bool,
    /// Whether Kubernetes counts it as ready.
    pub(super) is_ready: bool,
    /// The reason why the scheduler or the kubelet cannot run the pod.
    pub(super) problem: Option<String>,
}

/// The pods by name, or `None` until they have been listed.
pub(super) type Pods = Option<BTreeMap<String, ProxyPod>>;

fn describe(pod: &Pod) -> ProxyPod {
    let running = pod.status.as_ref().filter(|status| status.phase.as_deref() == Some("Running"));
    let mut conditions = running.into_iter().flat_map(|status| status.conditions.iter().flatten());
    ProxyPod {
        address: running.and_then(|status| ServerAddr::new(status.pod_ip.as_ref()?, MYSQL_PORT).ok()),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        is_leaving: pod.metadata.deletion_timestamp.is_some(),
        is_ready: conditions.any(|it| it.type_ == "Ready" && it.status == "True"),
        problem: pod_problem(pod).map(|problem| problem.message),
    }
}

/// Publishes the pods until the task is aborted.
pub(super) async fn follow(context: RouteContext, published: watch::Sender<Pods>) {
    let api: Api<Pod> = Api::namespaced(context.shared.client.clone(), &context.key.namespace);
    let labels = proxy_labels(&context.key.name).into_iter().map(|(name, value)| format!("{name}={value}"));
    let config =
        Config::default().labels(&Vec::from_iter(labels).join(",")).fields("status.phase!=Failed").page_size(10);
    let mut watches = Watches::with([api], |api| events(api, config.clone()).modify(trim).boxed());
    loop {
        watches.changed().await;
        let pods = watches.objects().into_iter().take(PODS_MAX).map(|pod| (pod.name_any(), describe(&pod)));
        send_if_changed(&published, watches.is_complete().then(|| pods.collect()));
    }
}

/// Drops the large fields that [`describe`] does not read.
fn trim(pod: &mut Pod) {
    let ObjectMeta { name, namespace, resource_version, deletion_timestamp, .. } = std::mem::take(&mut pod.metadata);
    pod.metadata = ObjectMeta { name, namespace, resource_version, deletion_timestamp, ..ObjectMeta::default() };
    pod.spec = pod.spec.take().map(|PodSpec { node_name, .. }| PodSpec { node_name, ..PodSpec::default() });
}
