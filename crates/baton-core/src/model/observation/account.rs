//! The state of a replication account on one server.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A state of an existing account that keeps every client from replicating with it, whatever its password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountProblem {
    /// The password has expired.
    Expired,
    /// The account is locked, by `ACCOUNT LOCK` or after failed logins.
    Locked,
    /// The account lacks `REPLICATION SLAVE`.
    NoPrivilege,
}

impl AccountProblem {
    /// Returns the problem that a MySQL or MariaDB error number reports, if any.
    pub fn of_error(code: u32) -> Option<Self> {
        match code {
            1820 | 1862 => Some(Self::Expired),
            3118 | 3955 | 4150 | 4151 => Some(Self::Locked),
            _ => None,
        }
    }

    /// Returns the fix. It runs on the primary, because it would be an errant transaction on a replica.
    pub(crate) fn remedy(self) -> &'static str {
        match self {
            Self::Expired => {
                "on the primary, run ALTER USER for the account with IDENTIFIED BY its password and PASSWORD EXPIRE \
                 NEVER"
            }
            Self::Locked => "on the primary, run ALTER USER for the account with ACCOUNT UNLOCK",
            Self::NoPrivilege => "on the primary, run GRANT REPLICATION SLAVE ON *.* for the account",
        }
    }
}

impl fmt::Display for AccountProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "the password has expired",
            Self::Locked => "the account is locked",
            Self::NoPrivilege => "the account lacks the REPLICATION SLAVE privilege",
        })
    }
}

/// An account with `REPLICATION SLAVE`, as the server's grant tables show it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AccountEntry {
    /// The user name.
    pub user: String,
    /// Checksum of the account's host, plugin and password hash. Recordings omit it, because it would help to guess the
    /// password.
    #[serde(skip)]
    pub checksum: u16,
    /// The state that makes the account unusable, if any.
    pub problem: Option<AccountProblem>,
    /// Whether the account requires TLS.
    pub requires_tls: bool,
    /// Whether a replica has been connected with this user name since before the password was last changed.
    pub changed_since_login: bool,
}

/// A grant that the steps of a failover do not need, but another part of Baton's work does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemaGrant {
    /// Reading `performance_schema`.
    PerformanceSchema,
    /// Writing the tables of the schema `baton`.
    Baton,
    /// Loading plugins.
    Plugins,
    /// Persisting a variable without changing its current value. `SUPER` replaces neither of its privileges.
    PersistOnly,
    /// Any active role. Without one, a session waits for an account statement to check its privileges (M13).
    Role,
}

impl SchemaGrant {
    /// Returns the privileges as in a `GRANT` statement, and what Baton needs them for.
    pub(crate) fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::PerformanceSchema => {
                ("SELECT ON performance_schema.*", "to see heartbeats, locks and semi-sync ACKs")
            }
            Self::Baton => ("CREATE, SELECT, INSERT ON baton.*", "to store the epoch"),
            Self::Plugins => ("INSERT ON mysql.plugin", "to load semi-sync, which a lossless failover needs"),
            Self::PersistOnly => {
                ("PERSIST_RO_VARIABLES_ADMIN, SYSTEM_VARIABLES_ADMIN ON *.*", "to make the primary restart read-only")
            }
            Self::Role => {
                ("baton_role", "as an empty default role, to release commits while a GRANT waits for its ACK")
            }
        }
    }

    /// Returns the statements that give it to `account`.
    pub(crate) fn statements(self, account: &str) -> String {
        let granted = self.describe().0;
        let grant = format!("GRANT {granted} TO {account};");
        match self {
            Self::Role => {
                format!("CREATE ROLE IF NOT EXISTS {granted}; {grant} SET DEFAULT ROLE {granted} TO {account};")
            }
            _ => grant,
        }
    }
}
