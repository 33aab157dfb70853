//! Cache of parsed GTID sets, keyed by their text. A set can be large, and most probes return the same sets as the
//! previous one.

use baton_core::model::gtid::GtidSet;

/// The GTID sets parsed in the current and the previous probe.
#[derive(Debug, Clone, Default)]
pub(super) struct GtidCache {
    now: Vec<(String, GtidSet)>,
    before: Vec<(String, GtidSet)>,
}

impl GtidCache {
    /// Starts a new probe, and drops the GTID sets that the last one did not use.
    pub(super) fn start_probe(&mut self) {
        self.before = std::mem::take(&mut self.now);
    }

    /// Parses a GTID set, or takes it from the cache. Returns `None` if the text is invalid.
    pub(super) fn parse(&mut self, text: String) -> Option<GtidSet> {
        let known = self.now.iter().chain(&self.before).find(|(known, _)| *known == text);
        let set = match known {
            Some((_, set)) => set.clone(),
            None => text.parse().ok()?,
        };
        self.now.push((text, set.clone()));
        Some(set)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gtid_set_cache_is_correct_and_bounded() {
        let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        let mut sets = GtidCache::default();
        for last in 1..100 {
            sets.start_probe();
            for text in [format!("{uuid}:1-{last}"), String::new(), format!("{uuid}:1-{last}")] {
                assert_eq!(sets.parse(text.clone()), text.parse().ok());
            }
            assert_eq!(sets.parse("nonsense".to_owned()), None);
        }
        assert_eq!((sets.now.len(), sets.before.len()), (3, 3));
    }
}
