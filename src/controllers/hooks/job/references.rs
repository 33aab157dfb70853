//! Keeps `$(NAME)` in a hook's container from turning a variable into code.
//!
//! The kubelet pastes the value of `$(NAME)` into `command`, `args`, `env` and probes, and Baton cannot know which program
//! parses the result. So each such reference points to a copy of the variable that has no shell syntax. The variable itself
//! keeps the exact text.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Container;

use crate::{
    core::failover::hook::text::{SENTENCES, plain},
    k8s::jobs::pod::text as variable,
};

/// Name prefix of the copy of a hook variable that has no shell syntax.
const COPY: &str = "BATON_PLAIN_";

/// Points the container's `$(NAME)` references to plain copies, without shell syntax, of the event variables in `event_vars`.
/// Defines the copies that are used.
///
/// The container's `env` must begin with `event_vars`. A variable that has no shell syntax needs no copy.
pub(super) fn make_plain(container: &mut Container, event_vars: &[(&str, String)]) {
    let differs = |(name, value): &(&str, String)| {
        let copy = plain(value, SENTENCES.contains(name));
        (copy != *value).then(|| ((*name).to_owned(), ((*name).to_owned(), copy)))
    };
    let mut copies = Copies { by_name: event_vars.iter().filter_map(differs).collect(), used: BTreeMap::new() };
    for own in container.env.iter_mut().flatten().skip(event_vars.len()) {
        // `value: $(NAME)` only renames a variable. The new name keeps the exact text, and is guarded like the old one.
        let source = own.value.as_deref().and_then(|value| value.strip_prefix("$(")?.strip_suffix(')'));
        if let Some(copy) = source.and_then(|name| copies.by_name.get(name)).cloned() {
            copies.by_name.insert(own.name.clone(), copy);
        } else {
            own.value.iter_mut().for_each(|value| copies.redirect(value));
            copies.by_name.remove(&own.name);
        }
    }
    let probes = [&mut container.startup_probe, &mut container.liveness_probe, &mut container.readiness_probe];
    let probes = probes.into_iter().filter_map(|probe| probe.as_mut()?.exec.as_mut()?.command.as_mut());
    let lists = container.command.iter_mut().chain(&mut container.args).chain(probes);
    lists.flatten().for_each(|word| copies.redirect(word));
    let env = container.env.take().unwrap_or_default();
    let copies = copies.used.into_iter().map(|(name, value)| variable(&name, value));
    container.env = Some(copies.chain(env).collect());
}

/// The copies without shell syntax of one container's hook variables.
struct Copies {
    /// For each environment variable that holds shell syntax: the original hook variable, and its value without that
    /// syntax.
    by_name: BTreeMap<String, (String, String)>,
    /// Names and values of the copies that are referenced.
    used: BTreeMap<String, String>,
}

impl Copies {
    /// Rewrites the references in `text`. Like the kubelet, it reads `$$` as an escape and ends a name at the first `)`.
    fn redirect(&mut self, text: &mut String) {
        let (mut result, mut rest) = (String::with_capacity(text.len()), text.as_str());
        while let Some((before, after)) = rest.split_once('$') {
            result.extend([before, "$"]);
            rest = after;
            if let Some(after) = rest.strip_prefix('$') {
                result.push('$');
                rest = after;
            } else if let Some(reference) = rest.strip_prefix('(') {
                let Some((name, after)) = reference.split_once(')') else { break };
                let copy = self.by_name.get(name).map(|(original, value)| {
                    let copy = format!("{COPY}{original}");
                    self.used.entry(copy.clone()).or_insert_with(|| value.clone());
                    copy
                });
                result.extend(["(", copy.as_deref().unwrap_or(name), ")"]);
                rest = after;
            }
        }
        result.push_str(rest);
        *text = result;
    }
}
