//! Pre-checks of a switchover, which run before any server is changed.
//!
//! Failed checks are repeated for a while, because their cause may be temporary. The check for statements that would
//! block all clients runs again when writes are blocked ([`crate::model::action::Action::BlockWrites`]).

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::{
    candidate::{NEWER_THAN_MOST, cannot_follow, errant_reason, other_owner},
    recovery::{Outcome, Recovery, StepRecord, Verdict},
};
use crate::{
    maintain::{operation::unmovable, semi_sync::selection},
    model::{
        action::Action,
        durability::Durability,
        id::ServerAddr,
        observation::{Administrators, Channel, Holder, Observation},
        policy::{DataLoss, Mode, Policy},
        snapshot::{Reach, ServerState, Snapshot},
        version::Flavor,
    },
    report::readiness,
};

/// Maximum replication lag of the switchover target (the server to promote), in seconds. More lag would prolong the
/// write outage.
const LAG_S: u64 = 3;
/// Time waiting for a semi-sync ACK after which commits count as hung, in milliseconds.
const HANG_MS: u64 = 2000;
/// Name of the pre-check that no failover, `MysqlOperation` or other switchover is running.
pub const IDLE: &str = "NothingElseUnderWay";
/// Name of the pre-check that the switchover target replicates from the primary.
const REPLICATES: &str = "TargetReplicates";

/// Options of a switchover request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SwitchoverOptions {
    /// Whether to run only the pre-checks, without switching over.
    pub dry_run: bool,
    /// Maximum time for which writes may be blocked, in milliseconds.
    pub max_block_ms: u64,
    /// Time for which failed pre-checks are repeated, in milliseconds.
    pub patience_ms: u64,
}

/// Result of one pre-check of a switchover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// Machine-readable name of the pre-check, such as `PrimaryHealthy`.
    pub name: &'static str,
    /// Whether the check passed.
    pub passed: bool,
    /// Description of the finding.
    pub detail: String,
}

/// Results of all pre-checks of a switchover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// Current primary; `None` if it is unknown.
    pub from: Option<ServerAddr>,
    /// Server that would be promoted; `None` if no server is eligible.
    pub to: Option<ServerAddr>,
    /// All checks, in the order in which they ran.
    pub checks: Vec<Check>,
    /// Whether the failed checks will be repeated until the deadline.
    pub waits: bool,
}

impl Checked {
    /// Returns a result in which `check` failed for `reason` and no other check ran.
    pub fn refused(check: &'static str, reason: &str) -> Self {
        let checks = vec![result(check, Err(reason.to_owned()))];
        Self { from: None, to: None, checks, waits: false }
    }

    /// Returns the failed pre-check for a switchover target that could not be repointed to the primary.
    pub fn unmoved(to: &ServerAddr, reason: &str) -> Self {
        let why = format!("failed to repoint {to} to the primary: {reason}");
        Self { to: Some(to.clone()), ..Self::refused(REPLICATES, &why) }
    }

    /// Returns the primary and the server to promote, if all pre-checks passed.
    pub fn servers(&self) -> Option<(&ServerAddr, &ServerAddr)> {
        let passed = self.checks.iter().all(|check| check.passed);
        self.from.as_ref().zip(self.to.as_ref()).filter(|_| passed)
    }

    /// Returns the details of the failed checks as one message.
    pub fn objections(&self) -> String {
        let failed = self.checks.iter().filter(|check| !check.passed).map(|check| check.detail.as_str());
        let mut failed: Vec<_> = failed.collect();
        // A more specific pre-check may repeat the switchover target's exclusion reason. Both take the text from
        // `failover::candidate`.
        failed.dedup();
        failed.join("; ")
    }
}

/// Runs all pre-checks of a switchover. `wanted` is the server that the user asked to promote, if any. Returns `None`
/// if more probes are needed first.
///
/// The caller ensures that no failover, `MysqlOperation` or other switchover is running.
pub fn check(wanted: Option<&ServerAddr>, snapshot: &Snapshot, policy: &Policy) -> Option<Checked> {
    if snapshot.servers.values().any(|state| state.reach() == Reach::Unknown) {
        return None;
    }
    let idle = "no failover, operation or other switchover is running".to_owned();
    let mut checks = vec![result(IDLE, Ok(idle))];
    let Some(from) = snapshot.primary.as_ref() else {
        checks.push(result("PrimaryHealthy", Err("Baton has not identified a primary".to_owned())));
        return Some(Checked { from: None, to: None, checks, waits: false });
    };
    checks.push(result("PrimaryHealthy", healthy(snapshot, from)));
    if let Some(seen) = snapshot.servers.get(from).and_then(ServerState::answering) {
        let holders = seen.holders.as_ref().filter(|_| !seen.setup.pending)?;
        let stops = no_administrators(from, seen, policy).and_then(|()| writes_can_stop(from, holders));
        checks.push(result("WritesCanStop", stops));
    }
    let chosen = choose(wanted, snapshot, policy, from);
    let to = chosen.as_ref().ok().cloned();
    checks.push(result("TargetEligible", chosen.map(|to| format!("{to} can be promoted"))));
    // Run the remaining pre-checks even if the requested server cannot be promoted, so that the user sees all problems
    // at once.
    checks.extend(to.as_ref().or(wanted).and_then(|to| fit(snapshot, policy, from, to)).into_iter().flatten());
    Some(Checked { from: Some(from.clone()), to, checks, waits: false })
}

