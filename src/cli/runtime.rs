//! The setup that the commands share: the async runtime, the log and the exit code.

use std::{env, fmt::Display, io, process::ExitCode};

use tokio::runtime::Builder;

use super::fail;
use crate::telemetry::logging::{self, Format, LevelControl, LogError};

/// Maximum number of threads for file operations, which pile up while a volume hangs.
const BLOCKING_THREADS: usize = 16;

/// Runs `work` on this thread.
pub(super) fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    block_on_with(Builder::new_current_thread().max_blocking_threads(BLOCKING_THREADS), work)
}

/// Runs `work` on a runtime from `builder`.
pub(super) fn block_on_with<T>(builder: &mut Builder, work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = builder.enable_all().build()?;
    let result = runtime.block_on(work);
    // Do not wait for an export, or for a file operation on a volume that hangs.
    runtime.shutdown_background();
    Ok(result)
}

/// Starts the log of this process. A command calls this once, so only an invalid `level` makes it fail.
pub(super) fn start_logging(level: &str, format: Format) -> Result<LevelControl, LogError> {
    logging::start(&level.parse()?, format)
}

/// Returns the exit code 0, or prints the error and returns 1.
pub(super) fn exit_code(result: Result<(), impl Display>) -> ExitCode {
    result.map_or_else(|error| fail(&error.to_string(), 1), |()| ExitCode::SUCCESS)
}

/// Reads an environment variable, and names it in the error.
pub(super) fn variable(name: &str) -> Result<String, String> {
    env::var(name).map_err(|error| format!("failed to read {name}: {error}"))
}
