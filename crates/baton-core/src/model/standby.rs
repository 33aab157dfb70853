//! The mode of a cluster that is a standby, or is changing sides.

use serde::{Deserialize, Serialize};

use super::{id::ServerAddr, observation::Observation, policy::Policy, snapshot::ServerState};

/// The effect of `status.standby` on the engine. A head is the name of a pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The engine fences the primary. If the primary fails, a failover first finds the server with every commit.
    Demoting,
    /// The engine runs no recovery, and points the servers to this head.
    Standby(Option<String>),
    /// The engine makes this head writable, as it does with a primary that has restarted.
    Opening(String),
}

impl Policy {
    /// Checks whether the cluster is a standby, or is becoming one.
    pub fn forbids_writes(&self) -> bool {
        matches!(self.instances.standby, Some(Mode::Demoting | Mode::Standby(_)))
    }

    /// Returns the address of the head of a standby.
    pub fn head(&self) -> Option<&ServerAddr> {
        let (Mode::Standby(Some(name)) | Mode::Opening(name)) = self.instances.standby.as_ref()? else { return None };
        self.servers.iter().find(|(_, facts)| facts.pod_name.as_ref() == Some(name)).map(|(addr, _)| addr)
    }
}

/// Checks whether a server has transactions that the head lacks and that originated on the server itself. Any other
/// additional transactions came from the source, so the server is merely ahead.
pub(crate) fn has_own_writes(state: &ServerState, seen: &Observation) -> bool {
    !seen.originated(&state.errant).is_empty()
}
