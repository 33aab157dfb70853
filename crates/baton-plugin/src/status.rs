//! `kubectl baton status`: lists clusters, or shows one cluster in detail.

mod backups;
mod instances;

use baton_api::v1alpha1::{
    ANNOTATION_PAUSE, MysqlCluster, MysqlClusterStatus, MysqlFailover,
    mysql_cluster::{AnalysisStatus, QuarantineStatus, status::EffectiveSettings},
    mysql_failover::LostRole,
};
use baton_client::render::{
    cluster::{advice, condition, next_steps, problems, quarantine_reason},
    health::{Finding, Health},
    hosts,
    instances::{inactive, rollout},
    pods::PodNames,
    record, times,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

use super::{
    CommandOutcome, Output, PluginError, Session, output,
    table::{indented, table},
};

/// Arguments of `status`.
#[derive(Debug, Clone, Default)]
pub struct StatusArgs {
    /// Name of the cluster to show. `None` lists all clusters in the namespace.
    pub cluster: Option<String>,
    /// Whether to list the clusters of all namespaces.
    pub everywhere: bool,
    /// Output format.
    pub output: Output,
}

/// Prints the list of clusters or the details of one.
///
/// # Errors
/// [`PluginError`] if the resources cannot be read or the output cannot be written.
pub async fn run(session: &mut Session, args: &StatusArgs) -> Result<CommandOutcome, PluginError> {
    let stored = match &args.cluster {
        Some(name) => vec![session.access.stored::<MysqlCluster>(name).await?],
        None if args.everywhere => session.access.clusters_everywhere().await?,
        None => session.access.all_stored::<MysqlCluster>().await?,
    };
    let values: Vec<_> = stored.iter().map(|it| output::cluster(it, args.output)).collect();
    let mut outcome = CommandOutcome::Done;
    let text = match (&args.cluster, stored.first()) {
        (Some(_), _) if !args.output.is_text() => output::object(&values.first(), args.output)?.unwrap_or_default(),
        (None, _) if !args.output.is_text() => output::objects(&values, args.output)?.unwrap_or_default(),
        (Some(name), Some(stored)) => {
            let cluster = session.access.reader(args.output).parse(stored)?;
            let pods = session.access.pod_names(&cluster).await;
            detail(&cluster, &session.access.records(name).await?, &pods, session.now())
        }
        (None, Some(_)) => {
            let clusters = session.parse_each(&stored, args.output);
            if clusters.len() < stored.len() {
                outcome = CommandOutcome::Failed;
            }
            list(&clusters, &session.access.pod_names_of_each(&clusters).await, args, session.now())
        }
        (_, None) => {
            let own = format!("namespace {}; use -A for all namespaces", session.access.namespace);
            let place = if args.everywhere { "any namespace" } else { &own };
            session.note(&format!("no MysqlCluster found in {place}"))?;
            return Ok(outcome);
        }
    };
    session.print(&text)?;
    Ok(outcome)
}

/// Formats a table with one row per cluster, and a line for each dead host. `pods` has one entry per cluster.
fn list(clusters: &[MysqlCluster], pods: &[PodNames], args: &StatusArgs, now: Timestamp) -> String {
    let wide = args.output == Output::Wide;
    let mut heads = vec!["NAME", "PRIMARY", "SERVERS", "READY", "FAILOVER-READY", "EPOCH", "PROBLEMS", "LAST-FAILOVER"];
    if args.everywhere {
        heads.insert(0, "NAMESPACE");
    }
    let managed = clusters.iter().any(|cluster| rollout(cluster).is_some());
    if managed {
        heads.extend(["INSTANCES", "PROGRESS"]);
    }
    heads.push("HEALTH");
    if wide {
        heads.extend(["DOMAIN", "READY-MESSAGE", "FAILOVER-MESSAGE"]);
    }
    let row = |(cluster, pods): (&MysqlCluster, &PodNames)| {
        let status = cluster.status.clone().unwrap_or_default();
        let truth = |kind| {
            condition(cluster, kind).map(|found| match found.status.as_str() {
                "True" => "True".to_owned(),
                other => format!("{other} ({})", found.reason),
            })
        };
        let message = |kind| condition(cluster, kind).map(|found| pods.in_text(&found.message)).unwrap_or_default();
        let last = status.last_failover_time.as_ref().map(|time| times::age(time.0, now));
        let health = Health::of(cluster);
        let mut row = vec![
            cluster.name_any(),
            pods.label(status.primary.as_deref().unwrap_or_default()),
            status.answering.clone().unwrap_or_default(),
            truth("Ready").unwrap_or_default(),
            truth("FailoverReady").unwrap_or_default(),
            status.epoch.map(|epoch| epoch.to_string()).unwrap_or_default(),
            health.summary(),
            last.unwrap_or_default(),
        ];
        if args.everywhere {
            row.insert(0, cluster.namespace().unwrap_or_default());
        }
        if managed {
            let rollout = status.rollout.unwrap_or_default();
            row.extend([rollout.ready, rollout.progress.unwrap_or_default()]);
        }
        row.push(health.level().label().to_owned());
        if wide {
            row.extend([status.domain.unwrap_or_default(), message("Ready"), message("FailoverReady")]);
        }
        row
    };
    table(&heads, &clusters.iter().zip(pods).map(row).collect::<Vec<_>>()) + &dead_hosts(clusters, args.everywhere)
}

fn dead_hosts(clusters: &[MysqlCluster], with_namespace: bool) -> String {
    let name = |it: &MysqlCluster| match it.namespace().filter(|_| with_namespace) {
        Some(namespace) => format!("{namespace}/{}", it.name_any()),
        None => it.name_any(),
    };
    let dead = hosts::dead(clusters.iter().filter_map(|it| Some((name(it), it.status.as_ref()?))));
    dead.iter().map(|host| format!("\n{host}\n")).collect::<Vec<_>>().concat()
}

/// Formats a line with the cluster's name, primary, epoch and domain. For a paused cluster, the pause annotation
/// follows.
pub(super) fn headline(cluster: &MysqlCluster, pods: &PodNames) -> String {
    let name = format!("{} in {}", cluster.name_any(), cluster.namespace().unwrap_or_default());
    let Some(status) = &cluster.status else {
        return format!("{name}: no status yet; check that the operator is running and watches this namespace\n");
    };
    if let Some(ready) = inactive(cluster) {
        return format!("{name}: {}\n", ready.reason.to_lowercase());
    }
    let primary = status
        .primary
        .as_deref()
        .map_or("primary unknown".to_owned(), |primary| format!("primary {}", pods.label(primary)));
    let epoch = status.epoch.map(|epoch| format!(", epoch {epoch}")).unwrap_or_default();
    let domain = status.domain.as_ref().map(|domain| format!(", clients write to {domain}")).unwrap_or_default();
    let pause = cluster.annotations().get(ANNOTATION_PAUSE).filter(|_| cluster.spec.paused);
    let pause = pause.map(|pause| format!("{pause}\n")).unwrap_or_default();
    format!("{name}: {primary}{epoch}{domain}\n{pause}")
}

/// Formats one cluster, starting with what needs attention.
fn detail(cluster: &MysqlCluster, records: &[MysqlFailover], pods: &PodNames, now: Timestamp) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let health = Health::of(cluster);
    let risks: String = health.risks().iter().map(|risk| format!("{}\n", risk.sentence())).collect();
    let found = Vec::from_iter(health.problems().map(|one| (one.clone(), next_steps(cluster, one, now))));
    let parts = [
        headline(cluster, pods),
        format!("Health: {}\n{}", health.level().label(), indented(&risks)),
        finding_list(&found, pods, now),
        quarantined(&status.quarantined, pods),
        conditions(&status, pods, now),
        servers(&status, pods),
        status.effective.as_ref().map(settings).unwrap_or_default(),
        instances::list(cluster),
        instances::rollout(cluster),
        super::standby::summary(cluster),
        backups::summary(cluster, now),
        last(records, pods, now),
    ];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

fn conditions(status: &MysqlClusterStatus, pods: &PodNames, now: Timestamp) -> String {
    let row = |found: &Condition| {
        let since = times::age(found.last_transition_time.0, now);
        vec![found.type_.clone(), found.status.clone(), found.reason.clone(), since, pods.in_text(&found.message)]
    };
    let mut conditions = Vec::from_iter(&status.conditions);
    conditions.sort_by_key(|found| !needs_attention(found));
    let rows = Vec::from_iter(conditions.into_iter().map(row));
    if rows.is_empty() { String::new() } else { table(&["CONDITION", "STATUS", "REASON", "SINCE", "MESSAGE"], &rows) }
}

fn needs_attention(condition: &Condition) -> bool {
    let reports_problem = ["Stalled", "SpecWarning", "Paused", "Reconciling"].contains(&condition.type_.as_str());
    (condition.status == "True") == reports_problem
}

fn servers(status: &MysqlClusterStatus, pods: &PodNames) -> String {
    let rows = status.servers.iter().map(|server| {
        let version = server.version.clone().unwrap_or_default();
        let problems = pods.in_text(problems(status, server));
        vec![pods.label(&server.address), server.role.clone(), version, server.state.clone(), problems]
    });
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() { String::new() } else { table(&["SERVER", "ROLE", "VERSION", "STATE", "PROBLEMS"], &rows) }
}

/// Formats the settings whose defaults depend on `spec.instances`.
fn settings(effective: &EffectiveSettings) -> String {
    let rows = [
        ("durability.mode", &effective.durability_mode),
        ("detection.tier", &effective.detection_tier),
        ("detection.replicationSettings", &effective.replication_settings),
        ("failover.readOnlyPrimary", &effective.read_only_primary),
        ("failover.rebuild", &effective.rebuild),
    ];
    table(&["SETTING", "IN EFFECT"], &rows.map(|(name, value)| vec![name.to_owned(), value.clone()]))
}

/// Formats the analyses with advice.
pub(super) fn problem_list(analyses: &[AnalysisStatus], pods: &PodNames, now: Timestamp) -> String {
    let found = analyses.iter().map(|one| (Finding::of_analysis(one), advice(&one.code).to_owned()));
    finding_list(&Vec::from_iter(found), pods, now)
}

/// Formats findings, each with its advice. Consecutive findings with the same advice share one line of it.
fn finding_list(found: &[(Finding<'_>, String)], pods: &PodNames, now: Timestamp) -> String {
    let entry = |(index, (one, todo)): (usize, &(Finding<'_>, String))| {
        let of = one.server.map(|server| format!(" on {}", pods.label(server))).unwrap_or_default();
        let age = one.since.map(|since| format!(", for {}", times::age(since, now))).unwrap_or_default();
        let message = if one.message.is_empty() { String::new() } else { format!(": {}", pods.in_text(&one.message)) };
        let what = format!("{}{of}{age}{message}\n", one.reason);
        if todo.is_empty() || found.get(index + 1).is_some_and(|(_, next)| next == todo) {
            return what;
        }
        format!("{what}  what to do: {todo}\n")
    };
    let entries: String = found.iter().enumerate().map(entry).collect();
    if entries.is_empty() { entries } else { format!("Problems:\n{}", indented(&entries)) }
}

fn quarantined(servers: &[QuarantineStatus], pods: &PodNames) -> String {
    let entry = |one: &QuarantineStatus| {
        let export_line = one
            .export
            .as_ref()
            .map(|export| format!("  export of the errant transactions: {:?}, {}\n", export.state, export.place));
        let rebuild = one.rebuild.as_ref().map(|rebuild| {
            let message = rebuild.message.as_ref().map(|message| format!(": {message}")).unwrap_or_default();
            format!("  rebuild by clone: {:?}{message}\n", rebuild.state)
        });
        let next_steps: String = one.instructions.iter().map(|line| format!("    {line}\n")).collect();
        let next_steps = if next_steps.is_empty() { next_steps } else { format!("  commands to run:\n{next_steps}") };
        let (export_line, rebuild) = (export_line.unwrap_or_default(), rebuild.unwrap_or_default());
        format!("{}\n{export_line}{}{next_steps}", pods.in_text(quarantine_reason(one)), pods.in_text(rebuild))
    };
    let entries: String = servers.iter().map(entry).collect();
    if entries.is_empty() { entries } else { format!("Quarantined servers:\n{}", indented(&entries)) }
}

/// Formats one line each for the latest failover and the latest switchover.
fn last(records: &[MysqlFailover], pods: &PodNames, now: Timestamp) -> String {
    let newest = |switchover: bool| {
        let of_primary = |record: &&MysqlFailover| record.spec.role == LostRole::Primary && !record.is_first_start();
        let own = records.iter().filter(of_primary).filter(|record| record::is_switchover(record) == switchover);
        own.max_by_key(|record| record.began())
    };
    let line = |what: &str, found: Option<&MysqlFailover>| {
        let summary = found.map(|found| pods.for_record(found).in_text(record::brief(found, now)));
        summary.map(|summary| format!("{what}: {summary}\n")).unwrap_or_default()
    };
    line("Last failover", newest(false)) + &line("Last switchover", newest(true))
}

#[cfg(test)]
mod tests;
