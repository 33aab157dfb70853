//! Decisions for a cluster that follows a source: a standby of another cluster, or an import. See ADR 16.
//!
//! A standby originates no transaction. All its servers are read-only. One of them, the head, receives from the source,
//! and the others replicate from the head. Any server can become the head at any time, because the source can send
//! again what the new head lacks.
//!
//! | Module | Decision | Runs in |
//! | --- | --- | --- |
//! | [`side`] | Which of two clusters may be writable. | the instance controller |
//! | [`head`] | Which instance is the head. | the instance controller |
//! | [`topology`] | The actions that fence the servers and point them to the head. | the engine |
//! | [`feed`] | How the head receives next, and how far behind it is. | the instance manager |

pub mod feed;
pub mod head;
pub mod report;
pub mod side;
pub mod topology;

/// Name of the replication channel through which the head receives from the source. The instance manager owns it, and
/// probes leave it out.
pub const CHANNEL: &str = "baton_standby";
