//! Splits the events of a MySQL 8.0 or later binary log into transactions, by the length in each GTID event. The events
//! come from a server or from a file, and are passed on byte for byte.

use std::io::{self, BufRead, Read};

use mysql_async::binlog::{
    BinlogChecksumAlg, BinlogVersion,
    events::{BinlogEventHeader, Event, FormatDescriptionEvent, GtidEvent, QueryEvent},
};

use super::{MAGIC, bytes, gtid, kind};

/// Offsets of the event's type and length in its header.
pub(super) const KIND_AT: usize = 4;
const LENGTH_AT: usize = 9;
const CHECKSUM_LEN: usize = 4;
/// Length of a format description event that lists no event types.
const FORMAT_LEN_MIN: usize = 81;
/// Most memory that is reserved for an event before it has been read, in bytes.
const RESERVED_MAX: u64 = 1 << 20;
/// Header flags: the event is in no source's binary log, and a reader may skip the event.
const ARTIFICIAL: u16 = 0x20;
const IGNORABLE: u16 = 0x80;

/// A part of a binary log.
#[derive(Debug)]
pub enum Piece {
    /// The start of a file.
    Format(Format),
    /// An event of a transaction.
    Event(TransactionEvent),
}

/// An event, with its place in its transaction.
#[derive(Debug)]
pub struct TransactionEvent {
    /// The transaction that this event starts.
    pub begins: Option<Transaction>,
    /// Whether this is the last event of its transaction.
    pub ends: bool,
    /// The default database and the text, if the event is a statement.
    pub statement: Option<(String, String)>,
    /// The event as it is in the binary log.
    pub bytes: Vec<u8>,
}

/// Identity and time of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// Server UUID of the GTID, followed by its tag if it has one.
    pub source: String,
    /// Sequence number of the GTID.
    pub number: u64,
    /// Commit time on the server that first executed it, in microseconds since the Unix epoch.
    pub committed_us: i64,
}

/// The format description event of a file.
#[derive(Debug, Clone)]
pub struct Format {
    bytes: Vec<u8>,
    server_id: u32,
    checksum: bool,
}

impl Format {
    /// Returns the start of a binary log in this format. An applier refuses a file without a `Previous_gtids` event
    /// (error 1866), but accepts an empty one.
    pub fn file_header(&self) -> Vec<u8> {
        [&MAGIC[..], &self.bytes, &self.event(kind::PREVIOUS_GTIDS, IGNORABLE, &[0; 8])].concat()
    }

    /// Returns the start of a relay log. Its rotate event resets the applier's logical clock, which starts again in
    /// each file of the source. MySQL 8.0 otherwise stops with error 1755.
    pub fn relay_header(&self, source_file: &str) -> Vec<u8> {
        let body = [&4_u64.to_le_bytes(), source_file.as_bytes()].concat();
        [self.file_header(), self.event(kind::ROTATE, ARTIFICIAL, &body)].concat()
    }

    fn event(&self, kind: u8, flags: u16, body: &[u8]) -> Vec<u8> {
        let length = BinlogEventHeader::LEN + body.len() + if self.checksum { CHECKSUM_LEN } else { 0 };
        let length = u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes();
        let (time, position) = ([0; 4], [0; 4]);
        let mut event =
            [&time[..], &[kind], &self.server_id.to_le_bytes(), &length, &position, &flags.to_le_bytes(), body]
                .concat();
        if self.checksum {
            event.extend(crc32fast::hash(&event).to_le_bytes());
        }
        event
    }
}

/// Assigns events to transactions.
#[derive(Debug)]
pub(super) struct Splitter {
    format: FormatDescriptionEvent<'static>,
    /// Bytes of the current transaction that are still to come.
    remaining: u64,
    /// The file that the last rotate event has named.
    pub(super) file: String,
}

impl Default for Splitter {
    fn default() -> Self {
        Self { format: FormatDescriptionEvent::new(BinlogVersion::Version4), remaining: 0, file: String::new() }
    }
}

