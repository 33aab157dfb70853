//! `baton job`: the commands that failover Jobs, export Jobs and the archiver run, and the operator's flags that configure Job pods.

use std::{io, path::PathBuf, process::ExitCode};

use clap::Subcommand;
use rustix::process::getuid;
use tokio::runtime::Builder;

use super::{
    LeaseTier, LogFormat,
    export::{self, Export},
    fail,
    instance::Control,
    runtime::{block_on, block_on_with, exit_code, start_logging},
};
use crate::{
    core::failover::recovery::Phase,
    jobs::{
        archive,
        failover::{self, JobError, JobOutcome, Settings},
        waiting,
    },
    k8s::jobs::{
        options::{Metadata, Placement, PodOptions, PodSecurityContext, ResourceRequirements, parse},
        pod::Setup,
    },
    operator::JobSettings,
};

/// Exit code: the Job lost its executor lease, and another executor continues the failover.
const EXIT_LEASE_LOST: u8 = 3;
/// Exit code: the failover failed or was refused.
const EXIT_FAILED: u8 = 4;

#[derive(Debug, Subcommand)]
pub(super) enum Job {
    /// Execute or complete a failover that the operator has delegated to this Job.
    ///
    /// Logs each step of the failover. Exit codes: 0 success or nothing to do; 1 the Job could not execute the
    /// failover; 2 usage error; 3 the Job lost its executor lease and another executor continues; 4 the failover failed
    /// or was refused.
    Failover(Failover),
    /// Export a server's errant transactions as a binary log with a JSON manifest.
    ///
    /// Set the MySQL account in BATON_USERNAME and BATON_PASSWORD.
    Export(Box<Export>),
    /// Copy a cluster's binary log to its backup repository. The operator sends the servers and the repository.
    Archive(Archive),
    /// Wait for failovers or hooks from the operator, so that no pod has to start during an outage.
    Wait(Wait),
}

#[derive(Debug, clap::Args)]
pub(super) struct Wait {
    /// Execute the failovers of this namespace. Default: run hooks.
    #[arg(long, value_name = "NAMESPACE")]
    failovers_in: Option<String>,
    /// Duration of the executor lease of each failover: Fast 3s, Standard 6s, Relaxed 15s.
    #[arg(long, default_value = "Fast", ignore_case = true)]
    lease_tier: LeaseTier,
    /// Name of this pod, used in its executor identity.
    #[arg(long, env = "POD_NAME", default_value = "baton-job")]
    pod_name: String,
    #[command(flatten)]
    control: Control,
}

#[derive(Debug, clap::Args)]
pub(super) struct Archive {
    /// Directory in which a segment is collected. It needs room for the largest transaction.
    #[arg(long, env = "BATON_SPOOL_DIR", default_value = "/var/spool/baton")]
    spool_dir: PathBuf,
    /// File in which to save the repository's settings and secrets for `baton repository`.
    #[arg(long, env = "BATON_REPOSITORY_FILE")]
    repository_file: Option<PathBuf>,
    #[command(flatten)]
    control: Control,
}

#[derive(Debug, clap::Args)]
pub(super) struct Failover {
    /// Name of the MysqlFailover.
    name: String,
    /// Namespace of the MysqlFailover.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    namespace: String,
    /// Duration of this Job's executor lease, which determines how quickly the operator takes over if the Job dies:
    /// Fast 3s, Standard 6s, Relaxed 15s.
    #[arg(long, env = "BATON_LEASE_TIER", default_value = "Fast", ignore_case = true)]
    lease_tier: LeaseTier,
    /// Log level or filter, for example info or baton=debug,warn.
    #[arg(long, env = "BATON_LOG_LEVEL", default_value = "info")]
    log_level: String,
    /// Log format. auto selects text on a terminal and json otherwise.
    #[arg(long, env = "BATON_LOG_FORMAT", default_value = "text", ignore_case = true)]
    log_format: LogFormat,
    /// Name of this pod, used in its executor identity.
    #[arg(long, env = "POD_NAME", default_value = "baton-job")]
    pod_name: String,
}

