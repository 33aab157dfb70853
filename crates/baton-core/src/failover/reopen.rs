//! Decides whether a read-only primary may be made writable again without choosing a new one. This is the usual state
//! after a restart. It is allowed only if no other server has a transaction that the primary lacks.

use std::collections::BTreeMap;

use super::{candidate::lacks_logs, cooldown::Past};
use crate::{
    diagnose::analysis::{Analysis, Code, Evidence},
    model::{
        durability::{Durability, trusted_replicas},
        id::ServerAddr,
        membership::Membership,
        observation::{Channel, GtidMode, Observation, Receiver},
        policy::{Policy, ReadOnlyPrimary},
        snapshot::{ServerState, Snapshot},
        version::Flavor,
    },
    rules::{Rule, holds},
};

/// Minimum time for which the primary must have been read-only before Baton makes it writable, in milliseconds. A user
/// may be working on it.
const READ_ONLY_MIN_MS: u64 = 3000;
/// Maximum number of attempts to make the primary writable within the cooldown, before a user must intervene.
const ATTEMPTS_MAX: usize = 3;
/// Backoff after a failed attempt to make the primary writable, in milliseconds.
const BACKOFF_MS: u64 = 30_000;

/// Time for which a read-only primary waits for the other servers before it relies on its own volume, in milliseconds.
const OWN_VOLUME_MS: u64 = 30_000;

/// The decision about a read-only primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reopening {
    /// Make the primary writable.
    Due(Box<Analysis>),
    /// Leave the primary read-only, for this reason.
    Held(ServerAddr, String),
}

/// Decides about a read-only primary. Returns `None` if the primary is not read-only, or has only just become so.
/// `asked` means that a user explicitly requested the change, which overrides the spec's settings for automatic action.
pub fn find(
    snapshot: &Snapshot,
    policy: &Policy,
    analyses: &[Analysis],
    past: &[Past],
    asked: bool,
) -> Option<Reopening> {
    let primary = snapshot.primary.as_ref()?;
    let refuses = |analysis: &&Analysis| analysis.code == Code::NoWritablePrimary && analysis.server == *primary;
    let analysis = analyses.iter().find(refuses)?;
    let since = snapshot.servers.get(primary)?.closed_since?;
    if snapshot.at.since_ms(since) < READ_ONLY_MIN_MS && !asked {
        return None;
    }
    let held = if asked {
        backoff_reason(past)
    } else if policy.is_instance(primary) {
        // An instance is read-only after every start, so a repetition is not a sign of intent.
        forbidden_by_spec(primary, policy).or_else(|| backoff_reason(past))
    } else if policy.failover.read_only == ReadOnlyPrimary::AfterRestart {
        let deliberate = || may_be_deliberate(snapshot, primary, past);
        forbidden_by_spec(primary, policy).or_else(deliberate).or_else(|| backoff_reason(past))
    } else {
        forbidden_by_spec(primary, policy).or_else(|| cooldown_reason(policy, past))
    };
    let proof = match held {
        Some(reason) => Err(reason),
        None => proof(snapshot, policy, primary),
    };
    Some(match proof {
        Ok(evidence) => {
            let evidence = analysis.evidence.iter().cloned().chain(evidence).collect();
            Reopening::Due(Box::new(Analysis { evidence, since: Some(since), ..analysis.clone() }))
        }
        Err(reason) => Reopening::Held(primary.clone(), format!("primary stays read-only: {reason}")),
    })
}

/// Returns the reason not to continue making the primary writable, if any. The check does not depend on which leader
/// started the recovery, or when. `asked` is as for [`find`].
pub fn objection(snapshot: &Snapshot, policy: &Policy, primary: &ServerAddr, asked: bool) -> Option<String> {
    let membership_uncertain = || {
        let persisted = snapshot.ledger.newest().is_some() && !snapshot.ledger.certain() && policy.semi_sync.is_some();
        let persisted = persisted && !policy.may_run_alone();
        persisted.then(|| "the last update of the semi-sync replicas in status.semiSync is unconfirmed".to_owned())
    };
    let forbidden_by_spec = forbidden_by_spec(primary, policy).filter(|_| !asked);
    forbidden_by_spec.or_else(membership_uncertain).or_else(|| proof(snapshot, policy, primary).err())
}

