//! Reads the position of an imported server, and whether it has stopped changing.

use std::{collections::BTreeSet, time::Duration};

use baton_backup::standby::{Import, event_hash};
use baton_core::{model::gtid::GtidSet, standby::side::Phase};
use baton_import::{ErrorKind, LeftOut, Privileged, State, Upstream};
use baton_mysql::{
    dialect::{events, instance::standby::INNODB_STATUS},
    last_commits::OpenChanges,
    session::Session,
};
use tokio::time::Instant;

use super::{super::source::STEP_MS, selection};

/// Time for which a source with `read_only` must commit nothing, and the same time if a client could still connect and
/// write.
const STILL: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(10)];
/// Interval at which the scheduled events are read.
const EVENTS: Duration = Duration::from_secs(10);

const DECLARE: &str = "set spec.import.writersStopped";

/// The state of the source that a promotion depends on, besides its transactions.
#[derive(Debug, Clone, Default)]
pub(in super::super) struct Remains {
    /// Whether the source commits nothing more that the import copies.
    pub(in super::super) is_final: bool,
    /// The reason why it is not final, while a promotion waits.
    pub(in super::super) doubt: Option<String>,
    /// The [`event_hash`] of each enabled event.
    pub(in super::super) events: Option<BTreeSet<String>>,
}

/// The inputs of one reading.
pub(in super::super) struct Request<'a> {
    pub(in super::super) import: &'a Import,
    /// The cluster's phase, if this instance is its head or its primary.
    pub(in super::super) phase: Option<Phase>,
    /// The transactions of this instance.
    pub(in super::super) executed: GtidSet,
}

/// The state between two readings.
#[derive(Debug, Default)]
pub(in super::super) struct Reader {
    pub(in super::super) remains: Remains,
    still: Option<Still>,
    /// The reader of the source's log while the source is stopped. Unlike `still`, it survives a failed reading.
    left_out: Option<LeftOut>,
    events_at: Option<Instant>,
}

/// A period in which every reading has found the source stopped, and without new transactions that the import copies.
#[derive(Debug)]
struct Still {
    executed: GtidSet,
    /// `read_only` and `super_read_only`.
    modes: [bool; 2],
    /// The last time at which something was seen that could write.
    since: Instant,
    /// An XA transaction can still commit (M15), and so can one of an account with `SUPER`.
    open: OpenChanges,
}

/// The result of looking for writers.
#[derive(Debug, PartialEq, Eq)]
enum Writers {
    /// Something can write now.
    Found(String),
    /// The source must stay unchanged for this time. The text says why.
    Unseen(Duration, String),
}

/// Decides what a stopped source still has to show. `declared` means that the user has declared the writers stopped.
fn writers(
    [read_only, super_read_only]: [bool; 2],
    upstream: Upstream,
    privileged: &Privileged,
    declared: bool,
) -> Writers {
    let unchanged = |time: Duration, why: &str| {
        Writers::Unseen(time, format!("the source must commit nothing for {} s{why}", time.as_secs().max(1)))
    };
    match (upstream, &privileged.connected, &privileged.usable) {
        (Upstream::Behind, ..) => Writers::Found(
            "the source is a replica that is behind or has stopped replicating; stop the writes on its primary, let it \
             catch up, and run RESET REPLICA ALL or promote it"
                .to_owned(),
        ),
        (Upstream::Current, ..) if !declared => Writers::Found(format!(
            "the source is a replica or a cluster member, so another server can still accept writes; stop the writes there, \
             and then run RESET REPLICA ALL on the source, promote it, or {DECLARE}"
        )),
        (Upstream::Current, ..) => unchanged(STILL[1], ""),
        _ if super_read_only => unchanged(Duration::ZERO, ""),
        (_, Some(names), _) if !declared => Writers::Found(format!(
            "read_only does not stop these accounts, which have sessions, routines or events on the source: {names}; set \
             super_read_only, end their sessions, or stop all that writes with them and {DECLARE}"
        )),
        (_, None, None) if read_only => unchanged(STILL[0], ""),
        (_, _, Some(names)) if !declared => {
            unchanged(STILL[1], &format!(", because read_only does not stop these accounts: {names}"))
        }
        _ => unchanged(STILL[1], ""),
    }
}

impl Still {
    /// Returns the reason why the source may still commit, if there is one.
    async fn doubt(&mut self, session: &mut Session, declared: bool) -> Result<Option<String>, String> {
        let upstream = baton_import::upstream(session).await.map_err(|error| error.message)?;
        let privileged = match self.modes {
            [_, true] => Privileged::default(),
            _ => baton_import::privileged(session).await.map_err(|error| error.message)?,
        };
        match writers(self.modes, upstream, &privileged, declared) {
            Writers::Found(why) => {
                (self.since, self.open) = (Instant::now(), OpenChanges::default());
                return Ok(Some(why));
            }
            Writers::Unseen(time, why) if self.since.elapsed() < time => return Ok(Some(why)),
            Writers::Unseen(..) => {}
        }
        if !self.open.have_ended() {
            self.open.update(&rows(session, INNODB_STATUS).await?, &[]).map_err(|error| error.message)?;
        }
        let open = "the source has transactions with uncommitted changes; end those that information_schema.INNODB_TRX \
            and XA RECOVER list";
        Ok((!self.open.have_ended()).then(|| open.to_owned()))
    }

