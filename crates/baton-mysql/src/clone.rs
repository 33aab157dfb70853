//! Rebuilds a server from another one with `CLONE INSTANCE`. A clone takes time in proportion to the data size, so it
//! uses its own sessions and blocks neither probes nor failovers.
//!
//! MySQL rejects a clone while `super_read_only` is on, so that is off during the clone. `read_only` and `offline_mode`
//! keep clients out instead. The restart at the end of the clone restores the configured settings.

use std::sync::Arc;

use mysql_async::Row;
use secrecy::ExposeSecret;

use super::{
    clean_shutdown,
    dialect::{self, clone, promotion},
    error::SessionError,
    options::{Options, TlsMode},
    privileges,
    probe::{self, ProbeCache, ProbeOptions},
    rows::Named,
    session::{ConnectionHints, Session},
};
use baton_core::{
    maintain::rebuild::{CloneProbe, Copying, Facts, Plan},
    model::{
        gtid::GtidSet,
        id::ServerAddr,
        observation::{FailureKind, Observation},
        time::Mono,
    },
};

/// Timeout of every statement except the clone itself, in milliseconds.
const STEP_MS: u64 = 5000;

/// Time within which the clone must start, on the server's clock, in milliseconds. It keeps an operator that was paused
/// from starting a clone late.
const VALID_MS: u64 = 5000;

/// Monotonic clock of the operator process.
pub type Now = Arc<dyn Fn() -> Mono + Send + Sync>;

/// Reason why a clone did not end with a restarted server.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloneError {
    /// The clone was refused. The server's data and settings are unchanged.
    #[error("{0}")]
    Refused(String),
    /// The clone was refused and the data is unchanged, but the settings could not be restored. `super_read_only` may
    /// still be off.
    #[error("{0}")]
    Open(String),
    /// The clone is complete, but `mysqld` has to be started again.
    #[error("the clone is complete, but no supervisor restarted mysqld (error 3707); start mysqld on the server")]
    NotRestarted,
    /// Any other failure. The server's `performance_schema.clone_status` shows how far the clone got.
    #[error("{0}")]
    Broken(String),
}

/// Session for the clone operations on one server.
#[derive(derive_more::Debug)]
pub struct Cloner {
    session: Session,
    #[debug(skip)]
    now: Now,
}

impl Cloner {
    /// Connects to the server.
    pub async fn connect(addr: &ServerAddr, options: &Options, now: &Now) -> Result<Self, SessionError> {
        let known = ConnectionHints::default();
        let connect = Session::connect(addr, options, &known, "baton/rebuild", STEP_MS);
        Ok(Self { session: Box::pin(connect).await?, now: Arc::clone(now) })
    }

    /// Takes a full probe without cached values.
    pub async fn probe(&mut self) -> Result<Box<Observation>, SessionError> {
        let options = ProbeOptions { slow: true, budget_ms: STEP_MS, ..ProbeOptions::default() };
        let now = Arc::clone(&self.now);
        probe::take(&mut self.session, &mut ProbeCache::default(), options, move || now()).await
    }

    /// Takes a full probe and reads the facts that decide whether the server can take part in a clone. If `errant`
    /// gives its errant transactions, this also checks how the process that wrote them ended. The facts are empty for
    /// versions without `CLONE`.
    pub async fn inspect(&mut self, errant: Option<&GtidSet>) -> Result<CloneProbe, SessionError> {
        let facts = if self.session.version.has_clone() { self.facts(errant).await? } else { Facts::default() };
        Ok(CloneProbe { observation: *self.probe().await?, facts })
    }

