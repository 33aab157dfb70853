//! Determines from the binary logs whether the `mysqld` process that wrote a set of transactions was shut down cleanly
//! or crashed.

use mysql_async::Row;

use crate::{binlog::first_file, dialect::binlog, error::SessionError, rows::Named, session::Session};
use baton_core::model::gtid::GtidSet;

/// Timeout of each query, in milliseconds.
const STEP_MS: u64 = 5000;
/// Maximum number of binary logs to inspect.
const FILES_MAX: usize = 20;
/// Length of the `Stop` event that ends a binary log after a clean shutdown, without and with a checksum.
const STOP_LEN: [u64; 2] = [19, 23];
/// Length of a `Rotate` event, not counting the name of the next file, without and with a checksum.
const ROTATE_LEN: [u64; 2] = [27, 31];

/// Returns whether the process that wrote the transactions `errant` was shut down cleanly. On a clean shutdown, MySQL
/// confirms to clients the commits that are still waiting for a semi-sync ACK (M1). Also returns true if the binary
/// logs are purged or too many to inspect.
pub(super) async fn was_clean_shutdown(session: &mut Session, errant: &GtidSet) -> Result<bool, SessionError> {
    let Some(first) = first_file(session, errant).await? else { return Ok(true) };
    let rows = session.query("SHOW BINARY LOGS", binlog::LIST, 1, STEP_MS).await?;
    let file = |row: &Row| {
        let row = Named(row);
        // Event positions do not include the 512-byte header of an encrypted binary log.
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

/// Returns whether a binary log ends with an event of type `wanted` that has one of the given lengths.
async fn ends_with(
    session: &mut Session,
    file: &str,
    size: u64,
    wanted: &str,
    lengths: [u64; 2],
) -> Result<bool, SessionError> {
    for length in lengths {
        let text = binlog::at(file, size.saturating_sub(length));
        match session.query("SHOW BINLOG EVENTS at the end of a file", &text, 1, STEP_MS).await {
            Ok(rows) => {
                let found = rows.iter().flatten().next().and_then(|row| Named(row).text(&["Event_type"]));
                if found.is_some_and(|found| found == wanted) {
                    return Ok(true);
                }
            }
            Err(error) if is_bad_position(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Checks for `ER_ERROR_WHEN_EXECUTING_COMMAND`, which `SHOW BINLOG EVENTS` returns if no event starts at the position.
/// Any other error says nothing about the file, and must not make a clean shutdown look like a crash.
fn is_bad_position(error: &SessionError) -> bool {
    error.code == Some(1220)
}

#[cfg(test)]
mod tests {
    use baton_core::model::observation::FailureKind;

    use super::*;

    #[test]
    fn an_interrupted_query_is_not_evidence_of_a_crash() {
        let error = |code| SessionError { code, ..SessionError::new(FailureKind::Silent, "") };
        assert!(is_bad_position(&error(Some(1220))));
        for code in [Some(1053), Some(1227), Some(1317), None] {
            assert!(!is_bad_position(&error(code)), "{code:?}");
        }
    }
}
