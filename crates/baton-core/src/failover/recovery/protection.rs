//! Makes the start of a recovery and a change of the semi-sync membership exclude each other (design.md, "Auto", 7).

use super::Recovery;
use crate::{
    model::{id::Epoch, membership::Membership},
    rules::{Rule, holds},
};

/// The semi-sync membership has changed since a recovery was decided on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("status.semiSync has changed since the recovery was decided")]
pub struct Outdated;

impl Recovery {
    /// Updates the `stored` membership for the write with which this recovery replaces `epoch` by its own.
    ///
    /// The protection moves to the new epoch, so that a recovery that is vetoed or aborted leaves the primary protected.
    /// After any other recovery, the membership is from an earlier epoch or for another primary.
    ///
    /// # Errors
    /// [`Outdated`] if the recovery relies on a protection that has changed.
    pub fn carry_protection(&self, stored: Option<&mut Membership>, epoch: Epoch) -> Result<(), Outdated> {
        let Some(revision) = self.revision else { return Ok(()) };
        // The revision identifies the primary too, whose address may have changed.
        let stored = stored.filter(|stored| stored.protects(&stored.source, epoch) == Some(revision));
        match stored.and_then(|stored| stored.protection.as_mut()) {
            Some(protection) => protection.epoch = self.epoch,
            None if holds(Rule::SetDecides) => return Err(Outdated),
            None => {}
        }
        Ok(())
    }
}
