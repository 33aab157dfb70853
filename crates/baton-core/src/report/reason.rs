//! The condition reasons that Baton's own logic depends on. Statuses store a reason by its name.

/// A reason of a condition or a prediction. `docs/conditions.md` lists all reasons, including those that are only
/// reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// Automatic recoveries are disabled for all clusters.
    AllPaused,
    /// The Kubernetes API server did not respond. The API call is retried.
    ApiUnavailable,
    /// Replication is asynchronous.
    Asynchronous,
    /// A cooldown blocks the next failover, or a running recovery cannot continue.
    Blocked,
    /// A CA certificate is configured, but the TLS mode does not verify certificates.
    CaNotUsed,
    /// The configuration of a server that a failover needs has not been read yet.
    Checking,
    /// `failover.mode` is `DetectOnly`.
    DetectOnly,
    /// Another `MysqlCluster` has the same cluster name.
    DuplicateClusterName,
    /// A lock on a server would make commits on the new primary wait.
    Locked,
    /// A server is under maintenance.
    Maintenance,
    /// Baton's MySQL account lacks a privilege that a failover needs.
    MissingRights,
    /// The failure of a server would need no action.
    NothingToDo,
    /// `spec.paused` is set.
    Paused,
    /// A connection to a server is not encrypted.
    Plaintext,
    /// A replica could not replicate from the new primary.
    ReplicaCannotFollow,
    /// The inventory of a fleet could not be read. The read is retried.
    SourceFailed,
    /// There are too few semi-sync replicas.
    TooFewAckers,
    /// The primary does not respond to probes.
    Unreachable,
}

impl Reason {
    /// Returns the reason's name, as stored in a status condition.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::AllPaused => "AllPaused",
            Self::ApiUnavailable => "ApiUnavailable",
            Self::Asynchronous => "Asynchronous",
            Self::Blocked => "Blocked",
            Self::CaNotUsed => "CaNotUsed",
            Self::Checking => "Checking",
            Self::DetectOnly => "DetectOnly",
            Self::DuplicateClusterName => "DuplicateClusterName",
            Self::Locked => "Locked",
            Self::Maintenance => "Maintenance",
            Self::MissingRights => "MissingRights",
            Self::NothingToDo => "NothingToDo",
            Self::Paused => "Paused",
            Self::Plaintext => "Plaintext",
            Self::ReplicaCannotFollow => "ReplicaCannotFollow",
            Self::SourceFailed => "SourceFailed",
            Self::TooFewAckers => "TooFewAckers",
            Self::Unreachable => "Unreachable",
        }
    }

    /// Checks whether `name`, as read from a status, is this reason.
    #[must_use]
    pub fn is(self, name: &str) -> bool {
        self.name() == name
    }

    /// Checks whether the `FailoverReady` reason `name` means that the user has disabled automatic failover.
    #[must_use]
    pub fn disables_failover(name: &str) -> bool {
        [Self::Paused, Self::DetectOnly, Self::Maintenance].iter().any(|reason| reason.is(name))
    }
}
