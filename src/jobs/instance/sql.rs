//! A connection to a local server over its socket, with a deadline on every statement.

use std::{future::Future, path::PathBuf, time::Duration};

use mysql_async::{Conn, OptsBuilder, Row, prelude::Queryable};
use tokio::time::timeout;

use super::image::OLDEST;
use crate::{
    core::{
        instances::protocol::Password,
        report::redact::{redact, unlike_user},
    },
    mysql::dialect,
};

/// Timeout for connecting, and for a statement unless the caller sets another.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum packet size, in bytes.
const PACKET_MAX: usize = 16 << 20;

/// The socket and the account of a local server.
#[derive(Debug, Clone)]
pub(super) struct Login {
    pub(super) socket: PathBuf,
    pub(super) user: &'static str,
    pub(super) password: Password,
}

/// Error from a connection or a statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(super) struct SqlError {
    /// MySQL error number. With `None`, the server did not answer and the connection must be dropped.
    pub(super) code: Option<u16>,
    pub(super) message: String,
}

impl SqlError {
    /// Creates an error that did not come from the server.
    pub(super) fn other(message: impl Into<String>) -> Self {
        Self { code: None, message: message.into() }
    }

    /// Checks whether the server returned one of `codes`.
    pub(super) fn is(&self, codes: &[u16]) -> bool {
        self.code.is_some_and(|code| codes.contains(&code))
    }

    /// Removes the password of an account from the message, which can quote the statement.
    pub(super) fn without(self, user: &str, password: &Password) -> Self {
        Self { message: redact(&self.message, unlike_user((user, &password.0))), ..self }
    }
}

impl From<mysql_async::Error> for SqlError {
    fn from(error: mysql_async::Error) -> Self {
        match error {
            mysql_async::Error::Server(error) => {
                let message = format!("error {}: {}", error.code, error.message.trim_end_matches('.'));
                Self { code: Some(error.code), message }
            }
            error => Self::other(error.to_string()),
        }
    }
}

/// Fails if `work` takes longer than `limit`.
pub(super) async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, SqlError>>) -> Result<T, SqlError> {
    timeout(limit, work)
        .await
        .unwrap_or_else(|_| Err(SqlError::other(format!("mysqld did not respond within {limit:?}"))))
}

/// Returns the columns of a row as text. NULL becomes an empty string.
pub(super) fn texts(row: &Row) -> Vec<String> {
    let text = |index| row.get_opt::<Vec<u8>, _>(index).and_then(Result::ok).unwrap_or_default();
    (0..row.len()).map(|index| String::from_utf8_lossy(&text(index)).into_owned()).collect()
}

/// Returns the first row, which must have `N` columns.
pub(super) fn first<const N: usize>(rows: Vec<Vec<String>>) -> Result<[String; N], SqlError> {
    let row = rows.into_iter().next().and_then(|row| row.try_into().ok());
    row.ok_or_else(|| SqlError::other("mysqld returned an unexpected result"))
}

/// A session in which [`dialect::quote`] is safe.
#[derive(Debug)]
pub(super) struct Sql(Conn);

impl Sql {
    pub(super) async fn connect(login: &Login) -> Result<Self, SqlError> {
        let options = OptsBuilder::default()
            .socket(Some(login.socket.to_string_lossy()))
            .user(Some(login.user))
            .pass(Some(login.password.0.as_str()))
            .prefer_socket(false)
            .stmt_cache_size(0)
            .max_allowed_packet(Some(PACKET_MAX))
            .wait_timeout(Some(3600))
            .connect_attribute("program_name", "baton/instance");
        let mut sql = Self(within(TIMEOUT, async { Ok(Conn::new(options).await?) }).await?);
        sql.execute(&dialect::prepare(OLDEST)).await?;
        Ok(sql)
    }

    /// Runs one query and returns its rows as text.
    pub(super) async fn rows(&mut self, text: &str) -> Result<Vec<Vec<String>>, SqlError> {
        self.rows_within(text, TIMEOUT).await
    }

    /// Runs a query that may take as long as `limit`.
    pub(super) async fn rows_within(&mut self, text: &str, limit: Duration) -> Result<Vec<Vec<String>>, SqlError> {
        let rows: Vec<Row> = within(limit, async { Ok(self.0.query(text).await?) }).await?;
        Ok(rows.iter().map(texts).collect())
    }

    /// Executes one or more statements.
    pub(super) async fn execute(&mut self, text: &str) -> Result<(), SqlError> {
        within(TIMEOUT, self.execute_unbounded(text)).await
    }

    /// Executes statements for which the caller has its own deadline.
    pub(super) async fn execute_unbounded(&mut self, text: &str) -> Result<(), SqlError> {
        Ok(self.0.query_drop(text).await?)
    }
}
