//! Converts `MysqlOperation` objects to requests for the engine, and writes their status.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Api, Client, ResourceExt};

use super::records::{translate::step_of, update_error};
use crate::{
    api::{
        MysqlOperation, MysqlOperationSpec, MysqlOperationStatus,
        mysql_operation::{KeptStatus, OperationAction, OperationPhase},
    },
    core::{
        maintain::operation::{Kept, Operation, Phase, Report, Task},
        model::id::ServerAddr,
    },
    engine::ports::JournalError,
    k8s::{
        conditions,
        deadline::CALL,
        restored,
        status::{UpdateError, update},
    },
};

/// Longest message in a `MysqlOperation` status, in bytes.
const MESSAGE_LEN_MAX: usize = 1024;

/// Returns the unfinished operations of `cluster`, oldest first.
#[must_use]
pub fn open(operations: &[MysqlOperation], cluster: &str) -> Vec<Operation> {
    let mut open: Vec<_> =
        operations.iter().filter(|object| object.spec.cluster_name == cluster && !is_finished(object)).collect();
    open.sort_by_key(|object| (object.creation_timestamp().map(|time| time.0), object.name_any()));
    open.into_iter().map(operation).collect()
}

fn phase(object: &MysqlOperation) -> Option<OperationPhase> {
    object.status.as_ref()?.phase
}

fn is_finished(object: &MysqlOperation) -> bool {
    phase(object).is_some_and(|phase| phase != OperationPhase::Running)
}

/// Returns the finished operations of `cluster`, each with its conditions.
#[must_use]
pub fn finished_operations<'a>(
    operations: &'a [MysqlOperation],
    cluster: &str,
) -> Vec<(&'a MysqlOperation, &'a [Condition])> {
    let own = operations.iter().filter(|object| object.spec.cluster_name == cluster && is_finished(object));
    own.filter_map(|object| Some((object, object.status.as_ref()?.conditions.as_slice()))).collect()
}

fn operation(object: &MysqlOperation) -> Operation {
    let begun = phase(object).is_some();
    let kept = object.status.as_ref().and_then(|status| status.kept.as_ref());
    let asked_ms = object.creation_timestamp().and_then(|time| u64::try_from(time.0.as_millisecond()).ok());
    Operation {
        name: object.name_any(),
        uid: object.uid().unwrap_or_default(),
        wanted: restored::refusal(object).map_or_else(|| wanted(&object.spec), Err),
        begun,
        asked_ms: asked_ms.unwrap_or_default(),
        kept: kept.and_then(|kept| Some(Kept { uuid: kept.server_uuid.clone(), gtids: kept.gtids.parse().ok()? })),
    }
}

/// Parses a `MysqlOperation` spec into a server address and the action to perform on that server.
///
/// # Errors
/// A message that names the field with an invalid address.
pub fn wanted(spec: &MysqlOperationSpec) -> Result<(ServerAddr, Task), String> {
    let read = |name: &str, text: &str| text.parse::<ServerAddr>().map_err(|error| format!("spec.{name}: {error}"));
    let source = spec.source.as_deref().map(|text| read("source", text)).transpose()?;
    let task = match spec.action {
        OperationAction::Relocate => Task::Relocate(source),
        OperationAction::RelocateReplicas => Task::RelocateReplicas(source),
        OperationAction::Regroup => Task::Regroup,
        OperationAction::MakeCoPrimary => Task::MakeCoPrimary,
        OperationAction::Detach => Task::Detach,
        OperationAction::StartReplica => Task::StartReplica,
        OperationAction::StopReplica => Task::StopReplica,
        OperationAction::RestartReplica => Task::RestartReplica,
        OperationAction::SetReadOnly => Task::SetReadOnly,
        OperationAction::SetWritable => Task::SetWritable,
        OperationAction::EnableSemiSyncSource => Task::AwaitAcknowledgements(true),
        OperationAction::DisableSemiSyncSource => Task::AwaitAcknowledgements(false),
        OperationAction::EnableSemiSyncReplica => Task::Acknowledge(true),
        OperationAction::DisableSemiSyncReplica => Task::Acknowledge(false),
        OperationAction::SkipTransaction => Task::SkipTransaction,
        OperationAction::InjectEmpty => Task::InjectEmpty,
        OperationAction::ResetErrant => Task::ResetErrant,
        OperationAction::PurgeBinaryLogs => Task::PurgeBinaryLogs(spec.binary_log.clone().unwrap_or_default()),
        OperationAction::FlushBinaryLogs => Task::FlushBinaryLogs(spec.binary_log.clone()),
        OperationAction::DelayReplication => {
            let seconds = spec.delay.unwrap_or_default().as_ms().div_ceil(1000);
            Task::DelayReplication(u32::try_from(seconds).unwrap_or(u32::MAX))
        }
    };
    Ok((read("server", &spec.server)?, task))
}

fn render_status(object: &MysqlOperation, report: &Report) -> MysqlOperationStatus {
    let (phase, succeeded) = match report.phase {
        Phase::Running => (OperationPhase::Running, None),
        Phase::Succeeded => (OperationPhase::Succeeded, Some(true)),
        Phase::Failed => (OperationPhase::Failed, Some(false)),
        Phase::Refused => (OperationPhase::Refused, Some(false)),
    };
    let before = object.status.clone().unwrap_or_default();
    let message = conditions::cut(&report.message, MESSAGE_LEN_MAX);
    let wanted = conditions::once(&phase, succeeded, message);
    let kept = |kept: &Kept| KeptStatus { server_uuid: kept.uuid.clone(), gtids: kept.gtids.to_string() };
    MysqlOperationStatus {
        observed_generation: object.metadata.generation,
        phase: Some(phase),
        message: Some(message.to_owned()).filter(|message| !message.is_empty()),
        kept: report.kept.as_ref().map(kept).or(before.kept),
        steps: before.steps.into_iter().chain(report.steps.iter().map(step_of)).collect(),
        conditions: conditions::render(&before.conditions, &wanted, object.metadata.generation, Timestamp::now()),
    }
}

/// Writes the status of `MysqlOperation` objects.
#[derive(Debug, Clone)]
pub struct Operations {
    api: Api<MysqlOperation>,
}

impl Operations {
    /// Creates the client for one namespace.
    #[must_use]
    pub fn new(client: &Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace) }
    }

    /// Writes the progress of an operation to its status.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the operation has finished or was deleted, or if the API server rejects the write.
    /// [`JournalError::Unavailable`] if it is unknown whether the write took effect.
    pub async fn report(&self, report: &Report) -> Result<(), JournalError> {
        let name = &report.name;
        let change = |object: &MysqlOperation| {
            if is_finished(object) || object.uid().as_ref() != Some(&report.uid) {
                return Err(JournalError::Lost(format!("MysqlOperation {name} has finished or was deleted")));
            }
            Ok(Some(render_status(object, report)))
        };
        match update(&self.api, name, CALL, change).await {
            // The API server rejected the write, and would reject a retry too.
            Err(UpdateError::Write(error)) if error.is_refusal() && !error.is_conflict() => {
                Err(JournalError::Lost(error.to_string()))
            }
            updated => updated.map(drop).map_err(|error| update_error("MysqlOperation", name, error)),
        }
    }
}

// Former names, kept so that programs written for earlier releases still compile.
#[doc(hidden)]
pub use self::finished_operations as over;
