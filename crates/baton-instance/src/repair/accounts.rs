//! Repairs the generated accounts, and works around damage to the manager's own account.
//!
//! A repair on the primary reaches the replicas through the binary log. A running read-only server cannot change an
//! account. If no repair can arrive by replication, the manager restarts it with the repair in its `--init-file`.

use std::{collections::BTreeMap, time::Duration};

use baton_core::{
    instances::protocol::{Account, AccountRole, Repair},
    report::printable,
};
use baton_mysql::{
    dialect::instance::accounts::{CURRENT, PRIVILEGED, state},
    local::{Login, Sql, SqlError},
    password_hash,
};
use data_encoding::HEXUPPER;
use tokio::time::Instant;

use super::{
    super::{accounts, manager::Manager, privileges, status::Role},
    restart,
};

/// Errors for an account that is unknown, has another password or plugin, is locked, has expired, has reached a limit
/// or lacks a privilege.
const DAMAGED: [u16; 11] = [1044, 1045, 1130, 1142, 1226, 1227, 1524, 1820, 1862, 3118, 3955];
/// Time for which a read-only server waits for a repair to arrive by replication.
const PATIENCE: Duration = Duration::from_secs(10);
/// Minimum time between two restarts for a repair.
const RESTART_PAUSE: Duration = Duration::from_secs(60);
const PRIVILEGED_TOPIC: &str = "privileged accounts";
const ONLY_HERE: &str = "it was repaired on this server alone";

/// The state that one round passes to the next.
#[derive(Debug, Default)]
pub(super) struct History {
    /// For each user name, the password hash and the fingerprint that last matched. Hashing a password is expensive.
    verified: BTreeMap<String, (String, String)>,
    damaged_since: Option<Instant>,
    restarted_at: Option<Instant>,
}

/// Opens a session with all privileges. If the manager's account is damaged, uses the operator's account until the next
/// start resets the manager's. If neither works, restarts the server and returns `None`.
pub(super) async fn log_in(
    manager: &Manager,
    history: &mut History,
    request: &Repair,
) -> Result<Option<Sql>, SqlError> {
    let operators = request.accounts.iter().filter(|account| account.role == AccountRole::Operator);
    let substitutes =
        operators.map(|it| Login { user: it.user.clone(), password: it.password.clone(), ..manager.login.clone() });
    for login in [manager.current_login()].into_iter().chain(substitutes) {
        match connect(&login).await {
            Ok(Some(sql)) => {
                if login.user != manager.current_login().user {
                    let message = format!(
                        "the account {} was changed; using {} until the next start",
                        manager.login.user, login.user
                    );
                    manager.notice("AccountRepaired", message);
                    manager.substitute(Some(login)).map_err(|error| SqlError::other(error.to_string()))?;
                }
                return Ok(Some(sql));
            }
            Err(error) if !error.is(&DAMAGED) => return Err(error),
            _ => {}
        }
    }
    repair_by_restart(manager, history, request, "none of Baton's accounts works");
    Ok(None)
}

/// Connects, and returns the session if its account has all privileges.
async fn connect(login: &Login) -> Result<Option<Sql>, SqlError> {
    let mut sql = Sql::connect(login).await?;
    let held = privileges::held(&mut sql, CURRENT).await?;
    let complete = privileges::of_server(&mut sql).await?.changes("", AccountRole::Operator, &held).is_empty();
    Ok(complete.then_some(sql))
}

