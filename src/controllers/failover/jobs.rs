//! Finds or creates the Jobs to which the operator delegates the failovers of one cluster.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    controllers::{
        model::desired::Desired,
        shared::{JobSettings, Shared},
        waiting::{
            self, Pool, PoolSpec, WaitingJob,
            protocol::{self, Connection, Connections, Offer, Stage},
        },
    },
    core::{
        failover::recovery::{Phase, Recovery},
        model::id::{ClusterKey, ServerAddr},
    },
    engine::recovery_limiter::RecoveryLimiter,
    k8s::{
        deadline::{allowance_ms, extended},
        jobs::{self, Jobs, Task, Work, pod::Program},
    },
    v1alpha1::MysqlFailover,
};

/// Part of the Job name that marks it as a failover Job.
const PURPOSE: &str = "failover";
/// Start of the names of the waiting Jobs.
const WAITING: &str = "waiting-failovers";
/// Deadline of a failover Job in seconds. It is long because a failover may have to wait for servers to return.
const DEADLINE_S: i64 = 3600;
/// Time for which a finished Job and its log are kept, in seconds.
const KEEP_S: i32 = 86_400;

/// Time that a waiting Job gets to connect to the servers, on a machine that is not overloaded.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const NOT_READY: &str = "the waiting Job is no longer ready";

/// Checks whether `name` is that of a waiting Job.
pub(crate) fn is_waiting(name: &str) -> bool {
    name.starts_with(WAITING) && !name.contains(&format!("-{PURPOSE}-"))
}

/// Factory for the failover Jobs of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct FailoverJobs {
    jobs: Jobs,
    key: ClusterKey,
    uid: String,
    /// Value of `--lease-tier` for the Job. It determines how soon the operator takes over from a dead Job.
    tier: String,
    pub(crate) pool: Option<Pool>,
    limiter: RecoveryLimiter,
    assignment: Arc<Mutex<Option<Assignment>>>,
}

/// The waiting Job that serves one recovery.
#[derive(Debug, Clone)]
pub(crate) struct Assignment {
    record: String,
    job: Arc<WaitingJob>,
    /// A reading of the Job's clock, and the time at which it arrived.
    clock: (u64, Instant),
    limiter: RecoveryLimiter,
}

impl Assignment {
    pub(crate) fn name(&self) -> &str {
        &self.job.name
    }

    /// Tells the Job about the recovery. Returns its connections to `servers` that are not open.
    pub(crate) async fn announce(
        &self,
        cluster: Arc<Desired>,
        servers: Vec<ServerAddr>,
        stage: Stage,
    ) -> Result<Connections, String> {
        let (record, is_burst) = (self.record.clone(), self.limiter.is_burst());
        let failover = protocol::Failover { cluster, record, servers, stage, allowance_ms: allowance_ms(), is_burst };
        self.job.post(protocol::FAILOVER, &failover).await
    }

    /// Returns an offer that the Job can accept until `until`, at the latest.
    pub(crate) fn offer(&self, record: MysqlFailover, until: Instant) -> Stage {
        let (job_ms, arrived) = self.clock;
        let later_ms = u64::try_from(until.saturating_duration_since(arrived).as_millis()).unwrap_or_default();
        Stage::Offered(Box::new(Offer { record, accept_by_ms: job_ms.saturating_add(later_ms) }))
    }
}

impl FailoverJobs {
    /// Returns `None` if Jobs are disabled.
    pub(crate) fn new(shared: &Shared, key: &ClusterKey, uid: &str) -> Option<Self> {
        let JobSettings { setup, tier } = shared.jobs.clone()?;
        let pod = waiting::pod::of_baton(&setup, &["--failovers-in", &key.namespace, "--lease-tier", &tier], true);
        let spec = PoolSpec { namespace: &key.namespace, name: WAITING, pod };
        let pool = shared.pools.pool(&shared.low_priority_client, &setup, spec);
        Some(Self {
            jobs: Jobs::new(&shared.client, setup),
            key: key.clone(),
            uid: uid.to_owned(),
            tier,
            pool,
            limiter: shared.limiter.clone(),
            assignment: Arc::default(),
        })
    }

    fn ready(&self) -> impl Iterator<Item = Arc<WaitingJob>> {
        self.pool.iter().flat_map(|pool| pool.state().ready)
    }

    /// Returns the name of the Job for the MysqlFailover `record`: a waiting one, or else a new one. `request` is the UID
    /// of the user's request object, or empty for an automatic failover. Another waiting Job may be assigned instead.
    pub(crate) fn name(&self, record: &str, request: &str) -> String {
        let new = || jobs::name(&format!("{}{request}", self.uid), record, PURPOSE);
        self.ready().next().map_or_else(new, |job| job.name.clone())
    }

