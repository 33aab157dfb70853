//! Conversion of orchestrator's nine command lists, such as `PreFailoverProcesses`, to hooks.

use baton_api::v1alpha1::mysql_cluster::{
    Hook,
    hooks::HookEvent::{
        self, OnFailureDetection, PostFailover, PostIntermediateFailover, PostPrimaryFailover, PostSwitchover,
        PostUnsuccessfulFailover, PreFailover, PreSwitchover,
    },
};

use super::file::File;
use crate::{
    Options,
    hook::{self, Script},
    report::ReportBuilder,
    shell::{COORDINATES, with_variables},
};

/// A command list: its setting, the name prefix of its hooks, their events, and whether a failure aborts the operation.
type List = (&'static str, &'static str, &'static [HookEvent], bool);

/// The command lists, in the order in which orchestrator runs them.
const LISTS: [List; 9] = [
    ("OnFailureDetectionProcesses", "on-failure-detection", &[OnFailureDetection], false),
    ("PreGracefulTakeoverProcesses", "pre-switchover", &[PreSwitchover], true),
    ("PreFailoverProcesses", "pre-failover", &[PreFailover, PreSwitchover], true),
    (TAKE_MASTER, "post-take-master", &[PostPrimaryFailover], false),
    ("PostMasterFailoverProcesses", "post-primary-failover", &[PostPrimaryFailover], false),
    ("PostIntermediateMasterFailoverProcesses", "post-intermediate-failover", &[PostIntermediateFailover], false),
    ("PostFailoverProcesses", "post-failover", &[PostFailover], false),
    ("PostUnsuccessfulFailoverProcesses", "post-unsuccessful-failover", &[PostUnsuccessfulFailover], false),
    ("PostGracefulTakeoverProcesses", "post-switchover", &[PostSwitchover], false),
];
/// Settings that hold a secret.
const PASSWORDS: [&str; 5] =
    ["MySQLTopologyPassword", "MySQLOrchestratorPassword", "HTTPAuthPassword", "ConsulAclToken", "OAuthClientSecret"];
const TAKE_MASTER: &str = "PostTakeMasterProcesses";
/// Shell prelude for `PostTakeMasterProcesses`. These commands receive the new and old primary as `host:port`, both as
/// arguments and in the variables that hold only the host for other commands.
const TAKEN: &str = "set -- \"$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT\" \"$ORC_FAILED_HOST:$ORC_FAILED_PORT\"\n\
                     export ORC_SUCCESSOR_HOST=\"$1\" ORC_FAILED_HOST=\"$2\"\n";

/// Builds the hooks, which are the same for every cluster.
pub(super) fn hooks(file: &File, options: &Options, report: &mut ReportBuilder) -> Vec<Hook> {
    let shell = file.text("ProcessesShellCommand").unwrap_or("bash");
    report.value("ProcessesShellCommand", shell);
    let mut scripts = Vec::new();
    for list in LISTS {
        let (setting, ..) = list;
        let commands = file.texts(setting);
        report.value(setting, "none");
        for (index, command) in commands.iter().enumerate().filter(|(_, command)| !command.trim().is_empty()) {
            let script = script(&list, index + 1, command, shell);
            if options.hook_image.is_some() {
                remarks(setting, &script, report);
            }
            scripts.push(script);
        }
    }
    let passwords: Vec<_> = PASSWORDS.iter().filter_map(|name| file.text(name)).collect();
    hook::hooks(scripts, &passwords, options, report)
}

fn script(list: &List, number: usize, command: &str, shell: &str) -> Script {
    let (setting, name, on, aborts) = *list;
    // A trailing `&` means that orchestrator does not wait for the command. Convert it to `wait: false`, because the
    // container would end when the shell exits and kill a background process.
    let trimmed = command.trim_end();
    let background = trimmed.strip_suffix('&').filter(|rest| !rest.ends_with('&'));
    let command = background.map_or(trimmed, str::trim_end);
    let text = match setting {
        TAKE_MASTER => Ok(format!("{TAKEN}{command}")),
        _ => with_variables(command)
            .map_err(|problem| format!("{problem}; move the command to a script in the hook image")),
    };
    Script {
        setting,
        name: format!("{name}-{number}"),
        on: on.to_vec(),
        aborts: aborts && background.is_none(),
        required: aborts && background.is_none(),
        waits: background.is_none(),
        shell: shell.to_owned(),
        source: command.to_owned(),
        text,
        env: Vec::new(),
    }
}

/// Adds report notes on how a command behaves differently as a hook.
fn remarks(setting: &'static str, script: &Script, report: &mut ReportBuilder) {
    let (name, text) = (&script.name, script.text.as_deref().unwrap_or_default());
    if !script.waits {
        report.note(setting, format!("{name}: the trailing & was converted to wait: false"));
    }
    if text.contains(COORDINATES) {
        report.note(
            setting,
            format!("{name}: Baton does not provide the new primary's binary log coordinates, so the value is empty"),
        );
    }
    if setting == TAKE_MASTER {
        report.note(
            setting,
            "these hooks run after each failover and switchover, with the new and the old primary as arguments",
        );
    }
    if setting == "OnFailureDetectionProcesses" {
        let text = "orchestrator ran these commands for every detected failure; Baton runs them only for a failure that \
             starts an automatic failover, or would if the failover were not blocked. Other failures appear in \
             Events and metrics";
        report.note(setting, text);
    }
}
