//! Evaluates the health of a cluster from its status. The web page, the plugin, fleets and the essential alerts all use
//! this evaluation. Performs no I/O.

mod risk;
#[cfg(test)]
mod tests;

use baton_api::v1alpha1::{
    MysqlCluster, MysqlClusterStatus,
    mysql_cluster::{
        AnalysisStatus, ServerStatus,
        backup::{ARCHIVING, BACKED_UP},
        instances::{
            names::{SURVIVES_NODE_LOSS, UP_TO_DATE},
            status::Membership,
        },
        proxy::PROXY_READY,
        standby::STANDBY_READY,
    },
};
use baton_core::{
    diagnose::analysis::code::Code,
    report::{
        reason::{Effect, Reason},
        status::ClusterView,
    },
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

pub use self::risk::{Area, Level, Risk};

/// Time after the loss of lossless semi-sync from which an `AsFound` cluster counts as asynchronous by choice.
const ASYNCHRONOUS_BY_CHOICE: SignedDuration = SignedDuration::from_hours(24);
/// Used part of a volume from which it counts as nearly full, in percent.
const VOLUME_FULL_PERCENT: u32 = 85;
const NO_STATUS: &str = "no status yet; check that the operator is running and watches this namespace";

/// One reason why a cluster is not healthy.
#[derive(Debug, Clone, PartialEq)]
pub struct Finding<'a> {
    /// Consequence for the user, which determines the level and the area.
    pub risk: Risk,
    /// Machine-readable cause: an analysis code, or the reason of a condition.
    pub reason: &'a str,
    /// Address of the affected server.
    pub server: Option<&'a str>,
    /// Description of the cause.
    pub message: String,
    /// Start of the problem, if the status has it.
    pub since: Option<Timestamp>,
    /// The condition that reports the problem.
    pub condition: Option<&'a Condition>,
    /// The analysis that reports the problem.
    pub analysis: Option<&'a AnalysisStatus>,
}

impl<'a> Finding<'a> {
    fn new(risk: Risk, reason: &'a str, message: impl Into<String>) -> Self {
        Self { risk, reason, server: None, message: message.into(), since: None, condition: None, analysis: None }
    }

    fn of_condition(risk: Risk, found: &'a Condition) -> Self {
        let since = Some(found.last_transition_time.0);
        Self { since, condition: Some(found), ..Self::new(risk, &found.reason, &found.message) }
    }

    /// Converts an analysis.
    pub fn of_analysis(found: &'a AnalysisStatus) -> Self {
        let finding = Self::new(Risk::of_analysis(&found.code), &found.code, &found.message);
        Self { server: found.server.as_deref(), since: Some(found.since.0), analysis: Some(found), ..finding }
    }
}

/// The health of a cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Health<'a> {
    /// The findings, worst first. Empty if the cluster is healthy.
    pub findings: Vec<Finding<'a>>,
}

impl<'a> Health<'a> {
    /// Evaluates a cluster at the current time.
    pub fn of(cluster: &'a MysqlCluster) -> Self {
        Self::of_status(cluster.status.as_ref(), cluster.metadata.generation, Timestamp::now())
    }

    /// Evaluates the status of a cluster whose `metadata.generation` is `generation`.
    pub fn of_status(status: Option<&'a MysqlClusterStatus>, generation: Option<i64>, now: Timestamp) -> Self {
        let mut findings = status.map(|status| Status(status).findings(generation, now)).unwrap_or_default();
        if status.and_then(|status| Status(status).condition("Ready")).is_none() {
            findings.insert(0, Finding::new(Risk::Unobserved, "Observing", NO_STATUS));
        }
        findings.sort_by_key(|finding| finding.risk);
        findings.dedup_by(|next, first| next.risk == first.risk && !first.risk.level().is_problem());
        Self { findings }
    }

    /// Returns the level of the worst finding.
    pub fn level(&self) -> Level {
        self.findings.first().map_or(Level::Healthy, |worst| worst.risk.level())
    }

