//! Operations on problem transactions: skipping one that cannot be applied, and injecting empty transactions for errant
//! GTIDs.

use super::{
    Next, OperationRun,
    goal::{Context, act, await_comparison, done, refuse},
};
use crate::model::{action::Action, gtid::GtidSet, id::ServerAddr, observation::Observation, version::Flavor};

/// Maximum number of errant transactions that `InjectEmpty` accepts. It is meant for a few accidental writes.
const INJECTED_MAX: u64 = 1000;
/// Maximum number of empty transactions per action. Each commit may wait for a semi-sync ACK.
const INJECTED_AT_ONCE: u64 = 50;

impl Context<'_> {
    pub(super) fn skip(&self, addr: &ServerAddr, seen: &Observation, progress: &OperationRun) -> Next {
        let stopped = seen.channels.iter().any(|channel| !channel.applier_running && channel.applier_error.is_some());
        match () {
            () if stopped && progress.acted => Next::Done(
                "the transaction was skipped, but the applier thread stopped again at a later one".to_owned(),
            ),
            // The failed skip may have taken effect, and the applier may have stopped at the next transaction since. Do
            // not retry.
            () if stopped && progress.failures > 0 => Next::Never(progress.error.clone()),
            () if stopped && progress.operation.begun => refuse(
                "the operation was interrupted and may already have taken effect; check the server, and create a new \
                 MysqlOperation if needed",
            ),
            () if stopped => act(addr, Action::SkipTransaction),
            () if progress.acted || progress.operation.begun => done(),
            () => refuse("there is no transaction to skip, because the applier thread has not stopped with an error"),
        }
    }

    /// Returns the server's errant transactions. Excludes those that originate on the primary, which may still be
    /// committing them.
    pub(super) fn errant(&self, addr: &ServerAddr) -> GtidSet {
        let errant = self.snapshot.servers.get(addr).map(|state| state.errant.clone()).unwrap_or_default();
        self.primary.1.not_originated(&errant)
    }

    /// Returns a reason not to inject empty transactions for `set`, if the old primary of the latest failover may also
    /// have some of these transactions.
    fn quarantined(&self, set: &GtidSet) -> Option<&'static str> {
        let last = self.last.filter(|last| last.phase.promoted())?;
        let has = |seen: &Observation| set.subtract(&seen.executed) != *set;
        if self.snapshot.last(&last.old_primary).is_some_and(has) {
            return Some(
                "the old primary also has these errant transactions, and would then rejoin although the other servers \
                 lack their rows",
            );
        }
        // No probe has shown the last writes of an old primary that does not respond.
        let responds = self.snapshot.servers.get(&last.old_primary)?.answering().is_some();
        let wrote = last.old_primary_uuid.as_ref().is_some_and(|uuid| !set.of_source(uuid).is_empty());
        (wrote && !responds).then_some("the old primary does not respond, and may also have these errant transactions")
    }

    /// Plans empty transactions on the primary for the server's errant GTIDs. The rows of those transactions stay on
    /// the server and are not copied.
    pub(super) fn inject_empty(&self, addr: &ServerAddr, seen: &Observation, progress: &OperationRun) -> Next {
        let (primary, at_primary) = self.primary;
        let set = self.errant(addr);
        let count = set.count();
        let unmatched = seen.executed.subtract(&at_primary.executed);
        match () {
            () if addr == primary => refuse("this operation does not apply to the primary"),
            () if at_primary.identity.version.flavor == Flavor::MariaDb => {
                refuse("this operation is not supported on MariaDB")
            }
            () if at_primary.at < seen.at => await_comparison(),
            // Overlapping probes prove nothing, so the server may have errant transactions that are not recorded yet.
            () if set.is_empty() && !at_primary.not_originated(&unmatched).is_empty() => await_comparison(),
            () if set.is_empty() => done(),
            () if self.replaced(addr) => refuse(
                "the server is the old primary, so its errant transactions may be confirmed writes; see \
                 status.quarantined of the MysqlCluster",
            ),
            () if let Some(reason) = self.quarantined(&set) => refuse(reason),
            // An earlier injection also makes the server appear to be a former primary, so check this only before the
            // operation starts.
            () if !progress.begun() && self.former(addr, seen) && !self.policy.maintenance.contains(addr) => refuse(
                "the server may be a former primary, so its errant transactions may be confirmed writes; to proceed \
                 anyway, put it under maintenance",
            ),
            () if count > INJECTED_MAX => Next::Never(format!(
                "the server has {count} errant transactions, and at most {INJECTED_MAX} empty transactions can be \
                 injected"
            )),
            () => act(primary, Action::InjectEmpty { set: first(&set) }),
        }
    }
}

/// Returns up to `INJECTED_AT_ONCE` transactions from the first interval of the set.
fn first(set: &GtidSet) -> GtidSet {
    let first = set.runs().next().map(|(source, first, last)| {
        let last = last.min(first.saturating_add(INJECTED_AT_ONCE - 1));
        format!("{source}:{first}-{last}")
    });
    first.and_then(|text| text.parse().ok()).unwrap_or_default()
}
