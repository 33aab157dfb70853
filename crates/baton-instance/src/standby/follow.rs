//! Keeps the head of a standby following the source, and ends that for a promotion.

use std::{convert::Infallible, time::Duration};

use baton_backup::standby::Order;
use baton_core::{
    instances::protocol::CloneRequest,
    model::{gtid::GtidSet, version::Version},
    standby::{
        feed::{self, Tracker},
        report::{Obstacle, Reason, Route},
        side::Phase,
    },
};
use baton_mysql::{
    dialect::instance::standby::{BEING_FENCED, LOCAL},
    last_commits::LastCommits,
    local::{OLDEST, SqlError, first},
};
use jiff::Timestamp;
use tokio::time::Instant;

use super::{
    super::manager::Manager,
    archive,
    channel::{self, State},
    continuity, current, follows, import, local, pause, phase,
    promotion::Promotion,
    report,
    source::{self, Seen},
};

/// Time between two rounds on the head.
const HEAD_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two rounds on the head during a change of sides.
const CHANGE_INTERVAL: Duration = Duration::from_millis(25);
/// Time between two rounds on the other servers.
const OTHER_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which a demotion no longer has the short interval, because it waits for a person or the other side.
const QUICK_DEMOTION: Duration = Duration::from_secs(3);
/// Time before a failed step is repeated: usually, and during a promotion.
const RETRY: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(1)];

/// Time for which the channel may receive nothing while another server of the source has more. It then connects again,
/// because a Service does not end the connections to a replica that it has removed.
const IDLE: Duration = Duration::from_secs(10);

/// The work of the channel.
#[derive(Debug)]
enum Running {
    /// Replication from the source with this login and filter.
    Replication(CloneRequest, Option<String>),
    /// Applying relay logs from the archive, until the server has this set.
    Batch(GtidSet),
}

/// The state of the head between two rounds.
#[derive(Debug, Default)]
struct Follower {
    tracker: Tracker,
    running: Option<Running>,
    /// The last failure of a step, and its time.
    failure: Option<(Instant, Obstacle)>,
    /// A history, and the sequence number before which the server has all of its segments.
    applied: (String, u64),
    /// The transactions with which the channel is idle although the source has more, and the time since then.
    idle: Option<(GtidSet, Instant)>,
    promotion: Option<Promotion>,
}

/// The state of a demotion between two rounds.
struct Demotion {
    began: Instant,
    commits: LastCommits,
}

impl Demotion {
    /// Continues or begins the demotion that `order` asks for. Only the primary has one: a replica can still receive a
    /// prepared transaction, and then take over.
    fn of(order: &Order, earlier: Option<Self>) -> Option<Self> {
        (order.is_head && phase(order) == Some(Phase::Demoting))
            .then(|| earlier.unwrap_or_else(|| Self { began: Instant::now(), commits: LastCommits::default() }))
    }
}

/// The inputs of one round.
struct Round<'a> {
    manager: &'a Manager,
    order: &'a Order,
    seen: Seen,
    executed: GtidSet,
    state: Option<State>,
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self::Local(error)
    }
}

/// The failure of a step.
enum Failure {
    /// The server has not executed a statement.
    Local(SqlError),
    /// The source cannot be followed.
    Blocked(Obstacle),
}

pub(super) async fn run(manager: &Manager) -> Infallible {
    let (mut orders, mut follower) = (manager.standby.order.subscribe(), Follower::default());
    let mut demotion = None;
    loop {
        let order = current(&mut orders).await;
        demotion = Demotion::of(&order, demotion);
        let round = async {
            let _alone = manager.standby.channel.lock().await;
            let may_commit = match &mut demotion {
                Some(demotion) => demotion.commits.are_pending(|text| manager.query(text)).await?,
                None => true,
            };
            follower.round(manager, &order, may_commit).await
        };
        if let Err(error) = Box::pin(round).await {
            tracing::warn!(%error, "failed to follow the source; retrying");
            let obstacle = error.code.map(|_| Reason::ApplyFailed.because(error.message));
            report(manager, |it| (it.obstacle, it.finished) = (obstacle.or(it.obstacle.take()), false));
            pause(&mut orders, Duration::from_secs(1)).await;
        }
        let is_slow = demotion.as_ref().is_some_and(|it| it.began.elapsed() >= QUICK_DEMOTION);
        let interval = match phase(&order).filter(|_| order.is_head) {
            Some(Phase::Promoting | Phase::Demoting) if !is_slow => CHANGE_INTERVAL,
            Some(Phase::Standby | Phase::Demoting) => HEAD_INTERVAL,
            _ => OTHER_INTERVAL,
        };
        pause(&mut orders, interval).await;
    }
}

