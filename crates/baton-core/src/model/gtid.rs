//! GTID sets in MySQL's form (`uuid:1-5:7,uuid:tag:1-3`) and MariaDB's GTID positions (`0-1-100,1-2-7`), with the set
//! operations needed to choose a new primary.
//!
//! A MariaDB position covers every transaction of its domain up to the sequence number. It is stored as an interval
//! from 1, so that containment and union work alike for both flavors. The content of a MariaDB binary log is keyed by
//! domain and server ID instead (`0-1`, see [`GtidSet::of_binlog_state`]), because only the server ID distinguishes two
//! diverged histories.
//!
//! MySQL's grammar is defined in the MySQL reference manual, "GTID Sets".
//!
//! # Example
//!
//! A replica's errant transactions are those that its primary lacks:
//!
//! ```
//! use baton_core::model::gtid::GtidSet;
//!
//! let primary: GtidSet = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-100".parse()?;
//! let replica: GtidSet = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-98,8a94f357-aab4-11df-86ab-c80aa9429562:1".parse()?;
//! assert_eq!(replica.subtract(&primary).to_string(), "8a94f357-aab4-11df-86ab-c80aa9429562:1");
//! assert_eq!(primary.subtract(&replica).count(), 2);
//! # Ok::<(), baton_core::model::gtid::GtidError>(())
//! ```

mod mariadb;
#[cfg(test)]
mod properties;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
    sync::Arc,
};

use serde::{Deserialize, Serialize};

/// An inclusive range of transaction numbers, with `1 <= first <= last`.
type Interval = (u64, u64);

/// Sorted, disjoint, non-adjacent intervals of transaction numbers, by GTID source.
type Sources = BTreeMap<Arc<str>, Vec<Interval>>;

/// A set of GTIDs. The default is the empty set. Clones share their data, because sets can be large and most probes
/// return an unchanged set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GtidSet {
    /// Intervals of transaction numbers, keyed by `uuid`, `uuid:tag`, MariaDB domain, or MariaDB `domain-server`.
    sources: Arc<Sources>,
}

/// The result of comparing two GTID sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetOrder {
    /// Both sets have the same transactions.
    Equal,
    /// The left set is a proper superset of the right set.
    Superset,
    /// The left set is a proper subset of the right set.
    Subset,
    /// Each set has a transaction that the other lacks.
    Incomparable,
}

/// Error for a text that is not a valid GTID set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid GTID set: {0:?}")]
pub struct GtidError(String);

impl GtidSet {
    fn of(sources: Sources) -> Self {
        Self { sources: Arc::new(sources) }
    }

    /// Returns whether both sets share their data. That implies equality, but equal sets need not share data.
    fn same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.sources, &other.sources)
    }

    /// Returns whether the set has no transactions.
    pub fn is_empty(&self) -> bool {
        self.sources.is_empty()
    }

    /// Returns all intervals as source, first number and last number.
    pub fn runs(&self) -> impl Iterator<Item = (&str, u64, u64)> {
        self.sources.iter().flat_map(|(source, runs)| runs.iter().map(|run| (&**source, run.0, run.1)))
    }

    /// Returns the number of transactions.
    pub fn count(&self) -> u64 {
        let len = |&(first, last): &Interval| last - first + 1;
        self.sources.values().flatten().map(len).fold(0, u64::saturating_add)
    }

    /// Returns the union of both sets.
    pub fn union(&self, other: &Self) -> Self {
        // Fast path: usually one set contains the other.
        if self.contains(other) {
            return self.clone();
        }
        if other.contains(self) {
            return other.clone();
        }
        let mut sources = BTreeMap::clone(&self.sources);
        for (source, intervals) in other.sources.iter() {
            let merged = sources.entry(source.clone()).or_default();
            merged.extend(intervals);
            *merged = normalize(std::mem::take(merged));
        }
        Self::of(sources)
    }

    /// Returns the transactions of `self` that `other` lacks.
    pub fn subtract(&self, other: &Self) -> Self {
        if other.is_empty() || self.is_empty() {
            return self.clone();
        }
        if self.same(other) {
            return Self::default();
        }
        let mut sources = BTreeMap::new();
        for (source, intervals) in self.sources.iter() {
            let gone = other.sources.get(source).map(Vec::as_slice).unwrap_or_default();
            let mut rest = Vec::new();
            intervals.iter().for_each(|interval| cut(*interval, gone, &mut rest));
            if !rest.is_empty() {
                sources.insert(source.clone(), rest);
            }
        }
        Self::of(sources)
    }

    /// Returns the transactions that both sets have.
    pub fn intersect(&self, other: &Self) -> Self {
        self.subtract(&self.subtract(other))
    }

    /// Adds transaction `number` of `source`, which is a server UUID with an optional tag.
    pub fn insert(&mut self, source: &str, number: u64) {
        if number == 0 || self.has(source, number) {
            return;
        }
        let runs = Arc::make_mut(&mut self.sources).entry(source.into()).or_default();
        match runs.last_mut() {
            Some((_, last)) if last.checked_add(1) == Some(number) => *last = number,
            _ => {
                runs.push((number, number));
                *runs = normalize(std::mem::take(runs));
            }
        }
    }

    /// Returns the transactions that originate on `source`. `source` is a server UUID, which covers all its tags, or a
    /// MariaDB server ID written as `server-id:7`.
    pub fn of_source(&self, source: &str) -> Self {
        let id = source.strip_prefix("server-id:");
        let of = |name: &str| {
            let tagged = name.strip_prefix(source).is_some_and(|rest| rest.starts_with(':'));
            name == source || tagged || id.is_some_and(|id| is_pair(name) && name.ends_with(&format!("-{id}")))
        };
        let sources = self.sources.iter().filter(|(name, _)| of(name));
        Self::of(sources.map(|(name, runs)| (name.clone(), runs.clone())).collect())
    }

    /// The server UUIDs, or MariaDB domains, that occur in the set.
    pub(crate) fn origins(&self) -> BTreeSet<&str> {
        self.sources.keys().map(|name| origin(name)).collect()
    }

    /// The part of the set whose server UUID, or MariaDB domain, satisfies `keep`.
    pub(crate) fn of_origins(&self, keep: impl Fn(&str) -> bool) -> Self {
        let sources = self.sources.iter().filter(|(name, _)| keep(origin(name)));
        Self::of(sources.map(|(name, runs)| (name.clone(), runs.clone())).collect())
    }

    /// Whether the set has tagged GTIDs (MySQL 8.3 and newer).
    pub fn has_tags(&self) -> bool {
        self.sources.keys().any(|name| name.contains(':'))
    }

    /// Returns whether `self` has every transaction of `other`.
    pub fn contains(&self, other: &Self) -> bool {
        let has = |(source, runs): (&Arc<str>, &Vec<Interval>)| {
            let own = self.sources.get(source).map(Vec::as_slice).unwrap_or_default();
            runs.iter().all(|run| covers(own, *run))
        };
        self.same(other) || other.sources.iter().all(has)
    }

    /// Compares `self` with `other` by containment.
    pub fn compare(&self, other: &Self) -> SetOrder {
        match (self.contains(other), other.contains(self)) {
            (true, true) => SetOrder::Equal,
            (true, false) => SetOrder::Superset,
            (false, true) => SetOrder::Subset,
            (false, false) => SetOrder::Incomparable,
        }
    }
}

