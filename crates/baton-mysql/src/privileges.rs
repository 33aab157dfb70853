//! Reads the privileges of Baton's account and reports those that a failover needs but the account lacks. Without this
//! check, a missing privilege would only show when a failover step is denied.

use std::{collections::BTreeSet, sync::Arc};

use baton_core::{
    model::version::{Flavor, Version},
    report::printable,
};

use crate::{dialect::account_name, error::SessionError, rows, session::Session};

/// Lists the privileges of the account, including those of its roles.
const GRANTS: &str = "SHOW GRANTS";
/// Grant that implies every other privilege.
const ALL: &str = "ALL PRIVILEGES";

const SYSTEM_USER: &str = "SYSTEM_USER";

/// Global privileges that a failover needs on MySQL 8.0 and newer, as listed in `docs/mysql.md`. `SUPER` can replace
/// the dynamic privileges, whose names contain an underscore.
const MYSQL_80: &[&str] = &[
    "PROCESS",
    "RELOAD",
    "REPLICATION SLAVE",
    "REPLICATION CLIENT",
    "REPLICATION_SLAVE_ADMIN",
    "SYSTEM_VARIABLES_ADMIN",
    "CONNECTION_ADMIN",
];
const MYSQL_56: &[&str] = &["SUPER", "PROCESS", "RELOAD", "REPLICATION SLAVE", "REPLICATION CLIENT"];
const MARIADB: &[&str] = &[
    "PROCESS",
    "RELOAD",
    "REPLICATION SLAVE",
    "BINLOG MONITOR",
    "SLAVE MONITOR",
    "REPLICATION SLAVE ADMIN",
    "REPLICATION MASTER ADMIN",
    "READ_ONLY ADMIN",
    "CONNECTION ADMIN",
];

/// Returns the global privileges of the session's account, in upper case.
pub async fn held(session: &mut Session, budget_ms: u64) -> Result<BTreeSet<String>, SessionError> {
    Ok(Grants::read(session, budget_ms).await?.global())
}

/// The lines of `SHOW GRANTS`, without password hashes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Grants(Arc<[String]>);

impl Grants {
    pub(crate) async fn read(session: &mut Session, budget_ms: u64) -> Result<Self, SessionError> {
        let rows = session.query("SHOW GRANTS", GRANTS, 1, budget_ms).await?;
        let lines = rows.iter().flatten().filter_map(|row| rows::text(row, 0));
        Ok(Self(lines.map(|line| line.split(" IDENTIFIED ").next().unwrap_or_default().to_owned()).collect()))
    }

    pub(crate) fn global(&self) -> BTreeSet<String> {
        self.0.iter().flat_map(|grant| parse_grant(grant)).collect()
    }

    /// Checks whether the account's sessions wait for an account statement (M13). Static global privileges and those of a
    /// session with a role are checked without its lock. `held` is the result of [`Self::global`].
    pub(crate) fn waits_for_account_statements(&self, version: Version, held: &BTreeSet<String>) -> bool {
        let has_role = self.0.iter().any(|line| !line.contains(" ON "));
        let has_roles = version.flavor == Flavor::MySql && version.series() >= (8, 0);
        has_roles && !has_role && !(holds(held, "SELECT") && holds(held, "SUPER"))
    }

    /// Returns the account for a `GRANT` statement that a message prints. It is quoted again, because MySQL 5.x does not escape
    /// it. There is none if a terminal, or a tool that splits statements at semicolons, would change the name.
    pub(crate) fn account(&self) -> Option<String> {
        let mut grantees = self.0.iter().filter_map(|line| line.split_once(" ON *.* TO ")).map(|(_, rest)| rest);
        let account = grantees.find(|rest| rest.contains('@'))?;
        let (user, rest) = account.rsplit_once('@')?;
        let host = rest.split(" WITH ").next()?.split(" REQUIRE ").next()?;
        let account = account_name(&unquoted(user), &unquoted(host));
        (!account.contains(|c| c == ';' || printable::is_special(c))).then_some(account)
    }

    /// Checks whether the account has `privilege` globally, in `schema`, or in schemas that a pattern names.
    pub(crate) fn may_cover(&self, privilege: &str, schema: &str) -> bool {
        self.0.iter().filter_map(|line| line.strip_prefix("GRANT ")?.split_once(" ON ")).any(|(granted, rest)| {
            let on = rest.split('.').next().unwrap_or_default().trim_matches(['`', '"']);
            let fits =
                on == "*" || on == schema || on.split_once('%').is_some_and(|(start, _)| schema.starts_with(start));
            fits && granted.split(", ").any(|name| name == privilege || name == ALL)
        })
    }
}

