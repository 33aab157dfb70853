//! The task that reconciles one `MysqlCluster`: it resolves references, validates the spec, claims ownership of the
//! name, servers and routes, and sends the result to the engine. It never connects to MySQL and never writes to the API
//! server.
//!
//! It runs again when the object, its pods, their nodes or the ownership claims change. It also runs every few seconds,
//! to read the Secrets and to drop expired entries. A rejected object is reported once, and again only after a change.
//! While the API server is unavailable, the last reported state stays in force.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream::BoxStream};
use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Pod, Secret},
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::{
    Api, Client, ResourceExt,
    core::Selector,
    runtime::watcher::{self, Event},
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

use super::{
    change::{Change, ClusterChange, Refusal},
    claims::{Claimant, Claims, Duplicate},
    dereference::{Places, PodServer, Secrets, servers_of},
    previous_account::PreviousAccount,
    registration::merge_registration,
    secret_cache::SecretCache,
    status::{Problem, is_managed},
};
use crate::{
    controllers::{
        cluster::validation::{Desired, Invalid, cluster_name, routes, servers, under_maintenance, validate},
        failover::records::{membership::membership, rebuild::rebuilds},
        instances::{members, standby},
        model::{
            connect::SessionState,
            off::{Off, releases_servers},
            routes::queried_domain,
        },
        quarantine::export_job::exported_servers,
        shared::shards::{Shards, Term},
    },
    core::{
        diagnose::discovery::SERVERS_MAX,
        maintain::rebuild::Rebuild,
        model::{
            id::{ClusterKey, ServerAddr},
            membership::Membership,
            policy::PromotionRule,
        },
        report::reason::Reason,
        standby::topology::Mode,
    },
    k8s::{
        cache,
        mirror::Mirror,
        recovery_switch::{Recoveries, RecoverySwitchReceiver},
        secrets::SecretError,
    },
    v1alpha1::{MysqlCluster, MysqlClusterSpec, MysqlRegistrationSpec, mysql_cluster::proxy::PROXY_READY},
};

/// Time between two reads of the Secrets.
pub(super) const SECRETS_EVERY: Duration = Duration::from_secs(10);
/// Time between two reads of the Secrets of a cluster that other operator replicas monitor.
const SECRETS_UNMONITORED: Duration = Duration::from_secs(120);
/// Time between two reads while a Secret is unusable. It is short, so that a fix takes effect quickly.
const SECRETS_RETRY: Duration = Duration::from_secs(2);

/// Channels and shared state of one reconciler.
#[derive(Debug)]
pub(crate) struct Channels {
    /// Latest version of the `MysqlCluster`.
    pub object: watch::Receiver<Arc<MysqlCluster>>,
    /// Zone and region of each node.
    pub places: watch::Receiver<Places>,
    /// Global switch for automatic recoveries.
    pub recovery_switch: RecoverySwitchReceiver,
    /// Spec of the cluster's `MysqlRegistration`.
    pub registered: watch::Receiver<Arc<MysqlRegistrationSpec>>,
    /// Ownership of names, servers and routes, shared by all reconcilers.
    pub claims: Claims,
    /// Channel to the engine.
    pub changes: mpsc::Sender<ClusterChange>,
}

/// Watch on the pods that match `spec.podSelector`, or on those of the instances.
struct Pods {
    selector: LabelSelector,
    stream: BoxStream<'static, watcher::Result<Event<Pod>>>,
    mirror: Mirror<Pod>,
    /// The last watch event was an error, and it has been logged.
    failing: bool,
    /// Message of a failed pod list (400 or 403) that retrying will not fix.
    refused: Option<String>,
}

/// All inputs of a reconcile result. If they are unchanged, the result is not sent to the engine again.
#[derive(Debug, Clone, PartialEq)]
struct Fingerprint {
    uid: Option<String>,
    generation: Option<i64>,
    primary: Option<String>,
    domain: Option<String>,
    epoch: Option<i64>,
    exported: BTreeMap<ServerAddr, String>,
    rebuilds: BTreeMap<ServerAddr, Rebuild>,
    rebuilt: Option<String>,
    semi_sync: Option<Membership>,
    secrets: Result<Secrets, String>,
    pods: BTreeMap<ServerAddr, PodServer>,
    maintenance: BTreeSet<ServerAddr>,
    registered: MysqlRegistrationSpec,
    recoveries: Recoveries,
    has_proxy_status: bool,
    /// The effect of `status.standby`, if the cluster has one.
    standby: Option<Option<Mode>>,
    problem: Option<String>,
    instances: (Option<Problem>, Option<Problem>, Option<PromotionRule>),
}

impl Fingerprint {
    fn off(&self, cluster: &MysqlCluster) -> Off {
        let registered = self.registered.downtimes.iter().chain(&self.registered.maintenance);
        let maintenance = registered.filter_map(|entry| entry.server.parse().ok()).chain(self.maintenance.clone());
        let all_paused = match &self.recoveries {
            Recoveries::Disabled(reason) => Some(reason.clone()),
            Recoveries::Enabled => None,
        };
        let mut off = Off::new(&serde_json::json!(cluster.spec), all_paused, maintenance.collect());
        off.releases = releases_servers(cluster);
        off
    }
}

/// The task that reconciles one `MysqlCluster`.
pub(crate) struct Reconciler {
    client: Client,
    secrets_api: Api<Secret>,
    key: ClusterKey,
    inputs: Channels,
    secrets: Option<Result<Secrets, SecretError>>,
    secrets_due: Instant,
    /// The next read may be shared with another cluster that started it after this time.
    secrets_after: Option<Instant>,
    secret_cache: SecretCache,
    /// The term of the cluster's shard. `None` with a single leader.
    term: Option<watch::Receiver<Term>>,
    previous_account: PreviousAccount,
    /// Shared by the sessions of all versions of the spec.
    learned: SessionState,
    pods: Option<Result<Pods, String>>,
    instance_pods: Option<Result<Pods, String>>,
    last_sent: Option<Fingerprint>,
    /// The last validation succeeded. Only a valid object claims a name, servers and routes.
    valid: bool,
    /// The engine is running with this or an earlier version of the `MysqlCluster`.
    in_force: bool,
    /// The conflict for which the last ownership claim was rejected.
    duplicate: Option<Duplicate>,
}

impl std::fmt::Debug for Reconciler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reconciler").field("key", &self.key).field("last_sent", &self.last_sent).finish_non_exhaustive()
    }
}

