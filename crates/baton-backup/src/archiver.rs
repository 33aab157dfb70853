//! The archiver, which copies confirmed transactions from the primary's binary log to the repository.
//!
//! It works in rounds. Each round reads the primary's `gtid_executed`, and then copies the binary log only until the
//! archive has that set. A commit enters `gtid_executed` after its semi-sync ACK, so the archive never has a
//! transaction that a lossless failover can lose. A second loop, `survey`, reads the repository, applies retention and
//! reports what can be restored.

mod continuity;
mod copy;
mod log;
mod primary;
mod round;
mod spool;
mod survey;

use std::{
    future::pending,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use self::{log::Log, round::Rounds};
use crate::{
    Error, Kind,
    estimate::Basis,
    protocol::{ArchiveReport, Assignment},
    repository::Repository,
};

/// Delay before a retry when no server could be read. It is short, because a failover takes about a second.
const SOURCE_RETRY: Duration = Duration::from_secs(1);
/// Pause after any other failure.
const RETRY: Duration = Duration::from_secs(5);
/// Times for which the archiver keeps running after it is asked to stop: the first for the primary to begin its own
/// shutdown, the second for the primary to complete it. Both pods stop when a cluster or its namespace is deleted.
const LINGER: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(50));
/// Time after a write with `sql_log_bin = 0` during which more such writes are expected.
const BYPASS: Duration = Duration::from_secs(15);

/// An archiver for one cluster.
#[derive(Debug)]
pub struct Archiver {
    assignments: watch::Receiver<Assignment>,
    /// File in which a segment is collected.
    spool: PathBuf,
    state: Mutex<State>,
    /// Signal for the survey loop to read the repository again.
    changed: Notify,
}

#[derive(Debug)]
struct State {
    /// The report, without the lag and without the problem of the survey.
    report: ArchiveReport,
    /// Start of the last round that succeeded.
    caught_up: Instant,
    survey_problem: Option<Error>,
    /// Description of the primary's `binlog_do_db` or `binlog_ignore_db`, if it keeps changes out of the archive.
    filter: Option<String>,
    /// Time and user of the last write with `sql_log_bin = 0`.
    bypass: Option<(Instant, String)>,
    /// Inputs of the restore time estimate: the newest backup's measurements, and the total size of the archive.
    basis: Option<Basis>,
    bytes: u64,
}

impl State {
    fn new() -> Self {
        let (report, survey_problem, filter, bypass, basis, bytes) = Default::default();
        Self { report, caught_up: Instant::now(), survey_problem, filter, bypass, basis, bytes }
    }
}

impl Archiver {
    /// Creates an archiver that follows `assignments`.
    pub fn new(assignments: watch::Receiver<Assignment>, spool: PathBuf) -> Self {
        Self { assignments, spool, state: Mutex::new(State::new()), changed: Notify::new() }
    }

    /// Returns the current state.
    pub fn report(&self) -> ArchiveReport {
        let (interval, state) = (Duration::from_millis(self.assignments.borrow().interval_ms), self.state());
        let filter = state.filter.clone().map(|filter| Kind::InvalidSettings.error(filter));
        let estimate = state.basis.as_ref().zip(state.report.archived.as_ref());
        ArchiveReport {
            lag_ms: state.caught_up.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
            problem: state.report.problem.clone().or_else(|| state.survey_problem.clone()).or(filter),
            bypassed_by: state.bypass.clone().filter(|(at, _)| at.elapsed() < interval + BYPASS).map(|(_, user)| user),
            restore_s: estimate.map(|(basis, archived)| basis.seconds(archived, state.bytes)),
            replay_s: estimate.map(|(basis, archived)| basis.replay_seconds(archived, state.bytes)),
            ..state.report.clone()
        }
    }

