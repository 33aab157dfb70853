//! Computes the times of a schedule. Performs no IO.

use std::cmp::Ordering;

use croner::{
    CivilDateTime, Cron, CronDateTime, CronError, Resolution, Weekday,
    parser::{CronParser, Seconds, Year},
};
use jiff::{
    SignedDuration, Timestamp, Zoned,
    civil::DateTime,
    tz::{AmbiguousOffset, TimeZone},
};

/// A cron expression in its time zone.
#[derive(Debug)]
pub(super) struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    pub(super) fn parse(expression: &str, zone: Option<&str>) -> Result<Self, String> {
        let parser =
            CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).sloppy_ranges(true).build();
        let cron = parser.parse(expression).map_err(|error| format!("spec.schedule is invalid: {error}"))?;
        let unknown = |_| "spec.timeZone is not an IANA time zone, such as Europe/Berlin".to_owned();
        Ok(Self { cron, zone: zone.map_or(Ok(TimeZone::UTC), TimeZone::get).map_err(unknown)? })
    }

    /// Returns the first time after `time`.
    pub(super) fn next(&self, time: Timestamp) -> Result<Timestamp, String> {
        let start = Local(Timestamp::from_second(time.as_second()).unwrap_or(time).to_zoned(self.zone.clone()));
        let found = self.cron.find_next_occurrence(&start, false);
        found.map(|Local(next)| next.timestamp()).map_err(|_| "spec.schedule matches no date".to_owned())
    }
}

/// Adapts jiff 0.2, which Kubernetes objects use. croner itself supports only a later version.
#[derive(Clone)]
struct Local(Zoned);

impl CronDateTime for Local {
    fn to_civil(&self) -> CivilDateTime {
        let part = |value: i8| u32::from(value.unsigned_abs());
        let date =
            croner::CivilDate::from_parts_unchecked(self.0.year().into(), part(self.0.month()), part(self.0.day()));
        let time =
            croner::CivilTime::from_parts_unchecked(part(self.0.hour()), part(self.0.minute()), part(self.0.second()));
        CivilDateTime::new(date, time)
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.0.weekday().to_sunday_zero_offset().unsigned_abs().into())
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let [month, day, hour, minute, second] =
            [civil.month(), civil.day(), civil.hour(), civil.minute(), civil.second()]
                .map(|value| i8::try_from(value).unwrap_or(i8::MAX));
        let invalid = |_| CronError::InvalidDate;
        let time = DateTime::new(civil.year().try_into().unwrap_or(i16::MAX), month, day, hour, minute, second, 0);
        let local = self.0.time_zone().to_ambiguous_zoned(time.map_err(invalid)?);
        Ok(match local.offset() {
            AmbiguousOffset::Gap { .. } => Resolution::Gap,
            AmbiguousOffset::Unambiguous { .. } => Resolution::Single(Self(local.earlier().map_err(invalid)?)),
            AmbiguousOffset::Fold { .. } => Resolution::Ambiguous(
                Self(local.clone().earlier().map_err(invalid)?),
                Self(local.later().map_err(invalid)?),
            ),
        })
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0.checked_add(SignedDuration::from_secs(seconds)).ok().map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.timestamp().cmp(&other.0.timestamp())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(expression: &str, zone: Option<&str>, after: &str) -> Result<String, String> {
        Schedule::parse(expression, zone)?.next(after.parse().unwrap()).map(|time| time.to_string())
    }

    #[test]
    fn daily_backup_runs_once_on_the_days_when_the_clocks_change() {
        let berlin = |after| next("30 2 * * *", Some("Europe/Berlin"), after).unwrap();
        assert_eq!(berlin("2027-01-05T01:30:00.5Z"), "2027-01-06T01:30:00Z");
        assert_eq!(berlin("2027-03-27T01:30:00Z"), "2027-03-28T01:00:00Z");
        assert_eq!(berlin("2027-10-30T00:30:00Z"), "2027-10-31T00:30:00Z");
        assert_eq!(berlin("2027-10-31T00:30:00Z"), "2027-11-01T01:30:00Z");
        assert_eq!(next("@weekly", None, "2027-01-05T00:00:00Z").unwrap(), "2027-01-10T00:00:00Z");
    }

    #[test]
    fn invalid_schedules_name_their_field() {
        let error = |expression, zone| next(expression, zone, "2027-01-05T00:00:00Z").unwrap_err();
        for expression in ["61 * * * *", "* * * * * *", "@sometimes", "0 2 30 2 *", "0 2 * * é"] {
            assert!(error(expression, None).starts_with("spec.schedule "), "{expression}");
        }
        assert!(error("@daily", Some("Mars/Olympus")).starts_with("spec.timeZone "));
    }
}
