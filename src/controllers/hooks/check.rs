//! Checks all the time what a hook needs, so that an outage is not the first to find out: its PodTemplate, its Secrets,
//! and either a waiting Job or a dry run of its own Job and pod. Clusters with an equal hook share one check.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{Pod, PodSpec, PodTemplateSpec},
};
use kube::{Api, Client, api::PostParams};
use serde_json::json;
use tokio::{sync::watch, time::sleep};

use super::{
    INCONCLUSIVE, NO_JOBS,
    dispatch::command,
    job::{HookInvocation, template},
    spec::{SECRET_PREFIX, references},
};
use crate::{
    controllers::{
        model::digest,
        shared::{HookCheck, Shared},
        tasks::{Published, SharedTasks, next_round},
        waiting,
        waiting::{
            Pool, PoolSpec, PoolState,
            protocol::{Attempt, Command, HOOK, Progress},
        },
    },
    core::model::{
        hook::{Event, Run},
        id::ClusterKey,
    },
    k8s::{
        POST,
        conditions::cut,
        deadline::{CallError, allowance_ms, call},
        jobs,
        jobs::{
            Work,
            pod::{Setup, own_container},
        },
        secrets::{SecretError, fetch},
    },
    v1alpha1::{
        LABEL_HOOK,
        mysql_cluster::{Hook, hooks::FailurePolicy},
    },
};

const INTERVAL: Duration = Duration::from_secs(30);
/// Interval while a check fails. It is short, so that a fix shows quickly.
const RETRY: Duration = Duration::from_secs(5);
/// Timeout of the test of an SQL veto, in milliseconds.
const LOGIN_MS: u64 = 2000;
/// The name of the cluster and of the record in a dry run.
const DRY_RUN: &str = "dry-run";
/// The name of the waiting Jobs that run all `http`, `sql` and `dns` hooks.
const BUILT_IN: &str = "waiting-hooks";

pub(super) fn start(shared: &Shared, namespace: &str, hook: &Hook) -> Arc<Published<HookCheck>> {
    shared.hook_checks.get(json!([namespace, hook]).to_string(), |result| {
        let key = ClusterKey { namespace: namespace.to_owned(), name: DRY_RUN.to_owned() };
        let (client, pools) = (shared.low_priority_client.clone(), shared.pools.clone());
        let checker = Checker { client, pools, key, hook: hook.clone(), pool: None };
        checker.run(shared.jobs.as_ref().map(|jobs| jobs.setup.clone()), result)
    })
}

enum Finding {
    /// The hook cannot run.
    Obstacle(String),
    /// The check could not be completed.
    Doubt(String),
}

impl From<CallError> for Finding {
    fn from(error: CallError) -> Self {
        if error.is_refusal() { Self::Obstacle(jobs::explain(&error)) } else { Self::Doubt(error.to_string()) }
    }
}

struct Checker {
    client: Client,
    pools: SharedTasks<PoolState>,
    key: ClusterKey,
    hook: Hook,
    pool: Option<Pool>,
}

impl Checker {
    async fn run(mut self, setup: Option<Setup>, result: watch::Sender<Option<HookCheck>>) {
        let secret = Arc::default();
        loop {
            let (obstacle, doubt) = match Box::pin(self.check(setup.as_ref())).await {
                Ok(()) => (None, None),
                Err(Finding::Obstacle(reason)) => (Some(reason), None),
                Err(Finding::Doubt(reason)) => (None, Some(reason)),
            };
            let pause = if obstacle.is_some() || doubt.is_some() { RETRY } else { INTERVAL };
            result.send_replace(Some(HookCheck {
                obstacle,
                doubt,
                pool: self.pool.clone(),
                secret: Arc::clone(&secret),
            }));
            match self.pool.as_ref().map(|pool| pool.latest.clone()) {
                Some(mut state) => {
                    state.mark_unchanged();
                    next_round(&mut state, pause).await;
                }
                None => sleep(pause).await,
            }
        }
    }

    async fn check(&mut self, setup: Option<&Setup>) -> Result<(), Finding> {
        let setup = setup.ok_or_else(|| Finding::Obstacle(NO_JOBS.to_owned()))?;
        let (key, run) = (self.key.clone(), Run { hook: self.hook.name.clone(), on: Event::PreFailover });
        let invocation = HookInvocation { key: &key, uid: DRY_RUN, record: DRY_RUN, mark: "", run: &run };
        let task = invocation.build(&self.hook, &[], template(&self.client, &key, &self.hook).await?);
        let pod = jobs::template(setup, &task.work);
        let secrets = self.secrets(&pod.spec.clone().unwrap_or_default()).await?;
        self.pool = match task.work {
            Work::Program(_) => self.pool_of(setup, BUILT_IN, BUILT_IN, waiting::pod::of_baton(setup, &[], false)),
            _ if self.hook.prestart == Some(true) => self.prestarted(setup, pod, &secrets),
            _ => None,
        };
        if let Some(pool) = &self.pool {
            drop(pool.latest.clone().wait_for(Option::is_some).await);
            match pool.state() {
                PoolState { ready, .. } if !ready.is_empty() => return self.sql_veto(setup, task.work, pool).await,
                PoolState { problem: Some(reason), blocks_pods: true, .. } => return Err(Finding::Obstacle(reason)),
                _ => {}
            }
        }
        self.dry_run(jobs::job(setup, &task)).await
    }

