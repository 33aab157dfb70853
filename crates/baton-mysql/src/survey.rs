//! Reads the configuration of a server that changes rarely: filters, TLS, channel definitions, events and privileges.
//!
//! Some of these statements can wait for the disk, so they are not part of a probe.

use std::collections::BTreeSet;

use mysql_async::Row;
use tokio::time::Instant;

use super::{
    canary::query_number,
    definition::{self, Definition},
    dialect::{self, change, events as event_sql, events::Status, promotion, survey as sql},
    error::SessionError,
    events, privileges,
    probe::processes::Process,
    rows::{Named, is_on, pair},
    session::Session,
};
use baton_core::model::{
    observation::{AccountEntry, AccountProblem, Administrators, Events, FilterKind, Filters},
    version::Flavor,
};

/// Timeout of each statement that reads the server's configuration, in milliseconds.
const STATEMENT_MS: u64 = 1000;
/// Size from which rotating a binary log is quicker than reading it, in bytes.
const LONG_BINLOG: u64 = 4 << 20;

/// The configuration of one server.
#[derive(Debug, Clone)]
pub struct Survey {
    pub(crate) at: Instant,
    pub(crate) filters: Filters,
    pub(crate) hides_filters: bool,
    pub(crate) skips_errors: bool,
    pub(crate) no_tls: bool,
    pub(crate) requires_tls: bool,
    pub(crate) channels: Vec<Definition>,
    pub(crate) events: Events,
    /// The global privileges of Baton's account.
    pub(crate) privileges: BTreeSet<String>,
    pub(crate) grants: privileges::Grants,
    /// Privileges that Baton's account lacks for moving the server's scheduled events.
    pub(crate) missing_for_events: Vec<&'static str>,
    pub(crate) has_epoch_table: bool,
    pub(crate) has_long_binlog: bool,
    /// The result of [`replication_accounts`], which is read only where a test login cannot replace it.
    pub(crate) accounts: Option<Vec<AccountEntry>>,
    pub(crate) administrators: Administrators,
    /// The addresses to which the server's host name resolves.
    pub(crate) ip_addresses: BTreeSet<String>,
}

async fn rows(session: &mut Session, label: &str, text: &str) -> Result<Vec<Row>, SessionError> {
    Ok(session.optional_rows(label, text, STATEMENT_MS).await?.unwrap_or_default())
}

/// Reads `binlog-do-db` and `binlog-ignore-db`, which cannot change while the server runs.
pub(crate) async fn binlog_filters(session: &mut Session) -> Result<Filters, SessionError> {
    let mut filters = Filters::default();
    for row in rows(session, "SHOW BINARY LOG STATUS", sql::binlog_filters(session.version)).await? {
        for kind in [FilterKind::BinlogDoDb, FilterKind::BinlogIgnoreDb] {
            filters.add(kind, &Named(&row).text(&[kind.name()]).unwrap_or_default());
        }
    }
    Ok(filters)
}

/// Reads the server's configuration. `filters` is the result of [`binlog_filters`].
pub(crate) async fn take(session: &mut Session, mut filters: Filters) -> Result<Survey, SessionError> {
    let at = Instant::now();
    let variables = rows(session, "SHOW GLOBAL VARIABLES", sql::VARIABLES).await?;
    let variables: Vec<_> = variables.iter().filter_map(pair).collect();
    let variable = |name: &str| variables.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str());
    let global = global_filters(session).await?;
    for kind in FilterKind::REPLICATE {
        let listed = global.iter().flatten().find(|(name, _)| name == kind.name()).map(|(_, rules)| rules.as_str());
        filters.add(kind, listed.or(variable(kind.name())).unwrap_or_default());
    }
    let skipped = variable(FilterKind::MarkedForSkip.name()).filter(|value| *value != "REPLICATE");
    filters.add(FilterKind::MarkedForSkip, skipped.unwrap_or_default());

    let grants = privileges::Grants::read(session, STATEMENT_MS).await?;
    let privileges = grants.global();
    let events = read_events(session, variable("event_scheduler").is_some_and(is_on)).await?;
    Ok(Survey {
        at,
        filters,
        hides_filters: global.is_none() && session.version.flavor == Flavor::MySql,
        skips_errors: variables.iter().any(|(name, value)| skips_errors(name, value)),
        no_tls: !session.tls && !has_certificate(session, variable("have_ssl")).await?,
        requires_tls: variable("require_secure_transport").is_some_and(is_on),
        channels: channels(session).await?,
        missing_for_events: missing_for_events(session, &events, &privileges).await?,
        events,
        privileges,
        grants,
        has_epoch_table: query_number(session, promotion::EPOCH_TABLE).await? == Some(1),
        has_long_binlog: has_long_binlog(session).await?,
        accounts: None,
        administrators: administrators(session).await?,
        ip_addresses: BTreeSet::new(),
    })
}

async fn administrators(session: &mut Session) -> Result<Administrators, SessionError> {
    let Some(text) = sql::administrators(session.version) else { return Ok(Administrators::default()) };
    let found = session.optional_rows("the query for accounts that bypass read_only", &text, STATEMENT_MS).await?;
    let names = |rows: Vec<Row>| rows.iter().filter_map(|row| Named(row).text(&["account"])).collect();
    Ok(found.map(names).map_or(Administrators::Unreadable, Administrators::Listed))
}

