//! Notices when a client changes data without the binary log.
//!
//! MySQL shows who last set `sql_log_bin`, and how many statements each user has run. It does not show which session ran
//! them, so a logged write by the same user counts too.

use std::collections::BTreeMap;

use crate::dialect::quote;

/// Selects the time and user of the last `SET sql_log_bin` in any session.
const LAST_SET: &str =
    "SELECT SET_TIME, SET_USER FROM performance_schema.variables_info WHERE VARIABLE_NAME = 'sql_log_bin'";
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
    WHERE VARIABLE_NAME = 'baton_mark' AND PROCESSLIST_USER <> 'baton_manager' \
    UNION SELECT NULLIF(SUBSTRING_INDEX(CURRENT_USER(), '@', 1), 'baton_manager')";
/// Selects the users who have connected and may set `sql_log_bin`, unless they need a role for it.
const ABLE: &str = "SELECT USER FROM performance_schema.users WHERE USER IN (SELECT User FROM mysql.user \
    WHERE Super_priv = 'Y' UNION SELECT USER FROM mysql.global_grants WHERE PRIV LIKE '%VARIABLES_ADMIN') LIMIT 20";
/// Selects the accounts whose statements the server does not count.
const UNCOUNTED: &str = "SELECT 1 FROM mysql.user WHERE User <> '' \
    AND User NOT IN (SELECT USER FROM performance_schema.users WHERE USER IS NOT NULL)";

/// A session that returns rows as text.
pub trait Rows {
    /// Failure of a query.
    type Error;

    /// Runs one statement. NULL becomes an empty string.
    fn rows(&mut self, text: &str) -> impl Future<Output = Result<Vec<Vec<String>>, Self::Error>> + Send;
}

/// The observations of the last check of one server.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// Time of the last `SET sql_log_bin`. `None` before the first check.
    pub set_at: Option<String>,
    /// Whether this process has checked. A session may have turned the binary log off before it started.
    has_checked: bool,
    /// The user who has set `sql_log_bin`, for as long as any session has it off.
    suspect: Option<String>,
    cautious: bool,
    /// The last suspect, who may need a role to set it.
    former: Option<String>,
    /// Number of successful writes by each user who could become a suspect.
    writes: BTreeMap<String, String>,
}

impl Watch {
    /// Continues after a check that saw `set_at`. This watch assumes a write if the server counts no statements by user.
    pub fn after(set_at: Option<String>) -> Self {
        Self { set_at, cautious: true, ..Self::default() }
    }

    /// Returns the user who may have written without the binary log since the last check. Only a `primary` has any.
    pub async fn check<S: Rows>(&mut self, session: &mut S, primary: bool) -> Result<Option<String>, S::Error> {
        let Ok([set_at, set_by]) = <[String; 2]>::try_from(session.rows(LAST_SET).await?.concat()) else {
            return Ok(None);
        };
        let was_set = self.set_at.as_ref().is_some_and(|before| *before != set_at);
        if (was_set || !self.has_checked && session.rows(UNLOGGED_SESSIONS).await?.concat() != ["0"])
            && !session.rows(OPERATORS).await?.concat().contains(&set_by)
        {
            (self.suspect, self.former) = (Some(set_by.clone()), Some(set_by));
        }
        self.suspect.take_if(|_| !primary);
        let writer = if primary { self.check_writes(session).await? } else { None };
        (self.set_at, self.has_checked) = (Some(set_at), true);
        Ok(writer)
    }

    async fn check_writes<S: Rows>(&mut self, session: &mut S) -> Result<Option<String>, S::Error> {
        let continues = self.suspect.is_some() && session.rows(UNLOGGED_SESSIONS).await?.concat() != ["0"];
        let mut writes = BTreeMap::new();
        for user in session.rows(ABLE).await?.concat().into_iter().chain(self.former.clone()) {
            let query = format!(
                "SELECT IFNULL(SUM(COUNT_STAR - SUM_ERRORS), 0) \
                 FROM performance_schema.events_statements_summary_by_user_by_event_name \
                 WHERE USER = {} AND COUNT_STAR > 0 AND EVENT_NAME REGEXP '{WRITES}'",
                quote(&user)
            );
            writes.insert(user, session.rows(&query).await?.concat().concat());
        }
        let count = |all: &BTreeMap<String, String>, user: &String| all.get(user).map_or("0", |it| it).to_owned();
        let mut writer = self.suspect.clone().filter(|user| count(&writes, user) != count(&self.writes, user));
        // The server itself sets the variable at its start, under a name that is no account.
        if let Some(user) = self.suspect.as_ref().filter(|_| self.cautious)
            && !session.rows(&format!("{UNCOUNTED} AND User = {} LIMIT 1", quote(user))).await?.is_empty()
        {
            writer = Some(user.clone());
        }
        self.writes = writes;
        self.suspect.take_if(|_| !continues);
        Ok(writer)
    }
}
