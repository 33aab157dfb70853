//! Refuses the failovers, switchovers and operations that name a cluster that does not exist or cannot be served.
//!
//! Only the leader refuses. It uses the low-priority API client, so that refusals never delay a failover.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, OptionFuture},
    stream,
};
use jiff::Timestamp;
use kube::Api;
use tokio::{
    sync::{Semaphore, watch},
    time::sleep,
};

use super::history::history_at;
use crate::{
    controllers::{
        failover::{operations::Operations, records::Records, switchovers::Switchovers},
        model::resources::Objects,
        shared::{Shared, shards},
        tasks::{Task, spawn},
    },
    core::{
        failover::{
            request::Request,
            switchover::{Checked, SwitchoverOptions},
        },
        maintain::operation::{Operation, Phase, Report},
        model::id::ClusterKey,
    },
    engine::{facts::History, ports::JournalError},
    k8s::deadline::call,
    v1alpha1::MysqlCluster,
};

/// Grace period before a request for a missing cluster is refused. A cluster and its requests may be applied together
/// and observed in either order.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// Maximum number of requests of one cluster that are refused concurrently.
const CONCURRENT_REFUSALS: usize = 8;
/// Maximum number of missing clusters per namespace whose requests are refused concurrently.
const CONCURRENT_CLUSTERS: usize = 8;

/// One refusal task for each missing cluster that a MysqlFailover, MysqlSwitchover or MysqlOperation names.
#[derive(Default)]
pub(crate) struct Orphans(BTreeMap<String, Namespace>);

struct Namespace {
    permits: Arc<Semaphore>,
    clusters: BTreeMap<String, (watch::Sender<Objects>, Task)>,
}

impl Orphans {
    /// Passes the current objects of a missing cluster to its task. A running task is not restarted, because each of its
    /// own refusals comes back as a change.
    pub(crate) fn update(&mut self, shared: &Shared, key: &ClusterKey, objects: Objects) {
        let new = || Namespace { permits: Arc::new(Semaphore::new(CONCURRENT_CLUSTERS)), clusters: BTreeMap::new() };
        let namespace = self.0.entry(key.namespace.clone()).or_insert_with(new);
        if let Some((sender, _)) = namespace.clusters.get(&key.name) {
            sender.send_replace(objects);
            return;
        }
        let (sender, objects) = watch::channel(objects);
        let (cluster, permits) = (key.clone(), Arc::clone(&namespace.permits));
        let refuse = move |term: Option<Shared>| {
            OptionFuture::from(term.map(|shared| run(shared, cluster.clone(), objects.clone(), Arc::clone(&permits))))
                .map(drop)
        };
        let task = spawn(shards::each_term(shared.clone(), key.clone(), refuse));
        namespace.clusters.insert(key.name.clone(), (sender, task));
    }

    /// Stops the refusal task of a cluster that exists now, or that no object names any more.
    pub(crate) fn remove(&mut self, key: &ClusterKey) {
        let Some(namespace) = self.0.get_mut(&key.namespace) else { return };
        namespace.clusters.remove(&key.name);
        if namespace.clusters.is_empty() {
            self.0.remove(&key.namespace);
        }
    }
}

/// Refuses each failover, switchover and operation request that is still open after [`GRACE_PERIOD`], once the API
/// server confirms that the cluster is missing.
async fn run(shared: Shared, key: ClusterKey, mut objects: watch::Receiver<Objects>, permits: Arc<Semaphore>) {
    let clusters = Api::<MysqlCluster>::namespaced(shared.client.clone(), &key.namespace);
    let reason = format!("there is no MysqlCluster {} in namespace {}", key.name, key.namespace);
    // Includes requests that are scheduled for later, because no timer would bring them up again.
    let open = |objects: Objects| history_at(&objects, &key, Timestamp::MAX);
    loop {
        let waiting = open_uids(&open(objects.borrow_and_update().clone()));
        if waiting.is_empty() {
            if objects.changed().await.is_err() {
                return;
            }
            continue;
        }
        sleep(GRACE_PERIOD).await;
        shared.wait_until_leads(true).await;
        let _permit = permits.acquire().await;
        match call("read the MysqlCluster", clusters.get_metadata_opt(&key.name)).await {
            // The MysqlCluster exists after all. This task is stopped when the watch delivers it.
            Ok(Some(_)) => {}
            Ok(None) => {
                let current = objects.borrow().clone();
                let mut due = open(current);
                due.requests.retain(|request| waiting.contains(&request.uid));
                due.operations.iter_mut().for_each(|all| all.retain(|operation| waiting.contains(&operation.uid)));
                refuse(&shared, &key, &due, &reason).await;
            }
            Err(error) => tracing::debug!(cluster = %key, %error, "failed to check whether the MysqlCluster exists"),
        }
    }
}

fn open_uids(history: &History) -> BTreeSet<String> {
    let operations = history.operations.iter().flatten().map(|operation| operation.uid.clone());
    history.requests.iter().map(|request| request.uid.clone()).chain(operations).collect()
}

/// Refuses all open failover, switchover and operation requests of a cluster. Returns false if some refusals must be
/// retried.
pub(crate) async fn refuse(shared: &Shared, key: &ClusterKey, open: &History, reason: &str) -> bool {
    let mut refusals: Vec<BoxFuture<'_, bool>> = Vec::new();
    for request in &open.requests {
        refusals.push(refuse_request(shared, key, request, reason).boxed());
    }
    for operation in open.operations.iter().flatten() {
        refusals.push(refuse_operation(shared, key, operation, reason).boxed());
    }
    let results: Vec<bool> = stream::iter(refusals).buffer_unordered(CONCURRENT_REFUSALS).collect().await;
    !results.contains(&false)
}

async fn refuse_request(shared: &Shared, key: &ClusterKey, request: &Request, reason: &str) -> bool {
    // Boxed, so that a refusal takes little memory until it starts.
    let result = match request.switchover {
        Some(spec) => {
            // Clear `dry_run`. For a dry run, `checked` would list all switchovers of the namespace to estimate how
            // long writes are blocked.
            let request = Request { switchover: Some(SwitchoverOptions { dry_run: false, ..spec }), ..request.clone() };
            let checked = Checked::refused("ClusterServed", reason);
            Box::pin(async {
                Switchovers::new(&shared.low_priority_client, &key.namespace).checked(&request, &checked).await
            })
            .await
        }
        None => {
            Box::pin(async {
                Records::new(&shared.low_priority_client, key.clone()).refuse(&request.record, reason).await
            })
            .await
        }
    };
    is_done(key, &request.record, result)
}

async fn refuse_operation(shared: &Shared, key: &ClusterKey, operation: &Operation, reason: &str) -> bool {
    let (name, uid) = (operation.name.clone(), operation.uid.clone());
    let report = Report { name, uid, phase: Phase::Refused, message: reason.to_owned(), steps: Vec::new(), kept: None };
    let result =
        Box::pin(async { Operations::new(&shared.low_priority_client, &key.namespace).report(&report).await }).await;
    is_done(key, &operation.name, result)
}

/// Checks whether the refusal of a request needs no retry, and logs a failed one. A request that has finished or is
/// deleted needs no retry.
fn is_done(cluster: &ClusterKey, request: &str, result: Result<(), JournalError>) -> bool {
    match result {
        Ok(()) | Err(JournalError::Lost(_)) => true,
        Err(error) => {
            tracing::warn!(%cluster, request, %error, "failed to refuse a request; retrying");
            false
        }
    }
}
