//! Checks that Baton's reports are true: `FailoverReady` before a failure (I13), and "nothing was lost" in the record
//! after it.

use baton_core::failover::recovery::{FailedRole, Loss, Recovery};

use super::{
    check::leader_view,
    faults::Kind,
    fleet::Event,
    server::{index_of, uuid},
    sim::State,
};

/// Duration of an outage that only a failover can end, in milliseconds. It exceeds every budget below.
pub const OUTAGE_MS: u64 = 40_000;
/// Time within which the cluster must be writable after the primary was killed, in milliseconds.
const KILLED_MS: u64 = 6000;
/// Time within which the cluster must be writable after the primary became unresponsive, in milliseconds.
const SILENT_MS: u64 = 15_000;
/// Additional time for a failover by a Job, which may never start or may die, in milliseconds.
const JOB_MS: u64 = 15_000;
/// Time after the end of an earlier fault until the status reflects it, in milliseconds.
const REFRESH_MS: u64 = 2000;

/// A failure of only the primary while `FailoverReady` was True.
#[derive(Debug, Clone, Copy)]
pub struct ReadinessClaim {
    primary: usize,
    failed_at: u64,
    budget_ms: u64,
}

impl State {
    /// Starts checking I13 when a fault is about to hit only the primary. Any further fault ends the check.
    pub fn note_readiness_claim(&mut self, kind: Kind, servers: &[usize]) {
        self.promise = None;
        let budget_ms = match kind {
            Kind::Kill(_) => KILLED_MS,
            Kind::Freeze(_) | Kind::Isolate(_) => SILENT_MS,
            _ => return,
        };
        let (primary, now) = (self.primary(), self.fleet.now);
        let steady = now > self.trouble_at + REFRESH_MS && self.under_way().is_none() && !self.api.asked();
        let ready = leader_view(self).is_some_and(|view| {
            view.readiness.ready && view.primary.as_ref().is_some_and(|addr| index_of(addr) == primary)
        });
        if servers == [primary] && steady && ready {
            let by_job = self.jobs.as_ref().is_some_and(|policy| policy.failover.by_job);
            let budget_ms = budget_ms + if by_job { JOB_MS } else { 0 };
            self.promise = Some(ReadinessClaim { primary, failed_at: now, budget_ms });
        } else if self.long_outage {
            // I13 does not apply to this failure, so a longer outage would test nothing more.
            self.fleet.after(KILLED_MS, Event::Heal);
        }
    }

    /// Checks that clients are routed to another server, which confirms a write within the time budget (I13).
    pub fn check_readiness_claim(&mut self) {
        let Some(ReadinessClaim { primary, failed_at, budget_ms }) = self.promise else { return };
        let confirmed = self
            .fleet
            .last_confirmed
            .filter(|confirmation| confirmation.server != primary && confirmation.at > failed_at);
        if self.healed || self.faults.begun.is_empty() {
            // The primary is back, so a failover may no longer be due.
            self.promise = None;
        } else if confirmed.is_some_and(|confirmation| self.routed() == Some(confirmation.server)) {
            self.promise = None;
            self.fleet.coverage.promise_kept = true;
            if self.long_outage {
                self.fleet.after(REFRESH_MS, Event::Heal);
            }
        } else if self.fleet.now > failed_at + budget_ms {
            self.fleet.fail(|| {
                format!(
                    "I13: FailoverReady was True, only {primary} failed, and no server is writable after {budget_ms} ms"
                )
            });
        }
    }

    /// Checks that the record that promoted the current primary reports no loss only if that server has every confirmed
    /// row.
    pub fn check_reported_loss(&mut self) {
        let lossless = |record: &&Recovery| {
            record.part == FailedRole::Primary && record.phase.promoted() && record.lost == Some(Loss::None)
        };
        let Some(record) = self.api.newest().filter(lossless) else { return };
        let Some(server) = record.new_primary.as_ref().map(|addr| &self.fleet.servers[index_of(addr)]) else { return };
        // Without semi-sync an earlier failover may have lost writes. A record only covers those of the primary that it replaced.
        let own = self.fleet.acknowledged.of_source(&uuid(index_of(&record.old_primary)));
        let missing = server.missing_rows(if self.fleet.semi_sync { &self.fleet.acknowledged } else { &own });
        if server.opened == self.fleet.openings && !missing.is_empty() {
            let reason = format!("I1: {} reports no loss, but server {} lacks {missing}", record.record, server.index);
            self.fleet.fail(|| reason);
        }
    }
}
