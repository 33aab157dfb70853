//! Builds the option files of the server, the scratch server, the offline server, the configuration check and the
//! client.

use std::{fmt::Write as _, path::Path};

use baton_core::instances::{
    cause::{Cause, Problem},
    settings::{self, Config, DEFAULTS, FIXED, IMMUTABLE},
};

use super::{Image, Settings, files::Volume, paths};

/// The libraries of the plugins that every instance loads.
pub(super) const PLUGINS: [&str; 3] = ["mysql_clone.so", "semisync_source.so", "semisync_replica.so"];
/// Name of the option file of the server, in the run directory.
pub(super) const SERVER_FILE: &str = "my.cnf";
pub(super) const CHARACTER_SET: &str = "character_set_server";
pub(super) const COLLATION: &str = "collation_server";
/// Longest line of an option file. Some versions of MySQL read the rest of a longer line as another option.
const LINE_MAX: usize = 4090;

/// Options that make the scratch server cheap. It needs no crash safety: after a crash it is deleted, and the manager
/// flushes the files that it keeps.
const SCRATCH: &[(&str, &str)] = &[
    ("skip_networking", "ON"),
    ("mysqlx", "OFF"),
    ("secure_file_priv", "NULL"),
    ("auto_generate_certs", "OFF"),
    ("loose_sha256_password_auto_generate_rsa_keys", "OFF"),
    ("caching_sha2_password_auto_generate_rsa_keys", "OFF"),
    ("innodb_buffer_pool_size", "64M"),
    ("innodb_buffer_pool_load_at_startup", "OFF"),
    ("innodb_log_buffer_size", "4M"),
    ("loose_innodb_redo_log_capacity", "32M"),
    ("innodb_log_writer_threads", "OFF"),
    ("innodb_doublewrite", "OFF"),
    ("innodb_flush_method", "nosync"),
    ("innodb_flush_log_at_trx_commit", "0"),
    ("innodb_use_native_aio", "OFF"),
    ("innodb_read_io_threads", "1"),
    ("innodb_write_io_threads", "1"),
    ("innodb_purge_threads", "1"),
    ("log_error_verbosity", "1"),
];

/// Further options for `--initialize`.
const INITIALIZE: &[(&str, &str)] = &[("performance_schema", "OFF"), ("skip_log_bin", "ON")];

/// Further options for the running scratch server. It needs `performance_schema` only for the progress of a clone.
const SCRATCH_RUNNING: &[(&str, &str)] = &[
    ("log_bin", "binlog"),
    ("sync_binlog", "0"),
    ("gtid_mode", "ON"),
    ("enforce_gtid_consistency", "ON"),
    ("max_allowed_packet", "1G"),
];

/// Options for the offline server, which no client uses. It needs no crash safety, because after a crash its data is
/// deleted.
const OFFLINE: &[(&str, &str)] = &[
    ("skip_networking", "ON"),
    ("mysqlx", "OFF"),
    ("secure_file_priv", "NULL"),
    ("auto_generate_certs", "OFF"),
    ("loose_sha256_password_auto_generate_rsa_keys", "OFF"),
    ("caching_sha2_password_auto_generate_rsa_keys", "OFF"),
    ("persisted_globals_load", "OFF"),
    ("event_scheduler", "OFF"),
    ("skip_replica_start", "ON"),
    ("skip_log_bin", "ON"),
    ("gtid_mode", "ON"),
    ("enforce_gtid_consistency", "ON"),
    // The applier silently skips events with its own `server_id`, so use an ID that no source has.
    ("server_id", "4294967295"),
    ("relay_log", "relay"),
    ("replica_preserve_commit_order", "OFF"),
    ("max_allowed_packet", "1G"),
    ("performance_schema", "ON"),
    ("innodb_buffer_pool_load_at_startup", "OFF"),
    ("innodb_buffer_pool_dump_at_shutdown", "OFF"),
    ("innodb_doublewrite", "OFF"),
    ("innodb_flush_log_at_trx_commit", "0"),
    ("performance_schema_instrument", "%=OFF"),
    // A replay must accept every statement that the primary accepted, whatever the session's settings were.
    ("innodb_strict_mode", "OFF"),
    ("loose_mysql_native_password", "ON"),
    ("loose_restrict_fk_on_non_standard_key", "OFF"),
    ("max_heap_table_size", "64G"),
];