impl Reconciler {
    /// Creates the reconciler for the cluster `key`.
    pub(crate) fn with_channels(client: &Client, key: ClusterKey, inputs: Channels) -> Self {
        Self {
            client: client.clone(),
            secrets_api: Api::namespaced(client.clone(), &key.namespace),
            key,
            inputs,
            secrets: None,
            secrets_due: Instant::now(),
            secrets_after: None,
            secret_cache: SecretCache::default(),
            term: None,
            previous_account: PreviousAccount::default(),
            learned: SessionState::default(),
            pods: None,
            instance_pods: None,
            last_sent: None,
            valid: false,
            in_force: false,
            duplicate: None,
        }
    }

    /// Shares reads of Secrets with other clusters, and reads them rarely while other replicas monitor this one.
    pub(super) fn sharing(self, secret_cache: SecretCache, shards: Option<&Shards>) -> Self {
        Self { secret_cache, term: shards.map(|shards| shards.term(&self.key)), ..self }
    }

    /// Runs until the `MysqlCluster` is deleted or the channel to the engine is closed.
    pub(crate) async fn run(mut self) {
        let mut claims = self.inputs.claims.changes();
        loop {
            let cluster = Arc::clone(&self.inputs.object.borrow_and_update());
            let api = Api::namespaced(self.client.clone(), &self.key.namespace);
            watch_pods(&mut self.pods, cluster.spec.pod_selector.as_ref(), &api);
            watch_pods(&mut self.instance_pods, members::selector(&cluster).as_ref(), &api);
            let known = self.secrets.as_ref().and_then(|read| read.as_ref().ok());
            if Instant::now() >= self.secrets_due || known.is_some_and(|known| !known.belong_to(&cluster.spec)) {
                Box::pin(self.read_secrets(&cluster.spec)).await;
            }
            if self.send_if_changed(&cluster).await.is_err() {
                return;
            }
            let (due, key) = (self.secrets_due, self.key.clone());
            tokio::select! {
                changed = self.inputs.object.changed() => if changed.is_err() { break },
                () = next_pods(&key, &mut self.pods) => {}
                () = next_pods(&key, &mut self.instance_pods) => {}
                Ok(()) = self.inputs.places.changed() => {}
                Ok(()) = self.inputs.registered.changed() => {}
                Ok(()) = self.inputs.recovery_switch.changed() => {}
                Ok(()) = claims.changed() => {}
                () = next_term(&mut self.term) => self.reread_secrets(),
                () = sleep_until(due) => {}
            }
        }
        self.inputs.claims.release(&self.key);
        // Sending fails only if the receiver is gone, so the error can be ignored.
        drop(self.inputs.changes.send(ClusterChange { key: self.key, what: Change::Gone }).await);
    }

