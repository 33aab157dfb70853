//! Server versions and their capabilities.
//!
//! SQL is chosen by the capabilities defined here, not by comparing versions elsewhere. The thresholds come from the
//! release notes of MySQL 5.6 to 9.x and MariaDB 10 and 11. The tests run the resulting statements on real servers.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The server product.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Flavor {
    /// MySQL and close derivatives such as Percona Server.
    MySql,
    /// MariaDB, which has domain-based GTIDs and its own replication syntax.
    MariaDb,
}

/// A server version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The server product.
    pub flavor: Flavor,
    /// Major, minor, patch.
    pub number: (u16, u16, u16),
}

/// Error for a text that is not a server version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid server version: {0:?}")]
pub struct VersionError(String);

impl Version {
    /// A MySQL version.
    pub const fn mysql(major: u16, minor: u16, patch: u16) -> Self {
        Self { flavor: Flavor::MySql, number: (major, minor, patch) }
    }

    /// A MariaDB version.
    pub const fn mariadb(major: u16, minor: u16, patch: u16) -> Self {
        Self { flavor: Flavor::MariaDb, number: (major, minor, patch) }
    }

    /// Returns the release series as (major, minor). A replica's series must not be older than its source's.
    pub const fn series(&self) -> (u16, u16) {
        (self.number.0, self.number.1)
    }

    /// Whether this is MySQL of at least the given version.
    pub fn mysql_since(&self, number: (u16, u16, u16)) -> bool {
        self.flavor == Flavor::MySql && self.number >= number
    }

    /// Whether the server has `SHOW REPLICA STATUS` and the related `REPLICA` statements (8.0.22).
    pub fn has_replica_words(&self) -> bool {
        self.mysql_since((8, 0, 22))
    }

    /// Whether the server has `CHANGE REPLICATION SOURCE TO` (8.0.23).
    pub fn has_change_replication_source(&self) -> bool {
        self.mysql_since((8, 0, 23))
    }

    /// Whether the server has `SHOW BINARY LOG STATUS` and `RESET BINARY LOGS AND GTIDS` (8.2).
    pub fn has_binary_log_words(&self) -> bool {
        self.mysql_since((8, 2, 0))
    }

    /// Whether the server has the semi-sync plugins whose variables use the names source and replica (8.0.26).
    pub fn has_semi_sync_source_words(&self) -> bool {
        self.mysql_since((8, 0, 26))
    }

    /// Whether the server has `super_read_only` (5.7.8).
    pub fn has_super_read_only(&self) -> bool {
        self.mysql_since((5, 7, 8))
    }

    /// Whether the server has `admin_address` and `admin_port` (8.0.14).
    pub fn has_admin_port(&self) -> bool {
        self.mysql_since((8, 0, 14))
    }

    /// Whether the server has `offline_mode` (5.7.5).
    pub fn has_offline_mode(&self) -> bool {
        self.mysql_since((5, 7, 5))
    }

    /// Whether `performance_schema` has the replication tables with the heartbeat counter. Used from 5.7.6; MariaDB
    /// lacks them.
    pub fn has_replication_tables(&self) -> bool {
        self.mysql_since((5, 7, 6))
    }

    /// Whether `Retrieved_Gtid_Set` includes a transaction as soon as its first event is received (before 5.7.6; MySQL
    /// bug 17943188).
    pub fn names_half_received(&self) -> bool {
        self.flavor == Flavor::MySql && !self.mysql_since((5, 7, 6))
    }

    /// Whether `replication_applier_status_by_worker` shows the transaction being applied (8.0.1; MariaDB lacks it).
    pub fn shows_applying_transaction(&self) -> bool {
        self.mysql_since((8, 0, 1))
    }

    /// Whether `performance_schema` has `variables_info`, `persisted_variables` and error counts by error number
    /// (8.0.1).
    pub fn has_variables_info(&self) -> bool {
        self.mysql_since((8, 0, 1))
    }

    /// Whether `performance_schema.metadata_locks` is populated by default (8.0.1).
    pub fn shows_locks(&self) -> bool {
        self.mysql_since((8, 0, 1))
    }

    /// Whether `CHANGE MASTER` can change receiver options while the applier runs, and the reverse (5.7.4).
    pub fn can_change_receiver_alone(&self) -> bool {
        self.mysql_since((5, 7, 4))
    }

    /// Whether the receiver can be repointed while the applier runs, with a partly received transaction from the old
    /// source rolled back. MySQL allows this since 5.7.4, but Baton relies on it only from 8.4, where it was tested.
    pub(crate) fn can_repoint_receiver_alone(&self) -> bool {
        self.mysql_since((8, 4, 0))
    }

    /// Whether the server has `replica_net_timeout`, `log_replica_updates` and the other renamed variables (8.0.26).
    pub fn has_replica_variables(&self) -> bool {
        self.mysql_since((8, 0, 26))
    }

    /// Whether the server has `max_execution_time` (5.7.8).
    pub fn has_max_execution_time(&self) -> bool {
        self.mysql_since((5, 7, 8))
    }

