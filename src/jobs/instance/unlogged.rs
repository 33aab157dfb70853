//! Notices when a client bypasses or resets the binary log of the primary, and records that in `gtid_purged`.
//!
//! MySQL keeps that set for good, and it means exactly this: the server has transactions that its binary logs lack. The
//! operator therefore reports the replicas and replaces them, and the archive starts from a new backup.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use tokio::time::sleep;

use super::{
    manager::Manager,
    sql::{self, SqlError},
};
use crate::{core::model::gtid::GtidSet, mysql::dialect::quote};

const INTERVAL: Duration = Duration::from_secs(2);
/// Source of the GTIDs that stand for changes without the binary log. No server has this UUID.
const UNLOGGED: &str = "ba70ba70-0000-0000-0000-000000000000";
/// Number of GTIDs that are reserved after a reset, beyond the last one that was seen. Replicas have later ones, which the
/// server must not use again.
const RESERVED: u64 = 10_000_000;

/// Selects whether the server is a writable primary, its GTIDs, and the time and user of the last `SET sql_log_bin` in any
/// session.
const STATE: &str = "SELECT NOT @@global.read_only, @@global.server_uuid, @@global.gtid_executed, SET_TIME, SET_USER \
    FROM performance_schema.variables_info WHERE VARIABLE_NAME = 'sql_log_bin'";
const UNLOGGED_SESSIONS: &str = "SELECT COUNT(*) FROM performance_schema.variables_by_thread \
    WHERE VARIABLE_NAME = 'sql_log_bin' AND VARIABLE_VALUE = 'OFF' AND THREAD_ID IN \
    (SELECT THREAD_ID FROM performance_schema.threads WHERE CONNECTION_TYPE IS NOT NULL)";
/// The kinds of statement that can change data, definitions or accounts.
const WRITES: &str = "^statement/(com/Execute|sql/(insert|replace|update|delete|load|truncate|create_|alter_[^i]|drop_|\
    rename_|grant|revoke|call_procedure|execute_sql|commit))";
/// Selects the operator's users, which set `sql_log_bin` to enable and disable events. Every session of Baton sets this
/// variable.
const OPERATORS: &str = "SELECT DISTINCT PROCESSLIST_USER FROM performance_schema.threads \
    JOIN performance_schema.user_variables_by_thread USING (THREAD_ID) \
    WHERE VARIABLE_NAME = 'baton_mark' AND PROCESSLIST_USER <> 'baton_manager'";
/// Selects the users who have connected and may set `sql_log_bin`, unless they need a role for it.
const ABLE: &str = "SELECT USER FROM performance_schema.users WHERE USER IN (SELECT User FROM mysql.user \
    WHERE Super_priv = 'Y' UNION SELECT USER FROM mysql.global_grants WHERE PRIV LIKE '%VARIABLES_ADMIN') LIMIT 20";

/// What the last round has seen.
#[derive(Debug, Default)]
struct Seen {
    executed: GtidSet,
    /// Time of the last `SET sql_log_bin`. `None` before the first round.
    set_at: Option<String>,
    /// The user who has set `sql_log_bin`, for as long as any session has it off.
    suspect: Option<String>,
    /// Number of successful writes by each user who could become a suspect, or has been one.
    writes: BTreeMap<String, String>,
}

/// Watches the running server.
pub(super) async fn watch(manager: &Manager) -> Infallible {
    let mut seen = Seen::default();
    loop {
        if let Err(error) = round(manager, &mut seen).await {
            tracing::debug!(%error, "failed to check for changes without the binary log");
        }
        sleep(INTERVAL).await;
    }
}

async fn round(manager: &Manager, seen: &mut Seen) -> Result<(), SqlError> {
    let [primary, uuid, executed, set_at, set_by] = sql::first(manager.query(STATE).await?)?;
    let executed: GtidSet = executed.parse().map_err(|error| SqlError::other(format!("{error}")))?;
    let primary = primary == "1";
    if primary && !executed.contains(&seen.executed) {
        mark_purged(manager, &format!("{},{uuid}:1-{}", seen.executed, last(&seen.executed, &uuid) + RESERVED)).await?;
        let message = "the binary logs and GTIDs were reset, so the replicas cannot follow; they must be cloned again";
        manager.notice("BinaryLogBypassed", message.to_owned());
    }
    if seen.set_at.as_ref().is_some_and(|before| *before != set_at)
        && !manager.query(OPERATORS).await?.concat().contains(&set_by)
    {
        seen.suspect = Some(set_by);
    }
    seen.suspect.take_if(|_| !primary);
    if primary {
        check_writes(manager, seen, &executed).await?;
    }
    (seen.executed, seen.set_at) = (executed, Some(set_at));
    Ok(())
}

/// Records a bypass if the suspect has written anything since the last round. MySQL does not show which session did, so a
/// logged write by the same user counts too.
async fn check_writes(manager: &Manager, seen: &mut Seen, executed: &GtidSet) -> Result<(), SqlError> {
    let continues = seen.suspect.is_some() && manager.query(UNLOGGED_SESSIONS).await?.concat() != ["0"];
    for user in manager.query(ABLE).await?.concat().into_iter().chain(seen.suspect.clone()) {
        seen.writes.entry(user).or_insert_with(|| "0".to_owned());
    }
    for (user, before) in &mut seen.writes {
        let query = format!(
            "SELECT IFNULL(SUM(COUNT_STAR - SUM_ERRORS), 0) \
             FROM performance_schema.events_statements_summary_by_user_by_event_name \
             WHERE USER = {} AND COUNT_STAR > 0 AND EVENT_NAME REGEXP '{WRITES}'",
            quote(user)
        );
        let [now] = sql::first(manager.query(&query).await?)?;
        if now != *before && seen.suspect.as_ref() == Some(user) {
            mark_purged(manager, &format!("{UNLOGGED}:{}", last(executed, UNLOGGED) + 1)).await?;
            let message = format!(
                "{user} set sql_log_bin and changed data that the replicas may lack; they must be cloned again"
            );
            manager.notice("BinaryLogBypassed", message);
        }
        *before = now;
    }
    seen.suspect.take_if(|_| !continues);
    Ok(())
}

/// Returns the highest transaction number of `source`, or 0.
fn last(set: &GtidSet, source: &str) -> u64 {
    set.runs().filter(|(found, ..)| *found == source).map(|(.., last)| last).max().unwrap_or_default()
}

/// Adds the GTIDs of `set` to `gtid_purged`, except those that the server has executed or is committing.
async fn mark_purged(manager: &Manager, set: &str) -> Result<(), SqlError> {
    let used = "CONCAT_WS(',', @@global.gtid_executed, REGEXP_REPLACE(@@global.gtid_owned, '#[0-9]+', ''))";
    manager
        .query(&format!("SET GLOBAL gtid_purged = CONCAT('+', GTID_SUBTRACT({}, {used}))", quote(set)))
        .await
        .map(drop)
}
