//! Runs a hook with `oncePerHost` for only one of the failovers that a dead host causes.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use baton_client::render::hosts::host_of;
use jiff::Timestamp;
use tokio::time::Instant;

use super::lock;
use crate::{
    controllers::model::Known,
    core::{
        failover::recovery::Recovery,
        model::{
            hook::{Event, Run},
            id::ClusterKey,
        },
    },
    v1alpha1::MysqlClusterStatus,
};

/// Time within which failovers from one host count as one incident.
const INCIDENT: Duration = Duration::from_secs(300);

/// The calls of `oncePerHost` hooks that are running or have recently succeeded. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostCalls(Arc<Mutex<BTreeMap<Subject, Call>>>);

/// The calls that stand for each other: by namespace, host, hook and event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject(String, String, String, Event);

#[derive(Debug)]
struct Call {
    cluster: String,
    /// Ends with the hook task, so that a call which is never reported blocks no other.
    task: Weak<()>,
    succeeded_at: Option<Instant>,
}

/// The next step of a hook run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Run,
    /// The hook is running for another cluster, and may still fail.
    Wait,
    /// The hook has succeeded for this cluster.
    Skip(String),
}

impl Subject {
    pub(super) fn of(cluster: &ClusterKey, recovery: &Recovery, run: &Run) -> Self {
        Self(cluster.namespace.clone(), recovery.old_primary.host().to_owned(), run.hook.clone(), run.on)
    }
}

impl HostCalls {
    /// Reserves the call for `cluster`, unless another one has it.
    pub(super) fn turn(&self, subject: Subject, cluster: &str, task: &Arc<()>) -> Turn {
        let mut calls = lock(&self.0);
        calls.retain(|_, call| call.succeeded_at.map_or(call.task.strong_count() > 0, |at| at.elapsed() < INCIDENT));
        match calls.get(&subject).filter(|call| call.cluster != cluster) {
            Some(Call { cluster, succeeded_at: Some(_), .. }) => Turn::Skip(cluster.clone()),
            Some(_) => Turn::Wait,
            None => {
                calls.insert(
                    subject,
                    Call { cluster: cluster.to_owned(), task: Arc::downgrade(task), succeeded_at: None },
                );
                Turn::Run
            }
        }
    }

    /// Reports the end of a hook run of `cluster`. After a failure, the next cluster gets its turn.
    pub(super) fn ended(&self, subject: &Subject, cluster: &str, has_succeeded: bool) {
        let mut calls = lock(&self.0);
        match calls.get_mut(subject).filter(|call| call.cluster == cluster) {
            Some(call) if has_succeeded => call.succeeded_at = Some(Instant::now()),
            Some(_) => drop(calls.remove(subject)),
            None => {}
        }
    }
}

/// Returns the name of `own`, and those of the other clusters in its namespace whose primary is down on `host`, or has
/// recently been replaced there.
pub(super) fn affected(clusters: &Known, own: &ClusterKey, host: &str, now: Timestamp) -> Vec<String> {
    let is_affected = |status: &MysqlClusterStatus| {
        let recent =
            status.last_failover.iter().filter(|last| now.duration_since(last.time.0).unsigned_abs() < INCIDENT);
        let down = status
            .servers
            .iter()
            .filter(|it| it.state == "Unreachable" && status.primary.as_ref() == Some(&it.address));
        let mut lost = recent.filter_map(|last| last.from.as_ref()).chain(down.map(|it| &it.address));
        lost.any(|address| host_of(address).as_deref() == Some(host))
    };
    let others = clusters.iter().filter(|(key, _)| key.namespace == own.namespace && *key != own);
    let others = others.filter(|(_, cluster)| cluster.status.as_ref().is_some_and(is_affected));
    [own].into_iter().chain(others.map(|(key, _)| key)).map(|key| key.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn subject(host: &str) -> Subject {
        Subject("prod".to_owned(), host.to_owned(), "chat".to_owned(), Event::PostFailover)
    }

    #[tokio::test(start_paused = true)]
    async fn hook_is_skipped_only_after_it_has_succeeded_for_another_cluster_of_the_host() {
        let (calls, task) = (HostCalls::default(), Arc::new(()));
        let turn = |host, cluster: &str| calls.turn(subject(host), cluster, &task);
        assert_eq!([turn("x", "a"), turn("x", "b"), turn("y", "b")], [Turn::Run, Turn::Wait, Turn::Run]);
        calls.ended(&subject("x"), "a", false);
        assert_eq!([turn("x", "b"), turn("x", "c")], [Turn::Run, Turn::Wait]);
        calls.ended(&subject("x"), "b", true);
        assert_eq!(turn("x", "c"), Turn::Skip("b".to_owned()));
        tokio::time::advance(INCIDENT).await;
        assert_eq!(turn("x", "c"), Turn::Run);
    }

    #[test]
    fn call_of_an_ended_task_blocks_no_other() {
        let calls = HostCalls::default();
        for cluster in ["a", "b"] {
            assert_eq!(calls.turn(subject("x"), cluster, &Arc::new(())), Turn::Run);
        }
    }

    #[test]
    fn affected_clusters_have_a_recent_failover_from_the_host() {
        let key = |namespace: &str, name: &str| ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() };
        let cluster = |from: &str, minute: u8| {
            let time = format!("2027-01-01T00:{minute}:00Z");
            let last = json!({ "record": "r", "time": time, "phase": "Succeeded", "from": from });
            let object = json!({ "metadata": {}, "spec": {}, "status": { "lastFailover": last } });
            Arc::new(serde_json::from_value(object).unwrap())
        };
        let known = Known::from([
            (key("prod", "own"), cluster("x:1", 29)),
            (key("prod", "beside"), cluster("x:2", 29)),
            (key("prod", "earlier"), cluster("x:3", 10)),
            (key("prod", "elsewhere"), cluster("y:1", 29)),
            (key("test", "foreign"), cluster("x:4", 29)),
        ]);
        let now = "2027-01-01T00:30:00Z".parse().unwrap();
        assert_eq!(affected(&known, &key("prod", "own"), "x", now), ["own", "beside"]);
    }
}
