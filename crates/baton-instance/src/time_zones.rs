//! Loads the time zone tables of a new cluster from the files of the image.

use std::{io, path::Path, process::Stdio, time::Duration};

use baton_mysql::{
    dialect::instance::server::{BEGIN_TIME_ZONES, END_TIME_ZONES},
    local::{Sql, SqlError, within},
};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};

use super::Image;

const ZONEINFO: &str = "/usr/share/zoneinfo";
/// Size in bytes at which the collected statements are sent. The whole output is several megabytes.
const BATCH: usize = 128 * 1024;
const TIMEOUT: Duration = Duration::from_secs(600);

/// Executes the output of `mysql_tzinfo_to_sql`. Does nothing if the image lacks that program or the time zone files.
pub(super) async fn load(image: &Image, sql: &mut Sql) -> Result<(), SqlError> {
    let Some(program) = image.find("mysql_tzinfo_to_sql").filter(|_| Path::new(ZONEINFO).is_dir()) else {
        tracing::warn!("the image lacks mysql_tzinfo_to_sql or /usr/share/zoneinfo, so named time zones will not work");
        return Ok(());
    };
    let loaded = within(TIMEOUT, execute_output(&program, sql)).await;
    loaded.map_err(|error| SqlError { message: format!("failed to load the time zone tables: {error}"), ..error })
}

async fn execute_output(program: &Path, sql: &mut Sql) -> Result<(), SqlError> {
    let failed = |error: io::Error| SqlError::other(format!("{}: {error}", program.display()));
    let mut command = Command::new(program);
    // The program warns about every file that is not a time zone.
    command.arg(ZONEINFO).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().map_err(failed)?;
    let mut output = BufReader::new(child.stdout.take().ok_or_else(|| failed(io::ErrorKind::BrokenPipe.into()))?);
    sql.execute(BEGIN_TIME_ZONES).await?;
    let mut batch = String::new();
    loop {
        let ended = output.read_line(&mut batch).await.map_err(failed)? == 0;
        if (ended && !batch.trim().is_empty()) || (batch.len() >= BATCH && batch.ends_with(";\n")) {
            sql.execute_unbounded(batch.trim()).await?;
            batch.clear();
        }
        if ended {
            break;
        }
    }
    let status = child.wait().await.map_err(failed)?;
    if status.success() { sql.execute(END_TIME_ZONES).await } else { Err(failed(io::Error::other(status.to_string()))) }
}
