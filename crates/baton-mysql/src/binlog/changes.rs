//! Counts the rows that the events of a binary log change, by table.

use std::{collections::BTreeMap, io};

use mysql_common::binlog::{
    EventStreamReader,
    consts::BinlogVersion,
    events::{Event, EventData, RowsEventData},
};

use super::{MAGIC, transactions::Format};

/// The changed rows of one table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowCounts {
    /// Number of inserted rows.
    pub inserted: u64,
    /// Number of updated rows.
    pub updated: u64,
    /// Number of deleted rows.
    pub deleted: u64,
}

/// The changes of one transaction.
#[derive(Debug, Default)]
pub struct Changes {
    /// The rows, by database and table.
    pub rows: BTreeMap<(String, String), RowCounts>,
    /// The default database and the text of each statement.
    pub statements: Vec<(String, String)>,
}

/// Reads the events of one file.
#[derive(Debug)]
pub struct Counter(EventStreamReader);

impl Counter {
    /// Starts a file.
    ///
    /// # Errors
    /// The format description is malformed.
    pub fn new(format: &Format) -> io::Result<Self> {
        let mut reader = EventStreamReader::new(BinlogVersion::Version4);
        reader.read(&format.file_header()[MAGIC.len()..])?;
        Ok(Self(reader))
    }

    /// Adds an event to `changes`. Only the rows of the tables that `wanted` accepts are counted.
    ///
    /// # Errors
    /// The event is malformed.
    pub fn add(&mut self, event: &[u8], wanted: &impl Fn(&str, &str) -> bool, changes: &mut Changes) -> io::Result<()> {
        let Some(event) = self.0.read(event)? else { return Ok(()) };
        let Some(EventData::TransactionPayloadEvent(payload)) = event.read_data()? else {
            return self.count(&event, wanted, changes);
        };
        let mut inner = payload.decompressed()?;
        while let Some(event) = self.0.read_decompressed(&mut inner)? {
            self.count(&event, wanted, changes)?;
        }
        Ok(())
    }

    fn count(&self, event: &Event, wanted: &impl Fn(&str, &str) -> bool, changes: &mut Changes) -> io::Result<()> {
        let rows = match event.read_data()? {
            Some(EventData::RowsEvent(rows)) => rows,
            Some(EventData::QueryEvent(query)) => {
                changes.statements.push((query.schema().into_owned(), query.query().into_owned()));
                return Ok(());
            }
            _ => return Ok(()),
        };
        let Some(table) = self.0.get_tme(rows.table_id()) else { return Ok(()) };
        let name = (table.database_name().into_owned(), table.table_name().into_owned());
        if !wanted(&name.0, &name.1) {
            return Ok(());
        }
        let counts = changes.rows.entry(name).or_default();
        let count = match rows {
            RowsEventData::WriteRowsEventV1(_) | RowsEventData::WriteRowsEvent(_) => &mut counts.inserted,
            RowsEventData::DeleteRowsEventV1(_) | RowsEventData::DeleteRowsEvent(_) => &mut counts.deleted,
            _ => &mut counts.updated,
        };
        rows.rows(table).try_for_each(|row| row.map(|_| *count += 1))
    }
}
