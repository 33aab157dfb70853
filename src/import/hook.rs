//! Scripts that ran on the machine of the old program, as hooks that run in a container.

mod container;
mod passwords;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::EnvVar;

use super::{Options, report::Told};
use crate::api::{
    common::Duration,
    mysql_cluster::{
        Hook,
        hooks::{FailurePolicy, HookEvent, JobHook},
    },
};

/// Most hooks of a cluster, and the longest command: what the schema allows.
const HOOKS_MAX: usize = 32;
const COMMAND_LEN_MAX: usize = 4096;
/// Longest run of a hook, as where nobody says another.
const TIMEOUT: Duration = Duration::from_ms(60_000);

/// A script and when it runs.
#[derive(Debug)]
pub(super) struct Script {
    /// The setting that has it.
    pub(super) setting: &'static str,
    /// Name of the hook.
    pub(super) name: String,
    /// Events that run it.
    pub(super) on: Vec<HookEvent>,
    /// Its failure refuses the operation.
    pub(super) aborts: bool,
    /// Automatic failover is unsafe without it.
    pub(super) required: bool,
    /// The next one waits for it.
    pub(super) waits: bool,
    /// The program that reads it.
    pub(super) shell: String,
    /// The part that the user wrote.
    pub(super) source: String,
    /// The script, or why it cannot run like that.
    pub(super) text: Result<String, String>,
    /// Additional variables.
    pub(super) env: Vec<EnvVar>,
}

/// The hooks for `scripts`, as far as they can be such. `passwords` are those in the file's other settings.
pub(super) fn hooks(scripts: Vec<Script>, passwords: &[&str], options: &Options, told: &mut Told) -> Vec<Hook> {
    let mut hooks: Vec<Hook> = Vec::new();
    let mut made: BTreeMap<&'static str, Vec<String>> = BTreeMap::new();
    let mut left_out = false;
    for script in scripts {
        let (setting, name, required) = (script.setting, script.name.clone(), script.required);
        let names = made.entry(setting).or_default();
        let mut works = false;
        match options.hook_image.as_ref().map(|image| (image, command(&script, hooks.len(), passwords, options))) {
            None => left_out = true,
            Some((_, Err(problem))) => {
                left_out = true;
                told.note(setting, format!("left out {name}: {problem}"));
            }
            Some((image, Ok(command))) => {
                let obstacle = container::obstacle(&script.source);
                works = obstacle.is_none();
                if let Some(obstacle) = obstacle {
                    let effect = if script.aborts { "fail and refuse every operation that runs it" } else { "fail" };
                    told.note(setting, format!("{name} is likely to {effect}: {obstacle}"));
                }
                names.push(name);
                hooks.push(hook(script, command, image));
            }
        }
        if required && !works {
            told.lose_safeguard(setting);
        }
    }
    for (setting, names) in made {
        told.value(setting, if names.is_empty() { "left out".to_owned() } else { names.join(", ") });
    }
    if !hooks.is_empty() {
        told.next.push(format!(
            "hooks: review the commands ({}), also for passwords. They run without root in a container that has only what its \
             image has, each for {TIMEOUT} at most; an exit code other than 0 is a failure. The chart needs jobs.enabled=true",
            hooks.len()
        ));
    }
    if left_out {
        let text = match options.hook_image {
            None => {
                "hooks: all commands are left out: give --hook-image with an image that has your scripts. What led clients to \
                 a new primary must do so again, or spec.routing instead"
            }
            Some(_) => "hooks: some commands are left out, see above",
        };
        told.next.push(text.to_owned());
    }
    hooks
}

/// Returns the argument for the hook's shell, or why the script cannot become a hook. `count`: hooks made so far.
fn command(script: &Script, count: usize, known: &[&str], options: &Options) -> Result<String, String> {
    if count >= HOOKS_MAX {
        return Err(format!("a cluster has {HOOKS_MAX} hooks at most"));
    }
    let command = container::argument(script.text.as_ref().map_err(String::clone)?);
    if command.len() > COMMAND_LEN_MAX {
        return Err(format!("it is longer than {COMMAND_LEN_MAX} characters; put it into the image"));
    }
    if !options.passwords && passwords::found_in(&script.source, known) {
        return Err(
            "it seems to have a password, which every reader of the MysqlCluster would see; put that into a Secret \
                    that job.envFrom names, or give --with-passwords"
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
    }
}
