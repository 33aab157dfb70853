//! The failures of backups, archiving and restores.

use std::{fmt, io};

use baton_mysql::local::SqlError;
use serde::{Deserialize, Serialize};

/// Result of an operation on a repository.
pub type Result<T> = std::result::Result<T, Error>;

/// Kind of failure. The variant's name becomes the `reason` of a status condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// The repository's settings, its key or the image cannot be used.
    InvalidSettings,
    /// The object store is unreachable or refuses a request.
    RepositoryUnavailable,
    /// A newer version of Baton has written the repository.
    UnsupportedFormat,
    /// An object is missing, truncated or corrupt.
    RepositoryDamaged,
    /// This backup cannot be restored, but an older one may.
    BackupUnusable,
    /// No backup, with the archive, can restore the requested moment.
    TargetUnreachable,
    /// The cluster's servers cannot be read.
    SourceUnavailable,
    /// The local volume or the local `mysqld` has failed.
    LocalFailure,
    /// A kind that a newer version reports.
    #[serde(other)]
    Unknown,
}

impl Kind {
    /// Creates an error of this kind.
    pub fn error(self, message: impl Into<String>) -> Error {
        Error { kind: self, message: message.into() }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A failure, with a message that says what failed and what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// Kind of the failure.
    pub kind: Kind,
    /// Description without secrets.
    pub message: String,
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        // The tar crate hides the operating system's error in the source.
        let cause = anyhow::Chain::new(&error).skip(1).next_back();
        Kind::LocalFailure.error(cause.map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}")))
    }
}

impl From<tokio::task::JoinError> for Error {
    fn from(error: tokio::task::JoinError) -> Self {
        Kind::LocalFailure.error(error.to_string())
    }
}

impl From<SqlError> for Error {
    fn from(error: SqlError) -> Self {
        Kind::LocalFailure.error(error.message)
    }
}