/// Returns the setting in the spec that forbids making the primary writable automatically, if any.
fn forbidden_by_spec(primary: &ServerAddr, policy: &Policy) -> Option<String> {
    match () {
        () if policy.failover.read_only == ReadOnlyPrimary::DetectOnly => {
            Some("failover.readOnlyPrimary is DetectOnly".to_owned())
        }
        () if policy.paused => Some("the cluster is paused (spec.paused)".to_owned()),
        () if policy.maintenance.contains(primary) => {
            Some("the server is under maintenance (spec.maintenance)".to_owned())
        }
        () => None,
    }
}

/// Returns why the primary may be read-only on purpose, unless Baton knew it as writable and it has restarted since.
fn may_be_deliberate(snapshot: &Snapshot, primary: &ServerAddr, past: &[Past]) -> Option<String> {
    let state = snapshot.servers.get(primary)?;
    let was_writable = state.opened_with.is_some()
        || snapshot.ledger.acks(primary).is_some()
        || past.iter().any(|past| past.phase.promoted() && past.made.as_ref() == Some(primary));
    let cause = match () {
        () if state.closed_by_user => "it was made read-only while it ran",
        () if !was_writable => "Baton has never seen it writable",
        () => return None,
    };
    Some(format!("{cause}, and failover.readOnlyPrimary is AfterRestart"))
}

/// Returns why earlier attempts to make the primary writable forbid another one. If the primary is read-only again
/// after a success, that is presumably deliberate. Repeated failures need a user's attention.
fn cooldown_reason(policy: &Policy, past: &[Past]) -> Option<String> {
    let recent = |past: &&Past| past.reopened && !past.acknowledged && past.age_ms < policy.failover.block_ms;
    let recent: Vec<_> = past.iter().filter(recent).collect();
    let newest = recent.iter().min_by_key(|past| past.age_ms)?;
    if recent.len() >= ATTEMPTS_MAX || recent.iter().any(|past| past.phase.promoted()) {
        let name = &newest.name;
        return Some(format!(
            "MysqlFailover {name} recently tried to make the primary writable and started a cooldown; clear it with \
             `kubectl baton ack`"
        ));
    }
    backoff_reason(past)
}

/// Returns the reason to back off after a recent failed attempt to make the primary writable. This also applies when a
/// user requests the change.
fn backoff_reason(past: &[Past]) -> Option<String> {
    let recent_failure =
        |past: &&Past| past.reopened && !past.phase.promoted() && !past.acknowledged && past.age_ms < BACKOFF_MS;
    past.iter().find(recent_failure).map(|past| {
        format!("MysqlFailover {} has just failed to make the primary writable; waiting before a retry", past.name)
    })
}

