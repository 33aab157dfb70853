//! `kubectl baton history`: lists the failovers and switchovers of a cluster, or shows the timeline of one.

use baton_api::v1alpha1::{MysqlFailover, MysqlSwitchover, mysql_cluster::instances::names};
use baton_client::{
    records::hooks::failed,
    render::{
        history::{self, Entry, Kind, TimelineEntry},
        pods::PodNames,
        record, times,
    },
};
use jiff::Timestamp;
use kube::ResourceExt;

use super::{
    CommandOutcome, Output, PluginError, Session, output,
    resolve::{self, Named},
    table::{indented, table},
};

/// Prints the history of the cluster `target`, or the timeline of the `MysqlFailover` of that name.
///
/// # Errors
/// [`PluginError`] if the target is missing or ambiguous, or an API request or the output fails.
pub async fn run(session: &mut Session, target: &str, output: Output) -> Result<CommandOutcome, PluginError> {
    let now = session.now();
    let text = match resolve::find(&session.access, target).await? {
        Named::Record(found) if !output.is_text() => {
            let found: MysqlFailover = session.access.reader(output).get(&found.name_any()).await?;
            output::object(&found, output)?.unwrap_or_default()
        }
        Named::Record(found) => {
            let pods = session.access.pod_names_of(&found.spec.cluster_name).await;
            pods.for_record(&found).in_text(timeline(&found, now))
        }
        Named::Cluster(name) => {
            let mut records = session.access.reader(output).of_cluster::<MysqlFailover>(&name).await?;
            records.sort_by_key(|one| std::cmp::Reverse(one.began()));
            match output::objects(&records, output)? {
                Some(text) => text,
                None => {
                    let switchovers = session.access.reader(output).of_cluster(&name).await?;
                    let pods = session.access.pod_names_of(&name).await;
                    list(&records, &switchovers, &pods, now, output == Output::Wide)
                }
            }
        }
    };
    session.print(&text)?;
    Ok(CommandOutcome::Done)
}

/// Formats a table with one row per failover or switchover, newest first.
fn list(
    records: &[MysqlFailover],
    switchovers: &[MysqlSwitchover],
    pods: &PodNames,
    now: Timestamp,
    wide: bool,
) -> String {
    let entries = history::entries(records, switchovers, pods);
    if entries.is_empty() {
        return "no failovers or switchovers found".to_owned();
    }
    let mut heads = vec!["NAME", "AGE", "CAUSE", "FROM", "TO", "WRITE-DOWNTIME", "LOST", "OUTCOME"];
    if wide {
        heads.extend(["ACKNOWLEDGED", "REASON", "MESSAGE"]);
    }
    let row = |entry: Entry| {
        let age = entry.began.map(|began| times::age(began, now)).unwrap_or_default();
        let block = entry.block_ms.map(times::took).unwrap_or_default();
        // Earlier releases named records like pods: the cluster's name and a number.
        let like_pod = |record: &MysqlFailover| names::number(&record.spec.cluster_name, &entry.name).is_some();
        let hooks = records.iter().filter(|record| is_entry_of(&entry, record, switchovers)).flat_map(failed);
        let outcome = hooks.fold(entry.outcome.clone(), |text, (_, run)| format!("{text}, hook {} failed", run.name));
        let name = if records.first().is_some_and(like_pod) { format!("myf/{}", entry.name) } else { entry.name };
        let mut row = vec![name, age, entry.cause, entry.from, entry.to, block, entry.lost, outcome];
        if wide {
            row.extend([entry.noted, entry.reason, entry.message]);
        }
        row
    };
    table(&heads, &entries.into_iter().map(row).collect::<Vec<_>>())
}

/// Formats one MysqlFailover record: a summary, its evidence, milestones and steps in chronological order, and its
/// hooks.
fn timeline(found: &MysqlFailover, now: Timestamp) -> String {
    let status = found.status.clone().unwrap_or_default();
    let mut text = format!("{}\n", record::brief(found, now));
    if let Some(began) = found.began() {
        text += &format!("started {began:.0}, epoch {}\n", status.epoch.unwrap_or_default());
    }
    let acknowledged = record::acknowledged_by(found);
    if !acknowledged.is_empty() {
        text += &format!("acknowledged by {acknowledged}\n");
    }
    let moments = history::timeline_entries(found);
    if !moments.is_empty() {
        let row = |moment: TimelineEntry| {
            let mark = if moment.kind == Kind::Reached { "= " } else { "" };
            vec![format!("{:>8}", times::took(moment.at_ms)), format!("{mark}{}", moment.what)]
        };
        let rows: Vec<_> = moments.into_iter().map(row).collect();
        text += &format!("\n{}", table(&[" ELAPSED", "EVENT"], &rows));
    }
    let hooks: String = status.hooks.iter().map(|hook| format!("{}\n", record::hook(hook))).collect();
    if !hooks.is_empty() {
        text += &format!("\nHooks:\n{}", indented(&hooks));
    }
    text
}

/// Checks whether a row of the list shows `record`, under its own name or under that of its switchover.
fn is_entry_of(entry: &Entry, record: &MysqlFailover, switchovers: &[MysqlSwitchover]) -> bool {
    let mut named = switchovers.iter().filter(|switchover| switchover.name_any() == entry.name);
    record.name_any() == entry.name
        || named.any(|it| it.status.iter().any(|status| status.record == record.metadata.name))
}

#[cfg(test)]
mod tests;
