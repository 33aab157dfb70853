//! Types shared by several kinds: durations and the status of a condition.

use std::{borrow::Cow, convert::Infallible, fmt, str::FromStr};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Schema pattern of a [`Duration`]. Every matching string can be parsed.
pub const DURATION_PATTERN: &str = r"^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$";
/// The duration pattern as a CEL rule. A rule can have a readable message, whereas the API server reports a `pattern`
/// mismatch by quoting the regular expression.
const DURATION_RULE: &str = "self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')";
/// Message of [`DURATION_RULE`].
const DURATION_MESSAGE: &str = "must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is 24h";
/// Maximum length of a [`Duration`] string.
const DURATION_LEN_MAX: u32 = 20;

/// A non-negative duration in Kubernetes notation, such as `500ms`, `10s` or `1h30m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Duration {
    ms: u64,
}

/// Error for a string that is not a valid duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid duration {0:?}; use the units ms, s, m and h, as in 500ms, 10s or 1h30m (a day is 24h)")]
pub struct DurationError(String);

impl Duration {
    /// Creates a duration from milliseconds.
    pub const fn from_ms(ms: u64) -> Self {
        Self { ms }
    }

    /// Returns the duration in milliseconds.
    pub const fn as_ms(self) -> u64 {
        self.ms
    }
}

impl FromStr for Duration {
    type Err = DurationError;

    /// Parses and sums the components. The total saturates at `u64::MAX` milliseconds.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || DurationError(text.chars().take(64).collect());
        let mut rest = text;
        let mut total_ms = 0.0;
        while !rest.is_empty() {
            let digits = rest.find(|c: char| !(c.is_ascii_digit() || c == '.')).ok_or_else(error)?;
            let (number, tail) = rest.split_at(digits);
            let (unit_ms, tail) = unit(tail).ok_or_else(error)?;
            let starts_well = number.starts_with(|c: char| c.is_ascii_digit());
            let number: f64 = number.parse().ok().filter(|_| starts_well).ok_or_else(error)?;
            total_ms += number * unit_ms;
            rest = tail;
        }
        if text.is_empty() {
            return Err(error());
        }
        // A cast from float to integer saturates.
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        Ok(Self { ms: total_ms.round() as u64 })
    }
}

/// Strips the unit at the start of `text`. Returns the unit's length in milliseconds and the remaining text.
fn unit(text: &str) -> Option<(f64, &str)> {
    let units = [("ms", 1.0), ("s", 1000.0), ("m", 60_000.0), ("h", 3_600_000.0)];
    units.iter().find_map(|(name, ms)| text.strip_prefix(name).map(|tail| (*ms, tail)))
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            (self.ms / 3_600_000, "h"),
            (self.ms / 60_000 % 60, "m"),
            (self.ms / 1000 % 60, "s"),
            (self.ms % 1000, "ms"),
        ];
        if self.ms == 0 {
            return write!(f, "0s");
        }
        parts.iter().filter(|(count, _)| *count > 0).try_for_each(|(count, unit)| write!(f, "{count}{unit}"))
    }
}

impl Serialize for Duration {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Duration {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Cow::<'de, str>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for Duration {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "string",
            "pattern": DURATION_PATTERN,
            "maxLength": DURATION_LEN_MAX,
            "x-kubernetes-validations": [{ "rule": DURATION_RULE, "message": DURATION_MESSAGE }],
        })
    }
}

/// Status of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Truth {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The state of the condition is unknown.
    Unknown,
}

impl Truth {
    /// Returns the string used in a Kubernetes condition's `status` field.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

impl FromStr for Truth {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match text {
            "True" => Self::True,
            "False" => Self::False,
            _ => Self::Unknown,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn valid_durations_are_parsed() {
        for (text, ms) in [
            ("500ms", 500),
            ("10s", 10_000),
            ("1h30m", 5_400_000),
            ("1.5s", 1500),
            ("0s", 0),
            ("99999999999999999h", u64::MAX),
        ] {
            assert_eq!(text.parse(), Ok(Duration::from_ms(ms)), "{text}");
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in ["", "1", "s", "-1s", "1d", "1s ", ".5s", "1..5s", "1s\n", "1e3s"] {
            assert!(text.parse::<Duration>().is_err(), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn duration_round_trips_through_display_and_parse(ms in 0u64..1 << 50) {
            let text = Duration::from_ms(ms).to_string();
            prop_assert_eq!(text.parse(), Ok(Duration::from_ms(ms)));
        }

        #[test]
        fn strings_matching_the_schema_pattern_can_be_parsed(text in r"([0-9]{1,6}(\.[0-9]{1,3})?(ms|s|m|h)){1,3}") {
            let pattern = regex::Regex::new(DURATION_PATTERN).unwrap();
            prop_assert!(pattern.is_match(&text) && text.parse::<Duration>().is_ok());
        }
    }
}
