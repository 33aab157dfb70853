//! `kubectl baton rollout`, `restart` and `rotate-passwords`: request changes to the instances, and print their progress.

use std::{cell::RefCell, time::Duration};

use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::instances::{
        names::{ANNOTATION_RESTART, ANNOTATION_ROTATE_PASSWORDS, UP_TO_DATE},
        status::RolloutStatus,
    },
};
use baton_client::render::{cluster::condition, command, instances};
use jiff::Timestamp;
use kube::{ResourceExt, api::Patch};
use serde_json::json;

use super::{
    CommandOutcome, PluginError, Session, Wait,
    follow::{FollowOptions, Progress, follow, pickup_warning},
    resolve,
    session::{PATCH, api_call},
};

/// Prints each change of the rollout's progress, until the instances are up to date or a problem blocks them.
pub(crate) async fn run(session: &mut Session, name: &str, timeout: Duration) -> Result<CommandOutcome, PluginError> {
    resolve::instances(&session.access.get(name).await?)?;
    follow_until_done(session, name, Wait { wait: true, timeout: Some(timeout) }).await
}

/// Like [`run`], for a cluster that is known to have instances.
pub(super) async fn follow_until_done(
    session: &mut Session,
    name: &str,
    wait: Wait,
) -> Result<CommandOutcome, PluginError> {
    let again = command(&session.access.namespace, &format!("rollout {name}"));
    let detach_hint = &format!("the rollout continues; follow it with {again}");
    let (access, now) = (session.access.clone(), session.terminal.now);
    let (began, last) = (now(), RefCell::new(String::new()));
    let poll = || async {
        let (line, ended) = progress(&access.get(name).await?, began, now(), wait.timeout);
        let changed = last.replace(line.clone()) != line;
        let line = changed.then(|| format!("{}  {line}", now().strftime("%H:%M:%SZ")));
        Ok(Progress { lines: line.into_iter().collect(), ended })
    };
    follow(session, FollowOptions { wait, to_stderr: false, detach_hint }, poll).await
}

/// Requests a rolling restart, and follows it for the time `wait`, if any.
pub(crate) async fn restart(
    session: &mut Session,
    name: &str,
    wait: Option<Duration>,
) -> Result<CommandOutcome, PluginError> {
    resolve::running_instances(&session.access.get(name).await?)?;
    annotate(session, name, ANNOTATION_RESTART).await?;
    session.print(&format!("requested a rolling restart of {name}"))?;
    match wait {
        Some(timeout) => run(session, name, timeout).await,
        None => Ok(CommandOutcome::Done),
    }
}

/// Requests new passwords for the generated accounts.
pub(crate) async fn rotate_passwords(session: &mut Session, name: &str) -> Result<CommandOutcome, PluginError> {
    let cluster: MysqlCluster = session.access.get(name).await?;
    resolve::running_instances(&cluster)?;
    if !cluster.spec.has_only_instances() {
        return Err(PluginError::Usage(format!(
            "{name} has no generated passwords while it includes servers that Baton does not run; change the \
             passwords in MySQL and in Secret {}",
            cluster.spec.credentials.secret_name
        )));
    }
    annotate(session, name, ANNOTATION_ROTATE_PASSWORDS).await?;
    session.print(&format!("requested new passwords for the generated accounts of {name}"))?;
    Ok(CommandOutcome::Done)
}

/// Sets an annotation of the cluster to the current time.
pub(super) async fn annotate(session: &Session, name: &str, annotation: &str) -> Result<(), PluginError> {
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { annotation: session.now().to_string() } } }));
    api_call("update the MysqlCluster", session.access.api::<MysqlCluster>().patch(name, &PATCH, &patch)).await?;
    Ok(())
}

/// Describes the rollout in one line, and returns its outcome once it has ended. The wait started at `began`.
fn progress(
    cluster: &MysqlCluster,
    began: Timestamp,
    now: Timestamp,
    timeout: Option<Duration>,
) -> (String, Option<CommandOutcome>) {
    let name = cluster.name_any();
    let overdue = pickup_warning(Some(began), now);
    let waiting = || (overdue.clone().unwrap_or_else(|| "waiting for the operator".to_owned()), None);
    let current = condition(cluster, UP_TO_DATE).filter(|it| it.observed_generation >= cluster.metadata.generation);
    let Some((up_to_date, rollout)) = current.zip(instances::rollout(cluster)) else { return waiting() };
    let observed = restart_observed(cluster, rollout);
    // A blocked rollout exits as failed, not as timed out, however short the timeout is.
    let last_second = timeout.is_some_and(|it| now.duration_since(began).unsigned_abs() + Duration::from_secs(1) >= it);
    let final_problem = overdue.is_some() || observed && last_second;
    match &rollout.problem {
        // The user may just have fixed the problem, with a restart, a Secret or an upgrade of the chart.
        Some(problem) if !final_problem => (format!("last reported: {}", instances::problem(problem)), None),
        Some(problem) => {
            (format!("the rollout of {name} is blocked: {}", instances::problem(problem)), Some(CommandOutcome::Failed))
        }
        _ if !observed && rollout.progress.is_none() => waiting(),
        _ if observed && up_to_date.status == "True" => {
            (format!("{name} is up to date ({} ready)", rollout.ready), Some(CommandOutcome::Done))
        }
        _ => {
            let step = rollout.progress.as_ref().unwrap_or(&up_to_date.message);
            (format!("{step} ({})", instances::counts(rollout)), None)
        }
    }
}

/// Checks whether the status reflects the restart annotation, which does not change `metadata.generation`.
fn restart_observed(cluster: &MysqlCluster, rollout: &RolloutStatus) -> bool {
    let stopped = cluster.spec.instances.as_ref().is_some_and(|instances| instances.stopped);
    let Some(requested) = cluster.annotations().get(ANNOTATION_RESTART).filter(|_| !stopped) else { return true };
    let revision = rollout.revisions.iter().find(|revision| Some(&revision.name) == rollout.revision.as_ref());
    revision.is_some_and(|revision| revision.restart.as_ref() == Some(requested))
}

#[cfg(test)]
mod tests;
