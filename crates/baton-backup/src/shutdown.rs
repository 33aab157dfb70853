//! The signals by which a primary that shuts down lets the archiver read its last transactions. Each side sets a user
//! variable, which the other reads from `performance_schema`. That also works while the operator is away, or the whole
//! namespace is being deleted.

/// The archiver follows this server.
pub const SET_FOLLOWING: &str = "SET @baton_archiver = 'following'";
/// The archive has every transaction of this fenced server.
pub const SET_DONE: &str = "SET @baton_archiver = 'done'";
/// Selects whether an archiver follows this server, and whether one is done.
pub const ARCHIVER: &str = "SELECT COUNT(*) > 0, IFNULL(MAX(VARIABLE_VALUE = 'done'), 0) \
    FROM performance_schema.user_variables_by_thread WHERE VARIABLE_NAME = 'baton_archiver'";

/// The pod is being deleted.
pub const SET_BEGUN: &str = "SET @baton_shutdown = 'begun'";
/// The server is fenced, and has no replica that could take over.
pub const SET_FENCED: &str = "SET @baton_shutdown = 'fenced'";
/// Selects whether the shutdown has begun, and whether the server is fenced.
pub(crate) const SERVER: &str = "SELECT COUNT(*) > 0, IFNULL(MAX(VARIABLE_VALUE = 'fenced'), 0) \
    FROM performance_schema.user_variables_by_thread JOIN performance_schema.threads USING (THREAD_ID) \
    WHERE VARIABLE_NAME = 'baton_shutdown' AND PROCESSLIST_USER = 'baton_manager'";
