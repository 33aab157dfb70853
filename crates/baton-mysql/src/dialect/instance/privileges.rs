//! The privileges of the generated accounts. MySQL's privileges differ by version, so each list is limited to those
//! that the server has.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::instances::protocol::AccountRole;

/// The privileges for data and accounts, which the administrator holds `WITH GRANT OPTION`.
pub const DATA: &str = "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, INDEX, REFERENCES, CREATE TEMPORARY TABLES, \
    LOCK TABLES, CREATE VIEW, SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, EXECUTE, SHOW_ROUTINE, EVENT, TRIGGER, \
    SHOW DATABASES, CREATE USER, CREATE ROLE, DROP ROLE, PROCESS, REPLICATION CLIENT, REPLICATION SLAVE, FLUSH_TABLES, \
    FLUSH_STATUS, FLUSH_USER_RESOURCES, FLUSH_OPTIMIZER_COSTS, FLUSH_PRIVILEGES, XA_RECOVER_ADMIN";
/// The administrator's privileges over other accounts' sessions and objects. None of them applies to an account or a
/// role with `SYSTEM_USER`. `CONNECTION_ADMIN` allows `KILL`. It also allows a login in `offline_mode`, which is why
/// the fence blocks writes before it disables semi-sync.
const OVERSIGHT: &str = "CONNECTION_ADMIN, ROLE_ADMIN, SET_USER_ID, SET_ANY_DEFINER, ALLOW_NONEXISTENT_DEFINER";
/// The privileges that lift a fence, bypass the binary log or change replication.
const CONTROL: &str = "SUPER, SYSTEM_USER, SYSTEM_VARIABLES_ADMIN, SESSION_VARIABLES_ADMIN, REPLICATION_SLAVE_ADMIN, \
    BINLOG_ADMIN, CLONE_ADMIN, SHUTDOWN";
/// The other privileges that Baton's own accounts use.
const OPERATIONS: &str = "RELOAD, BACKUP_ADMIN, SERVICE_CONNECTION_ADMIN";
/// The replication account's privileges. `SYSTEM_USER` keeps the administrator from altering the account.
pub const REPLICATION: &str = "REPLICATION SLAVE, REPLICATION CLIENT, SYSTEM_USER";

/// The privileges with which the other side of a standby clones, replicates and reads this side's state.
const STANDBY: &str = "REPLICATION SLAVE, REPLICATION CLIENT, BACKUP_ADMIN, PROCESS, SELECT, SYSTEM_USER";

/// An account's global privileges, each with whether the account has `GRANT OPTION` for it.
pub type Held = BTreeMap<String, bool>;

/// The privileges that a server has.
#[derive(Debug)]
pub struct Privileges(BTreeSet<String>);

impl Privileges {
    /// Lists the privileges that the server has.
    pub const QUERY: &str = "SHOW PRIVILEGES";

    /// Converts the result of [`Self::QUERY`].
    pub fn parse(rows: &[Vec<String>]) -> Self {
        Self(rows.iter().filter_map(|row| Some(row.first()?.to_uppercase())).collect())
    }

