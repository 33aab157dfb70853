//! The problems that an instance or a rollout can have. Each cause is a reason of the `UpToDate` condition.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Cause of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The operator was installed without the rights to run servers.
    InstancesDisabled,
    /// `spec.instances` cannot be applied.
    InvalidSpec,
    /// The certificate in `certificateSecretName` cannot be used.
    InvalidCertificate,
    /// An object with the name that Baton needs belongs to something else.
    NameConflict,
    /// A resource quota is used up.
    QuotaExceeded,
    /// The API server rejected a change for another reason.
    RequestRejected,
    /// The image cannot be pulled.
    ImagePullFailed,
    /// A container of the pod cannot start.
    ContainerFailed,
    /// No node can run the pod.
    Unschedulable,
    /// The PersistentVolumeClaim is not bound.
    ClaimPending,
    /// The image has no usable `mysqld`.
    NotMysql,
    /// The MySQL version is too old, or differs from that of the servers to clone.
    UnsupportedVersion,
    /// MySQL rejects an option or its value.
    InvalidConfig,
    /// The image is older than the data.
    DowngradeRefused,
    /// The image skips a release series, or would lock accounts out.
    UpgradeRefused,
    /// `mysqld` does not start, or keeps crashing.
    StartFailed,
    /// The last clone failed.
    CloneFailed,
    /// The restore of `spec.restore` was refused or has failed.
    RestoreFailed,
    /// The volume is full.
    VolumeFull,
    /// The data does not fit into the requested size.
    VolumeTooSmall,
    /// The claim is gone, or its volume no longer has the data.
    DataLost,
    /// The pod or its server does not respond.
    Unreachable,
    /// The server works, but its instance manager does not respond.
    ManagerUnreachable,
    /// The server has transactions that the primary lacks.
    ErrantTransactions,
    /// Replication stopped with an error that a restart does not fix.
    ReplicationFailed,
    /// Too many claims of replaced instances are waiting for inspection. Only a stored status has this.
    TooManyRetainedClaims,
    /// The switchover of a rolling update did not succeed.
    SwitchoverFailed,
    /// A script of `spec.instances.initSql` is missing or has failed.
    InitSqlFailed,
    /// The instance manager cannot undo a change that a client has made to an account, a variable or a table.
    RepairFailed,
    /// The pod is deleted, but its kubelet has not stopped it.
    PodNotStopped,
    /// The source of `spec.import` cannot be copied.
    ImportFailed,
    /// A cause that a newer instance manager reports.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A cause, with a message that says what failed and what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// Cause of the problem.
    pub cause: Cause,
    /// Description without values that change continuously, because it is written to the status.
    pub message: String,
}

impl Problem {
    /// Creates a problem.
    pub fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into() }
    }
}
