//! `kubectl baton hooks`: tests a cluster's hooks, and runs failed ones again.

use baton_api::v1alpha1::{
    ANNOTATION_RERUN_HOOKS, ANNOTATION_TEST_HOOKS, MysqlCluster, MysqlFailover, MysqlSwitchover, MysqlSwitchoverSpec,
    mysql_failover::status::{HookOutcome, HookStatus},
    mysql_switchover::MAX_WRITE_BLOCK,
};
use baton_client::{
    records::hooks::{failed, newest_change, superseded_by},
    render::{cluster::condition, record},
    requests::with_owner,
};
use jiff::Timestamp;
use kube::{ResourceExt, api::Patch};
use serde_json::json;

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Wait,
    follow::{FollowOptions, Progress, follow, follow_created, pickup_warning},
    resolve::{self, Named},
    session::{PATCH, POST, api_call},
};

/// Tests all hooks of a cluster through the dry run of a switchover, and calls those in `call`.
pub(crate) async fn test(
    session: &mut Session,
    name: &str,
    call: &[String],
    (wait, output): (Wait, Output),
) -> Result<CommandOutcome, PluginError> {
    let cluster: MysqlCluster = session.access.get(name).await?;
    let names: Vec<_> = cluster.spec.hooks.iter().map(|hook| hook.name.clone()).collect();
    if let Some(unknown) = call.iter().find(|name| !names.contains(name)) {
        return refuse(session, &format!("{name} has no hook {unknown}; its hooks are: {}", names.join(", ")));
    }
    if cluster.status.as_ref().is_none_or(|status| status.primary.is_none()) {
        return refuse(session, &format!("{name} has no primary to test with; see `kubectl baton status {name}`"));
    }
    let wanted = with_owner(dry_run(name, call, session.user().await), &cluster.metadata);
    let created = api_call("create the MysqlSwitchover", session.access.api().create(&POST, &wanted)).await?;
    let (access, now, test) = (session.access.clone(), session.terminal.now, created.name_any());
    let hint = format!("the results will be in status.hooks of MysqlSwitchover {test}");
    follow_created(session, &created, (wait, output), &hint, || poll_test(&access, &test, now)).await
}

fn refuse(session: &mut Session, reason: &str) -> Result<CommandOutcome, PluginError> {
    session.note(reason)?;
    Ok(CommandOutcome::Refused)
}

fn dry_run(cluster: &str, call: &[String], user: String) -> MysqlSwitchover {
    let spec = MysqlSwitchoverSpec {
        cluster_name: cluster.to_owned(),
        to: None,
        dry_run: true,
        max_write_block: MAX_WRITE_BLOCK,
        not_before: None,
        deadline: None,
        reason: Some("a test of the hooks".to_owned()),
        requested_by: Some(user),
        expected: None,
    };
    let mut object = MysqlSwitchover::new("", spec);
    (object.metadata.name, object.metadata.generate_name) = (None, Some(format!("{cluster}-hook-test-")));
    object.annotations_mut().insert(ANNOTATION_TEST_HOOKS.to_owned(), call.join(","));
    object
}

async fn poll_test(access: &Access, name: &str, now: fn() -> Timestamp) -> Result<Progress, PluginError> {
    let test: MysqlSwitchover = access.get(name).await?;
    let Some(status) = &test.status else {
        let warning = pickup_warning(test.creation_timestamp().map(|time| time.0), now());
        return Ok(Progress { lines: warning.into_iter().collect(), ended: None });
    };
    let cluster: MysqlCluster = access.get(&test.spec.cluster_name).await?;
    // The operator checks the routes all the time, and reports a failure in this condition.
    let stalled = condition(&cluster, "Stalled").filter(|it| it.status == "True");
    let is_unmanaged = condition(&cluster, "Writable").is_some_and(|it| it.reason == "NotServed");
    if status.hooks.is_empty() && !cluster.spec.hooks.is_empty() && !is_unmanaged {
        return Ok(Progress::default());
    }
    let mut progress = results(&status.hooks);
    if let Some(stalled) = stalled {
        progress.lines.push(format!("  FAILED   {}: {}", stalled.reason, stalled.message));
        progress.ended = Some(CommandOutcome::Failed);
    } else if cluster.spec.routing.is_some() {
        progress.lines.push("  ok       the operator reports no problem with a route".to_owned());
    }
    Ok(progress)
}

