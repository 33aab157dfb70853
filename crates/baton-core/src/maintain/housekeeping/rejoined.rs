//! Decides whether a former primary has become an ordinary replica, which a user may move like any other.

use crate::{
    failover::recovery::Recovery,
    model::{
        durability::source_side_on,
        observation::{Observation, Receiver},
        snapshot::Snapshot,
        version::Flavor,
    },
};

/// Returns whether the server that the recovery `record` replaced is now a read-only, unfenced replica of the new
/// primary, directly or indirectly.
pub(crate) fn has_rejoined(snapshot: &Snapshot, record: &Recovery, seen: &Observation) -> bool {
    let ([channel], Some(primary)) = (&seen.channels[..], &snapshot.primary) else { return false };
    let below = snapshot.source_of(channel).is_some_and(|source| snapshot.leads_to(source, primary));
    // A former co-primary comes back with a stopped channel from before the failover.
    let has_replicated = || seen.identity.version.flavor == Flavor::MySql && !record.missed_by(seen);
    let settled = seen.settings.closed() && !seen.settings.offline_mode && !source_side_on(seen);
    below && settled && (channel.receiver != Receiver::Stopped || has_replicated())
}

#[cfg(test)]
mod tests {
    use crate::{
        failover::recovery::{Phase, Recovery},
        maintain::housekeeping::due,
        model::{
            action::Action,
            observation::{Observation, Receiver},
        },
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy, transactions},
        },
    };

    /// Returns the actions that are due on the former primary `old`, which replicates from `r1`, after `change`.
    fn actions(change: fn(&mut Observation)) -> Vec<&'static str> {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.add("old");
        cluster.follow("old", "r1");
        change(&mut cluster.server("old").observation);
        let (new_primary, promoted_set) = (Some(addr("p")), Some(transactions(1, 90)));
        let record = Recovery { phase: Phase::Succeeded, new_primary, promoted_set, ..recovery(7, "a", &addr("old")) };
        let duties = due(&cluster.look(), &policy(), Some(&record));
        duties.iter().filter(|planned| planned.server == addr("old")).map(|planned| planned.action.name()).collect()
    }

    #[test]
    fn rejoined_primary_stays_below_another_replica() {
        assert_eq!(actions(|_| {}), [""; 0]);
        assert!(!actions(|seen| seen.channels[0].receiver = Receiver::Stopped).contains(&"Repoint"));
    }

    #[test]
    fn former_primary_is_fenced_or_repointed_until_it_has_rejoined() {
        let writable =
            |seen: &mut Observation| (seen.settings.read_only, seen.settings.super_read_only) = (false, false);
        assert_eq!(actions(writable), [Action::Fence.name()]);
        assert_eq!(actions(|seen| seen.settings.offline_mode = true), ["Repoint"]);
        let stale = |seen: &mut Observation| {
            (seen.channels[0].receiver, seen.executed) = (Receiver::Stopped, transactions(1, 90));
        };
        assert_eq!(actions(stale), ["Repoint"]);
    }
}
