//! Copies the slow log and the general log to the container's standard output, and rotates them. MySQL writes these
//! logs only to regular files.

use std::{
    convert::Infallible,
    fs::{self, File},
    io::{self, ErrorKind, Read, Seek, SeekFrom, Write},
    path::Path,
    time::Duration,
};

use baton_mysql::dialect::instance::server::{REOPEN_GENERAL_LOG, REOPEN_SLOW_LOG};
use tokio::time::sleep;

use super::{files, manager::Manager};

const INTERVAL: Duration = Duration::from_millis(500);
/// Size from which a log is rotated, in bytes.
const ROTATE_AT: u64 = 16 << 20;
/// Maximum number of bytes that are copied in one round. The rest is dropped, so that the file cannot fill the node's
/// disk.
const ROUND_MAX: u64 = 64 << 20;

/// One of MySQL's query logs.
#[derive(Debug)]
pub(super) struct Log {
    /// The option with its path.
    pub(super) option: &'static str,
    /// Its default name in the run directory.
    pub(super) file: &'static str,
    /// The statement that makes MySQL open the file again.
    reopen: &'static str,
}

pub(super) const LOGS: [Log; 2] = [
    Log { option: "slow_query_log_file", file: "slow.log", reopen: REOPEN_SLOW_LOG },
    Log { option: "general_log_file", file: "general.log", reopen: REOPEN_GENERAL_LOG },
];

/// Follows the logs at their default paths while the server runs.
pub(super) async fn follow(manager: &Manager) -> Infallible {
    loop {
        for (index, log) in LOGS.iter().enumerate() {
            if let Err(error) = round(manager, index, log).await {
                tracing::debug!(file = log.file, %error, "failed to copy a query log");
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn round(manager: &Manager, index: usize, log: &Log) -> io::Result<()> {
    let path = manager.settings.image.run_dir.join(log.file);
    let rotated = path.with_extension("rotated");
    // The old file stays until MySQL has opened the new one, also across a failure or a restart.
    let rotating = rotated.exists();
    if rotating {
        manager.query(log.reopen).await.map_err(io::Error::other)?;
    }
    let copied = manager.update(|state| state.logs_copied[index]);
    let work = move || {
        let copied = copy(if rotating { &rotated } else { &path }, copied)?;
        if rotating {
            return files::remove(&rotated).map(|()| 0);
        }
        if copied >= ROTATE_AT {
            fs::rename(&path, &rotated)?;
        }
        Ok(copied)
    };
    let copied = files::blocking(work).await?;
    manager.update(|state| state.logs_copied[index] = copied);
    Ok(())
}

/// Copies a file from byte `start` on, and returns the position after it.
fn copy(path: &Path, start: u64) -> io::Result<u64> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        file => file?,
    };
    let end = file.metadata()?.len();
    let start = if start > end { 0 } else { start };
    file.seek(SeekFrom::Start(start))?;
    let mut output = io::stdout();
    let copied = io::copy(&mut file.take((end - start).min(ROUND_MAX)), &mut output)?;
    if start + copied < end {
        writeln!(output)?;
        tracing::warn!(file = %path.display(), bytes = end - start - copied, "dropped a part of a query log that grows too fast");
    }
    Ok(end)
}