/// Returns the privileges that a failover needs and `held` lacks.
pub fn missing(version: Version, held: &BTreeSet<String>) -> Vec<&'static str> {
    let needed = match version.flavor {
        Flavor::MariaDb => MARIADB,
        Flavor::MySql if version.series() >= (8, 0) => MYSQL_80,
        Flavor::MySql => MYSQL_56,
    };
    let has = |privilege: &str| {
        held.contains(privilege)
            || (version.flavor == Flavor::MySql && privilege.contains('_') && held.contains("SUPER"))
    };
    let mut missing: Vec<_> = needed.iter().copied().filter(|privilege| !has(privilege)).collect();
    // Without `SYSTEM_USER`, fencing cannot kill the sessions of accounts that have it, and their waiting commits
    // return OK. `SUPER` does not imply it.
    missing.extend((version.has_system_user() && !held.contains(SYSTEM_USER)).then_some(SYSTEM_USER));
    missing.retain(|_| !held.contains(ALL));
    missing
}

/// Returns the privileges that moving scheduled events needs and `held` lacks. `visible` is true if the account sees
/// the events, which means that it has `EVENT` on their schemas.
pub(crate) fn missing_for_events(version: Version, held: &BTreeSet<String>, visible: bool) -> Vec<&'static str> {
    let keep_definer: &[&str] = match version.flavor {
        Flavor::MariaDb => &["SET USER", "BINLOG ADMIN"],
        Flavor::MySql if version.has_binary_log_words() => &["SET_ANY_DEFINER"],
        Flavor::MySql => &["SET_USER_ID"],
    };
    let keep_definer =
        keep_definer.iter().copied().filter(|privilege| !held.contains(*privilege) && !held.contains("SUPER"));
    (!visible).then_some("EVENT").into_iter().chain(keep_definer).filter(|_| !held.contains(ALL)).collect()
}

/// Whether `held` includes a static privilege.
pub(crate) fn holds(held: &BTreeSet<String>, privilege: &str) -> bool {
    held.contains(privilege) || held.contains(ALL)
}

/// Removes the quotes from a user or host in `SHOW GRANTS`.
fn unquoted(name: &str) -> String {
    let inside = |quote| name.strip_prefix(quote)?.strip_suffix(quote);
    inside('`').map_or_else(|| inside('\'').unwrap_or(name).to_owned(), |name| name.replace("``", "`"))
}

/// Returns the global privileges (`ON *.*`) in one line of `SHOW GRANTS`.
fn parse_grant(grant: &str) -> BTreeSet<String> {
    let all = grant.strip_prefix("GRANT ").and_then(|rest| rest.split_once(" ON *.* TO "));
    let names = all.map(|(names, _)| names.split(',').map(|name| name.trim().to_ascii_uppercase()));
    names.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_global_privileges_are_parsed_from_grants() {
        let found = parse_grant("GRANT BACKUP_ADMIN,clone_admin ON *.* TO `baton`@`%` WITH GRANT OPTION");
        assert_eq!(found, ["BACKUP_ADMIN", "CLONE_ADMIN"].map(str::to_owned).into());
        assert!(parse_grant("GRANT CLONE_ADMIN ON `a`.* TO `baton`@`%`").is_empty());
        assert!(
            parse_grant("GRANT `CLONE_ADMIN`@`%` TO `baton`@`%`").is_empty(),
            "a role with the name of a privilege is not that privilege"
        );
    }

    #[test]
    fn missing_privileges_are_listed_per_version() {
        let version = |text: &str| text.parse::<Version>().unwrap();
        let held = |grant: &str| parse_grant(&format!("GRANT {grant} ON *.* TO `baton`@`%`"));
        let old = "PROCESS, RELOAD, REPLICATION SLAVE, REPLICATION CLIENT";
        let admin = ["REPLICATION_SLAVE_ADMIN", "SYSTEM_VARIABLES_ADMIN", "CONNECTION_ADMIN", "SYSTEM_USER"];
        assert_eq!(missing(version("8.4.6"), &held(old)), admin);
        assert_eq!(missing(version("5.7.44"), &held(old)), ["SUPER"]);
        assert_eq!(missing(version("9.7.0"), &held(&format!("{old}, SUPER"))), ["SYSTEM_USER"]);
        assert_eq!(missing(version("5.6.24"), &held("ALL PRIVILEGES")).len(), 0);
        assert_eq!(missing(version("10.11.6-MariaDB"), &held("ALL PRIVILEGES")).len(), 0);
        assert!(missing(version("10.11.6-MariaDB"), &held("SUPER")).contains(&"READ_ONLY ADMIN"));
    }

    #[test]
    fn account_for_a_printed_grant_is_one_name_whatever_the_server_returns() {
        for (grantee, expected) in [
            ("`baton`@`10.%` WITH GRANT OPTION", Some("'baton'@'10.%'")),
            ("'baton'@'%' REQUIRE SSL", Some("'baton'@'%'")),
            ("'o'ne'@'%'", Some("'o''ne'@'%'")),
            ("`a``b@c WITH d`@`%`", Some("'a`b@c WITH d'@'%'")),
            (r"'corp\ann\'@'%'", Some(r"`corp\ann\`@'%'")),
            ("'a'@'%', 'other'@'%'", Some("'a''@''%'', ''other'@'%'")),
            ("`a`@`%`; DROP DATABASE shop; -- `", None),
            ("`a\nb`@`%`", None),
        ] {
            let grants = Grants([format!("GRANT USAGE ON *.* TO {grantee}")].into());
            assert_eq!(grants.account().as_deref(), expected, "{grantee}");
        }
    }
}
