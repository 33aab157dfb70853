//! Prepares a read-only server without a transaction: its generated accounts, its scheduled events, and its next epoch.

use std::collections::BTreeSet;

use baton_backup::standby::event_hash;
use baton_core::instances::protocol::{Account, AccountRole, Accounts};
use baton_mysql::{
    dialect::{
        events,
        instance::{
            server::BLOCK_WRITES,
            standby::{BEGIN_LOCAL_CHANGE, SCHEDULER, set_scheduler},
        },
        promotion::{EPOCH_NEWEST, EPOCH_TABLE},
    },
    local::{Login, Sql, SqlError},
};

use super::super::{accounts, manager::Manager, status};

/// Gives the generated accounts this cluster's passwords. The source's administrator has the same name, so a change of
/// its password arrives here too.
pub(super) async fn keep_accounts(manager: &Manager, own: &[Account]) -> Result<(), SqlError> {
    let has =
        |account: &&Account| manager.update(|it| it.report.accounts.get(&account.user) == Some(&account.fingerprint));
    let request = Accounts { ensure: own.iter().filter(|it| !has(it)).cloned().collect(), drop: Vec::new() };
    if request.ensure.is_empty() {
        return Ok(());
    }
    let mut sql = begin(manager, own).await?;
    let result = accounts::apply(&mut sql.0, &request).await;
    end(manager, sql).await.and(result)?;
    status::read_accounts(manager).await
}

/// Enables exactly the events whose [`event_hash`] is in `enabled`. An applier disables each event that it creates.
pub(super) async fn set_events(manager: &Manager, own: &[Account], enabled: &BTreeSet<String>) -> Result<(), SqlError> {
    let rows = manager.query(events::LIST).await?.into_iter().filter_map(|row| <[String; 6]>::try_from(row).ok());
    let change = |row: [String; 6]| {
        let on = enabled.contains(&event_hash(&row[0], &row[1]));
        (row[2] != if on { "ENABLED" } else { "DISABLED" })
            .then(|| (format!("{}.{}", row[0], row[1]), events::set_enabled(row, on)))
    };
    let changes = Vec::from_iter(rows.filter_map(change));
    if changes.is_empty() {
        return Ok(());
    }
    let mut sql = begin(manager, own).await?;
    for (name, statements) in changes {
        if let Err(error) = sql.0.execute(&statements).await {
            manager.notice("EventNotMoved", format!("failed to set the status of the scheduled event {name}: {error}"));
        }
    }
    end(manager, sql).await
}

/// Returns the highest epoch that either side has used, or 0.
pub(super) async fn newest_epoch(manager: &Manager) -> Result<i64, SqlError> {
    if manager.query(EPOCH_TABLE).await?.concat() != ["1"] {
        return Ok(0);
    }
    Ok(manager.query(EPOCH_NEWEST).await?.concat().concat().parse().unwrap_or_default())
}

/// Opens a session that may write. Also returns whether the event scheduler ran, which must not run events meanwhile.
///
/// The session uses the operator's account. A write of any other account without the binary log counts as a client's.
async fn begin(manager: &Manager, own: &[Account]) -> Result<(Sql, bool), SqlError> {
    let operator = own.iter().find(|account| account.role == AccountRole::Operator);
    let Account { user, password, .. } =
        operator.cloned().ok_or_else(|| SqlError::other("the order has no accounts"))?;
    let mut sql = Sql::connect(&Login { user, password, ..manager.login.clone() }).await?;
    let scheduled = sql.rows(SCHEDULER).await?.concat() == ["1"];
    if scheduled {
        sql.execute(&set_scheduler(false)).await?;
    }
    sql.execute(BEGIN_LOCAL_CHANGE).await?;
    Ok((sql, scheduled))
}

async fn end(manager: &Manager, (_, scheduled): (Sql, bool)) -> Result<(), SqlError> {
    manager.query(BLOCK_WRITES).await?;
    if scheduled {
        manager.query(&set_scheduler(true)).await?;
    }
    Ok(())
}
