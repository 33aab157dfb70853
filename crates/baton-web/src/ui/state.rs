//! Prepares the health of a cluster for display: its summary, and its list of problems.

use askama::Template;
use baton_api::v1alpha1::MysqlFailover;
use baton_client::render::{
    cluster::{next_steps, triggers_failover, verdict},
    health::{Finding, Health, Level, Risk},
    record,
};
use jiff::Timestamp;

use super::text::{ago, to_html};
use crate::ui::Cluster;

/// The appearance of a level.
pub(super) trait Style {
    /// Returns the CSS class.
    fn class(&self) -> &'static str;

    /// Returns the symbol, so that the level is recognizable without color.
    fn mark(&self) -> &'static str;
}

impl Style for Level {
    fn class(&self) -> &'static str {
        match self {
            Self::Critical | Self::Major | Self::Warning | Self::Unknown => self.label(),
            Self::Creating => "busy",
            Self::Stopped | Self::Disabled => "held",
            Self::Healthy => "well",
        }
    }

    fn mark(&self) -> &'static str {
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
}

/// Summary of a cluster's health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct State {
    pub(super) level: Level,
    /// Statement of the worst risk. Empty if the cluster is healthy.
    pub(super) risk: &'static str,
    /// The further risks that are critical or major.
    pub(super) further: Vec<Risk>,
    /// Reason and age of the worst finding, for example `DeadPrimary +2 for 3s`.
    pub(super) cause: String,
    /// Description of the worst finding.
    pub(super) message: String,
    /// Progress of the running recovery, or whether Baton will start one. Empty if none is due.
    pub(super) response: String,
}

/// Returns the running recovery, if any.
pub(super) fn running_recovery(cluster: &Cluster) -> Option<&MysqlFailover> {
    cluster.records.iter().find(|found| record::phase(found).is_some_and(|phase| !phase.finished()))
}

impl State {
    pub(super) fn of(cluster: &Cluster, now: Timestamp) -> Self {
        let (health, pods) = (Health::of(&cluster.object), cluster.pod_names());
        let worst = health.findings.first();
        let cause = |worst: &Finding<'_>| {
            let reason = if health.level().is_problem() { health.summary() } else { worst.reason.to_owned() };
            if worst.since.is_some() { format!("{reason} for {}", ago(worst.since, now)) } else { reason }
        };
        let message = |worst: &Finding<'_>| match worst.server {
            Some(server) => pods.in_text(format!("{server}: {}", worst.message)),
            None => pods.in_text(&worst.message),
        };
        let is_due = health.findings.iter().filter_map(|it| it.analysis).any(|it| triggers_failover(&it.code));
        let response = match running_recovery(cluster) {
            Some(found) => Some(pods.for_record(found).in_text(record::result(found))),
            None if is_due => {
                verdict(&cluster.object).map(|it| pods.in_text(format!("{} {}", it.would, it.reasons.join("; "))))
            }
            None => None,
        };
        Self {
            level: health.level(),
            risk: worst.map_or("", |worst| worst.risk.sentence()),
            further: health.risks().into_iter().skip(1).filter(|risk| risk.level() <= Level::Major).collect(),
            cause: worst.map(cause).unwrap_or_default(),
            message: worst.map(message).unwrap_or_default(),
            response: response.unwrap_or_default(),
        }
    }
}

/// One finding, as an item of a list.
#[derive(Template)]
#[template(path = "problem.html")]
pub(super) struct Problem<'a> {
    /// The cluster to link to, on a page about all clusters.
    pub(super) cluster: Option<&'a Cluster>,
    pub(super) finding: Finding<'a>,
    /// Display name of the affected server, or empty.
    server: String,
    since: String,
    /// Description of the cause, as HTML.
    message: String,
    /// The next steps, as HTML.
    advice: String,
}

/// Returns the findings of a cluster whose level is `least` or more urgent, worst first.
pub(super) fn problems(cluster: &Cluster, least: Level, now: Timestamp) -> Vec<Problem<'_>> {
    let pods = cluster.pod_names();
    let findings = Health::of(&cluster.object).findings.into_iter().filter(|it| it.risk.level() <= least);
    let problems = findings.map(|finding| Problem {
        cluster: None,
        server: pods.label(finding.server.unwrap_or_default()),
        since: ago(finding.since, now),
        message: to_html(&pods.in_text(&finding.message)),
        advice: to_html(&next_steps(&cluster.object, &finding, now)),
        finding,
    });
    problems.collect()
}
