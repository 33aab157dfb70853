//! Checks that a server can be cloned, and reads the settings that the recipient must share with it.

use baton_backup::protocol::Server;
use baton_core::{
    instances::{protocol::CloneRequest, settings::Config},
    model::{id::ServerAddr, version::Flavor},
};
use baton_mysql::{
    dialect::{
        clone::{MATCHING_SETTING_NAMES, MATCHING_SETTINGS},
        instance::{
            accounts::INHERITED,
            clone::{FACTS, LOST_TABLE, OUTSIDE_FILE},
            variables,
        },
    },
    error::SessionError,
    options::Options,
    privileges,
    session::{ConnectionHints, Session},
};

use super::inherited;

/// Timeout for connecting, in milliseconds.
const CONNECT_MS: u64 = 10_000;
/// Timeout for a query, in milliseconds. Listing the tables of a large server is slow.
const QUERY_MS: u64 = 60_000;

/// The global privileges that the clone account needs. Without `SELECT`, `information_schema` could hide a table that
/// the clone would lose.
const PRIVILEGES: [&str; 2] = ["BACKUP_ADMIN", "SELECT"];

const SYSTEM_FILES: &str = "innodb_data_file_path";
const DEFAULT_SYSTEM_FILES: &str = "ibdata1:12M:autoextend";

/// The server that a clone copies.
#[derive(Debug)]
pub(super) struct Donor {
    pub(super) address: ServerAddr,
    options: Options,
}

/// The settings of a donor that its recipient must have too.
#[derive(Debug)]
pub(super) struct DonorSettings {
    /// Page size, table name case, character set, collation, the files of the system tablespace, and the options that
    /// the donor has inherited itself.
    pub(super) inheritable: Config,
    /// Value of `character_set_filesystem`.
    pub(super) filesystem: String,
}

impl Donor {
    pub(super) fn new(request: &CloneRequest) -> Result<Self, String> {
        let (address, options) = Server(request.clone()).login()?;
        Ok(Self { address, options })
    }

    pub(super) async fn connect(&self) -> Result<Session, SessionError> {
        Box::pin(Session::connect(&self.address, &self.options, &ConnectionHints::default(), "baton/clone", CONNECT_MS))
            .await
    }

    /// Checks whether the donor responds, even if with an error.
    pub(super) async fn responds(&self) -> bool {
        self.connect().await.map_or_else(|error| error.code.is_some(), |_| true)
    }

    /// Returns the donor's settings, or the reason why it cannot be cloned.
    pub(super) async fn inspect(&self) -> Result<DonorSettings, String> {
        let mut session = self.connect().await.map_err(|error| error.to_string())?;
        if session.version.flavor != Flavor::MySql || !session.version.has_clone() {
            return Err(format!("it runs {}, which has no clone plugin", session.version));
        }
        let facts = rows(&mut session, FACTS).await?.concat();
        let [gtid_mode, filesystem, active] = facts.try_into().map_err(|_| "it returned an unexpected result")?;
        if gtid_mode != "ON" {
            return Err(format!("its gtid_mode is {gtid_mode}; set it to ON"));
        }
        if active != "1" {
            return Err("its clone plugin is not active; run INSTALL PLUGIN clone SONAME 'mysql_clone.so' on it".into());
        }
        let held = privileges::held(&mut session, QUERY_MS).await.map_err(|error| error.to_string())?;
        let missing = Vec::from_iter(PRIVILEGES.into_iter().filter(|privilege| !held.contains(*privilege))).join(", ");
        if !missing.is_empty() {
            return Err(format!(
                "the account {} lacks a privilege; grant it {missing} ON *.*",
                self.options.operator.user
            ));
        }
        if let [table, engine] = rows(&mut session, LOST_TABLE).await?.concat().as_slice() {
            return Err(format!(
                "the table {table} uses {engine}, and a clone would leave it empty; convert it to InnoDB"
            ));
        }
        if let [tablespace, file] = rows(&mut session, OUTSIDE_FILE).await?.concat().as_slice() {
            return Err(format!(
                "the tablespace {tablespace} has the absolute path {file}, so a clone would lack it; move its tables to \
                 the data directory"
            ));
        }
        let values = rows(&mut session, MATCHING_SETTINGS).await?.concat();
        let system_files = rows(&mut session, &variables::select(&[SYSTEM_FILES])).await?.concat().concat();
        let mut inheritable = match session.text_rows("a query on the donor", INHERITED, QUERY_MS).await {
            // Baton's own accounts have this privilege, so the donor is not an instance.
            Err(error) if error.lacks_privilege() => Config::new(),
            rows => inherited::parse(&rows.map_err(|error| error.to_string())?.concat().concat())?,
        };
        session.close().await;
        inheritable.extend(MATCHING_SETTING_NAMES.map(str::to_owned).into_iter().zip(values));
        let relative = Vec::from_iter(system_files.split(';').filter_map(|file| file.rsplit('/').next())).join(";");
        inheritable.extend((relative != DEFAULT_SYSTEM_FILES).then(|| (SYSTEM_FILES.to_owned(), relative)));
        Ok(DonorSettings { inheritable, filesystem })
    }
}

async fn rows(session: &mut Session, text: &str) -> Result<Vec<Vec<String>>, String> {
    session.text_rows("a query on the donor", text, QUERY_MS).await.map_err(|error| error.to_string())
}