    /// Returns the waiting Job of the MysqlFailover `record`. At first, that is the one that answers first, because the
    /// outage may have taken another one with it.
    pub(crate) async fn assigned(&self, record: &str) -> Result<Assignment, String> {
        let mut assignment = self.assignment.lock().await;
        let is_ready = |it: &Assignment| self.ready().any(|job| job == it.job);
        if let Some(assigned) = assignment.as_ref().filter(|it| it.record == record && is_ready(it)) {
            return Ok(assigned.clone());
        }
        let (job, status) = self.pool.as_ref().ok_or(NOT_READY)?.fastest().await.ok_or(NOT_READY)?;
        let clock = (status.now_ms, Instant::now());
        Ok(assignment
            .insert(Assignment { record: record.to_owned(), job, clock, limiter: self.limiter.clone() })
            .clone())
    }

    /// Tells a waiting Job to connect to `servers`, without waiting for it. [`Self::connect`] repeats that.
    pub(crate) fn prepare(&self, recovery: &Recovery, cluster: Arc<Desired>, servers: Vec<ServerAddr>) {
        if recovery.job.as_ref().is_some_and(|job| job.problem.is_empty() && is_waiting(&job.name)) {
            let (jobs, record) = (self.clone(), recovery.record.clone());
            tokio::spawn(
                async move { jobs.assigned(&record).await?.announce(cluster, servers, Stage::Beginning).await },
            );
        }
    }

    /// Waits until the waiting Job of `recovery` reaches all `servers`. With fewer, it would choose worse than the
    /// leader, or not at all. `make_room` is called once for each server that has no free connection.
    pub(crate) async fn connect<F: Future>(
        &self,
        recovery: &Recovery,
        cluster: Arc<Desired>,
        servers: impl Fn() -> Vec<ServerAddr>,
        make_room: impl Fn(ServerAddr) -> F,
    ) -> Result<(), String> {
        if recovery.phase != Phase::Pending {
            // The leader promotes, and the Job's logins would delay that.
            return self.assigned(&recovery.record).await.map(drop);
        }
        let (mut since, mut enlarged, mut may_reassign) = (Instant::now(), BTreeSet::new(), true);
        loop {
            let job = self.assigned(&recovery.record).await?;
            let missing = match job.announce(Arc::clone(&cluster), servers(), Stage::Waiting).await {
                // The Job was lost during the pre-check.
                Err(_) if std::mem::take(&mut may_reassign) => {
                    (*self.assignment.lock().await, since) = (None, Instant::now());
                    continue;
                }
                missing => missing?,
            };
            let Some((server, connection)) = missing.first_key_value() else { return Ok(()) };
            let mut full = Vec::new();
            for (server, connection) in &missing {
                if *connection == Connection::Full && enlarged.insert(server.clone()) {
                    full.push(make_room(server.clone()));
                    since = Instant::now();
                }
            }
            if since.elapsed() >= extended(CONNECT_TIMEOUT) {
                let reason = if let Connection::Missing(reason) = connection { reason } else { "too many connections" };
                return Err(format!("the waiting Job failed to connect to {server}: {reason}"));
            }
            join_all(full).await;
        }
    }

    /// Creates the Job `name` for the MysqlFailover `record`.
    pub(crate) async fn start(&self, name: &str, record: &str) -> Result<(), String> {
        let args = ["job", "failover", record, "--namespace", &self.key.namespace, "--lease-tier", &self.tier];
        let task = Task {
            key: &self.key,
            uid: &self.uid,
            name: name.to_owned(),
            record,
            work: Work::Program(Program { args: args.map(str::to_owned).into(), token: true, ..Program::default() }),
            hook: None,
            run_s: None,
            deadline_s: DEADLINE_S,
            retries: 0,
            keep_s: KEEP_S,
        };
        self.jobs.create(&task).await.map(|_| ()).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{k8s::jobs::pod::Setup, testing::api_server::ApiServer};

    #[tokio::test]
    async fn requests_with_the_same_name_get_different_jobs() {
        let server = ApiServer::new();
        let empty = String::new;
        let setup = Setup {
            image: empty(),
            pull_policy: None,
            pull_secrets: Vec::new(),
            service_account: empty(),
            cpu: "100m".to_owned(),
            memory: "64Mi".to_owned(),
            memory_limit: "256Mi".to_owned(),
            options: None,
        };
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let (uid, tier) = ("uid".to_owned(), "Fast".to_owned());
        let jobs = FailoverJobs {
            jobs: Jobs::new(&server.client(), setup),
            key,
            uid,
            tier,
            pool: None,
            limiter: RecoveryLimiter::default(),
            assignment: Arc::default(),
        };
        let (first, second) = (jobs.name("drill", "1"), jobs.name("drill", "2"));
        for name in [&first, &second] {
            jobs.start(name, "drill").await.unwrap();
            let job = server.object("jobs", "prod", name).unwrap();
            assert_eq!(job["metadata"]["labels"]["mysql.baton.dev/record"], "drill");
            assert_eq!(job["spec"]["template"]["spec"]["containers"][0]["args"][2], "drill");
        }
        assert_ne!(first, second);
        assert_eq!(
            jobs.name("shop-7", ""),
            jobs::name("uid", "shop-7", PURPOSE),
            "automatic failovers keep the Job names of earlier releases"
        );
    }
}
