//! Repoints replicas whose source pod was recreated with a new IP address. They keep connecting to the old address,
//! which Baton configured.
//!
//! This is done even if replica repair is off. It is not done if Baton has only ever observed the cluster.

use super::PlannedAction;
use crate::{
    failover::recovery::Recovery,
    model::{
        action::Action,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        pods::misses,
        policy::Policy,
        snapshot::{Snapshot, contact::failed_again},
    },
};

/// Returns an action that repoints a replica to the new address of its source, if it cannot connect to the old address.
pub(super) fn due(
    snapshot: &Snapshot,
    policy: &Policy,
    last: Option<&Recovery>,
    (addr, seen): (&ServerAddr, &Observation),
    primary: &ServerAddr,
) -> Option<PlannedAction> {
    // An action affects all of the cluster's channels on the server, so require exactly one.
    let [channel] = &seen.channels[..] else { return None };
    let source = snapshot.source_of(channel)?;
    let may_act = policy.may_release_commits() || policy.repair_replicas || last.is_some();
    // Leave stopped threads alone, because a user may have stopped them on purpose.
    let tries = channel.receiver == Receiver::Connecting && channel.applier_running && channel.auto_position;
    let keeps = seen.identity.version.can_repoint_receiver_alone() || channel.drained(&seen.executed);
    let missed = misses(addr, channel, source, policy)
        && retry_failed(snapshot, (addr, seen), channel, source, policy.detection.answer_ms);
    // Never repoint a replica to a primary that has been replaced.
    (may_act && tries && keeps && missed && snapshot.leads_to(source, primary)).then(|| PlannedAction {
        server: addr.clone(),
        action: Action::Repoint { source: source.clone(), semi_sync: None },
        reason: "the pod of the replica's source was recreated with a new IP address",
    })
}

/// Returns whether the replica has retried and failed since its source became reachable again. After a mere network
/// outage the retry succeeds, even through an address that a user configured and Baton does not know.
fn retry_failed(
    snapshot: &Snapshot,
    (addr, seen): (&ServerAddr, &Observation),
    channel: &Channel,
    source: &ServerAddr,
    slack_ms: u64,
) -> bool {
    let there = snapshot.servers.get(source).filter(|state| state.answering().is_some());
    let known = snapshot.servers.get(addr).and_then(|state| state.hearing.get(&channel.name));
    let tries = known.and_then(|known| known.trying_since);
    let since = there.zip(tries).map(|(there, tries)| tries.max(there.back_at.unwrap_or_default()));
    since.is_some_and(|since| failed_again(channel, seen.at, since, slack_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{
            observation::{FailureKind, ThreadError},
            policy::{Mode, ServerFacts},
        },
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy},
        },
    };

    /// A time longer than the replica's reconnect interval, in milliseconds.
    const AGAIN_MS: u64 = 5000;

    /// Builds a cluster in which the pod `p` was recreated and the pod `r1` still connects to its old address. Then
    /// applies `change`.
    fn at_old_address(change: impl Fn(&mut Cluster, &mut Policy, &mut Channel)) -> (Cluster, Policy) {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
        policy.servers = ["p", "r1"].map(|name| (addr(name), ServerFacts { pod: true, ..Default::default() })).into();
        let mut channel = cluster.server("r1").observation.channels[0].clone();
        (channel.source, channel.receiver) = (Some(addr("10.0.0.9")), Receiver::Connecting);
        channel.receiver_error = Some(ThreadError { code: 2003, message: String::new() });
        change(&mut cluster, &mut policy, &mut channel);
        cluster.server("r1").observation.channels[0] = channel;
        (cluster, policy)
    }

    /// Probes once more and returns the source that `r1` is repointed to, if any.
    fn next(cluster: &mut Cluster, policy: &Policy, last: Option<&Recovery>) -> Option<ServerAddr> {
        let due = super::super::due(&cluster.look(), policy, last);
        due.into_iter().find_map(|planned| match planned.action {
            Action::Repoint { source, .. } if planned.server == addr("r1") => Some(source),
            _ => None,
        })
    }

    fn repointed(
        last: Option<&Recovery>,
        change: impl Fn(&mut Cluster, &mut Policy, &mut Channel),
    ) -> Option<ServerAddr> {
        let (mut cluster, policy) = at_old_address(change);
        cluster.look();
        cluster.advance(AGAIN_MS);
        next(&mut cluster, &policy, last)
    }

    #[test]
    fn replicas_follow_a_pod_to_its_new_address() {
        assert_eq!(repointed(None, |_, _, _| {}), Some(addr("p")));
        let detect_only =
            |_: &mut Cluster, policy: &mut Policy, _: &mut Channel| policy.failover.mode = Mode::DetectOnly;
        assert_eq!(repointed(None, detect_only), None, "Baton never configured the replica's source");
        let mut last = recovery(1, "a", &addr("x"));
        last.phase = crate::failover::recovery::Phase::Succeeded;
        assert_eq!(repointed(Some(&last), detect_only), Some(addr("p")));
    }

    #[test]
    fn user_configured_or_stopped_channel_is_not_repointed() {
        assert_eq!(repointed(None, |_, _, channel| channel.source = Some(addr("name-of-p"))), None);
        assert_eq!(repointed(None, |_, _, channel| channel.receiver = Receiver::Stopped), None);
        assert_eq!(repointed(None, |_, _, channel| channel.receiver = Receiver::Running), None);
        for name in ["p", "r1"] {
            let outside = |_: &mut Cluster, policy: &mut Policy, _: &mut Channel| {
                policy.servers.remove(&addr(name));
            };
            assert_eq!(
                repointed(None, outside),
                None,
                "{name} is not a pod, so the address may still reach the source"
            );
        }
        assert_eq!(repointed(None, |_, policy, _| assert!(policy.maintenance.insert(addr("r1")))), None);
    }

    #[test]
    fn replica_may_retry_after_a_network_outage_before_it_is_repointed() {
        let (mut cluster, policy) = at_old_address(|cluster, _, _| cluster.fail("p", FailureKind::Silent));
        for _ in 0..3 {
            cluster.look();
            cluster.advance(AGAIN_MS);
        }
        cluster.server("p").failure = None;
        assert_eq!(next(&mut cluster, &policy, None), None, "the network may have just recovered");
        cluster.advance(100);
        assert_eq!(next(&mut cluster, &policy, None), None);
        cluster.advance(AGAIN_MS);
        assert_eq!(next(&mut cluster, &policy, None), Some(addr("p")));
    }
}
