//! `kubectl baton ack`: acknowledges failovers, which ends the cooldown that blocks the next automatic failover.

use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};

use super::{
    Access, Ended, Fault, Output, Session, Wait,
    follow::{Manner, Sight, follow, tell},
    named::{self, Named},
    output,
    session::{MANAGER, ask},
};
use crate::{
    api::MysqlFailover,
    k8s::{changes, records::history::unnoted},
    words::record,
};

/// Arguments of `ack`.
#[derive(Debug, Clone)]
pub struct Ask {
    /// Name of a `MysqlFailover`, or of a cluster to acknowledge all its failovers.
    pub target: String,
    /// Comment to record with the acknowledgment.
    pub comment: Option<String>,
    /// Whether to wait until the operator has observed the acknowledgment.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Sets the `acknowledged-by` and `acknowledged-comment` annotations on the selected records.
///
/// # Errors
/// [`Fault`] if the target is missing or ambiguous, or an API request or the output fails.
pub async fn run(session: &mut Session, asked: &Ask) -> Result<Ended, Fault> {
    let records = match named::find(&session.access, &asked.target).await? {
        Named::Record(record) => vec![*record],
        Named::Cluster(name) => open(session.access.records(&name).await?),
    };
    let Some(first) = records.first() else {
        session.note(&format!("{} has no failover that nobody took note of", asked.target))?;
        return Ok(Ended::Done);
    };
    let pods = session.access.pod_names_of(&first.spec.cluster_name).await;
    let (user, aside) = (session.user().await, !asked.output.is_text());
    let patch = Patch::Merge(changes::acknowledgement(&user, asked.comment.as_deref()));
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let mut noted: Vec<MysqlFailover> = Vec::new();
    for found in records {
        let name = found.name_any();
        noted.push(ask("annotate the MysqlFailover", session.access.api().patch(&name, &params, &patch)).await?);
        let cause = pods.for_record(&found).in_text(record::cause(&found));
        tell(session, aside, &format!("{name} acknowledged: {cause}"))?;
    }
    let mut ended = Ended::Done;
    if asked.wait.wait {
        let (access, names) = (session.access.clone(), noted.iter().map(ResourceExt::name_any).collect::<Vec<_>>());
        let manner = Manner { wait: asked.wait, aside, goes_on: "it is written down; no operator has seen it yet" };
        ended = follow(session, manner, || seen(&access, &names)).await?;
    }
    if let Some(text) = output::objects(&noted, asked.output)? {
        session.say(&text)?;
    }
    Ok(ended)
}

/// Returns the records that have started and are not acknowledged, oldest first.
fn open(mut records: Vec<MysqlFailover>) -> Vec<MysqlFailover> {
    records.retain(unnoted);
    records.sort_by_key(MysqlFailover::began);
    records
}

/// Checks whether the operator has set `status.acknowledged` on all of the named records.
async fn seen(access: &Access, names: &[String]) -> Result<Sight, Fault> {
    for name in names {
        let record: MysqlFailover = access.get(name).await?;
        if !record.status.is_some_and(|status| status.acknowledged) {
            return Ok(Sight::default());
        }
    }
    Ok(Sight { lines: vec!["the operator knows".to_owned()], ended: Some(Ended::Done) })
}
