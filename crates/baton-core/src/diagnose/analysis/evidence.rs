//! Evidence for a diagnosis: short sentences that state what was observed on which server, and when (I11).
//!
//! Text from servers is untrusted. Errors of replication threads are quoted by number only. Errors of failed probes are
//! stripped of control characters and truncated.

use serde::{Deserialize, Serialize};

use crate::model::{
    id::ServerAddr,
    observation::{Channel, Failure, FailureKind, Receiver},
    snapshot::ServerState,
    time::Mono,
};

/// Maximum length of a quoted error message, in characters.
const REASON_LEN_MAX: usize = 160;

/// One observation that supports a diagnosis.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Evidence {
    /// The server that was probed.
    pub server: ServerAddr,
    /// The observation, as a sentence without a final period.
    pub saw: String,
    /// Time of the observation.
    pub at: Mono,
}

impl Evidence {
    pub(crate) fn new(server: &ServerAddr, at: Mono, saw: impl Into<String>) -> Self {
        Self { server: server.clone(), saw: saw.into(), at }
    }

    /// Describes a failed attempt to open a new connection.
    pub(super) fn new_connection(server: &ServerAddr, failure: &Failure) -> Self {
        Self::new(server, failure.at, format!("did not accept a new connection: {}", reason(failure)))
    }

    /// Describes a failed probe, without the count of consecutive failures.
    pub(super) fn of_one_failure(server: &ServerAddr, failure: &Failure) -> Self {
        Self::new(server, failure.at, describe_failure(failure, ""))
    }

    /// Describes the latest failed probe of a server, with the count of consecutive failures.
    pub(super) fn of_failure(server: &ServerAddr, state: &ServerState) -> Vec<Self> {
        let saw = |failure: &Failure| Self::new(server, failure.at, failed(failure, state.failures));
        state.failure.as_ref().map(saw).into_iter().collect()
    }
}

fn failed(failure: &Failure, failures: u32) -> String {
    let times = if failures == 1 { " (1 failed probe)".to_owned() } else { format!(" ({failures} failed probes)") };
    describe_failure(failure, &times)
}

fn describe_failure(failure: &Failure, times: &str) -> String {
    let what = match failure.kind {
        FailureKind::Refused => "refuses connections",
        FailureKind::Silent => "does not respond to probes",
        FailureKind::Address => "is unreachable because its host name does not resolve or has no route",
        FailureKind::Credentials => "is running but rejects Baton's user name or password",
        FailureKind::Saturated => "is running but has reached max_connections",
        FailureKind::Tls => "is running but the TLS handshake fails",
        FailureKind::NotMysql => "accepts connections but does not speak the MySQL protocol",
        FailureKind::Statement => "is running but rejects Baton's monitoring queries",
    };
    let reason = reason(failure);
    if reason.is_empty() { format!("{what}{times}") } else { format!("{what}{times}: {reason}") }
}

fn reason(failure: &Failure) -> String {
    failure.message.chars().filter(|c| !c.is_control()).take(REASON_LEN_MAX).collect()
}

/// Describes the state of a channel's receiver.
pub(super) fn receiver(channel: &Channel) -> String {
    let error = channel.receiver_error.as_ref().map(|error| format!(" (error {})", error.code));
    let error = error.unwrap_or_default();
    match channel.receiver {
        Receiver::Running => "has a running receiver thread".to_owned(),
        Receiver::Connecting => format!("has a receiver thread that is trying to connect{error}"),
        Receiver::Stopped => format!("has a stopped receiver thread{error}"),
    }
}

/// Describes why a channel does not replicate. Returns `None` if both threads run.
pub(super) fn not_replicating(channel: &Channel) -> Option<String> {
    if channel.receiver != Receiver::Running {
        return Some(receiver(channel));
    }
    let error = channel.applier_error.as_ref().map(|error| format!(" (error {})", error.code));
    (!channel.applier_running).then(|| format!("has a stopped applier thread{}", error.unwrap_or_default()))
}
