//! Chooses the head of a standby: the instance that receives from the source.

use crate::model::{id::ServerAddr, snapshot::Snapshot, standby::has_own_writes};

/// Time for which the head may be unresponsive before another instance takes over, in milliseconds.
const FAILING_MS: u64 = 2000;
/// Time for which another server must be ahead before it takes over, in milliseconds. A new head usually catches up.
const AHEAD_MS: u64 = 3000;

/// Returns the server that must be the head, or `None` to keep the current one. `eligible` are the members whose pods
/// are not being deleted.
pub fn choose<'a>(
    snapshot: &Snapshot,
    current: Option<&ServerAddr>,
    eligible: &[&'a ServerAddr],
) -> Option<&'a ServerAddr> {
    let responding = eligible.iter().filter_map(|addr| {
        let state = snapshot.servers.get(*addr)?;
        Some((*addr, state, state.answering()?))
    });
    let clean = responding.filter(|(_, state, seen)| !has_own_writes(state, seen));
    let (best, state, seen) = clean.rev().max_by_key(|(_, _, seen)| seen.total().count())?;
    let head = current.filter(|addr| eligible.contains(addr)).and_then(|addr| snapshot.servers.get(addr));
    let lasted = |since: Option<_>, ms| since.is_some_and(|since| snapshot.at.since_ms(since) >= ms);
    let replaced = head.is_none_or(|head| match head.answering() {
        Some(head) => {
            !state.errant.is_empty() && lasted(state.errant_since, AHEAD_MS) && seen.executed.contains(&head.executed)
        }
        None => lasted(head.failing_since, FAILING_MS),
    });
    (replaced && Some(best) != current).then_some(best)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::observation::FailureKind,
        testing::snapshot::{Cluster, addr, transactions},
    };

    fn chosen(cluster: &mut Cluster, eligible: &[&str]) -> Option<ServerAddr> {
        for _ in 0..5 {
            cluster.look();
            cluster.advance(1000);
        }
        let eligible = Vec::from_iter(eligible.iter().map(|name| addr(name)));
        choose(&cluster.look(), Some(&addr("p")), &Vec::from_iter(&eligible)).cloned()
    }

    #[test]
    fn most_advanced_server_replaces_a_head_that_is_down_or_leaving() {
        let mut cluster = Cluster::primary_and_replicas(2);
        let behind = &mut cluster.server("r1").observation;
        (behind.executed, behind.channels[0].received) = (transactions(1, 50), transactions(1, 50));
        assert_eq!(chosen(&mut cluster, &["p", "r1", "r2"]), None);
        assert_eq!(chosen(&mut cluster, &["r1", "r2"]), Some(addr("r2")));
        cluster.fail("p", FailureKind::Refused);
        assert_eq!(chosen(&mut cluster, &["p", "r1", "r2"]), Some(addr("r2")));
    }

    #[test]
    fn server_that_stays_ahead_takes_over_unless_a_client_wrote_to_it() {
        for (origin, expected) in [(9, Some(addr("r1"))), (2, None)] {
            let mut cluster = Cluster::primary_and_replicas(1);
            let seen = &mut cluster.server("r1").observation;
            seen.executed = seen.executed.union(&transactions(origin, 3));
            assert_eq!(chosen(&mut cluster, &["p", "r1"]), expected);
        }
    }
}