/// Repairs each damaged account through the binary log.
pub(super) async fn on_primary(
    manager: &Manager,
    sql: &mut Sql,
    history: &mut History,
    request: &Repair,
) -> Result<(), SqlError> {
    history.damaged_since = None;
    let Ok(_alone) = manager.accounts.try_lock() else { return Ok(()) };
    for account in &request.accounts {
        if let Some(damage) = damage(sql, history, account).await? {
            accounts::set_up(sql, account).await?;
            manager.notice("AccountRepaired", format!("reset the account {}, because {damage}", account.user));
        }
    }
    let names = printable::line(&sql.rows(PRIVILEGED).await?.concat().join(", "));
    let warning = format!(
        "accounts such as {names} have SUPER or SYSTEM_VARIABLES_ADMIN, so they can make a fenced server writable, and such \
         writes are lost; revoke these privileges from applications"
    );
    manager.warn(PRIVILEGED_TOPIC, (!names.is_empty()).then_some(warning));
    Ok(())
}

/// Restarts the server if one of Baton's own accounts stays damaged, and no repair can arrive by replication.
pub(super) async fn on_read_only_server(
    manager: &Manager,
    sql: &mut Sql,
    history: &mut History,
    request: &Repair,
    role: Role,
) -> Result<(), SqlError> {
    manager.warn(PRIVILEGED_TOPIC, None);
    let follows = request.has_primary && role.replicating;
    let mut reason = None;
    for account in request.accounts.iter().filter(|account| !follows && account.role != AccountRole::Administrator) {
        let found = damage(sql, history, account).await?.filter(|damage| *damage != ONLY_HERE);
        reason = reason.or(found.map(|damage| format!("the account {} must be reset: {damage}", account.user)));
    }
    history.damaged_since = reason.as_ref().map(|_| history.damaged_since.unwrap_or_else(Instant::now));
    if let Some(reason) = reason.filter(|_| history.damaged_since.is_some_and(|since| since.elapsed() >= PATIENCE)) {
        repair_by_restart(manager, history, request, &reason);
    }
    Ok(())
}

fn repair_by_restart(manager: &Manager, history: &mut History, request: &Repair, reason: &str) {
    if history.restarted_at.is_none_or(|at| at.elapsed() >= RESTART_PAUSE) {
        (history.restarted_at, history.damaged_since) = (Some(Instant::now()), None);
        manager.update(|state| state.local_repair = accounts::reset_locally(&request.accounts));
        restart(manager, reason);
    }
}

/// Describes the first difference between an account and the state that Baton gave it, if there is one.
async fn damage(sql: &mut Sql, history: &mut History, account: &Account) -> Result<Option<&'static str>, SqlError> {
    let row = sql.rows(&state(&account.user)).await?.concat();
    let [plugin, hash, fingerprint, restricted, local] = row.as_slice() else { return Ok(Some("it was missing")) };
    if !fingerprint.is_empty() && *fingerprint != account.fingerprint && account.role == AccountRole::Administrator {
        // The Secret has a new password, which the operator is about to set.
        return Ok(None);
    }
    let name = accounts::name(account);
    let held = match privileges::held(sql, &name).await {
        Err(error) if error.code.is_some() => return Ok(Some("its row in mysql.user was edited")),
        held => held?,
    };
    Ok(match () {
        () if !has_password(history, account, plugin, hash).await => Some("its password was changed"),
        () if restricted == "1" => Some("it was locked, expired or limited"),
        () if !privileges::of_server(sql).await?.changes(&name, account.role, &held).is_empty() => {
            Some("its privileges differed from those of its role")
        }
        () if fingerprint.is_empty() => Some("its attribute was changed"),
        () => (local == "1").then_some(ONLY_HERE),
    })
}

async fn has_password(history: &mut History, account: &Account, plugin: &str, hash: &str) -> bool {
    let pair = (hash.to_owned(), account.fingerprint.clone());
    if history.verified.get(&account.user) != Some(&pair) {
        let (plugin, password) = (plugin.to_owned(), account.password.clone());
        let bytes = HEXUPPER.decode(hash.as_bytes()).unwrap_or_default();
        let compare = move || password_hash::matches(&plugin, &bytes, password.0.as_bytes());
        if tokio::task::spawn_blocking(compare).await.ok().flatten() != Some(true) {
            return false;
        }
        history.verified.insert(account.user.clone(), pair);
    }
    true
}