    fn reread_secrets(&mut self) {
        (self.secrets_due, self.secrets_after) = (Instant::now(), None);
    }

    /// Reads the Secrets. The previous values stay in use while the API server is unavailable.
    async fn read_secrets(&mut self, spec: &MysqlClusterSpec) {
        let periodic = self.secrets_after.filter(|_| Instant::now() >= self.secrets_due);
        let source = (&self.secrets_api, self.key.namespace.as_str());
        let (at, read) = self.secret_cache.read(source, spec, periodic.unwrap_or_else(Instant::now)).await;
        let monitored = self.term.as_ref().is_none_or(|term| term.borrow().is_some());
        let wait = if monitored { SECRETS_EVERY } else { SECRETS_UNMONITORED };
        (self.secrets_due, self.secrets_after) = match &read {
            Ok(_) => (at + wait, Some(at + wait - SECRETS_EVERY / 2)),
            Err(_) => (Instant::now() + SECRETS_RETRY, None),
        };
        let known = match self.secrets.take() {
            Some(Ok(known)) => Some(known),
            _ => None,
        };
        self.secrets = Some(match (read, known) {
            (Err(SecretError::Call(error)), Some(known)) if known.belong_to(spec) => {
                tracing::warn!(cluster = %self.key, %error, "failed to reread the Secrets; using the previous values");
                // Keep the normal interval: fast retries from all clusters would add load to an API server that is
                // already slow.
                self.secrets_due = Instant::now() + SECRETS_EVERY;
                Ok(known)
            }
            (read, _) => read,
        });
    }

    /// Returns the selected pods and the instances as servers, or `None` while a first list is pending.
    fn pods(&self, cluster: &MysqlCluster) -> Option<Result<BTreeMap<ServerAddr, PodServer>, Invalid>> {
        let (selected, instances) = (listed_pods(self.pods.as_ref())?, listed_pods(self.instance_pods.as_ref())?);
        let places = self.inputs.places.borrow();
        Some(selected.and_then(|selected| {
            let mut servers = servers_of(selected, &places, cluster.spec.port);
            servers.extend(members::servers(cluster, instances?, &places));
            match servers.len() > SERVERS_MAX {
                true => Err(Invalid::Selector(format!("more than the limit of {SERVERS_MAX} running pods match"))),
                false => Ok(servers),
            }
        }))
    }

