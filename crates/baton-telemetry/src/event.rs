//! Telemetry events, with one struct for each kind.
//!
//! [`Event::emit`] writes the log line and updates the metrics. [`Event::kubernetes`] returns the Kubernetes Events for
//! `kubectl describe`, which the `k8s` module publishes. A log message is fixed text, and its values are in fields
//! such as `cluster`, `epoch`, `recovery` and `server`. The note of a Kubernetes Event includes its values.

pub mod analysis;
pub mod api;
pub mod backups;
pub mod cluster;
pub mod hook;
pub mod instances;
pub mod leadership;
pub mod probe;
pub mod process;
pub mod quarantine;
pub mod recovery;
pub mod route;
pub mod standby;
pub mod trace;

use super::metrics::Metrics;

/// Occurrence that is reported in logs, metrics and, optionally, Kubernetes Events.
pub trait Event {
    /// Writes the log line and updates the metrics.
    fn emit(&self, metrics: &Metrics);

    /// Returns the Kubernetes Events to publish on the affected objects. Most events have none.
    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        Vec::new()
    }
}

/// Type of a Kubernetes Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventType {
    /// Normal operation.
    Normal,
    /// A problem that needs a user's attention.
    Warning,
}

/// Content of an `events.k8s.io` Event, without the object that it refers to.
///
/// Events with the same `reason` and `action` are aggregated into a series that keeps the first `note`. The note should
/// therefore contain only what follows from those two fields and the object. Variable figures belong in the
/// MysqlFailover record and the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KubernetesEvent {
    /// `Normal` or `Warning`.
    pub type_: EventType,
    /// Machine-readable reason, as one word.
    pub reason: String,
    /// Machine-readable action, as one word.
    pub action: String,
    /// Human-readable description, at most 1 kB.
    pub note: String,
}

/// Maximum length of a Kubernetes Event's note that the API server accepts, in bytes.
const NOTE_LEN_MAX: usize = 1024;

impl KubernetesEvent {
    /// Creates an Event, and truncates a note that is too long.
    pub fn new(type_: EventType, reason: &str, action: &str, note: &str) -> Self {
        let note = note[..note.floor_char_boundary(NOTE_LEN_MAX)].to_owned();
        Self { type_, reason: reason.to_owned(), action: action.to_owned(), note }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_notes_are_cut_between_characters() {
        let note = format!("x{}", "ü".repeat(NOTE_LEN_MAX));
        let event = KubernetesEvent::new(EventType::Normal, "R", "A", &note);
        assert_eq!(event.note.len(), NOTE_LEN_MAX - 1);
        assert!(note.starts_with(&event.note));
    }
}
