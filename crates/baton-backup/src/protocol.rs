//! The JSON messages between the operator and the pods that use a repository. They travel over HTTPS with mutual TLS.
//!
//! The operator never connects to a repository. It sends the archiver and each backup Job an [`Assignment`] about once
//! a second, and gets their report in return. A running Job keeps its old binary when the operator is upgraded, so
//! fields may only be added, and each needs a default.

use std::collections::BTreeMap;

use baton_core::{
    instances::protocol::{Accounts, CloneRequest, Script},
    model::{gtid::GtidSet, id::ServerAddr, observation::Filters},
};
use baton_mysql::{
    binlog::follow::{Position, Source},
    error::SessionError,
    options::{Account, Options, Pem, Tls, TlsMode},
};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Error, Kind, Result, catalog::Range, format::History, plan::Target, repository::Settings, retention::Retention,
    standby::Signal,
};

/// `POST` with an [`Assignment`]. The archiver returns an [`ArchiveReport`], and a backup Job its current step.
pub const ASSIGN: &str = "/assign";
/// `POST` with [`Settings`] to an instance manager: replaces the credentials of its running restore.
pub const RENEW: &str = "/renew";

/// The repository and the servers of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Assignment {
    /// The repository.
    pub repository: Settings,
    /// The cluster's identity in it.
    pub history: History,
    /// The servers.
    pub sources: Sources,
    /// Time between two uploads of the archiver, in milliseconds.
    pub interval_ms: u64,
    /// The retention rules.
    pub retention: Retention,
    /// A value that changes when a backup ends or the spec changes. The archiver then reads the repository again.
    pub revision: String,
}

/// The servers of a cluster, as the operator last saw them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sources {
    /// The current epoch.
    pub epoch: u64,
    /// The primary. `None` while it does not respond, and during a failover or switchover.
    pub primary: Option<Server>,
    /// The replicas that are caught up and have neither filters nor errant transactions.
    pub replicas: Vec<Server>,
    /// Whether the cluster has further replicas that do not qualify for `replicas` at the moment.
    pub incomplete: bool,
    /// Whether a new instance waits for a donor. It goes before a backup, because a donor serves one clone at a time.
    pub cloning: bool,
    /// An instance whose volume has no room for restored tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_volume: Option<String>,
    /// The replication and binary log filters of the servers that have any, by address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub filters: BTreeMap<String, Filters>,
}

/// A server, and how to log in to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Server(pub CloneRequest);

impl Server {
    /// Returns the address and the options for a session.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn login(&self) -> std::result::Result<(ServerAddr, Options), String> {
        let CloneRequest { donor, user, password, require_tls, ca, tls_name, .. } = &self.0;
        let address = donor.parse::<ServerAddr>().map_err(|error| format!("invalid donor: {error}"))?;
        let mode = match (require_tls, ca) {
            (false, _) => TlsMode::Preferred,
            (true, None) => TlsMode::Required,
            (true, Some(_)) => TlsMode::VerifyIdentity,
        };
        let names = tls_name.iter().map(|name| (address.clone(), name.clone())).collect();
        let tls = Tls::new(mode, ca.clone().map(|ca| Pem(ca.into_bytes())), None, names);
        Ok((address, Options::for_account(Account { user: user.clone(), password: password.0.clone().into() }, tls)))
    }

    /// Connects.
    ///
    /// # Errors
    /// The connection fails.
    pub async fn connect(&self) -> Result<Source> {
        let (address, options) = self.login().map_err(|why| Kind::SourceUnavailable.error(why))?;
        Source::connect(&address, &options).await.map_err(|error| self.failed(&error))
    }

    /// Reads the position of the primary, and checks that it is writable or the head of a standby. Its transactions are
    /// then confirmed commits.
    ///
    /// # Errors
    /// The query fails, or the server is read-only.
    pub async fn confirmed(&self, session: &mut Source) -> Result<Position> {
        let position = session.position().await.map_err(|error| self.failed(&error))?;
        match position.writable || Signal::read(session).await.ok().flatten().is_some_and(|it| it.is_standby_head) {
            true => Ok(position),
            false => Err(Kind::SourceUnavailable.error(format!("the primary {} is not writable", self.0.donor))),
        }
    }

    /// Converts the error of a session with this server.
    pub fn failed(&self, error: &SessionError) -> Error {
        Kind::SourceUnavailable.error(format!("failed to read from {}: {error}", self.0.donor))
    }
}

impl Sources {
    /// Returns the reason why no table may be restored now. A full volume would stop the cluster's writes.
    pub fn lack_of_room(&self) -> Option<String> {
        let name = self.full_volume.as_ref()?;
        Some(format!("the volume of {name} is almost full; increase spec.instances.storage.size, and restore again"))
    }

    /// Returns the primary.
    ///
    /// # Errors
    /// There is none at the moment.
    pub fn primary(&self) -> Result<&Server> {
        self.primary.as_ref().ok_or_else(|| Kind::SourceUnavailable.error("the cluster has no writable primary"))
    }
}

