//! Reads the target server and the task from a `MysqlOperation`.

use baton_api::v1alpha1::{MysqlOperationSpec, mysql_operation::OperationAction};
use baton_core::{maintain::operation::Task, model::id::ServerAddr};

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
