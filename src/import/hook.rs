//! Scripts that ran on the machine of the old program, as hooks that run in a container.

use std::collections::BTreeMap;

use regex::Regex;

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
/// What a command with a password, or an address that is as good as one, looks like. One that only names a variable does not.
const PASSWORD: &str = r#"(?ix) (passw(or)?d | pwd | secret | token | [?&]key ) ["']? \s* [=:] \s* ["']? [^\s"'$<{(]
    | --[\w-]* (passw(or)?d | pwd | secret | token) \s+ ["']? [^\s"'$<{(-] | bearer \s+ [^\s"'$<{(]
    | :// [^/\s:@]+ : [^/\s@$]+ @ | mysql\w* \s ([^|;&]* \s)? (?-i:-p) ["']? [^\s"'$-]
    | \s (-u | --user) [\s=]* ["']? [^\s:"'$]+ : [^\s"'$/{] | hooks\.slack\.com/services/."#;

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
    /// The next one waits for it.
    pub(super) waits: bool,
    /// The program that reads it.
    pub(super) shell: String,
    /// The script, or why it cannot run like that.
    pub(super) text: Result<String, String>,
}

/// The hooks for `scripts`, as far as they can be such.
pub(super) fn hooks(scripts: Vec<Script>, options: &Options, told: &mut Told) -> Vec<Hook> {
    let mut hooks: Vec<Hook> = Vec::new();
    let mut made: BTreeMap<&'static str, Vec<String>> = BTreeMap::new();
    let mut left_out = false;
    for script in scripts {
        let text = match &script.text {
            _ if hooks.len() >= HOOKS_MAX => Err(format!("a cluster has {HOOKS_MAX} hooks at most")),
            Ok(text) => problem(text, options.passwords).map_or_else(|| Ok(text.clone()), Err),
            Err(problem) => Err(problem.clone()),
        };
        let names = made.entry(script.setting).or_default();
        if let (Some(image), Ok(text)) = (&options.hook_image, &text) {
            names.push(script.name.clone());
            hooks.push(hook(script, text.clone(), image));
            continue;
        }
        left_out = true;
        told.unasked |= script.aborts && script.on.contains(&HookEvent::PreFailover);
        if let (Some(_), Err(problem)) = (&options.hook_image, text) {
            told.note(script.setting, format!("left out {}: {problem}", script.name));
        }
    }
    for (setting, names) in made {
        told.value(setting, if names.is_empty() { "left out".to_owned() } else { names.join(", ") });
    }
    if !hooks.is_empty() {
        told.next.push(format!(
            "hooks: look through the commands ({}). They run in a container that has nothing of the old machine but what its \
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
    if told.unasked && options.automatic {
        told.next.push(
            "a command that may refuse a failover is left out: Baton only watches, in spite of --automatic".to_owned(),
        );
    }
    hooks
}

/// Why a script is no hook.
fn problem(text: &str, passwords: bool) -> Option<String> {
    if text.len() > COMMAND_LEN_MAX {
        return Some(format!("it is longer than {COMMAND_LEN_MAX} characters; put it into the image"));
    }
    let secret = !passwords && Regex::new(PASSWORD).map_or(true, |pattern| pattern.is_match(text));
    secret.then(|| {
        "it seems to have a password, which everybody could read who may read the cluster; put it into a Secret that \
         job.envFrom names, or give --with-passwords"
            .to_owned()
    })
}

fn hook(script: Script, text: String, image: &str) -> Hook {
    Hook {
        name: script.name,
        events: Vec::new(),
        on: script.on,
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
            env: Vec::new(),
            env_from: Vec::new(),
            service_account_name: None,
        }),
        pod_template_name: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_with_passwords_are_told_from_others() {
        for text in [
            "mysql -h db -ptop -e 'select 1'",
            "mysql --password=top",
            "curl -u ada:top https://x.example",
            "curl -H 'Authorization: Bearer abc' x",
            "curl https://ada:top@x.example/",
            "curl 'https://chat.example/send?access_token=abc'",
            "curl https://hooks.slack.com/services/T0/B0/x",
            "PASSWORD=top /scripts/move",
            "/scripts/move --api-token top",
        ] {
            assert!(problem(text, false).is_some(), "{text}");
            assert_eq!(problem(text, true), None);
        }
        for text in [
            "logger -t mysql 'lost {failedHost}'",
            "mysql -p\"$PASSWORD\" -e 'select 1'",
            "mysql -h db -P3306 --port 3306 -e 'select 1'",
            "curl -u \"$ACCOUNT\" https://x.example:8080/",
            "mkdir -p /var/log/x; /scripts/move \"${ORC_FAILED_HOST}\":\"${ORC_FAILED_PORT}\"",
            "/scripts/move --token-file=/secret/x",
        ] {
            assert_eq!(problem(text, false), None, "{text}");
        }
    }
}
