//! Exports selected transactions from a server's binary logs over the replication protocol. The output is a binary log
//! with the original events, byte for byte, which the server's `mysqlbinlog` can read.
//!
//! The logs are requested by file and position, which works the same on every version, and are filtered here by GTID.
//! For the event layout, see "The Binary Log" in the MySQL reference manual, and "2-Binlog Event Header" and
//! "GTID_EVENT" in the MariaDB documentation.

pub(crate) mod authorship;
pub mod changes;
mod dump;
#[cfg(any(test, feature = "testing"))]
pub mod file;
pub mod follow;
pub mod last_log;
pub mod merge;
pub mod transactions;

use std::{collections::BTreeMap, fmt::Write as _, io, panic::AssertUnwindSafe, time::Duration};

use futures::{FutureExt, StreamExt};
use mysql_async::{
    BinlogStream,
    binlog::{
        BinlogChecksumAlg, BinlogVersion,
        events::{Event, GtidEvent},
    },
};

use super::{
    dialect::binlog,
    driver::within,
    error::SessionError,
    options::Options,
    rows::Named,
    session::{ConnectionHints, Session},
};
use baton_core::model::{gtid::GtidSet, id::ServerAddr, observation::FailureKind, version::Flavor};

/// First bytes of a binary log.
const MAGIC: &[u8; 4] = b"\xfebin";
/// Timeout for a response or for the next event, in milliseconds.
const STEP_MS: u64 = 30_000;

/// Event type codes, as they appear in the event header.
mod kind {
    pub(super) const QUERY: u8 = 2;
    pub(super) const STOP: u8 = 3;
    pub(super) const ROTATE: u8 = 4;
    pub(super) const FORMAT: u8 = 15;
    pub(super) const XID: u8 = 16;
    pub(super) const TABLE_MAP: u8 = 19;
    pub(super) const ROWS_QUERY: u8 = 29;
    pub(super) const WRITE_ROWS: u8 = 30;
    pub(super) const UPDATE_ROWS: u8 = 31;
    pub(super) const DELETE_ROWS: u8 = 32;
    pub(super) const PARTIAL_UPDATE_ROWS: u8 = 39;
    pub(super) const HEARTBEATS: [u8; 2] = [27, 41];
    pub(super) const GTID: u8 = 33;
    pub(super) const ANONYMOUS: u8 = 34;
    pub(super) const PREVIOUS_GTIDS: u8 = 35;
    pub(super) const PAYLOAD: u8 = 40;
    pub(super) const GTID_TAGGED: u8 = 42;
    pub(super) const MARIADB_CHECKPOINT: u8 = 161;
    pub(super) const MARIADB_GTID: u8 = 162;
    pub(super) const MARIADB_GTID_LIST: u8 = 163;
    pub(super) const MARIADB_ENCRYPTION: u8 = 164;
}

/// Reason why an export failed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The connection or a query failed.
    #[error(transparent)]
    Session(#[from] SessionError),
    /// The binary log with the first requested transaction has been purged.
    #[error("the binary log with the first errant transaction has been purged on {0}")]
    Purged(ServerAddr),
    /// Some requested transactions are not in the binary logs.
    #[error("the binary logs of {server} do not contain the transactions {missing}")]
    Missing {
        /// Server address.
        server: ServerAddr,
        /// GTIDs of the missing transactions.
        missing: GtidSet,
    },
    /// An event is malformed.
    #[error("failed to read the binary log of {0}: {1}")]
    Broken(ServerAddr, String),
    /// Writing the output failed.
    #[error("failed to write the exported binary log: {0}")]
    Write(#[from] io::Error),
}

/// Summary of a completed export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// The server's version.
    pub version: String,
    /// The binary log at which reading started.
    pub first_file: String,
    /// GTIDs of the exported transactions.
    pub found: GtidSet,
}

