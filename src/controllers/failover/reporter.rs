//! Reports the progress of a recovery each time its MysqlFailover record is written. One telemetry event produces the
//! log line and the Kubernetes Events.

use std::sync::{Mutex, PoisonError};

use crate::{
    core::{
        failover::recovery::{Phase, Recovery, Timings},
        model::id::ClusterKey,
    },
    k8s::events::Events,
    telemetry::{
        event::{
            Event,
            recovery::{JobTakenOver, RecoveryPhase, StepTaken},
        },
        metrics::Metrics,
    },
};

/// Reports the recoveries of one cluster.
#[derive(Debug)]
pub(crate) struct RecoveryReporter {
    key: ClusterKey,
    uid: String,
    events: Events,
    /// Name and phase of the last reported MysqlFailover.
    last: Mutex<Option<(String, Phase)>>,
    /// Name of the last reported MysqlFailover, and the number of its recovery steps that have been reported.
    steps: Mutex<(String, usize)>,
}

impl RecoveryReporter {
    pub(crate) fn new(key: ClusterKey, uid: &str, events: Events) -> Self {
        Self { key, uid: uid.to_owned(), events, last: Mutex::new(None), steps: Mutex::default() }
    }

    /// Reports the new steps of a recovery whose MysqlFailover was written, and its phase if that changed.
    pub(crate) fn written(&self, recovery: &Recovery, metrics: &Metrics) {
        self.steps(recovery, metrics);
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.as_ref().is_some_and(|(record, phase)| *record == recovery.record && *phase == recovery.phase) {
            return;
        }
        *last = Some((recovery.record.clone(), recovery.phase));
        drop(last);
        let record = recovery.record.as_str();
        let fact = RecoveryPhase { cluster: &self.key, record, recovery, at_ms: reached_ms(&recovery.timings) };
        fact.emit(metrics);
        for event in fact.kubernetes() {
            self.events.recovery(&self.key, &self.uid, record, &event);
        }
    }

    /// Reports that the operator has taken over a recovery that it had delegated to a Job.
    pub(crate) fn taken_back(&self, recovery: &Recovery, reason: &str, metrics: &Metrics) {
        let fact = JobTakenOver { cluster: &self.key, record: &recovery.record, epoch: recovery.epoch.0, reason };
        fact.emit(metrics);
        for event in fact.kubernetes() {
            self.events.recovery(&self.key, &self.uid, &recovery.record, &event);
        }
    }

    /// Reports the recovery steps that were added since the MysqlFailover was last written.
    fn steps(&self, recovery: &Recovery, metrics: &Metrics) {
        let mut reported = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        let known = if reported.0 == recovery.record { reported.1 } else { 0 };
        *reported = (recovery.record.clone(), recovery.steps.len());
        drop(reported);
        for step in recovery.steps.iter().skip(known) {
            let fact = StepTaken {
                cluster: &self.key,
                record: &recovery.record,
                epoch: recovery.epoch.0,
                step: &step.step,
                server: &step.server,
                took_ms: step.took_ms,
                outcome: &step.outcome,
            };
            fact.emit(metrics);
        }
    }
}

/// Returns the time of a recovery's latest milestone, in milliseconds since the first sign of the failure.
fn reached_ms(timings: &Timings) -> u64 {
    let Timings { detected, recorded, fenced, chosen, writable, routed, completed } = *timings;
    [detected, recorded, fenced, chosen, writable, routed, completed].into_iter().flatten().max().unwrap_or_default()
}
