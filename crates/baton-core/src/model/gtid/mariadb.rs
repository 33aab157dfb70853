//! GTID sets of MariaDB binary logs, keyed by domain and server ID. Two diverged histories of one domain use the same
//! sequence numbers, and only the server ID distinguishes them.

use super::{GtidError, GtidSet, Sources, covers, is_pair, mariadb_position, normalize};

impl GtidSet {
    /// Parses MariaDB's `gtid_binlog_state` (`0-1-100,0-2-120`). Each position becomes the interval from 1 for its
    /// domain and server ID, so the interval also covers sequence numbers that other servers of the domain used.
    ///
    /// # Errors
    /// [`GtidError`] if the text is not a list of positions.
    pub fn of_binlog_state(text: &str) -> Result<Self, GtidError> {
        let mut sources = Sources::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let pair = part.rsplit_once('-').filter(|(name, _)| is_pair(name) && mariadb_position(part).is_some());
            let number = pair.and_then(|(name, number)| Some((name, number.parse().ok()?)));
            let (name, number) = number.ok_or_else(|| GtidError(part.chars().take(200).collect()))?;
            sources.entry(name.into()).or_default().push((1, number));
        }
        for intervals in sources.values_mut() {
            *intervals = normalize(std::mem::take(intervals));
        }
        Ok(Self::of(sources))
    }

    /// Returns the transactions in the binary log of `self` that the binary log of `other` lacks. Both sets must come
    /// from [`GtidSet::of_binlog_state`].
    ///
    /// If `other` has no entry for a server ID, that server's transactions count as shared up to the newest transaction
    /// of the domain that both sets have. The reason is that a server restored from a backup knows only the newest GTID
    /// of that backup.
    pub(crate) fn binlog_extra(&self, other: &Self) -> Self {
        let shared = |of: &str| {
            let same = self.sources.keys().filter(|name| domain(name) == domain(of));
            same.map(|name| self.last(name).min(other.last(name))).max().unwrap_or_default()
        };
        self.above(|name| if other.sources.contains_key(name) { other.last(name) } else { shared(name) })
    }

    /// Returns the transactions in the binary log of `self` that come after `positions`. `self` must come from
    /// [`GtidSet::of_binlog_state`], while `positions` is keyed by domain only.
    pub fn beyond(&self, positions: &Self) -> Self {
        self.above(|name| positions.last(domain(name)))
    }

    /// Returns, for each source, the transactions after the sequence number that `known` returns for it.
    fn above(&self, known: impl Fn(&str) -> u64) -> Self {
        let above = self.sources.keys().filter_map(|name| {
            let (known, newest) = (known(name), self.last(name));
            (newest > known).then(|| (name.clone(), vec![(known.saturating_add(1), newest)]))
        });
        Self::of(above.collect())
    }

    fn last(&self, source: &str) -> u64 {
        self.sources.get(source).and_then(|runs| runs.last()).map_or(0, |run| run.1)
    }

    /// Returns whether the set has transaction `number` of `source`.
    pub fn has(&self, source: &str, number: u64) -> bool {
        self.sources.get(source).is_some_and(|runs| covers(runs, (number, number)))
    }
}

/// The domain of `domain-server`.
fn domain(name: &str) -> &str {
    name.split('-').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn binlog_state_distinguishes_diverged_histories() {
        let state = |text: &str| GtidSet::of_binlog_state(text).unwrap();
        let alone = |own: &str, other: &str| state(own).binlog_extra(&state(other)).to_string();
        assert_eq!(alone("0-1-100", "0-1-95,0-2-120"), "0-1:96-100");
        assert_eq!(alone("0-1-95", "0-1-95,0-2-120"), "");
        assert_eq!(alone("0-3-40,0-1-60", "0-1-60,0-2-120"), "", "restored from a backup at 0-1-60");
        assert_eq!(alone("0-3-70,0-1-60", "0-1-60,0-2-120"), "0-3:61-70");
        assert_eq!(alone("0-1-9,1-1-3", "0-1-9"), "1-1:1-3", "another domain");
        let beyond = |own: &str, positions: &str| state(own).beyond(&positions.parse().unwrap()).to_string();
        assert_eq!(beyond("0-1-100,0-3-120,5-2-4", "0-1-110,5-2-4"), "0-3:111-120");
        assert_eq!(beyond("0-1-100,5-2-4", "0-1-110"), "5-2:1-4", "another domain");
        let both = state("0-1-9,0-12-3,5-2-4");
        assert_eq!(both.of_source("server-id:2").to_string(), "5-2:1-4");
        assert!(both.has("0-12", 3) && !both.has("0-12", 4) && !both.has("0", 1));
        assert!(GtidSet::of_binlog_state("0-1").is_err() && GtidSet::of_binlog_state("a-1-1").is_err());
    }

    proptest! {
        /// Both servers share the first `shared` transactions of one domain, written by alternating server IDs, and
        /// then diverge.
        #[test]
        fn binlog_extra_finds_exactly_the_errant_transactions(shared in 0u64..40, servers in 1u64..4, own in 0u64..9, theirs in 1u64..9) {
            let mut last = BTreeMap::new();
            for number in 1..=shared {
                last.insert(number % servers, number);
            }
            let text = |last: &BTreeMap<u64, u64>| {
                let parts = last.iter().map(|(server, number)| format!("0-{server}-{number}"));
                GtidSet::of_binlog_state(&parts.collect::<Vec<_>>().join(",")).unwrap()
            };
            let (mut old, mut new) = (last.clone(), last.clone());
            if own > 0 {
                old.insert(8, shared + own);
            }
            new.insert(9, shared + theirs);
            let extra = text(&old).binlog_extra(&text(&new));
            prop_assert_eq!(extra.count(), own, "{} against {}", text(&old), text(&new));
            prop_assert!(text(&last).binlog_extra(&text(&new)).is_empty());
            prop_assert_eq!(extra.to_string().parse::<GtidSet>().unwrap(), extra);
        }
    }
}
