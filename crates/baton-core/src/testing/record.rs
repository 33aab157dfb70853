//! Builds a minimal recovery record, so that tests set only the fields that matter to them.

use crate::{
    failover::recovery::{Cause, FailedRole, Recovery},
    model::id::{Epoch, ServerAddr},
};

/// Returns the initial record of a failover for a dead primary, with no steps and no other details.
#[must_use]
pub fn recovery(epoch: u64, executor: &str, old_primary: &ServerAddr) -> Recovery {
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: old_primary.clone(), reason: String::new() };
    Recovery { record: format!("shop-{epoch}"), ..Recovery::intent(FailedRole::Primary, Epoch(epoch), executor, cause) }
}
