//! The condition reasons that Baton's own logic depends on, and the effect of each on an automatic failover. Statuses
//! store a reason by its name.

/// The effect on an automatic failover of the reason that `FailoverReady` has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The failover starts and is expected to succeed.
    Succeeds,
    /// The failover starts, but may fail at a step or leave a replica behind.
    Warns,
    /// The failover starts, and then waits before the new primary can commit.
    Waits,
    /// No failover starts.
    Blocks,
}

impl Effect {
    /// Returns whether a failover starts. A `stalled` primary still responds, so it is not fenced for a failover that
    /// would then wait.
    pub const fn starts_failover(self, stalled: bool) -> bool {
        match self {
            Self::Succeeds | Self::Warns => true,
            Self::Waits => !stalled,
            Self::Blocks => false,
        }
    }
}

/// Declares [`Reason`] from rows of a name and an [`Effect`].
macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident: $effect:ident,)*) => {
        /// A reason of a condition or a prediction. `docs/conditions.md` lists all reasons, including those that are
        /// only reported.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason {
            $($(#[$doc])* $name,)*
        }

        impl Reason {
            /// All reasons.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the reason's name, as stored in a status condition.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Returns the effect on an automatic failover if `FailoverReady` has this reason. The reasons of other
            /// conditions block.
            pub const fn effect(self) -> Effect {
                match self {
                    $(Self::$name => Effect::$effect,)*
                }
            }
        }
    };
}

reasons! {
    /// Automatic recoveries are disabled for all clusters.
    AllPaused: Blocks,
    /// The Kubernetes API server did not respond. The API call is retried.
    ApiUnavailable: Blocks,
    /// Replication is asynchronous.
    Asynchronous: Blocks,
    /// A cooldown blocks the next failover, or a running recovery cannot continue.
    Blocked: Blocks,
    /// A CA certificate is configured, but the TLS mode does not verify certificates.
    CaNotUsed: Blocks,
    /// The configuration of a server that a failover needs has not been read yet.
    Checking: Warns,
    /// `failover.mode` is `DetectOnly`.
    DetectOnly: Blocks,
    /// Another `MysqlCluster` has the same cluster name.
    DuplicateClusterName: Blocks,
    /// A lock on a server would make commits on the new primary wait.
    Locked: Waits,
    /// A server is under maintenance.
    Maintenance: Blocks,
    /// Baton's MySQL account lacks a privilege that a failover needs.
    MissingRights: Warns,
    /// The failure of a server would need no action.
    NothingToDo: Blocks,
    /// `spec.paused` is set.
    Paused: Blocks,
    /// A connection to a server is not encrypted.
    Plaintext: Blocks,
    /// A replica could not replicate from the new primary.
    ReplicaCannotFollow: Warns,
    /// The inventory of a fleet could not be read. The read is retried.
    SourceFailed: Blocks,
    /// There are too few semi-sync replicas.
    TooFewAckers: Waits,
    /// The primary does not respond to probes.
    Unreachable: Blocks,
    /// The server that would be promoted has stopped receiving, and lacks transactions of the primary.
    CandidateStale: Warns,
    /// Too few semi-sync replicas respond to fence the primary.
    CannotFence: Blocks,
    /// A hook cannot run.
    HookCannotRun: Blocks,
    /// A hook failed in the last change of the primary.
    HookFailed: Blocks,
    /// Baton could not check whether a hook can run.
    HookUnverified: Blocks,
    /// No waiting Job is ready.
    NoWaitingJob: Blocks,
    /// A mandatory `PreFailover` hook cannot run.
    HookRefuses: Blocks,
    /// Baton cannot verify that a replica could log in to the new primary.
    LoginUnverified: Warns,
    /// A failover could lose confirmed writes, and the spec does not accept that.
    MayLose: Blocks,
    /// No replica can be promoted.
    NoCandidate: Blocks,
    /// Baton cannot open new connections to a server that a failover needs.
    NoNewConnections: Warns,
    /// Baton has not identified a primary.
    NoPrimary: Blocks,
    /// Baton would not have enough evidence that the primary is dead.
    NotProven: Blocks,
    /// A replica does not replicate or does not respond.
    NotReplicating: Blocks,
    /// Another `MysqlCluster` holds the owner lock on the servers.
    OtherOwner: Blocks,
    /// A failover would succeed.
    Ready: Succeeds,
    /// The API server refuses to create the `MysqlFailover`.
    RecordForbidden: Blocks,
    /// A route for writes could not be pointed to a new primary.
    RouteFailing: Warns,
    /// The cluster is a standby, which runs no failover.
    Standby: Blocks,
    /// A server that a failover needs is at or near `max_connections`.
    TooManyConnections: Warns,
}

impl Effect {
    /// Returns the effect of the `FailoverReady` reason `name`, as read from a status. An unknown reason blocks.
    pub fn of_stored(name: &str) -> Self {
        Reason::ALL.iter().find(|reason| reason.is(name)).map_or(Self::Blocks, |reason| reason.effect())
    }
}

impl Reason {
    /// Checks whether `name`, as read from a status, is this reason.
    pub fn is(self, name: &str) -> bool {
        self.name() == name
    }

    /// Checks whether the `FailoverReady` reason `name` means that the user has disabled automatic failover.
    pub fn disables_failover(name: &str) -> bool {
        [Self::Paused, Self::DetectOnly, Self::Maintenance].iter().any(|reason| reason.is(name))
    }
}
