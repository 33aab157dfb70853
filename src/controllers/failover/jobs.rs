//! Finds or creates the Jobs to which the operator delegates the failovers of one cluster.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use tokio::time::Instant;

use crate::{
    controllers::{
        shared::{JobSettings, Shared},
        waiting::{
            self, Pool, PoolSpec, WaitingJob,
            protocol::{self, Connection, Connections, Stage},
        },
    },
    core::{
        failover::recovery::{Phase, Recovery},
        model::id::{ClusterKey, ServerAddr},
    },
    k8s::{
        deadline::{allowance_ms, extended},
        jobs::{self, Jobs, Task, Work, pod::Program},
    },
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
}

impl FailoverJobs {
    /// Returns `None` if Jobs are disabled.
    pub(crate) fn new(shared: &Shared, key: &ClusterKey, uid: &str) -> Option<Self> {
        let JobSettings { setup, tier } = shared.jobs.clone()?;
        let pod = waiting::pod::of_baton(&setup, &["--failovers-in", &key.namespace, "--lease-tier", &tier], true);
        let spec = PoolSpec { namespace: &key.namespace, name: WAITING, pod };
        let pool = shared.pools.pool(&shared.low_priority_client, &setup, spec);
        Some(Self { jobs: Jobs::new(&shared.client, setup), key: key.clone(), uid: uid.to_owned(), tier, pool })
    }

    fn ready(&self) -> impl Iterator<Item = Arc<WaitingJob>> {
        self.pool.iter().flat_map(|pool| pool.state().ready)
    }

    /// Returns the name of the Job for the MysqlFailover `record`: a waiting one, or else a new one. `request` is the UID
    /// of the user's request object, or empty for an automatic failover.
    pub(crate) fn name(&self, record: &str, request: &str) -> String {
        let new = || jobs::name(&format!("{}{request}", self.uid), record, PURPOSE);
        self.ready().next().map_or_else(new, |job| job.name.clone())
    }

    fn job_of(&self, recovery: &Recovery) -> Option<Arc<WaitingJob>> {
        let named = recovery.job.as_ref().filter(|job| job.problem.is_empty())?;
        self.ready().find(|job| job.name == named.name)
    }

    /// Returns the request that tells the waiting Job of `recovery` to connect to `servers`. Returns `None` unless that
    /// Job is ready.
    fn announcement(
        &self,
        recovery: &Recovery,
        servers: Vec<ServerAddr>,
        stage: Stage,
    ) -> Option<impl Future<Output = Result<Connections, String>> + Send + use<>> {
        let job = self.job_of(recovery)?;
        let (cluster, record) = (self.key.name.clone(), recovery.record.clone());
        let failover = protocol::Failover { cluster, record, servers, stage, allowance_ms: allowance_ms() };
        Some(async move { job.post(protocol::FAILOVER, &failover).await })
    }

    /// Informs the waiting Job without waiting for it. If the request is lost, the Job reads the record or is replaced.
    pub(crate) fn announce(&self, recovery: &Recovery, servers: Vec<ServerAddr>, stage: Stage) {
        drop(self.announcement(recovery, servers, stage).map(tokio::spawn));
    }

    /// Waits until the waiting Job of `recovery` reaches all `servers`. With fewer, it would choose worse than the
    /// leader, or not at all. `make_room` is called once for each server that has no free connection.
    pub(crate) async fn connect<F: Future>(
        &self,
        recovery: &Recovery,
        servers: impl Fn() -> Vec<ServerAddr>,
        make_room: impl Fn(ServerAddr) -> F,
    ) -> Result<(), String> {
        if recovery.phase != Phase::Pending {
            // The leader promotes, and the Job's logins would delay that.
            return self.job_of(recovery).ok_or(NOT_READY)?.heartbeat(false).await.map(drop);
        }
        let (mut since, mut enlarged) = (Instant::now(), BTreeSet::new());
        loop {
            let request = self.announcement(recovery, servers(), Stage::Waiting);
            let missing = request.ok_or(NOT_READY)?.await?;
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
        let jobs = FailoverJobs { jobs: Jobs::new(&server.client(), setup), key, uid, tier, pool: None };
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