    async fn facts(&mut self, errant: Option<&GtidSet>) -> Result<Facts, SessionError> {
        let plugin = self.query_row("the clone plugin query", &clone::facts()).await?;
        let binlog = self.query_row("SHOW BINARY LOG STATUS", clone::binlog_status(self.session.version)).await?;
        let alike = self.query_row("the query for page size and character set", clone::MATCHING_SETTINGS).await?;
        let ca = self.query_row("SELECT @@ssl_ca", dialect::SSL_CA).await?;
        let foreign = self.query_row("the query for non-InnoDB tables", clone::NON_INNODB_TABLE).await?;
        let rights = privileges::held(&mut self.session, STEP_MS).await?;
        let stopped = match errant {
            Some(errant) => clean_shutdown::was_clean_shutdown(&mut self.session, errant).await?,
            None => false,
        };
        let text = |row: &Option<Row>, name: &'static str| row.as_ref().and_then(|row| Named(row).text(&[name]));
        let is_true = |row: &Option<Row>, name: &'static str| text(row, name).is_some_and(|text| text == "1");
        Ok(Facts {
            plugin: is_true(&plugin, "active"),
            closed_since_start: is_true(&plugin, "closed"),
            set_only_by_baton: is_true(&plugin, "own"),
            blocks_ddl: is_true(&plugin, "blocks"),
            is_donor: is_true(&plugin, "donor"),
            has_prepared_xa: is_true(&plugin, "prepared"),
            binlog_filtered: ["Binlog_Do_DB", "Binlog_Ignore_DB"]
                .into_iter()
                .any(|name| text(&binlog, name).is_none_or(|found| !found.is_empty())),
            alike: clone::alike(|name| text(&alike, name)),
            rights,
            account: account(&text(&plugin, "account").unwrap_or_default()),
            foreign: text(&foreign, "name"),
            stopped,
            checks_certificates: text(&ca, "ssl_ca").is_some_and(|file| !file.is_empty()),
        })
    }

