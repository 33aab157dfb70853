//! Plans the actions that bring semi-sync in line with the spec. Planning is level-triggered: each snapshot yields at
//! most one action per server, and the next snapshot shows the result.
//!
//! The order keeps two invariants. A replica is added to the persisted membership before it may send ACKs. The primary
//! is never configured to wait for more semi-sync replicas than are connected.

use std::collections::BTreeSet;

use super::{
    auto,
    context::Context,
    release, restart,
    selection::{Unmet, choose, exclusion},
};
use crate::{
    failover::{candidate::lacks_logs, reopen::has_its_commits},
    model::{
        action::{Action, PlannedAction},
        durability::source_side_on,
        id::ServerAddr,
        membership::Membership,
        observation::{Observation, Receiver, SemiSyncSource},
        pods,
        policy::{Policy, ReadOnlyPrimary},
        snapshot::{Reach, ServerState, Snapshot},
        version::Flavor,
    },
    rules::{Rule, holds},
};

/// Time for which commits must hang before apparently healthy semi-sync replicas are reconnected, in milliseconds.
const STUCK_MS: u64 = 1000;
/// Time for which a starting operator waits for the first probe of every server, in milliseconds.
const FIRST_PROBES_MS: u64 = 2000;

/// Changes needed to bring semi-sync in line with the spec.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// Semi-sync membership to persist in place of the current one.
    pub record: Option<Membership>,
    /// Whether to remove the persisted membership.
    pub erases: bool,
    /// Actions to run, at most one per server.
    pub duties: Vec<PlannedAction>,
}

/// Computes the semi-sync plan. It has no actions while the primary is not writable. During a pause or the primary's
/// maintenance it only lowers the protection.
pub fn plan(snapshot: &Snapshot, policy: &Policy) -> Plan {
    if let Some(known) = snapshot.ledger.newest().filter(|_| policy.semi_sync.is_none()) {
        return release::plan(snapshot, policy, known);
    }
    let Some(cx) = Context::of(snapshot, policy).filter(|_| !is_starting(snapshot)) else { return Plan::default() };
    if !cx.seen.settings.writable() {
        let needs_members = !policy.paused && !cx.spec.lowers;
        let record = needs_members.then(|| substitutes(&cx).or_else(|| first_membership(&cx))).flatten();
        return Plan { record, ..Plan::default() };
    }
    let choice = cx.choice();
    let (wanted, to_write) = (&choice.ackers, record(&cx, &choice.ackers));
    if let Some(lowering) = auto::lowering(&cx, wanted, &to_write) {
        return lowering;
    }
    let is_hopeless = choice.unmet.as_ref().is_some_and(Unmet::hopeless);
    if cx.is_suspended() || is_hopeless {
        let claims = |known: &&Membership| known.protection.as_ref().is_some_and(|it| it.protected);
        let outdated = cx.recorded().filter(claims).filter(|_| is_hopeless || snapshot.protects(cx.primary).is_none());
        return Plan { record: outdated.map(|known| auto::alone(known, &to_write)), ..Plan::default() };
    }
    let written = cx.recorded().filter(|known| **known == to_write);
    // A member under maintenance may be turned off at any moment, and would then block failovers.
    let allowed = |planned: &PlannedAction| {
        let leaves = cx.spec.lowers && planned.action == Action::Acknowledge { on: false };
        policy.exclusion_reason(&planned.server).is_none() || leaves && !policy.rebuilding.contains(&planned.server)
    };
    let replicas = cx.answering().filter_map(|(addr, seen)| replica(&cx, wanted, addr, seen));
    let mut duties: Vec<_> = replicas.chain(source(&cx, wanted)).filter(allowed).collect();
    let persisted = written.is_some() && snapshot.ledger.certain() || !holds(Rule::RecordedFirst);
    let begins = |planned: &PlannedAction| {
        // The first membership saves the settings as they are found.
        matches!(planned.action, Action::Acknowledge { on: true } | Action::LosslessSemiSync { .. })
            || policy.auto && snapshot.protection().is_none()
    };
    let waits = !persisted && duties.iter().any(begins);
    if !persisted {
        duties.retain(|planned| !begins(planned));
    }
    Plan { record: (waits || written.is_none()).then_some(to_write), duties, erases: false }
}

