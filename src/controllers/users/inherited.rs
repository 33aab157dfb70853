//! Finds what an account can do beyond its own grants, and decides whether a `MysqlUser` may have that.
//!
//! MySQL chooses the account of a connection by the most specific host. It then looks up database, table, routine and
//! proxy grants by the user name and the *client's* host, so `'etl'@'10.0.0.1'` also has those of `'etl'@'%'`. Every
//! account also has the database grants of the anonymous user, and can activate the roles in `mandatory_roles`.

use super::{
    account,
    grants::{self, Grants, Level},
    primary::Primary,
    problem::Problem,
};
use crate::mysql::dialect::{
    account_name,
    users::{MANDATORY_ROLES, grants::grantees},
};

/// Another account or role whose grants reach the clients of an account.
#[derive(Debug)]
pub(super) struct Source {
    /// Its quoted name.
    name: String,
    relation: Relation,
    grants: Grants,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// An account with the same user name and a wider host, which no `MysqlUser` manages.
    Foreign,
    /// An account with the same user name and a wider host, which another `MysqlUser` manages.
    Managed,
    /// The anonymous user or a role in `mandatory_roles`, whose grants MySQL gives to every account.
    Everyone,
}

/// Reads the accounts and roles whose grants also apply to `user`@`host`. `is_managed` checks whether a `MysqlUser`
/// manages that user name at a given host.
pub(super) async fn read(
    primary: &mut Primary,
    user: &str,
    host: &str,
    is_managed: impl Fn(&str) -> bool,
) -> Result<Vec<Source>, Problem> {
    let mut sources = Vec::new();
    for [other_user, other_host] in primary.rows(&grantees(user)).await? {
        let lower = other_host.to_lowercase();
        let relation = match () {
            () if other_user.is_empty() => Relation::Everyone,
            () if !can_shadow(host, &lower) => continue,
            () if is_managed(&lower) => Relation::Managed,
            () => Relation::Foreign,
        };
        let mut grants = account::grants(primary, &other_user, &other_host).await?;
        grants.retain(|level, _| relation != Relation::Everyone || matches!(level, Level::Database(_)));
        sources.push(Source { name: account_name(&other_user, &other_host), relation, grants });
    }
    for [_, list] in primary.rows(MANDATORY_ROLES).await? {
        for (role, host) in roles(&list) {
            let grants = account::grants(primary, role, host).await?;
            sources.push(Source { name: account_name(role, host), relation: Relation::Everyone, grants });
        }
    }
    Ok(sources)
}

/// Splits the value of `mandatory_roles` into names and hosts.
fn roles(list: &str) -> Vec<(&str, &str)> {
    let names = list.split(',').map(|role| role.rsplit_once('@').unwrap_or((role, "%")));
    let unquoted = names.map(|(role, host)| [role, host].map(|part| part.trim().trim_matches(['`', '\'', '"'])));
    unquoted.filter(|[role, _]| !role.is_empty()).map(|[role, host]| (role, host)).collect()
}

/// Checks whether MySQL can log in a client that matches the host `other` as the account with the host `own`. A host
/// name can resolve to any address, so the result is true unless the two hosts rule it out.
fn can_shadow(own: &str, other: &str) -> bool {
    const WILDCARDS: [char; 2] = ['%', '_'];
    let is_address = |host: &str| host.chars().all(|c| c.is_ascii_digit() || c == '.' || WILDCARDS.contains(&c));
    let [own_start, other_start] = [own, other].map(|host| host.split(WILDCARDS).next().unwrap_or_default());
    match () {
        () if own == other => false,
        () if other.is_empty() || other == "%" => true,
        // MySQL tries `%` last, and an exact host before any pattern.
        () if own == "%" || own_start != own && other_start == other && !other.contains('/') => false,
        () if !is_address(own) || !is_address(other) => true,
        () => other_start != other && (own_start.starts_with(other_start) || other_start.starts_with(own_start)),
    }
}

impl Source {
    /// Returns the grants that the account's clients get from this source.
    fn passed_on(&self) -> Grants {
        let is_passed_on =
            |level: &Level| self.relation == Relation::Everyone || !matches!(level, Level::Global | Level::Role(_));
        self.grants
            .iter()
            .filter(|(level, _)| is_passed_on(level))
            .map(|(level, all)| (level.clone(), all.clone()))
            .collect()
    }

