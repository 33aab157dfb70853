//! Decides whether a quarantined server may be overwritten with a clone of another server, chooses the donor, and
//! tracks the progress (design.md, "Rebuilding"). A rebuild permanently discards the server's data, so any uncertainty
//! prevents it.
//!
//! The decision uses probes made for this purpose, with the primary probed last. The server itself checks the
//! preconditions again at the moment when the clone starts.

pub mod donor;
mod progress;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

pub use self::progress::{CloneProgress, Copying, clone_progress};
use crate::{
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::Observation,
        policy::{OldPrimary, Policy},
        quarantine::{Acknowledged, Quarantined},
        snapshot::extra,
        version::Flavor,
    },
    rules::{Rule, holds},
};

/// The persisted rebuild status of one server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebuild {
    /// Current state of the rebuild.
    pub state: State,
    /// The server whose data is cloned.
    pub donor: Option<ServerAddr>,
    /// `server_uuid` of the server that is rebuilt.
    pub uuid: Option<String>,
    /// The server's errant transactions, which are exported and then discarded.
    pub extra: Option<GtidSet>,
    /// Start time of the rebuild, or `None` if the server has not been changed.
    pub began: Option<Timestamp>,
    /// The reason why the rebuild waits or failed. May be empty.
    pub message: String,
}

/// The state of a rebuild.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The rebuild has not started, because a precondition does not hold.
    Waiting,
    /// The server is being overwritten, or is about to be.
    Running,
    /// The rebuild needs manual intervention.
    Failed,
}

impl Rebuild {
    /// Returns the status of a rebuild that starts at `wall_ms`, in milliseconds since the Unix epoch. The time is
    /// truncated to seconds, as the API server stores it, so that a later compare-and-swap finds an equal value.
    pub fn running(plan: &Plan, wall_ms: u64) -> Self {
        Self {
            state: State::Running,
            donor: Some(plan.donor.clone()),
            uuid: Some(plan.uuid.clone()),
            extra: Some(plan.extra.clone()),
            began: i64::try_from(wall_ms / 1000).ok().and_then(|second| Timestamp::from_second(second).ok()),
            message: plan.note.clone(),
        }
    }

    /// Returns the status of a rebuild that was refused before any change.
    pub fn refused(refusal: &Refusal) -> Self {
        let (state, message) = match refusal {
            Refusal::Waits(reason) | Refusal::Doubt(reason) => (State::Waiting, reason.clone()),
            Refusal::Unfit(reason) => (State::Failed, reason.clone()),
        };
        Self { state, donor: None, uuid: None, extra: None, began: None, message }
    }

    /// Returns whether the rebuild failed after it began. The server may have lost its data, and a user must decide how
    /// to proceed.
    pub fn stuck(&self) -> bool {
        self.state == State::Failed && self.began.is_some()
    }

    /// Returns whether the server must not be used for anything else, because its data is or may be gone.
    pub fn unusable(&self) -> bool {
        self.state == State::Running || self.stuck()
    }
}

/// The reason why a server is not rebuilt now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// A precondition does not hold. It may or may not come to hold by itself.
    Waits(String),
    /// A user must change the configuration of a server. An instance is replaced instead.
    Unfit(String),
    /// The errant transactions may have been confirmed to clients, so the server is never rebuilt automatically.
    Doubt(String),
}

fn waits(reason: impl Into<String>) -> Refusal {
    Refusal::Waits(reason.into())
}