/// Checks whether the first probes are still pending. Planning now could replace a semi-sync replica that responds a
/// moment later.
fn is_starting(snapshot: &Snapshot) -> bool {
    let unknown = snapshot.servers.values().any(|state| state.reach() == Reach::Unknown);
    unknown && snapshot.at.since_ms(snapshot.watching_since) < FIRST_PROBES_MS
}

/// Returns a membership with additional replicas, if a read-only primary has too few semi-sync replicas left to be made
/// writable again.
///
/// No member is removed: only the primary's next commits show which replicas have everything that the old members
/// acknowledged.
fn substitutes(cx: &Context<'_>) -> Option<Membership> {
    let opens =
        cx.policy.failover.read_only != ReadOnlyPrimary::DetectOnly && !cx.policy.maintenance.contains(cx.primary);
    let known = cx.recorded().filter(|_| opens)?;
    // Every persisted semi-sync replica must be reachable. Otherwise a substitute would be assumed to have commits that
    // only the unreachable replica acknowledged. That does not matter if the primary itself is proven to have them.
    let responds = |addr: &ServerAddr| cx.snapshot.answering(addr).is_some();
    let self_reliant = has_its_commits(cx.snapshot, cx.policy, cx.primary);
    let usable =
        |seen: &Observation| !lacks_logs(seen, cx.seen) && (!self_reliant || cx.seen.executed.contains(&seen.total()));
    let below = cx.answering().filter(|(addr, seen)| known.ackers.contains(addr) && usable(seen)).count();
    if !self_reliant && !known.ackers.iter().all(responds) || cx.enough(below) {
        return None;
    }
    let mut more = known.clone();
    for addr in cx.choice().ackers.difference(&known.ackers) {
        more.uuids.extend(pods::uuid(addr, true, Some(known), cx.snapshot, cx.policy));
        more.ackers.insert(addr.clone());
    }
    (more != *known).then_some(more)
}

/// Returns the first membership of a read-only instance: a new cluster, or one that was recreated from its volumes.
///
/// A membership lets the primary become writable while some servers do not respond. Nothing is known about earlier
/// semi-sync replicas here, so all servers must respond now, and none may have a transaction that the primary lacks.
fn first_membership(cx: &Context<'_>) -> Option<Membership> {
    // A standby has confirmed no commit, so its promotion need not wait for a server that is down.
    let promoted = cx.policy.head() == Some(cx.primary);
    let covered =
        |state: &ServerState| state.answering().map_or(promoted, |seen| cx.seen.executed.contains(&seen.total()));
    let first =
        cx.policy.is_instance(cx.primary) && cx.snapshot.ledger.newest().is_none() && cx.seen.channels.is_empty();
    if !first || !cx.snapshot.servers.values().all(covered) {
        return None;
    }
    // Stopped receivers qualify, because the recovery that makes the primary writable starts them.
    let replicas = cx.answering().filter(|(addr, _)| cx.policy.exclusion_reason(addr).is_none()).collect();
    let choice = choose((cx.primary, cx.seen), &replicas, &BTreeSet::new(), cx.policy, cx.spec);
    // A failover may consult only the members, so they include each server that has more than a selected replica.
    let selected = || choice.ackers.iter().filter_map(|addr| cx.snapshot.last(addr));
    let ahead = |seen: &Observation| selected().any(|other| !other.total().contains(&seen.total()));
    let others = cx.snapshot.servers.iter().filter(|(addr, _)| *addr != cx.primary);
    let ahead = others.filter(|(_, state)| state.answering().is_some_and(ahead)).map(|(addr, _)| addr);
    choice.unmet.is_none().then(|| record(cx, &choice.ackers.iter().chain(ahead).cloned().collect()))
}

