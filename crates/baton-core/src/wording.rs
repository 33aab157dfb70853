//! Formats the numbers in messages for users.

use std::fmt::Display;

use jiff::SignedDuration;

/// Returns a count with its noun, such as "1 replica" or "2 replicas". `noun` must form its plural with "s".
pub(crate) fn counted<T: Copy + Display + PartialEq + From<u8>>(count: T, noun: &str) -> String {
    if count == T::from(1) { format!("{count} {noun}") } else { format!("{count} {noun}s") }
}

/// Returns a duration in its largest units, such as "1h" or "1m 30s".
pub(crate) fn duration(ms: u64) -> String {
    format!("{:#}", SignedDuration::from_millis(i64::try_from(ms).unwrap_or(i64::MAX)))
}
