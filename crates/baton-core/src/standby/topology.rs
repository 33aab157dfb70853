//! Plans the engine's actions in a cluster that must not be writable.

use crate::{
    failover::{candidate, reopen},
    model::standby::Mode,
    model::{
        action::{Action, PlannedAction},
        durability::source_side_on,
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
        pods::misses,
        policy::Policy,
        snapshot::Snapshot,
        standby::has_own_writes,
    },
};

type Server<'a> = (&'a ServerAddr, &'a Observation);
type Step = Option<(Action, &'static str)>;

/// Returns the actions that are due. A second one for a server is the fallback for its first. A pause and maintenance stop
/// all but the fence.
pub fn due(snapshot: &Snapshot, policy: &Policy) -> Vec<PlannedAction> {
    let responding = || snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    let head = responding().find(|(addr, _)| policy.head() == Some(addr));
    let is_demoting = policy.instances.standby == Some(Mode::Demoting);
    let plan = |(addr, seen): Server<'_>| {
        let free = !policy.paused && policy.exclusion_reason(addr).is_none();
        // The fence turns semi-sync off, which blocks the server for up to a second. A demotion does that afterward.
        let defers = is_demoting && source_side_on(seen) && snapshot.primary.as_ref() == Some(addr);
        let first = (defers && seen.settings.writable()).then_some((Action::BlockWrites, "this side is being demoted"));
        let is_blocked = defers && seen.settings.super_read_only && !seen.settings.offline_mode;
        let step = fence(seen).filter(|_| !is_blocked).or_else(|| match head {
            _ if is_demoting => probe_again(snapshot, seen),
            Some(head) if free && head.0 == addr => detach(snapshot, seen),
            Some(head) if free => attach(snapshot, policy, (addr, seen), head),
            _ => None,
        });
        let server = addr.clone();
        first.into_iter().chain(step).map(move |(action, reason)| PlannedAction {
            server: server.clone(),
            action,
            reason,
        })
    };
    responding().filter(|(addr, _)| policy.is_instance(addr)).flat_map(plan).collect()
}

/// Returns the transactions of a demoted primary, once it is proven to have every confirmed commit.
///
/// # Errors
/// The part of the proof that is missing.
pub fn final_set(snapshot: &Snapshot, policy: &Policy) -> Result<GtidSet, String> {
    let primary = snapshot.primary.as_ref().and_then(|addr| Some((addr, snapshot.answering(addr)?)));
    let (addr, seen) = primary.ok_or("the primary does not respond")?;
    if policy.instances.standby != Some(Mode::Demoting) || !seen.settings.super_read_only {
        return Err("the primary is being fenced".to_owned());
    }
    reopen::objection(snapshot, policy, addr, true).map_or_else(|| Ok(seen.executed.clone()), Err)
}

/// Checks that the head, which has `executed`, can fail right after its promotion: no other server is ahead of it, and as
/// many have all its transactions as a commit needs ACKs. Servers that a client wrote to do not count.
///
/// # Errors
/// The server that the promotion waits for.
pub fn require_in_line(snapshot: &Snapshot, policy: &Policy, executed: &GtidSet) -> Result<(), String> {
    let others = snapshot.servers.iter().filter(|(addr, _)| snapshot.primary.as_ref() != Some(addr));
    let clean = others.filter_map(|(addr, state)| {
        Some((addr, state.answering().filter(|seen| !has_own_writes(state, seen))?.total()))
    });
    let totals = Vec::from_iter(clean);
    if let Some((addr, _)) = totals.iter().find(|(_, total)| !executed.contains(total)) {
        return Err(format!("{addr} is ahead of the head, and is about to replace it"));
    }
    let behind = Vec::from_iter(totals.iter().filter(|(_, total)| total != executed).map(|it| it.0.to_string()));
    let acks = policy.semi_sync.map_or(0, |spec| spec.acks as usize).min(totals.len());
    if totals.len() - behind.len() >= acks {
        return Ok(());
    }
    Err(format!(
        "waiting for the last transactions to reach {}; if that lasts, check status.servers, and replace that instance",
        behind.join(" or ")
    ))
}

