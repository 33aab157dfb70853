//! All settings of orchestrator 3.2.6 and Percona's fork, and their Baton equivalents.

mod recovery;
mod servers;
mod service;

use crate::import::settings::Group;

/// Returns all settings, grouped by their Baton equivalent.
#[must_use]
pub fn all() -> Vec<Group> {
    [servers::GROUPS, recovery::GROUPS, recovery::HOOKS, service::GROUPS].concat()
}

/// Differences between orchestrator's defaults and Baton's behavior. Each is reported if the file has none of the
/// listed settings.
pub const DIFFERENT: &[(&[&str], &str)] = &[
    (
        &["RecoverMasterClusterFilters"],
        "orchestrator replaces no dead primary by itself. Nor does Baton with failover.mode DetectOnly; where no mode is \
         written down, it does",
    ),
    (
        &["RecoverIntermediateMasterClusterFilters"],
        "the same for the replicas of a dead intermediate primary, and failover.intermediate",
    ),
    (
        &["DelayMasterPromotionIfSQLThreadNotUpToDate", "FailMasterPromotionIfSQLThreadNotUpToDate"],
        "orchestrator opens a new primary before it has applied all that it received; Baton waits until it has",
    ),
    (
        &["InstancePollSeconds"],
        "orchestrator looks every 5 s; Baton every 500 ms, and notices a closed connection at once",
    ),
    (
        &["HostnameResolveMethod", "MySQLHostnameResolveMethod"],
        "orchestrator asks DNS and the servers for their names; Baton uses addresses as they are reported",
    ),
    (
        &["MySQLTopologyUseMixedTLS", "MySQLTopologyUseMutualTLS"],
        "orchestrator uses TLS where a server demands it; Baton where a server offers it, in replication, too",
    ),
    (&["UseSuperReadOnly"], "orchestrator sets read_only alone; Baton super_read_only, too"),
    (
        &["UnseenInstanceForgetHours"],
        "orchestrator forgets a server after 240 h; Baton one that it found itself after an hour in which nobody knew of it",
    ),
    (
        &["RecoveryPeriodBlockSeconds", "RecoveryPeriodBlockMinutes"],
        "both hold the next failover back for an hour; Baton lets it pass, three times at most, when the process of the new \
         primary is gone",
    ),
];