/// Operator flags that configure the pods of Jobs.
#[derive(Debug, clap::Args)]
pub(super) struct Pods {
    /// Baton image for failover, export and built-in hook Jobs. If unset, the operator creates no Jobs: it executes
    /// failovers entirely by itself, and hooks and exports cannot run.
    #[arg(long, env = "BATON_JOB_IMAGE")]
    job_image: Option<String>,
    /// Pull policy of the Job image: Always, IfNotPresent or Never. If unset, the Kubernetes default applies.
    #[arg(long, env = "BATON_JOB_PULL_POLICY")]
    job_pull_policy: Option<String>,
    /// Comma-separated image pull Secrets for Jobs.
    #[arg(long, env = "BATON_JOB_PULL_SECRETS", value_delimiter = ',')]
    job_pull_secrets: Vec<String>,
    /// ServiceAccount of the failover Jobs. It must exist in the namespace of each cluster.
    #[arg(long, env = "BATON_JOB_SERVICE_ACCOUNT", default_value = "baton-job")]
    job_service_account: String,
    /// CPU request of Jobs that run the Baton image.
    #[arg(long, env = "BATON_JOB_CPU", default_value = "100m")]
    job_cpu: String,
    /// Memory request of Jobs that run the Baton image.
    #[arg(long, env = "BATON_JOB_MEMORY", default_value = "64Mi")]
    job_memory: String,
    /// Memory limit of Jobs that run the Baton image.
    #[arg(long, env = "BATON_JOB_MEMORY_LIMIT", default_value = "256Mi")]
    job_memory_limit: String,
    /// Additional requests and limits of Jobs that run the Baton image, as JSON: {"limits":{"cpu":"1"}}.
    #[arg(long, env = "BATON_JOB_RESOURCES", value_parser = parse::<ResourceRequirements>)]
    job_resources: Option<ResourceRequirements>,
    /// Requests and limits of the containers of `job` hooks, as JSON. Default: none.
    #[arg(long, env = "BATON_JOB_HOOK_RESOURCES", value_parser = parse::<ResourceRequirements>)]
    job_hook_resources: Option<ResourceRequirements>,
    /// Labels of all Job pods, as JSON: {"sidecar.istio.io/inject":"false"}.
    #[arg(long, env = "BATON_JOB_POD_LABELS", value_parser = parse::<Metadata>)]
    job_pod_labels: Option<Metadata>,
    /// Annotations of all Job pods, as JSON: {"linkerd.io/inject":"disabled"}.
    #[arg(long, env = "BATON_JOB_POD_ANNOTATIONS", value_parser = parse::<Metadata>)]
    job_pod_annotations: Option<Metadata>,
    /// Security context of Job pods, as JSON: {"runAsUser":1000}. With {} the platform or the image sets the user.
    /// Default: user and group 65532, or {} if OpenShift assigned the operator's uid.
    #[arg(long, env = "BATON_JOB_POD_SECURITY_CONTEXT", value_parser = parse::<PodSecurityContext>)]
    job_pod_security_context: Option<PodSecurityContext>,
    /// nodeSelector, tolerations, affinity and priorityClassName of Job pods, as JSON: {"nodeSelector":{"pool":"ops"}}.
    #[arg(long, env = "BATON_JOB_PLACEMENT", value_parser = parse::<Placement>)]
    job_placement: Option<Placement>,
    /// Number of Jobs that wait for failovers in each namespace with clusters, and as many for hooks. With 0, each Job
    /// starts when it is needed.
    #[arg(long, env = "BATON_JOB_WAITING", default_value = "0", value_parser = clap::value_parser!(u8).range(..=5))]
    job_waiting: u8,
}

impl Pods {
    pub(super) fn settings(self, tier: LeaseTier) -> Option<JobSettings> {
        let non_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let options = PodOptions {
            labels: self.job_pod_labels.unwrap_or_default(),
            annotations: self.job_pod_annotations.unwrap_or_default(),
            security_context: self.job_pod_security_context,
            resources: self.job_resources,
            hook_resources: self.job_hook_resources,
            placement: self.job_placement.unwrap_or_default(),
            waiting: self.job_waiting,
        };
        let setup = Setup {
            image: non_empty(self.job_image)?,
            pull_policy: non_empty(self.job_pull_policy),
            pull_secrets: self.job_pull_secrets.into_iter().filter(|name| !name.is_empty()).collect(),
            service_account: self.job_service_account,
            cpu: self.job_cpu,
            memory: self.job_memory,
            memory_limit: self.job_memory_limit,
            options: Some(options.for_operator_uid(Some(getuid().as_raw()))),
        };
        Some(JobSettings { setup, tier: tier.name().to_owned() })
    }
}

