//! `kubectl baton explain`: shows whether Baton would fail over now, what blocks a failover, and how the last one went.

use baton_api::v1alpha1::{MysqlCluster, MysqlFailover, mysql_failover::LostRole};
use baton_client::render::{cluster, command, pods::PodNames, record, times};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{
    CommandOutcome, Output, PluginError, Session, output,
    status::{headline, problem_list},
    table::indented,
};

/// Maximum age of a MysqlFailover record that `explain` shows, measured from its start.
const RECENT: SignedDuration = SignedDuration::from_hours(24);

/// Prints whether Baton would fail over the cluster `name` now, what blocks a failover, and how the last one went.
///
/// # Errors
/// [`PluginError`] if the cluster or its records cannot be read or the output cannot be written.
pub async fn run(session: &mut Session, name: &str, output: Output) -> Result<CommandOutcome, PluginError> {
    let cluster = session.access.reader(output).cluster(name).await?;
    let records = session.access.reader(output).of_cluster::<MysqlFailover>(name).await?;
    let text = match output {
        Output::Json | Output::Yaml => output::text(&as_json(&cluster, &records, session.now()), output)?,
        // The result is not a resource, so `-o name` prints text too.
        Output::Text | Output::Wide | Output::Name => {
            explain(&cluster, &records, &session.access.pod_names(&cluster).await, session.now())
        }
    };
    session.print(&text)?;
    Ok(CommandOutcome::Done)
}

/// Returns the explanation in the form used for `-o json` and `-o yaml`.
fn as_json(found: &MysqlCluster, records: &[MysqlFailover], now: Timestamp) -> Value {
    json!({
        "cluster": found.name_any(),
        "failoverReady": cluster::condition(found, "FailoverReady"),
        "holds": cluster::restriction_lines(found, records, now),
        "analyses": found.status.as_ref().map(|status| status.analyses.as_slice()).unwrap_or_default(),
        "last": newest(records, now).map(output::value),
    })
}

fn explain(found: &MysqlCluster, records: &[MysqlFailover], pods: &PodNames, now: Timestamp) -> String {
    let analyses = found.status.as_ref().map(|status| problem_list(&status.analyses, pods, now)).unwrap_or_default();
    let last = newest(records, now)
        .map(|record| pods.for_record(record).in_text(record_details(record, now)))
        .unwrap_or_default();
    let parts =
        [headline(found, pods), pods.in_text(verdict(found)), pods.in_text(holds(found, records, now)), analyses, last];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Formats the `FailoverReady` condition: whether a failover would succeed now, its candidate and its possible data
/// loss.
fn verdict(found: &MysqlCluster) -> String {
    let Some(verdict) = cluster::verdict(found) else { return String::new() };
    format!("{}\n{}", verdict.would, indented(&verdict.reasons.join("\n")))
}

/// Formats the settings and cooldowns that block automatic failover, with the commands that clear them.
fn holds(found: &MysqlCluster, records: &[MysqlFailover], now: Timestamp) -> String {
    let lines: String =
        cluster::restriction_lines(found, records, now).iter().map(|line| format!("{line}\n")).collect();
    if lines.is_empty() {
        return lines;
    }
    let (lines, name) = (indented(&lines), found.name_any());
    let forced =
        command(&found.namespace().unwrap_or_default(), &format!("failover {name} --reason 'manual failover'"));
    format!("Restrictions on automatic failover:\n{lines}You can still force a failover with {forced}\n")
}

/// Returns the latest failover or switchover of the primary, if it started within the last 24 hours.
fn newest(records: &[MysqlFailover], now: Timestamp) -> Option<&MysqlFailover> {
    let of_primary = records.iter().filter(|record| record.spec.role == LostRole::Primary && !record.is_first_start());
    let newest = of_primary.max_by_key(|record| record.began());
    newest.filter(|record| record.began().is_some_and(|began| now.duration_since(began) < RECENT))
}

/// Formats a MysqlFailover record's outcome, evidence, candidates and lost replicas.
fn record_details(record: &MysqlFailover, now: Timestamp) -> String {
    let mut text = format!("Last failover or switchover: {}\n", record::brief(record, now));
    let Some(status) = &record.status else { return text };
    let evidence = status.evidence.iter();
    let evidence = evidence
        .map(|evidence| format!("{:>8}   {}: {}\n", times::took(evidence.at_ms), evidence.server, evidence.saw));
    let evidence: String = evidence.collect();
    if !evidence.is_empty() {
        text += &format!("  evidence (time since the first sign of failure):\n{}", indented(&evidence));
    }
    let candidates = status.candidates.iter().map(|candidate| format!("{}\n", record::candidate_result(candidate)));
    let candidates: String = candidates.collect();
    if !candidates.is_empty() {
        text += &format!("  candidates at that time:\n{}", indented(&indented(&candidates)));
    }
    text.extend(record::connections(status).map(|counts| format!("  connections of the proxy: {counts}\n")));
    if !status.lost_replicas.is_empty() {
        text += &format!(
            "  replicas that could not be repointed to the new primary: {}\n",
            status.lost_replicas.join(", ")
        );
    }
    text
}

#[cfg(test)]
mod tests;
