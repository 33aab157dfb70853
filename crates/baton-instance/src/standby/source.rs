//! Reads the state of the source again and again, from its server and from its repository. This needs no local server.

use std::{convert::Infallible, time::Duration};

use baton_backup::{
    Error, Kind,
    histories::Opened,
    protocol::Server,
    repository::Repository,
    standby::{Archive, Order, Signal, archive},
};
use baton_core::{
    instances::protocol::CloneRequest,
    model::gtid::GtidSet,
    standby::{
        feed::{Offer, Offers},
        report::{Obstacle, Reason, Source},
        side::{Phase, Side},
    },
};
use baton_mysql::{
    dialect::instance::standby::{SIGNAL, SOURCE, SOURCE_STALLED},
    local::{self, SqlError},
    session::{ConnectionHints, Session},
};
use jiff::Timestamp;
use tokio::time::{Instant, timeout};

use super::{
    super::manager::Manager,
    continuity::Continuity,
    current,
    import::{Reader, Remains, Request},
    outage, pause, phase, report,
};

/// Time for one reading. A promotion after a disaster and the start of a former primary wait for it.
const TIMEOUT_MS: u64 = 4000;
/// Time for one step of a reading. It is longer, so that a silent source always gives the same message.
pub(super) const STEP_MS: u64 = 2 * TIMEOUT_MS;
/// Time for which a route must fail before a promotion that accepts a loss goes on without it.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);
/// Interval at which the source's history is searched again, because a recreated source has a new one.
const SEARCH: Duration = Duration::from_secs(60);

/// The last readings.
#[derive(Debug, Clone, Default)]
pub(super) struct Seen {
    pub(super) offers: Offers,
    /// The source's history, and the sequence number at its end.
    pub(super) history: Option<(Opened, u64)>,
    /// Whether the repository could be read, and has no archive.
    has_no_archive: bool,
    /// The state of the source of an import.
    pub(super) remains: Remains,
    /// Whether the source's server has replaced the binary log that this cluster has followed.
    pub(super) is_replaced: bool,
    /// For the server and the repository: the start of the last attempt, the start of the current run of failed attempts,
    /// and the state that the source published.
    attempts: [Option<Instant>; 2],
    failing_since: [Option<Instant>; 2],
    sides: [Option<Side>; 2],
}

impl Seen {
    /// Checks whether each route was read after `time`, or has been failing for [`PATIENCE`]. That takes two failures,
    /// because one timeout on a busy machine already lasts longer.
    pub(super) fn is_newer_than(&self, time: Instant) -> bool {
        [&self.offers.server, &self.offers.repository].into_iter().enumerate().all(|(index, offer)| match offer {
            None => self.attempts[index].is_some(),
            Some(Ok(_)) => self.attempts[index] >= Some(time),
            Some(Err(_)) => self.failing_since[index]
                .is_some_and(|since| since.elapsed() >= PATIENCE && self.attempts[index] > Some(since)),
        })
    }

    /// Stores a reading of the server (`index` 0) or of the repository. `None` stands for a route that the spec lacks.
    pub(super) fn note(&mut self, index: usize, began: Instant, reading: Option<Reading>) {
        self.attempts[index] = Some(began);
        self.failing_since[index] = matches!(reading, Some(Err(_))).then(|| self.failing_since[index].unwrap_or(began));
        self.sides[index] = reading.as_ref().and_then(|it| it.as_ref().ok()?.1.clone());
        let offer = if index == 0 { &mut self.offers.server } else { &mut self.offers.repository };
        *offer = reading.map(|reading| reading.map(|(offer, _)| offer));
    }
}

/// One reading of a route.
type Reading = Result<(Offer, Option<Side>), Obstacle>;

/// Reads the source for as long as the manager runs.
pub(in super::super) async fn watch(manager: &Manager) -> Infallible {
    tokio::select! {
        never = Box::pin(watch_server(manager)) => never,
        never = Box::pin(watch_repository(manager)) => never,
        never = Box::pin(outage::watch(manager)) => never,
    }
}

