//! `kubectl baton switchover`: requests a planned change of primary and prints its progress.

use baton_api::v1alpha1::{
    Expected, MysqlCluster, MysqlFailover, MysqlSwitchover, MysqlSwitchoverSpec,
    common::Duration,
    mysql_switchover::{CheckStatus, MAX_WRITE_BLOCK, SwitchoverPhase},
};
use baton_client::{
    render::{pods::PodNames, record},
    requests::with_owner,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Wait,
    follow::{Progress, follow_created, pickup_warning, step_line},
    resolve,
    session::{POST, api_call},
};

/// Arguments of `switchover`.
#[derive(Debug, Clone)]
pub struct SwitchoverArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Primary that the user saw.
    pub from: Option<String>,
    /// Server to promote. With `None`, the replica that a failover would promote.
    pub to: Option<String>,
    /// Whether to run only the checks.
    pub dry_run: bool,
    /// Reason to record for the switchover.
    pub reason: Option<String>,
    /// Maximum time for which writes may be blocked.
    pub max_write_block: Option<Duration>,
    /// Earliest start time.
    pub not_before: Option<Timestamp>,
    /// Whether to wait for the switchover to finish.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Creates the `MysqlSwitchover` and prints its progress.
///
/// # Errors
/// [`PluginError`] if the arguments are invalid or an API request fails. If the create request timed out, the object may
/// exist anyway.
pub async fn run(session: &mut Session, args: &SwitchoverArgs) -> Result<CommandOutcome, PluginError> {
    let cluster: MysqlCluster = session.access.get(&args.cluster).await?;
    let pods = session.access.pod_names(&cluster).await;
    let to = args.to.as_ref().map(|to| resolve::server(&cluster, &pods, to)).transpose()?;
    let expected = resolve::expected(&cluster, &pods, args.from.as_deref())?;
    let wanted = with_owner(object(args, to, expected, session.user().await), &cluster.metadata);
    let created = api_call("create the MysqlSwitchover", session.access.api().create(&POST, &wanted)).await?;
    let name = created.name_any();
    let detach_hint = format!(
        "the switchover continues; check it with `kubectl -n {} get mysqlswitchover {name}`",
        session.access.namespace
    );
    let (access, now) = (session.access.clone(), session.terminal.now);
    follow_created(session, &created, (args.wait, args.output), &detach_hint, || poll(&access, &name, &pods, now)).await
}

fn object(args: &SwitchoverArgs, to: Option<String>, expected: Option<Expected>, user: String) -> MysqlSwitchover {
    let spec = MysqlSwitchoverSpec {
        cluster_name: args.cluster.clone(),
        to,
        dry_run: args.dry_run,
        max_write_block: args.max_write_block.unwrap_or(MAX_WRITE_BLOCK),
        not_before: args.not_before.map(Time),
        deadline: None,
        reason: args.reason.clone(),
        requested_by: Some(user),
        expected,
    };
    let mut object = MysqlSwitchover::new("", spec);
    object.metadata.name = None;
    object.metadata.generate_name = Some(format!("{}-switchover-", args.cluster));
    object
}

async fn poll(access: &Access, name: &str, pods: &PodNames, now: fn() -> Timestamp) -> Result<Progress, PluginError> {
    let switchover: MysqlSwitchover = access.get(name).await?;
    let record = switchover.status.as_ref().and_then(|status| status.record.as_deref());
    let record = match record {
        Some(record) => access.find(record).await?,
        None => None,
    };
    Ok(progress(&switchover, record.as_ref(), now()).named(pods))
}

/// Returns the switchover's progress lines so far, and its outcome once it has finished.
fn progress(switchover: &MysqlSwitchover, record: Option<&MysqlFailover>, now: Timestamp) -> Progress {
    let Some((status, phase)) = switchover.status.as_ref().and_then(|status| Some((status, status.phase?))) else {
        return Progress { lines: waiting(switchover, now).into_iter().collect(), ended: None };
    };
    let check = |check: &CheckStatus| {
        format!("  {:6}   {}: {}", if check.passed { "ok" } else { "FAILED" }, check.name, check.detail)
    };
    let mut lines: Vec<_> = status.checks.iter().map(check).collect();
    if lines.is_empty() && phase == SwitchoverPhase::Pending {
        lines.extend(waiting(switchover, now));
    }
    if let Some(record) = record {
        lines.push(format!("in progress, recorded in MysqlFailover {}", record.name_any()));
        let steps = record.status.iter().flat_map(|status| &status.steps);
        lines.extend(steps.map(step_line));
    }
    let ended = match phase {
        SwitchoverPhase::Pending | SwitchoverPhase::Prepared | SwitchoverPhase::Running => None,
        SwitchoverPhase::Succeeded => Some(CommandOutcome::Done),
        SwitchoverPhase::Refused => Some(CommandOutcome::Refused),
        SwitchoverPhase::RolledBack | SwitchoverPhase::Failed => Some(CommandOutcome::Failed),
    };
    lines.extend(ended.map(|_| record::switchover_result(switchover)));
    Progress { lines, ended }.with_hooks(record, now)
}

/// Returns the message for a switchover that has not started: its scheduled start time, or a warning that no operator
/// has picked it up.
fn waiting(switchover: &MysqlSwitchover, now: Timestamp) -> Option<String> {
    let spec = &switchover.spec;
    if let Some(until) = spec.not_before.as_ref().filter(|until| until.0 > now) {
        return Some(format!("scheduled to start at {}", until.0));
    }
    let created = switchover.creation_timestamp().map(|time| time.0).max(spec.not_before.as_ref().map(|time| time.0));
    pickup_warning(created, now)
}

#[cfg(test)]
mod tests;
