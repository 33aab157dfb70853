//! Telemetry event for traces that could not be delivered.

use baton_core::model::id::ClusterKey;

use crate::{event::Event, metrics::Metrics};

/// The trace of a recovery was dropped without reaching the collector.
#[derive(Debug, Clone, Copy)]
pub struct TraceLost<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the MysqlFailover record, which holds the same information as the trace.
    pub record: &'a str,
    /// Reason why the trace was dropped.
    pub reason: &'a str,
}

impl Event for TraceLost<'_> {
    fn emit(&self, metrics: &Metrics) {
        let Self { cluster, record: recovery, reason } = self;
        metrics.trace_lost();
        tracing::warn!(%cluster, recovery, reason, "failed to export the recovery's trace; dropping it");
    }
}
