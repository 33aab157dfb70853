//! Tests guided recoveries in virtual time, on servers that execute the task's actions.

use std::sync::{Arc, Mutex};

use baton_core::{
    failover::{
        recovery::{JobReservation, Loss, Phase, Recovery},
        request::Request,
    },
    model::{
        action::Action,
        gtid::GtidSet,
        id::{ClusterKey, Epoch, ServerAddr},
        membership::Membership,
        observation::{Channel, Failure, FailureKind, Observation, ProbeResult, Receiver},
        time::Mono,
    },
    testing::snapshot::{self, addr, policy, transactions},
};
use baton_engine::{
    cluster::{Cluster, Inputs, Outputs},
    facts::{Desired, History},
    ports::{ActionError, Clock, Journal, JournalError, Leadership, NoJobs, Servers},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Duration, Instant, sleep},
};

const NAME: &str = "drill";

#[derive(Default)]
struct State {
    servers: snapshot::Cluster,
    /// The MysqlFailover records, oldest first.
    records: Vec<Recovery>,
    request: Option<(Request, GtidSet)>,
    refusal: Option<String>,
    routed: Option<ServerAddr>,
    /// Name of an action that always times out.
    hangs: Option<&'static str>,
    /// Transactions that a server commits just before it is fenced.
    last_commits: GtidSet,
}

impl State {
    fn history(&self) -> History {
        let mut newest_first = self.records.iter().rev();
        let mut history = History {
            unfinished: newest_first.clone().find(|it| !it.phase.finished()).map(|it| it.record.clone()),
            last: newest_first.find(|it| it.phase.promoted()).cloned(),
            unresolved: self.records.last().filter(|it| !it.phase.promoted()).cloned().map(Box::new),
            ..History::default()
        };
        if let Some((request, accepted)) = self.request.clone() {
            history.accepted_losses.insert(request.uid.clone(), accepted);
            history.requests.push(request);
        }
        history
    }

    fn probe(&mut self, server: &ServerAddr, at: Mono) -> ProbeResult {
        let server = self.servers.server(server.host());
        match server.failure {
            Some(kind) => Err(Failure { at, kind, message: String::new() }),
            None => Ok(Box::new(Observation { at, ..server.observation.clone() })),
        }
    }

    fn writable(&mut self) -> Vec<String> {
        let names = self.servers.names().to_vec().into_iter();
        let writable = |server: &snapshot::Server| server.failure.is_none() && server.observation.settings.writable();
        names.filter(|name| writable(self.servers.server(name))).collect()
    }

    fn execute(&mut self, name: &str, action: &Action) {
        if *action == Action::Unfence {
            assert!(self.writable().iter().all(|other| other == name), "two servers would be writable");
        }
        if let Action::Repoint { source, .. } = action {
            assert!(!self.servers.server(source.host()).observation.settings.offline_mode, "{name} cannot connect");
        }
        let seen = &mut self.servers.server(name).observation;
        let settings = &mut seen.settings;
        match action {
            Action::StopReceiver => seen.channels.iter_mut().for_each(|it| it.receiver = Receiver::Stopped),
            Action::Fence => {
                (settings.read_only, settings.super_read_only, settings.offline_mode) = (true, true, true);
                seen.executed = seen.executed.union(&std::mem::take(&mut self.last_commits));
            }
            Action::SetReadOnly => settings.offline_mode = false,
            Action::Unfence => {
                (settings.read_only, settings.super_read_only, settings.offline_mode) = (false, false, false);
            }
            Action::ForgetSource => seen.channels.clear(),
            Action::Repoint { source, .. } => {
                seen.channels.clear();
                let own = seen.executed.clone();
                self.servers.follow(name, source.host());
                let seen = &mut self.servers.server(name).observation;
                seen.executed = seen.executed.union(&own);
            }
            _ => {}
        }
    }
}

struct World {
    start: Instant,
    state: Mutex<State>,
}

impl Clock for World {
    fn now(&self) -> Mono {
        Mono(100_000 + u64::try_from(self.start.elapsed().as_millis()).unwrap())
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
        Some(self.now().plus_ms(2000))
    }
}

impl Servers for World {
    async fn act(&self, server: &ServerAddr, action: Action, _: u64) -> Result<Box<Observation>, ActionError> {
        sleep(Duration::from_millis(5)).await;
        let mut state = self.state.lock().unwrap();
        let contact = |failure| ActionError::Contact { server: server.clone(), failure };
        if state.hangs == Some(action.name()) {
            return Err(contact(Failure { at: self.now(), kind: FailureKind::Silent, message: String::new() }));
        }
        state.probe(server, self.now()).map_err(contact)?;
        state.execute(server.host(), &action);
        state.probe(server, self.now()).map_err(contact)
    }
}

