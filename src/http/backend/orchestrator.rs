//! Data source of the orchestrator-compatible API. Requests the current state from each cluster's task, and omits a
//! cluster whose task does not respond quickly. A list of all clusters uses the recently published states instead, and
//! fails if a cluster would be missing. Every operator replica can serve the API, because standbys probe the servers
//! too.

mod catch_up;
mod resolve;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, PoisonError},
    time::Duration,
};

use baton_client::{changes::acknowledge, records::history::is_unacknowledged, registrations};
use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use jiff::Timestamp;
use kube::{Client, ResourceExt};
use tokio::{sync::watch, time::timeout};

use super::reload::Files;
use crate::{
    controllers::{
        cluster::status::is_managed,
        model::{Known, connect::session_options, resources::ClusterResources},
        shared::{
            registry::{ClusterHandle, ClusterRegistry, RESPONSE_TIMEOUT},
            shards::Shards,
        },
    },
    core::model::{
        gtid::GtidSet,
        id::{ClusterKey, ServerAddr},
    },
    engine::{clock::SystemClock, cluster_state::ClusterState, ports::Clock},
    http::{
        access::caller,
        orchestrator::{
            Acknowledgment, ActionResult, AuditEntries, Change, Clusters, FailoverFilter, Operations, Switchovers,
            UnmanagedCluster, cluster::Cluster, health::Node, names, operations::ActionRequest,
        },
    },
    k8s::{
        lease::{self, ElectionState, Leader},
        recovery_switch::{Recoveries, RecoverySwitchReceiver, Switch},
        requests,
    },
    mysql::binlog,
    v1alpha1::{MysqlCluster, MysqlOperationSpec},
};

/// Longest wait for the cached cluster state to show a promotion that its MysqlFailover record already shows.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(3);
/// State from which the HTTP API and the web page are served.
#[derive(Clone)]
pub(crate) struct ApiBackend {
    pub(crate) registry: ClusterRegistry,
    pub(crate) client: Client,
    pub(crate) leader: Leader,
    /// `None` with a single leader.
    pub(crate) shards: Option<Shards>,
    pub(crate) clock: SystemClock,
    pub(crate) pod_name: String,
    pub(crate) switch: Switch,
    pub(crate) recoveries: RecoverySwitchReceiver,
    /// All MysqlCluster objects, whether managed or not.
    pub(crate) known: watch::Receiver<Known>,
    /// Whether the initial list of resources has been read.
    pub(crate) synced: watch::Receiver<bool>,
    /// Directory of orchestrator configuration files for `reload-configuration`. `None` disables that feature.
    pub(crate) files: Option<Files>,
}

/// Builds the API representation of a cluster from its current state. With `allow_cached`, a recently cached state is
/// accepted.
async fn cluster(key: ClusterKey, handle: ClusterHandle, backend: &ApiBackend, allow_cached: bool) -> Option<Cluster> {
    let picture = if allow_cached { handle.recent(backend.clock.now()).await } else { handle.query().await }?;
    let age_ms = if handle.is_remote() { 0 } else { backend.clock.now().since_ms(picture.snapshot.at) };
    let age = Duration::from_millis(age_ms);
    let object = backend.known.borrow().get(&key).cloned();
    let resources = handle.resources.borrow();
    let domain = picture.view.as_ref().and_then(|view| view.domain.clone());
    let desired = resources.desired.as_ref();
    let keys = desired.map(|desired| desired.routes.keys.iter().map(|route| route.key.clone()).collect());
    let domain = domain.or_else(|| resources.desired.as_ref().and_then(|desired| desired.domain.clone()));
    Some(Cluster {
        records: Arc::clone(&resources.objects.records),
        registered: resources.registered(),
        maintenance: object.map(|object| object.spec.maintenance.clone()).unwrap_or_default(),
        keys: keys.unwrap_or_default(),
        domain: domain.unwrap_or_default(),
        seen_at: Timestamp::now() - age,
        picture,
        key,
    })
}

impl ApiBackend {
    /// Queries the given clusters concurrently, and returns those that respond, sorted by namespace and name.
    async fn query_all(&self, handles: BTreeMap<ClusterKey, ClusterHandle>, allow_cached: bool) -> Vec<Cluster> {
        // Other replicas are not asked for all their clusters with every request.
        let many = handles.len() > 1;
        let queries: FuturesUnordered<_> = handles
            .into_iter()
            .map(|(key, handle)| {
                let allow_cached = allow_cached || many && handle.is_remote();
                cluster(key, handle, self, allow_cached)
            })
            .collect();
        let mut clusters: Vec<_> = queries.filter_map(|cluster| async { cluster }).collect().await;
        clusters.iter_mut().for_each(|cluster| self.drop_taken_alias(cluster));
        clusters.sort_by(|one, other| one.key.cmp(&other.key));
        clusters
    }

    /// Returns a cluster that is managed, or is about to be, but is not among the clusters that `responded` to a state
    /// query.
    fn missing(&self, responded: &[Cluster]) -> Option<ClusterKey> {
        let known = self.known.borrow();
        let mut missing = known.iter().filter(|(key, _)| responded.binary_search_by(|one| one.key.cmp(key)).is_err());
        missing.find(|(key, object)| !self.is_rejected(key, Some(object))).map(|(key, _)| key.clone())
    }

