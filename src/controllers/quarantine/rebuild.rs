//! Connects the engine's rebuild task to MySQL sessions, the status of the `MysqlCluster` and the export Jobs.

use std::sync::Arc;

use tokio::sync::watch;

use crate::{
    controllers::{
        failover::records::{Records, rebuild::RebuildPreconditions},
        model::{desired::Desired, exports::Progress},
        quarantine::exports::export_of,
        shared::Shared,
    },
    core::{
        maintain::rebuild::{CloneProbe, Copying, Plan, Rebuild},
        model::{
            action::Action,
            gtid::GtidSet,
            id::{ClusterKey, ServerAddr},
            observation::Observation,
            quarantine::Quarantined,
            time::Mono,
        },
        report::status::ClusterView,
    },
    engine::{
        facts::History,
        ports::{ActionError, Clock, JournalError, Leadership, Servers},
        rebuild,
        rebuild::{CloneError, Inputs, Preconditions, RebuildPort, Spec},
    },
    k8s::jobs::{Jobs, Outcome},
    mysql::{
        clone,
        clone::{Cloner, Now, probe_error_message, verifies_certificates},
        execute::MysqlServers,
        options::Options,
    },
};

/// Inputs and clients of the rebuild task.
pub(crate) struct RebuildAdapter {
    pub(crate) shared: Shared,
    pub(crate) key: ClusterKey,
    pub(crate) records: Records,
    pub(crate) servers: Arc<MysqlServers>,
    pub(crate) options: watch::Receiver<Arc<Options>>,
    pub(crate) desired: watch::Receiver<Arc<Desired>>,
    pub(crate) history: watch::Receiver<History>,
    pub(crate) view: watch::Receiver<Option<ClusterView>>,
}

impl RebuildAdapter {
    /// Runs the engine's rebuild task for this cluster.
    pub(crate) fn run(self) -> impl Future<Output = ()> + Send {
        let inputs = Inputs { desired: self.desired.clone(), history: self.history.clone(), view: self.view.clone() };
        rebuild::run(Arc::new(self), inputs)
    }
}

/// Session on one server, with the options that it was opened with.
pub(crate) struct Session {
    cloner: Cloner,
    options: Arc<Options>,
}

impl RebuildPort for RebuildAdapter {
    type Desired = Arc<Desired>;
    type Session = Session;

