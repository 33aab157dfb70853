//! The messages of a cluster with `spec.standby` or `spec.import`. Fields may only be added, each with a default.
//!
//! The operator sends each instance manager an [`Order`]. The manager publishes the cluster's state as a [`Signal`] on its
//! server, without a transaction. The other side reads it there, or in the head of the archive, where the archiver
//! stores it.

pub mod archive;

use baton_core::{
    instances::protocol::{Account, CloneRequest},
    model::gtid::GtidSet,
    standby::side::Side,
};
use baton_mysql::{binlog::follow::Source, dialect::instance::standby::SIGNAL, error::SessionError, unlogged::Rows};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{protocol::OwnBackups, repository::Settings};

/// `POST` with an [`Order`] to an instance manager. Allowed in every phase.
pub const ORDER: &str = "/standby";
/// `POST` with an [`Order`]: creates the cluster's first server from the source. Allowed while the manager waits for
/// data.
pub const COPY: &str = "/copy";
/// `POST` with the [`Progress`](baton_core::standby::report::Progress) that the operator knows. The manager responds with
/// its own as soon as that differs, or after some seconds.
pub const PROGRESS: &str = "/standby/progress";

/// The operator's instructions to one instance of a cluster that has a source.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Order {
    /// The cluster's persisted state. `None` until the source has been checked.
    pub side: Option<Side>,
    /// Whether the instance is the head, or the primary.
    pub is_head: bool,
    /// Whether the server may start. A former primary must first learn whether it was replaced.
    pub may_start: bool,
    /// The source's repository.
    pub repository: Option<Archive>,
    /// The source's server.
    pub server: Option<CloneRequest>,
    /// Set if the source is not a Baton cluster.
    pub import: Option<Import>,
    /// The cluster's generated accounts.
    pub accounts: Vec<Account>,
    /// The cluster's own repository. Only the [`COPY`] of an import has it.
    pub own_backups: Option<OwnBackups>,
}

/// The place of the source's archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Archive {
    /// The repository.
    pub settings: Settings,
    /// ID of the source's history, if the spec names it.
    pub history: Option<String>,
    /// ID of this cluster's history, which may be below the same prefix.
    pub own_history: String,
}

/// The settings of an import.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Import {
    /// The databases to leave out.
    pub skip_databases: Vec<String>,
    /// The transactions to skip if they cannot be applied.
    pub skip_gtids: GtidSet,
    /// Number of parallel sessions on the source.
    pub workers: usize,
    /// Whether the data has yet to be compared.
    pub compares: bool,
    /// Whether the promotion was requested, and needs a comparison of its own. A change starts the comparison over.
    pub compares_for_promotion: bool,
    /// Whether a promotion need not wait for the source.
    pub accepts_loss: bool,
    /// Whether the user has declared that nothing writes to the source or to a server above it.
    pub writers_stopped: bool,
    /// Whether to stop before the first row.
    pub dry_run: bool,
}

/// Identifies a scheduled event in [`Side::events`]. The head of an archive is not encrypted, so it has no names.
pub fn event_hash(schema: &str, name: &str) -> String {
    let hash = Sha256::digest(format!("{schema}\0{}", name.to_lowercase()));
    format!("{:08x}{:02x}", u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]), hash[4])
}

/// The state that an instance manager publishes on its server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Signal {
    /// The cluster's state.
    pub side: Side,
    /// Whether the server is the head of a standby. It is read-only, but its transactions are confirmed commits.
    pub is_standby_head: bool,
    /// Time up to which that head has every commit of the source, in microseconds since the Unix epoch.
    pub current_us: Option<i64>,
    /// The transactions of the other side, if it can be read.
    #[serde(default)]
    pub other_gtids: Option<GtidSet>,
}

impl Signal {
    /// Parses the result of [`SIGNAL`].
    pub fn parse(rows: &[Vec<String>]) -> Option<Self> {
        serde_json::from_str(rows.first()?.first()?).ok()
    }

    pub(crate) async fn read(session: &mut Source) -> Result<Option<Self>, SessionError> {
        match session.rows(SIGNAL).await {
            Err(error) if error.lacks_privilege() => Ok(None),
            rows => Ok(Self::parse(&rows?)),
        }
    }
}