async fn has_long_binlog(session: &mut Session) -> Result<bool, SessionError> {
    let files = rows(session, "the query for the size of the binary log", sql::BINLOG_SIZE).await?;
    Ok(files.first().and_then(|file| Named(file).number(&["size"])) >= Some(LONG_BINLOG))
}

/// Reads the accounts with `REPLICATION SLAVE` from the grant tables. `None` if Baton may not read them.
pub(crate) async fn replication_accounts(session: &mut Session) -> Result<Option<Vec<AccountEntry>>, SessionError> {
    let Some(text) = sql::replication_accounts(session.version) else { return Ok(None) };
    let Some(accounts) = session.optional_rows("the query for replication accounts", text, STATEMENT_MS).await? else {
        return Ok(None);
    };
    let processes = rows(session, "SHOW PROCESSLIST", dialect::probe::PROCESSES).await?;
    let dumps: Vec<_> = processes.iter().filter_map(Process::read).filter(Process::dumps).collect();
    Ok(Some(accounts.iter().filter_map(|row| account_entry(&Named(row), &dumps)).collect()))
}

fn account_entry(row: &Named<'_>, dumps: &[Process]) -> Option<AccountEntry> {
    let (user, age_s) = (row.text(&["user"])?, row.number::<u64>(&["age"]));
    let is_set = |name| row.flag(&[name]).unwrap_or(false);
    let lifetime_s = row.number::<u64>(&["lifetime"]).filter(|days| *days > 0).map(|days| days.saturating_mul(86_400));
    let problem = match () {
        () if is_set("locked") => Some(AccountProblem::Locked),
        () if is_set("expired") || lifetime_s.is_some() && age_s >= lifetime_s => Some(AccountProblem::Expired),
        () => None,
    };
    // Both ages are whole seconds, and the process list is read later.
    let older = |dump: &Process| dump.user == user && age_s.is_some_and(|age_s| dump.seconds > age_s.saturating_add(1));
    let changed_since_login = dumps.iter().any(older);
    let checksum = row.number(&["checksum"])?;
    Some(AccountEntry { user, checksum, problem, requires_tls: is_set("tls"), changed_since_login })
}

fn skips_errors(variable: &str, value: &str) -> bool {
    variable.ends_with("_skip_errors") && !["", "OFF"].contains(&value)
        || variable.ends_with("_exec_mode") && value == "IDEMPOTENT"
}

/// MySQL's server-wide filters by name; `None` if the server does not show them.
async fn global_filters(session: &mut Session) -> Result<Option<Vec<(String, String)>>, SessionError> {
    if !session.version.has_channel_filters() || !session.performance_schema {
        return Ok(None);
    }
    let rows = session.optional_rows("the replication filter query", sql::GLOBAL_FILTERS, STATEMENT_MS).await?;
    Ok(rows.map(|rows| rows.iter().filter_map(pair).collect()))
}

async fn has_certificate(session: &mut Session, have_ssl: Option<&str>) -> Result<bool, SessionError> {
    if let Some(value) = have_ssl {
        return Ok(is_on(value));
    }
    let expiry = rows(session, "the certificate expiry query", sql::CERTIFICATE).await?;
    Ok(expiry.iter().filter_map(pair).all(|(_, expiry)| !expiry.is_empty()))
}

async fn channels(session: &mut Session) -> Result<Vec<Definition>, SessionError> {
    let version = session.version;
    let mut status = rows(session, "SHOW REPLICA STATUS", &dialect::probe::channels(version)).await?;
    status.retain(|row| !definition::is_hidden(row));
    let (mut configuration, mut accounts) = (Vec::new(), Vec::new());
    if !status.is_empty() && version.has_replication_tables() {
        configuration = rows(session, "the channel options query", sql::CHANNEL_OPTIONS).await?;
    }
    if !status.is_empty() && query_number(session, change::SHOWS_ACCOUNT).await? == Some(1) {
        accounts =
            rows(session, "the query on mysql.slave_master_info", &sql::stored_accounts(version, session.tls)).await?;
    }
    Ok(status.iter().map(|row| Definition::read(row, &configuration, &accounts)).collect())
}

async fn read_events(session: &mut Session, scheduler: bool) -> Result<Events, SessionError> {
    let mut found = Events { scheduler, ..Events::default() };
    for event in events::list(session).await? {
        let names = match event.status {
            Status::Enabled => &mut found.enabled,
            Status::Disabled => &mut found.disabled,
            Status::ReplicaSideDisabled => &mut found.replica_side_disabled,
        };
        names.insert(event.name);
    }
    Ok(found)
}

async fn missing_for_events(
    session: &mut Session,
    events: &Events,
    privileges: &BTreeSet<String>,
) -> Result<Vec<&'static str>, SessionError> {
    let visible = !events.enabled.is_empty();
    let may_be_hidden = !visible && events.scheduler && !privileges::holds(privileges, "EVENT");
    let hidden = may_be_hidden && query_number(session, event_sql::QUEUED).await? == Some(1);
    Ok(if visible || hidden {
        privileges::missing_for_events(session.version, privileges, visible)
    } else {
        Vec::new()
    })
}
