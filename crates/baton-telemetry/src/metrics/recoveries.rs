//! Durations of the phases and steps of recoveries.
//!
//! They are taken from the finished record, because Prometheus does not scrape the Job that may have executed it.

use baton_core::failover::recovery::{Phase, Recovery, Timings};
use prometheus::{HistogramOpts, HistogramVec, Registry};

use super::{Metrics, phase_name, registered, seconds};

/// Histogram buckets for recovery phases and steps, in seconds. The target for all phases together is one second.
const BUCKETS_S: [f64; 12] = [0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 30.0, 120.0];

/// The phases that have a duration.
const PHASES: [Phase; 6] =
    [Phase::Pending, Phase::Fencing, Phase::Choosing, Phase::Promoting, Phase::Writable, Phase::Completing];

/// The names of the actions that a recovery executes.
const STEPS: &str = "Acknowledge AdoptOwnTransactions AllowConnections BlockWrites Claim DeferBinlogSync \
    DiscardRelayLog Fence FlushBinaryLogs ForgetSource Join Look LosslessSemiSync Repoint RestartReceiver \
    RestoreBinlogSync SemiSyncSource SetReadOnly StartApplier StartReceiver StopReceiver Unfence WaitApplied WriteEpoch";

#[derive(Debug)]
pub(super) struct RecoveryMetrics {
    phases: HistogramVec,
    steps: HistogramVec,
}

impl RecoveryMetrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let add = |name: &str, help: &str, label: &str| -> Result<HistogramVec, prometheus::Error> {
            let opts = HistogramOpts::new(name, help).buckets(BUCKETS_S.to_vec());
            registered(registry, HistogramVec::new(opts, &[label])?)
        };
        let phases = add("baton_recovery_phase_seconds", "Duration of a recovery phase.", "phase")?;
        let steps = add("baton_recovery_step_seconds", "Duration of a recovery step.", "step")?;
        for phase in PHASES {
            phases.with_label_values(&[phase_name(phase)]);
        }
        for step in STEPS.split(' ').chain([Recovery::LEFT]) {
            steps.with_label_values(&[step]);
        }
        Ok(Self { phases, steps })
    }
}

impl Metrics {
    /// Records the durations of the steps of a finished recovery, and of the phases that it has completed.
    pub fn recovery_durations(&self, recovery: &Recovery) {
        let Timings { detected, recorded, fenced, chosen, writable, completed, .. } = recovery.timings;
        // A relocation makes no server writable.
        let ends =
            [recorded, fenced, chosen, writable, writable.and(completed), completed.filter(|_| writable.is_none())];
        let mut from_ms = detected.unwrap_or_default();
        for (phase, to_ms) in PHASES.into_iter().zip(ends).filter_map(|(phase, end)| Some((phase, end?))) {
            let took_s = seconds(to_ms.saturating_sub(from_ms));
            self.durations.phases.with_label_values(&[phase_name(phase)]).observe(took_s);
            from_ms = from_ms.max(to_ms);
        }
        for step in &recovery.steps {
            self.durations.steps.with_label_values(&[step.step.as_str()]).observe(seconds(step.took_ms));
        }
    }
}
