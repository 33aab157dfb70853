//! Renders the `status` of a `MysqlCluster` as a pure function of the current state, the previous status and the time.
//!
//! Timestamps are kept where nothing has changed. An idle cluster therefore renders an equal status and causes no write
//! (I12).

mod quarantine;
pub(super) mod workload;

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::{
    controllers::{
        instances::members::{CREATING, STOPPED},
        model::is_finished,
    },
    core::{
        failover::recovery::{Phase, Verdict},
        model::id::{Epoch, ServerAddr},
        report::{
            reason::Reason,
            status::{ClusterView, ConditionValue, Reachability, ServerView},
        },
    },
    k8s::conditions::{self, DesiredCondition},
    telemetry::metrics::phase_name,
    v1alpha1::{
        MysqlCluster, MysqlClusterSpec, MysqlClusterStatus,
        common::Truth,
        mysql_cluster::{AnalysisStatus, FailoverSummary, ServerStatus, proxy::PROXY_READY, status::EffectiveSettings},
    },
};

pub use crate::controllers::model::{
    Problem,
    exports::{Exported, Progress},
};

/// Maximum number of entries in `status.analyses`. The most urgent ones come first.
const ANALYSES_MAX: usize = 32;
/// Condition reason of a `MysqlCluster` that has no running engine, or whose topology belongs to another
/// `MysqlCluster`.
const NOT_SERVED: &str = "NotServed";

/// All inputs from which the status of a `MysqlCluster` is rendered.
#[derive(Debug, Clone, PartialEq)]
pub struct StatusInput {
    /// The `metadata.generation` that this state reflects.
    pub generation: Option<i64>,
    /// Display name of the cluster. A name that a query on the primary returns takes precedence.
    pub cluster_name: String,
    /// `spec.domain`.
    pub domain: Option<String>,
    /// The engine's view of the cluster. `None` if no server has been probed.
    pub view: Option<ClusterView>,
    /// Manual steps that a user can run for each quarantined server.
    pub instructions: BTreeMap<ServerAddr, Vec<String>>,
    /// State of the export of errant transactions for each quarantined server.
    pub exports: BTreeMap<ServerAddr, Exported>,
    /// Summary of the latest recovery of the primary.
    pub last_failover: Option<FailoverSummary>,
    /// Summary of the latest switchover.
    pub last_switchover: Option<FailoverSummary>,
    /// Reason why the current version of the object is rejected. An earlier version may still be in force.
    pub problem: Option<Problem>,
    /// Reason why the primary Service cannot be updated.
    pub routing: Option<Problem>,
    /// Reason why a DNS name, proxy, Consul key or the replica Service cannot be updated.
    pub routes: Option<Problem>,
}

impl StatusInput {
    /// Returns the fields whose changes must be written without the usual delay: the primary, the epoch, writability,
    /// the start or end of a recovery, and a problem with the spec. Intermediate phases are left out, because the
    /// `MysqlFailover` record reports them.
    pub(crate) fn urgent_part(&self) -> impl PartialEq + use<> {
        let view = self.view.as_ref();
        let recovery = self.last_failover.as_ref().map(|last| (last.record.clone(), is_finished(last)));
        (
            view.map(|view| (view.primary.clone(), view.epoch, view.recovering)),
            view.map(|view| (view.writable.value, view.writable.reason)),
            recovery,
            self.problem.clone(),
        )
    }

    /// Returns the number of servers that respond.
    pub(crate) fn answering(&self) -> usize {
        self.view.iter().flat_map(|view| &view.servers).filter(|it| it.state == Reachability::Answering).count()
    }

    /// Checks whether a recovery is running according to the engine or to its `MysqlFailover` record. Either of the two
    /// can show it first.
    pub(crate) fn is_recovering(&self) -> bool {
        let recovering = self.view.as_ref().is_some_and(|view| view.recovering.is_some());
        recovering || self.last_failover.as_ref().is_some_and(|last| !is_finished(last))
    }

    /// Checks whether the primary is unreachable and no failover has started yet.
    pub(crate) fn primary_unreachable(&self) -> bool {
        self.view.as_ref().is_some_and(|view| Reason::Unreachable.is(view.writable.reason))
    }

    /// Returns the epoch in the engine's view.
    pub fn epoch(&self) -> Option<i64> {
        self.view.as_ref().and_then(|view| epoch(view.epoch, None))
    }
}

/// Checks whether the status shows that the operator manages the object. Returns `None` if the status describes an
/// earlier generation.
pub(crate) fn is_managed(cluster: &MysqlCluster) -> Option<bool> {
    let Some(status) = cluster.status.as_ref().filter(|status| !status.conditions.is_empty()) else {
        return Some(false);
    };
    let current = status.observed_generation == cluster.metadata.generation;
    current.then(|| status.conditions.iter().all(|condition| condition.reason != NOT_SERVED))
}

