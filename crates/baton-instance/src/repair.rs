//! Finds and undoes the changes that clients have made with SQL and that would leave a cluster unsafe or stuck. The
//! operator requests a round every few seconds, unless the cluster is paused.

mod accounts;
mod tables;

use std::{sync::Arc, time::Duration};

use baton_core::instances::{
    cause::{Cause, Problem},
    protocol::Repair,
};
use baton_mysql::{
    dialect::instance::{
        server::{COMMITS_HANG, LOGINS_WAIT},
        variables,
    },
    local::{KeptSession, Sql, SqlError},
};
use tokio::time::Instant;

use super::{manager::Manager, power, rewind::mark, status::Role};

/// Number of consecutive failed rounds from which the failure is reported.
const FAILURES_MAX: u32 = 3;
/// Time for which commits that wait for an ACK must block a clone or all logins before the server is restarted.
const BLOCKED: Duration = Duration::from_secs(5);
/// Ratio of the pause after a scan of the tables to the duration of that scan.
const SCAN_PAUSE_FACTOR: u32 = 50;

/// The variables that a primary must keep for its commits to be durable and replicated.
const VARIABLES: [(&str, &str); 5] = [
    ("sync_binlog", "1"),
    ("innodb_flush_log_at_trx_commit", "1"),
    ("binlog_format", "ROW"),
    ("binlog_error_action", "ABORT_SERVER"),
    ("binlog_expire_logs_seconds", "0"),
];

/// The state that one round passes to the next.
#[derive(Debug, Default)]
pub(super) struct History {
    accounts: accounts::History,
    failures: u32,
    /// Time since which commits have waited for a semi-sync ACK while a new instance clones this server.
    blocked_since: Option<Instant>,
    /// Time since which an account statement has waited for a semi-sync ACK and blocked the replicas' logins.
    locked_out_since: Option<Instant>,
    /// The session that detects a lockout. It stays open, because no new session can log in during a lockout. The
    /// shared session is unsuitable, because it is closed when its account queries time out.
    lockout_session: KeptSession,
    next_scan: Option<Instant>,
}

/// Starts a round, unless one is running.
pub(super) fn start(manager: Arc<Manager>, request: Repair) {
    tokio::spawn(async move {
        let Ok(mut history) = manager.repairs.try_lock() else { return };
        let result = Box::pin(round(&manager, &mut history, &request)).await;
        history.failures = if result.is_ok() { 0 } else { history.failures.saturating_add(1) };
        let error = result.inspect_err(|error| tracing::debug!(%error, "a round of repairs failed")).err();
        // Report only MySQL errors. Other conditions already report a server that does not respond.
        let lasting = error.filter(|error| error.code.is_some() && history.failures >= FAILURES_MAX);
        manager.update(|state| state.repair_problem = lasting.map(|it| Problem::new(Cause::RepairFailed, it.message)));
    });
}

async fn round(manager: &Manager, history: &mut History, request: &Repair) -> Result<(), SqlError> {
    if end_lockout(manager, history).await {
        return Ok(());
    }
    let Some(mut sql) = accounts::log_in(manager, &mut history.accounts, request).await? else { return Ok(()) };
    if request.recovered {
        power::clear(manager).await?;
    }
    let role = Role::read(manager).await?;
    if role.read_only {
        // No commit waits on a read-only server (M4).
        mark::update(manager, None).await;
        (history.blocked_since, history.next_scan) = (None, None);
        manager.warn(tables::DEFINERS_TOPIC, None);
        return accounts::on_read_only_server(manager, &mut sql, &mut history.accounts, request, role).await;
    }
    if !request.may_write || !role.is_writable() {
        return Ok(());
    }
    let was_durable = restore_variables(manager, &mut sql).await?;
    mark::update(manager, request.rewind_epoch.filter(|_| was_durable)).await;
    let hangs = sql.rows(COMMITS_HANG).await?.concat() == ["1"];
    history.blocked_since = (hangs && request.is_donor).then(|| history.blocked_since.unwrap_or_else(Instant::now));
    if history.blocked_since.is_some_and(|since| since.elapsed() >= BLOCKED) {
        // SIGKILL confirms none of the waiting commits. The server restarts read-only, and can then be cloned.
        restart(manager, "no semi-sync replica is left, and a clone cannot finish while commits wait for one");
    }
    if hangs {
        return Ok(());
    }
    accounts::on_primary(manager, &mut sql, &mut history.accounts, request).await?;
    if history.next_scan.is_none_or(|at| at <= Instant::now()) {
        let began = Instant::now();
        let found = tables::scan(manager, &mut sql).await?;
        history.next_scan = Some(Instant::now() + began.elapsed() * SCAN_PAUSE_FACTOR);
        tables::convert_all(manager, found).await?;
    }
    Ok(())
}

/// Restarts the server if an account statement waits for an ACK that no replica can send, because the statement blocks
/// their logins (M13). Returns whether logins are blocked.
async fn end_lockout(manager: &Manager, history: &mut History) -> bool {
    let login = manager.current_login();
    let query = history.lockout_session.run(&login, |sql| Box::pin(is_locked_out(sql)));
    let locked_out = query.await.unwrap_or(false);
    history.locked_out_since = locked_out.then(|| history.locked_out_since.unwrap_or_else(Instant::now));
    if history.locked_out_since.take_if(|since| since.elapsed() >= BLOCKED).is_some() {
        restart(manager, "an account statement waits for a semi-sync replica, and keeps the replicas from logging in");
    }
    locked_out
}

async fn is_locked_out(sql: &mut Sql) -> Result<bool, SqlError> {
    Ok(sql.rows(COMMITS_HANG).await?.concat() == ["1"] && sql.rows(LOGINS_WAIT).await?.concat() == ["1"])
}

/// Returns whether all variables had their values.
async fn restore_variables(manager: &Manager, sql: &mut Sql) -> Result<bool, SqlError> {
    let mut were_right = true;
    for (name, wanted) in VARIABLES {
        let rows = sql.rows(&variables::show(name)).await?;
        if let Some(found) = rows.concat().pop().filter(|found| found != wanted) {
            sql.execute(&variables::set(name, wanted)).await?;
            let message = format!("set {name} from {found} back to {wanted}, because replication depends on it");
            manager.notice("VariableRestored", message);
            were_right = false;
        }
    }
    Ok(were_right)
}

fn restart(manager: &Manager, reason: &str) {
    manager.notice("ServerRestarted", format!("restarting mysqld, because {reason}"));
    manager.restart.notify_waiters();
}
