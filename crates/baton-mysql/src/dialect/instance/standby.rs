//! Statements for the channel through which a standby follows its source, and for the state that a side publishes.

use baton_core::{
    instances::protocol::CloneRequest,
    model::{gtid::GtidSet, id::ServerAddr},
    standby::CHANNEL,
};

use crate::dialect::quote;

/// Base name of the channel's relay logs.
pub const RELAY_LOG: &str = "relay-baton_standby";

/// Selects the signal that the instance manager has set with [`set_signal`]. A client cannot forge it.
pub const SIGNAL: &str = "SELECT VARIABLE_VALUE FROM performance_schema.user_variables_by_thread \
    JOIN performance_schema.threads USING (THREAD_ID) \
    WHERE VARIABLE_NAME = 'baton_side' AND PROCESSLIST_USER = 'baton_manager' ORDER BY THREAD_ID DESC LIMIT 1";

/// Selects a source's `gtid_purged`, and its transactions. Those include the ones that a running applier has yet to apply.
pub const SOURCE: &str = "SELECT @@global.gtid_purged, CONCAT_WS(',', @@global.gtid_executed, \
    (SELECT NULLIF(RECEIVED_TRANSACTION_SET, '') FROM performance_schema.replication_connection_status \
    JOIN performance_schema.replication_applier_status a USING (CHANNEL_NAME) \
    WHERE CHANNEL_NAME = '' AND a.SERVICE_STATE = 'ON'))";

/// Selects a source's `server_uuid`, and whether it is a replica that does not receive or does not apply.
pub const SOURCE_STALLED: &str = "SELECT @@global.server_uuid, COUNT(*) > 0 FROM \
    performance_schema.replication_connection_status c JOIN performance_schema.replication_applier_status a \
    USING (CHANNEL_NAME) WHERE CHANNEL_NAME = '' AND (c.SERVICE_STATE <> 'ON' OR a.SERVICE_STATE <> 'ON')";

/// Selects the GTID of the transaction that a replica has applied last, and its original commit time in microseconds. Only
/// its source's own transactions count: an adopted one has another time on the server that made it.
pub const LAST_APPLIED: &str = "SELECT LAST_APPLIED_TRANSACTION, \
    CAST(UNIX_TIMESTAMP(LAST_APPLIED_TRANSACTION_ORIGINAL_COMMIT_TIMESTAMP) * 1000000 AS SIGNED) AS committed \
    FROM performance_schema.replication_applier_status_by_worker \
    JOIN performance_schema.replication_connection_status USING (CHANNEL_NAME) \
    WHERE CHANNEL_NAME = '' AND LEFT(LAST_APPLIED_TRANSACTION, 36) = SOURCE_UUID HAVING committed > 0 \
    ORDER BY committed DESC LIMIT 1";

/// Selects whether the server is free to follow the source, that is read-only and no replica within its cluster, and
/// its `gtid_executed`.
pub const LOCAL: &str = "SELECT @@global.read_only AND NOT EXISTS (SELECT 1 FROM \
    performance_schema.replication_connection_configuration WHERE CHANNEL_NAME = ''), @@global.gtid_executed";

/// Returns a row if the operator is fencing the server, or is about to.
pub const BEING_FENCED: &str =
    "SELECT 1 FROM DUAL WHERE @@global.offline_mode OR @@global.rpl_semi_sync_source_enabled";

/// Returns a row if the server is writable, or still waits to become read-only (M4).
pub const WRITABLE: &str = "SELECT 1 FROM DUAL WHERE NOT (@@global.read_only AND @@global.super_read_only)";
/// Lists the XA transactions that are open and not yet prepared.
pub(crate) const OPEN_XA: &str = "SELECT THREAD_ID, EVENT_ID FROM performance_schema.events_transactions_current \
    WHERE STATE = 'ACTIVE' AND XA_STATE IN ('ACTIVE', 'IDLE')";
/// Lists the sessions whose open transaction `performance_schema` records, so that [`OPEN_XA`] cannot miss it. A record
/// can be outdated while recording is off, and that of a prepared transaction stays `ACTIVE` after its commit.
pub(crate) const RECORDED_SESSIONS: &str = "SELECT PROCESSLIST_ID FROM performance_schema.threads \
    JOIN performance_schema.events_transactions_current USING (THREAD_ID) \
    WHERE STATE = 'ACTIVE' AND NOT (XA_STATE <=> 'PREPARED') AND PROCESSLIST_ID IS NOT NULL AND INSTRUMENTED = 'YES' \
    AND NOT EXISTS (SELECT 1 FROM performance_schema.setup_instruments WHERE NAME = 'transaction' AND ENABLED = 'NO') \
    AND NOT EXISTS (SELECT 1 FROM performance_schema.setup_consumers WHERE ENABLED = 'NO' \
    AND NAME IN ('global_instrumentation', 'thread_instrumentation', 'events_transactions_current'))";