fn fence(seen: &Observation) -> Step {
    // With the source side of semi-sync on, an applier would wait for ACKs that no replica sends (M10).
    match () {
        () if seen.settings.writable() || source_side_on(seen) => Some((Action::Fence, "the cluster is a standby")),
        () if seen.settings.offline_mode || !seen.settings.super_read_only => {
            Some((Action::SetReadOnly, "the servers of a standby serve reads"))
        }
        () => None,
    }
}

/// Shortens the pause of a change of sides: [`final_set`] needs probes that began after the fence.
fn probe_again(snapshot: &Snapshot, seen: &Observation) -> Step {
    let fenced_at = snapshot.servers.get(snapshot.primary.as_ref()?)?.closed_since?;
    (seen.began() < fenced_at).then_some((Action::Look, "the primary has been fenced"))
}

/// Removes the channel of a new head, after the head has applied all that its source can still send.
fn detach(snapshot: &Snapshot, seen: &Observation) -> Step {
    let channel = seen.channels.first()?;
    let source = snapshot.source_of(channel).and_then(|addr| snapshot.answering(addr));
    let receives =
        channel.receiver == Receiver::Running && source.is_some_and(|it| !seen.total().contains(&it.executed));
    let action = match () {
        () if has_backlog(seen, channel) && !channel.applier_running => Action::StartApplier,
        () if channel.applier_running && (receives || has_backlog(seen, channel)) => return None,
        () if channel.stopped() => Action::DiscardRelayLog,
        () => Action::StopReplication,
    };
    Some((action, "the instance is the head of the standby"))
}

/// Checks whether the relay log has transactions that the server can still apply.
fn has_backlog(seen: &Observation, channel: &Channel) -> bool {
    !channel.drained(&seen.executed) && channel.applier_error.is_none() && !seen.has_torn_relay_log()
}

