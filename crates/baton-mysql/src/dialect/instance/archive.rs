//! Statements of the archiver, and the signals that it exchanges with a primary that shuts down.

use baton_core::model::version::Version;

use crate::dialect::quote;

/// Selects the server's UUID, and whether Baton runs the server.
pub const IDENTITY: &str = "SELECT @@global.server_uuid, EXISTS (SELECT 1 FROM information_schema.USER_PRIVILEGES \
    WHERE GRANTEE LIKE '''baton_manager''@%')";
/// Selects the libraries of the active authentication and full-text parser plugins, which a replay may need.
pub const LIBRARIES: &str = "SELECT DISTINCT PLUGIN_LIBRARY FROM information_schema.PLUGINS WHERE PLUGIN_LIBRARY IS NOT NULL \
    AND PLUGIN_STATUS = 'ACTIVE' AND PLUGIN_TYPE IN ('AUTHENTICATION', 'FTPARSER') ORDER BY 1";

/// Selects the numbers of `RESET` statements that have begun and that have ended since the server's start.
pub const RESETS: [&str; 2] = [
    "SHOW GLOBAL STATUS WHERE Variable_name = 'Com_reset'",
    "SELECT COUNT_STAR FROM performance_schema.events_statements_summary_global_by_event_name \
     WHERE EVENT_NAME = 'statement/sql/reset'",
];

/// Signals to the instance manager that an archiver follows this server.
pub const SET_FOLLOWING: &str = "SET @baton_archiver = 'following'";
/// Signals to the instance manager that the archive has every transaction of this fenced server.
pub const SET_DONE: &str = "SET @baton_archiver = 'done'";
/// Selects whether an archiver follows this server, and whether one is done.
pub const ARCHIVER: &str = "SELECT COUNT(*) > 0, IFNULL(MAX(VARIABLE_VALUE = 'done'), 0) \
    FROM performance_schema.user_variables_by_thread WHERE VARIABLE_NAME = 'baton_archiver'";

/// Signals to the archiver that the server's pod is shutting down.
pub const SET_BEGUN: &str = "SET @baton_shutdown = 'begun'";
/// Signals to the archiver that the server is fenced, and has no replica that could take over.
pub const SET_FENCED: &str = "SET @baton_shutdown = 'fenced'";
/// Selects whether the shutdown has begun, and whether the server is fenced.
pub const SERVER: &str = "SELECT COUNT(*) > 0, IFNULL(MAX(VARIABLE_VALUE = 'fenced'), 0) \
    FROM performance_schema.user_variables_by_thread JOIN performance_schema.threads USING (THREAD_ID) \
    WHERE VARIABLE_NAME = 'baton_shutdown' AND PROCESSLIST_USER = 'baton_manager'";

/// Builds the query for the active binary log and the filters of the binary log.
pub fn log_status(version: Version) -> &'static str {
    if version.mysql_since((8, 2, 0)) { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }
}

/// Builds the query for the name and the value of those variables that the server has.
pub fn variables(names: &[&str]) -> String {
    let names = Vec::from_iter(names.iter().map(|name| quote(name))).join(", ");
    format!("SHOW GLOBAL VARIABLES WHERE Variable_name IN ({names})")
}
