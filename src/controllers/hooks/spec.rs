//! Validates `spec.hooks` and `spec.variables`. A mistake in a hook fails only that hook.

use std::collections::BTreeMap;

use baton_client::records::translate::read_event;
use regex::bytes::{Regex, RegexBuilder};

use crate::{
    controllers::model::desired::HookSettings,
    core::{
        failover::hook::variables::{built_in, variable_name},
        model::hook::HookSpec,
    },
    k8s::names::invalid_in_hook,
    v1alpha1::{
        MysqlClusterSpec,
        mysql_cluster::{
            Hook,
            hooks::{FailurePolicy, HttpHook, JobHook},
        },
    },
};

/// Start of a reference to a key of an `http` hook's Secret.
pub(crate) const SECRET_PREFIX: &str = "secret.";
/// Maximum length of a value in `spec.variables`, in bytes.
const VALUE_LEN_MAX: usize = 1024;
/// Maximum size of a compiled `http.expect`, in bytes.
const PATTERN_MAX: usize = 1 << 20;

/// Returns the hooks and their further variables, or the reason why a variable is invalid.
pub(crate) fn settings(spec: &MysqlClusterSpec) -> Result<HookSettings, String> {
    let mut variables = BTreeMap::new();
    for (key, value) in &spec.variables {
        let name = variable_name(key);
        if value.len() > VALUE_LEN_MAX || value.contains('\0') {
            return Err(format!("spec.variables: the value of {key:?} has a NUL or more than {VALUE_LEN_MAX} bytes"));
        }
        if variables.insert(name.clone(), value.clone()).is_some() {
            return Err(format!("spec.variables: {key:?} and another key both become {name}; rename one"));
        }
    }
    Ok(HookSettings { list: spec.hooks.clone(), variables })
}

/// Converts the hooks to the core's settings.
pub(crate) fn wanted(settings: &HookSettings) -> Vec<HookSpec> {
    let wanted = |hook: &Hook| HookSpec {
        name: hook.name.clone(),
        on: hook.runs_on().map(read_event).collect(),
        aborts: hook.failure_policy == FailurePolicy::Abort,
        waits: hook.wait,
        never: invalid_in_hook(hook)
            .or_else(|| unsafe_shell_reference(hook))
            .or_else(|| unknown_variable(hook, &settings.variables))
            .or_else(|| expectation(hook.http.as_ref()?.expect.as_ref()?).err()),
    };
    settings.list.iter().map(wanted).collect()
}

/// Compiles `http.expect`.
pub(crate) fn expectation(pattern: &str) -> Result<Regex, String> {
    let compiled = RegexBuilder::new(pattern).size_limit(PATTERN_MAX).build();
    compiled.map_err(|_| format!("http.expect is not a supported regular expression: {pattern}"))
}

/// Returns an error message if a SQL or HTTP hook refers to an unknown variable. The CRD's validation rules cannot
/// detect that.
pub(crate) fn unknown_variable(hook: &Hook, further: &BTreeMap<String, String>) -> Option<String> {
    let has_secret = hook.http.as_ref().is_some_and(|http| http.secret_name.is_some());
    let is_known = |name: &str| {
        built_in().any(|known| known == name)
            || further.contains_key(name)
            || has_secret && name.starts_with(SECRET_PREFIX)
    };
    let sql = hook.sql.iter().flat_map(|sql| sql.params.iter().map(String::as_str));
    let unknown = sql.chain(hook.http.iter().flat_map(references)).find(|name| !is_known(name))?;
    let fix = if unknown.starts_with(SECRET_PREFIX) { "; set http.secretName" } else { "" };
    Some(format!("hook {} refers to the unknown variable {unknown}{fix}", hook.name))
}

/// Returns the names of all `$(NAME)` references in a request.
pub(super) fn references(http: &HttpHook) -> impl Iterator<Item = &str> {
    http.headers.values().chain(&http.body).chain([&http.url]).flat_map(|text| referenced_names(text))
}

/// Returns the reason why a hook must never be run if its `sh -c` script uses `$(NAME)` where `"$NAME"` is meant.
///
/// Only the common forms are recognized. Safety does not depend on this check, because a `$(NAME)` reference always
/// expands to text without shell syntax.
pub(crate) fn unsafe_shell_reference(hook: &Hook) -> Option<String> {
    let name = referenced_names(script(hook.job.as_ref()?)?)
        .find(|name| name.starts_with("BATON_") || name.starts_with("ORC_"))?;
    Some(format!("the shell script uses $({name}), which would run the value as code; write \"${name}\" instead"))
}

/// Returns the script that a shell would run, as in `sh -c SCRIPT` or `bash -euo pipefail -c SCRIPT`, also after a
/// wrapper such as `env` or `timeout 5`. The words after the script are only its arguments.
fn script(job: &JobHook) -> Option<&str> {
    let words = || job.command.iter().chain(&job.args).map(String::as_str);
    let is_shell = |word: &str| matches!(word.rsplit('/').next(), Some("sh" | "bash" | "dash" | "ash" | "zsh" | "ksh"));
    let shell = words().position(is_shell);
    let mut words = words().skip(shell.map_or(0, |at| at.saturating_add(1)));
    let mut has_script_flag = false;
    loop {
        let word = words.next()?;
        let Some(flags) = word.strip_prefix('-') else { return has_script_flag.then_some(word) };
        // No shell is named, so the program may be the image's entrypoint. Flags that a shell does not have, such as
        // `-cluster`, show that it is not a shell.
        if shell.is_none() && !flags.chars().all(|flag| "ceiloux".contains(flag)) {
            return None;
        }
        if !flags.starts_with('-') {
            has_script_flag |= flags.contains('c');
            if flags.contains('o') {
                words.next();
            }
        }
    }
}

/// Returns the names of all `$(NAME)` references in `text`.
pub(crate) fn referenced_names(text: &str) -> impl Iterator<Item = &str> {
    text.split("$(").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0))
}