/// Renders the new status from `input` and the currently stored status `previous`.
pub fn render(input: &StatusInput, previous: &MysqlClusterStatus, now: Timestamp) -> MysqlClusterStatus {
    let queried_name = input.view.as_ref().and_then(|view| view.name.clone());
    let mut status = MysqlClusterStatus {
        observed_generation: input.generation,
        cluster_name: queried_name.or_else(|| Some(input.cluster_name.clone())),
        domain: match &input.view {
            Some(view) => input.domain.clone().or_else(|| view.domain.clone()),
            None => previous.domain.clone(),
        },
        ..previous.clone()
    };
    if let Some(view) = &input.view {
        render_view(&mut status, view, previous, now);
        for server in &mut status.servers {
            let had_tls = previous.servers.iter().any(|it| it.tls && it.address == server.address);
            server.tls = (server.tls || had_tls) && view.tls_verified.reason != "Disabled";
        }
        status.quarantined = quarantine::render(input, view, &previous.quarantined, previous.rebuilt.as_deref());
    }
    if without_instances(input).is_some() {
        (status.answering, status.expected_failover_seconds, status.analyses) = (None, None, Vec::new());
        status.servers.retain(|server| server.discovered);
    }
    let stored = previous.last_failover.as_ref();
    if let Some(last) = newer(input.last_failover.as_ref(), stored).filter(|last| keeps_epoch_holder(last, stored)) {
        status.last_failover = Some(last.clone());
    }
    if let Some(last) = newer(input.last_switchover.as_ref(), previous.last_switchover.as_ref()) {
        status.last_switchover = Some(last.clone());
    }
    status.last_failover_time = last_failover_time(input, previous);
    let mut wanted = wanted(input);
    // The task that maintains this condition runs only with the engine.
    if input.view.is_none() && previous.conditions.iter().any(|condition| condition.type_ == PROXY_READY) {
        let message = "the operator does not manage the proxies while the cluster is stopped or rejected";
        wanted.push(DesiredCondition::new(PROXY_READY, Truth::Unknown, "NotManaged", message));
    }
    let continued = previous.conditions.iter().filter(|old| !wanted.iter().any(|new| ends_intended_state(old, new)));
    status.conditions = conditions::render(&Vec::from_iter(continued.cloned()), &wanted, input.generation, now);
    if warning(input).is_none() {
        status.conditions.retain(|condition| condition.type_ != SPEC_WARNING);
    }
    status.durable_until = match (is_durable(previous), is_durable(&status)) {
        (_, true) => None,
        (true, false) => Some(Time(now)),
        (false, false) => previous.durable_until.clone(),
    };
    status
}

fn is_durable(status: &MysqlClusterStatus) -> bool {
    status.conditions.iter().any(|condition| condition.type_ == "Durable" && condition.status == "True")
}

/// Returns the start of the last failover that promoted a server. The two summaries of `input` come from the same
/// records, so they name the same one if it is a switchover. The stored summaries can differ even then.
fn last_failover_time(input: &StatusInput, previous: &MysqlClusterStatus) -> Option<Time> {
    let promoted = [Phase::Writable, Phase::Completing, Phase::Succeeded].map(phase_name);
    let last = input.last_failover.as_ref().filter(|last| promoted.contains(&last.phase.as_str()));
    let last = last.filter(|last| input.last_switchover.as_ref().is_none_or(|it| it.record != last.record));
    last.map(|last| last.time.0).max(previous.last_failover_time.as_ref().map(|time| time.0)).map(Time)
}

/// Checks whether a condition leaves a state that the user asked for. It then gets a new transition time even if it stays
/// false, so that a problem does not have the age of the pause before it.
fn ends_intended_state(old: &Condition, new: &DesiredCondition) -> bool {
    let is_disabled = |reason: &str| old.type_ == "FailoverReady" && Reason::disables_failover(reason);
    let is_intended = |reason: &str| is_disabled(reason) || [CREATING, STOPPED].contains(&reason);
    old.type_ == new.type_ && is_intended(&old.reason) && !is_intended(&new.reason)
}

