//! Writes and reads the head, the object that records the end of the archive.
//!
//! The archiver overwrites the head at every interval. A bucket with a retention policy refuses that, and a bucket with
//! versioning would collect millions of versions. In such buckets each head is a new object, whose name sorts before
//! those of the earlier heads.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Kind, Result,
    format::{self, FORMAT, HEAD, HEADS, Position},
    repository::{Overwrite, Repository},
};

/// The stored head.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct End {
    format: u32,
    /// The archiver's position.
    pub end: Position,
    /// The archiver's other state.
    #[serde(default)]
    pub checkpoint: Checkpoint,
}

/// The archiver's state besides its position. The next archiver continues from it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Checkpoint {
    /// UUID of the primary.
    pub server: Option<String>,
    /// The archived transaction with which the archiver detects that the primary reuses GTIDs.
    pub witness: Option<Witness>,
    /// Time of the last `SET sql_log_bin` on the primary.
    pub log_bin_set_at: Option<String>,
    /// Time since which the primary filters its binary log.
    pub filtered_since: Option<Timestamp>,
    /// The positions just before the last gaps and losses. They record how long the primary was idle before each, which
    /// no segment shows.
    pub earlier_ends: Vec<Position>,
    /// Total size of all archived transactions, before compression.
    pub bytes: u64,
    /// Time between two heads, in milliseconds.
    pub interval_ms: Option<u64>,
    /// Whether the primary has shut down, and the archive has all its transactions.
    pub sealed: bool,
    /// The state of a cluster with `spec.standby`, which the other side reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub side: Option<baton_core::standby::side::Side>,
}

/// The last archived transaction that originated on the primary. A transaction that reuses its GTID has a different
/// commit time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Witness {
    /// Server UUID of the GTID, and its tag.
    pub source: String,
    /// Sequence number of the GTID.
    pub number: u64,
    /// Original commit time, in microseconds since the Unix epoch.
    pub committed_us: i64,
    /// UUID of the server from whose binary log the transaction was last read.
    pub server: String,
    /// Number of the binary log file that held the transaction on that server.
    pub file: u64,
}

/// Returns the newest head, or `None` if the archiver has never run.
///
/// # Errors
/// A request fails, or no head is valid.
pub async fn read(repository: &Repository) -> Result<Option<End>> {
    let newest = async {
        let Some((name, _)) = repository.page(HEADS, "", 1).await?.pop() else { return Ok(None) };
        repository.read::<End>(&format!("{HEADS}/{name}")).await
    };
    let heads = match tokio::join!(repository.read::<End>(HEAD), newest) {
        (Err(error), Ok(Some(newest))) if error.kind == Kind::RepositoryDamaged => [None, Some(newest)],
        (overwritten, newest) => [overwritten?, newest?],
    };
    Ok(heads.into_iter().flatten().max_by_key(|head| (head.end.until, head.end.sequence)))
}

/// Deletes the heads that end before `time`.
pub(crate) async fn prune(repository: &Repository, time: Timestamp) -> Result<()> {
    repository.delete_while(HEADS, &format!("{}~", descending(time)), |_| true).await
}

fn descending(time: Timestamp) -> String {
    format!("{:019}", i64::MAX - time.as_microsecond().max(0))
}

/// Writes the heads of one archiver.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    /// Whether each head is a new object, because the store has versioned or refused an overwrite.
    appends: bool,
}

impl Writer {
    pub(crate) async fn write(
        &mut self,
        repository: &Repository,
        end: &Position,
        checkpoint: &Checkpoint,
    ) -> Result<()> {
        let head = End { format: FORMAT, end: end.clone(), checkpoint: checkpoint.clone() };
        if !self.appends && repository.overwrite(HEAD, &head).await? == Overwrite::Replaced {
            return Ok(());
        }
        let name =
            format!("{HEADS}/{}-{:020}-{}.json", descending(end.until), u64::MAX - end.sequence, format::random());
        repository.write(&name, &head).await?;
        self.appends = true;
        Ok(())
    }
}
