//! Recoveries that are left to a Job: when the leader leaves one, and when it takes one back.
//!
//! Whether a Job lives is judged by changes of its record that this process saw, on its own clock. What it takes
//! over is the very version that did not change: a Job that renewed its claim meanwhile keeps it.

use std::sync::Arc;

use futures::FutureExt;

use super::{Cluster, Done};
use crate::{
    calm::GAP_MS,
    facts::History,
    ports::{JournalError, World},
};
use baton_core::{
    claim,
    id::Epoch,
    recovery::{Hold, JobRecord, Phase, Recovery, leave::When, machine::Machine},
    time::Mono,
};

/// Why a recovery that is to be a Job's is none.
const NO_JOBS: &str = "the operator knows no image for Jobs";

/// [`Hold::version`] of a record that is gone.
const GONE: &str = "gone";
/// How long a Job is left alone whose record is not to be seen, in milliseconds: it may have claimed it all the same.
const UNSEEN_MS: u64 = 10_000;

/// All records are read because one could not be claimed, and not for the sake of a reign.
pub(super) const UNCLAIMED: Epoch = Epoch(0);

impl<W: World> Cluster<W> {
    /// Names the Job that `machine`'s recovery, which is new, is left to. `request`: UID of what a person asked for.
    pub(super) fn employ(&self, machine: &mut Machine, request: &str) {
        let cause = &machine.record().cause;
        if cause.reopens() || cause.hands_over() {
            // A Job would not know who is written down as ackers, and little is left to do after it.
            return;
        }
        let by_job = self.desired.policy.failover.by_job;
        let when = if by_job && machine.tells_all() { When::AtOnce } else { When::Writable };
        match self.world.job_for(&machine.record().record, request) {
            Some(name) => machine.leave_to(name, when),
            None if by_job => {
                machine.record_mut().job = Some(JobRecord { name: String::new(), problem: NO_JOBS.to_owned() });
            }
            None => {}
        }
    }

    /// The same for one that a leader began which is no more: its Job may still be of use.
    pub(super) fn employ_again(&self, machine: &mut Machine) {
        let job = machine.record().job.clone().filter(|job| job.problem.is_empty());
        let jobs = self.world.job_for(&machine.record().record, "").is_some();
        if let Some(JobRecord { name, .. }) = job.filter(|_| jobs) {
            let untouched = machine.record().phase == Phase::Pending && machine.tells_all();
            let untouched = untouched && self.desired.policy.failover.by_job;
            machine.leave_to(name, if untouched { When::AtOnce } else { When::Writable });
        }
    }

    /// What is under way, with its hold, while records are read that do not show it: a watch may be late, or dead. Who
    /// leads asks for it by its name before it counts as gone; a standby keeps only what a Job has.
    pub(super) fn unshown(&self, read: &History) -> Option<(String, Option<Hold>)> {
        let (record, hold) = (self.history.unfinished.as_ref()?, &self.history.hold);
        let stays = !is_shown(record, read) && (hold.is_some() || self.world.leader_until().is_some());
        stays.then(|| (record.clone(), hold.clone()))
    }

    /// All records were read because what is under way could not be claimed: that is tried again after a pause, unless
    /// somebody removed the record. Its Job notices that only when it renews its claim, or cannot.
    pub(super) fn unclaimed(&mut self, now: Mono, read: &History) {
        let Some((record, hold)) = self.unshown(read) else {
            self.not_before = now.plus_ms(GAP_MS);
            return;
        };
        let unseen_ms = self.gone.since.map_or(0, |since| now.since_ms(since));
        match hold.filter(|_| !self.gone.was_own(&record)) {
            Some(hold) if unseen_ms < hold.patience_ms.max(UNSEEN_MS) => {
                let patience_ms = hold.patience_ms.max(UNSEEN_MS);
                let reason = format!("{record} is gone");
                self.history.hold = Some(Hold { version: GONE.to_owned(), patience_ms, reason });
            }
            _ if self.write_again(now, &record, read) => {}
            _ => {
                self.judge_anew(&record);
                self.start_left(now, &record, read);
            }
        }
    }

    fn judge_anew(&mut self, record: &str) {
        tracing::warn!(cluster = %self.key, recovery = record, "{}: {record} is gone, and what it was about is judged anew", self.key);
        self.none_under_way();
        self.history.hold = None;
    }

    /// The recovery that is a Job's, while its record is to be seen.
    pub(super) fn with_a_job(&self) -> Option<String> {
        let held = self.history.hold.as_ref().is_some_and(|hold| hold.version != GONE);
        self.history.unfinished.clone().filter(|record| held && is_shown(record, &self.history))
    }

    /// Records were read.
    pub(super) fn note_hold(&mut self, now: Mono) {
        let version = self.history.hold.as_ref().map(|hold| &hold.version);
        if self.held.as_ref().map(|(version, _)| version) != version {
            self.held = version.map(|version| (version.clone(), now));
        }
    }

    /// Claims an unfinished recovery, unless a Job has it or may still take it.
    pub(super) fn resume(&mut self, now: Mono, record: String) {
        let hold = self.history.hold.clone();
        if hold.as_ref().is_some_and(|hold| !self.overdue(hold, now)) {
            self.refuse_others(now);
            return;
        }
        if hold.as_ref().is_some_and(|hold| hold.version == GONE) {
            self.judge_anew(&record);
            return;
        }
        self.claiming = Some(now);
        let (world, executor, key) = (Arc::clone(&self.world), self.executor.clone(), self.key.clone());
        let claim = async move {
            let error = match world.claim(&record, &executor, hold.as_ref()).await {
                Ok(recovery) => return Done::Claim(Ok(Box::new(recovery))),
                Err(error) => error,
            };
            // It may be gone, or not be as it was seen: its Job may have renewed its claim.
            match world.history().await {
                Ok(read) if matches!(error, JournalError::Lost(_)) || is_shown(&record, &read) => {
                    tracing::warn!(cluster = %key, recovery = record, "{key}: {record} is not claimed: {error}");
                    Done::Read(UNCLAIMED, Ok(Box::new((read, None))))
                }
                _ => Done::Claim(Err(error)),
            }
        };
        self.side.push(claim.boxed());
    }

    fn overdue(&self, hold: &Hold, now: Mono) -> bool {
        let held = self.held.as_ref().filter(|(version, _)| *version == hold.version);
        held.is_some_and(|(_, since)| claim::overdue(hold, *since, now))
    }

    /// The recovery was left to its Job. Until a read shows how it goes, it is nobody's to take.
    pub(super) fn left(&mut self, record: &Recovery) {
        let name = record.job.as_ref().map(|job| job.name.clone()).unwrap_or_default();
        tracing::info!(cluster = %self.key, recovery = record.record, "{}: {} is left to Job {name}", self.key, record.record);
        self.history.unfinished = Some(record.record.clone());
        self.history.hold = Some(Hold { version: String::new(), patience_ms: UNSEEN_MS, reason: String::new() });
        self.note_hold(self.world.now());
    }
}

fn is_shown(record: &str, read: &History) -> bool {
    read.past.iter().any(|past| past.name == record)
}
