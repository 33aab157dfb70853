//! Diagnoses a primary that responds but cannot commit, because its disk is stalled or full. Reads still work, so the
//! only symptom is missing progress: while commits are pending, `gtid_executed` does not grow and no binary log write
//! completes.

use super::{
    Analysis, Context,
    code::{Act, Code},
    evidence::Evidence,
};
use crate::model::{
    durability::Durability,
    id::ServerAddr,
    observation::{Channel, Observation},
    policy::Mode,
    snapshot::{ServerState, Stall},
};

/// Diagnoses hanging commits on the primary, and decides whether they justify a failover.
pub(super) fn analyse(
    cx: &Context<'_>,
    addr: &ServerAddr,
    state: &ServerState,
    seen: &Observation,
) -> Option<Analysis> {
    let stall = state.stall.filter(|_| cx.topology.primary.as_ref() == Some(addr) && seen.settings.writable())?;
    let hung_ms = seen.at.since_ms(stall.since);
    if hung_ms < Stall::TELL_MS {
        return None;
    }
    let description = "has hanging commits: no transaction completes and nothing is written to the binary log";
    let mut evidence = vec![Evidence::new(addr, seen.at, description)];
    let obstacle = failover_obstacle(cx, addr, seen).or_else(|| too_early(cx, stall, hung_ms));
    let act = if obstacle.is_some() { Act::Nothing } else { Act::Failover };
    evidence.extend(obstacle.map(|reason| Evidence::new(addr, seen.at, reason)));
    Some(Analysis { since: Some(stall.since), act, ..Analysis::new(Code::StalledPrimary, addr, evidence) })
}

fn too_early(cx: &Context<'_>, stall: Stall, hung_ms: u64) -> Option<String> {
    let configured_ms = cx.policy.detection.stall_ms;
    let limit_ms = if stall.binlog_writes.is_some() { configured_ms } else { configured_ms.max(Stall::BLIND_MS) };
    (hung_ms < limit_ms).then(|| format!("is not failed over until its commits have hung for {} s", limit_ms / 1000))
}

/// Returns the reason that rules out a failover however long the stall lasts, if any.
fn failover_obstacle(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Option<String> {
    if cx.policy.failover.stalled == Mode::DetectOnly {
        return Some("is not failed over, because failover.stalledPrimary is DetectOnly".to_owned());
    }
    // Setting `read_only` blocks behind the hanging commits. Only `offline_mode` can fence the server without blocking.
    let version = seen.identity.version;
    if Durability::found(cx.snapshot, addr).wait_count == 0 && !version.has_offline_mode() {
        let description = "cannot be fenced while its commits hang, because it does not use semi-sync and has no \
            offline_mode; kill its mysqld process to trigger a failover";
        return Some(description.to_owned());
    }
    let caught_up = |(_, seen, channel): &(&ServerAddr, &Observation, &Channel)| {
        channel.replicates() && channel.drained(&seen.executed)
    };
    if !cx.responding_replicas(addr).iter().any(caught_up) {
        return Some("is not failed over, because no running replica has applied its whole relay log".to_owned());
    }
    None
}
