//! Harness that runs the engine's cluster task against real servers. Probes and actions are real, and recovery records
//! are kept in memory.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use baton::testing::wait::Wait;
use baton::{
    core::{
        failover::recovery::{JobReservation, Recovery},
        model::{
            action::Action,
            id::{ClusterKey, Epoch, ServerAddr},
            membership::Membership,
            observation::Observation,
            policy::Policy,
            time::Mono,
        },
        report::status::ClusterView,
    },
    engine::{
        cluster::{Cluster, Inputs, Outputs},
        facts::{Desired, History},
        ports::{ActionError, Clock, Journal, JournalError, Leadership, NoJobs, Servers},
        probe_schedule::ClusterProbeSchedule,
    },
    mysql::{
        execute::MysqlServers,
        options::Options,
        watch::{ProbeSchedule, Watch},
    },
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::sleep,
};

use super::setup::{clock, options};

/// Test implementation of the engine's ports.
pub(crate) struct World {
    servers: Arc<MysqlServers>,
    now: Arc<dyn Fn() -> Mono + Send + Sync>,
    pub(crate) records: Mutex<Vec<Recovery>>,
    pub(crate) acts: Mutex<Vec<(ServerAddr, Action)>>,
}

impl World {
    fn write(&self, recovery: &Recovery) {
        let mut records = self.records.lock().unwrap();
        records.retain(|known| known.record != recovery.record);
        records.push(recovery.clone());
    }
}

impl Clock for World {
    fn now(&self) -> Mono {
        (self.now)()
    }
    fn wall_ms(&self) -> u64 {
        0
    }
    async fn sleep_ms(&self, ms: u64) {
        sleep(Duration::from_millis(ms)).await;
    }
}

impl NoJobs for World {}

impl Leadership for World {
    fn leader_until(&self) -> Option<Mono> {
        Some(self.now().plus_ms(3000))
    }
}

impl Servers for World {
    async fn act(&self, addr: &ServerAddr, action: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
        self.acts.lock().unwrap().push((addr.clone(), action.clone()));
        self.servers.act(addr, action, budget_ms).await
    }
}

impl Journal for World {
    async fn begin(&self, recovery: &Recovery) -> Result<(), JournalError> {
        self.write(recovery);
        Ok(())
    }
    async fn save(&self, recovery: &Recovery) -> Result<(), JournalError> {
        self.write(recovery);
        Ok(())
    }
    async fn claim(&self, _: &str, _: &str, _: Option<&JobReservation>) -> Result<Recovery, JournalError> {
        Err(JournalError::Unavailable("this harness does not support taking over a recovery".to_owned()))
    }
    async fn refuse(&self, _: &str, _: &str) -> Result<(), JournalError> {
        Ok(())
    }
    async fn members(&self, _: Option<&Membership>, _: Option<&Membership>) -> Result<(), JournalError> {
        Err(JournalError::Unavailable("this harness does not persist semi-sync membership".to_owned()))
    }

    async fn route(&self, _: Option<&ServerAddr>) -> Result<(), JournalError> {
        Ok(())
    }
}

/// A running cluster task.
pub(crate) struct ClusterTask {
    pub(crate) world: Arc<World>,
    pub(crate) view: watch::Receiver<Option<ClusterView>>,
    _desired: watch::Sender<Desired>,
    _history: watch::Sender<History>,
    _options: watch::Sender<Arc<Options>>,
    _tasks: JoinSet<()>,
}

impl ClusterTask {
    /// Starts a task for the servers in `policy`, with `primary` as the recorded primary.
    pub(crate) fn start(policy: Policy, primary: &ServerAddr, epoch: u64) -> Self {
        let (options_sender, options) = watch::channel(Arc::new(options()));
        let now = clock();
        let servers = Arc::new(MysqlServers::new(options.clone(), Arc::clone(&now)));
        let world = Arc::new(World {
            servers: Arc::clone(&servers),
            now: Arc::clone(&now),
            records: Mutex::default(),
            acts: Mutex::default(),
        });
        let (desired, desired_receiver) = watch::channel(Desired::new(policy, Some(primary.clone()), Epoch(epoch)));
        let (history, history_receiver) = watch::channel(History::default());
        let (probe_results, looks_receiver) = mpsc::channel(1024);
        let (view_sender, view) = watch::channel(None);
        let (watching_sender, watching) = watch::channel(ClusterProbeSchedule::default());
        let inputs = Inputs {
            probe_results: looks_receiver,
            desired: desired_receiver,
            history: history_receiver,
            state_requests: mpsc::channel(1).1,
        };
        let outputs = Outputs { view: view_sender, watching: watching_sender, picture: watch::Sender::default() };
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let mut tasks = JoinSet::new();
        tasks.spawn(Cluster::new(key, "a", Arc::clone(&world), inputs, outputs).run());
        tasks.spawn(watches(watching, options, servers, probe_results, now));
        Self { world, view, _desired: desired, _history: history, _options: options_sender, _tasks: tasks }
    }

    /// Waits until the cluster's status satisfies `holds`, and returns how long that took.
    pub(crate) async fn until(&self, what: &str, holds: impl Fn(&ClusterView) -> bool) -> Duration {
        let started = Instant::now();
        let wait = Wait::new(what, Duration::from_secs(120)).every(Duration::from_millis(20));
        let waited = wait.until(async || self.view.borrow().as_ref().is_some_and(&holds)).await;
        waited
            .unwrap_or_else(|late| panic!("{late}: {:#?}\n{:?}", self.view.borrow(), self.world.acts.lock().unwrap()));
        started.elapsed()
    }
}

/// Runs one watch per server, with the probe schedule that the engine requests.
async fn watches(
    mut watching: watch::Receiver<ClusterProbeSchedule>,
    options: watch::Receiver<Arc<Options>>,
    servers: Arc<MysqlServers>,
    probe_results: mpsc::Sender<(ServerAddr, baton::core::model::observation::ProbeResult)>,
    now: Arc<dyn Fn() -> Mono + Send + Sync>,
) {
    let mut running = std::collections::BTreeMap::<ServerAddr, watch::Sender<ProbeSchedule>>::new();
    let mut tasks = JoinSet::new();
    loop {
        let wanted = watching.borrow_and_update().clone();
        for (addr, interval_ms) in &wanted.servers {
            let held = wanted.primary.as_ref() == Some(addr);
            let (answer_ms, hurry_ms) = (wanted.answer_ms, wanted.hurry_ms);
            let pace =
                ProbeSchedule { interval_ms: *interval_ms, answer_ms, hurry_ms, held, closes: false, lag: wanted.lag };
            if let Some(sender) = running.get(addr) {
                sender.send_replace(pace);
                continue;
            }
            let (sender, pace) = watch::channel(pace);
            let task = Watch {
                addr: addr.clone(),
                options: options.clone(),
                pace,
                probe_results: probe_results.clone(),
                servers: Some(Arc::clone(&servers)),
                now: Arc::clone(&now),
            };
            tasks.spawn(task.run());
            running.insert(addr.clone(), sender);
        }
        if watching.changed().await.is_err() {
            return;
        }
    }
}
