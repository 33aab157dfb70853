//! Reads result rows by column name, and tolerates columns that some versions or flavors lack.

use std::borrow::Cow;

use mysql_async::{Column, Row, Value};

/// Maximum length that is kept of a user-defined query's result, in characters.
const TEXT_MAX: usize = 255;

/// Row whose columns are accessed by a list of alternative names.
pub(super) struct Named<'a>(pub(super) &'a Row);

impl Named<'_> {
    /// Returns the first of the named columns that exists and is not NULL.
    fn value(&self, names: &[&str]) -> Option<Cow<'_, str>> {
        let columns = self.0.columns_ref();
        names.iter().find_map(|name| {
            let is_it = |column: &Column| column.name_ref().eq_ignore_ascii_case(name.as_bytes());
            value_text(self.0.as_ref(columns.iter().position(is_it)?)?)
        })
    }

    /// Returns the column as an owned string.
    pub(super) fn text(&self, names: &[&str]) -> Option<String> {
        self.value(names).map(Cow::into_owned)
    }

    /// Parses the column as a number.
    pub(super) fn number<T: std::str::FromStr>(&self, names: &[&str]) -> Option<T> {
        self.value(names)?.trim().parse().ok()
    }

    /// Parses the column as a boolean. `ON`, `Yes`, `1` and `true` are true.
    pub(super) fn flag(&self, names: &[&str]) -> Option<bool> {
        self.value(names).map(|text| is_on(&text))
    }
}

/// Returns whether a value is one of MySQL's spellings of "on".
pub(super) fn is_on(text: &str) -> bool {
    ["on", "yes", "1", "true"].iter().any(|on| text.eq_ignore_ascii_case(on))
}

fn value_text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::NULL => None,
        Value::Bytes(bytes) => Some(String::from_utf8_lossy(bytes)),
        Value::Int(number) => Some(number.to_string().into()),
        Value::UInt(number) => Some(number.to_string().into()),
        Value::Float(number) => Some(number.to_string().into()),
        Value::Double(number) => Some(number.to_string().into()),
        other => Some(other.as_sql(true).trim_matches('\'').to_owned().into()),
    }
}

/// The memory that a row takes, in bytes.
pub(super) fn size(row: &Row) -> usize {
    let heap = |index| match row.as_ref(index) {
        Some(Value::Bytes(bytes)) => bytes.len(),
        _ => 0,
    };
    size_of::<Row>() + (0..row.len()).map(|index| size_of::<Value>() + heap(index)).sum::<usize>()
}

/// Returns a column as text; `None` if it is NULL.
pub(super) fn text(row: &Row, index: usize) -> Option<String> {
    value_text(row.as_ref(index)?).map(Cow::into_owned)
}

/// Returns the columns of a row as text. NULL becomes an empty string.
pub(super) fn texts(row: &Row) -> Vec<String> {
    (0..row.len()).map(|index| text(row, index).unwrap_or_default()).collect()
}

/// Returns the first column of a row as text, truncated to the maximum length.
pub(super) fn first_text(row: &Row) -> Option<String> {
    value_text(row.as_ref(0)?).map(|text| text.chars().take(TEXT_MAX).collect())
}

/// Parses a row of `SHOW VARIABLES` or `SHOW STATUS` into the lower-case name and the value.
pub(super) fn pair(row: &Row) -> Option<(String, String)> {
    Some((value_text(row.as_ref(0)?)?.to_ascii_lowercase(), value_text(row.as_ref(1)?)?.into_owned()))
}
