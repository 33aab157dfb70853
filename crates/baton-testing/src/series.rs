//! Server series that the fixtures can start, with their SQL terminology and the options for GTIDs and low memory use.

use std::{io, path::PathBuf, str::FromStr, sync::OnceLock};

use baton_core::model::version::{Flavor, Version};

use super::{conda, process::run};

/// Error for an unknown series name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown release series {0:?}; expected one of 5.6, 5.7, 8.0, 8.4, 9.7, mariadb10.11")]
pub struct UnknownSeries(String);

/// Server series that `dev/mysql/fetch.sh` installs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Series {
    /// MySQL 5.6.24: GTIDs, no semi-sync plugin, no `super_read_only`.
    Mysql56,
    /// MySQL 5.7.20: has `super_read_only`, `offline_mode`, semi-sync and the replication tables. Uses only
    /// master/slave terminology.
    Mysql57,
    /// MySQL 8.0.33: accepts both source/replica and master/slave terminology, but lacks `RESET BINARY LOGS AND GTIDS`.
    Mysql80,
    /// MySQL 8.4.2: uses only source/replica terminology.
    Mysql84,
    /// MySQL 9.7: has every feature that Baton uses.
    Mysql97,
    /// MariaDB 10.11: has its own GTID format and syntax.
    MariaDb1011,
}

/// A version check and the terms that matching versions support, as pairs of the new term and the one it replaced.
type Words = (fn(&Version) -> bool, &'static [(&'static str, &'static str)]);

const WORDS: &[Words] = &[
    (Version::has_binary_log_words, &[("BINARY LOGS AND GTIDS", "MASTER")]),
    (Version::has_change_replication_source, &[("REPLICATION SOURCE", "MASTER"), ("SOURCE_", "MASTER_")]),
    (
        Version::has_replica_words,
        &[
            ("START REPLICA", "START SLAVE"),
            ("STOP REPLICA", "STOP SLAVE"),
            ("RESET REPLICA", "RESET SLAVE"),
            ("SHOW REPLICA", "SHOW SLAVE"),
            ("Replica_", "Slave_"),
            ("Source_", "Master_"),
        ],
    ),
    (
        Version::has_semi_sync_source_words,
        &[("sync_source", "sync_master"), ("sync_replica", "sync_slave"), ("for_replica", "for_slave")],
    ),
    (Version::has_replica_variables, &[("replica_net", "slave_net"), ("skip_replica", "skip_slave")]),
];

/// Generates tests that run on real servers. `FUNCTION: SERIES SERIES;` defines a test `FUNCTION::SERIES` for each
/// series, which awaits `FUNCTION(Series::SERIES)`.
#[macro_export]
macro_rules! on_series {
    ($($test:ident: $($series:ident)+;)*) => {$(
        #[allow(non_snake_case, reason = "named after the series")]
        mod $test {$(
            #[tokio::test]
            async fn $series() {
                super::$test($crate::series::Series::$series).await;
            }
        )+}
    )*};
}

impl Series {
    /// All series: MySQL from oldest to newest, then MariaDB.
    pub const ALL: [Self; 6] =
        [Self::Mysql56, Self::Mysql57, Self::Mysql80, Self::Mysql84, Self::Mysql97, Self::MariaDb1011];

    /// Returns the name used by `fetch.sh` and on command lines.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mysql56 => "5.6",
            Self::Mysql57 => "5.7",
            Self::Mysql80 => "8.0",
            Self::Mysql84 => "8.4",
            Self::Mysql97 => "9.7",
            Self::MariaDb1011 => "mariadb10.11",
        }
    }

    /// Returns the server version, which determines the available features.
    pub const fn version(self) -> Version {
        match self {
            Self::Mysql56 => Version::mysql(5, 6, 24),
            Self::Mysql57 => Version::mysql(5, 7, 20),
            Self::Mysql80 => Version::mysql(8, 0, 33),
            Self::Mysql84 => Version::mysql(8, 4, 2),
            Self::Mysql97 => Version::mysql(9, 7, 4),
            Self::MariaDb1011 => Version::mariadb(10, 11, 6),
        }
    }

    /// Translates a statement, or the name of an option, variable or column, from the terminology of the newest MySQL
    /// to that of this series.
    pub fn words(self, text: &str) -> String {
        let version = self.version();
        let lacks = WORDS.iter().filter(|(has, _)| !has(&version)).flat_map(|(_, words)| *words);
        lacks.fold(text.to_owned(), |text, (new, old)| text.replace(new, old))
    }

    /// Returns the reason why this series cannot be installed, or `None` if it can.
    pub fn missing(self) -> Option<String> {
        match self {
            Self::Mysql57 | Self::Mysql80 | Self::Mysql84 => conda::missing(&format!("MySQL {}", self.name())),
            Self::Mysql56 | Self::Mysql97 | Self::MariaDb1011 => None,
        }
    }

    /// Returns the installation directory. Installs the server first if necessary, which takes seconds once per
    /// machine.
    ///
    /// # Errors
    /// Fails if the installation script fails. The error includes the script's message.
    pub fn folder(self) -> io::Result<PathBuf> {
        static FOLDERS: [OnceLock<PathBuf>; 6] = [const { OnceLock::new() }; 6];
        let found = FOLDERS.iter().zip(Self::ALL).find(|(_, series)| *series == self).map(|(cell, _)| cell);
        if let Some(folder) = found.and_then(OnceLock::get) {
            return Ok(folder.clone());
        }
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/mysql/fetch.sh");
        let folder = PathBuf::from(run(script, &[self.name()])?.trim());
        Ok(found.map_or(folder.clone(), |cell| cell.get_or_init(|| folder).clone()))
    }

    /// Returns the path of a `mysqlbinlog` that reads this series' binary logs. The newest MySQL's version is used for
    /// all MySQL series.
    ///
    /// # Errors
    /// Fails if the installation script fails.
    pub fn binlog_reader(self) -> io::Result<PathBuf> {
        let from = if self.version().flavor == Flavor::MySql { Self::Mysql97 } else { self };
        Ok(from.folder()?.join("mysqlbinlog"))
    }

    /// Returns the options for every server of this series: GTIDs, row-based logging and low memory use.
    pub(super) fn options(self) -> &'static [&'static str] {
        match self {
            Self::Mysql56 => &[
                "--gtid-mode=ON",
                "--enforce-gtid-consistency",
                "--binlog-format=ROW",
                "--log-slave-updates",
                "--master-info-repository=TABLE",
                "--relay-log-info-repository=TABLE",
                "--innodb-log-file-size=4M",
                "--performance-schema=OFF",
            ],
            Self::Mysql57 => &[
                "--gtid-mode=ON",
                "--enforce-gtid-consistency=ON",
                "--binlog-format=ROW",
                "--log-slave-updates",
                "--master-info-repository=TABLE",
                "--relay-log-info-repository=TABLE",
                "--innodb-log-file-size=4M",
                "--relay-log-recovery=OFF",
                "--performance-schema=ON",
            ],
            Self::Mysql80 | Self::Mysql84 | Self::Mysql97 => &[
                "--gtid-mode=ON",
                "--enforce-gtid-consistency=ON",
                "--mysqlx=OFF",
                // Baton does not read these tables, and filling them with zeros is a large part of each start.
                "--performance-schema-accounts-size=0",
                "--performance-schema-hosts-size=0",
                "--performance-schema-users-size=0",
                "--performance-schema-digests-size=0",
                "--performance-schema-max-memory-classes=0",
                "--performance-schema-events-stages-history-long-size=0",
                "--performance-schema-events-transactions-history-long-size=0",
                "--performance-schema-events-waits-history-long-size=0",
                // Same size as in the template data directory, so that the redo log is not resized at each start.
                "--innodb-redo-log-capacity=16M",
                "--innodb-doublewrite=ON",
                "--innodb-read-io-threads=1",
                "--innodb-write-io-threads=1",
                "--innodb-purge-threads=1",
                "--innodb-log-writer-threads=OFF",
                // Without this, all surviving servers flush their buffer pools to the same disk in the second after
                // their primary dies.
                "--innodb-idle-flush-pct=0",
                "--relay-log-recovery=OFF",
                "--performance-schema=ON",
            ],
            Self::MariaDb1011 => &[
                "--gtid-strict-mode=ON",
                "--binlog-format=ROW",
                "--log-slave-updates",
                "--innodb-log-file-size=8M",
                "--performance-schema=OFF",
            ],
        }
    }
}