/// The UUID of `uuid:tag`, or the domain of `domain-server`.
fn origin(name: &str) -> &str {
    let separator = if is_pair(name) { '-' } else { ':' };
    name.split(separator).next().unwrap_or(name)
}

/// Sorts the intervals and merges those that overlap or are adjacent.
fn normalize(mut intervals: Vec<Interval>) -> Vec<Interval> {
    intervals.sort_unstable();
    let mut merged: Vec<Interval> = Vec::with_capacity(intervals.len());
    for (first, last) in intervals {
        match merged.last_mut() {
            Some(previous) if first <= previous.1.saturating_add(1) => previous.1 = previous.1.max(last),
            _ => merged.push((first, last)),
        }
    }
    merged
}

/// Returns whether one of the normalized intervals in `runs` covers the whole interval.
fn covers(runs: &[Interval], (first, last): Interval) -> bool {
    let next = runs.partition_point(|run| run.1 < first);
    runs.get(next).is_some_and(|run| run.0 <= first && last <= run.1)
}

/// Subtracts the sorted intervals `gone` from one interval, and appends the remainder to `rest`.
fn cut((mut first, last): Interval, gone: &[Interval], rest: &mut Vec<Interval>) {
    let from = gone.partition_point(|run| run.1 < first);
    for &(gone_first, gone_last) in gone.iter().skip(from).take_while(|run| run.0 <= last) {
        if gone_first > first {
            rest.push((first, gone_first - 1));
        }
        let Some(next) = gone_last.checked_add(1) else { return };
        first = next;
    }
    if first <= last {
        rest.push((first, last));
    }
}

impl FromStr for GtidSet {
    type Err = GtidError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text, |source| is_uuid(source) || is_pair(source))
    }
}

/// Parses a GTID set. `is_source` validates the name before the intervals, such as a server UUID.
fn parse(text: &str, is_source: fn(&str) -> bool) -> Result<GtidSet, GtidError> {
    let error = || GtidError(text.chars().take(200).collect());
    let mut sources = Sources::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        if !part.contains(':') {
            let (domain, sequence) = mariadb_position(part).ok_or_else(error)?;
            sources.entry(domain.into()).or_default().push((1, sequence));
            continue;
        }
        mysql_part(part, is_source, &mut sources).ok_or_else(error)?;
    }
    sources.retain(|_, intervals| !intervals.is_empty());
    for intervals in sources.values_mut() {
        *intervals = normalize(std::mem::take(intervals));
    }
    Ok(GtidSet::of(sources))
}