    /// Archives until `stop` is cancelled, and then for a few more seconds. Failures are reported and retried.
    pub async fn run(&self, stop: &CancellationToken) {
        loop {
            let current = self.assignment();
            let moved =
                |new: &Assignment| !new.repository.is_same(&current.repository) || new.history.id != current.history.id;
            tokio::select! {
                stopped = Box::pin(self.serve(&current, stop)) => if stopped { return },
                () = self.until(moved) => *self.state() = State::new(),
            }
        }
    }

    /// Archives to the repository of `assignment`, and returns `true` once stopped. If the repository cannot be opened,
    /// waits for other settings and returns `false`.
    async fn serve(&self, assignment: &Assignment, stop: &CancellationToken) -> bool {
        match Repository::open(&assignment.repository).map(|all| all.history(&assignment.history.id)) {
            Ok(repository) => tokio::select! {
                () = Box::pin(self.archive(&repository, stop)) => true,
                never = Box::pin(survey::run(self, &repository)) => match never {},
            },
            Err(error) => {
                self.fail(error);
                stop.run_until_cancelled(self.until(|new| new.repository != assignment.repository)).await.is_none()
            }
        }
    }

    async fn archive(&self, repository: &Repository, stop: &CancellationToken) {
        let (mut rounds, mut stopped_at) = (Rounds::new(self, repository), None);
        loop {
            let (assignment, started) = (self.assignment(), Instant::now());
            stopped_at = stopped_at.or(stop.is_cancelled().then_some(started));
            let address = |of: &Assignment| of.sources.primary.as_ref().map(|server| server.0.donor.clone());
            let replaced = |new: &Assignment| address(new).is_some() && address(new) != address(&assignment);
            // A round can hang on a frozen primary.
            let result = tokio::select! {
                result = Box::pin(rounds.run(&assignment)) => result,
                () = self.until(replaced) => Err(Kind::SourceUnavailable.error("the primary has changed")),
            };
            let next = match result {
                Ok(()) => {
                    let mut state = self.state();
                    (state.caught_up, state.report.problem) = (started, None);
                    started + Duration::from_millis(assignment.interval_ms)
                }
                Err(error) => {
                    let pause = if error.kind == Kind::SourceUnavailable { SOURCE_RETRY } else { RETRY };
                    self.fail(error);
                    Instant::now() + pause
                }
            };
            if let Some(stopped_at) = stopped_at {
                let limit = if rounds.primary_is_stopping() { LINGER.1 } else { LINGER.0 };
                let last = self.state().report.sealed || started - stopped_at >= limit;
                // The primary reads the archiver's `done` signal from a user variable, so the session must stay open.
                sleep_until(Instant::now() + SOURCE_RETRY / 4).await;
                if last {
                    return;
                }
                continue;
            }
            tokio::select! {
                () = rounds.pause_until(next) => {}
                () = self.until(replaced) => {}
                () = stop.cancelled() => {}
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn assignment(&self) -> Assignment {
        self.assignments.borrow().clone()
    }

    /// Waits for an assignment that meets `condition`.
    async fn until(&self, condition: impl Fn(&Assignment) -> bool) {
        if self.assignments.clone().wait_for(condition).await.is_err() {
            pending::<()>().await;
        }
    }

    fn fail(&self, error: Error) {
        if self.state().report.problem.as_ref() != Some(&error) {
            tracing::warn!(reason = %error.kind, %error, "failed to archive the binary log; retrying");
        }
        self.state().report.problem = Some(error);
    }

    /// Reports a position that has been stored. `broken` means that the archive has a gap or a break before it.
    fn publish(&self, Log { position, checkpoint, .. }: &Log, broken: bool) {
        let State { report, bytes, .. } = &mut *self.state();
        (report.archived, report.until) = (Some(position.gtids.clone()), Some(position.until));
        (report.sealed, *bytes) = (checkpoint.sealed, checkpoint.bytes);
        if broken {
            report.summary.iter_mut().for_each(|summary| summary.open = false);
            self.changed.notify_one();
        }
    }
}
