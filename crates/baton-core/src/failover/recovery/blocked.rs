//! The mark of a recovery that cannot continue until a server responds or a user intervenes. A `MysqlFailover` record
//! stores the mark as a prefix of its message, so the prefix is part of the stored format.

use super::machine::{Effect, Machine};

const PREFIX: &str = "blocked: ";

/// Returns the message of a recovery that is blocked for `reason`.
fn blocked_message(reason: &str) -> String {
    format!("{PREFIX}{reason}")
}

/// Returns the reason in the `message` of a `MysqlFailover` record if the recovery is blocked.
#[must_use]
pub fn blocked_reason(message: &str) -> Option<&str> {
    message.strip_prefix(PREFIX)
}

impl Machine {
    /// Marks the recovery as blocked for `reason`, and persists the `MysqlFailover` record if that changes its message.
    pub(super) fn mark_blocked(&mut self, reason: &str, effects: &mut Vec<Effect>) {
        let message = blocked_message(reason);
        if self.record.message != message {
            self.record.message = message;
            effects.push(Effect::Save);
        }
    }
}
