//! State and clients that all controllers of the operator share, and the leadership check that precedes their writes.

use std::{sync::Arc, time::Duration};

use kube::Client;
use tokio::{sync::watch, time::sleep};

use super::{JobSettings, pictures::ClusterRegistry, routes::RouteAccess, traces::Traces, world::Shutdown};
use crate::{
    core::time::Mono,
    engine::{
        clock::SystemClock,
        ports::{Clock, Leadership},
        turns::RecoveryLimiter,
    },
    k8s::{
        controller::{
            ownership::{Owners, Ownership},
            show::WritePermits,
        },
        events::Events,
        lease::Leader,
    },
    telemetry::metrics::Metrics,
};

/// Polling interval of [`Shared::wait_until_leads`]. Leadership can end by the clock alone, without a notification.
const LEADERSHIP_POLL: Duration = Duration::from_secs(1);

/// State and clients shared by the supervisors of all clusters.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) client: Client,
    /// Low-priority API client, for requests that no failover waits for, such as status updates.
    pub(super) low_priority_client: Client,
    pub(super) status_writes: WritePermits,
    pub(super) clock: SystemClock,
    pub(super) leader: Leader,
    pub(super) identity: String,
    pub(super) metrics: Arc<Metrics>,
    pub(super) events: Events,
    pub(super) jobs: Option<JobSettings>,
    pub(super) shutdown: Shutdown,
    pub(super) limiter: RecoveryLimiter,
    pub(super) registry: ClusterRegistry,
    pub(super) traces: Traces,
    pub(super) owners: Owners,
    pub(super) routes: RouteAccess,
    /// Set for the tasks that act on the servers of one cluster. They lead only while that cluster owns its topology.
    pub(super) ownership: Option<watch::Receiver<Ownership>>,
}

impl Leadership for Shared {
    fn leader_until(&self) -> Option<Mono> {
        let owns = self.ownership.as_ref().is_none_or(|ownership| *ownership.borrow() == Ownership::Owner);
        self.leader.leader_until().filter(|_| owns)
    }
}

impl Shared {
    /// Checks whether this process is the leader now.
    pub(super) fn leads(&self) -> bool {
        !self.leadership_left().is_zero()
    }

    /// Returns how much longer this process is guaranteed to be the leader. Zero on a standby.
    pub(super) fn leadership_left(&self) -> Duration {
        let until = self.leader_until();
        Duration::from_millis(until.map_or(0, |until| until.since_ms(self.clock.now())))
    }

    /// Waits until [`Self::leads`] returns `expected`.
    pub(super) async fn wait_until_leads(&self, expected: bool) {
        while self.leads() != expected {
            sleep(LEADERSHIP_POLL).await;
        }
    }
}

#[cfg(test)]
impl Shared {
    /// Returns the state of the standby `baton-0`, and the elector that can make it the leader.
    pub(super) fn standby(client: &Client) -> (Self, crate::k8s::lease::Elector<SystemClock>) {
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
            events: Events::new(client, &identity).0,
            identity,
            metrics: Arc::new(Metrics::new("0").unwrap()),
            jobs: None,
            shutdown: Shutdown::default(),
            limiter: RecoveryLimiter::default(),
            registry: ClusterRegistry::default(),
            traces: Traces::default(),
            owners: Owners::default(),
            routes: RouteAccess::default(),
            ownership: None,
        };
        (shared, elector)
    }
}
