//! Creates the writers' table before a run and compares its rows with the recorded outcomes afterwards.

use std::{collections::BTreeSet, time::Duration};

use baton_core::model::id::ServerAddr;
use mysql_async::{Conn, Error, OptsBuilder, prelude::Queryable};
use tokio::time::{Instant, sleep, timeout};

use super::Config;
use crate::history::{History, RowId, Verdict};

/// Timeout for the statements before and after a run.
const SETUP_DEADLINE: Duration = Duration::from_secs(120);

/// Error while setting up or checking a run.
#[derive(Debug, thiserror::Error)]
pub enum WriterError {
    /// The server returned an error or the connection failed.
    #[error("the connection to {server} or a statement on it failed")]
    Mysql {
        /// Server address.
        server: ServerAddr,
        /// Error from the server or the driver.
        #[source]
        source: Error,
    },
    /// The server did not respond in time.
    #[error("{server} did not respond in time")]
    Late {
        /// Server address.
        server: ServerAddr,
    },
    /// No server accepts writes.
    #[error("none of the addresses accepts writes")]
    NotWritable {
        /// Error from the last address that was tried.
        #[source]
        last: Option<Box<WriterError>>,
    },
}

/// Reads the run's rows from `addr` and compares them with `history`. Call this after the writers have stopped.
///
/// # Errors
/// Fails if the rows cannot be read within 30 s.
pub async fn check(config: &Config, addr: &ServerAddr, history: &History) -> Result<Verdict, WriterError> {
    Ok(history.check(&rows(config, addr, history.run).await?))
}

/// Returns the rows of `run` that exist on `addr`.
///
/// # Errors
/// Fails if the rows cannot be read within 30 s.
pub async fn rows(config: &Config, addr: &ServerAddr, run: u64) -> Result<BTreeSet<RowId>, WriterError> {
    let mut session = connect(config, addr, SETUP_DEADLINE).await?;
    let statement = format!("SELECT writer, seq FROM {}.writes WHERE run = {run}", config.database);
    let rows: Vec<(u32, u64)> = bounded(addr, SETUP_DEADLINE, session.query(statement)).await?;
    Ok(rows.into_iter().map(|(writer, seq)| RowId { writer, seq }).collect())
}

/// Creates the database and the table on the first address that accepts writes.
pub(super) async fn prepare(config: &Config) -> Result<(), WriterError> {
    let deadline = Instant::now() + SETUP_DEADLINE;
    loop {
        let mut last = None;
        for addr in &config.addresses {
            match create(config, addr).await {
                Ok(()) => return Ok(()),
                Err(error) => last = Some(Box::new(error)),
            }
        }
        if Instant::now() > deadline {
            return Err(WriterError::NotWritable { last });
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn create(config: &Config, addr: &ServerAddr) -> Result<(), WriterError> {
    let mut session = connect(config, addr, config.connect_timeout * 4).await?;
    let database = &config.database;
    for statement in [
        format!("CREATE DATABASE IF NOT EXISTS {database}"),
        format!(
            "CREATE TABLE IF NOT EXISTS {database}.writes (run BIGINT UNSIGNED NOT NULL, writer INT UNSIGNED NOT NULL, \
             seq BIGINT UNSIGNED NOT NULL, PRIMARY KEY (run, writer, seq)) ENGINE=InnoDB"
        ),
        // Check that the server is writable. A read-only server accepts the two statements above if both objects
        // already exist.
        format!("DELETE FROM {database}.writes WHERE run = 0"),
    ] {
        bounded(addr, SETUP_DEADLINE, session.query_drop(statement)).await?;
    }
    Ok(())
}

async fn connect(config: &Config, addr: &ServerAddr, bound: Duration) -> Result<Conn, WriterError> {
    bounded(addr, bound, Conn::new(options(config, addr))).await
}

pub(super) async fn bounded<T>(
    addr: &ServerAddr,
    bound: Duration,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, WriterError> {
    match timeout(bound, work).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(source)) => Err(WriterError::Mysql { server: addr.clone(), source }),
        Err(_) => Err(WriterError::Late { server: addr.clone() }),
    }
}

/// Returns the writers' options to connect to `addr`: TCP, no TLS, and no setup queries from the driver.
pub(super) fn options(config: &Config, addr: &ServerAddr) -> OptsBuilder {
    OptsBuilder::default()
        .ip_or_hostname(addr.host())
        .tcp_port(addr.port())
        .user(Some(config.user.as_str()))
        .pass(Some(config.password.as_str()))
        .prefer_socket(false)
        .tcp_nodelay(true)
        .max_allowed_packet(Some(16 * 1024 * 1024))
        .wait_timeout(Some(28_800))
        .stmt_cache_size(0)
}
