//! Telemetry event for problems that are detected in a cluster or that clear.

use baton_core::{
    model::id::{ClusterKey, Epoch},
    report::status::AnalysisView,
};

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::Metrics,
};

/// The list of analyses (detected problems) of a cluster changed.
#[derive(Debug, Clone, Copy)]
pub struct AnalysisChanged<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Current epoch of the cluster.
    pub epoch: Epoch,
    /// Previous analyses.
    pub before: &'a [AnalysisView],
    /// Current analyses.
    pub now: &'a [AnalysisView],
}

impl<'a> AnalysisChanged<'a> {
    /// Returns the analyses in `some` that are not in `others`. Compares the code and the server, and ignores the
    /// message.
    fn difference(some: &'a [AnalysisView], others: &'a [AnalysisView]) -> impl Iterator<Item = &'a AnalysisView> {
        let same = |a: &AnalysisView, b: &AnalysisView| a.code == b.code && a.server == b.server;
        some.iter().filter(move |one| !others.iter().any(|other| same(one, other)))
    }

    fn detected(&self) -> impl Iterator<Item = &'a AnalysisView> {
        Self::difference(self.now, self.before)
    }

    fn cleared(&self) -> impl Iterator<Item = &'a AnalysisView> {
        Self::difference(self.before, self.now)
    }
}

impl Event for AnalysisChanged<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, epoch: Epoch(epoch), now, .. } = self;
        metrics.analyses(cluster, now.iter().map(|analysis| analysis.code.as_str()));
        for AnalysisView { code, server, message } in self.detected() {
            tracing::warn!(%cluster, epoch, code, %server, detail = message, "problem detected");
        }
        for AnalysisView { code, server, .. } in self.cleared() {
            tracing::info!(%cluster, epoch, code, %server, "problem cleared");
        }
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let event = |analysis: &AnalysisView| {
            let note = format!("{}: {}", analysis.server, analysis.message);
            KubernetesEvent::new(EventType::Warning, &analysis.code, "Analyse", &note)
        };
        let cleared_event = |analysis: &AnalysisView| {
            let note = format!("{}: problem {} has cleared", analysis.server, analysis.code);
            KubernetesEvent::new(EventType::Normal, &analysis.code, "Clear", &note)
        };
        self.detected().map(event).chain(self.cleared().map(cleared_event)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::testing::Lines;

    fn view(code: &str, server: &str, message: &str) -> AnalysisView {
        AnalysisView { code: code.to_owned(), server: server.parse().unwrap(), message: message.to_owned() }
    }

    #[test]
    fn only_new_and_cleared_analyses_are_reported() {
        let metrics = Metrics::new("1").unwrap();
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let before =
            [view("DeadReplica", "db-3:3306", "does not respond"), view("UnreachablePrimary", "db-1:3306", "?")];
        let now = [view("DeadReplica", "db-3:3306", "other words"), view("DeadPrimary", "db-1:3306", "no heartbeats")];
        let event = AnalysisChanged { cluster: &cluster, epoch: Epoch(4), before: &before, now: &now };
        let lines = Lines::of("info", |_| event.emit(&metrics));
        let fields = |line| Lines::fields(line, &["message", "cluster", "code", "server", "detail"]);
        assert_eq!(
            lines.iter().map(fields).collect::<Vec<_>>(),
            [
                "problem detected|prod/shop|DeadPrimary|db-1:3306|no heartbeats",
                "problem cleared|prod/shop|UnreachablePrimary|db-1:3306|",
            ]
        );
        assert_eq!(lines[0]["epoch"], 4);
        assert_eq!(
            event.kubernetes(),
            [
                KubernetesEvent {
                    type_: EventType::Warning,
                    reason: "DeadPrimary".to_owned(),
                    action: "Analyse".to_owned(),
                    note: "db-1:3306: no heartbeats".to_owned(),
                },
                KubernetesEvent {
                    type_: EventType::Normal,
                    reason: "UnreachablePrimary".to_owned(),
                    action: "Clear".to_owned(),
                    note: "db-1:3306: problem UnreachablePrimary has cleared".to_owned(),
                }
            ]
        );
        assert!(
            metrics
                .text()
                .unwrap()
                .contains(r#"baton_analysis{cluster="prod/shop",code="DeadPrimary",mysql_cluster="prod/shop"} 1"#)
        );
    }
}
