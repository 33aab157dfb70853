//! Builds a minimal recovery record, so that tests set only the fields that matter to them.

use crate::{
    failover::recovery::{Cause, FailedRole, Recovery},
    model::id::{Epoch, ServerAddr},
};

/// Returns the initial record of a failover for a dead primary, with no steps and no other details.
pub fn recovery(epoch: u64, executor: &str, old_primary: &ServerAddr) -> Recovery {
    let cause = Cause { analysis: "DeadPrimary".to_owned(), server: old_primary.clone(), reason: String::new() };
    Recovery { record: format!("shop-{epoch}"), ..Recovery::intent(FailedRole::Primary, Epoch(epoch), executor, cause) }
}

/// Returns the record of a finished failover from `old` to `new` in epoch 7, which proves that no confirmed commit was lost.
pub fn lossless_failover(old: &str, new: &str) -> Recovery {
    use super::snapshot::addr;
    use crate::{
        failover::recovery::{Loss, Outcome, Phase, StepRecord},
        model::{action::Action, gtid::GtidSet},
    };

    let mut record = recovery(7, "baton-0", &addr(old));
    (record.phase, record.new_primary) = (Phase::Succeeded, Some(addr(new)));
    (record.wait_count, record.lossless, record.unknown_ackers, record.ackers) = (1, true, 0, vec![addr(new)]);
    (record.lost, record.promoted_set) = (Some(Loss::None), Some(GtidSet::default()));
    let step = Action::StopReceiver.name().to_owned();
    record.steps = vec![StepRecord { step, server: addr(new), started_ms: 0, took_ms: 5, outcome: Outcome::Done }];
    record.timings.fenced = Some(50);
    record
}