/// Runs the pre-checks for a switchover target that replicates through another replica, as if it had been repointed to
/// the primary. Returns `None` if `wanted` is not such an indirect replica.
pub(crate) fn check_moved(wanted: &ServerAddr, snapshot: &Snapshot, policy: &Policy) -> Option<Checked> {
    let from = snapshot.primary.as_ref().filter(|from| *from != wanted)?;
    let [channel] = snapshot.answering(wanted)?.channels.as_slice() else { return None };
    let above = snapshot.source_of(channel).filter(|above| *above != from && snapshot.leads_to(above, from))?;
    let mut moved = snapshot.clone();
    for channel in &mut moved.servers.get_mut(wanted)?.last.as_mut()?.channels {
        (channel.source, channel.source_uuid) = (Some(from.clone()), None);
    }
    let mut checked = check(Some(wanted), &moved, policy)?;
    if let Some(replicates) = checked.checks.iter_mut().find(|check| check.name == REPLICATES && check.passed) {
        let found = match unmovable(wanted, snapshot, policy) {
            None => Ok(format!("{wanted} replicates from {above}, and would first be repointed to the primary {from}")),
            Some(reason) => {
                Err(format!("{wanted} replicates from {above} and cannot be repointed to the primary {from}: {reason}"))
            }
        };
        *replicates = result(REPLICATES, found);
    }
    Some(checked)
}

/// Returns how long a switchover blocked writes, in milliseconds. Returns `None` if they were never blocked or still
/// are.
pub fn write_block_ms(recovery: &Recovery) -> Option<u64> {
    let mut steps = recovery.steps.iter();
    let blocked = steps.find(|step| step.step == Action::BlockWrites.name() && step.outcome == Outcome::Done)?;
    let opened = |step: &&StepRecord| step.step == Action::Unfence.name() && step.outcome == Outcome::Done;
    let opened = steps.find(opened)?;
    Some(opened.started_ms.saturating_add(opened.took_ms).saturating_sub(blocked.started_ms))
}

fn result(name: &'static str, found: Result<String, String>) -> Check {
    let passed = found.is_ok();
    Check { name, passed, detail: found.unwrap_or_else(|reason| reason) }
}

fn healthy(snapshot: &Snapshot, from: &ServerAddr) -> Result<String, String> {
    let state = snapshot.servers.get(from);
    let Some((state, seen)) = state.and_then(|state| Some((state, state.answering()?))) else {
        return Err(format!("the primary {from} does not respond"));
    };
    let hangs = state.stall.is_some_and(|stall| stall.is_sure(seen.at))
        || state.stuck_since.is_some_and(|since| seen.at.since_ms(since) >= HANG_MS);
    match () {
        () if !seen.settings.writable() => Err(format!("the primary {from} is not writable")),
        () if hangs => Err(format!("commits on the primary {from} are hanging")),
        () => Ok(format!("the primary {from} is writable")),
    }
}

/// Checks that no account could go on writing to the old primary. Only `super_read_only` stops administrators and
/// their scheduled events.
fn no_administrators(from: &ServerAddr, seen: &Observation, policy: &Policy) -> Result<(), String> {
    let (privilege, table) = match seen.identity.version.flavor {
        Flavor::MariaDb => ("READ_ONLY ADMIN", "mysql.global_priv"),
        Flavor::MySql => ("SUPER", "mysql.user"),
    };
    let keeps_events = seen.setup.events.scheduler
        && !seen.setup.optional_rights.is_empty()
        && !seen.identity.version.has_super_read_only();
    let problem = match &seen.setup.administrators {
        _ if policy.failover.data_loss == Some(DataLoss::Accept) => return Ok(()),
        Administrators::Listed(accounts) if accounts.is_empty() && keeps_events => format!(
            "read_only would not stop scheduled events from writing to {from} after the switchover; so that Baton can \
             disable them, grant its account {} ON *.*",
            seen.setup.optional_rights.join(", ")
        ),
        Administrators::Listed(accounts) if accounts.is_empty() => return Ok(()),
        Administrators::Listed(accounts) => format!(
            "read_only would not stop these accounts from writing to {from} after the switchover; run REVOKE \
             {privilege} ON *.* FROM {}",
            accounts.join(", ")
        ),
        Administrators::Unreadable => format!(
            "Baton cannot check which accounts could write to {from} after the switchover; grant its account SELECT ON \
             {table}"
        ),
    };
    Err(format!("{problem}, or set failover.dataLoss to Accept"))
}

