//! Events of a cluster with `spec.standby` or `spec.import`.

use baton_core::{
    model::id::ClusterKey,
    standby::side::{Phase, Side},
};

use super::{Event, EventType, KubernetesEvent};
use crate::metrics::Metrics;

/// The state of a cluster's source was evaluated.
#[derive(Debug, Clone, Copy)]
pub struct StandbyObserved<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// The current side of the cluster.
    pub side: Option<&'a Side>,
    /// Reason of the condition `StandbyReady`, if it is false.
    pub problem: Option<&'a str>,
    /// Age of the newest moment up to which the standby has every commit, in seconds.
    pub lag_s: Option<u64>,
    /// Number of transactions that the source is known to have, and the standby lacks.
    pub missing: Option<u64>,
}

impl<'a> StandbyObserved<'a> {
    /// Returns the event that removes the metric series.
    pub fn none(cluster: &'a ClusterKey) -> Self {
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
pub struct SideChanged<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// The previous side.
    pub before: &'a Side,
    /// The current side of the cluster.
    pub side: &'a Side,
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
