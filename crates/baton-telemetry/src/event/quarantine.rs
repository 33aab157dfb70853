//! Telemetry event for servers with errant transactions that enter quarantine, are reevaluated, or leave quarantine.

use baton_core::model::{
    gtid::GtidSet,
    id::ClusterKey,
    quarantine::{Acknowledged, Quarantined},
};

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::Metrics,
};

/// The list of quarantined servers changed.
#[derive(Debug, Clone, Copy)]
pub struct QuarantineChanged<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Quarantined servers before the change.
    pub before: &'a [Quarantined],
    /// Quarantined servers after the change.
    pub now: &'a [Quarantined],
}

impl QuarantineChanged<'_> {
    /// Returns the servers that are newly quarantined or whose quarantine entry has changed.
    fn changed(&self) -> impl Iterator<Item = &Quarantined> {
        self.now.iter().filter(|entry| !self.before.contains(entry))
    }

    fn released(&self) -> impl Iterator<Item = &Quarantined> {
        let gone = |entry: &&Quarantined| self.now.iter().all(|other| other.server != entry.server);
        self.before.iter().filter(gone)
    }
}

/// Describes a quarantined server in one sentence. Omits the GTID set, which can be long.
fn describe(entry: &Quarantined) -> String {
    let errant = match entry.extra.as_ref().map(GtidSet::count) {
        None => "errant transactions".to_owned(),
        Some(1) => "1 errant transaction".to_owned(),
        Some(count) => format!("{count} errant transactions"),
    };
    let confirmed = match entry.acknowledged {
        Acknowledged::Impossible => "no client saw commit",
        Acknowledged::Possible => "clients may have seen commit",
    };
    let Quarantined { server, reason, .. } = entry;
    format!("{server} is quarantined with {errant} that {confirmed}: {reason}")
}

impl Event for QuarantineChanged<'_> {
    fn emit(&self, _metrics: &Metrics) {
        let cluster = self.cluster;
        for entry in self.changed() {
            let (server, extra) = (&entry.server, entry.extra.as_ref().map(ToString::to_string));
            let Quarantined { acknowledged, reason, .. } = entry;
            tracing::warn!(
                %cluster, %server, extra, ?acknowledged, reason,
                "server is quarantined with errant transactions"
            );
        }
        for entry in self.released() {
            tracing::info!(%cluster, server = %entry.server, "server is no longer quarantined");
        }
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let changed = |entry: &Quarantined| {
            // Use different actions, because Events that differ only in their note are aggregated into one.
            let action = if entry.extra.is_some() { "Judge" } else { "Quarantine" };
            KubernetesEvent::new(EventType::Warning, "Quarantined", action, &describe(entry))
        };
        let released = |entry: &Quarantined| {
            let note = format!("{} is no longer quarantined", entry.server);
            KubernetesEvent::new(EventType::Normal, "Quarantined", "Release", &note)
        };
        self.changed().map(changed).chain(self.released().map(released)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_report_quarantine_evaluation_and_release() {
        let cluster = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let open = Quarantined {
            server: "db-1:3306".parse().unwrap(),
            version: "9.7.4".parse().unwrap(),
            record: None,
            extra: None,
            acknowledged: Acknowledged::Possible,
            reason: "local writes".to_owned(),
        };
        let known = Quarantined {
            extra: Some("3e11fa47-71ca-11e1-9e33-c80aa9429562:1-3".parse().unwrap()),
            acknowledged: Acknowledged::Impossible,
            ..open.clone()
        };
        let notes = |before: &[Quarantined], now: &[Quarantined]| {
            let events = QuarantineChanged { cluster: &cluster, before, now }.kubernetes();
            events.into_iter().map(|event| event.note).collect::<Vec<_>>()
        };
        let (open, known) = (std::slice::from_ref(&open), std::slice::from_ref(&known));
        let first = "db-1:3306 is quarantined with errant transactions that clients may have seen commit: local writes";
        assert_eq!(notes(&[], open), [first]);
        let second = "db-1:3306 is quarantined with 3 errant transactions that no client saw commit: local writes";
        assert_eq!(notes(open, known), [second]);
        assert_eq!(notes(known, known), Vec::<String>::new());
        assert_eq!(notes(known, &[]), ["db-1:3306 is no longer quarantined"]);
    }
}