/// Checks that no long-running statement or table lock would delay `read_only`, which would block all clients. An open
/// transaction does not fail the check, but the detail warns that it would be rolled back.
fn writes_can_stop(from: &ServerAddr, holders: &[Holder]) -> Result<String, String> {
    if let Some(holder) = holders.iter().find(|holder| holder.blocks()) {
        return Err(format!("{from}: {holder}"));
    }
    let at_once = format!("no statement or lock would delay making {from} read-only");
    let lost: Vec<_> = holders.iter().map(ToString::to_string).collect();
    Ok(if lost.is_empty() { at_once } else { format!("{at_once}, but {}", lost.join("; ")) })
}

/// Returns the target of the switchover: the requested server, or else the one that a failover would promote.
pub fn choose(
    wanted: Option<&ServerAddr>,
    snapshot: &Snapshot,
    policy: &Policy,
    from: &ServerAddr,
) -> Result<ServerAddr, String> {
    // Pausing and `failover.mode` restrict only automatic actions. Maintenance of the primary is a usual reason for a
    // switchover.
    let mut unrestricted = policy.clone();
    (unrestricted.paused, unrestricted.failover.mode) = (false, Mode::Automatic);
    unrestricted.maintenance.remove(from);
    let candidates = readiness::assess(snapshot, Some(from), &unrestricted, None).candidates;
    let Some(wanted) = wanted else {
        let best = candidates.iter().filter(|listed| listed.verdict != Verdict::Excluded);
        let best = best.min_by_key(|listed| listed.verdict);
        return best
            .map(|listed| listed.server.clone())
            .ok_or_else(|| "no replica is eligible for promotion".to_owned());
    };
    match candidates.iter().find(|listed| listed.server == *wanted) {
        _ if wanted == from => Err(format!("{wanted} is already the primary")),
        _ if !snapshot.servers.contains_key(wanted) => Err(format!("{wanted} is not a server of this cluster")),
        None => Err(format!("{wanted} does not replicate directly from the primary {from}")),
        Some(listed) if listed.verdict == Verdict::Excluded => Err(format!("{wanted}: {}", listed.reason)),
        Some(_) => Ok(wanted.clone()),
    }
}

/// Runs the pre-checks on the switchover target other than its eligibility. Returns `None` if it is unreachable or does
/// not replicate directly from the primary.
fn fit(snapshot: &Snapshot, policy: &Policy, from: &ServerAddr, to: &ServerAddr) -> Option<Vec<Check>> {
    let state = snapshot.servers.get(to)?;
    let seen = state.answering()?;
    let channel = seen.channels.iter().find(|channel| snapshot.source_of(channel) == Some(from))?;
    let runs = channel.replicates();
    let replicates = match runs {
        true => Ok(format!("{to} replicates from {from}")),
        false => Err(format!("replication on {to} is not running")),
    };
    let checks = [
        Some(result("TargetHasNoErrantTransactions", no_errant_transactions(snapshot, from, (to, state)))),
        Some(result("VersionsMatch", versions(snapshot, from, (to, seen)))),
        Some(result(REPLICATES, replicates)),
        runs.then(|| result("TargetCaughtUp", caught_up(to, channel))),
        seen.setup
            .lock
            .filter(|lock| lock.blocks_commits())
            .map(|lock| result("TargetCanCommit", Err(format!("{to}: {lock}")))),
        snapshot.other_owner().map(|(server, connection)| result("ClusterOwned", Err(other_owner(server, connection)))),
        Some(result("EnoughAckers", enough_semi_sync_replicas(snapshot, policy, from, (to, seen)))),
        Some(result("ReplicationAccount", Ok(replication_account(snapshot, policy, from, to)))),
    ];
    Some(checks.into_iter().flatten().collect())
}

fn no_errant_transactions(
    snapshot: &Snapshot,
    from: &ServerAddr,
    (to, state): (&ServerAddr, &ServerState),
) -> Result<String, String> {
    // A transaction that the primary is still committing may appear on the replica first.
    let committing = snapshot.last(from).map(|seen| seen.originated(&state.errant)).unwrap_or_default();
    match state.errant.subtract(&committing).count() {
        0 => Ok(format!("{to} has no errant transactions that the primary {from} lacks")),
        count => Err(format!("{to}: {}", errant_reason(count))),
    }
}

