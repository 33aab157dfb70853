//! The MySQL options of an instance: those that are fixed, Baton's defaults, and the rules for a user's options.

use std::collections::BTreeMap;

use super::cause::{Cause, Problem};

/// MySQL options by name. Names are in lower case and use underscores.
pub type Config = BTreeMap<String, String>;

/// Options that fencing and lossless replication depend on.
pub const FIXED: &[(&str, &str)] = &[
    ("super_read_only", "ON"),
    ("skip_replica_start", "ON"),
    ("persisted_globals_load", "OFF"),
    ("gtid_mode", "ON"),
    ("enforce_gtid_consistency", "ON"),
    ("log_bin", "binlog"),
    ("log_replica_updates", "ON"),
    ("relay_log", "relay"),
    ("relay_log_recovery", "OFF"),
    ("replica_preserve_commit_order", "ON"),
    ("sync_binlog", "1"),
    ("innodb_flush_log_at_trx_commit", "1"),
    ("performance_schema", "ON"),
    ("skip_name_resolve", "ON"),
    // Baton purges a binary log only when every replica has it.
    ("binlog_expire_logs_seconds", "0"),
    // A clone copies only InnoDB tables.
    ("disabled_storage_engines", "MyISAM,ARCHIVE"),
];

/// The value of `sync_relay_log` with which an instance manager signals that a power loss may have truncated the relay
/// log. The probes before every failover read it. It is close to MySQL's default, and no user would choose it.
pub const RELAY_LOG_IN_DOUBT: u32 = 10_007;

/// The database in which `restore-table` fills its tables. Its content is dropped without a check.
pub const RESTORE_STAGING: &str = "baton_restore_staging";

/// Options that a user's `config` may override.
pub const DEFAULTS: &[(&str, &str)] = &[
    ("character_set_server", "utf8mb4"),
    // Without it, creating a trigger or a function needs SUPER. It is safe, because row-based replication never runs
    // them on a replica.
    ("loose_log_bin_trust_function_creators", "ON"),
    ("max_binlog_size", "134217728"),
    ("max_connect_errors", "1000000"),
    ("mysqlx", "OFF"),
    ("replica_net_timeout", "5"),
    // MySQL 8.4 always works this way. Without it, a replica applies the transactions of few clients one by one.
    ("loose_binlog_transaction_dependency_tracking", "WRITESET"),
    // Applier workers share their flushes through group commit, so more workers apply more transactions on a slow disk.
    ("replica_parallel_workers", "8"),
    // These threads cost more than they save, unless a server has dozens of cores.
    ("innodb_log_writer_threads", "OFF"),
    // By default, a restarted server loads only a quarter of its buffer pool.
    ("innodb_buffer_pool_dump_pct", "100"),
];

/// Options that cannot change once a data directory exists.
pub const IMMUTABLE: [&str; 2] = ["innodb_page_size", "lower_case_table_names"];

/// Other options that a user cannot set, because Baton sets them or they would break fencing, replication or cloning.
/// An entry that ends with an underscore is a prefix.
const RESERVED: &[&str] = &[
    "admin_",
    "basedir",
    "bind_address",
    "binlog_do_db",
    "binlog_format",
    "binlog_ignore_db",
    "bootstrap",
    "chroot",
    "console",
    "daemonize",
    "datadir",
    "default_storage_engine",
    "defaults_",
    "expire_logs_days",
    "grant_tables",
    "help",
    "init_file",
    "initialize",
    "initialize_insecure",
    "innodb_data_home_dir",
    "innodb_directories",
    "innodb_force_recovery",
    "innodb_log_group_home_dir",
    "innodb_read_only",
    "innodb_undo_directory",
    "log_bin_index",
    "log_error",
    "log_slave_updates",
    "name_resolve",
    "networking",
    "offline_mode",
    "pid_file",
    "plugin_dir",
    "plugin_load",
    "port",
    "read_only",
    "relay_log_index",
    "relay_log_purge",
    "replica_skip_errors",
    "replica_start",
    "replicate_",
    "report_",
    "rpl_semi_sync_",
    "server_id",
    "slave_preserve_commit_order",
    "slave_skip_errors",
    "slave_start",
    "socket",
    "ssl",
    "ssl_ca",
    "ssl_capath",
    "ssl_cert",
    "ssl_key",
    "upgrade",
    "user",
    "validate_config",
    "version",
];

