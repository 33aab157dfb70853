//! A server without network, events or binary log on a copy of the data: the clone of a backup, or a restored backup.

use std::time::Duration;

use super::{
    accounts::{self, MANAGER},
    files,
    manager::Manager,
    options,
    process::{self, Mysqld},
    sql::{Login, Sql, SqlError},
};
use crate::{
    backup::{Error, Kind, Progress, Result},
    core::{
        instances::{cause::Cause, settings::Config},
        model::gtid::GtidSet,
    },
};

/// Time for a clean shutdown, which writes the whole buffer pool.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3600);
/// Time for checking one table.
const CHECK_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

const TABLES: &str = "SELECT CONCAT('`', REPLACE(TABLE_SCHEMA, '`', '``'), '`.`', REPLACE(TABLE_NAME, '`', '``'), '`') \
    FROM information_schema.TABLES WHERE TABLE_TYPE = 'BASE TABLE' AND ENGINE = 'InnoDB'";

/// A running offline server. Dropping it kills the process.
#[derive(Debug)]
pub(super) struct Offline {
    process: Mysqld,
    pub(super) sql: Sql,
}

impl Offline {
    /// Starts a server on the partial copy of the volume, and removes the replication channels of its donor.
    pub(super) async fn start(manager: &Manager, options: &Config) -> Result<Self> {
        let image = &manager.settings.image;
        let login = Login { socket: image.scratch_socket(), ..manager.login.clone() };
        let session = "SET SESSION autocommit = 1, transaction_read_only = 0;\n";
        files::write(&image.init_file(), &[session, &accounts::reset_manager(&login.password)].concat())?;
        process::remove_socket(&login.socket)?;
        files::create_dirs(vec![manager.settings.volume().temporary_files()]).await?;
        let text = options::offline(image, manager.settings.volume(), options);
        let command =
            image.command("offline.cnf", &text).map_err(|problem| Kind::LocalFailure.error(problem.message))?;
        let mut process = Mysqld::spawn(command)?;
        if let Err(problem) = process.wait_for(&login).await {
            process.kill().await;
            let kind = if problem.cause == Cause::StartFailed { Kind::BackupUnusable } else { Kind::LocalFailure };
            return Err(kind.error(problem.message));
        }
        process.forget_errors();
        let mut server = Self { process, sql: Sql::connect(&login).await? };
        server.sql.execute("RESET REPLICA ALL").await?;
        Ok(server)
    }

    pub(super) async fn gtids(&mut self) -> Result<GtidSet> {
        let text = self.sql.rows("SELECT @@global.gtid_executed").await?.concat().concat();
        text.parse().map_err(|error| Kind::LocalFailure.error(format!("{error}")))
    }

    /// Reads every page of every table, and returns the number of tables. A server starts even with a corrupt page.
    pub(super) async fn check_tables(&mut self, progress: &Progress) -> Result<usize> {
        let tables = self.sql.rows_within(TABLES, CHECK_TIMEOUT).await?.concat();
        for (index, table) in tables.iter().enumerate() {
            progress.set(index as u64, tables.len() as u64);
            let verdict = match self.sql.rows_within(&format!("CHECK TABLE {table}"), CHECK_TIMEOUT).await {
                Ok(rows) => rows.concat().pop().unwrap_or_default(),
                Err(error) => self.explain(error.into()).await.message,
            };
            if verdict != "OK" {
                return Err(Kind::BackupUnusable.error(format!("CHECK TABLE {table} failed: {verdict}")));
            }
        }
        Ok(tables.len())
    }

    /// Kills the server, and adds its last errors to `error`.
    pub(super) async fn explain(&mut self, error: Error) -> Error {
        self.process.kill().await;
        error.kind.error(self.process.problem(&error.message).message)
    }

    /// Removes the manager's account and shuts the server down cleanly, so that its data directory can be kept.
    pub(super) async fn shut_down(mut self) -> Result<()> {
        self.sql.execute(&format!("DROP USER '{MANAGER}'@'localhost', '{MANAGER}'@'127.0.0.1'")).await?;
        match self.process.shut_down(SHUTDOWN_TIMEOUT).await {
            true => Ok(()),
            false => Err(Kind::LocalFailure.error(self.process.problem("mysqld failed to shut down").message)),
        }
    }

    /// Kills the server, so that its data directory can be deleted.
    pub(super) async fn kill(mut self) {
        self.process.kill().await;
    }
}

impl From<SqlError> for Error {
    fn from(error: SqlError) -> Self {
        Kind::LocalFailure.error(error.message)
    }
}