    fn spec(desired: &Arc<Desired>) -> Spec<'_> {
        Spec {
            generation: desired.generation,
            policy: &desired.policy,
            exports: desired.export.is_some(),
            semi_sync: desired.semi_sync.as_ref(),
            exported: &desired.saved,
            rebuilds: &desired.rebuilds,
            rebuilt: desired.rebuilt.as_deref(),
        }
    }

    fn has_replication_account(&self) -> bool {
        self.servers.has_account()
    }

    fn verifies_certificates(&self) -> bool {
        verifies_certificates(&self.options.borrow())
    }

    fn export_job(&self, desired: &Arc<Desired>, entry: &Quarantined) -> Option<String> {
        export_of(&self.key, desired, entry).map(|(export, _)| export.job)
    }

    async fn check_export(&self, desired: &Arc<Desired>, entry: &Quarantined) -> Result<(), String> {
        let (export, settings) = export_of(&self.key, desired, entry)
            .ok_or("a rebuild requires an export of the errant transactions; set spec.failover.export")?;
        if let Some(request) = export.request(&self.key, &settings, entry) {
            return match super::exports::to_own_volume(&self.shared, &self.key, &entry.server, &request).await {
                Progress::Succeeded => Ok(()),
                Progress::Failed(reason) => Err(format!("the instance manager failed to verify the export: {reason}")),
                Progress::Pending | Progress::Running => {
                    Err("waiting for the instance manager to verify the export".to_owned())
                }
            };
        }
        let jobs = self
            .shared
            .jobs
            .as_ref()
            .ok_or("cannot verify the export because Jobs are disabled; set the chart value jobs.enabled=true")?;
        let (jobs, job) = (Jobs::new(&self.shared.client, jobs.setup.clone()), &export.job);
        match jobs.ensure(&export.task(&self.key, &desired.uid, &settings, entry)).await {
            Ok(Outcome::Succeeded) => Ok(()),
            Ok(Outcome::Failed(reason)) => Err(format!("Job {job} failed to verify the export: {reason}")),
            Ok(_) => Err(format!("waiting for Job {job} to verify the export")),
            Err(error) => Err(format!("failed to read or create export Job {job}: {error}")),
        }
    }

    async fn connect(&self, addr: &ServerAddr) -> Result<Session, String> {
        let (options, clock) = (self.options.borrow().clone(), self.shared.clock.clone());
        let now: Now = Arc::new(move || clock.now());
        let cloner =
            Box::pin(Cloner::connect(addr, &options, &now)).await.map_err(|error| probe_error_message(&error))?;
        Ok(Session { cloner, options })
    }

    async fn probe(&self, session: &mut Session) -> Result<Box<Observation>, String> {
        Box::pin(session.cloner.probe()).await.map_err(|error| probe_error_message(&error))
    }

    async fn inspect(&self, session: &mut Session, errant: Option<&GtidSet>) -> Result<CloneProbe, String> {
        Box::pin(session.cloner.inspect(errant)).await.map_err(|error| probe_error_message(&error))
    }

    async fn clone_status(&self, session: &mut Session) -> Result<Option<Copying>, String> {
        session.cloner.clone_status().await.map_err(|error| probe_error_message(&error))
    }

    async fn cloned_bytes(&self, session: &mut Session) -> Result<Option<(u64, u64)>, String> {
        session.cloner.cloned_bytes().await.map(Some).map_err(|error| probe_error_message(&error))
    }

    async fn clone_instance(
        &self,
        session: Session,
        plan: &Plan,
        until: Mono,
        budget_ms: u64,
    ) -> Result<(), CloneError> {
        let Session { cloner, options } = session;
        Box::pin(cloner.overwrite(plan, &options, until, budget_ms)).await.map_err(|error| match error {
            clone::CloneError::Refused(reason) => CloneError::Refused(reason),
            clone::CloneError::Open(reason) => CloneError::NotRestored(reason),
            clone::CloneError::NotRestarted => CloneError::NotRestarted(error.to_string()),
            clone::CloneError::Broken(reason) => CloneError::Failed(reason),
        })
    }

    async fn kill_clone(&self, session: &mut Session, id: u64) -> Result<(), String> {
        session.cloner.end(id).await.map_err(|error| error.to_string())
    }

    async fn restore_super_read_only(&self, session: &mut Session, uuid: &str) -> Result<(), String> {
        session.cloner.restore_super_read_only(uuid).await.map_err(|error| error.to_string())
    }

    async fn persist(
        &self,
        addr: &ServerAddr,
        from: Option<&Rebuild>,
        to: Option<&Rebuild>,
        preconditions: Option<&Preconditions>,
    ) -> Result<(), JournalError> {
        let basis = preconditions.cloned().map(|Preconditions { generation, epoch, primary, record, job, errant }| {
            RebuildPreconditions { generation, epoch, primary, record, job, extra: errant }
        });
        Box::pin(self.records.rebuild(addr, from, to, basis.as_ref())).await
    }

    async fn persist_rebuilt(&self, addr: &ServerAddr, record: &str, running: &Rebuild) -> Result<(), JournalError> {
        Box::pin(self.records.rebuilt(addr, record, running)).await
    }

    async fn persist_possibly_confirmed(
        &self,
        addr: &ServerAddr,
        record: &str,
        reason: &str,
    ) -> Result<(), JournalError> {
        Box::pin(self.records.mark_possibly_confirmed(addr, record, reason)).await
    }
}

impl Servers for RebuildAdapter {
    async fn act(&self, addr: &ServerAddr, action: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
        Box::pin(self.servers.act(addr, action, budget_ms)).await
    }
}

impl Leadership for RebuildAdapter {
    fn leader_until(&self) -> Option<Mono> {
        self.shared.leader_until()
    }
}

impl Clock for RebuildAdapter {
    fn now(&self) -> Mono {
        self.shared.clock.now()
    }

    fn wall_ms(&self) -> u64 {
        self.shared.clock.wall_ms()
    }

    async fn sleep_ms(&self, ms: u64) {
        self.shared.clock.sleep_ms(ms).await;
    }
}