pub(super) fn run(job: Job) -> ExitCode {
    match job {
        Job::Failover(failover) => run_failover(failover),
        Job::Export(export) => exit_code(export::run(*export)),
        Job::Wait(args) => exit_code(wait(args)),
        Job::Archive(args) => exit_code(run_archiver(args)),
    }
}

fn wait(Wait { failovers_in, lease_tier, pod_name, control }: Wait) -> io::Result<()> {
    control.start_logging()?;
    let settings = |namespace| Settings { namespace, record: String::new(), timing: lease_tier.timing(), pod_name };
    let has_failovers = failovers_in.is_some();
    let work = waiting::run(control.control_address, control.manager_tls, failovers_in.map(settings));
    if has_failovers { block_on_with(Builder::new_multi_thread().worker_threads(2), work)? } else { block_on(work)? }
}

fn run_archiver(Archive { spool_dir, repository_file, control }: Archive) -> io::Result<()> {
    control.start_logging()?;
    let (address, tls) = (control.control_address, control.manager_tls);
    block_on(archive::run(archive::Settings { address, tls, spool: spool_dir, repository_file }))?
}

fn run_failover(failover: Failover) -> ExitCode {
    if let Err(error) = start_logging(&failover.log_level, failover.log_format.into()) {
        return fail(&error.to_string(), 2);
    }
    let settings = Settings {
        namespace: failover.namespace,
        record: failover.name,
        timing: failover.lease_tier.timing(),
        pod_name: failover.pod_name,
    };
    let outcome = match block_on_with(Builder::new_multi_thread().worker_threads(2), failover::run(settings)) {
        Ok(outcome) => outcome,
        Err(error) => return fail(&error.to_string(), 1),
    };
    match outcome {
        Ok(JobOutcome::Idle(reason)) => {
            tracing::info!(%reason, "this Job has no failover to execute");
            ExitCode::SUCCESS
        }
        Ok(JobOutcome::Executed(record)) if record.phase == Phase::Succeeded => ExitCode::SUCCESS,
        Ok(JobOutcome::Executed(record)) => fail(
            &format!("MysqlFailover {} ended in phase {:?}: {}", record.record, record.phase, record.message),
            EXIT_FAILED,
        ),
        Err(error @ JobError::Lost(_)) => fail(&error.to_string(), EXIT_LEASE_LOST),
        Err(error) => fail(&error.to_string(), 1),
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};
    use regex::Regex;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_pod_options_of_the_chart_reach_the_jobs() {
        let rendered =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chart/everything.yaml")).unwrap();
        let variables = Regex::new(r#"name: BATON_(JOB_\w+)\n +value: (".*")"#).unwrap();
        let flags = variables.captures_iter(&rendered).map(|found| {
            let value: String = serde_json::from_str(&found[2]).unwrap();
            format!("--{}={value}", found[1].to_lowercase().replace('_', "-"))
        });
        let matches = Pods::augment_args(Command::new("baton")).no_binary_name(true).try_get_matches_from(flags);
        let settings = Pods::from_arg_matches(&matches.unwrap()).unwrap().settings(LeaseTier::Fast).unwrap();
        let options = settings.setup.options.unwrap();
        assert_eq!(json!(options.labels), json!({ "sidecar.istio.io/inject": "false" }));
        assert_eq!(json!(options.annotations), json!({ "linkerd.io/inject": "disabled" }));
        assert_eq!(json!(options.security_context), json!({ "runAsUser": 1_234_567 }));
        assert_eq!(json!(options.resources), json!({ "requests": {}, "limits": { "cpu": "500m" } }));
        assert_eq!(json!(options.hook_resources), json!({ "limits": { "memory": "1Gi" } }));
    }
}
