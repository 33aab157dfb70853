//! Tracks servers that have lost transactions, through a replaced disk, a reset, or a crash that discarded relay logs.
//! A server that is empty when first probed may have lost some too.
//!
//! Such a server may have sent semi-sync ACKs for transactions that it no longer has, including some that no probe saw.
//! Its GTID set therefore proves nothing about confirmed commits (design.md, "Failing over", 2). It counts again once
//! it has, alone or together with other replicas, everything that the primary had after the loss was detected. All
//! transactions that it acknowledged earlier were committed on the primary by then.

use serde::{Deserialize, Serialize};

use crate::{
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation},
        snapshot::Snapshot,
        time::Mono,
        version::Flavor,
    },
    rules::{Rule, holds},
};

/// Maximum time span of probes that count as simultaneous, in milliseconds. No server can lose its disk and return this
/// quickly.
const MOMENT_MS: u64 = 1000;
/// Largest error in the difference of two uptimes, which have whole seconds.
const UPTIME_ERROR_S: u64 = 2;

/// A detected loss of transactions, and the GTID set that makes up for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostTransactions {
    /// Time of the probe that showed that the server had lost transactions.
    pub since: Mono,
    /// Whether the server sent, or may have sent, semi-sync ACKs.
    pub acked: bool,
    /// The primary's GTID set from its first probe that began after the loss was detected, or `None` until there is
    /// such a probe.
    pub owed: Option<GtidSet>,
    /// The server's `server_uuid` before the loss, if known. The primary may still list the server under that UUID.
    pub was: Option<String>,
}

/// The evidence of the failed probes between two successful ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// Every probe found a sign of life.
    None,
    /// The host kept refusing connections, so it has not lost what the process had written.
    Process,
    /// The host was silent, and may have lost power.
    Host,
}

/// Returns whether the server may have lost transactions between the probes `before` and `now`.
fn lost(before: Option<&Observation>, now: &Observation, outage: Outage) -> bool {
    let returned = outage != Outage::None;
    if now.identity.version.flavor != Flavor::MySql {
        return lost_on_mariadb(before, now);
    }
    // Only a restart renews the doubt from an earlier power loss.
    let stayed_on = |before: &Observation| !returned || is_same_process(before, now);
    let doubted = before.is_some_and(|before| before.setup.relay_log_in_doubt && stayed_on(before));
    if now.setup.relay_log_in_doubt && !doubted {
        return true;
    }
    let Some(before) = before else {
        // The replica may have restarted together with the primary and the operator.
        let has_restarted = now.channels.iter().any(|channel| channel.setup.awaits_first_connection);
        let may_discard = now.settings.relay_log_recovery || now.setup.loses_writes_with_host;
        return now.total().is_empty() || has_restarted && may_discard && holds(Rule::UnsyncedIsLost);
    };
    let received = || before.channels.iter().zip(&now.channels);
    let same = before.executed == now.executed
        && before.channels.len() == now.channels.len()
        && received().all(|(before, now)| before.received == now.received);
    // If the received set still has transactions that were already applied, the server has not restarted. A restart
    // empties that set, and applied transactions are not fetched again. This check can be wrong if the host also lost
    // applied transactions, as with non-durable commits.
    let keeps = |(old, new): (&Channel, &Channel)| {
        old.received.subtract(&before.executed) != old.received && new.received.contains(&old.received)
    };
    // A new UUID means a new data directory. A restart with `relay_log_recovery` discards relay logs, which may have
    // held transactions that no probe saw (M7).
    let another = before.identity.uuid != now.identity.uuid;
    let unsynced = outage == Outage::Host && before.setup.loses_writes_with_host && !is_same_process(before, now);
    let discards = returned && now.settings.relay_log_recovery || unsynced && holds(Rule::UnsyncedIsLost);
    let discards = discards && !now.channels.is_empty();
    another || discards && !received().any(keeps) || !same && !now.total().contains(&before.total())
}

