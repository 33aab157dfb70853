//! The signals by which a primary that shuts down lets the archiver read its last transactions. Each side sets a user
//! variable, which the other reads from `performance_schema`. That also works while the operator is away, or the whole
//! namespace is being deleted.

pub(crate) use baton_mysql::dialect::instance::archive::SERVER;
pub use baton_mysql::dialect::instance::archive::{ARCHIVER, SET_BEGUN, SET_DONE, SET_FENCED, SET_FOLLOWING};
