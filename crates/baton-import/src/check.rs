//! Finds everything that keeps a source from being imported. This file reads the facts, and its modules evaluate them.

mod contents;
mod forecast;
mod provider;
mod series;
mod server;
mod variables;

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
};

use baton_core::{instances::settings::Config, model::version::Version};
use serde::{Deserialize, Serialize};

pub use self::{
    forecast::forecast,
    variables::{Variables, is_inheritable},
};
use crate::{
    accounts::Account,
    catalog::{Catalog, TableName, read},
    connection::{Action, Connection, Endpoint, Record, SLOW, Source, is_supported},
    error::{Error, ErrorKind, Result, code},
    selection::Selection,
    sql,
};

/// Number of times that the catalog is read if DDL removes an object in the meantime.
const READ_ATTEMPTS: u32 = 3;

/// The subject of a [`Finding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Topic {
    /// The product or version of the source.
    Version,
    /// `log_bin`.
    BinaryLog,
    /// `gtid_mode`.
    GtidMode,
    /// `binlog_format`.
    BinaryLogFormat,
    /// `binlog_do_db` and `binlog_ignore_db`.
    BinaryLogFilter,
    /// `log_replica_updates` on a source that is a replica.
    ReplicaUpdates,
    /// The time for which the source keeps its binary logs.
    Retention,
    /// The privileges or the password of the account that imports.
    Account,
    /// A server variable that the target does not inherit.
    Setting,
    /// The excluded databases, and references to them.
    Selection,
    /// Tables that do not use InnoDB.
    Engine,
    /// Tables with a tablespace, a directory or encryption.
    Tablespace,
    /// Tables without a primary key.
    PrimaryKey,
    /// Definitions that cannot be reproduced.
    Definition,
    /// Prepared XA transactions.
    PreparedTransaction,
    /// Definers that will not exist.
    Definer,
    /// The authentication of the copied accounts.
    Authentication,
}

/// An obstacle or a warning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The subject.
    pub topic: Topic,
    /// Description of the problem. It names at most ten objects.
    pub problem: String,
    /// Instruction for the user.
    pub fix: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.problem, self.fix)
    }
}

/// The result of [`check()`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    /// Version of the source.
    pub version: Version,
    /// Problems that must be fixed before a copy.
    pub obstacles: Vec<Finding>,
    /// Problems that do not prevent a copy.
    pub warnings: Vec<Finding>,
    /// Options with which the target must be initialized and run.
    pub settings: Config,
    /// Size of the selected tables and their indexes according to the source's statistics, in bytes.
    pub estimated_bytes: u64,
}

/// The values that `inspect` reads besides its findings.
#[derive(Debug, Default)]
pub struct Details {
    /// Hash of the definitions, the accounts and the retention of the binary logs. It is valid only within one process.
    pub digest: u64,
    tables: usize,
    variables: Variables,
}

impl Checked {
    fn new(version: Version) -> Self {
        Self { version, obstacles: Vec::new(), warnings: Vec::new(), settings: Config::new(), estimated_bytes: 0 }
    }

    fn block(&mut self, topic: Topic, problem: impl Into<String>, fix: impl Into<String>) {
        self.obstacles.push(Finding { topic, problem: problem.into(), fix: fix.into() });
    }

    fn warn(&mut self, topic: Topic, problem: impl Into<String>, fix: impl Into<String>) {
        self.warnings.push(Finding { topic, problem: problem.into(), fix: fix.into() });
    }

    /// Turns the obstacles into one error.
    ///
    /// # Errors
    /// There is an obstacle.
    pub fn require_no_obstacle(&self) -> Result<()> {
        if self.obstacles.is_empty() {
            return Ok(());
        }
        let all =
            Vec::from_iter(self.obstacles.iter().zip(1..).map(|(finding, number)| format!("({number}) {finding}")));
        Err(Error::new(ErrorKind::Obstacle, format!("the source cannot be imported: {}", all.join(" "))))
    }
}

/// The configuration of the source, as far as the account may read it.
#[derive(Debug, Clone, Default)]
struct Facts {
    variables: Variables,
    own_grants: Vec<String>,
    password_len: usize,
    databases: Vec<String>,
    binlog_do_db: String,
    binlog_ignore_db: String,
    is_replica: bool,
    /// `binlog retention hours` of RDS, with 0 for NULL.
    rds_retention_hours: Option<u64>,
    /// `None` if the account lacks `XA_RECOVER_ADMIN`.
    prepared_transactions: Option<usize>,
    /// `None` if the account cannot read `mysql.user`.
    accounts: Option<Vec<Account>>,
    outside_references: Vec<TableName>,
    invalid_views: Vec<TableName>,
    loadable_functions: Vec<String>,
    custom_reference_systems: Vec<String>,
}

impl Facts {
    fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }
}

/// Checks whether `source` can be copied to, and followed by, a server of version `target`. Takes no locks.
///
/// # Errors
/// The source is unreachable or rejects the login. Obstacles are part of the result.
pub async fn check(source: &Source, target: Version, selection: &Selection) -> Result<Checked> {
    Ok(inspect(source, target, selection).await?.0)
}