    /// Returns the status of the latest clone into this server, or `None` if it has no record of one.
    pub async fn clone_status(&mut self) -> Result<Option<Copying>, SessionError> {
        match self.query_row("the query on performance_schema.clone_status", clone::STATUS).await {
            Ok(row) => Ok(row.as_ref().map(Named).map(|row| Copying {
                state: row.text(&["state"]).unwrap_or_default(),
                session: row.number(&["session"]),
                took_ms: row.number(&["took_ms"]).unwrap_or_default(),
                error: row.text(&["error"]).unwrap_or_default(),
            })),
            // The table does not exist without the clone plugin.
            Err(error) if error.code == Some(1146) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the copied and the expected bytes of the latest clone into this server.
    pub async fn cloned_bytes(&mut self) -> Result<(u64, u64), SessionError> {
        let label = "the query on performance_schema.clone_progress";
        let row = self.session.text_rows(label, dialect::instance::clone::PROGRESS, STEP_MS).await?.concat();
        let number = |index: usize| row.get(index).and_then(|text| text.parse().ok()).unwrap_or_default();
        Ok((number(0), number(1)))
    }

    /// Turns `super_read_only` back on, if the server has the given UUID and has not been made writable in the
    /// meantime.
    pub async fn restore_super_read_only(&mut self, uuid: &str) -> Result<(), SessionError> {
        let closed = self.query_row("SELECT @@super_read_only", clone::SUPER_READ_ONLY).await?;
        if closed.and_then(|row| Named(&row).number::<u8>(&["closed"])) == Some(1) {
            // Setting it again would change its `VARIABLE_SOURCE`, which is the proof that it has been on since
            // startup.
            return Ok(());
        }
        self.execute("SET GLOBAL super_read_only = ON", &clone::undo(uuid)).await
    }

    /// Aborts a clone by killing its connection.
    pub async fn end(&mut self, session: u64) -> Result<(), SessionError> {
        self.execute("KILL of the clone", &promotion::kill(session)).await
    }

    /// Replaces the server's data with the donor's, within `budget_ms`. The clone must start before `until` and within
    /// 5 s. The server enforces that deadline on its own clock.
    pub async fn overwrite(
        mut self,
        plan: &Plan,
        options: &Options,
        until: Mono,
        budget_ms: u64,
    ) -> Result<(), CloneError> {
        let refused = |error: SessionError| CloneError::Refused(error.to_string());
        // Read the server's clock before computing the remaining time, so that a pause of this process cannot extend
        // the deadline.
        self.execute("the server clock query", promotion::MARK_NOW).await.map_err(refused)?;
        let valid_ms = until.since_ms((self.now)()).min(VALID_MS);
        self.execute("SET @baton_deadline", &promotion::set_deadline(valid_ms)).await.map_err(refused)?;
        let replica = !self.probe().await.map_err(refused)?.channels.is_empty();
        let locked = self.query_row("GET_LOCK('baton.rebuild')", clone::LOCK).await.map_err(refused)?;
        if locked.and_then(|row| Named(&row).number::<u8>(&["locked"])) != Some(1) {
            return Err(CloneError::Refused(
                "another session is rebuilding this server and holds the lock 'baton.rebuild'".to_owned(),
            ));
        }
        match self.run_clone(plan, options, replica, budget_ms).await {
            Err(CloneError::Refused(reason)) => match self.restore_settings(&plan.uuid).await {
                Ok(()) => Err(CloneError::Refused(reason)),
                Err(_) => Err(CloneError::Open(reason)),
            },
            other => other,
        }
    }

    /// Restores the settings that a refused clone changed, if any.
    async fn restore_settings(&mut self, uuid: &str) -> Result<(), SessionError> {
        let touched = self.query_row("SELECT @baton_rebuild", clone::TOUCHED).await?;
        if touched.and_then(|row| Named(&row).number::<u8>(&["touched"])) == Some(0) {
            return Ok(());
        }
        self.execute("the restore of super_read_only and offline_mode", &clone::undo(uuid)).await
    }

    async fn run_clone(
        &mut self,
        plan: &Plan,
        options: &Options,
        replica: bool,
        budget_ms: u64,
    ) -> Result<(), CloneError> {
        let guard = clone::Guard { uuid: &plan.uuid, extra: &plan.extra, allowed: &plan.allowed };
        let account = &options.operator;
        let copy = clone::CloneParams {
            donor: &plan.donor,
            user: &account.user,
            password: account.password.expose_secret(),
            encrypted: options.tls.is_required(&plan.donor),
            verify: verifies_certificates(options),
            replica,
        };
        let texts = clone::begin(&guard, &copy);
        match self.session.query("CLONE INSTANCE", &texts.join("; "), texts.len(), budget_ms).await {
            Ok(_) => Ok(()),
            Err(error) if error.code == Some(clone::REFUSED) => {
                let reason = "the clone was not started: its deadline passed, or the server's UUID, GTID set, \
                     read-only settings or locks changed after the last check";
                Err(CloneError::Refused(reason.to_owned()))
            }
            Err(error) if error.code == Some(clone::NOT_RESTARTED) => Err(CloneError::NotRestarted),
            // The message of a syntax error may quote the statement, which contains the password.
            Err(error) if error.code == Some(1064) => {
                Err(CloneError::Refused(error.without_server_message().to_string()))
            }
            // The server returns these errors before it discards any data: a privilege is missing, or a server option
            // forbids the statement.
            Err(error) if matches!(error.code, Some(1227 | 1290)) => Err(CloneError::Refused(error.to_string())),
            Err(error) => Err(CloneError::Broken(error.to_string())),
        }
    }

    async fn execute(&mut self, label: &str, text: &str) -> Result<(), SessionError> {
        self.query(label, text).await.map(|_| ())
    }

    async fn query_row(&mut self, label: &str, text: &str) -> Result<Option<Row>, SessionError> {
        Ok(self.query(label, text).await?.into_iter().next())
    }

    async fn query(&mut self, label: &str, text: &str) -> Result<Vec<Row>, SessionError> {
        Ok(self.session.query(label, text, 1, STEP_MS).await?.into_iter().flatten().collect())
    }
}

/// Returns whether the TLS mode requires certificate verification.
pub fn verifies_certificates(options: &Options) -> bool {
    matches!(options.tls.mode, TlsMode::VerifyCa | TlsMode::VerifyIdentity)
}

/// Quotes `user@host` for use in a `GRANT` statement.
fn account(current: &str) -> String {
    let (user, host) = current.rsplit_once('@').unwrap_or((current, "%"));
    dialect::account_name(user, host)
}

/// Returns the message for a failed probe.
pub fn probe_error_message(error: &SessionError) -> String {
    match error.kind {
        FailureKind::Silent => "the server did not respond in time".to_owned(),
        _ => error.message.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::model::gtid::GtidSet;

    #[test]
    fn an_account_is_quoted() {
        assert_eq!(account("o'ne@10.%"), "'o''ne'@'10.%'");
        assert_eq!(account(r"a\'`@%"), r"`a\'```@'%'", "a user's client reads a backslash in a string as an escape");
    }

    #[test]
    fn clone_batch_checks_preconditions_on_the_server() {
        let set = |text: &str| text.parse::<GtidSet>().unwrap();
        let (extra, allowed) =
            (set("3e11fa47-71ca-11e1-9e33-c80aa9429562:9"), set("3e11fa47-71ca-11e1-9e33-c80aa9429562:1-9"));
        let guard = clone::Guard { uuid: "3e11fa47-71ca-11e1-9e33-c80aa9429562", extra: &extra, allowed: &allowed };
        let donor: ServerAddr = "db-2.example:3307".parse().unwrap();
        let copy = clone::CloneParams {
            donor: &donor,
            user: "ba'ton",
            password: "se'cret",
            encrypted: true,
            verify: true,
            replica: true,
        };
        insta::assert_snapshot!(clone::begin(&guard, &copy).join(";\n"));
    }
}
