//! Statements that configure semi-sync, for both the source/replica and the master/slave plugins.

use super::{SemiSyncNaming, quote, switch};
use baton_core::model::{
    protection::SourceSettings,
    version::{Flavor, Version},
};

/// Largest semi-sync timeout that the servers accept, in milliseconds. It is effectively infinite.
const TIMEOUT_MS: u64 = u64::MAX;

/// Builds the statements that enable or disable semi-sync on the source side. The required number of ACKs is set before
/// semi-sync is enabled.
pub fn source(naming: SemiSyncNaming, on: bool, wait_count: Option<u32>) -> Vec<String> {
    let name = naming.source();
    let count = wait_count.filter(|_| on).map(|count| format!("SET GLOBAL {name}_{} = {count}", naming.wait_count()));
    count.into_iter().chain([format!("SET GLOBAL {name}_enabled = {}", switch(on))]).collect()
}

/// Builds the query whose column `id` is 1 if the source side is enabled.
pub(crate) fn source_enabled(naming: SemiSyncNaming) -> String {
    format!("SELECT @@global.{}_enabled AS id", naming.source())
}

/// Builds the statement that enables or disables semi-sync on the replica side.
pub fn replica(naming: SemiSyncNaming, on: bool) -> String {
    format!("SET GLOBAL {}_enabled = {}", naming.replica(), switch(on))
}

/// Returns the statement that limits how long a stopping MariaDB receiver tries to reach its source, or resets that.
pub(crate) const fn kill_timeout(is_short: bool) -> &'static str {
    match is_short {
        true => "SET GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1",
        false => "SET GLOBAL rpl_semi_sync_slave_kill_conn_timeout = DEFAULT",
    }
}

/// Builds the statements that make semi-sync lossless. `AFTER_SYNC` hides a commit until a replica has it, and the
/// infinite timeout prevents a fallback to asynchronous replication.
pub fn lossless(naming: SemiSyncNaming) -> [String; 2] {
    let name = naming.source();
    [format!("SET GLOBAL {name}_wait_point = 'AFTER_SYNC'"), format!("SET GLOBAL {name}_timeout = {TIMEOUT_MS}")]
}

/// Builds the statement that decides whether commits wait for ACKs even when too few replicas are connected. It can reactivate
/// semi-sync on a source that had fallen back to asynchronous replication.
pub(crate) fn wait_without_replicas(naming: SemiSyncNaming, on: bool) -> String {
    let name = match naming {
        SemiSyncNaming::SourceReplica => "rpl_semi_sync_source_wait_no_replica",
        SemiSyncNaming::MasterSlave => "rpl_semi_sync_master_wait_no_slave",
    };
    format!("SET GLOBAL {name} = {}", switch(on))
}

/// Builds the statements that give the source side these settings. Disabling it comes first, because a commit that
/// already waits keeps its timeout.
pub(crate) fn restore(naming: SemiSyncNaming, settings: SourceSettings) -> Vec<String> {
    let name = naming.source();
    let point = if settings.after_sync { "AFTER_SYNC" } else { "AFTER_COMMIT" };
    vec![
        format!("SET GLOBAL {name}_enabled = OFF"),
        format!("SET GLOBAL {name}_timeout = {}", settings.timeout_ms),
        format!("SET GLOBAL {name}_wait_point = '{point}'"),
        format!("SET GLOBAL {name}_{} = {}", naming.wait_count(), settings.wait_count),
        wait_without_replicas(naming, settings.wait_no_replica),
        format!("SET GLOBAL {name}_enabled = {}", switch(settings.enabled)),
    ]
}

/// Builds the query for the IDs of the binlog dump threads that serve the replica with this `server_uuid`.
pub(crate) fn dump_threads(uuid: &str) -> String {
    format!(
        "SELECT PROCESSLIST_ID AS id FROM performance_schema.threads \
         JOIN performance_schema.user_variables_by_thread USING (THREAD_ID) \
         WHERE PROCESSLIST_COMMAND LIKE 'Binlog Dump%' AND VARIABLE_NAME = 'slave_uuid' AND VARIABLE_VALUE = {}",
        quote(uuid)
    )
}

/// Returns a harmless statement that is written to the binary log, and so makes replicas send an ACK. It does not block
/// on a lock held by an earlier instance of itself that is still waiting.
///
/// The statement reloads the optimizer's cost constants. On MySQL 5.6 it resets the accounts' hourly resource counters
/// instead. Returns `None` for MariaDB, which cannot log anything more once two commits are waiting (observed on
/// 10.11).
pub fn empty_commit(version: Version) -> Option<&'static str> {
    let costs = version.series() >= (5, 7);
    let text = if costs { "FLUSH OPTIMIZER_COSTS" } else { "FLUSH USER_RESOURCES" };
    (version.flavor == Flavor::MySql).then_some(text)
}

/// Builds `INSTALL PLUGIN` for the semi-sync source plugin.
pub(crate) fn load_source(naming: SemiSyncNaming) -> String {
    load(match naming {
        SemiSyncNaming::SourceReplica => ("rpl_semi_sync_source", "semisync_source.so"),
        SemiSyncNaming::MasterSlave => ("rpl_semi_sync_master", "semisync_master.so"),
    })
}

/// Builds `INSTALL PLUGIN` for the semi-sync replica plugin.
pub(crate) fn load_replica(naming: SemiSyncNaming) -> String {
    load(match naming {
        SemiSyncNaming::SourceReplica => ("rpl_semi_sync_replica", "semisync_replica.so"),
        SemiSyncNaming::MasterSlave => ("rpl_semi_sync_slave", "semisync_slave.so"),
    })
}

fn load((name, file): (&str, &str)) -> String {
    format!("INSTALL PLUGIN {name} SONAME {}", quote(file))
}
