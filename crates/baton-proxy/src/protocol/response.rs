//! Follows the packets of a server's response, to find its end. Rows are copied as they arrive, and never collected.

use super::{FRAGMENT, HEADER, Malformed, Reader, Status, header, outcome::Outcome, put_header, tracking::Tracking};

/// The kind of response that a command has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// OK packets and result sets.
    Results,
    /// The same, but a result set can end after its columns.
    Cursor,
    /// Packets until an EOF packet.
    Rows,
    /// The description of a prepared statement. The client gets this ID in place of the server's.
    Prepared(u32),
    /// One packet of any content.
    Text,
}

/// The receiver of the facts in a response.
pub(crate) trait Observer {
    /// Takes the end of one result.
    fn succeeded(&mut self, outcome: &Outcome<'_>);
    fn failed(&mut self, _payload: &[u8]) {}
    /// Takes the server's ID and the number of parameters of a prepared statement.
    fn prepared(&mut self, _id: u32, _parameters: u16) {}
    /// Takes a row of a few bytes, unless it has arrived in parts.
    fn short_row(&mut self, _payload: &[u8]) {}
    /// Takes a column definition. Called only if [`Self::READS_ROWS`].
    fn column(&mut self, _payload: &[u8]) {}
    /// Takes a row. Called only if [`Self::READS_ROWS`].
    fn row(&mut self, _payload: &[u8]) {}
    const READS_ROWS: bool = false;
}

/// The packet that comes next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Start,
    /// This many column definitions.
    Columns(usize),
    EndOfColumns,
    Row,
    /// This many further packets of a prepared statement's description.
    Description(usize),
    /// The client sends a file for `LOAD DATA LOCAL`.
    File,
    Nothing,
}

/// The progress of one response.
#[derive(Debug)]
pub(crate) struct Response {
    shape: Shape,
    expected: Expected,
    /// Whether the server sends EOF packets, because the client lacks `CLIENT_DEPRECATE_EOF`.
    has_eof: bool,
    tracking: Tracking,
    /// Number of bytes of the current packet that are still to be copied.
    remaining: usize,
    /// Whether the next packet continues the current one.
    continues: bool,
    /// Whether the current result set has the OUT parameters of a procedure. An OK packet follows it, although its last EOF
    /// packet announces nothing.
    has_out_parameters: bool,
}

impl Response {
    pub(crate) fn new(shape: Shape, has_eof: bool, tracking: Tracking) -> Self {
        let expected = if shape == Shape::Rows { Expected::Row } else { Expected::Start };
        Self { shape, expected, has_eof, tracking, remaining: 0, continues: false, has_out_parameters: false }
    }

    fn is_between_packets(&self) -> bool {
        self.remaining == 0 && !self.continues
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.expected == Expected::Nothing && self.is_between_packets()
    }

    /// Checks whether the server now waits for a file from the client. The response goes on after that file.
    pub(crate) fn take_file_request(&mut self) -> bool {
        let requested = self.expected == Expected::File && self.is_between_packets();
        if requested {
            self.expected = Expected::Start;
        }
        requested
    }

    /// Appends as much of `input` to `output` as belongs to the response, and returns how many bytes that is.
    pub(crate) fn relay<O: Observer>(
        &mut self,
        input: &[u8],
        output: &mut Vec<u8>,
        observer: &mut O,
    ) -> Result<usize, Malformed> {
        let (mut copied, mut position) = (0, 0);
        loop {
            let available = self.remaining.min(input.len() - position);
            (position, self.remaining) = (position + available, self.remaining - available);
            let rest = input.get(position..).unwrap_or_default();
            let waits = !self.continues && matches!(self.expected, Expected::Nothing | Expected::File);
            let Some((length, sequence)) = header(rest).filter(|_| !waits) else { break };
            let first = rest.get(HEADER).copied().filter(|_| length > 0);
            if length > 0 && first.is_none() {
                break;
            }
            if self.continues || !O::READS_ROWS && self.is_data(first, length) {
                if length <= 10 && self.expected == Expected::Row && !self.continues {
                    rest.get(HEADER..HEADER + length).inspect(|row| observer.short_row(row));
                }
                self.expected = if self.continues { self.expected } else { self.after_data() };
                (self.remaining, self.continues) = (HEADER + length, length == FRAGMENT);
                continue;
            }
            if length == FRAGMENT {
                return Err(Malformed);
            }
            let Some(payload) = rest.get(HEADER..HEADER + length) else { break };
            output.extend_from_slice(input.get(copied..position).unwrap_or_default());
            self.relay_packet(payload, sequence, output, observer)?;
            position += HEADER + length;
            copied = position;
        }
        output.extend_from_slice(input.get(copied..position).unwrap_or_default());
        Ok(position)
    }

