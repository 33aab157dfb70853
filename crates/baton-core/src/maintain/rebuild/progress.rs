//! Determines the progress of a rebuild from the server's own state, so that any leader can resume it.

use crate::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Observation, Receiver},
    snapshot::extra,
};

/// The status of the latest clone that a server received, from `performance_schema.clone_status`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Copying {
    /// `Not Started`, `In Progress`, `Completed` or `Failed`.
    pub state: String,
    /// ID of the connection that runs the clone, while it exists.
    pub session: Option<u64>,
    /// Time since the clone began by the server's clock, in milliseconds.
    pub took_ms: u64,
    /// Error message of a failed clone. The text comes from the server and is untrusted.
    pub error: String,
}

/// The progress of a rebuild.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CloneProgress {
    /// The clone is running on the connection with this ID.
    Copying(u64),
    /// No clone is running, and the server still has its old data.
    Idle,
    /// The clone is complete and the server has no errant transactions, so it can be made a replica.
    Join,
    /// The server replicates from the primary.
    Joined,
    /// The clone is complete, but the server has these transactions that the primary lacks.
    Astray(GtidSet),
    /// The clone appears to have been interrupted, for this reason. This is conclusive only if it persists, because a
    /// server that shuts down after a successful clone shows the same state.
    Broken(String),
    /// The probes allow no conclusion about the clone.
    Unknown,
}

/// Determines the progress from a probe of the server and a later probe of the primary. `before` is the server's errant
/// set at the time when the rebuild was persisted.
///
/// An interrupted clone leaves a server without data and with an empty GTID set. Such a server must not be mistaken for
/// one that merely has no errant transactions.
pub fn clone_progress(
    seen: &Observation,
    copying: Option<&Copying>,
    (addr, primary): (&ServerAddr, &Observation),
    before: Option<&GtidSet>,
) -> CloneProgress {
    let state = copying.map_or("", |copying| copying.state.as_str());
    let session = copying.and_then(|copying| copying.session);
    if let Some(session) = session.filter(|_| state == "In Progress") {
        return CloneProgress::Copying(session);
    }
    let error = copying.map(|copying| copying.error.as_str()).filter(|error| !error.is_empty());
    let broken = || CloneProgress::Broken(error.unwrap_or("the clone was interrupted").to_owned());
    let Some(errant) = extra(seen, primary) else { return CloneProgress::Unknown };
    match state {
        "Failed" | "In Progress" => broken(),
        _ if seen.executed.is_empty() => CloneProgress::Broken(
            "the server is empty (gtid_executed is empty), probably after an interrupted clone".to_owned(),
        ),
        // The `Completed` state may belong to an earlier clone.
        "Completed" if !errant.is_empty() => match before {
            Some(before) if errant == *before => CloneProgress::Idle,
            Some(_) => CloneProgress::Astray(errant),
            None => CloneProgress::Unknown,
        },
        "Completed" if follows(seen, addr, primary) => CloneProgress::Joined,
        "Completed" => CloneProgress::Join,
        _ => CloneProgress::Idle,
    }
}

fn follows(seen: &Observation, addr: &ServerAddr, primary: &Observation) -> bool {
    seen.channels.iter().any(|channel| {
        let uuid = Some(primary.identity.uuid.as_str());
        let source = channel.source.as_ref() == Some(addr) || channel.source_uuid.as_deref() == uuid;
        source && channel.receiver != Receiver::Stopped && channel.applier_running
    })
}