/// Options for running the user's scripts. Durability is off, because after a crash they run again on a new data
/// directory.
const SETUP: &[(&str, &str)] = &[
    ("skip_networking", "ON"),
    ("mysqlx", "OFF"),
    ("super_read_only", "OFF"),
    ("event_scheduler", "OFF"),
    ("sync_binlog", "0"),
    ("innodb_flush_log_at_trx_commit", "0"),
];

/// Options for the check of a rewind. The server must keep the list of its hot pages, and log its rollbacks.
const REWIND: &[(&str, &str)] = &[
    ("skip_networking", "ON"),
    ("mysqlx", "OFF"),
    ("event_scheduler", "OFF"),
    ("innodb_buffer_pool_load_at_startup", "OFF"),
    ("innodb_buffer_pool_dump_at_shutdown", "OFF"),
    ("innodb_fast_shutdown", "1"),
    ("log_error_verbosity", "3"),
    ("log_error_suppression_list", ""),
    ("log_error_services", "log_filter_internal; log_sink_internal"),
];

/// Options that make `performance_schema` small.
const SMALL_PERFORMANCE_SCHEMA: &[(&str, &str)] = &[
    ("performance_schema_accounts_size", "0"),
    ("performance_schema_hosts_size", "0"),
    ("performance_schema_users_size", "0"),
    ("performance_schema_digests_size", "0"),
    ("performance_schema_error_size", "0"),
    ("performance_schema_max_memory_classes", "0"),
    ("performance_schema_events_stages_history_long_size", "0"),
    ("performance_schema_events_statements_history_long_size", "0"),
    ("performance_schema_events_transactions_history_long_size", "0"),
    ("performance_schema_events_waits_history_long_size", "0"),
];

/// Normalizes a user's options, and checks that none is reserved or can add a line to the option file. Unsafe
/// options pass, so that a cluster which has them can still restart and clone. [`merge`] leaves them out.
pub(super) fn validate(config: &Config) -> Result<Config, Problem> {
    let (ignored, others): (Config, Config) =
        config.clone().into_iter().partition(|(name, value)| settings::is_unsafe(name, value));
    let mut config = settings::validate(others, None)?;
    if let Some((name, _)) = config.iter().find(|(name, value)| line(name, value).len() > LINE_MAX) {
        let message = format!("spec.instances.config.{name} is too long for a MySQL option file");
        return Err(Problem::new(Cause::InvalidConfig, message));
    }
    config.extend(ignored);
    Ok(config)
}

/// Combines Baton's defaults, the inherited options and the user's options.
pub(super) fn merge(inherited: &Config, config: &Config) -> Config {
    let mut merged: Config = DEFAULTS.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    merged.retain(|name, _| !config.contains_key(strict(name)));
    merged.extend(inherited.clone().into_iter().filter(|(name, _)| !config.contains_key(&format!("loose_{name}"))));
    // MySQL 9 does not start with this option, and an inherited one cannot be removed.
    if let Some(state) = merged.remove("mysql_native_password") {
        merged.insert("loose_mysql_native_password".to_owned(), state);
    }
    // The inherited collation is valid only for the inherited character set.
    if config.get(CHARACTER_SET).is_some_and(|set| inherited.get(CHARACTER_SET) != Some(set)) {
        merged.remove(COLLATION);
    }
    merged.extend(config.clone());
    merged.extend(inherited.clone().into_iter().filter(|(name, _)| IMMUTABLE.contains(&name.as_str())));
    merged.retain(|name, value| !settings::is_unsafe(name, value));
    merged
}

