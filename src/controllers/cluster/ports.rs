//! Implements the engine's ports for one cluster: MySQL sessions, MysqlFailover records, routing, leadership and the
//! clock.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{failpoint::passing, inputs};
use crate::{
    controllers::{
        failover::{
            jobs::{FailoverJobs, is_waiting},
            operations::Operations,
            records::Records,
            reporter::RecoveryReporter,
            switchovers::Switchovers,
        },
        hooks::Hooks,
        model::resources::Objects,
        proxy::Proxies,
        routing::services::Routing,
        shared::shutdown::Shutdown,
        waiting::protocol::Stage,
    },
    core::{
        failover::{
            recovery::{JobReservation, Recovery},
            request::Request,
            switchover::Checked,
        },
        maintain::operation::Report,
        model::{
            action::{Action, ActionError},
            id::{ClusterKey, ServerAddr},
            membership::Membership,
            observation::Observation,
            snapshot::scope::Scope,
            time::Mono,
        },
        report::status::{ClusterView, Reachability},
    },
    engine::{
        clock::SystemClock,
        facts::History,
        ports::{Clock, Jobs, Journal, JournalError, Leadership, Servers},
        recovery_limiter::{RecoveryLimiter, RecoveryPermit},
    },
    mysql::execute::MysqlServers,
    telemetry::metrics::Metrics,
};

/// Longest pause of the proxies that counts toward the time for blocking writes, in milliseconds.
const SHORT_PAUSE_MS: u64 = 150;
/// Time from the start of a longer pause within which the Lease must have been renewed, in milliseconds.
const RENEWAL_WAIT_MS: u64 = 1200;
/// Number of connections that a full server gets for a failover Job, and the timeout of that change in milliseconds.
const JOB_CONNECTIONS: u32 = 12;
const MAKE_ROOM_MS: u64 = 3000;
/// Time after which a recovery that waits for its pre-check lets another one start.
const SLOW_PRE_CHECK: Duration = Duration::from_millis(500);

/// Adapters through which the engine reaches MySQL and Kubernetes.
pub(crate) struct ClusterPorts {
    pub(crate) servers: Arc<MysqlServers>,
    pub(crate) records: Records,
    pub(crate) switchovers: Switchovers,
    /// Status writer for MysqlOperation objects. `None` in a failover Job, because only the operator executes them.
    pub(crate) operations: Option<Operations>,
    /// Manager of the primary Service. Holds `None` if the cluster has no such Service.
    pub(crate) routing: watch::Receiver<Option<Arc<Routing>>>,
    /// The cluster's proxies, if it has any. `None` in a failover Job.
    pub(crate) proxies: Option<Proxies>,
    /// Hook runner of the cluster. `None` in a failover Job, because only the operator runs hooks.
    pub(crate) hooks: Option<Hooks>,
    /// Source of the permission to act: the operator's Lease, or a Job's executor lease.
    pub(crate) leadership: Arc<dyn Leadership>,
    /// Factory for failover Jobs. `None` if this process does not delegate failovers to Jobs.
    pub(crate) jobs: Option<FailoverJobs>,
    /// The engine's view. Holds `None` in a failover Job.
    pub(crate) view: watch::Receiver<Option<ClusterView>>,
    pub(crate) clock: SystemClock,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) reporter: RecoveryReporter,
    pub(crate) shutdown: Shutdown,
    pub(crate) limiter: RecoveryLimiter,
}

impl std::fmt::Debug for ClusterPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterWorld").field("records", &self.records).finish_non_exhaustive()
    }
}

impl ClusterPorts {
    /// Pauses the proxies before writes are blocked, and returns the time budget that remains. After a long pause, the
    /// whole budget must again fit into the leadership, so that there is time to undo the block.
    async fn pause(&self, proxies: &Proxies, primary: &ServerAddr, budget_ms: u64) -> Result<u64, ActionError> {
        let began = self.clock.now();
        proxies.pause().await;
        loop {
            let now = self.clock.now();
            match (now.since_ms(began), self.leader_until().map_or(0, |until| until.since_ms(now))) {
                (paused_ms @ ..SHORT_PAUSE_MS, _) => return Ok(budget_ms.saturating_sub(paused_ms)),
                (_, left_ms) if left_ms >= budget_ms => return Ok(budget_ms),
                (..RENEWAL_WAIT_MS, _) => self.clock.sleep_ms(10).await,
                _ => {
                    proxies.resume(primary);
                    let reason = "the API server did not renew the operator's Lease in time; writes were not blocked";
                    return Err(ActionError::Precondition { server: primary.clone(), reason: reason.to_owned() });
                }
            }
        }
    }