    /// Whether `mariadb-binlog` can start reading at a GTID (MariaDB 10.8).
    pub fn reads_binlog_from_gtid(&self) -> bool {
        self.flavor == Flavor::MariaDb && self.number >= (10, 8, 0)
    }

    /// Whether a server can be rebuilt by `CLONE INSTANCE`.
    pub fn has_clone(&self) -> bool {
        self.mysql_since((8, 0, 17))
    }

    /// Whether the server has replication filters per channel, and `replication_applier_global_filters` (8.0.2).
    pub fn has_channel_filters(&self) -> bool {
        self.mysql_since((8, 0, 2))
    }

    /// Returns the maximum length of `SOURCE_HOST`. Older servers cut a longer name without an error.
    pub fn source_host_len_max(&self) -> usize {
        let long = self.mysql_since((8, 0, 17)) || self.flavor == Flavor::MariaDb && self.number >= (10, 6, 0);
        if long { 255 } else { 60 }
    }

    /// Returns the maximum length of `SOURCE_PASSWORD`.
    pub fn source_password_len_max(&self) -> usize {
        if self.flavor == Flavor::MariaDb { 96 } else { 32 }
    }

    /// Whether one session can hold several named locks (5.7.5; MariaDB).
    pub fn has_several_locks(&self) -> bool {
        self.flavor == Flavor::MariaDb || self.mysql_since((5, 7, 5))
    }

    /// Whether the server has the `SYSTEM_USER` privilege (8.0.16).
    pub fn has_system_user(&self) -> bool {
        self.mysql_since((8, 0, 16))
    }

    /// Whether the server has named channels with `FOR CHANNEL` (5.7.6). MariaDB uses a different syntax.
    pub fn has_channels(&self) -> bool {
        self.mysql_since((5, 7, 6))
    }

    /// Whether the server has `GET_SOURCE_PUBLIC_KEY` or `GET_MASTER_PUBLIC_KEY` (8.0.4).
    pub fn has_public_key_request(&self) -> bool {
        self.mysql_since((8, 0, 4))
    }

    /// Whether the server has `WAIT_FOR_EXECUTED_GTID_SET` (5.7.5).
    pub fn has_wait_for_executed(&self) -> bool {
        self.mysql_since((5, 7, 5))
    }

    /// Whether the timeouts of the functions that wait for a GTID set may be fractional (8.0).
    pub fn has_fractional_waits(&self) -> bool {
        self.mysql_since((8, 0, 0))
    }

    /// Whether semi-sync can wait for more than one ACK (5.7.3; never on MariaDB).
    pub fn has_semi_sync_count(&self) -> bool {
        self.mysql_since((5, 7, 3))
    }

    /// Whether semi-sync has the `AFTER_SYNC` wait point, which waits before a commit becomes visible (5.7.2; MariaDB).
    pub fn has_semi_sync_wait_point(&self) -> bool {
        self.flavor == Flavor::MariaDb || self.mysql_since((5, 7, 2))
    }

    /// Whether `INSTALL PLUGIN` is known not to deadlock the server while clients connect (8.0.33; M18).
    pub(crate) fn installs_plugins_safely(&self) -> bool {
        self.mysql_since((8, 0, 33))
    }
}

impl FromStr for Version {
    type Err = VersionError;

    /// Parses `@@version`, for example `9.7.4`, `5.6.24-log` or `5.5.5-10.11.6-MariaDB-1:10.11.6+deb12`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let flavor = if text.to_ascii_lowercase().contains("mariadb") { Flavor::MariaDb } else { Flavor::MySql };
        let text_of_number = text.strip_prefix("5.5.5-").filter(|_| flavor == Flavor::MariaDb).unwrap_or(text);
        let digits = text_of_number.split(|c: char| !(c.is_ascii_digit() || c == '.')).next().unwrap_or_default();
        let mut parts = digits.split('.').map(str::parse::<u16>);
        match (parts.next(), parts.next(), parts.next()) {
            (Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch))) => Ok(Self { flavor, number: (major, minor, patch) }),
            _ => Err(VersionError(text.chars().take(64).collect())),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, minor, patch) = self.number;
        match self.flavor {
            Flavor::MySql => write!(f, "{major}.{minor}.{patch}"),
            Flavor::MariaDb => write!(f, "{major}.{minor}.{patch}-MariaDB"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read() {
        for (text, version) in [
            ("9.7.4", Version::mysql(9, 7, 4)),
            ("5.6.24-log", Version::mysql(5, 6, 24)),
            ("8.0.36-28.1", Version::mysql(8, 0, 36)),
            ("10.11.6-MariaDB-0+deb12u1-log", Version::mariadb(10, 11, 6)),
            ("5.5.5-10.11.6-MariaDB", Version::mariadb(10, 11, 6)),
        ] {
            assert_eq!(text.parse(), Ok(version), "{text}");
        }
        assert!("".parse::<Version>().is_err());
        assert!("eight".parse::<Version>().is_err());
    }

    #[test]
    fn mariadb_version_numbers_do_not_enable_mysql_features() {
        assert!(!Version::mariadb(11, 8, 1).has_replica_words());
        assert!(Version::mysql(8, 0, 22).has_replica_words());
    }
}
