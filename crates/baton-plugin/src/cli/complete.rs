//! Completes `kubectl baton <TAB>`. kubectl passes the typed words, of which the last is incomplete, and reads one
//! candidate per line: <https://github.com/kubernetes/sample-cli-plugin#shell-completion>.

use std::{collections::BTreeMap, time::Duration};

use baton_api::v1alpha1::MysqlCluster;
use clap::{Arg, Command, CommandFactory};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, ResourceExt, api::ListParams, config::Kubeconfig};

use super::Plugin;
use crate::{Access, Target};

/// Longest time for which the shell waits for the API server.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The meaning of the complete words.
struct Typed<'a> {
    command: &'a Command,
    /// The argument whose value comes next.
    next: Option<&'a Arg>,
    flags: BTreeMap<&'a str, &'a str>,
}

/// Returns the candidates, and then the directive that tells the shell whether to offer file names.
pub(super) async fn answer(words: &[String]) -> String {
    let mut root = Plugin::command();
    root.build();
    let (prefix, before) = words.split_last().map_or(("", words), |(last, before)| (last.as_str(), before));
    let typed = read(&root, before);
    let mut lines: Vec<String> = match typed.next.map(|arg| (arg.get_id().as_str(), arg)) {
        _ if prefix.starts_with('-') => {
            typed.command.get_arguments().filter_map(|arg| Some(format!("--{}", arg.get_long()?))).collect()
        }
        Some(("file" | "kubeconfig", _)) => return ":0\n".to_owned(),
        Some((kind @ ("cluster" | "target" | "namespace" | "context"), _)) => {
            tokio::time::timeout(TIMEOUT, names(kind, &typed.flags)).await.ok().flatten().unwrap_or_default()
        }
        Some((_, arg)) => arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect(),
        None => typed.command.get_subcommands().map(|command| command.get_name().to_owned()).collect(),
    };
    lines.retain(|line| line.starts_with(prefix));
    lines.push(":4\n".to_owned());
    lines.join("\n")
}

fn read<'a>(mut command: &'a Command, words: &'a [String]) -> Typed<'a> {
    let (mut words, mut flags, mut position) = (words.iter().map(String::as_str), BTreeMap::new(), 0);
    while let Some(word) = words.next() {
        if let Some((flag, value)) = flag_with_value(command, word) {
            let Some(value) = value.or_else(|| words.next()) else { return Typed { command, next: Some(flag), flags } };
            flags.insert(flag.get_id().as_str(), value);
        } else if let Some(subcommand) = command.find_subcommand(word) {
            (command, position) = (subcommand, 0);
        } else if !word.starts_with('-') {
            position += 1;
        }
    }
    Typed { command, next: command.get_positionals().nth(position), flags }
}

/// Finds the flag that `word` names, if it takes a value. Returns that value too if it is part of the word.
fn flag_with_value<'a>(command: &'a Command, word: &'a str) -> Option<(&'a Arg, Option<&'a str>)> {
    command.get_arguments().filter(|arg| arg.get_action().takes_values()).find_map(|arg| {
        let rest = match word.strip_prefix("--") {
            Some(long) => long.strip_prefix(arg.get_long()?).filter(|rest| rest.is_empty() || rest.starts_with('='))?,
            None => word.strip_prefix('-')?.strip_prefix(arg.get_short()?)?,
        };
        Some((arg, (!rest.is_empty()).then(|| rest.trim_start_matches('='))))
    })
}

async fn names(kind: &str, flags: &BTreeMap<&str, &str>) -> Option<Vec<String>> {
    let flag = |name: &str| flags.get(name).filter(|it| !it.is_empty()).map(ToString::to_string);
    if kind == "context" {
        let config = flag("kubeconfig").map_or_else(Kubeconfig::read, Kubeconfig::read_from).ok()?;
        return Some(config.contexts.into_iter().map(|context| context.name).collect());
    }
    let kubeconfig = flag("kubeconfig").map(Into::into);
    let access =
        Access::new(Target { kubeconfig, context: flag("context"), namespace: flag("namespace") }).await.ok()?;
    if kind == "namespace" {
        let found = Api::<Namespace>::all(access.client).list_metadata(&ListParams::default()).await.ok()?;
        return Some(found.iter().map(ResourceExt::name_any).collect());
    }
    let found = access.api::<MysqlCluster>().list_metadata(&ListParams::default()).await.ok()?;
    Some(found.iter().map(ResourceExt::name_any).collect())
}
