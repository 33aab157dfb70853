//! Decides, without I/O, whether a `MysqlUser` may manage an account, and which statements make the account match it.

use secrecy::{ExposeSecret, SecretString};

use super::{
    account::Account,
    grants::{self, Grants},
    problem::Problem,
};
use crate::{
    mysql::dialect::users::{Statement, account},
    v1alpha1::{MysqlUserSpec, mysql_user::Origin},
};

/// The desired state of an account.
pub(super) struct Wanted<'a> {
    /// The quoted account name.
    pub(super) account: &'a str,
    pub(super) spec: &'a MysqlUserSpec,
    pub(super) password: &'a SecretString,
    pub(super) grants: &'a Grants,
    /// Time for which the previous password is kept, in seconds. Zero if the server cannot keep it.
    pub(super) keep_old_s: u64,
}

/// Decides whether a `MysqlUser` that manages no account yet may create or adopt `account`. `namesake` is an unmanaged
/// account with the same user name and another host. A new account could take over its logins, and would share its
/// database privileges.
pub(super) fn admit(
    account: &str,
    adopt: bool,
    found: Option<&Account>,
    namesake: Option<&str>,
) -> Result<Origin, Problem> {
    if let Some(grant) = found.and_then(|found| grants::refused(&found.grants)) {
        let message = format!(
            "account {account} already exists and has been granted {grant}, so Baton does not take it over; revoke that, \
             or choose another name"
        );
        return Err(Problem::stalled("PrivilegeRefused", message));
    }
    let message = match (found, namesake) {
        (Some(_), _) if adopt => return Ok(Origin::Adopted),
        (Some(_), _) => {
            format!("account {account} already exists; to replace its password and grants, set spec.adopt to true")
        }
        (None, Some(other)) if !adopt => format!(
            "account {other} has the same user name, and its clients might be matched to {account}; choose another name, \
             or set spec.adopt to true"
        ),
        (None, _) => return Ok(Origin::Created),
    };
    Err(Problem::stalled("AccountExists", message))
}

impl Wanted<'_> {
    /// Returns the statement that creates the account, without grants.
    pub(super) fn create(&self) -> Statement {
        account::create(self.account, self.password, self.spec.require_tls == Some(true), self.spec.max_connections)
    }

    /// Returns the statements that make an existing account match. None of them depends on an earlier one.
    pub(super) fn changes(&self, found: &Account, password_matches: bool) -> Vec<Statement> {
        let mut statements = Vec::new();
        // MySQL cannot retain an empty password.
        let retains = !password_matches && self.keep_old_s > 0 && !found.hash.expose_secret().is_empty();
        if !password_matches {
            statements.push(account::set_password(self.account, self.password, retains));
        }
        if found.has_old_password && !retains && found.password_age_s >= self.keep_old_s {
            statements.push(account::discard_old_password(self.account));
        }
        if let Some(required) = self.spec.require_tls.filter(|required| *required != found.requires_tls) {
            statements.push(account::require_tls(self.account, required));
        }
        let limit = self.spec.max_connections.unwrap_or_default();
        if limit != found.max_connections {
            statements.push(account::limit_connections(self.account, limit));
        }
        statements.extend(grants::changes(self.account, &found.grants, self.grants));
        statements
    }

    /// Returns the statement that stores `creator` in the account's attributes, which outlive the `MysqlUser`'s status.
    pub(super) fn mark(&self, creator: &str) -> Statement {
        account::mark(self.account, creator)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{grants::Level, *};

    #[test]
    fn old_password_is_retained_once_and_discarded_when_its_time_is_up() {
        let spec = serde_json::from_value(json!({ "clusterName": "shop" })).unwrap();
        let (password, grants) = ("new".into(), Grants::new());
        let planned = |keep_old_s, has_old_password, password_age_s, matches| {
            let wanted = Wanted { account: "u", spec: &spec, password: &password, grants: &grants, keep_old_s };
            let found = Account { hash: vec![1].into(), has_old_password, password_age_s, ..Account::default() };
            wanted.changes(&found, matches).into_iter().map(|statement| statement.label).collect::<Vec<_>>()
        };
        let (change, discard) = ("ALTER USER u IDENTIFIED BY [redacted]", "ALTER USER u DISCARD OLD PASSWORD");
        assert_eq!(planned(60, true, 999, false), [format!("{change} RETAIN CURRENT PASSWORD")]);
        assert!(planned(60, true, 59, true).is_empty());
        assert_eq!(planned(60, true, 60, true), [discard]);
        assert!(planned(60, false, 60, true).is_empty());
        assert_eq!(planned(0, true, 0, false), [change, discard]);
    }

    #[test]
    fn existing_account_is_adopted_only_on_request_and_never_with_a_refused_privilege() {
        let admitted = |adopt, found, namesake| admit("u", adopt, found, namesake).map_err(|problem| problem.reason);
        let plain = Account::default();
        let admin = Account { grants: [(Level::Global, ["SUPER".to_owned()].into())].into(), ..Account::default() };
        assert_eq!(admitted(false, None, None), Ok(Origin::Created));
        assert_eq!(admitted(false, None, Some("v")), Err("AccountExists"));
        assert_eq!(admitted(false, Some(&plain), None), Err("AccountExists"));
        assert_eq!(admitted(true, Some(&plain), None), Ok(Origin::Adopted));
        assert_eq!(admitted(true, Some(&admin), None), Err("PrivilegeRefused"));
    }
}
