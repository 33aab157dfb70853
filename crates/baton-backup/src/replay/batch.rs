//! A batch of relay logs, which are written from downloaded segments.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufReader, BufWriter},
    path::PathBuf,
};

use baton_core::{instances::settings::Config, model::gtid::GtidSet};
use baton_mysql::binlog::{
    merge::{Group, Merger},
    transactions::{FileReader, Piece},
};

use super::source;
use crate::{
    Kind, Result,
    cut::{Cutter, Verdict},
    format::Segment,
    statement,
};

const BUFFER: usize = 256 << 10;
/// Number of characters of a `CREATE EVENT` or `ALTER EVENT` that are searched for `ENABLE` or `DISABLE`.
const EVENT_HEAD: usize = 4096;

/// Relay logs that a server applies with one start of its applier.
#[derive(Debug)]
pub struct Batch {
    /// The relay logs, in order.
    pub files: Vec<PathBuf>,
    /// Their total size.
    pub bytes: u64,
    /// The options that the primary had, if the archiver has recorded them.
    pub options: Option<Config>,
    /// The transactions in the relay logs.
    applied: GtidSet,
    groups: Vec<Group>,
    /// The default database and the start of each statement that may concern a scheduled event.
    events: Vec<(String, String)>,
    /// The segments. With merging, their downloaded files are kept, so that the batch can be rewritten without it.
    segments: Vec<Segment>,
    before: Cutter,
    pub(super) after: Cutter,
}

impl Batch {
    pub(super) fn new(before: Cutter) -> Self {
        let (files, bytes, options, applied, groups, events, segments) = Default::default();
        Self { files, bytes, options, applied, groups, events, segments, after: before.clone(), before }
    }

    /// Writes the transactions to apply from a downloaded segment as the relay log `path`.
    pub(super) fn add(&mut self, segment: Segment, path: PathBuf, merges: bool) -> Result<()> {
        let malformed = |error: io::Error| Kind::RepositoryDamaged.error(format!("a segment is malformed: {error}"));
        self.after.begin(&segment)?;
        let mut reader =
            FileReader::new(BufReader::with_capacity(BUFFER, File::open(source(&path))?)).map_err(malformed)?;
        let (mut output, mut verdict) =
            (Merger::new(BufWriter::with_capacity(BUFFER, File::create(&path)?), merges), Verdict::Skip);
        while let Some(piece) = reader.read().map_err(malformed)? {
            let event = match piece {
                Piece::Event(event) => event,
                Piece::Format(format) => {
                    output.write(&format.relay_header("archive.000001"))?;
                    continue;
                }
            };
            verdict = event.begins.as_ref().map_or(Ok(verdict), |transaction| self.after.decide(transaction))?;
            match verdict {
                Verdict::Apply => {}
                Verdict::Skip => continue,
                Verdict::Stop => break,
            }
            event.begins.iter().for_each(|it| self.applied.insert(&it.source, it.number));
            if let Some((database, text)) = event.statement.as_ref().filter(|(_, text)| text != "BEGIN") {
                let head: String = text.chars().take(EVENT_HEAD).collect();
                self.events.extend(head.to_ascii_uppercase().contains("EVENT").then(|| (database.clone(), head)));
            }
            output.push(event)?;
        }
        self.groups.extend(output.finish()?);
        self.after.end(&segment)?;
        self.bytes += fs::metadata(&path)?.len();
        if !merges {
            fs::remove_file(source(&path))?;
        }
        self.files.push(path);
        self.segments.push(segment);
        Ok(())
    }

    /// Returns the GTID set that the server must have after this batch.
    pub fn planned(&self) -> &GtidSet {
        &self.after.planned
    }

    /// Returns the number of transactions to apply.
    pub fn transactions(&self) -> u64 {
        self.applied.count()
    }

    /// Returns the GTIDs that the applier adds to `gtid_executed`. It never sees those of merged or skipped
    /// transactions.
    pub fn recorded(&self) -> GtidSet {
        self.applied.subtract(&self.merged_into(&self.applied))
    }

    /// Returns the transactions that were merged into those of `executed`.
    pub fn merged_into(&self, executed: &GtidSet) -> GtidSet {
        let done = self.groups.iter().filter(|group| executed.has(&group.first.source, group.first.number));
        done.fold(GtidSet::default(), |all, group| all.union(&group.others))
    }

    /// Rewrites the relay logs without merging, so that an applier error names the transaction that fails. Returns
    /// `None` if nothing was merged.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn unmerged(self) -> Result<Option<Self>> {
        if self.groups.is_empty() {
            return Ok(None);
        }
        let mut batch = Self::new(self.before);
        self.segments.into_iter().zip(self.files).try_for_each(|(segment, path)| batch.add(segment, path, false))?;
        Ok(Some(batch))
    }

    /// Applies the batch's event statements to `enabled`, the status of each scheduled event on the primary.
    pub fn track_events(&self, enabled: &mut BTreeMap<(String, String), bool>) {
        for (database, text) in &self.events {
            statement::track_event(database, text, enabled);
        }
    }
}
