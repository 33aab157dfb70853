//! What is asked now and then on a new connection: whether a failover would be refused a step, what the server would do by
//! itself after its next start, and whether a disk is full.

use super::{
    error::SessionError,
    rights,
    rows::{Named, is_on},
    session::Session,
};
use baton_core::{observation::FailureKind, version::Version};

/// What was found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checkup {
    /// Rights that the account lacks for a failover.
    pub lacks: Vec<&'static str>,
    /// Settings that are off for the next start.
    pub open_at_start: Vec<&'static str>,
    /// Within the last four minutes a statement failed because a disk or a table is full.
    pub full: bool,
}

/// Asks for all of it. What the account may not read is not known, and not an error.
///
/// # Errors
/// [`SessionError`]; after `Silent` the session must be dropped.
pub async fn make(session: &mut Session, budget_ms: u64) -> Result<Checkup, SessionError> {
    let held = rights::held(session, budget_ms).await?;
    let lacks = rights::missing(session.version, &held);
    let unknown = Checkup { lacks: lacks.clone(), ..Checkup::default() };
    if !(session.performance_schema && session.version.tells_sources_of_settings()) {
        return Ok(unknown);
    }
    let answer = match session.query("check settings and disks", &text(session.version), 1, budget_ms).await {
        Err(error) if error.kind == FailureKind::Statement || error.lacks_privilege() => return Ok(unknown),
        answer => answer?,
    };
    let Some(row) = answer.first().and_then(|rows| rows.first()).map(Named) else { return Ok(unknown) };
    let off = |name: &&'static str| row.text(&[name]).is_some_and(|value| !is_on(&value));
    Ok(Checkup {
        lacks,
        open_at_start: ["super_read_only", "skip_replica_start"].into_iter().filter(off).collect(),
        full: row.flag(&["full"]).unwrap_or(false),
    })
}

/// One row. What was persisted counts at the next start; else a setting that nobody changed since the last one is as the
/// configuration says, and of others it cannot be known: `read_only = OFF` changes `super_read_only` too, and does not say so.
/// Errors 1021, 1114 and 3675 say that a disk or a table is full. Some that come again and again are one finding.
fn text(version: Version) -> String {
    let persisted = |name: &str| {
        format!("(SELECT VARIABLE_VALUE FROM performance_schema.persisted_variables WHERE VARIABLE_NAME = '{name}')")
    };
    let starts = if version.has_replica_variables() { "@@skip_replica_start" } else { "NULL" };
    format!(
        "SELECT IFNULL({}, (SELECT IF(SUM(VARIABLE_SOURCE = 'DYNAMIC') > 0, NULL, @@global.super_read_only) \
         FROM performance_schema.variables_info WHERE VARIABLE_NAME IN ('read_only', 'super_read_only'))) AS super_read_only, \
         IFNULL({}, {starts}) AS skip_replica_start, \
         (SELECT COUNT(*) > 0 FROM performance_schema.events_errors_summary_global_by_error \
         WHERE ERROR_NUMBER IN (1021, 1114, 3675) AND UNIX_TIMESTAMP(LAST_SEEN) >= UNIX_TIMESTAMP() - 240) AS full",
        persisted("super_read_only"),
        persisted("skip_replica_start"),
    )
}
