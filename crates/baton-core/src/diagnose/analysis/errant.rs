//! Detects errant transactions: transactions that a server has executed and the primary has not.
//!
//! GTID sets only grow, so a comparison is valid only if the probe of the primary began after the probe of the other
//! server ended. The result of such a pair of probes is kept until the next valid pair. Transactions that originate on
//! the primary are excluded, because a replica can apply one while the primary still waits to commit it.

use super::{Analysis, Context, code::Code, evidence::Evidence};
use crate::{
    model::{
        id::ServerAddr,
        observation::Observation,
        snapshot::{ServerState, extra},
        standby::has_own_writes,
    },
    wording::counted,
};

/// Returns an `ErrantTransactions` diagnosis if the server has errant transactions.
pub(super) fn analyse(
    cx: &Context<'_>,
    addr: &ServerAddr,
    state: &ServerState,
    seen: &Observation,
) -> Option<Analysis> {
    let primary_addr = cx.topology.primary.as_ref().filter(|primary| *primary != addr)?;
    let primary = cx.snapshot.last(primary_addr)?;
    let both_write = cx.topology.co_primary(addr) == Some(primary_addr) && seen.settings.writable();
    if both_write || cx.policy.forbids_writes() && !has_own_writes(state, seen) {
        return None;
    }
    let found = extra(seen, primary).unwrap_or_else(|| state.errant.clone());
    let errant = primary.not_originated(&found);
    (!errant.is_empty()).then(|| {
        let description =
            format!("has {} that the primary {primary_addr} lacks", counted(errant.count(), "errant transaction"));
        Analysis::new(Code::ErrantTransactions, addr, vec![Evidence::new(addr, seen.at, description)])
    })
}