/// Checks that most replicas could replicate from the switchover target, given their versions. During an upgrade some
/// cannot, and the check's message names them.
fn versions(snapshot: &Snapshot, from: &ServerAddr, (to, seen): (&ServerAddr, &Observation)) -> Result<String, String> {
    let older = |other: &Observation| other.identity.version.series() < seen.identity.version.series();
    let replicas = snapshot.replicas_of(from).into_iter().filter(|(addr, _)| *addr != to);
    let replicas: Vec<_> = replicas.filter_map(|(addr, state)| Some((addr, state.answering()?))).collect();
    if replicas.iter().filter(|(_, other)| older(other)).count() * 2 > replicas.len() {
        return Err(format!("{to}: {NEWER_THAN_MOST}"));
    }
    let all = replicas.into_iter().chain(snapshot.last(from).map(|seen| (from, seen)));
    let left: Vec<_> = all.filter(|(_, other)| older(other)).map(|(addr, _)| addr.to_string()).collect();
    Ok(match left.is_empty() {
        true => format!("no other server runs an older version than {to}"),
        false => format!("{} will not be able to replicate from {to}, which runs a newer version", left.join(", ")),
    })
}

/// Describes whether the old primary has a replication account to connect to the new one.
///
/// A missing account, like an older version, does not prevent the switchover. The server may be about to be removed,
/// and it rejoins as soon as an account is available.
fn replication_account(snapshot: &Snapshot, policy: &Policy, from: &ServerAddr, to: &ServerAddr) -> String {
    match snapshot.has_account(from, policy.replication_account) {
        true => format!("{from} has a replication account with which it can replicate from {to}"),
        false => format!(
            "{from} has no replication account, and will not replicate from {to} until you add replication-username \
             and replication-password to the Secret or Baton can read an account from a replica"
        ),
    }
}

/// Checks that the switchover target's lag is small enough to catch up right after writes are blocked.
fn caught_up(to: &ServerAddr, channel: &Channel) -> Result<String, String> {
    match channel.seconds_behind {
        Some(lag_s) if lag_s <= LAG_S => Ok(format!("the replication lag of {to} is at most {LAG_S} s")),
        Some(_) => Err(format!("the replication lag of {to} is more than {LAG_S} s")),
        None => Err(format!("the replication lag of {to} is unknown (Seconds_Behind_Source is NULL)")),
    }
}

/// Checks that the switchover target has the semi-sync source plugin, and that enough servers can send it ACKs. The old
/// primary counts only if Baton manages semi-sync and the target is its only replica.
fn enough_semi_sync_replicas(
    snapshot: &Snapshot,
    policy: &Policy,
    from: &ServerAddr,
    (to, next): (&ServerAddr, &Observation),
) -> Result<String, String> {
    if policy.may_run_alone() {
        return Ok(format!("{to} becomes writable at once, and semi-sync is enabled when a replica can send ACKs"));
    }
    let durability = Durability::found(snapshot, from);
    let can = |(addr, seen): &(&ServerAddr, &Observation)| {
        let follows = cannot_follow(seen, next, &next.total().union(&seen.total())).is_none();
        *addr != to && policy.exclusion_reason(addr).is_none() && seen.semi_sync.replica_enabled.is_some() && follows
    };
    let replicas = snapshot.replicas_of(from).into_iter().filter_map(|(addr, state)| Some((addr, state.answering()?)));
    let others: BTreeMap<_, _> = replicas.filter(can).collect();
    let (needed, able) = match policy.semi_sync.map(|spec| spec.on(next.identity.version)) {
        // If Baton manages semi-sync, only the semi-sync replicas that it selects for the new primary will send ACKs.
        Some(spec) if durability.wait_count > 0 => {
            let choice = selection::choose((to, next), &others, &durability.ackers, policy, spec);
            let alone = snapshot.servers.len() == 2 && snapshot.has_account(from, policy.replication_account);
            let old = snapshot.last(from).filter(|_| alone);
            let takes_over = old.is_some_and(|old| selection::can_swap((from, old), (to, next), policy));
            (spec.acks, choice.ackers.len() + usize::from(takes_over))
        }
        _ => (durability.wait_count, others.keys().filter(|addr| durability.ackers.contains(**addr)).count()),
    };
    let enough = u32::try_from(able).unwrap_or(u32::MAX) >= needed;
    match needed {
        0 => Ok("replication is asynchronous, so no semi-sync replica is needed".to_owned()),
        _ if !enough => {
            Err(format!("too few replicas could send semi-sync ACKs to {to} (required: {needed}, available: {able})"))
        }
        _ if next.semi_sync.source.is_none() => Err(format!("the semi-sync source plugin is not loaded on {to}")),
        _ => Ok(format!("enough replicas can send semi-sync ACKs (required: {needed}, available: {able})")),
    }
}
