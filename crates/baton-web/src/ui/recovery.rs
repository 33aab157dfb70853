//! The page of one failover or switchover: a timeline of observations and steps, the promotion candidates, and the hook
//! results.

use askama::Template;
use baton_api::v1alpha1::{
    MysqlFailover,
    mysql_failover::status::{CandidateStatus, CandidateVerdict, HookOutcome, HookStatus},
};
use baton_client::{
    records,
    render::{
        history::{Kind, TimelineEntry, timeline_entries},
        pods::PodNames,
        record, times,
    },
};
use jiff::Timestamp;

use super::{Page, Part, text};
use crate::ui::Cluster;

/// Width of the timeline, in drawing units.
const WIDTH: i64 = 1000;

#[derive(Template)]
#[template(path = "recovery.html")]
struct Head<'a> {
    cluster: &'a Cluster,
    name: &'a str,
    cause: String,
    result: String,
    began: String,
    ago: String,
    epoch: i64,
    acknowledged_by: String,
    /// Whether the recovery can still be acknowledged.
    open: bool,
    lost_replicas: Vec<String>,
    connections: Option<String>,
}

/// An event and its position on the timeline.
struct Event {
    moment: TimelineEntry,
    from: i64,
    width: i64,
}

impl Event {
    fn class(&self) -> &'static str {
        match self.moment.kind {
            Kind::Seen => "seen",
            Kind::Done => "done",
            Kind::Failed => "failed",
            Kind::Reached => "reached",
        }
    }

    fn label(&self) -> &'static str {
        match self.moment.kind {
            Kind::Seen => "observed",
            Kind::Reached => "milestone",
            Kind::Done | Kind::Failed => self.class(),
        }
    }

    fn after(&self) -> String {
        times::took(self.moment.at_ms)
    }
}

#[derive(Template)]
#[template(path = "line.html")]
struct Line {
    events: Vec<Event>,
}

#[derive(Template)]
#[template(path = "judged.html")]
struct Candidates<'a> {
    namespace: &'a str,
    name: &'a str,
    candidates: &'a [CandidateStatus],
    hooks: &'a [HookStatus],
    pods: &'a PodNames,
}

impl Candidates<'_> {
    fn mark(candidate: &CandidateStatus) -> &'static str {
        match candidate.verdict {
            CandidateVerdict::Chosen => "\u{2713}",
            CandidateVerdict::Eligible => "\u{25cb}",
            CandidateVerdict::Excluded => "\u{2212}",
        }
    }

    fn failed(hook: &HookStatus) -> bool {
        hook.outcome == HookOutcome::Failed
    }
}

pub(super) fn page(cluster: &Cluster, name: &str, now: Timestamp) -> Option<Page> {
    let found = records::find(cluster.records.iter(), name)?;
    let name = found.metadata.name.as_deref()?;
    let status = found.status.clone().unwrap_or_default();
    let pods = &cluster.pod_names().for_record(found);
    let head = Head {
        cluster,
        name,
        cause: pods.in_text(record::cause(found)),
        result: pods.in_text(record::result(found)),
        began: found.began().map(text::at).unwrap_or_default(),
        ago: text::ago(found.began(), now),
        epoch: status.epoch.unwrap_or_default(),
        acknowledged_by: record::acknowledged_by(found),
        open: record::phase(found).is_some() && record::acknowledged_by(found).is_empty() && !status.acknowledged,
        connections: record::connections(&status),
        lost_replicas: status.lost_replicas.iter().map(|server| pods.label(server)).collect(),
    };
    let parts = vec![
        Part::new("head", &head),
        Part::new("line", &line(found, pods)),
        Part::new(
            "judged",
            &Candidates {
                namespace: &cluster.key.namespace,
                name,
                candidates: &status.candidates,
                hooks: &status.hooks,
                pods,
            },
        ),
    ];
    Some(Page { title: name.to_owned(), parts, rows: Vec::new() })
}

/// Scales each event to its share of the total duration, to show where the time was spent.
fn line(found: &MysqlFailover, pods: &PodNames) -> Line {
    let moments = timeline_entries(found);
    let first_ms = moments.iter().map(|moment| moment.at_ms).min().unwrap_or_default();
    let last_ms = moments.iter().map(|moment| moment.at_ms.saturating_add(moment.took_ms)).max().unwrap_or_default();
    let whole_ms = last_ms.saturating_sub(first_ms).max(1);
    let scaled = |ms: i64| ms.saturating_mul(WIDTH) / whole_ms;
    let event = |moment: TimelineEntry| {
        let moment = TimelineEntry { what: pods.in_text(&moment.what), ..moment };
        // A minimum width keeps very short events visible.
        let width = scaled(moment.took_ms).max(4);
        Event { from: scaled(moment.at_ms.saturating_sub(first_ms)).min(WIDTH - width), width, moment }
    };
    Line { events: moments.into_iter().map(event).collect() }
}