/// Returns a text that lists all InnoDB transactions. It needs only the privilege `PROCESS`.
pub const INNODB_STATUS: &str = "SHOW ENGINE INNODB STATUS";
/// Returns a row during a commit that is not yet in `gtid_executed`.
pub(crate) const COMMITTING: &str = "SELECT 1 FROM DUAL WHERE @@global.gtid_owned <> ''";

/// Selects the states of the channel's receiver and applier, the receiver's error, the received transactions, the
/// transaction that is arriving, and the source's UUID. Returns no row if the channel does not exist.
pub const STATE: &str = "SELECT c.SERVICE_STATE, a.SERVICE_STATE, c.LAST_ERROR_NUMBER, c.LAST_ERROR_MESSAGE, \
    c.RECEIVED_TRANSACTION_SET, c.QUEUEING_TRANSACTION, c.SOURCE_UUID \
    FROM performance_schema.replication_connection_status c \
    JOIN performance_schema.replication_applier_status a USING (CHANNEL_NAME) WHERE CHANNEL_NAME = 'baton_standby'";

/// Selects the IDs of the channel's applier workers.
pub const WORKERS: &str = "SELECT PROCESSLIST_ID FROM performance_schema.replication_applier_status_by_worker \
    JOIN performance_schema.threads USING (THREAD_ID) WHERE CHANNEL_NAME = 'baton_standby'";

/// Starts the channel's applier on relay logs that the manager has written.
pub const APPLY_FILES: &str = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = 'localhost', \
    RELAY_LOG_FILE = './relay-baton_standby.000001', RELAY_LOG_POS = 4 FOR CHANNEL 'baton_standby'; \
    START REPLICA SQL_THREAD FOR CHANNEL 'baton_standby'";
/// Starts the channel's applier.
pub const START_APPLIER: &str = "START REPLICA SQL_THREAD FOR CHANNEL 'baton_standby'";
/// Stops the channel's applier.
pub const STOP_APPLIER: &str = "STOP REPLICA SQL_THREAD FOR CHANNEL 'baton_standby'";
/// Stops the channel's receiver.
pub const STOP_RECEIVER: &str = "STOP REPLICA IO_THREAD FOR CHANNEL 'baton_standby'";
/// Stops the channel.
pub const STOP: &str = "STOP REPLICA FOR CHANNEL 'baton_standby'";
/// Removes the stopped channel with its relay logs.
pub const RESET: &str = "RESET REPLICA ALL FOR CHANNEL 'baton_standby'";

/// Selects whether the event scheduler runs.
pub const SCHEDULER: &str = "SELECT @@global.event_scheduler = 'ON'";
/// Lets this session change a read-only server without the binary log. `read_only` still stops ordinary clients.
pub const BEGIN_LOCAL_CHANGE: &str = "SET SESSION sql_log_bin = 0; SET GLOBAL super_read_only = OFF";

/// Builds the statement that starts or stops the event scheduler.
pub fn set_scheduler(on: bool) -> String {
    crate::dialect::events::scheduler(on)
}

/// Builds the statement that publishes `signal` for as long as the session lasts.
pub fn set_signal(signal: &str) -> String {
    format!("SET @baton_side = {}", quote(signal))
}

/// Builds the statements that start replication from the source. `ca_file` holds the CA of `login`, and `filter` is the
/// option list of `CHANGE REPLICATION FILTER`.
///
/// The receiver must not send semi-sync ACKs, because no failover of the source would consult this server.
pub fn replicate(source: &ServerAddr, login: &CloneRequest, ca_file: Option<&str>, filter: Option<&str>) -> String {
    let (host, port, user, password) =
        (quote(source.host()), source.port(), quote(&login.user), quote(&login.password.0));
    let (tls, verifies_host) = (u8::from(login.require_tls), u8::from(ca_file.is_some() && login.tls_name.is_none()));
    let ca = quote(ca_file.unwrap_or_default());
    let filter = filter.map(|filter| format!("CHANGE REPLICATION FILTER {filter} FOR CHANNEL '{CHANNEL}'; "));
    format!(
        "SET GLOBAL rpl_semi_sync_replica_enabled = OFF; \
         CHANGE REPLICATION SOURCE TO SOURCE_HOST = {host}, SOURCE_PORT = {port}, SOURCE_AUTO_POSITION = 1, \
         SOURCE_SSL = {tls}, SOURCE_SSL_CA = {ca}, SOURCE_SSL_VERIFY_SERVER_CERT = {verifies_host}, \
         GET_SOURCE_PUBLIC_KEY = 1, SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 1000000, \
         SOURCE_HEARTBEAT_PERIOD = 1 FOR CHANNEL '{CHANNEL}'; {}\
         START REPLICA USER = {user} PASSWORD = {password} FOR CHANNEL '{CHANNEL}'",
        filter.unwrap_or_default()
    )
}

/// Builds the statement that runs the applier until the server has `gtids`, and then stops it.
pub fn apply_until(gtids: &GtidSet) -> String {
    format!("START REPLICA SQL_THREAD UNTIL SQL_AFTER_GTIDS = {} FOR CHANNEL '{CHANNEL}'", quote(&gtids.to_string()))
}
