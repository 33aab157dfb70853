//! Reads the privileges that the server has, and those that an account holds.

use baton_mysql::{
    dialect::instance::privileges::{Held, Privileges, parse_grants, show_grants},
    local::{Sql, SqlError},
};

pub(super) async fn of_server(sql: &mut Sql) -> Result<Privileges, SqlError> {
    Ok(Privileges::parse(&sql.rows(Privileges::QUERY).await?))
}

/// Reads the global privileges of the account `name`, which must exist.
pub(super) async fn held(sql: &mut Sql, name: &str) -> Result<Held, SqlError> {
    Ok(parse_grants(&sql.rows(&show_grants(name)).await?.concat()))
}
