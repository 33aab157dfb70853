//! Chooses the donor for a rebuild: an up-to-date replica of the primary that has no errant transactions and can be
//! cloned. The primary is used only if no replica qualifies, because cloning loads the donor's disk and network.

use super::{CloneProbe, DecisionInputs, Facts, Refusal, check_plugin, check_privileges, waits};
use crate::model::{
    id::ServerAddr,
    observation::{Channel, Observation},
    snapshot::extra,
    version::Version,
};

/// Maximum replication lag of a clone donor, in seconds.
const LAG_S_MAX: u64 = 10;

/// Privileges that Baton's account needs on the donor.
const DONOR_RIGHTS: [&str; 1] = ["BACKUP_ADMIN"];

/// Returns the server to clone from, with an explanation if it is the primary.
pub(super) fn choose<'a>(
    inputs: &DecisionInputs<'a>,
    recipient: &CloneProbe,
    (primary_addr, primary): (&'a ServerAddr, &'a CloneProbe),
) -> Result<(&'a ServerAddr, String), Refusal> {
    let (mut eligible, mut reasons) = (Vec::new(), Vec::new());
    for (addr, probe) in
        inputs.probe_results.iter().filter(|(addr, _)| *addr != primary_addr && **addr != inputs.one.server)
    {
        let obstacle = match probe {
            Ok(seen) => match check_replica(inputs, addr, seen, (primary_addr, primary)) {
                Ok(lag_s) => match check_compatibility(addr, seen, recipient, primary) {
                    Ok(()) => {
                        eligible.push((inputs.ackers.contains(addr), lag_s, addr));
                        continue;
                    }
                    Err(obstacle) => obstacle,
                },
                Err(reason) => waits(reason),
            },
            Err(reason) => waits(format!("probe failed: {reason}")),
        };
        reasons.push((addr, obstacle));
    }
    // Prefer a replica that sends no semi-sync ACKs, to keep the load of the clone away from commits.
    if let Some((.., addr)) = eligible.into_iter().min() {
        return Ok((addr, String::new()));
    }
    let describe = |(addr, obstacle): &(&ServerAddr, Refusal)| match obstacle {
        Refusal::Waits(reason) | Refusal::Unfit(reason) | Refusal::Doubt(reason) => format!("{addr}: {reason}"),
    };
    let obstacles: Vec<_> = reasons.iter().map(describe).collect();
    let none = if obstacles.is_empty() { "the cluster has no other replica".to_owned() } else { obstacles.join("; ") };
    // A clone of the primary has no replication channel, and so no stored account to replicate with.
    if !inputs.account {
        return Err(waits(format!(
            "no replica can be the donor ({none}), and a clone of the primary needs a replication account; set \
             replication-username in the credentials Secret"
        )));
    }
    // A privilege that is missing on the replicas is missing on the primary too, so this check reports it first.
    check_compatibility(primary_addr, primary, recipient, primary)?;
    Ok((primary_addr, format!("cloning the primary, because no replica can be the donor: {none}")))
}

/// Checks that a server is a healthy, unfiltered, direct replica of the primary without errant transactions. Returns
/// its lag in seconds.
fn check_replica(
    inputs: &DecisionInputs<'_>,
    addr: &ServerAddr,
    seen: &CloneProbe,
    (primary_addr, primary): (&ServerAddr, &CloneProbe),
) -> Result<u64, String> {
    let probe = &seen.observation;
    if let Some(reason) = inputs.policy.exclusion_reason(addr) {
        return Err(reason.to_owned());
    }
    let [channel] = probe.channels.as_slice() else { return Err("not exactly one replication channel".to_owned()) };
    let follows =
        channel.source.as_ref() == Some(primary_addr) || channel.source_uuid.as_deref() == Some(uuid(primary));
    let reason = match () {
        () if probe.identity.uuid == uuid(primary) => "same server_uuid as the primary",
        () if !follows || channel.source_uuid.as_deref() != Some(uuid(primary)) => {
            "not a direct replica of the primary"
        }
        () if !probe.outside.channels.is_empty() => "replication channel from outside the cluster",
        () if !channel.replicates() => "receiver thread or applier thread is not running",
        () if !channel.auto_position => "GTID auto-positioning is off",
        () if channel.filtered => "replication is filtered",
        () if channel.delay_s > 0 => "replication is delayed",
        () if !probe.settings.read_only => "read_only is off",
        () if !extra(probe, &primary.observation).is_some_and(|errant| errant.is_empty()) => "errant transactions",
        () if lags(channel) => "replication lag is unknown or too high",
        () => return Ok(channel.seconds_behind.unwrap_or_default()),
    };
    Err(reason.to_owned())
}

