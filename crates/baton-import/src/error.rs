//! The error of every operation of this crate.

use baton_mysql::error::SessionError;

/// Result of an operation of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Class of an [`Error`], which decides whether another attempt can succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The source cannot be imported until a person changes it.
    Obstacle,
    /// A server is unreachable, rejects the login or stopped responding.
    Connection,
    /// Open transactions kept the position from being proven. A later attempt can succeed.
    Busy,
    /// DDL ran on the source. A later attempt can succeed.
    SchemaChanged,
    /// The local server or an argument is not as the operation requires.
    Precondition,
    /// A server rejected a statement, or returned something unexpected.
    Statement,
}

/// An error whose message names the cause and the fix. It never contains row values or passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Class of the error.
    pub kind: ErrorKind,
    /// MySQL error number, if a server returned one.
    pub code: Option<u16>,
    /// Description for the user.
    pub message: String,
}

/// MySQL error numbers.
pub(crate) mod code {
    pub(crate) const SYNTAX: u16 = 1064;
    pub(crate) const NO_SUCH_TABLE: u16 = 1146;
    pub(crate) const LOCK_TIMEOUT: u16 = 1205;
    pub(crate) const DEADLOCK: u16 = 1213;
    pub(crate) const INTERRUPTED: u16 = 1317;
    /// The server has become read-only, has gone offline, or has killed the statement.
    pub(crate) const DEMOTED: &[u16] = &[1290, 1836, 3032, INTERRUPTED];
    /// `XA RECOVER` without `XA_RECOVER_ADMIN`.
    pub(crate) const XA_DENIED: u16 = 1401;
    pub(crate) const DEFINITION_CHANGED: u16 = 1412;
    /// A database, table, account, routine, trigger or event does not exist, or is of another type.
    pub(crate) const GONE: &[u16] = &[1049, NO_SUCH_TABLE, 1141, 1396, 1305, 1347, 1360, 1539];
    /// The account lacks a privilege on a database, a table, a column or the server.
    pub(crate) const DENIED: &[u16] = &[1044, 1142, 1143, 1227];
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, code: None, message: message.into() }
    }

    /// Describes the failure of `action`, a verb phrase such as "read shop.orders on the source". The server's own
    /// message is included only if `quote_server` is set, because it can contain values from the statement.
    pub(crate) fn failed(action: &str, error: &SessionError, quote_server: bool) -> Self {
        let (kind, fix) = match error.code {
            // No response, a shutdown, a killed connection, or an idle timeout.
            None | Some(1053 | 1152..=1161 | 4031) => {
                (ErrorKind::Connection, "; check that the server runs and is reachable, then try again")
            }
            Some(code::DEFINITION_CHANGED) => {
                (ErrorKind::SchemaChanged, "; DDL changed the table, so pause schema changes and try again")
            }
            Some(code::LOCK_TIMEOUT | code::DEADLOCK) => (ErrorKind::Busy, ""),
            Some(1021 | 1114) => (ErrorKind::Statement, "; the disk is full, so provide more storage"),
            Some(number) if code::DENIED.contains(&number) => {
                (ErrorKind::Obstacle, "; grant the account the missing privilege")
            }
            Some(_) => (ErrorKind::Statement, ""),
        };
        let cause = match error.code {
            Some(code::SYNTAX) => format!("MySQL error {} (syntax that this server does not accept)", code::SYNTAX),
            Some(number) if !quote_server => format!("MySQL error {number}"),
            _ => error.message.trim_end_matches('.').to_owned(),
        };
        Self { kind, code: error.code, message: format!("failed to {action}: {cause}{fix}") }
    }

    /// Checks whether another attempt can succeed, on the server that is the primary by then.
    pub fn is_transient(&self) -> bool {
        matches!(self.kind, ErrorKind::Connection | ErrorKind::Busy | ErrorKind::SchemaChanged)
            || self.is(code::DEMOTED)
    }

    pub(crate) fn is(&self, codes: &[u16]) -> bool {
        self.code.is_some_and(|code| codes.contains(&code))
    }

    /// Adds a fix to the error of a rejected statement.
    pub(crate) fn with_fix(self, fix: &str) -> Self {
        match self.kind {
            ErrorKind::Statement => Self { message: format!("{}; {fix}", self.message), ..self },
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(code: u16, message: &str) -> SessionError {
        let error = mysql_async::ServerError { code, message: message.to_owned(), state: "HY000".to_owned() };
        mysql_async::Error::Server(error).into()
    }

    #[test]
    fn server_message_is_omitted_where_it_can_quote_a_value() {
        let duplicate = Error::failed("load a.b", &server(1062, "Duplicate entry 'secret'"), false);
        assert_eq!(duplicate.message, "failed to load a.b: MySQL error 1062");
        let syntax = Error::failed("create a.b", &server(1064, "near 'secret'"), true);
        assert_eq!(syntax.message, "failed to create a.b: MySQL error 1064 (syntax that this server does not accept)");
        assert!(Error::failed("create a.b", &server(1273, "Unknown collation"), true).message.contains("collation"));
    }
}
