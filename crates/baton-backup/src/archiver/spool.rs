//! Collects a segment in a local file, so that a transaction of any size needs no memory.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Seek, Write},
    path::Path,
};

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::transactions::{Format, TransactionEvent};
use jiff::Timestamp;

use crate::{head::Witness, statement};

/// Size in bytes at which a segment is closed after the current transaction.
const SEGMENT_BYTES: usize = 16 << 20;

/// A segment that has not been uploaded yet.
#[derive(Debug)]
pub(super) struct Spool {
    file: BufWriter<File>,
    pub(super) bytes: usize,
    pub(super) gtids: GtidSet,
    pub(super) first_commit: Timestamp,
    pub(super) last_commit: Timestamp,
    pub(super) drops: u64,
    /// Whether a statement needs a keyring or an outside directory, which a restored server lacks.
    pub(super) needs_its_host: bool,
    pub(super) witness: Option<Witness>,
}

impl Spool {
    /// Starts a segment. The file is unlinked at once, so that its space is freed however the segment ends.
    pub(super) fn create(path: &Path, format: &Format) -> io::Result<Self> {
        let file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        fs::remove_file(path)?;
        let mut file = BufWriter::new(file);
        file.write_all(&format.file_header())?;
        let (gtids, first_commit, last_commit) = Default::default();
        Ok(Self { file, bytes: 0, gtids, first_commit, last_commit, drops: 0, needs_its_host: false, witness: None })
    }

    pub(super) fn add(&mut self, event: &TransactionEvent) -> io::Result<()> {
        if let Some(transaction) = &event.begins {
            self.last_commit = Timestamp::from_microsecond(transaction.committed_us).unwrap_or_default();
            if self.gtids.is_empty() {
                self.first_commit = self.last_commit;
            }
            self.gtids.insert(&transaction.source, transaction.number);
        }
        if let Some((database, text)) = &event.statement {
            self.drops += u64::from(!statement::affected(database, text).is_empty());
            self.needs_its_host |= statement::needs_its_host(text);
        }
        self.bytes += event.bytes.len();
        self.file.write_all(&event.bytes)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= SEGMENT_BYTES
    }

    /// Returns the file for reading.
    pub(super) fn finish(self) -> io::Result<File> {
        let mut file = self.file.into_inner().map_err(io::IntoInnerError::into_error)?;
        file.rewind()?;
        Ok(file)
    }
}
