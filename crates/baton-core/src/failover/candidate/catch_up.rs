//! Selection of a candidate that is behind, and first catches up from the most advanced replica.
//!
//! This is worth the wait if no replica that has every transaction may be promoted, or if the user requested the
//! server. A server that the promotion rules merely prefer gets a short time limit.

use std::collections::{BTreeMap, BTreeSet};

use super::{CatchUp, Chosen, SelectionInput, cannot_follow, errant, handicap, loss, rule_of};
use crate::{
    failover::recovery::Loss,
    model::{gtid::GtidSet, id::ServerAddr, observation::Observation, version::Flavor},
};

/// Time that a preferred server gets to catch up while another eligible server has every transaction, in milliseconds.
const PREFERRED_MS: u64 = 3000;

/// Returns the server to catch up and promote, or `None` if a catch-up is impossible or unnecessary.
///
/// `complete` lists the eligible servers that have every transaction. `leading` is the most advanced server, and `set`
/// is its GTID set.
pub(super) fn catch_up_candidate(
    input: &SelectionInput<'_>,
    all: &BTreeMap<&ServerAddr, GtidSet>,
    eligible: &BTreeSet<&ServerAddr>,
    complete: &[&ServerAddr],
    (leading, set): (&ServerAddr, &GtidSet),
) -> Option<Chosen> {
    let from = input.replicas.get(leading).filter(|_| can_be_source(input, leading))?;
    let can = |addr: &&ServerAddr| {
        let seen = input.replicas.get(*addr);
        let missing = all.get(*addr).map(|own| set.subtract(own)).unwrap_or_default();
        // A replica discards events with its own `server_id`, so it cannot get back transactions that it wrote itself.
        let takes = |seen: &Observation| {
            missing.of_source(&seen.identity.uuid).is_empty() && cannot_follow(seen, from, &from.total()).is_none()
        };
        !missing.is_empty() && seen.is_some_and(takes)
    };
    let able = eligible.iter().copied().filter(can);
    let best = match input.wanted {
        Some(wanted) => able.into_iter().find(|addr| *addr == wanted)?,
        None => super::best(input, &able.collect::<Vec<_>>())?,
    };
    let rule = |addr: &ServerAddr| {
        input.replicas.get(addr).map(|seen| (handicap(input, seen).is_some(), rule_of(addr, seen, input.policy)))
    };
    let other = complete.iter().copied().filter_map(rule).min();
    let patience_ms = match other {
        _ if input.wanted.is_some() => None,
        None => None,
        Some(other) if rule(best)? < other => Some(PREFERRED_MS),
        Some(_) => return None,
    };
    let loss = loss(input, set, set);
    let catch_up = Some(CatchUp { from: leading.clone(), patience_ms });
    (!matches!(loss, Loss::AtLeast(_))).then(|| Chosen { server: best.clone(), set: set.clone(), catch_up, loss })
}

/// Checks whether a replica can be a catch-up source: it can pass on all its transactions, and none of them is errant.
fn can_be_source(input: &SelectionInput<'_>, addr: &ServerAddr) -> bool {
    let Some(seen) = input.replicas.get(addr) else { return false };
    let applies =
        seen.channels.iter().all(|channel| channel.applier_error.is_none() || channel.drained(&seen.executed));
    let delayed = seen.channels.iter().any(|channel| channel.delay_s > 0 || channel.filtered);
    seen.identity.version.flavor == Flavor::MySql
        && seen.settings.log_bin
        && seen.settings.log_replica_updates
        && !input.rejected.contains_key(addr)
        && applies
        && !delayed
        && !seen.is_multi_source()
        && errant(input, addr, seen).is_empty()
}
