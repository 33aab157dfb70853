//! Telemetry events for the progress of a recovery. Filtering the log by the `recovery` field gives the full history of
//! one recovery.

use baton_core::{
    failover::recovery::{Cause, FailedRole, Outcome, Phase, Recovery, RecoveryKind},
    model::id::{ClusterKey, ServerAddr},
};

use crate::{
    event::{Event, EventType, KubernetesEvent},
    metrics::{Metrics, phase_name},
};

/// A recovery entered a phase.
#[derive(Debug, Clone, Copy)]
pub struct RecoveryPhase<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the MysqlFailover record.
    pub record: &'a str,
    /// State of the recovery, already in the new phase.
    pub recovery: &'a Recovery,
    /// Time since the first sign of the failure, in milliseconds.
    pub at_ms: u64,
}

impl RecoveryPhase<'_> {
    /// Returns the name of this kind of recovery in messages.
    fn noun(&self) -> &'static str {
        match (self.recovery.part, self.recovery.cause.kind()) {
            (FailedRole::IntermediatePrimary, _) => "replica relocation",
            (_, RecoveryKind::Dead | RecoveryKind::Stalled) => "failover",
            (_, RecoveryKind::Forced) => "forced failover",
            (_, RecoveryKind::Switchover) => "switchover",
            (_, RecoveryKind::Reopen) => "recovery of the read-only primary",
        }
    }

    /// Returns the fixed text that follows [`Self::noun`] in the log message.
    fn progress(&self) -> &'static str {
        match self.recovery.phase {
            Phase::Pending => "started",
            Phase::Succeeded => "succeeded",
            Phase::Failed => "failed",
            Phase::Refused => "was refused",
            _ if self.recovery.part == FailedRole::IntermediatePrimary || self.recovery.cause.reopens() => {
                "is in progress"
            }
            Phase::Fencing => "is fencing the old primary",
            Phase::Choosing => "is choosing the new primary",
            Phase::Promoting => "is promoting the new primary",
            Phase::Writable => "made the new primary writable",
            Phase::Completing => "is repointing the other servers to the new primary",
        }
    }

    /// Returns the note of the Kubernetes Event. It contains no timings, because Events are aggregated.
    fn note(&self) -> String {
        match self.recovery.part {
            FailedRole::Primary if self.recovery.cause.reopens() => self.reopening_note(),
            FailedRole::Primary => self.promotion_note(),
            FailedRole::IntermediatePrimary => self.relocation_note(),
        }
    }

    fn relocation_note(&self) -> String {
        let Recovery { phase, old_primary: old, new_primary, cause, message, .. } = self.recovery;
        let detail = if message.is_empty() { String::new() } else { format!("; {message}") };
        match (phase, new_primary) {
            (Phase::Pending, _) => {
                format!("moving the replicas of {old} to another source because of {}", cause.analysis)
            }
            (Phase::Succeeded, Some(new)) => format!("replicas of {old} now replicate from {new}{detail}"),
            (Phase::Succeeded, None) => format!("no replica replicates from {old} anymore{detail}"),
            (Phase::Failed | Phase::Refused, _) => {
                format!("failed to move any replica of {old} to another source{detail}")
            }
            _ => format!("moving the replicas of {old} to another source"),
        }
    }

    fn reopening_note(&self) -> String {
        let Recovery { phase, old_primary: primary, message, .. } = self.recovery;
        match phase {
            Phase::Succeeded => format!("primary {primary} is writable again"),
            Phase::Failed | Phase::Refused => {
                format!("failed to make the read-only primary {primary} writable: {message}")
            }
            _ => format!("making the read-only primary {primary} writable, because no replica is ahead of it"),
        }
    }

    fn promotion_note(&self) -> String {
        let Recovery { phase, old_primary: old, new_primary, cause, message, .. } = self.recovery;
        let (noun, progress) = (self.noun(), self.progress());
        let new = new_primary.as_ref().map_or_else(|| "the new primary".to_owned(), ToString::to_string);
        match phase {
            Phase::Pending if cause.kind().is_requested() => format!("{noun} from {old} started on request"),
            Phase::Pending => format!("{noun} from {old} started because of {} on {}", cause.analysis, cause.server),
            Phase::Fencing => format!("{noun} is fencing the old primary {old}, so that it cannot confirm writes"),
            Phase::Choosing => format!("{noun} has fenced the old primary {old} and is choosing the new primary"),
            Phase::Promoting => format!("{noun} is promoting {new}"),
            Phase::Writable => format!("{noun} made {new} writable"),
            Phase::Completing => format!("{noun} is repointing the other servers to {new}"),
            Phase::Succeeded => format!("{noun} from {old} to {new} succeeded"),
            Phase::Failed | Phase::Refused => format!("{noun} from {old} {progress}: {message}"),
        }
    }
}

