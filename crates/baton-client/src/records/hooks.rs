//! Finds the failed hook runs of a `MysqlFailover`. A run that is repeated gets a further entry in `status.hooks`.

use baton_api::v1alpha1::{
    ANNOTATION_RERUN_HOOKS, MysqlFailover,
    mysql_cluster::hooks::HookEvent,
    mysql_failover::status::{HookOutcome, HookStatus},
};
use kube::ResourceExt;

use super::{history::epoch, translate::read_phase};

/// Returns the record with the highest epoch that has promoted a server.
pub fn newest_change<'a>(records: &'a [MysqlFailover], cluster: &str) -> Option<&'a MysqlFailover> {
    let promoted = |record: &&MysqlFailover| {
        let status = record.status.as_ref().filter(|status| status.new_primary.is_some());
        record.spec.cluster_name == cluster
            && status.and_then(|it| it.phase).is_some_and(|it| read_phase(it).promoted())
    };
    records.iter().filter(promoted).max_by_key(|record| epoch(record))
}

/// Returns the runs after the event that failed and have not been repeated, each with its index in `status.hooks`.
pub fn failed(record: &MysqlFailover) -> impl Iterator<Item = (usize, &HookStatus)> {
    let runs = record.status.as_ref().map_or(&[][..], |status| &status.hooks);
    runs.iter().enumerate().filter(move |(index, run)| {
        let is_repeated = runs.iter().skip(index + 1).any(|later| (&later.name, later.on) == (&run.name, run.on));
        let is_before = matches!(run.on, HookEvent::OnFailureDetection | HookEvent::PreFailover);
        run.outcome == HookOutcome::Failed && !is_repeated && !is_before
    })
}

/// Returns the name of a later change of the primary. Running the hooks of `record` again could undo its effects.
pub fn superseded_by(record: &MysqlFailover, records: &[MysqlFailover]) -> Option<String> {
    let newer = newest_change(records, &record.spec.cluster_name).filter(|newest| epoch(newest) > epoch(record));
    newer.map(ResourceExt::name_any)
}

/// Returns the failed runs that a user has asked to repeat.
pub fn to_rerun(record: &MysqlFailover) -> impl Iterator<Item = &HookStatus> {
    let asked = record.annotations().get(ANNOTATION_RERUN_HOOKS).map_or("", String::as_str);
    failed(record)
        .filter(move |(index, _)| asked.split(',').any(|it| it.trim().parse() == Ok(*index)))
        .map(|(_, run)| run)
}