    /// Sends the desired state or the rejection to the engine, unless nothing has changed. Returns `Err` if the channel
    /// is closed.
    async fn send_if_changed(&mut self, cluster: &MysqlCluster) -> Result<(), ()> {
        self.learned.restore(cluster);
        let Some(pods) = self.pods(cluster) else { return Ok(()) };
        let now = Timestamp::now();
        let (spec, selected) = (&cluster.spec, pods.as_ref().ok().cloned().unwrap_or_default());
        let (listed, maintenance) = match pods.and_then(|pods| servers(spec, &pods)) {
            Ok(servers) => {
                let maintenance = under_maintenance(&spec.maintenance, &servers, spec.port, now);
                (servers.into_keys().collect(), maintenance)
            }
            Err(error) => (BTreeSet::new(), Err(error)),
        };
        let registered = MysqlRegistrationSpec::clone(&self.inputs.registered.borrow()).at(now);
        let fingerprint = self.fingerprint(cluster, &selected, &maintenance, registered);
        if self.last_sent.as_ref() == Some(&fingerprint) && self.claim(cluster, &listed) == self.duplicate {
            return Ok(());
        }
        let validated = match members::without_servers(cluster) {
            Some(problem) => Err(Invalid::NoInstances(problem)),
            None => maintenance.and_then(|_| self.desired(cluster, &selected, now)),
        };
        self.valid = validated.is_ok();
        self.duplicate = self.claim(cluster, &listed);
        let stop = self.duplicate.is_some() || matches!(validated, Err(Invalid::NoInstances(_)));
        self.in_force = !stop && (self.valid || self.in_force);
        let what = match self.duplicate.clone().map_or(validated, |duplicate| Err(duplicate.into())) {
            Ok(desired) => {
                Change::Desired(Box::new(merge_registration(desired, &fingerprint.registered, &fingerprint.recoveries)))
            }
            Err(error) => Change::Invalid(Refusal {
                generation: cluster.metadata.generation,
                cluster_name: cluster_name(cluster),
                problem: match error {
                    Invalid::NoInstances(problem) => problem,
                    error => Problem { category: error.category().to_owned(), message: error.to_string() },
                },
                stop,
                changes: fingerprint.registered.changes.clone(),
                off: Some(fingerprint.off(cluster)),
            }),
        };
        self.last_sent = Some(fingerprint);
        self.inputs.changes.send(ClusterChange { key: self.key.clone(), what }).await.map_err(drop)
    }

    /// Claims ownership of the cluster name, the `listed` servers and the routes of a valid object, and returns any
    /// conflict. An invalid object keeps the ownership of its version that is still in force, and otherwise owns
    /// nothing.
    fn claim(&self, cluster: &MysqlCluster, listed: &BTreeSet<ServerAddr>) -> Option<Duplicate> {
        let claims = &self.inputs.claims;
        if !self.valid {
            if !self.in_force {
                claims.release(&self.key);
            }
            return None;
        }
        if let Some(managed) = is_managed(cluster) {
            claims.set_managed(&self.key, managed);
        }
        let wanted = Claimant {
            created: cluster.creation_timestamp().map_or(Timestamp::MAX, |time| time.0),
            uid: cluster.uid().unwrap_or_default(),
            cluster_name: cluster_name(cluster),
            servers: listed.iter().filter(|server| !is_known_replica(cluster, server)).cloned().collect(),
            routes: routes(&self.key, &cluster.spec),
        };
        claims.claim(&self.key, wanted)
    }

    fn desired(
        &mut self,
        cluster: &MysqlCluster,
        pods: &BTreeMap<ServerAddr, PodServer>,
        now: Timestamp,
    ) -> Result<Desired, Invalid> {
        match &self.secrets {
            Some(Ok(secrets)) => {
                let mut desired = validate(cluster, secrets, pods, now)?;
                desired.connect.account_before = self.previous_account.update(&desired.connect.account, &cluster.spec);
                desired.connect.learned = self.learned.clone();
                desired.export.iter_mut().for_each(|export| export.had_tls = self.learned.had_tls.clone());
                Ok(desired)
            }
            Some(Err(error)) => Err(Invalid::Unusable { category: error.category(), message: error.to_string() }),
            None => Err(Invalid::Unusable {
                category: Reason::ApiUnavailable.name(),
                message: "the cluster's Secrets have not been read yet".to_owned(),
            }),
        }
    }

