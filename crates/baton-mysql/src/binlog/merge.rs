//! Writes transactions to a relay log, and merges consecutive small ones. One applier thread spends about half of its time
//! on beginning and committing them.
//!
//! A merged transaction has the GTID of its first member. Only plain row changes of transactional tables are merged, and
//! only if their sessions had the same settings.

use std::io::{self, Write};

use super::{
    kind,
    transactions::{KIND_AT, Transaction, TransactionEvent},
};
use baton_core::model::gtid::GtidSet;

/// Size above which a transaction stays alone, and from which a group takes no further one, in bytes.
const BYTES_MAX: usize = 512 << 10;
/// Offsets of the length of the session's settings in a query event, and of the settings.
const SETTINGS_LENGTH_AT: usize = 30;
const SETTINGS_AT: usize = 32;
const ROW_EVENTS: [u8; 5] =
    [kind::TABLE_MAP, kind::WRITE_ROWS, kind::UPDATE_ROWS, kind::DELETE_ROWS, kind::PARTIAL_UPDATE_ROWS];

/// Transactions that the server applies as one.
#[derive(Debug, Clone)]
pub struct Group {
    /// The transaction whose GTID the server records.
    pub first: Transaction,
    /// The other transactions.
    pub others: GtidSet,
}

/// A group that has been written except for its commit.
#[derive(Debug)]
struct Open {
    group: Group,
    settings: Vec<u8>,
    commit: Vec<u8>,
    bytes: usize,
}

/// The writer of one file.
#[derive(Debug)]
pub struct Merger<W> {
    output: W,
    /// The events of the current transaction, for as long as it may be merged, and their size.
    held: Vec<TransactionEvent>,
    held_bytes: usize,
    open: Option<Open>,
    /// The complete groups. `None` if nothing is merged.
    groups: Option<Vec<Group>>,
}

impl<W: Write> Merger<W> {
    /// Creates a writer, which merges nothing unless `merges` is set.
    pub fn new(output: W, merges: bool) -> Self {
        Self { output, held: Vec::new(), held_bytes: 0, open: None, groups: merges.then(Vec::new) }
    }

    /// Writes bytes between two transactions.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.close()?;
        self.output.write_all(bytes)
    }

    /// Adds an event.
    pub fn push(&mut self, event: TransactionEvent) -> io::Result<()> {
        let code = event.bytes.get(KIND_AT).copied().unwrap_or_default();
        // An applier needs no statement for its rows, and BLACKHOLE finds no row to change while it has one.
        if code == kind::ROWS_QUERY {
            return Ok(());
        }
        let fits = match self.held.len() {
            0 => self.groups.is_some() && event.begins.is_some(),
            1 => event.statement.as_ref().is_some_and(|(_, text)| text == "BEGIN"),
            _ if event.ends => code == kind::XID,
            _ => ROW_EVENTS.contains(&code),
        };
        let ends = event.ends;
        self.held_bytes += event.bytes.len();
        self.held.push(event);
        let mergeable = fits && self.held_bytes <= BYTES_MAX;
        if mergeable && !ends {
            return Ok(());
        }
        let (held, bytes) = (std::mem::take(&mut self.held), std::mem::take(&mut self.held_bytes));
        match held.as_slice() {
            [gtid, begin, rows @ .., commit] if mergeable && let Some(transaction) = &gtid.begins => {
                self.join(transaction, [&gtid.bytes, &begin.bytes, &commit.bytes], bytes)?;
                rows.iter().try_for_each(|event| self.output.write_all(&event.bytes))
            }
            events => events.iter().try_for_each(|event| self.write(&event.bytes)),
        }
    }

    /// Adds a transaction to the open group, or starts a group with it.
    fn join(&mut self, transaction: &Transaction, [gtid, begin, commit]: [&[u8]; 3], bytes: usize) -> io::Result<()> {
        let length =
            begin.get(SETTINGS_LENGTH_AT..).and_then(<[u8]>::first_chunk).map_or(0, |it| u16::from_le_bytes(*it));
        let settings = begin.get(SETTINGS_AT..SETTINGS_AT + usize::from(length)).unwrap_or(begin);
        if let Some(open) = self.open.as_mut().filter(|open| open.settings == settings && open.bytes < BYTES_MAX) {
            open.group.others.insert(&transaction.source, transaction.number);
            open.bytes += bytes;
            return Ok(());
        }
        self.write(&[gtid, begin].concat())?;
        let group = Group { first: transaction.clone(), others: GtidSet::default() };
        self.open = Some(Open { group, settings: settings.to_vec(), commit: commit.to_vec(), bytes });
        Ok(())
    }

    fn close(&mut self) -> io::Result<()> {
        let Some(Open { group, commit, .. }) = self.open.take() else { return Ok(()) };
        self.groups.iter_mut().for_each(|all| all.extend(Some(group.clone()).filter(|it| !it.others.is_empty())));
        self.output.write_all(&commit)
    }

    /// Completes the file, and returns the groups with more than one transaction.
    pub fn finish(mut self) -> io::Result<Vec<Group>> {
        self.close()?;
        self.output.flush()?;
        Ok(self.groups.unwrap_or_default())
    }
}
