//! Connections to the source and to the local server, with a deadline on every operation.

use std::{fmt, time::Duration};

use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    version::{Flavor, Version},
};
use baton_mysql::{
    dialect,
    driver::{STREAMING_PACKET_MAX, within},
    error::{Cause, SessionError},
    local::{self, Login},
    options::Options,
    session::{ConnectionHints, Session},
};
use futures::{StreamExt, stream};
use mysql_async::{Conn, QueryResult, Row, TextProtocol, Value, prelude::Queryable};
use tokio::time::timeout;

use crate::{
    error::{Error, ErrorKind, Result},
    sql,
};

/// Address of the source, and the account and TLS configuration to connect with.
pub type Source = (ServerAddr, Options);

/// Deadline of a statement that needs no I/O.
pub(crate) const QUICK: Duration = Duration::from_secs(15);
/// Longest stall of the link or the source that a snapshot outlasts. The statements in `sql` give the source the same limit.
pub(crate) const STALL: Duration = Duration::from_secs(300);
/// Deadline of a statement that reads the catalog, creates an object or moves one batch of rows.
pub(crate) const SLOW: Duration = Duration::from_secs(600);
/// Deadline of a statement that can scan a whole table. The index of a table of terabytes takes more than a day.
pub(crate) const SCAN: Duration = Duration::from_secs(7 * 24 * 3600);

const PROGRAM: &str = "baton/import";
/// Number of statements that are sent in one round trip.
pub(crate) const BATCH: usize = 100;
/// Size of the packets that carry the data of `LOAD DATA LOCAL`, in bytes.
const INFILE_PACKET: usize = 256 << 10;

/// Checks whether this crate's statements work on a version.
pub(crate) fn is_supported(version: Version) -> bool {
    version.flavor == Flavor::MySql && version.series() >= (5, 7)
}

/// One row of a result. Values are the bytes that the server stores, without conversion.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Record(pub(crate) Vec<Option<Vec<u8>>>);

impl From<Row> for Record {
    fn from(row: Row) -> Self {
        let bytes = |value| if let Some(Value::Bytes(bytes)) = value { Some(bytes) } else { None };
        Self(row.unwrap_raw().into_iter().map(bytes).collect())
    }
}

impl Record {
    /// Returns a column. NULL is empty.
    pub(crate) fn bytes(&self, index: usize) -> &[u8] {
        self.0.get(index).and_then(Option::as_deref).unwrap_or_default()
    }

    pub(crate) fn text(&self, index: usize) -> String {
        String::from_utf8_lossy(self.bytes(index)).into_owned()
    }

    /// Returns a numeric column. NULL is 0.
    pub(crate) fn number(&self, index: usize) -> u64 {
        self.text(index).parse().unwrap_or_default()
    }

    pub(crate) fn gtids(&self, index: usize) -> Result<GtidSet> {
        let invalid = |why: &str| Error::new(ErrorKind::Statement, format!("the server returned no GTID set: {why}"));
        if index >= self.0.len() {
            return Err(invalid("the result is empty"));
        }
        self.text(index).parse::<GtidSet>().map_err(|error| invalid(&error.to_string()))
    }
}

/// The purpose of a statement, for its error, and its deadline.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Action<'a> {
    /// A verb phrase, such as "list the tables".
    what: &'a str,
    limit: Duration,
    quote_server: bool,
}

impl fmt::Display for Action<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what)
    }
}

impl<'a> Action<'a> {
    pub(crate) const fn new(what: &'a str, limit: Duration) -> Self {
        Self { what, limit, quote_server: true }
    }

    /// Describes a statement with row values or password hashes, which the server's error message could repeat.
    pub(crate) const fn confidential(what: &'a str, limit: Duration) -> Self {
        Self { what, limit, quote_server: false }
    }

    async fn run<T>(self, side: &str, work: impl Future<Output = mysql_async::Result<T>>) -> Result<T> {
        let result = within("the request", self.limit, work).await.and_then(|done| done.map_err(SessionError::from));
        result.map_err(|error| Error::failed(&format!("{} on {side}", self.what), &error, self.quote_server))
    }
}

