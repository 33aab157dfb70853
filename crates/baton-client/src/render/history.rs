//! Builds a cluster's history of failovers and switchovers, and the timeline of one recovery.

use baton_api::v1alpha1::{
    MysqlFailover, MysqlSwitchover,
    mysql_cluster::hooks::HookEvent,
    mysql_failover::{
        LostRole,
        status::{FailoverPhase, TimingsStatus},
    },
    mysql_switchover::SwitchoverPhase,
};
use baton_core::failover::recovery::SWITCHOVER;
use jiff::Timestamp;
use kube::ResourceExt;

use super::{pods::PodNames, record, switchover::Rollback};

/// Summary of one failover or switchover. A string is empty if its value is not known yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Name of the `MysqlFailover`, or `mys/NAME` for a switchover that has none.
    pub name: String,
    /// Whether `name` refers to a `MysqlFailover`.
    pub recorded: bool,
    /// Start time of the failover or switchover.
    pub began: Option<Timestamp>,
    /// Analysis code, `Forced`, `Switchover` or `FirstStart`.
    pub cause: String,
    /// Address of the old primary.
    pub from: String,
    /// Address of the new primary.
    pub to: String,
    /// Time for which clients could not write, in milliseconds.
    pub block_ms: Option<i64>,
    /// Data loss assessment, such as `none` or `3 or more`.
    pub lost: String,
    /// Current phase, or `waiting` before the operator has set one.
    pub outcome: String,
    /// User who acknowledged the recovery, with their comment.
    pub noted: String,
    /// Free-text reason from the spec.
    pub reason: String,
    /// Status message, which explains a wait, failure or refusal.
    pub message: String,
}

impl Entry {
    fn named(self, pods: &PodNames) -> Self {
        Self { from: pods.label(&self.from), to: pods.label(&self.to), message: pods.in_text(&self.message), ..self }
    }
}

/// Returns the switchovers that have no `MysqlFailover` in `records`, because it was never created or has been deleted.
/// Skips dry runs.
pub fn unrecorded<'a>(
    records: &'a [MysqlFailover],
    switchovers: &'a [MysqlSwitchover],
) -> impl Iterator<Item = &'a MysqlSwitchover> {
    switchovers.iter().filter(move |switchover| {
        let record = switchover.status.as_ref().and_then(|status| status.record.as_ref());
        !switchover.spec.dry_run && record.is_none_or(|name| records.iter().all(|record| record.name_any() != *name))
    })
}

/// Returns all failovers and switchovers, newest first, with pods shown by name. A switchover without a MysqlFailover
/// record is summarized from its `MysqlSwitchover`.
pub fn entries(records: &[MysqlFailover], switchovers: &[MysqlSwitchover], pods: &PodNames) -> Vec<Entry> {
    let of_records = records.iter().map(|record| of_record(record).named(&pods.for_record(record)));
    let of_switchovers = unrecorded(records, switchovers).map(of_switchover).map(|entry| {
        let pods = pods.at(entry.began);
        entry.named(&pods)
    });
    let mut all: Vec<_> = of_records.chain(of_switchovers).collect();
    all.sort_by_key(|entry| std::cmp::Reverse(entry.began));
    all
}

fn of_record(found: &MysqlFailover) -> Entry {
    let status = found.status.clone().unwrap_or_default();
    let cause = &found.spec.cause;
    let (outcome, message) = match Rollback::of(found) {
        Some(_) => (format!("{:?}", SwitchoverPhase::RolledBack), record::result(found)),
        None => (status.phase.map_or("waiting".to_owned(), |it| format!("{it:?}")), status.message.unwrap_or_default()),
    };
    let (analysis, from) = match found.is_first_start() {
        true => ("FirstStart".to_owned(), None),
        false => (cause.analysis.clone(), status.old_primary.clone().or_else(|| cause.server.clone())),
    };
    Entry {
        name: found.name_any(),
        recorded: true,
        began: found.began(),
        cause: analysis,
        from: from.unwrap_or_default(),
        to: status.new_primary.clone().unwrap_or_default(),
        block_ms: record::block_ms(found),
        lost: record::lost(found),
        outcome,
        noted: record::acknowledged_by(found),
        reason: cause.reason.clone().unwrap_or_default(),
        message,
    }
}

