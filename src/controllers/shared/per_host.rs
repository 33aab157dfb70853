//! Runs a hook with `oncePerHost` for only one of the failovers that a dead host causes.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use baton_client::render::hosts::host_of;
use jiff::Timestamp;
use tokio::time::Instant;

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

/// The recent calls of `oncePerHost` hooks that have not failed, each with its cluster. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostCalls(Arc<Mutex<BTreeMap<Subject, (String, Instant)>>>);

/// The calls that stand for each other: by namespace, host, hook and event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject(String, String, String, Event);

impl Subject {
    pub(crate) fn of(cluster: &ClusterKey, recovery: &Recovery, run: &Run) -> Self {
        Self(cluster.namespace.clone(), recovery.old_primary.host().to_owned(), run.hook.clone(), run.on)
    }
}

impl HostCalls {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Subject, (String, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves the call for `cluster`, or returns the cluster that has it. No cluster waits for the outcome of another's
    /// call, because that would delay its later hooks.
    pub(crate) fn reserve(&self, subject: Subject, cluster: &str) -> Result<(), String> {
        let mut calls = self.lock();
        calls.retain(|_, (_, at)| at.elapsed() < INCIDENT);
        let holder = calls.entry(subject).or_insert_with(|| (cluster.to_owned(), Instant::now())).0.clone();
        drop(calls);
        if holder == cluster { Ok(()) } else { Err(holder) }
    }

    /// Lets the next cluster make a call that has failed for `cluster`.
    pub(crate) fn release(&self, subject: &Subject, cluster: &str) {
        self.lock().retain(|other, (holder, _)| other != subject || holder != cluster);
    }
}

/// Returns the name of `own`, and those of the other clusters in its namespace whose primary is down on `host`, or has
/// recently been replaced there.
pub(crate) fn affected(clusters: &Known, own: &ClusterKey, host: &str, now: Timestamp) -> Vec<String> {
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
    async fn call_belongs_to_one_cluster_of_a_host_until_it_fails_or_the_incident_is_over() {
        let calls = HostCalls::default();
        let holder = |host, cluster| calls.reserve(subject(host), cluster).err().unwrap_or_default();
        assert_eq!([holder("x", "a"), holder("x", "b"), holder("y", "b"), holder("x", "a")], ["", "a", "", ""]);
        calls.release(&subject("x"), "b");
        assert_eq!(holder("x", "c"), "a");
        calls.release(&subject("x"), "a");
        assert_eq!([holder("x", "b"), holder("x", "c")], ["", "b"]);
        tokio::time::advance(INCIDENT).await;
        assert_eq!(holder("x", "c"), "");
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