    /// Returns the servers that answer this process.
    fn answering(&self) -> Vec<ServerAddr> {
        let view = self.view.borrow();
        let servers = view.iter().flat_map(|view| &view.servers);
        servers.filter(|it| it.state == Reachability::Answering && !it.rebuilding).map(|it| it.addr.clone()).collect()
    }

    /// Raises `max_connections` for the Job that is to execute `recovery`, through a session that is already open.
    async fn make_room(&self, recovery: &Recovery, server: ServerAddr) {
        let budget_ms = self.leadership_left_ms().min(MAKE_ROOM_MS);
        if budget_ms == 0 {
            return;
        }
        let (recovery, more) = (&recovery.record, JOB_CONNECTIONS);
        match Box::pin(self.act(&server, Action::AllowConnections { more }, budget_ms)).await {
            Ok(_) => tracing::info!(recovery, %server, "raised max_connections for the failover Job"),
            Err(error) => {
                tracing::warn!(recovery, %server, %error, "failed to raise max_connections for the failover Job")
            }
        }
    }

    /// Hands the record to its Job, and returns the recovery with that Job's name. A waiting Job is first offered the
    /// record, which saves a write and two reads. Both ways are a compare-and-swap, so at most one takes effect.
    async fn delegate(&self, mut recovery: Recovery) -> Result<Recovery, JournalError> {
        let waiting = match self.jobs.as_ref().zip(recovery.job.as_ref()) {
            Some((jobs, job)) if is_waiting(&job.name) => jobs.assigned(&recovery.record).await.ok(),
            _ => None,
        };
        let Some((job, hooks)) = waiting.zip(self.hooks.as_ref()) else {
            return self.records.delegate_to_job(&recovery).await.map(|()| recovery);
        };
        recovery.job.iter_mut().for_each(|named| job.name().clone_into(&mut named.name));
        let Some(record) = self.records.offer(&recovery).await? else { return Ok(recovery) };
        let until = Instant::now() + Duration::from_millis(self.leadership_left_ms());
        let (cluster, servers) = (hooks.desired(), self.answering());
        if let Err(error) = job.announce(Arc::clone(&cluster), servers.clone(), job.offer(record, until)).await {
            tracing::debug!(recovery = recovery.record, error, "the waiting Job has not accepted the recovery yet");
            self.records.delegate_to_job(&recovery).await?;
            // If this request is lost, the Job reads the record or is replaced.
            tokio::spawn(async move { job.announce(cluster, servers, Stage::Delegated).await });
        }
        Ok(recovery)
    }

    fn leadership_left_ms(&self) -> u64 {
        self.leader_until().map_or(0, |until| until.since_ms(self.now()))
    }

    /// Notifies the hooks and the telemetry that the recovery's MysqlFailover record was written.
    fn written(&self, recovery: &Recovery) {
        if let Some(hooks) = &self.hooks {
            hooks.recorded(recovery);
        }
        self.reporter.written(recovery, &self.metrics);
    }
}

impl Servers for ClusterPorts {
    async fn act(&self, addr: &ServerAddr, action: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
        // Track statements that allow or block writes. The next leader must not find a server writable that becomes
        // read-only a moment later, or the reverse.
        let (name, tracked) = (action.name(), matches!(action, Action::Unfence | Action::BlockWrites));
        let (proxies, blocks) = (self.proxies.as_ref().filter(|_| tracked), action == Action::BlockWrites);
        let budget_ms = match proxies.filter(|_| blocks) {
            Some(proxies) => Box::pin(self.pause(proxies, addr, budget_ms)).await?,
            None => budget_ms,
        };
        let act = self.servers.act(addr, action, budget_ms);
        let act = async { if tracked { self.shutdown.track(act).await } else { act.await } };
        let result = passing(name, Box::pin(act)).await;
        let is_writable = match &result {
            Ok(_) => !blocks,
            Err(ActionError::Contact { .. }) => false,
            Err(_) => blocks,
        };
        proxies.filter(|_| is_writable).inspect(|proxies| proxies.resume(addr));
        result
    }

