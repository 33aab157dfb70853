//! Test harness that runs a cluster's task against fake ports. Every action on a server is recorded and then times out.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use baton_core::{
    failover::recovery::{JobReservation, Recovery},
    model::{
        action::Action,
        id::{ClusterKey, Epoch, ServerAddr},
        membership::Membership,
        observation::{Failure, FailureKind, Observation},
        time::Mono,
    },
    report::status::ClusterView,
    testing::snapshot::{self, addr, policy},
};
use baton_engine::{
    cluster::{Cluster, Inputs, Outputs},
    cluster_state::{ClusterState, StateRequest},
    facts::{Desired, History},
    ports::{ActionError, Clock, Jobs, Journal, JournalError, Leadership, Servers},
    probe_schedule::ClusterProbeSchedule,
    recovery_limiter::{RecoveryLimiter, RecoveryPermit},
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Duration, Instant, sleep},
};

/// Time for which leadership is guaranteed from any moment on, in milliseconds.
pub const SURE_MS: u64 = 800;

pub struct World {
    pub start: Instant,
    /// Total time for which the process was paused, in milliseconds.
    pub skipped_ms: AtomicU64,
    /// Delay of the Lease renewal, in milliseconds.
    pub late_ms: AtomicU64,
    /// Time for which the next action hangs, in milliseconds.
    pub hangs_ms: AtomicU64,
    pub acts: Mutex<Vec<(ServerAddr, Action, u64)>>,
    pub begun: AtomicU64,
    /// Duration of the pre-checks, in milliseconds.
    pub checks_ms: AtomicU64,
    pub saved: AtomicU64,
    /// Whether writes of records succeed. If not, they fail as if another executor had the record.
    pub saves: AtomicBool,
    /// The records that a fresh read returns.
    pub records: Mutex<History>,
    /// Record of another executor that the next takeover returns.
    pub left: Mutex<Option<Recovery>>,
    /// Whether persisting the set of semi-sync replicas succeeds.
    pub keeps: AtomicBool,
    pub members: Mutex<Option<Membership>>,
    pub has_jobs: AtomicBool,
    pub jobs_named: AtomicU64,
    pub turns: RecoveryLimiter,
}

impl Clock for World {
    fn now(&self) -> Mono {
        let passed_ms = u64::try_from(self.start.elapsed().as_millis()).unwrap();
        Mono(100_000 + passed_ms + self.skipped_ms.load(Ordering::Relaxed))
    }
    fn wall_ms(&self) -> u64 {
        0
    }
    async fn sleep_ms(&self, ms: u64) {
        sleep(Duration::from_millis(ms)).await;
    }
}

impl Jobs for World {
    fn job_for(&self, _: &str, _: &str) -> Option<String> {
        self.jobs_named.fetch_add(1, Ordering::Relaxed);
        self.has_jobs.load(Ordering::Relaxed).then(|| "job".to_owned())
    }
    async fn start_job(&self, _: &Recovery) -> Result<(), String> {
        Ok(())
    }
    async fn leave(&self, recovery: &Recovery) -> Result<(), JournalError> {
        *self.left.lock().unwrap() = Some(recovery.clone());
        Ok(())
    }
}

impl Leadership for World {
    fn leader_until(&self) -> Option<Mono> {
        Some(self.now().plus_ms(SURE_MS - self.late_ms.load(Ordering::Relaxed))).filter(|until| *until > self.now())
    }
}

impl Servers for World {
    async fn act(&self, addr: &ServerAddr, action: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
        self.acts.lock().unwrap().push((addr.clone(), action, budget_ms));
        sleep(Duration::from_millis(self.hangs_ms.swap(0, Ordering::Relaxed).max(50))).await;
        let failure = Failure { at: self.now(), kind: FailureKind::Silent, message: "no answer".to_owned() };
        Err(ActionError::Contact { server: addr.clone(), failure })
    }
}

impl Journal for World {
    fn is_next(&self, cluster: &ClusterKey, now: Mono) -> bool {
        self.turns.is_next(cluster, now)
    }

    fn is_burst(&self) -> bool {
        self.turns.is_burst()
    }

