//! Statements that rebuild a server (the recipient) from another one (the donor) with `CLONE INSTANCE`.

use std::collections::BTreeMap;

use super::quote;
use baton_core::{
    model::{gtid::GtidSet, id::ServerAddr, version::Version},
    rules::{Rule, holds},
};

/// Selects the global settings that must be equal on the donor and the recipient.
pub const MATCHING_SETTINGS: &str = "SELECT @@innodb_page_size AS innodb_page_size, @@character_set_server AS character_set_server, \
                         @@collation_server AS collation_server, @@lower_case_table_names AS lower_case_table_names";
/// Column names of the settings that must be equal on the donor and the recipient.
pub const MATCHING_SETTING_NAMES: [&str; 4] =
    ["innodb_page_size", "character_set_server", "collation_server", "lower_case_table_names"];

/// SQL condition that is true if `super_read_only` is on, comes from the server's startup configuration, and has not
/// been set at runtime.
const READ_ONLY_SINCE_START: &str = "(@@global.super_read_only AND (SELECT COUNT(*) FROM performance_schema.variables_info \
                                  WHERE VARIABLE_NAME = 'super_read_only' AND VARIABLE_SOURCE IN ('COMMAND_LINE', \
                                  'GLOBAL', 'SERVER', 'EXPLICIT', 'EXTRA', 'LOGIN', 'PERSISTED')) = 1)";

/// SQL condition that is true if the current user made the last runtime change to every variable that keeps commits from
/// being confirmed, and these changes include turning semi-sync on or off.
const SET_ONLY_BY_CURRENT_USER: &str = "(SELECT MIN(SET_USER <=> SUBSTRING_INDEX(CURRENT_USER(), '@', 1)) \
    AND MAX(VARIABLE_NAME = 'rpl_semi_sync_source_enabled') FROM performance_schema.variables_info \
    WHERE VARIABLE_SOURCE = 'DYNAMIC' AND (VARIABLE_NAME IN ('read_only', 'super_read_only', 'offline_mode') \
    OR VARIABLE_NAME LIKE 'rpl_semi_sync_source%'))";

/// Builds the query for these facts: whether the clone plugin is active, the current account, whether `super_read_only`
/// has been on since startup, whether only this account has fenced the server, whether `clone_block_ddl` blocks DDL
/// during a clone, whether the server is a donor now, and whether it has a prepared XA transaction, which unlike `XA RECOVER`
/// needs no further privilege.
pub fn facts() -> String {
    format!(
        "SELECT (SELECT COUNT(*) FROM information_schema.PLUGINS WHERE PLUGIN_NAME = 'clone' \
         AND PLUGIN_STATUS = 'ACTIVE') AS active, CURRENT_USER() AS account, {READ_ONLY_SINCE_START} AS closed, \
         {SET_ONLY_BY_CURRENT_USER} AS own, \
         (SELECT COUNT(*) FROM performance_schema.global_variables WHERE VARIABLE_NAME = 'clone_block_ddl' \
         AND VARIABLE_VALUE = 'ON') AS blocks, \
         EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE COMMAND = 'clone') AS donor, \
         EXISTS (SELECT 1 FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id = 0 AND trx_state = 'RUNNING' \
         AND trx_rows_modified > 0) AS prepared"
    )
}

/// Returns the statement that shows the binary log filters (`binlog-do-db`, `binlog-ignore-db`).
pub(crate) fn binlog_status(version: Version) -> &'static str {
    if version.series() >= (8, 2) { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
}

/// Selects one non-InnoDB table. `CLONE` leaves such tables empty on the recipient.
pub(crate) const NON_INNODB_TABLE: &str = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) AS name FROM information_schema.TABLES \
                           WHERE TABLE_TYPE = 'BASE TABLE' AND ENGINE <> 'InnoDB' AND TABLE_SCHEMA NOT IN \
                           ('mysql', 'sys', 'performance_schema', 'information_schema') LIMIT 1";

/// Selects the status of the recipient's latest clone operation and, while it runs, its connection ID.
pub const STATUS: &str = "SELECT c.STATE AS state, t.PROCESSLIST_ID AS session, c.ERROR_MESSAGE AS error, \
                          TIMESTAMPDIFF(MICROSECOND, c.BEGIN_TIME, NOW(6)) DIV 1000 AS took_ms FROM performance_schema.clone_status c \
                          LEFT JOIN performance_schema.threads t ON t.PROCESSLIST_ID = c.PID AND t.PROCESSLIST_COMMAND = 'Query'";

/// Takes the rebuild lock, which is held until the session ends. Returns 1 on success.
pub const LOCK: &str = "SELECT GET_LOCK('baton.rebuild', 0) AS locked";

/// Conditions that the recipient must meet at the moment when the clone starts.
#[derive(Debug)]
pub struct Guard<'a> {
    /// Expected `server_uuid`.
    pub uuid: &'a str,
    /// Errant transactions, which must all be in the recipient's `gtid_executed`.
    pub extra: &'a GtidSet,
    /// Upper bound for the recipient's `gtid_executed`.
    pub allowed: &'a GtidSet,
}