/// Lists the finished runs, and returns the outcome once all have finished.
fn results(runs: &[HookStatus]) -> Progress {
    let line = |run: &HookStatus| {
        let verdict = match run.outcome {
            HookOutcome::Succeeded => "ok",
            HookOutcome::Failed => "FAILED",
            HookOutcome::Pending | HookOutcome::Running => return None,
        };
        Some(format!("  {verdict:6}   {}", record::hook(run)))
    };
    let lines: Vec<_> = runs.iter().filter_map(line).collect();
    let passed = runs.iter().all(|run| run.outcome == HookOutcome::Succeeded);
    let ended =
        (lines.len() == runs.len()).then_some(if passed { CommandOutcome::Done } else { CommandOutcome::Failed });
    Progress { lines, ended }
}

/// Runs the failed post-hooks of a record again, or only those in `only`.
pub(crate) async fn rerun(
    session: &mut Session,
    target: &str,
    only: &[String],
    wait: Wait,
) -> Result<CommandOutcome, PluginError> {
    let (cluster, named) = match resolve::find(&session.access, target).await? {
        Named::Record(record) => (record.spec.cluster_name.clone(), Some(*record)),
        Named::Cluster(name) => (name, None),
    };
    let records = session.access.records(&cluster).await?;
    let Some(record) = named.as_ref().or_else(|| newest_change(&records, &cluster)) else {
        return refuse(session, &format!("the primary of {cluster} has not changed"));
    };
    let indexes = match to_repeat(record, &records, only) {
        Ok(indexes) => indexes,
        Err(reason) => return refuse(session, &reason),
    };
    let (access, name) = (session.access.clone(), record.name_any());
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { ANNOTATION_RERUN_HOOKS: indexes.join(",") } } }));
    api_call("annotate the MysqlFailover", access.api::<MysqlFailover>().patch(&name, &PATCH, &patch)).await?;
    session.print(&format!("running failed hooks of MysqlFailover {name} again"))?;
    let known = record.status.as_ref().map_or(0, |status| status.hooks.len());
    let poll = || async {
        let runs = access.get::<MysqlFailover>(&name).await?.status.unwrap_or_default().hooks;
        Ok(runs.get(known..).filter(|new| !new.is_empty()).map(results).unwrap_or_default())
    };
    let detach_hint = &format!("`kubectl baton history {name}` will show the results");
    match wait.wait {
        true => follow(session, FollowOptions { wait, to_stderr: false, detach_hint }, poll).await,
        false => Ok(CommandOutcome::Done),
    }
}

/// Returns the indexes of the runs to repeat, or the reason why there are none.
fn to_repeat(record: &MysqlFailover, records: &[MysqlFailover], only: &[String]) -> Result<Vec<String>, String> {
    let name = record.name_any();
    if let Some(newer) = superseded_by(record, records) {
        return Err(format!("the primary has changed again in {newer}, so the hooks of {name} are not run again"));
    }
    if let Some(hook) = only.iter().find(|hook| failed(record).all(|(_, run)| run.name != **hook)) {
        return Err(format!("MysqlFailover {name} has no failed post-hook {hook}"));
    }
    let chosen = failed(record).filter(|(_, run)| only.is_empty() || only.contains(&run.name));
    let indexes: Vec<_> = chosen.map(|(index, _)| index.to_string()).collect();
    if indexes.is_empty() { Err(format!("MysqlFailover {name} has no failed post-hook")) } else { Ok(indexes) }
}
