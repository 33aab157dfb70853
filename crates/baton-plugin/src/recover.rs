//! `kubectl baton recover`: compares the servers of a cluster that Baton cannot recover by itself, proposes a primary,
//! and requests its promotion once the user has accepted the loss.

mod text;

use baton_api::v1alpha1::{ANNOTATION_ACCEPT_LOSS, Expected, MysqlCluster, MysqlFailover};
use baton_client::{
    records::history::parse_accepted_loss,
    render::{command, pods::PodNames},
    requests::with_owner,
};
use baton_core::{
    failover::guided::Plan,
    model::{gtid::GtidSet, id::ServerAddr},
    report::prediction::OperatorResponse,
};
use kube::ResourceExt;
use serde_json::json;

use super::{
    CommandOutcome, Output, PluginError, Session, Wait,
    failover::{self, FailoverArgs},
    follow::{follow_created, print_progress},
    live,
    logs::Operator,
    output, resolve,
    session::{POST, api_call},
};

/// Arguments of `recover`.
#[derive(Debug, Clone)]
pub(crate) struct RecoverArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Server to promote. With `None`, the operator proposes one.
    pub to: Option<String>,
    /// Servers that the user declares permanently lost.
    pub gone: Vec<String>,
    /// GTID set whose loss the user accepts in advance. It replaces the confirmation prompt.
    pub accept_loss: Option<String>,
    /// Whether to accept the plan without the confirmation prompt.
    pub yes: bool,
    /// Whether to only print the plan.
    pub dry_run: bool,
    /// Reason to record for the recovery.
    pub reason: String,
    /// Whether to skip all hooks.
    pub skip_hooks: bool,
    /// Location of the operator's pods.
    pub operator: Operator,
    /// Whether to wait for the recovery to finish.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Prints the operator's plan, asks for confirmation, creates the `MysqlFailover` and prints its progress.
pub(crate) async fn run(session: &mut Session, args: &RecoverArgs) -> Result<CommandOutcome, PluginError> {
    let accepted = args.accept_loss.as_deref().map(parse_accepted_loss).transpose();
    let accepted = accepted.map_err(|error| PluginError::Usage(format!("--accept-loss: {error}")))?;
    let cluster: MysqlCluster = session.access.get(&args.cluster).await?;
    let pods = session.access.pod_names(&cluster).await;
    let gone: Vec<_> = args.gone.iter().map(|gone| gone_server(&cluster, &pods, gone)).collect::<Result<_, _>>()?;
    let to = args.to.as_ref().map(|to| resolve::server(&cluster, &pods, to)).transpose()?;
    let uid = cluster.uid().unwrap_or_default();
    let path = format!("recover/{uid}?to={}&gone={}", to.unwrap_or_default(), gone.join(","));
    let mut response: OperatorResponse<Plan> = live::query(&session.access, &args.operator, &cluster, &path).await?;
    let accepted = accepted.unwrap_or_else(|| response.what.loss.clone());
    response.what.objections.extend(objection(&response.what.loss, &accepted));
    let plan = session.access.reader(Output::Text).prepare(response.what.clone())?;
    let primary = plan.primary.as_ref().filter(|_| plan.objections.is_empty());
    let user = session.user().await;
    let request = primary.map(|primary| request(args, (primary, &accepted), gone, Expected::of(&cluster), &user));
    if args.dry_run && matches!(args.output, Output::Json | Output::Yaml) {
        let mut value = json!(response);
        value["request"] = request.as_ref().map(output::value).unwrap_or_default();
        session.print(&output::text(&value, args.output)?)?;
    } else {
        print_progress(session, !args.dry_run && !args.output.is_text(), &text::plan(&plan, &cluster, &pods))?;
    }
    let Some((primary, request)) = primary.zip(request) else { return Ok(CommandOutcome::Refused) };
    if args.dry_run {
        return Ok(CommandOutcome::Done);
    }
    if !args.yes && args.accept_loss.is_none() && !confirm(session, &text::question(&plan, primary, &cluster, &pods))? {
        session.note("canceled; no recovery was requested")?;
        return Ok(CommandOutcome::Refused);
    }
    let outcome = submit(session, args, &with_owner(request, &cluster.metadata), &pods).await?;
    if outcome == CommandOutcome::Done && args.wait.wait && !plan.loss.is_empty() {
        print_progress(session, !args.output.is_text(), &text::discarded_data(&cluster))?;
    }
    Ok(outcome)
}

/// Resolves a server that the user declares gone. The status no longer lists the address of a deleted pod, so any
/// `host:port` is passed on for the operator to check.
fn gone_server(cluster: &MysqlCluster, pods: &PodNames, text: &str) -> Result<String, PluginError> {
    let address = || text.parse::<ServerAddr>().ok().filter(|_| text.contains(':')).map(|addr| addr.to_string());
    resolve::server(cluster, pods, text).or_else(|error| address().ok_or(error))
}

/// Returns why a request that accepts the loss of `accepted` would be refused.
fn objection(loss: &GtidSet, accepted: &GtidSet) -> Option<String> {
    let excess = loss.subtract(accepted);
    if !excess.is_empty() {
        return Some(format!("--accept-loss does not include {excess}"));
    }
    parse_accepted_loss(&accepted.to_string()).err().map(|error| format!("{error} and pass it to --accept-loss"))
}

fn request(
    args: &RecoverArgs,
    (primary, accepted): (&ServerAddr, &GtidSet),
    gone: Vec<String>,
    expected: Option<Expected>,
    user: &str,
) -> MysqlFailover {
    let forced = FailoverArgs {
        cluster: args.cluster.clone(),
        reason: args.reason.clone(),
        from: None,
        candidate: None,
        gone: Vec::new(),
        skip_hooks: args.skip_hooks,
        yes: true,
        wait: args.wait,
        output: args.output,
    };
    let mut object = failover::object(&forced, Some(primary.to_string()), gone, expected, user);
    object.metadata.generate_name = Some(format!("{}-recover-", args.cluster));
    object.annotations_mut().insert(ANNOTATION_ACCEPT_LOSS.to_owned(), accepted.to_string());
    object
}

fn confirm(session: &Session, question: &str) -> Result<bool, PluginError> {
    let hint = "cannot ask for confirmation without a terminal; pass --accept-loss with the GTID set, or --yes";
    (session.terminal.confirm)(question).ok_or_else(|| PluginError::Usage(hint.to_owned()))
}

async fn submit(
    session: &mut Session,
    args: &RecoverArgs,
    request: &MysqlFailover,
    pods: &PodNames,
) -> Result<CommandOutcome, PluginError> {
    let created = api_call("create the MysqlFailover", session.access.api().create(&POST, request)).await?;
    let name = created.name_any();
    let history = command(&session.access.namespace, &format!("history {name}"));
    let detach_hint = format!("the recovery continues; check it with {history}");
    let (access, now) = (session.access.clone(), session.terminal.now);
    let poll = || failover::poll(&access, &name, pods, now);
    follow_created(session, &created, (args.wait, args.output), &detach_hint, poll).await
}

#[cfg(test)]
mod tests;
