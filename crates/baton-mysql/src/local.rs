//! The instance manager's connection to its own server over the socket, with a deadline on every statement.

use std::{future::Future, path::PathBuf, time::Duration};

use baton_core::{
    instances::protocol::Password,
    model::version::Version,
    report::redact::{redact, unlike_user},
};
use futures::future::BoxFuture;
use mysql_async::{Conn, DriverError, OptsBuilder, Row, prelude::Queryable};
use tokio::{sync::Mutex, time::timeout};

use crate::{dialect, driver, rows::texts};

/// The oldest supported version. Earlier ones block DDL during a clone.
pub const OLDEST: Version = Version::mysql(8, 0, 27);

/// Timeout for connecting, and for a statement unless the caller sets another.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// The name by which the manager's sessions identify themselves.
const PROGRAM: &str = "baton/instance";

/// The socket and the account of a local server.
#[derive(Debug, Clone)]
pub struct Login {
    /// Path of the socket.
    pub socket: PathBuf,
    /// User name.
    pub user: String,
    /// Password.
    pub password: Password,
}

/// Error from a connection or a statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    /// MySQL error number. With `None`, the server did not answer and the connection must be dropped.
    pub code: Option<u16>,
    /// Description, which can quote the server's message.
    pub message: String,
}

impl SqlError {
    /// Creates an error that did not come from the server.
    pub fn other(message: impl Into<String>) -> Self {
        Self { code: None, message: message.into() }
    }

    /// Checks whether the server returned one of `codes`.
    pub fn is(&self, codes: &[u16]) -> bool {
        self.code.is_some_and(|code| codes.contains(&code))
    }

    /// Removes the password of an account from the message, which can quote the statement.
    pub fn without(self, user: &str, password: &Password) -> Self {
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
            // For an unknown user, MySQL pretends that the account has a random plugin.
            mysql_async::Error::Driver(DriverError::UnknownAuthPlugin { name }) => {
                Self { code: Some(1045), message: format!("the account is unknown, or uses the plugin {name}") }
            }
            error => Self::other(error.to_string()),
        }
    }
}

/// Fails if `work` takes longer than `limit`.
pub async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, SqlError>>) -> Result<T, SqlError> {
    timeout(limit, work)
        .await
        .unwrap_or_else(|_| Err(SqlError::other(format!("mysqld did not respond within {limit:?}"))))
}

/// Returns the first row, which must have `N` columns.
pub fn first<const N: usize>(rows: Vec<Vec<String>>) -> Result<[String; N], SqlError> {
    let row = rows.into_iter().next().and_then(|row| row.try_into().ok());
    row.ok_or_else(|| SqlError::other("mysqld returned an unexpected result"))
}

impl Login {
    /// Connects over the socket, without a deadline. `program` is sent as the connection attribute `program_name`, and
    /// `packet_max` is the maximum packet size in bytes.
    pub async fn connect(&self, program: &str, packet_max: usize) -> mysql_async::Result<Conn> {
        let builder = driver::own_session(OptsBuilder::default().socket(Some(self.socket.to_string_lossy())), program);
        Conn::new(driver::log_in(builder, (self.user.as_str(), self.password.0.as_str()), packet_max)).await
    }
}

/// A session in which [`dialect::quote`] is safe.
#[derive(derive_more::Debug)]
pub struct Sql(#[debug(skip)] Conn);

impl Sql {
    /// Connects, and prepares the session.
    pub async fn connect(login: &Login) -> Result<Self, SqlError> {
        let mut sql = Self(within(TIMEOUT, async { Ok(login.connect(PROGRAM, driver::PACKET_MAX).await?) }).await?);
        sql.execute(&dialect::prepare(OLDEST)).await?;
        match sql.execute(&dialect::probe::never_slow(PROGRAM)).await {
            Err(error) if error.code.is_none() => Err(error),
            _ => Ok(sql),
        }
    }

    /// Runs one query and returns its rows as text.
    pub async fn rows(&mut self, text: &str) -> Result<Vec<Vec<String>>, SqlError> {
        self.rows_within(text, TIMEOUT).await
    }

    /// Runs a query that may take as long as `limit`.
    pub async fn rows_within(&mut self, text: &str, limit: Duration) -> Result<Vec<Vec<String>>, SqlError> {
        let rows: Vec<Row> = within(limit, async { Ok(self.0.query(text).await?) }).await?;
        Ok(rows.iter().map(texts).collect())
    }

    /// Runs one query and returns each row as pairs of a column name and a text.
    pub async fn named_rows(&mut self, text: &str) -> Result<Vec<Vec<(String, String)>>, SqlError> {
        let rows: Vec<Row> = within(TIMEOUT, async { Ok(self.0.query(text).await?) }).await?;
        let named = |row: &Row| row.columns_ref().iter().map(|it| it.name_str().into_owned()).zip(texts(row)).collect();
        Ok(rows.iter().map(named).collect())
    }

    /// Executes one or more statements.
    pub async fn execute(&mut self, text: &str) -> Result<(), SqlError> {
        within(TIMEOUT, self.execute_unbounded(text)).await
    }

    /// Executes statements for which the caller has its own deadline.
    pub async fn execute_unbounded(&mut self, text: &str) -> Result<(), SqlError> {
        Ok(self.0.query_drop(text).await?)
    }
}

/// A session that stays open, so that it also works when `max_connections` is reached.
#[derive(Debug, Default)]
pub struct KeptSession(Mutex<Option<Sql>>);

impl KeptSession {
    /// Runs idempotent work. The operator kills the session when it fences the server, so the work is repeated once on a
    /// new one.
    pub async fn run<T>(
        &self,
        login: &Login,
        work: impl for<'a> Fn(&'a mut Sql) -> BoxFuture<'a, Result<T, SqlError>>,
    ) -> Result<T, SqlError> {
        let mut kept = self.0.lock().await;
        // The session is out of its place while it is used. If the caller gives up, no late response is left in it.
        if let Some(mut sql) = kept.take()
            && let Ok(result) = work(&mut sql).await
        {
            *kept = Some(sql);
            return Ok(result);
        }
        let mut sql = Sql::connect(login).await?;
        let result = work(&mut sql).await;
        *kept = (!result.as_ref().is_err_and(|error| error.code.is_none())).then_some(sql);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoy_plugin_of_an_unknown_user_is_a_denied_login() {
        let error = mysql_async::Error::Driver(DriverError::UnknownAuthPlugin { name: "sha256_password".to_owned() });
        assert_eq!(SqlError::from(error).code, Some(1045));
    }
}
