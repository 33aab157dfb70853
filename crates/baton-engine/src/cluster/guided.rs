//! Handling of a user's request for a guided recovery, which may supersede a recovery that cannot finish.
//!
//! The new recovery takes its epoch first, and only then is the superseded MysqlFailover record ended. The cluster
//! therefore always has an unfinished record, and any leader that takes the older one over finds its epoch outdated.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Completion};
use crate::ports::{ClusterPorts, JournalError};
use baton_core::{
    failover::{
        guided::{self, Decision, Situation},
        recovery::{Recovery, machine::Machine},
        request::Request,
    },
    model::{gtid::GtidSet, time::Mono},
};

impl<W: ClusterPorts> Cluster<W> {
    /// Returns the next request if it asks for a guided recovery, with the accepted loss and its age in milliseconds.
    pub(super) fn guided_request(&self, now: Mono) -> Option<(&Request, &GtidSet, u64)> {
        let (request, open_ms) = self.requests.first(now)?;
        Some((request, self.history.accepted_losses.get(&request.uid)?, open_ms))
    }

    /// Starts or refuses the next request if it asks for a guided recovery. Returns true if the leader must do nothing
    /// else in this pass, because a recovery is running.
    pub(super) fn answer_guided_request(&mut self, now: Mono) -> bool {
        let Some((request, accepted, open_ms)) = self.guided_request(now) else { return false };
        let running = self.recovery.runner();
        let ready = match running {
            Some(runner) => runner.can_be_superseded(),
            // An unfinished recovery is resumed first. That excludes its earlier executor, and reads its record afresh.
            None => self.recovery.is_idle() && self.history.unfinished.is_none() && now >= self.recovery.not_before,
        };
        if !ready {
            return running.is_some();
        }
        let open = running.map(|runner| runner.record());
        let situation = Situation::new(&self.snapshot, &self.desired.policy, open.or(self.history.unresolved()));
        match guided::decide(&situation, request, accepted, open_ms) {
            Decision::Wait => {}
            Decision::Refuse(reason) => self.refuse(now, reason),
            Decision::Begin(plan) => {
                let epoch = open.map_or(self.next_epoch(), |open| self.next_epoch().max(open.epoch.next()));
                if let Some(machine) = Machine::guided(&situation, &plan, (request, accepted), (epoch, &self.executor))
                {
                    self.supersede_with(machine, now);
                }
            }
        }
        self.recovery.is_running()
    }

    fn supersede_with(&mut self, machine: Machine, now: Mono) {
        self.requests.take(now);
        self.recovery.superseded = self.recovery.take_runner().map(|runner| runner.record().record.clone());
        if self.recovery.superseded.is_some() {
            // Keep the record open in memory, so that it is resumed if the new recovery cannot begin.
            self.history.unfinished.clone_from(&self.recovery.superseded);
        }
        let record = machine.record();
        tracing::warn!(
            epoch = record.epoch.0,
            recovery = record.record,
            supersedes = self.recovery.superseded.as_deref(),
            "starting a guided recovery"
        );
        self.launch(machine);
    }

    /// Ends the superseded MysqlFailover record, after the guided recovery has taken a higher epoch. A takeover of a
    /// record with an outdated epoch marks it as failed.
    pub(super) fn end_superseded_record(&mut self) {
        let Some(name) = self.recovery.superseded.clone() else { return };
        let (ports, executor) = (Arc::clone(&self.ports), self.executor.clone());
        let end = async move { Completion::Superseded(ports.claim(&name, &executor, None).await.map(Box::new)) };
        self.background.push(end.boxed());
    }

    /// Handles the result of ending the superseded record. After a failure, it is ended when the recovery has finished.
    pub(super) fn superseded_record_ended(&mut self, result: Result<Box<Recovery>, JournalError>) {
        match result {
            Ok(record) => {
                self.recovery.superseded.take_if(|name| *name == record.record && record.phase.finished());
            }
            Err(error) => tracing::warn!(%error, "failed to end the superseded MysqlFailover"),
        }
    }
}
