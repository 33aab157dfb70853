//! Statements that read, create, alter and drop a database.

use super::{Needs, Statement};
use crate::dialect::{identifier, quote};

/// Builds the query for the name, character set and collation of each database with this name in any case.
pub fn state(name: &str) -> String {
    format!(
        "SELECT SCHEMA_NAME, DEFAULT_CHARACTER_SET_NAME, DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA \
         WHERE LOWER(SCHEMA_NAME) = LOWER({})",
        quote(name)
    )
}

/// Builds the statement that alters a database if it `exists`, and otherwise creates it. `defaults` holds the character
/// set and the collation.
pub fn define(name: &str, exists: bool, defaults: [Option<&str>; 2]) -> Statement {
    let options = ["CHARACTER SET", "COLLATE"].into_iter().zip(defaults);
    let options: String = options.filter_map(|(option, value)| Some(format!(" {option} {}", quote(value?)))).collect();
    let verb = if exists { "ALTER" } else { "CREATE" };
    Statement::new(format!("{verb} DATABASE {}{options}", identifier(name)), needs())
}

/// Builds the statement that drops a database. It uses `IF EXISTS` instead of a check, because a query would not show a
/// database on which Baton has no privileges.
pub fn remove(name: &str) -> Statement {
    Statement::new(format!("DROP DATABASE IF EXISTS {}", identifier(name)), needs())
}

fn needs() -> Needs {
    Needs::Use("CREATE, ALTER, DROP ON *.*".to_owned())
}
