//! Runs the Jobs of a namespace as local processes, so that tests can execute Jobs on a cluster without nodes.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use k8s_openapi::api::batch::v1::Job;
use kube::{Api, ResourceExt, api::ListParams};
use tokio::time::{Instant, sleep};

use super::{
    kubernetes::{Kubernetes, KubernetesError, Operator},
    process::Signal,
};

/// Polling interval for new Jobs.
const EVERY: Duration = Duration::from_millis(100);

/// Starts one process for each Job and never restarts it.
pub struct JobRunner {
    jobs: Api<Job>,
    program: PathBuf,
    folder: PathBuf,
    environment: Vec<String>,
    started: BTreeMap<String, Operator>,
}

impl std::fmt::Debug for JobRunner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JobRunner").field("started", &self.started.keys()).finish_non_exhaustive()
    }
}

impl JobRunner {
    /// Creates a runner for the Jobs in the namespace of `kubernetes`. It ignores the image and runs `program` with the
    /// Job's arguments. Logs are written to `folder`.
    pub fn new(kubernetes: &Kubernetes, program: &Path, folder: &Path) -> Self {
        let jobs = Api::namespaced(kubernetes.client().clone(), kubernetes.namespace());
        let (program, folder) = (program.to_owned(), folder.to_owned());
        Self { jobs, program, folder, environment: Vec::new(), started: BTreeMap::new() }
    }

    /// Sets additional environment variables, as `NAME=value`, for processes that start later.
    pub fn with(mut self, environment: &[&str]) -> Self {
        self.environment = environment.iter().map(|text| (*text).to_owned()).collect();
        self
    }

    /// Starts a process for each new Job.
    ///
    /// # Errors
    /// Fails if the API request fails or a process cannot be started.
    pub async fn start(&mut self) -> Result<(), KubernetesError> {
        for job in self.all().await? {
            let name = job.name_any();
            let container = job.spec.and_then(|spec| spec.template.spec?.containers.into_iter().next());
            let Some(container) = container.filter(|_| !self.started.contains_key(&name)) else { continue };
            let given = container.env.unwrap_or_default().into_iter();
            let given = given.filter_map(|env| Some(format!("{}={}", env.name, env.value?)));
            let pod = format!("POD_NAME={name}-0");
            let environment: Vec<_> = given.chain([pod]).chain(self.environment.iter().cloned()).collect();
            let log = self.log_of(&name);
            let args = container.args.unwrap_or_default();
            let process = Operator::start_on(None, &self.program, &args, &environment, &log)?;
            self.started.insert(name, process);
        }
        Ok(())
    }

    /// Lists the Jobs in the namespace.
    pub async fn all(&self) -> Result<Vec<Job>, KubernetesError> {
        let list = self.jobs.list(&ListParams::default()).await;
        let what = || "list the Jobs".to_owned();
        list.map(|list| list.items).map_err(|source| KubernetesError::Api { what: what(), source: Box::new(source) })
    }

    /// Waits up to `bound` for a new Job, starts its process and returns the Job's name.
    ///
    /// # Errors
    /// Fails like [`JobRunner::start`], or if no Job is created in time.
    pub async fn next(&mut self, bound: Duration) -> Result<String, KubernetesError> {
        let (before, began) = (self.started.keys().cloned().collect::<Vec<_>>(), Instant::now());
        loop {
            self.start().await?;
            if let Some(name) = self.started.keys().find(|name| !before.contains(name)) {
                return Ok(name.clone());
            }
            if began.elapsed() > bound {
                return Err(KubernetesError::Object("timed out waiting for a new Job".to_owned()));
            }
            sleep(EVERY).await;
        }
    }

    /// Returns the process of a Job.
    pub fn process(&mut self, job: &str) -> Option<&mut Operator> {
        self.started.get_mut(job)
    }

    /// Sends a signal to the process of a Job.
    ///
    /// # Errors
    /// Fails if the Job has no process or the process has exited.
    pub fn signal(&mut self, job: &str, signal: Signal) -> std::io::Result<()> {
        self.started.get_mut(job).ok_or_else(|| std::io::Error::other("the Job has not been started"))?.signal(signal)
    }

    fn log_of(&self, job: &str) -> PathBuf {
        self.folder.join(format!("{job}.log"))
    }

    /// Returns the log of a Job.
    pub fn log(&self, job: &str) -> String {
        std::fs::read_to_string(self.log_of(job)).unwrap_or_default()
    }
}