    /// Has a waiting Job log in for an SQL veto, and prepare its statement without running it.
    async fn sql_veto(&self, setup: &Setup, work: Work, pool: &Pool) -> Result<(), Finding> {
        let Some(sql) = self.hook.sql.as_ref().filter(|_| self.hook.failure_policy == FailurePolicy::Abort) else {
            return Ok(());
        };
        let secrets = Api::namespaced(self.client.clone(), &self.key.namespace);
        let unknown = || Finding::Doubt("the test of its login did not finish".to_owned());
        let (mut command, (job, _)) = command(setup, &self.hook, work, &secrets, &Default::default())
            .await
            .zip(pool.fastest().await)
            .ok_or_else(unknown)?;
        command.env.extend(sql.params.iter().map(|name| (name.clone(), String::new())));
        command.env.push(("BATON_DRY_RUN".to_owned(), true.to_string()));
        let command = Command { timeout_ms: LOGIN_MS + allowance_ms(), start_by_ms: u64::MAX, ..command };
        let attempt = Attempt { id: format!("{DRY_RUN}/{}", Timestamp::now()), command: Some(command) };
        loop {
            match job.post(HOOK, &attempt).await.map_err(Finding::Doubt)? {
                Progress::Running => {}
                Progress::Succeeded(_) => return Ok(()),
                Progress::Unknown => return Err(unknown()),
                // Any other failure is that of the process, such as its timeout.
                Progress::Failed(said) => match said.strip_prefix("error: ").ok_or_else(unknown)? {
                    reason if reason.starts_with(INCONCLUSIVE) => return Err(Finding::Doubt(reason.to_owned())),
                    reason => return Err(Finding::Obstacle(reason.to_owned())),
                },
            }
        }
    }

    /// Returns the waiting Jobs in the user's own pod. A changed Secret replaces them, because it does not reach the
    /// environment of a running container.
    fn prestarted(&self, setup: &Setup, mut pod: PodTemplateSpec, secrets: &str) -> Option<Pool> {
        own_container(pod.spec.as_mut()?)?.command.as_ref()?;
        waiting::pod::replace_command(setup, &mut pod, &["job", "wait"]);
        let annotations = pod.metadata.get_or_insert_default().annotations.get_or_insert_default();
        annotations.insert("mysql.baton.dev/secret-versions".to_owned(), secrets.to_owned());
        self.pool_of(setup, &format!("waiting-hook-{}", cut(&self.hook.name, 30)), &self.hook.name, pod)
    }

    fn pool_of(&self, setup: &Setup, name: &str, label: &str, mut pod: PodTemplateSpec) -> Option<Pool> {
        let labels = pod.metadata.get_or_insert_default().labels.get_or_insert_default();
        labels.insert(LABEL_HOOK.to_owned(), label.to_owned());
        self.pools.pool(&self.client, setup, PoolSpec { namespace: &self.key.namespace, name, pod })
    }

    /// Checks the Secrets and keys that the hook needs, and returns a digest of their versions.
    async fn secrets(&self, pod: &PodSpec) -> Result<String, Finding> {
        let (api, mut versions) = (Api::namespaced(self.client.clone(), &self.key.namespace), Vec::new());
        for (name, keys) in required_secrets(&self.hook, pod) {
            let secret = fetch(&api, &name).await.map_err(|error| match error {
                SecretError::Call(_) | SecretError::Forbidden(_) => Finding::Doubt(error.to_string()),
                error => Finding::Obstacle(error.to_string()),
            })?;
            if let Some(key) = keys.iter().find(|key| !secret.has(key)) {
                return Err(Finding::Obstacle(format!("Secret {name} lacks the required key {key}")));
            }
            versions.push(secret.version().to_owned());
        }
        Ok(digest(&json!(versions)))
    }

    /// Has the API server admit the Job and its pod without storing them. Quotas, Pod Security and the ServiceAccount
    /// are checked only for the pod.
    async fn dry_run(&self, job: Job) -> Result<(), Finding> {
        let (params, namespace) = (PostParams { dry_run: true, ..POST.clone() }, &self.key.namespace);
        call("create the Job", Api::namespaced(self.client.clone(), namespace).create(&params, &job)).await?;
        let template = job.spec.unwrap_or_default().template;
        let mut pod = Pod { metadata: template.metadata.unwrap_or_default(), spec: template.spec, status: None };
        pod.metadata.name = job.metadata.name;
        match call("create the pod", Api::namespaced(self.client.clone(), namespace).create(&params, &pod)).await {
            Err(error) if error.is_denied_by_rbac() => Err(Finding::Doubt(format!("the dry run {error}"))),
            result => Ok(result.map(drop)?),
        }
    }
}

/// Returns the Secrets without which a hook's pod cannot start or its request cannot be built, each with its keys.
fn required_secrets(hook: &Hook, pod: &PodSpec) -> BTreeMap<String, BTreeSet<String>> {
    let mut required = BTreeMap::<String, BTreeSet<String>>::new();
    let mut need = |name: &str, optional: Option<bool>, keys: &[&str]| {
        if optional != Some(true) {
            required.entry(name.to_owned()).or_default().extend(keys.iter().map(|key| (*key).to_owned()));
        }
    };
    for container in pod.containers.iter().chain(pod.init_containers.iter().flatten()) {
        for one in container.env.iter().flatten().filter_map(|it| it.value_from.as_ref()?.secret_key_ref.as_ref()) {
            need(&one.name, one.optional, &[&one.key]);
        }
        for all in container.env_from.iter().flatten().filter_map(|it| it.secret_ref.as_ref()) {
            need(&all.name, all.optional, &[]);
        }
    }
    for volume in pod.volumes.iter().flatten().filter_map(|volume| volume.secret.as_ref()) {
        let in_request = hook.http.iter().flat_map(references).filter_map(|name| name.strip_prefix(SECRET_PREFIX));
        let keys: Vec<_> = volume.items.iter().flatten().map(|item| item.key.as_str()).chain(in_request).collect();
        need(volume.secret_name.as_deref().unwrap_or_default(), volume.optional, &keys);
    }
    required
}
