//! The reason why a user or database is not ready. `docs/users.md` lists the condition reasons.

use crate::{core::report::reason::Reason, k8s::deadline::CallError};

/// A failed reconciliation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    /// Condition reason in CamelCase.
    pub(super) reason: &'static str,
    /// Condition message. It never contains a password.
    pub(super) message: String,
    /// Whether a user has to act. Otherwise the reconciliation is retried soon.
    pub(super) stalled: bool,
}

impl Problem {
    /// Creates a problem that can clear without user action.
    pub(super) fn waiting(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), stalled: false }
    }

    /// Creates a problem that a user has to fix.
    pub(super) fn stalled(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), stalled: true }
    }
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        if error.is_refusal() && !error.is_conflict() && !error.is_already_exists() {
            Self::stalled("ApiRefused", error.to_string())
        } else {
            Self::waiting(Reason::ApiUnavailable.name(), error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn object_is_stalled_only_by_an_api_error_that_a_retry_cannot_fix() {
        for (code, reason, stalled) in [
            (403, "Forbidden", true),
            (422, "Invalid", true),
            (409, "Conflict", false),
            (409, "AlreadyExists", false),
            (429, "TooManyRequests", false),
            (503, "ServiceUnavailable", false),
        ] {
            let error = kube::Error::Api(Status::failure("failed", reason).with_code(code).boxed());
            assert_eq!(Problem::from(CallError::Api { what: "create the Secret", error }).stalled, stalled, "{reason}");
        }
        assert!(!Problem::from(CallError::Timeout { what: "create the Secret", ms: 5000 }).stalled);
    }
}
