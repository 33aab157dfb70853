//! The transactions that a guided recovery discards. The plan and the state machine use the same comparison.

use crate::{
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{Channel, Observation, Receiver},
    },
    wording::counted,
};

/// Maximum length of a GTID set quoted in a message, in bytes.
const QUOTED_SET_LEN_MAX: usize = 500;
/// Maximum number of waiting commits whose GTIDs are predicted. It is MySQL's limit for `max_connections`.
const WAITING_MAX: u32 = 100_000;

/// Checks whether an error keeps the server from applying the rest of its relay log.
pub(crate) fn has_failed_applier(seen: &Observation) -> bool {
    let failed = |channel: &Channel| !channel.applier_running && channel.applier_error.is_some();
    seen.channels.iter().any(|channel| failed(channel) && !channel.drained(&seen.executed))
}

/// Returns the transactions with which a server would become the primary.
pub(crate) fn kept(seen: &Observation) -> GtidSet {
    if has_failed_applier(seen) { seen.executed.clone() } else { seen.total() }
}

/// Returns the number of the server's own commits that wait for a semi-sync ACK, or are queued behind one that does.
pub(crate) fn waiting(seen: &Observation) -> u32 {
    // An applier waits too if the source side of semi-sync is enabled on a replica (M10).
    let applies = |channel: &Channel| channel.applier_running && !channel.drained(&seen.executed);
    match seen.semi_sync.source.as_ref().map_or(0, |source| source.waiting) {
        0 => 0,
        _ if seen.settings.closed() && seen.channels.iter().any(applies) => 0,
        sessions => sessions.max(seen.commits.map_or(0, |commits| commits.waiting)).min(WAITING_MAX),
    }
}

/// Returns the number of the next transaction that the server itself commits.
pub(super) fn next_number(seen: &Observation) -> u64 {
    let own = seen.executed.runs().filter(|(source, ..)| *source == seen.identity.uuid);
    own.map(|(.., last)| last).max().unwrap_or_default().saturating_add(1)
}

/// Returns the GTIDs of the commits that wait for an ACK. No probe shows them yet, but the fence commits them (M2).
pub(super) fn uncommitted(seen: &Observation) -> GtidSet {
    let mut set = GtidSet::default();
    let first = next_number(seen);
    (first..first.saturating_add(waiting(seen).into())).for_each(|number| set.insert(&seen.identity.uuid, number));
    set
}

/// Returns the transactions of `seen` that `holder` lacks.
///
/// While `holder` still commits, a replica can show its newest transactions first. Those do not count.
pub(crate) fn missing_on(holder: &Observation, seen: &Observation) -> GtidSet {
    let missing = seen.total().union(&uncommitted(seen)).subtract(&kept(holder));
    let receives = seen.channels.iter().any(|channel| channel.receiver == Receiver::Running);
    if waiting(holder) > 0 || receives && !holder.settings.closed() { holder.not_originated(&missing) } else { missing }
}

/// Returns why `chosen` cannot be promoted beside the responding servers `others`, whatever loss the user accepts.
/// In both cases, transactions would be gone before they could be exported.
pub(crate) fn unexportable(chosen: &Observation, others: &[&Observation]) -> Option<String> {
    let own = |seen: &&Observation| !missing_on(chosen, seen).of_source(&chosen.identity.uuid).is_empty();
    if others.iter().any(own) {
        return Some("the server has lost transactions that it wrote itself, and would reuse their GTIDs".to_owned());
    }
    let unapplied = chosen.total().subtract(&kept(chosen));
    let only_copy = others.iter().fold(unapplied, |left, seen| left.subtract(&seen.executed));
    (!only_copy.is_empty()).then(|| {
        let transactions = counted(only_copy.count(), "transaction");
        format!("the applier has failed, and the relay log has the only copy of {transactions}; repair the applier")
    })
}

/// Returns the reason to refuse the promotion of `chosen` if `loss` has transactions that are not `accepted`.
pub(crate) fn excess(chosen: &ServerAddr, loss: &GtidSet, accepted: &GtidSet) -> Option<String> {
    let excess = loss.subtract(accepted);
    let quoted = Some(format!(" ({excess})")).filter(|text| text.len() <= QUOTED_SET_LEN_MAX).unwrap_or_default();
    let transactions = counted(excess.count(), "transaction");
    (!excess.is_empty()).then(|| format!("{chosen} lacks {transactions} beyond the accepted loss{quoted}"))
}
