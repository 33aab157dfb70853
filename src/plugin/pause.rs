//! `pause` and `resume`: no automatic action for a cluster, and its end.

use serde_json::json;

use super::{
    Ended, Fault, Output, Session, Wait,
    spec::{Change, change},
    table::indented,
};
use crate::{k8s::changes, words::cluster::holds};

/// What is asked for.
#[derive(Debug, Clone)]
pub struct Ask {
    /// The cluster.
    pub cluster: String,
    /// Paused, or not.
    pub paused: bool,
    /// Why.
    pub reason: Option<String>,
    /// Whether to wait until the operator knows.
    pub wait: Wait,
    /// How it is printed.
    pub output: Output,
}

/// Sets `spec.paused`, and writes down who did it and why.
///
/// # Errors
/// [`Fault`].
pub async fn run(session: &mut Session, asked: &Ask) -> Result<Ended, Fault> {
    let (cluster, now) = (&asked.cluster, session.now());
    let pause = changes::pause(asked.paused, &session.user().await, now, asked.reason.as_deref());
    let done = match asked.paused {
        true => format!("{cluster} is paused: Baton does nothing by itself until `kubectl baton resume {cluster}`"),
        false => resumed(session, cluster).await?,
    };
    let wish =
        Change { cluster, field: "paused", pause: Some(pause), done: &done, wait: asked.wait, output: asked.output };
    change(session, wish, |_| Ok(json!(asked.paused))).await
}

/// What the end of the pause comes to: something else may hold Baton back.
async fn resumed(session: &Session, name: &str) -> Result<String, Fault> {
    let mut cluster = session.access.reader(Output::Text).cluster(name).await?;
    cluster.spec.paused = false;
    // Who may not read them is told the rest.
    let records = session.access.records(name).await.unwrap_or_default();
    let left = holds(&cluster, &records, session.now());
    Ok(match left.is_empty() {
        true => format!("{name} is resumed: Baton acts again"),
        false => format!("{name} is resumed. What still holds Baton back:\n{}", indented(&left.join("\n"))),
    })
}