impl Journal for World {
    async fn begin(&self, record: &Recovery) -> Result<(), JournalError> {
        let mut state = self.state.lock().unwrap();
        assert!(state.records.iter().all(|other| other.epoch < record.epoch));
        state.request.take_if(|(request, _)| request.record == record.record);
        state.records.push(record.clone());
        Ok(())
    }
    async fn save(&self, record: &Recovery) -> Result<(), JournalError> {
        let mut state = self.state.lock().unwrap();
        state.records.iter_mut().find(|it| it.record == record.record).unwrap().clone_from(record);
        Ok(())
    }
    async fn claim(&self, name: &str, _: &str, _: Option<&JobReservation>) -> Result<Recovery, JournalError> {
        let mut state = self.state.lock().unwrap();
        let newest = state.records.last().unwrap().epoch;
        let record = state.records.iter_mut().find(|it| it.record == name).unwrap();
        if record.epoch < newest && !record.phase.finished() {
            record.phase = Phase::Failed;
        }
        Ok(record.clone())
    }
    async fn refuse(&self, _: &str, reason: &str) -> Result<(), JournalError> {
        let mut state = self.state.lock().unwrap();
        (state.request, state.refusal) = (None, Some(reason.to_owned()));
        Ok(())
    }
    async fn members(&self, _: Option<&Membership>, _: Option<&Membership>) -> Result<(), JournalError> {
        Ok(())
    }
    async fn route(&self, primary: Option<&ServerAddr>) -> Result<(), JournalError> {
        self.state.lock().unwrap().routed = primary.cloned();
        Ok(())
    }
}

/// A leader's task with its input channels.
struct Leader {
    world: Arc<World>,
    task: JoinHandle<()>,
    probes: mpsc::Sender<(ServerAddr, ProbeResult)>,
    history: watch::Sender<History>,
    _desired: watch::Sender<Desired>,
}

impl Leader {
    async fn of(servers: snapshot::Cluster) -> Self {
        let state = Mutex::new(State { servers, ..State::default() });
        let leader = Self::start(Arc::new(World { start: Instant::now(), state }));
        leader.run(1).await;
        leader
    }

    fn start(world: Arc<World>) -> Self {
        let state = world.state.lock().unwrap();
        let mut policy = policy();
        policy.servers = state.servers.names().iter().map(|name| (addr(name), Default::default())).collect();
        let (_desired, desired) = watch::channel(Desired::new(policy, Some(addr("p")), Epoch(0)));
        let (history, read) = watch::channel(state.history());
        drop(state);
        let (probes, probe_results) = mpsc::channel(64);
        let inputs = Inputs { probe_results, desired, history: read, state_requests: mpsc::channel(1).1 };
        let outputs = Outputs {
            view: watch::Sender::default(),
            watching: watch::Sender::default(),
            picture: watch::Sender::default(),
        };
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let task = tokio::spawn(Cluster::new(key, "a", Arc::clone(&world), inputs, outputs).run());
        Self { world, task, probes, history, _desired }
    }

    fn with<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.world.state.lock().unwrap())
    }

    /// Delivers probes and records for `seconds`.
    async fn run(&self, seconds: u64) {
        let end = Instant::now() + Duration::from_secs(seconds);
        while Instant::now() < end {
            for name in self.with(|state| state.servers.names().to_vec()) {
                let probe = self.with(|state| state.probe(&addr(&name), self.world.now()));
                self.probes.send((addr(&name), probe)).await.unwrap();
                sleep(Duration::from_millis(30)).await;
            }
            self.history.send_replace(self.with(|state| state.history()));
        }
    }

    /// Requests a guided recovery, and gives it time to end.
    async fn recover(&self, to: &str, gone: &[&str], accepted: GtidSet) {
        let gone = gone.iter().map(|name| addr(name)).collect();
        let uid = self.world.now().0.to_string();
        let request = Request { record: format!("{NAME}-{uid}"), uid, gone, ..super::request(Some(addr(to)), None) };
        self.with(|state| state.request = Some((request, accepted)));
        self.run(4).await;
    }

    fn phases(&self) -> Vec<Phase> {
        self.with(|state| state.records.iter().map(|record| record.phase).collect())
    }

    fn newest(&self) -> Recovery {
        self.with(|state| state.records.last().unwrap().clone())
    }

    /// Asserts that only `primary` is writable and routed to, and that exactly `replicas` replicate from it.
    fn assert_primary(&self, primary: &str, replicas: &[&str]) {
        let mut state = self.world.state.lock().unwrap();
        assert_eq!(state.writable(), [primary], "{:#?}", state.records);
        assert_eq!(state.routed, Some(addr(primary)));
        let follows = |it: &Channel| it.receiver == Receiver::Running && it.source == Some(addr(primary));
        let serves = |seen: &Observation| seen.channels.iter().any(follows) && !seen.settings.offline_mode;
        let names = state.servers.names().to_vec().into_iter();
        let following: Vec<_> = names.filter(|name| serves(&state.servers.server(name).observation)).collect();
        assert_eq!(following, replicas, "{:#?}", state.records);
    }
}

