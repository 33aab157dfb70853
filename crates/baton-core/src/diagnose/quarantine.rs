//! Finds servers with errant transactions, and judges whether those transactions may have been confirmed to a client
//! (design.md, "The old primary").
//!
//! An old primary's errant transactions were provably never confirmed if the record of the failover that replaced it
//! shows all of the following:
//!
//! - Every commit waited for ACKs (lossless semi-sync).
//! - Enough semi-sync replicas were stopped before the new primary was chosen: R >= N - W + 1, with R stopped out of N,
//!   and W ACKs per commit.
//! - The new primary lacked no confirmed commit.
//!
//! Transactions that a client wrote directly to a replica were confirmed to that client.

use std::collections::BTreeSet;

use super::analysis::{Analysis, code::Code};
use crate::{
    failover::recovery::{Loss, Outcome, Recovery},
    model::{
        action::Action,
        gtid::GtidSet,
        id::ServerAddr,
        observation::Observation,
        quarantine::{Acknowledged, Quarantined},
        snapshot::{ServerState, Snapshot, extra},
        version::Flavor,
    },
    rules::{Rule, holds},
};

/// Time for which the errant set of a replica without `super_read_only` must be unchanged before it is reported and
/// exported, in milliseconds. A growing set would cause repeated status writes and exports.
const STEADY_MS: u64 = 30_000;

/// Returns the servers that are quarantined because of errant transactions, ordered by address. `last` is the latest
/// failover.
pub fn find(snapshot: &Snapshot, analyses: &[Analysis], last: Option<&Recovery>) -> Vec<Quarantined> {
    let Some((primary, own)) = snapshot.primary.as_ref().and_then(|addr| snapshot.servers.get_key_value(addr)) else {
        return Vec::new();
    };
    let promoted = last.filter(|record| record.phase.promoted() && record.new_primary.as_ref() == Some(primary));
    let evaluate = |(addr, state): (&ServerAddr, &ServerState)| {
        let replaced = promoted.filter(|record| record.old_primary == *addr);
        let errant = |analysis: &Analysis| analysis.code == Code::ErrantTransactions && analysis.server == *addr;
        if addr == primary || replaced.is_none() && !analyses.iter().any(errant) {
            return None;
        }
        quarantined(snapshot, own, (addr, state), replaced)
    };
    snapshot.servers.iter().filter_map(evaluate).collect()
}

/// Returns the servers whose quarantine state is still unknown, because this process has not compared them with the
/// primary yet.
pub fn not_yet_compared(snapshot: &Snapshot) -> BTreeSet<ServerAddr> {
    let others = snapshot.servers.iter().filter(|(addr, _)| snapshot.primary.as_ref() != Some(*addr));
    others.filter(|(_, state)| state.errant_since.is_none()).map(|(addr, _)| addr.clone()).collect()
}

fn quarantined(
    snapshot: &Snapshot,
    primary: &ServerState,
    (addr, state): (&ServerAddr, &ServerState),
    replaced: Option<&Recovery>,
) -> Option<Quarantined> {
    let seen = state.last.as_ref()?;
    let proved = state.answering().zip(primary.answering()).and_then(|(seen, primary)| extra(seen, primary));
    // The old primary may be back with more transactions than it showed before it died. Its errant set is then known
    // only after the next probe of the primary.
    let unproved = proved.is_none() && replaced.is_some() && grew(seen, primary.last.as_ref(), &state.errant);
    let all = proved.unwrap_or_else(|| state.errant.clone());
    let upstream = primary.last.as_ref().map(|seen| seen.originated(&all)).unwrap_or_default();
    // A replica may have applied a transaction that the primary is still waiting to commit.
    let found = if replaced.is_some() { all } else { all.subtract(&upstream) };
    if found.is_empty() {
        return None;
    }
    let closed = seen.settings.closed();
    let unchanged = state.errant_since.is_some_and(|since| snapshot.at.since_ms(since) >= STEADY_MS);
    let steady = closed && !unproved && (replaced.is_some() || seen.settings.super_read_only || unchanged);
    let doubt = match replaced {
        Some(record) => doubt(record, state).filter(|_| holds(Rule::Unacknowledged)),
        None if was_once_primary(seen, primary.last.as_ref()) => Some(FORMER_PRIMARY),
        None if seen.identity.version.flavor == Flavor::MySql && !seen.not_originated(&found).is_empty() => {
            Some(RECEIVED)
        }
        None => Some(WRITTEN_DIRECTLY),
    };
    Some(Quarantined {
        server: addr.clone(),
        version: seen.identity.version,
        record: replaced.map(|record| record.record.clone()),
        extra: steady.then_some(found),
        acknowledged: if doubt.is_none() { Acknowledged::Impossible } else { Acknowledged::Possible },
        reason: doubt.unwrap_or(NEVER_CONFIRMED).to_owned(),
    })
}

