//! The SQL of an import.
//!
//! Sessions do not use `NO_BACKSLASH_ESCAPES`, because the output of `SHOW CREATE` has backslash escapes. Strings must
//! therefore be quoted with [`literal`].

pub(crate) mod back;
pub(crate) mod catalog;
pub(crate) mod json;
pub(crate) mod locks;
pub(crate) mod rows;
pub(crate) mod server;
pub(crate) mod target;

use baton_mysql::dialect::{instance::tables, quote};

use crate::{accounts::AccountName, catalog::TableName};

/// Quotes a string literal.
pub(crate) fn literal(text: &str) -> String {
    quote(&text.replace('\\', r"\\"))
}

/// Writes bytes as a hexadecimal string literal in a character set.
pub(crate) fn hex_literal(charset: &str, bytes: &[u8]) -> String {
    let digits = data_encoding::HEXUPPER.encode(bytes);
    let charset: String = charset.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("_{charset} X'{digits}'")
}

/// Quotes the name of a table, or of another object in a database.
pub(crate) fn qualified(name: &TableName) -> String {
    tables::qualified(&name.database, &name.name)
}

pub(crate) fn account(name: &AccountName) -> String {
    format!("{}@{}", literal(&name.user), literal(&name.host))
}

fn join(items: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(items).join(", ")
}
