//! Creates the Jobs to which the operator delegates the failovers of one cluster.

use crate::{
    core::model::id::ClusterKey,
    k8s::jobs::{self, Jobs, Task, Work, pod::Program},
};

/// Part of the Job name that marks it as a failover Job.
const PURPOSE: &str = "failover";
/// Deadline of a failover Job in seconds. It is long because a failover may have to wait for servers to return.
const DEADLINE_S: i64 = 3600;
/// Time for which a finished Job and its log are kept, in seconds.
const KEEP_S: i32 = 86_400;

/// Factory for the failover Jobs of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct FailoverJobs {
    pub(crate) jobs: Jobs,
    pub(crate) key: ClusterKey,
    pub(crate) uid: String,
    /// Value of `--lease-tier` for the Job. It determines how soon the operator takes over from a dead Job.
    pub(crate) tier: String,
}

impl FailoverJobs {
    /// Returns the name of the Job for the MysqlFailover `record`. `request` is the UID of the user's request object,
    /// or empty for an automatic failover.
    pub(crate) fn name(&self, record: &str, request: &str) -> String {
        jobs::name(&format!("{}{request}", self.uid), record, PURPOSE)
    }

    /// Creates the Job `name` that executes the MysqlFailover `record`.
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
        let jobs = FailoverJobs { jobs: Jobs::new(&server.client(), setup), key, uid, tier };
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