/// Returns whether the uptime proves that the server has not restarted between the probes `before` and `now`. MySQL
/// computes the uptime from its wall clock, which can jump, so it must also match the earlier uptime.
pub(super) fn is_same_process(before: &Observation, now: &Observation) -> bool {
    let uptimes = before.setup.uptime_s(now.at).zip(now.setup.uptime_s(now.at));
    uptimes.is_some_and(|(expected_s, found_s)| {
        let predates = found_s.saturating_sub(1).saturating_mul(1000) >= now.at.since_ms(before.began());
        predates && found_s.abs_diff(expected_s) <= UPTIME_ERROR_S
    })
}

/// Returns whether a MariaDB server may have lost transactions between the probes `before` and `now`.
///
/// MariaDB discards the relay logs of a GTID channel at every restart (MDEV-4698), and whenever a thread starts while
/// both are stopped. They may have held acknowledged transactions that no probe saw.
fn lost_on_mariadb(before: Option<&Observation>, now: &Observation) -> bool {
    // `Master_Server_Id` is 0 if the channel has not connected since the server started.
    let unconnected = |seen: &Observation| seen.channels.iter().any(|it| it.setup.source_server_id == Some(0));
    let Some(before) = before else { return now.semi_sync.acknowledges() && unconnected(now) };
    // The start time has whole seconds, so it can miss a restart.
    let restarted = before.setup.started != now.setup.started && !now.channels.is_empty()
        || unconnected(now) && !unconnected(before) && !before.channels.is_empty();
    let unapplied = before.total().subtract(&before.executed);
    restarted || !now.total().contains(&unapplied) || now.total().is_empty() && !before.total().is_empty()
}

impl LostTransactions {
    /// Returns the server's unrecovered loss of transactions after a new probe, or `None` if there is none.
    pub fn fold(old: Option<Self>, before: Option<&Observation>, now: &Observation, outage: Outage) -> Option<Self> {
        if holds(Rule::LostProves) && lost(before, now, outage) {
            let acks = |seen: &Observation| seen.semi_sync.acknowledges();
            let acked = old.as_ref().is_some_and(|old| old.acked) || before.is_some_and(acks) || acks(now);
            let was = old.and_then(|old| old.was).or_else(|| before.map(|before| before.identity.uuid.clone()));
            return Some(Self { since: now.at, acked, owed: None, was });
        }
        old.filter(|forgot| !forgot.is_covered_by(&now.total()))
    }

    /// Sets the GTID set that makes up for the loss (`owed`) from a probe of the primary.
    ///
    /// If the primary lacks part of the current `owed` set, the set is replaced: those transactions are lost for good
    /// or belong to another history. An empty primary is ignored because it has lost its own data, unless no server has
    /// any transaction (`all_empty`).
    pub(crate) fn owe(&mut self, primary: &Observation, all_empty: bool) {
        let stale = self.owed.as_ref().is_none_or(|owed| !primary.executed.contains(owed));
        let conclusive = all_empty || !primary.executed.is_empty();
        if stale && primary.began() >= self.since && conclusive {
            self.owed = Some(primary.executed.clone());
        }
    }

    /// Returns whether `all` contains every transaction that the server may have acknowledged and lost.
    pub(crate) fn is_covered_by(&self, all: &GtidSet) -> bool {
        self.owed.as_ref().is_some_and(|owed| all.contains(owed))
    }
}

impl Snapshot {
    /// Clears the loss state of all servers if simultaneous probes show every server empty. The cluster is then new,
    /// and nothing was lost.
    pub fn excuse_new_servers(&mut self) {
        if self.primary.is_none() || self.servers.values().all(|state| state.forgot.is_none()) {
            return;
        }
        let observations: Option<Vec<&Observation>> = self.servers.values().map(|state| state.answering()).collect();
        let observations = observations.unwrap_or_default();
        let (first, last) =
            (observations.iter().map(|seen| seen.began()).min(), observations.iter().map(|seen| seen.at).max());
        let moment = first.zip(last).is_some_and(|(first, last)| last.since_ms(first) <= MOMENT_MS);
        if moment && observations.iter().all(|seen| seen.total().is_empty()) {
            self.servers.values_mut().for_each(|state| state.forgot = None);
        }
    }