/// Returns whether a server has transactions that are neither on the primary nor in its known `errant` set. Always
/// false on MariaDB, whose positions cannot show this.
fn grew(seen: &Observation, primary: Option<&Observation>, errant: &GtidSet) -> bool {
    let more = |primary: &Observation| !seen.executed.subtract(&primary.executed).subtract(errant).is_empty();
    seen.identity.version.flavor == Flavor::MySql && primary.is_some_and(more)
}

const NEVER_CONFIRMED: &str = "no client saw the errant transactions commit: commits on this server waited for \
    semi-sync ACKs, and enough replicas were stopped before the new primary was chosen";

const WRITTEN_DIRECTLY: &str =
    "the errant transactions were written directly on this replica, so a client saw them commit";
const RECEIVED: &str = "clients may have seen the errant transactions commit: this replica received some of them \
    from another server, such as a former primary";
const FORMER_PRIMARY: &str = "clients may have seen the errant transactions commit: this server is a former primary \
    or failover candidate, and no remaining MysqlFailover covers them";

/// Returns whether the primary has transactions that originate on the server, which suggests that the server was once
/// the primary.
pub(crate) fn was_once_primary(seen: &Observation, primary: Option<&Observation>) -> bool {
    let began = |set: &GtidSet| !set.of_source(&seen.identity.uuid).is_empty();
    primary.is_some_and(|primary| began(&primary.executed) || began(&primary.written))
}

/// Returns the reason why the old primary's errant transactions may have been confirmed to clients, or `None` if they
/// provably were not.
fn doubt(record: &Recovery, state: &ServerState) -> Option<&'static str> {
    let loose = "clients may have seen the errant transactions commit: this server was writable without lossless \
         semi-sync after it was replaced, or restarted out of Baton's reach, where a clean shutdown confirms waiting commits";
    doubt_of_record(record).or(state.loose.then_some(loose))
}

/// Returns the reason why a failover may have left confirmed commits on the old primary, or `None` if it provably did not.
pub fn doubt_of_record(record: &Recovery) -> Option<&'static str> {
    match () {
        () if record.consent.is_some() => {
            Some("clients may have seen the errant transactions commit: a user chose a primary that lacks them")
        }
        () if record.wait_count == 0 || !record.lossless => Some(
            "clients may have seen the errant transactions commit: this server did not use lossless semi-sync when it \
             was the primary",
        ),
        () if !stopped_enough(record) || record.timings.fenced.is_none() => Some(
            "clients may have seen the errant transactions commit: the MysqlFailover does not show that enough \
             semi-sync replicas were stopped before the new primary was chosen",
        ),
        () if record.lost != Some(Loss::None) || record.promoted_set.is_none() => Some(
            "clients may have seen the errant transactions commit: the failover could not prove that the new primary \
             has every confirmed write",
        ),
        () => None,
    }
}

/// Returns whether the steps in the failover's record show that enough semi-sync replicas were stopped to fence the old
/// primary. The rule is R >= N - W + 1, with R replicas stopped out of N, and W ACKs per commit.
fn stopped_enough(record: &Recovery) -> bool {
    let durability = record.durability();
    let stop = Action::StopReceiver.name();
    let before = record.timings.fenced.unwrap_or_default();
    let stopped = record.steps.iter().filter(|step| {
        let ended = step.started_ms.saturating_add(step.took_ms);
        step.step == stop && step.outcome == Outcome::Done && ended <= before
    });
    let stopped: BTreeSet<_> = stopped.map(|step| &step.server).collect();
    durability.fenced_by(stopped.into_iter())
}

#[cfg(test)]
mod tests;
