//! The grants of an account, the queries that read them, and the statements that change them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Needs, Statement};
use crate::dialect::{identifier, instance::tables::qualified, quote};

/// The object of a grant. Columns sort before tables, because a `REVOKE` on a table also removes its column grants.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// All databases.
    Global,
    /// A database name as the server stores it, which can be a pattern.
    Database(String),
    /// One column.
    Column {
        /// Name of the database.
        database: String,
        /// Name of the table.
        table: String,
        /// Name of the column.
        column: String,
    },
    /// One table.
    Table {
        /// Name of the database.
        database: String,
        /// Name of the table.
        table: String,
    },
    /// One stored routine.
    Routine {
        /// Name of the database.
        database: String,
        /// Name of the routine.
        name: String,
        /// `PROCEDURE` or `FUNCTION`.
        kind: String,
    },
    /// A quoted account name.
    Proxy(String),
    /// A quoted role name.
    Role(String),
}

/// The privileges at each level, in upper case.
pub type Grants = BTreeMap<Level, BTreeSet<String>>;

impl Level {
    /// Formats privileges as in `GRANT`, up to the word `TO`.
    pub fn clause<'a>(&self, privileges: impl Iterator<Item = &'a String>) -> String {
        let column =
            if let Self::Column { column, .. } = self { format!(" ({})", identifier(column)) } else { String::new() };
        let privileges = privileges.map(|privilege| format!("{privilege}{column}")).collect::<Vec<_>>().join(", ");
        match self {
            Self::Global => format!("{privileges} ON *.*"),
            Self::Database(database) => format!("{privileges} ON {}.*", identifier(database)),
            Self::Column { database, table, .. } | Self::Table { database, table } => {
                format!("{privileges} ON {}", qualified(database, table))
            }
            Self::Routine { database, name, kind } => {
                format!("{privileges} ON {kind} {}", qualified(database, name))
            }
            Self::Proxy(account) => format!("PROXY ON {account}"),
            Self::Role(role) => role.clone(),
        }
    }
}

/// Returns the statements that grant what is missing and then revoke what is extra. A privilege that moves to another
/// level is therefore never absent.
pub fn changes(account: &str, held: &Grants, wanted: &Grants) -> Vec<Statement> {
    let mut statements = Vec::new();
    for (verb, preposition, these, except) in [("GRANT", "TO", wanted, held), ("REVOKE", "FROM", held, wanted)] {
        for (level, privileges) in these {
            let differing: Vec<_> =
                privileges.iter().filter(|it| except.get(level).is_none_or(|all| !all.contains(*it))).collect();
            if differing.is_empty() {
                continue;
            }
            let clause = level.clause(differing.into_iter());
            let needs = match level {
                Level::Role(_) => Needs::Use("ROLE_ADMIN ON *.*".to_owned()),
                _ => Needs::Grant(clause.clone()),
            };
            statements.push(Statement::new(format!("{verb} {clause} {preposition} {account}"), needs));
        }
    }
    statements
}

/// Builds a query for each view of `information_schema` that lists grants, with the first word of the view's name. A
/// row has the database, the table, the column, the privilege, and `YES` if the account has `GRANT OPTION`.
pub fn in_views(user: &str, host: &str) -> [(&'static str, String); 4] {
    let grantee = quote(&format!("'{user}'@'{host}'"));
    let views = [
        ("USER", "'', '', ''"),
        ("SCHEMA", "TABLE_SCHEMA, '', ''"),
        ("TABLE", "TABLE_SCHEMA, TABLE_NAME, ''"),
        ("COLUMN", "TABLE_SCHEMA, TABLE_NAME, COLUMN_NAME"),
    ];
    views.map(|(view, names)| {
        let query = format!(
            "SELECT {names}, PRIVILEGE_TYPE, IS_GRANTABLE FROM information_schema.{view}_PRIVILEGES \
             WHERE CAST(GRANTEE AS BINARY) = CAST({grantee} AS BINARY)"
        );
        (view, query)
    })
}

/// Builds the query for the database, name, kind and privileges of each routine on which an account has a grant.
pub fn on_routines(user: &str, host: &str) -> String {
    let (user, host) = (quote(user), quote(host));
    format!(
        "SELECT Db, Routine_name, Routine_type, UPPER(Proc_priv) FROM mysql.procs_priv WHERE User = {user} AND Host = {host}"
    )
}

/// Builds the query for the accounts for which an account is a proxy.
pub fn proxies(user: &str, host: &str) -> String {
    let (user, host) = (quote(user), quote(host));
    format!("SELECT Proxied_user, Proxied_host FROM mysql.proxies_priv WHERE User = {user} AND Host = {host}")
}

/// Builds the query for the roles of an account. It needs MySQL 8.0.
pub fn roles(user: &str, host: &str) -> String {
    let (user, host) = (quote(user), quote(host));
    format!("SELECT FROM_USER, FROM_HOST FROM mysql.role_edges WHERE TO_USER = {user} AND TO_HOST = {host}")
}

/// Builds the query for the user and host of all grants with this user name, and of the anonymous user's database
/// grants.
pub fn grantees(user: &str) -> String {
    // The grant tables can have rows for which no account exists, and MySQL applies those too.
    let tables = ["user", "db", "tables_priv", "procs_priv", "proxies_priv"];
    let selects = tables.map(|table| format!("SELECT User, Host FROM mysql.{table} WHERE User = {}", quote(user)));
    format!("{} UNION SELECT User, Host FROM mysql.db WHERE User = ''", selects.join(" UNION "))
}