/// Returns the time between two readings. `usual` is that on the head of a standby.
fn interval(order: &Order, usual: Duration) -> Duration {
    let wants_primary = order.side.as_ref().is_some_and(|side| side.wants_primary);
    match phase(order) {
        None | Some(Phase::Copying) => usual * 2,
        _ if !order.is_head => Duration::from_secs(30),
        Some(Phase::Primary) => Duration::from_secs(3),
        Some(Phase::Standby) if !wants_primary => usual,
        _ => usual / 5,
    }
}

async fn watch_server(manager: &Manager) -> Infallible {
    let (mut orders, mut session, mut import) = (manager.standby.order.subscribe(), None, Reader::default());
    let mut continuity = Continuity::load(manager).await;
    manager.standby.seen.send_modify(|seen| seen.is_replaced = continuity.is_replaced());
    loop {
        let (order, began) = (current(&mut orders).await, Instant::now());
        let reading = match &order.server {
            Some(login) => {
                let (phase, executed) =
                    (phase(&order).filter(|_| order.is_head), report(manager, |it| it.executed.clone()));
                let request = order.import.as_ref().map(|import| Request { import, phase, executed });
                let import = request.map(|request| (&mut import, request));
                let log = (&mut continuity, super::phase(&order));
                Some(within(Box::pin(read_server(login, &mut session, import, log)), &login.donor).await)
            }
            None => None,
        };
        continuity.store(manager, phase(&order)).await;
        publish(manager, &order, (0, began), reading, |seen| {
            (seen.remains, seen.is_replaced) = (import.remains.clone(), continuity.is_replaced())
        });
        pause(&mut orders, interval(&order, Duration::from_millis(400))).await;
    }
}

async fn watch_repository(manager: &Manager) -> Infallible {
    let (mut orders, mut kept) = (manager.standby.order.subscribe(), None);
    loop {
        let (order, began) = (current(&mut orders).await, Instant::now());
        let (mut history, mut has_no_archive) = (None, false);
        let reading = match &order.repository {
            Some(archive) => {
                let read = async {
                    let read = read_repository(archive, &mut kept, &mut history).await;
                    read.inspect_err(|error| has_no_archive = error.kind == Kind::TargetUnreachable).map_err(obstacle)
                };
                Some(within(Box::pin(read), "the source's repository").await)
            }
            None => None,
        };
        publish(manager, &order, (1, began), reading, |seen| {
            (seen.history, seen.has_no_archive) = (history, has_no_archive)
        });
        pause(&mut orders, interval(&order, Duration::from_secs(2))).await;
    }
}

async fn within(read: impl Future<Output = Reading>, what: &str) -> Reading {
    let silent = |_| Err(Reason::SourceUnavailable.because(format!("{what} does not respond")));
    timeout(Duration::from_millis(TIMEOUT_MS), read).await.unwrap_or_else(silent)
}

fn publish(
    manager: &Manager,
    order: &Order,
    (index, began): (usize, Instant),
    reading: Option<Reading>,
    more: impl FnOnce(&mut Seen),
) {
    manager.standby.seen.send_modify(|seen| {
        more(seen);
        seen.note(index, began, reading);
        let side = seen.sides.iter().rev().flatten().max_by_key(|side| side.term.number).cloned();
        let until_us = seen.offers.available().map(|offer| offer.until_us).max();
        let source = until_us.map(|until_us| Source { side, gtids: seen.offers.gtids(), until_us });
        let failure = seen.offers.failure().map(|failure| failure.message.clone());
        let checked = seen.attempts.iter().all(Option::is_some);
        let is_absent = source.is_none()
            && seen.offers.server.is_some() == order.server.is_some()
            && order.repository.is_some()
            && seen.has_no_archive;
        report(manager, |it| {
            (it.source, it.source_failure, it.checked, it.source_is_absent) = (source, failure, checked, is_absent);
            it.waits_for.clone_from(&seen.remains.doubt);
        });
    });
}

/// Converts an error from reading the repository.
pub(super) fn obstacle(error: Error) -> Obstacle {
    let reason = if error.kind == Kind::LocalFailure { Reason::ApplyFailed } else { Reason::SourceUnavailable };
    reason.because(error.message)
}