    fn turn(&self, cluster: &ClusterKey, priority: u32, now: Mono) -> Option<RecoveryPermit> {
        self.turns.try_acquire(cluster, priority, now)
    }
    async fn begin(&self, _: &Recovery) -> Result<(), JournalError> {
        self.begun.fetch_add(1, Ordering::Relaxed);
        sleep(Duration::from_millis(self.checks_ms.load(Ordering::Relaxed))).await;
        Ok(())
    }
    async fn history(&self) -> Result<History, JournalError> {
        Ok(self.records.lock().unwrap().clone())
    }
    async fn save(&self, _: &Recovery) -> Result<(), JournalError> {
        self.saved.fetch_add(1, Ordering::Relaxed);
        match self.saves.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(JournalError::Lost("another executor".to_owned())),
        }
    }
    async fn claim(&self, _: &str, _: &str, _: Option<&JobReservation>) -> Result<Recovery, JournalError> {
        self.left.lock().unwrap().take().ok_or_else(|| JournalError::Lost("not here".to_owned()))
    }

    async fn refuse(&self, _: &str, _: &str) -> Result<(), JournalError> {
        Ok(())
    }
    async fn members(&self, _: Option<&Membership>, to: Option<&Membership>) -> Result<(), JournalError> {
        if !self.keeps.load(Ordering::Relaxed) {
            return Err(JournalError::Unavailable("not here".to_owned()));
        }
        *self.members.lock().unwrap() = to.cloned();
        Ok(())
    }
    async fn route(&self, _: Option<&ServerAddr>) -> Result<(), JournalError> {
        Ok(())
    }
}

/// A running cluster task with its input and output channels.
pub struct Task {
    pub world: Arc<World>,
    pub servers: snapshot::Cluster,
    pub probe_results: mpsc::Sender<(ServerAddr, baton_core::model::observation::ProbeResult)>,
    pub history: watch::Sender<History>,
    pub desired: watch::Sender<Desired>,
    pub view: watch::Receiver<Option<ClusterView>>,
    pub watching: watch::Receiver<ClusterProbeSchedule>,
    pub state_requests: mpsc::Sender<StateRequest>,
}

impl Task {
    pub fn start(servers: snapshot::Cluster, primary: &str, history: History) -> Self {
        Self::start_with(servers, primary, history, |_| {})
    }

    /// Starts a task whose spec lists all servers, after applying `configure` to that spec.
    pub fn start_with(
        servers: snapshot::Cluster,
        primary: &str,
        history: History,
        configure: impl FnOnce(&mut Desired),
    ) -> Self {
        let world = Arc::new(World {
            start: Instant::now(),
            skipped_ms: AtomicU64::default(),
            late_ms: AtomicU64::default(),
            hangs_ms: AtomicU64::default(),
            acts: Mutex::default(),
            begun: AtomicU64::default(),
            checks_ms: AtomicU64::default(),
            saved: AtomicU64::default(),
            saves: AtomicBool::default(),
            records: Mutex::default(),
            left: Mutex::default(),
            keeps: AtomicBool::default(),
            members: Mutex::default(),
            has_jobs: AtomicBool::default(),
            jobs_named: AtomicU64::default(),
            turns: RecoveryLimiter::default(),
        });
        let mut policy = policy();
        policy.servers = servers.names().iter().map(|name| (addr(name), Default::default())).collect();
        let mut wanted = Desired::new(policy, Some(addr(primary)), Epoch(7));
        configure(&mut wanted);
        let (desired, desired_receiver) = watch::channel(wanted);
        let (history, history_receiver) = watch::channel(history);
        let (probe_results, looks_receiver) = mpsc::channel(64);
        let (state_requests, asks_receiver) = mpsc::channel(1);
        let (view_sender, view) = watch::channel(None);
        let (watching_sender, watching) = watch::channel(ClusterProbeSchedule::default());
        let inputs = Inputs {
            probe_results: looks_receiver,
            desired: desired_receiver,
            history: history_receiver,
            state_requests: asks_receiver,
        };
        let outputs = Outputs { view: view_sender, watching: watching_sender, picture: watch::Sender::default() };
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        tokio::spawn(Cluster::new(key, "b", Arc::clone(&world), inputs, outputs).run());
        Self { world, servers, probe_results, history, desired, view, watching, state_requests }
    }

    /// Sends a probe result for every server, `rounds` times.
    pub async fn look(&mut self, rounds: u32) {
        for _ in 0..rounds {
            let snapshot = self.servers.look();
            for (server, state) in &snapshot.servers {
                let at = self.world.now();
                let look = match (&state.failure, &state.last) {
                    (Some(failure), _) => Err(Failure { at, ..failure.clone() }),
                    (None, Some(seen)) => Ok(Box::new(Observation { at, ..seen.clone() })),
                    (None, None) => continue,
                };
                self.probe_results.send((server.clone(), look)).await.unwrap();
                sleep(Duration::from_millis(5)).await;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Requests a copy of the task's current state.
    pub async fn picture(&self) -> Arc<ClusterState> {
        let (ask, answer) = oneshot::channel();
        self.state_requests.send(ask).await.unwrap();
        answer.await.unwrap()
    }

    /// Returns the number of attempts to create a recovery record.
    pub fn begun(&self) -> u64 {
        self.world.begun.load(Ordering::Relaxed)
    }

    pub fn primary(&self) -> Option<ServerAddr> {
        self.view.borrow().as_ref().and_then(|view| view.primary.clone())
    }

    pub fn acts(&self) -> Vec<(ServerAddr, Action, u64)> {
        self.world.acts.lock().unwrap().clone()
    }
}
