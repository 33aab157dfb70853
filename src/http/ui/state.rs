//! The status summary of a cluster: its main problem, when that began, and what Baton is doing about it.

use baton_client::render::{
    cluster::{condition, triggers_failover, verdict, worst},
    instances,
    pods::PodNames,
    record,
};
use jiff::Timestamp;

use crate::{
    core::{
        diagnose::analysis::code::{Code, Severity},
        report::reason::Reason,
    },
    http::ui::Cluster,
    v1alpha1::{
        MysqlFailover,
        mysql_cluster::{AnalysisStatus, ServerStatus},
        mysql_failover::LostRole,
    },
};

/// Urgency of a cluster's state, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// Clients cannot write, or may be writing to the wrong server.
    Critical,
    /// Something is broken, but clients can write.
    Major,
    /// Nothing is broken yet, but the next failure will have a greater impact.
    Warning,
    /// The state is unknown, for example because no operator is probing the cluster.
    Unknown,
    /// Baton is creating the servers.
    Creating,
    /// The user has stopped the servers.
    Stopped,
    /// The cluster is healthy, but the user has disabled automatic failover.
    Disabled,
    /// The cluster is healthy.
    Healthy,
}

impl Level {
    /// All levels, most urgent first.
    pub(super) const ALL: [Self; 8] = [
        Self::Critical,
        Self::Major,
        Self::Warning,
        Self::Unknown,
        Self::Creating,
        Self::Stopped,
        Self::Disabled,
        Self::Healthy,
    ];

    /// Returns the level's label.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Creating => "creating",
            Self::Stopped => "stopped",
            Self::Disabled => "failover off",
            Self::Healthy => "healthy",
            _ => self.class(),
        }
    }

    /// Returns the level's CSS class.
    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Major => "major",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Creating => "busy",
            Self::Stopped | Self::Disabled => "held",
            Self::Healthy => "well",
        }
    }

    /// Returns the level's symbol, so that the level is recognizable without color.
    pub(super) fn mark(self) -> &'static str {
        match self {
            Self::Critical => "\u{2716}",
            Self::Major => "\u{25b2}",
            Self::Warning => "!",
            Self::Unknown => "?",
            Self::Creating => "+",
            Self::Stopped => "\u{25a0}",
            Self::Disabled => "\u{2016}",
            Self::Healthy => "\u{2713}",
        }
    }

    /// Returns the level of an analysis code.
    pub(super) fn of(code: &str) -> Self {
        match Code::ALL.iter().find(|known| known.name() == code).map(|known| known.row().severity) {
            Some(Severity::Critical) => Self::Critical,
            Some(Severity::Major) | None => Self::Major,
            Some(Severity::Warning) => Self::Warning,
        }
    }
}

/// Status summary of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct State {
    pub(super) level: Level,
    /// Short name of the problem.
    pub(super) what: String,
    pub(super) since: Option<Timestamp>,
    /// Baton's response to the problem, or an explanation of the state.
    pub(super) detail: String,
}

/// Returns the running recovery, if any.
pub(super) fn running_recovery(cluster: &Cluster) -> Option<&MysqlFailover> {
    cluster.records.iter().find(|found| record::phase(found).is_some_and(|phase| !phase.finished()))
}

