//! The JSON messages between the operator and an instance manager, which travel over HTTPS with mutual TLS.
//!
//! A pod keeps its old manager when the operator is upgraded. Fields and requests may therefore only be added, and
//! every new field needs a default.
//!
//! Every request is idempotent and returns at once, with status 200 and the current [`Report`], unless its
//! documentation says otherwise. A request that does not fit the current phase gets status 409 and a line of text.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{cause::Problem, settings::Config};
use crate::report::share::Share;

/// Port of the HTTPS endpoint.
pub const CONTROL_PORT: u16 = 33070;
/// Port of the plain HTTP endpoint [`READY`].
pub const READINESS_PORT: u16 = 33071;
/// Port of the plain HTTP endpoint `/metrics`, which is that of `mysqld_exporter`.
pub const METRICS_PORT: u16 = 9104;
/// DNS name in the certificate that both sides present.
pub const TLS_NAME: &str = "baton-instance";

/// `GET`: status 200 if the server is writable, or replicating with a loaded buffer pool, otherwise 503.
pub const READY: &str = "/readyz";
/// `GET`: returns the [`Report`].
pub const REPORT: &str = "/report";
/// `POST` with [`Accounts`]: creates the first server of a cluster. Allowed in [`Phase::Waiting`].
pub const BOOTSTRAP: &str = "/bootstrap";
/// `POST` with [`Initialize`]: like [`BOOTSTRAP`], and also runs scripts.
pub const INITIALIZE: &str = "/initialize";
/// `POST` with the `RestoreRequest` of `baton-backup`: creates the first server from a backup. Allowed in
/// [`Phase::Waiting`].
pub const RESTORE: &str = "/restore";
/// `POST` with [`CloneRequest`]: starts to copy a donor. Allowed in [`Phase::Waiting`].
pub const CLONE: &str = "/clone";
/// `POST` with a [`Config`]: replaces the options, and applies those that are dynamic. Allowed in [`Phase::Running`].
pub const CONFIGURE: &str = "/configure";
/// `POST` with [`Accounts`]: creates, changes and drops Baton's accounts. Allowed on a writable server.
pub const ACCOUNTS: &str = "/accounts";
/// `POST` with [`Purge`]: purges binary logs. Allowed in [`Phase::Running`].
pub const PURGE: &str = "/purge";
/// `POST` with [`Repair`]: starts a round of repairs. Allowed in [`Phase::Running`]. The returned report is incomplete,
/// because the server is not queried for it.
pub const REPAIR: &str = "/repair";
/// `POST` with a `super::rewind::Request`: decides about a crashed primary. The returned report is incomplete.
pub const REWIND: &str = "/rewind";
/// `POST`: shuts the server down and ends the manager, as `SIGTERM` does. It is for a deleted pod whose kubelet hangs.
pub const STOP: &str = "/stop";
/// `POST` with [`Export`]: exports errant transactions to the volume. Returns an [`ExportState`].
pub const EXPORT: &str = "/export";

/// Activity of an instance manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Phase {
    /// The manager checks the image, or prepares a temporary server because the volume has no data.
    #[default]
    Preparing,
    /// The volume has no data, and the manager waits for [`BOOTSTRAP`] or [`CLONE`].
    Waiting,
    /// The manager creates the first server of the cluster, empty or from a backup.
    Bootstrapping,
    /// The manager copies a donor.
    Cloning,
    /// `mysqld` is starting. This includes crash recovery and upgrades.
    Starting,
    /// `mysqld` accepts connections.
    Running,
    /// The last step failed, and the manager waits before it tries again.
    Failed,
    /// The pod is being deleted.
    Stopping,
    /// A phase of a newer manager.
    #[serde(other)]
    Unknown,
}

