//! The facts in a persisted record that other executors act on.

use super::Recovery;
use crate::id::ServerAddr;

/// Facts that an executor relies on when it resumes a recovery from its record.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// New primary named in the record.
    pub choice: Option<ServerAddr>,
    /// Whether the record states that the old primary is fenced or dead. An executor that cannot reach it then assumes
    /// that it accepts no writes.
    pub closed: bool,
}

impl Recovery {
    /// Returns the facts that other executors will rely on once this record is persisted.
    #[must_use]
    pub fn stored(&self) -> Stored {
        let closed = self.old_primary_dead || self.timings.fenced.is_some();
        Stored { choice: self.new_primary.clone(), closed }
    }
}