    fn fingerprint(
        &self,
        cluster: &MysqlCluster,
        pods: &BTreeMap<ServerAddr, PodServer>,
        outcome: &Result<BTreeSet<ServerAddr>, Invalid>,
        registered: MysqlRegistrationSpec,
    ) -> Fingerprint {
        let status = cluster.status.as_ref();
        let secrets = match &self.secrets {
            Some(Ok(secrets)) => Ok(secrets.clone()),
            Some(Err(error)) => Err(error.to_string()),
            None => Err(String::new()),
        };
        Fingerprint {
            uid: cluster.uid(),
            domain: queried_domain(cluster),
            generation: cluster.metadata.generation,
            primary: status.and_then(|status| status.primary.clone()),
            epoch: status.and_then(|status| status.epoch),
            exported: status.map(exported_servers).unwrap_or_default(),
            rebuilds: status.map(rebuilds).unwrap_or_default(),
            rebuilt: status.and_then(|status| status.rebuilt.clone()),
            semi_sync: status.and_then(|status| status.semi_sync.as_ref()).and_then(membership),
            secrets,
            pods: pods.clone(),
            maintenance: outcome.as_ref().ok().cloned().unwrap_or_else(|| {
                let spec = &cluster.spec;
                let entries = spec.maintenance.chunks(1);
                let valid = entries.flat_map(|it| under_maintenance(it, &BTreeMap::new(), spec.port, Timestamp::now()));
                valid.flatten().collect()
            }),
            registered,
            recoveries: self.inputs.recovery_switch.borrow().clone().unwrap_or_default(),
            has_proxy_status: status
                .is_some_and(|status| status.conditions.iter().any(|condition| condition.type_ == PROXY_READY)),
            standby: status.filter(|status| status.standby.is_some()).map(standby::stored::mode),
            problem: outcome.as_ref().err().map(ToString::to_string),
            instances: (
                members::without_servers(cluster),
                members::problem(cluster),
                members::adoption_rule(cluster).map(|(_, rule)| rule),
            ),
        }
    }
}

/// Checks whether the status lists `server` and names another server as the primary. Such a server is not claimed by
/// address, because a multi-source replica can be in two clusters. [`crate::controllers::shared::ownership`] decides by server identity
/// whether it is one.
fn is_known_replica(cluster: &MysqlCluster, server: &ServerAddr) -> bool {
    let Some(status) = &cluster.status else { return false };
    let address = server.to_string();
    status.primary.as_ref().is_some_and(|primary| *primary != address)
        && status.servers.iter().any(|known| known.address == address)
}

/// Waits until this replica starts or stops monitoring the cluster's shard. Never returns with a single leader.
async fn next_term(term: &mut Option<watch::Receiver<Term>>) {
    if let Some(term) = term
        && term.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Starts, replaces or stops a pod watch when its selector changes.
fn watch_pods(watch: &mut Option<Result<Pods, String>>, selector: Option<&LabelSelector>, api: &Api<Pod>) {
    if matches!(watch, Some(Ok(pods)) if Some(&pods.selector) == selector) {
        return;
    }
    *watch = selector.map(|selector| {
        let parsed = Selector::try_from(selector.clone()).map_err(|error| error.to_string())?;
        let stream = cache::watch(api.clone(), watcher::Config::default().labels_from(&parsed));
        Ok(Pods { selector: selector.clone(), stream, mirror: Mirror::default(), failing: false, refused: None })
    });
}

/// Returns the pods of a watch, or `None` while their first list is pending.
fn listed_pods(watch: Option<&Result<Pods, String>>) -> Option<Result<Vec<&Pod>, Invalid>> {
    match watch {
        None => Some(Ok(Vec::new())),
        Some(Err(error)) => Some(Err(Invalid::Selector(error.clone()))),
        Some(Ok(pods)) if !pods.mirror.complete() => pods.refused.clone().map(|error| Err(Invalid::Selector(error))),
        Some(Ok(pods)) => Some(match pods.mirror.objects().find_map(|pod| cache::excess(&pod.metadata)) {
            Some(excess) => Err(Invalid::Selector(excess.to_owned())),
            None => Ok(pods.mirror.objects().collect()),
        }),
    }
}

/// Waits until the selected pods may have changed. Never returns if there is no pod watch.
async fn next_pods(cluster: &ClusterKey, pods: &mut Option<Result<Pods, String>>) {
    let Some(Ok(pods)) = pods else { return std::future::pending().await };
    loop {
        match pods.stream.next().await {
            Some(Ok(event)) => {
                pods.failing = false;
                if pods.mirror.apply(event) {
                    return;
                }
            }
            Some(Err(error)) => {
                match std::mem::replace(&mut pods.failing, true) {
                    true => tracing::debug!(%cluster, %error, "pod watch is still failing"),
                    false => tracing::warn!(%cluster, %error, "failed to watch the selected pods; retrying"),
                }
                if let watcher::Error::InitialListFailed(kube::Error::Api(status)) = error
                    && matches!(status.code, 400 | 403)
                {
                    pods.refused = Some(status.message);
                    return;
                }
            }
            None => return std::future::pending().await,
        }
    }
}
