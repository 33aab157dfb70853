//! The ways in which a probe can fail, and what each implies about the server.

use serde::{Deserialize, Serialize};

use crate::model::time::Mono;

/// The kind of a probe failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureKind {
    /// The connection was refused. No process serves the port.
    Refused,
    /// The probe timed out, or its connection was closed. The server may be hung, unreachable or just slow.
    Silent,
    /// The server rejected the user or password, so it is alive.
    Credentials,
    /// The server has too many connections, so it is alive.
    Saturated,
    /// The TLS handshake or certificate verification failed, so the server is alive.
    Tls,
    /// The port is served by something that does not speak the MySQL protocol.
    NotMysql,
    /// The host name does not resolve, or there is no route to the host.
    Address,
    /// The server rejected a statement of the probe (missing privilege, shutdown or offline mode), so it is alive.
    Statement,
}

impl FailureKind {
    /// Returns whether a process responded, in which case the server must not be treated as dead.
    pub fn alive(self) -> bool {
        !matches!(self, Self::Refused | Self::Silent | Self::Address)
    }

    /// Returns the reason to use in status conditions.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Refused => "ConnectionRefused",
            Self::Silent => "NoAnswer",
            Self::Credentials => "WrongCredentials",
            Self::Saturated => "TooManyConnections",
            Self::Tls => "TlsMismatch",
            Self::NotMysql => "NotMysql",
            Self::Address => "UnknownHost",
            Self::Statement => "StatementRefused",
        }
    }

    /// Returns a troubleshooting hint for users.
    pub fn hint(self) -> &'static str {
        match self {
            Self::Refused => "check that MySQL is running and listens on this port",
            Self::Silent => {
                "check whether the server hangs or waits for reverse DNS (set skip_name_resolve), or a firewall, proxy or service mesh \
                 blocks the connection"
            }
            Self::Credentials => {
                "check the Secret in spec.credentials, and that the account may connect from the operator's pods"
            }
            Self::Saturated => "raise max_connections, or close unneeded connections",
            Self::Tls => "check spec.tls and the server's certificates",
            Self::NotMysql => "check the port, because the service that listens on it is not MySQL",
            Self::Address => "check the host name and the network, or list the server by its IP address",
            Self::Statement => "check the privileges of Baton's MySQL account",
        }
    }
}

/// A failed probe.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Time of the failure.
    pub at: Mono,
    /// Kind of the failure.
    pub kind: FailureKind,
    /// Error message, without secrets.
    pub message: String,
}

impl Failure {
    /// Message of a connection that the peer accepted and then closed.
    pub const CLOSED: &str = "connection closed";

    /// Returns the message to show to users. Timeouts and address errors get a fixed text, because successive attempts
    /// differ in the step that fails and in its duration, and the shown text should stay stable.
    pub fn shown(&self) -> &str {
        match self.kind {
            FailureKind::Silent if self.message != Self::CLOSED => "no response within the timeout",
            FailureKind::Address => "the host name does not resolve, or there is no route to the host",
            _ => &self.message,
        }
    }
}
