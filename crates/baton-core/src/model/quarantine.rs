//! A server that is quarantined because it has errant transactions.

use super::{gtid::GtidSet, id::ServerAddr, version::Version};

/// The judgment on whether errant transactions may have been confirmed to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledged {
    /// The transactions were provably never confirmed.
    Impossible,
    /// The transactions may have been confirmed.
    Possible,
}

/// A server with errant transactions. It is not rejoined or used as a source until a user or the rebuild policy
/// resolves them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantined {
    /// Server address.
    pub server: ServerAddr,
    /// Server version.
    pub version: Version,
    /// Name of the `MysqlFailover` record of the failover that replaced this server, or `None` if it was a replica.
    pub record: Option<String>,
    /// The errant transactions, or `None` while the set may still grow. On MariaDB the set is keyed by domain and
    /// server ID, and may include sequence numbers that other servers used.
    pub extra: Option<GtidSet>,
    /// Whether the transactions may have been confirmed to a client.
    pub acknowledged: Acknowledged,
    /// A sentence that explains whether the errant transactions may have been confirmed to a client.
    pub reason: String,
}
