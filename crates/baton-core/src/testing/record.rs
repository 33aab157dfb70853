//! A recovery as it is first written down, for tests that say only what they are about.

use crate::{
    id::{Epoch, ServerAddr},
    recovery::{Cause, Part, Recovery},
};

/// The recovery of a dead primary: nothing was done yet, nothing else is known.
#[must_use]
pub fn recovery(epoch: u64, executor: &str, old_primary: &ServerAddr) -> Recovery {
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: old_primary.clone(), reason: String::new() };
    Recovery { record: format!("shop-{epoch}"), ..Recovery::intent(Part::Primary, Epoch(epoch), executor, cause) }
}
