//! Decides how the head of a standby receives its next transactions, and measures how current it is.

use std::collections::VecDeque;

use super::report::{Obstacle, Reason, Route};
use crate::model::{gtid::GtidSet, version::Version};

/// Time by which the source must have passed the moment at which the head had a transaction, before that transaction
/// counts as missing on the source. It covers the difference between the clocks. In microseconds.
const DIVERGED_US: i64 = 10_000_000;
/// Maximum number of the source's positions that are kept for measuring the lag.
const MARKS_MAX: usize = 512;
/// Maximum length of a GTID set in a message.
const SHOWN_MAX: usize = 300;

/// The source's transactions, as one route offers them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Offer {
    /// The transactions.
    pub gtids: GtidSet,
    /// The transactions that the source has purged. Empty for a repository, whose gaps show only in a plan.
    pub purged: GtidSet,
    /// Time up to which `gtids` has every commit of the source, in microseconds since the Unix epoch.
    pub until_us: i64,
    /// Version of the source.
    pub version: Option<Version>,
    /// Whether the source has the primary role. Otherwise it may be behind this cluster.
    pub is_primary: bool,
    /// Whether the server is a replica whose replication has stopped. `until_us` then proves nothing.
    pub is_stalled: bool,
    /// The server's `server_uuid`. Empty for a repository and for an import.
    pub uuid: String,
}

/// The result of the last attempt to read each route. `None` for a route that the spec lacks.
#[derive(Debug, Clone, Default)]
pub struct Offers {
    /// The source's server.
    pub server: Option<Result<Offer, Obstacle>>,
    /// The source's repository.
    pub repository: Option<Result<Offer, Obstacle>>,
}

impl Offers {
    /// Returns the offers of the routes that could be read.
    pub fn available(&self) -> impl Iterator<Item = &Offer> + Clone {
        [&self.server, &self.repository].into_iter().flatten().flatten()
    }

    /// Returns all transactions that the source is known to have.
    pub fn gtids(&self) -> GtidSet {
        self.available().fold(GtidSet::default(), |all, offer| all.union(&offer.gtids))
    }

    /// Returns the failure of the first route that could not be read.
    pub fn failure(&self) -> Option<&Obstacle> {
        [&self.server, &self.repository].into_iter().flatten().find_map(|it| it.as_ref().err())
    }

    /// Chooses the route, and prefers replication. `None` means that the source has nothing for this server yet.
    /// `is_replicating` means that the server already replicates from the source, so that it can be ahead of an offer.
    ///
    /// # Errors
    /// No route can bring the server forward.
    pub fn route(&self, executed: &GtidSet, version: Version, is_replicating: bool) -> Result<Option<Route>, Obstacle> {
        let mut first_obstacle = None;
        for (route, offer) in [(Route::Replication, &self.server), (Route::Repository, &self.repository)] {
            let Some(offer) = offer else { continue };
            let running = is_replicating && route == Route::Replication;
            match offer.as_ref().map_err(Clone::clone).and_then(|offer| offer.check(executed, version, running)) {
                Ok(true) => return Ok(Some(route)),
                Ok(false) => {}
                Err(obstacle) => drop(first_obstacle.get_or_insert(obstacle)),
            }
        }
        first_obstacle.map_or(Ok(None), Err)
    }
}

impl Offer {
    /// Checks whether the offer continues `executed`.
    fn check(&self, executed: &GtidSet, version: Version, running: bool) -> Result<bool, Obstacle> {
        if !is_related(executed, &self.gtids) {
            return Err(wrong_source());
        }
        if let Some(source) = self.version.filter(|source| source.series() > version.series()) {
            let message = format!("the source runs MySQL {source}, and this cluster {version}; upgrade this cluster");
            return Err(Reason::SourceTooNew.because(message));
        }
        if !running && !executed.contains(&self.purged) {
            return Err(fell_behind("the source has purged binary logs"));
        }
        if self.is_stalled && executed.contains(&self.gtids) {
            return Err(Reason::SourceUnavailable.because("the other side's replica has stopped replicating"));
        }
        Ok(running || self.gtids.contains(executed))
    }
}

