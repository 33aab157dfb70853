//! Runs a single statement on any database that speaks the MySQL protocol, for the `sql` hook and for inventory
//! queries. Unlike Baton's own sessions, these connections keep the server's default session settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
    time::Duration,
};

use mysql_async::{Conn, Error, OptsBuilder, Row, Value, prelude::Queryable};

use super::{
    driver::{over_tcp, ssl_opts, within},
    error::{Cause, SessionError, is_oversized},
    options::{Account, Learned, Pem, Tls, TlsMode},
    rows,
};
use baton_core::model::{id::ServerAddr, observation::FailureKind};

/// Longest packet that is sent or received, in bytes. One row is one packet.
const PACKET_MAX: usize = 4 << 20;

/// The databases to which this process has connected with TLS. Their number is bounded by the users' resources.
static HAD_TLS: LazyLock<Learned<BTreeSet<ServerAddr>>> = LazyLock::new(Learned::default);

/// Connection parameters of the database on which a statement runs.
#[derive(Debug, Clone)]
pub struct Database {
    /// Server address.
    pub addr: ServerAddr,
    /// Account to log in with.
    pub account: Account,
    /// Default schema.
    pub name: Option<String>,
    /// CA that must have signed the server's certificate. With `None`, any certificate is accepted, and so is
    /// plaintext if the server has no usable TLS and has not had it before.
    pub ca: Option<Pem>,
}

/// Returns the lower-case name and the value of each column.
fn cells(row: &Row) -> Vec<(String, Option<String>)> {
    let columns = row.columns_ref().iter().enumerate();
    columns.map(|(index, column)| (column.name_str().to_ascii_lowercase(), rows::text(row, index))).collect()
}

/// Converts a driver error, and names the size limit in its message if a row exceeds [`PACKET_MAX`].
fn row_error(error: Error) -> SessionError {
    if is_oversized(&error) {
        let message = format!("a row is larger than the limit of {} MiB; select fewer columns", PACKET_MAX >> 20);
        return SessionError::new(FailureKind::Statement, &message);
    }
    SessionError::from(error)
}

/// Whether the server offers no TLS, or only versions before 1.2. Any other failed handshake is no reason for
/// plaintext, because a hook's process cannot know whether the server has had TLS.
fn lacks_tls(error: &SessionError) -> bool {
    matches!(error.cause, Some(Cause::NoTls | Cause::OldTls))
}

impl Database {
    async fn open(&self, encrypted: bool) -> Result<Conn, SessionError> {
        let mode = if self.ca.is_some() { TlsMode::VerifyIdentity } else { TlsMode::Required };
        let ssl = encrypted.then(|| ssl_opts(&Tls::new(mode, self.ca.clone(), None, BTreeMap::new()), None));
        let builder = OptsBuilder::default().db_name(self.name.clone()).ssl_opts(ssl);
        Ok(Conn::new(over_tcp(builder, &self.addr, self.account.credentials(), PACKET_MAX)).await?)
    }

    async fn connect(&self) -> Result<Conn, SessionError> {
        match self.open(true).await {
            Ok(conn) => {
                HAD_TLS.lock().insert(self.addr.clone());
                Ok(conn)
            }
            Err(error) if self.ca.is_none() && lacks_tls(&error) && !HAD_TLS.lock().contains(&self.addr) => {
                self.open(false).await
            }
            Err(error) => Err(error),
        }
    }

    /// Runs `statement` with `values` bound to its `?` placeholders, passes each row of each result to `each`, and
    /// returns the number of affected rows.
    ///
    /// # Errors
    /// [`SessionError`]. After a timeout (`Silent`), the statement may have been executed.
    pub async fn run_with_rows(
        &self,
        statement: &str,
        values: Vec<String>,
        limit: Duration,
        mut each: impl FnMut(Vec<(String, Option<String>)>),
    ) -> Result<u64, SessionError> {
        let run = async {
            let mut conn = self.connect().await?;
            let values: Vec<_> = values.into_iter().map(Value::from).collect();
            let mut result = conn.exec_iter(statement, values).await.map_err(SessionError::from)?;
            let changed = result.affected_rows();
            while !result.is_empty() {
                result.for_each(|row| each(cells(&row))).await.map_err(row_error)?;
            }
            result.drop_result().await.map_err(SessionError::from)?;
            let _ended = conn.disconnect().await;
            Ok(changed)
        };
        within("the statement", limit, run).await?
    }

    /// Logs in and prepares `statement` without running it. Returns the number of its placeholders.
    pub async fn prepare(&self, statement: &str, limit: Duration) -> Result<usize, SessionError> {
        let prepare = async {
            let mut conn = self.connect().await?;
            let placeholders = conn.prep(statement).await.map_err(SessionError::from)?.num_params();
            let _ended = conn.disconnect().await;
            Ok(usize::from(placeholders))
        };
        within("the statement", limit, prepare).await?
    }

    /// Passes each row of `query` to `each` as it arrives, until `each` returns false. NULL is `None`.
    pub async fn each_row(
        &self,
        query: &str,
        limit: Duration,
        mut each: impl FnMut(Vec<(String, Option<String>)>) -> bool,
    ) -> Result<(), SessionError> {
        let read = async {
            let mut conn = self.connect().await?;
            {
                let mut result = conn.query_iter(query).await.map_err(SessionError::from)?;
                while let Some(row) = result.next().await.map_err(row_error)? {
                    if !each(cells(&row)) {
                        break;
                    }
                }
            }
            // Dropping the connection discards the unread rest of a long result.
            drop(conn);
            Ok(())
        };
        within("the statement", limit, read).await?
    }
}
