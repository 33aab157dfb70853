//! Metrics of standbys and imports. Only the leader exports them.

use prometheus::{IntGaugeVec, Registry};

use super::{PerCluster, gauge};
use crate::event::standby::StandbyObserved;

/// Metric families for `spec.standby` and `spec.import`.
#[derive(Debug)]
pub(crate) struct StandbyMetrics {
    phase: PerCluster<IntGaugeVec>,
    problem: PerCluster<IntGaugeVec>,
    lag: PerCluster<IntGaugeVec>,
    missing: PerCluster<IntGaugeVec>,
}

impl StandbyMetrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let add = |name: &str, help: &str, labels: &[&str]| gauge(registry, name, help, labels).map(PerCluster::from);
        Ok(Self {
            phase: add("baton_standby_phase", "1 for the value of status.standby.phase.", &["cluster", "phase"])?,
            problem: add(
                "baton_standby_problem",
                "1 while StandbyReady is false for this reason.",
                &["cluster", "reason"],
            )?,
            lag: add(
                "baton_standby_lag_seconds",
                "Age of the newest moment up to which the standby has every commit. A forced promotion loses the later ones.",
                &["cluster"],
            )?,
            missing: add(
                "baton_standby_missing_transactions",
                "Transactions that the source is known to have, and that the standby has not applied.",
                &["cluster"],
            )?,
        })
    }

    pub(crate) fn observe(&self, observed: &StandbyObserved<'_>) {
        let StandbyObserved { cluster, side, problem, lag_s, missing } = *observed;
        let phase = side.map(|side| format!("{:?}", side.phase));
        self.phase.flag(cluster, phase.as_deref());
        self.problem.flag(cluster, problem);
        self.lag.set(cluster, lag_s.filter(|_| side.is_some()));
        self.missing.set(cluster, missing.filter(|_| side.is_some()));
    }
}
