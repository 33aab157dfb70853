//! State and clients that all controllers of the operator share, and the leadership check that precedes their writes.

pub(crate) mod allowed_routes;
pub(crate) mod ownership;
pub(crate) mod per_host;
pub(crate) mod registry;
pub(crate) mod remote;
pub(crate) mod route_access;
pub(crate) mod route_claims;
pub(crate) mod shards;
pub(crate) mod shutdown;
pub(crate) mod traces;

use std::{sync::Arc, time::Duration};

use kube::Client;
use tokio::{
    sync::{Semaphore, watch},
    time::sleep,
};

use super::{
    model::{InstanceSettings, Known, Problem},
    tasks::SharedTasks,
    waiting::{Pool, PoolState},
};
use crate::{
    controllers::shared::{
        ownership::{Owners, Ownership},
        registry::ClusterRegistry,
        route_access::RouteAccess,
        shards::Shards,
        shutdown::Shutdown,
        traces::Traces,
    },
    core::model::{id::ClusterKey, time::Mono},
    engine::{
        clock::SystemClock,
        ports::{Clock, Leadership},
        recovery_limiter::RecoveryLimiter,
    },
    k8s::{events::Events, jobs::pod::Setup, lease::Leader, secrets::RecentSecret},
    telemetry::metrics::Metrics,
};

/// Polling interval of [`Shared::wait_until_leads`]. Leadership can end by the clock alone, without a notification.
const LEADERSHIP_POLL: Duration = Duration::from_secs(1);

/// Concurrent status writes of all clusters. Each holds a whole object, which can have 1.5 MiB, in memory.
const WRITES_MAX: usize = 8;

/// The permits for status writes, which the writers of all clusters share.
#[derive(Debug, Clone)]
pub(crate) struct WritePermits(pub(crate) Arc<Semaphore>);

impl Default for WritePermits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WRITES_MAX)))
    }
}

/// The operator's settings for proxies.
#[derive(Debug, Clone)]
pub(crate) struct ProxyPodSettings {
    pub(crate) pods: InstanceSettings,
    /// Whether the operator may read `MysqlUser` objects.
    pub(crate) reads_users: bool,
}

/// Configuration of the Jobs that the operator creates.
#[derive(Debug, Clone)]
pub(crate) struct JobSettings {
    /// Image, resources and other settings of the Job pods.
    pub setup: Setup,
    /// Value of `--lease-tier` for failover Jobs. It determines how soon the operator takes over from a dead Job.
    pub tier: String,
}

/// The result of checking what one hook needs.
#[derive(Debug, Clone, Default)]
pub(crate) struct HookCheck {
    /// The reason why the hook cannot run, with the fix.
    pub(crate) obstacle: Option<String>,
    /// The reason why the check is incomplete.
    pub(crate) doubt: Option<String>,
    /// The waiting Jobs that run the hook.
    pub(crate) pool: Option<Pool>,
    /// The Secret of a built-in hook.
    pub(crate) secret: Arc<RecentSecret>,
}

/// State and clients shared by the supervisors of all clusters.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) client: Client,
    /// Low-priority API client, for requests that no failover waits for, such as status updates.
    pub(crate) low_priority_client: Client,
    pub(crate) status_writes: WritePermits,
    pub(crate) clock: SystemClock,
    pub(crate) leader: Leader,
    pub(crate) identity: String,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) events: Events,
    pub(crate) jobs: Option<JobSettings>,
    pub(crate) pools: SharedTasks<PoolState>,
    pub(crate) hook_checks: SharedTasks<HookCheck>,
    /// `None` if the operator may not run proxies.
    pub(crate) proxies: Option<ProxyPodSettings>,
    pub(crate) shutdown: Shutdown,
    pub(crate) limiter: RecoveryLimiter,
    pub(crate) clusters: watch::Receiver<Known>,
    pub(crate) host_calls: per_host::HostCalls,
    pub(crate) registry: ClusterRegistry,
    pub(crate) traces: Traces,
    pub(crate) owners: Owners,
    pub(crate) routes: RouteAccess,
    /// Topology ownership of one cluster. Set for the tasks that act on its servers, which count as the leader only
    /// while that cluster owns its topology.
    pub(crate) ownership: Option<watch::Receiver<Ownership>>,
    /// `None` with a single leader.
    pub(crate) shards: Option<Shards>,
    /// The shard that `leader` belongs to. With shards, a task without one never counts as the leader.
    pub(crate) shard: Option<u16>,
}

