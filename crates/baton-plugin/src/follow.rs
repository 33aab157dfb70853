//! Polls a user's request, such as a switchover or failover, and prints its progress until it finishes, the user
//! presses Ctrl-C or the timeout expires.
//!
//! Polling only reads, so ending it does not affect the request.

use std::{collections::BTreeSet, future::Future, io, time::Duration};

use baton_api::v1alpha1::{
    MysqlFailover,
    mysql_failover::status::{HookOutcome, StepStatus},
};
use baton_client::render::{self, pods::PodNames};
use futures::{FutureExt, future::LocalBoxFuture};
use jiff::Timestamp;
use kube::ResourceExt;
use tokio::time::{Instant, sleep, sleep_until};

use super::{CommandOutcome, Output, PluginError, Session, Wait, output, session::Kind};

/// Interval between polls of the resource whose progress is printed.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Seconds without a status after which the user is warned that no operator may be running. An operator picks up a
/// switchover or failover request immediately, but may retry failed checks for a few seconds.
const PICKUP_TIMEOUT_S: i64 = 10;

/// Seconds after the end of a recovery for which a command waits for its hooks.
const HOOKS_WAIT_S: u64 = 15;

/// Progress of a requested action, such as a switchover or failover, at one poll.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Progress {
    /// All progress lines so far.
    pub lines: Vec<String>,
    /// The outcome of the requested action, or `None` while it is in progress.
    pub ended: Option<CommandOutcome>,
}

impl Progress {
    /// Adds the failed hooks of a finished recovery, and waits a little for those that still run. The outcome stays that
    /// of the recovery.
    pub(super) fn with_hooks(mut self, record: Option<&MysqlFailover>, now: Timestamp) -> Self {
        let Some((record, status)) =
            record.filter(|_| self.ended.is_some()).and_then(|it| Some((it, it.status.as_ref()?)))
        else {
            return self;
        };
        let failed = status.hooks.iter().filter(|run| run.outcome == HookOutcome::Failed);
        self.lines.extend(failed.map(|run| format!("warning: hook {}", render::record::hook(run))));
        if status.hooks.iter().any(|run| matches!(run.outcome, HookOutcome::Pending | HookOutcome::Running)) {
            let ended_s = status.conditions.iter().map(|it| it.last_transition_time.0.as_second()).max();
            if ended_s.is_some_and(|ended_s| now.as_second().abs_diff(ended_s) < HOOKS_WAIT_S) {
                self.ended = None;
            } else {
                self.lines.push(format!("hooks are still running; see `kubectl baton history {}`", record.name_any()));
            }
        }
        self
    }

    /// Replaces pod addresses in the progress lines with pod names.
    pub(super) fn named(self, pods: &PodNames) -> Self {
        Self { lines: self.lines.iter().map(|line| pods.in_text(line)).collect(), ..self }
    }
}

/// Options for printing the progress of a requested action, such as a switchover or failover.
#[derive(Debug, Clone, Copy)]
pub(super) struct FollowOptions<'a> {
    pub wait: Wait,
    /// Whether to print progress to standard error, because standard output is machine-readable.
    pub to_stderr: bool,
    /// Message printed after a timeout or Ctrl-C. It says that the requested action continues, and how to check on it.
    pub detach_hint: &'a str,
}

/// Converts a transient API error to `Ok(None)`, so that the caller retries. Other results pass through.
///
/// Only the first of consecutive errors is printed. `warned` records that it has been.
pub(super) fn tolerate_transient<T>(
    session: &mut Session,
    warned: &mut bool,
    found: Result<T, PluginError>,
) -> Result<Option<T>, PluginError> {
    match found {
        Err(PluginError::Call(error)) if !error.is_refusal() => {
            if !*warned {
                session.note(&format!("{error}; retrying"))?;
            }
            *warned = true;
            Ok(None)
        }
        found => {
            *warned = false;
            found.map(Some)
        }
    }
}

/// Polls `poll` until the requested action finishes, the timeout expires or the user interrupts. Prints each distinct
/// line once.
pub(super) async fn follow<F>(
    session: &mut Session,
    options: FollowOptions<'_>,
    poll: impl Fn() -> F,
) -> Result<CommandOutcome, PluginError>
where
    F: Future<Output = Result<Progress, PluginError>>,
{
    follow_boxed(session, options, &|| poll().boxed_local()).await
}

/// The body of [`follow`], which is compiled once for all commands.
async fn follow_boxed<'a>(
    session: &mut Session,
    options: FollowOptions<'_>,
    poll: &dyn Fn() -> LocalBoxFuture<'a, Result<Progress, PluginError>>,
) -> Result<CommandOutcome, PluginError> {
    let (mut printed, mut warned) = (BTreeSet::new(), false);
    let mut interrupted = (session.terminal.interrupted)();
    let end = options.wait.timeout.map(|timeout| Instant::now() + timeout);
    loop {
        let found = poll().await;
        if let Some(progress) = tolerate_transient(session, &mut warned, found)? {
            for line in progress.lines {
                if printed.insert(line.clone()) {
                    print_progress(session, options.to_stderr, &line)?;
                }
            }
            if let Some(ended) = progress.ended {
                return Ok(ended);
            }
        }
        let late = async {
            match end {
                Some(end) => sleep_until(end).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = &mut interrupted => {
                session.note(&format!("stopped waiting; {}", options.detach_hint))?;
                return Ok(CommandOutcome::Interrupted);
            }
            () = late => {
                session.note(&format!("timed out waiting; {}", options.detach_hint))?;
                return Ok(CommandOutcome::TimedOut);
            }
            () = sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Prints that the object `created` was created, and prints its progress if `wait` is set. For machine-readable output,
/// then prints the latest version of the object.
pub(super) async fn follow_created<K, F>(
    session: &mut Session,
    created: &K,
    (wait, output): (Wait, Output),
    detach_hint: &str,
    poll: impl Fn() -> F,
) -> Result<CommandOutcome, PluginError>
where
    K: Kind,
    F: Future<Output = Result<Progress, PluginError>>,
{
    let to_stderr = !output.is_text();
    print_progress(session, to_stderr, &format!("{} created", output::name(created)))?;
    let ended = match wait.wait {
        true => follow(session, FollowOptions { wait, to_stderr, detach_hint }, poll).await?,
        false => CommandOutcome::Done,
    };
    if to_stderr {
        let newest: K = session.access.reader(output).get(&created.name_any()).await?;
        let text = output::object(&newest, output)?;
        session.print(&text.unwrap_or_default())?;
    }
    Ok(ended)
}

/// Formats a step of a recovery as a progress line.
pub(super) fn step_line(step: &StepStatus) -> String {
    format!("  {:>8}   {}", render::times::took(step.started_ms), render::record::step(step))
}

/// Prints a progress message: to standard error if `to_stderr` is set, otherwise to standard output.
pub(super) fn print_progress(session: &mut Session, to_stderr: bool, text: &str) -> io::Result<()> {
    if to_stderr { session.notes(text) } else { session.print(text) }
}

/// Returns a warning if a switchover or failover request created at `created` has waited too long for an operator to
/// pick it up.
pub(super) fn pickup_warning(created: Option<Timestamp>, now: Timestamp) -> Option<String> {
    let waited_s = created.map(|created| now.as_second() - created.as_second())?;
    let text = "no operator has picked up the request yet, or its pre-check is still running; if this lasts, check that Baton is running and watches this namespace";
    (waited_s > PICKUP_TIMEOUT_S).then(|| text.to_owned())
}
