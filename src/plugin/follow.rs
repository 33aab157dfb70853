//! Polls a request and prints its progress until it finishes, the user presses Ctrl-C or the timeout expires.
//!
//! Polling only reads, so ending it does not affect the request.

use std::{collections::BTreeSet, future::Future, io, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Ended, Fault, Output, Session, Wait, output, session::Kind};
use crate::words::pods::PodNames;

/// Polling interval.
const PACE: Duration = Duration::from_millis(300);
/// Seconds without a status after which the user is warned that no operator may be running. An operator picks up a
/// request immediately, but may retry failed checks for a few seconds.
const UNHEARD_S: i64 = 10;

/// Progress of a request at one poll.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sight {
    /// All progress lines so far.
    pub lines: Vec<String>,
    /// The outcome, or `None` while the request is in progress.
    pub ended: Option<Ended>,
}

impl Sight {
    /// Replaces the addresses of pods with their names.
    pub(super) fn named(self, pods: &PodNames) -> Self {
        Self { lines: self.lines.iter().map(|line| pods.in_text(line)).collect(), ..self }
    }
}

/// Options for following a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Manner<'a> {
    pub wait: Wait,
    /// Whether to print progress to standard error, because standard output is machine-readable.
    pub aside: bool,
    /// Message printed after a timeout or Ctrl-C. It says that the request continues, and how to check on it.
    pub goes_on: &'a str,
}

/// Converts a transient API error to `Ok(None)`, so that the caller retries. Other results pass through.
///
/// Only the first of consecutive errors is printed. `mute` records that it has been.
pub(super) fn trying_on<T>(
    session: &mut Session,
    mute: &mut bool,
    found: Result<T, Fault>,
) -> Result<Option<T>, Fault> {
    match found {
        Err(Fault::Call(error)) if !error.is_refusal() => {
            if !*mute {
                session.note(&format!("{error}; trying on"))?;
            }
            *mute = true;
            Ok(None)
        }
        found => {
            *mute = false;
            found.map(Some)
        }
    }
}

/// Polls `look` until the request finishes, the timeout expires or the user interrupts. Prints each distinct line once.
pub(super) async fn follow<F>(session: &mut Session, manner: Manner<'_>, look: impl Fn() -> F) -> Result<Ended, Fault>
where
    F: Future<Output = Result<Sight, Fault>>,
{
    let (mut told, mut mute) = (BTreeSet::new(), false);
    let mut interrupted = (session.terminal.interrupted)();
    let end = manner.wait.timeout.map(|timeout| Instant::now() + timeout);
    loop {
        let found = look().await;
        if let Some(sight) = trying_on(session, &mut mute, found)? {
            for line in sight.lines {
                if told.insert(line.clone()) {
                    tell(session, manner.aside, &line)?;
                }
            }
            if let Some(ended) = sight.ended {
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
                session.note(&format!("following ends here; {}", manner.goes_on))?;
                return Ok(Ended::Interrupted);
            }
            () = late => {
                session.note(&format!("it has not ended in time; {}", manner.goes_on))?;
                return Ok(Ended::TimedOut);
            }
            () = sleep(PACE) => {}
        }
    }
}

/// Prints that `made` was created, and follows it if `wait` is set. For machine-readable output, then prints the latest
/// version of the object.
pub(super) async fn accompany<K, F>(
    session: &mut Session,
    made: &K,
    (wait, output): (Wait, Output),
    goes_on: &str,
    look: impl Fn() -> F,
) -> Result<Ended, Fault>
where
    K: Kind,
    F: Future<Output = Result<Sight, Fault>>,
{
    let aside = !output.is_text();
    tell(session, aside, &format!("{} created", output::name(made)))?;
    let ended = match wait.wait {
        true => follow(session, Manner { wait, aside, goes_on }, look).await?,
        false => Ended::Done,
    };
    if aside {
        let newest: K = session.access.reader(output).get(&made.name_any()).await?;
        let text = output::object(&newest, output)?;
        session.say(&text.unwrap_or_default())?;
    }
    Ok(ended)
}

/// Prints a progress message: to standard error if `aside` is set, otherwise to standard output.
pub(super) fn tell(session: &mut Session, aside: bool, text: &str) -> io::Result<()> {
    if aside { session.notes(text) } else { session.say(text) }
}

/// Returns a warning if a request created at `made` has waited too long for an operator to pick it up.
pub(super) fn unheard(made: Option<Timestamp>, now: Timestamp) -> Option<String> {
    let waited_s = made.map(|made| now.as_second() - made.as_second())?;
    let text = "nobody has taken it up yet: does an operator run that serves this namespace?";
    (waited_s > UNHEARD_S).then(|| text.to_owned())
}