/// A server's properties that matter for `CLONE`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Facts {
    /// Whether the clone plugin is loaded and active.
    pub plugin: bool,
    /// Whether the server's own configuration has kept `super_read_only` on since it started.
    pub closed_since_start: bool,
    /// Whether Baton's account has set semi-sync, and was the last to set each variable of it and of read-only mode.
    pub set_only_by_baton: bool,
    /// Whether `binlog-do-db` or `binlog-ignore-db` is set.
    pub binlog_filtered: bool,
    /// Whether the server blocks DDL while it is a donor (`clone_block_ddl`).
    pub blocks_ddl: bool,
    /// Whether the server is the donor of another clone, such as a backup. MySQL serves one at a time.
    pub is_donor: bool,
    /// Whether the server has a transaction without a session: a prepared XA transaction, or one that awaits its rollback.
    pub has_prepared_xa: bool,
    /// Settings that must be equal on the donor and the recipient, by name.
    pub alike: BTreeMap<String, String>,
    /// Global privileges of Baton's account.
    pub rights: BTreeSet<String>,
    /// Baton's account in the form that `GRANT` takes.
    pub account: String,
    /// Whether the server has a CA (`ssl_ca`) for verifying the donor's certificate.
    pub checks_certificates: bool,
    /// A non-InnoDB table that a clone would leave empty, if Baton's account can see one.
    pub foreign: Option<String>,
    /// Whether the process that wrote the errant transactions was, or may have been, shut down gracefully. A graceful
    /// shutdown confirms commits that still wait for an ACK (M1).
    pub stopped: bool,
}

/// The result of probing one server for a rebuild.
#[derive(Debug, Clone, PartialEq)]
pub struct CloneProbe {
    /// The result of an ordinary probe of the server.
    pub observation: Observation,
    /// The properties that matter for `CLONE`.
    pub facts: Facts,
}

/// The inputs for a rebuild decision.
#[derive(Debug)]
pub struct DecisionInputs<'a> {
    /// The cluster's validated spec.
    pub policy: &'a Policy,
    /// The quarantined server.
    pub one: &'a Quarantined,
    /// From the `MysqlFailover` record: the old primary's `server_uuid`, and the new primary's GTID set at its
    /// promotion.
    pub replaced: Option<(&'a str, &'a GtidSet)>,
    /// Whether exactly the server's current errant transactions have been exported.
    pub saved: bool,
    /// Whether a rebuild of the server has already been started since the failover that replaced it.
    pub rebuilt: bool,
    /// Whether a replication account is available.
    pub account: bool,
    /// Name of a failover that is running or requested.
    pub open: Option<&'a str>,
    /// The primary, and whether it is known to be writable.
    pub primary: Option<(&'a ServerAddr, bool)>,
    /// The persisted semi-sync replicas.
    pub ackers: &'a BTreeSet<ServerAddr>,
    /// The result of the dedicated probe of each server in the cluster.
    pub probe_results: &'a BTreeMap<ServerAddr, Result<CloneProbe, String>>,
    /// Whether `spec.tls` requires verifying server certificates.
    pub verify: bool,
}

/// An approved rebuild.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The server that is overwritten.
    pub recipient: ServerAddr,
    /// `server_uuid` of the recipient.
    pub uuid: String,
    /// The recipient's errant transactions, which have been exported.
    pub extra: GtidSet,
    /// All transactions that the recipient may have when the clone starts.
    pub allowed: GtidSet,
    /// The server whose data is cloned.
    pub donor: ServerAddr,
    /// An explanation for users if the donor is the primary. Empty if the donor is a replica.
    pub note: String,
}

/// Privileges that Baton's account needs on the recipient.
const RECIPIENT_RIGHTS: [&str; 3] = ["CLONE_ADMIN", "SYSTEM_VARIABLES_ADMIN", "CONNECTION_ADMIN"];

