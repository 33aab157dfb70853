//! Records that no read shows: a watch is late, or somebody has deleted one in the middle of a recovery. Then nobody else knows
//! which receivers that had stopped, and while they are, nobody tells whether the primary is dead. Nor does anybody know which server
//! was to take over, and may have.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Done};
use crate::{
    facts::History,
    ports::{JournalError, World},
    recover::Runner,
};
use baton_core::{
    id::{Epoch, ServerAddr},
    recovery::Recovery,
    step::{Action, Duty},
    time::Mono,
};

/// What is known of the record under way beside what reads show.
#[derive(Debug, Default)]
pub(super) struct Gone {
    /// Since when none has shown it.
    pub(super) since: Option<Mono>,
    /// What this process had done when the record was not its own any more. That is kept while its Lease is renewed late: nobody else
    /// knows it, and this task ends with the Lease.
    pub(super) left: Option<Left>,
}

impl Gone {
    /// Whether this process was in the middle of that recovery: then no Job had it, whatever a late watch shows.
    pub(super) fn was_own(&self, record: &str) -> bool {
        self.left.as_ref().is_some_and(|left| left.record == record && !left.to_job)
    }
}

/// Replicas that a recovery has left without what the old primary writes.
#[derive(Debug)]
pub(super) struct Left {
    record: String,
    epoch: Epoch,
    stopped: Vec<ServerAddr>,
    /// It was being left to a Job, which may have claimed it.
    to_job: bool,
    /// How far it was, if nobody could begin anew from there.
    halfway: Option<Box<Recovery>>,
}

impl<W: World> Cluster<W> {
    /// This process carries a recovery out no more. Whether somebody else does, its record tells, which is asked for by its name.
    pub(super) fn note_left(&mut self, runner: &Runner<W>) {
        let (stopped, record) = (runner.left_stopped(), runner.record());
        let halfway = runner.left_halfway().then(|| Box::new(record.clone()));
        if !stopped.is_empty() || halfway.is_some() {
            self.history.unfinished.get_or_insert_with(|| record.record.clone());
            let to_job = runner.may_be_left();
            self.gone.left =
                Some(Left { record: record.record.clone(), epoch: record.epoch, stopped, to_job, halfway });
        }
    }

    /// Writes the record of the recovery again that this process was in the middle of, and goes on with it; not where another one was
    /// begun since, as `read` shows. Whether it does.
    pub(super) fn write_again(&mut self, now: Mono, record: &str, read: &History) -> bool {
        let newest = read.last.as_ref().map_or(Epoch(0), |last| last.epoch).max(self.epoch());
        let leads = self.world.leader_until().is_some_and(|until| until > now) && read.unfinished.is_none();
        let left = self.gone.left.as_ref().filter(|left| leads && left.record == record && left.epoch >= newest);
        let Some(halfway) = left.and_then(|left| left.halfway.clone()) else { return false };
        tracing::warn!(cluster = %self.key, recovery = record, "{}: {record} is gone, and cannot be left as it is: it is written again", self.key);
        self.claiming = Some(now);
        let world = Arc::clone(&self.world);
        let begin = async move {
            match world.begin(&halfway).await {
                // Hooks were asked before anything was done.
                Ok(()) | Err(JournalError::Vetoed(_)) => Done::Claim(Ok(halfway)),
                Err(error) => Done::Claim(Err(error)),
            }
        };
        self.side.push(begin.boxed());
        true
    }

    /// Starts the receivers that the recovery of `record`, which is gone, had stopped, as if it had been given up; not where another
    /// one was begun since, as `read` shows.
    pub(super) fn start_left(&mut self, now: Mono, record: &str, read: &History) {
        let newest = read.last.as_ref().map_or(Epoch(0), |last| last.epoch).max(self.epoch());
        let left = self.gone.left.take().filter(|left| left.record == record && left.epoch >= newest);
        let until = self.world.leader_until().filter(|until| *until > now && read.unfinished.is_none());
        let Some((left, until)) = left.zip(until) else { return };
        for server in left.stopped {
            if !self.desired.policy.rebuilding.contains(&server) {
                let reason = "a recovery whose record is gone had stopped its receiver";
                self.start(now, until, Duty { server, action: Action::StartReceiver, reason });
            }
        }
    }
}