    /// Checks whether the next packet is one whose content does not matter for the response's course.
    fn is_data(&self, first: Option<u8>, length: usize) -> bool {
        match (self.expected, first) {
            (_, Some(0xff)) => false,
            (Expected::Start, _) => self.shape == Shape::Text,
            // A row that starts with a value of 16 MiB or more has the same first byte as the end.
            (Expected::Row, Some(0xfe)) => length == FRAGMENT,
            (Expected::Row | Expected::Columns(_) | Expected::Description(_), _) => true,
            (Expected::EndOfColumns | Expected::File | Expected::Nothing, _) => false,
        }
    }

    fn after_data(&self) -> Expected {
        match self.expected {
            Expected::Columns(count @ 2..) => Expected::Columns(count - 1),
            Expected::Columns(_) if self.has_eof => Expected::EndOfColumns,
            Expected::Columns(_) | Expected::Row => Expected::Row,
            Expected::Description(count @ 2..) => Expected::Description(count - 1),
            _ => Expected::Nothing,
        }
    }

    /// Handles a whole packet, which may become shorter.
    fn relay_packet(
        &mut self,
        payload: &[u8],
        sequence: u8,
        output: &mut Vec<u8>,
        observer: &mut impl Observer,
    ) -> Result<(), Malformed> {
        let start = output.len();
        put_header(output, 0, sequence);
        match (self.interpret(payload, observer)?, self.shape) {
            (Some(outcome), _) if outcome.has_changes() => outcome.put_filtered(&self.tracking, output),
            (_, Shape::Prepared(id)) if payload.first() == Some(&0) => {
                output.extend([0].iter().chain(&id.to_le_bytes()).chain(payload.iter().skip(5)));
            }
            _ => output.extend_from_slice(payload),
        }
        let [a, b, c, ..] = (output.len() - start - HEADER).to_le_bytes();
        output.get_mut(start..start + 3).ok_or(Malformed)?.copy_from_slice(&[a, b, c]);
        Ok(())
    }

    /// Advances by one packet. Returns its content if it ends a result.
    fn interpret<'a>(
        &mut self,
        payload: &'a [u8],
        observer: &mut impl Observer,
    ) -> Result<Option<Outcome<'a>>, Malformed> {
        let (first, mut outcome) = (payload.first().copied(), None);
        self.expected = match (self.expected, first) {
            (expected, _) if self.is_data(first, payload.len()) => {
                if expected == Expected::Row {
                    observer.row(payload)
                } else {
                    observer.column(payload)
                }
                self.after_data()
            }
            (_, Some(0xff)) => {
                observer.failed(payload);
                Expected::Nothing
            }
            (Expected::Start, _) if matches!(self.shape, Shape::Prepared(_)) => self.describe(payload, observer)?,
            (Expected::Start, Some(0xfb)) => Expected::File,
            (Expected::Start | Expected::Row, Some(marker @ (0 | 0xfe))) => {
                let is_eof = marker == 0xfe && self.has_eof;
                let next =
                    after(outcome.insert(if is_eof { Outcome::of_eof(payload) } else { Outcome::of_ok(payload) }?));
                if std::mem::take(&mut self.has_out_parameters) { Expected::Start } else { next }
            }
            (Expected::Start, _) => Expected::Columns(Reader(payload).count()?),
            (Expected::EndOfColumns, Some(0xfe)) => match Outcome::of_eof(payload)? {
                eof if self.shape == Shape::Cursor && eof.status.contains(Status::CURSOR_EXISTS) => {
                    after(outcome.insert(eof))
                }
                eof => {
                    self.has_out_parameters = eof.status.contains(Status::OUT_PARAMETERS);
                    Expected::Row
                }
            },
            _ => return Err(Malformed),
        };
        outcome.inspect(|outcome| observer.succeeded(outcome));
        Ok(outcome)
    }

    fn describe(&self, payload: &[u8], observer: &mut impl Observer) -> Result<Expected, Malformed> {
        let mut reader = Reader(payload);
        let (_marker, id, columns, parameters) = (reader.u8()?, reader.u32()?, reader.u16()?, reader.u16()?);
        observer.prepared(id, parameters);
        let packets = |count: u16| usize::from(count) + usize::from(self.has_eof && count > 0);
        Ok(match packets(columns) + packets(parameters) {
            0 => Expected::Nothing,
            count => Expected::Description(count),
        })
    }
}