    fn describe(&self, account: &str, grant: &str) -> String {
        let whom =
            if self.relation == Relation::Everyone { "every account" } else { "all clients with that user name" };
        format!("{account} also gets {grant}, because MySQL applies this grant of {} to {whom}", self.name)
    }
}

/// Refuses an account that gets a privilege which no `MysqlUser` may have.
pub(super) fn check_privileges(account: &str, sources: &[Source]) -> Result<(), Problem> {
    let found =
        sources.iter().find_map(|source| Some(source.describe(account, &grants::refused(&source.passed_on())?)));
    found.map_or(Ok(()), |found| {
        Err(Problem::stalled("PrivilegeRefused", format!("{found}; revoke it, or choose another user name")))
    })
}

/// Refuses to create an account that overlaps with an unmanaged account of the same user name, in two cases. The other
/// account has a privilege that forbids adoption, and the new account would take over its logins. Or the new account
/// would inherit privileges beyond `wanted` from it.
pub(super) fn check_new(account: &str, wanted: &Grants, sources: &[Source]) -> Result<(), Problem> {
    for source in sources.iter().filter(|source| source.relation == Relation::Foreign) {
        if let Some(grant) = grants::refused(&source.grants) {
            let message = format!(
                "{account} would take over logins of account {}, which has been granted {grant}; choose another user name",
                source.name
            );
            return Err(Problem::stalled("PrivilegeRefused", message));
        }
        if let Some(grant) = grants::beyond(&source.passed_on(), wanted) {
            let message =
                format!("{}; add it to spec.grants, or choose another user name", source.describe(account, &grant));
            return Err(Problem::stalled("AccountExists", message));
        }
    }
    Ok(())
}

/// Describes the first privilege beyond `wanted` that the account gets from an account with the same user name.
pub(super) fn warning(account: &str, wanted: &Grants, sources: &[Source]) -> Option<String> {
    let mut namesakes = sources.iter().filter(|source| source.relation != Relation::Everyone);
    namesakes.find_map(|source| Some(source.describe(account, &grants::beyond(&source.passed_on(), wanted)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(level: Level) -> Grants {
        [(level, ["SELECT".to_owned()].into())].into()
    }

    fn on(database: &str) -> Grants {
        select(Level::Database(database.to_owned()))
    }

    #[test]
    fn account_shadows_only_wider_hosts_that_can_match_the_same_client() {
        for (own, other) in [
            ("127.0.0.1", "%"),
            ("%", ""),
            ("10.1.2.3", "10.1.%"),
            ("10.1.%", "10.%"),
            ("10.1.2.3", "10.0.0.0/8"),
            ("10.1.%", "10.0.0.0/255.0.0.0"),
            ("127.0.0.1", "localhost"),
            ("10.1.2.3", "%.example"),
        ] {
            assert!(can_shadow(own, other), "{own} and {other}");
        }
        for (own, other) in
            [("%", "%"), ("%", "10.%"), ("10.%", "localhost"), ("10.1.%", "10.2.%"), ("10.0.0.1", "10.0.0.12")]
        {
            assert!(!can_shadow(own, other), "{own} and {other}");
        }
    }

    #[test]
    fn new_account_gets_nothing_that_its_spec_does_not_grant() {
        let created = |relation, grants: Grants| {
            let sources = [Source { name: "v".to_owned(), relation, grants }];
            let checked = check_privileges("u", &sources).and_then(|()| check_new("u", &on("shop"), &sources));
            checked.map(|()| warning("u", &on("shop"), &sources).is_some()).map_err(|problem| problem.reason)
        };
        assert_eq!(created(Relation::Foreign, on("mysql")), Err("PrivilegeRefused"));
        assert_eq!(created(Relation::Foreign, select(Level::Global)), Err("PrivilegeRefused"));
        assert_eq!(created(Relation::Foreign, on("payroll")), Err("AccountExists"));
        assert_eq!(created(Relation::Foreign, on("shop")), Ok(false));
        assert_eq!(created(Relation::Managed, on("payroll")), Ok(true));
        assert_eq!(created(Relation::Everyone, on("test")), Ok(false));
        assert_eq!(created(Relation::Everyone, select(Level::Global)), Err("PrivilegeRefused"));
    }

    #[test]
    fn mandatory_roles_are_parsed_in_every_spelling() {
        assert_eq!(roles("a, b@localhost,`c`@`%`"), [("a", "%"), ("b", "localhost"), ("c", "%")]);
        assert!(roles("").is_empty());
    }
}