fn of_switchover(switchover: &MysqlSwitchover) -> Entry {
    let status = switchover.status.clone().unwrap_or_default();
    let done = status.phase == Some(SwitchoverPhase::Succeeded);
    Entry {
        name: format!("mys/{}", switchover.name_any()),
        recorded: false,
        began: switchover.creation_timestamp().map(|created| created.0),
        cause: SWITCHOVER.to_owned(),
        from: status.from.unwrap_or_default(),
        to: status.to.or_else(|| switchover.spec.to.clone()).unwrap_or_default(),
        block_ms: status.write_block_ms,
        lost: if done { "none".to_owned() } else { String::new() },
        outcome: status.phase.map_or("waiting".to_owned(), |phase| format!("{phase:?}")),
        noted: String::new(),
        reason: switchover.spec.reason.clone().unwrap_or_default(),
        message: status.message.unwrap_or_default(),
    }
}

/// An entry in the timeline of a recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineEntry {
    /// Time in milliseconds since the first sign of the failure.
    pub at_ms: i64,
    /// Duration of a recovery step in milliseconds. 0 for an observation or a milestone.
    pub took_ms: i64,
    /// Type of the entry.
    pub kind: Kind,
    /// One-line description.
    pub what: String,
}

/// Type of a timeline entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An observation on a server.
    Seen,
    /// A recovery step that succeeded.
    Done,
    /// A recovery step that failed.
    Failed,
    /// A milestone, such as the new primary becoming writable.
    Reached,
}

/// Returns a MysqlFailover record's observations, milestones and steps in chronological order.
pub fn timeline_entries(found: &MysqlFailover) -> Vec<TimelineEntry> {
    let Some(status) = &found.status else { return Vec::new() };
    let evidence = status.evidence.iter().map(|evidence| TimelineEntry {
        at_ms: evidence.at_ms,
        took_ms: 0,
        kind: Kind::Seen,
        what: format!("{}: {}", evidence.server, evidence.saw),
    });
    let has_pre_hooks = status.hooks.iter().any(|hook| hook.on == HookEvent::PreFailover);
    let milestones = status.timings.iter().flat_map(|timings| milestones(timings, found.spec.role, has_pre_hooks));
    let steps = status.steps.iter().map(|step| TimelineEntry {
        at_ms: step.started_ms,
        took_ms: step.took_ms,
        kind: if record::failed(step) { Kind::Failed } else { Kind::Done },
        what: record::step(step),
    });
    let mut all: Vec<_> = evidence.chain(milestones).chain(steps).collect();
    all.sort_by_key(|moment| moment.at_ms);
    all
}

fn milestones(timings: &TimingsStatus, role: LostRole, has_pre_hooks: bool) -> Vec<TimelineEntry> {
    let completed = record::phase_description(FailoverPhase::Succeeded);
    // The recovery of an intermediate primary does not change the primary, so it lacks those milestones.
    let if_primary = |at_ms: Option<i64>| at_ms.filter(|_| role == LostRole::Primary);
    let milestones = [
        (timings.detected, "decided to act"),
        (
            timings.recorded,
            if has_pre_hooks { "done waiting for PreFailover hooks" } else { "recorded in the MysqlFailover" },
        ),
        (if_primary(timings.fenced), "old primary fenced"),
        (if_primary(timings.chosen), "new primary chosen"),
        (timings.writable, "writes possible again"),
        (if_primary(timings.routed), "clients routed to the new primary"),
        (timings.completed, completed),
    ];
    let moment = |(at_ms, what): (Option<i64>, &str)| {
        Some(TimelineEntry { at_ms: at_ms?, took_ms: 0, kind: Kind::Reached, what: what.to_owned() })
    };
    milestones.into_iter().filter_map(moment).collect()
}
