//! Reads the state of the source again and again, from its server and from its repository. This needs no local server.

use std::{convert::Infallible, time::Duration};

use jiff::Timestamp;
use tokio::time::{Instant, timeout};

use super::{
    super::manager::Manager,
    current,
    import::{Reader, Remains},
    pause, phase, report,
};
use crate::{
    backup::{
        Error, Kind,
        histories::Opened,
        protocol::Server,
        repository::Repository,
        standby::{Archive, Order, Signal, archive},
    },
    core::{
        instances::protocol::CloneRequest,
        model::gtid::GtidSet,
        standby::{
            feed::{Offer, Offers},
            report::{Obstacle, Reason, Source},
            side::{Phase, Side},
        },
    },
    mysql::{
        dialect::instance::standby::{SIGNAL, SOURCE},
        local::{self, SqlError},
        session::{ConnectionHints, Session},
    },
};

/// Time for one reading. A promotion after a disaster and the start of a former primary wait for it.
const TIMEOUT_MS: u64 = 4000;
/// Interval at which the source's history is searched again, because a recreated source has a new one.
const SEARCH: Duration = Duration::from_secs(60);

/// The last readings.
#[derive(Debug, Clone, Default)]
pub(super) struct Seen {
    pub(super) offers: Offers,
    /// The source's history, and the sequence number at its end.
    pub(super) history: Option<(Opened, u64)>,
    /// The state of the source of an import.
    pub(super) remains: Remains,
    /// For the server and the repository: the start of the last attempt, and the state that the source published.
    attempts: [Option<Instant>; 2],
    sides: [Option<Side>; 2],
}

impl Seen {
    /// Checks whether every route that works was read after `time`.
    pub(super) fn is_newer_than(&self, time: Instant) -> bool {
        let offers = [&self.offers.server, &self.offers.repository];
        offers
            .into_iter()
            .zip(self.attempts)
            .all(|(offer, at)| at >= Some(time) || at.is_some() && !matches!(offer, Some(Ok(_))))
    }
}

/// One reading of a route.
type Reading = Result<(Offer, Option<Side>), Obstacle>;

/// Reads the source for as long as the manager runs.
pub(in super::super) async fn watch(manager: &Manager) -> Infallible {
    tokio::select! {
        never = Box::pin(watch_server(manager)) => never,
        never = Box::pin(watch_repository(manager)) => never,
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
    loop {
        let (order, began) = (current(&mut orders).await, Instant::now());
        let reading = match &order.server {
            Some(login) => {
                let import = order.import.is_some().then_some(&mut import);
                Some(within(Box::pin(read_server(login, &mut session, import)), &login.donor).await)
            }
            None => None,
        };
        publish(manager, 0, began, reading, |seen| seen.remains = import.remains.clone());
        pause(&mut orders, interval(&order, Duration::from_millis(400))).await;
    }
}

async fn watch_repository(manager: &Manager) -> Infallible {
    let (mut orders, mut kept) = (manager.standby.order.subscribe(), None);
    loop {
        let (order, began) = (current(&mut orders).await, Instant::now());
        let mut history = None;
        let reading = match &order.repository {
            Some(archive) => {
                let read = async { read_repository(archive, &mut kept, &mut history).await.map_err(obstacle) };
                Some(within(Box::pin(read), "the source's repository").await)
            }
            None => None,
        };
        publish(manager, 1, began, reading, |seen| seen.history = history);
        pause(&mut orders, interval(&order, Duration::from_secs(2))).await;
    }
}

async fn within(read: impl Future<Output = Reading>, what: &str) -> Reading {
    let silent = |_| Err(Reason::SourceUnavailable.because(format!("{what} does not respond")));
    timeout(Duration::from_millis(TIMEOUT_MS), read).await.unwrap_or_else(silent)
}

fn publish(manager: &Manager, index: usize, began: Instant, reading: Option<Reading>, more: impl FnOnce(&mut Seen)) {
    manager.standby.seen.send_modify(|seen| {
        more(seen);
        seen.attempts[index] = Some(began);
        seen.sides[index] = reading.as_ref().and_then(|it| it.as_ref().ok()?.1.clone());
        let offer = if index == 0 { &mut seen.offers.server } else { &mut seen.offers.repository };
        *offer = reading.map(|reading| reading.map(|(offer, _)| offer));
        let side = seen.sides.iter().rev().flatten().max_by_key(|side| side.term.number).cloned();
        let until_us = seen.offers.available().map(|offer| offer.until_us).max();
        let source = until_us.map(|until_us| Source { side, gtids: seen.offers.gtids(), until_us });
        let failure = seen.offers.failure().map(|failure| failure.message.clone());
        let checked = seen.attempts.iter().all(Option::is_some);
        report(manager, |it| (it.source, it.source_failure, it.checked) = (source, failure, checked));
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
    import: Option<&mut Reader>,
) -> Reading {
    let failed = |why: String| {
        let why = SqlError::other(why).without(&login.user, &login.password);
        Reason::SourceUnavailable.because(format!("failed to read from {}: {why}", login.donor))
    };
    let mut session = match kept.take().filter(|(used, _)| used == login) {
        Some((_, session)) => session,
        None => {
            let (address, options) = Server(login.clone()).login().map_err(failed)?;
            let hints = ConnectionHints::default();
            let connect = Session::connect(&address, &options, &hints, "baton/standby", TIMEOUT_MS);
            Box::pin(connect).await.map_err(|error| failed(error.to_string()))?
        }
    };
    let until_us = Timestamp::now().as_microsecond();
    let ([purged, gtids], side) = match import {
        Some(reader) => (reader.read(&mut session).await.map_err(failed)?, None),
        None => read_side(&mut session).await.map_err(failed)?,
    };
    let (version, is_primary) = (Some(session.version), is_primary(side.as_ref()));
    *kept = Some((login.clone(), session));
    Ok((Offer { gtids, purged, until_us, version, is_primary }, side))
}

/// Returns the purged transactions of the other side's server, all of its transactions, and the side's state.
async fn read_side(session: &mut Session) -> Result<([GtidSet; 2], Option<Side>), String> {
    let mut rows =
        async |text| session.text_rows("a query on the source", text, TIMEOUT_MS).await.map_err(|it| it.to_string());
    let side = Signal::parse(&rows(SIGNAL).await?).map(|signal| signal.side);
    let sets = local::first(rows(SOURCE).await?).map_err(|error| error.message)?;
    let [purged, gtids] = sets.map(|text: String| text.parse().map_err(|error| format!("{error}")));
    Ok(([purged?, gtids?], side))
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
    Ok((Offer { gtids: end.gtids, purged: <_>::default(), until_us, version, is_primary }, side))
}