fn kill_primary(state: &mut State) {
    state.servers.fail("p", FailureKind::Refused);
    ["r1", "r2", "r3"].into_iter().for_each(|name| state.servers.lose_source(name));
}

/// Returns a cluster in which `r2` is a second writable server with three transactions of its own.
fn two_writable() -> snapshot::Cluster {
    let mut servers = snapshot::Cluster::primary_and_replicas(2);
    let rival = &mut servers.server("r2").observation;
    (rival.settings.read_only, rival.settings.super_read_only, rival.channels) = (false, false, Vec::new());
    rival.executed = rival.executed.union(&transactions(3, 3));
    servers
}

#[tokio::test(start_paused = true)]
async fn blocked_failover_is_superseded_once_its_chosen_server_is_declared_gone() {
    let leader = Leader::of(snapshot::Cluster::primary_and_replicas(3)).await;
    leader.with(|state| (kill_primary(state), state.hangs = Some("Unfence")));
    leader.run(3).await;
    assert_eq!(leader.newest().new_primary, Some(addr("r1")));
    leader.with(|state| (state.servers.fail("r1", FailureKind::Silent), state.hangs = None));
    leader.run(10).await;
    assert!(leader.newest().message.contains("kubectl baton recover"), "{:#?}", leader.newest());

    leader.recover("r2", &["p"], GtidSet::default()).await;
    let refusal = leader.with(|state| state.refusal.take()).unwrap();
    assert!(refusal.starts_with("r1:3306 cannot be probed or fenced"), "{refusal}");
    assert!(matches!(leader.phases()[..], [phase] if !phase.finished()));

    leader.recover("r2", &["p", "r1"], GtidSet::default()).await;
    assert_eq!((leader.phases(), leader.newest().lost), (vec![Phase::Failed, Phase::Succeeded], Some(Loss::Unknown)));
    leader.assert_primary("r2", &["r3"]);

    // The server returns after all, and had been made writable.
    leader.with(|state| {
        let returned = state.servers.server("r1");
        (returned.failure, returned.observation.channels) = (None, Vec::new());
        (returned.observation.settings.read_only, returned.observation.settings.super_read_only) = (false, false);
    });
    leader.run(5).await;
    leader.assert_primary("r2", &["r1", "r3"]);
}

#[tokio::test(start_paused = true)]
async fn commit_after_the_confirmation_ends_the_recovery_before_the_chosen_server_is_touched() {
    let leader = Leader::of(two_writable()).await;
    leader.recover("p", &[], transactions(3, 2)).await;
    assert!(leader.with(|state| state.refusal.take()).unwrap().contains("beyond the accepted loss"));
    assert_eq!(leader.with(State::writable), ["p", "r2"]);

    leader.with(|state| state.last_commits = transactions(3, 4));
    leader.recover("p", &[], transactions(3, 3)).await;
    assert_eq!((leader.phases(), leader.with(State::writable)), (vec![Phase::Failed], vec!["p".to_owned()]));
    assert!(leader.newest().message.contains("lacks 1 transaction beyond the accepted loss"));
    assert!(leader.newest().steps.iter().all(|step| step.step == "Look" || step.server == addr("r2")));
}

#[tokio::test(start_paused = true)]
async fn old_primary_follows_the_other_writable_server() {
    let leader = Leader::of(two_writable()).await;
    leader.recover("r2", &[], GtidSet::default()).await;
    assert_eq!((leader.phases(), leader.newest().lost), (vec![Phase::Succeeded], Some(Loss::None)));
    leader.assert_primary("r2", &["p", "r1"]);
}

#[tokio::test(start_paused = true)]
async fn next_leader_resumes_the_promotion_of_a_read_only_primary() {
    let mut servers = two_writable();
    servers.server("p").observation.settings.read_only = true;
    let leader = Leader::of(servers).await;
    leader.with(|state| state.hangs = Some("WriteEpoch"));
    leader.recover("p", &[], transactions(3, 3)).await;
    assert_eq!((leader.phases(), leader.with(State::writable)), (vec![Phase::Promoting], Vec::new()));
    leader.task.abort();
    leader.with(|state| state.hangs = None);

    let leader = Leader::start(Arc::clone(&leader.world));
    leader.run(5).await;
    assert_eq!(leader.phases(), [Phase::Succeeded]);
    assert_eq!(leader.newest().lost, Some(Loss::AtLeast(transactions(3, 3))));
    leader.assert_primary("p", &["r1"]);
}