/// Parameters of a clone operation.
#[derive(Debug)]
pub struct CloneParams<'a> {
    /// Address of the donor.
    pub donor: &'a ServerAddr,
    /// User name on the donor.
    pub user: &'a str,
    /// Password on the donor.
    pub password: &'a str,
    /// Whether the connection to the donor must use TLS (`REQUIRE SSL`).
    pub encrypted: bool,
    /// Whether the recipient verifies the donor's certificate against its own `ssl_ca`, as it does for a replication
    /// source.
    pub verify: bool,
    /// Whether the recipient has a replication channel, which may be running and must be stopped first.
    pub replica: bool,
}

/// Builds the statements that discard the recipient's data and start the clone. They must be sent as one batch.
///
/// The first statement fails unless all conditions hold on the server, including a deadline on the server's own clock
/// (as in [`super::promotion::unfence`]). The server skips the rest of a batch after an error, so a server that has changed
/// since the decision is left untouched.
///
/// The statement before `CLONE INSTANCE` checks the conditions again, because administrators can write once
/// `super_read_only` is off. `@baton_rebuild` is set if the first check passed, which means that settings may have
/// changed.
pub fn begin(guard: &Guard<'_>, copy: &CloneParams<'_>) -> Vec<String> {
    let Guard { uuid, extra, allowed } = guard;
    let donor = copy.donor;
    let list = quote(&format!("{}:{}", donor.host(), donor.port()));
    let preconditions = format!(
        "SYSDATE(6) < CAST(@baton_deadline AS DATETIME(6)) \
         AND IS_USED_LOCK('baton.rebuild') = CONNECTION_ID() AND IS_FREE_LOCK('baton.claim') \
         AND @@global.server_uuid = {} AND GTID_SUBSET({}, @@global.gtid_executed) \
         AND GTID_SUBSET(@@global.gtid_executed, {})",
        quote(uuid),
        quote(&extra.to_string()),
        quote(&allowed.to_string()),
    );
    let first_check = only_if(&format!("{preconditions} AND @@global.read_only AND {READ_ONLY_SINCE_START}"), "1");
    let mut texts = vec![
        format!("SET @baton_rebuild = {first_check}, @baton_offline = @@global.offline_mode"),
        "SET GLOBAL offline_mode = ON".to_owned(),
    ];
    if copy.replica {
        texts.push("STOP REPLICA".to_owned());
    }
    if copy.verify {
        texts.push("SET GLOBAL clone_ssl_ca = @@ssl_ca".to_owned());
    }
    texts.push("SET GLOBAL super_read_only = OFF".to_owned());
    let list = only_if(&format!("{preconditions} AND @@global.read_only AND @@global.offline_mode"), &list);
    texts.push(format!("SET GLOBAL clone_valid_donor_list = {list}"));
    // Without `REQUIRE SSL`, the server uses TLS if it is available.
    let secure = if copy.encrypted { " REQUIRE SSL" } else { "" };
    texts.push(format!(
        "CLONE INSTANCE FROM {}@{}:{} IDENTIFIED BY {}{secure}",
        quote(copy.user),
        quote(donor.host()),
        donor.port(),
        quote(copy.password),
    ));
    texts
}

/// Builds an SQL expression that yields `value` if the condition `all` holds, and otherwise makes the statement fail.
fn only_if(all: &str, value: &str) -> String {
    match holds(Rule::ServerDecides) {
        true => format!("IF({all}, {value}, (SELECT 1 UNION SELECT 2))"),
        false => value.to_owned(),
    }
}

/// Checks whether [`begin`] passed its first check and may have changed settings. Must run in the same session.
pub(crate) const TOUCHED: &str = "SELECT @baton_rebuild IS NOT NULL AS touched";

/// Selects `super_read_only`.
pub(crate) const SUPER_READ_ONLY: &str = "SELECT @@global.super_read_only AS closed";

/// Builds the statement that reverts the settings after a refused clone. It turns `super_read_only` back on. In the
/// session that ran [`begin`], it also restores `offline_mode`. It has no effect on a server with another UUID, or on
/// one that has been made writable since.
pub fn undo(uuid: &str) -> String {
    let same = format!("@@global.server_uuid = {} AND @@global.read_only", quote(uuid));
    format!(
        "SET GLOBAL super_read_only = IF({same}, 1, @@global.super_read_only), \
         GLOBAL offline_mode = IF({same} AND @baton_offline = 0, 0, @@global.offline_mode)"
    )
}

/// MySQL error number that reports a failed condition of [`begin`].
pub const REFUSED: u16 = 1242;
/// MySQL error number for a clone that completed when no supervisor process restarted `mysqld`.
pub const NOT_RESTARTED: u16 = 3707;

/// Converts a row of [`MATCHING_SETTINGS`] to a map from setting name to value.
pub fn alike<'a>(text: impl Fn(&'static str) -> Option<String> + 'a) -> BTreeMap<String, String> {
    MATCHING_SETTING_NAMES.into_iter().map(|name| (name.to_owned(), text(name).unwrap_or_default())).collect()
}
