//! The mark of a recovery that cannot continue until a server responds or a user intervenes. A `MysqlFailover` record
//! stores the mark as a prefix of its message, so the prefix is part of the stored format.

use super::{
    Phase,
    machine::{Effect, Machine},
};

const PREFIX: &str = "blocked: ";
/// End of the message of a recovery that leaves the cluster without a writable primary.
const REMEDY: &str = "; to compare the servers and choose a primary, run `kubectl baton recover`";

/// Returns `reason` followed by the command with which a user resolves it.
pub(super) fn with_remedy(reason: &str) -> String {
    format!("{reason}{REMEDY}")
}

/// Returns the message of a `MysqlFailover` record without the command that resolves it.
pub fn without_remedy(message: &str) -> &str {
    message.strip_suffix(REMEDY).unwrap_or(message)
}

/// Returns the message of a recovery that is blocked for `reason`.
fn blocked_message(reason: &str) -> String {
    format!("{PREFIX}{reason}{REMEDY}")
}

/// Returns the reason in the `message` of a `MysqlFailover` record if the recovery is blocked.
pub fn blocked_reason(message: &str) -> Option<&str> {
    without_remedy(message).strip_prefix(PREFIX)
}

impl Machine {
    /// Returns the message of a recovery that is aborted in `phase` for `reason`. A refusal names the remedy, unless
    /// the old primary keeps serving.
    pub(super) fn abort_message(&self, phase: Phase, reason: String) -> String {
        let serves = self.record.cause.is_switchover() || self.old.writable.is_some() || self.old_must_be_reopened();
        if phase == Phase::Refused && !serves { with_remedy(&reason) } else { reason }
    }

    /// Marks the recovery as blocked for `reason`, and persists the `MysqlFailover` record if that changes its message.
    pub(super) fn mark_blocked(&mut self, reason: &str, effects: &mut Vec<Effect>) {
        let message = blocked_message(reason);
        if self.record.message != message {
            self.record.message = message;
            effects.push(Effect::Save);
        }
    }
}