/// Decides whether to rebuild the server, and from which donor.
///
/// # Errors
/// [`Refusal`] with the first precondition that fails.
pub fn plan(inputs: &DecisionInputs<'_>) -> Result<Plan, Refusal> {
    check_eligibility(inputs)?;
    let (primary_addr, primary) = primary(inputs)?;
    let entry = inputs.one;
    let recipient = probe_of(inputs, &entry.server)?;
    check_read_only(inputs, recipient)?;
    let promoted = check_identity(inputs, recipient)?;
    let errant = extra(&recipient.observation, &primary.observation)
        .ok_or_else(|| waits(format!("the primary was not probed after {}; retrying", entry.server)))?;
    let exported = entry
        .extra
        .as_ref()
        .ok_or_else(|| waits(format!("the errant transactions on {} may still grow", entry.server)))?;
    if errant != *exported || errant.is_empty() {
        return Err(waits(format!("the errant transactions on {} differ from the exported set", entry.server)));
    }
    check_relay_log(recipient, primary)?;
    if !promoted.contains(&recipient.observation.executed.subtract(&errant)) {
        return Err(Refusal::Doubt(REJOINED.to_owned()));
    }
    if recipient.facts.stopped {
        return Err(Refusal::Doubt(CLEAN_SHUTDOWN.to_owned()));
    }
    check_plugin(&entry.server, &recipient.facts)?;
    check_privileges(&entry.server, &recipient.facts, &RECIPIENT_RIGHTS, true)?;
    if inputs.verify && !recipient.facts.checks_certificates {
        return Err(Refusal::Unfit(format!(
            "spec.tls requires verifying the donor's certificate, but {} has no CA; set ssl_ca on it",
            entry.server
        )));
    }
    if recipient.facts.has_prepared_xa {
        return Err(Refusal::Unfit(format!(
            "{} has prepared XA transactions, or still rolls back others, so CLONE could not drop its tables; if \
             XA RECOVER lists any, rebuild it in an empty data directory",
            entry.server
        )));
    }
    let (donor, note) = donor::choose(inputs, recipient, (primary_addr, primary))?;
    Ok(Plan {
        recipient: entry.server.clone(),
        uuid: recipient.observation.identity.uuid.clone(),
        allowed: primary.observation.executed.union(&errant),
        extra: errant,
        donor: donor.clone(),
        note,
    })
}

/// Checks the preconditions of a rebuild that need no probe.
///
/// # Errors
/// [`Refusal::Waits`] with the first precondition that fails.
pub fn check_eligibility(inputs: &DecisionInputs<'_>) -> Result<(), Refusal> {
    let (policy, entry, server) = (inputs.policy, inputs.one, &inputs.one.server);
    let reason = match () {
        () if !policy.failover.rebuild => "spec.failover.rebuild is Never".to_owned(),
        () if policy.failover.old_primary != OldPrimary::Rejoin => {
            "a rebuild requires spec.failover.oldPrimary: Rejoin".to_owned()
        }
        () if policy.paused => "the cluster is paused (spec.paused)".to_owned(),
        () if policy.maintenance.contains(&entry.server) => format!("{server} is under maintenance"),
        () if entry.acknowledged == Acknowledged::Possible || entry.record.is_none() => {
            format!(
                "review and rebuild {server} manually, because its errant transactions may be confirmed writes: {}",
                entry.reason
            )
        }
        () if entry.version.flavor == Flavor::MariaDb => {
            format!("MariaDB has no CLONE; rebuild {server} manually (see status.quarantined[].instructions)")
        }
        () if !entry.version.has_clone() => format!(
            "MySQL before 8.0.17 has no CLONE; rebuild {server} manually (see status.quarantined[].instructions)"
        ),
        () if entry.extra.is_none() => format!("the errant transactions on {server} may still grow"),
        () if inputs.rebuilt => {
            format!("a rebuild of {server} was already attempted after this failover; rebuild it manually")
        }
        () if let Some(open) = inputs.open => format!("recovery {open} is running or requested"),
        () if !inputs.saved && holds(Rule::SavedFirst) => {
            format!("the errant transactions on {server} are not exported yet; see status.quarantined[].export")
        }
        () if inputs.ackers.contains(&entry.server) => {
            format!("{server} is still listed as a semi-sync replica in status.semiSync")
        }
        () => return Ok(()),
    };
    Err(Refusal::Waits(reason))
}