fn render_view(status: &mut MysqlClusterStatus, view: &ClusterView, previous: &MysqlClusterStatus, now: Timestamp) {
    status.primary = view.primary.as_ref().map(ToString::to_string);
    status.epoch = epoch(view.epoch, previous.epoch);
    let answering = view.servers.iter().filter(|server| server.state == Reachability::Answering).count();
    status.answering = Some(format!("{answering}/{}", view.servers.len()));
    status.expected_failover_seconds = view.expected_failover_s.and_then(|seconds| seconds.try_into().ok());
    status.servers = view.servers.iter().map(server).collect();
    keep_versions(&mut status.servers, &previous.servers);
    status.binlog_readers = view.binlog_readers.iter().cloned().collect();
    status.primary_workload = view.workload.as_ref().map(workload::render);
    status.analyses = view
        .analyses
        .iter()
        .take(ANALYSES_MAX)
        .map(|analysis| {
            let server = analysis.server.to_string();
            let same = |old: &&AnalysisStatus| old.code == analysis.code && old.server.as_ref() == Some(&server);
            let since = previous.analyses.iter().find(same).map_or(Time(now), |old| old.since.clone());
            AnalysisStatus {
                code: analysis.code.clone(),
                server: Some(server),
                since,
                message: analysis.message.clone(),
            }
        })
        .collect();
}

/// Keeps the stored MySQL version of a server that has not answered since the operator started. The version marks the
/// server as a member of this cluster ([`crate::controllers::model::probed_servers`]).
fn keep_versions(servers: &mut [ServerStatus], previous: &[ServerStatus]) {
    let versions: BTreeMap<_, _> = previous.iter().map(|old| (&old.address, &old.version)).collect();
    for server in servers.iter_mut().filter(|server| server.version.is_none()) {
        server.version = versions.get(&server.address).and_then(|version| (*version).clone());
    }
}

/// Returns the higher of the observed and the stored epoch, so that a stale writer never lowers it (I8). The epoch is 0
/// before the first change of primary.
fn epoch(seen: Epoch, previous: Option<i64>) -> Option<i64> {
    let seen = i64::try_from(seen.0).unwrap_or(i64::MAX);
    Some(previous.unwrap_or_default().max(seen))
}

/// Returns the failover summary `given`, unless the stored summary describes a later `MysqlFailover` that this process
/// has not seen yet.
fn newer<'a>(given: Option<&'a FailoverSummary>, stored: Option<&FailoverSummary>) -> Option<&'a FailoverSummary> {
    given.filter(|given| stored.is_none_or(|stored| stored.record == given.record || stored.time.0 <= given.time.0))
}

/// Checks that writing `given` does not assign the epoch to a record that may have lost it. `status.lastFailover.record`
/// names the holder of the epoch, and a recovery writes itself there before it leaves `Pending`.
fn keeps_epoch_holder(given: &FailoverSummary, stored: Option<&FailoverSummary>) -> bool {
    let is = |phase| given.phase == phase_name(phase);
    match stored {
        Some(stored) => stored.record == given.record || !(is(Phase::Pending) || is(Phase::Refused)),
        None => !is(Phase::Pending),
    }
}

/// Returns the values of `status.effective`.
pub(super) fn effective(spec: &MysqlClusterSpec) -> EffectiveSettings {
    EffectiveSettings {
        durability_mode: format!("{:?}", spec.durability_mode()),
        detection_tier: format!("{:?}", spec.detection.tier),
        replication_settings: format!("{:?}", spec.detection.replication_settings),
        read_only_primary: format!("{:?}", spec.failover.read_only_primary),
        rebuild: format!("{:?}", spec.failover.rebuild),
    }
}

fn server(view: &ServerView) -> ServerStatus {
    let mut problems = view.problems.clone();
    if view.maintenance {
        problems.push("under maintenance".to_owned());
    }
    if view.rebuilding {
        problems.push("being rebuilt from a clone; see status.quarantined".to_owned());
    }
    ServerStatus {
        address: view.addr.to_string(),
        discovered: view.discovered,
        role: format!("{:?}", view.role),
        source: view.source.as_ref().map(ToString::to_string),
        version: view.version.clone(),
        promotion: Some(format!("{:?}", view.promotion)),
        alias: view.alias.clone(),
        environment: view.environment.clone(),
        zone: view.zone.clone(),
        region: view.region.clone(),
        state: format!("{:?}", view.state),
        tls: view.tls,
        maintenance: view.maintenance,
        not_replicating: view.not_replicating,
        problems,
    }
}

fn condition_of(type_: &'static str, answer: &ConditionValue) -> DesiredCondition {
    let truth = answer.value.map_or(Truth::Unknown, Truth::from);
    DesiredCondition::new(type_, truth, answer.reason, &answer.message)
}

