//! Classifies driver errors. Failover decisions depend on whether a server's process is gone, is unresponsive, or is
//! alive but rejects the request, so this distinction is made in one place.

use std::io::ErrorKind;

use mysql_async::{DriverError, Error, IoError};
use rustls::{AlertDescription, CertificateError};

use super::dialect;
use baton_core::model::{
    observation::{Failure, FailureKind},
    time::Mono,
};

/// Maximum length of an error message, in characters.
const MESSAGE_MAX: usize = 300;
/// MySQL error number of an unhandled `SIGNAL` statement.
const ER_SIGNAL_EXCEPTION: u16 = 1644;

/// Error from connecting to a server or running a statement on it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SessionError {
    /// Classification of the failure.
    pub kind: FailureKind,
    /// MySQL error number, if the server returned one.
    pub code: Option<u16>,
    /// Error message, truncated and without secrets.
    pub message: String,
    /// Number of statements in the batch that completed before the error.
    pub answered: usize,
    /// The reason why a connection failed, if a caller must distinguish it from others of the same `kind`.
    pub cause: Option<Cause>,
}

/// A reason why a connection attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The host did not accept the TCP connection.
    Refused,
    /// The server offers no TLS.
    NoTls,
    /// The server offers only TLS versions before 1.2.
    OldTls,
    /// The server's certificate has no `subjectAltName`.
    CertificateWithoutNames,
    /// The server's certificate is valid only for other names.
    CertificateForOtherNames,
}

impl SessionError {
    /// Creates a timeout error. `label` names the request, as a statement (`STOP REPLICA`) or a noun phrase.
    pub fn silent(label: &str, waited_ms: u64) -> Self {
        Self::new(FailureKind::Silent, &format!("no response to {label} within {waited_ms} ms"))
    }

    /// Creates an error of the given kind, without a MySQL error number.
    pub fn new(kind: FailureKind, message: &str) -> Self {
        Self { kind, code: None, message: shorten(message), answered: 0, cause: None }
    }

    /// Removes the server's message, which may quote a statement that contains a secret.
    pub fn without_server_message(self) -> Self {
        let code = self.code.unwrap_or_default();
        Self {
            message: format!("error {code}: the server's message is omitted because it may contain a password"),
            ..self
        }
    }

    /// Returns whether the statement reached the server after its deadline on the server's clock, and so had no effect
    /// ([`dialect::deadline_guard`]).
    pub fn came_too_late(&self) -> bool {
        self.code == Some(dialect::TOO_LATE) && self.answered == 0
    }

    /// Returns whether the account lacks a privilege, or the requested table, variable or feature is unavailable.
    pub fn lacks_privilege(&self) -> bool {
        // Access denied to a database, table, column, global operation, routine or another user's connection; unknown
        // table (two codes); unknown variable; unsupported feature.
        matches!(self.code, Some(1044 | 1142 | 1143 | 1227 | 1370 | 1095 | 1109 | 1146 | 1193 | 1235))
    }

    /// Returns the `MESSAGE_TEXT` of a `SIGNAL` statement, if that is what raised the error.
    pub fn signal_text(&self) -> Option<&str> {
        let code = self.code.filter(|code| *code == ER_SIGNAL_EXCEPTION)?;
        self.message.strip_prefix(&code_prefix(code))
    }

    /// Returns whether the connection ended without a refusal by the host. That is no evidence of a dead process: a
    /// sidecar or a TCP proxy accepts and closes a connection whenever it cannot reach the server.
    pub(crate) fn is_disconnect(&self) -> bool {
        self.kind == FailureKind::Refused && self.cause != Some(Cause::Refused)
    }

    /// Converts the error to a `Failure`, the form in which `baton_core` stores a failed probe. A closed connection
    /// counts as a missing response there.
    pub fn failure(&self, at: Mono) -> Failure {
        let kind = if self.is_disconnect() { FailureKind::Silent } else { self.kind };
        Failure { at, kind, message: self.message.clone() }
    }
}

impl From<Error> for SessionError {
    fn from(error: Error) -> Self {
        match &error {
            Error::Server(server) => Self {
                kind: server_kind(server.code),
                code: Some(server.code),
                message: shorten(&format!("{}{}", code_prefix(server.code), server.message)),
                answered: 0,
                cause: None,
            },
            Error::Io(IoError::Io(io)) => Self { cause: io_cause(io), ..Self::new(io_kind(io), &io_message(io)) },
            Error::Io(IoError::Tls(tls)) => Self::new(FailureKind::Tls, &format!("TLS error: {tls}")),
            Error::Driver(driver) => Self {
                cause: matches!(driver, DriverError::NoClientSslFlagFromServer).then_some(Cause::NoTls),
                ..Self::new(driver_kind(driver), &driver_message(driver))
            },
            Error::Other(other) => {
                Self::new(FailureKind::NotMysql, &format!("the response is not valid MySQL protocol: {other}"))
            }
            Error::Url(_) => Self::new(FailureKind::Address, "invalid server address"),
        }
    }
}