/// The values that some [`RESERVED`] options, and the former names of some [`FIXED`] ones, have on every instance.
const IMPLIED: &[(&str, &str)] = &[
    ("bind_address", "*"),
    ("binlog_format", "ROW"),
    ("default_storage_engine", "InnoDB"),
    ("expire_logs_days", "0"),
    ("innodb_force_recovery", "0"),
    ("log_bin", "ON"),
    ("log_slave_updates", "ON"),
    ("read_only", "ON"),
    ("relay_log_purge", "ON"),
    ("skip_slave_start", "ON"),
    ("slave_preserve_commit_order", "ON"),
];

/// Options with their only safe values. With any other, a commit can bypass the binary log, a replica can differ
/// unnoticed, or a crash can lose a confirmed commit.
const SAFE: &[(&str, &[&str])] = &[
    ("abort_slave_event_count", &["0"]),
    ("binlog_error_action", &["ABORT_SERVER"]),
    ("disconnect_slave_event_count", &["0"]),
    ("innodb_flush_method", &["fsync", "O_DSYNC", "O_DIRECT", "O_DIRECT_NO_FSYNC"]),
    ("innodb_force_load_corrupted", &["OFF"]),
    ("innodb_log_checksums", &["ON"]),
    ("max_binlog_dump_events", &["0"]),
    ("replica_exec_mode", &["STRICT"]),
    ("replica_sql_verify_checksum", &["ON"]),
    ("replica_type_conversions", &["", "ALL_NON_LOSSY"]),
    ("slave_exec_mode", &["STRICT"]),
    ("slave_sql_verify_checksum", &["ON"]),
    ("slave_type_conversions", &["", "ALL_NON_LOSSY"]),
    ("sporadic_binlog_dump_fail", &["OFF"]),
    ("tc_heuristic_recover", &["OFF"]),
];

/// Prefixes with which MySQL accepts another spelling of an option.
const MODIFIERS: [&str; 5] = ["loose_", "skip_", "disable_", "enable_", "maximum_"];

const BUFFER_POOL: &str = "innodb_buffer_pool_size";
/// Unit of the buffer pool size. MySQL rounds the size up to a multiple of it, and of 8 times it from 1 GiB on.
const CHUNK: u64 = 128 << 20;
/// Memory that `mysqld` needs besides its buffer pool, at least.
const OVERHEAD: u64 = 512 << 20;
const VALUE_LEN_MAX: usize = 4096;

/// Normalizes and checks a user's options, and adds a buffer pool size that fits `memory` bytes. Omits a reserved
/// option that repeats Baton's value.
///
/// # Errors
/// Options are reserved, given twice, or have a malformed name or value. The error names all of them.
pub fn validate(given: impl IntoIterator<Item = (String, String)>, memory: Option<u64>) -> Result<Config, Problem> {
    let (mut config, mut reserved, mut errors) = (Config::new(), Vec::new(), Vec::new());
    for (written, value) in given {
        let name = written.to_ascii_lowercase().replace('-', "_");
        let mut invalid = |why: &str| errors.push(format!("spec.instances.config.{written} {why}"));
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.')) {
            invalid("is not the name of a MySQL option");
        } else if is_reserved(&name) {
            reserved.extend((!is_in_effect(&name, &value)).then_some(written));
        } else if is_unsafe(&name, &value) {
            reserved.push(written);
        } else if value.len() > VALUE_LEN_MAX || value.chars().any(char::is_control) {
            invalid("must be one line of at most 4096 bytes");
        } else if config.insert(name, value).is_some() {
            invalid("is set twice; dashes and underscores in option names are equivalent");
        }
    }
    if !reserved.is_empty() {
        let what =
            if reserved.len() == 1 { "this option or depends on its value" } else { "them or depends on their values" };
        errors
            .push(format!("spec.instances.config.{} cannot be set, because Baton manages {what}", reserved.join(", ")));
    }
    if reserved.iter().any(|name| name.contains("expire")) {
        errors.push("to keep binary logs for a stated time, set spec.instances.keepBinaryLogs".to_owned());
    }
    if !errors.is_empty() {
        return Err(Problem::new(Cause::InvalidConfig, errors.join("; ")));
    }
    if let Some(size) = memory.and_then(buffer_pool) {
        config.entry(BUFFER_POOL.to_owned()).or_insert_with(|| size.to_string());
    }
    Ok(config)
}