/// A server to connect to.
#[derive(Debug)]
pub(crate) enum Endpoint<'a> {
    Source(&'a Source, ConnectionHints),
    Local(&'a Login),
}

impl<'a> Endpoint<'a> {
    pub(crate) fn source(source: &'a Source) -> Self {
        Self::Source(source, ConnectionHints::default())
    }

    pub(crate) async fn connect(&self) -> Result<Connection> {
        let (conn, version, side) = match self {
            Self::Source((addr, options), hints) => {
                let connected = Box::pin(Session::connect_for_streaming(addr, options, hints, PROGRAM)).await;
                let (conn, version) = connected.map_err(|error| Error {
                    kind: ErrorKind::Connection,
                    code: error.code,
                    message: format!("failed to connect to the source {addr}: {error}; {}", login_fix(error.cause)),
                })?;
                (conn, version, "the source")
            }
            Self::Local(login) => {
                let side = "the local server";
                let conn = Action::new("log in", QUICK).run(side, connect_locally(login)).await?;
                let (major, minor, patch) = conn.server_version();
                (conn, Version::mysql(major, minor, patch), side)
            }
        };
        let mut connection = Connection { conn, version, side, id: 0, server_uuid: String::new() };
        if is_supported(version) {
            let action = Action::new("prepare a session", QUICK);
            let identity = connection.last(action, &[sql::server::PREPARE, sql::server::IDENTITY]).await?;
            (connection.id, connection.server_uuid) = (identity.number(0), identity.text(1));
        }
        Ok(connection)
    }

    /// Opens another connection to the server that `first` is connected to.
    pub(crate) async fn connect_beside(&self, first: &str) -> Result<Connection> {
        let connection = self.connect().await?;
        if connection.server_uuid != first {
            let message = "the address of the source leads to more than one server; use the address of one server";
            return Err(Error::new(ErrorKind::Obstacle, message));
        }
        Ok(connection)
    }
}

fn login_fix(cause: Option<Cause>) -> &'static str {
    match cause {
        Some(Cause::CertificateWithoutNames) => {
            "give the server a certificate with a subjectAltName, or remove ca.crt from the Secret to accept any"
        }
        Some(Cause::CertificateForOtherNames) => "set tlsName to a name in the certificate",
        Some(Cause::NoTls) => "turn TLS on, or set allowPlaintext",
        _ => "check the address, the account, the TLS settings and the firewall",
    }
}

async fn connect_locally(login: &Login) -> mysql_async::Result<Conn> {
    let mut conn = login.connect(PROGRAM, STREAMING_PACKET_MAX).await?;
    conn.query_drop(dialect::prepare(local::OLDEST)).await?;
    Ok(conn)
}

/// A session with the settings of [`sql::server::PREPARE`]. It must be dropped after an error without a code.
#[derive(derive_more::Debug)]
pub(crate) struct Connection {
    #[debug(skip)]
    conn: Conn,
    pub(crate) version: Version,
    /// "the source" or "the local server".
    pub(crate) side: &'static str,
    /// `CONNECTION_ID()`. Behind a gateway it differs from the ID in the handshake.
    pub(crate) id: u64,
    pub(crate) server_uuid: String,
}

/// The outcome of a statement that writes rows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    pub(crate) rows: u64,
    pub(crate) warned: bool,
}

impl Connection {
    pub(crate) fn is_57(&self) -> bool {
        self.version.series() == (5, 7)
    }

    pub(crate) async fn rows(&mut self, action: Action<'_>, text: &str) -> Result<Vec<Record>> {
        let rows: Vec<Row> = action.run(self.side, self.conn.query(text)).await?;
        Ok(rows.into_iter().map(Record::from).collect())
    }

