//! The configuration of a server and its channels that decides whether a failover can work.

use std::{collections::BTreeSet, fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::{AccountEntry, AccountProblem, Downstream, Filters, SourceTest};
use crate::model::time::Mono;

/// Configuration of one server. The default describes a server with nothing unusual.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    /// Whether the server's configuration has yet to be read.
    pub pending: bool,
    /// Server-wide replication and binary log filters.
    pub filters: Filters,
    /// The server shows its `replicate_*` filters only on a channel (MySQL 5.6 and 5.7).
    pub hides_filters: bool,
    /// The applier skips errors, so the server can have all GTIDs and still have different data.
    pub skips_errors: bool,
    /// The server has no TLS certificate.
    pub no_tls: bool,
    /// `require_secure_transport` is on.
    pub requires_tls: bool,
    /// Length of the host name that replicas would use as `SOURCE_HOST` for this server.
    pub host_len: usize,
    /// The DNS name in the server's certificate, if its address is an IP address.
    pub certificate_name: Option<String>,
    /// A channel applies transactions as a `PRIVILEGE_CHECKS_USER`, which may have no rights on Baton's schema.
    pub restricted_applier: bool,
    /// Whether a channel has no stored replication account. Such an account was given to `START REPLICA`, and is
    /// forgotten when the receiver stops.
    pub unstored_account: bool,
    /// The reason why a stopped receiver might not start again.
    pub restart_risk: Option<String>,
    /// Results of logging in to this server with the replication accounts.
    pub logins: Vec<Login>,
    /// Channels that Baton can recreate on another server, password included.
    pub portable_channels: BTreeSet<String>,
    /// Scheduled events.
    pub events: Events,
    /// Privileges that Baton's account lacks for something other than the failover itself.
    pub optional_rights: Vec<String>,
    /// ID of the connection through which another `MysqlCluster` holds this server's owner lock, the named lock that
    /// marks who may fail the server over.
    pub other_owner: Option<u64>,
    /// A lock that keeps the server from committing.
    pub lock: Option<Lock>,
    /// Hosts of clients that read the binary log and are not replicas.
    pub binlog_readers: BTreeSet<String>,
    /// The replicas in `SHOW REPLICAS`. Read only where the process list cannot distinguish replicas from binlog
    /// readers.
    pub registered: Option<Vec<Downstream>>,
    /// The IP addresses that the server's host name resolved to. Empty if its address is an IP address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resolved: Vec<IpAddr>,
    /// Whether the probe's connection uses TLS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// The TLS error because of which Baton's connections fell back to plaintext.
    pub tls_fallback: Option<String>,
    /// Start time of the server process in Unix seconds. Read on MariaDB only.
    pub started: Option<u64>,
    /// The server's `Uptime` in seconds at the first probe on this connection, and the time of that probe.
    #[serde(skip)]
    pub uptime: Option<(u64, Mono)>,
    /// Whether the server can run a [`SourceTest`].
    pub tests_source: bool,
    /// The temporary channel of a source test, if the server has one. It is not among the server's channels.
    pub source_test: Option<SourceTest>,
    /// Whether Baton may defer, or has deferred, the syncing of the binary log.
    pub binlog_sync: BinlogSync,
    /// `max_connections` minus `Threads_connected`, up to [`Self::FREE_CONNECTIONS_MAX`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub free_connections: Option<usize>,
    /// Whether the current file of the binary log is long enough to delay a replica that connects (M14).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_long_binlog: bool,
    /// Whether the server is an instance whose relay log may have lost its end in a power loss.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub relay_log_in_doubt: bool,
    /// The accounts with `REPLICATION SLAVE`. Read only if the server does not accept the Secret's replication account,
    /// and Baton may read the grant tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accounts: Option<Vec<AccountEntry>>,
    /// The IP addresses to which the server's host name resolves for Baton.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ip_addresses: BTreeSet<String>,
    /// Baton's account, as a `GRANT` statement must name it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The grants on schemas that Baton's account lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_schemas: Vec<super::SchemaGrant>,
    /// Whether a crash of the host can take transactions from the server, because `sync_binlog`,
    /// `innodb_flush_log_at_trx_commit` or `sync_relay_log` is not 1.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub loses_writes_with_host: bool,
    /// Whether the server has written no transaction to its binary log since it started.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unwritten: bool,
    /// Whether the server is not known to restart read-only, and would if `super_read_only` were persisted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_persist_read_only: bool,
    /// Whether that is still unknown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_checkup: bool,
    /// The accounts that can write in spite of `read_only`, on a server without `super_read_only`.
    #[serde(skip_serializing_if = "Administrators::is_empty")]
    pub administrators: Administrators,
}

/// The accounts that `read_only` does not stop, apart from Baton's and the local ones of the installation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Administrators {
    /// The accounts, as a `REVOKE` statement must name them.
    Listed(Vec<String>),
    /// Baton may not read the grant tables.
    Unreadable,
}