/// State of an instance, as its manager reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    /// Current activity.
    pub phase: Phase,
    /// Whether the volume has a data directory. The manager determines this before it answers any request.
    pub has_data: bool,
    /// Version of the image's `mysqld`, such as `8.4.2`.
    pub version: Option<String>,
    /// The options that the manager was last given.
    pub config: Config,
    /// Names of the options in `config` that take effect only after a restart.
    pub restart_required: Vec<String>,
    /// The last failure. It stays through the retries, until the failed step succeeds or makes lasting progress.
    pub problem: Option<Problem>,
    /// Size and free space of the volume.
    pub volume: Option<Volume>,
    /// The running clone, or the last one if it failed.
    pub clone: Option<CloneProgress>,
    /// Current step of the running restore, for example `replaying the archive: 40%`.
    pub restoring: Option<String>,
    /// Origin of the data directory, if this instance has restored it.
    pub restored: Option<Restored>,
    /// Options that the data inherited from an external donor or a backup. `config` overrides those that are mutable.
    pub inherited: Config,
    /// Whether clients can write to the server.
    pub writable: bool,
    /// Fingerprint of each of Baton's generated accounts on the server, by user name.
    pub accounts: BTreeMap<String, String>,
    /// Up to ten unlocked accounts that use `mysql_native_password`, as `user@host`.
    pub native_password_accounts: Vec<String>,
    /// Warnings about the restored data.
    pub restore_notes: Vec<String>,
    /// Whether the manager supports [`REPAIR`].
    pub repairs: bool,
    /// The manager's latest notices, oldest first.
    pub notices: Vec<Notice>,
    /// Risks that only a user can remove.
    pub warnings: Vec<String>,
    /// The state of the cluster's source. `None` if the manager does not support standbys.
    pub standby: Option<Box<crate::standby::report::Report>>,
    /// Completed part of the running clone, or of the current step of a restore.
    pub share: Option<Share>,
    /// Whether the running clone, restore or import has transferred data for more than a minute.
    pub long_copy: bool,
    /// Loaded part of the buffer pool, while a started server loads it.
    pub warming: Option<Share>,
    /// The state of a rewind.
    pub rewind: Box<super::rewind::State>,
}

/// Something that a manager has noticed or done, which the operator publishes as an Event.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Notice {
    /// Time in microseconds since the Unix epoch, which also identifies the notice.
    pub at_us: i64,
    /// Kind of notice in CamelCase.
    pub reason: String,
    /// Description.
    pub message: String,
}

/// Request to find and undo the changes that clients have made with SQL and that leave a cluster unsafe or stuck.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Repair {
    /// The generated accounts that are in use.
    pub accounts: Vec<Account>,
    /// Whether this server is the writable primary, and no recovery runs. Only then does the manager write to it.
    pub may_write: bool,
    /// Whether any server is writable, so that a repair can arrive by replication.
    pub has_primary: bool,
    /// Whether a new instance is cloning this server.
    pub is_donor: bool,
    /// Whether the server again has every transaction that a power loss may have taken from its relay log.
    pub recovered: bool,
    /// The current epoch, if a primary that crashes is to wait for a verdict about its rewind.
    pub rewind_epoch: Option<u64>,
}

/// Request to create the first server of a cluster, and to run scripts on it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Initialize {
    /// The generated accounts.
    pub accounts: Accounts,
    /// The scripts, in order.
    pub scripts: Vec<Script>,
}

/// One script of `spec.instances.initSql`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// Origin of the script, for messages.
    pub name: String,
    /// Whether errors must not quote the script.
    pub secret: bool,
    /// Database to create and to start in.
    pub database: Option<String>,
    /// The script in Base64. It may contain passwords.
    pub content: Password,
}

/// Size and free space of a volume, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Volume {
    /// Used space plus available space.
    pub total: u64,
    /// Space that `mysqld` can still use.
    pub available: u64,
}

impl Volume {
    /// Returns the used space.
    pub fn used(self) -> u64 {
        self.total.saturating_sub(self.available)
    }

