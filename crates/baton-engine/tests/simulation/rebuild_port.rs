//! The rebuild port of a simulated operator, and the tasks that surround the engine's rebuild task. They mirror
//! `src/controllers/quarantine/rebuild.rs`, `src/controllers/quarantine/exports.rs` and `crates/baton-mysql/src/clone.rs`.

use std::{collections::BTreeMap, sync::Arc};

use baton_core::{
    maintain::rebuild::{CloneProbe, Copying, Plan, Rebuild},
    model::{gtid::GtidSet, id::ServerAddr, observation::Observation, quarantine::Quarantined, time::Mono},
    report::status::ClusterView,
};
use baton_engine::{
    facts::Desired,
    ports::{Clock, JournalError},
    rebuild::{CloneError, Preconditions, RebuildPort, Spec},
};
use tokio::sync::watch;

use super::{
    actions::{Connection, Failed},
    api::Api,
    cloning::{CloneStatement, REFUSED},
    ports::Ports,
    quarantine::{Quarantine, export_job},
    server::index_of,
    sim::{Sim, State, pause},
    statements::{Response, Statement},
};

/// Timeout of every statement except the clone, and time within which the clone must start, in milliseconds.
const STEP_MS: u64 = 5000;
/// Interval at which the leader creates export Jobs and writes `status.quarantined`, in milliseconds.
const ROUND_MS: u64 = 500;

/// A `MysqlCluster` as the watch delivers it to the rebuild task.
#[derive(Debug)]
pub struct Watched {
    desired: Desired,
    exported: BTreeMap<ServerAddr, String>,
    rebuilds: BTreeMap<ServerAddr, Rebuild>,
    rebuilt: Option<String>,
}

impl Watched {
    pub fn new(desired: &Desired, quarantine: &Quarantine) -> Arc<Self> {
        let entries = || quarantine.entries.clone().into_iter();
        Arc::new(Self {
            desired: desired.clone(),
            exported: entries().filter_map(|(addr, entry)| Some((addr, entry.exported?))).collect(),
            rebuilds: entries().filter_map(|(addr, entry)| Some((addr, entry.rebuild?))).collect(),
            rebuilt: quarantine.rebuilt.clone(),
        })
    }
}

type View = Option<ClusterView>;

/// Forwards the view to several tasks. Each has its own channel, because tokio wakes the receivers of a shared channel
/// in a random order that the seed does not control.
pub async fn forward_view(mut view: watch::Receiver<View>, senders: [watch::Sender<View>; 2]) {
    while view.changed().await.is_ok() {
        let latest = view.borrow_and_update().clone();
        senders.iter().for_each(|sender| drop(sender.send_replace(latest.clone())));
    }
}

/// Simulates the leader's export task and its writes of `status.quarantined`.
pub async fn report_quarantined(ports: Arc<Ports>, view: watch::Receiver<View>) {
    loop {
        ports.sleep_ms(ROUND_MS).await;
        let latest = view.borrow().clone();
        let Some(latest) = latest.filter(|_| ports.process.leads(ports.sim.now())) else { continue };
        let sim = Arc::clone(&ports.sim);
        let write = move |api: &mut Api, _| {
            for server in &latest.quarantined {
                ensure_export(&sim, api, server);
            }
            api.write_quarantined(&latest);
        };
        drop(ports.call("the quarantined servers", write).await);
    }
}

/// Creates the export Job of a server unless it exists. Returns whether it has succeeded.
fn ensure_export(sim: &Arc<Sim>, api: &mut Api, server: &Quarantined) -> bool {
    let (Some(job), Some(errant)) = (export_job(server), server.extra.clone()) else { return false };
    *api.exports.entry(job.clone()).or_insert_with(|| {
        tokio::spawn(export(Arc::clone(sim), job, index_of(&server.server), errant));
        false
    })
}

/// Runs an export Job. It retries until it finds all errant transactions in the server's binary log.
async fn export(sim: Arc<Sim>, job: String, server: usize, errant: GtidSet) {
    while sim.with(|state| !state.api.exports[&job]) {
        pause(sim.with(|state| state.random.between(200, 3000))).await;
        sim.with(|state| {
            let source = &state.fleet.servers[server];
            if source.runs() && source.log().contains(&errant) {
                state.log_event(|| format!("{errant} is exported from server {server}"));
                state.rebuilds.exported = state.rebuilds.exported.union(&errant);
                state.api.exports.insert(job.clone(), true);
            }
        });
    }
}

fn describe(failed: Failed) -> String {
    match failed {
        Failed::Session(kind) | Failed::Writer(kind) => format!("{kind:?}").to_lowercase(),
        Failed::Refused(code, message) => format!("error {code}: {message}"),
        Failed::Precondition(reason) => reason,
    }
}

impl Ports {
    async fn query(&self, session: &Connection, statement: Statement, budget_ms: u64) -> Result<Response, Failed> {
        let until = self.now().plus_ms(budget_ms);
        self.answer(self.send(session.server, session.id, statement, until), until).await
    }

    async fn step(&self, session: &Connection, statement: CloneStatement) -> Result<Response, String> {
        self.query(session, Statement::Clone(statement), STEP_MS).await.map_err(describe)
    }

    /// Notes the deadline on the server's clock, and takes the rebuild lock.
    async fn prepare_clone(&self, session: &mut Connection, until: Mono) -> Result<(), String> {
        self.query(session, Statement::Mark, STEP_MS).await.map_err(describe)?;
        let valid_ms = until.since_ms(self.now()).min(STEP_MS);
        self.query(session, Statement::NoteDeadline(valid_ms), STEP_MS).await.map_err(describe)?;
        self.probe(session).await?;
        match self.step(session, CloneStatement::Lock).await? {
            Response::Holds(true) => Ok(()),
            _ => Err("another session holds the rebuild lock".to_owned()),
        }
    }

