//! `kubectl baton ack`: acknowledges failovers, which ends the cooldown that blocks the next automatic failover.

use baton_api::v1alpha1::MysqlFailover;
use baton_client::{changes, records::history::is_unacknowledged, render::record};
use kube::{ResourceExt, api::Patch};

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Wait,
    follow::{FollowOptions, Progress, follow, print_progress},
    output,
    resolve::{self, Named},
    session::{PATCH, api_call},
};

/// Arguments of `ack`.
#[derive(Debug, Clone)]
pub struct AckArgs {
    /// Name of a `MysqlFailover`, or of a cluster to acknowledge all its failovers.
    pub target: String,
    /// Comment to record with the acknowledgment.
    pub comment: Option<String>,
    /// Whether to wait until the operator has observed the acknowledgment.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Sets the `acknowledged-by` and `acknowledged-comment` annotations on the selected MysqlFailover records.
///
/// # Errors
/// [`PluginError`] if the target is missing or ambiguous, or an API request or the output fails.
pub async fn run(session: &mut Session, args: &AckArgs) -> Result<CommandOutcome, PluginError> {
    let records = match resolve::find(&session.access, &args.target).await? {
        Named::Record(record) => vec![*record],
        Named::Cluster(name) => unacknowledged(session.access.records(&name).await?),
    };
    let Some(first) = records.first() else {
        session.note(&format!("{} has no unacknowledged failovers", args.target))?;
        return Ok(CommandOutcome::Done);
    };
    let pods = session.access.pod_names_of(&first.spec.cluster_name).await;
    let (user, to_stderr) = (session.user().await, !args.output.is_text());
    let patch = Patch::Merge(changes::acknowledgement(&user, args.comment.as_deref()));
    let mut acknowledged: Vec<MysqlFailover> = Vec::new();
    for found in records {
        let name = found.name_any();
        acknowledged
            .push(api_call("annotate the MysqlFailover", session.access.api().patch(&name, &PATCH, &patch)).await?);
        let cause = pods.for_record(&found).in_text(record::cause(&found));
        print_progress(session, to_stderr, &format!("MysqlFailover {name} acknowledged: {cause}"))?;
    }
    let mut ended = CommandOutcome::Done;
    if args.wait.wait {
        let (access, names) =
            (session.access.clone(), acknowledged.iter().map(ResourceExt::name_any).collect::<Vec<_>>());
        let options = FollowOptions {
            wait: args.wait,
            to_stderr,
            detach_hint: "the acknowledgment is saved, but the operator has not observed it yet",
        };
        ended = follow(session, options, || poll(&access, &names)).await?;
    }
    if let Some(text) = output::objects(&acknowledged, args.output)? {
        session.print(&text)?;
    }
    Ok(ended)
}

/// Returns the MysqlFailover records that have started and are not acknowledged, oldest first.
fn unacknowledged(mut records: Vec<MysqlFailover>) -> Vec<MysqlFailover> {
    records.retain(is_unacknowledged);
    records.sort_by_key(MysqlFailover::began);
    records
}

/// Checks whether the operator has set `status.acknowledged` on all of the named MysqlFailover records.
async fn poll(access: &Access, names: &[String]) -> Result<Progress, PluginError> {
    for name in names {
        let record: MysqlFailover = access.get(name).await?;
        if !record.status.is_some_and(|status| status.acknowledged) {
            return Ok(Progress::default());
        }
    }
    Ok(Progress {
        lines: vec!["the operator has observed the acknowledgment".to_owned()],
        ended: Some(CommandOutcome::Done),
    })
}
