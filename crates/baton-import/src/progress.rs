//! Progress reports of a copy or a comparison.

use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

/// Step of a copy or a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Phase {
    /// Reading the definitions and proving the position.
    #[default]
    Snapshot,
    /// Creating accounts, databases, tables, routines and views.
    Definitions,
    /// Copying or comparing rows.
    Rows,
    /// Creating triggers and events, and flushing the data to disk.
    Finishing,
}

/// Work done so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Current step.
    pub phase: Phase,
    /// Number of finished tables.
    pub tables_done: u64,
    /// Number of tables.
    pub tables: u64,
    /// Number of rows that were copied or compared.
    pub rows: u64,
    /// Number of rows according to the source's statistics. `rows` can exceed it.
    pub estimated_rows: u64,
    /// Size of the copied values, in bytes. A comparison transfers none.
    pub bytes: u64,
}

/// Sums the progress of all workers, and passes each change to the caller's callback.
pub(crate) struct Reporter<'a> {
    total: Mutex<Progress>,
    callback: &'a (dyn Fn(Progress) + Sync),
}

impl<'a> Reporter<'a> {
    pub(crate) fn new(callback: &'a (dyn Fn(Progress) + Sync)) -> Self {
        Self { total: Mutex::default(), callback }
    }

    /// Applies `change`, and returns the new totals.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Progress)) -> Progress {
        let mut total = self.total.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut total);
        (self.callback)(*total);
        *total
    }
}