    /// Checks a server after its first successful probe. If it is at the address of a persisted semi-sync member but
    /// its UUID is not persisted, it is a different pod. Its GTID set says nothing about what its predecessor
    /// acknowledged, so it is treated as having lost transactions.
    pub(super) fn check_replaced_pod(&mut self, addr: &ServerAddr) {
        let Some(seen) = self.last(addr).filter(|_| holds(Rule::LostProves)) else { return };
        let (since, uuid) = (seen.at, &seen.identity.uuid);
        let unknown_uuid = !self.ledger.uuids().any(|(_, known)| known == uuid);
        let was = self.ledger.uuids().find(|(member, _)| unknown_uuid && *member == addr).map(|(_, uuid)| uuid.clone());
        if let Some(state) = self.servers.get_mut(addr).filter(|_| was.is_some()) {
            state.forgot.get_or_insert(LostTransactions { since, acked: false, owed: None, was });
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        model::{
            durability::trusted_replicas,
            membership::Membership,
            observation::{FailureKind, Observation, Receiver},
            version::Version,
        },
        testing::snapshot::{Cluster, addr, uuid},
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

    /// No probe saw what the replica acknowledged just before the loss, so regaining its last observed set is not
    /// enough.
    #[test]
    fn replica_that_lost_data_counts_again_after_catching_up_with_the_primary() {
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
    fn initially_empty_server_counts_as_having_lost_data() {
        let mut cluster = Cluster::primary_and_replicas(1);
        shows(&mut cluster, "r1", "");
        cluster.look();
        assert!(forgot(&cluster, "r1"));
        cluster.look();
        assert!(!trusted_replicas(&cluster.snapshot, [&addr("r1")]).contains(&&addr("r1")));
        // An empty server does count if no server has any transaction.
        shows(&mut cluster, "p", "");
        cluster.snapshot.servers.values_mut().for_each(|state| *state = Default::default());
        let snapshot = cluster.look();
        assert_eq!(trusted_replicas(&snapshot, [&addr("r1")]), [&addr("r1")]);
        cluster.look();
        shows(&mut cluster, "p", "1");
        shows(&mut cluster, "r1", "1");
        cluster.look_at("r1");
        assert!(!forgot(&cluster, "r1"), "the first write changes nothing");
    }

    /// If empty servers counted as having lost data, a primary that dies right after the first writes could not be
    /// failed over.
    #[test]
    fn servers_of_a_new_cluster_have_lost_nothing() {
        for (late_ms, excused) in [(0, true), (5000, false)] {
            let mut cluster = Cluster::primary_and_replicas(2);
            for name in ["p", "r1", "r2"] {
                shows(&mut cluster, name, "");
            }
            ["p", "r1"].into_iter().for_each(|name| cluster.look_at(name));
            cluster.snapshot.excuse_new_servers();
            assert!(forgot(&cluster, "r1"), "r2 may have transactions");
            cluster.advance(late_ms);
            cluster.look_at("r2");
            cluster.snapshot.excuse_new_servers();
            assert_eq!(!forgot(&cluster, "r1"), excused, "{late_ms}");
        }
    }

    /// Transactions that were acknowledged after the last probe vanish with the relay log or the data directory.
    #[test]
    fn relay_log_recovery_or_a_new_uuid_counts_as_data_loss() {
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
        assert!(!away(|_| {}), "the server was only restarted");
        assert!(!away(|seen| seen.settings.relay_log_recovery = true), "the server was only unreachable");
        assert!(away(|seen| {
            seen.settings.relay_log_recovery = true;
            seen.channels[0].received = Default::default();
        }));
        assert!(away(|seen| seen.identity.uuid = uuid(9)), "the server was restored from another server");
    }

    #[test]
    fn instance_counts_as_having_lost_data_after_a_power_loss_even_without_its_channel() {
        for has_channel in [true, false] {
            let mut cluster = Cluster::primary_and_replicas(1);
            let seen = &mut cluster.server("r1").observation;
            seen.setup.relay_log_in_doubt = true;
            seen.channels.truncate(usize::from(has_channel));
            cluster.look_at("r1");
            cluster.look_at("r1");
            assert!(forgot(&cluster, "r1"));
        }
    }

    #[test]
    fn doubt_is_renewed_unless_the_uptime_rules_out_a_restart() {
        let cases = [
            (100, 3000, Some(103), false),
            (100, 60_000, Some(161), false),
            (100, 3000, Some(1), true),
            (0, 3000, Some(2), true),
            (100, 3000, Some(3600), true),
            (100, 3000, None, true),
        ];
        for (before_s, silence_ms, after_s, is_renewed) in cases {
            let mut cluster = Cluster::primary_and_replicas(1);
            let at = cluster.snapshot.at;
            let setup = &mut cluster.server("r1").observation.setup;
            (setup.relay_log_in_doubt, setup.uptime) = (true, Some((before_s, at)));
            for _ in 0..3 {
                cluster.advance(100);
                cluster.look();
            }
            assert!(!forgot(&cluster, "r1"));
            cluster.fail("r1", FailureKind::Silent);
            cluster.look();
            cluster.advance(silence_ms);
            cluster.server("r1").failure = None;
            let at = cluster.snapshot.at;
            cluster.server("r1").observation.setup.uptime = after_s.map(|seconds| (seconds, at));
            cluster.look_at("r1");
            assert_eq!(forgot(&cluster, "r1"), is_renewed, "{before_s} s, then {after_s:?}");
        }
    }

    /// A newly elected operator has not seen the server that had the address before.
    #[test]
    fn different_pod_at_a_semi_sync_replicas_address_does_not_count_for_it() {
        let is_trusted = |written: [(&str, u32); 2], primary_seen: bool| {
            let mut cluster = Cluster::primary_and_replicas(2);
            let uuids = written.map(|(name, number)| (addr(name), uuid(number))).into();
            let ackers = [addr("r1"), addr("r2")].into();
            cluster.snapshot.ledger.read = Some(Membership {
                source: addr("p"),
                acks: 1,
                ackers,
                uuids,
                persisted_read_only: Default::default(),
                protection: None,
            });
            cluster.look_at("r1");
            if primary_seen {
                cluster.advance(10);
                cluster.look_at("p");
            }
            trusted_replicas(&cluster.snapshot, [&addr("r1")]).contains(&&addr("r1"))
        };
        assert!(!is_trusted([("r1", 7), ("r2", 3)], false));
        assert!(
            is_trusted([("r1", 7), ("r2", 3)], true),
            "the replica has everything that the primary had after the loss"
        );
        assert!(is_trusted([("r1", 2), ("r2", 3)], false));
        assert!(is_trusted([("r1", 3), ("r2", 2)], false), "the pods have swapped addresses");
    }

    #[test]
    fn mariadb_server_that_returns_empty_has_lost_data() {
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

    #[test]
    fn mariadb_restart_is_noticed_although_the_start_time_is_the_same() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let seen = &mut cluster.server("r1").observation;
        (seen.identity.version, seen.channels[0].setup.source_server_id) = (Version::mariadb(10, 11, 6), Some(1));
        cluster.look();
        assert!(!forgot(&cluster, "r1"));
        cluster.server("r1").observation.channels[0].setup.source_server_id = Some(0);
        cluster.look_at("r1");
        assert!(forgot(&cluster, "r1"));
    }

    /// After a failover that lost transactions, no server can regain them.
    #[test]
    fn transactions_lost_in_a_failover_need_not_be_regained() {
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

    /// A reconfigured receiver starts with an empty relay log, but everything in the old one has been executed.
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
