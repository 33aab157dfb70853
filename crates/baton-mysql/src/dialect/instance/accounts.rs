//! Statements for the instance manager's own account, and for the accounts that the operator generates.

use baton_core::instances::protocol::{Account, Password};

use super::privileges;
use crate::dialect::quote;

/// User name of the manager's own account.
pub const MANAGER: &str = "baton_manager";

/// Selects the user name and the fingerprint of each generated account. The fingerprint is empty while the account is
/// incomplete.
pub const FINGERPRINTS: &str = "SELECT User, User_attributes->>'$.metadata.batonFingerprint' FROM mysql.user \
    WHERE Host = '%' AND User_attributes->'$.metadata.batonFingerprint' IS NOT NULL";

/// Attribute that marks an account as repaired without the binary log. The other servers may still need the repair.
pub const LOCAL: &str = "batonRepairedLocally";

/// Exempts an account from the server's rules for password expiry and reuse.
const POLICY: &str = "PASSWORD EXPIRE NEVER PASSWORD HISTORY 0 PASSWORD REUSE INTERVAL 0 DAY ACCOUNT UNLOCK";

/// Removes the requirements and limits that could keep an account from logging in.
const UNLIMITED: &str = "REQUIRE NONE WITH MAX_QUERIES_PER_HOUR 0 MAX_UPDATES_PER_HOUR 0 MAX_CONNECTIONS_PER_HOUR 0 \
    MAX_USER_CONNECTIONS 0";

/// Selects up to ten unlocked accounts that use `mysql_native_password`.
pub const NATIVE_PASSWORDS: &str = "SELECT CONCAT(User, '@', Host) FROM mysql.user \
    WHERE plugin = 'mysql_native_password' AND account_locked = 'N' ORDER BY User, Host LIMIT 10";

/// Selects up to three accounts that can make a fenced server writable, apart from those of Baton and MySQL.
pub const PRIVILEGED: &str = "SELECT CONCAT(User, '@', Host) FROM mysql.user WHERE User NOT REGEXP '^(baton|mysql[.])' \
    AND (User, Host) <> ('root', 'localhost') AND (Super_priv = 'Y' OR (User, Host) IN \
    (SELECT USER, HOST FROM mysql.global_grants WHERE PRIV = 'SYSTEM_VARIABLES_ADMIN')) ORDER BY 1 LIMIT 3";

/// Selects the accounts that may stay the definers of objects in a loaded dump. Accounts with `SYSTEM_USER` are
/// excluded, because no ordinary account could manage their objects.
pub const DEFINERS: &str = "SELECT LOWER(CONCAT(User, '@', Host)) FROM mysql.user \
    WHERE (User, Host) NOT IN (SELECT USER, HOST FROM mysql.global_grants WHERE PRIV = 'SYSTEM_USER')";
/// Makes the server read its grant tables again.
pub const RELOAD: &str = "FLUSH PRIVILEGES";
/// The name under which a session refers to its own account.
pub const CURRENT: &str = "CURRENT_USER()";

/// Builds the statements of `--init-file` that reset the manager's account. They must run without the binary log.
///
/// An export of errant transactions reads the binary log over TCP, where `localhost` does not match. It uses a second
/// account at `127.0.0.1`, which has few privileges.
pub fn reset_manager(password: &Password) -> String {
    let export = "REPLICATION SLAVE, REPLICATION CLIENT, CONNECTION_ADMIN, SYSTEM_USER";
    let reset = |(host, privileges, option)| {
        let name = format!("'{MANAGER}'@'{host}'");
        format!(
            "DROP USER IF EXISTS {name};\nCREATE USER {name} {};\nGRANT {privileges} ON *.* TO {name}{option};\n",
            identified(password)
        )
    };
    [("localhost", "ALL", " WITH GRANT OPTION"), ("127.0.0.1", export, "")].map(reset).concat()
}