/// Whether the driver refused a packet for its size. The connection is unusable then. The driver does not export the type
/// of this error, so its text is compared.
pub(crate) fn is_oversized(error: &Error) -> bool {
    matches!(error, Error::Io(_)) && error.to_string().contains("larger than max_allowed_packet")
}

/// Returns the text that precedes the server's own message in [`SessionError::message`].
fn code_prefix(code: u16) -> String {
    format!("error {code}: ")
}

/// Classifies a MySQL or MariaDB error number.
fn server_kind(code: u16) -> FailureKind {
    match code {
        // Access denied (three codes), host not allowed, authentication plugin unknown to the client or the server,
        // password expired (two codes), account locked (MySQL, MariaDB).
        1044 | 1045 | 1698 | 1130 | 1251 | 1524 | 1820 | 1862 | 3118 | 4151 => FailureKind::Credentials,
        // Too many connections (overall, per user, by resource limit), out of memory, host blocked, cannot create a
        // thread.
        1040 | 1203 | 1226 | 1041 | 1129 | 1135 => FailureKind::Saturated,
        // The server requires TLS (`require_secure_transport`).
        3159 => FailureKind::Tls,
        _ => FailureKind::Statement,
    }
}

fn tls_error(io: &std::io::Error) -> Option<&rustls::Error> {
    io.get_ref()?.downcast_ref()
}

fn io_cause(io: &std::io::Error) -> Option<Cause> {
    match tls_error(io) {
        None if io.kind() == ErrorKind::ConnectionRefused => Some(Cause::Refused),
        Some(rustls::Error::PeerIncompatible(_) | rustls::Error::AlertReceived(AlertDescription::ProtocolVersion)) => {
            Some(Cause::OldTls)
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })) => {
            Some(if presented.is_empty() { Cause::CertificateWithoutNames } else { Cause::CertificateForOtherNames })
        }
        _ => None,
    }
}

fn io_kind(io: &std::io::Error) -> FailureKind {
    if tls_error(io).is_some() {
        return FailureKind::Tls;
    }
    match io.kind() {
        ErrorKind::TimedOut | ErrorKind::WouldBlock => FailureKind::Silent,
        ErrorKind::HostUnreachable
        | ErrorKind::NetworkUnreachable
        | ErrorKind::AddrNotAvailable
        | ErrorKind::NotFound => FailureKind::Address,
        // The driver reports malformed packets, such as another service's banner, as `Other`.
        ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::Other => FailureKind::NotMysql,
        _ => FailureKind::Refused,
    }
}

fn io_message(io: &std::io::Error) -> String {
    if let Some(tls) = tls_error(io) {
        return tls_message(tls);
    }
    match io.kind() {
        ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => Failure::CLOSED.to_owned(),
        _ => io.to_string(),
    }
}

/// Describes a TLS error without timestamps, so that the message is the same for every attempt.
fn tls_message(tls: &rustls::Error) -> String {
    match tls {
        rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "the server's certificate has expired".to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        ) => "the server's certificate is not valid yet".to_owned(),
        other => other.to_string(),
    }
}

fn driver_kind(driver: &DriverError) -> FailureKind {
    match driver {
        DriverError::ConnectionClosed | DriverError::PoolDisconnected => FailureKind::Refused,
        DriverError::UnknownAuthPlugin { .. }
        | DriverError::CleartextPluginDisabled
        | DriverError::MysqlOldPasswordDisabled => FailureKind::Credentials,
        DriverError::NoClientSslFlagFromServer => FailureKind::Tls,
        _ => FailureKind::NotMysql,
    }
}

fn driver_message(driver: &DriverError) -> String {
    match driver {
        DriverError::ConnectionClosed => Failure::CLOSED.to_owned(),
        DriverError::NoClientSslFlagFromServer => "the server does not support TLS".to_owned(),
        DriverError::UnknownAuthPlugin { name } => unsupported_plugin(name),
        DriverError::CleartextPluginDisabled => unsupported_plugin("mysql_clear_password"),
        DriverError::MysqlOldPasswordDisabled => unsupported_plugin("mysql_old_password"),
        // The other variants include raw packets or values, which could contain anything.
        _ => "the response is not valid MySQL protocol".to_owned(),
    }
}