/// Exports the transactions `errant` from the server `addr`. `write` receives the chunks of the resulting binary log,
/// in order.
///
/// # Errors
/// [`ExportError`]. The export fails unless it finds all requested transactions.
pub async fn export(
    addr: &ServerAddr,
    options: &Options,
    errant: &GtidSet,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<Exported, ExportError> {
    let mut session = Session::connect(addr, options, &ConnectionHints::default(), "baton/export", STEP_MS).await?;
    let version = session.version;
    let first_file = first_file(&mut session, errant).await?.ok_or_else(|| ExportError::Purged(addr.clone()))?;
    let mut stream = session.into_binlog(&first_file, STEP_MS).await?;
    let mut filter = TransactionFilter::new(errant);
    while let Some(event) = next(&mut stream).await? {
        let broken = |error: io::Error| ExportError::Broken(addr.clone(), error.to_string());
        for bytes in filter.process(&event).map_err(broken)? {
            write(&bytes)?;
        }
    }
    let found = filter.found();
    let missing = missing(errant, &found, version.flavor);
    if !missing.is_empty() {
        return Err(ExportError::Missing { server: addr.clone(), missing });
    }
    Ok(Exported { version: version.to_string(), first_file, found })
}

/// Returns the names of the binary logs on `addr` that contain transactions from `errant`, oldest first.
pub async fn locate(addr: &ServerAddr, options: &Options, errant: &GtidSet) -> Result<Vec<String>, SessionError> {
    let mut session = Session::connect(addr, options, &ConnectionHints::default(), "baton/locate", STEP_MS).await?;
    let (mut remaining, mut found) = (errant.clone(), Vec::new());
    for name in names(&mut session).await? {
        if remaining.is_empty() {
            break;
        }
        let inside = remaining.subtract(&previous_gtids(&mut session, &name).await?);
        if !inside.is_empty() {
            remaining = remaining.subtract(&inside);
            found.push(name);
        }
    }
    found.reverse();
    Ok(found)
}

/// Returns the newest binary log that starts before all transactions in `errant`, or `None` if it has been purged.
pub(super) async fn first_file(session: &mut Session, errant: &GtidSet) -> Result<Option<String>, SessionError> {
    for name in names(session).await? {
        if errant.subtract(&previous_gtids(session, &name).await?) == *errant {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Lists the binary logs, newest first.
async fn names(session: &mut Session) -> Result<Vec<String>, SessionError> {
    let rows = session.query("SHOW BINARY LOGS", binlog::LIST, 1, STEP_MS).await?;
    let names = rows.iter().flatten().filter_map(|row| Named(row).text(&["Log_name"]));
    Ok(names.rev().collect())
}

/// Returns the GTIDs that were written before the binary log `name` started.
async fn previous_gtids(session: &mut Session, name: &str) -> Result<GtidSet, SessionError> {
    let rows = session.query("SHOW BINLOG EVENTS", &binlog::beginning(name), 1, STEP_MS).await?;
    let before = rows
        .iter()
        .flatten()
        .map(Named)
        .find(|row| row.text(&["Event_type"]).is_some_and(|kind| kind == "Previous_gtids" || kind == "Gtid_list"));
    let text = before.and_then(|row| row.text(&["Info"])).unwrap_or_default();
    let before = match session.version.flavor {
        Flavor::MySql => text.parse(),
        Flavor::MariaDb => GtidSet::of_binlog_state(text.trim_matches(['[', ']'])),
    };
    before.map_err(|error| {
        SessionError::new(
            FailureKind::Statement,
            &format!("failed to parse the GTID set at the start of a binary log: {error}"),
        )
    })
}

async fn next(stream: &mut BinlogStream) -> Result<Option<Event>, SessionError> {
    // The driver panics on an event that is shorter than its header says. The stream is not used after an error.
    let read = AssertUnwindSafe(stream.next()).catch_unwind();
    let event = within("the binary log dump request", Duration::from_millis(STEP_MS), read).await?;
    let event = event.map_err(|_| SessionError::new(FailureKind::Statement, "malformed binary log event"))?;
    event.transpose().map_err(SessionError::from)
}

/// Returns the GTIDs in `errant` that were not found. On MariaDB, sequence numbers inside an interval may belong to
/// other servers, so only the last number of each interval must be found.
fn missing(errant: &GtidSet, found: &GtidSet, flavor: Flavor) -> GtidSet {
    let missing = errant.subtract(found);
    let lasts = errant.runs().all(|(source, _, last)| found.has(source, last));
    if flavor == Flavor::MariaDb && lasts { GtidSet::default() } else { missing }
}

/// Filter that passes the events of the selected transactions.
struct TransactionFilter<'a> {
    errant: &'a GtidSet,
    /// The format description event that was last written to the output.
    format: Option<Vec<u8>>,
    /// Whether the current event belongs to a selected transaction.
    inside: bool,
    found: BTreeMap<String, Vec<u64>>,
}

impl<'a> TransactionFilter<'a> {
    fn new(errant: &'a GtidSet) -> Self {
        Self { errant, format: None, inside: false, found: BTreeMap::new() }
    }

    /// Returns the bytes to write for an event. The result is empty if the event is skipped.
    fn process(&mut self, event: &Event) -> io::Result<Vec<Vec<u8>>> {
        let number = event.header().event_type_raw();
        match number {
            kind::FORMAT => return self.format(event),
            kind::GTID | kind::GTID_TAGGED | kind::MARIADB_GTID => {
                let (source, number) = gtid(event)?;
                self.inside = self.errant.has(&source, number);
                if self.inside {
                    self.found.entry(source).or_default().push(number);
                }
            }
            kind::ANONYMOUS => self.inside = false,
            kind::STOP | kind::ROTATE | kind::PREVIOUS_GTIDS => return Ok(Vec::new()),
            kind::MARIADB_CHECKPOINT | kind::MARIADB_GTID_LIST | kind::MARIADB_ENCRYPTION => return Ok(Vec::new()),
            _ if kind::HEARTBEATS.contains(&number) => return Ok(Vec::new()),
            _ => {}
        }
        if !self.inside {
            return Ok(Vec::new());
        }
        // The driver follows a compressed payload with its decompressed events. Skip those, because the payload already
        // contains them.
        self.inside = number != kind::PAYLOAD;
        Ok(vec![bytes(event)?])
    }

    /// Handles the format description event that starts each file. It is written only if it is the first one or the
    /// format has changed.
    fn format(&mut self, event: &Event) -> io::Result<Vec<Vec<u8>>> {
        let data = event.data().to_vec();
        self.inside = false;
        let first = self.format.is_none();
        // Ignore the creation time, which differs between files and does not affect the format.
        let same = self.format.as_ref().is_some_and(|known| without_time(known) == without_time(&data));
        if same {
            return Ok(Vec::new());
        }
        self.format = Some(data);
        let magic = first.then(|| MAGIC.to_vec());
        Ok(magic.into_iter().chain([bytes(event)?]).collect())
    }

    fn found(&self) -> GtidSet {
        let mut text = String::new();
        for (source, numbers) in &self.found {
            let _infallible = write!(text, ",{source}");
            for number in numbers {
                let _infallible = write!(text, ":{number}");
            }
        }
        text.parse().unwrap_or_default()
    }
}

/// Returns a format description without its creation time, the 4 bytes that follow the binlog version and the server
/// version.
fn without_time(data: &[u8]) -> (&[u8], &[u8]) {
    (data.get(..52).unwrap_or(data), data.get(56..).unwrap_or_default())
}

/// Serializes an event exactly as it is in the server's file. Fails if its checksum is wrong.
fn bytes(event: &Event) -> io::Result<Vec<u8>> {
    let alg = event.footer().get_checksum_alg().map_err(io::Error::other)?;
    if let (Some(alg @ BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32), Some(sum)) = (alg, event.checksum())
        && event.calc_checksum(alg).to_le_bytes() != sum
    {
        return Err(io::Error::other("checksum mismatch in a binary log event"));
    }
    let mut bytes = Vec::with_capacity(event.data().len() + 32);
    event.write(BinlogVersion::Version4, &mut bytes)?;
    Ok(bytes)
}

/// Returns the source and the sequence number in a GTID event, in the notation of GTID sets.
fn gtid(event: &Event) -> io::Result<(String, u64)> {
    let data = event.data();
    let short = || io::Error::other("truncated GTID event");
    let number = |at: usize| {
        let bytes = data.get(at..at + 8).and_then(|bytes| <[u8; 8]>::try_from(bytes).ok());
        bytes.map(u64::from_le_bytes).ok_or_else(short)
    };
    match event.header().event_type_raw() {
        kind::MARIADB_GTID => {
            let domain = data.get(8..12).and_then(|bytes| <[u8; 4]>::try_from(bytes).ok()).ok_or_else(short)?;
            Ok((format!("{}-{}", u32::from_le_bytes(domain), event.header().server_id()), number(0)?))
        }
        kind::GTID => Ok((uuid(data.get(1..17).ok_or_else(short)?), number(17)?)),
        _ => {
            let tagged: GtidEvent = event.read_event()?;
            let tag = tagged.tag().map(|tag| format!(":{}", tag.as_str())).unwrap_or_default();
            Ok((format!("{}{tag}", uuid(&tagged.sid())), tagged.gno()))
        }
    }
}

fn uuid(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(36);
    for (index, byte) in bytes.iter().enumerate() {
        let dash = if [4, 6, 8, 10].contains(&index) { "-" } else { "" };
        let _infallible = write!(text, "{dash}{byte:02x}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_needs_every_gtid_or_on_mariadb_the_last_of_each_interval() {
        let set = |text: &str| text.parse::<GtidSet>().unwrap();
        let lost = |errant: &str, found: &str, flavor| missing(&set(errant), &set(found), flavor).to_string();
        const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        let all = format!("{A}:1-5");
        assert_eq!(lost(&all, &all, Flavor::MySql), "");
        assert_eq!(lost(&all, &format!("{A}:1-3:5"), Flavor::MySql), format!("{A}:4"));
        assert_eq!(
            lost("0-1:96-130", "0-1:121-130", Flavor::MariaDb),
            "",
            "the other sequence numbers belong to other servers"
        );
        assert_eq!(lost("0-1:96-130", "0-1:121-129", Flavor::MariaDb), "0-1:96-120:130");
        assert_eq!(lost("0-1:96-130,1-1:3", "0-1:96-130", Flavor::MariaDb), "1-1:3");
    }

    #[test]
    fn uuid_is_formatted_as_in_gtid_sets() {
        assert_eq!(uuid(&(0..16).collect::<Vec<u8>>()), "00010203-0405-0607-0809-0a0b0c0d0e0f");
    }
}
