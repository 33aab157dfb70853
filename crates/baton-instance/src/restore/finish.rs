//! Prepares a restored server for its new cluster. The binary log is off, so the GTID set stays as it is.

use baton_backup::{Kind, Result, protocol::RestoreOrder};
use baton_core::instances::{protocol::Accounts, settings::Config};
use baton_mysql::dialect::instance::offline::{PREPARED, REDO_LOG};

use super::super::{
    accounts, assemble::Assembly, engines, events, manager::Manager, offline::Offline, options, statistics,
};

const SCHEDULER: &str = "event_scheduler";

/// Finishes the data directory, and adds the options that it needs to `inherited`. Returns notes for the status.
pub(super) async fn run(
    manager: &Manager,
    assembly: Assembly<'_>,
    order: &RestoreOrder,
    inherited: &mut Config,
) -> Result<Vec<String>> {
    let (mut server, engines, enabled) = assembly.into_server().await?;
    let mut notes = engines.finish(&mut server).await?;
    let unknown = events::set(&mut server, &enabled).await?;
    notes.extend(engines::list("these scheduled events stay disabled until ALTER EVENT enables them", &unknown));
    let chosen = manager.effective_config().keys().any(|name| options::strict(name) == SCHEDULER);
    let is_copy = order.automatic.is_none() && !order.standby;
    if is_copy && !chosen && events::read(&mut server).await?.into_values().any(|enabled| enabled) {
        inherited.insert(SCHEDULER.to_owned(), "OFF".to_owned());
        notes.push(format!("scheduled events do not run until spec.instances.config.{SCHEDULER} is ON"));
    }
    let heading = "these XA transactions are prepared, and lock their rows until XA COMMIT or XA ROLLBACK names them";
    notes.extend(engines::list(heading, &prepared(&mut server).await?));
    statistics::refresh(&mut server.sql).await?;
    replace_accounts(&mut server, &order.request.accounts).await?;
    if server.sql.rows(REDO_LOG).await?.concat().last().is_none_or(|enabled| enabled != "ON") {
        return Err(Kind::LocalFailure.error("the redo log of the restored server is disabled"));
    }
    server.shut_down().await?;
    Ok(notes)
}

/// Returns the XIDs of the prepared XA transactions, in the syntax of `XA COMMIT`.
async fn prepared(server: &mut Offline) -> Result<Vec<String>> {
    let id = |row: Vec<String>| {
        let [format, length, _, data] = row.try_into().ok()?;
        let (global, branch) = data.trim_start_matches("0x").split_at_checked(2 * length.parse::<usize>().ok()?)?;
        Some(format!("X'{global}',X'{branch}',{format}"))
    };
    Ok(server.sql.rows(PREPARED).await?.into_iter().filter_map(id).collect())
}

/// Replaces the generated accounts of the old cluster.
pub(in super::super) async fn replace_accounts(server: &mut Offline, wanted: &Accounts) -> Result<()> {
    let old = accounts::fingerprints(server.sql.rows(accounts::FINGERPRINTS).await?).into_keys();
    let drop = old.filter(|user| wanted.ensure.iter().all(|account| account.user != *user)).collect();
    Ok(accounts::apply(&mut server.sql, &Accounts { ensure: wanted.ensure.clone(), drop }).await?)
}