fn unsupported_plugin(name: &str) -> String {
    format!(
        "the account uses the unsupported authentication plugin {name:?}; \
         use caching_sha2_password, mysql_native_password, ed25519 or parsec"
    )
}

/// Converts a message to one line and truncates it.
fn shorten(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MESSAGE_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(code: u16, message: &str) -> SessionError {
        let error = mysql_async::ServerError { code, message: message.to_owned(), state: "HY000".to_owned() };
        Error::Server(error).into()
    }

    #[test]
    fn mysql_error_numbers_map_to_failure_kinds() {
        for (code, kind) in [
            (1045, FailureKind::Credentials),
            (1698, FailureKind::Credentials),
            (1862, FailureKind::Credentials),
            (3118, FailureKind::Credentials),
            (1040, FailureKind::Saturated),
            (1203, FailureKind::Saturated),
            (1226, FailureKind::Saturated),
            (3159, FailureKind::Tls),
            (1053, FailureKind::Statement),
            (3032, FailureKind::Statement),
            (1227, FailureKind::Statement),
        ] {
            assert_eq!(server(code, "x").kind, kind, "{code}");
            assert!(server(code, "x").kind.alive(), "{code}");
        }
    }

    #[test]
    fn only_a_signal_has_a_signal_text() {
        assert_eq!(server(1644, "stale epoch").signal_text(), Some("stale epoch"));
        assert_eq!(server(1064, "syntax error").signal_text(), None);
    }

    #[test]
    fn only_a_refused_connection_shows_a_dead_process() {
        use ErrorKind::{ConnectionReset, OutOfMemory, PermissionDenied, TimedOut, UnexpectedEof};
        let io = |kind: ErrorKind| SessionError::from(Error::from(std::io::Error::from(kind))).failure(Mono(0)).kind;
        assert_eq!(io(ErrorKind::ConnectionRefused), FailureKind::Refused);
        for kind in [ConnectionReset, UnexpectedEof, TimedOut, PermissionDenied, OutOfMemory] {
            assert_eq!(io(kind), FailureKind::Silent, "{kind}");
        }
        assert_eq!(io(ErrorKind::HostUnreachable), FailureKind::Address);
        let closed = SessionError::from(Error::Driver(DriverError::ConnectionClosed)).failure(Mono(0));
        assert_eq!((closed.kind, closed.shown()), (FailureKind::Silent, "connection closed"));
    }

    /// If the message included the time of the attempt, every attempt would cause a write to the API server.
    #[test]
    fn expired_certificate_message_has_no_timestamp() {
        let expired = |second| {
            let at = |second| rustls::pki_types::UnixTime::since_unix_epoch(std::time::Duration::from_secs(second));
            let expired = CertificateError::ExpiredContext { time: at(second), not_after: at(1) };
            SessionError::from(Error::from(std::io::Error::other(rustls::Error::InvalidCertificate(expired))))
        };
        assert_eq!(expired(10), expired(11));
        let actual = (expired(10).kind, expired(10).message.as_str() == "the server's certificate has expired");
        assert_eq!(actual, (FailureKind::Tls, true));
    }

    #[test]
    fn tls_failures_that_callers_distinguish_have_a_cause() {
        let cause = |tls: rustls::Error| SessionError::from(Error::from(std::io::Error::other(tls))).cause;
        let valid_for = |presented: Vec<String>| {
            let expected = "db.example".try_into().unwrap();
            cause(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { expected, presented }))
        };
        assert_eq!(valid_for(Vec::new()), Some(Cause::CertificateWithoutNames));
        assert_eq!(valid_for(vec!["other.example".to_owned()]), Some(Cause::CertificateForOtherNames));
        assert_eq!(cause(rustls::Error::AlertReceived(AlertDescription::ProtocolVersion)), Some(Cause::OldTls));
        assert_eq!(cause(rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)), None);
        assert_eq!(SessionError::from(Error::Driver(DriverError::NoClientSslFlagFromServer)).cause, Some(Cause::NoTls));
    }

    #[test]
    fn a_long_or_hostile_message_is_one_short_line() {
        let error = server(1064, &"line\nbell\u{7}".repeat(100));
        assert_eq!(error.message.chars().count(), MESSAGE_MAX);
        assert!(!error.message.chars().any(char::is_control));
    }
}
