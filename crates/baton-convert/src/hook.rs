//! Conversion of scripts that ran on the orchestrator or MHA host to hooks that run in a container.

mod container;
mod passwords;

use std::collections::BTreeMap;

use baton_api::v1alpha1::{
    common::Duration,
    mysql_cluster::{
        Hook,
        hooks::{FailurePolicy, HookEvent, JobHook},
    },
};
use k8s_openapi::api::core::v1::EnvVar;

use super::{Options, report::ReportBuilder};

/// Limits from the `MysqlCluster` schema: the number of hooks and the length of a command.
const HOOKS_MAX: usize = 32;
const COMMAND_LEN_MAX: usize = 4096;
/// Timeout of an imported hook. It equals the default hook timeout.
const TIMEOUT: Duration = Duration::from_ms(60_000);

/// A script to convert, and the events that run it.
#[derive(Debug)]
pub(super) struct Script {
    /// Setting that defines the script.
    pub(super) setting: &'static str,
    /// Name of the hook.
    pub(super) name: String,
    /// Events that run the script.
    pub(super) on: Vec<HookEvent>,
    /// Whether a failure of the script aborts the failover or switchover.
    pub(super) aborts: bool,
    /// Whether automatic failover is unsafe without the script.
    pub(super) required: bool,
    /// Whether the next hook waits for this one.
    pub(super) waits: bool,
    /// Shell that interprets the script.
    pub(super) shell: String,
    /// The part of the script that the user wrote.
    pub(super) source: String,
    /// The complete script, or the reason why it cannot be converted.
    pub(super) text: Result<String, String>,
    /// Additional environment variables.
    pub(super) env: Vec<EnvVar>,
}

/// Converts `scripts` to hooks and reports those that cannot be converted. `passwords` are the passwords in the file's
/// other settings.
pub(super) fn hooks(
    scripts: Vec<Script>,
    passwords: &[&str],
    options: &Options,
    report: &mut ReportBuilder,
) -> Vec<Hook> {
    let mut hooks: Vec<Hook> = Vec::new();
    let mut generated: BTreeMap<&'static str, Vec<String>> = BTreeMap::new();
    let mut left_out = false;
    for script in scripts {
        let (setting, name, required) = (script.setting, script.name.clone(), script.required);
        let names = generated.entry(setting).or_default();
        let mut works = false;
        match options.hook_image.as_ref().map(|image| (image, command(&script, hooks.len(), passwords, options))) {
            None => left_out = true,
            Some((_, Err(problem))) => {
                left_out = true;
                report.note(setting, format!("omitted {name}: {problem}"));
            }
            Some((image, Ok(command))) => {
                let obstacle = container::obstacle(&script.source);
                works = obstacle.is_none();
                if let Some(obstacle) = obstacle {
                    let effect =
                        if script.aborts { "fail and abort every failover or switchover that runs it" } else { "fail" };
                    report.note(setting, format!("{name} is likely to {effect}: {obstacle}"));
                }
                names.push(name);
                hooks.push(hook(script, command, image));
            }
        }
        if required && !works {
            report.lose_safeguard(setting);
        }
    }
    for (setting, names) in generated {
        report.value(setting, if names.is_empty() { "omitted".to_owned() } else { names.join(", ") });
    }
    if !hooks.is_empty() {
        report.next.push(format!(
            "hooks: review the imported commands ({}), and check them for passwords. Each runs as a non-root user in \
             the hook image with a timeout of {TIMEOUT}, and fails on a nonzero exit code. Set jobs.enabled=true and \
             jobs.waiting=2 in the Helm chart",
            hooks.len()
        ));
    }
    if left_out {
        let text = match options.hook_image {
            None => {
                "hooks: all commands were omitted; pass --hook-image with an image that contains your scripts. If a \
                 script routed clients to the new primary, import it or configure spec.routing instead"
            }
            Some(_) => "hooks: some commands were omitted; see the notes above",
        };
        report.next.push(text.to_owned());
    }
    hooks
}

/// Returns the argument for the hook's shell, or the reason why the script cannot become a hook. `count` is the number
/// of hooks generated so far.
fn command(script: &Script, count: usize, known: &[&str], options: &Options) -> Result<String, String> {
    if count >= HOOKS_MAX {
        return Err(format!("a cluster is limited to {HOOKS_MAX} hooks"));
    }
    let command = container::argument(script.text.as_ref().map_err(String::clone)?);
    if command.len() > COMMAND_LEN_MAX {
        return Err(format!(
            "the command is longer than {COMMAND_LEN_MAX} characters; move it to a script in the hook image"
        ));
    }
    if !options.passwords && passwords::found_in(&script.source, known) {
        return Err(
            "the command seems to contain a password, which every reader of the MysqlCluster would see; move the \
             password to a Secret in job.envFrom, or pass --with-passwords"
                .to_owned(),
        );
    }
    Ok(command)
}

fn hook(script: Script, text: String, image: &str) -> Hook {
    Hook {
        name: script.name,
        events: script.on,
        on: Vec::new(),
        failure_policy: if script.aborts { FailurePolicy::Abort } else { FailurePolicy::Ignore },
        wait: script.waits,
        timeout: TIMEOUT,
        retries: 0,
        http: None,
        sql: None,
        dns: None,
        job: Some(JobHook {
            image: image.to_owned(),
            command: vec![script.shell, "-c".to_owned(), text],
            args: Vec::new(),
            env: script.env,
            env_from: Vec::new(),
            service_account_name: None,
        }),
        pod_template_name: None,
        when_unreachable: None,
        once_per_host: None,
        prestart: script.aborts.then_some(true),
    }
}