    fn set_scope(&self, scope: &Scope) {
        self.servers.set_scope(scope);
    }
}

impl Journal for ClusterPorts {
    async fn begin(&self, recovery: &Recovery) -> Result<(), JournalError> {
        self.shutdown.check_recovery(recovery)?;
        let Some(hooks) = &self.hooks else {
            // This is a Job. It has written the record and verified the epoch when it acquired the executor lease.
            passing("Begin", async { self.written(recovery) }).await;
            return Ok(());
        };
        if let Some(jobs) = self.jobs.as_ref().filter(|_| hooks.desired().policy.failover.by_job) {
            jobs.prepare(recovery, hooks.desired(), self.answering());
        }
        hooks.prepare(recovery);
        passing("Begin", Box::pin(self.records.begin(recovery))).await?;
        self.written(recovery);
        let mut checking = Box::pin(hooks.await_pre_failover(recovery));
        let verdict = match timeout(SLOW_PRE_CHECK, &mut checking).await {
            Ok(verdict) => verdict,
            Err(_) => {
                self.limiter.exempt(self.records.key(), true);
                let verdict = checking.await;
                self.limiter.exempt(self.records.key(), false);
                verdict
            }
        };
        verdict.map_err(JournalError::Vetoed)?;
        if let Some(proxies) = &self.proxies {
            Box::pin(proxies.begin(recovery, &self.servers)).await.map_err(JournalError::Vetoed)?;
        }
        Ok(())
    }

    fn turn(&self, cluster: &ClusterKey, priority: u32, now: Mono) -> Option<RecoveryPermit> {
        self.limiter.try_acquire(cluster, priority, now)
    }

    fn is_next(&self, cluster: &ClusterKey, now: Mono) -> bool {
        self.limiter.is_next(cluster, now)
    }

    fn is_burst(&self) -> bool {
        self.limiter.is_burst()
    }

    async fn save(&self, recovery: &Recovery) -> Result<(), JournalError> {
        passing(&format!("Save:{:?}", recovery.phase), Box::pin(self.records.save(recovery))).await?;
        self.written(recovery);
        Ok(())
    }

    async fn history(&self) -> Result<History, JournalError> {
        let (records, switchovers) = futures::try_join!(self.records.all(), self.switchovers.all())?;
        let objects = Objects { records: Arc::new(records), switchovers: Arc::new(switchovers), ..Objects::default() };
        // Do not list MysqlOperation objects from the API server, because that would delay the failover.
        Ok(History { operations: None, ..inputs::history(&objects, self.records.key()) })
    }

    async fn claim(&self, name: &str, executor: &str, over: Option<&JobReservation>) -> Result<Recovery, JournalError> {
        let recovery = passing("TakeOver", Box::pin(self.records.claim(name, executor, over))).await?;
        self.proxies.as_ref().inspect(|proxies| proxies.adopt(&recovery));
        if let Some(over) = over {
            // The failover Job may have changed the endpoints of the primary Service, so drop the cached routing state.
            let routing = self.routing.borrow().clone();
            if let Some(routing) = routing {
                routing.forget().await;
            }
            self.reporter.taken_back(&recovery, &over.reason, &self.metrics);
        }
        Ok(recovery)
    }

    async fn refuse(&self, name: &str, reason: &str) -> Result<(), JournalError> {
        passing("Refuse", Box::pin(self.records.refuse(name, reason))).await
    }

    async fn checked(&self, request: &Request, mut checked: Checked) -> Result<Checked, JournalError> {
        if let Some(servers) = checked.servers() {
            self.shutdown.check_running()?;
            if let Some(proxies) = &self.proxies {
                let room = proxies.check_room(&self.servers, servers).await;
                checked.checks.extend(room.into_iter().chain(proxies.check()));
            }
        }
        let checked = match &self.hooks {
            Some(hooks) => Box::pin(hooks.check(request, checked)).await,
            None => checked,
        };
        passing("Checked", Box::pin(self.switchovers.checked(request, &checked))).await?;
        Ok(checked)
    }