/// Sets `temptable_max_ram` to a sixteenth of the container's memory `limit` in bytes, unless the user has set it.
/// MySQL's default is at least 1 GiB, whatever the limit.
pub fn bound_temporary_tables(config: &mut Config, limit: u64) {
    let (name, size) = ("temptable_max_ram", (limit / 16).clamp(16 << 20, 4 << 30));
    if !config.contains_key(&format!("loose_{name}")) {
        config.entry(name.to_owned()).or_insert_with(|| size.to_string());
    }
}

fn is_reserved(name: &str) -> bool {
    let matches = |entry: &&str| name == *entry || entry.ends_with('_') && name.starts_with(entry);
    let unmodified = MODIFIERS.iter().find_map(|prefix| name.strip_prefix(prefix));
    FIXED.iter().any(|(fixed, _)| *fixed == name) || RESERVED.iter().any(matches) || unmodified.is_some_and(is_reserved)
}

/// Checks whether a normalized option puts commits or replicas at risk. An earlier release accepted such options, so the
/// revision of a running instance can have them.
pub fn is_unsafe(name: &str, value: &str) -> bool {
    if let Some((_, values)) = SAFE.iter().find(|(known, _)| *known == name) {
        return values.iter().all(|safe| canonical(safe) != canonical(value));
    }
    // Only `loose_` leaves the meaning of the value as it is.
    let with = |prefix: &&str| {
        name.strip_prefix(prefix).is_some_and(|rest| is_unsafe(rest, if *prefix == "loose_" { value } else { prefix }))
    };
    MODIFIERS.iter().any(with)
}

fn canonical(value: &str) -> String {
    match value.to_ascii_uppercase().as_str() {
        "1" | "TRUE" => "ON".to_owned(),
        "0" | "FALSE" => "OFF".to_owned(),
        upper => upper.to_owned(),
    }
}

/// Checks whether `value` is the one that a reserved option already has on every instance.
fn is_in_effect(name: &str, value: &str) -> bool {
    let name = name.strip_prefix("loose_").unwrap_or(name);
    FIXED.iter().chain(IMPLIED).any(|(known, own)| *known == name && canonical(own) == canonical(value))
}

/// Returns 70 % of the memory beyond [`OVERHEAD`], or `None` if that is not more than MySQL's default.
fn buffer_pool(memory: u64) -> Option<u64> {
    let size = memory.saturating_sub(OVERHEAD) / 10 * 7;
    let unit = if size >= 8 * CHUNK { 8 * CHUNK } else { CHUNK };
    Some(size / unit * unit).filter(|size| *size > CHUNK)
}

/// Returns the immutable options of `config`, without the prefix `loose_`.
pub fn immutable(config: &Config) -> Config {
    let value = |name: &str| config.get(&format!("loose_{name}")).or_else(|| config.get(name)).cloned();
    IMMUTABLE.into_iter().filter_map(|name| Some((name.to_owned(), value(name)?))).collect()
}

