//! Finds or creates the Jobs to which the operator delegates the failovers of one cluster.

use std::sync::Arc;

use crate::{
    controllers::{
        shared::{JobSettings, Shared},
        waiting::{self, Pool, PoolSpec, WaitingJob, protocol},
    },
    core::{failover::recovery::Recovery, model::id::ClusterKey},
    k8s::{
        deadline::allowance_ms,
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

    /// Returns the request that makes the waiting Job `name` connect to the servers, and take the record if it is
    /// `delegated`. Returns `None` unless that Job is ready.
    fn announcement(
        &self,
        name: &str,
        record: &str,
        delegated: bool,
    ) -> Option<impl Future<Output = Result<(), String>> + Send + use<>> {
        let job = self.ready().find(|job| job.name == name)?;
        let (cluster, record) = (self.key.name.clone(), record.to_owned());
        let failover = protocol::Failover { cluster, record, delegated, allowance_ms: allowance_ms() };
        Some(async move { job.post(protocol::FAILOVER, &failover).await })
    }

    /// Saves the waiting Job of a recovery time. Nothing depends on the result, because the Job also reads the record.
    pub(crate) fn announce(&self, recovery: &Recovery, delegated: bool) {
        let job = recovery.job.as_ref().filter(|job| job.problem.is_empty());
        drop(job.and_then(|job| self.announcement(&job.name, &recovery.record, delegated)).map(tokio::spawn));
    }

    /// Makes the Job `name` wait for the MysqlFailover `record`. Creates it, unless it is a waiting Job.
    pub(crate) async fn start(&self, name: &str, record: &str) -> Result<(), String> {
        if name.starts_with(WAITING) && !name.contains(&format!("-{PURPOSE}-")) {
            let request = self.announcement(name, record, false);
            return request.ok_or_else(|| format!("the waiting Job {name} is no longer ready"))?.await;
        }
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
