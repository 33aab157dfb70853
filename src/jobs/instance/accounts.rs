//! The manager's own account, and the accounts that the operator generates.

use std::{collections::BTreeMap, io};

use rustls::crypto::ring;

use super::sql::{Sql, SqlError};
use crate::{
    core::instances::protocol::{Account, AccountRole, Accounts, Password},
    mysql::dialect::quote,
};

/// User name of the manager's own account.
pub(super) const MANAGER: &str = "baton_manager";

/// Selects the user name and the fingerprint of each generated account. The fingerprint is empty while the account is
/// incomplete.
pub(super) const FINGERPRINTS: &str = "SELECT User, User_attributes->>'$.metadata.batonFingerprint' FROM mysql.user \
    WHERE Host = '%' AND User_attributes->'$.metadata.batonFingerprint' IS NOT NULL";

/// Exempts an account from the server's rules for password expiry and reuse.
const POLICY: &str = "PASSWORD EXPIRE NEVER PASSWORD HISTORY 0 PASSWORD REUSE INTERVAL 0 DAY ACCOUNT UNLOCK";

/// The administrator's privileges. `RELOAD` is missing because it allows `RESET REPLICA` and deleting the binary logs,
/// and `ROLE_ADMIN` because it allows taking any role.
const ADMINISTRATOR: &str = "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, INDEX, REFERENCES, \
    CREATE TEMPORARY TABLES, LOCK TABLES, CREATE VIEW, SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, EXECUTE, SHOW_ROUTINE, \
    EVENT, TRIGGER, SHOW DATABASES, CREATE USER, CREATE ROLE, DROP ROLE, PROCESS, REPLICATION CLIENT";

/// Longest user name that MySQL accepts.
const USER_LEN_MAX: usize = 32;

/// Generates a password with 16 characters of each class, which satisfies `validate_password`. A clone of another
/// server can have that component.
pub(super) fn password() -> io::Result<Password> {
    const CLASSES: [&[u8]; 4] = [b"abcdefghijklmnop", b"ABCDEFGHIJKLMNOP", b"23456789", b"-_.,:+*/"];
    let mut random = [0; 64];
    let filled = ring::default_provider().secure_random.fill(&mut random);
    filled.map_err(|_| io::Error::other("failed to generate a password: the system has no random numbers"))?;
    let pick = |(byte, class): (u8, &[u8])| char::from(class[usize::from(byte) % class.len()]);
    Ok(Password(random.into_iter().zip(CLASSES.into_iter().cycle()).map(pick).collect()))
}

/// Builds the statements of `--init-file` that reset the manager's account. They must run without the binary log.
///
/// An export reads the binary log over TCP, where `localhost` does not match. It has a second account with few
/// privileges.
pub(super) fn reset_manager(password: &Password) -> String {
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

/// Converts the rows of [`FINGERPRINTS`].
pub(super) fn fingerprints(rows: Vec<Vec<String>>) -> BTreeMap<String, String> {
    rows.into_iter().filter_map(|row| <[String; 2]>::try_from(row).ok()).map(Into::into).collect()
}

/// Checks the form of a request.
pub(super) fn validate(request: &Accounts) -> Result<(), String> {
    // MySQL writes the attribute to the binary log without escaping it.
    let plain = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic() && !"'\"\\".contains(c));
    for Account { user, password, fingerprint, .. } in &request.ensure {
        let why = match () {
            () if !plain(user) || user.len() > USER_LEN_MAX => "its name must have 1 to 32 characters and no quotes",
            () if !plain(fingerprint) => "its fingerprint must be printable ASCII without quotes",
            () if password.0.is_empty() || password.0.contains('\0') => "its password is empty or contains NUL",
            () if request.drop.contains(user) => "it is also to be dropped",
            () => continue,
        };
        return Err(format!("invalid account {user:?}: {why}"));
    }
    Ok(())
}

/// Creates, updates and drops accounts. An interrupted call can be repeated.
pub(super) async fn apply(sql: &mut Sql, request: &Accounts) -> Result<(), SqlError> {
    let generated = fingerprints(sql.rows(FINGERPRINTS).await?);
    for account in &request.ensure {
        let stored = generated.get(&account.user);
        if stored == Some(&account.fingerprint) {
            continue;
        }
        let failed = |error: SqlError| {
            let error = error.without(&account.user, &account.password);
            SqlError { message: format!("failed to set up the account {}: {error}", account.user), ..error }
        };
        // A `CREATE USER` that fails is not logged, but its error would not say what to do.
        let exists = format!("SELECT 1 FROM mysql.user WHERE Host = '%' AND User = {}", quote(&account.user));
        if stored.is_none() && !sql.rows(&exists).await?.is_empty() {
            return Err(failed(SqlError::other("it exists, and Baton did not create it; rename or drop it")));
        }
        for statement in statements(account, stored.is_some()) {
            sql.execute(&statement).await.map_err(failed)?;
        }
        tracing::info!(user = account.user, "set up an account");
    }
    for user in request.drop.iter().filter(|user| generated.contains_key(*user)) {
        sql.execute(&format!("DROP USER IF EXISTS {}@'%'", quote(user))).await?;
        tracing::info!(user, "dropped an account");
    }
    Ok(())
}

/// Builds the statements that create or update an account. The fingerprint is empty until the last one.
fn statements(account: &Account, exists: bool) -> [String; 3] {
    let name = format!("{}@'%'", quote(&account.user));
    let attribute = |fingerprint: &str| format!("ATTRIBUTE '{{\"batonFingerprint\": \"{fingerprint}\"}}'");
    let (privileges, option) = match account.role {
        AccountRole::Operator => ("ALL", " WITH GRANT OPTION"),
        // The administrator cannot alter an account that has `SYSTEM_USER`.
        AccountRole::Replication => ("REPLICATION SLAVE, REPLICATION CLIENT, SYSTEM_USER", ""),
        AccountRole::Administrator => (ADMINISTRATOR, " WITH GRANT OPTION"),
    };
    let verb = if exists { "ALTER" } else { "CREATE" };
    [
        format!("{verb} USER {name} {} {}", identified(&account.password), attribute("")),
        format!("GRANT {privileges} ON *.* TO {name}{option}"),
        format!("ALTER USER {name} {}", attribute(&account.fingerprint)),
    ]
}

fn identified(password: &Password) -> String {
    format!("IDENTIFIED WITH caching_sha2_password BY {} {POLICY}", quote(&password.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_passwords_differ_and_have_every_character_class() {
        let Password(text) = password().unwrap();
        let classes =
            [char::is_ascii_lowercase, char::is_ascii_uppercase, char::is_ascii_digit, char::is_ascii_punctuation];
        assert_eq!(classes.map(|class| text.chars().filter(class).count()), [16; 4]);
        assert_ne!(text, password().unwrap().0);
    }

    #[test]
    fn malformed_accounts_are_refused() {
        let check = |user: &str, password: &str, fingerprint: &str| {
            let (password, role) = (Password(password.into()), AccountRole::Operator);
            let account = Account { user: user.into(), password, role, fingerprint: fingerprint.into() };
            validate(&Accounts { ensure: vec![account], drop: vec!["old".into()] }).is_ok()
        };
        assert!(check("baton", "it's", "1f"));
        for (user, password, fingerprint) in
            [("", "p", "f"), ("u", "", "f"), ("u", "p", ""), ("u", "p", "'"), ("old", "p", "f")]
        {
            assert!(!check(user, password, fingerprint), "{user} {password} {fingerprint}");
        }
    }
}
