//! Reads an account and its grants from the primary.

use data_encoding::HEXUPPER;
use secrecy::SecretSlice;

use super::{
    grants::{Grants, Level, Naming},
    primary::{Primary, read_accounts},
    problem::Problem,
    sql::account_name,
};
use crate::{core::model::version::Version, mysql::dialect::quote};

/// An account as the server stores it.
#[derive(Debug, Default)]
pub(super) struct Account {
    pub(super) plugin: String,
    /// `authentication_string`: the hash of the primary password.
    pub(super) hash: SecretSlice<u8>,
    pub(super) requires_tls: bool,
    pub(super) max_connections: u32,
    pub(super) locked: bool,
    /// Seconds since the password was changed, on the server's clock.
    pub(super) password_age_s: u64,
    /// Whether the account has a secondary password.
    pub(super) has_old_password: bool,
    /// The attribute that names the `MysqlUser` which created the account. It is empty if there is none.
    pub(super) creator: String,
    pub(super) grants: Grants,
}

/// Checks whether the server has `RETAIN CURRENT PASSWORD`.
pub(super) fn has_dual_passwords(version: Version) -> bool {
    version.mysql_since((8, 0, 14))
}

/// Checks whether accounts have attributes.
pub(super) fn has_attributes(version: Version) -> bool {
    version.mysql_since((8, 0, 21))
}

/// Returns the host parts of all accounts with this user name, in lower case.
pub(super) async fn hosts(primary: &mut Primary, user: &str) -> Result<Vec<String>, Problem> {
    let rows = primary.rows(&format!("SELECT Host FROM mysql.user WHERE User = {}", quote(user))).await?;
    Ok(rows.into_iter().map(|[host]| host.to_lowercase()).collect())
}

/// Reads how the server stores names in grants.
pub(super) async fn naming(primary: &mut Primary) -> Result<Naming, Problem> {
    let rows = primary.rows("SHOW GLOBAL VARIABLES LIKE 'partial_revokes'").await?;
    Ok(Naming { lower_case: primary.lower_case_names, literal: rows.iter().any(|[_, value]| value == "ON") })
}

/// Reads the account, if it exists.
pub(super) async fn read(primary: &mut Primary, user: &str, host: &str) -> Result<Option<Account>, Problem> {
    let old_password = if has_dual_passwords(primary.version()) {
        "JSON_CONTAINS_PATH(User_attributes, 'one', '$.additional_password')"
    } else {
        "0"
    };
    let creator =
        if has_attributes(primary.version()) { "User_attributes->>'$.metadata.batonMysqlUser'" } else { "''" };
    let query = format!(
        "SELECT plugin, HEX(authentication_string), ssl_type, max_user_connections, account_locked, \
         TIMESTAMPDIFF(SECOND, password_last_changed, NOW()), {old_password}, {creator} FROM mysql.user \
         WHERE User = {} AND Host = {}",
        quote(user),
        quote(host)
    );
    let Some([plugin, hash, tls, connections, locked, age, old_password, creator]) = primary.rows(&query).await?.pop()
    else {
        return Ok(None);
    };
    let grants = grants(primary, user, host).await?;
    // Every account has a global row, if only for USAGE. The views silently omit what Baton may not see.
    if !grants.contains_key(&Level::Global) {
        return Err(primary.denied("the grants of the account are not visible to Baton", &read_accounts()));
    }
    Ok(Some(Account {
        plugin,
        hash: HEXUPPER.decode(hash.as_bytes()).unwrap_or_default().into(),
        requires_tls: !tls.is_empty(),
        max_connections: connections.parse().unwrap_or_default(),
        locked: locked == "Y",
        password_age_s: age.parse().unwrap_or_default(),
        has_old_password: old_password == "1",
        creator,
        grants,
    }))
}

/// Reads the grants that are stored for exactly this user name and host.
pub(super) async fn grants(primary: &mut Primary, user: &str, host: &str) -> Result<Grants, Problem> {
    let mut grants = Grants::new();
    let grantee = quote(&format!("'{user}'@'{host}'"));
    for (view, names) in [
        ("USER", "'', '', ''"),
        ("SCHEMA", "TABLE_SCHEMA, '', ''"),
        ("TABLE", "TABLE_SCHEMA, TABLE_NAME, ''"),
        ("COLUMN", "TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME"),
    ] {
        let query = format!(
            "SELECT {names}, PRIVILEGE_TYPE, IS_GRANTABLE FROM information_schema.{view}_PRIVILEGES \
             WHERE CAST(GRANTEE AS BINARY) = CAST({grantee} AS BINARY)"
        );
        for [database, table, column, privilege, grantable] in primary.rows(&query).await? {
            let level = match view {
                "USER" => Level::Global,
                "SCHEMA" => Level::Database(database.clone()),
                _ => Level::Table { database: database.clone(), table: table.clone() },
            };
            if grantable == "YES" {
                grants.entry(level.clone()).or_default().insert("GRANT OPTION".to_owned());
            }
            let level = if view == "COLUMN" { Level::Column { database, table, column } } else { level };
            grants.entry(level).or_default().extend(Some(privilege).filter(|privilege| privilege != "USAGE"));
        }
    }
    grants.extend(other_grants(primary, &quote(user), &quote(host)).await?);
    Ok(grants)
}

/// Reads the grants that `information_schema` lacks: routines, proxies and roles. `user` and `host` are quoted.
async fn other_grants(primary: &mut Primary, user: &str, host: &str) -> Result<Grants, Problem> {
    let (mut grants, filter) = (Grants::new(), format!("WHERE User = {user} AND Host = {host}"));
    let routines = format!("SELECT Db, Routine_name, Routine_type, UPPER(Proc_priv) FROM mysql.procs_priv {filter}");
    for [database, name, kind, privileges] in primary.rows(&routines).await? {
        let privileges = privileges.split_terminator(',').map(|it| if it == "GRANT" { "GRANT OPTION" } else { it });
        grants.insert(Level::Routine { database, name, kind }, privileges.map(str::to_owned).collect());
    }
    let proxies = format!("SELECT Proxied_user, Proxied_host FROM mysql.proxies_priv {filter}");
    for [user, host] in primary.rows(&proxies).await? {
        grants.insert(Level::Proxy(account_name(&user, &host)), ["PROXY".to_owned()].into());
    }
    if primary.version().mysql_since((8, 0, 0)) {
        let roles =
            format!("SELECT FROM_USER, FROM_HOST FROM mysql.role_edges WHERE TO_USER = {user} AND TO_HOST = {host}");
        for [user, host] in primary.rows(&roles).await? {
            grants.insert(Level::Role(account_name(&user, &host)), ["ROLE".to_owned()].into());
        }
    }
    Ok(grants)
}
