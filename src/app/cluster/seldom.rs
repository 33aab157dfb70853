//! Rate limiter for repeated Kubernetes Events. A flapping server is logged every time, but causes only one identical
//! Event per minute.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::telemetry::event::KubernetesEvent;

/// Minimum interval between identical Events.
const WITHIN: Duration = Duration::from_secs(60);
/// Maximum number of distinct Events tracked. At this limit, new Events are dropped until tracked ones expire.
const EVENTS_MAX: usize = 256;

/// Recently published Events.
#[derive(Debug, Default)]
pub(super) struct Seldom {
    published: BTreeMap<(String, String), Instant>,
}

impl Seldom {
    /// Checks whether the Event may be published now, and if so records it as published.
    pub(super) fn admits(&mut self, event: &KubernetesEvent) -> bool {
        self.published.retain(|_, at| at.elapsed() < WITHIN);
        let meaning = (format!("{}/{}", event.reason, event.action), event.note.clone());
        let new = !self.published.contains_key(&meaning) && self.published.len() < EVENTS_MAX;
        if new {
            self.published.insert(meaning, Instant::now());
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::event::EventType;

    #[tokio::test(start_paused = true)]
    async fn identical_events_are_limited_to_one_per_minute_with_bounded_memory() {
        let event = |note: &str| KubernetesEvent::new(EventType::Warning, "DeadReplica", "Analyse", note);
        let mut seldom = Seldom::default();
        assert!(seldom.admits(&event("a")) && seldom.admits(&event("b")));
        assert!(!seldom.admits(&event("a")));
        tokio::time::advance(WITHIN).await;
        assert!(seldom.admits(&event("a")));
        for number in 0..2 * EVENTS_MAX {
            seldom.admits(&event(&number.to_string()));
        }
        assert_eq!(seldom.published.len(), EVENTS_MAX);
    }
}