    /// Runs the statements in few round trips, and returns the rows of each.
    pub(crate) async fn batch<T: AsRef<str>>(&mut self, action: Action<'_>, all: &[T]) -> Result<Vec<Vec<Record>>> {
        let mut results = Vec::with_capacity(all.len());
        self.batch_into(action, all, &mut results).await.map(|()| results)
    }

    /// Like [`Self::batch`]. After an error, `results` has the rows of the statements before the failed one.
    pub(crate) async fn batch_into<T: AsRef<str>>(
        &mut self,
        action: Action<'_>,
        all: &[T],
        results: &mut Vec<Vec<Record>>,
    ) -> Result<()> {
        for statements in all.chunks(BATCH) {
            let text = Vec::from_iter(statements.iter().map(AsRef::as_ref)).join("; ");
            let (conn, results, count) = (&mut self.conn, &mut *results, statements.len());
            let work = async move {
                let mut response = conn.query_iter(text).await?;
                for _ in 0..count {
                    // The driver reads the start of the next result with the end of this one.
                    results.push(Vec::new());
                    let index = results.len() - 1;
                    while let Some(row) = response.next().await? {
                        results[index].push(row.into());
                    }
                }
                response.drop_result().await
            };
            action.run(self.side, work).await?;
        }
        Ok(())
    }

    /// Runs the statements, and returns the first row of the last one.
    pub(crate) async fn last<T: AsRef<str>>(&mut self, action: Action<'_>, statements: &[T]) -> Result<Record> {
        let rows = self.batch(action, statements).await?.pop();
        Ok(rows.into_iter().flatten().next().unwrap_or_default())
    }

    /// Runs a query, which other statements may follow, and returns its first row.
    pub(crate) async fn first(&mut self, action: Action<'_>, text: &str) -> Result<Option<Record>> {
        let conn = &mut self.conn;
        let work = async move {
            let mut response = conn.query_iter(text).await?;
            let row = response.next().await?;
            response.drop_result().await.map(|()| row.map(Record::from))
        };
        action.run(self.side, work).await
    }

    pub(crate) async fn execute(&mut self, action: Action<'_>, text: impl AsRef<[u8]>) -> Result<Written> {
        action.run(self.side, self.conn.query_drop(text.as_ref())).await?;
        Ok(Written { rows: self.conn.affected_rows(), warned: self.conn.get_warnings() > 0 })
    }

    /// Executes `LOAD DATA LOCAL` with `data` as the content of the file.
    pub(crate) async fn load(&mut self, action: Action<'_>, text: &str, data: Vec<u8>) -> Result<Written> {
        let packets = (0..data.len()).step_by(INFILE_PACKET);
        let packet = move |start: usize| Ok(data[start..data.len().min(start + INFILE_PACKET)].to_vec().into());
        self.conn.set_infile_handler(async move { Ok(stream::iter(packets).map(packet).boxed()) });
        self.execute(action, text).await
    }

    /// Starts a query whose result may not fit into memory.
    pub(crate) async fn stream<'a>(&'a mut self, action: Action<'a>, text: &'a str) -> Result<Rows<'a>> {
        let side = self.side;
        Ok(Rows { result: action.run(side, self.conn.query_iter(text)).await?, action, side })
    }

    /// Ends the session without waiting for an unresponsive server.
    pub(crate) async fn close(self) {
        drop(timeout(Duration::from_secs(1), self.conn.disconnect()).await);
    }
}

/// The unread rows of a query.
pub(crate) struct Rows<'a> {
    result: QueryResult<'a, 'static, TextProtocol>,
    action: Action<'a>,
    side: &'static str,
}

impl Rows<'_> {
    /// Passes rows to `accept` until it returns `false`. Returns whether the result has ended.
    pub(crate) async fn read(&mut self, mut accept: impl FnMut(Record) -> bool) -> Result<bool> {
        let result = &mut self.result;
        let work = async move {
            while let Some(row) = result.next().await? {
                if !accept(row.into()) {
                    return Ok(false);
                }
            }
            // A later statement of the request can still fail.
            result.next().await.map(|_| true)
        };
        self.action.run(self.side, work).await
    }
}
