//! Counts the operators' writes to the API server and lists what each one changed.

use std::{collections::BTreeMap, time::Duration};

use baton::testing::{
    api_proxy::Written,
    api_server::{Call, Verb},
};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::testbed::{TIMEOUT, Testbed};

/// Time without writes after which the cluster counts as settled. Routine writes follow each other at intervals of a
/// second.
const QUIET: Duration = Duration::from_secs(3);
/// Maximum length of a value in the list of changes, in characters.
const VALUE_MAX: usize = 120;

/// Numbers of API server writes since the fault, excluding Lease renewals.
#[derive(Debug, Clone, Copy, Default)]
pub struct Writes {
    /// Object writes before the first failed server was restarted.
    pub failover: usize,
    /// Object writes after the first failed server was restarted.
    pub after: usize,
    /// Writes of Events.
    pub events: usize,
}

impl Testbed {
    /// Restarts a failed server and records the time of the first such restart.
    pub async fn bring_back(&mut self, index: usize) -> anyhow::Result<()> {
        self.returned.get_or_insert_with(Instant::now);
        self.server_mut(index).restart().await?;
        Ok(())
    }

    /// Returns the writes of all operators so far, oldest first.
    pub fn written(&self) -> Vec<Written> {
        let mut all: Vec<_> = self.pods.iter().flat_map(|pod| pod.api.writes()).collect();
        all.sort_by_key(|one| one.at);
        all
    }

    /// Waits until the operators have stopped writing.
    pub async fn settled(&self) {
        let started = Instant::now();
        let rests = |all: &[Written]| all.last().is_none_or(|last| last.at.elapsed() > QUIET);
        while !rests(&self.written()) && started.elapsed() < TIMEOUT {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Counts the writes since the fault.
    pub fn counted(&self) -> Writes {
        let mut count = Writes::default();
        for one in self.written().iter().filter(|one| one.at >= self.since.1) {
            match self.returned {
                _ if one.call.resource == "events" => count.events += 1,
                Some(at) if one.at >= at => count.after += 1,
                _ => count.failover += 1,
            }
        }
        count
    }

    /// Formats the writes since the fault: the time, the request, and the differences from the previous write of the
    /// same object.
    pub fn listed(&self) -> Vec<String> {
        let mut before = BTreeMap::<(String, String), Value>::new();
        let mut lines = Vec::new();
        for Written { at, call, body } in self.written() {
            let stored = (call.resource.clone(), call.name.clone());
            let old = before.insert(stored, body.clone()).unwrap_or_default();
            let Some(after) = at.checked_duration_since(self.since.1) else { continue };
            let mut changes = Vec::new();
            if call.resource != "events" {
                differences("", &old, &body, &mut changes);
            }
            lines.push(format!("{:>6} ms {}", after.as_millis(), named(&call)));
            lines.extend(changes.into_iter().map(|change| format!("            {change}")));
        }
        lines
    }
}

fn named(call: &Call) -> String {
    let Call { verb, resource, name, subresource, .. } = call;
    let verb = match verb {
        Verb::Create => "create",
        Verb::Delete => "delete",
        Verb::Patch => "patch",
        _ => "replace",
    };
    let part = subresource.as_ref().map(|part| format!("/{part}")).unwrap_or_default();
    format!("{verb} {resource}/{name}{part}")
}

/// Appends the differences between two JSON values to `found`, ignoring `metadata`.
pub fn differences(place: &str, old: &Value, new: &Value, found: &mut Vec<String>) {
    let parts = |value: &Value| match value {
        Value::Object(parts) => parts.iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
        Value::Array(parts) => parts.iter().enumerate().map(|(key, value)| (key.to_string(), value.clone())).collect(),
        _ => BTreeMap::new(),
    };
    if place == "/metadata" {
        return;
    }
    let (before, after) = (parts(old), parts(new));
    if before.is_empty() && after.is_empty() && old != new {
        found.push(format!("{place}: {} became {}", short(old), short(new)));
    }
    for key in before.keys().chain(after.keys().filter(|key| !before.contains_key(*key))) {
        let (old, new) = (before.get(key).unwrap_or(&Value::Null), after.get(key).unwrap_or(&Value::Null));
        differences(&format!("{place}/{key}"), old, new, found);
    }
}

fn short(value: &Value) -> String {
    let text = value.to_string();
    if text.chars().count() <= VALUE_MAX { text } else { text.chars().take(VALUE_MAX).chain("...".chars()).collect() }
}
