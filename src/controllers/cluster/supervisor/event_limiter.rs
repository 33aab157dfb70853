//! Rate limiter for repeated Kubernetes Events. A flapping server is logged every time, but causes only one identical
//! Event per minute.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

use crate::telemetry::event::KubernetesEvent;

/// Minimum interval between identical Events.
const INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of distinct Events tracked. At this limit, new Events are dropped until tracked ones expire.
const EVENTS_MAX: usize = 256;

/// Recently published Events.
#[derive(Debug, Default)]
pub(super) struct EventRateLimiter {
    published: BTreeMap<(String, String), Instant>,
}

impl EventRateLimiter {
    /// Checks whether the Event may be published now, and if so records it as published.
    pub(super) fn admits(&mut self, event: &KubernetesEvent) -> bool {
        self.published.retain(|_, at| at.elapsed() < INTERVAL);
        let identity = (format!("{}/{}", event.reason, event.action), event.note.clone());
        let new = !self.published.contains_key(&identity) && self.published.len() < EVENTS_MAX;
        if new {
            self.published.insert(identity, Instant::now());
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
        let mut limiter = EventRateLimiter::default();
        assert!(limiter.admits(&event("a")) && limiter.admits(&event("b")));
        assert!(!limiter.admits(&event("a")));
        tokio::time::advance(INTERVAL).await;
        assert!(limiter.admits(&event("a")));
        for number in 0..2 * EVENTS_MAX {
            limiter.admits(&event(&number.to_string()));
        }
        assert_eq!(limiter.published.len(), EVENTS_MAX);
    }
}
