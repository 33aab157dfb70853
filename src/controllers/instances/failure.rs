//! The failures of a reconciliation, and the classification of the API server's errors.

use crate::{
    controllers::shared::Shared,
    core::instances::{
        cause::{Cause, Problem},
        plan::Step,
    },
    k8s::deadline::CallError,
};

/// Failure of a reconciliation.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// A failure that a user must fix. It is reported in the status.
    #[error(transparent)]
    Lasting(#[from] Problem),
    /// A failure that a retry is expected to fix.
    #[error("{0}")]
    Transient(String),
    /// A lost compare-and-swap. A user cannot fix it, so it is never reported in the status.
    #[error("{0}")]
    Conflict(String),
}

impl Failure {
    /// Checks whether `step` has exceeded a ResourceQuota that retained claims use too.
    pub(super) fn is_storage_quota(&self, step: &Step) -> bool {
        matches!(step, Step::CreateClaim(_) | Step::Expand(..))
            && matches!(self, Self::Lasting(problem) if problem.cause == Cause::QuotaExceeded)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let message = error.to_string();
        let cause = match Denial::of(&error) {
            _ if error.is_conflict() => return Self::Conflict(message),
            _ if !error.is_refusal() || error.is_not_found() => return Self::Transient(message),
            _ if error.is_already_exists() => Cause::NameConflict,
            Some(Denial::QuotaExceeded | Denial::QuotaUnmet) => Cause::QuotaExceeded,
            Some(Denial::NoExpansion) | None => Cause::RequestRejected,
        };
        Problem::new(cause, message).into()
    }
}

/// The reason why an admission controller has denied a request. The API server reports it only as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Denial {
    /// A ResourceQuota is used up.
    QuotaExceeded,
    /// A ResourceQuota denies the object for another reason, such as a missing limit.
    QuotaUnmet,
    /// The StorageClass of a claim does not allow expansion.
    NoExpansion,
}

impl Denial {
    pub(super) fn of(error: &CallError) -> Option<Self> {
        let message = error.to_string();
        match () {
            () if message.contains("exceeded quota") => Some(Self::QuotaExceeded),
            () if error.is_forbidden() && message.contains("must support resize") => Some(Self::NoExpansion),
            () if message.contains(" quota") => Some(Self::QuotaUnmet),
            () => None,
        }
    }
}

/// Fails if this operator replica has lost the Lease since the reconciliation began.
pub(super) fn check_leadership(shared: &Shared) -> Result<(), Failure> {
    if !shared.leads() {
        return Err(Failure::Transient("this operator replica is no longer the leader".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quota_that_refuses_a_claim_frees_retained_claims() {
        let failure = |cause, message: &str| Failure::from(Problem::new(cause, message));
        assert!(failure(Cause::QuotaExceeded, "").is_storage_quota(&Step::CreateClaim(1)));
        assert!(failure(Cause::QuotaExceeded, "").is_storage_quota(&Step::Expand(1, 1)));
        assert!(!failure(Cause::QuotaExceeded, "Claim").is_storage_quota(&Step::CreatePod(1)));
        assert!(!failure(Cause::RequestRejected, "Claim").is_storage_quota(&Step::CreateClaim(1)));
    }
}
