//! `kubectl baton failover`: forces a failover and prints its progress.

use baton_api::v1alpha1::{
    Expected, MysqlCluster, MysqlFailover, MysqlFailoverSpec,
    mysql_failover::{FORCED, FailoverCause, LostRole, status::FailoverPhase},
};
use baton_client::{
    render::{cluster::holds, command, pods::PodNames, record},
    requests::with_owner,
};
use jiff::Timestamp;
use kube::ResourceExt;

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Wait,
    follow::{Progress, follow_created, pickup_warning, step_line},
    resolve,
    session::{POST, api_call},
};

/// Arguments of `failover`.
#[derive(Debug, Clone)]
pub struct FailoverArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Reason to record for the failover.
    pub reason: String,
    /// Primary that the user saw.
    pub from: Option<String>,
    /// Server to promote. With `None`, Baton chooses.
    pub candidate: Option<String>,
    /// Servers that the user declares permanently lost. The failover does not wait for them.
    pub gone: Vec<String>,
    /// Whether to skip all hooks.
    pub skip_hooks: bool,
    /// Whether to skip the confirmation prompt.
    pub yes: bool,
    /// Whether to wait for the failover to finish.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Asks for confirmation, creates the `MysqlFailover` and prints its progress.
///
/// # Errors
/// [`PluginError`] if the arguments are invalid or an API request fails. If the create request timed out, the object may
/// exist anyway.
pub async fn run(session: &mut Session, args: &FailoverArgs) -> Result<CommandOutcome, PluginError> {
    let cluster: MysqlCluster = session.access.get(&args.cluster).await?;
    let pods = session.access.pod_names(&cluster).await;
    let candidate = args.candidate.as_ref().map(|wanted| resolve::server(&cluster, &pods, wanted)).transpose()?;
    let gone: Vec<_> = args.gone.iter().map(|gone| resolve::server(&cluster, &pods, gone)).collect::<Result<_, _>>()?;
    // The prompt can stay open during an automatic failover.
    let shown = Expected::of(&cluster).filter(|_| !args.yes);
    let expected = resolve::expected(&cluster, &pods, args.from.as_deref())?.or(shown);
    if !args.yes {
        match (session.terminal.confirm)(&question(&cluster, &pods, candidate.as_deref(), &gone)) {
            Some(true) => {}
            Some(false) => {
                session.note("canceled; no failover was requested")?;
                return Ok(CommandOutcome::Refused);
            }
            None => {
                return Err(PluginError::Usage(
                    "cannot ask for confirmation without a terminal; pass --yes".to_owned(),
                ));
            }
        }
    }
    let wanted = with_owner(object(args, candidate, gone, expected, &session.user().await), &cluster.metadata);
    let created = api_call("create the MysqlFailover", session.access.api().create(&POST, &wanted)).await?;
    let name = created.name_any();
    let detach_hint = format!(
        "the failover continues; check it with {}",
        command(&session.access.namespace, &format!("history {name}"))
    );
    let (access, now) = (session.access.clone(), session.terminal.now);
    follow_created(session, &created, (args.wait, args.output), &detach_hint, || poll(&access, &name, &pods, now)).await
}

/// Builds the confirmation prompt. It suggests a switchover if the primary is writable, and warns about data loss for
/// `gone` servers.
fn question(cluster: &MysqlCluster, pods: &PodNames, candidate: Option<&str>, gone: &[String]) -> String {
    let primary = cluster.status.as_ref().and_then(|status| status.primary.as_deref()).unwrap_or("the primary");
    let writable = holds(cluster, "Writable");
    let to = candidate.unwrap_or("the best candidate");
    let name = cluster.name_any();
    let switchover = command(&cluster.namespace().unwrap_or_default(), &format!("switchover {name}"));
    let state = match writable {
        true => format!("{primary} is writable; prefer {switchover}, which loses no data and rolls back on failure"),
        false => format!("{primary} is not writable"),
    };
    let lost = match gone {
        [] => String::new(),
        gone => format!("\nconfirmed writes that exist only on {} will be lost", gone.join(" or ")),
    };
    let warning = pods.in_text(state + &lost);
    format!("{warning}\nForce a failover of {name} from {} to {}?", pods.label(primary), pods.label(to))
}

pub(super) fn object(
    args: &FailoverArgs,
    candidate: Option<String>,
    gone_servers: Vec<String>,
    expected: Option<Expected>,
    user: &str,
) -> MysqlFailover {
    let reason = Some(record::reason(&args.reason, user));
    let spec = MysqlFailoverSpec {
        cluster_name: args.cluster.clone(),
        cause: FailoverCause { analysis: FORCED.to_owned(), server: None, reason },
        role: LostRole::Primary,
        candidate,
        skip_hooks: args.skip_hooks,
        gone_servers,
        expected,
    };
    let mut object = MysqlFailover::new("", spec);
    object.metadata.name = None;
    object.metadata.generate_name = Some(format!("{}-forced-", args.cluster));
    object
}

pub(super) async fn poll(
    access: &Access,
    name: &str,
    pods: &PodNames,
    now: fn() -> Timestamp,
) -> Result<Progress, PluginError> {
    Ok(progress(&access.get(name).await?, now()).named(pods))
}

/// Returns the failover's progress lines so far, and its outcome once it has finished.
fn progress(record: &MysqlFailover, now: Timestamp) -> Progress {
    let Some((status, phase)) = record.status.as_ref().zip(record::phase(record)) else {
        let created = record.creation_timestamp().map(|time| time.0);
        return Progress { lines: pickup_warning(created, now).into_iter().collect(), ended: None };
    };
    let mut lines: Vec<_> = status.steps.iter().map(step_line).collect();
    let ended = match phase {
        FailoverPhase::Succeeded => Some(CommandOutcome::Done),
        FailoverPhase::Failed => Some(CommandOutcome::Failed),
        FailoverPhase::Refused => Some(CommandOutcome::Refused),
        _ => None,
    };
    lines.push(record::result(record));
    Progress { lines, ended }.with_hooks(Some(record), now)
}

#[cfg(test)]
mod tests;