fn attach(snapshot: &Snapshot, policy: &Policy, (addr, seen): Server<'_>, (head_addr, head): Server<'_>) -> Step {
    // A server that is ahead waits until the head has caught up.
    let able = head.channels.is_empty()
        && seen.executed.is_empty() == head.executed.is_empty()
        && candidate::cannot_follow(seen, head, &head.executed).is_none();
    let follows =
        |channel: &Channel| snapshot.source_of(channel) == Some(head_addr) && !misses(addr, channel, head_addr, policy);
    let action = match seen.channels.first() {
        Some(channel) if channel.stopped() && seen.has_torn_relay_log() => Action::DiscardRelayLog,
        Some(channel) if channel.applier_error.is_some() => return None,
        Some(channel) if has_backlog(seen, channel) && !channel.applier_running => Action::StartApplier,
        _ if !able => return None,
        Some(channel) if follows(channel) && channel.receiver != Receiver::Stopped && channel.applier_running => {
            return None;
        }
        Some(channel) if follows(channel) => Action::StartReplication,
        _ => Action::Repoint { source: head_addr.clone(), semi_sync: Some(false) },
    };
    Some((action, "the instance must replicate from the head of the standby"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{
            observation::FailureKind,
            policy::{InstanceRole, SemiSync, ServerFacts},
        },
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    fn policy_in(mode: Mode) -> Policy {
        let facts = |name: &str| ServerFacts {
            pod_name: Some(name.to_owned()),
            instance: Some(InstanceRole::Member),
            ..ServerFacts::default()
        };
        let mut policy = policy();
        policy.servers = ["p", "r1", "r2"].map(|name| (addr(name), facts(name))).into();
        policy.instances.standby = Some(mode);
        policy
    }

    fn fenced() -> Cluster {
        let mut cluster = Cluster::primary_and_replicas(2);
        let settings = &mut cluster.server("p").observation.settings;
        (settings.read_only, settings.super_read_only) = (true, true);
        cluster
    }

    fn actions(cluster: &mut Cluster, policy: &Policy) -> Vec<String> {
        due(&cluster.look(), policy).iter().map(|it| format!("{} {}", it.server.host(), it.action.name())).collect()
    }

    #[test]
    fn writable_server_is_fenced_even_while_the_cluster_is_paused() {
        for mode in [Mode::Demoting, Mode::Standby(None)] {
            let policy = Policy { paused: true, ..policy_in(mode) };
            assert_eq!(actions(&mut Cluster::primary_and_replicas(2), &policy), ["p Fence"]);
        }
        assert!(actions(&mut fenced(), &policy_in(Mode::Standby(Some("p".to_owned())))).is_empty());
    }

    #[test]
    fn demotion_blocks_the_writes_first_and_turns_semi_sync_off_afterward() {
        let (mut cluster, demoting) = (Cluster::primary_and_replicas(2), policy_in(Mode::Demoting));
        cluster.semi_sync(1);
        assert_eq!(actions(&mut cluster, &demoting), ["p BlockWrites", "p Fence"]);
        let settings = &mut cluster.server("p").observation.settings;
        (settings.read_only, settings.super_read_only) = (true, true);
        assert!(actions(&mut cluster, &demoting).iter().all(|action| action.ends_with("Look")));
        assert_eq!(actions(&mut cluster, &policy_in(Mode::Standby(Some("p".to_owned())))), ["p Fence"]);
        cluster.server("p").observation.settings.offline_mode = true;
        assert_eq!(actions(&mut cluster, &demoting)[0], "p Fence", "a fence that has begun is completed");
    }

    #[test]
    fn new_head_catches_up_with_a_responding_old_head_before_the_others_move() {
        let (mut cluster, policy) = (fenced(), policy_in(Mode::Standby(Some("r1".to_owned()))));
        cluster.server("p").observation.executed = transactions(1, 101);
        assert!(actions(&mut cluster, &policy).is_empty());
        cluster.fail("p", FailureKind::Refused);
        assert_eq!(actions(&mut cluster, &policy), ["r1 StopReplication"]);
        cluster.server("r1").observation.channels.clear();
        assert_eq!(actions(&mut cluster, &policy), ["r2 Repoint"]);
        cluster.server("p").failure = None;
        assert_eq!(actions(&mut cluster, &policy), ["r2 Repoint"], "the old head is ahead");
        cluster.server("r1").observation.executed = transactions(1, 101);
        assert_eq!(actions(&mut cluster, &policy), ["p Repoint", "r2 Repoint"]);
    }

    #[test]
    fn promotion_waits_for_a_copy_of_the_last_transactions_and_for_a_server_that_is_ahead() {
        let (mut cluster, mut policy) = (fenced(), policy_in(Mode::Standby(Some("p".to_owned()))));
        policy.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false });
        let mut check = |last| require_in_line(&cluster.look(), &policy, &transactions(1, last));
        assert_eq!(check(100), Ok(()));
        assert!(check(101).unwrap_err().contains("r1:3306 or r2:3306"));
        assert!(check(99).unwrap_err().contains("is ahead"));
    }

    #[test]
    fn final_set_needs_a_fenced_primary_that_has_everything() {
        let policy = policy_in(Mode::Demoting);
        let of = |cluster: &mut Cluster| {
            cluster.look();
            cluster.advance(100);
            final_set(&cluster.look(), &policy)
        };
        assert!(of(&mut Cluster::primary_and_replicas(2)).is_err());
        let mut cluster = fenced();
        assert_eq!(of(&mut cluster), Ok(transactions(1, 100)));
        cluster.server("r2").observation.executed = transactions(1, 101);
        assert!(of(&mut cluster).unwrap_err().contains("lacks"));
    }
}
