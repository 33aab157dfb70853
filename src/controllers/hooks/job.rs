//! Builds the Jobs that run a cluster's hooks. A hook receives the details of its event only as environment variables.

mod references;

use k8s_openapi::api::core::v1::{
    Container, EmptyDirVolumeSource, EnvVar, PodSpec, PodTemplate, PodTemplateSpec, Volume,
};
use kube::{Api, Client};

use crate::{
    core::{
        failover::recovery::Recovery,
        model::{
            hook::{Event, Run},
            id::ClusterKey,
        },
    },
    k8s::{
        deadline::{CallError, call},
        jobs,
        jobs::{
            Task, Work,
            pod::{
                Program, mount, optional_secret, restricted_container_context, restricted_pod_context, secret,
                secret_volume, text as variable,
            },
        },
    },
    v1alpha1::mysql_cluster::{
        Hook,
        hooks::{FailurePolicy, HttpHook, JobHook, Rfc2136, SqlHook},
    },
};

/// Time for which a finished hook Job is kept for inspection, in seconds.
const KEEP_S: i32 = 86_400;
/// Time allowed for Kubernetes' backoff before it replaces a failed pod, in seconds.
const POD_BACKOFF_S: i64 = 60;
/// Mount path of the Secret of an `http` hook.
const SECRET: &str = "/secret";

/// Reads the PodTemplate that the hook's `podTemplateName` names. Returns `None` if that field is not set.
pub(crate) async fn template(
    client: &Client,
    key: &ClusterKey,
    hook: &Hook,
) -> Result<Option<PodTemplateSpec>, CallError> {
    let Some(name) = &hook.pod_template_name else { return Ok(None) };
    let api: Api<PodTemplate> = Api::namespaced(client.clone(), &key.namespace);
    call("read the PodTemplate", api.get(name)).await.map(|found| found.template)
}

/// Checks whether the event `on` of a running recovery is so old that Kubernetes may already have deleted its hook Job.
/// A missing Job then does not prove that the hook has not run. `now_ms` is the wall-clock time.
pub(crate) fn job_may_have_expired(recovery: &Recovery, on: Event, now_ms: u64) -> bool {
    let after_ms = match on {
        Event::OnFailureDetection | Event::PreFailover => Some(0),
        Event::PostPrimaryFailover => recovery.timings.writable,
        // The other hook events occur before the recovery starts or when it ends.
        _ => None,
    };
    let happened_ms = recovery.began_ms.zip(after_ms).map(|(began_ms, after_ms)| began_ms.saturating_add(after_ms));
    happened_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) / 1000 >= u64::from(KEEP_S.unsigned_abs()))
}

/// Identifies one run of one hook, and so its Job.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HookInvocation<'a> {
    /// Namespace and name of the `MysqlCluster`.
    pub key: &'a ClusterKey,
    /// UID of the `MysqlCluster`.
    pub uid: &'a str,
    /// Name of the `MysqlFailover` that triggers the hook. If there is no record, the name of the `MysqlSwitchover` or
    /// of the cluster.
    pub record: &'a str,
    /// Value that distinguishes `record` from an earlier object with the same name, such as its epoch or UID.
    pub mark: &'a str,
    /// Hook name and event.
    pub run: &'a Run,
}