impl Leadership for Shared {
    fn leader_until(&self) -> Option<Mono> {
        let owns = self.ownership.as_ref().is_none_or(|ownership| *ownership.borrow() == Ownership::Owner);
        self.leader.leader_until().filter(|_| owns && self.shards.is_some() == self.shard.is_some())
    }
}

impl Shared {
    /// Returns the state for the tasks of one shard.
    pub(crate) fn in_shard(&self, shard: u16, leader: Leader) -> Self {
        Self { shard: Some(shard), leader, ..self.clone() }
    }

    /// Checks whether a cluster belongs to this task's shard. Always true with a single leader.
    pub(crate) fn serves(&self, cluster: &ClusterKey) -> bool {
        self.shards.as_ref().map(|shards| shards.of(cluster)) == self.shard
    }

    /// Checks whether this process is the leader of a cluster now.
    pub(crate) fn leads_cluster(&self, cluster: &ClusterKey) -> bool {
        let until = self.shards.as_ref().map_or_else(|| self.leader_until(), |shards| shards.leader_until(cluster));
        until.is_some_and(|until| until > self.clock.now())
    }

    /// Returns the reason why another `MysqlCluster` owns the topology of this task's cluster, if one does.
    pub(crate) fn ownership_conflict(&self) -> Option<Problem> {
        match &*self.ownership.as_ref()?.borrow() {
            Ownership::Conflict(conflict) => Some(conflict.problem()),
            _ => None,
        }
    }

    /// Checks whether this process is the leader now.
    pub(crate) fn leads(&self) -> bool {
        !self.leadership_left().is_zero()
    }

    /// Returns how much longer this process is guaranteed to be the leader. Zero on a standby.
    pub(crate) fn leadership_left(&self) -> Duration {
        let until = self.leader_until();
        Duration::from_millis(until.map_or(0, |until| until.since_ms(self.clock.now())))
    }

    /// Waits until [`Self::leads`] returns `expected`.
    pub(crate) async fn wait_until_leads(&self, expected: bool) {
        while self.leads() != expected {
            sleep(LEADERSHIP_POLL).await;
        }
    }
}

#[cfg(test)]
impl Shared {
    /// Returns the state of the standby `baton-0`, and the elector that can make it the leader.
    pub(crate) fn standby(client: &Client) -> (Self, crate::k8s::lease::Elector<SystemClock>) {
        use crate::{core::election::Timing, k8s::lease};

        let (clock, identity) = (SystemClock::start(), "baton-0".to_owned());
        let (namespace, name) = ("default".to_owned(), "baton".to_owned());
        let settings = lease::Settings { namespace, name, identity: identity.clone(), timing: Timing::FAST };
        let (elector, leader) = lease::Elector::new(client.clone(), settings, Arc::new(clock.clone()));
        let shared = Self {
            client: client.clone(),
            low_priority_client: client.clone(),
            status_writes: WritePermits::default(),
            clock,
            leader,
            events: Events::new(client, &identity, RecoveryLimiter::default()).0,
            identity,
            metrics: Arc::new(Metrics::new("0").unwrap()),
            jobs: None,
            pools: SharedTasks::default(),
            hook_checks: SharedTasks::default(),
            proxies: None,
            shutdown: Shutdown::default(),
            limiter: RecoveryLimiter::default(),
            clusters: watch::Sender::default().subscribe(),
            host_calls: per_host::HostCalls::default(),
            registry: ClusterRegistry::default(),
            traces: Traces::default(),
            owners: Owners::default(),
            routes: RouteAccess::default(),
            ownership: None,
            shards: None,
            shard: None,
        };
        (shared, elector)
    }
}
