//! Exports the transactions that only a standby has, and starts a new copy of the source on request.

use serde_json::json;

use super::{super::steps::Executor, facts::Inputs};
use crate::{
    controllers::model::digest,
    core::{
        instances::protocol::{EXPORT, Export, ExportState},
        model::id::ServerAddr,
        standby::{report::Reason, side},
    },
    v1alpha1::mysql_cluster::standby::{ANNOTATION_RECOPY, Phase, StandbyStatus},
};

/// The export of a diverged head.
#[derive(Debug, Default)]
pub(super) struct Exporter {
    /// The head's name and address, and the request for it.
    wanted: Option<(String, ServerAddr, Export)>,
    /// The outcome of that request.
    outcome: Option<Result<(), String>>,
}

impl Exporter {
    /// Notes the export that is needed, and adds a finished one to the status.
    pub(super) fn note(&mut self, inputs: &Inputs<'_>, status: &mut StandbyStatus) {
        let request = || {
            let (head, report) = (inputs.head()?, inputs.head_report()?);
            report.obstacle.as_ref().filter(|obstacle| obstacle.reason == Reason::Diverged)?;
            let set = report.executed.subtract(&report.source.as_ref()?.gtids).to_string();
            let address = head.pod.as_ref()?.address.clone()?;
            let (file, cluster) = (format!("diverged-{}", digest(&json!(set))), inputs.cluster.key.to_string());
            let export = Export { file, set, cluster, record: String::new(), server: address.to_string() };
            Some((inputs.state.name_of(head), address, export))
        };
        let wanted = request();
        self.outcome.take_if(|_| wanted != self.wanted);
        self.wanted = wanted;
        if let (Some((name, _, export)), Some(Ok(()))) = (&self.wanted, &self.outcome) {
            status.export = Some(format!("{name}:/var/lib/mysql/exports/{}.binlog", export.file));
        }
    }

    /// Starts the export or asks for its outcome. A failed one is repeated.
    pub(super) async fn advance(&mut self, executor: &Executor<'_>) {
        let is_due = self.outcome != Some(Ok(())) && executor.shared.leads();
        let Some((_, address, export)) = self.wanted.as_ref().filter(|_| is_due) else { return };
        match executor.managers.post(address, EXPORT, export).await {
            Ok(ExportState::Succeeded) => self.outcome = Some(Ok(())),
            Ok(ExportState::Failed(error)) => self.outcome = Some(Err(error)),
            Ok(ExportState::Running) | Err(_) => {}
        }
    }

    /// Returns the error of a failed export.
    pub(super) fn failure(&self) -> Option<&String> {
        self.outcome.as_ref()?.as_ref().err()
    }
}

fn request<'a>(inputs: &Inputs<'a>, status: &StandbyStatus) -> Option<&'a String> {
    inputs.cluster.annotation(ANNOTATION_RECOPY).filter(|it| status.recopy.as_ref() != Some(it))
}

/// Returns the reason why a requested copy must not start: this side may be the last that has some commits.
pub(super) fn delay(inputs: &Inputs<'_>, status: &StandbyStatus) -> Option<&'static str> {
    request(inputs, status)?;
    let Some(source) = inputs.source() else { return Some("until the source can be read") };
    let is_primary = source.side.as_ref().is_none_or(|side| side.phase == side::Phase::Primary);
    let has_all = inputs.head_report().is_some_and(|head| source.gtids.contains(&head.executed));
    (!is_primary && !has_all).then_some("until the other side is the primary, or has all transactions of this side")
}

/// Starts a new copy if the annotation asks for one. The old volumes are retained, so a failed export does not block it.
pub(super) fn begin(inputs: &Inputs<'_>, exporter: &Exporter, status: &mut StandbyStatus) {
    let Some(request) = request(inputs, status) else { return };
    if matches!(status.phase, Phase::Standby | Phase::Promoting) {
        if delay(inputs, status).is_some() || exporter.wanted.is_some() && exporter.outcome.is_none() {
            return;
        }
        (status.phase, status.retired_through) = (Phase::Copying, Some(inputs.state.last_number));
        (status.head, status.compared, status.export) = (None, None, None);
    }
    status.recopy = Some(request.clone());
}