impl HookInvocation<'_> {
    /// Returns the name of the Job. Every leader derives the same name.
    pub(crate) fn job(&self) -> String {
        let Self { uid, mark, run, .. } = self;
        jobs::name(&format!("{uid}/{mark}/{}/{:?}", run.hook, run.on), self.record, "hook")
    }

    /// Builds the Job that runs `hook`. `event_vars` holds the event's variables. `template` is the pod that
    /// `podTemplateName` names.
    pub(crate) fn build(
        &self,
        hook: &Hook,
        event_vars: &[(&str, String)],
        template: Option<PodTemplateSpec>,
    ) -> Task<'_> {
        let timeout_s = i64::try_from(hook.timeout.as_ms().div_ceil(1000)).unwrap_or(i64::MAX).max(1);
        let gates = hook.failure_policy == FailurePolicy::Abort
            && matches!(self.run.on, Event::PreFailover | Event::PreSwitchover);
        let runs = i64::from(hook.retries).saturating_add(1);
        let env: Vec<_> = event_vars.iter().map(|(name, value)| variable(name, literal(value))).collect();
        let mut work = work(hook, env, timeout_s, template);
        let pod = match &mut work {
            Work::HookContainer(pod) => Some(&mut **pod),
            Work::Owners(template) => template.spec.as_mut(),
            _ => None,
        };
        if let Some(pod) = pod {
            let containers = pod.containers.iter_mut().chain(pod.init_containers.iter_mut().flatten());
            containers.for_each(|container| references::make_plain(container, event_vars));
        }
        Task {
            key: self.key,
            uid: self.uid,
            name: self.job(),
            record: self.record,
            work,
            hook: Some(&self.run.hook),
            run_s: Some(timeout_s),
            // If the hook can abort a failover or switchover, that recovery waits for it. All attempts then share one
            // timeout.
            deadline_s: if gates { timeout_s } else { timeout_s.saturating_add(POD_BACKOFF_S).saturating_mul(runs) },
            retries: i32::try_from(hook.retries).unwrap_or(i32::MAX),
            keep_s: KEEP_S,
        }
    }
}

/// Escapes `$`. Kubernetes expands `$(NAME)` in environment values, and text from servers or users must not be able to
/// refer to other variables.
pub(super) fn literal(value: &str) -> String {
    value.replace('$', "$$")
}

fn work(hook: &Hook, mut env: Vec<EnvVar>, timeout_s: i64, template: Option<PodTemplateSpec>) -> Work {
    // The program times out shortly before Kubernetes kills it, so that it can report the reason.
    // If silence is to pass, the pod must also have had time to start.
    let passes = hook.when_unreachable == Some(FailurePolicy::Ignore);
    let limit_s = if passes { timeout_s / 2 } else { timeout_s.saturating_sub(1) };
    env.push(variable("BATON_TIMEOUT_SECONDS", limit_s.max(1).to_string()));
    env.extend(passes.then(|| variable("BATON_IGNORE_UNREACHABLE", "true")));
    let program = |what: &str, env, volumes| {
        Work::Program(Program { args: vec!["hook".to_owned(), what.to_owned()], env, volumes, token: false })
    };
    match (&hook.http, &hook.sql, &hook.job) {
        (Some(http), ..) => {
            env.extend(of_http(http));
            let secret = http.secret_name.iter();
            let volumes = secret.map(|name| (secret_volume("secret", name), SECRET.to_owned(), false)).collect();
            program("http", env, volumes)
        }
        (_, Some(sql), _) => {
            env.extend(of_sql(sql));
            program("sql", env, Vec::new())
        }
        (.., Some(job)) => Work::HookContainer(Box::new(of_job(job, env))),
        _ if hook.dns.is_some() => {
            env.extend(hook.dns.iter().flat_map(|dns| of_dns(&dns.rfc2136)));
            program("dns", env, Vec::new())
        }
        _ => Work::Owners(Box::new(of_template(template.unwrap_or_default(), &env))),
    }
}

fn of_http(http: &HttpHook) -> Vec<EnvVar> {
    let mut env = vec![
        variable("BATON_HTTP_URL", literal(&http.url)),
        variable("BATON_HTTP_METHOD", &http.method),
        variable("BATON_HTTP_HEADERS", literal(&serde_json::json!(http.headers).to_string())),
    ];
    env.extend(http.body.as_ref().map(|body| variable("BATON_HTTP_BODY", literal(body))));
    env.extend(http.expect.as_ref().map(|pattern| variable("BATON_HTTP_EXPECT", literal(pattern))));
    env.extend(http.secret_name.as_ref().map(|_| variable("BATON_HTTP_SECRET", SECRET)));
    env
}

