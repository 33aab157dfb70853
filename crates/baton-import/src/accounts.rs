//! The rules that decide which accounts and privileges are copied.

use std::{collections::BTreeSet, fmt};

use baton_core::model::version::Version;
use baton_mysql::dialect::instance::privileges::DATA;
use baton_script::find_unquoted;
use serde::{Deserialize, Serialize};

use crate::text::{replace, split_list, split_unquoted, unquote};

/// Prefixes of the user names that belong to Baton, MySQL or a provider.
const RESERVED_PREFIXES: [&str; 6] = ["baton", "mysql.", "cloudsql", "rdsrepladmin", "rdsproxyadmin", "AWS_"];
const RESERVED_USERS: [&str; 9] = [
    "rdsadmin",
    "rdsgrprepladmin",
    "rdswriteforwarduser",
    "azure_superuser",
    "azure_sys",
    "cloudiamgroup",
    "metrics_user_datadog",
    "metrics_user_telegraf",
    "percona.telemetry",
];
/// Aiven's own administrator.
const AIVEN_ROOT: (&str, &str) = ("root", "%:%");
/// The role that holds the privileges of a customer's accounts on Cloud SQL. It is copied, as `rds_superuser_role` is.
const CLOUD_SQL_ROLE: &str = "cloudsqlsuperuser";

/// The global privileges that are copied besides those that Baton's administrator can grant. None of them lifts a fence.
const ALSO_KEPT: &str = "USAGE, APPLICATION_PASSWORD_ADMIN, ROLE_ADMIN, SET_USER_ID, SET_ANY_DEFINER, \
    ALLOW_NONEXISTENT_DEFINER";
/// The meaning of `ALL PRIVILEGES ON *.*` in MySQL 5.7. Later versions list the privileges.
const ALL_57: &str = "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, SHUTDOWN, PROCESS, FILE, REFERENCES, INDEX, \
    ALTER, SHOW DATABASES, SUPER, CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT, \
    CREATE VIEW, SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, CREATE USER, EVENT, TRIGGER, CREATE TABLESPACE";

pub(crate) const NATIVE_PASSWORD: &str = "mysql_native_password";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub(crate) struct AccountName {
    pub(crate) user: String,
    pub(crate) host: String,
}

impl fmt::Display for AccountName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.user, self.host)
    }
}

impl AccountName {
    /// Parses `user@host` from `information_schema`.
    pub(crate) fn of_definer(text: &str) -> Self {
        let (user, host) = text.rsplit_once('@').unwrap_or((text, ""));
        Self { user: user.to_owned(), host: host.to_lowercase() }
    }

    /// Checks for the account that every new data directory has.
    pub(crate) fn is_local_root(&self) -> bool {
        self.user == "root" && self.host == "localhost"
    }

    /// Checks whether only clients on the server's own machine match the account.
    pub(crate) fn is_local(&self) -> bool {
        ["localhost", "127.0.0.1", "::1"].contains(&self.host.as_str())
    }

    /// Checks whether the host is a DNS name or a pattern for one.
    pub(crate) fn has_host_name(&self) -> bool {
        !self.is_local() && !self.host.contains(':') && self.host.chars().any(|c| c.is_ascii_alphabetic())
    }

    pub(crate) fn is_copied(&self) -> bool {
        let user = self.user.as_str();
        let reserved = RESERVED_USERS.contains(&user) || RESERVED_PREFIXES.iter().any(|it| user.starts_with(it));
        user == CLOUD_SQL_ROLE || !(reserved || self.is_local_root() || (user, self.host.as_str()) == AIVEN_ROOT)
    }
}

/// An account or a role. Only a copied one has a definition and grants.
#[derive(Clone, PartialEq, Eq, Default, derive_more::Debug)]
pub(crate) struct Account {
    pub(crate) name: AccountName,
    pub(crate) plugin: String,
    pub(crate) locked: bool,
    /// Whether the account has neither a password nor a required certificate.
    pub(crate) needs_no_secret: bool,
    pub(crate) has_secondary_password: bool,
    /// Output of `SHOW CREATE USER`, with the password hash.
    #[debug(skip)]
    pub(crate) definition: Vec<u8>,
    /// Output of `SHOW GRANTS`.
    #[debug(skip)]
    pub(crate) grants: Vec<String>,
    pub(crate) default_roles: Vec<AccountName>,
}

impl Account {
    /// Checks whether a server of this version can verify the account's password.
    pub(crate) fn can_log_in_to(&self, target: Version) -> bool {
        match self.plugin.as_str() {
            "caching_sha2_password" | "sha256_password" => true,
            // MySQL 8.4 has the plugin turned off, which is not worth changing for a role.
            NATIVE_PASSWORD => target.series() < (8, 4) || target.series() == (8, 4) && !self.locked,
            _ => false,
        }
    }

    /// Checks whether a client on another machine can log in with the user name alone. A port forward and a service mesh
    /// connect from the loopback address.
    pub(crate) fn is_open_to_all(&self) -> bool {
        self.needs_no_secret && !self.locked && self.name.host != "localhost"
    }

    /// Returns the definition without its default roles, which may not exist yet.
    pub(crate) fn create_statement(&self) -> Vec<u8> {
        let text = &self.definition;
        match (find_unquoted(text, " DEFAULT ROLE "), find_unquoted(text, " REQUIRE ")) {
            (Some(start), Some(end)) if start < end => replace(text, start..end, ""),
            _ => text.clone(),
        }
    }
}