impl State {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let inactive = instances::inactive(&cluster.object).map(|ready| Self {
            level: if ready.reason == "Stopped" { Level::Stopped } else { Level::Creating },
            what: String::new(),
            since: None,
            detail: ready.message.clone(),
        });
        let state = inactive.unwrap_or_else(|| {
            let state = Self::of_servers(cluster);
            let yields = state.level > Level::Major && running_recovery(cluster).is_none();
            Self::unanalyzed(cluster).into_iter().next().filter(|_| yields).unwrap_or(state)
        });
        match instances::rollout(&cluster.object).and_then(|rollout| rollout.problem.as_ref()) {
            Some(problem) if state.level > Level::Warning => Self {
                level: if state.level == Level::Creating { Level::Major } else { Level::Warning },
                what: problem.reason.clone(),
                since: Some(problem.since.0),
                detail: problem.message.clone(),
            },
            _ => state,
        }
    }

    /// Returns the problems that have no analysis: servers that do not respond, and hooks that fail.
    pub(super) fn unanalyzed(cluster: &Cluster) -> Vec<Self> {
        let Some(status) = &cluster.object.status else { return Vec::new() };
        let is_expected = |server: &ServerStatus| {
            let policy = cluster.picture.as_ref().map(|picture| &picture.policy);
            policy
                .zip(server.address.parse().ok())
                .is_some_and(|(policy, addr)| policy.exclusion_reason(&addr).is_some())
        };
        let is_analyzed =
            |server: &ServerStatus| status.analyses.iter().any(|it| it.server.as_ref() == Some(&server.address));
        let servers = status
            .servers
            .iter()
            .filter(|it| Reason::Unreachable.is(&it.state) && !is_expected(it) && !is_analyzed(it));
        let servers = servers.map(|it| (&it.state, format!("{}: {}", it.address, it.problems.join("; "))));
        let hooks = condition(&cluster.object, "SpecWarning")
            .filter(|it| Reason::HookFailed.is(&it.reason) || Reason::HookCannotRun.is(&it.reason));
        let state = |(what, detail): (&String, String)| Self {
            level: Level::Warning,
            what: what.clone(),
            since: None,
            detail: cluster.pod_names().in_text(detail),
        };
        servers.chain(hooks.map(|it| (&it.reason, it.message.clone()))).map(state).collect()
    }

    fn of_servers(cluster: &Cluster) -> Self {
        let unprobed = || Self {
            level: Level::Unknown,
            what: "no status yet".to_owned(),
            since: None,
            detail: "check that the operator is running and watches this namespace".to_owned(),
        };
        let Some(status) = &cluster.object.status else { return unprobed() };
        if let Some(found) = running_recovery(cluster) {
            return Self::recovering(found, &cluster.pod_names().for_record(found));
        }
        if let Some(first) = status.analyses.first() {
            let level = status.analyses.iter().map(|one| Level::of(&one.code)).min().unwrap_or(Level::Major);
            let (what, since) = (worst(status), Some(first.since.0));
            return Self { level, what, since, detail: cluster.pod_names().in_text(detail(cluster, first)) };
        }
        let off = |kind| condition(&cluster.object, kind).filter(|found| found.status != "True");
        let warnings = ["Replicating", "FailoverReady", "StandbyReady"].map(|kind| (Level::Warning, kind));
        let found =
            [(Level::Major, "Ready")].into_iter().chain(warnings).find_map(|(level, kind)| Some((level, off(kind)?)));
        match found {
            Some((level, found)) => Self {
                level: match found.status.as_str() {
                    "False" if Reason::disables_failover(&found.reason) => Level::Disabled,
                    "False" => level,
                    _ => Level::Unknown,
                },
                what: found.reason.clone(),
                since: Some(found.last_transition_time.0),
                detail: cluster.pod_names().in_text(&found.message),
            },
            None if status.conditions.is_empty() => unprobed(),
            None => Self { level: Level::Healthy, what: String::new(), since: None, detail: String::new() },
        }
    }

    fn recovering(found: &MysqlFailover, pods: &PodNames) -> Self {
        let open = !record::phase(found).is_some_and(|phase| phase.promoted());
        let lost = found.spec.role == LostRole::Primary;
        Self {
            level: match () {
                () if record::is_switchover(found) => Level::Warning,
                () if open && lost => Level::Critical,
                () => Level::Major,
            },
            what: found.spec.cause.analysis.clone(),
            since: found.began(),
            detail: pods.in_text(record::result(found)),
        }
    }
}

/// Describes whether Baton would fail over, if the analysis calls for a failover. Otherwise returns the analysis's
/// server and message.
fn detail(cluster: &Cluster, first: &AnalysisStatus) -> String {
    let verdict = verdict(&cluster.object).filter(|_| triggers_failover(&first.code));
    let would = verdict.map(|verdict| format!("{} {}", verdict.would, verdict.reasons.join("; ")));
    would.unwrap_or_else(|| match &first.server {
        Some(server) if first.message.is_empty() => server.clone(),
        Some(server) => format!("{server}: {}", first.message),
        None => first.message.clone(),
    })
}