/// Proves that the primary has every confirmed commit, and returns the evidence.
///
/// With lossless semi-sync, as many semi-sync replicas must respond as a failover would have to stop. Otherwise all
/// servers must respond. Each must have been probed after the primary became read-only, must have no transaction that
/// the primary lacks, and must receive only from the primary, directly or indirectly. See [`has_its_commits`] for the
/// exception.
///
/// # Errors
/// The first condition that could not be proven.
fn proof(snapshot: &Snapshot, policy: &Policy, primary: &ServerAddr) -> Result<Vec<Evidence>, String> {
    if !holds(Rule::ReopenProof) {
        return Ok(Vec::new());
    }
    let state = snapshot.servers.get(primary).ok_or("the primary has not been probed")?;
    let (Some(since), Some(probe)) = (state.closed_since, state.answering()) else {
        return Err("the primary does not respond, or is already writable".to_owned());
    };
    if probe.began() < since {
        return Err("the primary has not been probed since it became read-only".to_owned());
    }
    let self_reliant = has_its_commits(snapshot, policy, primary);
    let feeds = probe.outside.active().filter(|_| !(self_reliant && policy.auto));
    if let Some(channel) = probe.channels.iter().chain(feeds).next() {
        let source = channel.source.as_ref().map_or_else(|| "another server".to_owned(), ToString::to_string);
        return Err(format!("the primary replicates from {source}"));
    }
    match probe.identity.version.flavor {
        Flavor::MariaDb if self_reliant => {}
        Flavor::MariaDb => {
            return Err("MariaDB GTID positions cannot prove that the primary has every transaction".to_owned());
        }
        Flavor::MySql if probe.settings.gtid_mode != GtidMode::On => {
            return Err(
                "transactions cannot be compared with the replicas without GTIDs (gtid_mode is not ON)".to_owned()
            );
        }
        Flavor::MySql => {}
    }
    let (mut evidence, mut answering, mut silent) = (Vec::new(), BTreeMap::new(), Vec::new());
    evidence.extend(self_reliant.then(|| Evidence::new(primary, probe.at, "has its own commits on its own volume")));
    for (addr, other) in snapshot.servers.iter().filter(|(addr, _)| *addr != primary) {
        let counts = |other: &&Observation| other.began() >= since && !policy.rebuilding.contains(addr);
        let Some(other) = other.answering().filter(counts) else {
            silent.push(addr.to_string());
            continue;
        };
        check_other_server(snapshot, primary, addr, other)?;
        let lacking = other.total().subtract(&probe.executed);
        if !lacking.is_empty() && self_reliant {
            continue;
        } else if !lacking.is_empty() {
            return Err(format!("{addr} has transactions that the primary lacks ({lacking})"));
        }
        evidence.push(Evidence::new(addr, other.at, "has no transactions that the primary lacks"));
        answering.insert(addr, other);
    }
    let durability = Durability::found(snapshot, primary);
    let quorum = trusted_replicas(snapshot, answering.keys().copied());
    let enough = durability.lossless && durability.fenced_by(quorum.into_iter());
    if !silent.is_empty() && !enough && !self_reliant {
        return Err(format!(
            "no usable probe of {}, which may have transactions that the primary lacks",
            silent.join(", ")
        ));
    }
    // Count only direct replicas of the primary. Exclude those with a stopped channel to another server, which this
    // recovery does not start, and those that the primary would turn away.
    answering.retain(|_, other| {
        let from_primary = |channel: &Channel| snapshot.source_of(channel) == Some(primary);
        let stopped_elsewhere = |channel: &Channel| channel.receiver == Receiver::Stopped && !from_primary(channel);
        other.channels.iter().any(from_primary)
            && !other.channels.iter().any(stopped_elsewhere)
            && !lacks_logs(other, probe)
            && !other.has_torn_relay_log()
    });
    if !policy.may_run_alone() {
        check_commits_can_complete(snapshot, policy, primary, &durability, &answering)?;
    }
    Ok(evidence)
}

/// Checks whether a read-only primary has every commit that it confirmed, whatever the other servers have. This applies to
/// an instance, and with `Auto`.
///
/// It flushed each commit before it sent it to a replica, and has the data directory with which it was the last primary.
/// No server may have been seen with one of its transactions that it lacks, as after the restore of an older snapshot.
/// The other servers first get time to respond and to show one, unless the primary was alone. If it does not flush each
/// commit, as MariaDB by default, all of them must show that they have received no more than it has.
pub(crate) fn has_its_commits(snapshot: &Snapshot, policy: &Policy, primary: &ServerAddr) -> bool {
    let Some((state, probe)) = snapshot.servers.get(primary).and_then(|it| Some((it, it.answering()?))) else {
        return false;
    };
    let uuid = &probe.identity.uuid;
    let mut others = snapshot.servers.values().filter_map(|state| state.last.as_ref());
    let waited = state.closed_since.is_some_and(|since| probe.at.since_ms(since) >= OWN_VOLUME_MS);
    let is_whole = if policy.auto && snapshot.protection().is_some() {
        let all_respond = snapshot.servers.values().all(|state| state.answering().is_some());
        let is_unchanged = state.checkpoints.newest().is_none_or(|set| probe.executed.contains(set));
        (waited || all_respond || snapshot.protects(primary).is_none())
            && is_unchanged
            && !probe.executed.is_empty()
            && others.all(|other| has_only_own_extras(other, probe))
    } else {
        let known =
            persisted_membership(snapshot, policy, primary).is_some_and(|it| it.uuids.get(primary) == Some(uuid));
        let has_own = others.all(|other| probe.executed.contains(&other.total().of_source(uuid)));
        policy.is_instance(primary) && known && waited && has_own
    };
    let is_covered = |other: &ServerState| {
        let fresh = other.answering().filter(|other| Some(other.began()) >= state.closed_since);
        fresh.is_some_and(|other| probe.executed.contains(&other.total()))
    };
    let has_lost_none = probe.settings.durable_commits || policy.auto && snapshot.servers.values().all(is_covered);
    is_whole && has_lost_none && probe.channels.is_empty()
}

