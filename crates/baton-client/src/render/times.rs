//! Formats ages and durations for display.

use jiff::Timestamp;

/// Formats the time between `then` and `now` like kubectl's AGE column: `45s`, `12m`, `5h`, `3d`. `then` may be in the
/// future.
pub fn age(then: Timestamp, now: Timestamp) -> String {
    span(now.as_second().abs_diff(then.as_second()))
}

/// Formats seconds in a single unit, rounded down.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7200 => format!("{}m", seconds / 60),
        7200..172_800 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Formats milliseconds, for example as `84 ms` or `1.24 s`.
pub fn took(ms: i64) -> String {
    match ms {
        -999..1000 => format!("{ms} ms"),
        _ => format!("{}{}.{:02} s", if ms < 0 { "-" } else { "" }, ms.abs() / 1000, ms.abs() % 1000 / 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_durations_are_formatted_compactly() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let ages = [0, 119, 120, 7199, 7200, 172_799, 172_800].map(|age_s| age(at(1_000_000 - age_s), at(1_000_000)));
        assert_eq!(ages, ["0s", "119s", "2m", "119m", "2h", "47h", "2d"]);
        assert_eq!(age(at(1060), at(1000)), "60s");
        assert_eq!(
            [-1240, -480, 0, 999, 1000, 61_239].map(took),
            ["-1.24 s", "-480 ms", "0 ms", "999 ms", "1.00 s", "61.23 s"]
        );
    }
}