impl FromStr for Series {
    type Err = UnknownSeries;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|series| series.name() == text).ok_or_else(|| UnknownSeries(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        for series in Series::ALL {
            assert_eq!(series.name().parse(), Ok(series));
        }
        let error = "5.5".parse::<Series>().unwrap_err().to_string();
        assert!(error.contains("\"5.5\"") && Series::ALL.iter().all(|series| error.contains(series.name())), "{error}");
    }

    #[test]
    fn statements_are_translated_to_each_series_terminology() {
        for (new, old) in [
            ("STOP REPLICA IO_THREAD", "STOP SLAVE IO_THREAD"),
            ("CHANGE REPLICATION SOURCE TO SOURCE_HOST='a'", "CHANGE MASTER TO MASTER_HOST='a'"),
            ("--rpl_semi_sync_source_wait_for_replica_count=1", "--rpl_semi_sync_master_wait_for_slave_count=1"),
            ("semisync_source.so;semisync_replica.so", "semisync_master.so;semisync_slave.so"),
            ("Replica_IO_Running", "Slave_IO_Running"),
        ] {
            let words = Series::ALL.map(|series| series.words(new));
            assert_eq!(words, [old, old, new, new, new, old]);
        }
        let reset = "RESET BINARY LOGS AND GTIDS";
        assert_eq!([Series::Mysql80, Series::Mysql84].map(|series| series.words(reset)), ["RESET MASTER", reset]);
        let others = "SELECT * FROM performance_schema.replication_connection_status";
        assert_eq!(Series::Mysql57.words(others), others);
    }
}
