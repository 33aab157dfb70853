//! Exports errant transactions to the volume, in the background and one at a time.

use std::{collections::BTreeMap, time::Duration};

use baton_backup::export::{self, ExportRequest};
use baton_core::{
    instances::protocol::{Export, ExportState},
    model::{gtid::GtidSet, id::ServerAddr},
};
use baton_mysql::options::{Account, Tls, TlsMode};
use secrecy::SecretString;
use tokio::{runtime::Handle, task::JoinHandle, time::timeout};

use super::{files, manager::Manager};

const DEADLINE: Duration = Duration::from_secs(3600);
/// Time for which a request waits for the result. Most exports are a few transactions.
const WAIT: Duration = Duration::from_millis(500);

/// A running or finished export.
#[derive(Debug)]
pub(super) struct Job {
    request: Export,
    task: JoinHandle<Result<(), String>>,
}

/// Starts the export unless one is running, and returns its state. Each result is returned only once. A later request
/// runs the export again, which only verifies the files if they exist.
pub(super) async fn poll(manager: &Manager, request: Export) -> ExportState {
    let mut current = manager.export.lock().await;
    current.take_if(|job| job.request != request && job.task.is_finished());
    let job = match current.take() {
        Some(job) => current.insert(job),
        None => match start(manager, &request) {
            Ok(task) => current.insert(Job { request: request.clone(), task }),
            Err(error) => return ExportState::Failed(error),
        },
    };
    if job.request != request {
        return ExportState::Running;
    }
    let Ok(result) = timeout(WAIT, &mut job.task).await else { return ExportState::Running };
    *current = None;
    result.unwrap_or_else(|error| Err(error.to_string())).map_or_else(ExportState::Failed, |()| ExportState::Succeeded)
}

pub(super) fn order(manager: &Manager, request: &Export) -> Result<ExportRequest, String> {
    let login = &manager.login;
    Ok(ExportRequest {
        server: request.server.parse::<ServerAddr>().map_err(|error| format!("invalid server: {error}"))?,
        account: Account { user: login.user.clone(), password: SecretString::from(login.password.0.clone()) },
        tls: Tls::new(TlsMode::Preferred, None, None, BTreeMap::new()),
        extra: request.set.parse::<GtidSet>().map_err(|error| error.to_string())?,
        cluster: request.cluster.clone(),
        record: request.record.clone(),
        folder: manager.settings.volume().exports(),
        name: request.file.clone(),
        bucket: None,
        key: None,
        deadline: DEADLINE,
    })
}

fn start(manager: &Manager, request: &Export) -> Result<JoinHandle<Result<(), String>>, String> {
    let local = ServerAddr::new("127.0.0.1", manager.settings.port).map_err(|error| error.to_string())?;
    let (order, volume) = (order(manager, request)?, manager.settings.volume.clone());
    // The export writes and hashes its files with blocking calls.
    Ok(tokio::task::spawn_blocking(move || {
        files::create_dir(&order.folder).and_then(|()| files::sync(&volume)).map_err(|error| error.to_string())?;
        let manifest = Handle::current().block_on(export::save(&order, &local)).map_err(|error| error.to_string())?;
        tracing::info!(file = manifest.file, count = manifest.count, "exported the errant transactions");
        Ok(())
    }))
}
