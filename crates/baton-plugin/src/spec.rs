//! Updates one field in the `spec` of a `MysqlCluster` by compare-and-swap, and warns if a GitOps tool may revert the
//! change.

use baton_api::v1alpha1::MysqlCluster;
use baton_client::{
    changes,
    deadline::{Attempt, CAS_ATTEMPTS_MAX, retry_on_conflict},
    render::gitops,
};
use kube::{ResourceExt, api::Patch};
use serde_json::Value;

use super::{
    CommandOutcome, Output, PluginError, Session, Wait,
    follow::{FollowOptions, Progress, follow, print_progress},
    output,
    session::{PATCH, api_call},
};

/// A change to one spec field, and how to report it.
pub(super) struct Change<'a> {
    /// Name of the cluster.
    pub cluster: &'a str,
    /// Name of the field in `spec`.
    pub field: &'a str,
    /// New value of the pause annotation, if it should change.
    pub pause: Option<String>,
    /// Message to print after the update.
    pub done: &'a str,
    /// Whether to wait until the operator has observed the change.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Sets the field to the result of `value`. After a conflict, reads the cluster again and recomputes the value.
pub(super) async fn change(
    session: &mut Session,
    change: Change<'_>,
    value: impl Fn(&MysqlCluster) -> Result<Value, PluginError>,
) -> Result<CommandOutcome, PluginError> {
    let api = session.access.untyped::<MysqlCluster>();
    let reader = session.access.exact();
    let attempt = |_| async {
        let before: MysqlCluster = reader.get(change.cluster).await?;
        let patch = changes::spec(&before, change.field, &value(&before)?, change.pause.as_deref());
        let patch = Patch::Merge(patch);
        match api_call("update the MysqlCluster", api.patch(change.cluster, &PATCH, &patch)).await {
            Ok(after) => Ok(Attempt::Done((before, after))),
            Err(error) if error.is_conflict() => Ok(Attempt::Conflict(error)),
            Err(error) => Err(PluginError::from(error)),
        }
    };
    let (before, after) = retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await??;
    let to_stderr = !change.output.is_text();
    print_progress(session, to_stderr, change.done)?;
    if let Some(hint) = gitops::hint(&before, change.field) {
        session.note(&hint)?;
    }
    let mut ended = CommandOutcome::Done;
    if change.wait.wait {
        let (access, generation) = (session.access.clone(), after.metadata.generation);
        let poll = || async { Ok(progress(&access.get(change.cluster).await?, generation)) };
        let options = FollowOptions {
            wait: change.wait,
            to_stderr,
            detach_hint: "the change is saved, but the operator has not observed it yet",
        };
        ended = Box::pin(follow(session, options, poll)).await?;
    }
    if let Some(text) = output::object(&output::cluster(&after, change.output), change.output)? {
        session.print(&text)?;
    }
    Ok(ended)
}

/// Checks whether `status.observedGeneration` has reached `generation`.
fn progress(cluster: &MysqlCluster, generation: Option<i64>) -> Progress {
    let seen = cluster.status.as_ref().and_then(|status| status.observed_generation);
    let known = seen >= generation;
    let line = format!("the operator has observed the change to {}", cluster.name_any());
    Progress { lines: known.then_some(line).into_iter().collect(), ended: known.then_some(CommandOutcome::Done) }
}

#[cfg(test)]
mod tests;
