//! `kubectl baton pause` and `resume`: suspend and resume automatic actions for a cluster.

use baton_client::{
    changes,
    render::{cluster::restriction_lines, command},
};
use serde_json::json;

use super::{
    CommandOutcome, Output, PluginError, Session, Wait,
    spec::{Change, change},
    table::indented,
};

/// Arguments of `pause` and `resume`.
#[derive(Debug, Clone)]
pub struct PauseArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// `true` to pause, `false` to resume.
    pub paused: bool,
    /// Reason to record in the pause annotation.
    pub reason: Option<String>,
    /// Whether to wait until the operator has observed the change.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Sets `spec.paused`, and records the user, time and reason in the pause annotation.
///
/// # Errors
/// [`PluginError`] if the cluster does not exist, or an API request or the output fails.
pub async fn run(session: &mut Session, args: &PauseArgs) -> Result<CommandOutcome, PluginError> {
    let (cluster, now) = (&args.cluster, session.now());
    let pause = changes::pause(args.paused, &session.user().await, now, args.reason.as_deref());
    let resume = command(&session.access.namespace, &format!("resume {cluster}"));
    let done = match args.paused {
        true => {
            format!("{cluster} is paused: Baton takes no automatic action, including failover, until you run {resume}")
        }
        false => resumed(session, cluster).await?,
    };
    let update =
        Change { cluster, field: "paused", pause: Some(pause), done: &done, wait: args.wait, output: args.output };
    change(session, update, |_| Ok(json!(args.paused))).await
}

/// Builds the message for `resume`, including any other setting or cooldown that still blocks automatic failover.
async fn resumed(session: &Session, name: &str) -> Result<String, PluginError> {
    let mut cluster = session.access.reader(Output::Text).cluster(name).await?;
    cluster.spec.paused = false;
    // A user who may not read MysqlFailover records still sees the other reasons that block automatic failover.
    let records = session.access.records(name).await.unwrap_or_default();
    let left = restriction_lines(&cluster, &records, session.now());
    let pods = session.access.pod_names(&cluster).await;
    Ok(match left.is_empty() {
        true => format!("{name} is resumed: automatic actions are enabled"),
        false => {
            format!(
                "{name} is resumed. Remaining restrictions on automatic failover:\n{}",
                indented(&pods.in_text(left.join("\n")))
            )
        }
    })
}
