//! Describes the state of a cluster from its `MysqlCluster` resource.

use baton_api::v1alpha1::{
    MysqlCluster, MysqlClusterStatus, MysqlFailover,
    mysql_cluster::{AcknowledgedStatus, AnalysisStatus, Maintenance, Mode, QuarantineStatus, ServerStatus},
};
use baton_core::{
    diagnose::analysis::code::{Act, Code},
    model::topology::Role,
    report::reason::{Effect, Reason},
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use serde::{
    Deserialize,
    de::value::{Error, StrDeserializer},
};

use super::{command, health::Finding, instances, times};
use crate::records::history::history;

/// Returns the cluster's condition of type `kind`.
pub fn condition<'a>(cluster: &'a MysqlCluster, kind: &str) -> Option<&'a Condition> {
    cluster.status.as_ref()?.conditions.iter().find(|condition| condition.type_ == kind)
}

/// Checks whether the cluster's condition of type `kind` is `True`.
pub fn holds(cluster: &MysqlCluster, kind: &str) -> bool {
    condition(cluster, kind).is_some_and(|found| found.status == "True")
}

/// Parses a server's role. A role that this version does not know is `Unknown`.
pub fn role(server: &ServerStatus) -> Role {
    Role::deserialize(StrDeserializer::<Error>::new(&server.role)).unwrap_or(Role::Unknown)
}

/// Joins a server's problems into one line. A problem that one of the server's analyses also reports is shortened to
/// the analysis code.
pub fn problems(status: &MysqlClusterStatus, server: &ServerStatus) -> String {
    let own = |one: &&AnalysisStatus| one.server.as_ref() == Some(&server.address);
    let analysis = |problem: &String| status.analyses.iter().filter(own).find(|one| one.message == *problem);
    let short = |problem: &String| analysis(problem).map_or_else(|| problem.clone(), |one| one.code.clone());
    server.problems.iter().map(short).collect::<Vec<_>>().join("; ")
}

/// Describes a quarantined server's errant transactions, for example `3 errant transactions`.
pub(crate) fn errant_summary(one: &QuarantineStatus) -> String {
    match one.extra.as_ref().map(|extra| extra.count) {
        Some(1) => "1 errant transaction".to_owned(),
        Some(count) => format!("{count} errant transactions"),
        None => "errant transactions".to_owned(),
    }
}

/// Explains why a server is quarantined, and whether its errant transactions may have been confirmed to clients.
pub fn quarantine_reason(one: &QuarantineStatus) -> String {
    let confirmed = match one.acknowledged {
        AcknowledgedStatus::Impossible => "no client saw these writes succeed",
        AcknowledgedStatus::Possible => "clients may have seen these writes succeed",
    };
    format!("{} has {}; {confirmed}: {}", one.address, errant_summary(one), one.reason)
}

/// Returns the recommended action for the analysis `code`.
pub fn advice(code: &str) -> &'static str {
    let known = Code::ALL.iter().find(|known| known.name() == code);
    known.map_or("Unknown to this plugin version. See docs/analyses.md of the operator's version.", |known| {
        known.row().advice
    })
}

/// Returns what the user can do about a finding, and what Baton will do. Empty if the finding's message has all that is
/// known.
pub fn next_steps(cluster: &MysqlCluster, finding: &Finding<'_>, now: Timestamp) -> String {
    match finding.analysis {
        Some(analysis) => advice(&analysis.code).to_owned(),
        None => finding.server.and_then(|server| instances::replacement(cluster, server, now)).unwrap_or_default(),
    }
}

/// Prediction of what Baton would do if the primary died now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Heading that states whether Baton would fail over.
    pub would: String,
    /// Details: the candidate and the possible data loss, or the obstacles to a failover.
    pub reasons: Vec<String>,
    /// Whether the prediction is based on an older generation of the `MysqlCluster`.
    pub stale: bool,
}

/// Reason of the `Reconciling` condition while a recovery is running.
const RECOVERING: &str = "Recovering";
const STALL_IGNORED: &str =
    "spec.failover.stalledPrimary is DetectOnly: Baton does not replace a primary whose commits hang";

/// The possible predictions of what Baton would do if the primary died now, from which a [`Verdict`] is worded.
#[derive(Debug, Clone, Copy)]
enum Case<'a> {
    /// A recovery is running, so no other can start. Holds the `Reconciling` condition.
    Running(&'a Condition),
    /// The spec has changed since the prediction, and may now contradict it.
    Stale,
    /// The primary's commits hang, and the spec forbids a failover for that cause only.
    StallIgnored,
    Ready,
    /// A failover starts, but may not finish.
    Risky,
    /// The primary is up, and the cooldown would block a failover for some kinds of failure.
    Cooldown,
    Blocked,
    Unknown,
}

/// Checks whether the analysis `code` can trigger a failover.
pub fn triggers_failover(code: &str) -> bool {
    Code::ALL.iter().any(|known| known.name() == code && known.row().act == Act::Failover)
}

/// Returns the code of the most urgent analysis that can trigger a failover.
fn primary_failure(cluster: &MysqlCluster) -> Option<&str> {
    cluster.status.as_ref()?.analyses.iter().map(|one| one.code.as_str()).find(|code| triggers_failover(code))
}

fn is_stale(cluster: &MysqlCluster, ready: &Condition) -> bool {
    ready.observed_generation < cluster.metadata.generation
}

