//! Statements that check a donor, and clone it into a directory.

use baton_core::instances::protocol::CloneRequest;

use crate::dialect::quote;

/// Selects a donor's `gtid_mode` and `character_set_filesystem`, and whether its clone plugin is active.
pub const FACTS: &str = "SELECT @@global.gtid_mode, @@global.character_set_filesystem, \
    EXISTS (SELECT 1 FROM information_schema.PLUGINS WHERE PLUGIN_NAME = 'clone' AND PLUGIN_STATUS = 'ACTIVE')";

/// Selects a table whose rows a clone would lose.
pub const LOST_TABLE: &str = "SELECT /*+ MAX_EXECUTION_TIME(60000) */ CONCAT(TABLE_SCHEMA, '.', TABLE_NAME), ENGINE \
    FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' AND ENGINE NOT IN ('InnoDB', 'MEMORY', 'BLACKHOLE') \
    AND TABLE_SCHEMA NOT IN ('mysql', 'sys', 'performance_schema', 'information_schema') ORDER BY 1 LIMIT 1";

/// Selects a file that a clone would write outside its directory.
pub const OUTSIDE_FILE: &str = "SELECT /*+ MAX_EXECUTION_TIME(60000) */ TABLESPACE_NAME, FILE_NAME FROM information_schema.FILES \
    WHERE FILE_TYPE = 'TABLESPACE' AND FILE_NAME LIKE '/%' AND TABLESPACE_NAME NOT IN ('innodb_system', 'mysql') LIMIT 1";

/// Selects the copied bytes, the expected bytes and the number of completed stages.
pub const PROGRESS: &str =
    "SELECT SUM(DATA), SUM(ESTIMATE), SUM(STATE = 'Completed') FROM performance_schema.clone_progress";

/// Builds the query that returns a row if the connection `id` exists and has not logged in yet.
pub fn is_logging_in(id: u32) -> String {
    format!("SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = {id} AND USER = 'unauthenticated user'")
}

/// Builds the statement that copies the server at `host` and `port` into `directory`. It contains the password.
pub fn into_directory(request: &CloneRequest, host: &str, port: u16, directory: &str) -> String {
    format!(
        "CLONE INSTANCE FROM {}@{}:{port} IDENTIFIED BY {} DATA DIRECTORY = {}{}",
        quote(&request.user),
        quote(host),
        quote(&request.password.0),
        quote(directory),
        if request.require_tls { " REQUIRE SSL" } else { "" },
    )
}