/// Like [`check()`], and also returns the details.
///
/// # Errors
/// The source is unreachable or rejects the login.
pub async fn inspect(source: &Source, target: Version, selection: &Selection) -> Result<(Checked, Details)> {
    let mut details = Details::default();
    let mut connection = Endpoint::source(source).connect().await?;
    let mut checked = Checked::new(connection.version);
    server::version(&mut checked, target);
    if is_supported(connection.version) {
        let password_len = source.1.operator.credentials().1.len();
        let facts = Facts { password_len, ..facts(&mut connection, selection).await? };
        server::evaluate(&mut checked, &facts, target, selection);
        match visible_catalog(&mut connection, selection).await {
            Ok(catalog) => {
                contents::evaluate(&mut checked, &facts, &catalog, target, selection);
                series::evaluate(&mut checked, &catalog, target);
                (details.tables, details.digest) = (catalog.tables.len(), digest(&facts, &catalog));
            }
            Err(error) if error.kind == ErrorKind::Obstacle => {
                checked.block(Topic::Account, error.message, "tables and stored programs are checked after that");
            }
            Err(error) => return Err(error),
        }
        details.variables = facts.variables;
    }
    connection.close().await;
    Ok((checked, details))
}

fn digest(facts: &Facts, catalog: &Catalog) -> u64 {
    let mut hasher = DefaultHasher::new();
    catalog.table_definitions().hash(&mut hasher);
    catalog.objects.iter().for_each(|object| object.definition.hash(&mut hasher));
    catalog.accounts.iter().for_each(|account| (&account.definition, &account.grants).hash(&mut hasher));
    let retention = ["binlog_expire_logs_seconds", "expire_logs_days"].map(|name| facts.variable(name));
    (retention, facts.rds_retention_hours).hash(&mut hasher);
    hasher.finish()
}

/// Fails if DDL since [`check()`] has added a table that a snapshot does not cover.
pub(crate) fn require_innodb(catalog: &Catalog, version: Version) -> Result<()> {
    let mut checked = Checked::new(version);
    contents::engines(&mut checked, catalog);
    checked.require_no_obstacle()
}

async fn visible_catalog(connection: &mut Connection, selection: &Selection) -> Result<Catalog> {
    let mut attempt = 1;
    loop {
        let read = async {
            let (tables, objects) =
                (read::tables(connection, selection).await?, read::objects(connection, selection).await?);
            let accounts = optional(read::accounts(connection).await)?.unwrap_or_default();
            Ok::<_, Error>(Catalog { tables, objects, accounts, ..Catalog::default() })
        };
        match read.await {
            Err(error) if error.is(code::GONE) && attempt < READ_ATTEMPTS => attempt += 1,
            result => return result,
        }
    }
}

/// Turns a missing privilege or table into `None`.
fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is(code::DENIED) || error.is(&[code::NO_SUCH_TABLE, code::XA_DENIED]) => Ok(None),
        result => result.map(Some),
    }
}

async fn facts(connection: &mut Connection, selection: &Selection) -> Result<Facts> {
    let (action, version) = (Action::new("read the configuration", SLOW), connection.version);
    let first_column = |rows: Vec<Record>| Vec::from_iter(rows.iter().map(|record| record.text(0)));
    let names = |rows: Vec<Record>| Vec::from_iter(rows.iter().map(read::name));
    let variables = connection.rows(action, sql::server::VARIABLES).await?;
    let status = optional(connection.last(action, &[sql::server::binary_log_status(version)]).await)?;
    let status = status.unwrap_or_default();
    let channels = optional(connection.rows(action, sql::server::replica_status(version)).await)?;
    let retention = optional(connection.last(action, &[sql::server::RDS_RETENTION]).await)?;
    let functions = optional(connection.rows(action, sql::server::LOADABLE_FUNCTIONS).await)?;
    let systems = match version.series() {
        (5, 7) => None,
        _ => optional(connection.rows(action, sql::server::CUSTOM_REFERENCE_SYSTEMS).await)?,
    };
    Ok(Facts {
        loadable_functions: first_column(functions.unwrap_or_default()),
        custom_reference_systems: first_column(systems.unwrap_or_default()),
        variables: variables.iter().map(|record| (record.text(0), record.text(1))).collect(),
        own_grants: first_column(connection.rows(action, sql::server::OWN_GRANTS).await?),
        password_len: 0,
        databases: first_column(connection.rows(action, sql::server::ALL_DATABASES).await?),
        binlog_do_db: status.text(2),
        binlog_ignore_db: status.text(3),
        is_replica: channels.is_some_and(|rows| !rows.is_empty()),
        rds_retention_hours: retention.map(|record| record.number(0)),
        prepared_transactions: optional(connection.rows(action, sql::locks::XA_RECOVER).await)?.map(|rows| rows.len()),
        accounts: optional(read::list_accounts(connection).await)?,
        outside_references: names(connection.rows(action, &sql::catalog::outside_references(selection)).await?),
        invalid_views: names(connection.rows(action, &sql::catalog::invalid_views(selection)).await?),
    })
}
