//! Enforces the heartbeat and timeout settings that let replicas notice a silent source, if the spec asks for it.

use super::PlannedAction;
use crate::model::{
    action::Action,
    id::ServerAddr,
    observation::{Observation, Receiver},
    policy::Policy,
    snapshot::{ServerState, Snapshot},
};

/// Lower bound for `replica_net_timeout`, in seconds. Replacing a failed leader takes its Lease duration plus one retry
/// (3.4 s). A receiver's timeout runs from the last heartbeat, which may be half a second older.
const LEADER_LOST_S: u64 = 5;

/// Time after its last sign of the source for which a receiver that does not run may be restarting, in milliseconds.
const RESTART_MS: u64 = 3000;

/// Returns an action that corrects the server's replication settings, if they differ from the spec.
///
/// The action restarts the receiver, so the replicas that commits wait for take turns.
pub(super) fn settings(
    snapshot: &Snapshot,
    policy: &Policy,
    addr: &ServerAddr,
    seen: &Observation,
    primary: &ServerAddr,
) -> Option<PlannedAction> {
    let planned = correction(snapshot, policy, addr, seen, primary)?;
    let waits = snapshot.last(primary).and_then(|it| it.semi_sync.source.as_ref()).is_some_and(|it| it.enabled);
    let has_its_turn = |(other, state): (&ServerAddr, &ServerState)| {
        let Some(seen) = state.answering().filter(|seen| seen.semi_sync.acknowledges()) else { return false };
        let is_restarting = seen.channels.iter().any(|channel| channel.receiver != Receiver::Running)
            && state.silence_ms().is_some_and(|ms| ms < RESTART_MS);
        is_restarting || correction(snapshot, policy, other, seen, primary).is_some()
    };
    (!(waits && seen.semi_sync.replica_active && snapshot.servers.range(..addr).any(has_its_turn))).then_some(planned)
}

fn correction(
    snapshot: &Snapshot,
    policy: &Policy,
    addr: &ServerAddr,
    seen: &Observation,
    primary: &ServerAddr,
) -> Option<PlannedAction> {
    // replica_net_timeout is global, and would make an outside channel with rare heartbeats reconnect all the time.
    let risky = seen.setup.pending || seen.setup.restart_risk.is_some() || seen.outside.active().next().is_some();
    if !policy.detection.enforce || risky {
        return None;
    }
    let channel = seen.channels.iter().find(|channel| snapshot.source_of(channel) == Some(primary))?;
    let wanted_ms = policy.detection.heartbeat_ms;
    let net_timeout_s = net_timeout_s(wanted_ms);
    let wrong = channel.heartbeat_interval_ms.is_some_and(|found| found != wanted_ms)
        || seen.settings.net_timeout_s != net_timeout_s;
    // Other versions must apply their relay log first, which is never empty under a steady load.
    let is_current = channel.drained(&seen.executed) || channel.seconds_behind == Some(0) && channel.delay_s == 0;
    let keeps_relay_log = is_current || seen.identity.version.can_change_receiver_alone();
    let healthy = channel.replicates() && keeps_relay_log;
    (wrong && healthy).then(|| PlannedAction {
        server: addr.clone(),
        action: Action::EnforceReplicationSettings { heartbeat_ms: wanted_ms, net_timeout_s },
        reason: "the replica's heartbeat and timeout settings would delay detecting a failed source",
    })
}

/// Returns the `replica_net_timeout` for a heartbeat interval: at least four heartbeats and at least `LEADER_LOST_S`,
/// in whole seconds.
///
/// Missed heartbeats reveal a hung source long before this timeout. A receiver that is still waiting for a heartbeat
/// stops at once, but one that has timed out and is reconnecting takes two seconds to stop (MySQL 9.7). If the leader
/// hangs together with the source, the next leader therefore has to take over before the timeout.
fn net_timeout_s(heartbeat_ms: u64) -> u64 {
    heartbeat_ms.saturating_mul(4).div_ceil(1000).max(LEADER_LOST_S)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        election::Timing,
        model::policy::{Detection, Tier},
    };

    #[test]
    fn net_timeout_outlasts_a_leader_change() {
        for tier in [Tier::Fast, Tier::Standard, Tier::Relaxed] {
            let heartbeat_ms = Detection::of(tier, None, true).heartbeat_ms;
            let lost_ms = Timing::FAST.lease_ms() + Timing::FAST.retry_ms() + heartbeat_ms;
            assert!(net_timeout_s(heartbeat_ms) * 1000 > lost_ms, "{tier:?}");
        }
    }

    #[test]
    fn semi_sync_replicas_restart_their_receivers_in_turns() {
        use crate::testing::snapshot::{Cluster, addr, policy};

        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
        (policy.detection.enforce, policy.detection.heartbeat_ms) = (true, 123);
        let due = |cluster: &mut Cluster| {
            let snapshot = cluster.look();
            let is_due = |it: ServerAddr| settings(&snapshot, &policy, &it, snapshot.last(&it).unwrap(), &addr("p"));
            ["r1", "r2"].map(|name| is_due(addr(name)).is_some())
        };
        assert_eq!(due(&mut cluster), [true, true]);
        cluster.semi_sync(1);
        assert_eq!(due(&mut cluster), [true, false]);
        cluster.server("r1").observation.channels[0].receiver = Receiver::Stopped;
        assert_eq!(due(&mut cluster), [false, false]);
        cluster.advance(RESTART_MS);
        assert_eq!(due(&mut cluster), [false, true]);
    }
}
