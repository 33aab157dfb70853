//! Measures the delay between a hook event and the creation of its Job, as seen by a watch on the API server.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
};

use baton_api::v1alpha1::{LABEL_HOOK, LABEL_RECORD};
use futures::StreamExt;
use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use kube::{
    Api, ResourceExt,
    runtime::{WatchStreamExt, watcher},
};
use serde_json::{Value, json};
use tokio::{
    task::JoinHandle,
    time::{Duration, Instant, sleep},
};

use super::{kubernetes::Kubernetes, statistics::Sample};

/// Hook events, each with the key in the record's `timings` that holds its time. [`GIVEN_UP`] is not a real key.
const EVENTS: &[(&str, &str)] = &[
    ("OnFailureDetection", "recorded"),
    ("PostPrimaryFailover", "writable"),
    ("PostFailover", "completed"),
    ("PostSwitchover", "completed"),
    ("PostUnsuccessfulFailover", GIVEN_UP),
];

/// Placeholder key for the time at which the last step of a failed failover ended.
const GIVEN_UP: &str = "given up";

/// Timeout and polling interval when waiting for Jobs.
const DEADLINE: Duration = Duration::from_secs(5);
const EVERY: Duration = Duration::from_millis(100);

/// Time at which each Job was first seen, by record name and hook name.
type Seen = BTreeMap<(String, String), Timestamp>;

/// Records when each hook Job in a namespace is first seen.
#[derive(Debug)]
pub struct HookJobs {
    seen: Arc<Mutex<Seen>>,
    task: JoinHandle<()>,
}

impl HookJobs {
    /// Watches the Jobs in the namespace of `kubernetes` until the returned value is dropped.
    pub fn watch(kubernetes: &Kubernetes) -> Self {
        let jobs: Api<Job> = Api::namespaced(kubernetes.client().clone(), kubernetes.namespace());
        let seen = Arc::<Mutex<Seen>>::default();
        let noted = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            let mut found = pin!(watcher(jobs, watcher::Config::default()).default_backoff().applied_objects());
            while let Some(job) = found.next().await {
                let Ok(job) = job else { continue };
                let label = |name: &str| job.labels().get(name).cloned().unwrap_or_default();
                let mut noted = noted.lock().unwrap_or_else(PoisonError::into_inner);
                noted.entry((label(LABEL_RECORD), label(LABEL_HOOK))).or_insert_with(Timestamp::now);
            }
        });
        Self { seen, task }
    }

    /// Returns a value for `spec.hooks` with one hook for each event.
    pub fn hooks() -> Value {
        let hook = |(event, _): &(&str, &str)| {
            let job = json!({ "image": "localhost/tools", "command": ["true"] });
            json!({ "name": event.to_lowercase(), "on": [event], "job": job })
        };
        EVENTS.iter().map(hook).collect()
    }

    /// Returns the milliseconds from each event of the failover `name` until its Job was seen. `record` is the
    /// failover's status. Jobs that do not appear before the timeout are omitted.
    pub async fn wait_ms(&self, name: &str, record: &Value) -> Vec<(&'static str, f64)> {
        let (started, happened_ms) = (Instant::now(), happened_ms(record));
        loop {
            let found = self.delays_ms(name, record, &happened_ms);
            if found.len() == happened_ms.len() || started.elapsed() > DEADLINE {
                return found;
            }
            sleep(EVERY).await;
        }
    }

    fn delays_ms(&self, name: &str, record: &Value, happened_ms: &[(&'static str, f64)]) -> Vec<(&'static str, f64)> {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let delay = |(event, happened_ms): &(&'static str, f64)| {
            let began: Timestamp = record["startedAt"].as_str()?.parse().ok()?;
            let at = seen.get(&(name.to_owned(), event.to_lowercase()))?;
            Some((*event, at.duration_since(began).as_secs_f64() * 1000.0 - happened_ms))
        };
        happened_ms.iter().filter_map(delay).collect()
    }
}

/// Returns the events that have occurred and for which the record lists a hook, each with its time in milliseconds
/// since the record's start.
fn happened_ms(record: &Value) -> Vec<(&'static str, f64)> {
    let list = |name: &str| record[name].as_array().into_iter().flatten();
    let ended_ms = |step: &Value| Some(step["startedMs"].as_f64()? + step["tookMs"].as_f64()?);
    let at_ms = |time: &str| match time {
        GIVEN_UP if record["phase"] != "Failed" => None,
        GIVEN_UP => list("steps").filter_map(ended_ms).max_by(f64::total_cmp),
        time => record["timings"][time].as_f64(),
    };
    let happened = |(event, time): &(&'static str, &str)| {
        let called = list("hooks").any(|run| run["on"] == *event);
        // The record's start time corresponds to `detected`, when the failure was confirmed.
        Some((*event, at_ms(time).filter(|_| called)? - record["timings"]["detected"].as_f64()?))
    };
    EVENTS.iter().filter_map(happened).collect()
}

impl Drop for HookJobs {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Formats one line per event with the median and maximum delay until its Job existed.
pub fn told(delays_ms: &[(&str, f64)]) -> Vec<String> {
    let line = |(event, _): &(&'static str, &str)| {
        let of = delays_ms.iter().filter(|(of, _)| of == event).map(|(_, ms)| *ms);
        let Sample { count, median, max, .. } = Sample::of(of)?;
        Some(format!("Job for {event}: {median:.0} ms after the event (max {max:.0} ms, {count} runs)"))
    };
    EVENTS.iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_times_are_derived_from_the_record() {
        let hooks: Value = EVENTS.iter().map(|(event, _)| json!({ "on": event })).collect();
        let steps = json!([{ "startedMs": 20, "tookMs": 70 }, { "startedMs": 60, "tookMs": 10 }]);
        let timings = json!({ "detected": 5, "writable": 65, "completed": 95 });
        let mut record = json!({ "phase": "Succeeded", "hooks": hooks, "steps": steps, "timings": timings });
        let done = [("PostPrimaryFailover", 60.0), ("PostFailover", 90.0), ("PostSwitchover", 90.0)];
        assert_eq!(happened_ms(&record), done);
        record["hooks"] = json!([{ "on": "PostFailover" }]);
        assert_eq!(happened_ms(&record), done[1..2], "only events that have a hook run are listed");

        let timings = json!({ "detected": 5 });
        let record = json!({ "phase": "Failed", "hooks": hooks, "steps": steps, "timings": timings });
        assert_eq!(happened_ms(&record), [("PostUnsuccessfulFailover", 85.0)]);
    }
}