/// State of the archiver.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ArchiveReport {
    /// Time since the last moment up to which all of the primary's commits are archived, in milliseconds. Until the
    /// first upload, it is the time since the assignment arrived.
    pub lag_ms: u64,
    /// The failure of the last attempt to archive or to read the repository.
    pub problem: Option<Error>,
    /// The transactions that the archive no longer needs from the servers. `None` until the first upload.
    pub archived: Option<GtidSet>,
    /// Time up to which every confirmed transaction is archived.
    pub until: Option<Timestamp>,
    /// Content of the repository. `None` until it has been read.
    pub summary: Option<Summary>,
    /// Whether the primary has shut down, and the archive has all its transactions.
    pub sealed: bool,
    /// The user who is writing with `sql_log_bin = 0`. A backup must wait until these writes have stopped.
    pub bypassed_by: Option<String>,
    /// Expected time for restoring the latest state, in seconds.
    pub restore_s: Option<u64>,
    /// The part of `restore_s` for replaying the archive, which a new backup saves.
    pub replay_s: Option<u64>,
}

/// Content of a history.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Summary {
    /// [`Assignment::revision`] before the repository was read.
    pub revision: String,
    /// The times to which the cluster can be restored, oldest first.
    pub ranges: Vec<Range>,
    /// Whether the last range grows with the archive.
    pub open: bool,
    /// Reason why the cluster needs a new backup now.
    pub need: Option<Need>,
    /// The newest backups, oldest first.
    pub backups: Vec<Stored>,
    /// The archived transactions that failovers have lost.
    pub void: GtidSet,
    /// Descriptions of some unusable objects, and of a failure to delete expired ones.
    pub warnings: Vec<String>,
    /// Whether only the newest backups have been read so far.
    pub partial: bool,
}

/// Reason for an unscheduled backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Need {
    /// The history has no usable backup.
    NoBackup,
    /// No backup can be rolled forward to the end of the archive.
    Gap,
    /// The primary runs a newer release series than that of the newest backup.
    Upgraded,
}

/// A backup in the repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    /// ID of the backup.
    pub id: String,
    /// Name of its `MysqlBackup`.
    pub name: String,
    /// Time after which it has no commit.
    pub time: Timestamp,
    /// Size in the repository.
    pub bytes: u64,
    /// Reason why restores do not use it.
    pub problem: Option<String>,
}

/// Result of a backup Job, which writes it as the termination message of its container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupResult {
    /// The backup, or the reason why there is none.
    pub backup: std::result::Result<Stored, String>,
    /// Description of a passed restore test or of a restored table, or the reason why it failed.
    pub test: Option<std::result::Result<String, String>>,
}

/// The order for a Job that copies a table or a database from the repository into the running cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialRestore {
    /// The database in the backup.
    pub database: String,
    /// The table, or `None` for the whole database.
    pub table: Option<String>,
    /// The database that gets the tables.
    pub into: String,
    /// The database that gets the tables that they replace, or `None` to replace none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_replaced_in: Option<String>,
    /// The moment to restore, or `None` for just before the last drop.
    pub target: Option<Target>,
}

/// Request to an instance manager to create the first server of a cluster from a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// The repository.
    pub repository: Settings,
    /// ID of the history. `None` if the repository has only one.
    pub history: Option<String>,
    /// The moment to restore.
    pub target: Target,
    /// The accounts of the new cluster.
    pub accounts: Accounts,
}

/// A [`RestoreRequest`], plus the fields that cannot be added to that public type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrder {
    /// The request.
    #[serde(flatten)]
    pub request: RestoreRequest,
    /// Time at which the user asked for the restore. The latest state includes what was confirmed by then.
    #[serde(default)]
    pub requested: Option<Timestamp>,
    /// The transactions to leave out.
    #[serde(default)]
    pub skip: GtidSet,
    /// Set if the cluster restores its own latest state. It then replaces the request's history and target.
    #[serde(default)]
    pub automatic: Option<Automatic>,
    /// Whether the data is for a standby, which keeps the source's scheduled events for its promotion.
    #[serde(default)]
    pub standby: bool,
    /// The cluster's own repository, if it has both `spec.restore` and `spec.backup`.
    #[serde(default)]
    pub own_backups: Option<OwnBackups>,
}

/// The repository in `spec.backup` of a new cluster that gets its data from `spec.restore` or `spec.import`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnBackups {
    /// The repository.
    pub repository: Settings,
    /// Namespace of the cluster.
    pub namespace: String,
    /// Name of the cluster.
    pub name: String,
    /// ID of the cluster's history, which exists if an import copies its source again.
    pub history: String,
}

/// An automatic restore: the cluster restores its latest state if the repository has backups of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Automatic {
    /// Namespace of the cluster.
    pub namespace: String,
    /// Name of the cluster.
    pub name: String,
    /// The scripts that initialize an empty database if there is no backup.
    pub scripts: Vec<Script>,
    /// Whether the spec asks for no restore. The order then fails if the repository has backups of the cluster.
    #[serde(default)]
    pub check_only: bool,
}
