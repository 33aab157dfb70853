//! The protocol between the operator and a proxy. A proxy keeps running when the operator is upgraded, so a later release
//! may add fields, but must not change these.

use std::{collections::BTreeMap, fmt};

use baton_core::{instances::protocol::Password, model::id::ServerAddr};
use serde::{Deserialize, Serialize};

/// Path to which the operator posts an [`Assignment`]. The response is a [`Report`].
pub const ASSIGN: &str = "/v1/assignment";
/// Path below which a proxy tells its peers the [`Location`] of a connection, by the ID in its greeting.
pub const CONNECTIONS: &str = "/v1/connections";

/// The operator's whole instruction to a proxy. It replaces the previous one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Assignment {
    /// The cluster's epoch. A proxy ignores a lower one than it has.
    pub epoch: u64,
    /// Identifies the task that sends the assignments.
    pub sender: String,
    /// Orders the assignments of one sender.
    pub sequence: u64,
    /// The writable primary. `None` holds all connections that are outside a transaction.
    pub primary: Option<Server>,
    /// Whether the proxy keeps its primary, because the operator does not know of a writable one yet.
    pub keeps_primary: bool,
    /// The server that is about to become the primary. Busy connections log in to it in advance, and idle ones leave
    /// the current primary.
    pub next: Option<Server>,
    /// The servers for the clients of the replica Service. `None` keeps the previous ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readers: Option<Vec<Server>>,
    /// The servers that have failed. Their readers are closed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<ServerAddr>,
    /// The connections to hold for a switchover.
    pub hold: Hold,
    /// Time after which `hold` and `next` end by themselves, in milliseconds.
    pub hold_ms: u64,
    /// Longest delay of the response while connections that `hold` concerns are still busy, in milliseconds.
    pub wait_ms: u64,
    /// The settings from the cluster's spec.
    pub settings: Settings,
}

/// A MySQL server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    /// Its host and port.
    pub address: ServerAddr,
    /// The name in its certificate, if that is not the host.
    pub tls_name: Option<String>,
}

/// The connections that are held at their next transaction boundary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Hold {
    /// No connection.
    #[default]
    None,
    /// Connections with slow transactions, so that they do not lengthen the pause of all connections.
    Slow,
    /// All connections.
    All,
}

/// Settings of a proxy that can change while it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Settings {
    /// The check of a server's certificate.
    pub verification: Verification,
    /// PEM certificates for that check. Default: the public root certificates.
    pub ca: Option<String>,
    /// Accounts whose connections can move although the proxy has not seen their password.
    pub accounts: Vec<Account>,
    /// Largest number of client connections.
    pub max_connections: u32,
    /// Longest time for which a command or a new connection waits for a primary, in milliseconds.
    pub hold_timeout_ms: u64,
    /// All proxies of the cluster, by their address for clients.
    pub peers: Vec<ServerAddr>,
}

impl Default for Settings {
    fn default() -> Self {
        let (verification, accounts) = (Verification::None, Vec::new());
        Self { verification, ca: None, accounts, max_connections: 5000, hold_timeout_ms: 30_000, peers: Vec::new() }
    }
}

/// The check of a server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verification {
    /// Any certificate is accepted.
    None,
    /// The CA must have signed the certificate, as with `VERIFY_CA`.
    Ca,
    /// The certificate must also have the server's name, as with `VERIFY_IDENTITY`.
    Identity,
}

/// A user name and its password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The user name, without a host.
    pub user: String,
    /// The password.
    pub password: Password,
}

/// A proxy's response to an [`Assignment`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Report {
    /// Identifies the process. The totals start at zero when it changes.
    pub process: u64,
    /// The proxy's epoch. If it is higher than the assignment's, the assignment was ignored.
    pub epoch: u64,
    /// Whether the proxy has ever reached a primary.
    pub ready: bool,
    /// Whether the proxy is shutting down.
    pub stopping: bool,
    /// The reason why the proxy could not connect to the primary, until it can again.
    pub problem: Option<String>,
    /// Number of client connections.
    pub connections: u64,
    /// Number of connections that the hold concerns and that are still busy, or that are idle and have yet to leave.
    pub unsettled: u64,
    /// Number of connections that have not left an earlier primary yet.
    pub pending: u64,
    /// Number of connections whose login or state can never move. Locks, cursors and transactions do not count.
    pub unmovable: BTreeMap<String, u64>,
    /// Number of connections that a switchover would close now, by user name and reason.
    pub would_close: BTreeMap<String, BTreeMap<String, u64>>,
    /// The same for the readers that the stop of their replica would close.
    pub would_close_readers: BTreeMap<String, BTreeMap<String, u64>>,
    /// Number of the connections that came through the replica Service, or `None` if the proxy has no port for them.
    pub readers: Option<u64>,
    /// Number of the sessions of those readers on each server.
    pub reader_sessions: BTreeMap<String, u64>,
    /// Number of clients that were refused because of `max_connections`.
    pub refused: u64,
    /// The counts since the process started.
    pub total: Counts,
    /// The counts of the last few changes of primary, by epoch.
    pub changes: BTreeMap<u64, Counts>,
}

/// The server connection of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The server.
    pub server: ServerAddr,
    /// The connection's ID on that server.
    pub id: u32,
}

/// The numbers of connections that were moved and closed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// Connections that went on with their state.
    pub moved: u64,
    /// Connections that the proxy closed, by the name of their [`Reason`].
    pub closed: BTreeMap<String, u64>,
}

impl Counts {
    /// Adds `other` to these counts.
    pub fn add(&mut self, other: &Self) {
        self.moved += other.moved;
        for (reason, count) in &other.closed {
            *self.closed.entry(reason.clone()).or_default() += count;
        }
    }
}

macro_rules! reasons {
    ($($name:ident = $text:literal,)+) => {
        /// The reason why a proxy closes a connection.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason { $(#[doc = $text] $name,)+ }

        impl Reason {
            /// All reasons.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Returns the name in records, metrics and logs.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)+ }
            }

            /// Returns the explanation for the client.
            pub fn explanation(self) -> &'static str {
                match self { $(Self::$name => $text,)+ }
            }
        }
    };
}

reasons! {
    CommandInFlight = "a command had no complete response, and may have committed",
    OpenTransaction = "its transaction had not ended",
    OpenCursor = "it had an open cursor, or parameter data that it had not used yet",
    TableLock = "it held table locks or the backup lock",
    UserLock = "it held a lock of GET_LOCK()",
    TemporaryTable = "it had a temporary table",
    SqlPrepare = "it had a statement of the SQL command PREPARE that the proxy cannot repeat",
    Handler = "it had used HANDLER",
    BinlogStream = "it read the binary log",
    UnknownState = "it had state that the proxy could not read",
    StateTooLarge = "it had too many variables or prepared statements",
    LostResult = "it asked for a result of an earlier statement, which did not move with it",
    PasswordUnknown = "the proxy did not know its password; use TLS, or name the account's Secret in the MysqlCluster",
    ServerNotSupported = "only MySQL 5.7.20 and later can report a session's state",
    LoginFailed = "the new primary refused its login",
    RestoreFailed = "the new primary refused its state",
    NoPrimary = "there was no primary in time",
    ClosedByServer = "the server closed it, for example after KILL or wait_timeout",
    ProxyShutdown = "the proxy was shutting down",
    TooManyConnections = "the server had reached max_connections, or the account its max_user_connections",
    ReplicaLost = "its replica closed it or failed, and another one might have shown older data",
    NoReplica = "there was no server in time that had all the data which it may have seen",
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