impl Follower {
    async fn round(&mut self, manager: &Manager, order: &Order, may_commit: bool) -> Result<(), SqlError> {
        let (state, [is_free, executed]) = (State::read(manager).await?, first(manager.query(LOCAL).await?)?);
        let executed: GtidSet = executed.parse().map_err(|error| SqlError::other(format!("{error}")))?;
        report(manager, |it| (it.executed, it.may_commit) = (executed.clone(), may_commit));
        if phase(order) == Some(Phase::Standby) {
            let failure = local::keep_accounts(manager, &order.accounts).await.err();
            manager.warn("standby accounts", failure.filter(|error| error.code.is_some()).map(|error| error.message));
        }
        if !follows(order) || is_free != "1" {
            *self = Self::default();
            report(manager, |it| (it.route, it.obstacle, it.current_us) = (None, None, None));
            return if state.is_some() { channel::remove(manager).await } else { Ok(()) };
        }
        let round = Round { manager, order, seen: manager.standby.seen.borrow().clone(), executed, state };
        let extra = self.tracker.observe(&round.executed, &round.seen.offers, Timestamp::now().as_microsecond());
        if !round.seen.is_replaced {
            report(manager, |it| it.current_us = self.tracker.current_us);
        }
        if self.is_complete(&round) {
            return self.finish(&round).await;
        }
        report(manager, |it| it.finished = false);
        let (route, obstacle) = match Box::pin(self.advance(&round, extra)).await {
            Ok(route) => (route, None),
            Err(Failure::Blocked(obstacle)) => (None, Some(obstacle)),
            Err(Failure::Local(error)) => return Err(error),
        };
        if let Some(promotion) = self.promotion.as_mut().filter(|_| route.is_none()) {
            let may_pass = obstacle.as_ref().is_some_and(|it| it.reason == Reason::SourceUnavailable);
            promotion.note_stall(&round.executed, may_pass);
        }
        if obstacle != report(manager, |it| it.obstacle.clone()) {
            let reason = obstacle.as_ref().map(|it| it.message.as_str());
            tracing::info!(follows = obstacle.is_none(), reason, "the state of the source has changed");
        }
        report(manager, |it| (it.route, it.obstacle) = (route, obstacle));
        Ok(())
    }

    /// Checks whether a promotion has all the transactions that it waits for.
    fn is_complete(&mut self, round: &Round<'_>) -> bool {
        let term = round.order.side.as_ref().filter(|side| side.phase == Phase::Promoting).map(|side| &side.term);
        self.promotion.take_if(|promotion| Some(&promotion.term) != term);
        let promotion = term.map(|term| self.promotion.get_or_insert_with(|| Promotion::new(term)));
        promotion.is_some_and(|it| it.is_complete(round.order.import.as_ref(), &round.seen, &round.executed))
    }

    /// Removes the channel and prepares the scheduled events, and then reports that the server can be promoted.
    async fn finish(&mut self, Round { manager, order, executed, state, seen }: &Round<'_>) -> Result<(), SqlError> {
        match (state, &self.running) {
            (Some(state), Some(Running::Batch(goal))) if state.applies && !executed.contains(goal) => return Ok(()),
            (Some(state), _) => return channel::drain(manager, state, executed).await.map(drop),
            (None, _) if report(manager, |it| it.finished) => return Ok(()),
            (None, _) => self.running = None,
        }
        if let Some(enabled) =
            order.side.as_ref().and_then(|side| side.events.as_ref()).or(seen.remains.events.as_ref())
        {
            local::set_events(manager, &order.accounts, enabled).await?;
        }
        let epoch = local::newest_epoch(manager).await?;
        report(manager, |it| {
            (it.finished, it.epoch, it.route, it.obstacle) = (it.stored == order.side, epoch, None, None)
        });
        Ok(())
    }

    /// Takes the next step, and returns the route in use. `extra` are the transactions that the source lacks.
    async fn advance(&mut self, round: &Round<'_>, extra: Option<GtidSet>) -> Result<Option<Route>, Failure> {
        let Round { manager, executed, .. } = round;
        self.failure.take_if(|(at, _)| at.elapsed() >= RETRY[usize::from(self.promotion.is_some())]);
        let version = manager.update(|state| state.report.version.as_ref()?.parse().ok()).unwrap_or(OLDEST);
        let route = match (extra, &self.failure) {
            _ if !manager.settings.has_source => {
                Err(Reason::RestartRequired.because("the pod was created before the cluster had spec.standby"))
            }
            (Some(extra), _) => Err(feed::diverged(&extra)),
            _ if round.seen.is_replaced => Err(continuity::replaced()),
            (_, Some((_, failure))) => Err(failure.clone()),
            _ => round.seen.offers.route(executed, version, round.state.as_ref().is_some_and(State::receives)),
        };
        if let Some(state) = &round.state {
            return self.supervise(round, state, route).await;
        }
        self.running = None;
        let route = route.map_err(Failure::Blocked)?;
        // The fence kills this manager's sessions, and a KILL during START REPLICA can deadlock the server.
        if !manager.query(BEING_FENCED).await?.is_empty() {
            return Ok(None);
        }
        match (route, &round.order.server) {
            (Some(Route::Replication), Some(login)) => {
                let filter = round.order.import.as_ref().map(import::filter);
                channel::start(manager, login, filter.as_deref()).await?;
                (self.running, self.idle) = (Some(Running::Replication(login.clone(), filter)), None);
            }
            (Some(Route::Repository), _) => Box::pin(self.start_batch(round, version)).await?,
            _ => {}
        }
        Ok(route)
    }