/// Parses `domain-server-sequence` into domain and sequence number. The server ID does not affect which transactions a
/// position covers.
fn mariadb_position(part: &str) -> Option<(String, u64)> {
    let mut numbers = part.split('-').map(str::parse::<u64>);
    let (domain, _server, sequence) = (numbers.next()?.ok()?, numbers.next()?.ok()?, numbers.next()?.ok()?);
    (numbers.next().is_none() && sequence > 0).then(|| (domain.to_string(), sequence))
}

/// Parses `uuid[:tag]:interval[:interval|:tag:interval...]` into `sources`.
fn mysql_part(part: &str, is_source: fn(&str) -> bool, sources: &mut Sources) -> Option<()> {
    let mut pieces = part.split(':').map(str::trim);
    let uuid = pieces.next().filter(|source| is_source(source))?.to_ascii_lowercase();
    let mut source = uuid.clone();
    for piece in pieces {
        if piece.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
            let tag_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
            if piece.len() > 32 || !piece.chars().all(tag_char) {
                return None;
            }
            source = format!("{uuid}:{}", piece.to_ascii_lowercase());
            continue;
        }
        let (first, last) = piece.split_once('-').unwrap_or((piece, piece));
        let interval: Interval = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        if interval.0 == 0 {
            return None;
        }
        // MySQL accepts and ignores an interval that ends before it starts.
        if interval.0 <= interval.1 {
            sources.entry(source.as_str().into()).or_default().push(interval);
        }
    }
    Some(())
}

/// Returns whether the text has MariaDB's form `domain-server`.
fn is_pair(text: &str) -> bool {
    text.split_once('-').is_some_and(|(domain, server)| domain.parse::<u32>().is_ok() && server.parse::<u32>().is_ok())
}

fn is_uuid(text: &str) -> bool {
    text.len() == 36 && text.chars().all(|c| c.is_ascii_hexdigit() || c == '-')
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (source, intervals)) in self.sources.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{source}")?;
            for (first, last) in intervals {
                if first == last {
                    write!(f, ":{first}")?;
                } else {
                    write!(f, ":{first}-{last}")?;
                }
            }
        }
        Ok(())
    }
}

impl TryFrom<String> for GtidSet {
    type Error = GtidError;

    /// Parses the output of [`fmt::Display`]: MySQL's form, in which a MariaDB domain may take the place of the UUID.
    fn try_from(text: String) -> Result<Self, Self::Error> {
        parse(&text, |source| is_uuid(source) || is_pair(source) || source.parse::<u64>().is_ok())
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
    const B: &str = "4e11fa47-71ca-11e1-9e33-c80aa9429562";

    fn set(text: &str) -> GtidSet {
        text.parse().unwrap()
    }

    #[test]
    fn mysql_sets_are_normalized() {
        assert_eq!(set(&format!("{A}:5:1-3:4,\n{B}:7")).to_string(), format!("{A}:1-5,{B}:7"));
        assert_eq!(set(&format!("{A}:1-2:tag_a:1-3:4")).to_string(), format!("{A}:1-2,{A}:tag_a:1-4"));
        assert_eq!(set("").count(), 0);
        assert_eq!(set(&format!("{A}:1-18446744073709551614")).count(), u64::MAX - 1);
    }

    #[test]
    fn mariadb_position_contains_all_earlier_transactions() {
        assert!(set("0-1-100,1-2-7").contains(&set("0-9-99")));
        assert_eq!(set("0-1-100").compare(&set("1-1-1")), SetOrder::Incomparable);
    }

    #[test]
    fn hostile_sets_are_refused() {
        for text in ["x", "a:1", &format!("{A}:0"), &format!("{A}:1-x"), &format!("{A}:t'x:1"), "0-1", "0-1-2-3"] {
            assert!(text.parse::<GtidSet>().is_err(), "{text}");
        }
    }

    #[test]
    fn of_source_includes_tagged_gtids() {
        let both = set(&format!("{A}:1-2:x:9,{B}:4"));
        assert_eq!(both.of_source(A), set(&format!("{A}:1-2:x:9")));
    }

    fn any_set() -> impl Strategy<Value = GtidSet> {
        let runs = prop::collection::vec((1u64..40, 0u64..9), 1..6);
        (runs.clone(), runs).prop_map(|(a, b)| {
            let part = |name: &str, runs: Vec<(u64, u64)>| {
                let runs = runs.iter().map(|(first, len)| format!(":{first}-{}", first + len));
                format!("{name}{}", runs.collect::<String>())
            };
            set(&format!("{},{}", part(A, a), part(B, b)))
        })
    }

    proptest! {
        #[test]
        fn union_and_subtraction_obey_set_algebra(a in any_set(), b in any_set()) {
            let (both, left) = (a.union(&b), a.subtract(&b));
            prop_assert_eq!(&both, &b.union(&a));
            prop_assert!(both.contains(&a) && both.contains(&b));
            prop_assert_eq!(left.count() + b.count(), both.count());
            prop_assert_eq!(left.union(&b), both);
            prop_assert_eq!(set(&a.to_string()), a.clone());
            prop_assert_eq!(GtidSet::try_from(a.to_string()).unwrap(), a);
        }
    }
}
