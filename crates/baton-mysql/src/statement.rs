//! Runs a single statement on any database that speaks the MySQL protocol, for the `sql` hook and for inventory
//! queries. Unlike Baton's own sessions, these connections keep the server's default session settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
    time::Duration,
};

use mysql_async::{Conn, DriverError, Error, IoError, Opts, OptsBuilder, Row, SslOpts, Value, prelude::Queryable};
use secrecy::ExposeSecret;
use tokio::time::timeout;

use super::{
    error::SessionError,
    options::{Account, Learned, Pem},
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

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, SessionError>>) -> Result<T, SessionError> {
    let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
    timeout(limit, work).await.unwrap_or_else(|_| Err(SessionError::silent("the statement", limit_ms)))
}

/// Returns the lower-case name and the value of each column.
fn cells(row: &Row) -> Vec<(String, Option<String>)> {
    let value = |index: usize| match row.as_ref(index)? {
        Value::NULL => None,
        Value::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        other => Some(other.as_sql(true).trim_matches('\'').to_owned()),
    };
    let columns = row.columns_ref().iter().enumerate();
    columns.map(|(index, column)| (column.name_str().to_ascii_lowercase(), value(index))).collect()
}

/// Converts a driver error, and names the size limit in its message if a row exceeds [`PACKET_MAX`]. The driver does
/// not export the type of this error.
fn row_error(error: Error) -> SessionError {
    if matches!(error, Error::Io(_)) && error.to_string().contains("larger than max_allowed_packet") {
        let message = format!("a row is larger than the limit of {} MiB; select fewer columns", PACKET_MAX >> 20);
        return SessionError::new(FailureKind::Statement, &message);
    }
    SessionError::from(error)
}

/// Whether the server offers no TLS, or only versions before 1.2. Any other failed handshake is no reason for
/// plaintext, because a hook's process cannot know whether the server has had TLS.
fn lacks_tls(error: &Error) -> bool {
    match error {
        Error::Driver(DriverError::NoClientSslFlagFromServer) => true,
        Error::Io(IoError::Io(io)) => matches!(
            io.get_ref().and_then(|inner| inner.downcast_ref()),
            Some(
                rustls::Error::PeerIncompatible(_)
                    | rustls::Error::AlertReceived(rustls::AlertDescription::ProtocolVersion)
            )
        ),
        _ => false,
    }
}

impl Database {
    fn options(&self, tls: bool) -> Opts {
        let ssl = tls.then(|| {
            let roots = self.ca.iter().map(|ca| ca.0.clone().into()).collect();
            let any = self.ca.is_none();
            SslOpts::default()
                .with_root_certs(roots)
                .with_disable_built_in_roots(!any)
                .with_danger_accept_invalid_certs(any)
                .with_danger_skip_domain_validation(any)
        });
        OptsBuilder::default()
            .ip_or_hostname(self.addr.host())
            .tcp_port(self.addr.port())
            .user(Some(self.account.user.clone()))
            .pass(Some(self.account.password.expose_secret().to_owned()))
            .db_name(self.name.clone())
            .prefer_socket(false)
            .max_allowed_packet(Some(PACKET_MAX))
            .ssl_opts(ssl)
            .into()
    }

    async fn connect(&self) -> Result<Conn, SessionError> {
        match Conn::new(self.options(true)).await {
            Ok(conn) => {
                HAD_TLS.lock().insert(self.addr.clone());
                Ok(conn)
            }
            Err(error) if self.ca.is_none() && lacks_tls(&error) && !HAD_TLS.lock().contains(&self.addr) => {
                Conn::new(self.options(false)).await.map_err(SessionError::from)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Runs `statement` with `values` bound to its `?` placeholders, and returns the number of affected rows.
    ///
    /// # Errors
    /// [`SessionError`]. After a timeout (`Silent`), the statement may have been executed.
    pub async fn run(&self, statement: &str, values: Vec<String>, limit: Duration) -> Result<u64, SessionError> {
        self.run_with_rows(statement, values, limit, drop).await
    }

    /// Like [`Self::run`], and passes each row of each result to `each`.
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
        within(limit, run).await
    }

    /// Logs in and prepares `statement` without running it. Returns the number of its placeholders.
    pub async fn prepare(&self, statement: &str, limit: Duration) -> Result<usize, SessionError> {
        let prepare = async {
            let mut conn = self.connect().await?;
            let placeholders = conn.prep(statement).await.map_err(SessionError::from)?.num_params();
            let _ended = conn.disconnect().await;
            Ok(usize::from(placeholders))
        };
        within(limit, prepare).await
    }

    /// Returns the first `most` rows of `query`, each as a map from column name to text. NULL values are omitted.
    ///
    /// # Errors
    /// [`SessionError`].
    pub async fn rows(
        &self,
        query: &str,
        most: usize,
        limit: Duration,
    ) -> Result<Vec<BTreeMap<String, String>>, SessionError> {
        let mut rows: Vec<BTreeMap<String, String>> = Vec::new();
        let each = |cells: Vec<(String, Option<String>)>| {
            let wanted = rows.len() < most;
            if wanted {
                rows.push(cells.into_iter().filter_map(|(name, value)| Some((name, value?))).collect());
            }
            wanted
        };
        self.each_row(query, limit, each).await?;
        Ok(rows)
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
        within(limit, read).await
    }
}