fn after(outcome: &Outcome<'_>) -> Expected {
    if outcome.status.contains(Status::MORE_RESULTS) { Expected::Start } else { Expected::Nothing }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: &[u8] = b"\0\0\0\x02\0\0\0";
    const OK_MORE: &[u8] = b"\0\0\0\x0a\0\0\0";
    const END: &[u8] = b"\xfe\0\0\x02\0\0\0";
    const EOF: &[u8] = b"\xfe\0\0\x02\0";
    const EOF_CURSOR: &[u8] = b"\xfe\0\0\x42\0";
    const ERROR: &[u8] = b"\xff\x25\x05#70100interrupted";
    const COLUMN: &[u8] = b"\x03def";

    impl Observer for usize {
        fn succeeded(&mut self, _: &Outcome<'_>) {
            *self += 1;
        }
    }

    /// Asserts that the packets are exactly one response, however they are split. Returns the number of its results.
    fn results(shape: Shape, has_eof: bool, packets: &[&[u8]]) -> usize {
        let mut all = Vec::new();
        for packet in packets {
            put_header(&mut all, packet.len(), 1);
            all.extend_from_slice(packet);
        }
        let counts = [all.len(), all.len() / 40 + 1].map(|step| {
            let (mut response, mut output, mut count) = (Response::new(shape, has_eof, Tracking::None), Vec::new(), 0);
            let (mut read, mut arrived) = (0, 0);
            while arrived < all.len() {
                assert!(!response.is_complete());
                arrived = all.len().min(arrived + step);
                read += response.relay(&all[read..arrived], &mut output, &mut count).unwrap();
            }
            assert!(response.is_complete() && output == all);
            assert_eq!(response.relay(&all, &mut output, &mut count), Ok(0));
            count
        });
        assert_eq!(counts[0], counts[1]);
        counts[0]
    }

    #[test]
    fn every_kind_of_response_ends_at_its_last_packet() {
        assert_eq!(results(Shape::Results, false, &[OK_MORE, b"\x01", COLUMN, b"\0", b"\xfb", END]), 2);
        assert_eq!(results(Shape::Results, true, &[b"\x02", COLUMN, COLUMN, EOF_CURSOR, b"\0\0", EOF]), 1);
        assert_eq!(results(Shape::Results, true, &[b"\x01", COLUMN, EOF, b"\x011", ERROR]), 0);
        assert_eq!(results(Shape::Results, true, &[b"\x01", COLUMN, b"\xfe\0\0\x0a\x10", b"\0\0", EOF, OK]), 2);
        assert_eq!(results(Shape::Cursor, true, &[b"\x01", COLUMN, EOF_CURSOR]), 1);
        assert_eq!(results(Shape::Rows, false, &[OK, END]), 1);
        assert_eq!(results(Shape::Text, false, &[b"Uptime: 1"]), 0);
        let prepared = b"\0\x09\0\0\0\x01\0\x02\0\0\0\0";
        assert_eq!(results(Shape::Prepared(9), true, &[prepared, COLUMN, COLUMN, EOF, COLUMN, EOF]), 0);
    }

    #[test]
    fn fragments_of_a_large_row_are_not_mistaken_for_the_end() {
        let large = vec![0xfe; FRAGMENT];
        assert_eq!(results(Shape::Results, false, &[b"\x01", COLUMN, &large, END, &large, b"", END]), 1);
    }
}
