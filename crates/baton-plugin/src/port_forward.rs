//! `kubectl baton port-forward`: keeps a local port forwarded to the current primary.

use std::{process::Stdio, time::Duration};

use baton_api::v1alpha1::MysqlCluster;
use tokio::{
    process::Command,
    time::{Instant, sleep},
};

use super::{
    Access, CommandOutcome, PluginError, Session, Target,
    sql::{self, Server},
};

/// Interval at which the primary is looked up.
const POLL: Duration = Duration::from_secs(1);
/// Time within which the first `kubectl port-forward` fails if the port is in use or a permission is missing.
const START: Duration = Duration::from_secs(3);

/// Forwards `local_port` on the loopback interface until Ctrl-C.
pub(crate) async fn run(
    session: &mut Session,
    target: &Target,
    cluster: &str,
    local_port: u16,
) -> Result<CommandOutcome, PluginError> {
    let interrupted = (session.terminal.interrupted)();
    tokio::select! {
        result = forward(session, target, cluster, local_port) => result,
        () = interrupted => Ok(CommandOutcome::Interrupted),
    }
}

async fn forward(
    session: &mut Session,
    target: &Target,
    cluster: &str,
    local_port: u16,
) -> Result<CommandOutcome, PluginError> {
    let (mut current, started) = (primary(&session.access, cluster).await?, Instant::now());
    loop {
        let (pod, port) = current.clone();
        let mut kubectl = Command::from(sql::kubectl_for(&session.access, target));
        kubectl.args(["port-forward", &format!("pod/{pod}"), &format!("{local_port}:{port}")]);
        let mut child = kubectl.stdout(Stdio::null()).kill_on_drop(true).spawn().map_err(sql::missing_kubectl)?;
        session.note(&format!("forwarding 127.0.0.1:{local_port} to the primary {pod}"))?;
        while current.0 == pod && child.try_wait()?.is_none() {
            sleep(POLL).await;
            // During a failover there is no primary. The old one is fenced.
            current = primary(&session.access, cluster).await.unwrap_or(current);
        }
        if current.0 == pod && started.elapsed() < START {
            return Ok(CommandOutcome::Failed);
        }
        // This fails if kubectl has already exited, as it does when the pod is gone.
        drop(child.kill().await);
    }
}

/// Returns the primary's pod and port.
async fn primary(access: &Access, name: &str) -> Result<(String, u16), PluginError> {
    let cluster: MysqlCluster = access.get(name).await?;
    Ok((sql::choose(&cluster, &Server::Primary)?.name.clone(), cluster.spec.port))
}