fn probe_of<'a>(inputs: &DecisionInputs<'a>, addr: &ServerAddr) -> Result<&'a CloneProbe, Refusal> {
    match inputs.probe_results.get(addr) {
        Some(Ok(seen)) => Ok(seen),
        Some(Err(reason)) => Err(waits(format!("failed to probe {addr}: {reason}"))),
        None => Err(waits(format!("{addr} has not been probed"))),
    }
}

/// Returns the primary, provided that it provably accepts and can commit writes.
fn primary<'a>(inputs: &DecisionInputs<'a>) -> Result<(&'a ServerAddr, &'a CloneProbe), Refusal> {
    let Some((addr, writable)) = inputs.primary else { return Err(waits("the primary is unknown")) };
    if *addr == inputs.one.server {
        return Err(waits(format!("{addr} is the primary, which is never rebuilt")));
    }
    if inputs.policy.maintenance.contains(addr) {
        return Err(waits(format!("the primary {addr} is under maintenance")));
    }
    let seen = probe_of(inputs, addr)?;
    if !writable || !seen.observation.settings.writable() || !seen.observation.channels.is_empty() {
        return Err(waits(format!("the primary {addr} is not writable, or is itself a replica")));
    }
    let waiting = seen.observation.semi_sync.source.as_ref().filter(|source| source.enabled);
    if waiting.is_some_and(|source| source.clients < source.wait_count) {
        return Err(waits(format!("the primary {addr} has too few semi-sync replicas to commit")));
    }
    Ok((addr, seen))
}

/// Refusal message for a server that may have confirmed commits after it was replaced.
const MAYBE_WRITABLE: &str = "super_read_only on the old primary was off at startup or has been set at runtime, \
     so the server may have confirmed writes after the failover";

const REJOINED: &str = "the old primary has gained transactions since the failover, so its errant transactions \
     may be newer, confirmed writes";

const CLEAN_SHUTDOWN: &str =
    "the old primary may have shut down cleanly, which confirms commits that still wait for a semi-sync ACK";

const NOT_RESTARTED: &str =
    "the old primary was fenced without a restart, so it is not overwritten; Baton replaces the instance";

/// Returns the refusal for a server that was made read-only at runtime.
///
/// An instance always starts read-only, so this one kept running through the failover, or a user made it writable. In
/// the first case the record still proves that its errant transactions are unconfirmed, unless a user released them.
fn refuse_fenced(inputs: &DecisionInputs<'_>, recipient: &CloneProbe) -> Refusal {
    let (observation, facts) = (&recipient.observation, &recipient.facts);
    let unchanged = inputs.replaced.zip(inputs.one.extra.as_ref()).is_some_and(|((uuid, promoted), exported)| {
        uuid == observation.identity.uuid && promoted.union(exported).contains(&observation.executed)
    });
    if inputs.policy.is_instance(&inputs.one.server) && unchanged && facts.set_only_by_baton && !facts.stopped {
        Refusal::Unfit(NOT_RESTARTED.to_owned())
    } else {
        Refusal::Doubt(MAYBE_WRITABLE.to_owned())
    }
}

/// Checks that the recipient has been read-only since it started, has no waiting commits and applies nothing. Also
/// checks that its version is unchanged and its binary log is unfiltered.
fn check_read_only(inputs: &DecisionInputs<'_>, recipient: &CloneProbe) -> Result<(), Refusal> {
    let (server, probe) = (&inputs.one.server, &recipient.observation);
    let commits_wait = probe.semi_sync.source.as_ref().is_some_and(|source| source.waiting > 0);
    let applies = probe.channels.iter().any(|channel| channel.applier_running);
    match () {
        () if probe.identity.version != inputs.one.version => {
            Err(waits(format!("the MySQL version of {server} has changed")))
        }
        () if !probe.settings.read_only || !probe.settings.super_read_only => {
            Err(waits(format!("super_read_only is off on {server}")))
        }
        () if !recipient.facts.closed_since_start => Err(refuse_fenced(inputs, recipient)),
        () if recipient.facts.binlog_filtered => Err(waits(format!(
            "{server} filters its binary log (binlog-do-db, binlog-ignore-db), so the export may be incomplete"
        ))),
        () if commits_wait => Err(waits(format!("commits on {server} still wait for semi-sync ACKs"))),
        () if applies => Err(waits(format!("the applier thread is running on {server}"))),
        () => Ok(()),
    }
}

