//! The manifests of a repository and the names of its objects.
//!
//! Every later version of Baton must read what this one writes. A new field needs a default, and any change that an
//! older reader must not ignore needs a higher [`FORMAT`].

use baton_core::{instances::settings::Config, model::gtid::GtidSet};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Version of the format. A reader refuses a manifest with a higher one.
pub const FORMAT: u32 = 1;

/// Name of the [`History`].
pub(crate) const HISTORY: &str = "history.json";
/// Name of the head, which records the end of the archive. It is overwritten at every interval, also while the cluster
/// is idle.
pub(crate) const HEAD: &str = "head.json";
/// Directory of the heads, for a store that versions objects or refuses to overwrite them.
pub(crate) const HEADS: &str = "heads";
/// Directory of the findings.
pub(crate) const FINDINGS: &str = "findings";
/// Directory of the backups.
pub(crate) const BACKUPS: &str = "backups";
/// Directory of the segments.
pub(crate) const SEGMENTS: &str = "binlog";
/// Name of a [`Backup`] in its directory.
pub(crate) const MANIFEST: &str = "manifest.json";
/// Name of the measurements in a backup's directory.
pub(crate) const MEASURED: &str = "measured.json";

/// Identity of the cluster that writes one directory of the repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Always [`FORMAT`].
    pub format: u32,
    /// Name of the directory.
    pub id: String,
    /// Namespace and name of the `MysqlCluster`.
    pub cluster: String,
    /// UID of the `MysqlCluster`.
    pub uid: String,
    /// Creation time of the `MysqlCluster`.
    pub created: Timestamp,
    /// Description of the restore from which the cluster got its data.
    pub origin: Option<String>,
}

/// A compressed and optionally encrypted stream, stored as numbered objects.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Blob {
    /// The first 62 characters of the age public key to which the stream is encrypted.
    pub recipient: Option<String>,
    /// The objects, in order.
    pub parts: Vec<Part>,
}

impl Blob {
    /// Returns the size in the repository.
    pub fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).fold(0, u64::saturating_add)
    }
}

/// One object of a [`Blob`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Size of the object.
    pub bytes: u64,
    /// SHA-256 of the object, in hexadecimal.
    pub sha256: String,
}

/// The manifest of a backup, which is a data directory on which `mysqld` has started. The manifest is written last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Always [`FORMAT`].
    pub format: u32,
    /// Name of the backup's directory. IDs sort by their start time.
    pub id: String,
    /// Name of the `MysqlBackup`.
    pub name: String,
    /// Time on the primary's clock after which the backup has no commit.
    pub time: Timestamp,
    /// Epoch of the primary that confirmed the backup's transactions.
    pub epoch: u64,
    /// Length of [`Position::void`] when the primary confirmed them. Only later entries apply to this backup.
    pub timeline: usize,
    /// Version of the `mysqld` that last opened the data directory.
    pub version: String,
    /// Image of that `mysqld`.
    pub image: String,
    /// Page size, table name case, character set and collation.
    pub settings: Config,
    /// The transactions in the backup.
    pub gtids: GtidSet,
    /// Whether retention must keep the backup.
    pub keep: bool,
    /// Total size of the files.
    pub data_bytes: u64,
    /// The files, as a tar archive.
    pub data: Blob,
}

/// A position of the archive: the state of the primary at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The last used sequence number. Between segments with consecutive numbers there is no gap, no loss of
    /// transactions, and no change of epoch or encryption key.
    pub sequence: u64,
    /// The primary's transactions at this moment, including those before the archive began and those in its gaps.
    pub gtids: GtidSet,
    /// Time on the primary's clock. Every transaction that was confirmed before it is in `gtids`.
    pub until: Timestamp,
    /// Epoch of the primary.
    pub epoch: u64,
    /// Version of the primary.
    pub version: String,
    /// The archived transactions that each lossy failover has lost. An entry applies only to the backups and segments
    /// that were written before it. The length of this list is called the timeline.
    pub void: Vec<GtidSet>,
    /// The primary's state when the archiver first saw it in this epoch.
    #[serde(default)]
    pub start: Option<EpochStart>,
}

/// The state of a new primary. It shows what a failover has lost even if the same GTIDs are used again later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochStart {
    /// Time on the primary's clock.
    pub time: Timestamp,
    /// The primary's transactions.
    pub gtids: GtidSet,
}

/// A binary log with whole, confirmed transactions from one file of one server. The manifest is written last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Segment {
    /// Always [`FORMAT`].
    pub format: u32,
    /// The transactions that a server needs before it can apply this segment.
    pub after: GtidSet,
    /// The position after the segment. The segment has the transactions of `end.gtids` that `after` lacks.
    pub end: Position,
    /// Commit time of the first transaction.
    pub first_commit: Timestamp,
    /// Number of statements that drop or truncate something, so that a search can skip the other segments.
    pub drops: u64,
    /// The binary log.
    pub data: Blob,
}

/// A segment's manifest as it is stored: a [`Segment`], plus the fields that cannot be added to that public type.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredSegment {
    #[serde(flatten)]
    pub(crate) segment: Segment,
    /// The primary's options that affect how a transaction is applied. Those with default values are omitted.
    #[serde(default)]
    pub(crate) options: Option<Config>,
}

/// Returns the ID for a backup that starts at `now`.
pub fn backup_id(now: Timestamp) -> String {
    format!("{}-{}", id_start(now), random())
}

/// Returns a string that sorts after the IDs of the backups that started in an earlier second, and before the others.
pub(crate) fn id_start(time: Timestamp) -> String {
    time.strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Returns a name for a segment that no other archiver or attempt uses.
pub(crate) fn segment_name(sequence: u64) -> String {
    format!("{sequence:012}-{}", random())
}

/// Returns the sequence number in the name of a segment or of one of its objects.
pub(crate) fn sequence(name: &str) -> Option<u64> {
    name.split_once('-')?.0.parse().ok()
}

pub(crate) fn backup_manifest(id: &str) -> String {
    format!("{BACKUPS}/{id}/{MANIFEST}")
}

/// Returns the start of the names of a backup's parts.
pub(crate) fn backup_stem(id: &str) -> String {
    format!("{BACKUPS}/{id}/data.tar")
}

pub(crate) fn segment_manifest(name: &str) -> String {
    format!("{SEGMENTS}/{name}.json")
}

/// Returns the start of the names of a segment's parts.
pub(crate) fn segment_stem(name: &str) -> String {
    format!("{SEGMENTS}/{name}.binlog")
}

pub(crate) fn part_name(stem: &str, encrypted: bool, index: usize) -> String {
    format!("{stem}.zst{}.{:07}", if encrypted { ".age" } else { "" }, index + 1)
}

/// Returns the number at the end of a part's name.
pub(crate) fn part_number(name: &str) -> Option<u64> {
    name.rsplit_once('.')?.1.parse().ok()
}

pub(crate) fn random() -> String {
    use std::hash::{BuildHasher, RandomState};
    format!("{:08x}", RandomState::new().hash_one(()) >> 32)
}
