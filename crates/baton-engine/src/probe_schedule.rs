//! Computes the probe schedule of a cluster, and selects the server on which Baton may write to its own tables.

use std::collections::BTreeMap;

use baton_core::{
    maintain::semi_sync,
    model::{
        id::ServerAddr,
        policy::{Mode, Policy},
        snapshot::{Reach, ServerState, Snapshot},
    },
};

/// Pause between probes while the primary is failing its probes, in milliseconds.
const FAILING_MS: u64 = 20;

/// Pause between probes during a recovery, in milliseconds. It is longer than for a failing primary, because every
/// recovery step ends with its own probe and the servers are already busy.
const RECOVERING_MS: u64 = 100;

/// Longest time for which probes run at the fast rate after the primary starts failing them, in milliseconds.
const URGENT_MS: u64 = 60_000;

/// Probe schedule of a cluster, and the servers on which Baton reads or writes its own tables in the background.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterProbeSchedule {
    /// Servers to probe, each with its probe interval in milliseconds.
    pub servers: BTreeMap<ServerAddr, u64>,
    /// The primary. Its probe must notice a closed connection immediately.
    pub primary: Option<ServerAddr>,
    /// Time after which a probe counts as unanswered, in milliseconds.
    pub answer_ms: u64,
    /// Pause between probes that replaces the normal intervals during a failure or recovery, in milliseconds.
    pub hurry_ms: Option<u64>,
    /// Whether to run the user-defined lag query. A heartbeat table gives no useful lag while the primary cannot
    /// commit.
    pub lag: bool,
    /// The primary, if a requested switchover will soon make it read-only. Its probes also list the sessions that would
    /// block that.
    pub closes: Option<ServerAddr>,
    /// Server on which to run the write canary.
    pub canary: Option<ServerAddr>,
    /// Server on which to create the table `baton.epoch` before a failover needs it.
    pub prepared: Option<ServerAddr>,
    /// Server from which to read the highest stored epoch. The `MysqlCluster` may have been recreated and have a lower
    /// one.
    pub reigned: Option<ServerAddr>,
}

/// Returns the probe schedule. The primary and the last semi-sync replica have a shorter interval, because writes wait for
/// them. While the primary is failing, all servers are probed at the fast rate.
pub fn probe_schedule(snapshot: &Snapshot, policy: &Policy, recovering: bool) -> ClusterProbeSchedule {
    let detection = &policy.detection;
    let members = snapshot.ledger.ackers();
    let interval = |addr: &ServerAddr| {
        let stops_writes = snapshot.primary.as_ref() == Some(addr) || policy.auto && members.iter().eq([addr]);
        if stops_writes { detection.primary_interval_ms } else { detection.interval_ms }
    };
    let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.servers.get(addr));
    let recently_failing = |state: &ServerState| {
        let long = state.failing_since.is_some_and(|since| snapshot.at.since_ms(since) > URGENT_MS);
        matches!(state.reach(), Reach::Failing(_)) && !long
    };
    let writable = if recovering { None } else { sole_writable_primary(snapshot, policy) };
    // A read-only primary is made writable in a new epoch, which must be above those in its table.
    let read_only = || {
        let seen = primary.and_then(ServerState::answering);
        snapshot.primary.clone().filter(|_| !recovering && seen.is_some_and(|seen| !seen.settings.writable()))
    };
    ClusterProbeSchedule {
        servers: snapshot.servers.keys().map(|addr| (addr.clone(), interval(addr))).collect(),
        primary: snapshot.primary.clone(),
        answer_ms: detection.answer_ms,
        hurry_ms: if recovering {
            Some(RECOVERING_MS)
        } else {
            primary
                .is_some_and(recently_failing)
                .then_some(FAILING_MS)
                .or_else(|| semi_sync::hurry_ms(snapshot, policy))
        },
        lag: primary.is_none_or(|state| state.answering().is_some() && state.stall.is_none()),
        closes: None,
        reigned: writable.clone().or_else(read_only),
        canary: writable.clone().filter(|_| policy.detection.write_canary && writes_replicate(snapshot)),
        prepared: writable.filter(|_| policy.failover.mode == Mode::Automatic && writes_replicate(snapshot)),
    }
}

/// Checks whether every responding server is known to be able to apply writes to Baton's own schema, and no other
/// `MysqlCluster` owns the servers.
fn writes_replicate(snapshot: &Snapshot) -> bool {
    let applies = |state: &ServerState| {
        let unread = state.reach() == Reach::Unknown || state.answering().is_some_and(|seen| seen.setup.pending);
        !unread && state.last.as_ref().is_none_or(|seen| !seen.setup.restricted_applier)
    };
    snapshot.servers.values().all(applies) && snapshot.other_owner().is_none()
}

/// Returns the primary if Baton may write to it: it is the only writable server without a source, and the cluster is
/// not paused. A primary whose commits hang still qualifies, because the write canary exists to detect that.
fn sole_writable_primary(snapshot: &Snapshot, policy: &Policy) -> Option<ServerAddr> {
    let writable = |(_, state): &(&ServerAddr, &ServerState)| {
        state.answering().is_some_and(|seen| seen.settings.writable() && seen.channels.is_empty())
    };
    let mut writable = snapshot.servers.iter().filter(writable).map(|(addr, _)| addr);
    let only = writable.next().filter(|_| writable.next().is_none() && !policy.paused);
    only.filter(|addr| snapshot.primary.as_ref() == Some(*addr)).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{
        model::observation::{Commits, FailureKind},
        testing::snapshot::{Cluster, addr, policy},
    };

    /// Lag measured by a heartbeat table grows while the primary cannot commit, and would eventually exclude every
    /// candidate.
    #[test]
    fn lag_query_is_skipped_while_the_primary_cannot_commit() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let lag = |cluster: &mut Cluster| probe_schedule(&cluster.look(), &policy(), false).lag;
        cluster.fail("p", FailureKind::Silent);
        assert!(!lag(&mut cluster));
        cluster.server("p").failure = None;
        assert!(lag(&mut cluster));
        cluster.server("p").observation.commits = Some(Commits { waiting: 3, binlog_writes: Some(7) });
        assert!(!lag(&mut cluster));
    }

    #[test]
    fn epoch_is_read_from_a_read_only_primary() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.look();
        cluster.server("p").observation.settings.read_only = true;
        assert_eq!(probe_schedule(&cluster.look(), &policy(), false).reigned, Some(addr("p")));
    }

    #[test]
    fn epoch_table_is_created_only_on_the_sole_writable_primary_in_automatic_mode() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let automatic = policy();
        let prepared = |cluster: &mut Cluster, policy: &Policy| probe_schedule(&cluster.look(), policy, false).prepared;
        assert_eq!(prepared(&mut cluster, &automatic), Some(addr("p")));
        assert_eq!(
            probe_schedule(&cluster.look(), &automatic, true).prepared,
            None,
            "no table is created during a recovery"
        );
        let mut other = policy();
        other.failover.mode = Mode::DetectOnly;
        assert_eq!(prepared(&mut cluster, &other), None);
        other = Policy { paused: true, ..policy() };
        assert_eq!(prepared(&mut cluster, &other), None);
        let settings = &mut cluster.server("r1").observation.settings;
        (settings.read_only, settings.super_read_only) = (false, false);
        cluster.server("r1").observation.channels.clear();
        assert_eq!(prepared(&mut cluster, &automatic), None, "two servers are writable");
    }
}