/// Returns the semi-sync membership to persist: the selected replicas (`wanted`), and every previous member that is not
/// proven to have stopped sending ACKs.
fn record(cx: &Context<'_>, wanted: &BTreeSet<ServerAddr>) -> Membership {
    let known = cx.recorded();
    let may_still = |addr: &&ServerAddr| {
        if cx.spec.lowers {
            return *addr != cx.primary && !auto::may_leave(cx, addr, wanted);
        }
        let Some(state) = cx.snapshot.servers.get(*addr) else { return false };
        let semi_sync = state.answering().map(|seen| &seen.semi_sync);
        let begins = cx.snapshot.ledger.may_begin(addr, state.last.as_ref().map(Observation::began));
        let shows = semi_sync.is_none_or(|seen| seen.replica_active || seen.replica_enabled == Some(true));
        // Keep a member until others have its transactions if it no longer replicates from the primary, because a
        // failover would not consult it. On MariaDB this applies to every member, because the primary's position does
        // not show which commits were confirmed.
        let consulted = cx.is_direct(addr) && cx.seen.identity.version.flavor == Flavor::MySql;
        let alone = !consulted && !cx.copied(state, wanted);
        *addr != cx.primary && (begins || alone || shows && !cx.has_left(state))
    };
    // A semi-sync replica attached by a failover may become unreachable before the new primary has a persisted
    // membership.
    let away = cx.unreachable_semi_sync_replicas().filter(|_| known.is_none());
    // The proof of `Auto` covers every replica that sends ACKs, selected or not.
    let strays = cx.strays(wanted).into_iter().map(|(addr, _)| addr).filter(|_| cx.policy.auto);
    let before = known.iter().flat_map(|known| &known.ackers).chain(away).chain(strays).filter(may_still);
    let ackers: BTreeSet<_> = wanted.iter().chain(before).cloned().collect();
    let uuid = |addr: &ServerAddr| {
        let here = wanted.contains(addr) || addr == cx.primary;
        pods::uuid(addr, here, known, cx.snapshot, cx.policy)
    };
    Membership {
        source: cx.primary.clone(),
        acks: acks(cx, known),
        uuids: ackers.iter().chain([cx.primary]).filter_map(uuid).collect(),
        protection: auto::protection(cx, &ackers),
        persisted_read_only: restart::listed(cx.snapshot, cx.policy),
        ackers,
    }
}

/// Returns the semi-sync wait count to persist. It is lowered before the primary's setting and raised after it, so it
/// never exceeds the real one.
fn acks(cx: &Context<'_>, known: Option<&Membership>) -> u32 {
    let waits = cx.seen.semi_sync.source.as_ref().filter(|source| source.enabled).map(|source| source.wait_count);
    let spec = cx.spec.acks;
    match (known.map(|known| known.acks), waits) {
        (_, None) => spec,
        (Some(known), Some(waits)) if waits < spec => known.min(spec),
        (None, Some(waits)) => waits.min(spec),
        (Some(_), Some(_)) => spec,
    }
}