    /// Checks whether the operator has rejected a cluster. Only the replicas that probe a cluster know of its ownership
    /// conflict. The others read that from the status of its `object`.
    fn is_rejected(&self, key: &ClusterKey, object: Option<&Arc<MysqlCluster>>) -> bool {
        let remote = || self.registry.handle(key).is_some_and(|handle| handle.is_remote());
        let unmanaged = object.is_some_and(|object| object.status.is_some() && is_managed(object) == Some(false));
        self.registry.refused(key).is_some() || unmanaged && remote()
    }

    /// Like [`Clusters::node`], with the leader of one cluster's shard.
    pub(super) fn node_of(&self, cluster: &ClusterKey) -> Node {
        let Some(shards) = &self.shards else { return self.node() };
        let holder = shards.term(cluster).borrow().as_ref().and_then(|leader| leader.standing().holder);
        let leads = shards.leader_until(cluster).is_some_and(|until| until > self.clock.now());
        Node { leader: holder.as_deref().map(lease::pod).map(str::to_owned), leads, ..self.node() }
    }
}

/// Returns the name of the current API caller, for objects that have no field of their own for it.
pub(crate) fn caller_name() -> String {
    caller::current().map_or_else(|| "unknown user".to_owned(), |caller| caller.to_string())
}

impl Clusters for ApiBackend {
    /// Lists all clusters from their cached states, so that a busy task does not fail the request. Orchestrator also
    /// returns the result of its last poll, which runs every five seconds by default. Its clients therefore tolerate
    /// slightly old data, but expect the list to be complete.
    fn complete(&self) -> BoxFuture<'_, Result<Vec<Cluster>, String>> {
        Box::pin(async move {
            // Before the initial sync no cluster is known, so the check for missing clusters would pass on an empty
            // list.
            if !*self.synced.borrow() {
                return Err(
                    "the operator is starting and has not listed the MysqlClusters yet; retry shortly".to_owned()
                );
            }
            let clusters = self.query_all(self.registry.handles(), true).await;
            match self.missing(&clusters) {
                Some(key) => Err(format!(
                    "the operator has no current state of MysqlCluster {key}, so the list would be incomplete; retry shortly"
                )),
                None => Ok(clusters),
            }
        })
    }

    fn catch_up<'a>(&'a self, cluster: &'a ClusterKey, servers: &'a [ServerAddr]) -> BoxFuture<'a, ()> {
        let (since, handle) = (self.clock.now(), self.registry.handle(cluster));
        let handle = handle.filter(|handle| !handle.is_remote() && !self.node_of(cluster).leads);
        Box::pin(async move {
            if let Some(handle) = handle {
                handle.catch_up(servers, since).await;
            }
        })
    }

    fn operations(&self, cluster: &ClusterKey) -> Operations {
        self.registry.resources(cluster).objects.operations
    }

    fn switchovers(&self, cluster: &ClusterKey) -> Switchovers {
        self.registry.resources(cluster).objects.switchovers
    }

    fn unserved(&self) -> Vec<UnmanagedCluster> {
        let refused = self.registry.refused.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let entry = |(key, resources): (_, ClusterResources)| (key, resources.registered(), resources.objects.records);
        refused.into_iter().map(entry).collect()
    }

    fn locate(
        &self,
        cluster: &ClusterKey,
        server: ServerAddr,
        errant: GtidSet,
    ) -> BoxFuture<'_, Result<Vec<String>, String>> {
        let desired = self.registry.handle(cluster).and_then(|handle| handle.resources.borrow().desired.clone());
        let unserved = format!("MysqlCluster {cluster} is no longer managed by this operator");
        Box::pin(async move {
            let options = session_options(&desired.ok_or(unserved)?.connect);
            let found = binlog::locate(&server, &options, &errant).await;
            found.map_err(|error| format!("failed to read the binary logs of {server}: {error}"))
        })
    }

    fn addresses<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<IpAddr>, String>> {
        Box::pin(names::lookup(host))
    }

    fn node(&self) -> Node {
        let ElectionState { holder, leader_until, .. } = self.leader.standing();
        let leads = leader_until.is_some_and(|until| until > self.clock.now());
        // With shards, all replicas hold the main Lease together, and each reports itself.
        let holder = if leads { Some(self.pod_name.as_str()) } else { holder.as_deref().map(lease::pod) };
        Node {
            name: self.pod_name.clone(),
            leader: holder.map(str::to_owned),
            leads,
            version: env!("CARGO_PKG_VERSION"),
        }
    }

    fn hand_over<'a>(&'a self, to: &'a str) -> BoxFuture<'a, Result<(), String>> {
        if self.shards.is_some() {
            let reason =
                "the operator runs with shards, so no single replica is the leader; delete a pod to move its shards";
            return Box::pin(std::future::ready(Err(reason.to_owned())));
        }
        Box::pin(self.leader.hand_over(to))
    }

    fn ask(&self, cluster: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult> {
        let (client, namespace, handle) =
            (self.client.clone(), cluster.namespace.clone(), self.registry.handle(cluster));
        Box::pin(async move {
            let record = match request {
                ActionRequest::Operation(spec) => {
                    return requests::operation(&client, &namespace, *spec).await.map(|()| None);
                }
                ActionRequest::Switchover(spec) => requests::switchover(&client, &namespace, *spec).await?,
                ActionRequest::Failover(spec) => requests::failover(&client, &namespace, *spec).await?,
            };
            // Wait until the cached state shows the new primary, because a script may request `master` or `downtimed`
            // next.
            let promoted =
                record.status.as_ref().and_then(|status| status.new_primary.as_ref()?.parse::<ServerAddr>().ok());
            if let Some(mut handle) = handle.filter(|_| promoted.is_some()) {
                let is_visible = |last: &Option<Arc<ClusterState>>| {
                    last.as_ref().is_none_or(|last| last.snapshot.primary == promoted)
                };
                drop(timeout(PROMOTION_TIMEOUT, handle.published.wait_for(is_visible)).await);
            }
            Ok(Some(record))
        })
    }

    fn operate<'a>(&'a self, cluster: &'a ClusterKey, spec: MysqlOperationSpec) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move { Ok(requests::operation_steps(&self.client, &cluster.namespace, spec).await? > 0) })
    }

    fn register(&self, cluster: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        let (handle, cluster) = (self.registry.handle(cluster), cluster.clone());
        Box::pin(async move {
            let ClusterHandle { mut resources, mut published, .. } =
                handle.ok_or_else(|| format!("MysqlCluster {cluster} is no longer managed by this operator"))?;
            let uid = resources.borrow().desired.as_ref().map(|desired| desired.uid.clone());
            let uid =
                uid.ok_or_else(|| format!("the operator has rejected MysqlCluster {cluster}; check its conditions"))?;
            let (user, pods) = (caller_name(), self.pod_names(&cluster));
            let written = registrations::register(&self.client, &cluster, &uid, (&user, &pods), &change).await?;
            let in_effect =
                |resources: &ClusterResources| resources.desired.as_ref().is_some_and(|now| *now.registered == written);
            // The change is persisted. If the watch is slow, it takes effect later, so a timeout here is not an error.
            drop(timeout(RESPONSE_TIMEOUT, resources.wait_for(in_effect)).await);
            // Wait until the cached cluster state shows the change, because a script that began a downtime may list the
            // downtimes next.
            let maintenance = resources.borrow().desired.as_ref().map(|now| now.policy.maintenance.clone());
            let is_visible = |last: &Option<Arc<ClusterState>>| {
                last.as_ref()
                    .zip(maintenance.as_ref())
                    .is_none_or(|(last, maintenance)| last.policy.maintenance == *maintenance)
            };
            drop(timeout(RESPONSE_TIMEOUT, published.wait_for(is_visible)).await);
            Ok(())
        })
    }

    fn acknowledge(
        &self,
        cluster: &ClusterKey,
        which: FailoverFilter,
        (user, comment): Acknowledgment,
    ) -> BoxFuture<'_, Result<(), String>> {
        let records =
            self.registry.handle(cluster).map(|handle| Arc::clone(&handle.resources.borrow().objects.records));
        let namespace = cluster.namespace.clone();
        Box::pin(async move {
            let records = records.unwrap_or_default();
            for record in records.iter().filter(|record| which(record) && is_unacknowledged(record)) {
                let name = record.name_any();
                let done = acknowledge(&self.client, (&namespace, &name), &user, Some(&comment));
                done.await.map_err(|error| error.to_string())?;
            }
            Ok(())
        })
    }

    fn acts(&self) -> bool {
        self.recoveries.borrow().as_ref().is_none_or(Recoveries::enabled)
    }

    fn let_act(&self, enabled: bool) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.switch.put(enabled, &caller_name()).await.map_err(|error| error.to_string())?;
            let mut known = self.recoveries.clone();
            drop(
                timeout(
                    RESPONSE_TIMEOUT,
                    known.wait_for(|known| known.as_ref().map(Recoveries::enabled) == Some(enabled)),
                )
                .await,
            );
            Ok(())
        })
    }

    fn switched(&self) -> AuditEntries {
        self.switch.audit_entries()
    }

    fn reload(&self, file: String, user: String) -> BoxFuture<'_, Option<Result<String, String>>> {
        Box::pin(async move {
            let files = self.files.as_ref()?;
            let known = self.known.borrow().clone();
            let managed = known.into_iter().filter(|(key, _)| self.registry.handle(key).is_some());
            let managed: Vec<_> = managed.map(|(key, object)| (key, object.uid().unwrap_or_default())).collect();
            Some(files.apply(&self.client, &managed, &file, &user).await)
        })
    }

    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        Box::pin(self.query_all(self.registry.handles(), false))
    }

    fn about<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Vec<Cluster>, String>> {
        Box::pin(self.named(name))
    }
}

#[cfg(test)]
mod tests;