/// Returns an immutable option that has different values in `before` and `after`. One that the data has `inherited` may
/// be corrected, because the inherited value is in effect.
pub fn changed_immutable(before: &Config, after: &Config, inherited: &Config) -> Option<&'static str> {
    let (before, after) = (immutable(before), immutable(after));
    IMMUTABLE.into_iter().find(|name| before.get(*name) != after.get(*name) && !inherited.contains_key(*name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validated(given: &[(&str, &str)], memory: Option<u64>) -> Result<Config, Problem> {
        validate(given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())), memory)
    }

    #[test]
    fn no_spelling_overrides_a_reserved_option() {
        for name in [
            "super_read_only",
            "Super-Read-Only",
            "loose-super-read-only",
            "skip_log_bin",
            "loose_disable_log_bin",
            "skip_grant_tables",
            "skip_networking",
            "skip_slave_start",
            "rpl_semi_sync_source_timeout",
            "replicate-do-db",
        ] {
            assert!(validated(&[(name, "0")], None).unwrap_err().message.contains("cannot be set"), "{name}");
        }
        assert!(
            validated(&[("ssl_cipher", "x"), ("plugin_load_add", "x.so"), ("log_error_verbosity", "3")], None).is_ok()
        );
    }

    #[test]
    fn own_values_are_accepted_and_all_conflicts_are_named() {
        let own = [("binlog-format", "row"), ("gtid_mode", "ON"), ("log_slave_updates", "1"), ("sync_binlog", "1")];
        assert_eq!(validated(&own, None), Ok(Config::new()));
        let other = [("binlog_format", "MIXED"), ("gtid_mode", "ON"), ("a b", "1"), ("server-id", "1")];
        let message = validated(&other, None).unwrap_err().message;
        assert!(
            message.contains("binlog_format, server-id cannot be set") && message.contains("a b is not"),
            "{message}"
        );
    }

    #[test]
    fn an_option_cannot_add_lines_to_the_option_file() {
        assert!(validated(&[("sql_mode", "x\nsuper_read_only=0")], None).is_err());
        assert!(validated(&[("a=1\nb", "x")], None).is_err());
        assert!(validated(&[("sql-mode", ""), ("sql_mode", "")], None).unwrap_err().message.contains("twice"));
    }

    #[test]
    fn buffer_pool_follows_the_memory_unless_set() {
        let size =
            |given: &[(&str, &str)], memory: u64| validated(given, Some(memory)).unwrap().get(BUFFER_POOL).cloned();
        assert_eq!(size(&[], 512 << 20), None);
        assert_eq!(size(&[], 1 << 30), Some((256_u64 << 20).to_string()));
        assert_eq!(size(&[], 8 << 30), Some((5_u64 << 30).to_string()));
        assert_eq!(size(&[(BUFFER_POOL, "1G")], 8 << 30).as_deref(), Some("1G"));
    }

    #[test]
    fn option_that_endangers_commits_is_accepted_only_with_a_safe_value() {
        for option in [
            ("binlog_error_action", "IGNORE_ERROR"),
            ("loose-binlog-error-action", "0"),
            ("slave_exec_mode", "IDEMPOTENT"),
            ("replica_type_conversions", "ALL_NON_LOSSY,ALL_LOSSY"),
            ("innodb_flush_method", "nosync"),
            ("loose_skip_innodb_log_checksums", "ON"),
        ] {
            assert!(validated(&[option], None).unwrap_err().message.contains("cannot be set"), "{option:?}");
        }
        // They stay in the revision, or an upgrade of the operator would change it.
        let safe = [("binlog_error_action", "abort_server"), ("loose_innodb_flush_method", "O_DIRECT")];
        assert_eq!(validated(&safe, None).unwrap().len(), 2);
    }

    #[test]
    fn immutable_option_can_be_corrected_only_if_the_data_has_inherited_its_own() {
        let (none, set) = (Config::new(), Config::from([("innodb_page_size".to_owned(), "8192".to_owned())]));
        assert_eq!(changed_immutable(&set, &none, &none), Some("innodb_page_size"));
        assert_eq!(changed_immutable(&set, &none, &set), None);
        let loose = Config::from([("loose_innodb_page_size".to_owned(), "8192".to_owned())]);
        assert_eq!(changed_immutable(&none, &loose, &none), Some("innodb_page_size"));
    }
}
