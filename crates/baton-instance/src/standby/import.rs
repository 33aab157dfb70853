//! The parts of `spec.import` that differ from a standby. They call `baton-import`.

mod check;
mod compare;
mod copy;
mod reading;

use baton_import::{Selection, Source};

pub(super) use self::{
    compare::run as compare,
    copy::{Failure, run as copy},
    reading::{Reader, Remains, Request},
};
use baton_backup::{protocol::Server, standby::Import};
use baton_core::{instances::protocol::CloneRequest, model::gtid::GtidSet};

use super::{super::manager::Manager, report};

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
/// `skipGtids` is skipped only before a comparison begins, which then shows the rows that are missing.
pub(super) fn skips(manager: &Manager, import: &Import, failed: &GtidSet, error: &str) -> bool {
    let has_begun = manager.standby.comparison.try_lock().is_err() || report(manager, |it| it.compared.is_some());
    import.compares && !has_begun && import.skip_gtids.contains(failed)
        || selection(import).excludes_failed_statement(error)
}
