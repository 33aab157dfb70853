//! Describes what an action on one server puts at risk, for the action's plan.

use baton_core::{
    model::{
        id::ServerAddr,
        observation::{Channel, Receiver},
        snapshot::ServerState,
    },
    report::readiness::assess,
};
use baton_engine::cluster_state::ClusterState;

/// The way in which an action takes a server out of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The server keeps replicating, but is neither promoted nor replaced.
    Maintenance,
    /// The server stops receiving transactions.
    Stopped,
    /// The server no longer replicates directly from the primary.
    Moved,
    /// All but one of the server's replicas move below that one.
    Regrouped,
}

/// Returns the sentences about failovers and durability, the worst first.
pub(super) fn risks(state: &ClusterState, server: &ServerAddr, effect: Effect) -> Vec<String> {
    let Some(primary) = &state.snapshot.primary else { return Vec::new() };
    let direct = receiving(state, primary);
    let own = match effect {
        Effect::Maintenance if server == primary => {
            return vec![format!("If {server} fails meanwhile, writes stop until you force a failover.")];
        }
        Effect::Regrouped => {
            let single = "Afterward, the primary has one direct replica. If that one fails, no failover is possible.";
            return Vec::from_iter((server == primary && direct.len() > 1).then(|| single.to_owned()));
        }
        Effect::Stopped if direct == [server] => Some(format!(
            "{server} is the last replica that receives from the primary. Afterward, new commits exist only on the \
             primary, or wait for a replica if durability.mode is SemiSync."
        )),
        Effect::Maintenance | Effect::Stopped | Effect::Moved => None,
    };
    let starves = effect == Effect::Stopped && server != primary && !receiving(state, server).is_empty();
    let starved = starves.then(|| "Its own replicas will receive no new transactions either.".to_owned());
    [own, Some(failover(state, primary, server, effect)), starved].into_iter().flatten().collect()
}

/// Returns the servers that receive transactions directly from `source`.
fn receiving<'a>(ClusterState { snapshot, .. }: &'a ClusterState, source: &ServerAddr) -> Vec<&'a ServerAddr> {
    let runs = |channel: &Channel| channel.receiver == Receiver::Running && snapshot.source_of(channel) == Some(source);
    let receives = |state: &ServerState| state.answering().is_some_and(|seen| seen.channels.iter().any(runs));
    snapshot.replicas_of(source).into_iter().filter(|(_, state)| receives(state)).map(|(addr, _)| addr).collect()
}

/// Compares the predicted failover with the one in which `server` cannot be promoted.
fn failover(state: &ClusterState, primary: &ServerAddr, server: &ServerAddr, effect: Effect) -> String {
    let predict = |policy| assess(&state.snapshot, Some(primary), policy, None);
    let mut without = state.policy.clone();
    without.maintenance.insert(server.clone());
    let (now, then) = (predict(&state.policy), predict(&without));
    match (now.ready, then.would_promote.filter(|_| then.ready)) {
        (false, _) => format!("No automatic failover is possible even now: {}", now.message),
        (true, Some(other)) => format!("A failover stays possible: Baton would promote {other}."),
        (true, None) if effect == Effect::Maintenance => {
            format!("No automatic failover is possible until the maintenance ends: {}", then.message)
        }
        (true, None) => format!("Only {server} could replace the primary, so a failover may become impossible."),
    }
}

#[cfg(test)]
mod tests {
    use baton_core::testing::snapshot::{Cluster, addr, policy};
    use baton_engine::facts::History;

    use super::*;

    fn text(replicas: usize, server: &str, effect: Effect) -> String {
        let mut cluster = Cluster::primary_and_replicas(replicas);
        cluster.add("below");
        cluster.follow("below", "r1");
        let state = ClusterState::new(cluster.look(), policy(), History::default(), None);
        risks(&state, &addr(server), effect).join(" ")
    }

    #[test]
    fn maintenance_names_its_effect_on_failovers() {
        assert_eq!(text(2, "r1", Effect::Maintenance), "A failover stays possible: Baton would promote r2:3306.");
        let last = text(1, "r1", Effect::Maintenance);
        assert!(last.starts_with("No automatic failover is possible until the maintenance ends"), "{last}");
        assert!(text(2, "p", Effect::Maintenance).contains("writes stop until you force a failover"));
    }

    #[test]
    fn stopping_the_last_replica_names_the_risk_to_commits() {
        let last = text(1, "r1", Effect::Stopped);
        for part in ["new commits exist only on the primary", "may become impossible", "Its own replicas"] {
            assert!(last.contains(part), "{last}");
        }
        assert_eq!(text(2, "r2", Effect::Stopped), "A failover stays possible: Baton would promote r1:3306.");
        assert!(text(2, "p", Effect::Regrouped).contains("one direct replica"));
    }
}
