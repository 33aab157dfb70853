//! Statements that read, create, alter and drop an account. A parameter `account` is a quoted account name.

use baton_core::model::version::Version;
use secrecy::{ExposeSecret, SecretString};

use super::{Needs, Statement};
use crate::dialect::quote;

/// Checks whether the server has `RETAIN CURRENT PASSWORD`.
pub fn has_dual_passwords(version: Version) -> bool {
    version.mysql_since((8, 0, 14))
}

/// Checks whether accounts have attributes.
pub fn has_attributes(version: Version) -> bool {
    version.mysql_since((8, 0, 21))
}

/// Returns the privilege with which Baton reads accounts and their grants.
pub fn read_accounts() -> Needs {
    Needs::Use("SELECT ON mysql.*".to_owned())
}

/// Returns the privilege that the account statements need.
pub fn create_user() -> Needs {
    Needs::Use("CREATE USER ON *.*".to_owned())
}

/// Builds the query for the hosts of all accounts with this user name.
pub fn hosts(user: &str) -> String {
    format!("SELECT Host FROM mysql.user WHERE User = {}", quote(user))
}

/// Builds the query for an account's plugin, password hash, TLS requirement, connection limit, lock and password age in
/// seconds, whether it has a secondary password, and the creator that [`mark`] has recorded.
pub fn state(version: Version, user: &str, host: &str) -> String {
    let old_password = if has_dual_passwords(version) {
        "JSON_CONTAINS_PATH(User_attributes, 'one', '$.additional_password')"
    } else {
        "0"
    };
    let creator = if has_attributes(version) { "User_attributes->>'$.metadata.batonMysqlUser'" } else { "''" };
    format!(
        "SELECT plugin, HEX(authentication_string), ssl_type, max_user_connections, account_locked, \
         TIMESTAMPDIFF(SECOND, password_last_changed, NOW()), {old_password}, {creator} FROM mysql.user \
         WHERE User = {} AND Host = {}",
        quote(user),
        quote(host)
    )
}

/// Builds the statement that creates an account without grants.
pub fn create(account: &str, password: &SecretString, requires_tls: bool, max_connections: Option<u32>) -> Statement {
    let tls = if requires_tls { " REQUIRE SSL" } else { "" };
    let limit = max_connections.map(|limit| format!(" WITH MAX_USER_CONNECTIONS {limit}"));
    with_password("CREATE", account, password, &format!("{tls}{}", limit.unwrap_or_default()))
}

/// Builds the statement that changes the password. With `retains`, the current one stays valid as the secondary
/// password.
pub fn set_password(account: &str, password: &SecretString, retains: bool) -> Statement {
    with_password("ALTER", account, password, if retains { " RETAIN CURRENT PASSWORD" } else { "" })
}

/// Builds the statement that removes the secondary password.
pub fn discard_old_password(account: &str) -> Statement {
    alter(account, "DISCARD OLD PASSWORD")
}

/// Builds the statement that sets whether the account's connections need TLS.
pub fn require_tls(account: &str, required: bool) -> Statement {
    alter(account, if required { "REQUIRE SSL" } else { "REQUIRE NONE" })
}

/// Builds the statement that limits the account's connections. 0 removes the limit.
pub fn limit_connections(account: &str, limit: u32) -> Statement {
    alter(account, &format!("WITH MAX_USER_CONNECTIONS {limit}"))
}

/// Builds the statement that records which `MysqlUser` has created the account.
pub fn mark(account: &str, creator: &str) -> Statement {
    alter(account, &attribute(creator))
}

/// Builds the statement that locks or unlocks the account, and records `creator` as [`mark`] does if there is one.
pub fn lock(account: &str, locked: bool, creator: Option<&str>) -> Statement {
    let verb = if locked { "LOCK" } else { "UNLOCK" };
    alter(account, format!("ACCOUNT {verb} {}", creator.map(attribute).unwrap_or_default()).trim_end())
}

fn attribute(creator: &str) -> String {
    format!("ATTRIBUTE {}", quote(&format!("{{\"batonMysqlUser\": \"{creator}\"}}")))
}

/// Builds the queries for the kind, the database and the name of up to 10 objects of each kind whose definer is an
/// account. They find only the objects on which Baton's account has a privilege.
pub fn defined_objects(user: &str, host: &str) -> [String; 4] {
    let definer = quote(&format!("{user}@{host}"));
    [("trigger", "TRIGGER"), ("view", "TABLE"), ("routine", "ROUTINE"), ("event", "EVENT")].map(|(kind, column)| {
        format!(
            "SELECT '{kind}', {column}_SCHEMA, {column}_NAME FROM information_schema.{}S WHERE DEFINER = {definer} \
             ORDER BY 2, 3 LIMIT 10",
            kind.to_uppercase()
        )
    })
}

/// Builds the statement that drops the account if it exists.
pub fn remove(account: &str) -> Statement {
    Statement::new(format!("DROP USER IF EXISTS {account}"), create_user())
}

fn alter(account: &str, option: &str) -> Statement {
    Statement::new(format!("ALTER USER {account} {option}"), create_user())
}

fn with_password(verb: &str, account: &str, password: &SecretString, options: &str) -> Statement {
    let text = |password: &str| format!("{verb} USER {account} IDENTIFIED BY {password}{options}");
    Statement { text: text(&quote(password.expose_secret())).into(), label: text("[redacted]"), needs: create_user() }
}
