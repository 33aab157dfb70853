//! Estimates how long a failover would take now, from the replicas' backlogs and apply rates.

use crate::model::{durability::Durability, id::ServerAddr, observation::Observation, snapshot::Snapshot};

/// Returns the expected time from the start of a failover until `candidate` is writable, in seconds. A failover without
/// a backlog counts as one second.
///
/// With semi-sync, the replicas that send the first ACKs must apply their relay logs too. They do so at the same time.
pub fn expected_s(snapshot: &Snapshot, candidate: &ServerAddr) -> Option<u64> {
    let durability = Durability::found(snapshot, snapshot.primary.as_ref()?);
    let apply_ms = |addr: &ServerAddr| snapshot.answering(addr).map(wait_ms);
    let mut others: Vec<_> = durability.ackers.iter().filter(|addr| *addr != candidate).filter_map(apply_ms).collect();
    others.sort_unstable();
    let acks_ms = others.into_iter().take(usize::try_from(durability.wait_count).ok()?).max().unwrap_or_default();
    Some((apply_ms(candidate)?.max(acks_ms) / 1000).saturating_add(1))
}

fn wait_ms(seen: &Observation) -> u64 {
    if seen.moves_undrained() && seen.channels.iter().any(|channel| channel.delay_s > 0) { 0 } else { seen.apply_ms() }
}

/// Returns the estimate to show in the status. It replaces the `shown` one only after it has more than doubled or has
/// halved, so that a busy cluster causes few writes to the API server.
pub fn steady(shown: Option<u64>, now: u64) -> u64 {
    let close = |shown: &u64| now <= shown.saturating_mul(2).saturating_add(1) && now.saturating_mul(2) > *shown;
    shown.filter(close).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::{Cluster, addr, transactions};

    #[test]
    fn estimate_covers_the_candidate_and_the_replicas_whose_acks_it_needs() {
        let expected = |acks: u32| {
            let mut cluster = Cluster::primary_and_replicas(3);
            if acks > 0 {
                cluster.semi_sync(acks);
            }
            for (name, backlog) in [("r1", 2000), ("r2", 7000), ("r3", 30_000)] {
                cluster.server(name).observation.channels[0].received = transactions(1, 100 + backlog);
            }
            cluster.snapshot.primary = Some(addr("p"));
            expected_s(&cluster.look(), &addr("r1"))
        };
        assert_eq!([0, 1, 2].map(expected), [3, 8, 31].map(Some));
    }

    #[test]
    fn status_follows_only_large_changes_and_returns_to_one_second() {
        let show = |shown: &mut Option<u64>, now| Some(*shown.insert(steady(*shown, now)));
        let shown: Vec<_> = [1, 2, 3, 1, 20, 35, 12, 60, 2, 1].into_iter().scan(None, show).collect();
        assert_eq!(shown, [1, 1, 1, 1, 20, 20, 20, 60, 2, 1]);
    }
}
