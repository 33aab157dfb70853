//! Encodes rows for `LOAD DATA`, or for `INSERT` if they need an expression.

use std::collections::BTreeMap;

use super::json;
use crate::{
    catalog::Encoding,
    connection::Record,
    sql::{self, hex_literal, json::Scalar, rows::restore},
};

/// Size at which a batch is full, in bytes.
const FULL: usize = 4 << 20;
/// An `INSERT` needs many times its size in the server's memory, so its rows count this many times.
const TUPLE_WEIGHT: usize = 8;
/// Number of temporary tables at which an `INSERT` is full.
const TABLES_MAX: usize = 64;
/// Size above which a value is sent in pieces, in bytes. As one literal, it could exceed `max_allowed_packet`.
const PIECE: usize = 1 << 20;

/// The result of [`json::replacements`] for each column of a row that has any.
type Replacements = BTreeMap<usize, Vec<(Vec<u8>, Scalar)>>;

/// Rows that the target loads in one transaction.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// Input of `LOAD DATA`.
    pub(super) lines: Vec<u8>,
    pub(super) line_count: u64,
    /// Value lists of an `INSERT`.
    pub(super) tuples: Vec<String>,
    /// Statements that put the large values of `tuples` together in variables.
    pub(super) pieces: Vec<String>,
    /// Size of the values before they were encoded.
    pub(super) bytes: usize,
    /// Whether a JSON value has a scalar that its text does not reproduce.
    pub(super) has_typed_json: bool,
    tuple_bytes: usize,
    /// Number of temporary tables that `tuples` open.
    tables: usize,
    only_tuples: bool,
}

impl Batch {
    /// Returns an empty batch for a server that may not have `local_infile`.
    pub(super) fn of_tuples() -> Self {
        Self { only_tuples: true, ..Self::default() }
    }

    /// Adds a row of [`sql::rows::select`], and returns whether there is room for another.
    pub(super) fn push(&mut self, encodings: &[Encoding], record: &Record) -> bool {
        let values = record.0.get(..encodings.len()).unwrap_or_default();
        self.bytes += values.iter().flatten().map(Vec::len).sum::<usize>();
        let documents = (0..values.len()).filter(|index| encodings[*index] == Encoding::Json).zip(values.len()..);
        let typed =
            documents.map(|(index, types)| (index, json::replacements(record.bytes(index), record.bytes(types))));
        let typed = Replacements::from_iter(typed.filter(|(_, scalars)| !scalars.is_empty()));
        self.has_typed_json |= !typed.is_empty();
        if self.only_tuples || !typed.is_empty() {
            self.push_tuple(encodings, values, &typed);
        } else if values.is_empty() {
            self.push_line(&record.0);
        } else {
            self.push_line(values);
        }
        self.lines.len() + self.tuple_bytes * TUPLE_WEIGHT < FULL && self.tables < TABLES_MAX
    }

    fn push_line(&mut self, values: &[Option<Vec<u8>>]) {
        for (index, value) in values.iter().enumerate() {
            if index > 0 {
                self.lines.push(b'\t');
            }
            match value {
                Some(value) => escape(value, &mut self.lines),
                None => self.lines.extend_from_slice(br"\N"),
            }
        }
        self.lines.push(b'\n');
        self.line_count += 1;
    }

    fn push_tuple(&mut self, encodings: &[Encoding], values: &[Option<Vec<u8>>], typed: &Replacements) {
        let expression = |(index, (encoding, value)): (usize, (&Encoding, &Option<Vec<u8>>))| {
            let parsed = match value {
                None => "NULL".to_owned(),
                Some(value) if value.len() > PIECE => restore(*encoding, &self.push_pieces(index, value)),
                Some(value) => restore(*encoding, &hex_literal("binary", value)),
            };
            typed.get(&index).map(|scalars| sql::json::replace(&parsed, scalars)).unwrap_or(parsed)
        };
        let tuple = format!("({})", Vec::from_iter(encodings.iter().zip(values).enumerate().map(expression)).join(","));
        self.tables += typed.values().flatten().filter(|(_, scalar)| scalar.has_table).count();
        self.tuple_bytes += tuple.len();
        self.tuples.push(tuple);
    }

    /// Returns the variable that will hold the value. The batch is then full, so no other row uses that variable.
    fn push_pieces(&mut self, column: usize, value: &[u8]) -> String {
        let variable = format!("@baton_large_{column}");
        for (index, piece) in value.chunks(PIECE).enumerate() {
            let before = if index == 0 { "_binary ''" } else { &variable };
            self.pieces.push(format!("SET {variable} = CONCAT({before}, {})", hex_literal("binary", piece)));
        }
        self.tuple_bytes += FULL;
        variable
    }
}

fn escape(value: &[u8], out: &mut Vec<u8>) {
    let mut start = 0;
    for at in memchr::memchr3_iter(b'\\', b'\t', b'\n', value) {
        out.extend_from_slice(&value[start..at]);
        // A backslash makes the byte after it literal.
        out.push(b'\\');
        start = at;
    }
    out.extend_from_slice(&value[start..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_are_escaped_and_null_differs_from_its_marker() {
        let mut batch = Batch::default();
        batch.push(
            &[Encoding::Plain; 4],
            &Record(vec![Some(b"a\t\n\0".into()), None, Some(br"\N".into()), Some(vec![])]),
        );
        assert_eq!(batch.lines, b"a\\\t\\\n\0\t\\N\t\\\\N\t\n");
    }

    #[test]
    fn batch_is_full_after_a_bounded_size() {
        let (mut batch, record) = (Batch::default(), Record(vec![Some(vec![b'x'; 1 << 20])]));
        assert_eq!([(); 4].map(|()| batch.push(&[Encoding::Plain], &record)), [true, true, true, false]);
    }
}