fn uuid(seen: &CloneProbe) -> &str {
    &seen.observation.identity.uuid
}

fn lags(channel: &Channel) -> bool {
    channel.seconds_behind.is_none_or(|lag_s| lag_s > LAG_S_MAX)
}

/// Checks that the donor can be cloned to the recipient, and that the recipient could then replicate from the primary.
fn check_compatibility(
    addr: &ServerAddr,
    donor: &CloneProbe,
    recipient: &CloneProbe,
    primary: &CloneProbe,
) -> Result<(), Refusal> {
    let (probe, version) = (&donor.observation, recipient.observation.identity.version);
    if addr.host().contains(':') {
        return Err(waits(format!("{addr} is an IPv6 address, which CLONE does not support")));
    }
    if probe.identity.uuid == recipient.observation.identity.uuid {
        return Err(waits(format!("{addr} has the same server_uuid as the server to rebuild")));
    }
    if !can_clone(probe.identity.version, version) {
        return Err(waits(format!("cannot clone {addr} (MySQL {}) to MySQL {version}", probe.identity.version)));
    }
    if donor.facts.blocks_ddl {
        return Err(waits(format!("{addr} would block DDL during the clone; set clone_block_ddl = OFF")));
    }
    if donor.facts.is_donor {
        return Err(waits(format!("{addr} is the donor of a backup or of another clone")));
    }
    if let Some(what) = differs(&donor.facts, &recipient.facts) {
        return Err(waits(format!("{what} differs between {addr} and the server to rebuild")));
    }
    if let Some(table) = &donor.facts.foreign {
        return Err(Refusal::Unfit(format!(
            "{addr} has non-InnoDB tables such as {table}, which CLONE leaves empty; convert them to InnoDB"
        )));
    }
    if !primary_has_binlogs(probe, &primary.observation) {
        return Err(waits(format!("the primary has purged binary logs that a clone of {addr} would need")));
    }
    check_plugin(addr, &donor.facts)?;
    check_privileges(addr, &donor.facts, &DONOR_RIGHTS, false)
}

fn primary_has_binlogs(donor: &Observation, primary: &Observation) -> bool {
    donor.executed.contains(&primary.purged)
}

/// Returns whether `CLONE` can be used between two versions. They must be the same release, or belong to one series in
/// which MySQL allows different patch levels (8.0.37 and later, 8.4, 9). Donors before 8.0.27 are rejected because they
/// always block DDL during a clone.
pub fn can_clone(from: Version, to: Version) -> bool {
    let patched =
        |version: Version| version.series() == (8, 0) && version.number >= (8, 0, 37) || version.series() >= (8, 4);
    let unblocked = from.has_clone() && (from.series() > (8, 0) || from.number >= (8, 0, 27));
    unblocked && (from == to || from.series() == to.series() && patched(from) && patched(to))
}

/// Returns the name of a setting that must be equal on both servers and is not.
fn differs(one: &Facts, other: &Facts) -> Option<String> {
    let names = one.alike.keys().chain(other.alike.keys());
    names.into_iter().find(|name| one.alike.get(*name) != other.alike.get(*name)).cloned()
}
