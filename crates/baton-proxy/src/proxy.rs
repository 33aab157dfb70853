//! The proxy as a whole: its listener, the operator's assignments, and its shutdown.

use std::{
    convert::Infallible,
    fmt, io,
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use crate::{
    connection,
    control::{Assignment, Hold, Location, Report, Server},
    pace::Pace,
    plan::Plan,
    registry::Registry,
    upstream::{Placeholder, Upstream},
};

/// Longest hold and longest wait for it that an assignment can ask for.
const HOLD_MAX: Duration = Duration::from_secs(60);
/// Interval at which an assignment checks whether the connections have stopped for its hold.
const SETTLE_POLL: Duration = Duration::from_millis(2);
/// Pause between two checks of a primary that the proxy has failed to reach.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// Delay before retrying after accepting a connection failed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Longest wait for the peers to locate a connection.
const PEERS_WAIT: Duration = Duration::from_secs(2);

/// The way to the other proxies of the cluster.
pub trait Peers: fmt::Debug + Send + Sync {
    /// Returns the first result of [`Proxy::locate`] from one of `peers`.
    fn locate(&self, peers: Vec<ServerAddr>, id: u32) -> Pin<Box<dyn Future<Output = Option<Location>> + Send + '_>>;
}

/// A proxy for one cluster.
#[derive(Debug)]
pub struct Proxy {
    peers: Arc<dyn Peers>,
    /// The proxy for the clients of the replica Service. It has its own connections, limits and plan.
    readers: OnceLock<Arc<Self>>,
    pub(crate) plan: watch::Sender<Plan>,
    pub(crate) pace: Pace,
    pub(crate) placeholder: Placeholder,
    registry: Mutex<Registry>,
    /// The sender and the sequence number of the assignment that applies.
    latest: Mutex<(String, u64)>,
    is_stopping: AtomicBool,
    process: u64,
}

impl Proxy {
    /// Creates a proxy that holds all connections until its first assignment.
    pub fn new(peers: impl Peers + 'static) -> Arc<Self> {
        Self::with_plan(Arc::new(peers), Plan::default())
    }

    /// Returns the proxy for the clients of the replica Service, which follows the assignments of this one. Creates it on
    /// first use.
    pub fn readers(&self) -> Arc<Self> {
        let mut plan = Plan::default();
        plan.readers = Some([].into());
        Arc::clone(self.readers.get_or_init(|| Self::with_plan(Arc::clone(&self.peers), plan)))
    }

    fn with_plan(peers: Arc<dyn Peers>, plan: Plan) -> Arc<Self> {
        Arc::new(Self {
            peers,
            readers: OnceLock::new(),
            plan: watch::Sender::new(plan),
            pace: Pace::new(),
            placeholder: Placeholder::default(),
            registry: Mutex::new(Registry::new()),
            latest: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            process: fastrand::u64(..),
        })
    }

    pub(crate) fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn latest(&self) -> MutexGuard<'_, (String, u64)> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the server connection of the client that has got `id` in its greeting.
    pub fn locate(&self, id: u32) -> Option<Location> {
        let own = self.registry().locate(id);
        own.or_else(|| self.readers.get()?.locate(id))
    }

    /// Like [`Self::locate`], for a client of any proxy. MySQL cannot tell it: without a privilege, a session sees only the
    /// attributes of connections from its own host.
    pub(crate) async fn locate_anywhere(&self, id: u32) -> Option<Location> {
        let peers = self.plan.borrow().access.as_ref()?.settings.peers.clone();
        match self.locate(id) {
            None => timeout(PEERS_WAIT, self.peers.locate(peers, id)).await.ok()?,
            own => own,
        }
    }

    /// Checks whether the proxy has followed an assignment.
    pub fn is_assigned(&self) -> bool {
        self.plan.borrow().access.is_some()
    }

    /// Checks whether the proxy has reached a primary once, and is not shutting down.
    pub fn is_ready(&self) -> bool {
        self.registry().has_reached_primary && !self.is_stopping.load(Ordering::Relaxed)
    }

    /// Accepts clients until the future is dropped. `tls` returns the current certificate.
    pub async fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        mut tls: impl FnMut() -> Option<TlsAcceptor>,
    ) -> Infallible {
        let _checks = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self).check_primary()));
        loop {
            match listener.accept().await {
                Ok((socket, peer)) => drop(tokio::spawn(connection::run(Arc::clone(&self), socket, peer.ip(), tls()))),
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a client");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Checks the primary until the proxy has reached it, and again after a client's connection to it has failed.
    async fn check_primary(self: Arc<Self>) {
        let mut changes = self.plan.subscribe();
        loop {
            let (plan, problem) = (changes.borrow_and_update().clone(), self.registry().problem.clone());
            if let (Some(primary), Some(access), Some(_)) = (&plan.primary, &plan.access, &problem) {
                let found = Upstream::check(primary, access, &self.placeholder).await;
                let found = found.err().map(|failure| failure.to_string());
                if let Some(error) = found.as_ref().filter(|_| found != problem) {
                    tracing::warn!(primary = %primary.address, error, "failed to connect to the primary");
                }
                let mut registry = self.registry();
                registry.has_reached_primary |= found.is_none();
                registry.problem = found;
            }
            drop(timeout(CHECK_PAUSE, changes.changed()).await);
        }
    }

    /// Follows an assignment unless a later one has arrived, and waits for the connections to stop for its hold.
    ///
    /// # Errors
    /// The assignment's CA is unusable. The previous assignment still applies.
    pub async fn assign(self: &Arc<Self>, assignment: Assignment) -> io::Result<Report> {
        let (hold, wait) = (assignment.hold, Duration::from_millis(assignment.wait_ms).min(HOLD_MAX));
        self.follow(assignment)?;
        let settled = async {
            loop {
                if self.plan.borrow().hold != hold || self.unsettled() == 0 {
                    return;
                }
                sleep(if hold == Hold::All { SETTLE_POLL } else { SETTLE_POLL * 10 }).await;
            }
        };
        if !wait.is_zero() {
            drop(timeout(wait, settled).await);
        }
        Ok(self.report())
    }

    /// Counts the connections that a switchover should wait for. Readers count until it begins to hold connections.
    fn unsettled(&self) -> u64 {
        let plan = self.plan.borrow().clone();
        let readers = self.readers.get().filter(|_| plan.hold == Hold::None).map_or(0, |readers| readers.unsettled());
        readers + self.registry().unsettled(&plan, Instant::now())
    }

    /// Returns the current state and counts.
    pub fn report(&self) -> Report {
        let plan = self.plan.borrow().clone();
        let stopping = self.is_stopping.load(Ordering::Relaxed);
        let mut report = Report { process: self.process, stopping, ..self.registry().report(&plan, Instant::now()) };
        if let Some(readers) = self.readers.get().map(|readers| readers.report()) {
            (report.readers, report.reader_sessions) = (Some(readers.connections), readers.reader_sessions);
            report.would_close_readers = readers.would_close;
            report.connections += readers.connections;
            report.refused += readers.refused;
            report.unsettled += if plan.hold == Hold::None { readers.unsettled } else { 0 };
            report.total.add(&readers.total);
        }
        report
    }

    /// Gives the plan for readers the servers of an assignment, and the settings of `plan`.
    fn direct_readers(&self, (servers, failed): (Option<Vec<Server>>, Vec<ServerAddr>), plan: &Plan) {
        let Some(readers) = self.readers.get() else { return };
        readers.plan.send_if_modified(|current| {
            let servers = servers.map(|all| all.into_iter().map(Arc::new).collect()).or(current.readers.clone());
            current.access.clone_from(&plan.access);
            let has_changed = current.readers != servers || *current.failed != failed;
            current.set_readers(servers);
            current.failed = failed.into();
            has_changed
        });
    }

    fn follow(self: &Arc<Self>, mut assignment: Assignment) -> io::Result<()> {
        let (mut latest, before) = (self.latest(), self.plan.borrow().clone());
        let is_late = latest.0 == assignment.sender && assignment.sequence < latest.1;
        if assignment.epoch < before.epoch || is_late {
            return Ok(());
        }
        let id = (assignment.sender.clone(), assignment.sequence);
        let (expiry, mut plan) = (Duration::from_millis(assignment.hold_ms).min(HOLD_MAX), before.clone());
        let readers = (assignment.readers.take(), std::mem::take(&mut assignment.failed));
        let has_changed = plan.follow(assignment)?;
        self.direct_readers(readers, &plan);
        if plan.epoch > before.epoch {
            self.registry().start_epoch(&plan, Instant::now());
        }
        if (plan.hold != Hold::None || plan.next.is_some()) && (*latest != id || has_changed) {
            tokio::spawn(Arc::clone(self).end_hold(id.clone(), expiry));
        }
        *latest = id;
        if before.is_changing() || plan.generation != before.generation {
            self.pace.note_outage();
        }
        if has_changed {
            let (epoch, hold) = (plan.epoch, plan.hold);
            let primary =
                plan.primary.as_ref().map_or_else(|| "none".to_owned(), |primary| primary.address.to_string());
            self.plan.send_modify(|current| {
                plan.stopping = current.stopping;
                *current = plan;
            });
            tracing::info!(epoch, primary, ?hold, "received a new assignment");
        }
        Ok(())
    }

    /// Ends the hold of the assignment `id` after `expiry`, unless the operator has sent another one.
    async fn end_hold(self: Arc<Self>, id: (String, u64), expiry: Duration) {
        sleep(expiry).await;
        let latest = self.latest();
        let plan = self.plan.borrow().clone();
        if *latest == id && (plan.hold != Hold::None || plan.next.is_some()) {
            self.pace.note_outage();
            self.plan.send_modify(|plan| (plan.hold, plan.next) = (Hold::None, None));
            tracing::warn!("the operator has not ended its pause in time; resuming the connections");
        }
    }

    /// Reports that the proxy is stopping, so that it is removed from the Service.
    pub fn announce_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Shuts down in an orderly way. For `patience`, clients can close their connections themselves. The proxy then closes
    /// the others one by one, between their transactions. Returns when none is left.
    pub async fn drain(&self, patience: Duration) {
        self.announce_stop();
        drop(timeout(patience, self.emptied()).await);
        self.both().for_each(|proxy| proxy.plan.send_modify(|plan| plan.stopping = Some(Instant::now())));
        self.emptied().await;
    }

    fn both(&self) -> impl Iterator<Item = &Self> {
        [self].into_iter().chain(self.readers.get().map(Arc::as_ref))
    }

    async fn emptied(&self) {
        while self.both().any(|proxy| !proxy.registry().is_empty()) {
            sleep(ACCEPT_PAUSE).await;
        }
    }
}