    /// Returns the used space in percent, rounded down.
    pub fn used_percent(self) -> u32 {
        let percent = self.used().saturating_mul(100).checked_div(self.total).unwrap_or_default();
        u32::try_from(percent).unwrap_or(100)
    }
}

/// Donor and progress of a clone.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CloneProgress {
    /// Address of the donor, as `host:port`.
    pub donor: String,
    /// Copied part of the data, from 0 to 100.
    pub percent: u32,
}

/// Result of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Restored {
    /// ID of the history in the repository.
    pub history: String,
    /// ID of the backup.
    pub backup: String,
    /// Number of transactions that were replayed from the archive.
    pub replayed: u64,
    /// Commit time of the last replayed transaction, in RFC 3339 format.
    pub last_commit: Option<String>,
    /// GTID set of the restored server.
    pub gtids: String,
    /// Creation time of the `MysqlCluster` that asked for the restore, in Unix seconds, or 0 if the volume does not
    /// record it. The manager of an earlier release sends none.
    #[serde(default)]
    pub cluster_created: Option<i64>,
}

/// A password, which `Debug` does not print.
#[derive(derive_more::Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[debug("Password")]
pub struct Password(pub String);

/// Purpose of a generated account, which determines its privileges.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountRole {
    /// Baton's own account: all privileges, with `GRANT OPTION`.
    Operator,
    /// The account with which replicas connect.
    Replication,
    /// The account for a database administrator. It has no privilege that bypasses or lifts a fence.
    Administrator,
    /// The account with which the other side of `spec.standby` clones and replicates.
    Standby,
}

/// A generated account. Its host is `%`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// User name.
    pub user: String,
    /// Password.
    pub password: Password,
    /// Purpose of the account.
    pub role: AccountRole,
    /// Value that the manager stores in the account's attributes after the password and privileges are set, and reports
    /// in [`Report::accounts`].
    pub fingerprint: String,
}

/// Changes to the generated accounts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Accounts {
    /// Accounts to create, or to update if their fingerprint differs.
    pub ensure: Vec<Account>,
    /// User names to drop. The manager drops only accounts that have a fingerprint.
    pub drop: Vec<String>,
}

/// Request to copy a donor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CloneRequest {
    /// Address of the donor, as `host:port`.
    pub donor: String,
    /// User name on the donor.
    pub user: String,
    /// Password on the donor.
    pub password: Password,
    /// Whether the connection must use TLS.
    pub require_tls: bool,
    /// CA that must have signed the donor's certificate, as PEM. With `None`, any certificate is accepted.
    pub ca: Option<String>,
    /// Name that the donor's certificate has, if that is not its host.
    pub tls_name: Option<String>,
    /// [`Report::inherited`] of the donor. `None` if Baton does not run the donor: the manager then takes over the
    /// donor's page size, table name case, character set and collation.
    pub inherited: Option<Config>,
}

/// Request to purge binary logs. A file is purged only if it meets both conditions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Purge {
    /// GTID set that contains all transactions of the file and of the earlier files.
    pub replicated: String,
    /// Minimum time since the last write to the file, in seconds.
    pub min_age_s: u64,
}

/// Request to export errant transactions to the folder `exports` beside the data directory. If the files exist, the
/// manager verifies them instead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// Name of the files, without an extension.
    pub file: String,
    /// GTID set to export.
    pub set: String,
    /// Namespace and name of the cluster, for the manifest.
    pub cluster: String,
    /// Name of the `MysqlFailover`, for the manifest. May be empty.
    pub record: String,
    /// Address of the server, for the manifest.
    pub server: String,
}

/// Progress of an [`Export`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportState {
    /// The export is running. Repeat the request to get its result.
    Running,
    /// The files are complete, flushed and verified.
    Succeeded,
    /// The export failed. The next request starts it again.
    Failed(String),
}

/// Result of `baton instance check`, which writes it as the termination message of its container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckResult {
    /// The image has this MySQL version and accepts the options.
    Passed(String),
    /// The image or the options cannot be used.
    Failed(Problem),
}
