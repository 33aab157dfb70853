//! Keeps Baton's own transactions from making a server errant (design.md, "Baton's own transactions").
//!
//! A server can fail just after Baton wrote an epoch row, the canary or an empty commit to it, and come back as the only
//! one with that transaction. Probes cannot show who wrote a transaction, so the actions here check that themselves. The
//! engine runs each of them until it has succeeded once.

use super::PlannedAction;
use crate::{
    failover::recovery::Recovery,
    model::{
        action::Action,
        id::ServerAddr,
        observation::{Channel, Observation},
        policy::Policy,
        snapshot::{ServerState, Snapshot},
        version::Flavor,
    },
};

/// `ER_DUP_ENTRY`.
const DUPLICATE_KEY: u32 = 1062;

/// Returns the actions with which the primary adopts errant transactions, if Baton wrote them.
///
/// The primary may not be writable yet, so the caller must not run them without checking that.
pub fn adoptions(snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Vec<PlannedAction> {
    let primary = snapshot.primary.as_ref().filter(|addr| may_act(policy, last, addr));
    let Some((server, primary)) = primary.and_then(|addr| Some((addr, snapshot.last(addr)?))) else {
        return Vec::new();
    };
    let due = |(from, state): (&ServerAddr, &ServerState)| {
        let seen = state.answering().filter(|seen| is_mysql(seen) && is_mysql(primary) && seen.settings.closed())?;
        let set = primary.not_originated(&state.errant.intersect(&seen.executed).subtract(&primary.executed));
        let few = (1..=Action::ADOPTED_MAX).contains(&set.count());
        (few && may_act(policy, last, from)).then(|| PlannedAction {
            server: server.clone(),
            action: Action::AdoptOwnTransactions { from: from.clone(), set },
            reason: "another server has errant transactions, which Baton itself may have written",
        })
    };
    snapshot.servers.iter().filter(|(addr, _)| *addr != server).filter_map(due).collect()
}

/// Returns the actions for replicas whose applier may have stopped at a row of Baton's that they already have. A server
/// with the row of an abandoned promotion meets the row of the server that replaced it, for the same epoch.
pub(super) fn skips(snapshot: &Snapshot, policy: &Policy, last: Option<&Recovery>) -> Vec<PlannedAction> {
    let duplicate = |channel: &Channel| {
        !channel.applier_running && channel.applier_error.as_ref().is_some_and(|error| error.code == DUPLICATE_KEY)
    };
    let due = |(addr, state): (&ServerAddr, &ServerState)| {
        let seen = state.answering().filter(|seen| is_mysql(seen) && may_act(policy, last, addr))?;
        matches!(&seen.channels[..], [channel] if duplicate(channel)).then(|| PlannedAction {
            server: addr.clone(),
            action: Action::SkipOwnDuplicate { executed: seen.executed.clone() },
            reason: "the applier thread stopped at a duplicate key, which may be in one of Baton's own tables",
        })
    };
    snapshot.servers.iter().filter_map(due).collect()
}

/// Returns whether Baton may change a server. It may not if it has only ever observed the cluster.
fn may_act(policy: &Policy, last: Option<&Recovery>, addr: &ServerAddr) -> bool {
    (policy.may_release_commits() || last.is_some()) && !policy.paused && policy.exclusion_reason(addr).is_none()
}

fn is_mysql(seen: &Observation) -> bool {
    seen.identity.version.flavor == Flavor::MySql
}
