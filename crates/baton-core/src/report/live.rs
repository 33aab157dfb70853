//! Fast-changing server values that are never persisted: replication lag, counts of missing and errant transactions,
//! and the semi-sync role.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::{
    model::{
        id::ServerAddr,
        observation::{Observation, SemiSyncSource},
        snapshot::Snapshot,
    },
    wording::counted,
};

/// A server's role in semi-synchronous replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acks {
    /// Commits on this server wait for this many ACKs.
    WaitsFor(u32),
    /// Semi-sync is enabled on this source, but has fallen back to asynchronous replication.
    FellBack,
    /// This replica sends ACKs to its source.
    Acknowledges,
}

impl fmt::Display for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WaitsFor(count) => write!(f, "waits for {}", counted(*count, "ACK")),
            Self::FellBack => f.write_str("fell back to async"),
            Self::Acknowledges => f.write_str("sends ACKs"),
        }
    }
}

/// The current lag, counts of missing and errant transactions, and semi-sync role of one server.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Live {
    /// Replication lag in seconds.
    pub lag_s: Option<u64>,
    /// Number of the primary's transactions that this server has not executed.
    pub missing: Option<u64>,
    /// Number of errant transactions: those that this server has and the primary lacks.
    pub errant: Option<u64>,
    /// Role in semi-synchronous replication.
    pub semi_sync: Option<Acks>,
}

/// Returns a server's lag in seconds: the result of `promotion.lagQuery` if there is one, otherwise
/// `Seconds_Behind_Source`.
pub fn lag_s(seen: &Observation) -> Option<u64> {
    // Truncate to whole seconds for display. Any real lag fits into a `u64`.
    let from_query = seen.facts.lag_s.filter(|lag| *lag >= 0.0).map(|lag| lag as u64);
    from_query.or_else(|| seen.channels.iter().filter_map(|channel| channel.seconds_behind).max())
}

impl Live {
    /// Returns the values from the server's latest probe, or `None` if the server does not respond.
    pub fn of(snapshot: &Snapshot, addr: &ServerAddr) -> Option<Self> {
        let state = snapshot.servers.get(addr)?;
        let own = state.answering()?;
        let primary = snapshot.primary.as_ref().filter(|primary| *primary != addr);
        let primary = primary.and_then(|primary| snapshot.last(primary)).filter(|_| !own.channels.is_empty());
        // Exclude transactions that originate on the primary, which may still be committing them.
        let errant = |primary: &Observation| primary.not_originated(&state.errant).count();
        Some(Self {
            lag_s: lag_s(own).filter(|_| !own.channels.is_empty()),
            missing: primary.map(|primary| primary.executed.subtract(&own.executed).count()),
            errant: primary.map(errant),
            semi_sync: acks(snapshot, own),
        })
    }
}

/// The current lag, transaction counts and semi-sync role of all responding servers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Servers {
    /// Values by server address.
    pub servers: BTreeMap<ServerAddr, Live>,
}

impl Servers {
    /// Returns the lag, transaction counts and semi-sync role of each responding server, from its latest probe.
    pub fn of(snapshot: &Snapshot) -> Self {
        let live = |addr: &ServerAddr| Some((addr.clone(), Live::of(snapshot, addr)?));
        Self { servers: snapshot.servers.keys().filter_map(live).collect() }
    }
}

fn acks(snapshot: &Snapshot, own: &Observation) -> Option<Acks> {
    let on = |seen: &Observation| seen.semi_sync.source.as_ref().is_some_and(|source| source.enabled);
    if own.channels.is_empty() {
        let source = own.semi_sync.source.as_ref().filter(|source| source.enabled)?;
        let SemiSyncSource { active, wait_count, .. } = *source;
        return Some(if active { Acks::WaitsFor(wait_count) } else { Acks::FellBack });
    }
    let mut sources = own.channels.iter().filter_map(|channel| snapshot.last(snapshot.source_of(channel)?));
    (own.semi_sync.acknowledges() && sources.any(on)).then_some(Acks::Acknowledges)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::observation::FailureKind,
        testing::snapshot::{Cluster, addr, transactions},
    };

    #[test]
    fn live_values_reflect_the_latest_probe() {
        let mut cluster = Cluster::primary_and_replicas(3);
        cluster.semi_sync(1);
        cluster.server("p").observation.executed = transactions(1, 120);
        let behind = &mut cluster.server("r1").observation;
        (behind.channels[0].seconds_behind, behind.semi_sync.replica_active) = (Some(7), false);
        behind.semi_sync.replica_enabled = Some(false);
        let own = transactions(1, 120).union(&transactions(3, 2));
        cluster.server("r2").observation.executed = own;
        cluster.fail("r3", FailureKind::Refused);
        let snapshot = cluster.look();
        let values = |name: &str| Live::of(&snapshot, &addr(name));
        let primary = Live { semi_sync: Some(Acks::WaitsFor(1)), ..Live::default() };
        let behind = Live { lag_s: Some(7), missing: Some(20), errant: Some(0), semi_sync: None };
        let errant = Live { lag_s: Some(0), missing: Some(0), errant: Some(2), semi_sync: Some(Acks::Acknowledges) };
        assert_eq!(
            [values("p"), values("r1"), values("r2"), values("r3")],
            [Some(primary), Some(behind), Some(errant), None]
        );
        assert_eq!(Servers::of(&snapshot).servers.len(), 3);
    }

    #[test]
    fn replica_has_no_semi_sync_role_if_its_source_is_asynchronous() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.server("r1").observation.semi_sync.replica_enabled = Some(true);
        assert_eq!(Live::of(&cluster.look(), &addr("r1")).unwrap().semi_sync, None);
    }
}
