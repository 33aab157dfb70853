//! The completed share of long work, and the time that it still needs.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::wording::duration;

/// Time after which work is long enough for single percents and for an estimate, in milliseconds.
pub const LONG_MS: u64 = 60_000;
const MINUTE_S: u64 = 60;
const HOUR_S: u64 = 3600;

/// The state of one step. Its values are coarse, because each change is written to a status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Share {
    /// Completed part, from 0 to 100.
    pub percent: u64,
    /// Time left at the average rate so far, in seconds.
    pub left_s: Option<u64>,
}

impl Share {
    /// Returns the share of a step that has run for `elapsed_ms`, or `None` if its total is unknown.
    pub fn of(done: u64, total: u64, elapsed_ms: u64) -> Option<Self> {
        let percent = u64::try_from((u128::from(done.min(total)) * 100).checked_div(total.into())?).ok()?;
        if elapsed_ms < LONG_MS {
            return Some(Self { percent: percent / 5 * 5, left_s: None });
        }
        let left_s = (u128::from(elapsed_ms / 1000) * u128::from(total.saturating_sub(done))).checked_div(done.into());
        let left_s = left_s.and_then(|it| u32::try_from(it).ok()).map(u64::from).filter(|it| *it >= MINUTE_S);
        Some(Self { percent, left_s: left_s.map(round_up) })
    }

    /// Returns the share to show after `shown`. The estimate changes only with the percentage, so that it cannot flap.
    pub fn after(self, shown: Option<Self>) -> Self {
        shown.filter(|it| it.percent == self.percent && it.left_s.is_some() == self.left_s.is_some()).unwrap_or(self)
    }
}

fn round_up(seconds: u64) -> u64 {
    let step = [HOUR_S, 10 * MINUTE_S].into_iter().find(|step| seconds >= 4 * step).unwrap_or(MINUTE_S);
    seconds.next_multiple_of(step)
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.percent)?;
        self.left_s.map_or(Ok(()), |left_s| write!(f, ", about {} left", duration(left_s.saturating_mul(1000))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_work_shows_single_percents_and_the_time_left() {
        let text = |done, total, elapsed_s: u64| Share::of(done, total, elapsed_s * 1000).map(|it| it.to_string());
        assert_eq!(text(43, 100, 10).unwrap(), "40%");
        assert_eq!(text(43, 100, 600).unwrap(), "43%, about 14m left");
        assert_eq!(text(1 << 38, 1 << 40, 6 * 3600 - 60).unwrap(), "25%, about 18h left");
        assert_eq!(
            [text(0, 100, 600), text(99, 100, 600), text(u64::MAX, 100, 600)].map(Option::unwrap),
            ["0%", "99%", "100%"]
        );
        assert_eq!(text(1, 0, 600), None);
    }

    #[test]
    fn estimate_stays_until_the_percentage_changes() {
        let [first, slower, further] = [(100, 600), (101, 900), (110, 900)]
            .map(|(done, elapsed_s)| Share::of(done, 1000, elapsed_s * 1000).unwrap());
        assert_eq!([slower.after(Some(first)), further.after(Some(first))], [first, further]);
    }
}