impl Default for Administrators {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl Administrators {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Baton's use of `sync_binlog` to speed up a replica that applies a backlog (design.md, "Failing over", 13).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum BinlogSync {
    /// Baton leaves `sync_binlog` alone. Either it is not 1, or a host crash could then corrupt the server's data.
    #[default]
    Fixed,
    /// `sync_binlog` is 1, and InnoDB alone keeps the rows and their GTIDs through a host crash (M11).
    Deferrable,
    /// Baton has raised `sync_binlog`, and must set it to 1 again.
    Deferred,
}

impl Setup {
    /// Highest number of free connections that is reported, so that probes of a server with plenty compare equal.
    pub const FREE_CONNECTIONS_MAX: usize = 32;

    /// The server's uptime at `now`, in seconds.
    pub fn uptime_s(&self, now: Mono) -> Option<u64> {
        self.uptime.map(|(seconds, at)| seconds.saturating_add(now.since_ms(at) / 1000))
    }
}

/// Configuration of one channel.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChannelSetup {
    /// The replication user. Empty if the account was given to `START REPLICA` and the receiver has stopped since.
    pub user: Option<String>,
    /// MariaDB's `Master_Server_Id`: 0 until the first connection after a start, and stale after `CHANGE MASTER`.
    pub source_server_id: Option<u32>,
    /// The channel checks the host name in the source's certificate.
    pub verifies_host: bool,
    /// Whether the channel names its source by that server's replication address. `Channel::source` is then Baton's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_replication_address: bool,
    /// Whether the channel was in use before the server started, and has not connected since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_first_connection: bool,
    /// Filters of this channel.
    pub filters: Filters,
}

/// The result of logging in with one replication account.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Login {
    /// The user name.
    pub user: String,
    /// Whether the replication account comes from the cluster's Secret. Otherwise it was read from a replica's channel.
    pub from_secret: bool,
    /// The reason why the account cannot replicate from this server; `None` if it can.
    pub refusal: Option<String>,
    /// Whether another server accepted the replication account. Without that, a refusal may only mean that the account
    /// is limited to the replicas' hosts.
    pub accepted_elsewhere: bool,
    /// The state of the account that caused the refusal. Unlike a denied login, it applies to the replicas too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<AccountProblem>,
    /// Whether the account requires TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_tls: bool,
}

impl Login {
    /// Returns whether the server would refuse a replica too, and not just a login from the operator's address.
    pub(crate) fn refuses_replicas(&self) -> bool {
        self.refusal.is_some() && (self.accepted_elsewhere || self.problem.is_some())
    }

    /// Returns the fix for the refusal.
    pub(crate) fn remedy(&self) -> &'static str {
        match self.problem {
            Some(problem) => problem.remedy(),
            None if self.accepted_elsewhere => {
                "on the primary, run CREATE USER IF NOT EXISTS, ALTER USER with the password, and GRANT REPLICATION \
                 SLAVE for the account"
            }
            None => {
                "put a working replication-username and replication-password into the Secret, and let the account \
                 connect from the operator's address"
            }
        }
    }
}

/// Schema and name of a scheduled event.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventName {
    /// The schema.
    pub schema: String,
    /// The event's name.
    pub name: String,
}

impl fmt::Display for EventName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

/// The scheduled events of a server, by status.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Events {
    /// `event_scheduler` is `ON`.
    pub scheduler: bool,
    /// Events with status `ENABLED`.
    pub enabled: BTreeSet<EventName>,
    /// Events with status `DISABLED`.
    pub disabled: BTreeSet<EventName>,
    /// Events with status `REPLICA_SIDE_DISABLED`. They arrived by replication, which hides whether they are enabled on
    /// their source.
    pub replica_side_disabled: BTreeSet<EventName>,
}

/// A lock that keeps a server from committing or from stopping its applier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lock {
    /// `FLUSH TABLES WITH READ LOCK`, with the connection that holds it where the server shows that.
    GlobalRead(Option<u64>),
    /// `LOCK INSTANCE FOR BACKUP`, with the connection that holds it.
    Instance(u64),
    /// The applier waits for a table that another session has locked.
    Table,
}

impl Lock {
    /// Whether commits wait for the lock. `LOCK INSTANCE FOR BACKUP` only blocks DDL and `STOP REPLICA`.
    pub(crate) fn blocks_commits(self) -> bool {
        !matches!(self, Self::Instance(_))
    }
}

impl fmt::Display for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::GlobalRead(Some(id)) => {
                write!(
                    f,
                    "connection {id} holds FLUSH TABLES WITH READ LOCK; wait until it is released, or run KILL \
                     {id}"
                )
            }
            Self::GlobalRead(None) => f.write_str(
                "a session holds FLUSH TABLES WITH READ LOCK or a backup lock; wait until it is released, or find the \
                 session with SHOW PROCESSLIST",
            ),
            Self::Instance(id) => {
                write!(f, "connection {id} holds LOCK INSTANCE FOR BACKUP; wait until it is released, or run KILL {id}")
            }
            Self::Table => f.write_str("a session holds a table metadata lock; find it with SHOW PROCESSLIST"),
        }
    }
}
