//! A server that lost transactions it once had: its disk was replaced, it was reset, or a crash took relay logs with
//! it. An empty one may have, before anybody looked.
//!
//! It may have acknowledged what it has no more, and more than any look saw. So it proves nothing about what was
//! acknowledged (safety.md, "Failing over", 2) until it, or others with it, have all that its primary had after the
//! loss was seen: what it had acknowledged before was committed there by then.

use serde::{Deserialize, Serialize};

use crate::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation},
    rules::{Rule, holds},
    snapshot::Snapshot,
    time::Mono,
    version::Flavor,
};

/// Looks that all fall within this time show one moment, in milliseconds: nobody loses a disk and is back so soon.
const MOMENT_MS: u64 = 1000;

/// What has to be there again before the server counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgot {
    /// The look that showed the loss.
    pub since: Mono,
    /// It acknowledged, or may have.
    pub acked: bool,
    /// What the primary had, by the first look at it that began later; `None`: there was none yet.
    pub owed: Option<GtidSet>,
    /// `server_uuid` before the loss, where that was seen: by it the primary may still name the server.
    pub was: Option<String>,
}

/// Whether a look shows that the server may have lost something since the one `before`; `returned`: looks in between
/// found nobody there.
fn lost(before: Option<&Observation>, now: &Observation, returned: bool) -> bool {
    if now.identity.version.flavor != Flavor::MySql {
        return lost_on_mariadb(before, now);
    }
    let Some(before) = before else { return now.total().is_empty() };
    let received = || before.channels.iter().zip(&now.channels);
    let same = before.executed == now.executed
        && before.channels.len() == now.channels.len()
        && received().all(|(before, now)| before.received == now.received);
    // Then it was not restarted: that empties the set, and nobody asks again for what is applied. A host that loses
    // that, too, as with commits that are not durable, could deceive us.
    let keeps = |(old, new): (&Channel, &Channel)| {
        old.received.subtract(&before.executed) != old.received && new.received.contains(&old.received)
    };
    // Another data directory; relay logs that a restart discards (M7), with what no look had seen yet.
    let another = before.identity.uuid != now.identity.uuid;
    let discards = returned && now.settings.relay_log_recovery && !now.channels.is_empty();
    another || discards && !received().any(keeps) || !same && !now.total().contains(&before.total())
}

/// MariaDB discards the relay logs of a GTID channel at every restart (MDEV-4698), and whenever a thread starts while both are
/// stopped. They may have held acknowledged transactions that no probe saw.
fn lost_on_mariadb(before: Option<&Observation>, now: &Observation) -> bool {
    let Some(before) = before else {
        // A channel that never connected has been in this state since the server started.
        let restarted = |channel: &Channel| channel.setup.source_server_id == Some(0);
        return now.semi_sync.acknowledges() && now.channels.iter().any(restarted);
    };
    let restarted = before.setup.started != now.setup.started && !now.channels.is_empty();
    let unapplied = before.total().subtract(&before.executed);
    restarted || !now.total().contains(&unapplied) || now.total().is_empty() && !before.total().is_empty()
}

impl Forgot {
    /// Folds in one more look at the server.
    #[must_use]
    pub fn fold(old: Option<Self>, before: Option<&Observation>, now: &Observation, returned: bool) -> Option<Self> {
        if holds(Rule::LostProves) && lost(before, now, returned) {
            let acks = |seen: &Observation| seen.semi_sync.acknowledges();
            let acked = old.as_ref().is_some_and(|old| old.acked) || before.is_some_and(acks) || acks(now);
            let was = old.and_then(|old| old.was).or_else(|| before.map(|before| before.identity.uuid.clone()));
            return Some(Self { since: now.at, acked, owed: None, was });
        }
        old.filter(|forgot| !forgot.made_good(&now.total()))
    }

    /// Folds in a look at the primary. One that lacks what another one had does not owe it: that is lost, or of another
    /// history. One that is empty lost its own, unless `nobody` has written anything.
    pub fn owe(&mut self, primary: &Observation, nobody: bool) {
        let stale = self.owed.as_ref().is_none_or(|owed| !primary.executed.contains(owed));
        let tells = nobody || !primary.executed.is_empty();
        if stale && primary.began() >= self.since && tells {
            self.owed = Some(primary.executed.clone());
        }
    }