    /// Changes the status by compare-and-swap. After an error, evaluates `change` again on the latest status, which may
    /// already include the first attempt.
    async fn change_status(
        &self,
        change: impl Fn(&mut Api) -> Result<(), JournalError> + Clone + Send + 'static,
    ) -> Result<(), JournalError> {
        let first = change.clone();
        match self.call("the rebuild", move |api, _| first(api)).await {
            Ok(result) => result,
            Err(_) => self.call("the rebuild", move |api, _| change(api)).await?,
        }
    }
}

impl RebuildPort for Ports {
    type Desired = Arc<Watched>;
    type Session = Connection;

    fn spec(watched: &Arc<Watched>) -> Spec<'_> {
        Spec {
            generation: None,
            policy: &watched.desired.policy,
            exports: true,
            semi_sync: watched.desired.semi_sync.as_ref(),
            exported: &watched.exported,
            rebuilds: &watched.rebuilds,
            rebuilt: watched.rebuilt.as_deref(),
        }
    }

    fn has_replication_account(&self) -> bool {
        true
    }

    fn verifies_certificates(&self) -> bool {
        false
    }

    fn export_job(&self, _: &Arc<Watched>, entry: &Quarantined) -> Option<String> {
        export_job(entry)
    }

    async fn check_export(&self, _: &Arc<Watched>, entry: &Quarantined) -> Result<(), String> {
        let (sim, entry) = (Arc::clone(&self.sim), entry.clone());
        let succeeded = self.call("the export Job", move |api, _| ensure_export(&sim, api, &entry)).await;
        succeeded.map_err(|error| error.to_string())?.then_some(()).ok_or_else(|| "the export is running".to_owned())
    }

    async fn connect(&self, addr: &ServerAddr) -> Result<Connection, String> {
        Ports::connect(self, addr, None, self.now().plus_ms(STEP_MS)).await.map_err(describe)
    }

    async fn probe(&self, session: &mut Connection) -> Result<Box<Observation>, String> {
        let began = self.now();
        let answer = self.query(session, Statement::Look, STEP_MS).await.map_err(describe)?;
        let Response::Seen(mut seen) = answer else { panic!("expected a probe result, got {answer:?}") };
        (seen.at, seen.took_ms) = (self.now(), self.now().since_ms(began));
        Ok(seen)
    }

    async fn inspect(&self, session: &mut Connection, _: Option<&GtidSet>) -> Result<CloneProbe, String> {
        let answer = self.step(session, CloneStatement::Facts).await?;
        let Response::Facts(facts) = answer else { panic!("expected facts, got {answer:?}") };
        Ok(CloneProbe { observation: *self.probe(session).await?, facts: *facts })
    }

    async fn clone_status(&self, session: &mut Connection) -> Result<Option<Copying>, String> {
        let answer = self.step(session, CloneStatement::Status).await?;
        let Response::CloneStatus(status) = answer else { panic!("expected a clone status, got {answer:?}") };
        Ok(status)
    }

    async fn cloned_bytes(&self, session: &mut Connection) -> Result<Option<(u64, u64)>, String> {
        let bytes = |state: &mut State| {
            Some((state.fleet.servers[session.server].clone.as_ref()?.copied_ms, state.rebuilds.clone_ms))
        };
        Ok(self.sim.with(bytes))
    }

    async fn clone_instance(
        &self,
        mut session: Connection,
        plan: &Plan,
        until: Mono,
        budget_ms: u64,
    ) -> Result<(), CloneError> {
        self.prepare_clone(&mut session, until).await.map_err(CloneError::Refused)?;
        let start = Statement::Clone(CloneStatement::Start(Box::new(plan.clone())));
        self.query(&session, start, budget_ms).await.map(drop).map_err(|failed| match failed {
            Failed::Refused(REFUSED, _) => CloneError::Refused(describe(failed)),
            _ => CloneError::Failed(describe(failed)),
        })
    }

    async fn kill_clone(&self, session: &mut Connection, id: u64) -> Result<(), String> {
        self.step(session, CloneStatement::Kill(id)).await.map(drop)
    }

    async fn restore_super_read_only(&self, session: &mut Connection, uuid: &str) -> Result<(), String> {
        self.step(session, CloneStatement::Restore(uuid.to_owned())).await.map(drop)
    }

    async fn persist(
        &self,
        addr: &ServerAddr,
        from: Option<&Rebuild>,
        to: Option<&Rebuild>,
        preconditions: Option<&Preconditions>,
    ) -> Result<(), JournalError> {
        let (server, old, new, preconditions) = (addr.clone(), from.cloned(), to.cloned(), preconditions.cloned());
        let write = move |api: &mut Api| api.write_rebuild(&server, old.as_ref(), new.as_ref(), preconditions.as_ref());
        let result = self.change_status(write).await;
        let entry = to.map(|rebuild| (rebuild.state, &rebuild.message));
        let line = || format!("{} persists the rebuild of {addr} as {entry:?}: {result:?}", self.process.identity);
        self.sim.with(|state| state.log_event(line));
        result
    }

    async fn persist_rebuilt(&self, addr: &ServerAddr, record: &str, running: &Rebuild) -> Result<(), JournalError> {
        let (addr, record, running) = (addr.clone(), record.to_owned(), running.clone());
        self.change_status(move |api| api.write_rebuilt(&addr, &record, &running)).await
    }

    async fn persist_possibly_confirmed(&self, addr: &ServerAddr, record: &str, _: &str) -> Result<(), JournalError> {
        let (addr, record) = (addr.clone(), record.to_owned());
        self.call("the quarantine entry", move |api, _| api.write_possibly_confirmed(&addr, &record)).await
    }
}
