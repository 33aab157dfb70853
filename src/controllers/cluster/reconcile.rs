//! Reconciles a `MysqlCluster`: computes the engine's desired state, and sends it if it differs from the last one.
//!
//! A reconciliation never connects to MySQL and never writes to the API server. It runs when one of its inputs changes,
//! and every few seconds, to read the Secrets and to drop expired entries.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use kube::{
    Api, Client, Resource, ResourceExt,
    core::{ApiResource, DeserializeGuard, DynamicObject},
    runtime::{
        controller::Action,
        reflector::{ObjectRef, Store},
    },
};
use serde_json::json;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

use super::{
    change::{Change, ClusterChange, InForce, Refusal},
    claims::{Claimant, Claims},
    dereference::{Places, PodServer},
    pods::PodWatches,
    previous_account::PreviousAccount,
    registration::{maintained_servers, merge_registration},
    secrets::{ClusterSecrets, SecretCache},
    status::{Problem, is_managed},
    validation::{Desired, Invalid, cluster_name, routes, servers, under_maintenance, validate},
};
use crate::{
    controllers::{
        control_loop::Reconciler,
        instances::members,
        model::{
            Known,
            connect::SessionState,
            key_of,
            off::{Off, releases_servers},
        },
        shared::shards::Shards,
    },
    core::model::id::{ClusterKey, ServerAddr},
    k8s::recovery_switch::{Recoveries, RecoverySwitchReceiver},
    v1alpha1::{MysqlCluster, MysqlRegistration, MysqlRegistrationSpec},
};

/// Timeout for reading an object that cannot be parsed.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The clients, caches and channels that the reconciliations of all clusters share.
pub(super) struct ClusterReconciler {
    pub(super) client: Client,
    /// The last version of each cluster that could be parsed.
    pub(super) known: watch::Receiver<Known>,
    pub(super) registrations: Store<DeserializeGuard<MysqlRegistration>>,
    pub(super) places: watch::Receiver<Places>,
    pub(super) recovery_switch: RecoverySwitchReceiver,
    pub(super) claims: Claims,
    pub(super) secrets: SecretCache,
    pub(super) shards: Option<Shards>,
    /// Requests a reconciliation.
    pub(super) due: mpsc::Sender<ClusterKey>,
    /// Channel to the supervisors, which run the engine.
    pub(super) changes: mpsc::Sender<ClusterChange>,
}

/// The state of one cluster between its reconciliations.
#[derive(Default)]
pub(super) struct ClusterMemory {
    secrets: ClusterSecrets,
    pods: PodWatches,
    previous_account: PreviousAccount,
    /// Shared by the sessions of all versions of the spec.
    learned: SessionState,
    /// The last valid version. It stays in force while later ones are rejected.
    valid: Option<Arc<Desired>>,
    /// The last generation that could not be parsed, and the actions that it turns off.
    unreadable: Option<(Option<i64>, Off)>,
    sent: InForce,
}

/// The settings of a cluster that are stored outside its `MysqlCluster`.
struct Outside {
    registered: MysqlRegistrationSpec,
    recoveries: Recoveries,
    now: Timestamp,
}

impl Reconciler for ClusterReconciler {
    type Object = DeserializeGuard<MysqlCluster>;
    type State = ClusterMemory;

