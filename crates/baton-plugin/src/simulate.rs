//! `kubectl baton simulate`: asks the operator to predict how it would react if a server died now.

use baton_api::v1alpha1::MysqlCluster;
use baton_client::render::{pods::PodNames, record};
use baton_core::{
    failover::recovery::CandidateRecord,
    model::topology::Role,
    report::{
        prediction::{FailurePrediction, OperatorResponse, PredictedAction, PredictedHook},
        reason::Reason,
    },
};
use serde_json::json;

use super::{CommandOutcome, Output, PluginError, Session, live, logs::Operator, output, resolve, table::indented};

/// Arguments of `simulate kill`.
#[derive(Debug, Clone)]
pub struct SimulateArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Server whose failure to simulate, as a pod name, `host:port`, or a host that has only one server.
    pub server: String,
    /// Location of the operator's pods.
    pub operator: Operator,
    /// Output format.
    pub output: Output,
}

/// Prints the operator's prediction for the failure of a server. The server is not changed.
///
/// # Errors
/// [`PluginError`] if the cluster or server is unknown, the operator cannot be queried, or the output cannot be written.
pub async fn kill(session: &mut Session, args: &SimulateArgs) -> Result<CommandOutcome, PluginError> {
    let cluster: MysqlCluster = session.access.get(&args.cluster).await?;
    let pods = session.access.pod_names(&cluster).await;
    let server = resolve::server(&cluster, &pods, &args.server)?;
    let uid = cluster.metadata.uid.clone().unwrap_or_default();
    let response: OperatorResponse<FailurePrediction> =
        live::query(&session.access, &args.operator, &cluster, &format!("kill/{uid}/{server}")).await?;
    let response = session.access.reader(args.output).prepare(response)?;
    let text = match args.output {
        Output::Json | Output::Yaml => output::text(&json!(response), args.output)?,
        // The result is not a resource, so `-o name` prints text too.
        Output::Text | Output::Wide | Output::Name => render(&response.what, &pods),
    };
    session.print(&text)?;
    Ok(CommandOutcome::Done)
}

fn render(found: &FailurePrediction, pods: &PodNames) -> String {
    let analyses = found.analyses.iter().map(|it| format!("{} on {}: {}", it.code, it.server, it.message));
    let blocked = found.does == PredictedAction::Nothing;
    let candidate_line =
        |one: &CandidateRecord| format!("{} {}: {}", one.server, record::predicted(one, blocked), one.reason);
    let parts = [
        ("Expected problems", analyses.collect()),
        ("Candidates", found.candidates.iter().map(candidate_line).collect()),
        ("Replicas of this server", found.replicas.iter().map(|one| format!("{} {}", one.server, one.fate)).collect()),
        ("Hooks", found.hooks.iter().map(hook_line).collect()),
        ("Routes that would point to the new primary", found.clients.clone()),
        ("Notes", found.notes.clone()),
    ];
    let part = |(head, lines): &(&str, Vec<String>)| format!("\n{head}:\n{}", indented(&lines.join("\n")));
    let parts: String = parts.iter().filter(|(_, lines)| !lines.is_empty()).map(part).collect();
    let details = indented(&found.message.replace("; ", "\n")) + &parts;
    format!("{}\n{}", verdict(found, pods), pods.in_text(details))
}

fn verdict(found: &FailurePrediction, pods: &PodNames) -> String {
    let FailurePrediction { server, reason, .. } = found;
    let would = match (found.does, found.role) {
        (PredictedAction::FailsOver, _) => "Baton would fail over".to_owned(),
        (PredictedAction::MovesReplicas, _) => "Baton would repoint its replicas".to_owned(),
        (PredictedAction::Nothing, Role::Primary) => {
            format!("Baton would not promote a replica automatically ({reason})")
        }
        (PredictedAction::Nothing, _) if Reason::NothingToDo.is(reason) => "Baton would not need to act".to_owned(),
        (PredictedAction::Nothing, _) => format!("Baton would not repoint its replicas ({reason})"),
    };
    format!("If {} died now (role {:?}), {would}:", pods.label(server), found.role)
}

fn hook_line(hook: &PredictedHook) -> String {
    let refuse = if hook.may_refuse { " (aborts the recovery if it fails)" } else { "" };
    format!("{:?}: {}{refuse}", hook.on, hook.hook)
}

#[cfg(test)]
pub(super) mod tests;