fn of_sql(sql: &SqlHook) -> Vec<EnvVar> {
    let key = |name: &str, key: &str| secret(name, &sql.secret_name, key);
    vec![
        key("BATON_SQL_HOST", "host"),
        optional_secret("BATON_SQL_PORT", &sql.secret_name, "port"),
        key("BATON_SQL_USERNAME", "username"),
        key("BATON_SQL_PASSWORD", "password"),
        optional_secret("BATON_SQL_DATABASE", &sql.secret_name, "database"),
        optional_secret("BATON_SQL_CA", &sql.secret_name, "ca.crt"),
        variable("BATON_SQL_STATEMENT", literal(&sql.statement)),
        variable("BATON_SQL_PARAMS", sql.params.join(",")),
    ]
}

fn of_dns(dns: &Rfc2136) -> Vec<EnvVar> {
    let mut env = vec![
        variable("BATON_DNS_SERVER", literal(&dns.server)),
        variable("BATON_DNS_ZONE", literal(&dns.zone)),
        variable("BATON_DNS_NAME", literal(dns.name.as_deref().unwrap_or_default())),
        variable("BATON_DNS_TTL_SECONDS", dns.ttl.as_ms().div_ceil(1000).to_string()),
    ];
    let key = |name: &str, secret_name: &str, key: &str| secret(name, secret_name, key);
    env.extend(dns.tsig_secret_name.iter().flat_map(|secret| {
        [
            key("BATON_DNS_KEY_NAME", secret, "name"),
            key("BATON_DNS_KEY_ALGORITHM", secret, "algorithm"),
            key("BATON_DNS_KEY_SECRET", secret, "secret"),
        ]
    }));
    env
}

/// Builds the pod of a `job` hook. The user's container runs as non-root without capabilities, like the operator, and
/// gets a writable `/tmp`.
fn of_job(job: &JobHook, mut env: Vec<EnvVar>) -> PodSpec {
    env.extend(job.env.iter().cloned());
    let empty = Some(EmptyDirVolumeSource::default());
    let scratch = Volume { name: "tmp".to_owned(), empty_dir: empty, ..Volume::default() };
    let given = |list: &[String]| Some(list.to_vec()).filter(|list| !list.is_empty());
    PodSpec {
        containers: vec![Container {
            name: "hook".to_owned(),
            image: Some(job.image.clone()),
            command: given(&job.command),
            args: given(&job.args),
            env: Some(env),
            env_from: Some(job.env_from.clone()).filter(|sources| !sources.is_empty()),
            security_context: Some(restricted_container_context()),
            volume_mounts: Some(vec![mount("tmp", "/tmp", true)]),
            termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
            ..Container::default()
        }],
        restart_policy: Some("Never".to_owned()),
        service_account_name: job.service_account_name.clone(),
        automount_service_account_token: Some(job.service_account_name.is_some()),
        enable_service_links: Some(false),
        security_context: Some(restricted_pod_context()),
        volumes: Some(vec![scratch]),
        ..PodSpec::default()
    }
}

/// Prepares a user's PodTemplate for a hook Job by adding the event's variables. The pod gets a ServiceAccount token
/// only if the template names a ServiceAccount or asks for a token.
fn of_template(mut template: PodTemplateSpec, event_vars: &[EnvVar]) -> PodTemplateSpec {
    let pod = template.spec.get_or_insert_default();
    for container in pod.containers.iter_mut().chain(pod.init_containers.iter_mut().flatten()) {
        let own = container.env.take().unwrap_or_default();
        container.env = Some(event_vars.iter().cloned().chain(own).collect());
        // The API server defaults this field to `File`, so always override it. With `FallbackToLogsOnError`, the
        // termination message file still takes precedence.
        container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
    }
    pod.restart_policy = Some("Never".to_owned());
    if pod.service_account_name.is_none() {
        pod.automount_service_account_token.get_or_insert(false);
    }
    template
}

#[cfg(test)]
mod tests;
