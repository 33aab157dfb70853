//! Parses a time that is given on the command line.

use jiff::{SignedDuration, Timestamp, civil::DateTime};

/// Parses a time in RFC 3339 format, also with spaces between its parts and with `UTC` as its offset. A time without an
/// offset is refused, because it could be in UTC, in the zone of the servers or in that of the user.
pub fn parse(text: &str) -> Result<Timestamp, String> {
    let text = text.trim();
    let joined = match text.rsplit_once(' ') {
        Some((time, zone)) if ["UTC", "GMT", "Z"].contains(&zone.to_uppercase().as_str()) => format!("{time}Z"),
        Some((time, offset)) if offset.starts_with(['+', '-']) => format!("{time}{offset}"),
        _ => text.to_owned(),
    };
    joined.parse().map_err(|_| match text.parse::<DateTime>() {
        Ok(time) => format!("the time zone is missing; write {time}Z for UTC, or add an offset as in {time}+01:00"),
        Err(_) => "expected a date, a time and Z for UTC or an offset, as in 2027-01-05T09:30:00Z".to_owned(),
    })
}

/// Like [`parse`], and also accepts an age such as `2h`.
pub(super) fn parse_past(text: &str) -> Result<Timestamp, String> {
    match text.parse::<SignedDuration>() {
        Ok(age) => Timestamp::now().checked_sub(age.abs()).map_err(|error| error.to_string()),
        Err(_) => parse(text).map_err(|why| format!("{why}; an age such as 90m works too")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_needs_a_zone_and_the_error_shows_how_to_write_it() {
        for text in [
            "2026-12-28T08:43:36Z",
            "2026-12-28 08:43:36 UTC",
            "2026-12-28 09:43:36 +0100",
            "2026-12-28 03:43:36-05:00",
        ] {
            assert_eq!(parse(text).unwrap().to_string(), "2026-12-28T08:43:36Z", "{text}");
        }
        assert!(parse("2026-12-28 08:43:36").unwrap_err().contains("write 2026-12-28T08:43:36Z for UTC"));
        assert!(parse("yesterday").unwrap_err().contains("as in 2027-01-05T09:30:00Z"));
    }
}
