//! Statements that change a server, and the quoting of their names.

use secrecy::SecretString;

use super::problem::Problem;
use crate::mysql::dialect::quote;
pub(super) use crate::sql_script::{SYSTEM_SCHEMAS, identifier};

/// A statement that changes the primary.
#[derive(Debug, Clone)]
pub(super) struct Statement {
    /// The text, which may contain a password.
    pub(super) text: SecretString,
    /// The text without the password, for logs and messages.
    pub(super) label: String,
    /// The privileges that Baton's account needs for it.
    pub(super) needs: Needs,
}

impl Statement {
    /// Creates a statement that contains no password.
    pub(super) fn new(text: String, needs: Needs) -> Self {
        Self { text: text.clone().into(), label: text, needs }
    }
}

/// Privileges that Baton's account needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Needs {
    /// Privileges and their level, such as `CREATE USER ON *.*`.
    Use(String),
    /// The same, with `GRANT OPTION`.
    Grant(String),
}

impl Needs {
    /// Returns the `GRANT` statement that gives these privileges to `account`.
    pub(super) fn grant_to(&self, account: &str) -> String {
        match self {
            Self::Use(privileges) => format!("GRANT {privileges} TO {account}"),
            Self::Grant(privileges) => format!("GRANT {privileges} TO {account} WITH GRANT OPTION"),
        }
    }
}

/// Quotes a user and a host as an SQL account name.
pub(super) fn account_name(user: &str, host: &str) -> String {
    format!("{}@{}", quote(user), quote(host))
}

/// Checks whether `name` is one of [`SYSTEM_SCHEMAS`], in any case.
pub(super) fn is_system_schema(name: &str) -> bool {
    SYSTEM_SCHEMAS.iter().any(|schema| schema.eq_ignore_ascii_case(name))
}

/// Refuses a database or table name that MySQL cannot store, or that is ambiguous in a grant.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), Problem> {
    if name.ends_with(' ') || name.chars().any(|c| c.is_control() || c == '\\' || c.len_utf16() > 1) {
        let message =
            format!("{field} {name:?} is invalid; remove backslashes, control characters, emoji and trailing spaces");
        return Err(Problem::stalled("InvalidSpec", message));
    }
    Ok(())
}
