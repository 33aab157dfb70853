//! The signals with which a primary that shuts down lets the archiver read its last transactions. The instance manager
//! and the archiver each set a user variable, and read the other's from `performance_schema`. This also works while the
//! operator is down, or while the whole namespace is being deleted.

pub(crate) use baton_mysql::dialect::instance::archive::SERVER;
pub use baton_mysql::dialect::instance::archive::{ARCHIVER, SET_BEGUN, SET_DONE, SET_FENCED, SET_FOLLOWING};
