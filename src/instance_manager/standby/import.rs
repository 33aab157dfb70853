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
    core::instances::protocol::CloneRequest,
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