/// Selects the text that [`publish_inherited`] has stored. It returns no row on a server that Baton does not run.
pub const INHERITED: &str = "SELECT User_attributes->>'$.metadata.batonInherited' FROM mysql.user \
    WHERE User = 'baton_manager' AND Host = 'localhost'";

/// Builds the statement of `--init-file` that shows the server's inherited options to every recipient of a clone.
pub fn publish_inherited(base64: &str) -> String {
    format!("ALTER USER '{MANAGER}'@'localhost' ATTRIBUTE '{{\"batonInherited\": \"{base64}\"}}';\n")
}

/// Builds the statements of `--init-file` that reset the operator and replication accounts on this server only.
pub fn reset_locally(accounts: &[Account]) -> String {
    let reset = |account: &Account| {
        let attribute = format!("\"batonFingerprint\": \"{}\", \"{LOCAL}\": true", account.fingerprint);
        let grant = privileges::grant_all(&name(account), account.role)?;
        Some(reset_login(account, &attribute).into_iter().chain([grant]))
    };
    let mode = "SET SESSION sql_mode = 'NO_BACKSLASH_ESCAPES'".to_owned();
    [mode].into_iter().chain(accounts.iter().filter_map(reset).flatten()).map(|line| line + ";\n").collect()
}

/// Returns the quoted name of a generated account.
pub fn name(account: &Account) -> String {
    format!("{}@'%'", quote(&account.user))
}

/// Builds the statement that removes both accounts of the manager.
pub fn drop_manager() -> String {
    format!("DROP USER '{MANAGER}'@'localhost', '{MANAGER}'@'127.0.0.1'")
}

/// Builds a query that returns a row if the account `user` exists at the host `%`.
pub fn exists(user: &str) -> String {
    format!("SELECT 1 FROM mysql.user WHERE Host = '%' AND User = {}", quote(user))
}

/// Builds the statement that drops a generated account.
pub fn remove(user: &str) -> String {
    format!("DROP USER IF EXISTS {}@'%'", quote(user))
}

/// Builds the statements that let an account log in, and empty its fingerprint to mark it as incomplete.
pub fn begin_set_up(account: &Account) -> [String; 2] {
    reset_login(account, "\"batonFingerprint\": \"\"")
}

/// Builds the statement that stores an account's fingerprint, which marks it as complete.
pub fn finish_set_up(account: &Account) -> String {
    let attribute = format!("\"batonFingerprint\": \"{}\", \"{LOCAL}\": null", account.fingerprint);
    format!("ALTER USER {} ATTRIBUTE '{{{attribute}}}'", name(account))
}

/// Builds the query for a generated account's plugin, password hash and fingerprint, whether its logins are restricted,
/// and whether it has the attribute [`LOCAL`].
pub fn state(user: &str) -> String {
    format!(
        "SELECT plugin, HEX(authentication_string), User_attributes->>'$.metadata.batonFingerprint', \
         account_locked = 'Y' OR password_expired = 'Y' OR IFNULL(password_lifetime, 1) <> 0 OR ssl_type NOT IN ('', 'ANY') \
         OR max_questions + max_updates + max_connections + max_user_connections > 0, \
         User_attributes->'$.metadata.{LOCAL}' IS NOT NULL FROM mysql.user WHERE Host = '%' AND User = {}",
        quote(user)
    )
}

/// Builds the statements that let an account log in with its password. `attribute` holds the JSON members to set in its
/// `ATTRIBUTE`.
fn reset_login(account: &Account, attribute: &str) -> [String; 2] {
    let (name, password) = (name(account), quote(&account.password.0));
    let attribute = format!("ATTRIBUTE '{{{attribute}}}'");
    [
        format!("CREATE USER IF NOT EXISTS {name} {} {attribute}", identified(&account.password)),
        format!(
            "ALTER USER {name} IDENTIFIED WITH caching_sha2_password BY {password} {UNLIMITED} {POLICY} {attribute}"
        ),
    ]
}

fn identified(password: &Password) -> String {
    format!("IDENTIFIED WITH caching_sha2_password BY {} {POLICY}", quote(&password.0))
}
