//! Computes the statistics of the tables that a new server has filled. InnoDB does that only some seconds after a change,
//! and forgets that it is due when the server stops. The optimizer would then take the tables for empty.

use baton_mysql::{
    dialect::instance::tables::{CURRENT_STATISTICS, TO_ANALYZE, analyze},
    local::{Sql, SqlError},
};

use super::offline::LONG;

pub(super) async fn refresh(sql: &mut Sql) -> Result<(), SqlError> {
    sql.execute(CURRENT_STATISTICS).await?;
    for table in sql.rows_within(TO_ANALYZE, LONG).await?.concat() {
        sql.rows_within(&analyze(&table), LONG).await?;
    }
    Ok(())
}