impl Event for RecoveryPhase<'_> {
    fn emit(&self, _: &Metrics) {
        let Self { cluster, record: recovery, at_ms, .. } = self;
        let (epoch, phase) = (self.recovery.epoch.0, self.recovery.phase);
        let Recovery { old_primary, new_primary, cause: Cause { analysis, server, .. }, message, .. } = self.recovery;
        let new_primary = new_primary.as_ref().map(ToString::to_string);
        let detail = Some(message).filter(|message| !message.is_empty());
        let (name, noun, progress) = (phase_name(phase), self.noun(), self.progress());
        match phase {
            Phase::Failed | Phase::Refused => tracing::error!(
                %cluster, epoch, recovery, phase = name, at_ms, analysis, %server, %old_primary, new_primary, detail,
                "{noun} {progress}"
            ),
            _ => tracing::info!(
                %cluster, epoch, recovery, phase = name, at_ms, analysis, %server, %old_primary, new_primary, detail,
                "{noun} {progress}"
            ),
        }
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let type_ = match self.recovery.phase {
            Phase::Pending | Phase::Failed | Phase::Refused => EventType::Warning,
            _ => EventType::Normal,
        };
        let action = match self.recovery.part {
            FailedRole::Primary if self.recovery.cause.reopens() => "Reopening",
            FailedRole::Primary => "Failover",
            FailedRole::IntermediatePrimary => "Relocation",
        };
        let reason = format!("{action}{}", phase_name(self.recovery.phase));
        vec![KubernetesEvent::new(type_, &reason, action, &self.note())]
    }
}

/// A recovery executed a step on a server.
#[derive(Debug, Clone, Copy)]
pub struct StepTaken<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the MysqlFailover record.
    pub record: &'a str,
    /// Epoch of the recovery.
    pub epoch: u64,
    /// Name of the action, such as `StopReceiver`.
    pub step: &'a str,
    /// Server on which the recovery step ran.
    pub server: &'a ServerAddr,
    /// Duration of the recovery step, in milliseconds.
    pub took_ms: u64,
    /// Outcome of the recovery step.
    pub outcome: &'a Outcome,
}

impl Event for StepTaken<'_> {
    fn emit(&self, _: &Metrics) {
        let Self { cluster, record: recovery, epoch, step, server, took_ms, .. } = self;
        match self.outcome {
            Outcome::Done => {
                tracing::info!(%cluster, epoch, recovery, step, %server, took_ms, "recovery step succeeded");
            }
            Outcome::Failed(error) => {
                tracing::warn!(%cluster, epoch, recovery, step, %server, took_ms, error, "recovery step failed");
            }
        }
    }
}

/// The operator took over a recovery that it had delegated to a Job.
#[derive(Debug, Clone, Copy)]
pub struct JobTakenOver<'a> {
    /// Affected cluster.
    pub cluster: &'a ClusterKey,
    /// Name of the MysqlFailover record.
    pub record: &'a str,
    /// Epoch of the recovery.
    pub epoch: u64,
    /// Human-readable reason why the Job was replaced.
    pub reason: &'a str,
}

impl Event for JobTakenOver<'_> {
    fn emit(&self, _: &Metrics) {
        let Self { cluster, record: recovery, epoch, reason } = self;
        tracing::warn!(%cluster, epoch, recovery, reason, "the operator took over the recovery from its Job");
    }

    fn kubernetes(&self) -> Vec<KubernetesEvent> {
        let note = format!("the operator took over the recovery from its Job: {}", self.reason);
        vec![KubernetesEvent::new(EventType::Warning, "JobReplaced", "Failover", &note)]
    }
}

#[cfg(test)]
mod tests {
    use baton_core::testing::record;

    use super::*;
    use crate::logging::testing::Lines;

    fn recovery(phase: Phase) -> Recovery {
        Recovery {
            record: "shop-5".to_owned(),
            phase,
            new_primary: Some("db-2:3306".parse().unwrap()),
            message: "no candidate".to_owned(),
            ..record::recovery(5, "baton-0", &"db-1:3306".parse().unwrap())
        }
    }