    async fn reconcile(&self, object: Arc<Self::Object>, memory: &mut Option<ClusterMemory>) -> Action {
        let (key, memory) = (key_of(&*object), memory.get_or_insert_default());
        // While the object cannot be parsed, its earlier version still follows its Secrets and pods.
        let cluster = self.known.borrow().get(&key).filter(|known| known.metadata.uid == object.meta().uid).cloned();
        let mut pods = None;
        if let Some(cluster) = &cluster {
            memory.pods.follow(&self.client, cluster, &self.due);
            let term = self.shards.as_ref().map(|shards| shards.term(&key));
            memory.secrets.refresh(&self.client, &self.secrets, cluster, term).await;
            pods = memory.pods.servers(cluster, &self.places.borrow());
        }
        if pods.is_none() && object.0.is_ok() {
            // The first list of pods is pending, or the object has just been deleted.
            return memory.secrets.next();
        }

        let (mut rejection, mut off) = (None, Vec::new());
        if let Some((cluster, pods)) = cluster.as_ref().zip(pods) {
            let (outside, selected) = (self.outside(&key), pods.as_ref().ok().cloned().unwrap_or_default());
            let desired = memory.desired(cluster, pods, &outside).and_then(|desired| self.claim(cluster, desired));
            if let Err(error) = self.keep(&key, memory, desired) {
                rejection = Some((cluster.metadata.generation, cluster_name(cluster), error.into_problem()));
                off.push(turned_off(cluster, &selected, &outside));
            }
        }
        if let Err(invalid) = &object.0 {
            let problem = Problem { category: "Unreadable".to_owned(), message: invalid.error.clone() };
            rejection = Some((invalid.metadata.generation, key.name.clone(), problem));
            off.extend(self.turned_off_by_unreadable(&key, invalid.metadata.generation, memory).await);
        }

        let in_force = InForce {
            desired: memory.valid.clone().map(|valid| off.iter().fold(valid, |desired, off| off.apply(&desired))),
            refusal: rejection.map(|(generation, cluster_name, problem)| Refusal {
                generation,
                cluster_name,
                problem,
                changes: self.outside(&key).registered.changes,
            }),
        };
        if in_force != memory.sent {
            memory.sent = in_force.clone();
            self.send(&key, Change::Spec(in_force)).await;
        }
        memory.secrets.next()
    }

    async fn deleted(&self, key: &ClusterKey) {
        self.claims.release(key);
        self.send(key, Change::Gone).await;
    }
}

impl ClusterMemory {
    /// Validates the cluster and its references, and converts them to the engine's desired state.
    fn desired(
        &mut self,
        cluster: &MysqlCluster,
        pods: Result<BTreeMap<ServerAddr, PodServer>, Invalid>,
        outside: &Outside,
    ) -> Result<Desired, Invalid> {
        self.learned.restore(cluster);
        if let Some(problem) = members::without_servers(cluster) {
            return Err(Invalid::NoInstances(problem));
        }
        let (pods, secrets) = (pods?, self.secrets.get());
        // A mistake in the spec is reported before a missing Secret.
        let secrets = secrets.map_err(|unusable| maintenance(cluster, &pods, outside.now).err().unwrap_or(unusable))?;
        let mut desired = validate(cluster, secrets, &pods, outside.now)?;
        desired.connect.account_before = self.previous_account.update(&desired.connect.account, &cluster.spec);
        desired.connect.learned = self.learned.clone();
        desired.export.iter_mut().for_each(|export| export.had_tls = self.learned.had_tls.clone());
        Ok(merge_registration(desired, &outside.registered, &outside.recoveries))
    }
}

impl ClusterReconciler {
    async fn send(&self, key: &ClusterKey, what: Change) {
        ClusterChange { key: key.clone(), what }.send(&self.changes).await;
    }

    fn outside(&self, key: &ClusterKey) -> Outside {
        // A `MysqlRegistration` has the same name as its `MysqlCluster`.
        let registration = self.registrations.get(&ObjectRef::new(&key.name).within(&key.namespace));
        let registered = registration.and_then(|guard| Some(guard.0.as_ref().ok()?.spec.clone())).unwrap_or_default();
        let (now, recoveries) = (Timestamp::now(), self.recovery_switch.borrow().clone().unwrap_or_default());
        Outside { registered: registered.at(now), recoveries, now }
    }

    /// Claims ownership of the cluster name, the servers and the routes of a valid object.
    fn claim(&self, cluster: &MysqlCluster, desired: Desired) -> Result<Desired, Invalid> {
        if let Some(managed) = is_managed(cluster) {
            self.claims.set_managed(&desired.key, managed);
        }
        let wanted = Claimant {
            created: cluster.creation_timestamp().map_or(Timestamp::MAX, |time| time.0),
            uid: desired.uid.clone(),
            cluster_name: cluster_name(cluster),
            servers: desired
                .policy
                .servers
                .keys()
                .filter(|server| !is_known_replica(cluster, server))
                .cloned()
                .collect(),
            routes: routes(&desired.key, &cluster.spec),
        };
        self.claims.claim(&desired.key, wanted).map_or(Ok(desired), |duplicate| Err(duplicate.into()))
    }

