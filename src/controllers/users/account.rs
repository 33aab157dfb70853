//! Reads an account and its grants from the primary.

use data_encoding::HEXUPPER;
use secrecy::SecretSlice;

use super::{
    grants::{Grants, Level, Naming},
    primary::Primary,
    problem::Problem,
};
use crate::mysql::dialect::{
    account_name,
    users::{
        PARTIAL_REVOKES,
        account::{self, read_accounts},
        grants::{in_views, on_routines, proxies, roles},
    },
};

pub(super) use crate::mysql::dialect::users::account::{has_attributes, has_dual_passwords};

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

/// Returns the host parts of all accounts with this user name, in lower case.
pub(super) async fn hosts(primary: &mut Primary, user: &str) -> Result<Vec<String>, Problem> {
    let rows = primary.rows(&account::hosts(user)).await?;
    Ok(rows.into_iter().map(|[host]| host.to_lowercase()).collect())
}

/// Reads how the server stores names in grants.
pub(super) async fn naming(primary: &mut Primary) -> Result<Naming, Problem> {
    let rows = primary.rows(PARTIAL_REVOKES).await?;
    Ok(Naming { lower_case: primary.lower_case_names, literal: rows.iter().any(|[_, value]| value == "ON") })
}

/// Reads the account, if it exists.
pub(super) async fn read(primary: &mut Primary, user: &str, host: &str) -> Result<Option<Account>, Problem> {
    let query = account::state(primary.version(), user, host);
    let Some([plugin, hash, tls, connections, locked, age, old_password, creator]) = primary.rows(&query).await?.pop()
    else {
        return Ok(None);
    };
    let grants = grants(primary, user, host).await?;
    // Every account has a global row, if only for USAGE. The `information_schema` views silently omit the rows that
    // Baton's account may not see.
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
    for (view, query) in in_views(user, host) {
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
    grants.extend(other_grants(primary, user, host).await?);
    Ok(grants)
}

/// Reads the grants that `information_schema` lacks: routines, proxies and roles.
async fn other_grants(primary: &mut Primary, user: &str, host: &str) -> Result<Grants, Problem> {
    let mut grants = Grants::new();
    for [database, name, kind, privileges] in primary.rows(&on_routines(user, host)).await? {
        let privileges = privileges.split_terminator(',').map(|it| if it == "GRANT" { "GRANT OPTION" } else { it });
        grants.insert(Level::Routine { database, name, kind }, privileges.map(str::to_owned).collect());
    }
    for [user, host] in primary.rows(&proxies(user, host)).await? {
        grants.insert(Level::Proxy(account_name(&user, &host)), ["PROXY".to_owned()].into());
    }
    if primary.version().mysql_since((8, 0, 0)) {
        for [user, host] in primary.rows(&roles(user, host)).await? {
            grants.insert(Level::Role(account_name(&user, &host)), ["ROLE".to_owned()].into());
        }
    }
    Ok(grants)
}