/// Returns the options of the server that a user can change: those of [`merge`], with usable paths.
pub(super) fn of_server(settings: &Settings, inherited: &Config, config: &Config) -> Config {
    paths::resolve(settings, merge(inherited, config))
}

/// Returns the name of an option without the prefix `loose_`.
pub(super) fn strict(name: &str) -> &str {
    name.strip_prefix("loose_").unwrap_or(name)
}

/// Selects the options that `mysqld --initialize` fixes in a new data directory.
pub(super) fn for_new_data(merged: &Config) -> Config {
    let shapes =
        |name| IMMUTABLE.contains(&name) || [CHARACTER_SET, COLLATION, "innodb_data_file_path"].contains(&name);
    merged.iter().filter(|(name, _)| shapes(strict(name))).map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// Builds the option file of the server from the result of [`of_server`].
pub(super) fn server(settings: &Settings, merged: &Config) -> String {
    let (image, volume) = (&settings.image, settings.volume());
    let mut file = OptionFile::new(merged, image, &volume.data());
    file.add_all(FIXED);
    file.add_plugins();
    file.add("server_id", &settings.server_id.to_string());
    if settings.has_source {
        // Clusters with the same namespace and name have the same IDs. GTIDs keep a transaction from being applied twice.
        file.add("replicate_same_server_id", "ON");
    }
    for name in ["port", "report_port"] {
        file.add(name, &settings.port.to_string());
    }
    for name in ["report_host", "admin_address"] {
        file.add(name, &settings.pod_ip.to_string());
    }
    file.add_path("socket", &image.socket());
    file.add_path("init_file", &image.init_file());
    for (name, path) in [("ssl_cert", "tls.crt"), ("ssl_key", "tls.key"), ("ssl_ca", "ca.crt")] {
        file.add_path(name, &settings.server_tls.join(path));
    }
    file.0
}

/// Builds the option file with which a new data directory runs the user's scripts. It is that of the server, but
/// writable and without network.
pub(super) fn setup(settings: &Settings, merged: &Config) -> String {
    let mut file = OptionFile(server(settings, merged));
    file.add_path("datadir", &settings.volume().scratch());
    file.add_all(SETUP);
    file.0
}

/// Builds the option file with which a rewound server recovers. It is that of the server, but without network.
pub(super) fn rewind(settings: &Settings, merged: &Config) -> String {
    let mut file = OptionFile(server(settings, merged));
    file.add_path("datadir", &settings.volume().rewinding());
    file.add_all(REWIND);
    file.0
}

/// Drops the options with a path below `data`. Creating that directory would make the volume look initialized.
pub(super) fn outside_data(settings: &Settings, mut config: Config) -> Config {
    config.retain(|_, value| !value.contains(&*settings.volume().data().to_string_lossy()));
    config
}

/// Builds the option file for `--validate-config`, which needs neither the volume nor certificates.
pub(super) fn validation(image: &Image, merged: &Config) -> String {
    let mut file = OptionFile::new(merged, image, &image.tmp_dir);
    file.add_all(FIXED);
    file.add_plugins();
    file.add("secure_file_priv", "NULL");
    file.add_path("tmpdir", &image.tmp_dir);
    file.0
}

/// Builds the option files that initialize and that run the scratch server.
pub(super) fn scratch(settings: &Settings, options: &Config) -> [String; 2] {
    let mut initialize = OptionFile::new(options, &settings.image, &settings.volume().scratch());
    initialize.add_all(SCRATCH);
    initialize.add_path("tmpdir", &settings.image.tmp_dir);
    initialize.add("server_id", &settings.server_id.to_string());
    initialize.add_path("socket", &settings.image.scratch_socket());
    let mut running = OptionFile(initialize.0.clone());
    initialize.add_all(INITIALIZE);
    running.add_all(SCRATCH_RUNNING);
    running.add_all(SMALL_PERFORMANCE_SCHEMA);
    running.add_plugins();
    [initialize.0, running.0]
}

/// Builds the option file of a server that opens the clone or the restored backup on `volume`.
pub(super) fn offline(image: &Image, volume: Volume<'_>, options: &Config) -> String {
    let mut file = OptionFile::new(options, image, &volume.partial_clone());
    file.add_path("tmpdir", &volume.temporary_files());
    file.add_all(OFFLINE);
    file.add_all(SMALL_PERFORMANCE_SCHEMA);
    file.add_plugins();
    file.add_path("socket", &image.scratch_socket());
    file.add_path("init_file", &image.init_file());
    file.0
}

/// Builds the option file with which `mysql --defaults-file` logs in.
pub(super) fn client(user: &str, password: &str, socket: &Path) -> String {
    let mut file = OptionFile("[client]\n".to_owned());
    file.add_all(&[("user", user), ("password", password)]);
    file.add_path("socket", socket);
    file.0
}

/// The text of an option file. A later line overrides an earlier one.
struct OptionFile(String);

impl OptionFile {
    fn new(options: &Config, image: &Image, data: &Path) -> Self {
        let mut file = Self("[mysqld]\n".to_owned());
        options.iter().for_each(|(name, value)| file.add(name, value));
        file.add_path("datadir", data);
        file.add_path("pid_file", &image.run_dir.join("mysqld.pid"));
        if rustix::process::geteuid().is_root() {
            file.add("user", "root");
        }
        file
    }

    fn add(&mut self, name: &str, value: &str) {
        let _infallible = writeln!(self.0, "{}", line(name, value));
    }

    fn add_all(&mut self, options: &[(&str, &str)]) {
        options.iter().for_each(|(name, value)| self.add(name, value));
    }

    fn add_path(&mut self, name: &str, path: &Path) {
        self.add(name, &path.to_string_lossy());
    }

    /// Adds Baton's plugins. The user's own `plugin_load_add` stays in effect, because this option accumulates.
    fn add_plugins(&mut self) {
        self.add("plugin_load_add", &PLUGINS.join(";"));
    }
}

fn line(name: &str, value: &str) -> String {
    format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn config(options: &[(&str, &str)]) -> Config {
        options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn user_options_override_inherited_ones_unless_those_are_immutable() {
        let inherited = config(&[("innodb_page_size", "8192"), (CHARACTER_SET, "latin1"), (COLLATION, "latin1_bin")]);
        let merged = merge(&inherited, &config(&[("innodb_page_size", "4096"), ("mysqlx", "ON")]));
        let values = ["innodb_page_size", CHARACTER_SET, COLLATION, "mysqlx"].map(|name| merged[name].as_str());
        assert_eq!(values, ["8192", "latin1", "latin1_bin", "ON"]);
        assert_eq!(for_new_data(&merged), inherited);
        assert!(merge(&inherited, &config(&[(CHARACTER_SET, "latin1")])).contains_key(COLLATION));
        assert!(!merge(&inherited, &config(&[(CHARACTER_SET, "utf8mb4")])).contains_key(COLLATION));
    }

    #[test]
    fn inherited_option_neither_blocks_an_upgrade_nor_overrides_a_loose_one() {
        let inherited = config(&[("mysql_native_password", "ON"), ("sql_mode", "ANSI")]);
        let merged = merge(&inherited, &config(&[("loose_sql_mode", "")]));
        assert_eq!(merged["loose_mysql_native_password"], "ON");
        assert!(inherited.keys().all(|name| !merged.contains_key(name)), "{merged:?}");
    }

    #[test]
    fn value_cannot_leave_its_line() {
        assert_eq!(line("init_connect", r#"SET @a = "\#""#), r#"init_connect="SET @a = \"\\#\"""#);
        assert!(validate(&config(&[("init_connect", &"\"".repeat(3000))])).unwrap_err().message.contains("too long"));
        assert!(validate(&config(&[("init_connect", "a\nb")])).is_err());
    }
}
