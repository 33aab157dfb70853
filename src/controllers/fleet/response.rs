//! Parses one HTTP response of an inventory. Rows go to the [`Reader`] one by one; the document is never built in memory.

use baton_convert::encoding::{self, Text};
use serde_json::value::RawValue;

use super::{
    json::{Kind, entries, kind, text},
    paging::Hints,
};
use crate::core::fleet::{Reader, column};

/// Maximum size of a response, in bytes.
pub(crate) const RESPONSE_MAX: usize = 16 << 20;
/// Maximum number of columns in a row. MySQL has the same limit.
const COLUMNS_MAX: usize = 4096;

/// The content of an inventory's HTTP response other than its rows.
#[derive(Debug)]
pub struct Page {
    pub(super) hints: Hints,
    pub(super) warning: Option<String>,
}

/// Returns the error for a response above [`RESPONSE_MAX`].
pub(super) fn too_long() -> String {
    format!(
        "the response is larger than the limit of {} MiB; serve it in pages, or with fewer columns",
        RESPONSE_MAX >> 20
    )
}

/// Adds the rows of one response to `reader`. `charset` is the parameter of its `Content-Type`, and `pointer` is the
/// JSON pointer of the array of rows.
///
/// # Errors
/// The reason why the body is no inventory, or the limit that it exceeds.
pub fn read(body: &[u8], charset: Option<&str>, pointer: &str, reader: &mut Reader) -> Result<Page, String> {
    if body.len() > RESPONSE_MAX {
        return Err(too_long());
    }
    let Text { text: document, guessed } = encoding::decode(body, charset, RESPONSE_MAX).ok_or_else(too_long)?;
    let warning = guessed
        .map(|name| format!("the response is not UTF-8 and was read as {name}; set its charset in Content-Type"));
    let root: &RawValue = serde_json::from_str(&document).map_err(|error| match &warning {
        // A wrong guess can add or remove a backslash.
        Some(warning) => format!("the response is not valid JSON: {error}; {warning}"),
        None => format!("the response is not valid JSON: {error}"),
    })?;
    let mut hints = Hints::default();
    let rows = find_rows(root, pointer, &mut hints)?;
    entries(rows, |_, row| add_row(row, reader))?;
    Ok(Page { hints, warning })
}

/// Follows the JSON pointer to the rows, and collects the paging fields of each object along that path.
fn find_rows<'a>(root: &'a RawValue, pointer: &str, hints: &mut Hints) -> Result<&'a RawValue, String> {
    let no_array = || format!("the response has no array at {pointer:?}");
    let mut value = root;
    for step in pointer.split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~")) {
        let mut found = None;
        entries(value, |key, child| {
            if key != step {
                return hints.note(key, child);
            }
            found.replace(child).map_or(Ok(()), |_| Err(format!("the response has the key {step:?} twice")))
        })?;
        value = found.ok_or_else(no_array)?;
    }
    if kind(value) == Kind::Array {
        return Ok(value);
    }
    let mut suggestion = String::new();
    entries(value, |key, child| {
        if suggestion.is_empty() && kind(child) == Kind::Array && key.len() <= 64 {
            let path = format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1"));
            suggestion = format!("; set source.http.pointer, for example to {path:?}");
        }
        Ok(())
    })?;
    Err(no_array() + &suggestion)
}

fn add_row(row: &RawValue, reader: &mut Reader) -> Result<(), String> {
    if kind(row) != Kind::Object {
        return reader.reject("is not a JSON object").map_err(|error| error.to_string());
    }
    let mut cells = Vec::new();
    entries(row, |key, value| {
        if cells.len() == COLUMNS_MAX {
            return Err(format!("row {} has more than the limit of {COLUMNS_MAX} columns", reader.rows() + 1));
        }
        let name = column(key);
        cells.push(match (reader.reads(&name), kind(value)) {
            (false, _) => (name, String::new()),
            // The inventory reader reports a nested list or object as an ignored column.
            (true, Kind::Array | Kind::Object) => (format!("{name} (a list or object)"), String::new()),
            (true, Kind::Scalar) => (name, text(value)?.unwrap_or_default()),
        });
        Ok(())
    })?;
    reader.add(&cells).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
