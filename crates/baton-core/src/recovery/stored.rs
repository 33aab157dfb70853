//! What others do by a record once it is written.

use super::Recovery;
use crate::id::ServerAddr;

/// What whoever carries a stored recovery on relies on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Stored {
    /// The new primary that it names.
    pub choice: Option<ServerAddr>,
    /// That the old primary accepts no writes, though it may not answer.
    pub closed: bool,
}

impl Recovery {
    /// What others rely on once this is written.
    #[must_use]
    pub fn stored(&self) -> Stored {
        let closed = self.old_primary_dead || self.timings.fenced.is_some();
        Stored { choice: self.new_primary.clone(), closed }
    }
}
