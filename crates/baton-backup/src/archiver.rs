//! The archiver, which copies confirmed transactions from the primary's binary log to the repository.
//!
//! It works in rounds. Each reads the primary's `gtid_executed`, and then reads the binary log only until it has that
//! set. A commit enters the set after its semi-sync ACK, so the archive never has a transaction that a lossless failover
//! can lose. A second loop, `survey`, reads the repository, applies retention and reports what can be restored.

mod log;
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

use self::round::Rounds;
use crate::{
    Error, Kind,
    format::Position,
    protocol::{ArchiveReport, Assignment},
    repository::Repository,
};

/// Pause after the servers failed. It is short, because a failover takes about a second.
const SOURCE_RETRY: Duration = Duration::from_secs(1);
/// Pause after any other failure.
const RETRY: Duration = Duration::from_secs(5);

/// An archiver for one cluster.
#[derive(Debug)]
pub struct Archiver {
    assignments: watch::Receiver<Assignment>,
    /// File in which a segment is collected.
    spool: PathBuf,
    state: Mutex<State>,
    /// Asks for a new survey.
    changed: Notify,
}

#[derive(Debug)]
struct State {
    /// The report, without the lag and without the problem of the survey.
    report: ArchiveReport,
    /// Start of the last round that succeeded.
    caught_up: Instant,
    survey_problem: Option<Error>,
}

impl State {
    fn new() -> Self {
        Self { report: ArchiveReport::default(), caught_up: Instant::now(), survey_problem: None }
    }
}

impl Archiver {
    /// Creates an archiver that follows `assignments`.
    #[must_use]
    pub fn new(assignments: watch::Receiver<Assignment>, spool: PathBuf) -> Self {
        Self { assignments, spool, state: Mutex::new(State::new()), changed: Notify::new() }
    }

    /// Returns the current state.
    #[must_use]
    pub fn report(&self) -> ArchiveReport {
        let state = self.state();
        ArchiveReport {
            lag_ms: state.caught_up.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
            problem: state.report.problem.clone().or_else(|| state.survey_problem.clone()),
            ..state.report.clone()
        }
    }

    /// Archives until `stop` is cancelled, and then runs one last round. Failures are reported and retried.
    pub async fn run(&self, stop: &CancellationToken) {
        loop {
            let current = self.assignment();
            let moved = |new: &Assignment| new.repository != current.repository || new.history.id != current.history.id;
            tokio::select! {
                () = Box::pin(self.serve(&current, stop)) => return,
                () = self.until(moved) => *self.state() = State::new(),
            }
        }
    }

    async fn serve(&self, assignment: &Assignment, stop: &CancellationToken) {
        match Repository::open(&assignment.repository).map(|all| all.history(&assignment.history.id)) {
            Ok(repository) => tokio::select! {
                () = Box::pin(self.archive(&repository, stop)) => {}
                never = Box::pin(survey::run(self, &repository)) => match never {},
            },
            Err(error) => {
                self.fail(error);
                stop.cancelled().await;
            }
        }
    }

    async fn archive(&self, repository: &Repository, stop: &CancellationToken) {
        let mut rounds = Rounds::new(self, repository);
        loop {
            let (assignment, last, started) = (self.assignment(), stop.is_cancelled(), Instant::now());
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
                    rounds.disconnect();
                    let pause = if error.kind == Kind::SourceUnavailable { SOURCE_RETRY } else { RETRY };
                    self.fail(error);
                    Instant::now() + pause
                }
            };
            if last {
                return;
            }
            tokio::select! {
                () = sleep_until(next) => {}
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

    /// Reports a position that is stored in the repository. `broken` means that it does not continue the previous one.
    fn publish(&self, position: &Position, broken: bool) {
        let report = &mut self.state().report;
        (report.archived, report.until) = (Some(position.gtids.clone()), Some(position.until));
        if broken {
            report.summary.iter_mut().for_each(|summary| summary.open = false);
            self.changed.notify_one();
        }
    }
}