    /// Returns the statements that give the account `name` the privileges of its role. They name only the privileges
    /// that differ, because a replica with a newer MySQL version may not know every privilege.
    pub fn changes(&self, name: &str, role: AccountRole, held: &Held) -> Vec<String> {
        let select = |lists: &[&str], keep: &dyn Fn(Option<bool>) -> bool| {
            let all = lists.iter().flat_map(|list| list.split(", "));
            Vec::from_iter(all.filter(|it| self.0.contains(*it) && keep(held.get(*it).copied()))).join(", ")
        };
        let (missing, not_grantable) = (|held: Option<bool>| held.is_none(), |held| held != Some(true));
        // Before MySQL 8.4, `FLUSH PRIVILEGES` needs `RELOAD`, which also allows deleting the binary logs.
        let (reload, no_reload) = if self.0.contains("FLUSH_PRIVILEGES") { ("", "RELOAD") } else { ("RELOAD", "") };
        let (grantable, plain, revoked) = match role {
            AccountRole::Operator => {
                let complete = select(&[DATA, OVERSIGHT, CONTROL, OPERATIONS], &not_grantable).is_empty();
                (if complete { String::new() } else { "ALL".to_owned() }, String::new(), String::new())
            }
            AccountRole::Replication => (String::new(), select(&[REPLICATION], &missing), String::new()),
            AccountRole::Standby => (String::new(), select(&[STANDBY], &missing), String::new()),
            AccountRole::Administrator => (
                select(&[DATA, reload], &not_grantable),
                select(&[OVERSIGHT], &missing),
                select(&[CONTROL, no_reload], &|held| held.is_some()),
            ),
        };
        [("GRANT", grantable, "TO", " WITH GRANT OPTION"), ("GRANT", plain, "TO", ""), ("REVOKE", revoked, "FROM", "")]
            .into_iter()
            .filter(|(_, list, ..)| !list.is_empty())
            .map(|(verb, list, preposition, option)| format!("{verb} {list} ON *.* {preposition} {name}{option}"))
            .collect()
    }
}

/// Returns a `GRANT` for the operator or the replication account that works on every version. `None` for the
/// administrator.
pub fn grant_all(name: &str, role: AccountRole) -> Option<String> {
    match role {
        AccountRole::Operator => Some(format!("GRANT ALL ON *.* TO {name} WITH GRANT OPTION")),
        AccountRole::Replication => Some(format!("GRANT {REPLICATION} ON *.* TO {name}")),
        AccountRole::Standby => Some(format!("GRANT {STANDBY} ON *.* TO {name}")),
        AccountRole::Administrator => None,
    }
}

/// Builds the query for the grants of the account `name`, which must exist.
pub fn show_grants(name: &str) -> String {
    format!("SHOW GRANTS FOR {name}")
}

/// Extracts the global privileges from the lines of [`show_grants`].
pub fn parse_grants(lines: &[String]) -> Held {
    let global = lines.iter().filter_map(|line| line.strip_prefix("GRANT ")?.split_once(" ON *.* TO "));
    let each = global.flat_map(|(list, rest)| {
        list.split(',').map(|privilege| (privilege.trim().to_owned(), rest.ends_with("WITH GRANT OPTION")))
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(privileges: &[&str]) -> Privileges {
        Privileges::parse(&Vec::from_iter(privileges.iter().map(|name| vec![(*name).to_owned()])))
    }

    #[test]
    fn administrator_gets_only_what_the_server_has_and_loses_what_lifts_a_fence() {
        let held = parse_grants(&["GRANT SELECT, SUPER ON *.* TO `admin`@`%` WITH GRANT OPTION".to_owned()]);
        let changes =
            server(&["Select", "Insert", "Super", "CONNECTION_ADMIN"]).changes("a", AccountRole::Administrator, &held);
        let expected = [
            "GRANT INSERT ON *.* TO a WITH GRANT OPTION",
            "GRANT CONNECTION_ADMIN ON *.* TO a",
            "REVOKE SUPER ON *.* FROM a",
        ];
        assert_eq!(changes, expected);
    }

    #[test]
    fn operator_needs_the_grant_option_and_database_grants_do_not_count() {
        let changes =
            |line: &str| server(&["Select"]).changes("o", AccountRole::Operator, &parse_grants(&[line.to_owned()]));
        assert!(changes("GRANT SELECT ON *.* TO o WITH GRANT OPTION").is_empty());
        for line in ["GRANT SELECT ON *.* TO o", "GRANT SELECT ON `shop`.* TO o WITH GRANT OPTION"] {
            assert_eq!(changes(line), ["GRANT ALL ON *.* TO o WITH GRANT OPTION"]);
        }
    }
}
