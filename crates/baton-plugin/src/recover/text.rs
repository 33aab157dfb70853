//! Renders the plan of `kubectl baton recover` for the terminal.

use baton_api::v1alpha1::MysqlCluster;
use baton_client::render::{command, pods::PodNames, times};
use baton_core::{
    failover::guided::{Fate, Plan, ServerPlan, ServerStatus},
    model::{gtid::GtidSet, id::ServerAddr},
};
use kube::ResourceExt;

use crate::table::{indented, table};

/// Renders the comparison of the servers, the proposal and its consequences.
pub(super) fn plan(plan: &Plan, cluster: &MysqlCluster, pods: &PodNames) -> String {
    let heads = ["SERVER", "STATE", "PROBED", "EXECUTED", "UNAPPLIED", "LOSS-IF-PROMOTED", "AFTERWARD"];
    let rows: Vec<_> = plan.servers.iter().map(|server| row(server, pods)).collect();
    let excluded = |it: &ServerPlan| Some(format!("{}: {}", it.server, it.exclusion.as_ref()?));
    // The new primary discards only a relay log whose transactions another server has executed.
    let mut lost: Vec<_> = plan.servers.iter().filter(|it| it.fate != Some(Fate::Primary)).flat_map(loss).collect();
    lost.extend((!plan.loss.is_empty()).then(|| discarded_data(cluster)));
    let parts = [
        ("Every server has", Vec::from_iter((!plan.shared.is_empty()).then(|| plan.shared.to_string()))),
        ("Beyond that", plan.servers.iter().flat_map(|server| beyond(server, &plan.shared)).collect()),
        ("Cannot be promoted", plan.servers.iter().filter_map(excluded).collect()),
        ("Proposal", proposal(plan)),
        ("Lost", lost),
        ("Warnings", plan.warnings.clone()),
        ("Refused", plan.objections.clone()),
    ];
    let part = |(head, lines): &(&str, Vec<String>)| format!("\n{head}:\n{}", indented(&lines.join("\n")));
    let parts: String = parts.iter().filter(|(_, lines)| !lines.is_empty()).map(part).collect();
    table(&heads, &rows) + &pods.in_text(parts)
}

fn row(server: &ServerPlan, pods: &PodNames) -> Vec<String> {
    let age = server.probe_age_ms.map_or_else(|| "never".to_owned(), |ms| format!("{} ago", times::span(ms / 1000)));
    vec![
        pods.label(&server.server),
        format!("{:?}", server.status),
        age,
        server.executed.as_ref().map_or_else(|| "unknown".to_owned(), |set| set.count().to_string()),
        server.unapplied.count().to_string(),
        server.loss_if_promoted.map(|count| count.to_string()).unwrap_or_default(),
        server.fate.map(|fate| format!("{fate:?}")).unwrap_or_default(),
    ]
}

/// Describes the transactions of a server that at least one other server lacks.
fn beyond(server: &ServerPlan, shared: &GtidSet) -> Vec<String> {
    let responds = matches!(server.status, ServerStatus::Writable | ServerStatus::ReadOnly);
    let when = if responds { "" } else { " (last known)" };
    let executed = server.executed.clone().unwrap_or_default();
    let sets = [("executed", executed.subtract(shared)), ("received", server.unapplied.subtract(shared))];
    let sets = sets.into_iter().filter(|(_, set)| !set.is_empty());
    sets.map(|(verb, set)| format!("{} has {verb} {set}{when}", server.server)).collect()
}

fn proposal(plan: &Plan) -> Vec<String> {
    let Some(primary) = &plan.primary else { return Vec::new() };
    let loss = if plan.loss.is_empty() { "no known transaction".to_owned() } else { plan.loss.to_string() };
    let mut lines = vec![format!("fence all servers, and promote {primary}, which loses {loss}")];
    lines.extend(plan.supersedes.iter().map(|name| format!("end the unfinished MysqlFailover {name}")));
    let detached = |it: &ServerPlan| Some(format!("leave {} without replication: {}", it.server, it.reason.as_ref()?));
    lines.extend(plan.servers.iter().filter_map(detached));
    lines
}

/// Describes the transactions of a server that the new primary lacks, and whether clients may have seen them commit.
fn loss(server: &ServerPlan) -> Vec<String> {
    let place = if server.fate == Some(Fate::Absent) { ", which cannot be exported until it responds" } else { "" };
    let sets = [
        (server.possibly_confirmed.clone(), "a client may have seen the commit"),
        (server.discarded.subtract(&server.possibly_confirmed), "no client saw the commit"),
    ];
    let sets = sets.into_iter().filter(|(set, _)| !set.is_empty());
    sets.map(|(set, seen)| format!("{} on {}{place}: {set}; {seen}", transactions(&set), server.server)).collect()
}

fn transactions(set: &GtidSet) -> String {
    match set.count() {
        1 => "1 transaction".to_owned(),
        count => format!("{count} transactions"),
    }
}

/// Says where the transactions that the new primary lacks are kept.
pub(super) fn discarded_data(cluster: &MysqlCluster) -> String {
    let status = command(&cluster.namespace().unwrap_or_default(), &format!("status {}", cluster.name_any()));
    match (&cluster.spec.failover.export, &cluster.spec.instances) {
        (Some(_), _) => {
            format!("Baton exports the discarded transactions to failover.export; {status} shows the files")
        }
        (None, Some(_)) => format!(
            "failover.export is not set, so the discarded transactions stay on the quarantined servers, and an \
             instance exports them to its own volume; {status} shows where"
        ),
        (None, None) => format!(
            "failover.export is not set, so the discarded transactions stay only on the quarantined servers; {status} \
             shows how to save them"
        ),
    }
}

/// Builds the confirmation prompt.
pub(super) fn question(plan: &Plan, primary: &ServerAddr, cluster: &MysqlCluster, pods: &PodNames) -> String {
    let loss = if plan.loss.is_empty() { String::new() } else { format!(", and discard {}", transactions(&plan.loss)) };
    format!("Make {} the primary of {}{loss}?", pods.label(primary), cluster.name_any())
}