    async fn report(&self, report: &Report) -> Result<(), JournalError> {
        let Some(operations) = &self.operations else { return Ok(()) };
        passing("Report", Box::pin(operations.report(report))).await
    }

    async fn members(&self, from: Option<&Membership>, to: Option<&Membership>) -> Result<(), JournalError> {
        passing("Members", Box::pin(self.records.members(from, to))).await
    }

    async fn route(&self, primary: Option<&ServerAddr>) -> Result<(), JournalError> {
        self.proxies.as_ref().inspect(|proxies| proxies.route(primary));
        let Some(routing) = self.routing.borrow().clone() else { return Ok(()) };
        let still_leader = || self.leader_until().is_some_and(|until| until > self.clock.now());
        let failpoint = if primary.is_some() { "Route" } else { "Withdraw" };
        match passing(failpoint, routing.publish_if(primary, still_leader)).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(JournalError::Unavailable(
                "the primary Service was not updated, because the leader Lease or executor lease may have expired"
                    .to_owned(),
            )),
            Err(error) => Err(JournalError::Unavailable(error.to_string())),
        }
    }
}

impl Jobs for ClusterPorts {
    fn job_for(&self, record: &str, request: &str) -> Option<String> {
        self.jobs.as_ref().map(|jobs| jobs.name(record, request))
    }

    async fn start_job(&self, recovery: &Recovery) -> Result<(), String> {
        match self.jobs.as_ref().zip(self.hooks.as_ref()).zip(recovery.job.as_ref()) {
            Some(((jobs, hooks), job)) if is_waiting(&job.name) => {
                let make_room = |server| self.make_room(recovery, server);
                let connected = jobs.connect(recovery, hooks.desired(), || self.answering(), make_room);
                passing("StartJob", Box::pin(connected)).await
            }
            Some(((jobs, _), job)) => passing("StartJob", jobs.start(&job.name, &recovery.record)).await,
            None => {
                Err("Jobs are disabled; set jobs.enabled in the Helm chart, or start the operator with --job-image"
                    .to_owned())
            }
        }
    }

    async fn leave(&self, recovery: &Recovery) -> Result<(), JournalError> {
        let recovery = passing("Leave", Box::pin(self.delegate(recovery.clone()))).await?;
        let job = recovery.job.as_ref().map(|job| job.name.as_str());
        tracing::info!(recovery = recovery.record, job, "delegated the recovery to a Job");
        self.written(&recovery);
        Ok(())
    }
}

impl Leadership for ClusterPorts {
    fn leader_until(&self) -> Option<Mono> {
        self.leadership.leader_until()
    }
}

impl Clock for ClusterPorts {
    fn now(&self) -> Mono {
        self.clock.now()
    }

    fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    async fn sleep_ms(&self, ms: u64) {
        self.clock.sleep_ms(ms).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::model::observation::{Failure, FailureKind},
        testing::snapshot::addr,
    };

    #[tokio::test]
    async fn statement_without_a_response_stays_pending() {
        let shutdown = Shutdown::default();
        shutdown.track(async { Ok(()) }).await.unwrap();
        let refused = ActionError::Precondition { server: addr("r1"), reason: "too late".to_owned() };
        assert!(shutdown.track(async { Err::<(), _>(refused) }).await.is_err());
        assert!(!shutdown.has_pending_statement());
        {
            let mut waits = std::pin::pin!(shutdown.track(std::future::pending::<Result<(), _>>()));
            assert!(futures::poll!(waits.as_mut()).is_pending());
        }
        assert!(shutdown.has_pending_statement(), "an abandoned statement may still reach the server");
        let silent = Shutdown::default();
        let failure = Failure { at: Mono(1), kind: FailureKind::Silent, message: String::new() };
        let contact = ActionError::Contact { server: addr("r1"), failure };
        assert!(silent.track(async { Err::<(), _>(contact) }).await.is_err());
        assert!(silent.has_pending_statement());
    }
}