    /// Checks whether the period goes on with `state`.
    fn covers(&self, state: &State, harmless: &GtidSet) -> bool {
        let is_unchanged = self.executed.union(harmless).contains(&state.executed);
        self.modes == modes(state) && is_unchanged && state.executed.contains(&self.executed)
    }
}

fn modes(state: &State) -> [bool; 2] {
    [state.read_only, state.super_read_only]
}

impl Reader {
    /// Returns the source's `gtid_purged`, and its transactions without the harmless ones that this instance lacks.
    pub(in super::super) async fn read(
        &mut self,
        session: &mut Session,
        Request { import, phase, executed }: Request<'_>,
    ) -> Result<[GtidSet; 2], String> {
        self.remains.is_final = false;
        // The writers are checked first: what they committed before their end is then in the position.
        let (mut before, promotes) = (self.still.take(), phase == Some(Phase::Promoting));
        let doubt = match before.as_mut().filter(|_| promotes) {
            Some(still) => still.doubt(session, import.writers_stopped).await?,
            None => Some(format!(
                "the source accepts writes; set read_only on it or, if it has no such setting, stop all its writers and {DECLARE}"
            )),
        };
        let state = baton_import::state(session).await.map_err(|error| error.message)?;
        let is_stopped = (promotes || phase == Some(Phase::Primary)) && (state.read_only || import.writers_stopped);
        self.left_out.take_if(|_| !is_stopped);
        if is_stopped {
            self.read_log(session, import).await?;
        }
        let harmless = self.left_out.as_ref().map(|log| log.gtids().clone()).unwrap_or_default();
        let before = before.filter(|still| is_stopped && still.covers(&state, &harmless));
        if self.events_at.is_none_or(|at| at.elapsed() >= EVENTS) || is_stopped && before.is_none() {
            self.read_events(session).await?;
        }
        self.remains.is_final = doubt.is_none() && before.is_some() && !state.committing;
        self.remains.doubt = doubt.filter(|_| promotes);
        self.still = match before {
            None if is_stopped => Some(Still {
                executed: state.executed.clone(),
                modes: modes(&state),
                since: Instant::now(),
                open: OpenChanges::default(),
            }),
            still => still,
        };
        Ok([state.purged, state.executed.subtract(&harmless.subtract(&executed))])
    }

    async fn read_log(&mut self, session: &mut Session, import: &Import) -> Result<(), String> {
        let result = match &mut self.left_out {
            Some(log) => log.update(session, &selection(import)).await,
            None => LeftOut::start(session).await.map(|log| self.left_out = Some(log)),
        };
        // A source that answers with an error may have purged the file.
        self.left_out.take_if(|_| result.as_ref().is_err_and(|error| error.kind != ErrorKind::Connection));
        result.map_err(|error| error.message)
    }

    async fn read_events(&mut self, session: &mut Session) -> Result<(), String> {
        let listed = rows(session, events::LIST).await?;
        let enabled = listed.iter().filter(|row| row.get(2).is_some_and(|status| status == "ENABLED"));
        self.remains.events = Some(enabled.map(|row| event_hash(&row[0], &row[1])).collect());
        self.events_at = Some(Instant::now());
        Ok(())
    }
}

async fn rows(session: &mut Session, text: &str) -> Result<Vec<Vec<String>>, String> {
    session.text_rows("a query on the source", text, STEP_MS).await.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declaration_replaces_only_the_evidence_that_the_source_cannot_give() {
        let name = || Some("app@%".to_owned());
        let (usable, connected) =
            (Privileged { usable: name(), connected: None }, Privileged { usable: name(), connected: name() });
        let nobody = Privileged::default();
        // The last two values are the seconds to wait without and with the declaration.
        for (modes, upstream, privileged, expected) in [
            ([true, true], Upstream::None, &nobody, [Some(0), Some(0)]),
            ([true, false], Upstream::None, &nobody, [Some(1), Some(1)]),
            ([true, false], Upstream::None, &usable, [Some(10), Some(10)]),
            ([true, false], Upstream::None, &connected, [None, Some(10)]),
            ([false, false], Upstream::None, &nobody, [Some(10), Some(10)]),
            ([true, true], Upstream::Current, &nobody, [None, Some(10)]),
            ([true, true], Upstream::Behind, &nobody, [None, None]),
        ] {
            let wait = |declared| match writers(modes, upstream, privileged, declared) {
                Writers::Found(_) => None,
                Writers::Unseen(time, _) => Some(time.as_secs()),
            };
            assert_eq!([false, true].map(wait), expected, "{modes:?} {upstream:?} {privileged:?}");
        }
    }
}
