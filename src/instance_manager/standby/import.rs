//! The parts of `spec.import` that differ from a standby. They call `baton-import`.

mod compare;
mod copy;
mod reading;

use baton_import::{Selection, Source};

pub(super) use self::{
    compare::run as compare,
    copy::run as copy,
    reading::{Reader, Remains},
};
use crate::{
    backup::{protocol::Server, standby::Import},
    core::{instances::protocol::CloneRequest, model::gtid::GtidSet},
};

fn selection(import: &Import) -> Selection {
    Selection::without(&import.skip_databases)
}

fn source(login: &CloneRequest) -> Result<Source, String> {
    Server(login.clone()).login()
}

/// Returns the replication filter, which ignores the provider's own tables and the databases that were not copied.
pub(super) fn filter(import: &Import) -> String {
    baton_import::replication_filter(&selection(import))
}

/// Checks whether the transaction `failed`, for which the applier has reported `error`, is to be skipped. One of
/// `skipGtids` is skipped only while a comparison is due, which shows the rows that are missing then.
pub(super) fn skips(import: &Import, failed: &GtidSet, error: &str) -> bool {
    import.compares && import.skip_gtids.contains(failed) || selection(import).excludes_failed_statement(error)
}
