//! The mark of a recovery that cannot continue until a server responds or a user intervenes. Records store the mark as
//! a prefix of their message, so the prefix is part of the stored format.

const PREFIX: &str = "blocked: ";

/// Returns the message of a recovery that is blocked for `reason`.
pub(super) fn blocked_message(reason: &str) -> String {
    format!("{PREFIX}{reason}")
}

/// Returns the reason in a record's `message` if the recovery is blocked.
#[must_use]
pub fn blocked_reason(message: &str) -> Option<&str> {
    message.strip_prefix(PREFIX)
}