impl Splitter {
    /// Returns the piece for an event, or `None` for an event that a replay does not need.
    pub(super) fn push(&mut self, bytes: Vec<u8>) -> io::Result<Option<Piece>> {
        // The driver's parsers trust the length in the header.
        if length(&bytes) != bytes.len() as u64 || bytes.len() < BinlogEventHeader::LEN {
            return Err(invalid_length());
        }
        let (code, inside) = (bytes[KIND_AT], self.remaining > 0);
        match code {
            _ if kind::HEARTBEATS.contains(&code) => return Ok(None),
            kind::FORMAT | kind::GTID | kind::GTID_TAGGED if inside => {
                return Err(io::Error::other("the binary log has an incomplete transaction"));
            }
            kind::FORMAT => return self.start_file(&bytes).map(|format| Some(Piece::Format(format))),
            kind::GTID | kind::GTID_TAGGED => {}
            _ if inside => {}
            kind::ROTATE => {
                let name = without_checksum(&bytes).unwrap_or(&bytes).get(BinlogEventHeader::LEN + 8..);
                self.file = String::from_utf8_lossy(name.unwrap_or_default()).into_owned();
                return Ok(None);
            }
            kind::STOP | kind::PREVIOUS_GTIDS => return Ok(None),
            _ => return Err(io::Error::other(format!("the binary log has an event of type {code} without a GTID"))),
        }
        if has_checksum(&self.format) && without_checksum(&bytes).is_none() {
            return Err(io::Error::other("checksum mismatch in a binary log event"));
        }
        let begins = (!inside).then(|| self.begin(&Event::read(&self.format, &bytes[..])?)).transpose()?;
        let too_long = || io::Error::other("a transaction in the binary log is longer than its GTID event says");
        self.remaining = self.remaining.checked_sub(bytes.len() as u64).ok_or_else(too_long)?;
        let statement =
            (code == kind::QUERY).then(|| statement(&Event::read(&self.format, &bytes[..])?)).transpose()?;
        Ok(Some(Piece::Event(TransactionEvent { begins, ends: self.remaining == 0, statement, bytes })))
    }

    fn start_file(&mut self, raw: &[u8]) -> io::Result<Format> {
        if raw.len() < FORMAT_LEN_MIN {
            return Err(invalid_length());
        }
        let event = Event::read(&self.format, raw)?;
        self.format = event.read_event::<FormatDescriptionEvent<'_>>()?.into_owned().with_footer(event.footer());
        Ok(Format {
            bytes: bytes(&event)?,
            server_id: event.header().server_id(),
            checksum: has_checksum(&self.format),
        })
    }

    fn begin(&mut self, event: &Event) -> io::Result<Transaction> {
        let ((source, number), parsed) = (gtid(event)?, event.read_event::<GtidEvent>()?);
        self.remaining = parsed.tx_length();
        // The original time is unknown for a transaction that was replicated from MySQL 5.7.
        let original = Some(parsed.original_commit_timestamp()).filter(|time| *time > 0);
        let committed_us = original.unwrap_or(parsed.immediate_commit_timestamp()).try_into().unwrap_or(i64::MAX);
        Ok(Transaction { source, number, committed_us })
    }
}

fn has_checksum(format: &FormatDescriptionEvent<'_>) -> bool {
    format.footer().get_checksum_alg().ok().flatten() == Some(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32)
}

/// Returns an event without its checksum, or `None` if it does not end with a correct one.
fn without_checksum(event: &[u8]) -> Option<&[u8]> {
    let (covered, sum) = event.split_last_chunk::<CHECKSUM_LEN>()?;
    (covered.len() >= BinlogEventHeader::LEN && crc32fast::hash(covered).to_le_bytes() == *sum).then_some(covered)
}

/// Returns the length that the header of an event states.
fn length(event: &[u8]) -> u64 {
    event.get(LENGTH_AT..).and_then(<[u8]>::first_chunk).map_or(0, |it| u32::from_le_bytes(*it).into())
}

fn invalid_length() -> io::Error {
    io::Error::other("invalid length in a binary log event header")
}

fn statement(event: &Event) -> io::Result<(String, String)> {
    let query: QueryEvent<'_> = event.read_event()?;
    Ok((query.schema().into_owned(), query.query().into_owned()))
}

/// Reads the pieces of a binary log file.
#[derive(Debug)]
pub struct FileReader<R> {
    pub(super) input: R,
    splitter: Splitter,
}

impl<R: BufRead> FileReader<R> {
    /// Reads the start of the file.
    ///
    /// # Errors
    /// The input is not a binary log.
    pub fn new(mut input: R) -> io::Result<Self> {
        let mut magic = [0; MAGIC.len()];
        input.read_exact(&mut magic)?;
        if magic != *MAGIC {
            return Err(io::Error::other("not a binary log"));
        }
        Ok(Self { input, splitter: Splitter::default() })
    }

    /// Returns the next piece, or `None` at the end of the file.
    ///
    /// # Errors
    /// An event is malformed, or the file ends inside a transaction.
    pub fn read(&mut self) -> io::Result<Option<Piece>> {
        while !self.input.fill_buf()?.is_empty() {
            let event = self.event()?;
            if let Some(piece) = self.splitter.push(event)? {
                return Ok(Some(piece));
            }
        }
        match self.splitter.remaining {
            0 => Ok(None),
            _ => Err(io::Error::other("the binary log ends inside a transaction")),
        }
    }

    fn event(&mut self) -> io::Result<Vec<u8>> {
        let mut header = [0; BinlogEventHeader::LEN];
        self.input.read_exact(&mut header)?;
        let mut bytes = Vec::with_capacity(length(&header).min(RESERVED_MAX).try_into().unwrap_or_default());
        bytes.extend(header);
        self.input.by_ref().take(length(&header).saturating_sub(header.len() as u64)).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}