/// Checks whether two GTID sets belong to copies of the same data. An empty set can belong to any.
pub fn is_related(own: &GtidSet, source: &GtidSet) -> bool {
    own.is_empty() || !own.intersect(source).is_empty()
}

/// Returns the obstacle for a source that has other data.
pub fn wrong_source() -> Obstacle {
    Reason::WrongSource.because(
        "the source has no transaction in common with this cluster; correct its prefix, history or host in the spec",
    )
}

/// Returns the obstacle for a source that lacks the next transactions, because of `cause`.
pub fn fell_behind(cause: &str) -> Obstacle {
    Reason::FellBehind.because(format!("{cause} that this cluster needs; start again with `kubectl baton recopy`"))
}

/// Returns the obstacle for transactions that only this cluster has.
pub fn diverged(extra: &GtidSet) -> Obstacle {
    let shown: String = extra.to_string().chars().take(SHOWN_MAX).collect();
    Reason::Diverged.because(format!(
        "this cluster has {} transactions that the source lacks ({shown}); `kubectl baton recopy` keeps the volumes, and \
         copies the source again",
        extra.count()
    ))
}

/// Compares the head with the source over time.
#[derive(Debug, Default)]
pub struct Tracker {
    /// Positions of the source that the head has not reached, oldest first.
    marks: VecDeque<(i64, GtidSet)>,
    /// Transactions that the head had at this time, and that the source has not shown since.
    ahead: Option<(i64, GtidSet)>,
    /// Time up to which the head has every commit of the source, in microseconds since the Unix epoch.
    pub current_us: Option<i64>,
}

