//! Delays the report of an archiver failure in the `Archiving` condition until the failure has lasted. Performs no IO.

use std::time::Duration;

use tokio::time::Instant;

use super::{archiver, status};
use crate::{k8s::conditions::DesiredCondition, v1alpha1::common::Truth};

/// Time for which a failure of the archiver must last before the status shows it.
const GRACE: Duration = Duration::from_secs(10);
/// Replaces `GRACE` for an archiver that does not respond, because its pod may be starting. Also applies to a stopped
/// cluster, because its primary may still be shutting down.
const START_GRACE: Duration = Duration::from_secs(45);

#[derive(Debug, Default)]
pub(super) struct Debounce {
    failing_since: Option<Instant>,
}

impl Debounce {
    /// Returns the condition to write, or `None` to keep the stored one.
    pub(super) fn filter(&mut self, archiving: DesiredCondition, now: Instant) -> Option<DesiredCondition> {
        let failed_for = self.failing_since.map(|since| now - since);
        // A restart of the archiver does not end a failure. Otherwise a crash loop would never raise the alert.
        if archiving.reason == status::STARTING {
            return failed_for.is_none_or(|time| time < START_GRACE).then_some(archiving);
        }
        if archiving.truth != Truth::False {
            self.failing_since = None;
            return Some(archiving);
        }
        self.failing_since.get_or_insert(now);
        let grace = match archiving.reason.as_str() {
            status::GAP => Duration::ZERO,
            archiver::UNAVAILABLE | status::INCOMPLETE => START_GRACE,
            _ => GRACE,
        };
        (failed_for.unwrap_or_default() >= grace).then_some(archiving)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_loop_stays_a_failure_until_the_archiver_works() {
        let (mut debounce, start) = (Debounce::default(), Instant::now());
        for (second, truth, reason, written) in [
            (0, Truth::False, archiver::UNAVAILABLE, false),
            (20, Truth::Unknown, status::STARTING, true),
            (46, Truth::False, archiver::UNAVAILABLE, true),
            (300, Truth::Unknown, status::STARTING, false),
            (301, Truth::False, archiver::UNAVAILABLE, true),
            (600, Truth::True, "Archiving", true),
            (601, Truth::False, "RepositoryUnavailable", false),
            (602, Truth::False, status::GAP, true),
        ] {
            let condition = DesiredCondition::new("Archiving", truth, reason, "");
            assert_eq!(debounce.filter(condition, start + Duration::from_secs(second)).is_some(), written, "{second}");
        }
    }
}