/// The part of a line of `SHOW GRANTS` that is copied, and the part that is not.
#[derive(Debug, PartialEq, Eq, Default)]
pub(crate) struct Grant {
    pub(crate) statement: Option<String>,
    pub(crate) dropped: Vec<String>,
}

/// Applies the rules to a line of `SHOW GRANTS`. `known` has the privileges of the target in upper case.
pub(crate) fn filter_grant(line: &str, known: &BTreeSet<String>) -> Grant {
    let unchanged = Grant { statement: Some(line.to_owned()), dropped: Vec::new() };
    let Some((granted, grantee)) = line.strip_prefix("GRANT ").and_then(|rest| split_unquoted(rest, " TO ")) else {
        // A partial revoke.
        return unchanged;
    };
    let ((kept, dropped), level): ((Vec<&str>, Vec<&str>), _) = match split_unquoted(granted, " ON ") {
        // It lets the grantee act as any other account.
        Some(("PROXY", _)) => ((Vec::new(), vec![granted]), ""),
        Some((privileges, "*.*")) => {
            let allowed = |name: &&str| {
                known.contains(*name) && DATA.split(", ").chain(ALSO_KEPT.split(", ")).any(|kept| kept == *name)
            };
            let privileges = if privileges == "ALL PRIVILEGES" { ALL_57 } else { privileges };
            (split_list(privileges).into_iter().partition(allowed), " ON *.*")
        }
        Some(_) => return unchanged,
        None => (split_list(granted).into_iter().partition(|role| role_name(role).is_copied()), ""),
    };
    Grant {
        statement: (!kept.is_empty()).then(|| format!("GRANT {}{level} TO {grantee}", kept.join(", "))),
        dropped: dropped.into_iter().map(str::to_owned).collect(),
    }
}

fn role_name(quoted: &str) -> AccountName {
    let (user, host) = split_unquoted(quoted, "@").unwrap_or((quoted, "%"));
    AccountName { user: unquote(user), host: unquote(host) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(line: &str) -> (String, String) {
        let known = ["SELECT", "SUPER", "USAGE", "CONNECTION_ADMIN", "ROLE_ADMIN"].map(str::to_owned).into();
        let grant = filter_grant(line, &known);
        (grant.statement.unwrap_or_default(), grant.dropped.join("|"))
    }

    #[test]
    fn privileges_that_lift_a_fence_or_are_unknown_are_dropped() {
        let (kept, dropped) =
            filtered("GRANT CONNECTION_ADMIN,ROLE_ADMIN,SET_USER_ID ON *.* TO `a`@`%` WITH GRANT OPTION");
        assert_eq!(kept, "GRANT ROLE_ADMIN ON *.* TO `a`@`%` WITH GRANT OPTION");
        assert_eq!(dropped, "CONNECTION_ADMIN|SET_USER_ID");
        let (kept, dropped) = filtered("GRANT ALL PRIVILEGES ON *.* TO 'a'@'%'");
        assert!(kept == "GRANT SELECT ON *.* TO 'a'@'%'" && dropped.contains("SUPER"), "{kept}");
        assert_eq!(filtered("GRANT PROXY ON ''@'' TO 'a'@'%'"), (String::new(), "PROXY ON ''@''".to_owned()));
    }

    #[test]
    fn grants_below_the_global_level_are_unchanged() {
        for line in [
            "GRANT ALL PRIVILEGES ON `shop`.* TO `a`@`%`",
            "GRANT SELECT (`x ON *.* TO y`) ON `shop`.`t` TO `a`@`%`",
            "REVOKE INSERT ON `mysql`.* FROM `a`@`%`",
        ] {
            assert_eq!(filtered(line), (line.to_owned(), String::new()));
        }
    }

    #[test]
    fn only_copied_roles_are_granted() {
        let (kept, dropped) = filtered("GRANT `AWS_LOAD_S3_ACCESS`@`%`,`cloudsqlsuperuser`@`%` TO `a`@`%`");
        assert_eq!(
            (kept.as_str(), dropped.as_str()),
            ("GRANT `cloudsqlsuperuser`@`%` TO `a`@`%`", "`AWS_LOAD_S3_ACCESS`@`%`")
        );
    }

    #[test]
    fn accounts_of_providers_mysql_and_baton_are_not_copied() {
        let copied = |name: &&str| AccountName::of_definer(name).is_copied();
        assert!(["root@%", "rds_superuser_role@%", "mysqluser@%", "a@b@localhost"].iter().all(copied));
        assert!(!["root@localhost", "rdsadmin@localhost", "mysql.sys@localhost", "baton_x@%"].iter().any(copied));
        assert!(!copied(&"percona.telemetry@localhost"), "a new Percona Server has it too");
    }

    #[test]
    fn default_roles_are_cut_from_the_definition() {
        let definition = "CREATE USER `a`@`%` IDENTIFIED WITH 'p' AS ' REQUIRE ' DEFAULT ROLE `r`@`%` REQUIRE NONE";
        let account = Account { definition: definition.into(), ..Account::default() };
        assert_eq!(account.create_statement(), b"CREATE USER `a`@`%` IDENTIFIED WITH 'p' AS ' REQUIRE ' REQUIRE NONE");
    }
}