/// Classifies the `FailoverReady` condition `ready` by the rules with which the engine starts a failover.
fn classify<'a>(cluster: &'a MysqlCluster, ready: &Condition) -> Case<'a> {
    if let Some(running) = condition(cluster, "Reconciling").filter(|found| found.reason == RECOVERING) {
        return Case::Running(running);
    }
    let (failure, reason) = (primary_failure(cluster), ready.reason.as_str());
    let stalled = failure == Some(Code::StalledPrimary.name());
    match ready.status.as_str() {
        _ if is_stale(cluster, ready) => Case::Stale,
        _ if stalled && cluster.spec.failover.stalled_primary == Mode::DetectOnly => Case::StallIgnored,
        "True" => Case::Ready,
        "False" if Effect::of_stored(reason).starts_failover(stalled) => Case::Risky,
        "False" if Reason::Blocked.is(reason) && failure.is_none() => Case::Cooldown,
        "False" => Case::Blocked,
        _ => Case::Unknown,
    }
}

/// Checks whether something prevents an automatic failover from starting.
pub fn is_blocked(cluster: &MysqlCluster) -> bool {
    let case = condition(cluster, "FailoverReady").map(|ready| classify(cluster, ready));
    matches!(case, Some(Case::StallIgnored | Case::Cooldown | Case::Blocked))
}

/// Derives the failover prediction from the `FailoverReady` condition. Returns `None` if the operator has not set that
/// condition yet.
pub fn verdict(cluster: &MysqlCluster) -> Option<Verdict> {
    let ready = condition(cluster, "FailoverReady")?;
    let (case, reason) = (classify(cluster, ready), &ready.reason);
    let (subject, will) = match primary_failure(cluster) {
        Some(code) => (format!("{code}: Baton"), "will"),
        None => ("If the primary died now, Baton".to_owned(), "would"),
    };
    let would = match case {
        Case::Running(_) => "A failover or switchover is in progress, and no other starts until it ends:".to_owned(),
        Case::Stale => format!("The operator has not observed the latest spec yet. For the previous spec ({reason}):"),
        Case::StallIgnored => format!("{subject} {will} not fail over automatically (DetectOnly):"),
        Case::Ready => format!("{subject} {will} fail over:"),
        Case::Risky => {
            format!("{subject} {will} start a failover, but it might wait, fail or skip a replica ({reason}):")
        }
        Case::Cooldown => format!("A cooldown limits automatic failover ({reason}):"),
        Case::Blocked => format!("{subject} {will} not fail over automatically ({reason}):"),
        Case::Unknown => format!("Failover readiness is unknown ({reason}):"),
    };
    let details = match case {
        Case::Running(running) => running.message.as_str(),
        Case::StallIgnored => STALL_IGNORED,
        _ => ready.message.as_str(),
    };
    Some(Verdict { would, reasons: details.split("; ").map(str::to_owned).collect(), stale: is_stale(cluster, ready) })
}

/// Returns the message of the `Paused` condition if the operator-wide pause is active. The message says who paused all
/// clusters and how to resume them.
pub fn global_pause(cluster: &MysqlCluster) -> Option<String> {
    condition(cluster, "Paused").filter(|found| Reason::AllPaused.is(&found.reason)).map(|found| found.message.clone())
}

/// A setting, maintenance window or cooldown that limits automatic failover.
#[derive(Debug)]
pub struct Restriction {
    /// Description in one line. For a pause or a cooldown, it includes the command that clears it.
    pub text: String,
    /// For a cooldown, the name of the `MysqlFailover` to acknowledge.
    pub record: Option<String>,
}

/// Lists the pauses, `DetectOnly` settings, maintenance windows and cooldowns that limit automatic failover. Pauses and
/// cooldowns come with the command that clears them.
pub fn restriction_lines(cluster: &MysqlCluster, records: &[MysqlFailover], now: Timestamp) -> Vec<String> {
    restrictions(cluster, records, now).into_iter().map(|restriction| restriction.text).collect()
}

/// Lists the same restrictions as [`restriction_lines`], each cooldown with the name of its MysqlFailover record.
pub fn restrictions(cluster: &MysqlCluster, records: &[MysqlFailover], now: Timestamp) -> Vec<Restriction> {
    let (namespace, name, spec) = (cluster.namespace().unwrap_or_default(), cluster.name_any(), &cluster.spec);
    let mut lines: Vec<_> = global_pause(cluster).into_iter().collect();
    if spec.paused {
        lines.push(format!("the cluster is paused; resume it with {}", command(&namespace, &format!("resume {name}"))));
    }
    if spec.failover.mode == Mode::DetectOnly {
        lines.push("spec.failover.mode is DetectOnly: Baton reports failures but does not fail over".to_owned());
    }
    if spec.failover.stalled_primary == Mode::DetectOnly {
        lines.push(STALL_IGNORED.to_owned());
    }
    lines.extend(spec.maintenance.iter().filter(|entry| entry.until.0 > now).map(|entry| maintenance_line(entry, now)));
    let mut restrictions: Vec<_> = lines.into_iter().map(|text| Restriction { text, record: None }).collect();
    let period = spec.failover.block_period;
    for past in history(records, &name, now).past {
        let left_ms = period.as_ms().saturating_sub(past.age_ms);
        if !past.phase.promoted() || past.reopened || past.acknowledged || left_ms == 0 {
            continue;
        }
        let (record, left) = (past.name, times::span(left_ms / 1000));
        let ack = command(&namespace, &format!("ack {record}"));
        let text = format!("failover {record} started a {period} cooldown ({left} left); clear it with {ack}");
        restrictions.push(Restriction { text, record: Some(record) });
    }
    restrictions
}

fn maintenance_line(entry: &Maintenance, now: Timestamp) -> String {
    let owner = entry.owner.as_ref().map(|owner| format!(" ({owner})")).unwrap_or_default();
    let (servers, left) = (entry.servers.join(", "), times::age(entry.until.0, now));
    format!(
        "{servers}: under maintenance ({left} left), so excluded from promotion and automatic failover: {}{owner}",
        entry.reason
    )
}