fn replica(
    cx: &Context<'_>,
    wanted: &BTreeSet<ServerAddr>,
    addr: &ServerAddr,
    seen: &Observation,
) -> Option<PlannedAction> {
    let planned = |action, reason| Some(PlannedAction { server: addr.clone(), action, reason });
    let enabled = seen.semi_sync.replica_enabled;
    if source_side_on(seen) && !seen.settings.writable() {
        return planned(
            Action::SemiSyncSource { on: false, wait_count: 0 },
            "source-side semi-sync is enabled on a replica, where the applier thread would wait for ACKs",
        );
    }
    let attached = cx.attached(wanted);
    if !wanted.contains(addr) {
        let acks = enabled == Some(true) || seen.semi_sync.replica_active;
        let waits = cx.seen.semi_sync.source.as_ref().filter(|source| source.enabled);
        let spared = waits.is_none_or(|source| cx.enough(attached) && at_least(attached, source.wait_count));
        // Load missing plugins now, so that a later promotion of this replica does not have to.
        let lacks_plugin = enabled.is_none() || seen.semi_sync.source.is_none();
        return match () {
            () if acks && spared => {
                planned(Action::Acknowledge { on: false }, "the replica is not selected as a semi-sync replica")
            }
            () if lacks_plugin && exclusion(addr, seen, cx.policy).is_none() => load(addr, seen),
            () => None,
        };
    }
    let source = cx.seen.semi_sync.source.as_ref()?;
    let stuck = cx.stuck_ms() >= STUCK_MS;
    let receives = cx.acknowledges(seen);
    match enabled {
        None => load(addr, seen),
        // Writes go on without a replica whose receiver does not run, so it is never started.
        Some(_) if cx.spec.lowers && !runs(seen) => None,
        Some(false) => planned(Action::Acknowledge { on: true }, "the replica is selected as a semi-sync replica"),
        Some(true) if receives && stuck && source.clients < source.wait_count => planned(
            Action::Acknowledge { on: true },
            "commits on the primary are waiting, and this replica's semi-sync ACKs do not arrive",
        ),
        Some(true) if receives => seen.semi_sync.source.is_none().then(|| load(addr, seen)).flatten(),
        // The receiver may have been stopped on purpose. Leave it stopped until its ACKs are needed.
        Some(true) if cx.enough(attached) && !runs(seen) => None,
        Some(true) => planned(
            Action::Acknowledge { on: true },
            "the replica is selected as a semi-sync replica but sends no ACKs",
        ),
    }
}

fn at_least(count: usize, least: u32) -> bool {
    u32::try_from(count).unwrap_or(u32::MAX) >= least
}

fn runs(seen: &Observation) -> bool {
    seen.channels.iter().any(|channel| channel.receiver == Receiver::Running)
}

fn load(addr: &ServerAddr, seen: &Observation) -> Option<PlannedAction> {
    let reason = "the semi-sync plugins are not loaded";
    let is_safe = seen.identity.version.installs_plugins_safely();
    is_safe.then(|| PlannedAction { server: addr.clone(), action: Action::LoadSemiSync, reason })
}

/// Returns the action that corrects the primary's semi-sync settings or loads its plugins, if one is needed.
fn source(cx: &Context<'_>, wanted: &BTreeSet<ServerAddr>) -> Option<PlannedAction> {
    let semi_sync = &cx.seen.semi_sync;
    let planned = |action, reason| Some(PlannedAction { server: cx.primary.clone(), action, reason });
    let Some(found) = &semi_sync.source else { return load(cx.primary, cx.seen) };
    let acks = cx.spec.acks;
    let ready = if cx.spec.lowers { auto::can_raise(cx, wanted) } else { cx.enough(cx.attached(wanted)) };
    let shows_late = found.after_sync || !cx.seen.identity.version.has_semi_sync_wait_point();
    let lasts = shows_late && found.timeout_ms >= SemiSyncSource::TIMEOUT_LOSSLESS_MS;
    let waits = found.enabled && found.wait_count == acks && found.wait_no_replica;
    match (lasts && waits, ready) {
        (true, _) => semi_sync.replica_enabled.is_none().then(|| load(cx.primary, cx.seen)).flatten(),
        (false, true) => planned(
            Action::LosslessSemiSync { acks, on: true },
            "the primary's semi-sync settings differ from spec.durability",
        ),
        // Fix the timeout and the wait point even with too few replicas connected, because they let commits through
        // without an ACK.
        (false, false) if found.enabled && !lasts && !cx.spec.lowers => planned(
            Action::LosslessSemiSync { acks, on: false },
            "the primary's semi-sync timeout or wait point lets commits through without an ACK",
        ),
        (false, false) => None,
    }
}

#[cfg(test)]
mod tests;