    /// Returns the findings that report a fault.
    pub fn problems(&self) -> impl Iterator<Item = &Finding<'a>> {
        self.findings.iter().filter(|finding| finding.risk.level().is_problem())
    }

    /// Returns each distinct risk once, worst first.
    pub fn risks(&self) -> Vec<Risk> {
        let mut risks = Vec::from_iter(self.findings.iter().map(|finding| finding.risk));
        risks.dedup();
        risks
    }

    /// Returns the cause of the worst problem and the number of further ones, for example `DeadPrimary +2`.
    pub fn summary(&self) -> String {
        match (self.problems().next(), self.problems().count()) {
            (None, _) => String::new(),
            (Some(only), 1) => only.reason.to_owned(),
            (Some(worst), count) => format!("{} +{}", worst.reason, count - 1),
        }
    }
}

/// The rules that derive findings from a status.
#[derive(Clone, Copy)]
struct Status<'a>(&'a MysqlClusterStatus);

impl<'a> Status<'a> {
    fn condition(self, kind: &str) -> Option<&'a Condition> {
        self.0.conditions.iter().find(|found| found.type_ == kind)
    }

    fn with(self, kind: &str, status: &str) -> Option<&'a Condition> {
        self.condition(kind).filter(|found| found.status == status)
    }

    fn findings(self, generation: Option<i64>, now: Timestamp) -> Vec<Finding<'a>> {
        let inactive = self.condition("Ready").and_then(|ready| match ready.reason.as_str() {
            "Creating" => Some(Finding::of_condition(Risk::Creating, ready)),
            "Stopped" => Some(Finding::of_condition(Risk::Stopped, ready)),
            _ => None,
        });
        let is_creating = inactive.as_ref().is_some_and(|it| it.risk == Risk::Creating);
        let is_active = inactive.is_none();
        let mut findings = inactive.map_or_else(|| self.of_active(generation, now), |only| vec![only]);
        findings.extend(self.backups(is_active).chain(self.standby(is_active)));
        if let Some(problem) = self.0.rollout.as_ref().and_then(|rollout| rollout.problem.as_ref())
            && !findings
                .iter()
                .any(|it| it.reason == problem.reason && (it.message == problem.message || it.server.is_some()))
        {
            let risk = if is_creating { Risk::CreationBlocked } else { Risk::InstancesNotUpToDate };
            let (since, condition) = (Some(problem.since.0), self.condition(UP_TO_DATE));
            findings.push(Finding { since, condition, ..Finding::new(risk, &problem.reason, &problem.message) });
        }
        findings
    }

    /// Returns the findings of a cluster that is neither being created nor stopped.
    fn of_active(self, generation: Option<i64>, now: Timestamp) -> Vec<Finding<'a>> {
        let stalled = self.with("Stalled", "True");
        // The operator copies the reason of `Stalled` to `FailoverReady` only if it probes no server.
        let unmanaged = stalled.filter(|it| self.condition("FailoverReady").is_some_and(|own| own.reason == it.reason));
        if let Some(stalled) = unmanaged {
            let blocked = self.0.rollout.as_ref().and_then(|rollout| rollout.problem.as_ref());
            let risk = match blocked.filter(|problem| problem.reason == stalled.reason) {
                // No instance has started. That is an outage if the cluster has had a primary.
                Some(_) if self.0.primary.is_some() => Risk::NoWrites,
                Some(_) => Risk::CreationBlocked,
                None => Risk::NotManaged,
            };
            // The analyses and the servers are left from the time when the operator managed the cluster.
            return vec![Finding::of_condition(risk, stalled)];
        }
        let mut findings: Vec<_> = self.0.analyses.iter().map(Finding::of_analysis).collect();
        if let Some(ready) = self.switchover() {
            findings.retain(|it| it.reason != Code::NoWritablePrimary.name());
            findings.push(Finding::of_condition(Risk::SwitchingOver, ready));
        } else {
            let is_explained = findings.iter().any(|it| it.risk <= Risk::NoWrites);
            findings.extend(self.writes(stalled).filter(|_| !is_explained));
            findings.extend(self.failover().into_iter().chain(self.durability(now)).chain(self.replicas()));
        }
        findings.extend(self.quarantined().chain(self.volumes()));
        let hooks = self.condition("SpecWarning");
        let others = [
            (Risk::SpecNotApplied, stalled),
            (Risk::HookFailing, hooks.filter(|it| Reason::HookFailed.is(&it.reason))),
            (Risk::HookFailing, hooks.filter(|it| Reason::HookCannotRun.is(&it.reason))),
            (Risk::ProxyDegraded, self.with(PROXY_READY, "False")),
            (Risk::SharedNode, self.condition(SURVIVES_NODE_LOSS).filter(|it| it.reason == "SharedNode")),
            (Risk::Unobserved, self.with("Ready", "Unknown")),
        ];
        findings.extend(others.into_iter().filter_map(|(risk, found)| Some(Finding::of_condition(risk, found?))));
        if self.0.observed_generation.zip(generation).is_some_and(|(observed, latest)| observed < latest) {
            findings.push(Finding::new(Risk::Unobserved, "Observing", "the status describes an earlier spec"));
        }
        findings
    }

    /// Returns the `Ready` condition while a switchover pauses writes and waits for nothing.
    fn switchover(self) -> Option<&'a Condition> {
        let last = self.0.last_switchover.as_ref()?;
        let is_running = !matches!(last.phase.as_str(), "Succeeded" | "Failed" | "Refused");
        self.condition("Ready").filter(|ready| is_running && ready.reason == "FailingOver")
    }

    fn writes(self, stalled: Option<&Condition>) -> Option<Finding<'a>> {
        let ready = self.condition("Ready").filter(|ready| ready.status != "Unknown")?;
        // `Ready` repeats a problem of the spec, and then does not show whether clients can write.
        let repeats = stalled.is_some_and(|it| it.reason == ready.reason);
        let writable = self.condition("Writable").filter(|it| it.status != "True" && it.reason != ClusterView::STANDBY);
        let found = if ready.status == "False" && !repeats { ready } else { writable? };
        Some(Finding::of_condition(Risk::NoWrites, found))
    }

    /// Checks whether the spec asks for one instance, and the cluster has no other server.
    fn is_single(self) -> bool {
        self.0.servers.len() <= 1 && self.0.rollout.as_ref().is_some_and(|rollout| rollout.ready.ends_with("/1"))
    }

    fn failover(self) -> Option<Finding<'a>> {
        let Some(found) = self.condition("FailoverReady") else {
            return Some(Finding::new(Risk::Unobserved, "Observing", "the condition FailoverReady is missing"));
        };
        let reason = found.reason.as_str();
        let risk = match found.status.as_str() {
            "True" => return None,
            _ if reason == ClusterView::STANDBY => return None,
            "False" if Reason::disables_failover(reason) || self.is_single() => Risk::FailoverOff,
            // `Ready` has the cause of a missing primary, or shows that the first probes are still running.
            "False" if Reason::NoPrimary.is(reason) && self.with("Ready", "True").is_none() => return None,
            "False" if Reason::Checking.is(reason) => Risk::Unobserved,
            // A cooldown holds back only some kinds of failover.
            "False" if Reason::Blocked.is(reason) || Effect::of_stored(reason) != Effect::Blocks => {
                Risk::FailoverAtRisk
            }
            "False" => Risk::NoFailover,
            _ => Risk::Unobserved,
        };
        Some(Finding::of_condition(risk, found))
    }

    fn durability(self, now: Timestamp) -> Option<Finding<'a>> {
        // `Durable` describes new commits, so it applies only while the primary confirms some.
        self.with("Writable", "True")?;
        let found = self.with("Durable", "False")?;
        // Releases that did not write `status.effective` left semi-sync to the user by default.
        let as_found = self.0.effective.as_ref().is_none_or(|it| it.durability_mode == "AsFound");
        let until = self.0.durable_until.as_ref();
        let was_durable = until.is_some_and(|until| now.duration_since(until.0) < ASYNCHRONOUS_BY_CHOICE);
        let is_chosen = as_found && !was_durable && matches!(found.reason.as_str(), "Asynchronous" | "MayFallBack");
        (!is_chosen && !self.is_single()).then(|| Finding::of_condition(Risk::DataAtRisk, found))
    }

    /// Checks whether a server is expected not to replicate: it is under maintenance, joins, leaves or is quarantined.
    fn is_excused(self, server: &ServerStatus) -> bool {
        let instance = self.0.instances.iter().find(|it| it.address.as_ref() == Some(&server.address));
        server.maintenance
            || instance.is_some_and(|it| it.membership != Membership::Member)
            || self.0.quarantined.iter().any(|it| it.address == server.address)
    }

    /// Returns one finding for each replica that does not respond, and one for all others that do not replicate.
    fn replicas(self) -> Vec<Finding<'a>> {
        let broken = self.condition("Replicating").filter(|it| Reason::NotReplicating.is(&it.reason));
        let replicas = || self.0.servers.iter().filter(|it| self.0.primary.as_ref().is_some_and(|p| *p != it.address));
        let is_down = |server: &ServerStatus| Reason::Unreachable.is(&server.state);
        let is_analyzed =
            |it: &ServerStatus| self.0.analyses.iter().any(|one| one.server.as_ref() == Some(&it.address));
        let down = replicas().filter(|it| is_down(it) && !self.is_excused(it) && !is_analyzed(it));
        let finding = |it: &'a ServerStatus| Finding {
            server: Some(it.address.as_str()),
            since: broken.map(|it| it.last_transition_time.0),
            condition: broken,
            ..Finding::new(Risk::ReplicaDown, &it.state, it.problems.join("; "))
        };
        // A status that an earlier release stored marks no server, and its condition is then reported as it is.
        let mut marked = replicas().filter(|it| it.not_replicating).peekable();
        let is_covered = marked.peek().is_some() && marked.all(|it| is_down(it) || self.is_excused(it));
        // No replica can replicate from a primary that is down, which has its own finding.
        let has_source = !self.0.servers.iter().any(|it| self.0.primary.as_ref() == Some(&it.address) && is_down(it));
        let others =
            broken.filter(|_| has_source && !is_covered).map(|it| Finding::of_condition(Risk::ReplicaDown, it));
        down.map(finding).chain(others).collect()
    }

    /// Returns the quarantined servers that have no analysis of their errant transactions.
    fn quarantined(self) -> impl Iterator<Item = Finding<'a>> {
        let errant = Code::ErrantTransactions.name();
        self.0.quarantined.iter().filter_map(move |one| {
            let same = |it: &AnalysisStatus| it.code == errant && it.server.as_ref() == Some(&one.address);
            let message = format!("has {}", super::cluster::errant_summary(one));
            let finding =
                Finding { server: Some(&one.address), ..Finding::new(Risk::Diverging, "Quarantined", message) };
            (!self.0.analyses.iter().any(same)).then_some(finding)
        })
    }

    fn volumes(self) -> impl Iterator<Item = Finding<'a>> {
        self.0.instances.iter().filter_map(|one| {
            let used = one.volume_used_percent.filter(|used| *used >= VOLUME_FULL_PERCENT)?;
            let message = format!("the volume of {} is {used}% full; raise spec.instances.storage.size", one.name);
            Some(Finding::new(Risk::VolumeFull, "VolumeNearlyFull", message))
        })
    }

    fn backups(self, is_active: bool) -> impl Iterator<Item = Finding<'a>> {
        [(ARCHIVING, Risk::ArchiveStalled), (BACKED_UP, Risk::BackupLate)].into_iter().filter_map(
            move |(kind, risk)| {
                let found = self.condition(kind)?;
                let risk = match found.status.as_str() {
                    "False" if found.reason == "RestoreTestFailed" => Risk::RestoreTestFailed,
                    "False" => risk,
                    "Unknown" if is_active => Risk::Unobserved,
                    _ => return None,
                };
                Some(Finding::of_condition(risk, found))
            },
        )
    }

    fn standby(self, is_active: bool) -> Option<Finding<'a>> {
        let found = self.condition(STANDBY_READY)?;
        let risk = match (found.status.as_str(), found.reason.as_str()) {
            ("False", "BothPrimary") => Risk::TwoPrimaries,
            ("False", "Copying" | "Comparing" | "DryRun") => Risk::Creating,
            ("False", _) => Risk::StandbyNotReady,
            ("Unknown", _) if is_active => Risk::Unobserved,
            _ => return None,
        };
        Some(Finding::of_condition(risk, found))
    }
}
