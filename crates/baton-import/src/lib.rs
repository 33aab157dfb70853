//! Checks, copies and compares a live MySQL server that offers neither the clone plugin nor `SUPER`.
//!
//! 1. [`check()`] names everything that keeps the source from being imported.
//! 2. [`copy()`] fills an empty local server, and returns the GTID set that the copy contains.
//! 3. The caller replicates from that set with [`replication_filter`], and polls the source with [`state()`].
//! 4. [`compare()`] checks two [`Snapshot`]s of the same position against each other.
//!
//! `copy/back.rs` uses the same parts in the other direction, to bring a restored table back into a cluster.
//!
//! No other function changes the source. `snapshot/position.rs` explains how a position is proven, and `snapshot/guard.rs`
//! how DDL is kept from corrupting a copy. The SQL is in `sql`.

mod accounts;
mod catalog;
mod check;
mod compare;
mod connection;
mod copy;
mod error;
mod progress;
mod ranges;
mod selection;
mod snapshot;
mod sql;
mod state;
mod text;

pub use self::{
    catalog::TableName,
    check::{Checked, Finding, Topic, check},
    compare::{Difference, Differences, compare},
    connection::Source,
    copy::{Copied, TARGET_OPTIONS, copy},
    error::{Error, ErrorKind, Result},
    progress::{Phase, Progress},
    selection::{Selection, replication_filter},
    snapshot::{Snapshot, WORKERS_MAX},
    state::{State, state},
};
pub use self::{
    check::{Details, Variables, forecast, inspect, is_inheritable},
    copy::{
        back::{Filled, Part, Report, Staged, clean_up},
        try_definitions,
    },
    state::{Bookmark, LeftOut, Privileged, Upstream, mark_session, privileged, upstream},
};
