//! The kinds of recovery, and how a `MysqlFailover` record stores its kind.

use super::{FORCED, SWITCHOVER};
use crate::diagnose::analysis::Code;

/// The kind of a recovery. A `MysqlFailover` record stores it in `cause.analysis`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryKind {
    /// Baton replaces a server that it found dead.
    Dead,
    /// Baton replaces a primary that responds but cannot commit.
    Stalled,
    /// Baton makes a read-only primary writable again, without choosing another server.
    Reopen,
    /// A user forces a failover.
    Forced,
    /// A user replaces a healthy primary.
    Switchover,
}

impl RecoveryKind {
    /// Returns the kind of a recovery whose `cause.analysis` is `analysis`.
    pub fn of(analysis: &str) -> Self {
        match analysis {
            FORCED => Self::Forced,
            SWITCHOVER => Self::Switchover,
            _ if analysis == Code::StalledPrimary.name() => Self::Stalled,
            _ if analysis == Code::NoWritablePrimary.name() => Self::Reopen,
            _ => Self::Dead,
        }
    }

    /// Checks whether a user requested the recovery.
    pub fn is_requested(self) -> bool {
        matches!(self, Self::Forced | Self::Switchover)
    }
}