/// Checks that the primary has all transactions of `other`, apart from errant ones that originate there.
fn has_only_own_extras(other: &Observation, primary: &Observation) -> bool {
    let extra = match primary.identity.version.flavor {
        Flavor::MySql => other.total().subtract(&primary.executed),
        Flavor::MariaDb => other.written.binlog_extra(&primary.written),
    };
    extra == extra.of_source(&other.identity.uuid)
}

fn check_other_server(
    snapshot: &Snapshot,
    primary: &ServerAddr,
    addr: &ServerAddr,
    other: &Observation,
) -> Result<(), String> {
    if other.settings.writable() {
        return Err(format!("another server, {addr}, is writable"));
    }
    for channel in other.channels.iter().filter(|channel| channel.receiver != Receiver::Stopped) {
        let source = snapshot.source_of(channel);
        if !source.is_some_and(|source| snapshot.leads_to(source, primary)) {
            return Err(format!("{addr} replicates from a source that does not lead to the primary"));
        }
    }
    Ok(())
}

/// Checks that enough semi-sync replicas respond for a commit on the primary to complete, and that commits would still
/// wait for as many ACKs as before.
fn check_commits_can_complete(
    snapshot: &Snapshot,
    policy: &Policy,
    primary: &ServerAddr,
    durability: &Durability,
    answering: &BTreeMap<&ServerAddr, &Observation>,
) -> Result<(), String> {
    let kept = persisted_membership(snapshot, policy, primary);
    if policy.is_instance(primary) && policy.semi_sync.is_some() && snapshot.ledger.newest().is_none() {
        return Err("waiting for semi-sync replicas, so that the first commit is already protected".to_owned());
    }
    let persisted = snapshot.ledger.newest().filter(|_| policy.semi_sync.is_some() && durability.wait_count == 0);
    if let Some(other) = persisted.filter(|_| kept.is_none()) {
        return Err(format!(
            "commits would not wait for semi-sync ACKs, because status.semiSync is for another source, {}",
            other.source
        ));
    }
    let (needs, have) = match kept {
        Some(kept) => (kept.acks, kept.ackers.iter().filter(|addr| answering.contains_key(addr)).count()),
        None => {
            let sends_acks = |(addr, probe): &(&&ServerAddr, &&Observation)| {
                durability.ackers.contains(**addr) && probe.semi_sync.replica_enabled == Some(true)
            };
            let source = snapshot.last(primary).and_then(|probe| probe.semi_sync.source.as_ref());
            let now = source.filter(|source| source.enabled).map_or(0, |source| source.wait_count);
            if durability.wait_count > now {
                let before = durability.wait_count;
                return Err(format!(
                    "commits waited for {before} semi-sync ACKs before the primary became read-only, but would now \
                     wait for {now}; restore the semi-sync source settings"
                ));
            }
            (now, answering.iter().filter(sends_acks).count())
        }
    };
    let have = u32::try_from(have).unwrap_or(u32::MAX);
    if have >= needs {
        return Ok(());
    }
    Err(format!("commits would hang: they need ACKs from {needs} semi-sync replicas, and only {have} respond"))
}

