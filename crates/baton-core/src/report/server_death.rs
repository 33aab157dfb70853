//! Simulates the death of one server: builds the snapshot that would result if its process ended now. The simulated
//! probes are applied like real ones, so a what-if question is answered by the same rules as a real failure.

use super::readiness;
use crate::model::{
    id::ServerAddr,
    observation::{Failure, FailureKind, Observation, Receiver, ThreadError},
    snapshot::{ServerState, Snapshot},
    time::Mono,
};

/// Number of failed probes that confirm a death.
const FAILED_PROBES: usize = 2;
/// The error that a receiver reports when nothing listens on its source's port.
const NO_CONNECTION: u32 = 2003;

/// Returns the snapshot after the death of `dead`. Transactions in transit to its replicas are assumed to have arrived.
pub fn after(snapshot: &Snapshot, dead: &ServerAddr) -> Snapshot {
    let mut after = snapshot.clone();
    for _ in 0..FAILED_PROBES {
        let at = next(&mut after);
        let failure = Failure { at, kind: FailureKind::Refused, message: "connection refused".to_owned() };
        after.apply(dead, Err(failure));
    }
    let arrived = readiness::arrived(snapshot, dead);
    // Apply the primary's probe first. A later probe of the primary would count as proof of errant transactions,
    // although the simulated probe has no newer data.
    let primary = snapshot.servers.get_key_value(snapshot.primary.as_ref().unwrap_or(dead));
    let others = snapshot.servers.iter().filter(|(addr, _)| Some(*addr) != snapshot.primary.as_ref());
    for (addr, state) in primary.into_iter().chain(others).filter(|(addr, _)| *addr != dead) {
        let Some(seen) = arrived.get(addr).or_else(|| state.answering()) else { continue };
        let at = next(&mut after);
        let probe = Observation { at, took_ms: 0, ..after_losing(snapshot, addr, seen, dead) };
        after.apply(addr, Ok(Box::new(probe)));
    }
    for (addr, state) in &mut after.servers {
        let Some(before) = snapshot.servers.get(addr) else { continue };
        // A death adds and removes no transactions, so keep the findings about errant and lost ones.
        let ServerState { errant, errant_since, forgot, .. } = before.clone();
        (state.errant, state.errant_since, state.forgot) = (errant, errant_since, forgot);
    }
    after
}

fn next(snapshot: &mut Snapshot) -> Mono {
    snapshot.at = snapshot.at.plus_ms(1);
    snapshot.at
}

/// Returns the observation of a server after the death of `dead`. Receivers that replicated from `dead` fail to
/// connect, and `dead` no longer counts as a semi-sync client.
fn after_losing(snapshot: &Snapshot, addr: &ServerAddr, seen: &Observation, dead: &ServerAddr) -> Observation {
    let mut seen = seen.clone();
    for channel in &mut seen.channels {
        if channel.receiver != Receiver::Stopped && snapshot.source_of(channel) == Some(dead) {
            channel.receiver = Receiver::Connecting;
            let message = format!("error connecting to {dead}: connection refused");
            channel.receiver_error = Some(ThreadError { code: NO_CONNECTION, message });
        }
    }
    let follows = |lost: &&Observation| lost.channels.iter().any(|channel| snapshot.source_of(channel) == Some(addr));
    let semi_sync_replica = snapshot.servers.get(dead).and_then(ServerState::answering).filter(follows);
    if let (Some(source), Some(lost)) =
        (&mut seen.semi_sync.source, semi_sync_replica.filter(|it| it.semi_sync.replica_active))
    {
        source.clients = source.clients.saturating_sub(1);
        if let Some(replicas) = &mut source.replicas {
            replicas.remove(&lost.identity.uuid);
        }
    }
    seen
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        diagnose::analysis::{Analysis, Code, analyse},
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    fn found(snapshot: &Snapshot) -> Vec<(Code, String)> {
        let name = |it: &Analysis| (it.code, it.server.host().to_owned());
        analyse(snapshot, &policy()).iter().map(name).collect()
    }

    #[test]
    fn simulated_death_gives_the_same_analyses_as_a_real_one() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        let predicted = after(&cluster.look(), &addr("p"));
        cluster.fail("p", FailureKind::Refused);
        ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
        cluster.look();
        let happened = cluster.look();
        assert_eq!(found(&predicted), found(&happened));
        assert_eq!(found(&predicted)[0], (Code::DeadPrimary, "p".to_owned()));
        assert!(analyse(&predicted, &policy())[0].calls_for_failover());
    }

    #[test]
    fn simulated_death_reports_no_false_errant_transactions() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        // The replica is probed after the primary, and shows transactions that the primary's latest probe did not show.
        cluster.server("r1").observation.executed = transactions(1, 140);
        cluster.advance(10);
        cluster.look_at("r1");
        for dead in ["p", "r2"] {
            let errant = |(code, _): &(Code, String)| *code == Code::ErrantTransactions;
            let found = found(&after(&cluster.snapshot, &addr(dead)));
            assert!(!found.iter().any(errant), "{dead}: {found:?}");
        }
    }

    #[test]
    fn simulated_replica_death_lowers_the_semi_sync_client_count() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.semi_sync(1);
        let snapshot = cluster.look();
        let clients =
            |snapshot: &Snapshot| snapshot.last(&addr("p")).unwrap().semi_sync.source.as_ref().unwrap().clients;
        assert_eq!((clients(&snapshot), clients(&after(&snapshot, &addr("r1")))), (1, 0));
    }
}