    #[test]
    fn recovery_phases_are_logged() {
        let metrics = Metrics::new("1").unwrap();
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let phases = [(Phase::Pending, 90), (Phase::Fencing, 110), (Phase::Writable, 400), (Phase::Succeeded, 2500)];
        let lines = Lines::of("info", |_| {
            for (phase, at_ms) in phases {
                let recovery = recovery(phase);
                RecoveryPhase { cluster: &cluster, record: "shop-5", recovery: &recovery, at_ms }.emit(&metrics);
            }
        });
        let messages: Vec<_> = lines
            .iter()
            .map(|line| Lines::fields(line, &["message", "analysis", "old_primary", "new_primary"]))
            .collect();
        assert_eq!(
            messages,
            [
                "failover started|DeadPrimary|db-1:3306|db-2:3306",
                "failover is fencing the old primary|DeadPrimary|db-1:3306|db-2:3306",
                "failover made the new primary writable|DeadPrimary|db-1:3306|db-2:3306",
                "failover succeeded|DeadPrimary|db-1:3306|db-2:3306",
            ]
        );
        assert!(
            lines.iter().all(|line| Lines::fields(line, &["cluster", "recovery", "epoch"]) == "prod/shop|shop-5|5")
        );
    }

    #[test]
    fn each_phase_is_an_event_of_its_own_and_failures_warn() {
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let published = |phase| {
            let recovery = recovery(phase);
            let event = RecoveryPhase { cluster: &cluster, record: "shop-5", recovery: &recovery, at_ms: 1 };
            event.kubernetes().remove(0)
        };
        let failed = published(Phase::Failed);
        assert_eq!((failed.type_, failed.reason.as_str()), (EventType::Warning, "FailoverFailed"));
        assert_eq!(failed.note, "failover from db-1:3306 failed: no candidate");
        assert_eq!(published(Phase::Writable).type_, EventType::Normal);
    }

    #[test]
    fn each_kind_of_recovery_is_reported_by_its_own_name() {
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        for (analysis, message, note) in [
            ("DeadPrimary", "failover started", "failover from db-1:3306 started because of DeadPrimary on db-1:3306"),
            ("Forced", "forced failover started", "forced failover from db-1:3306 started on request"),
            ("Switchover", "switchover started", "switchover from db-1:3306 started on request"),
            (
                "NoWritablePrimary",
                "recovery of the read-only primary started",
                "making the read-only primary db-1:3306 writable, because no replica is ahead of it",
            ),
        ] {
            let mut recovery = recovery(Phase::Pending);
            analysis.clone_into(&mut recovery.cause.analysis);
            let event = RecoveryPhase { cluster: &cluster, record: "shop-5", recovery: &recovery, at_ms: 1 };
            let lines = Lines::of("info", |_| event.emit(&Metrics::new("1").unwrap()));
            assert_eq!(lines[0]["message"], message);
            assert_eq!(event.kubernetes()[0].note, note);
        }
    }

    #[test]
    fn relocation_has_its_own_event_reason_and_note() {
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let mut recovery = recovery(Phase::Succeeded);
        (recovery.part, recovery.message) =
            (FailedRole::IntermediatePrimary, "not moved: db-4:3306 (unreachable)".to_owned());
        let record = "shop-relocation-1";
        let event = RecoveryPhase { cluster: &cluster, record, recovery: &recovery, at_ms: 1 };
        let event = event.kubernetes().remove(0);
        assert_eq!(event.reason, "RelocationSucceeded");
        assert_eq!(
            event.note,
            "replicas of db-1:3306 now replicate from db-2:3306; not moved: db-4:3306 (unreachable)"
        );
    }

    #[test]
    fn failed_step_logs_its_error() {
        let metrics = Metrics::new("1").unwrap();
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let server = "db-2:3306".parse().unwrap();
        let outcome = Outcome::Failed("timed out".to_owned());
        let step = StepTaken {
            cluster: &cluster,
            record: "shop-5",
            epoch: 5,
            step: "StopReceiver",
            server: &server,
            took_ms: 200,
            outcome: &outcome,
        };
        let lines = Lines::of("info", |_| step.emit(&metrics));
        assert_eq!(
            Lines::fields(&lines[0], &["message", "cluster", "step", "server", "error"]),
            "recovery step failed|prod/shop|StopReceiver|db-2:3306|timed out"
        );
    }
}
