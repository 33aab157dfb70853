//! Events of a cluster with `spec.standby` or `spec.import`.

use super::{Event, EventType, KubernetesEvent};
use crate::{
    core::{
        model::id::ClusterKey,
        standby::side::{Phase, Side},
    },
    telemetry::metrics::Metrics,
};

/// The state of a cluster's source was evaluated.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StandbyObserved<'a> {
    pub(crate) cluster: &'a ClusterKey,
    pub(crate) side: Option<&'a Side>,
    /// Reason of the condition `StandbyReady`, if it is false.
    pub(crate) problem: Option<&'a str>,
    pub(crate) lag_s: Option<u64>,
    /// Number of transactions that the source is known to have, and the standby lacks.
    pub(crate) missing: Option<u64>,
}

impl<'a> StandbyObserved<'a> {
    /// Returns the event that removes the metric series.
    pub(crate) fn none(cluster: &'a ClusterKey) -> Self {
        Self { cluster, side: None, problem: None, lag_s: None, missing: None }
    }
}

impl Event for StandbyObserved<'_> {
    fn emit(&self, metrics: &Metrics) {
        metrics.standby.observe(self);
    }
}

/// A cluster has entered another phase or term.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SideChanged<'a> {
    pub(crate) cluster: &'a ClusterKey,
    pub(crate) before: &'a Side,
    pub(crate) side: &'a Side,
}

impl Event for SideChanged<'_> {
    fn emit(&self, _metrics: &Metrics) {
        let (phase, term) = (self.side.phase, self.side.term.number);
        tracing::info!(cluster = %self.cluster, ?phase, term, "the side has entered another phase or term");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let (before, Side { phase, term, .. }) = (self.before.phase, self.side);
        let (kind, reason) = match (before, phase) {
            (Phase::Primary, Phase::Standby) => (EventType::Warning, "SideReplaced"),
            _ => (EventType::Normal, "SideChanged"),
        };
        let note = format!("this side was {before:?}, and is {phase:?} in term {}", term.number);
        vec![KubernetesEvent::new(kind, reason, "ChangeSides", &note)]
    }
}