/// Returns all conditions in the order in which the status lists them.
fn wanted(input: &StatusInput) -> Vec<DesiredCondition> {
    if let Some(problem) = without_instances(input) {
        return conditions_without_instances(problem);
    }
    let mut wanted = match &input.view {
        Some(view) => conditions_of_view(view),
        None => conditions_without_view(input.problem.is_none()),
    };
    let stalled = input.problem.as_ref().or(input.routing.as_ref());
    if let Some(problem) = stalled {
        let concerned = |type_| type_ == "Ready" || (type_ == "FailoverReady" && input.view.is_none());
        for one in wanted.iter_mut().filter(|one| concerned(one.type_)) {
            *one = DesiredCondition::new(one.type_, Truth::False, &problem.category, &problem.message);
        }
    }
    wanted.push(match stalled.or(input.routes.as_ref()) {
        Some(problem) => DesiredCondition::new("Stalled", Truth::True, &problem.category, &problem.message),
        None => DesiredCondition::new("Stalled", Truth::False, "Served", ""),
    });
    wanted.extend(warning(input));
    wanted
}

/// Returns why a cluster has no engine, if that is because its instances are being created or are stopped.
pub(super) fn without_instances(input: &StatusInput) -> Option<&Problem> {
    input.problem.as_ref().filter(|problem| [CREATING, STOPPED].contains(&problem.category.as_str()))
}

/// Returns the conditions of a cluster that is being created or is stopped. Neither is an error, so it is not stalled.
fn conditions_without_instances(Problem { category, message }: &Problem) -> Vec<DesiredCondition> {
    let holds = |type_| match type_ {
        "Reconciling" => Truth::from(category == CREATING),
        "Ready" | "FailoverReady" | "Writable" | "Stalled" => Truth::False,
        _ => Truth::Unknown,
    };
    let types = conditions_without_view(true).into_iter().map(|condition| condition.type_).chain(["Stalled"]);
    types.map(|type_| DesiredCondition::new(type_, holds(type_), category, message)).collect()
}

/// Type of the condition that exists only while the spec has a warning.
const SPEC_WARNING: &str = "SpecWarning";

/// Returns the condition [`SPEC_WARNING`], with the reason of the first warning and the messages of all.
fn warning(input: &StatusInput) -> Option<DesiredCondition> {
    let warnings = &input.view.as_ref()?.warnings;
    let messages: Vec<_> = warnings.iter().map(|warning| warning.message.as_str()).collect();
    Some(DesiredCondition::new(SPEC_WARNING, Truth::True, warnings.first()?.reason, &messages.join(". ")))
}

fn conditions_of_view(view: &ClusterView) -> Vec<DesiredCondition> {
    let readiness = &view.readiness;
    let reconciling = match view.recovering {
        Some(epoch) => {
            let message = format!("a failover, switchover or other recovery is in progress (epoch {epoch})");
            DesiredCondition::new("Reconciling", Truth::True, "Recovering", &message)
        }
        None => DesiredCondition::new("Reconciling", Truth::False, "Idle", ""),
    };
    vec![
        condition_of("Ready", &view.ready),
        DesiredCondition::new(
            "FailoverReady",
            Truth::from(readiness.ready),
            readiness.reason.name(),
            &failover_message(view),
        ),
        condition_of("Replicating", &view.replicating),
        condition_of("Durable", &view.durable),
        condition_of("Writable", &view.writable),
        condition_of("Paused", &view.paused),
        condition_of("TlsVerified", &view.tls_verified),
        reconciling,
    ]
}

/// Builds the message of the `FailoverReady` condition: the predicted result of a failover, and each server that could
/// not be promoted, with the reason.
fn failover_message(view: &ClusterView) -> String {
    let excluded = view.readiness.candidates.iter().filter(|candidate| candidate.verdict == Verdict::Excluded);
    let excluded: Vec<_> = excluded.map(|candidate| format!("{}: {}", candidate.server, candidate.reason)).collect();
    if excluded.is_empty() {
        return view.readiness.message.clone();
    }
    format!("{}; cannot be promoted: {}", view.readiness.message, excluded.join(", "))
}

/// Returns the conditions of a cluster without probe results. `starting` is true if probing is starting, and false if
/// the object is rejected.
fn conditions_without_view(starting: bool) -> Vec<DesiredCondition> {
    let (reason, message) = if starting {
        ("Starting", "waiting for the first probes of the servers")
    } else {
        (NOT_SERVED, "Baton probes no server of this cluster; the Stalled condition gives the reason")
    };
    let unknown = |type_| DesiredCondition::new(type_, Truth::Unknown, reason, message);
    let mut wanted: Vec<_> =
        ["Ready", "FailoverReady", "Replicating", "Durable", "Writable", "Paused", "TlsVerified"].map(unknown).into();
    wanted.push(DesiredCondition::new("Reconciling", Truth::from(starting), reason, message));
    wanted
}

#[cfg(test)]
pub(crate) mod tests;
