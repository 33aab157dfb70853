//! The commands of `kubectl baton`, one module each. They connect only to the Kubernetes API server.
//!
//! Output is rendered by pure functions of the resources and the current time, so tests can compare it in full. All I/O
//! goes through a [`Session`], which tests construct with a fake API server and terminal.

pub mod ack;
mod anonymize;
mod backup;
pub mod cli;
pub mod doctor;
pub mod explain;
pub mod failover;
mod follow;
pub mod history;
mod hooks;
mod live;
mod load;
mod log_line;
pub mod logs;
pub mod maintenance;
pub mod output;
pub mod pause;
mod port_forward;
mod presence;
mod reader;
mod recover;
mod redact;
pub mod report;
mod resolve;
mod restore;
mod rollout;
pub mod session;
pub mod simulate;
mod spec;
mod sql;
mod standby;
pub mod status;
pub mod switchover;
mod table;
#[cfg(test)]
mod tests;
pub mod topology;

pub use output::Output;
pub use session::{Access, Session, Target, Terminal};

use std::{io, time::Duration};

use baton_client::deadline::CallError;

/// Outcome of a command, which determines its exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The command succeeded.
    Done,
    /// The requested action failed or was rolled back, or `doctor` found problems.
    Failed,
    /// The request was refused, and nothing was changed.
    Refused,
    /// The wait timed out. The requested action continues.
    TimedOut,
    /// The user pressed Ctrl-C during the wait. The requested action continues.
    Interrupted,
}

impl CommandOutcome {
    /// Returns the exit code, as documented in `--help` and docs/kubectl-baton.md.
    pub const fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Refused => 3,
            Self::TimedOut => 4,
            Self::Interrupted => 130,
        }
    }
}

/// Whether and how long a command waits for the operator to process the action that it requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wait {
    /// Whether to wait.
    pub wait: bool,
    /// Maximum time to wait. `None` means no limit.
    pub timeout: Option<Duration>,
}

/// Error of a plugin command.
#[derive(Debug, thiserror::Error)]
pub enum PluginError {
    /// No API client could be created from the kubeconfig.
    #[error("failed to load the kubeconfig: {0}")]
    Kubeconfig(String),
    /// A request to the API server failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The named resource does not exist.
    #[error("{kind} {name} not found in namespace {namespace}")]
    Missing {
        /// Kind of the resource.
        kind: String,
        /// Name of the resource.
        name: String,
        /// Namespace that was searched.
        namespace: String,
    },
    /// The cluster's `MysqlRegistration` could not be updated.
    #[error("{0}")]
    Registration(String),
    /// No operator pod matches this label selector.
    #[error("no operator pod matches the selector {0}; set --operator-selector or --operator-namespace")]
    Silent(String),
    /// The arguments are invalid or ambiguous.
    #[error("{0}")]
    Usage(String),
    /// Writing the output or the support bundle failed.
    #[error("failed to write the output: {0}")]
    Write(#[from] io::Error),
    /// A resource could not be serialized, or the operator's response could not be parsed.
    #[error("failed to encode or decode data: {0}")]
    Format(String),
}

impl PluginError {
    /// Returns the exit code: 2 for a usage error, otherwise 1.
    pub const fn code(&self) -> u8 {
        if matches!(self, Self::Usage(_)) { 2 } else { 1 }
    }
}