    /// Whether all that the server may have acknowledged and lost is in `all`.
    #[must_use]
    pub fn made_good(&self, all: &GtidSet) -> bool {
        self.owed.as_ref().is_some_and(|owed| all.contains(owed))
    }
}

impl Snapshot {
    /// Empty servers have lost nothing when nobody had anything at that moment: the cluster is new.
    pub fn excuse_new_servers(&mut self) {
        if self.primary.is_none() || self.servers.values().all(|state| state.forgot.is_none()) {
            return;
        }
        let looks: Option<Vec<&Observation>> = self.servers.values().map(|state| state.answering()).collect();
        let looks = looks.unwrap_or_default();
        let (first, last) = (looks.iter().map(|seen| seen.began()).min(), looks.iter().map(|seen| seen.at).max());
        let moment = first.zip(last).is_some_and(|(first, last)| last.since_ms(first) <= MOMENT_MS);
        if moment && looks.iter().all(|seen| seen.total().is_empty()) {
            self.servers.values_mut().for_each(|state| state.forgot = None);
        }
    }

    /// After the first look at a server. One that is where an acker was, and that nobody has written down, is another pod by
    /// now: what it has tells nothing about what that one had acknowledged.
    pub(super) fn doubt_stranger(&mut self, addr: &ServerAddr) {
        let Some(seen) = self.last(addr).filter(|_| holds(Rule::LostProves)) else { return };
        let (since, uuid) = (seen.at, &seen.identity.uuid);
        let stranger = !self.ledger.uuids().any(|(_, known)| known == uuid);
        let was = self.ledger.uuids().find(|(acker, _)| stranger && *acker == addr).map(|(_, uuid)| uuid.clone());
        if let Some(state) = self.servers.get_mut(addr).filter(|_| was.is_some()) {
            state.forgot.get_or_insert(Forgot { since, acked: false, owed: None, was });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        durability::vouching,
        membership::Membership,
        observation::{FailureKind, Observation, Receiver},
        testing::snapshot::{Cluster, addr, uuid},
        version::Version,
    };

    fn shows(cluster: &mut Cluster, name: &str, numbers: &str) {
        let seen = &mut cluster.server(name).observation;
        seen.executed =
            if numbers.is_empty() { Default::default() } else { format!("{}:{numbers}", uuid(1)).parse().unwrap() };
        if let Some(channel) = seen.channels.first_mut() {
            channel.received = seen.executed.clone();
        }
    }

    fn forgot(cluster: &Cluster, name: &str) -> bool {
        cluster.snapshot.servers[&addr(name)].forgot.is_some()
    }

    /// What it acknowledged between the last look and the loss nobody saw: to have again what was seen is not enough.
    #[test]
    fn who_lost_something_counts_once_it_has_what_its_primary_had_then() {
        let mut cluster = Cluster::primary_and_replicas(2);
        for name in ["p", "r1", "r2"] {
            shows(&mut cluster, name, "1-100");
        }
        cluster.look();
        cluster.advance(100);
        shows(&mut cluster, "r1", "");
        shows(&mut cluster, "p", "1-120");
        cluster.look();
        assert!(forgot(&cluster, "r1") && !forgot(&cluster, "r2"));
        for (has, counts) in [("1-100", false), ("1-119", false), ("1-120", true)] {
            cluster.advance(100);
            shows(&mut cluster, "p", "1-200");
            shows(&mut cluster, "r1", has);
            cluster.look();
            assert_eq!(!forgot(&cluster, "r1"), counts, "{has}");
        }
    }

    #[test]
    fn an_empty_server_may_have_lost_what_nobody_saw_there() {
        let mut cluster = Cluster::primary_and_replicas(1);
        shows(&mut cluster, "r1", "");
        cluster.look();
        assert!(forgot(&cluster, "r1"));
        cluster.look();
        assert!(!vouching(&cluster.snapshot, [&addr("r1")]).contains(&&addr("r1")));
        // Unless nobody has written anything.
        shows(&mut cluster, "p", "");
        cluster.snapshot.servers.values_mut().for_each(|state| *state = Default::default());
        let snapshot = cluster.look();
        assert_eq!(vouching(&snapshot, [&addr("r1")]), [&addr("r1")]);
        cluster.look();
        shows(&mut cluster, "p", "1");
        shows(&mut cluster, "r1", "1");
        cluster.look_at("r1");
        assert!(!forgot(&cluster, "r1"), "the first write changes nothing");
    }

    /// A primary that dies right after the first writes would not be replaced otherwise.
    #[test]
    fn servers_of_a_new_cluster_have_lost_nothing() {
        for (late_ms, excused) in [(0, true), (5000, false)] {
            let mut cluster = Cluster::primary_and_replicas(2);
            for name in ["p", "r1", "r2"] {
                shows(&mut cluster, name, "");
            }
            ["p", "r1"].into_iter().for_each(|name| cluster.look_at(name));
            cluster.snapshot.excuse_new_servers();
            assert!(forgot(&cluster, "r1"), "r2 may have something");
            cluster.advance(late_ms);
            cluster.look_at("r2");
            cluster.snapshot.excuse_new_servers();
            assert_eq!(!forgot(&cluster, "r1"), excused, "{late_ms}");
        }
    }

    /// What it acknowledged after the last look is gone with the relay log, or with the data directory.
    #[test]
    fn a_loss_need_not_show_in_what_is_there() {
        let away = |change: fn(&mut Observation)| {
            let mut cluster = Cluster::primary_and_replicas(1);
            cluster.look();
            cluster.fail("r1", FailureKind::Refused);
            cluster.look();
            cluster.server("r1").failure = None;
            change(&mut cluster.server("r1").observation);
            cluster.look_at("r1");
            forgot(&cluster, "r1")
        };
        assert!(!away(|_| {}), "it was only restarted");
        assert!(!away(|seen| seen.settings.relay_log_recovery = true), "it was only out of reach");
        assert!(away(|seen| {
            seen.settings.relay_log_recovery = true;
            seen.channels[0].received = Default::default();
        }));
        assert!(away(|seen| seen.identity.uuid = uuid(9)), "it was restored from another server");
    }

    /// Whoever leads next has not seen who was there before.
    #[test]
    fn another_pod_at_the_address_of_an_acker_does_not_vouch_for_it() {
        let vouches = |written: [(&str, u32); 2], primary_seen: bool| {
            let mut cluster = Cluster::primary_and_replicas(2);
            let uuids = written.map(|(name, number)| (addr(name), uuid(number))).into();
            let ackers = [addr("r1"), addr("r2")].into();
            cluster.snapshot.ledger.read = Some(Membership { source: addr("p"), acks: 1, ackers, uuids });
            cluster.look_at("r1");
            if primary_seen {
                cluster.advance(10);
                cluster.look_at("p");
            }
            vouching(&cluster.snapshot, [&addr("r1")]).contains(&&addr("r1"))
        };
        assert!(!vouches([("r1", 7), ("r2", 3)], false));
        assert!(vouches([("r1", 7), ("r2", 3)], true), "it has what the primary had after that");
        assert!(vouches([("r1", 2), ("r2", 3)], false));
        assert!(vouches([("r1", 3), ("r2", 2)], false), "each has the other's address");
    }

    #[test]
    fn a_server_of_mariadb_that_comes_back_empty_has_lost_something() {
        let mut cluster = Cluster::primary_and_replicas(1);
        for name in ["p", "r1"] {
            cluster.server(name).observation.identity.version = Version::mariadb(10, 11, 6);
        }
        cluster.look();
        assert!(!forgot(&cluster, "r1"));
        shows(&mut cluster, "r1", "");
        cluster.look_at("r1");
        assert!(forgot(&cluster, "r1"));
    }

    /// After a failover that lost something nobody can have it again.
    #[test]
    fn what_is_lost_for_good_is_owed_by_nobody() {
        let mut cluster = Cluster::primary_and_replicas(2);
        shows(&mut cluster, "r1", "");
        cluster.look();
        cluster.look();
        let snapshot = &mut cluster.snapshot;
        snapshot.primary = Some(addr("r2"));
        shows(&mut cluster, "r2", "1-90");
        shows(&mut cluster, "r1", "1-90");
        cluster.look();
        cluster.look();
        assert!(!forgot(&cluster, "r1"));
    }

    /// A receiver that begins anew has an empty relay log; what was in the old one is executed.
    #[test]
    fn a_new_relay_log_is_no_loss() {
        let mut cluster = Cluster::primary_and_replicas(1);
        shows(&mut cluster, "r1", "1-100");
        cluster.look();
        cluster.advance(100);
        let channel = &mut cluster.server("r1").observation.channels[0];
        (channel.received, channel.receiver) = (Default::default(), Receiver::Connecting);
        cluster.look();
        assert!(!forgot(&cluster, "r1"));
    }
}