    /// Keeps the channel while it does useful work, and removes it otherwise.
    async fn supervise(
        &mut self,
        round @ Round { manager, order, executed, .. }: &Round<'_>,
        state: &State,
        route: Result<Option<Route>, Obstacle>,
    ) -> Result<Option<Route>, Failure> {
        let is_stuck = self.is_stuck(round, state);
        let unread = route.as_ref().is_err_and(|it| it.reason == Reason::SourceUnavailable) && self.failure.is_none();
        let wanted = route == Ok(Some(Route::Replication)) || unread && state.receives();
        match &self.running {
            Some(_) if !state.applies => {
                let failure = channel::remove_stopped(manager, order.import.as_ref()).await?;
                self.failure = failure.map(|failure| (Instant::now(), failure));
            }
            Some(Running::Batch(goal)) if !executed.contains(goal) => return Ok(Some(Route::Repository)),
            Some(Running::Replication(login, filter)) => {
                let error = state.error.clone().filter(|_| !state.receives());
                let is_current =
                    order.server.as_ref() == Some(login) && order.import.as_ref().map(import::filter) == *filter;
                if wanted && is_current && !is_stuck && !state.has_stopped_receiving() {
                    let is_stalled = round.seen.offers.server.iter().flatten().any(|offer| offer.is_stalled);
                    let error = error.or(route.err().filter(|_| is_stalled));
                    return error.map_or(Ok(Some(Route::Replication)), |error| Err(Failure::Blocked(error)));
                }
                if channel::drain(manager, state, executed).await? && wanted {
                    self.failure = error.map(|error| (Instant::now(), error));
                }
            }
            _ => channel::remove(manager).await?,
        }
        self.failure.clone().map_or(route, |(_, failure)| Err(failure)).map_err(Failure::Blocked)
    }

    /// Checks whether the channel has been [`IDLE`].
    fn is_stuck(&mut self, round: &Round<'_>, state: &State) -> bool {
        let offer = round.seen.offers.server.iter().flatten().next().filter(|_| state.receives());
        let (arrived, before) = (offer.and_then(|offer| state.idle_behind(offer, &round.executed)), self.idle.take());
        self.idle = arrived.map(|now| before.filter(|(then, _)| *then == now).unwrap_or((now, Instant::now())));
        self.idle.as_ref().is_some_and(|(_, since)| since.elapsed() >= IDLE)
    }

    async fn start_batch(&mut self, round: &Round<'_>, version: Version) -> Result<(), Failure> {
        let (Some(Ok(offer)), Some((history, end))) = (&round.seen.offers.repository, &round.seen.history) else {
            return Ok(());
        };
        if round.executed.contains(&offer.gtids) {
            self.applied = (history.id.clone(), *end);
            return Ok(());
        }
        let from = if self.applied.0 == history.id { self.applied.1 } else { 0 };
        let mut readings = round.manager.standby.seen.subscribe();
        let started = tokio::select! {
            started = Box::pin(archive::start(round.manager, (history, from), &round.executed, version)) => started,
            // The store's client retries for a long time, which must not delay a promotion.
            _ = readings.wait_for(|seen| !matches!(seen.offers.repository, Some(Ok(_)))) => return Ok(()),
        };
        let gap = || feed::fell_behind("the source's archive lacks transactions");
        match started.map_err(source::obstacle).and_then(|goal| goal.ok_or_else(gap)) {
            Ok(goal) => self.running = Some(Running::Batch(goal)),
            Err(obstacle) => {
                (self.failure, self.applied) = (Some((Instant::now(), obstacle.clone())), <_>::default());
                return Err(Failure::Blocked(obstacle));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use baton_core::standby::side::{Side, Term};

    use super::*;

    fn order(phase: Phase, is_head: bool) -> Order {
        let term = Term { number: 1, holder: "east".to_owned(), gtids: None };
        let side = Side { id: "east".to_owned(), phase, term, wants_primary: false, events: None, obstacle: None };
        Order { side: Some(side), is_head, ..Order::default() }
    }

    #[test]
    fn demotion_lasts_only_while_the_server_is_the_demoted_primary() {
        let demoted = order(Phase::Demoting, true);
        let first = Demotion::of(&demoted, None).unwrap();
        let began = first.began;
        assert_eq!(Demotion::of(&demoted, Some(first)).unwrap().began, began);
        for other in [order(Phase::Demoting, false), order(Phase::Primary, true)] {
            assert!(Demotion::of(&other, Demotion::of(&demoted, None)).is_none());
        }
    }
}
