//! `kubectl baton`: what people ask about their clusters and have done to them, through the API server alone.
//!
//! One file a command. What it says is made by pure functions of resources and the time, so that tests compare whole
//! texts; the thin rest reads, writes and waits, with a [`Session`] that tests can stand in for.

pub mod ack;
mod anonymous;
pub mod doctor;
pub mod explain;
pub mod failover;
mod follow;
pub mod history;
mod live;
mod log_line;
pub mod logs;
pub mod maintenance;
mod named;
pub mod output;
pub mod pause;
mod reader;
mod redact;
pub mod report;
pub mod session;
pub mod simulate;
mod spec;
pub mod status;
pub mod switchover;
mod table;
#[cfg(test)]
mod tests;
pub mod topology;

pub use output::Output;
pub use session::{Access, Session, Target, Terminal};

use std::{io, time::Duration};

use crate::k8s::deadline::CallError;

/// How a command ended, for its exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// What was asked for is done.
    Done,
    /// It was begun and came to nothing.
    Failed,
    /// Nothing was changed.
    Refused,
    /// It goes on; nobody waits for it any more.
    TimedOut,
    /// The same, by Ctrl-C.
    Interrupted,
}

impl Ended {
    /// The exit code, as `--help` and docs/kubectl-baton.md tell it.
    #[must_use]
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

/// Whether and how long a command waits for what it asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wait {
    /// It does.
    pub wait: bool,
    /// At most so long; `None`: until it ends.
    pub timeout: Option<Duration>,
}

/// Why a command cannot do what it is asked to.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// There is no way to the API server.
    #[error("cannot use the kubeconfig: {0}")]
    Kubeconfig(String),
    /// The API server does not do it.
    #[error(transparent)]
    Call(#[from] CallError),
    /// It is not there.
    #[error("there is no {kind} {name} in namespace {namespace}")]
    Missing {
        /// Its kind.
        kind: String,
        /// Its name.
        name: String,
        /// Where it was looked for.
        namespace: String,
    },
    /// What is registered of a cluster stays as it is.
    #[error("{0}")]
    Registration(String),
    /// Nobody is there to be asked.
    #[error(
        "no pod of the operator has the labels {0}: --operator-selector and --operator-namespace say where it runs"
    )]
    Silent(String),
    /// It cannot be meant so.
    #[error("{0}")]
    Usage(String),
    /// What was to be said, or the bundle, cannot be written.
    #[error("cannot write: {0}")]
    Write(#[from] io::Error),
    /// A resource has no text; a defect of this program.
    #[error("cannot express the resource: {0}")]
    Format(String),
}

impl Fault {
    /// The exit code.
    #[must_use]
    pub const fn code(&self) -> u8 {
        if matches!(self, Self::Usage(_)) { 2 } else { 1 }
    }
}
