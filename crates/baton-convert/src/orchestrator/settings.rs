//! All settings of orchestrator 3.2.6 and Percona's fork, and their Baton equivalents.

mod recovery;
mod servers;
mod service;

use crate::settings::Group;

/// Returns all settings, grouped by their Baton equivalent.
pub fn all() -> Vec<Group> {
    [servers::GROUPS, recovery::GROUPS, recovery::HOOKS, service::GROUPS].concat()
}

/// Differences between orchestrator's defaults and Baton's behavior. Each is reported if the file has none of the
/// listed settings.
pub(crate) const DIFFERENT: &[(&[&str], &str)] = &[
    (
        &["RecoverMasterClusterFilters"],
        "orchestrator does not fail over automatically by default; Baton does, unless failover.mode is DetectOnly",
    ),
    (
        &["RecoverIntermediateMasterClusterFilters"],
        "orchestrator does not relocate the replicas of a dead intermediate primary by default; Baton does, \
         unless failover.intermediate or, without it, failover.mode is DetectOnly",
    ),
    (
        &[],
        "orchestrator promotes a replica even if that loses confirmed writes; with failover.mode Automatic, Baton turns \
         on lossless semi-sync, and fails over only while it protects the primary. For orchestrator's behavior, set \
         durability.mode to AsFound and failover.dataLoss to Accept",
    ),
    (
        &[],
        "orchestrator logs in to a replica in any network; after the first contact, Baton logs in only within the subnets \
         of the servers that it knows. List other networks in discovery.networks",
    ),
    (
        &[
            "MySQLTopologyUseMixedTLS",
            "MySQLTopologyUseMutualTLS",
            "MySQLTopologySSLCAFile",
            "MySQLTopologySSLSkipVerify",
        ],
        "orchestrator verifies a server that requires TLS against the system CAs; Baton uses TLS wherever it is offered, \
         and verifies certificates once tls.caSecretName names a CA",
    ),
    (
        &["DelayMasterPromotionIfSQLThreadNotUpToDate", "FailMasterPromotionIfSQLThreadNotUpToDate"],
        "orchestrator makes a new primary writable before it has applied its relay logs; Baton waits for them",
    ),
    (
        &["InstancePollSeconds"],
        "orchestrator polls every 5s; Baton probes every 500ms, and detects a closed connection immediately",
    ),
    (
        &["HostnameResolveMethod", "MySQLHostnameResolveMethod"],
        "orchestrator resolves host names through DNS and the servers; Baton uses addresses as they are reported",
    ),
    (
        &["MySQLTopologyUseMixedTLS", "MySQLTopologyUseMutualTLS"],
        "orchestrator uses TLS only if a server requires it; Baton uses TLS whenever a server offers it, also for \
         replication",
    ),
    (&["UseSuperReadOnly"], "orchestrator sets only read_only; Baton also sets super_read_only"),
    (
        &["UnseenInstanceForgetHours"],
        "orchestrator forgets a server after 240h; Baton drops an unreachable discovered server an hour after \
         other servers stop reporting it",
    ),
    (
        &["RecoveryPeriodBlockSeconds", "RecoveryPeriodBlockMinutes"],
        "both have a 1h cooldown after a failover; Baton overrides it, at most three times, if the new primary's \
         mysqld process is gone",
    ),
];
