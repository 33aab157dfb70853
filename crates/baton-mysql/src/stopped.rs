//! How the process ended that wrote some of a server's transactions, as the binary logs tell.

use mysql_async::Row;

use super::{binlog::first_file, dialect::binlog, error::SessionError, rows::Named, session::Session};
use baton_core::gtid::GtidSet;

/// Budget of each question, in milliseconds.
const STEP_MS: u64 = 5000;
/// Binary logs that are looked at.
const FILES_MAX: usize = 20;
/// Length of the event at the end of the last binary log of a process that was asked to stop, without and with its checksum.
const STOP_LEN: [u64; 2] = [19, 23];
/// The same of the event that leads to the next binary log, without the name of that.
const ROTATE_LEN: [u64; 2] = [27, 31];

/// Whether the process that wrote `extra` was asked to stop: then MySQL tells clients whose commits wait for acknowledgements that
/// they are committed. Also when that cannot be told any more.
pub(super) async fn in_order(session: &mut Session, extra: &GtidSet) -> Result<bool, SessionError> {
    let Some(first) = first_file(session, extra).await? else { return Ok(true) };
    let rows = session.query("list the binary logs", binlog::LIST, 1, STEP_MS).await?;
    let file = |row: &Row| {
        let row = Named(row);
        // Positions do not count the header of an encrypted one.
        let header = if row.text(&["Encrypted"]).is_some_and(|text| text == "Yes") { 512 } else { 0 };
        Some((row.text(&["Log_name"])?, row.number::<u64>(&["File_size"])?.saturating_sub(header)))
    };
    let files: Vec<_> = rows.iter().flatten().filter_map(file).skip_while(|(name, _)| *name != first).collect();
    for (name, size) in files.iter().take(FILES_MAX) {
        let length = u64::try_from(name.len()).unwrap_or_default();
        if !ends_with(session, name, *size, "Rotate", ROTATE_LEN.map(|rest| rest + length)).await? {
            return ends_with(session, name, *size, "Stop", STOP_LEN).await;
        }
    }
    Ok(true)
}

/// Whether a binary log ends with an event of this type, which has one of these lengths.
async fn ends_with(
    session: &mut Session,
    file: &str,
    size: u64,
    wanted: &str,
    lengths: [u64; 2],
) -> Result<bool, SessionError> {
    for length in lengths {
        let text = binlog::at(file, size.saturating_sub(length));
        match session.query("look at the end of a binary log", &text, 1, STEP_MS).await {
            Ok(rows) => {
                let found = rows.iter().flatten().next().and_then(|row| Named(row).text(&["Event_type"]));
                if found.is_some_and(|found| found == wanted) {
                    return Ok(true);
                }
            }
            // No event begins there.
            Err(error) if error.code.is_some() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}
