//! Reads the binary log that a crashed server has left open.

use std::io::{self, BufRead, Read, Seek, SeekFrom};

use baton_core::instances::rewind::{Content, LastLog, Logged};

use super::{
    MAGIC, kind,
    transactions::{FileReader, KIND_AT, Piece, TransactionEvent},
};
use crate::dialect::own;

/// Position of the flags of the first event, and the flag that a clean close of the file clears.
const FLAGS_AT: usize = MAGIC.len() + 17;
const IN_USE: u8 = 1;
const ROW_EVENTS: [u8; 6] = [
    kind::TABLE_MAP,
    kind::ROWS_QUERY,
    kind::WRITE_ROWS,
    kind::UPDATE_ROWS,
    kind::DELETE_ROWS,
    kind::PARTIAL_UPDATE_ROWS,
];

/// Checks whether the file is a binary log that its server has not closed.
///
/// # Errors
/// The start of the file cannot be read, or the file is encrypted.
pub fn is_in_use(mut input: impl Read) -> io::Result<bool> {
    let mut start = [0; FLAGS_AT + 1];
    input.read_exact(&mut start)?;
    if !start.starts_with(MAGIC) {
        return Err(io::Error::other("its last binary log is encrypted or damaged"));
    }
    Ok(start[FLAGS_AT] & IN_USE != 0)
}

/// Lists the complete transactions. The file may end with an incomplete one, and with zeros after a power loss.
///
/// # Errors
/// The file cannot be read, or is damaged before its end.
pub fn read(input: impl BufRead + Seek) -> io::Result<LastLog> {
    let (mut reader, mut log, mut open) = (FileReader::new(input)?, LastLog::default(), None);
    loop {
        let event = match reader.read() {
            Ok(Some(Piece::Event(event))) => event,
            Ok(Some(Piece::Format(_))) => continue,
            Ok(None) => return Ok(log),
            Err(error) if error.raw_os_error().is_none() && has_only_zeros(&mut reader.input)? => return Ok(log),
            Err(error) => return Err(error),
        };
        if let Some(begun) = &event.begins {
            let offset = reader.input.stream_position()? - event.bytes.len() as u64;
            let (source, number, committed_us) = (begun.source.clone(), begun.number, begun.committed_us);
            open = Some((Logged { source, number, offset, committed_us, content: Content::Rows }, 0));
        }
        if let Some((transaction, index)) = &mut open {
            if !is_plain(&event, *index) {
                let is_alone = transaction.content == Content::Rows && *index == 1 && event.ends;
                // A histogram is stored before its statement is logged.
                let stores_nothing = |text: &str| own::is_harmless(text) && !text.to_uppercase().contains("HISTOGRAM");
                let is_harmless = event.statement.as_ref().is_some_and(|(_, text)| stores_nothing(text));
                transaction.content = if is_alone && is_harmless { Content::NoData } else { Content::Other };
            }
            *index += 1;
        }
        if let Some((transaction, _)) = open.take_if(|_| event.ends) {
            log.push(transaction, reader.input.stream_position()?);
        }
    }
}

/// Checks whether an event fits its place in a transaction that changes only rows.
fn is_plain(event: &TransactionEvent, index: u64) -> bool {
    let code = event.bytes[KIND_AT];
    match (index, event.ends) {
        (0, false) => code == kind::GTID,
        (1, false) => event.statement.as_ref().is_some_and(|(_, text)| text == "BEGIN"),
        // MySQL logs `ROLLBACK TO` only after a change of a table that cannot roll back.
        (_, false) => {
            ROW_EVENTS.contains(&code)
                || event.statement.as_ref().is_some_and(|(_, text)| text.starts_with("SAVEPOINT "))
        }
        (_, true) => index > 2 && code == kind::XID,
    }
}

fn has_only_zeros(input: &mut impl BufRead) -> io::Result<bool> {
    Ok(input.bytes().find(|byte| !matches!(byte, Ok(0))).transpose()?.is_none())
}

/// Writes a closed binary log with the complete transactions of `log` from the position `offset` on.
///
/// # Errors
/// Reading or writing fails.
pub fn copy_end(mut input: impl Read + Seek, log: &LastLog, offset: u64, output: &mut dyn io::Write) -> io::Result<()> {
    let mut header = Vec::new();
    input.by_ref().take(log.start).read_to_end(&mut header)?;
    *header.get_mut(FLAGS_AT).ok_or(io::ErrorKind::UnexpectedEof)? &= !IN_USE;
    output.write_all(&header)?;
    input.seek(SeekFrom::Start(offset))?;
    let length = log.end.saturating_sub(offset);
    if io::copy(&mut input.take(length), output)? == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
