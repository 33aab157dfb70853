//! In-memory stages of a recovery, which are more detailed than the persisted phase.

use super::Phase;

/// Current stage of the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Begin,
    Fence,
    Promote,
    Route,
    Complete,
    /// The record is being handed off to a Job.
    Leave,
    /// Stopped receivers are being restarted, without a promotion. The record then ends in this phase.
    Restore(Phase),
    /// The old primary is being made writable again. `Restore` follows.
    Reopen,
    Done,
}

/// Next step in the promotion of the chosen server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Winner {
    /// Apply the relay log.
    Drain,
    /// Take the promotion lock.
    Claim,
    /// Enable the source side of semi-sync.
    SemiSync,
    /// Write the epoch row.
    Epoch,
    /// Make the server writable for clients.
    Unfence,
}
