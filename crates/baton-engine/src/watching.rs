//! How each server is to be looked at, and where something may be written meanwhile.

use std::collections::BTreeMap;

use baton_core::{
    id::ServerAddr,
    policy::{Mode, Policy},
    snapshot::{Reach, ServerState, Snapshot},
};

/// Pause between looks while a primary is in doubt, in milliseconds.
const SUSPICIOUS_MS: u64 = 20;

/// The same during a recovery, in milliseconds. Each of its steps ends with a look of its own, and the
/// servers have enough to do.
const RECOVERING_MS: u64 = 100;

/// Looks are made back to back for at most this long after a primary fell silent, in milliseconds.
const URGENT_MS: u64 = 60_000;

/// How each server is to be looked at.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Watching {
    /// Servers with the time between looks in milliseconds.
    pub servers: BTreeMap<ServerAddr, u64>,
    /// The primary, whose closed connection is to be seen at once.
    pub primary: Option<ServerAddr>,
    /// A look that takes longer counts as silence, in milliseconds.
    pub answer_ms: u64,
    /// Something is wrong: look with this pause, in milliseconds, instead.
    pub hurry_ms: Option<u64>,
    /// The user's query for lag is asked: a table of heartbeats tells nothing while nobody can write there.
    pub lag: bool,
    /// The primary that is to refuse writes soon, as a person asked: it is asked who would hold that up.
    pub closes: Option<ServerAddr>,
    /// Where the write canary is to sing.
    pub canary: Option<ServerAddr>,
    /// Where the table of epochs is to be made, before a failover needs it.
    pub prepared: Option<ServerAddr>,
    /// Where the newest reign is read that is written down there: the cluster's object may be younger.
    pub reigned: Option<ServerAddr>,
}

/// How servers are to be looked at: the primary more often, all of them back to back when something
/// is wrong with it.
#[must_use]
pub fn watching(snapshot: &Snapshot, policy: &Policy, recovering: bool) -> Watching {
    let detection = &policy.detection;
    let interval = |addr: &ServerAddr| {
        if snapshot.primary.as_ref() == Some(addr) { detection.primary_interval_ms } else { detection.interval_ms }
    };
    let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.servers.get(addr));
    let suspicious = |state: &ServerState| {
        let long = state.failing_since.is_some_and(|since| snapshot.at.since_ms(since) > URGENT_MS);
        matches!(state.reach(), Reach::Failing(_)) && !long
    };
    let open = if recovering { None } else { open(snapshot, policy) };
    Watching {
        servers: snapshot.servers.keys().map(|addr| (addr.clone(), interval(addr))).collect(),
        primary: snapshot.primary.clone(),
        answer_ms: detection.answer_ms,
        hurry_ms: if recovering {
            Some(RECOVERING_MS)
        } else {
            primary.is_some_and(suspicious).then_some(SUSPICIOUS_MS)
        },
        lag: primary.is_none_or(|state| state.answering().is_some() && state.stall.is_none()),
        closes: None,
        reigned: open.clone(),
        canary: open.clone().filter(|_| policy.detection.write_canary && writes_replicate(snapshot)),
        prepared: open.filter(|_| policy.failover.mode == Mode::Automatic && writes_replicate(snapshot)),
    }
}

/// Whether every server that answers is known to be able to apply writes to Baton's own schema.
fn writes_replicate(snapshot: &Snapshot) -> bool {
    let applies = |state: &ServerState| {
        let unread = state.reach() == Reach::Unknown || state.answering().is_some_and(|seen| seen.setup.pending);
        !unread && state.last.as_ref().is_none_or(|seen| !seen.setup.restricted_applier)
    };
    snapshot.servers.values().all(applies) && snapshot.other_owner().is_none()
}

/// The primary, where nothing speaks against writing there. A commit that hangs is what the canary is there for, so a
/// primary that answers keeps it.
fn open(snapshot: &Snapshot, policy: &Policy) -> Option<ServerAddr> {
    let open = |(_, state): &(&ServerAddr, &ServerState)| {
        state.answering().is_some_and(|seen| seen.settings.writable() && seen.channels.is_empty())
    };
    let mut open = snapshot.servers.iter().filter(open).map(|(addr, _)| addr);
    let only = open.next().filter(|_| open.next().is_none() && !policy.paused);
    only.filter(|addr| snapshot.primary.as_ref() == Some(*addr)).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{
        observation::{Commits, FailureKind},
        testing::snapshot::{Cluster, addr, policy},
    };

    /// Lag by a table of heartbeats grows while nobody writes there, and would exclude everybody in the end.
    #[test]
    fn nobody_asks_for_lag_while_the_primary_takes_no_writes() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let lag = |cluster: &mut Cluster| watching(&cluster.look(), &policy(), false).lag;
        cluster.fail("p", FailureKind::Silent);
        assert!(!lag(&mut cluster));
        cluster.server("p").failure = None;
        assert!(lag(&mut cluster));
        cluster.server("p").observation.commits = Some(Commits { waiting: 3, binlog_writes: Some(7) });
        assert!(!lag(&mut cluster));
    }

    #[test]
    fn something_is_written_only_on_the_one_open_primary_of_a_cluster_that_baton_may_change() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let automatic = policy();
        let prepared = |cluster: &mut Cluster, policy: &Policy| watching(&cluster.look(), policy, false).prepared;
        assert_eq!(prepared(&mut cluster, &automatic), Some(addr("p")));
        assert_eq!(watching(&cluster.look(), &automatic, true).prepared, None, "a recovery decides who writes");
        let mut other = policy();
        other.failover.mode = Mode::DetectOnly;
        assert_eq!(prepared(&mut cluster, &other), None);
        other = Policy { paused: true, ..policy() };
        assert_eq!(prepared(&mut cluster, &other), None);
        let settings = &mut cluster.server("r1").observation.settings;
        (settings.read_only, settings.super_read_only) = (false, false);
        cluster.server("r1").observation.channels.clear();
        assert_eq!(prepared(&mut cluster, &automatic), None, "two are open");
    }
}
