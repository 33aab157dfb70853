//! Follows something that was asked for until it ends, the user wants no more, or time is up. The operation itself
//! knows nothing of who watches.

use std::{collections::BTreeSet, future::Future, io, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Ended, Fault, Output, Session, Wait, output, session::Kind};

/// Time between two looks.
const PACE: Duration = Duration::from_millis(300);
/// An operator takes things up at once, and repeats checks for a few seconds.
const UNHEARD_S: i64 = 10;

/// What is known of it now.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Sight {
    /// Its story so far.
    pub lines: Vec<String>,
    /// How it ended.
    pub ended: Option<Ended>,
}

/// How it is followed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Manner<'a> {
    pub wait: Wait,
    /// Programs read what is said: the story is a note.
    pub aside: bool,
    /// What goes on when nobody follows any more, and how to see it.
    pub goes_on: &'a str,
}

/// What was found; `None`: there was no answer, and it is to be tried again. That is said once, as long as `mute` stays.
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

/// Tells each line once, as soon as `look` finds it.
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

/// Tells that `made` was created, follows it where that is wished for, and prints how it is then where programs read.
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

/// Says something on the way, beside what programs read.
pub(super) fn tell(session: &mut Session, aside: bool, text: &str) -> io::Result<()> {
    if aside { session.notes(text) } else { session.say(text) }
}

/// Said when nobody takes up what was made then.
pub(super) fn unheard(made: Option<Timestamp>, now: Timestamp) -> Option<String> {
    let waited_s = made.map(|made| now.as_second() - made.as_second())?;
    let text = "nobody has taken it up yet: does an operator run that serves this namespace?";
    (waited_s > UNHEARD_S).then(|| text.to_owned())
}
