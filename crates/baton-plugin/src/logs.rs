//! `kubectl baton logs`: merges the operator's log lines about a cluster with the logs of the cluster's Jobs, in time
//! order.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use baton_api::v1alpha1::{LABEL_CLUSTER, LABEL_RECORD, LABEL_WAITING};
use baton_client::{deadline::CallError, names::label, render::pods::PodNames};
use baton_core::report::printable;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    api::{ListParams, LogParams},
};
use tokio::time::sleep;

use super::{
    Access, CommandOutcome, PluginError, Session,
    follow::tolerate_transient,
    log_line::{Line, LogFilter, lines, readable},
    resolve::{self, Named},
    session::api_call,
};

/// Polling interval for `--follow`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time before the start of a failover from which logs are shown, so that they include the detection of the failure.
const BEFORE: SignedDuration = SignedDuration::from_secs(60);

/// Location of the operator's pods.
#[derive(Debug, Clone)]
pub struct Operator {
    /// Namespace of the pods. `None` searches all namespaces.
    pub namespace: Option<String>,
    /// Label selector for the pods.
    pub selector: String,
}

/// Arguments of `logs`.
#[derive(Debug, Clone)]
pub struct LogsArgs {
    /// Name of a `MysqlCluster` or a `MysqlFailover`.
    pub target: String,
    /// Location of the operator's pods.
    pub operator: Operator,
    /// Maximum age of the log lines. Ignored if the target is a `MysqlFailover`.
    pub since: SignedDuration,
    /// Whether to keep printing new lines.
    pub follow: bool,
}

/// Prints the merged logs. With `follow`, keeps polling and retries after transient API errors.
///
/// # Errors
/// [`PluginError`] if the target is missing or ambiguous, the pods cannot be listed, or the output cannot be written.
pub async fn run(session: &mut Session, args: &LogsArgs) -> Result<CommandOutcome, PluginError> {
    let namespace = session.access.namespace.clone();
    let mut since = session.now() - args.since;
    let (name, record) = match resolve::find(&session.access, &args.target).await? {
        Named::Cluster(name) => (name, None),
        Named::Record(record) => {
            since = record.began().map_or(since, |began| began - BEFORE);
            (record.spec.cluster_name.clone(), Some(record.name_any()))
        }
    };
    let filter = LogFilter { cluster: format!("{namespace}/{name}"), record };
    let (mut last, mut printed, mut warned) = (BTreeMap::<String, Timestamp>::new(), BTreeSet::new(), false);
    loop {
        let found = read(&session.access, &args.operator, &name, &filter, since).await;
        let found = if args.follow { tolerate_transient(session, &mut warned, found)? } else { Some(found?) };
        let Some(found) = found else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        for problem in found.problems {
            if printed.insert(problem.clone()) {
                session.note(&problem)?;
            }
        }
        // The API server's `sinceTime` has a resolution of one second, so polls overlap. Skip the lines that were
        // already printed.
        let new = |line: &&Line| last.get(&line.pod).is_none_or(|last| line.at > *last);
        let new: Vec<_> = found.lines.iter().filter(new).collect();
        // Read the pods again for each batch, because an address can move to another pod during `--follow`.
        let pods = if new.is_empty() { PodNames::default() } else { session.access.pod_names_of(&name).await };
        for line in &new {
            let text = readable(&line.text, &filter.cluster, &pods.at(Some(line.at)));
            // A closed pipe ends `--follow`.
            super::session::print(&mut session.terminal.out, &printable::line(&format!("{} {text}", line.pod)))?;
        }
        last.extend(new.iter().map(|line| (line.pod.clone(), line.at)));
        if !args.follow {
            return Ok(CommandOutcome::Done);
        }
        since = last.values().copied().max().map_or(since, |newest| newest - SignedDuration::from_secs(5)).max(since);
        sleep(POLL_INTERVAL).await;
    }
}

/// Log lines of several pods in time order, and error messages for the pods whose logs could not be read.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub lines: Vec<Line>,
    pub problems: Vec<String>,
}

/// Reads the operator's lines that match `filter`, and all lines of the matching Jobs, starting at `since`.
pub(super) async fn read(
    access: &Access,
    operator: &Operator,
    cluster: &str,
    filter: &LogFilter,
    since: Timestamp,
) -> Result<Found, PluginError> {
    let mut found = Found::default();
    let operators = operators(access, operator).await?;
    if operators.is_empty() {
        found.problems.push(PluginError::Silent(operator.selector.clone()).to_string());
    }
    // A waiting Job works for many clusters, as the operator does.
    let waiting = ListParams::default().labels(LABEL_WAITING);
    let waiting = api_call("list the pods of Jobs", access.api::<Pod>().list(&waiting)).await?.items;
    for pod in operators.iter().chain(&waiting) {
        let own = |line: &Line| filter.matches(&line.text);
        add(access, pod, since, own, &mut found).await;
    }
    for pod in &jobs(access, cluster, filter.record.as_deref()).await? {
        add(access, pod, since, |_| true, &mut found).await;
    }
    found.lines.sort_by_key(|line| line.at);
    Ok(found)
}

/// Lists the operator's pods, including standbys.
pub(super) async fn operators(access: &Access, operator: &Operator) -> Result<Vec<Pod>, CallError> {
    let api: Api<Pod> = match &operator.namespace {
        Some(namespace) => Api::namespaced(access.client.clone(), namespace),
        None => Api::all(access.client.clone()),
    };
    let params = ListParams::default().labels(&operator.selector);
    Ok(api_call("list the operator's pods (set --operator-namespace to search one namespace)", api.list(&params))
        .await?
        .items)
}

/// Lists the pods of the Jobs that Baton created for the cluster, or for one MysqlFailover record.
async fn jobs(access: &Access, cluster: &str, record: Option<&str>) -> Result<Vec<Pod>, CallError> {
    let mut selector = format!("{LABEL_CLUSTER}={}", label(cluster));
    if let Some(record) = record {
        selector += &format!(",{LABEL_RECORD}={}", label(record));
    }
    let params = ListParams::default().labels(&selector);
    let mut pods = api_call("list the pods of Jobs", access.api::<Pod>().list(&params)).await?.items;
    pods.retain(|pod| pod.owner_references().iter().any(|owner| owner.kind == "Job"));
    Ok(pods)
}

/// Adds a pod's `wanted` lines to `found`, including those from before its last restart. A read error is recorded
/// instead of returned, so the other pods are still shown.
async fn add(access: &Access, pod: &Pod, since: Timestamp, wanted: impl Fn(&Line) -> bool, found: &mut Found) {
    let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
    let api: Api<Pod> = Api::namespaced(access.client.clone(), &namespace);
    let container = pod.spec.as_ref().and_then(|spec| spec.containers.first()).map(|first| first.name.clone());
    let states = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let restarted = states.filter(|state| Some(&state.name) == container.as_ref()).any(|state| state.restart_count > 0);
    for previous in [true, false].into_iter().filter(|previous| restarted || !previous) {
        let params = LogParams {
            container: container.clone(),
            previous,
            since_time: Some(since),
            timestamps: true,
            ..LogParams::default()
        };
        match api_call("read the log", api.logs(&name, &params)).await {
            Ok(log) => found.lines.extend(lines(&name, &log).into_iter().filter(&wanted)),
            // The log of the previous container may have been deleted.
            Err(_) if previous => {}
            Err(error) => found.problems.push(format!("{name}: {error}")),
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