/// Checks that the recipient is the server that the failover replaced, has no replicas, and is not known under a second
/// address. Returns the new primary's GTID set at its promotion.
fn check_identity<'a>(inputs: &DecisionInputs<'a>, recipient: &CloneProbe) -> Result<&'a GtidSet, Refusal> {
    let (server, uuid) = (&inputs.one.server, &recipient.observation.identity.uuid);
    let replaced = inputs.replaced.filter(|(replaced, _)| !uuid.is_empty() && replaced == uuid);
    let Some((_, promoted)) = replaced else {
        return Err(waits(format!("the MysqlFailover does not identify {server} (by server_uuid) as the old primary")));
    };
    if let Some(replica) = recipient.observation.downstream.first() {
        return Err(waits(format!("{} replicates from {server} or reads its binary logs", replica.host)));
    }
    for (addr, probe) in inputs.probe_results.iter().filter(|(addr, _)| **addr != inputs.one.server) {
        let Ok(seen) = probe else { continue };
        if seen.observation.identity.uuid == *uuid {
            return Err(waits(format!("{addr} has the same server_uuid as the server to rebuild")));
        }
        let from = |channel: &crate::model::observation::Channel| {
            channel.source.as_ref() == Some(&inputs.one.server) || channel.source_uuid.as_ref() == Some(uuid)
        };
        if seen.observation.channels.iter().any(from) {
            return Err(waits(format!("{addr} replicates from {server}")));
        }
    }
    Ok(promoted)
}

/// Checks that the recipient's relay log, which a clone also discards, has no transaction beyond those executed on the
/// recipient or the primary.
fn check_relay_log(recipient: &CloneProbe, primary: &CloneProbe) -> Result<(), Refusal> {
    let known = recipient.observation.executed.union(&primary.observation.executed);
    let lost = recipient.observation.channels.iter().any(|channel| !known.contains(&channel.received));
    if lost { Err(waits("the old primary's relay log has transactions that the primary lacks")) } else { Ok(()) }
}

/// Checks that the clone plugin is loaded. Baton never installs it, because `INSTALL PLUGIN` needs a writable server.
fn check_plugin(addr: &ServerAddr, facts: &Facts) -> Result<(), Refusal> {
    if facts.plugin {
        return Ok(());
    }
    Err(Refusal::Unfit(format!(
        "the clone plugin is not loaded on {addr}; set plugin-load-add = mysql_clone.so and restart it, or on a \
         writable server run INSTALL PLUGIN clone SONAME 'mysql_clone.so'"
    )))
}

/// Checks the privileges of Baton's account. The refusal includes the `GRANT` statement to run. `detached` means that
/// the server no longer replicates from the primary, so a `GRANT` there would not reach it.
fn check_privileges(addr: &ServerAddr, facts: &Facts, rights: &[&str], detached: bool) -> Result<(), Refusal> {
    let missing: Vec<_> = rights.iter().filter(|right| !facts.rights.contains(**right)).copied().collect();
    if missing.is_empty() {
        return Ok(());
    }
    let grant = format!("GRANT {} ON *.* TO {}", missing.join(", "), facts.account);
    let how = if detached {
        format!(
            "rebuild it manually, because it no longer replicates and must stay read-only; next time, run \
             {grant} on all servers before the failover"
        )
    } else {
        format!("run {grant} on the primary")
    };
    Err(Refusal::Unfit(format!("Baton's account lacks privileges on {addr}; {how}")))
}

#[cfg(test)]
mod tests;