impl Tracker {
    /// Notes the state at `now_us`. Returns the transactions that the source is proven to lack, if there are any.
    pub fn observe(&mut self, executed: &GtidSet, offers: &Offers, now_us: i64) -> Option<GtidSet> {
        let related = offers.available().filter(|offer| !offer.is_stalled && is_related(executed, &offer.gtids));
        let newest = related.max_by_key(|offer| offer.until_us);
        if let Some(offer) = newest.filter(|it| self.marks.back().is_none_or(|(at, _)| *at < it.until_us)) {
            if self.marks.len() >= MARKS_MAX {
                self.marks = self.marks.drain(..).step_by(2).collect();
            }
            self.marks.push_back((offer.until_us, offer.gtids.clone()));
        }
        // The head never reaches a position with transactions that the source has lost since, but it reaches later ones.
        if let Some(last) = self.marks.iter().rposition(|(_, gtids)| executed.contains(gtids)) {
            self.current_us = self.current_us.max(self.marks.drain(..=last).next_back().map(|(at, _)| at));
        }

        let (newest, known) = (newest?, offers.gtids());
        let still = self.ahead.take().map(|(at, extra)| (at, extra.subtract(&known))).filter(|it| !it.1.is_empty());
        self.ahead = still.or_else(|| Some((now_us, executed.subtract(&known)))).filter(|it| !it.1.is_empty());
        let (at, extra) = self.ahead.as_ref()?;
        (newest.is_primary && newest.until_us >= at.saturating_add(DIVERGED_US)).then(|| extra.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::transactions;

    const SECOND: i64 = 1_000_000;
    const VERSION: Version = Version::mysql(8, 4, 2);

    fn offer(last: u64, until_s: i64) -> Offer {
        let (gtids, until_us) = (transactions(1, last), until_s * SECOND);
        Offer { gtids, until_us, version: Some(VERSION), is_primary: true, ..Offer::default() }
    }

    fn by_server(offer: Offer) -> Offers {
        Offers { server: Some(Ok(offer)), repository: None }
    }

    fn route(offers: &Offers) -> Result<Option<Route>, Reason> {
        offers.route(&transactions(1, 10), VERSION, false).map_err(|obstacle| obstacle.reason)
    }

    #[test]
    fn repository_takes_over_when_the_server_is_down_or_has_purged_its_logs() {
        let down = Err(Reason::SourceUnavailable.because("refused"));
        let purged = Ok(Offer { purged: transactions(1, 15), ..offer(20, 0) });
        for (server, alone) in [(down, Reason::SourceUnavailable), (purged, Reason::FellBehind)] {
            let offers = Offers { server: Some(server), repository: None };
            assert_eq!(route(&offers), Err(alone));
            assert_eq!(route(&Offers { repository: Some(Ok(offer(18, 0))), ..offers }), Ok(Some(Route::Repository)));
        }
        let both = Offers { repository: Some(Ok(offer(18, 0))), ..by_server(offer(20, 0)) };
        assert_eq!(route(&both), Ok(Some(Route::Replication)));
    }

    #[test]
    fn nothing_is_applied_from_a_source_that_is_foreign_newer_or_behind() {
        assert_eq!(route(&by_server(Offer { gtids: transactions(2, 20), ..offer(0, 0) })), Err(Reason::WrongSource));
        let newer = Offer { version: Some(Version::mysql(9, 7, 0)), ..offer(20, 0) };
        assert_eq!(route(&by_server(newer)), Err(Reason::SourceTooNew));
        assert_eq!(route(&by_server(offer(9, 0))), Ok(None));
    }

    #[test]
    fn stalled_replica_is_drained_but_not_used_to_measure_the_lag() {
        let stalled = |last| by_server(Offer { is_stalled: true, ..offer(last, 9) });
        assert_eq!(route(&stalled(12)), Ok(Some(Route::Replication)));
        assert_eq!(route(&stalled(10)), Err(Reason::SourceUnavailable));
        assert_eq!(route(&Offers { repository: Some(Ok(offer(18, 0))), ..stalled(10) }), Ok(Some(Route::Repository)));
        let mut tracker = Tracker::default();
        tracker.observe(&transactions(1, 10), &stalled(10), 9 * SECOND);
        assert_eq!(tracker.current_us, None);
    }

    #[test]
    fn head_is_current_up_to_the_newest_position_that_it_has_reached() {
        let mut tracker = Tracker::default();
        let mut current = |has, source, second| {
            tracker.observe(&transactions(1, has), &by_server(offer(source, second)), second * SECOND);
            tracker.current_us.map(|us| us / SECOND)
        };
        assert_eq!(
            [current(1, 5, 1), current(5, 8, 2), current(7, 9, 3), current(9, 9, 4)],
            [None, Some(1), Some(1), Some(4)]
        );
    }

    #[test]
    fn head_becomes_current_after_the_source_has_lost_transactions() {
        let (mut tracker, has) = (Tracker::default(), transactions(1, 5));
        tracker.observe(&has, &by_server(Offer { gtids: has.union(&transactions(2, 3)), ..offer(0, 1) }), SECOND);
        assert_eq!(tracker.current_us, None);
        tracker.observe(&has, &by_server(offer(5, 2)), 2 * SECOND);
        assert_eq!(tracker.current_us, Some(2 * SECOND));
    }

    #[test]
    fn transactions_count_as_diverged_only_after_a_primary_source_has_passed_their_time() {
        let observe = |tracker: &mut Tracker, offer, now_s: i64| {
            tracker.observe(&transactions(1, 10), &by_server(offer), now_s * SECOND).map(|extra| extra.count())
        };
        let mut tracker = Tracker::default();
        assert_eq!(observe(&mut tracker, offer(7, 90), 100), None);
        assert_eq!(observe(&mut tracker, offer(8, 95), 500), None, "the archive is stalled");
        assert_eq!(
            observe(&mut tracker, Offer { is_primary: false, ..offer(8, 500) }, 500),
            None,
            "it follows this side"
        );
        assert_eq!(observe(&mut tracker, offer(8, 500), 500), Some(2));
        assert_eq!(observe(&mut tracker, offer(10, 501), 501), None);
    }
}