/// Returns the persisted semi-sync membership of `primary`, if Baton manages semi-sync. The ACK count is the higher of
/// the persisted and the configured one, or 1 if the server supports no other.
pub(crate) fn persisted_membership(snapshot: &Snapshot, policy: &Policy, primary: &ServerAddr) -> Option<Membership> {
    let spec = policy.semi_sync?;
    let persisted = snapshot.ledger.newest().filter(|known| known.source == *primary)?;
    let counts = snapshot.last(primary).is_none_or(|probe| probe.identity.version.has_semi_sync_count());
    let acks = if counts { persisted.acks.max(spec.acks) } else { 1 };
    Some(Membership { acks, ..persisted.clone() })
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::{
        diagnose::analysis::analyse,
        failover::recovery::Phase,
        model::observation::FailureKind,
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    /// Simulates a restart after which the primary is read-only, applies `change`, and returns the decision a few
    /// probes later.
    fn decide_after_restart(past: &[Past], change: impl Fn(&mut Cluster, &mut Policy)) -> Option<Reopening> {
        decide_after_restart_with(1, 2, past, change)
    }

    /// Like `decide_after_restart`, with the given ACK count and number of replicas.
    fn decide_after_restart_with(
        acks: u32,
        replicas: usize,
        past: &[Past],
        change: impl Fn(&mut Cluster, &mut Policy),
    ) -> Option<Reopening> {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(replicas), policy());
        policy.failover.read_only = ReadOnlyPrimary::Automatic;
        cluster.semi_sync(acks);
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        cluster.look();
        cluster.server("p").failure = None;
        cluster.server("p").observation.settings.super_read_only = true;
        cluster.server("p").observation.settings.read_only = true;
        change(&mut cluster, &mut policy);
        for _ in 0..5 {
            cluster.advance(1000);
            cluster.look();
        }
        let snapshot = cluster.snapshot.clone();
        find(&snapshot, &policy, &analyse(&snapshot, &policy), past, false)
    }

    fn reason(found: Option<Reopening>) -> String {
        match found {
            Some(Reopening::Held(addr, reason)) if addr == self::addr("p") => reason,
            other => panic!("{other:?}"),
        }
    }

    fn is_due(found: Option<Reopening>) -> bool {
        matches!(found, Some(Reopening::Due(analysis)) if analysis.server == addr("p") && analysis.evidence.len() > 1)
    }

    fn reopened(phase: Phase, age_ms: u64, acknowledged: bool) -> Past {
        Past { name: "shop-3".to_owned(), phase, age_ms, acknowledged, made: None, old: None, reopened: true }
    }

    #[test]
    fn up_to_date_primary_is_made_writable_once_per_cooldown() {
        assert!(is_due(decide_after_restart(&[], |_, _| {})));
        let done = |acknowledged| reopened(Phase::Succeeded, 60_000, acknowledged);
        assert!(
            reason(decide_after_restart(&[done(false)], |_, _| {}))
                .contains("shop-3 recently tried to make the primary writable")
        );
        assert!(is_due(decide_after_restart(&[done(true)], |_, _| {})));
        let failed = |age_ms| reopened(Phase::Failed, age_ms, false);
        assert!(reason(decide_after_restart(&[failed(10)], |_, _| {})).contains("shop-3 has just failed"));
        assert!(is_due(decide_after_restart(&[failed(60_000)], |_, _| {})));
        let often = [failed(40_000), failed(80_000), failed(120_000)];
        assert!(reason(decide_after_restart(&often, |_, _| {})).contains("started a cooldown"));
    }

    #[test]
    fn explicit_request_overrides_the_spec_but_not_the_proof() {
        let (mut cluster, policy) = (Cluster::primary_and_replicas(2), policy());
        assert_eq!(policy.failover.read_only, ReadOnlyPrimary::DetectOnly);
        cluster.server("p").observation.settings.read_only = true;
        cluster.look();
        cluster.advance(100);
        let find = |cluster: &mut Cluster, past: &[Past], asked| {
            let snapshot = cluster.look();
            super::find(&snapshot, &policy, &analyse(&snapshot, &policy), past, asked)
        };
        assert_eq!(find(&mut cluster, &[], false), None, "the primary has only just become read-only");
        assert!(is_due(find(&mut cluster, &[], true)));
        assert!(
            is_due(find(&mut cluster, &[reopened(Phase::Succeeded, 10, false)], true)),
            "the primary became read-only again"
        );
        let failed = reopened(Phase::Failed, 10, false);
        assert!(reason(find(&mut cluster, &[failed], true)).contains("shop-3 has just failed"));
        cluster.server("r1").observation.channels[0].received = transactions(1, 101);
        assert!(reason(find(&mut cluster, &[], true)).contains("r1:3306 has transactions that the primary lacks"));
    }

    #[test]
    fn spec_setting_that_keeps_the_primary_read_only_is_reported() {
        let text =
            reason(decide_after_restart(&[], |_, policy| policy.failover.read_only = ReadOnlyPrimary::DetectOnly));
        assert_eq!(text, "primary stays read-only: failover.readOnlyPrimary is DetectOnly");
        let text = reason(decide_after_restart(&[], |_, policy| policy.paused = true));
        assert_eq!(text, "primary stays read-only: the cluster is paused (spec.paused)");
        let under = |_: &mut Cluster, policy: &mut Policy| {
            policy.maintenance.insert(addr("p"));
        };
        assert_eq!(
            reason(decide_after_restart(&[], under)),
            "primary stays read-only: the server is under maintenance (spec.maintenance)"
        );
    }

    #[test]
    fn primary_stays_read_only_if_it_may_lack_transactions() {
        let more = |cluster: &mut Cluster, _: &mut Policy| {
            cluster.server("r1").observation.channels[0].received = transactions(1, 101);
        };
        assert!(reason(decide_after_restart(&[], more)).contains("r1:3306 has transactions that the primary lacks"));
        let from_primary = |cluster: &mut Cluster, _: &mut Policy| {
            let channel = cluster.server("r1").observation.channels[0].clone();
            let channel = Channel { source: Some(addr("elsewhere")), source_uuid: None, ..channel };
            cluster.server("p").observation.channels.push(channel);
        };
        assert!(reason(decide_after_restart(&[], from_primary)).contains("replicates from elsewhere"));
        let other = |cluster: &mut Cluster, _: &mut Policy| {
            let settings = &mut cluster.server("r2").observation.settings;
            (settings.read_only, settings.super_read_only) = (false, false);
        };
        assert!(reason(decide_after_restart(&[], other)).contains("r2:3306, is writable"));
        let no_gtids = |cluster: &mut Cluster, _: &mut Policy| {
            cluster.server("p").observation.settings.gtid_mode = GtidMode::Off;
        };
        assert!(reason(decide_after_restart(&[], no_gtids)).contains("without GTIDs"));
        let rebuilt = |_: &mut Cluster, policy: &mut Policy| {
            policy.rebuilding.insert(addr("r2"));
        };
        let message = reason(decide_after_restart(&[], rebuilt));
        assert!(
            message.contains("no usable probe of r2:3306"),
            "a server that is being rebuilt proves nothing: {message}"
        );
        let elsewhere = |cluster: &mut Cluster, _: &mut Policy| {
            let channel = &mut cluster.server("r2").observation.channels[0];
            (channel.source, channel.source_uuid) = (Some(addr("elsewhere")), None);
        };
        assert!(
            reason(decide_after_restart(&[], elsewhere))
                .contains("r2:3306 replicates from a source that does not lead to the primary")
        );
    }

    /// With one required ACK, either replica may have sent it, so both must respond. With two required ACKs, one
    /// replica is enough for the proof but not for a commit.
    #[test]
    fn quorum_of_semi_sync_replicas_must_respond() {
        let unreachable = |cluster: &mut Cluster, _: &mut Policy| cluster.fail("r2", FailureKind::Refused);
        assert_eq!(
            reason(decide_after_restart(&[], unreachable)),
            "primary stays read-only: no usable probe of r2:3306, which may have transactions that the primary lacks"
        );
        assert!(
            reason(decide_after_restart_with(2, 2, &[], unreachable))
                .contains("need ACKs from 2 semi-sync replicas, and only 1 respond")
        );
        assert!(is_due(decide_after_restart_with(2, 3, &[], unreachable)));
        let asynchronous = |cluster: &mut Cluster, policy: &mut Policy| {
            cluster.server("p").observation.semi_sync.source = None;
            unreachable(cluster, policy);
        };
        assert!(reason(decide_after_restart_with(1, 2, &[], asynchronous)).contains("no usable probe of r2:3306"));
        let no_semi_sync = |cluster: &mut Cluster, _: &mut Policy| {
            cluster.server("p").observation.semi_sync.source.as_mut().unwrap().enabled = false;
        };
        assert!(
            reason(decide_after_restart(&[], no_semi_sync))
                .contains("semi-sync ACKs before the primary became read-only")
        );
        let stale_probe = |cluster: &mut Cluster, _: &mut Policy| cluster.server("r1").looked_at = false;
        assert!(
            reason(decide_after_restart(&[], stale_probe)).contains("no usable probe of r1:3306"),
            "the probe predates the change to read-only"
        );
    }

    #[test]
    fn briefly_read_only_primary_is_left_alone() {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
        policy.failover.read_only = ReadOnlyPrimary::Automatic;
        cluster.server("p").observation.settings.read_only = true;
        for _ in 0..3 {
            let snapshot = cluster.look();
            assert_eq!(find(&snapshot, &policy, &analyse(&snapshot, &policy), &[], false), None);
            cluster.advance(900);
        }
    }
}
