//! Watches the pods of one cluster: those that match `spec.podSelector`, and those of its instances.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::LabelSelector};
use kube::{Api, Client, core::Selector, runtime::watcher};
use tokio::sync::{mpsc, watch};

use super::{
    dereference::{Places, PodServer, servers_of},
    validation::Invalid,
};
use crate::{
    controllers::{
        instances::members,
        model::key_of,
        tasks::{Task, spawn},
    },
    core::{
        diagnose::discovery::SERVERS_MAX,
        model::id::{ClusterKey, ServerAddr},
    },
    k8s::{cache, watches::Watches},
    v1alpha1::MysqlCluster,
};

/// The pods of a selector, or the reason why it cannot be used. `None` while the first list is pending.
type Listed = Option<Result<Vec<Arc<Pod>>, String>>;

/// The pod watches of one cluster.
#[derive(Default)]
pub(super) struct PodWatches {
    selected: Option<PodWatch>,
    instances: Option<PodWatch>,
}

struct PodWatch {
    selector: LabelSelector,
    listed: watch::Receiver<Listed>,
    _task: Option<Task>,
}

impl PodWatches {
    /// Starts, replaces or stops each watch whose selector has changed. A watch reports its changes to `due`.
    pub(super) fn follow(&mut self, client: &Client, cluster: &MysqlCluster, due: &mpsc::Sender<ClusterKey>) {
        let selectors = [cluster.spec.pod_selector.clone(), members::selector(cluster)];
        for (running, selector) in [&mut self.selected, &mut self.instances].into_iter().zip(selectors) {
            if running.as_ref().map(|running| &running.selector) != selector.as_ref() {
                *running = selector.map(|selector| PodWatch::start(client, key_of(cluster), selector, due.clone()));
            }
        }
    }

    /// Returns the pods as servers, or `None` while a first list is pending.
    pub(super) fn servers(
        &self,
        cluster: &MysqlCluster,
        places: &Places,
    ) -> Option<Result<BTreeMap<ServerAddr, PodServer>, Invalid>> {
        let listed = |it: &Option<PodWatch>| it.as_ref().map_or(Some(Ok(Vec::new())), |it| it.listed.borrow().clone());
        let (selected, instances) = (listed(&self.selected)?, listed(&self.instances)?);
        let servers = selected.and_then(|selected| {
            let mut servers = servers_of(selected.iter().map(Arc::as_ref), places, cluster.spec.port);
            servers.extend(members::servers(cluster, instances?.iter().map(Arc::as_ref), places));
            match servers.len() > SERVERS_MAX {
                true => Err(format!("more than the limit of {SERVERS_MAX} running pods match")),
                false => Ok(servers),
            }
        });
        Some(servers.map_err(Invalid::Selector))
    }
}

impl PodWatch {
    fn start(client: &Client, key: ClusterKey, selector: LabelSelector, due: mpsc::Sender<ClusterKey>) -> Self {
        let config = match Selector::try_from(selector.clone()) {
            Ok(parsed) => watcher::Config::default().labels_from(&parsed),
            Err(error) => {
                return Self { selector, listed: watch::channel(Some(Err(error.to_string()))).1, _task: None };
            }
        };
        let api = Api::namespaced(client.clone(), &key.namespace);
        let (mut pods, (sender, listed)) =
            (Watches::with([api], |api| cache::watch(api, config.clone())), watch::channel(None));
        let task = spawn(async move {
            loop {
                pods.changed().await;
                sender.send_replace(list(&pods));
                if due.send(key.clone()).await.is_err() {
                    return;
                }
            }
        });
        Self { selector, listed, _task: Some(task) }
    }
}

fn list(pods: &Watches<Pod>) -> Listed {
    if !pods.is_complete() {
        // Retrying does not fix these two errors.
        return pods
            .refusal()
            .filter(|status| matches!(status.code, 400 | 403))
            .map(|status| Err(status.message.clone()));
    }
    let pods = pods.objects();
    let excess = pods.iter().find_map(|pod| cache::excess(&pod.metadata)).map(str::to_owned);
    Some(excess.map_or(Ok(pods), Err))
}
