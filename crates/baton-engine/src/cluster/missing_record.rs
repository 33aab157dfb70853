//! Handling of an unfinished recovery whose MysqlFailover record is missing, because a watch lags or the record was
//! deleted.
//!
//! Without the record, only this process knows which receivers the recovery stopped. While they are stopped, the
//! replicas cannot show whether the primary is dead. Likewise, only this process knows which server was chosen and may
//! already be the new primary.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Completion};
use crate::{
    facts::History,
    ports::{ClusterPorts, JournalError},
    runner::Runner,
};
use baton_core::{
    failover::recovery::{Phase, Recovery},
    model::{
        action::{Action, PlannedAction},
        id::{Epoch, ServerAddr},
        time::Mono,
    },
};

/// In-memory state of an unfinished recovery whose MysqlFailover record may be missing.
#[derive(Debug, Default)]
pub(super) struct MissingRecord {
    /// Time since which the MysqlFailover record has been missing from all reads.
    pub(super) since: Option<Mono>,
    /// Progress of this process when it stopped executing the recovery. The value survives a late Lease renewal,
    /// because no other process has it. It cannot outlive leadership, because this task ends when the Lease changes
    /// its holder.
    pub(super) interrupted: Option<Interrupted>,
}

impl MissingRecord {
    /// Checks whether this process was executing the recovery named `record` itself. If so, no Job held it, even if a
    /// lagging watch shows one.
    pub(super) fn was_own(&self, record: &str) -> bool {
        self.interrupted.as_ref().is_some_and(|interrupted| interrupted.record == record && !interrupted.to_job)
    }
}

/// State of an interrupted recovery, including the replicas whose receivers it left stopped.
#[derive(Debug)]
pub(super) struct Interrupted {
    record: String,
    epoch: Epoch,
    stopped: Vec<ServerAddr>,
    /// Whether the recovery was being handed to a Job, which may have taken the executor lease.
    to_job: bool,
    /// The content of the MysqlFailover record, if the recovery had gone too far to be started over.
    halfway: Option<Box<Recovery>>,
}

impl<W: ClusterPorts> Cluster<W> {
    /// Remembers the progress of a recovery that this process has stopped executing. Its MysqlFailover record is later
    /// fetched by name to learn whether another process executes it.
    pub(super) fn remember_interrupted(&mut self, runner: &Runner<W>) {
        let (stopped, record) = (runner.left_stopped(), runner.record());
        let halfway = runner.left_halfway().then(|| Box::new(record.clone()));
        if record.phase != Phase::Pending || !stopped.is_empty() || halfway.is_some() {
            self.history.unfinished.get_or_insert_with(|| record.record.clone());
            let to_job = runner.may_be_delegated();
            self.recovery.missing.interrupted =
                Some(Interrupted { record: record.record.clone(), epoch: record.epoch, stopped, to_job, halfway });
        }
    }

    /// Recreates the deleted MysqlFailover record of a recovery that this process had partly executed, and resumes it.
    /// Does nothing if `read` shows that another recovery has started since. Returns whether the record is being
    /// recreated.
    pub(super) fn recreate_record(&mut self, now: Mono, record: &str, read: &History) -> bool {
        let newest = read.last.as_ref().map_or(Epoch(0), |last| last.epoch).max(self.epoch());
        let leads = self.ports.leader_until().is_some_and(|until| until > now) && read.unfinished.is_none();
        let interrupted = self
            .recovery
            .missing
            .interrupted
            .as_ref()
            .filter(|interrupted| leads && interrupted.record == record && interrupted.epoch >= newest);
        let Some(halfway) = interrupted.and_then(|interrupted| interrupted.halfway.clone()) else { return false };
        tracing::warn!(
            recovery = record,
            "recreating the deleted MysqlFailover, because its recovery is too far along to be abandoned"
        );
        self.recovery.begin_claim(now);
        let ports = Arc::clone(&self.ports);
        let begin = async move {
            match ports.begin(&halfway).await {
                // A veto is ignored, because the hooks already ran before the recovery changed any server.
                Ok(()) | Err(JournalError::Vetoed(_)) => Completion::Claim(Ok(halfway)),
                Err(error) => Completion::Claim(Err(error)),
            }
        };
        self.background.push(begin.boxed());
        true
    }

    /// Restarts the receivers that the recovery of the deleted `record` had stopped, as an aborted recovery would. Does
    /// nothing if `read` shows that another recovery has started since.
    pub(super) fn restart_stopped_receivers(&mut self, now: Mono, record: &str, read: &History) {
        let newest = read.last.as_ref().map_or(Epoch(0), |last| last.epoch).max(self.epoch());
        let interrupted = self
            .recovery
            .missing
            .interrupted
            .take()
            .filter(|interrupted| interrupted.record == record && interrupted.epoch >= newest);
        let until = self.ports.leader_until().filter(|until| *until > now && read.unfinished.is_none());
        let Some((interrupted, until)) = interrupted.zip(until) else { return };
        for server in interrupted.stopped {
            if !self.desired.policy.rebuilding.contains(&server) {
                let reason = "a recovery stopped the receiver thread, and its MysqlFailover was deleted";
                self.start_action(now, until, PlannedAction { server, action: Action::StartReceiver, reason });
            }
        }
    }
}
