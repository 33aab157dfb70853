//! Exports and cuts the end of the last binary log, and checks the result on a server without network.
//!
//! The data directory has another name from before the cut until after the check. If the check fails or the manager dies,
//! the volume therefore has no data for any release of the manager, and the operator replaces the instance.

use std::{
    convert::Infallible,
    fs::{File, OpenOptions},
    future::pending,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use baton_backup::export;
use baton_core::{
    instances::{
        cause::{Cause, Problem},
        protocol::Export,
        rewind::{Cut, LastLog, Replacement, Rewound},
    },
    model::gtid::GtidSet,
};
use baton_mysql::{
    binlog::last_log,
    dialect::instance::{offline::EXECUTED, server::RECOVERY_LOG},
    local::SqlError,
};

use super::mark;
use crate::{
    files::{self, Volume},
    manager::Manager,
    options,
    process::Mysqld,
    supervise,
};

const QUERY: Duration = Duration::from_secs(60);

/// Returns an error only while the data is unchanged.
pub(super) async fn run(
    manager: &Manager,
    (cluster, replacement): (&str, &Replacement),
    (path, log): (PathBuf, LastLog),
    cut: Cut,
    lock: &File,
) -> Result<(), String> {
    let (record, server) = (replacement.record.clone(), replacement.server.clone());
    let export = Export {
        file: format!("{record}-rewind"),
        set: cut.dropped.to_string(),
        cluster: cluster.to_owned(),
        record,
        server,
    };
    save(manager, &export, (path.clone(), log), cut.offset).await.map_err(|why| format!("the export failed: {why}"))?;
    let cutting = manager.cutting.lock().await;
    mark::remove(manager).await.map_err(|error| error.to_string())?;
    let what = format!("{} ({} in all), exported as exports/{}.binlog", cut.dropped, cut.dropped.count(), export.file);
    if let Err(why) = Box::pin(cut_and_check(manager, &path, &cut, replacement, lock)).await {
        drop(cutting);
        match give_up(manager, format!("failed to cut {what}: {why}")).await {}
    }
    let message = format!("cut the unconfirmed transactions {what}; the server has a new server_uuid");
    manager.notice("Rewound", message.clone());
    manager.update(|state| state.report.rewind.done = Some(Rewound { record: export.record, message }));
    Ok(())
}

/// Sets the data aside, so that the instance is replaced. Returns only if the data is unchanged.
pub(super) async fn discard(manager: &Manager, why: String) -> Result<(), String> {
    let root = manager.settings.volume.clone();
    let set_aside = move || files::rename(&Volume(&root).data(), &Volume(&root).rewinding());
    files::blocking(set_aside).await.map_err(|error| format!("{why}, and the data cannot be set aside: {error}"))?;
    match give_up(manager, why).await {}
}

async fn save(manager: &Manager, request: &Export, (path, log): (PathBuf, LastLog), offset: u64) -> Result<(), String> {
    let (order, root) = (crate::export::order(manager, request)?, manager.settings.volume.clone());
    let version = manager.update(|state| state.report.version.clone()).unwrap_or_default();
    let save = move || {
        files::create_dir(&order.folder).and_then(|()| files::sync(&root))?;
        let copy = |output: &mut dyn io::Write| last_log::copy_end(File::open(&path)?, &log, offset, output);
        export::save_copy(&order, version, copy).map(drop).map_err(io::Error::other)
    };
    files::blocking(save).await.map_err(|error| error.to_string())
}

async fn cut_and_check(
    manager: &Manager,
    path: &Path,
    cut: &Cut,
    replacement: &Replacement,
    lock: &File,
) -> Result<(), String> {
    let (root, name, offset) =
        (manager.settings.volume.clone(), path.file_name().unwrap_or_default().to_owned(), cut.offset);
    let truncate = move || {
        let volume = Volume(&root);
        files::rename(&volume.data(), &volume.rewinding())?;
        let file = OpenOptions::new().write(true).open(volume.rewinding().join(name))?;
        file.set_len(offset).and_then(|()| file.sync_all())
    };
    files::blocking(truncate).await.map_err(|error| error.to_string())?;
    let mut server = start(manager, lock).await.map_err(|problem| problem.message)?;
    let checked = async {
        server.wait_while_working(&manager.login).await.map_err(|problem| problem.message)?;
        let (executed, rolled_back) = inspect(manager).await.map_err(|error| error.message)?;
        cut.verify(replacement, &executed, rolled_back)?;
        // A clean shutdown makes the rollbacks durable.
        server.shut_down().await.then_some(()).ok_or_else(|| server.problem("mysqld failed to shut down").message)
    };
    let checked = checked.await;
    server.kill().await;
    checked?;
    let root = manager.settings.volume.clone();
    let publish = move || {
        // The server gets a new UUID. As the primary it would otherwise use the cut GTIDs again, and a replica that was down
        // with the old ones would skip the new transactions.
        let folder = Volume(&root).rewinding();
        files::remove(&folder.join("auto.cnf")).and_then(|()| files::sync(&folder))?;
        files::rename(&folder, &Volume(&root).data())
    };
    files::blocking(publish).await.map_err(|error| error.to_string())
}

async fn start(manager: &Manager, lock: &File) -> Result<Mysqld, Problem> {
    let (settings, inherited) = (&manager.settings, manager.update(|state| state.report.inherited.clone()));
    let merged = options::of_server(settings, &inherited, &manager.effective_config());
    supervise::prepare(manager, &merged, "").await.map_err(files::problem)?;
    let mut command = settings.image.command("rewind.cnf", &options::rewind(settings, &merged))?;
    command.stdin(lock.try_clone().map_err(files::problem)?);
    Mysqld::spawn(command).map_err(files::problem)
}

/// Returns `gtid_executed`, and the number of transactions that crash recovery has rolled back.
async fn inspect(manager: &Manager) -> Result<(GtidSet, u64), SqlError> {
    let mut sql = manager.connect().await?;
    let executed = sql.rows_within(EXECUTED, QUERY).await?.concat().concat();
    let lines = sql.rows_within(RECOVERY_LOG, QUERY).await?.concat();
    let executed = executed.parse().map_err(|error| SqlError::other(format!("{error}")))?;
    Ok((executed, lines.iter().filter_map(|line| rollbacks(line)).sum()))
}

fn rollbacks(line: &str) -> Option<u64> {
    line.split_once("rolled back ")?.1.split_once(" internal")?.0.parse().ok()
}

/// Reports that the volume has no usable data.
async fn give_up(manager: &Manager, message: String) -> Infallible {
    manager.notice("RewindFailed", format!("{message}; the instance is replaced, and its claim is retained"));
    manager.update(|state| (state.report.has_data, state.report.rewind.has_failed) = (false, true));
    manager.fail(Problem::new(Cause::DataLost, message));
    pending().await
}