    /// Decides which version stays in force. An invalid object keeps what that version owns, and otherwise owns nothing.
    fn keep(&self, key: &ClusterKey, memory: &mut ClusterMemory, new: Result<Desired, Invalid>) -> Result<(), Invalid> {
        let error = match new {
            Ok(desired) => {
                memory.valid = memory.valid.take().filter(|valid| **valid == desired).or(Some(Arc::new(desired)));
                return Ok(());
            }
            Err(error) => error,
        };
        memory.valid.take_if(|_| matches!(error, Invalid::Duplicate(_) | Invalid::NoInstances(_)));
        // The loser of a conflict keeps its claim, which is granted when the winner is gone.
        if memory.valid.is_none() && !matches!(error, Invalid::Duplicate(_)) {
            self.claims.release(key);
        }
        Err(error)
    }

    /// Reads which actions an unparsable object turns off. While that fails, the cluster counts as paused.
    async fn turned_off_by_unreadable(
        &self,
        key: &ClusterKey,
        generation: Option<i64>,
        memory: &mut ClusterMemory,
    ) -> Option<Off> {
        memory.valid.as_ref()?;
        if memory.unreadable.as_ref().is_none_or(|(read, _)| *read != generation) {
            let resource = ApiResource::erase::<MysqlCluster>(&());
            let api = Api::<DynamicObject>::namespaced_with(self.client.clone(), &key.namespace, &resource);
            let Ok(Ok(object)) = timeout(READ_TIMEOUT, Box::pin(api.get(&key.name))).await else {
                tracing::warn!("pausing the cluster, because its spec could not be read");
                return Some(Off::new(&json!({ "paused": true }), None, BTreeSet::new()));
            };
            memory.unreadable = Some((generation, Off::new(&object.data["spec"], None, BTreeSet::new())));
        }
        memory.unreadable.as_ref().map(|(_, off)| off.clone())
    }
}

/// Returns the servers that `spec.maintenance` names.
fn maintenance(
    cluster: &MysqlCluster,
    pods: &BTreeMap<ServerAddr, PodServer>,
    now: Timestamp,
) -> Result<BTreeSet<ServerAddr>, Invalid> {
    let spec = &cluster.spec;
    under_maintenance(&spec.maintenance, &servers(spec, pods)?, spec.port, now)
}

/// Returns the actions that a rejected version turns off.
fn turned_off(cluster: &MysqlCluster, pods: &BTreeMap<ServerAddr, PodServer>, outside: &Outside) -> Off {
    let spec = &cluster.spec;
    let mut maintained = maintenance(cluster, pods, outside.now).unwrap_or_else(|_| {
        let entries = spec.maintenance.chunks(1);
        entries.flat_map(|entry| under_maintenance(entry, &BTreeMap::new(), spec.port, outside.now)).flatten().collect()
    });
    maintained.extend(maintained_servers(&outside.registered));
    let all_paused = match &outside.recoveries {
        Recoveries::Disabled(reason) => Some(reason.clone()),
        Recoveries::Enabled => None,
    };
    let mut off = Off::new(&json!(spec), all_paused, maintained);
    off.releases = releases_servers(cluster);
    off
}

/// Checks whether the status lists `server` and names another server as the primary. Such a server is not claimed by
/// address, because a multi-source replica can be in two clusters. [`crate::controllers::shared::ownership`] decides by
/// server identity whether it is one.
fn is_known_replica(cluster: &MysqlCluster, server: &ServerAddr) -> bool {
    let Some(status) = &cluster.status else { return false };
    let address = server.to_string();
    status.primary.as_ref().is_some_and(|primary| *primary != address)
        && status.servers.iter().any(|known| known.address == address)
}
