//! The OK, EOF and error packets with which a server ends a result.

use super::{Malformed, Reader, Status, put_string, tracking::Tracking};

/// An error packet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("error {code}: {message}")]
pub(crate) struct ServerError {
    pub(crate) code: u16,
    state: [u8; 5],
    message: String,
}

impl ServerError {
    pub(crate) fn new(code: u16, state: &[u8; 5], message: impl Into<String>) -> Self {
        Self { code, state: *state, message: message.into() }
    }

    /// Returns `None` for any other packet.
    pub(crate) fn parse(payload: &[u8]) -> Option<Self> {
        let mut reader = Reader(payload.strip_prefix(&[0xff])?);
        let code = reader.u16().ok()?;
        let state = reader.0.strip_prefix(b"#").and_then(<[u8]>::split_first_chunk);
        let (state, message) = state.unwrap_or((b"HY000", reader.0));
        Some(Self::new(code, state, String::from_utf8_lossy(message)))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&[0xff][..], &self.code.to_le_bytes(), b"#", &self.state, self.message.as_bytes()].concat()
    }

    /// Encodes the error in place of a greeting, where it has no SQLSTATE.
    pub(crate) fn encode_as_greeting(&self) -> Vec<u8> {
        [&[0xff][..], &self.code.to_le_bytes(), self.message.as_bytes()].concat()
    }

    /// Checks whether the server refuses logins only for now: it is full, shutting down or in offline mode.
    pub(crate) fn is_temporary(&self) -> bool {
        self.is_full() || matches!(self.code, 1053 | 3032)
    }

    /// Checks whether the server or the account has as many connections as it may have.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self.code, 1040 | 1203 | 1226)
    }
}

/// One entry of the session state in an OK packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    /// The name and the new value of a system variable.
    Variable(&'a [u8], &'a [u8]),
    Schema(&'a [u8]),
    /// Something in the session has changed. It can be the subject of another entry.
    Unspecified,
    /// The statements that would restart the current transaction, or set up the next one.
    Characteristics(&'a [u8]),
    /// Eight letters that describe the transaction.
    Transaction(&'a [u8]),
    Other,
}

impl<'a> Change<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let (kind, mut data) = (reader.u8()?, Reader(reader.string()?));
        Ok(match kind {
            0 => Self::Variable(data.string()?, data.string()?),
            1 => Self::Schema(data.string()?),
            2 => Self::Unspecified,
            4 => Self::Characteristics(data.string()?),
            5 => Self::Transaction(data.string()?),
            _ => Self::Other,
        })
    }
}

/// An OK or EOF packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Outcome<'a> {
    pub(crate) last_insert_id: u64,
    pub(crate) status: Status,
    pub(crate) warnings: u16,
    /// The whole payload of an OK packet.
    pub(crate) payload: &'a [u8],
    /// The payload before the status.
    start: &'a [u8],
    info: &'a [u8],
    changes: Option<&'a [u8]>,
}

impl<'a> Outcome<'a> {
    pub(crate) fn of_eof(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(payload);
        let (_marker, warnings, status) = (reader.u8()?, reader.u16()?, Status::from_bits_retain(reader.u16()?));
        Ok(Self { status, warnings, ..Self::default() })
    }

    pub(crate) fn of_ok(payload: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(payload);
        let (_marker, _rows, last_insert_id) = (reader.u8()?, reader.number()?, reader.number()?);
        let start = Reader(payload).bytes(payload.len() - reader.0.len())?;
        let (status, warnings) = (Status::from_bits_retain(reader.u16()?), reader.u16()?);
        let tracked = status.contains(Status::STATE_CHANGED).then(|| reader.string().ok().zip(reader.string().ok()));
        let (info, changes) = tracked.flatten().map_or((&[][..], None), |(info, changes)| (info, Some(changes)));
        Ok(Self { last_insert_id, status, warnings, payload, start, info, changes })
    }

    /// Returns the entries of the session state, each with its encoding. They end at a malformed one, which counts as
    /// an unspecified change.
    fn entries(&self) -> impl Iterator<Item = (Change<'a>, &'a [u8])> + use<'a> {
        let mut reader = Reader(self.changes.unwrap_or_default());
        std::iter::from_fn(move || {
            let before = Some(reader.0).filter(|rest| !rest.is_empty())?;
            let Ok(change) = Change::read(&mut reader) else {
                reader.0 = &[];
                return Some((Change::Unspecified, reader.0));
            };
            Some((change, before.get(..before.len() - reader.0.len())?))
        })
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = Change<'a>> + use<'a> {
        self.entries().map(|(change, _)| change)
    }

    pub(super) fn has_changes(&self) -> bool {
        self.changes.is_some()
    }

    /// Appends the payload of an OK packet, without the entries that only the proxy has asked for.
    pub(crate) fn put_filtered(&self, tracking: &Tracking, output: &mut Vec<u8>) {
        if !self.has_changes() || *tracking == Tracking::All {
            return output.extend_from_slice(self.payload);
        }
        let (mut kept, mut status) = (Vec::new(), self.status);
        self.entries().for_each(|(change, entry)| tracking.put(change, entry, &mut kept));
        status.set(Status::STATE_CHANGED, !kept.is_empty());
        output.extend_from_slice(self.start);
        output.extend(status.bits().to_le_bytes().into_iter().chain(self.warnings.to_le_bytes()));
        if !self.info.is_empty() || !kept.is_empty() {
            put_string(output, self.info);
        }
        if !kept.is_empty() {
            put_string(output, &kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::tracking::Trackers;

    #[test]
    fn client_gets_only_the_entries_that_it_would_get_from_the_server() {
        // MySQL 8.4's response to USE t.
        let payload = b"\0\0\0\x02\x40\0\0\0\x19\0\x10\x0cstatement_id\x0294\x01\x02\x01t\x02\x011";
        let outcome = Outcome::of_ok(payload).unwrap();
        let changes = [Change::Variable(b"statement_id", b"94"), Change::Schema(b"t"), Change::Unspecified];
        assert_eq!(Vec::from_iter(outcome.changes()), changes);
        let only = |values: [&str; 4]| Tracking::Only(Trackers(values.map(Into::into)).into());
        for (tracking, expected) in [
            (Tracking::None, &b"\0\0\0\x02\0\0\0"[..]),
            (only(["1", "0", "time_zone", "OFF"]), b"\0\0\0\x02\x40\0\0\0\x04\x01\x02\x01t"),
            (only(["0", "1", "", "STATE"]), b"\0\0\0\x02\x40\0\0\0\x03\x02\x011"),
            (only(["1", "1", "a, statement_id", "OFF"]), payload),
            (only(["0", "0", "Statement_ID", "OFF"]), b"\0\0\0\x02\x40\0\0\0\x12\0\x10\x0cStatement_ID\x0294"),
            (Tracking::All, payload),
        ] {
            let mut output = Vec::new();
            outcome.put_filtered(&tracking, &mut output);
            assert_eq!(output, expected);
        }
    }
}
