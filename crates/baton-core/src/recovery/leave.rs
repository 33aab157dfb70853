//! State of the handoff of a recovery from the leader to a Job.

/// Point at which the leader hands the record off to the Job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// As soon as the record is persisted.
    AtOnce,
    /// Once the new primary is writable and routed.
    Writable,
}

/// Progress of the handoff.
#[derive(Debug, Clone, Default)]
pub(super) struct Leaving {
    pub(super) when: Option<When>,
    /// The Job has been created.
    pub(super) started: bool,
    /// The handoff write is in flight.
    pub(super) under_way: bool,
    /// The handoff write was sent at least once, so the record may already belong to the Job.
    pub(super) tried: bool,
    /// An action that this process started before the recovery is still running on a server.
    pub(super) barred: bool,
}