/// Checks whether a source with this state has the primary role. One that publishes no state has.
fn is_primary(side: Option<&Side>) -> bool {
    side.is_none_or(|side| side.phase == Phase::Primary)
}

/// Reads the source's server. `kept` holds the session between two readings.
async fn read_server(
    login: &CloneRequest,
    kept: &mut Option<(CloneRequest, Session)>,
    import: Option<(&mut Reader, Request<'_>)>,
    (continuity, phase): (&mut Continuity, Option<Phase>),
) -> Reading {
    let failed = |why: String| {
        let why = SqlError::other(why).without(&login.user, &login.password);
        Reason::SourceUnavailable.because(format!("failed to read from {}: {why}", login.donor))
    };
    let is_new = kept.as_ref().is_none_or(|(used, _)| used != login);
    let mut session = match kept.take().filter(|_| !is_new) {
        Some((_, session)) => session,
        None => {
            let (address, options) = Server(login.clone()).login().map_err(failed)?;
            let hints = ConnectionHints::default();
            let connect = Session::connect(&address, &options, &hints, "baton/standby", STEP_MS);
            let mut session = Box::pin(connect).await.map_err(|error| failed(error.to_string()))?;
            if import.is_some() {
                baton_import::mark_session(&mut session).await.map_err(|error| failed(error.message))?;
            }
            session
        }
    };
    let until_us = Timestamp::now().as_microsecond();
    let (offer, side) = match import {
        Some((reader, request)) => {
            let [purged, gtids] = reader.read(&mut session, request).await.map_err(failed)?;
            (Offer { purged, gtids, ..Offer::default() }, None)
        }
        None => {
            let (offer, side) = read_side(&mut session).await.map_err(failed)?;
            continuity.check_side((login, &mut session), &offer, phase).await.map_err(failed)?;
            (offer, side)
        }
    };
    // This comes last, so that it covers the GTIDs of the offer.
    continuity.check(&mut session, is_new, phase).await.map_err(failed)?;
    let (version, is_primary) = (Some(session.version), is_primary(side.as_ref()));
    // A new connection can reach a replica that works.
    *kept = (!offer.is_stalled && !continuity.wants_another_server()).then(|| (login.clone(), session));
    Ok((Offer { until_us, version, is_primary, ..offer }, side))
}

/// Returns the transactions of the other side's server, and the side's state.
async fn read_side(session: &mut Session) -> Result<(Offer, Option<Side>), String> {
    let mut rows =
        async |text| session.text_rows("a query on the source", text, STEP_MS).await.map_err(|it| it.to_string());
    let side = Signal::parse(&rows(SIGNAL).await?).map(|signal| signal.side);
    let [uuid, stalled] = local::first(rows(SOURCE_STALLED).await?).map_err(|error| error.message)?;
    let sets = local::first(rows(SOURCE).await?).map_err(|error| error.message)?;
    let [purged, gtids] = sets.map(|text: String| text.parse::<GtidSet>().map_err(|error| format!("{error}")));
    Ok((Offer { purged: purged?, gtids: gtids?, is_stalled: stalled == "1", uuid, ..Offer::default() }, side))
}

/// Reads the head of the source's archive. `kept` holds the history between two readings, and `read` gets
/// [`Seen::history`].
async fn read_repository(
    archive: &Archive,
    kept: &mut Option<(Archive, Instant, Opened)>,
    read: &mut Option<(Opened, u64)>,
) -> Result<(Offer, Option<Side>), Error> {
    kept.take_if(|(used, at, _)| used != archive || at.elapsed() >= SEARCH);
    let (_, _, history) = match kept {
        Some(kept) => kept,
        None => {
            let found = archive::find(&Repository::open(&archive.settings)?, archive).await?;
            kept.insert((archive.clone(), Instant::now(), found))
        }
    };
    let head = archive::end(&history.repository).await?;
    *read = Some((history.clone(), head.end.sequence));
    let (end, side) = (head.end, head.checkpoint.side);
    let (until_us, version, is_primary) =
        (end.until.as_microsecond(), end.version.parse().ok(), is_primary(side.as_ref()));
    Ok((Offer { gtids: end.gtids, until_us, version, is_primary, ..Offer::default() }, side))
}
